//! The model of a register that rejects writes with an old fencing token.
//!
//! Acknowledged writes must come in the order of their tokens, which is checked in O(n log n). That decides
//! histories without reads and without unknown outcomes; others need a search as well.

use crate::objects::stages;
use crate::{FastPath, Interpretation, Item, Model, Object};
use history::{Call, Op, Outcome, Reply, Value};

/// The model of a register that the holders of a lock write, initially empty. It rejects a write with a
/// smaller fencing token than an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Guarded;

/// An operation on a guarded register, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// Read the register, which had this value, or `None` if nothing had been written.
    Read(Option<Value>),
    /// Wrote `value` with a `token` that was not smaller than any before.
    Write {
        /// The value written.
        value: Value,
        /// The fencing token that came with the write: a number that grows with each acquisition of the lock.
        token: u64,
    },
}

impl Model for Guarded {
    /// The value, and the largest token so far.
    type State = (Option<Value>, u64);
    type Action = Action;

    fn initial(&self) -> Self::State {
        (None, 0)
    }

    fn step(&self, state: &Self::State, action: &Action) -> Option<Self::State> {
        let (current, highest_token) = *state;
        match *action {
            Action::Read(seen) if seen == current => Some(*state),
            Action::Write { value, token } if token >= highest_token => Some((Some(value), token)),
            Action::Read(_) | Action::Write { .. } => None,
        }
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Read(_))
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for Guarded {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Guarded { .. }, Outcome::Fail(_))
            | (Call::Read { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => Interpretation::Nothing,
            (Call::Guarded { value, token, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Write { value: *value, token: *token })
            }
            (Call::Read { .. }, Outcome::Ok(Reply::Read(seen))) => {
                Interpretation::Action(Action::Read(*seen))
            }
            _ => Interpretation::Unsupported,
        }
    }

    /// Acknowledged writes must come in the order of their tokens, whatever was read.
    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        let mut writes = Vec::new();
        for item in items.iter().filter(|item| item.returned != crate::NEVER) {
            if let Action::Write { token, .. } = item.action {
                writes.push(stages::Staged { invoked: item.invoked, returned: item.returned, stage: token });
            }
        }
        match stages::check_order(&writes) {
            Ok(()) if writes.len() == items.len() => FastPath::Valid("tokens of writes"),
            Ok(()) => FastPath::Undecided,
            Err(late) => FastPath::Invalid(
                "tokens of writes",
                crate::Violation::new("stale token accepted")
                    .brief(late.later)
                    .with_text(" had returned by ")
                    .at(late.returned)
                    .with_text(". After that ")
                    .op(late.earlier)
                    .with_text(" was accepted, although its fencing token is smaller: its process had lost the lock."),
            ),
        }
    }

    fn beginning(&self) -> String {
        "nil".to_owned()
    }
}
