//! The model of lists that are appended to and read as a whole, such as a string that is only appended to.

mod appended;

use crate::objects::prune::prune_sequence;
use crate::{FastPath, Interpretation, Item, Model, Object};
use history::{Call, Op, Outcome, Reply, Value};

/// The model of a list, initially empty. [`Linearizable`](crate::Linearizable) checks histories against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct List;

/// An operation on a list, with its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    /// Appended this value.
    Append(Value),
    /// Read the whole list, which had these elements.
    Elements(Box<[Value]>),
}

impl Model for List {
    type State = Vec<Value>;
    type Action = Action;

    fn initial(&self) -> Vec<Value> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Value>, action: &Action) -> Option<Vec<Value>> {
        match action {
            Action::Append(value) => Some(state.iter().chain([value]).copied().collect()),
            Action::Elements(all) if **all == **state => Some(state.clone()),
            Action::Elements(_) => None,
        }
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Elements(_))
    }

    fn weight(&self, state: &Vec<Value>) -> usize {
        size_of::<Vec<Value>>() + state.len() * size_of::<Value>()
    }
}

impl Object for List {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Append { .. }, Outcome::Fail(_))
            | (Call::Elements { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => Interpretation::Nothing,
            (Call::Append { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Append(*value))
            }
            (Call::Elements { .. }, Outcome::Ok(Reply::List(all))) => {
                Interpretation::Action(Action::Elements(all.clone().into()))
            }
            _ => Interpretation::Unsupported,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        FastPath::of("versions of a list", appended::check(items))
    }

    fn prune(&self, items: Vec<Item<Action>>) -> Vec<Item<Action>> {
        prune_sequence(
            items,
            |action| if let Action::Append(value) = action { Some(*value) } else { None },
            |action| if let Action::Elements(all) = action { all } else { &[] },
        )
    }

    fn beginning(&self) -> String {
        "empty".to_owned()
    }
}
