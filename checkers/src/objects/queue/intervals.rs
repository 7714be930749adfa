//! The times in which each value was in a queue, whatever the order of the queue.
//!
//! The checks for FIFO queues, priority queues and stacks share this code. [`Intervals::of`] pairs the
//! enqueue of each unique value with its dequeue. The value is *certainly inside* from the return of the
//! enqueue to the invocation of the dequeue. [`empties`] merges these times, and checks that they do not
//! cover the whole of a dequeue that found the queue empty.

use super::drains::{LogicalTime, NOT_YET, QueueOp, QueueOps, Span};
use crate::Violation;
use history::Value;
use rustc_hash::FxHashMap;

/// The largest number of values that an explanation names.
const MAX_NAMED: usize = 8;

/// A value in a queue: enqueued within one span of time, dequeued within another.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Interval {
    /// The value that was enqueued.
    pub value: Value,
    /// When it was enqueued.
    pub put: Span,
    /// When it was dequeued; `None` if no dequeue is known to have returned it. [`Intervals::match_missing`]
    /// replaces `None` by a dequeue of unknown outcome, if there are enough.
    pub taken: Option<Span>,
    /// The position of the value, from 1, among those without a known dequeue, sorted by the return of the
    /// enqueue. `None` if its dequeue is known, or before [`Intervals::match_missing`].
    pub missing: Option<usize>,
}

impl Interval {
    /// Returns the time before which the value cannot have been dequeued: the invocation of the dequeue, or
    /// [`NOT_YET`] if there is none.
    pub fn earliest_dequeue(&self) -> LogicalTime {
        self.taken.map_or(NOT_YET, |taken| taken.from)
    }

    /// Returns the time after which the value was certainly dequeued: the return of the dequeue, or
    /// [`NOT_YET`] if there is none or its return is not known.
    pub fn latest_dequeue(&self) -> LogicalTime {
        self.taken.map_or(NOT_YET, |taken| taken.to)
    }

    /// Returns the begin and the end of the time in which the value was certainly in the queue: from the
    /// return of the enqueue to the invocation of the dequeue. Returns `None` if there is no such time.
    pub fn certainly_inside(&self) -> Option<(LogicalTime, LogicalTime)> {
        (self.put.to < self.earliest_dequeue()).then_some((self.put.to, self.earliest_dequeue()))
    }

    /// Returns the invocation and the return of the enqueue, and those of the dequeue.
    pub fn instants(&self) -> [LogicalTime; 4] {
        [self.put.from, self.put.to, self.earliest_dequeue(), self.latest_dequeue()]
    }
}

/// All values that were in a queue.
#[derive(Debug, Default)]
pub(crate) struct Intervals {
    /// The values that were certainly enqueued.
    pub all: Vec<Interval>,
    /// The dequeues that found the queue empty.
    pub empties: Vec<Span>,
    /// The dequeues of unknown outcome, which may have taken any value.
    pub crashed: Vec<Span>,
}

impl Intervals {
    /// Matches each dequeue with the enqueue of its value. Returns `None` if a value was enqueued twice, and
    /// a violation if a dequeue has no enqueue of its own.
    pub fn of(queue_ops: &QueueOps) -> Option<Result<Intervals, Violation>> {
        let mut intervals = Intervals::default();
        let mut indexes = FxHashMap::default();
        for (op, span) in &queue_ops.all {
            if let QueueOp::Put(value) = op {
                if indexes.insert(*value, intervals.all.len()).is_some() {
                    return None;
                }
                intervals.all.push(Interval { value: *value, put: *span, taken: None, missing: None });
            }
        }
        Some(intervals.add_dequeues(queue_ops, &indexes))
    }

    /// Records the dequeues. `indexes` has the index in `all` of each enqueued value.
    fn add_dequeues(
        mut self,
        queue_ops: &QueueOps,
        indexes: &FxHashMap<Value, usize>,
    ) -> Result<Intervals, Violation> {
        for (op, span) in &queue_ops.all {
            match op {
                QueueOp::Put(_) => {}
                QueueOp::Take(None) => self.empties.push(*span),
                QueueOp::TakeAny => self.crashed.push(*span),
                QueueOp::Take(Some(value)) => {
                    let Some(index) = indexes.get(value) else {
                        return Err(Violation::phantom(span.invoked, *value));
                    };
                    let interval = &mut self.all[*index];
                    if let Some(taken) = interval.taken {
                        return Err(twice(interval, &taken, span));
                    }
                    if span.to < interval.put.from {
                        return Err(future(interval, span));
                    }
                    interval.taken = Some(*span);
                }
            }
        }
        // A value that may not have been enqueued and was not dequeued can be ignored.
        self.all.retain(|interval| interval.put.to != NOT_YET || interval.taken.is_some());
        Ok(self)
    }

