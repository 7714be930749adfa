//! Decides linearizability of a counter that is only incremented in equal steps, in O(n log n).
//!
//! The number of steps only grows. So a read of `c` steps shows that at least `c` steps were made before its
//! return, and at most `c` before its invocation. The k-th step therefore has a deadline, the earliest return
//! of a read of `k` or more, and an earliest time, the latest invocation of a read of less than `k`. Both
//! only grow with `k`.
//!
//! Every step must then be assigned an increment that was open between these times, each increment at most
//! once, and no increment that returned may be left over. It is always optimal to take the one that returns
//! first.
//!
//! The file also has [`within_bounds`], a necessary condition for counters with any increments.

use crate::objects::counter::Action;
use crate::{Item, NEVER, Violation};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A read, by the number of steps that it saw.
struct Read {
    steps: u64,
    invoked: u32,
    returned: u32,
}

/// Decides whether the history of a counter is linearizable. Returns `None` if the increments are not all
/// equal, or if one returned the new value.
pub(crate) fn check(initial: i64, items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    let mut step = None;
    let mut adds = Vec::new();
    for item in items {
        match item.action {
            Action::Add(by) if *step.get_or_insert(by) == by && by != 0 => {
                adds.push((item.invoked, item.returned));
            }
            Action::Read(_) => {}
            _ => return None,
        }
    }
    let step = step.unwrap_or(1);
    let mut reads = Vec::new();
    for item in items {
        let Action::Read(seen) = item.action else { continue };
        let distance = i128::from(seen) - i128::from(initial);
        let steps = distance / i128::from(step);
        if distance % i128::from(step) != 0 || steps < 0 || steps > adds.len() as i128 {
            return Some(Err(Violation::new("impossible count").op(item.invoked).with_text(format!(
                " is impossible. The counter began at {initial}, and {step} was added at most {} times: it can never \
                 have had that value.",
                adds.len()
            ))));
        }
        reads.push(Read { steps: steps as u64, invoked: item.invoked, returned: item.returned });
    }
    adds.sort_unstable();
    Some(Windows::of(reads).fill(&adds))
}

/// The time limits of each step, as event indexes.
struct Windows {
    /// `not_until[k]` is the latest invocation of a read of at most `k` steps. Step `k + 1` comes after it.
    not_until: Vec<Option<u32>>,
    /// `deadlines[k]` is the return and the invocation of the first read to return `k` steps or more. Step
    /// `k` comes before that return.
    deadlines: Vec<(u32, u32)>,
}

impl Windows {
    fn of(reads: Vec<Read>) -> Windows {
        let most = reads.iter().map(|read| read.steps as usize).max().unwrap_or(0);
        let mut windows =
            Windows { not_until: vec![None; most + 1], deadlines: vec![(NEVER, NEVER); most + 1] };
        for read in reads {
            let steps = read.steps as usize;
            windows.not_until[steps] = windows.not_until[steps].max(Some(read.invoked));
            windows.deadlines[steps] = windows.deadlines[steps].min((read.returned, read.invoked));
        }
        for steps in 1..=most {
            windows.not_until[steps] = windows.not_until[steps].max(windows.not_until[steps - 1]);
        }
        for steps in (0..most).rev() {
            windows.deadlines[steps] = windows.deadlines[steps].min(windows.deadlines[steps + 1]);
        }
        windows
    }

    /// Assigns an increment to every step. `adds` has the invocation and the return of each increment, and
    /// is sorted.
    fn fill(&self, adds: &[(u32, u32)]) -> Result<(), Violation> {
        let mut later = adds.iter().peekable();
        // The unassigned increments invoked so far, as (return, invocation), with the earliest return on top.
        let mut open: BinaryHeap<Reverse<(u32, u32)>> = BinaryHeap::new();
        for step in 1..self.deadlines.len() {
            let not_until = self.not_until[step - 1];
            let (deadline, reader) = self.deadlines[step];
            if let Some(earlier_reader) = not_until
                && deadline < earlier_reader
            {
                return Err(backwards(reader, deadline, earlier_reader));
            }
            while let Some((invoked, returned)) = later.next_if(|(invoked, _)| *invoked < deadline) {
                open.push(Reverse((*returned, *invoked)));
            }
            match (open.pop(), not_until) {
                (None, _) => return Err(too_many(reader, deadline, step - 1)),
                (Some(Reverse((returned, add))), Some(reader)) if returned < reader => {
                    return Err(missed(add, returned, reader));
                }
                _ => {}
            }
        }

        // No read saw the remaining increments, so none of them may have returned before a read was invoked.
        let Some(reader) = self.not_until.last().copied().flatten() else { return Ok(()) };
        let left = open.into_iter().map(|Reverse((returned, invoked))| (invoked, returned));
        let earliest = left.chain(later.copied()).min_by_key(|(_, returned)| *returned);
        match earliest.filter(|(_, returned)| *returned < reader) {
            Some((add, returned)) => Err(missed(add, returned, reader)),
            None => Ok(()),
        }
    }
}

