//! Decides linearizability of a counter that only grows, or only falls, by steps that may differ.
//!
//! A *result* is a value that a read returned, and a *step* is the absolute amount of an increment. Since the
//! counter moves in one direction, the results determine the order of the reads, and the increments between
//! two results must add up to their difference. So each result has a *set* of increments that took effect
//! before it, and this set contains the set of the previous result. A linearization exists if and only if no
//! operation has to come before one that returned before it was invoked. For the set `S` of a result:
//! * `S` contains all increments that returned before a read of this or an earlier result was invoked;
//! * `S` contains none that was invoked after a read of this or a later result had returned;
//! * no increment outside returned before one in `S` was invoked.
//!
//! The algorithm *follows* all possible sets: it extends each set of one result to the sets of the next. Of
//! equal increments, the one that returns first is always taken first, and a set is dropped if another set
//! has the same steps and leaves more time for the remaining increments. So there are few sets: they have the
//! same sum and differ only in increments that are open (invoked, but not returned) at that time.
//!
//! With many clients or unknown outcomes there are many sets nevertheless. So at first only the most
//! promising ones are followed from each result to the next. If one of them reaches the last result, there is
//! an order. If none does, more are followed, until none had to be left out: only then is it certain that
//! there is no order.

use super::Action;
use super::equal_steps::backwards;
use crate::{Budget, Item, NEVER, Violation};
use rustc_hash::FxHashMap;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of choices between two checks of the clock.
const CLOCK_INTERVAL: usize = 1 << 12;
/// About how many bytes a set takes beside its numbers, and for each of them.
const BYTES_PER_SET: usize = 150;
const BYTES_PER_NUMBER: usize = 12;
/// The most different steps of open increments. Choices are made step by step, recursively.
const MAX_STEPS: usize = 1000;

/// The number of sets that are followed at first, and by how many times it grows at each further attempt.
const FOLLOWED: (usize, usize) = (8, 8);

/// An increment, by the absolute value of its step.
#[derive(Clone, Copy)]
struct Add {
    by: u64,
    invoked: u32,
    returned: u32,
}

/// The events of a read. Reads are ordered by their returns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    returned: u32,
    invoked: u32,
}

/// The reads that returned one result, with the time limits for the increments before them.
#[derive(Clone, Copy)]
struct Seen {
    /// The distance of the result from the initial value, which the increments before it must add up to.
    sum: u64,
    /// The latest invocation of a read of this or an earlier result.
    invoked: u32,
    /// The read of this or a later result that returned first.
    deadline: Read,
    /// The read of just this result that returned first.
    first: Read,
}

/// Decides whether the history of a counter is linearizable. Returns `None` if the counter goes in both
/// directions, if an increment returned the new value, or if the budget is used up.
pub(crate) fn check(initial: i64, items: &[Item<Action>], budget: &Budget) -> Option<Result<(), Violation>> {
    check_following(FOLLOWED, initial, items, budget)
}

/// Like [`check`], with another value in place of [`FOLLOWED`].
fn check_following(
    (first_followed, growth): (usize, usize),
    initial: i64,
    items: &[Item<Action>],
    budget: &Budget,
) -> Option<Result<(), Violation>> {
    let mut adds = Vec::new();
    let mut falls = None;
    for item in items {
        match item.action {
            Action::Add(by) if by != 0 && *falls.get_or_insert(by < 0) == (by < 0) => {
                adds.push(Add { by: by.unsigned_abs(), invoked: item.invoked, returned: item.returned });
            }
            Action::Read(_) => {}
            _ => return None,
        }
    }
    let mut results = Vec::new();
    for item in items {
        let Action::Read(seen) = item.action else { continue };
        let distance = i128::from(seen) - i128::from(initial);
        let Ok(sum) = u64::try_from(if falls == Some(true) { -distance } else { distance }) else {
            let violation = Violation::new("impossible count").op(item.invoked);
            return Some(Err(violation.with_text(" is impossible: no increment goes in that direction.")));
        };
        let read = Read { returned: item.returned, invoked: item.invoked };
        results.push(Seen { sum, invoked: item.invoked, deadline: read, first: read });
    }
    let results = in_order(results);
    for pair in results.windows(2) {
        let Read { returned, invoked: later } = pair[1].deadline;
        if returned < pair[0].invoked {
            return Some(Err(backwards(later, returned, pair[0].invoked)));
        }
    }

    let mut most = first_followed;
    loop {
        match Sets::new(adds.clone(), budget).follow(&results, most)? {
            Followed::All => return Some(Ok(())),
            Followed::None(violation) => return Some(Err(violation)),
            Followed::TooFew => most = most.saturating_mul(growth),
        }
    }
}

