//! The model of registers with reads, writes and compare-and-set.
//!
//! If every value is written only once, `unique` decides linearizability without a search. Otherwise
//! `sources` and `written_once` test necessary conditions, which can only find violations, and a search
//! decides the rest.

pub mod fenced;
pub(crate) mod sources;
pub(crate) mod unique;
mod value_map;
pub(crate) mod written_once;

pub(crate) use unique::RegisterViolation;
pub(crate) use value_map::ValueMap;

use crate::explanation::phrase;
use crate::objects::prune::prune_register;
use crate::{FastPath, Interpretation, Item, Model, Object, Violation};
use history::{Call, FailReason, Op, Outcome, Reply, Value};
use std::hash::{Hash, Hasher};

/// The model of a register with reads, writes and compare-and-set.
/// [`Linearizable`](crate::Linearizable) checks histories against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Register {
    /// The value before the first operation, or `None` if the register has no value then.
    pub initial: Option<Value>,
}

/// An operation on a register, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Read the register, which had this value, or `None` if it had no value yet.
    Read(Option<Value>),
    /// Wrote this value.
    Write(Value),
    /// Found `expected` and wrote `new`.
    Cas {
        /// The value that the operation found, or `None` if the register had no value yet.
        expected: Option<Value>,
        /// The value that the operation wrote.
        new: Value,
    },
}

impl Hash for Action {
    /// A single number distinguishes most actions; this matters because every operation of a history is
    /// hashed.
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (kind, saw, written) = match *self {
            Action::Read(None) => (0, 0, 0),
            Action::Read(Some(Value(saw))) => (1, saw, 0),
            Action::Write(Value(written)) => (2, 0, written),
            Action::Cas { expected: None, new: Value(written) } => (3, 0, written),
            Action::Cas { expected: Some(Value(saw)), new: Value(written) } => (4, saw, written),
        };
        // `kind` takes the lowest 3 bits, `saw` the bits above, and a small `written` the upper half.
        state.write_u64(kind ^ ((saw as u64) << 3) ^ (written as u64).rotate_left(32));
    }
}

impl Action {
    /// Returns the value that the action found. The outer `None` means that the action does not read, the
    /// inner one that the register had no value yet.
    pub fn saw(self) -> Option<Option<Value>> {
        match self {
            Action::Read(value) | Action::Cas { expected: value, .. } => Some(value),
            Action::Write(_) => None,
        }
    }

    /// Returns the value that the action wrote, or `None` for a read.
    pub fn written_value(self) -> Option<Value> {
        match self {
            Action::Write(value) | Action::Cas { new: value, .. } => Some(value),
            Action::Read(_) => None,
        }
    }
}

impl Model for Register {
    type State = Option<Value>;
    type Action = Action;

    fn initial(&self) -> Option<Value> {
        self.initial
    }

    fn step(&self, state: &Option<Value>, action: &Action) -> Option<Option<Value>> {
        let possible = action.saw().is_none_or(|saw| saw == *state);
        if !possible {
            return None;
        }
        Some(action.written_value().or(*state))
    }

    fn observes(&self, action: &Action) -> bool {
        action.written_value().is_none_or(|written| action.saw() == Some(Some(written)))
    }

    fn overwrites(&self, action: &Action) -> bool {
        action.saw().is_none()
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for Register {
    #[inline]
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Read { .. }, Outcome::Ok(Reply::Read(value))) => {
                Interpretation::Action(Action::Read(*value))
            }
            (Call::Write { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Write(*value))
            }
            (Call::Cas { expected, new, .. }, outcome) => cas(op.invoked as u32, *expected, *new, outcome),
            (Call::Write { .. }, Outcome::Fail(_))
            | (Call::Read { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => Interpretation::Nothing,
            _ => Interpretation::Unsupported,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        FastPath::of("unique values", unique::check(self.initial, items))
    }

    fn refute(&self, items: &[Item<Action>]) -> Option<(&'static str, Violation)> {
        match sources::check(self.initial, items) {
            Err(violation) => Some(("unwritten values", violation.into())),
            Ok(sources) => match written_once::check(&sources, items) {
                Err(violation) => Some(("values written once", violation.into())),
                Ok(()) => None,
            },
        }
    }

    fn prune(&self, items: Vec<Item<Action>>) -> Vec<Item<Action>> {
        prune_register(items)
    }

    fn relax(&self, action: &Action) -> Option<Action> {
        action.written_value().map(Action::Write)
    }

    fn beginning(&self) -> String {
        phrase::value(self.initial)
    }
}

/// Interprets a compare-and-set. From a value to itself, it is a read. One that failed because it found
/// another value is a read of that value.
#[inline]
fn cas(invoked: u32, expected: Option<Value>, new: Value, outcome: &Outcome) -> Interpretation<Action> {
    match outcome {
        Outcome::Ok(Reply::Done) if expected == Some(new) => Interpretation::Action(Action::Read(expected)),
        Outcome::Unknown(_) if expected == Some(new) => Interpretation::Nothing,
        Outcome::Ok(Reply::Done) | Outcome::Unknown(_) => {
            Interpretation::Action(Action::Cas { expected, new })
        }
        Outcome::Fail(FailReason::Mismatch { found }) if *found == expected => {
            let found = phrase::value(expected);
            Interpretation::Impossible(Violation::new("refused without cause").op(invoked).with_text(format!(
                " was refused because the register held {found}. But {found} is the expected value, so it should have \
                 succeeded."
            )))
        }
        Outcome::Fail(FailReason::Mismatch { found }) => Interpretation::Action(Action::Read(*found)),
        Outcome::Fail(_) => Interpretation::Nothing,
        Outcome::Ok(_) => Interpretation::Unsupported,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_follow_the_semantics_of_a_register() {
        let model = Register::default();
        let one = Some(Value(1));
        let cas = |expected, new| Action::Cas { expected, new: Value(new) };
        assert_eq!(model.step(&None, &Action::Write(Value(1))), Some(one));
        assert_eq!(model.step(&one, &Action::Read(one)), Some(one));
        assert_eq!(model.step(&one, &Action::Read(None)), None);
        assert_eq!(model.step(&one, &cas(one, 2)), Some(Some(Value(2))));
        assert_eq!(model.step(&None, &cas(one, 2)), None);
    }

    #[test]
    fn only_actions_that_never_change_the_state_observe() {
        let model = Register::default();
        let one = Some(Value(1));
        assert!(model.observes(&Action::Read(None)));
        assert!(model.observes(&Action::Cas { expected: one, new: Value(1) }));
        assert!(!model.observes(&Action::Cas { expected: one, new: Value(2) }));
        assert!(!model.observes(&Action::Write(Value(1))));
    }
}