/// The violation that a counter went back: the read invoked at `more` had returned at `returned`, and the
/// read invoked at `fewer` after that returned an earlier value. All three are event indexes.
pub(super) fn backwards(more: u32, returned: u32, fewer: u32) -> Violation {
    Violation::new("stale read")
        .brief(more)
        .with_text(" had returned by ")
        .at(returned)
        .with_text(". After that ")
        .op(fewer)
        .with_text(" was invoked, and returned an earlier value, although the counter never goes back.")
}

fn too_many(reader: u32, returned: u32, possible: usize) -> Violation {
    Violation::new("impossible count").brief(reader).with_text(" had returned by ").at(returned).with_text(format!(
        ". Only {possible} increments can have taken effect by then, given that each does so once, and given the \
         results of other reads."
    ))
}

fn missed(add: u32, returned: u32, reader: u32) -> Violation {
    Violation::new("missed increment")
        .brief(add)
        .with_text(" had returned by ")
        .at(returned)
        .with_text(". After that ")
        .op(reader)
        .with_text(
            " was invoked, and its result leaves no place for all the increments that had certainly taken effect by \
             then.",
        )
}

/// The sum of the amounts that count from each event on.
struct RunningSum {
    /// Each event, with the sum up to it.
    sums: Vec<(u32, i128)>,
}

impl RunningSum {
    /// Sums up amounts, each of which is given with its event.
    fn of(mut amounts: Vec<(u32, i128)>) -> RunningSum {
        amounts.sort_unstable();
        let mut sum = 0;
        for (_, amount) in &mut amounts {
            sum += *amount;
            *amount = sum;
        }
        RunningSum { sums: amounts }
    }

    fn before(&self, event: u32) -> i128 {
        let count = self.sums.partition_point(|(at, _)| *at < event);
        self.sums[..count].last().map_or(0, |(_, sum)| *sum)
    }
}

/// The increments of one sign.
struct Increments {
    /// What may have been added by each event.
    possible: RunningSum,
    /// What must have been added by each event.
    certain: RunningSum,
}

impl Increments {
    /// Sums up the increments whose amounts satisfy `is_included`.
    fn of(items: &[Item<Action>], is_included: impl Fn(i64) -> bool) -> Increments {
        let mut possible = Vec::new();
        let mut certain = Vec::new();
        for item in items {
            if let Action::Add(by) | Action::Made { by, .. } = item.action
                && is_included(by)
            {
                possible.push((item.invoked, i128::from(by)));
                if item.returned != NEVER {
                    certain.push((item.returned, i128::from(by)));
                }
            }
        }
        Increments { possible: RunningSum::of(possible), certain: RunningSum::of(certain) }
    }
}

/// Checks that every result is between the least and the greatest value that the counter can have had at that
/// time. Every linearizable history satisfies this, whatever the amounts. This also finds results that
/// overflowed.
pub(crate) fn within_bounds(initial: i64, items: &[Item<Action>]) -> Result<(), Violation> {
    let up = Increments::of(items, |by| by > 0);
    let down = Increments::of(items, |by| by <= 0);
    for item in items {
        // What the operation returned, and what it had added itself by then.
        let (seen, added) = match item.action {
            Action::Read(seen) => (seen, 0),
            Action::Made { by, after } if item.returned != NEVER => (after, i128::from(by)),
            _ => continue,
        };
        let least = up.certain.before(item.invoked) + down.possible.before(item.returned) + added.max(0);
        let most = up.possible.before(item.returned) + down.certain.before(item.invoked) + added.min(0);
        let [least, most] = [least, most].map(|sum| i128::from(initial) + sum);
        if i128::from(seen) < least || i128::from(seen) > most {
            let when = if added == 0 { "all that time" } else { "after it" };
            return Err(Violation::new("impossible count").op(item.invoked).with_text(format!(
                " is impossible. Whatever the order, the counter was between {least} and {most} {when}."
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Increments that returned the new value, one after the other.
    fn in_sequence(increments: &[(i64, i64)]) -> Vec<Item<Action>> {
        let item = |(at, (by, after)): (u32, &(i64, i64))| Item {
            action: Action::Made { by: *by, after: *after },
            invoked: 2 * at,
            returned: 2 * at + 1,
        };
        (0..).zip(increments).map(item).collect()
    }

    #[test]
    fn an_increment_that_returned_an_overflowed_value_is_impossible() {
        let most = i64::MAX;
        assert_eq!(within_bounds(0, &in_sequence(&[(most, most), (-5, most - 5), (2, most - 3)])), Ok(()));
        assert!(within_bounds(0, &in_sequence(&[(most, most), (1, i64::MIN)])).is_err());
        assert!(within_bounds(0, &in_sequence(&[(i64::MIN, i64::MIN), (-1, most)])).is_err());
    }

    #[test]
    fn the_bounds_of_an_increment_contain_itself_and_what_overlaps() {
        let made =
            |by, after, invoked, returned| Item { action: Action::Made { by, after }, invoked, returned };
        for (first, second, possible) in [(3, 5, true), (5, 2, true), (2, 5, false), (3, 6, false)] {
            let items = [made(3, first, 0, 2), made(2, second, 1, 3)];
            assert_eq!(within_bounds(0, &items).is_ok(), possible, "{first} and {second}");
        }
        let never = [made(3, 9, 0, NEVER), made(2, 2, 1, 2)];
        assert_eq!(within_bounds(0, &never), Ok(()), "it need not have taken effect");
    }
}
