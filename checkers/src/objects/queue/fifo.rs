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

use super::drains::{LogicalTime, NOT_YET, QueueOps, Span};
use super::intervals::{Interval, Intervals, empties};
use crate::Violation;

/// Decides whether the history of a FIFO queue is linearizable. Returns `None` if a value was enqueued twice,
/// or if no violation was found and `queue_ops` is not exact.
pub(crate) fn check(queue_ops: &QueueOps) -> Option<Result<(), Violation>> {
    let intervals = match Intervals::of(queue_ops)? {
        Ok(intervals) => intervals,
        Err(violation) => return Some(Err(violation)),
    };
    if let Err(violation) = in_order(&intervals) {
        return Some(Err(violation));
    }
    match empties(&intervals.match_missing()) {
        Ok(()) => {
            if queue_ops.exact {
                Some(Ok(()))
            } else {
                None
            }
        }
        Err(violation) => Some(Err(violation)),
    }
}

/// Checks that no value overtakes another.
fn in_order(intervals: &Intervals) -> Result<(), Violation> {
    let mut by_call: Vec<&Interval> = intervals.all.iter().collect();
    by_call.sort_unstable_by_key(|interval| interval.put.from);
    let mut by_return: Vec<&Interval> = by_call.clone();
    by_return.sort_unstable_by_key(|interval| interval.put.to);
    let stays = |interval: &Interval| {
        if intervals.crashed.is_empty() { interval.earliest_dequeue() } else { certainly(interval) }
    };
    let mut returned = by_return.iter().peekable();
    let mut longest: Option<&Interval> = None;
    for interval in &by_call {
        while let Some(before) = returned.next_if(|before| before.put.to < interval.put.from) {
            if longest.is_none_or(|longest| stays(longest) < stays(before)) {
                longest = Some(before);
            }
        }
        if let Some(longest) = longest.filter(|longest| interval.latest_dequeue() < stays(longest)) {
            return Err(overtaken(longest, interval));
        }
    }
    match intervals.crashed.is_empty() {
        true => Ok(()),
        false => crashed(intervals, &by_call),
    }
}

/// Returns when a known operation dequeued the value; 0 if there is none.
fn certainly(interval: &Interval) -> LogicalTime {
    interval.taken.map_or(0, |taken| taken.from)
}

/// Assigns missing values to the dequeues of unknown outcome, the earliest of both first.
fn crashed(intervals: &Intervals, by_call: &[&Interval]) -> Result<(), Violation> {
    // For each place in `by_call`: the earliest time at which a value from there on was gone, and its place.
    let mut gone: Vec<(LogicalTime, usize)> = vec![(NOT_YET, usize::MAX); by_call.len() + 1];
    for at in (0..by_call.len()).rev() {
        gone[at] = gone[at + 1].min((by_call[at].latest_dequeue(), at));
    }
    let deadline =
        |interval: &&Interval| gone[by_call.partition_point(|other| other.put.from < interval.put.to)];
    let mut missing: Vec<((LogicalTime, usize), &Interval)> = (intervals.all.iter())
        .filter(|interval| interval.taken.is_none())
        .map(|interval| (deadline(&interval), interval))
        .filter(|((by, _), _)| *by != NOT_YET)
        .collect();
    missing.sort_unstable_by_key(|(deadline, _)| *deadline);
    let mut unknown_dequeues: Vec<&Span> = intervals.crashed.iter().collect();
    unknown_dequeues.sort_unstable_by_key(|unknown_dequeue| unknown_dequeue.from);
    for (place, ((by, overtaker), interval)) in missing.iter().enumerate() {
        if unknown_dequeues.get(place).is_none_or(|unknown_dequeue| unknown_dequeue.from > *by) {
            let violation = overtaken(interval, by_call[*overtaker]);
            let before = unknown_dequeues.iter().filter(|unknown_dequeue| unknown_dequeue.from < *by).count();
            return Err(violation.with_text(format!(
                " At most {before} dequeues of unknown outcome can have taken it by then, but {} \
                 values are missing.",
                place + 1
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