/// The result of following sets from result to result.
enum Followed {
    /// A set reached the last result, so there is an order.
    All,
    /// No set of increments explains one of the results, so there is no order.
    None(Violation),
    /// No set reached the last result, but some sets were not followed, so there may be an order.
    TooFew,
}

/// Combines the reads with equal results, and sorts the results.
fn in_order(mut reads: Vec<Seen>) -> Vec<Seen> {
    reads.sort_unstable_by_key(|read| read.sum);
    let mut latest = 0;
    for read in &mut reads {
        latest = latest.max(read.invoked);
        read.invoked = latest;
    }
    let mut earliest = Read { returned: NEVER, invoked: NEVER };
    for read in reads.iter_mut().rev() {
        earliest = earliest.min(read.deadline);
        read.deadline = earliest;
    }
    // Of equal results, the last has the latest invocation of all, and the first the earliest return.
    let mut results: Vec<Seen> = Vec::new();
    for read in reads {
        match results.last_mut() {
            Some(last) if last.sum == read.sum => {
                last.invoked = read.invoked;
                last.first = last.first.min(read.first);
            }
            _ => results.push(read),
        }
    }
    results
}

/// The increments of one step that never returned.
struct UnreturnedAdds {
    by: u64,
    /// Their invocations, in order.
    invoked: Vec<u32>,
}

/// The sets of increments that may have taken effect before a result.
struct Sets<'b> {
    /// The increments that returned, by their invocations.
    adds: Vec<Add>,
    /// The increments of unknown outcome, grouped by step, with the largest step first.
    unknown: Vec<UnreturnedAdds>,
    /// The sets of the current result. The first `unknown.len()` numbers of a set count how many increments
    /// of each group in `unknown` it contains. The other numbers are the indexes in `adds` of the increments
    /// that had been invoked and are *not* in the set.
    sets: Vec<Box<[u32]>>,
    /// The sets found so far for the next result. The key is the set with each index in `adds` replaced by
    /// the step of that increment, so sets with the same key contain the same steps.
    next: FxHashMap<Box<[u64]>, Vec<Box<[u32]>>>,
    limits: Limits<'b>,
}

/// How much of the budget is used up.
struct Limits<'b> {
    budget: &'b Budget,
    choices: usize,
    /// The memory of the sets before the last result.
    last_bytes: usize,
    /// The memory of the sets before the next result.
    next_bytes: usize,
    /// Whether the time or the memory is used up.
    reached: bool,
}

impl Limits<'_> {
    /// Counts a choice. Returns whether the time or the memory is used up.
    fn reached(&mut self) -> bool {
        self.choices += 1;
        if self.choices.is_multiple_of(CLOCK_INTERVAL) {
            self.budget.spend(CLOCK_INTERVAL);
            self.reached |= self.budget.is_over();
        }
        self.reached
    }

    /// Counts the memory of a set before the next result.
    fn add(&mut self, bytes: usize) {
        self.next_bytes += bytes;
        self.reached |= self.last_bytes + self.next_bytes > self.budget.bytes;
    }
}

/// Equal increments that can be added to a set.
struct EqualAdds {
    by: u64,
    /// The increments that returned, as a range in the list `open` of [`Sets::choose`].
    known: Range<usize>,
    /// The index of this step in [`Sets::unknown`]. Only meaningful if `unknown_count` is not 0.
    unknown_class: usize,
    /// The number of increments of unknown outcome that can still be added.
    unknown_count: u32,
    /// The sum of all smaller steps that can be added.
    smaller: u64,
}

