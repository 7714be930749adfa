//! The messages of Paxos Commit, and the records that it persists in addition to those of every participant.

use crate::commit::{self, MopResults, Txn, TxnId};
use history::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// For each participant, the vote that is proposed or accepted: `true` for *prepared*, `false` for *aborted*.
pub type Votes = Vec<(NodeId, bool)>;

/// A message about a transaction. Each participant's vote is chosen in a Paxos instance of its own. In ballot
/// 0 the participant proposes this vote; each higher ballot belongs to one leader, which proposes for all
/// instances at once. The number after the transaction's id is the ballot.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Requests the receiver's vote on a transaction.
    Prepare(Txn),
    /// Sent to the coordinator: this participant has proposed *prepared*; these are the results of the
    /// operations at its keys.
    Prepared(TxnId, MopResults),
    /// Phase 2a: requests that the receiver accepts these votes under this ballot.
    Propose(TxnId, u64, Votes),
    /// Phase 2b: the sender has durably accepted these votes under this ballot.
    Accepted(TxnId, u64, Votes),
    /// Phase 1a: requests a promise to accept nothing under lower ballots, and what the receiver has
    /// accepted.
    PromiseRequest(TxnId, u64),
    /// Phase 1b: promises to accept nothing under lower ballots, and reports for each participant the ballot
    /// and the vote that the sender accepted last.
    Promise(TxnId, u64, Vec<(NodeId, u64, bool)>),
    /// From a node that has the decision: the transaction is committed.
    Commit(TxnId),
    /// From a node that has the decision: the transaction is aborted.
    Abort(TxnId),
    /// From a participant that has voted and received no decision: requests the decision.
    Inquire(TxnId),
}

fn vote_name(prepared: bool) -> &'static str {
    if prepared { "prepared" } else { "aborted" }
}

fn listed(votes: &Votes) -> String {
    votes
        .iter()
        .map(|(node, prepared)| format!("{node} {}", vote_name(*prepared)))
        .collect::<Vec<_>>()
        .join(", ")
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Prepare(txn) => write!(f, "Prepare {txn:?}"),
            Message::Prepared(id, _) => write!(f, "Prepared {id:?}"),
            Message::Propose(id, ballot, votes) => {
                write!(f, "Propose {id:?} ballot {ballot}: {}", listed(votes))
            }
            Message::Accepted(id, ballot, votes) => {
                write!(f, "Accepted {id:?} ballot {ballot}: {}", listed(votes))
            }
            Message::PromiseRequest(id, ballot) => write!(f, "PromiseRequest {id:?} ballot {ballot}"),
            Message::Promise(id, ballot, accepted) => {
                write!(f, "Promise {id:?} ballot {ballot}:")?;
                for (node, ballot, prepared) in accepted {
                    write!(f, " {node} {}@{ballot}", vote_name(*prepared))?;
                }
                Ok(())
            }
            Message::Commit(id) => write!(f, "Commit {id:?}"),
            Message::Abort(id) => write!(f, "Abort {id:?}"),
            Message::Inquire(id) => write!(f, "Inquire {id:?}"),
        }
    }
}

/// A record that a Paxos Commit node writes to disk, as a participant or as an acceptor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// A record that the node writes as a participant, such as its vote.
    Participant(commit::Record),
    /// The acceptor promised to accept nothing under ballots lower than this one.
    Promised(TxnId, u64),
    /// The acceptor accepted these votes under this ballot.
    Accepted(TxnId, u64, Votes),
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Participant(record) => record.fmt(f),
            Record::Promised(id, ballot) => write!(f, "promised {id:?} ballot {ballot}"),
            Record::Accepted(id, ballot, votes) => {
                write!(f, "accepted {id:?} ballot {ballot}: {}", listed(votes))
            }
        }
    }
}

impl From<commit::Record> for Record {
    fn from(record: commit::Record) -> Record {
        Record::Participant(record)
    }
}
