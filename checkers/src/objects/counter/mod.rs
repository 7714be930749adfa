//! The model of a counter, and checkers for counters alone.

pub(crate) mod bounds;
mod equal_steps;
mod growing;
pub(crate) mod sums;
#[cfg(test)]
mod tests;

use crate::{Budget, FastPath, Interpretation, Item, Model, Object};
use history::{Call, Op, Outcome, Reply};

/// The model of a counter that is incremented by any amount and read.
/// [`Linearizable`](crate::Linearizable) checks histories against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counter {
    /// The value before the first operation.
    pub initial: i64,
}

/// An operation on a counter, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// Added this amount, which may be negative.
    Add(i64),
    /// Added this amount and returned the new value.
    Made {
        /// The amount added.
        by: i64,
        /// The new value, which the operation returned.
        after: i64,
    },
    /// Read the counter, which had this value.
    Read(i64),
}

impl Model for Counter {
    type State = i64;
    type Action = Action;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, action: &Action) -> Option<i64> {
        match action {
            // Real counters wrap or have more than 64 bits, so a sum may leave the range of `i64` for a
            // while.
            Action::Add(by) => Some(state.wrapping_add(*by)),
            Action::Made { by, after } if state.wrapping_add(*by) == *after => Some(*after),
            Action::Read(seen) if seen == state => Some(*state),
            Action::Made { .. } | Action::Read(_) => None,
        }
    }

    fn observes(&self, action: &Action) -> bool {
        match action {
            Action::Read(_) => true,
            Action::Add(by) | Action::Made { by, .. } => *by == 0,
        }
    }
}

impl Object for Counter {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Increment { .. }, Outcome::Fail(_))
            | (Call::Count { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => Interpretation::Nothing,
            (Call::Increment { by, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => match by {
                0 => Interpretation::Nothing,
                by => Interpretation::Action(Action::Add(*by)),
            },
            (Call::Increment { by, .. }, Outcome::Ok(Reply::Count(after))) => {
                Interpretation::Action(Action::Made { by: *by, after: *after })
            }
            (Call::Count { .. }, Outcome::Ok(Reply::Count(seen))) => {
                Interpretation::Action(Action::Read(*seen))
            }
            _ => Interpretation::Unsupported,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        match equal_steps::check(self.initial, items) {
            Some(Ok(())) => FastPath::Valid("steps of a counter"),
            Some(Err(violation)) => FastPath::Invalid("steps of a counter", violation),
            None => match equal_steps::within_bounds(self.initial, items) {
                Ok(()) => FastPath::Undecided,
                Err(violation) => FastPath::Invalid("bounds of a counter", violation),
            },
        }
    }

    fn decide(&self, items: &[Item<Action>], budget: &Budget) -> FastPath {
        FastPath::of("sums of a counter", growing::check(self.initial, items, budget))
    }

    fn relax(&self, action: &Action) -> Option<Action> {
        match action {
            Action::Add(by) | Action::Made { by, .. } if *by != 0 => Some(Action::Add(*by)),
            _ => None,
        }
    }
}
