//! The objects that a node stores, and the order in which they changed.

use super::counter::PnCounter;
use super::message::{ObjectId, ObjectState, Record};
use super::set::OrSet;
use history::{Key, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The counters and sets that a node stores, by key. A counter that was never changed is 0, and such a set is
/// empty.
#[derive(Debug, Default)]
pub struct Objects {
    pub(super) counters: BTreeMap<Key, PnCounter>,
    pub(super) sets: BTreeMap<Key, Arc<OrSet>>,
    /// The number of changes since the boot.
    pub(super) changes: u64,
    /// The objects by the number of their last change.
    order: BTreeMap<u64, ObjectId>,
    times: BTreeMap<ObjectId, u64>,
}

impl Objects {
    /// Applies a record of the node `me`.
    pub(super) fn apply(&mut self, me: NodeId, record: Record) {
        let name = match record {
            Record::Boot { .. } => return,
            Record::Counted { key, slot } => {
                self.counters.entry(key).or_default().slots.insert(me, slot);
                ObjectId::Counter(key)
            }
            Record::Added { key, value, dot } => {
                self.set_mut(key).add(value, dot);
                ObjectId::Set(key)
            }
            Record::Removed { key, value } => {
                self.set_mut(key).remove(value);
                ObjectId::Set(key)
            }
            Record::Joined { name, state } => {
                self.join(name, &state);
                name
            }
        };
        self.changed(name);
    }

    /// Returns a set for a change, which the messages and records that share it do not see.
    pub(super) fn set_mut(&mut self, key: Key) -> &mut OrSet {
        Arc::make_mut(self.sets.entry(key).or_default())
    }

    /// Merges a received state into the object.
    fn join(&mut self, name: ObjectId, state: &ObjectState) {
        match (name, state) {
            (ObjectId::Counter(key), ObjectState::Counter(counter)) => {
                self.counters.entry(key).or_default().join(counter)
            }
            (ObjectId::Set(key), ObjectState::Set(set)) => self.set_mut(key).join(set),
            _ => {}
        }
    }

    fn changed(&mut self, name: ObjectId) {
        self.changes += 1;
        if let Some(before) = self.times.insert(name, self.changes) {
            self.order.remove(&before);
        }
        self.order.insert(self.changes, name);
    }

    /// Returns the state of an object; `None` if it was never changed.
    pub(super) fn state(&self, name: ObjectId) -> Option<ObjectState> {
        match name {
            ObjectId::Counter(key) => self.counters.get(&key).cloned().map(ObjectState::Counter),
            ObjectId::Set(key) => self.sets.get(&key).cloned().map(ObjectState::Set),
        }
    }

    /// Returns whether the object has exactly this state.
    pub(super) fn has_state(&self, name: ObjectId, state: &ObjectState) -> bool {
        match (name, state) {
            (ObjectId::Counter(key), ObjectState::Counter(counter)) => {
                self.counters.get(&key) == Some(counter)
            }
            (ObjectId::Set(key), ObjectState::Set(set)) => self.sets.get(&key) == Some(set),
            _ => false,
        }
    }

    /// Planted bug removal-needs-addition: returns whether this node has seen the same additions to a set.
    pub(super) fn has_seen_additions(&self, name: ObjectId, state: &ObjectState) -> bool {
        match (name, state) {
            (ObjectId::Set(key), ObjectState::Set(set)) => {
                self.sets.get(&key).is_some_and(|known| known.seen == set.seen)
            }
            _ => false,
        }
    }

    /// Replaces the state of an object.
    pub(super) fn replace(&mut self, name: ObjectId, state: ObjectState) {
        match (name, state) {
            (ObjectId::Counter(key), ObjectState::Counter(counter)) => {
                self.counters.insert(key, counter);
            }
            (ObjectId::Set(key), ObjectState::Set(set)) => {
                self.sets.insert(key, set);
            }
            _ => return,
        }
        self.changed(name);
    }

    /// Returns at most `most` objects that changed after change number `change`, and the number of the latest
    /// change that these objects cover: a node that receives them lacks no change up to there.
    pub(super) fn changed_since(&self, change: u64, most: usize) -> (Vec<(ObjectId, ObjectState)>, u64) {
        let mut changed = self.order.range(change + 1..);
        let mut last = change;
        let mut states = Vec::new();
        for (at, name) in changed.by_ref().take(most) {
            last = *at;
            if let Some(state) = self.state(*name) {
                states.push((*name, state));
            }
        }
        let all = if changed.next().is_some() { last } else { self.changes };
        (states, all)
    }

    /// Returns all objects, to replace the records on disk.
    pub(super) fn all(&self) -> impl Iterator<Item = (ObjectId, ObjectState)> + '_ {
        let counters = self.counters.iter();
        let sets = self.sets.iter();
        let counters =
            counters.map(|(key, counter)| (ObjectId::Counter(*key), ObjectState::Counter(counter.clone())));
        counters.chain(sets.map(|(key, set)| (ObjectId::Set(*key), ObjectState::Set(set.clone()))))
    }
}

#[cfg(test)]
mod tests {
    use super::super::counter::Slot;
    use super::*;
    use history::{Rng, Value};

    /// Simulates three nodes that increment, add, remove and merge at random.
    fn nodes(rng: &mut Rng) -> Vec<(PnCounter, OrSet)> {
        let mut nodes = vec![(PnCounter::default(), OrSet::default()); 3];
        for _ in 0..rng.below(40) {
            let at = rng.below(3) as usize;
            let me = NodeId(at as u16 + 1);
            let received = nodes[rng.below(3) as usize].clone();
            let (counter, set) = &mut nodes[at];
            let value = Value(rng.below(3) as i64);
            match rng.below(4) {
                0 => {
                    let slot = counter.slots.entry(me).or_default();
                    *slot = slot.count(rng.between(0, 6) as i64 - 3).unwrap_or(*slot);
                }
                1 => set.add(value, set.next(me)),
                2 => set.remove(value),
                _ => {
                    counter.join(&received.0);
                    set.join(&received.1);
                }
            }
        }
        nodes
    }

    fn joined(all: &[&(PnCounter, OrSet)]) -> (PnCounter, OrSet) {
        let mut sum = (PnCounter::default(), OrSet::default());
        for (counter, set) in all {
            sum.0.join(counter);
            sum.1.join(set);
        }
        sum
    }

    #[test]
    fn states_are_a_semilattice() {
        let mut rng = Rng::new(1);
        for round in 0..2000 {
            let all = nodes(&mut rng);
            let [a, b, c] = all.as_slice() else { panic!("there are three") };
            let sum = joined(&[a, b, c]);
            for other in [[c, b, a], [b, c, a], [c, a, b]] {
                assert_eq!(joined(&other), sum, "round {round}: the order does not matter");
            }
            let two = joined(&[b, c]);
            assert_eq!(joined(&[a, &two]), sum, "round {round}: nor does the grouping");
            assert_eq!(
                joined(&[a, b, c, b, a, &sum]),
                sum,
                "round {round}: nor does the number of deliveries"
            );
        }
    }

    #[test]
    fn a_counter_counts_in_both_directions_without_overflow() {
        let most = Slot { up: u64::MAX, down: 0 };
        assert_eq!(most.count(1), None);
        assert_eq!(most.count(i64::MIN), Some(Slot { up: u64::MAX, down: 1 << 63 }));
        let counter = PnCounter { slots: [(NodeId(1), most)].into() };
        assert_eq!(counter.value(), i64::MAX);
    }
}
