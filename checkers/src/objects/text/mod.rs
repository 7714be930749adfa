//! The model of texts that are overwritten, appended to and read as a whole, like the values of a string
//! store.

mod pieces;
mod repeated;

use crate::objects::prune::prune_sequence;
use crate::{FastPath, Interpretation, Item, Model, Object};
use history::{Call, Op, Outcome, Reply, Value};

impl Action {
    /// Returns the piece that the action wrote, if it wrote one.
    fn written_value(&self) -> Option<Value> {
        match self {
            Action::Put(value) | Action::Append(value) => Some(*value),
            Action::Get(_) => None,
        }
    }

    /// Returns the pieces that the action read.
    fn saw(&self) -> &[Value] {
        if let Action::Get(all) = self { all } else { &[] }
    }
}

/// The model of a text, initially empty. A text is a sequence of the pieces that were written or appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Text;

/// An operation on a text, with its result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Action {
    /// Replaced the text by this piece.
    Put(Value),
    /// Appended this piece.
    Append(Value),
    /// Read the whole text, which consisted of these pieces.
    Get(Box<[Value]>),
}

impl Model for Text {
    type State = Vec<Value>;
    type Action = Action;

    fn initial(&self) -> Vec<Value> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Value>, action: &Action) -> Option<Vec<Value>> {
        match action {
            Action::Put(value) => Some(vec![*value]),
            Action::Append(value) => Some(state.iter().chain([value]).copied().collect()),
            Action::Get(all) if **all == **state => Some(state.clone()),
            Action::Get(_) => None,
        }
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Get(_))
    }

    fn overwrites(&self, action: &Action) -> bool {
        matches!(action, Action::Put(_))
    }

    fn weight(&self, state: &Vec<Value>) -> usize {
        size_of::<Vec<Value>>() + state.len() * size_of::<Value>()
    }
}

impl Object for Text {
    #[inline]
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match (op.call, op.outcome) {
            (Call::Write { .. } | Call::Append { .. }, Outcome::Fail(_))
            | (Call::Elements { .. }, Outcome::Fail(_) | Outcome::Unknown(_)) => Interpretation::Nothing,
            (Call::Write { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Put(*value))
            }
            (Call::Append { value, .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(Action::Append(*value))
            }
            (Call::Elements { .. }, Outcome::Ok(Reply::List(all))) => {
                Interpretation::Action(Action::Get(all.as_slice().into()))
            }
            _ => Interpretation::Unsupported,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        FastPath::of("pieces of a text", pieces::check(items).or_else(|| repeated::check(items)))
    }

    fn prune(&self, items: Vec<Item<Action>>) -> Vec<Item<Action>> {
        prune_sequence(items, Action::written_value, Action::saw)
    }

    fn beginning(&self) -> String {
        "empty".to_owned()
    }
}