    /// Assigns the dequeues of unknown outcome, sorted by invocation, to the values without a known dequeue,
    /// sorted by the return of their enqueue. If this leaves one of these values certainly in the queue at
    /// some time, then at least one of them was in the queue at that time, whichever values those dequeues
    /// took.
    pub fn match_missing(mut self) -> Intervals {
        let mut missing: Vec<&mut Interval> =
            self.all.iter_mut().filter(|interval| interval.taken.is_none()).collect();
        missing.sort_unstable_by_key(|interval| interval.put.to);
        self.crashed.sort_unstable_by_key(|unknown_dequeue| unknown_dequeue.from);
        for (index, interval) in missing.into_iter().enumerate() {
            interval.taken = self.crashed.get(index).copied();
            interval.missing = Some(index + 1);
        }
        self
    }
}

fn twice(interval: &Interval, one: &Span, other: &Span) -> Violation {
    Violation::new("dequeued twice")
        .with_text(format!("{} was enqueued once, by ", interval.value))
        .brief(interval.put.invoked)
        .with_text(", but dequeued twice: ")
        .ops(&[one.invoked, other.invoked])
        .with_text(".")
}

fn future(interval: &Interval, taken: &Span) -> Violation {
    Violation::new("future read")
        .brief(taken.invoked)
        .with_text(" had returned by ")
        .at(taken.returned)
        .with_text(", before ")
        .brief(interval.put.invoked)
        .with_text(" was invoked at ")
        .at(interval.put.invoked)
        .with_text(": no enqueue of that value had begun.")
}

/// A span of time in which the queue was certainly not empty.
struct Covered {
    from: LogicalTime,
    to: LogicalTime,
    /// The indexes of the intervals that together cover this time.
    by: Vec<usize>,
}

/// Returns the spans of time in which the queue was certainly not empty, ascending.
fn covered(intervals: &[Interval]) -> Vec<Covered> {
    let mut certain = Vec::new();
    for (index, interval) in intervals.iter().enumerate() {
        if let Some((from, to)) = interval.certainly_inside() {
            certain.push((from, to, index));
        }
    }
    certain.sort_unstable();

    let mut joined: Vec<Covered> = Vec::new();
    for (from, to, index) in certain {
        match joined.last_mut() {
            Some(last) if from < last.to => {
                // Only values that extend the time are needed.
                if to > last.to {
                    last.to = to;
                    last.by.push(index);
                }
            }
            _ => joined.push(Covered { from, to, by: vec![index] }),
        }
    }
    joined
}

/// Checks that for each dequeue that found the queue empty, there was an instant at which the queue may have
/// been empty.
pub(crate) fn empties(intervals: &Intervals) -> Result<(), Violation> {
    if intervals.empties.is_empty() {
        return Ok(());
    }
    let joined = covered(&intervals.all);
    for empty in &intervals.empties {
        let begun = joined.partition_point(|span| span.from < empty.from);
        let Some(span) = joined[..begun].last() else { continue };
        if span.to < empty.to {
            continue;
        }
        let inside = span.by.iter().map(|at| &intervals.all[*at]);
        let inside =
            inside.filter(|interval| interval.earliest_dequeue() > empty.from && interval.put.to < empty.to);
        return Err(not_empty(empty, &inside.collect::<Vec<_>>()));
    }
    Ok(())
}

fn not_empty(empty: &Span, inside: &[&Interval]) -> Violation {
    let mut violation = Violation::new("not empty")
        .op(empty.invoked)
        .with_text(" found the queue empty. But during all of that time ");
    for (index, interval) in inside.iter().take(MAX_NAMED).enumerate() {
        let link = if index == 0 { "" } else { ", and then " };
        violation = match interval.missing {
            Some(number) if number > 1 => {
                violation.with_text(format!("{link}at least one of {number} values without a known dequeue"))
            }
            _ => violation.with_text(format!("{link}{}", interval.value)),
        };
        violation = violation
            .with_text(" was certainly inside from ")
            .at(interval.put.returned)
            .with_text(", when ")
            .brief(interval.put.invoked)
            .with_text(" had returned");
        violation = match (&interval.taken, interval.missing) {
            (Some(taken), _) => violation
                .with_text(", until ")
                .at(taken.invoked)
                .with_text(", when ")
                .brief(taken.invoked)
                .with_text(" was invoked"),
            (None, Some(number)) if number > 1 => {
                violation.with_text(format!(", and only {} can have been dequeued", number - 1))
            }
            (None, _) => violation.with_text(", and never dequeued"),
        };
    }
    violation.with_text(".")
}
