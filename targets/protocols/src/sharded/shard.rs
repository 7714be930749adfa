//! The state machine of a shard: data, locks and prepared transactions.
//!
//! Every node of the group applies the same commands in the same order, so this state survives a change of
//! leader.

use super::command::{Command, Group, TxnCallId};
use crate::Bug;
use history::{Call, FailReason, Key, Mop, MopResult, Outcome, Reply, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The state of a shard at one node: its keys with their contents and locks, and its transactions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Shard {
    data: BTreeMap<Key, Content>,
    /// The transaction that holds each locked key. Others are rejected at once, so nothing waits for locks.
    locks: BTreeMap<Key, TxnCallId>,
    /// The transactions that hold locks and wait for the decision.
    pub(super) prepared: BTreeMap<TxnCallId, Prepared>,
    /// The decisions (`true` for commit) on transactions that have ended here. They are not prepared again,
    /// however late the request arrives.
    pub(super) finished: BTreeMap<TxnCallId, bool>,
    /// The decisions (`true` for commit) on transactions that this group coordinates.
    pub(super) decided: BTreeMap<TxnCallId, bool>,
}

/// The content of a key: a register, and a list if anything was appended.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
struct Content {
    value: Option<Value>,
    list: Option<Vec<Value>>,
}

/// A transaction that waits for the decision.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Prepared {
    /// The group that coordinates the transaction.
    pub(super) coordinator: Group,
    /// The values that it read, which stay valid because of its locks.
    results: Vec<MopResult>,
    /// The new content of its keys, if it commits.
    changes: BTreeMap<Key, Content>,
}

/// The result of a command.
#[derive(Debug)]
pub(super) enum CommandResult {
    /// The outcome of a call on this shard alone.
    Done(Outcome),
    /// The shard's vote on a transaction: the results of its operations, or `None` for no.
    Voted { txn: TxnCallId, coordinator: Group, results: Option<Vec<MopResult>> },
    /// The decision on a transaction, made now or before.
    Decided { txn: TxnCallId, commit: bool },
    /// A transaction has ended and holds no locks any more.
    Finished { txn: TxnCallId },
}

impl Shard {
    /// Applies the next command of the log.
    pub(super) fn apply(&mut self, command: Command, bug: Option<Bug>) -> CommandResult {
        match command {
            Command::Execute { call, .. } => CommandResult::Done(self.execute(&call, bug)),
            Command::Prepare { txn, coordinator, mops } => {
                let results = self.prepare(txn, coordinator, &mops, bug);
                CommandResult::Voted { txn, coordinator, results }
            }
            Command::Decide { txn, commit } => {
                CommandResult::Decided { txn, commit: *self.decided.entry(txn).or_insert(commit) }
            }
            Command::Finish { txn, commit } => {
                self.finish(txn, commit);
                CommandResult::Finished { txn }
            }
        }
    }

    /// Returns whether the transaction could be prepared: no other one holds any of its keys, and it has not
    /// ended.
    pub(super) fn could_prepare(&self, txn: TxnCallId, mops: &[Mop]) -> bool {
        !self.finished.contains_key(&txn) && self.could_lock(txn, mops)
    }

    /// Returns whether no other transaction holds any key of this one.
    fn could_lock(&self, txn: TxnCallId, mops: &[Mop]) -> bool {
        mops.iter().filter_map(key_of).all(|key| self.locks.get(&key).is_none_or(|holder| *holder == txn))
    }

    /// Returns the results of these operations without applying them.
    pub(super) fn evaluate(&self, mops: &[Mop]) -> Vec<MopResult> {
        self.run(mops).0
    }

    /// Locks all keys of the transaction, or none.
    fn prepare(
        &mut self,
        txn: TxnCallId,
        coordinator: Group,
        mops: &[Mop],
        bug: Option<Bug>,
    ) -> Option<Vec<MopResult>> {
        if let Some(prepared) = self.prepared.get(&txn) {
            return Some(prepared.results.clone());
        }
        // Planted bug late-prepare-accepted: a transaction that has ended is prepared again.
        let again = bug == Some(Bug::LatePrepareAccepted) && self.could_lock(txn, mops);
        if !again && !self.could_prepare(txn, mops) {
            return None;
        }
        let (results, changes) = self.run(mops);
        // Planted bug locks-only-writes: keys that are only read are not locked.
        let locked =
            mops.iter().filter(|mop| bug != Some(Bug::LocksOnlyWrites) || !matches!(mop, Mop::Read { .. }));
        self.locks.extend(locked.filter_map(key_of).map(|key| (key, txn)));
        self.prepared.insert(txn, Prepared { coordinator, results: results.clone(), changes });
        Some(results)
    }

