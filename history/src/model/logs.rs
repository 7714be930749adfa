//! What Jepsen records about calls on logs (partitions in Kafka): the results of a transaction that did not
//! succeed, and where a consumer continues after an assignment.

use crate::{FailReason, Key, MopResult, Outcome, Reply, UnknownReason};
use serde::{Deserialize, Serialize};

/// What the client of a transaction on logs had received when the transaction failed or its outcome became
/// unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartialResults {
    /// The results of the first micro-operations. [`MopResult::Done`] stands for a poll without a result.
    pub results: Vec<MopResult>,
    /// The logs that the consumer lost or gained during the transaction.
    pub rebalanced: Vec<Key>,
}

impl Outcome {
    /// Adds what the client had received to a failure or an unknown outcome. A success stays as it is.
    #[must_use]
    pub fn with_partial_results(self, received: PartialResults) -> Outcome {
        let received = Box::new(received);
        match self {
            Outcome::Ok(_) => self,
            Outcome::Fail(reason) => {
                Outcome::Fail(FailReason::Partial { reason: Box::new(reason), received })
            }
            Outcome::Unknown(reason) => {
                Outcome::Unknown(UnknownReason::Partial { reason: Box::new(reason), received })
            }
        }
    }

    /// Returns what the client of a transaction that did not succeed had received, if that is recorded.
    pub fn partial_results(&self) -> Option<&PartialResults> {
        match self {
            Outcome::Fail(FailReason::Partial { received, .. })
            | Outcome::Unknown(UnknownReason::Partial { received, .. }) => Some(received),
            _ => None,
        }
    }

    /// Returns this outcome without its partial results.
    #[must_use]
    pub fn without_partial_results(&self) -> Outcome {
        match self {
            Outcome::Fail(FailReason::Partial { reason, .. }) => Outcome::Fail(FailReason::clone(reason)),
            Outcome::Unknown(UnknownReason::Partial { reason, .. }) => {
                Outcome::Unknown(UnknownReason::clone(reason))
            }
            other => other.clone(),
        }
    }
}

/// Where a consumer continues after it has selected logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resume {
    /// At the offsets that its group has committed, which the history does not show.
    Committed,
    /// Where it was, in the logs that it had before.
    Kept,
    /// At the first message of each log.
    Beginning,
    /// Anywhere. The consumer made no such call: the system moved these logs during its last transaction.
    Rebalanced,
}

impl Resume {
    /// Returns what the reply to an assignment or a subscription says.
    pub fn of(reply: &Reply) -> Resume {
        if let Reply::Resumed(resume) = reply { *resume } else { Resume::Committed }
    }

    /// Returns the reply that says this. A plain acknowledgement stands for [`Resume::Committed`].
    pub fn reply(self) -> Reply {
        if self == Resume::Committed { Reply::Done } else { Reply::Resumed(self) }
    }

    /// Returns the words for this in explanations and files.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Resume::Committed => "from the committed offsets",
            Resume::Kept => "keeps its positions",
            Resume::Beginning => "from the beginning",
            Resume::Rebalanced => "by a rebalance",
        }
    }
}
