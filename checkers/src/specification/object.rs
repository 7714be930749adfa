//! Adapts a user's [`Specification`] to the [`Model`] that the search for a linearization needs.
//!
//! The search needs a deterministic model with small actions. So each distinct pair of an input and an output
//! gets a number, which serves as the action. A state of the model is the set of all states that the
//! specification can be in, as in the subset construction for automata.

use super::Specification;
use super::log::LoggedOperation;
use crate::{Interpretation, Item, Model, NEVER, Object};
use history::Op;
use rustc_hash::{FxBuildHasher, FxHashMap};
use std::fmt::Debug;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};

/// An input with its output, if that is known.
type Action<'l, I, O> = (&'l I, Option<&'l O>);

/// The start or the end of an operation. At the same time, operations start before others end.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LogEvent {
    time: u64,
    is_end: bool,
    /// The index of the operation.
    at: usize,
}

/// A specification with the distinct actions of a log. The search gets their numbers, so inputs and outputs
/// are never copied.
pub(super) struct SpecifiedObject<'l, S, I, O> {
    specification: &'l Specification<S, I, O>,
    actions: Vec<Action<'l, I, O>>,
    /// For each action, the one with the same input and an unknown output.
    without_output: Vec<u32>,
    /// Whether each action only reads.
    reads: Vec<bool>,
    /// An action that was declared to be a read, but changed the state; or [`NEVER`].
    wrong_read: AtomicU32,
}

impl<'l, S, I: Eq + Hash, O: Eq + Hash> SpecifiedObject<'l, S, I, O> {
    /// Returns the object, and the operations as items for the search. The action of an item is the number of
    /// a distinct input and output. The operations must be sorted by start.
    pub fn new(
        specification: &'l Specification<S, I, O>,
        operations: &[&'l LoggedOperation<I, O>],
    ) -> (SpecifiedObject<'l, S, I, O>, Vec<Item<u32>>) {
        let mut object = SpecifiedObject {
            specification,
            actions: Vec::new(),
            without_output: Vec::new(),
            reads: Vec::new(),
            wrong_read: AtomicU32::new(NEVER),
        };

        let mut events = Vec::with_capacity(2 * operations.len());
        for (at, operation) in operations.iter().enumerate() {
            events.push(LogEvent { time: operation.start, is_end: false, at });
            if let Some((_, end)) = operation.result {
                events.push(LogEvent { time: end, is_end: true, at });
            }
        }
        events.sort_unstable();

        let mut numbers = FxHashMap::default();
        let mut items: Vec<Item<u32>> = Vec::with_capacity(operations.len());
        for (event, LogEvent { is_end, at, .. }) in (0..).zip(events) {
            if is_end {
                items[at].returned = event;
                continue;
            }
            let operation = operations[at];
            let output = operation.result.as_ref().map(|(output, _)| output);
            let action = object.number(&mut numbers, (&operation.input, output));
            items.push(Item { action, invoked: event, returned: NEVER });
        }
        (object, items)
    }

    /// Returns the number of an action. A new action gets the next number, after its input without an output
    /// has got one.
    fn number(&mut self, numbers: &mut FxHashMap<Action<'l, I, O>, u32>, action: Action<'l, I, O>) -> u32 {
        if let Some(number) = numbers.get(&action) {
            return *number;
        }
        let (input, output) = action;
        let without_output = if output.is_some() { Some(self.number(numbers, (input, None))) } else { None };
        let number = self.actions.len() as u32;
        self.actions.push(action);
        self.without_output.push(without_output.unwrap_or(number));
        self.reads.push(self.specification.is_deterministic && (self.specification.is_read)(input));
        numbers.insert(action, number);
        number
    }

    /// Returns an input that was declared to be a read, but changed the state during the search; `None` if
    /// there was none.
    pub fn wrong_read(&self) -> Option<&'l I> {
        let action = self.wrong_read.load(Ordering::Relaxed);
        if action == NEVER {
            return None;
        }
        let (input, _) = self.actions[action as usize];
        Some(input)
    }
}

impl<S, I, O> Model for SpecifiedObject<'_, S, I, O>
where
    S: Clone + Eq + Hash + Debug + Send + Sync,
    I: Sync,
    O: Sync,
{
    /// Every state that is possible after the same operations.
    type State = Vec<S>;
    type Action = u32;

    fn initial(&self) -> Vec<S> {
        vec![self.specification.initial.clone()]
    }

    fn step(&self, states: &Vec<S>, action: &u32) -> Option<Vec<S>> {
        let (input, output) = self.actions[*action as usize];
        let mut after: Vec<S> =
            states.iter().flat_map(|state| (self.specification.step)(state, input, output)).collect();
        if after.len() > 1 {
            // Equal sets must be equal lists. If hashes collide, some are not, which only costs time.
            after.sort_by_cached_key(|state| FxBuildHasher.hash_one(state));
            after.dedup();
        }
        if self.reads[*action as usize] && !after.is_empty() && after != *states {
            self.wrong_read.store(*action, Ordering::Relaxed);
        }
        if after.is_empty() { None } else { Some(after) }
    }

    fn observes(&self, action: &u32) -> bool {
        self.reads[*action as usize]
    }

    fn weight(&self, states: &Vec<S>) -> usize {
        let mut size = HashedSize(0);
        states.hash(&mut size);
        size_of::<Vec<S>>() + states.len() * size_of::<S>() + size.0
    }
}

impl<S, I, O> Object for SpecifiedObject<'_, S, I, O>
where
    S: Clone + Eq + Hash + Debug + Send + Sync,
    I: Sync,
    O: Sync,
{
    fn meaning(&self, _: &Op<'_>) -> Interpretation<u32> {
        Interpretation::Unsupported
    }

    fn relax(&self, action: &u32) -> Option<u32> {
        if self.observes(action) {
            return None;
        }
        Some(self.without_output[*action as usize])
    }
}

/// Counts the bytes that a value passes to a hasher: about the memory that it takes, including what it points
/// to.
struct HashedSize(usize);

impl Hasher for HashedSize {
    fn write(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    fn finish(&self) -> u64 {
        0
    }
}
