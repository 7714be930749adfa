//! The exact search, for any model: the algorithm of Wing and Gong (*Testing and Verifying Concurrent
//! Objects*, JPDC 17, 1993) with Lowe's cache of configurations (*Testing for linearizability*, CCPE 29,
//! 2017). In the worst case it takes time and memory that are exponential in the number of operations open at
//! once.
//!
//! The search goes along the events of the history. It stops before the return of an operation that has not
//! taken effect yet, and tries the open operations one by one; when the returning operation has taken effect,
//! it goes on. A **configuration** consists of the position in the history, the open operations that have
//! taken effect, the number of unknown operations of each kind that have, and the state. The same
//! configuration always leads to the same result, so none is entered twice.
//!
//! These rules keep the number of configurations small without changing the result:
//! * an open operation that only observes takes effect as soon as it can, and no alternative is tried;
//! * of open operations with equal actions, the one that returns first takes effect first;
//! * unknown operations with equal actions are counted and not distinguished;
//! * an unknown operation takes effect only directly before an operation that can observe its effect.
//!
//! Many unknown operations still lead to many configurations, because the number of each kind that have taken
//! effect matters. So the first search ignores that they take effect only once, and needs as few
//! configurations as if there were none. Its negative result is exact, and so is a positive one if the order
//! that it found uses each of them only once. Otherwise, a second search keeps the limits.
//!
//! Terms: an *item* is an operation, and it is *unknown* if it never returned. A *class* contains the unknown
//! items with equal actions. Every other item occupies a *slot* while it is open. The *lane* of an item is
//! its slot or its class. A search is *limited* if each unknown item takes effect at most once. An event is
//! stored as `2 * item` for an invocation, and as `2 * item + 1` for a return.

use super::configuration_set::ConfigurationSet;
use super::frontier::{Refutation, refute};
use super::plain;
use super::search_input::SearchInput;
use super::shared_budget::{SharedBudget, StopReason};
use super::state_cache::{IMPOSSIBLE_STEP, StateCache};
use crate::{Item, Model, NEVER};
use std::sync::atomic::{AtomicBool, Ordering};

/// The result of a search for an order of the operations on one object that explains all results.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// The indexes of the items in an order that explains all results. Unknown operations that are missing
    /// did not take effect.
    Order(Vec<u32>),
    /// There is no order. The events before the return at `stuck` still have one.
    NoOrder {
        /// The event index of the first return that no order explains.
        stuck: u32,
    },
    /// The search stopped before it had a result.
    OutOfBudget {
        /// The index of the event up to which all operations were explained.
        reached: u32,
        /// The number of configurations that the search entered.
        configurations: usize,
        /// Why the search stopped: time or memory was used up, or another object had a violation.
        stop: StopReason,
    },
}

impl SearchResult {
    fn is_out_of(&self, what: StopReason) -> bool {
        matches!(self, SearchResult::OutOfBudget { stop, .. } if *stop == what)
    }
}

/// Searches for a linearization of `items`, which must be sorted by invocation.
pub(crate) fn search<M: Model>(model: &M, items: &[Item<M::Action>], shared: &SharedBudget) -> SearchResult {
    PreparedSearch::new(model, items, shared).search()
}

/// For up to this many operations, a short search for an order costs no more than the search for a violation.
pub(super) const SHORT: usize = 1 << 12;

/// A search for an order of the operations on one object that explains all results. It is prepared, but not
/// started.
pub(crate) struct PreparedSearch<'a> {
    input: SearchInput<'a>,
    shared: &'a SharedBudget,
}

