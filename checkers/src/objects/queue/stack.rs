//! Decides linearizability of a stack of unique values, in O(n log n).
//!
//! A value is *certainly inside* from the return of its push to the invocation of its pop.
//!
//! Values that may have been pushed and popped at the same instant have no influence. For the others: if
//! there is an instant at which no value is certainly inside, the values before and after it are checked
//! separately. Otherwise one value was at the bottom all the time: pushed before any other was certainly
//! inside, and popped after them. Without such a value there is no order; with one, it is removed and the
//! rest is checked in the same way. Segment trees of minima keep this fast. Compare Abdulla and others,
//! *Efficient Linearizability Monitoring for Concurrent Data Structures* (PLDI 2025), and Lee and Mathur
//! (OOPSLA 2025).

use super::drains::{LogicalTime, NOT_YET};
use super::intervals::{Interval, Intervals, empties};
use super::segment_tree::{HUGE, SegmentTree};
use crate::Violation;

/// The largest number of values that an explanation names.
const MAX_NAMED: usize = 8;

/// Decides whether the history of a stack is linearizable. No pop may have an unknown outcome.
pub(crate) fn check(intervals: &Intervals) -> Result<(), Violation> {
    let certain: Vec<&Interval> =
        intervals.all.iter().filter(|interval| interval.certainly_inside().is_some()).collect();
    Stack::of(&certain).check(&certain)?;
    empties(intervals)
}

/// The invocation (`from`) and return (`to`) of the push (`put`) and the pop (`taken`) of a value. Each is a
/// position in the sorted list of all such instants.
#[derive(Debug, Clone, Copy)]
struct Ends {
    put_from: usize,
    put_to: usize,
    taken_from: usize,
    taken_to: usize,
    /// The index of the interval.
    interval: usize,
}

/// Intervals that are still to be checked, between two instants at which the stack may be empty: a range in
/// `ends`.
#[derive(Debug, Clone, Copy)]
struct Part {
    first: usize,
    /// The end of the range, exclusive.
    last: usize,
    /// The same intervals, as a range in `by_end`.
    from: usize,
    to: usize,
}

struct Stack {
    /// The values, sorted by the time at which each begins to be certainly inside.
    ends: Vec<Ends>,
    /// Indexes into `ends`, by the time at which each value stops being certainly inside.
    by_end: Vec<usize>,
    /// For each value in `ends`, whether it has been removed as the bottom of its part.
    removed: Vec<bool>,
    /// For each gap between two consecutive instants, the number of remaining values certainly inside.
    cover: SegmentTree,
    /// For each value in `ends`, the invocation of its push. It becomes [`HUGE`] once the value is a
    /// *candidate*: its push began early enough for the bottom of its part.
    begins: SegmentTree,
    /// For each candidate, the return of its pop, negated so that the latest is the minimum. All other values
    /// have [`HUGE`].
    lasts: SegmentTree,
}

impl Stack {
    fn of(intervals: &[&Interval]) -> Stack {
        let instants = intervals.iter().flat_map(|interval| interval.instants());
        let mut instants: Vec<LogicalTime> = instants.filter(|instant| *instant != NOT_YET).collect();
        instants.sort_unstable();

        let mut ends = Vec::with_capacity(intervals.len());
        for (index, interval) in intervals.iter().enumerate() {
            let [put_from, put_to, taken_from, taken_to] =
                interval.instants().map(|instant| instants.partition_point(|other| *other < instant));
            ends.push(Ends { put_from, put_to, taken_from, taken_to, interval: index });
        }
        ends.sort_unstable_by_key(|ends| ends.put_to);
        let mut by_end: Vec<usize> = (0..ends.len()).collect();
        by_end.sort_by_key(|at| ends[*at].taken_from);

        let mut cover = SegmentTree::of(&vec![0; instants.len() + 1]);
        for ends in &ends {
            cover.add(ends.put_to, ends.taken_from, 1);
        }
        let begins: Vec<i64> = ends.iter().map(|ends| ends.put_from as i64).collect();
        let removed = vec![false; ends.len()];
        let lasts = SegmentTree::of(&vec![HUGE; ends.len()]);
        Stack { by_end, removed, cover, begins: SegmentTree::of(&begins), lasts, ends }
    }

    fn check(mut self, intervals: &[&Interval]) -> Result<(), Violation> {
        let all = self.ends.len();
        let mut parts = vec![Part { first: 0, last: all, from: 0, to: all }];
        while let Some(part) = parts.pop() {
            let Some((part, begin, end)) = self.without_removed(part) else { continue };

            // Split the part at a gap in which the stack may have been empty.
            if let Some(gap) = self.cover.first(begin, end, 0) {
                let middle = self.ends.partition_point(|ends| ends.put_to <= gap);
                let ended = self.by_end.partition_point(|at| self.ends[*at].taken_from <= gap);
                parts.push(Part { last: middle, to: ended, ..part });
                parts.push(Part { first: middle, from: ended, ..part });
                continue;
            }

            // The bottom is a value whose push began by `begin` and whose pop was still open at `end`.
            while let Some(early) = self.begins.first(part.first, part.last, begin as i64) {
                self.begins.set(early, HUGE);
                self.lasts.set(early, -(self.ends[early].taken_to as i64));
            }
            let Some(bottom) = self.lasts.first(part.first, part.last, -(end as i64)) else {
                return Err(self.no_bottom(part, intervals));
            };

            // Remove the bottom, and check the rest of the part again.
            let Ends { put_to, taken_from, .. } = self.ends[bottom];
            self.lasts.set(bottom, HUGE);
            self.removed[bottom] = true;
            self.cover.add(put_to, taken_from, -1);
            parts.push(part);
        }
        Ok(())
    }

    /// Returns the part without removed intervals at its ends, and the times at which it begins and ends;
    /// `None` if it is empty.
    fn without_removed(&self, mut part: Part) -> Option<(Part, usize, usize)> {
        while part.first < part.last && self.removed[part.first] {
            part.first += 1;
        }
        while part.from < part.to && self.removed[self.by_end[part.to - 1]] {
            part.to -= 1;
        }
        let begin = self.ends[..part.last].get(part.first)?.put_to;
        Some((part, begin, self.ends[self.by_end[part.to - 1]].taken_from))
    }

    fn no_bottom(&self, part: Part, intervals: &[&Interval]) -> Violation {
        let all: Vec<&Interval> = (part.first..part.last)
            .filter(|at| !self.removed[*at])
            .map(|at| intervals[self.ends[at].interval])
            .collect();
        let mut named = Vec::new();
        for interval in all.iter().take(MAX_NAMED) {
            named.push(interval.put.invoked);
            if let Some(taken) = interval.taken {
                named.push(taken.invoked);
            }
        }
        let more = match all.len() {
            0..=MAX_NAMED => String::new(),
            count => format!("; and {} more values", count - MAX_NAMED),
        };
        Violation::new("not last in, first out")
            .with_text(
                "At any time at least one of these values is certainly inside, so one of them must have been \
                 at the bottom: pushed before all others and popped after them. None can have been: ",
            )
            .ops(&named)
            .with_text(format!("{more}."))
    }
}
