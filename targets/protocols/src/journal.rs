//! The durable records of a node, and what its earlier boots have made of them.
//!
//! Some protocols never forget a decision, so a real node reads more records at each boot. A long simulation
//! with many restarts would spend most of its time on that. So a [`Journal`] remembers the state that its
//! records have given, and the next boot reads only the new ones. The result is the same.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The durable records of a node, in order.
#[derive(Debug)]
pub struct Journal<R> {
    records: Vec<R>,
    /// How many records were replayed, and the state that they gave.
    replayed: Option<(usize, Box<dyn Any + Send>)>,
}

impl<R> From<Vec<R>> for Journal<R> {
    fn from(records: Vec<R>) -> Journal<R> {
        Journal { records, replayed: None }
    }
}

impl<R> Journal<R> {
    /// Returns all records.
    pub fn records(&self) -> &[R] {
        &self.records
    }

    /// Moves these records to the end.
    pub fn append(&mut self, records: &mut Vec<R>) {
        self.records.append(records);
    }

    /// Removes all records but the first `count`.
    pub fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
        self.replayed.take_if(|(replayed, _)| *replayed > count);
    }

    /// Returns the state that results if `apply` is called for each record, beginning with `initial`. Both
    /// must be the same at each boot of a node.
    pub(crate) fn replay<S: Clone + Send + 'static>(
        &mut self,
        initial: S,
        mut apply: impl FnMut(&mut S, &R),
    ) -> S {
        let earlier = self.replayed.take().and_then(|(count, state)| Some((count, state.downcast().ok()?)));
        let (count, mut state) = earlier.unwrap_or((0, Box::new(initial)));
        for record in &self.records[count..] {
            apply(&mut state, record);
        }
        let copy = S::clone(&state);
        self.replayed = Some((self.records.len(), state));
        copy
    }
}

/// A map for the state of [`Journal::replay`]. A clone shares the entries, and keeps its own changes apart.
#[derive(Debug, Clone)]
pub(crate) struct SharedMap<K, V> {
    shared: Arc<BTreeMap<K, V>>,
    own: BTreeMap<K, V>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> SharedMap<K, V> {
        SharedMap { shared: Arc::default(), own: BTreeMap::new() }
    }
}

impl<K: Ord + Copy, V: Clone> SharedMap<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.own.get(key).or_else(|| self.shared.get(key))
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.changed_for(key).get_mut(key)
    }

    /// Returns the value of a key, which gets the default if it has none.
    pub(crate) fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.changed_for(&key).entry(key).or_default()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.changed().insert(key, value);
    }

    /// Returns the map that takes changes.
    fn changed(&mut self) -> &mut BTreeMap<K, V> {
        match Arc::get_mut(&mut self.shared) {
            Some(unshared) if self.own.is_empty() => unshared,
            _ => &mut self.own,
        }
    }

    /// The same, with the present value of this key in it.
    fn changed_for(&mut self, key: &K) -> &mut BTreeMap<K, V> {
        let is_apart = !self.own.is_empty() || Arc::strong_count(&self.shared) > 1;
        if is_apart
            && !self.own.contains_key(key)
            && let Some(value) = self.shared.get(key)
        {
            self.own.insert(*key, value.clone());
        }
        self.changed()
    }
}

/// A list for the state of [`Journal::replay`], which only grows. A clone shares the elements.
#[derive(Debug, Clone)]
pub(crate) struct SharedList<T> {
    shared: Arc<Vec<T>>,
    own: Vec<T>,
}

impl<T> Default for SharedList<T> {
    fn default() -> SharedList<T> {
        SharedList { shared: Arc::default(), own: Vec::new() }
    }
}

impl<T> SharedList<T> {
    pub(crate) fn extend(&mut self, elements: impl Iterator<Item = T>) {
        match Arc::get_mut(&mut self.shared) {
            Some(unshared) if self.own.is_empty() => unshared.extend(elements),
            _ => self.own.extend(elements),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.shared.iter().chain(&self.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    type State = (SharedMap<u64, u64>, SharedList<u64>);

    fn count((counts, all): &mut State, record: &u64) {
        *counts.or_default(*record) += 1;
        all.extend([*record].into_iter());
    }

    #[test]
    fn a_replay_gives_the_state_of_the_records_whatever_earlier_copies_have_done() {
        let mut rng = Rng::new(1);
        let mut journal = Journal::from(Vec::new());
        let mut kept = Vec::new();
        for _ in 0..500 {
            if rng.below(8) == 0 {
                journal.truncate(rng.below(journal.records().len() as u64 + 2) as usize);
            }
            journal.append(&mut (0..rng.below(4)).map(|_| rng.below(5)).collect());

            let mut state = journal.replay(State::default(), count);
            let mut expected = journal.records().to_vec();
            for record in [rng.below(5), rng.below(5)] {
                assert!(state.1.iter().eq(&expected));
                for key in 0..5 {
                    let times = expected.iter().filter(|record| **record == key).count() as u64;
                    assert_eq!(state.0.get(&key).copied().unwrap_or(0), times);
                }
                count(&mut state, &record);
                expected.push(record);
            }
            // A copy that is still in use must not disturb the next replay.
            if rng.below(10) == 0 {
                kept.push(state);
            }
        }
    }

    #[test]
    fn each_record_is_read_once() {
        let mut journal = Journal::from(Vec::new());
        let mut reads = 0;
        for record in 0..100 {
            journal.append(&mut vec![record]);
            journal.replay((), |(), _| reads += 1);
        }
        assert_eq!(reads, 100);
    }
}
