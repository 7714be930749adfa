//! What Jepsen records about calls on logs beyond an [`Outcome`]: the results of a transaction that did not
//! succeed, and where a consumer continues after an assignment.

use crate::{FailReason, Key, MopResult, Outcome, Reply, UnknownReason};
use serde::{Deserialize, Serialize};

/// Separates the text of a reason from the JSON of an [`Unfinished`] transaction.
const SEPARATOR: char = '\u{1f}';

/// A transaction on logs that failed or has an unknown outcome, with what its client had received until then.
/// It is packed into the text of the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// The failure or the unknown outcome.
    pub outcome: Outcome,
    /// The results of the first micro-operations. [`MopResult::Done`] stands for a poll without a result.
    pub results: Vec<MopResult>,
    /// The logs that the consumer lost or gained during the transaction.
    pub rebalanced: Vec<Key>,
}

impl Unfinished {
    /// Unpacks an outcome that [`Unfinished::pack`] has returned; `None` for others.
    pub fn of(outcome: &Outcome) -> Option<Unfinished> {
        match outcome {
            Outcome::Fail(FailReason::Other(text)) | Outcome::Unknown(UnknownReason::Other(text)) => {
                serde_json::from_str(text.rsplit_once(SEPARATOR)?.1).ok()
            }
            _ => None,
        }
    }

    /// Returns an outcome of the same kind that contains the results.
    pub fn pack(self) -> Outcome {
        let Ok(json) = serde_json::to_string(&self) else { return self.outcome };
        match self.outcome {
            Outcome::Fail(reason) => Outcome::Fail(FailReason::Other(format!("{reason}{SEPARATOR}{json}"))),
            Outcome::Unknown(reason) => {
                Outcome::Unknown(UnknownReason::Other(format!("{reason}{SEPARATOR}{json}")))
            }
            success @ Outcome::Ok(_) => success,
        }
    }
}

/// Returns the text of a reason without the results that may be packed into it.
pub(crate) fn plain_reason(text: &str) -> &str {
    match text.rsplit_once(SEPARATOR) {
        Some((reason, json)) if serde_json::from_str::<Unfinished>(json).is_ok() => reason,
        _ => text,
    }
}

/// Where a consumer continues after it has selected logs. It is packed into the reply to the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
        let packed = [Resume::Kept, Resume::Beginning, Resume::Rebalanced];
        packed.into_iter().find(|resume| resume.reply() == *reply).unwrap_or(Resume::Committed)
    }

    /// Returns the reply that says this.
    pub fn reply(self) -> Reply {
        let text = match self {
            Resume::Committed => return Reply::Done,
            Resume::Kept => "keeps its positions",
            Resume::Beginning => "from the beginning",
            Resume::Rebalanced => "by a rebalance",
        };
        Reply::own(&text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Value;

    #[test]
    fn an_unfinished_transaction_keeps_its_kind_of_outcome_and_shows_its_results() {
        let results = vec![MopResult::Offset(Some(4)), MopResult::Messages(vec![(Key(1), 2, Value(3))])];
        for (outcome, text) in [
            (Outcome::Fail(FailReason::Aborted), "fail: aborted"),
            (Outcome::Unknown(UnknownReason::Timeout), "unknown: timeout"),
            (Outcome::Fail(FailReason::Other("a\u{1f}b".to_owned())), "fail: a\u{1f}b"),
        ] {
            assert_eq!((Unfinished::of(&outcome), outcome.to_string().as_str()), (None, text));
            let unfinished = Unfinished { outcome, results: results.clone(), rebalanced: vec![Key(1)] };
            let packed = unfinished.clone().pack();
            assert_eq!(packed.is_fail(), unfinished.outcome.is_fail());
            assert_eq!(packed.to_string(), format!("{text}, after [@4 [k1@2:3]]"));
            assert_eq!(Unfinished::of(&packed), Some(unfinished));
        }
    }
}