impl<'a> PreparedSearch<'a> {
    /// Prepares a search for a linearization of `items`, which must be sorted by invocation.
    pub fn new<M: Model>(
        model: &'a M,
        items: &[Item<M::Action>],
        shared: &'a SharedBudget,
    ) -> PreparedSearch<'a> {
        PreparedSearch { input: SearchInput::of(model, items), shared }
    }

    /// Searches for an order in few steps, and only if there are few operations. `None` means that none was
    /// found, although there may be one.
    pub fn short_search(&self) -> Option<Vec<u32>> {
        let count = self.input.items.len();
        if count > SHORT || !self.relaxable() {
            return None;
        }
        match self.attempt(false, 2 * count, &AtomicBool::new(false))? {
            SearchResult::Order(order) => Some(order),
            _ => None,
        }
    }

    /// Searches until there is a result, or until the search must stop for a [`StopReason`].
    pub fn search(&self) -> SearchResult {
        // Most histories are easy, so a search with few configurations comes first.
        let limited = !self.relaxable();
        let ended = AtomicBool::new(false);
        let easy = self.attempt(limited, EASY + 2 * self.input.items.len(), &ended);
        // If that search found an order that breaks the limits, no search without them can show a violation.
        let limited = limited || easy.is_none();
        if let Some(result) = easy.filter(|result| !result.is_out_of(StopReason::Memory)) {
            return result;
        }
        // No strategy is the best for all hard histories. After a short plain search, several searches run
        // side by side, and the first result stops the others.
        let PreparedSearch { input, shared } = self;
        if let Some(order) = plain::order(input, shared, PLAIN, &ended) {
            return SearchResult::Order(order);
        }
        if shared.budget.counts_steps() {
            return self.exact_search(&ended);
        }
        std::thread::scope(|scope| {
            let plain = scope.spawn(|| {
                let order = plain::order(input, shared, usize::MAX, &ended);
                ended.fetch_or(order.is_some(), Ordering::Relaxed);
                order
            });
            let result = if limited { self.exact_search(&ended) } else { self.two_searches(&ended) };
            if !matches!(result, SearchResult::OutOfBudget { .. }) {
                ended.store(true, Ordering::Relaxed);
                return result;
            }
            plain.join().expect("the plain search does not panic").map_or(result, SearchResult::Order)
        })
    }

    /// Returns whether a search that enters at most this many configurations shows that there is no order.
    pub fn refutes_within(&self, most: usize) -> bool {
        let ended = AtomicBool::new(false);
        // If an order breaks the limits, there may still be none that keeps them.
        let result =
            self.attempt(!self.relaxable(), most, &ended).or_else(|| self.attempt(true, most, &ended));
        matches!(result, Some(SearchResult::NoOrder { .. }))
    }

    fn exact_search(&self, ended: &AtomicBool) -> SearchResult {
        self.attempt(true, usize::MAX, ended).expect("an order within the limits is an order")
    }

    /// Searches without the limits first, and with them if the order that was found breaks them.
    fn thorough_search(&self, ended: &AtomicBool) -> SearchResult {
        self.attempt(false, usize::MAX, ended).unwrap_or_else(|| self.exact_search(ended))
    }

    /// One search looks for an order while another looks for a return that no order explains.
    fn two_searches(&self, ended: &AtomicBool) -> SearchResult {
        let PreparedSearch { input, shared } = self;
        // The refuting search keeps the open calls in the bits of one word.
        if input.slots > 64 {
            return self.thorough_search(ended);
        }
        let decided = AtomicBool::new(false);
        let (found, refuted) = std::thread::scope(|scope| {
            let refuter = scope.spawn(|| {
                let refuted = refute(input, shared, &[ended, &decided]);
                ended.fetch_or(matches!(refuted, Refutation::Stuck(_)), Ordering::Relaxed);
                refuted
            });
            let found = self.thorough_search(ended);
            decided.store(true, Ordering::Relaxed);
            (found, refuter.join().expect("the refuting search does not panic"))
        });
        either(found, refuted, || refute(input, shared, &[ended]))
    }

    /// Returns whether it helps to ignore that unknown operations take effect only once.
    fn relaxable(&self) -> bool {
        self.input.model.bounded || self.input.classes.is_empty()
    }

    /// Runs one search that enters at most `most` configurations, and stops when `ended` is set. If it is not
    /// `limited`, it may find an order that uses an unknown operation too often, and then returns `None`.
    /// Exceeding `most` is reported as `StopReason::Memory`, and `ended` as `StopReason::Time`.
    fn attempt(&self, limited: bool, most: usize, ended: &AtomicBool) -> Option<SearchResult> {
        let limits = Limits { limited, most, ended };
        let mut search = Search::new(&self.input, self.shared, limits);
        match search.run() {
            Ok(true) if search.overuses == 0 => Some(SearchResult::Order(search.order())),
            Ok(true) => None,
            Ok(false) => Some(SearchResult::NoOrder { stuck: self.input.position(search.furthest) }),
            Err(stop) => Some(SearchResult::OutOfBudget {
                reached: self.input.position(search.furthest),
                configurations: search.entered,
                stop,
            }),
        }
    }
}

