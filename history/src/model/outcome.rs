//! The outcomes of operations. `docs/reference/clients.md` decides the hard cases.

use super::exchange;
use crate::ledger::LogPage;
use crate::{JsonText, Key, NodeId, PartialResults, ProcessId, Resume, Value};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The outcome of a call, as far as its client can determine it.
///
/// It does not repeat the call, which is recorded when it begins: what a write has written is known even
/// after a timeout. Report every unexpected response as `Unknown`. A wrong `Fail` makes checkers find a
/// violation in a correct system; a wrong `Unknown` only weakens the check.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The operation took effect exactly once, between invocation and completion.
    Ok(Reply),
    /// The operation had no effect and never will.
    Fail(FailReason),
    /// It is unknown whether the operation took effect. It may still do so later, but at most once.
    Unknown(UnknownReason),
}

/// The response to a call that took effect.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reply {
    /// The call was acknowledged and has no result, such as a write.
    Done,
    /// The value of a register, the element from a queue, or a unique number. `None` if the register was
    /// never written or the queue was empty.
    Read(Option<Value>),
    /// The elements of a list in order, of a set in any order, or of a queue in the order in which they came
    /// out.
    List(Vec<Value>),
    /// The value of a counter.
    Count(i64),
    /// The answer to the question whether a set contains an element.
    Is(bool),
    /// The lock was acquired, with a fencing token if the system issues them.
    Held(Option<u64>),
    /// The balance of each account; `None` for an account that was returned without one.
    Balances(Vec<(Key, Option<i64>)>),
    /// The leader and its term; `None` if the node reports neither.
    Leader(Option<(NodeId, u64)>),
    /// The changes of a watched register: the revision and the new value of each.
    Changes(Vec<(u64, Value)>),
    /// The result of each micro-operation, in order.
    Txn(Vec<MopResult>),
    /// A part of a node's transaction log.
    Ledger(LogPage),
    /// The result of an operation that the user has defined. [`Reply::own`] creates it.
    #[serde(rename = "own")]
    Custom {
        /// The result, which may be any JSON.
        value: JsonText,
    },
    /// The logs were assigned, and the consumer continues at this position.
    Resumed(Resume),
    /// The term of a node that reports no leader.
    Term(u64),
}

/// The result of one micro-operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MopResult {
    /// A write or an append took effect; it has no result. For a read this means that the result is unknown.
    Done,
    /// The value of a register; `None` if it was never written.
    Value(Option<Value>),
    /// The elements of a list.
    List(Vec<Value>),
    /// The offset of a sent message, if the system reported it.
    Offset(Option<u64>),
    /// The received messages in order, each as its log, its offset and its value.
    Messages(Vec<(Key, u64, Value)>),
}

/// The text of [`FailReason::Other`] for a call that was not sent, because no client program was ready for it
/// in time.
pub const PROGRAM_IS_STARTING: &str = "the client program is still starting";

/// The reason why a call certainly had no effect.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FailReason {
    /// A compare-and-set found another value. The register held `found` at some instant during the call, so
    /// this is also a read.
    Mismatch {
        /// The value that the register held; `None` if it was never written.
        found: Option<Value>,
    },
    /// The node is not the leader and did not forward the call.
    NotLeader {
        /// The leader that the node observed last; `None` if it observed none.
        hint: Option<NodeId>,
    },
    /// The request was never sent: no connection could be made.
    Unreachable,
    /// The node does not support this call.
    Unserved,
    /// The node is shutting down and did not accept the request.
    Stopping,
    /// The transaction was aborted.
    Aborted,
    /// Another client holds the lock, or, for a release, the caller does not.
    NotHeld,
    /// Any other reason that excludes an effect, as the system reported it.
    Other(String),
    /// A transaction on logs ended for `reason`, after its client had received some results.
    Partial {
        /// Why the transaction did not succeed.
        reason: Box<FailReason>,
        /// What the client had received until then.
        received: Box<PartialResults>,
    },
}

/// The reason why an outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UnknownReason {
    /// There was no response before the client's timeout.
    Timeout,
    /// The connection was lost after the request may have been sent.
    Disconnected,
    /// The node lost its leadership before the call completed.
    Deposed,
    /// The run ended before the call completed.
    Unfinished,
    /// Any other reason, as the system reported it.
    Other(String),
    /// A transaction on logs ended for `reason`, after its client had received some results.
    Partial {
        /// Why the transaction did not succeed.
        reason: Box<UnknownReason>,
        /// What the client had received until then.
        received: Box<PartialResults>,
    },
    /// A client released a lock that it had acquired as this process. The client has had a new process number
    /// since another call of unknown outcome, and a history cannot express that it still held the lock.
    AcquiredAs(ProcessId),
}

