//! Decides linearizability of a priority queue of unique values, in O(n log n).
//!
//! A value is *certainly inside* from the return of its enqueue to the invocation of its dequeue.
//!
//! In descending order, each dequeued value needs an instant at which it could be dequeued: no larger value
//! was certainly inside. The choice of that instant does not restrict smaller values, because only the time
//! in which a value is *certainly* inside blocks them. Compare Lee and Mathur, *Efficient Linearizability
//! Monitoring* (OOPSLA 2025).

use super::drains::LogicalTime;
use super::intervals::{Interval, Intervals, empties};
use crate::Violation;

/// Decides whether the history of a priority queue is linearizable. No dequeue may have an unknown outcome.
pub(crate) fn check(intervals: &Intervals) -> Result<(), Violation> {
    in_order(intervals)?;
    empties(intervals)
}

/// The gaps between consecutive instants. A gap is *blocked* if a larger value is certainly inside during it,
/// and *free* otherwise. Blocked gaps are skipped by following links, as in a union-find structure.
struct Gaps {
    instants: Vec<LogicalTime>,
    /// For each gap, a later one at or before the next free gap; its own number if it is free.
    next: Vec<u32>,
}

impl Gaps {
    fn of(intervals: &[Interval]) -> Gaps {
        let mut instants: Vec<LogicalTime> = intervals.iter().flat_map(Interval::instants).collect();
        instants.sort_unstable();
        instants.dedup();
        let next = (0..=instants.len() as u32).collect();
        Gaps { instants, next }
    }

    /// Returns the number of the gap that begins at an instant.
    fn number(&self, instant: LogicalTime) -> u32 {
        self.instants.partition_point(|other| *other < instant) as u32
    }

    /// Returns the first free gap from `gap` on.
    fn first_free_gap(&mut self, gap: u32) -> u32 {
        let mut found = gap;
        while self.next[found as usize] != found {
            found = self.next[found as usize];
        }
        // Compress the path, so that the next search takes one step.
        let mut at = gap;
        while at != found {
            at = std::mem::replace(&mut self.next[at as usize], found);
        }
        found
    }

    fn block_range(&mut self, from: u32, to: u32) {
        let mut gap = self.first_free_gap(from);
        while gap < to {
            self.next[gap as usize] = gap + 1;
            gap = self.first_free_gap(gap);
        }
    }
}

/// Checks that each dequeue can have taken effect in a gap in which no larger value was certainly inside.
fn in_order(intervals: &Intervals) -> Result<(), Violation> {
    let mut gaps = Gaps::of(&intervals.all);
    let mut descending: Vec<&Interval> = intervals.all.iter().collect();
    descending.sort_unstable_by_key(|interval| std::cmp::Reverse(interval.value));
    for (index, interval) in descending.iter().enumerate() {
        if let Some(taken) = &interval.taken {
            let from = gaps.number(interval.put.from.max(taken.from));
            if gaps.first_free_gap(from) >= gaps.number(taken.to) {
                return Err(overtook(interval, &descending[..index]));
            }
        }
        if let Some((from, to)) = interval.certainly_inside() {
            let from = gaps.number(from);
            let to = gaps.number(to);
            gaps.block_range(from, to);
        }
    }
    Ok(())
}

/// Explains that `interval` was dequeued too early, with `larger` values that together cover the dequeue.
fn overtook(interval: &Interval, larger: &[&Interval]) -> Violation {
    let Some(taken) = &interval.taken else { return Violation::new("overtaken") };
    let from = interval.put.from.max(taken.from);
    let to = taken.to;
    let mut overlapping: Vec<&&Interval> = (larger.iter())
        .filter(|other| other.certainly_inside().is_some_and(|(begin, end)| begin < to && from < end))
        .collect();
    overlapping.sort_unstable_by_key(|other| other.put.to);
    // At each step, take the value that stays longest.
    let mut reached: LogicalTime = from;
    let mut needed: Vec<u32> = Vec::new();
    while reached < to {
        let next = overlapping
            .iter()
            .filter(|other| other.put.to <= reached)
            .max_by_key(|other| other.earliest_dequeue());
        let Some(next) = next.filter(|next| next.earliest_dequeue() > reached) else { break };
        reached = next.earliest_dequeue();
        needed.push(next.put.invoked);
        if let Some(dequeue) = next.taken {
            needed.push(dequeue.invoked);
        }
    }
    Violation::new("overtaken")
        .op(taken.invoked)
        .with_text(" took a value although a larger one was certainly inside, whenever it took effect: ")
        .ops(&needed)
        .with_text(".")
}