    fn finish(&mut self, txn: TxnCallId, commit: bool) {
        self.finished.entry(txn).or_insert(commit);
        let Some(prepared) = self.prepared.remove(&txn) else { return };
        if commit {
            self.data.extend(prepared.changes);
        }
        self.locks.retain(|_, holder| *holder != txn);
    }

    /// Executes a call on this shard alone, in one step.
    fn execute(&mut self, call: &Call, bug: Option<Bug>) -> Outcome {
        let mops = match *call {
            Call::Read { key } | Call::Cas { key, .. } => vec![Mop::Read { key }],
            Call::Write { key, value } => vec![Mop::Write { key, value }],
            Call::Txn { ref mops } => mops.clone(),
            _ => return Outcome::Fail(FailReason::Unserved),
        };
        // Planted bug reads-past-locks: reads do not check the locks.
        let ignores_locks = call.is_read() && bug == Some(Bug::ReadsPastLocks);
        if !ignores_locks && mops.iter().filter_map(key_of).any(|key| self.locks.contains_key(&key)) {
            return Outcome::Fail(FailReason::Aborted);
        }
        let (results, changes) = self.run(&mops);
        self.data.extend(changes);
        let found = match results.first() {
            Some(MopResult::Value(value)) => *value,
            _ => None,
        };
        match *call {
            Call::Read { .. } => Outcome::Ok(Reply::Read(found)),
            Call::Cas { expected, .. } if expected != found => Outcome::Fail(FailReason::Mismatch { found }),
            Call::Cas { key, new, .. } => {
                self.data.entry(key).or_default().value = Some(new);
                Outcome::Ok(Reply::Done)
            }
            Call::Txn { .. } => Outcome::Ok(Reply::Txn(results)),
            _ => Outcome::Ok(Reply::Done),
        }
    }

    /// Returns the results of these operations, and the content that they would leave.
    fn run(&self, mops: &[Mop]) -> (Vec<MopResult>, BTreeMap<Key, Content>) {
        let mut changes: BTreeMap<Key, Content> = BTreeMap::new();
        let results = mops.iter().map(|mop| {
            let Some(key) = key_of(mop) else { return MopResult::Done };
            let here = changes.get(&key).or_else(|| self.data.get(&key)).cloned().unwrap_or_default();
            match *mop {
                Mop::Write { value, .. } => {
                    changes.insert(key, Content { value: Some(value), ..here });
                    MopResult::Done
                }
                Mop::Append { value, .. } => {
                    let mut list = here.list.unwrap_or_default();
                    list.push(value);
                    changes.insert(key, Content { list: Some(list), ..here });
                    MopResult::Done
                }
                _ => here.list.map_or(MopResult::Value(here.value), MopResult::List),
            }
        });
        (results.collect(), changes)
    }
}

/// Returns the key of an operation; `None` if it has none.
pub(super) fn key_of(mop: &Mop) -> Option<Key> {
    match *mop {
        Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } => Some(key),
        Mop::Send { .. } | Mop::Poll => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::ProcessId;

    #[test]
    fn a_transaction_that_has_ended_is_not_applied_again_unless_the_bug_is_planted() {
        let txn = |number| TxnCallId { process: ProcessId(1), number };
        let key = Key(0);
        let write = |value| Mop::Write { key: Key(0), value: Value(value) };
        let prepare = Command::Prepare { txn: txn(1), coordinator: 1, mops: vec![write(1)] };
        let finish = Command::Finish { txn: txn(1), commit: true };
        let overwrite = Command::Execute { txn: txn(2), call: Call::Write { key, value: Value(2) } };
        let values = [None, Some(Bug::LatePrepareAccepted)].map(|bug| {
            let mut shard = Shard::default();
            for command in [&prepare, &finish, &overwrite, &prepare, &finish] {
                shard.apply(command.clone(), bug);
            }
            shard.evaluate(&[Mop::Read { key }])
        });
        assert_eq!(values, [2, 1].map(|value| vec![MopResult::Value(Some(Value(value)))]));
    }
}
