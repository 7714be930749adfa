//! The keys of one node and their locks.

use super::txn::{TxnId, is_write, key_of, owner};
use crate::Bug;
use crate::journal::SharedMap;
use history::{Key, Mop, MopResult, NodeId, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The content of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Held {
    Value(Value),
    List(Vec<Value>),
}

/// The lock of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Lock {
    /// Held by transactions that read the key.
    Shared(BTreeSet<TxnId>),
    /// Held by the transaction that changes the key.
    Exclusive(TxnId),
}

/// The results of a transaction's operations at one node, each with the operation's position, which is 0 for
/// the first operation of the transaction.
pub type MopResults = Vec<(u32, MopResult)>;

/// The keys of one node, with strict two-phase locking that never waits. A lock is acquired when the node
/// votes and released when the decision is applied. An operation on a locked key is rejected at once, so
/// there are no deadlocks.
#[derive(Debug, Clone, Default)]
pub struct Shard {
    held: SharedMap<Key, Held>,
    locks: BTreeMap<Key, Lock>,
    /// The new content of the locked keys of each transaction, if it commits.
    intents: BTreeMap<TxnId, BTreeMap<Key, Held>>,
    bug: Option<Bug>,
}

impl Shard {
    /// Returns a node's keys before the first transaction, with this bug planted, or with none.
    pub fn with_bug(bug: Option<Bug>) -> Shard {
        Shard { bug, ..Shard::default() }
    }

    /// Locks the keys of `mops` that belong to the node `me`, for the transaction `id`, and returns the
    /// results of these operations. The keys are divided among `nodes`.
    ///
    /// # Errors
    /// The first key that another transaction has locked, and that transaction. Then nothing is locked.
    pub fn lock(
        &mut self,
        id: TxnId,
        mops: &[Mop],
        (me, nodes): (NodeId, &[NodeId]),
    ) -> Result<MopResults, (Key, TxnId)> {
        let mine: Vec<(u32, &Mop, Key)> = (0..)
            .zip(mops)
            .filter_map(|(place, mop)| Some((place, mop, key_of(mop)?)))
            .filter(|(_, _, key)| owner(*key, nodes) == me)
            .collect();
        for (_, mop, key) in &mine {
            if let Some(holder) = self.conflicting_holder(*key, is_write(mop)) {
                return Err((*key, holder));
            }
        }
        let mut intent = BTreeMap::new();
        let mut results = MopResults::new();
        let only_reads = !mine.iter().any(|(_, mop, _)| is_write(mop));
        for (place, mop, key) in &mine {
            results.push((*place, self.step(&mut intent, mop)));
            let locked = match self.bug {
                // Planted bug read-locks-released-early: a node that only reads keeps no locks after its
                // vote.
                Some(Bug::ReadLocksReleasedEarly) => !only_reads,
                // Planted bug absent-keys-unlocked: a read locks only keys that have a value.
                Some(Bug::AbsentKeysUnlocked) => is_write(mop) || self.held.get(key).is_some(),
                _ => true,
            };
            if locked {
                self.take(id, *key, is_write(mop));
            }
        }
        self.intents.insert(id, intent);
        Ok(results)
    }

    /// Planted bug reads-ignore-locks: returns the results of `mops` although other transactions may hold
    /// locks.
    pub fn read_without_locks(&self, mops: &[Mop]) -> Vec<MopResult> {
        mops.iter().map(|mop| self.step(&mut BTreeMap::new(), mop)).collect()
    }

    /// Returns a transaction whose lock on the key prevents a change (if `changes`) or a read; `None` if none
    /// does.
    pub fn conflicting_holder(&self, key: Key, changes: bool) -> Option<TxnId> {
        match self.locks.get(&key)? {
            Lock::Exclusive(holder) => Some(*holder),
            Lock::Shared(holders) if changes => holders.first().copied(),
            Lock::Shared(_) => None,
        }
    }

    fn take(&mut self, id: TxnId, key: Key, changes: bool) {
        let lock = match self.locks.remove(&key) {
            Some(lock @ Lock::Exclusive(_)) => lock,
            _ if changes => Lock::Exclusive(id),
            Some(Lock::Shared(mut holders)) => {
                holders.insert(id);
                Lock::Shared(holders)
            }
            None => Lock::Shared(BTreeSet::from([id])),
        };
        self.locks.insert(key, lock);
    }

