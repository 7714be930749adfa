//! The persisted records that the atomic commitment protocols share.

use super::shard::MopResults;
use super::txn::{Txn, TxnId};
use history::{CallId, Mop, Outcome, Time};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A record that a node of an atomic commitment protocol writes to disk: an event and its time.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The event, such as a vote or a decision.
    pub kind: RecordKind,
    /// The time of the event, on a clock that stops while the node is down.
    pub at: Time,
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            RecordKind::Booted => f.write_str("booted"),
            RecordKind::ExecutedLocally { id, .. } => write!(f, "executed {id:?} locally"),
            RecordKind::Voted(txn) => write!(f, "voted yes to {txn:?}"),
            RecordKind::Refused(id) => write!(f, "refused {id:?}"),
            RecordKind::Resolved(id, _) => write!(f, "{id:?} is committed"),
            RecordKind::Ended(id) => write!(f, "all acknowledged {id:?}"),
            RecordKind::PreCommitted(id) => write!(f, "pre-committed {id:?}"),
            RecordKind::Decided(id, true) => write!(f, "committed {id:?}"),
            RecordKind::Decided(id, false) => write!(f, "aborted {id:?}"),
            RecordKind::AppliedAgain(id) => write!(f, "applied {id:?} again"),
        }
    }
}

/// An event in a transaction, or of the node itself, that a node writes to disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordKind {
    /// The node has started. Each [`TxnId`] includes the number of starts, so none is used again after a
    /// crash.
    Booted,
    /// The node executed a client's call on its own keys, without any other node.
    ExecutedLocally {
        /// The id that the node has given to this call, as to any transaction.
        id: TxnId,
        /// The client and the number of its call, by which a retry is recognised.
        call_id: CallId,
        /// The operations of the call. A compare-and-set is recorded as its write.
        mops: Vec<Mop>,
        /// The outcome that the client received.
        outcome: Outcome,
        /// Whether the client requested a transaction, and not a single operation.
        txn: bool,
    },
    /// The node voted yes and locked the transaction's keys.
    Voted(Txn),
    /// The node voted no, or has recorded that it will never vote yes.
    Refused(TxnId),
    /// The coordinator has received every yes, with the results of all participants: the transaction is
    /// committed.
    Resolved(TxnId, MopResults),
    /// All participants have acknowledged the commit, so the coordinator stops sending it.
    Ended(TxnId),
    /// The node has received the message that all participants voted yes (three-phase commit).
    PreCommitted(TxnId),
    /// The node applied the transaction's changes (`true`) or discarded them, and released its locks.
    Decided(TxnId, bool),
    /// Planted bug commit-applied-twice: the node applied the changes again.
    AppliedAgain(TxnId),
}
