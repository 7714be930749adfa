//! Combines several objects of one kind into one, for guarantees that span objects, such as sequential
//! consistency.

use crate::{Interpretation, Model, Object};
use history::{IdInfo, Key, Op};

/// Combines one object of the model `O` for each key into a single object, to check guarantees that span
/// several objects, such as sequential consistency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Many<O>(pub O);

impl<O: Model> Model for Many<O> {
    /// The states of the objects, sorted by key. An object that is missing here is in its initial state.
    type State = Vec<(Key, O::State)>;
    type Action = (Key, O::Action);

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, state: &Self::State, (key, action): &Self::Action) -> Option<Self::State> {
        match state.binary_search_by_key(key, |(key, _)| *key) {
            Ok(at) => {
                let (_, before) = &state[at];
                let after = self.0.step(before, action)?;
                let mut all = state.clone();
                all[at] = (*key, after);
                Some(all)
            }
            Err(at) => {
                let initial = self.0.initial();
                let after = self.0.step(&initial, action)?;
                let mut all = state.clone();
                if after != initial {
                    all.insert(at, (*key, after));
                }
                Some(all)
            }
        }
    }

    fn observes(&self, (_, action): &Self::Action) -> bool {
        self.0.observes(action)
    }

    fn weight(&self, state: &Self::State) -> usize {
        state.iter().map(|(_, state)| size_of::<Key>() + self.0.weight(state)).sum()
    }
}

impl<O: Object> Object for Many<O> {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Self::Action> {
        self.meaning_with_ids(op, &IdInfo::default())
    }

    fn meaning_with_ids(&self, op: &Op<'_>, ids: &IdInfo) -> Interpretation<Self::Action> {
        let Some(key) = self.0.key(op.call) else { return Interpretation::Unsupported };
        self.0.meaning_with_ids(op, ids).map(|action| (key, action))
    }
}
