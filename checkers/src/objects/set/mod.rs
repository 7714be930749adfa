//! The model of a set, and checkers for sets alone.

pub(crate) mod additions;
pub(crate) mod bounded_loss;
mod compact_reads;
mod element;
pub(crate) mod final_read;
mod grow_only;
pub(crate) mod set_full;

use crate::{FastPath, Interpretation, Item, Model, Object, Violation};
use history::{Call, Op, Outcome, Reply, Value};

/// The model of a set, initially empty. [`Linearizable`](crate::Linearizable) checks histories against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Set;

/// An operation on a set, with its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    /// Added this element, whether or not it was in the set before.
    Add(Value),
    /// Added this element, which was not in the set before.
    Insert(Value),
    /// Removed this element, if it was in the set.
    Remove(Value),
    /// Removed this element, which was in the set.
    Delete(Value),
    /// Searched the set for this element, and returned whether it was there.
    Contains(Value, bool),
    /// Read the whole set, which had these elements, sorted.
    Elements(Box<[Value]>),
}

impl Model for Set {
    /// The elements, sorted.
    type State = Vec<Value>;
    type Action = Action;

    fn initial(&self) -> Vec<Value> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Value>, action: &Action) -> Option<Vec<Value>> {
        let mut after = state.clone();
        match action {
            Action::Add(value) | Action::Insert(value) => match state.binary_search(value) {
                Ok(_) if matches!(action, Action::Insert(_)) => return None,
                Ok(_) => {}
                Err(at) => after.insert(at, *value),
            },
            Action::Remove(value) | Action::Delete(value) => match state.binary_search(value) {
                Ok(at) => {
                    after.remove(at);
                }
                Err(_) if matches!(action, Action::Delete(_)) => return None,
                Err(_) => {}
            },
            Action::Contains(value, is) if state.binary_search(value).is_ok() != *is => return None,
            Action::Elements(all) if **all != **state => return None,
            Action::Contains(..) | Action::Elements(_) => {}
        }
        Some(after)
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Contains(..) | Action::Elements(_))
    }

    fn bounded(&self) -> bool {
        true
    }

    fn weight(&self, state: &Vec<Value>) -> usize {
        size_of::<Vec<Value>>() + state.len() * size_of::<Value>()
    }
}

impl Object for Set {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        let action = match (op.call, op.outcome) {
            (Call::Add { .. } | Call::Remove { .. }, Outcome::Fail(_))
            | (Call::Contains { .. } | Call::Elements { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => {
                return Interpretation::Nothing;
            }
            (Call::Add { value, .. }, Outcome::Ok(Reply::Is(true))) => Action::Insert(*value),
            (Call::Add { value, .. }, Outcome::Ok(Reply::Is(false))) => Action::Contains(*value, true),
            (Call::Add { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => Action::Add(*value),
            (Call::Remove { value, .. }, Outcome::Ok(Reply::Is(true))) => Action::Delete(*value),
            (Call::Remove { value, .. }, Outcome::Ok(Reply::Is(false))) => Action::Contains(*value, false),
            (Call::Remove { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Action::Remove(*value)
            }
            (Call::Contains { value, .. }, Outcome::Ok(Reply::Is(is))) => Action::Contains(*value, *is),
            (Call::Elements { .. }, Outcome::Ok(Reply::List(all))) => {
                return elements(op.invoked as u32, all);
            }
            _ => return Interpretation::Unsupported,
        };
        Interpretation::Action(action)
    }

    fn part(&self, call: &Call) -> Option<Value> {
        match call {
            Call::Add { value, .. } | Call::Remove { value, .. } | Call::Contains { value, .. } => {
                Some(*value)
            }
            _ => None,
        }
    }

    fn in_parts(&self) -> bool {
        true
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        FastPath::of("sizes of a set", grow_only::check(items))
    }

    fn relax(&self, action: &Action) -> Option<Action> {
        match action {
            Action::Insert(value) => Some(Action::Add(*value)),
            Action::Delete(value) => Some(Action::Remove(*value)),
            Action::Add(_) | Action::Remove(_) => Some(action.clone()),
            Action::Contains(..) | Action::Elements(_) => None,
        }
    }

    fn beginning(&self) -> String {
        "empty".to_owned()
    }
}

/// Interprets a read of the whole set. The order of the elements does not matter, but none may be there
/// twice.
fn elements(invoked: u32, all: &[Value]) -> Interpretation<Action> {
    let mut all: Box<[Value]> = all.into();
    all.sort_unstable();
    match all.windows(2).find(|pair| pair[0] == pair[1]) {
        None => Interpretation::Action(Action::Elements(all)),
        Some(pair) => Interpretation::Impossible(Violation::new("duplicate element").op(invoked).with_text(
            format!(" returned {} more than once. A set contains an element at most once.", pair[0]),
        )),
    }
}
