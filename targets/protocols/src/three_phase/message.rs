//! The messages of three-phase commit.

use crate::commit::{MopResults, Txn, TxnId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The state of a participant that has voted yes and has no decision. It reports this state to a participant
/// that replaces a failed leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UndecidedState {
    /// The participant voted yes and has received nothing since.
    Uncertain,
    /// The participant has received the message that all voted yes.
    PreCommitted,
}

/// A message about a transaction. The coordinator leads the transaction first; if a leader fails, the next
/// participant replaces it. Leaders are numbered by their *rank*, which is 0 for the coordinator and
/// increases with each replacement. The number after the transaction's id is the rank of the leader.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Requests the receiver's vote on a transaction.
    Prepare(Txn),
    /// Votes yes, with the results of the operations at this node.
    Yes(TxnId, MopResults),
    /// Votes no.
    No(TxnId),
    /// From the leader: all participants have voted yes, so the transaction may soon commit.
    PreCommit(TxnId, u16),
    /// Acknowledges a [`Message::PreCommit`], which the sender has persisted.
    Ack(TxnId, u16),
    /// From a node that has the decision: the transaction is committed.
    Commit(TxnId),
    /// From a node that has the decision: the transaction is aborted.
    Abort(TxnId),
    /// From a participant that has voted and received no decision: requests the decision.
    Inquire(TxnId),
    /// The reply to an inquiry: there is no decision yet, and the sender has been up since it voted.
    Undecided(TxnId),
    /// The reply of a participant that has restarted since it voted, and so may not help to decide; with its
    /// state before the restart.
    Restarted(TxnId, UndecidedState),
    /// From a participant that replaces a failed leader: requests the receiver's state, to find the decision.
    StateRequest(TxnId, u16),
    /// The reply to a [`Message::StateRequest`]: the sender's state.
    StateReply(TxnId, u16, UndecidedState),
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Prepare(txn) => write!(f, "Prepare {txn:?}"),
            Message::Yes(id, _) => write!(f, "Yes {id:?}"),
            Message::No(id) => write!(f, "No {id:?}"),
            Message::PreCommit(id, rank) => write!(f, "PreCommit {id:?} rank {rank}"),
            Message::Ack(id, rank) => write!(f, "Ack {id:?} rank {rank}"),
            Message::Commit(id) => write!(f, "Commit {id:?}"),
            Message::Abort(id) => write!(f, "Abort {id:?}"),
            Message::Inquire(id) => write!(f, "Inquire {id:?}"),
            Message::Undecided(id) => write!(f, "Undecided {id:?}"),
            Message::Restarted(id, report) => write!(f, "Restarted {id:?} {report:?}"),
            Message::StateRequest(id, rank) => write!(f, "StateRequest {id:?} rank {rank}"),
            Message::StateReply(id, rank, report) => write!(f, "StateReply {id:?} rank {rank} {report:?}"),
        }
    }
}
