//! The messages and persisted records of the protocol.

use super::command::{Group, TxnCallId, decision_name};
use crate::raft;
use history::wording::joined;
use history::{Mop, MopResult};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A message between nodes of the sharded protocol: Raft within a group, or two-phase commit between groups.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A message of the Raft group with this number, from one of its nodes to another.
    GroupMessage(Group, raft::Message),
    /// To the leader of a participating group: requests its vote on a transaction.
    Prepare {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// The group that receives this request.
        group: Group,
        /// The coordinator's group, which receives the vote.
        coordinator: Group,
        /// The operations on the group's shard.
        mops: Vec<Mop>,
    },
    /// To the leader of the coordinator's group: a participating group's vote, after its log has prepared the
    /// transaction or refused to.
    Vote {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// The group that votes.
        group: Group,
        /// The results of the operations if the vote is yes; `None` if it is no.
        results: Option<Vec<MopResult>>,
    },
    /// To the leader of a group that has prepared the transaction: the decision, which is committed in the
    /// coordinator's log.
    Decision {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// `true` if the transaction commits, `false` if it aborts.
        commit: bool,
    },
    /// To the leader of the coordinator's group: a participant that has prepared inquires about the decision.
    Inquire {
        /// Identifies the transaction.
        txn: TxnCallId,
        /// The coordinator's group, whose log contains the decision.
        coordinator: Group,
    },
}

/// A record that a node writes to disk: a Raft record, with the number of its group.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record(pub Group, pub raft::Record);

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::GroupMessage(group, message) => write!(f, "raft g{group} {message:?}"),
            Message::Prepare { txn, group, mops, .. } => {
                write!(f, "prepare {} at g{group} [{}]", txn.process, joined(mops, ", "))
            }
            Message::Vote { txn, group, results: Some(results) } => {
                write!(f, "vote {} of g{group}: yes, results [{}]", txn.process, joined(results, ", "))
            }
            Message::Vote { txn, group, results: None } => write!(f, "vote {} of g{group}: no", txn.process),
            Message::Decision { txn, commit } => {
                write!(f, "decision {}: {}", txn.process, decision_name(*commit))
            }
            Message::Inquire { txn, coordinator } => write!(f, "inquire {} of g{coordinator}", txn.process),
        }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{} {:?}", self.0, self.1)
    }
}
