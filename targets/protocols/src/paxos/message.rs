//! The messages and persisted records of Paxos, each about one instance of consensus, that is, one key. 1a,
//! 1b, 2a and 2b are the names in Lamport's papers.

use super::ballot::Ballot;
use history::{CallId, Key, Value};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A proposed value, with the client's call that proposed it: a retry of the successful call succeeds, while
/// another client's proposal of the same value fails.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proposal {
    /// The client and the number of its call.
    pub call_id: CallId,
    /// The value that the register gets if it is chosen.
    pub value: Value,
}

/// A message between Paxos nodes about one instance of consensus, that is, about one key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The key, whose value the nodes are choosing.
    pub key: Key,
    /// The request or response, with its ballot.
    pub body: Body,
}

/// The content of a [`Message`]: a request or response of Paxos's two phases, or the result.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Phase 1a: requests a promise to accept nothing under lower ballots than this one.
    Prepare(Ballot),
    /// Phase 1b: promises the ballot, and reports the ballot and value that the sender accepted last, if any.
    /// A proposer also sends this to itself, after the [`crate::Effect::Persist`] of its own promise.
    Promise(Ballot, Option<(Ballot, Proposal)>),
    /// Phase 2a: requests that the receiver accepts this value under this ballot.
    Accept(Ballot, Proposal),
    /// Phase 2b: the sender has durably accepted the value of this ballot. A proposer also sends this to
    /// itself.
    Accepted(Ballot),
    /// Refuses a request with the first ballot, because the sender has promised the second, a higher one.
    Refuse(Ballot, Ballot),
    /// Announces the chosen value, which is final.
    Chosen(Proposal),
}

/// A record that a Paxos node writes to disk, about the instance of one key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node has promised this ballot: it accepts nothing under lower ones any more.
    Promised(Key, Ballot),
    /// The node accepted this value, which also promises the ballot.
    Accepted(Key, Ballot, Proposal),
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.value)
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.key;
        match &self.body {
            Body::Prepare(ballot) => write!(f, "prepare {key} {ballot}"),
            Body::Promise(ballot, None) => write!(f, "promise {key} {ballot}, accepted nothing"),
            Body::Promise(ballot, Some((by, value))) => {
                write!(f, "promise {key} {ballot}, accepted {value:?} by {by}")
            }
            Body::Accept(ballot, value) => write!(f, "accept {key} {ballot}: {value:?}"),
            Body::Accepted(ballot) => write!(f, "accepted {key} {ballot}"),
            Body::Refuse(ballot, promised) => write!(f, "refuse {key} {ballot}, promised {promised}"),
            Body::Chosen(value) => write!(f, "chosen {key}: {value:?}"),
        }
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Message { key: Key(0), body: self.clone() })
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Record::Promised(key, ballot) => write!(f, "promised {key} {ballot}"),
            Record::Accepted(key, ballot, value) => write!(f, "accepted {key} {ballot}: {value:?}"),
        }
    }
}