impl<'b> Sets<'b> {
    fn new(all: Vec<Add>, budget: &'b Budget) -> Sets<'b> {
        let (never, mut adds): (Vec<Add>, Vec<Add>) = all.into_iter().partition(|add| add.returned == NEVER);
        adds.sort_unstable_by_key(|add| add.invoked);
        let mut unknown: BTreeMap<Reverse<u64>, Vec<u32>> = BTreeMap::new();
        for add in &never {
            unknown.entry(Reverse(add.by)).or_default().push(add.invoked);
        }
        let unknown = unknown.into_iter().map(|(Reverse(by), mut invoked)| {
            invoked.sort_unstable();
            UnreturnedAdds { by, invoked }
        });
        let unknown: Vec<UnreturnedAdds> = unknown.collect();
        let empty = vec![0; unknown.len()].into_boxed_slice();
        let limits = Limits { budget, choices: 0, last_bytes: 0, next_bytes: 0, reached: false };
        Sets { adds, unknown, sets: vec![empty], next: FxHashMap::default(), limits }
    }

    /// Follows at most `most` sets from result to result. Returns `None` if the budget is used up.
    fn follow(mut self, results: &[Seen], most: usize) -> Option<Followed> {
        let mut sum = 0;
        let mut begun = 0;
        let mut left_out = false;
        for seen in results {
            let before = begun;
            begun += self.adds[begun..].partition_point(|add| add.invoked < seen.deadline.returned);
            // An increment invoked after the deadline comes after all reads of this result. So it must not
            // have returned before the last of these reads was invoked.
            let mut later = self.adds[begun..].iter().take_while(|add| add.invoked < seen.invoked);
            if !later.all(|add| add.returned > seen.invoked) {
                return Some(Followed::None(inexplicable(seen)));
            }

            let sets = std::mem::take(&mut self.sets);
            for set in &sets {
                self.extend(set, before..begun, seen, seen.sum - sum);
                if self.limits.reached {
                    return None;
                }
            }
            self.limits.last_bytes = self.limits.next_bytes;
            self.limits.next_bytes = 0;
            self.sets = self.next.drain().flat_map(|(_, sets)| sets).collect();
            if self.sets.is_empty() {
                return Some(if left_out { Followed::TooFew } else { Followed::None(inexplicable(seen)) });
            }
            if self.sets.len() > most {
                left_out = true;
                self.keep(most, begun);
            }
            sum = seen.sum;
        }
        Some(Followed::All)
    }

    /// Keeps the `most` sets that leave the most time for the increments outside the set. The first `begun`
    /// increments in `adds` have been invoked.
    fn keep(&mut self, most: usize, begun: usize) {
        let last = self.adds[..begun].iter().map(|add| add.returned).max().unwrap_or(0);
        let mut sets = std::mem::take(&mut self.sets);
        // An increment is more urgent the earlier it returns, and the larger its step is.
        sets.sort_by_cached_key(|set| {
            let outside = set[self.unknown.len()..].iter().map(|index| self.adds[*index as usize]);
            let urgency: u128 = outside.map(|add| u128::from(add.by) * u128::from(last - add.returned)).sum();
            (urgency, set.clone())
        });
        sets.truncate(most);
        self.sets = sets;
    }

    /// Adds to `next` all sets that contain `set` and explain the result `seen`, whose sum is larger by
    /// `missing`. `begun` has the indexes of the increments that became available since the previous result.
    fn extend(&mut self, set: &[u32], begun: Range<usize>, seen: &Seen, mut missing: u64) {
        let (used, left) = set.split_at(self.unknown.len());
        let mut left: Vec<u32> = left.iter().copied().chain(begun.map(|add| add as u32)).collect();
        left.sort_unstable_by_key(|add| self.adds[*add as usize].returned);
        // Each round forces `left[..taken]` into the set, and chooses the rest. `next`, the first of the
        // others to return, may stay outside only if it returned after `seen.invoked`, and after every chosen
        // increment was invoked. So only increments invoked before `limit` can be chosen. Forcing `next` too
        // raises the limit for the next round; `from` is the previous limit.
        let mut taken = 0;
        let mut from = 0;
        loop {
            let next = left.get(taken).map(|add| self.adds[*add as usize]);
            if next.is_none_or(|next| next.returned > seen.invoked) {
                let limit = seen.deadline.returned.min(next.map_or(NEVER, |next| next.returned));
                self.choose(used, &left[taken..], from..limit, missing);
                from = limit;
            }
            let Some(next) = next.filter(|next| next.returned < seen.deadline.returned.max(seen.invoked))
            else {
                return;
            };
            let Some(rest) = missing.checked_sub(next.by) else { return };
            taken += 1;
            missing = rest;
        }
    }

    /// Finds the selections from `left` and from unknown increments that have this sum and whose latest
    /// invocation is in `latest`, and adds the resulting sets to `next`. `used` counts the unknown increments
    /// of each step that the set already has.
    fn choose(&mut self, used: &[u32], left: &[u32], latest: Range<u32>, sum: u64) {
        let adds = &self.adds;
        let limit = latest.end;
        let mut open: Vec<u32> =
            left.iter().copied().filter(|index| adds[*index as usize].invoked < limit).collect();
        // With an earlier limit, the other selections were found already.
        let mut unknown = self.unknown.iter().flat_map(|unknown| &unknown.invoked);
        if latest.start > 0
            && !open.iter().any(|index| latest.contains(&adds[*index as usize].invoked))
            && !unknown.any(|invoked| latest.contains(invoked))
        {
            return;
        }

        // Group the available increments by step. The sort is stable, so each group stays sorted by return.
        open.sort_by_key(|index| adds[*index as usize].by);
        let mut equal: Vec<EqualAdds> = Vec::new();
        for (place, index) in open.iter().enumerate() {
            let by = adds[*index as usize].by;
            match equal.last_mut() {
                Some(last) if last.by == by => last.known.end += 1,
                _ => equal.push(EqualAdds {
                    by,
                    known: place..place + 1,
                    unknown_class: 0,
                    unknown_count: 0,
                    smaller: 0,
                }),
            }
        }
        for (class, (UnreturnedAdds { by, invoked }, used)) in self.unknown.iter().zip(used).enumerate() {
            let count = invoked.partition_point(|invoked| *invoked < limit) as u32 - used;
            match equal.iter_mut().find(|equal| equal.by == *by) {
                Some(equal) => {
                    equal.unknown_class = class;
                    equal.unknown_count = count;
                }
                None => equal.push(EqualAdds {
                    by: *by,
                    known: 0..0,
                    unknown_class: class,
                    unknown_count: count,
                    smaller: 0,
                }),
            }
        }
        if equal.len() > MAX_STEPS {
            self.limits.reached = true;
            return;
        }
        equal.sort_unstable_by_key(|equal| equal.by);
        let mut smaller = 0_u64;
        for equal in &mut equal {
            equal.smaller = smaller;
            smaller = smaller.saturating_add(equal.by.saturating_mul(equal.count()));
        }

        // Build a set for each choice. Increments that returned are taken before unknown ones.
        let mut left = left.to_vec();
        left.sort_unstable_by_key(|index| (adds[*index as usize].by, *index));
        let next = &mut self.next;
        let mut counts = vec![0; equal.len()];
        for_each_choice(&equal, sum, &mut counts, &mut self.limits, &mut |counts| {
            let mut set: Vec<u32> = used.to_vec();
            let mut chosen: Vec<u32> = Vec::new();
            for (equal, count) in equal.iter().zip(counts) {
                let known = equal.known.len().min(*count as usize);
                chosen.extend(&open[equal.known.start..equal.known.start + known]);
                if *count as usize > known {
                    set[equal.unknown_class] += count - known as u32;
                }
            }
            let from = set.len();
            set.extend(left.iter().filter(|add| !chosen.contains(add)));
            let steps = set[..from].iter().map(|count| u64::from(*count));
            let steps = steps.chain(set[from..].iter().map(|index| adds[*index as usize].by)).collect();
            // Of the sets with the same steps, drop each one that leaves less time than another.
            let similar = next.entry(steps).or_default();
            if similar.iter().any(|other| leaves_more_time(adds, &other[from..], &set[from..])) {
                return 0;
            }
            similar.retain(|other| !leaves_more_time(adds, &set[from..], &other[from..]));
            let bytes = BYTES_PER_SET + BYTES_PER_NUMBER * set.len();
            similar.push(set.into_boxed_slice());
            bytes
        });
    }
}

/// Returns the increments that are among `these`, but not among `others`.
fn difference(adds: &[Add], these: &[u32], others: &[u32]) -> Vec<Add> {
    these.iter().filter(|index| !others.contains(index)).map(|index| adds[*index as usize]).collect()
}

/// Returns whether each increment in `other` can be replaced by an equal one in `left` that began no later
/// and returned no earlier. Both have the same steps.
fn leaves_more_time(adds: &[Add], left: &[u32], other: &[u32]) -> bool {
    let mut free = difference(adds, left, other);
    let mut replaced = difference(adds, other, left);
    replaced.sort_unstable_by_key(|add| Reverse(add.returned));
    for add in &replaced {
        let candidates = free.iter().enumerate().filter(|(_, one)| {
            one.by == add.by && one.invoked <= add.invoked && one.returned >= add.returned
        });
        let Some((best, _)) = candidates.max_by_key(|(_, one)| one.invoked) else { return false };
        free.swap_remove(best);
    }
    true
}

impl EqualAdds {
    fn count(&self) -> u64 {
        self.known.len() as u64 + u64::from(self.unknown_count)
    }
}

/// Calls `found` with each choice of numbers of equal increments that have this sum, until a limit is
/// reached. `found` returns the memory that it has used.
fn for_each_choice(
    equal: &[EqualAdds],
    sum: u64,
    counts: &mut [u32],
    limits: &mut Limits<'_>,
    found: &mut impl FnMut(&[u32]) -> usize,
) {
    if limits.reached() {
        return;
    }
    if sum == 0 {
        limits.add(found(counts));
        return;
    }
    let Some((largest, rest)) = equal.split_last() else { return };
    let most = largest.count().min(sum / largest.by);
    let least = sum.saturating_sub(largest.smaller).div_ceil(largest.by);
    for count in least..=most {
        counts[rest.len()] = count as u32;
        for_each_choice(rest, sum - count * largest.by, counts, limits, found);
    }
    counts[rest.len()] = 0;
}

/// Returns the violation that no set of increments explains this result.
fn inexplicable(seen: &Seen) -> Violation {
    let Read { returned, invoked: later } = seen.deadline;
    let reader = seen.first.invoked;
    let violation = Violation::new("impossible count").op(reader).with_text(format!(
        " needs increments with a sum of {}. No selection of those that can have taken effect by ",
        seen.sum
    ));
    let mut violation = violation.at(returned);
    if later != reader {
        violation = violation.with_text(", when ").brief(later).with_text(" had returned");
    }
    violation.with_text(", has that sum and explains the results of the other reads.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consistency::linearizable::search_finds_order;
    use crate::objects::counter::Counter;
    use crate::objects::violation::{ExplanationPart, ViolationKind};
    use crate::testing::cases::cases;
    use history::Rng;

    /// Creates a random history of a counter that only grows, in which some results are wrong.
    fn random(rng: &mut Rng) -> Vec<Item<Action>> {
        let count = rng.between(2, 8);
        let mut free: Vec<u32> = (0..2 * count as u32 + 4).collect();
        let mut items = Vec::new();
        let total = rng.between(1, 6);
        for _ in 0..count {
            let mut take = || free.swap_remove(rng.below(free.len() as u64) as usize);
            let one = take();
            let other = take();
            let invoked = one.min(other);
            let returned = one.max(other);
            let is_read = rng.coin(0.5);
            let action = if is_read {
                Action::Read(rng.below(total + 1) as i64)
            } else {
                Action::Add(rng.between(1, 3) as i64)
            };
            let returned = if !is_read && rng.coin(0.2) { NEVER } else { returned };
            items.push(Item { action, invoked, returned });
        }
        items.sort_unstable_by_key(|item| item.invoked);
        items
    }

    /// Creates a history in which many operations overlap. Some of them have one wrong result.
    fn simulated(rng: &mut Rng) -> Vec<Item<Action>> {
        let mut value = 0;
        let mut events = Vec::new();
        let mut actions = Vec::new();
        let width = rng.between(1_000, 8_000);
        for number in 0..rng.between(10, 40) {
            let step = rng.between(1, 4) as i64;
            let effect = 1_000 * number + 10_000;
            let is_read = rng.coin(0.5);
            value += if is_read { 0 } else { step };
            actions.push(if is_read { Action::Read(value) } else { Action::Add(step) });
            events.push((effect - rng.below(width), number as usize, false));
            events.push((effect + 1 + rng.below(width), number as usize, true));
        }
        if let Some(Action::Read(seen)) =
            rng.pick(&(0..actions.len()).collect::<Vec<_>>()).map(|at| &mut actions[*at])
        {
            *seen += rng.below(3) as i64 - 1;
        }
        events.sort_unstable();
        let place = |number, returns| {
            events.iter().position(|event| (event.1, event.2) == (number, returns)).expect("it has both")
                as u32
        };
        let items = actions.iter().enumerate();
        let items = items.map(|(number, action)| Item {
            action: *action,
            invoked: place(number, false),
            returned: place(number, true),
        });
        let mut items: Vec<Item<Action>> = items.collect();
        items.sort_unstable_by_key(|item| item.invoked);
        items
    }

    /// An explanation names the first result that cannot be explained: without it and the greater ones, the
    /// others can, and without the greater ones, except for one that sets the time limit, they cannot.
    #[test]
    fn the_first_inexplicable_result_is_named() {
        let mut found = 0;
        for seed in 0..cases(20_000) {
            let mut rng = Rng::new(seed);
            let items = if seed % 4 == 0 { simulated(&mut rng) } else { random(&mut rng) };
            let Some(Err(violation)) = check(0, &items, &Budget::default()) else { continue };
            let ViolationKind::Described { name: "impossible count", parts } = violation.0 else { continue };
            let ExplanationPart::Op(reader) = parts[0] else { panic!("{parts:?}") };
            let limit = parts.iter().find_map(|part| match part {
                ExplanationPart::Brief(event) => Some(*event),
                _ => None,
            });
            let seen =
                |item: &Item<Action>| if let Action::Read(seen) = item.action { Some(seen) } else { None };
            let named =
                items.iter().find(|item| item.invoked == reader).and_then(seen).expect("it is a read");
            let without = |is_left_out: &dyn Fn(&Item<Action>, i64) -> bool| -> Vec<Item<Action>> {
                let kept = |item: &&Item<Action>| seen(item).is_none_or(|seen| !is_left_out(item, seen));
                items.iter().filter(kept).copied().collect()
            };
            let smaller = without(&|_, seen| seen >= named);
            assert!(search_finds_order(&Counter::default(), smaller), "seed {seed}: {items:?}, {parts:?}");
            let up_to_it = without(&|item, seen| seen > named && Some(item.invoked) != limit);
            assert!(!search_finds_order(&Counter::default(), up_to_it), "seed {seed}: {items:?}, {parts:?}");
            found += 1;
        }
        assert!(found > cases(20_000) / 40, "{found}");
    }

    #[test]
    fn verdicts_agree_with_the_search() {
        let mut found = [0, 0];
        for seed in 0..cases(30_000) {
            let mut rng = Rng::new(seed);
            let items = if seed % 4 == 0 { simulated(&mut rng) } else { random(&mut rng) };
            let valid = search_finds_order(&Counter::default(), items.clone());
            let decided = check(0, &items, &Budget::default()).expect("it only grows");
            assert_eq!(decided.is_ok(), valid, "seed {seed}: {items:?}");
            // Small histories need further attempts only if few sets are followed at first.
            let again = check_following((1, 4), 0, &items, &Budget::default()).expect("it only grows");
            assert_eq!(again.is_ok(), valid, "seed {seed}, in several attempts: {items:?}");
            found[usize::from(valid)] += 1;
            if items.iter().all(|item| matches!(item.action, Action::Read(_))) {
                continue;
            }
            let fallen = items.into_iter().map(|item| match item.action {
                Action::Add(by) => Item { action: Action::Add(-by), ..item },
                Action::Read(seen) => Item { action: Action::Read(5 - seen), ..item },
                made @ Action::Made { .. } => Item { action: made, ..item },
            });
            let fallen: Vec<Item<Action>> = fallen.collect();
            assert!(
                check(5, &fallen, &Budget::default()).is_some_and(|decided| decided.is_ok() == valid),
                "seed {seed}, falling"
            );
        }
        assert!(found.iter().all(|count| *count > cases(30_000) / 30), "{found:?}");
    }
}
