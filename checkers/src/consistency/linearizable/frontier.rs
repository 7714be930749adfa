//! The refuting search: it follows all configurations at once, event by event.
//!
//! This is Lowe's just-in-time linearization (*Testing for linearizability*, CCPE 29, 2017). An operation
//! must have taken effect only when it returns, so only then are the possible orders of the open operations
//! tried, with the returning one last. Only the configurations at one event are kept, so memory does not grow
//! with the history. The first return that leaves no configuration is the earliest at which the violation is
//! certain.
//!
//! Operations of unknown outcome may take effect any number of times here, so only a negative result is
//! exact.
//!
//! A *configuration* is a state of the object with the set of open operations that have taken effect. Each
//! open operation has a *slot* (its `lane`), which is its bit in such a set. The `kind` of an operation is
//! the number of its action, so operations of one kind are interchangeable.

use super::search_input::SearchInput;
use super::shared_budget::{ReservedMemory, SharedBudget, StopReason};
use super::state_cache::{IMPOSSIBLE_STEP, StateCache};
use crate::{Item, NEVER};
use std::sync::atomic::{AtomicBool, Ordering};

/// The result of the refuting search, which looks for a return that no order of the operations explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refutation {
    /// No order explains the return at this event, so the history is not linearizable.
    Stuck(u32),
    /// Every return could be explained, but an operation of unknown outcome may have been used more than once
    /// for that.
    Undecided,
    /// The search stopped at the event with this index, for this reason.
    OutOfBudget(u32, StopReason),
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Configuration {
    /// The open operations that have taken effect, as a set of slots.
    mask: u64,
    state: u32,
}

/// Looks for a return that no order explains, until one of `ended` is set. At most 64 operations may be open
/// at once.
pub(super) fn refute(input: &SearchInput<'_>, shared: &SharedBudget, ended: &[&AtomicBool]) -> Refutation {
    let mut walk = Walk {
        states: StateCache::new(&input.model, shared),
        open: Vec::new(),
        unknown: Vec::new(),
        possible: Vec::new(),
        layer: 0,
        pending: Set::new(shared),
        done: Set::new(shared),
    };
    let mut now = vec![Configuration { mask: 0, state: 0 }];
    for (cursor, event) in input.events.iter().enumerate() {
        let number = *event as usize / 2;
        let lane = input.lanes[number];
        let Item { action: kind, returned, .. } = input.items[number];
        // An even event is an invocation, and an odd one a return.
        if event % 2 == 0 {
            walk.invoke(lane, kind, returned);
            continue;
        }
        let outcome = walk.states.reserve().and_then(|()| walk.returns(&now, lane, kind, ended));
        if let Err(stop) = outcome {
            return Refutation::OutOfBudget(input.position(cursor), stop);
        }
        if walk.done.all.is_empty() {
            return Refutation::Stuck(returned);
        }
        std::mem::swap(&mut now, &mut walk.done.all);
        walk.open.retain(|open| open.lane != lane);
    }
    Refutation::Undecided
}

/// An open operation.
#[derive(Debug, Clone, Copy)]
struct Open {
    lane: u32,
    kind: u32,
    returned: u32,
    /// The slots of open operations of the same kind that return earlier: they take effect first.
    before: u64,
}

/// The open operations that are possible in a state.
#[derive(Debug, Clone, Copy, Default)]
struct PossibleOps {
    /// The return for which this was computed, as in [`Walk::layer`].
    layer: u32,
    /// The slots of operations that only observe.
    observers: u64,
    /// The slots of operations that depend on the state.
    dependent: u64,
    /// Whether an operation of unknown outcome depends on the state.
    unknown: bool,
}

/// The state of the search at one event: the open operations, and all configurations that explain the events
/// so far.
struct Walk<'a> {
    states: StateCache<'a>,
    open: Vec<Open>,
    /// The kinds of the operations of unknown outcome so far.
    unknown: Vec<u32>,
    /// The possible operations in each state.
    possible: Vec<PossibleOps>,
    /// The number of the current return.
    layer: u32,
    /// The configurations in which the returning operation has not taken effect yet.
    pending: Set<'a>,
    /// The configurations after the current return.
    done: Set<'a>,
}

/// The number of configurations to expand between two checks of the clock.
const CLOCK_INTERVAL: usize = 1 << 12;

