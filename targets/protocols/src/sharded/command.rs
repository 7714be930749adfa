//! The commands in the logs of the groups.

use history::wording::joined;
use history::{Call, CallId, Mop};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of a Raft group, from 0. Each group stores one shard, a part of the keys.
pub type Group = u16;

/// Identifies a transaction: the client and the number of its call. This protocol does not support retries,
/// so no transaction is executed twice with the same id.
pub type TxnCallId = CallId;

/// A command in the log of a Raft group, which all nodes of the group execute in the same order.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Executes a call on keys of this shard alone, at once, unless one of them is locked.
    Execute {
        /// The client and the number of its call.
        txn: TxnCallId,
        /// The requested operation.
        call: Call,
    },
    /// Prepares a transaction: locks its keys, reads them, and stores the changes until the decision.
    Prepare {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// The coordinator's group; its log will contain the decision.
        coordinator: Group,
        /// The operations on this shard, in order.
        mops: Vec<Mop>,
    },
    /// In the coordinator's log: decides the transaction, unless it was decided before.
    Decide {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// `true` to commit the transaction, `false` to abort it.
        commit: bool,
    },
    /// In a participant's log: ends a transaction. Its changes are applied or discarded, and its locks
    /// released.
    Finish {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// `true` to apply the changes, `false` to discard them.
        commit: bool,
    },
}

/// Returns the decision as a word: `commit` or `abort`.
pub(super) fn decision_name(commit: bool) -> &'static str {
    if commit { "commit" } else { "abort" }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Execute { txn, call } => write!(f, "execute {} {call}", txn.process),
            Command::Prepare { txn, mops, .. } => {
                write!(f, "prepare {} [{}]", txn.process, joined(mops, ", "))
            }
            Command::Decide { txn, commit } => write!(f, "decide {} {}", txn.process, decision_name(*commit)),
            Command::Finish { txn, commit } => write!(f, "finish {} {}", txn.process, decision_name(*commit)),
        }
    }
}