/// Returns the order that the plain search alone finds.
#[cfg(test)]
pub(crate) fn plain_order<M: Model>(
    model: &M,
    items: &[Item<M::Action>],
    shared: &SharedBudget,
) -> Option<Vec<u32>> {
    plain::order(&SearchInput::of(model, items), shared, usize::MAX, &AtomicBool::new(false))
}

/// Returns whether the refuting search alone finds a return that no order explains.
#[cfg(test)]
pub(crate) fn stuck<M: Model>(model: &M, items: &[Item<M::Action>], shared: &SharedBudget) -> bool {
    let refutation = refute(&SearchInput::of(model, items), shared, &[]);
    assert!(!matches!(refutation, Refutation::OutOfBudget(..)), "a minute was not enough");
    matches!(refutation, Refutation::Stuck(_))
}

/// Combines the results of the two searches. `again` repeats the refuting search, now with all the memory.
fn either(found: SearchResult, refuted: Refutation, again: impl FnOnce() -> Refutation) -> SearchResult {
    let SearchResult::OutOfBudget { reached, configurations, stop } = found else { return found };
    let refuted = match refuted {
        Refutation::OutOfBudget(_, StopReason::Memory) => again(),
        refuted => refuted,
    };
    match refuted {
        Refutation::Stuck(stuck) => SearchResult::NoOrder { stuck },
        Refutation::OutOfBudget(further, _) => {
            SearchResult::OutOfBudget { reached: reached.max(further), configurations, stop }
        }
        Refutation::Undecided => SearchResult::OutOfBudget { reached, configurations, stop },
    }
}

/// The number of configurations, in addition to two for each operation, that the first search may enter.
const EASY: usize = 1 << 14;

/// The number of steps of the plain search before all searches run side by side.
const PLAIN: usize = 1 << 18;

/// The limits of one search.
#[derive(Clone, Copy)]
struct Limits<'e> {
    /// Whether each unknown operation takes effect only once.
    limited: bool,
    /// The largest number of configurations to enter.
    most: usize,
    /// Whether the other search has a result already.
    ended: &'e AtomicBool,
}

/// An operation that could take effect next.
#[derive(Clone, Copy)]
struct Choice {
    /// The item; for a class of unknown operations, the next one.
    item: u32,
    /// The state afterwards.
    after: u32,
}

/// A choice that was made, with the data to undo it.
struct Step {
    item: u32,
    state: u32,
    cursor: u32,
    /// Whether there was no alternative, so that the configuration need not be remembered.
    only: bool,
    /// The index in `choices` at which the alternatives of the new configuration begin.
    choices: usize,
    /// The index of the next alternative.
    next: usize,
}

/// The state of one depth-first search over configurations.
struct Search<'a> {
    states: StateCache<'a>,
    input: &'a SearchInput<'a>,
    shared: &'a SharedBudget,
    limits: Limits<'a>,
    /// The number of times that an unknown operation took effect more often than it was invoked.
    overuses: usize,
    /// The classes of unknown operations that depend on the state.
    observing: Vec<usize>,
    // The fields from here to `state` are the current configuration.
    /// The position of the next event.
    cursor: usize,
    /// The call in each slot.
    open: Vec<u32>,
    /// A bit for each slot that is in use.
    busy: Vec<u64>,
    /// A bit for each slot whose call has taken effect.
    taken: Vec<u64>,
    /// For each class of unknown operations, how many were invoked.
    invoked: Vec<u32>,
    /// For each class of unknown operations, how many have taken effect.
    used: Vec<u32>,
    state: u32,
    steps: Vec<Step>,
    choices: Vec<Choice>,
    /// The configurations that need not be entered again.
    visited: ConfigurationSet<'a>,
    /// The position after which `visited` has no configurations.
    beyond: usize,
    /// The number of configurations entered that had alternatives.
    entered: usize,
    /// Buffers that are reused, so that a step allocates nothing.
    key: Vec<u64>,
    scratch: Vec<Choice>,
    waiting: Vec<u32>,
    /// The largest position that was reached.
    furthest: usize,
}

