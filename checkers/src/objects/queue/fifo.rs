//! Decides linearizability of a FIFO queue of unique values, in O(n log n).
//!
//! The conditions are those of Henzinger, Sezgin and Vafeiadis, *Aspect-Oriented Linearizability Proofs*
//! (CONCUR 2013): only enqueued values are dequeued, each once; no value overtakes one that was certainly
//! enqueued before it; and a dequeue finds the queue empty only at a time at which no value is certainly
//! inside.
//!
//! A dequeue of unknown outcome may explain why a value was overtaken, or was missing when the queue was
//! found empty. The rules for these are our own, and independent of each other: a value that overtakes
//! another also overtakes all values certainly enqueued before that one. So every value missing at the time
//! of emptiness is also missing at a later overtaking.

use super::drains::{LogicalTime, NOT_YET, Span};
use super::intervals::{Interval, Intervals, empties};
use crate::Violation;

/// Decides whether the history of a FIFO queue is linearizable.
pub(crate) fn check(intervals: Intervals) -> Result<(), Violation> {
    in_order(&intervals)?;
    empties(&intervals.match_missing())
}

/// Checks that no value overtakes another.
fn in_order(intervals: &Intervals) -> Result<(), Violation> {
    let mut by_call: Vec<&Interval> = intervals.all.iter().collect();
    by_call.sort_unstable_by_key(|interval| interval.put.from);
    let mut by_return: Vec<&Interval> = by_call.clone();
    by_return.sort_unstable_by_key(|interval| interval.put.to);
    let mut returned = by_return.iter().peekable();
    // Of the values certainly enqueued before the current one, `longest` is the one that stays longest.
    let mut longest: Option<&Interval> = None;
    for interval in &by_call {
        while let Some(before) = returned.next_if(|before| before.put.to < interval.put.from) {
            if longest.is_none_or(|longest| stays_until(intervals, longest) < stays_until(intervals, before))
            {
                longest = Some(before);
            }
        }
        if let Some(longest) = longest
            && interval.latest_dequeue() < stays_until(intervals, longest)
        {
            return Err(overtaken(longest, interval));
        }
    }
    if intervals.crashed.is_empty() { Ok(()) } else { assign_unknown_dequeues(intervals, &by_call) }
}

/// Returns the time until which a value certainly stayed in the queue. That is 0 if a dequeue of unknown
/// outcome may have taken it.
fn stays_until(intervals: &Intervals, interval: &Interval) -> LogicalTime {
    if intervals.crashed.is_empty() {
        interval.earliest_dequeue()
    } else {
        interval.taken.map_or(0, |taken| taken.from)
    }
}

/// The time by which a value had certainly left the queue. All values ahead of it must have left by then too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Deadline {
    by: LogicalTime,
    /// The index of the value in `by_call`, which is sorted by the invocation of the enqueue.
    overtaker: usize,
}

/// Checks that dequeues of unknown outcome can have taken all overtaken values without a known dequeue. The
/// value with the earliest deadline is assigned to the earliest such dequeue, and so on.
fn assign_unknown_dequeues(intervals: &Intervals, by_call: &[&Interval]) -> Result<(), Violation> {
    // For each index in `by_call`, the earliest deadline of a value from there on.
    let mut gone = vec![Deadline { by: NOT_YET, overtaker: usize::MAX }; by_call.len() + 1];
    for at in (0..by_call.len()).rev() {
        gone[at] = gone[at + 1].min(Deadline { by: by_call[at].latest_dequeue(), overtaker: at });
    }

    // A missing value must have left by the earliest deadline of the values certainly enqueued after it.
    let mut missing: Vec<(Deadline, &Interval)> = Vec::new();
    for interval in intervals.all.iter().filter(|interval| interval.taken.is_none()) {
        let deadline = gone[by_call.partition_point(|other| other.put.from < interval.put.to)];
        if deadline.by != NOT_YET {
            missing.push((deadline, interval));
        }
    }
    missing.sort_unstable_by_key(|(deadline, _)| *deadline);

    let mut unknown_dequeues: Vec<&Span> = intervals.crashed.iter().collect();
    unknown_dequeues.sort_unstable_by_key(|unknown_dequeue| unknown_dequeue.from);
    for (index, (Deadline { by, overtaker }, interval)) in missing.iter().enumerate() {
        if unknown_dequeues.get(index).is_none_or(|unknown_dequeue| unknown_dequeue.from > *by) {
            let violation = overtaken(interval, by_call[*overtaker]);
            let before = unknown_dequeues.iter().filter(|unknown_dequeue| unknown_dequeue.from < *by).count();
            return Err(violation.with_text(format!(
                " At most {before} dequeues of unknown outcome can have taken it by then, but {} \
                 values are missing.",
                index + 1
            )));
        }
    }
    Ok(())
}

fn overtaken(first: &Interval, second: &Interval) -> Violation {
    let violation = Violation::new("overtaken")
        .brief(first.put.invoked)
        .with_text(" had returned by ")
        .at(first.put.returned)
        .with_text(", before ")
        .brief(second.put.invoked)
        .with_text(" was invoked at ")
        .at(second.put.invoked)
        .with_text(format!(": {} was ahead of {}. Yet ", first.value, second.value));
    let violation = match &second.taken {
        Some(taken) => violation.brief(taken.invoked).with_text(" had returned by ").at(taken.returned),
        None => violation,
    };
    match &first.taken {
        Some(taken) => violation
            .with_text(", before ")
            .brief(taken.invoked)
            .with_text(" was invoked at ")
            .at(taken.invoked),
        None => violation.with_text(format!(", and {} was never dequeued", first.value)),
    }
    .with_text(".")
}
