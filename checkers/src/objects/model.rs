//! The sequential specification of an object.

use std::fmt;
use std::hash::Hash;

/// An object that serves one operation at a time: the specification that a concurrent object is checked
/// against.
///
/// An action is an operation together with its result, so that a step either is possible or is not. A search
/// stores every state once and gives it a number, so a state may be large; it is copied once for every step
/// tried.
pub trait Model: Sync {
    /// The state of the object between two operations, such as the value of a register.
    type State: Clone + Eq + Hash + fmt::Debug + Send;
    /// An operation together with its result, such as a read that returned 5.
    type Action: Clone + Eq + Hash + fmt::Debug + Send + Sync;

    /// Returns the initial state.
    fn initial(&self) -> Self::State;

    /// Returns the state after the action, or `None` if the action is not possible in this state.
    fn step(&self, state: &Self::State, action: &Self::Action) -> Option<Self::State>;

    /// Returns whether the action never changes the state, like a read. A search may then apply it as soon as
    /// it is possible.
    fn observes(&self, action: &Self::Action) -> bool;

    /// Returns whether the action is possible in every state and always leads to the same one. Earlier
    /// changes that no operation observed can then be ignored. `false` is always correct, but slower.
    fn overwrites(&self, _: &Self::Action) -> bool {
        false
    }

    /// Returns whether the number of states stays small however often the same actions are repeated, as for a
    /// register, but not for a counter. A search may then first ignore that an operation with an unknown
    /// outcome takes effect only once. `false` is always correct, but slower.
    fn bounded(&self) -> bool {
        false
    }

    /// Returns about how many bytes of memory a state takes. A search counts them against its budget.
    fn weight(&self, _: &Self::State) -> usize {
        size_of::<Self::State>()
    }
}