/// The number of steps between two checks of the clock.
const CLOCK_INTERVAL: u32 = 1 << 12;

impl<'a> Search<'a> {
    fn new(input: &'a SearchInput<'a>, shared: &'a SharedBudget, limits: Limits<'a>) -> Search<'a> {
        let words = input.slots.div_ceil(64);
        let classes = input.classes.len();
        let count = input.items.len();
        let observing = (0..classes).filter(|class| {
            let first = input.classes[*class][0];
            !input.model.overwrites(input.items[first as usize].action)
        });
        // This is the number of words that `describe` writes for a configuration.
        let stride = 1 + words + if limits.limited { classes.div_ceil(2) } else { 0 };
        Search {
            states: StateCache::new(&input.model, shared),
            input,
            shared,
            limits,
            overuses: 0,
            observing: observing.collect(),
            cursor: 0,
            open: vec![0; input.slots],
            busy: vec![0; words],
            taken: vec![0; words],
            invoked: vec![0; classes],
            used: vec![0; classes],
            state: 0,
            steps: Vec::with_capacity(count.min(SHORT) + 1),
            choices: Vec::with_capacity(count.min(SHORT) + 1),
            visited: ConfigurationSet::new(stride, shared),
            beyond: 0,
            entered: 0,
            key: Vec::new(),
            scratch: Vec::new(),
            waiting: Vec::new(),
            furthest: 0,
        }
    }

    /// Returns whether there is an order. If so, it is in `steps`.
    fn run(&mut self) -> Result<bool, StopReason> {
        let mut rounds: u32 = 0;
        self.walk();
        let root = Step { item: 0, state: 0, cursor: 0, only: true, choices: 0, next: 0 };
        self.steps.push(root);
        self.list_choices();
        while self.cursor < self.input.events.len() {
            self.states.settle()?;
            if rounds.is_multiple_of(CLOCK_INTERVAL) {
                let is_long = rounds as usize > 4 * self.input.items.len();
                if is_long {
                    self.shared.check_long_search()?;
                } else {
                    self.shared.check_time()?;
                }
                self.states.reserve()?;
                if self.limits.ended.load(Ordering::Relaxed) {
                    return Err(StopReason::Time);
                }
            }
            if self.entered > self.limits.most {
                return Err(StopReason::Memory);
            }
            rounds = rounds.wrapping_add(1);
            self.shared.budget.spend(1);
            // Try the next alternative of the last step, or backtrack if none is left.
            let Some(step) = self.steps.last_mut() else { return Ok(false) };
            let Some(choice) = self.choices.get(step.next).copied() else {
                if !step.only {
                    self.remember_dead_end()?;
                }
                self.undo();
                continue;
            };
            step.next += 1;
            self.make(choice, false);
            if self.enter()? {
                self.list_choices();
            } else {
                self.undo();
            }
        }
        Ok(true)
    }

    fn order(&self) -> Vec<u32> {
        self.steps.iter().skip(1).map(|step| step.item).collect()
    }

    /// Applies a choice, and goes on as far as that allows.
    fn make(&mut self, choice: Choice, only: bool) {
        let item = choice.item;
        let state = self.state;
        let cursor = self.cursor as u32;
        let choices = self.choices.len();
        self.steps.push(Step { item, state, cursor, only, choices, next: choices });
        self.flip(choice.item, true);
        self.state = choice.after;
        self.walk();
    }

    /// Undoes the last choice and everything after it.
    fn undo(&mut self) {
        let Some(step) = self.steps.pop() else { return };
        self.choices.truncate(step.choices);
        if self.steps.is_empty() {
            return;
        }
        // Reverse what `walk` did for each event: reopen the calls that returned, and forget invocations.
        while self.cursor > step.cursor as usize {
            self.cursor -= 1;
            let event = self.input.events[self.cursor];
            let item = event / 2;
            let lane = self.input.lanes[event as usize / 2] as usize;
            if event % 2 == 1 {
                self.open[lane] = item;
                self.busy[lane / 64] |= 1 << (lane % 64);
                self.taken[lane / 64] |= 1 << (lane % 64);
            } else if self.input.items[item as usize].returned == NEVER {
                self.invoked[lane] -= 1;
            } else {
                self.busy[lane / 64] &= !(1 << (lane % 64));
            }
        }
        self.flip(step.item, false);
        self.state = step.state;
    }

    /// Records that an item has taken effect, or undoes that if `on` is false.
    fn flip(&mut self, item: u32, on: bool) {
        let lane = self.input.lanes[item as usize] as usize;
        if self.input.items[item as usize].returned != NEVER {
            self.taken[lane / 64] ^= 1 << (lane % 64);
        } else if on {
            if self.used[lane] >= self.invoked[lane] {
                self.overuses += 1;
            }
            self.used[lane] += 1;
        } else {
            self.used[lane] -= 1;
            if self.used[lane] >= self.invoked[lane] {
                self.overuses -= 1;
            }
        }
    }

    /// Advances the cursor to the next return of an operation that has not taken effect. On the way, an
    /// invocation fills its slot or counts towards its class, and a return frees its slot.
    fn walk(&mut self) {
        while let Some(event) = self.input.events.get(self.cursor) {
            let item = event / 2;
            let lane = self.input.lanes[*event as usize / 2] as usize;
            if event % 2 == 1 {
                if self.taken[lane / 64] & (1 << (lane % 64)) == 0 {
                    break;
                }
                self.taken[lane / 64] ^= 1 << (lane % 64);
                self.busy[lane / 64] ^= 1 << (lane % 64);
            } else if self.input.items[item as usize].returned == NEVER {
                self.invoked[lane] += 1;
            } else {
                self.open[lane] = item;
                self.busy[lane / 64] |= 1 << (lane % 64);
            }
            self.cursor += 1;
        }
        self.furthest = self.furthest.max(self.cursor);
    }

    /// Returns whether the current configuration is new and must be explored.
    fn enter(&mut self) -> Result<bool, StopReason> {
        let enter = if self.may_revisit() {
            self.describe();
            self.visited.insert(&self.key)?
        } else if self.cursor > self.beyond {
            true
        } else {
            self.describe();
            !self.visited.contains(&self.key)
        };
        if enter {
            self.entered += 1;
        }
        Ok(enter)
    }

    /// Remembers that this configuration leads to no order.
    fn remember_dead_end(&mut self) -> Result<(), StopReason> {
        if !self.may_revisit() {
            self.describe();
            self.visited.insert(&self.key)?;
            self.beyond = self.beyond.max(self.cursor);
        }
        Ok(())
    }

    /// Returns whether a path may lead back to a configuration that it contains. Then every configuration is
    /// remembered when it is entered. Otherwise it is enough to remember those without a result, of which an
    /// easy history has few.
    fn may_revisit(&self) -> bool {
        !self.limits.limited && !self.input.classes.is_empty()
    }

    /// Writes the configuration to `key`.
    fn describe(&mut self) {
        self.key.clear();
        self.key.push(((self.cursor as u64) << 32) | u64::from(self.state));
        self.key.extend_from_slice(&self.taken);
        if self.limits.limited {
            // Two counts share a word.
            let pairs = self
                .used
                .chunks(2)
                .map(|two| u64::from(two[0]) | (u64::from(*two.get(1).unwrap_or(&0)) << 32));
            self.key.extend(pairs);
        }
    }

    /// Collects the open calls that have not taken effect.
    fn gather_waiting(&self, waiting: &mut Vec<u32>) {
        waiting.clear();
        for (word, (busy, taken)) in self.busy.iter().zip(&self.taken).enumerate() {
            let mut left = busy & !taken;
            while left != 0 {
                waiting.push(self.open[64 * word + left.trailing_zeros() as usize]);
                // Clear the lowest bit that is set.
                left &= left - 1;
            }
        }
    }

    /// Returns how many operations of a class of unknown ones may still take effect.
    fn left(&self, class: usize) -> u32 {
        if self.limits.limited { self.invoked[class] - self.used[class] } else { self.invoked[class] }
    }

    /// Returns the next operation of a class of unknown ones, if one is left.
    fn next(&self, class: usize) -> Option<u32> {
        let items = &self.input.classes[class];
        (self.left(class) > 0).then(|| items[(self.used[class] as usize).min(items.len() - 1)])
    }

    /// Lists the operations that could take effect in this configuration, the most promising first.
    /// Operations that only observe take effect before, because waiting gains nothing.
    fn list_choices(&mut self) {
        let mut next = std::mem::take(&mut self.scratch);
        while self.absorb(&mut next) {}
        self.order_choices(&mut next);
        self.choices.extend_from_slice(&next);
        self.scratch = next;
    }

    /// Returns the number of the action of an item. Equal actions have the same number.
    fn kind(&self, item: u32) -> u32 {
        self.input.items[item as usize].action
    }

    /// Applies the open calls that only observe and are possible, and returns whether there were any. If not,
    /// fills `next` with the calls that could take effect and the states afterwards.
    fn absorb(&mut self, next: &mut Vec<Choice>) -> bool {
        next.clear();
        let state = self.state;
        let steps = self.steps.len();
        let mut waiting = std::mem::take(&mut self.waiting);
        self.gather_waiting(&mut waiting);
        for item in &waiting {
            let kind = self.kind(*item);
            let after = self.states.step(state, kind);
            if after == IMPOSSIBLE_STEP {
                continue;
            }
            if self.states.observes(kind) {
                self.make(Choice { item: *item, after: state }, true);
            } else {
                next.push(Choice { item: *item, after });
            }
        }
        self.waiting = waiting;
        self.steps.len() > steps
    }

    /// Sorts the candidates by their return, keeps only the first of equal ones, and adds the unknown
    /// operations at the end.
    fn order_choices(&mut self, next: &mut Vec<Choice>) {
        next.sort_unstable_by_key(|choice| self.input.items[choice.item as usize].returned);
        let mut at = 0;
        while at < next.len() {
            let kind = self.kind(next[at].item);
            if next[..at].iter().any(|other| self.kind(other.item) == kind) {
                next.remove(at);
            } else {
                at += 1;
            }
        }
        let waiting = std::mem::take(&mut self.waiting);
        for class in 0..self.used.len() {
            let Some(item) = self.next(class) else { continue };
            let after = self.states.step(self.state, self.kind(item));
            if after != IMPOSSIBLE_STEP && after != self.state && self.is_seen(after, item, &waiting) {
                next.push(Choice { item, after });
            }
        }
        self.waiting = waiting;
    }

    /// Returns whether an operation that could come directly after the unknown `item` depends on the state
    /// that `item` leads to.
    fn is_seen(&mut self, after: u32, item: u32, waiting: &[u32]) -> bool {
        if waiting.iter().any(|other| self.states.depends_on_state(after, self.kind(*other))) {
            return true;
        }
        // The next operation may be unknown too, even one of the same class if the class has another left.
        let another = !self.limits.limited || self.left(self.input.lanes[item as usize] as usize) > 1;
        (0..self.observing.len()).any(|at| {
            let other = self.next(self.observing[at]);
            other.is_some_and(|other| {
                (other != item || another) && self.states.depends_on_state(after, self.kind(other))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Budget;

    /// An object that no checker supports: a counter with reads.
    struct Counter;

    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    enum Count {
        Add,
        Read(u32),
    }

    impl Model for Counter {
        type State = u32;
        type Action = Count;

        fn initial(&self) -> u32 {
            0
        }

        fn step(&self, state: &u32, action: &Count) -> Option<u32> {
            match action {
                Count::Add => Some(state + 1),
                Count::Read(visited) => (visited == state).then_some(*state),
            }
        }

        fn observes(&self, action: &Count) -> bool {
            *action != Count::Add
        }
    }

    /// Searches an order for three additions of unknown outcome and a read.
    fn read_after_three_unknown_additions(visited: u32) -> SearchResult {
        let add = |invoked| Item { action: Count::Add, invoked, returned: NEVER };
        let read = Item { action: Count::Read(visited), invoked: 3, returned: 4 };
        let shared = SharedBudget::new(&Budget::default());
        search(&Counter, &[add(0), add(1), add(2), read], &shared)
    }

    #[test]
    fn equal_unknown_operations_take_effect_one_by_one() {
        assert_eq!(read_after_three_unknown_additions(0), SearchResult::Order(vec![3]));
        assert_eq!(read_after_three_unknown_additions(2), SearchResult::Order(vec![0, 1, 3]));
        assert_eq!(read_after_three_unknown_additions(3), SearchResult::Order(vec![0, 1, 2, 3]));
        assert_eq!(read_after_three_unknown_additions(4), SearchResult::NoOrder { stuck: 4 });
    }
}