impl Walk<'_> {
    fn invoke(&mut self, lane: u32, kind: u32, returned: u32) {
        if returned != NEVER {
            self.open.push(Open { lane, kind, returned, before: 0 });
        } else if !self.unknown.contains(&kind) {
            self.unknown.push(kind);
        }
    }

    /// Processes the return of the operation in `lane`; `done` then holds the configurations after it.
    fn returns(
        &mut self,
        now: &[Configuration],
        lane: u32,
        kind: u32,
        ended: &[&AtomicBool],
    ) -> Result<(), StopReason> {
        self.layer += 1;
        self.pending.clear();
        self.done.clear();
        // Of open operations of the same kind, the one that returns first takes effect first.
        let all = self.open.clone();
        for open in &mut self.open {
            let earlier =
                all.iter().filter(|other| other.kind == open.kind && other.returned < open.returned);
            open.before = earlier.fold(0, |slots, other| slots | 1 << other.lane);
        }
        let bit = 1 << lane;
        for configuration in now {
            self.reach(configuration.mask, configuration.state, bit)?;
        }

        // `pending` is also the work list: expanding a configuration appends its successors.
        let mut at = 0;
        while at < self.pending.all.len() {
            if at.is_multiple_of(CLOCK_INTERVAL) {
                self.pending.memory.shared.check_long_search()?;
                if ended.iter().any(|ended| ended.load(Ordering::Relaxed)) {
                    return Err(StopReason::Time);
                }
            }
            self.states.settle()?;
            let Configuration { mask, state } = self.pending.all[at];
            at += 1;
            self.expand(mask, state, bit, kind)?;
        }
        Ok(())
    }

    /// Tries every operation that could take effect next. `bit` is the slot of the returning operation, and
    /// `kind` its action.
    fn expand(&mut self, mask: u64, state: u32, bit: u64, kind: u32) -> Result<(), StopReason> {
        let after = self.states.step(state, kind);
        if after != IMPOSSIBLE_STEP {
            self.reach(mask | bit, after, bit)?;
        }
        for place in 0..self.open.len() {
            let Open { lane, kind, before, .. } = self.open[place];
            let other_bit = 1 << lane;
            // Skip the returning operation, operations that have taken effect or must wait for an equal one,
            // and observers, which `reach` applies.
            if other_bit == bit || mask & other_bit != 0 || before & !mask != 0 || self.states.observes(kind)
            {
                continue;
            }
            let after = self.states.step(state, kind);
            if after != IMPOSSIBLE_STEP {
                self.reach(mask | other_bit, after, bit)?;
            }
        }
        for place in 0..self.unknown.len() {
            let after = self.states.step(state, self.unknown[place]);
            if after == IMPOSSIBLE_STEP || after == state {
                continue;
            }
            let possible_ops = self.possible_ops(after);
            // An operation of unknown outcome is only worth applying if another can notice its effect.
            if possible_ops.unknown || possible_ops.dependent & !mask != 0 {
                self.reach(mask, after, bit)?;
            }
        }
        Ok(())
    }

    /// Adds a configuration, after applying all possible operations that only observe. If the returning
    /// operation, in slot `bit`, has taken effect, the configuration goes to `done` and the slot is freed.
    fn reach(&mut self, mask: u64, state: u32, bit: u64) -> Result<(), StopReason> {
        let mask = mask | self.possible_ops(state).observers;
        if mask & bit != 0 { self.done.insert(mask & !bit, state) } else { self.pending.insert(mask, state) }
    }

    fn possible_ops(&mut self, state: u32) -> PossibleOps {
        if self.possible.len() <= state as usize {
            self.possible.resize(state as usize + 1, PossibleOps::default());
        }
        if self.possible[state as usize].layer != self.layer {
            let mut possible_ops = PossibleOps { layer: self.layer, ..PossibleOps::default() };
            for place in 0..self.open.len() {
                let Open { lane, kind, .. } = self.open[place];
                if self.states.depends_on_state(state, kind) {
                    possible_ops.dependent |= 1 << lane;
                    if self.states.observes(kind) {
                        possible_ops.observers |= 1 << lane;
                    }
                }
            }
            possible_ops.unknown =
                (0..self.unknown.len()).any(|place| self.states.depends_on_state(state, self.unknown[place]));
            self.possible[state as usize] = possible_ops;
        }
        self.possible[state as usize]
    }
}

/// A place in the hash table of a [`Set`].
#[derive(Clone, Copy, Default)]
struct Bucket {
    /// The round in which the bucket was filled. In later rounds it counts as empty.
    round: u32,
    /// The index of the configuration in [`Set::all`].
    index: u32,
}

/// A set of configurations that can be cleared at no cost, because that happens often.
struct Set<'m> {
    all: Vec<Configuration>,
    /// An open-addressing hash table.
    table: Vec<Bucket>,
    round: u32,
    memory: ReservedMemory<'m>,
}

impl<'m> Set<'m> {
    fn new(shared: &'m SharedBudget) -> Set<'m> {
        Set {
            all: Vec::new(),
            table: vec![Bucket::default(); 256],
            round: 1,
            memory: ReservedMemory::new(shared),
        }
    }

    fn clear(&mut self) {
        self.all.clear();
        self.round += 1;
    }

    fn insert(&mut self, mask: u64, state: u32) -> Result<(), StopReason> {
        if 2 * self.all.len() >= self.table.len() {
            self.grow()?;
        }
        let configuration = Configuration { mask, state };
        let mut at = self.start(mask, state);
        while self.table[at].round == self.round {
            if self.all[self.table[at].index as usize] == configuration {
                return Ok(());
            }
            at = (at + 1) & (self.table.len() - 1);
        }
        self.table[at] = Bucket { round: self.round, index: self.all.len() as u32 };
        self.all.push(configuration);
        Ok(())
    }

    /// Returns the bucket at which the linear probing for a configuration starts.
    fn start(&self, mask: u64, state: u32) -> usize {
        // The factor is 2^64 divided by the golden ratio, as in Fibonacci hashing.
        let mixed = (mask ^ (u64::from(state) << 40)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((mixed >> 32) as usize ^ mixed as usize) & (self.table.len() - 1)
    }

    fn grow(&mut self) -> Result<(), StopReason> {
        let places = 2 * self.table.len();
        self.memory.grow_to(places * (size_of::<Bucket>() + size_of::<Configuration>()))?;
        self.table = vec![Bucket::default(); places];
        for place in 0..self.all.len() {
            let Configuration { mask, state } = self.all[place];
            let mut at = self.start(mask, state);
            while self.table[at].round == self.round {
                at = (at + 1) & (places - 1);
            }
            self.table[at] = Bucket { round: self.round, index: place as u32 };
        }
        Ok(())
    }
}