impl Outcome {
    /// Whether the call certainly took effect.
    pub fn is_ok(&self) -> bool {
        matches!(self, Outcome::Ok(_))
    }

    /// Whether the call certainly took no effect.
    pub fn is_fail(&self) -> bool {
        matches!(self, Outcome::Fail(_))
    }

    /// Whether the effect of the call is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Outcome::Unknown(_))
    }

    /// Returns the changes of a register that a successful watch has read.
    pub fn changes(&self) -> Option<&[(u64, Value)]> {
        if let Outcome::Ok(Reply::Changes(changes)) = self { Some(changes) } else { None }
    }

    /// Returns the node that the client should try instead, if the outcome names one.
    pub fn redirect(&self) -> Option<NodeId> {
        match self {
            Outcome::Fail(FailReason::NotLeader { hint }) => *hint,
            _ => None,
        }
    }
}

/// The beginning of the text of [`UnknownReason::AcquiredAs`]; the number of the process follows.
pub(crate) const ACQUIRED_AS: &str =
    "the lock was acquired before another call of unknown outcome, as process ";

fn value_or_nil(value: Option<Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Ok(Reply::Done) => f.write_str("ok")?,
            Outcome::Ok(reply) => write!(f, "ok {reply}")?,
            Outcome::Fail(reason) => write!(f, "fail: {reason}")?,
            Outcome::Unknown(reason) => write!(f, "unknown: {reason}")?,
        }
        if let Some(received) = self.partial_results() {
            write!(f, ", after {}", listed(&received.results, MopResult::to_string))?;
        }
        Ok(())
    }
}

fn listed<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Reply::Done => "done".to_owned(),
            Reply::Read(value) => value_or_nil(*value),
            Reply::List(values) => listed(values, Value::to_string),
            Reply::Count(count) => count.to_string(),
            Reply::Is(yes) => yes.to_string(),
            Reply::Held(None) => "held".to_owned(),
            Reply::Held(Some(token)) => format!("held with token {token}"),
            Reply::Balances(all) => {
                listed(all, |(key, balance)| format!("{key}:{}", value_or_nil(balance.map(Value))))
            }
            Reply::Leader(None) => "no leader".to_owned(),
            Reply::Leader(Some((node, term))) => format!("{node} in term {term}"),
            Reply::Term(term) => format!("no leader in term {term}"),
            Reply::Changes(changes) => listed(changes, |(revision, value)| format!("{revision}:{value}")),
            Reply::Txn(results) => listed(results, MopResult::to_string),
            Reply::Ledger(page) => format!("{} records of {}", page.records.len(), page.node),
            Reply::Custom { value } => exchange::answer_text(value).unwrap_or_else(|| value.to_string()),
            Reply::Resumed(resume) => format!("{:?}", resume.text()),
        };
        f.write_str(&text)
    }
}

impl fmt::Display for MopResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            MopResult::Done | MopResult::Offset(None) => "done".to_owned(),
            MopResult::Value(value) => value_or_nil(*value),
            MopResult::List(values) => listed(values, Value::to_string),
            MopResult::Offset(Some(offset)) => format!("@{offset}"),
            MopResult::Messages(all) => listed(all, |(key, offset, value)| format!("{key}@{offset}:{value}")),
        };
        f.write_str(&text)
    }
}

impl fmt::Display for FailReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FailReason::Mismatch { found } => write!(f, "the register holds {}", value_or_nil(*found)),
            FailReason::NotLeader { hint: Some(node) } => write!(f, "not the leader, try {node}"),
            FailReason::NotLeader { hint: None } => f.write_str("not the leader, and no leader is known"),
            FailReason::Unreachable => f.write_str("unreachable"),
            FailReason::Unserved => f.write_str("the node does not support this call"),
            FailReason::Stopping => f.write_str("the node is shutting down"),
            FailReason::Aborted => f.write_str("aborted"),
            FailReason::NotHeld => f.write_str("the client does not hold the lock"),
            FailReason::Other(why) => f.write_str(why),
            FailReason::Partial { reason, .. } => reason.fmt(f),
        }
    }
}

impl fmt::Display for UnknownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            UnknownReason::Timeout => f.write_str("timeout"),
            UnknownReason::Disconnected => f.write_str("disconnected"),
            UnknownReason::Deposed => f.write_str("leader deposed"),
            UnknownReason::Unfinished => f.write_str("run ended"),
            UnknownReason::Other(why) => f.write_str(why),
            UnknownReason::Partial { reason, .. } => reason.fmt(f),
            UnknownReason::AcquiredAs(process) => write!(f, "{ACQUIRED_AS}{}", process.0),
        }
    }
}