    /// Executes one operation. It sees the transaction's own changes, which are collected in `intent`.
    fn step(&self, intent: &mut BTreeMap<Key, Held>, mop: &Mop) -> MopResult {
        match *mop {
            Mop::Read { key } => match intent.get(&key).or_else(|| self.held.get(&key)) {
                Some(Held::List(list)) => MopResult::List(list.clone()),
                Some(Held::Value(value)) => MopResult::Value(Some(*value)),
                None => MopResult::Value(None),
            },
            Mop::Write { key, value } => {
                intent.insert(key, Held::Value(value));
                MopResult::Done
            }
            Mop::Append { key, value } => {
                let held = intent.remove(&key).or_else(|| self.held.get(&key).cloned());
                let mut list = if let Some(Held::List(list)) = held { list } else { Vec::new() };
                list.push(value);
                intent.insert(key, Held::List(list));
                MopResult::Done
            }
            Mop::Send { .. } | Mop::Poll => MopResult::Done,
        }
    }

    /// Applies the transaction's changes and releases its locks.
    pub fn commit(&mut self, id: TxnId) {
        let intent = self.intents.remove(&id).unwrap_or_default();
        self.store(intent);
        self.unlock(id);
    }

    /// Discards the transaction's changes and releases its locks.
    pub fn abort(&mut self, id: TxnId) {
        self.intents.remove(&id);
        self.unlock(id);
    }

    /// Planted bugs locks-not-recovered and commit-applied-twice: applies those of the operations `mops` that
    /// change keys of the node `me`, without locks. The keys are divided among `nodes`.
    pub fn apply_without_locks(&mut self, mops: &[Mop], (me, nodes): (NodeId, &[NodeId])) {
        let mine = mops.iter().filter(|mop| key_of(mop).is_some_and(|key| owner(key, nodes) == me));
        let mut intent = BTreeMap::new();
        for mop in mine {
            self.step(&mut intent, mop);
        }
        self.store(intent);
    }

    fn store(&mut self, intent: BTreeMap<Key, Held>) {
        for (key, held) in intent {
            self.held.insert(key, held);
        }
    }

    fn unlock(&mut self, id: TxnId) {
        self.locks.retain(|_, lock| match lock {
            Lock::Exclusive(holder) => *holder != id,
            Lock::Shared(holders) => {
                holders.remove(&id);
                !holders.is_empty()
            }
        });
    }

    /// Returns the value of a register; `None` if the key has none.
    pub fn value(&self, key: Key) -> Option<Value> {
        match self.held.get(&key) {
            Some(Held::Value(value)) => Some(*value),
            _ => None,
        }
    }

    /// Returns the transactions that hold locks, in order.
    pub fn holders(&self) -> impl ExactSizeIterator<Item = &TxnId> {
        self.intents.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    fn id(number: u32) -> TxnId {
        TxnId { coordinator: NodeId(1), incarnation: 1, number, name: None }
    }

    #[test]
    fn writes_lock_exclusively_and_reads_share_locks() {
        let mut shard = Shard::default();
        let me = (NodeId(1), &NODES[..]);
        let read = Mop::Read { key: Key(0) };
        let write = Mop::Write { key: Key(0), value: Value(7) };
        assert_eq!(shard.lock(id(1), std::slice::from_ref(&read), me), Ok(vec![(0, MopResult::Value(None))]));
        assert!(shard.lock(id(2), std::slice::from_ref(&read), me).is_ok());
        assert_eq!(shard.lock(id(3), std::slice::from_ref(&write), me), Err((Key(0), id(1))));
        shard.abort(id(1));
        shard.commit(id(2));
        let both = [write, read.clone(), Mop::Write { key: Key(1), value: Value(8) }];
        assert_eq!(
            shard.lock(id(3), &both, me),
            Ok(vec![(0, MopResult::Done), (1, MopResult::Value(Some(Value(7))))]),
            "it reads its own change, and ignores the other node's key"
        );
        assert_eq!(shard.lock(id(4), std::slice::from_ref(&read), me), Err((Key(0), id(3))));
        assert_eq!(shard.value(Key(0)), None, "it has not committed");
        shard.commit(id(3));
        assert_eq!((shard.value(Key(0)), shard.holders().len()), (Some(Value(7)), 0));
    }
}
