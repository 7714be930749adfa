//! Groups calls into classes, and decides whether an outcome shows that the system works.

use crate::own_model::{self, Interruption, Outline, Request, Role};
use history::{Call, FailReason, Key, Mop, Outcome, Reply, UnknownReason};
use std::fmt::{self, Display, Formatter};

/// A kind of call whose progress is followed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Reads, and transactions that only read.
    Reads,
    /// Unconditional changes, and transactions with one.
    Writes,
    /// Compare-and-sets.
    Swaps,
    /// Removals from sets.
    Removals,
    /// Transfers between accounts.
    Transfers,
    /// Requests for unique ids.
    Ids,
    /// Requests for the next element of a queue.
    Dequeues,
    /// Requests for a lock with a lease.
    Locks,
    /// Requests for the leader. Only an answer that names one is a success.
    Elections,
    /// The requests of the workload for any API that read.
    ApiReads,
    /// The requests of that workload that write.
    ApiWrites,
    /// Those of these requests that go to one endpoint. A working service may never serve some endpoints,
    /// and others get few requests, so this is never a suspect. It is only tried at the end of a run.
    Endpoint {
        /// Whether the requests write.
        is_write: bool,
        /// The name of their operation.
        name: String,
    },
    /// The custom operation with this name.
    Custom(String),
}

/// The arguments of a custom operation that has a key, and can be repeated on that key.
#[derive(Debug, Clone)]
pub struct KeyedOperation {
    /// The name of the argument with the key.
    pub key: String,
    /// The names of the arguments that need a new number in each call.
    pub unique: Vec<String>,
}

/// What an outcome shows about the system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// The system has executed the call, or has rejected it as a working system does.
    Served,
    /// An API has answered with an error that may be right for this request. It is not stuck, but has not
    /// shown that it serves such calls either.
    Rejected,
    /// The node is not the leader.
    Redirected,
    /// The call was aborted, limited or not understood. A working system does not do that for ever.
    Refused,
    /// The node has reported that it cannot work.
    Unavailable,
    /// There was no answer.
    Silent,
}

impl Class {
    /// Returns the class of a call; `None` if a working system may let such a call wait for ever, or if it
    /// depends on the earlier calls of its client.
    pub fn of(call: &Call) -> Option<Class> {
        Some(match call {
            Call::Read { .. }
            | Call::Elements { .. }
            | Call::Contains { .. }
            | Call::Count { .. }
            | Call::Balances => Class::Reads,
            Call::Write { .. }
            | Call::Add { .. }
            | Call::Append { .. }
            | Call::Enqueue { .. }
            | Call::Increment { .. } => Class::Writes,
            Call::Txn { mops } if mops.is_empty() || mops.contains(&Mop::Poll) => return None,
            Call::Txn { .. } if call.is_read() => Class::Reads,
            Call::Txn { .. } => Class::Writes,
            Call::Cas { .. } => Class::Swaps,
            Call::Remove { .. } => Class::Removals,
            Call::Transfer { .. } => Class::Transfers,
            Call::NextId { .. } => Class::Ids,
            Call::Dequeue { .. } => Class::Dequeues,
            Call::Acquire { lease_ms: Some(_), .. } => Class::Locks,
            Call::Leader => Class::Elections,
            // These calls reach no node.
            Call::Custom(_) if Outline::of(call).is_some() || Interruption::of(call).is_some() => {
                return None;
            }
            Call::Custom(custom) => match Request::of(call) {
                Some(request) if request.role == Role::Login => return None,
                Some(request) if request.is_write() => Class::ApiWrites,
                Some(_) => Class::ApiReads,
                None => Class::Custom(custom.name.clone()),
            },
            _ => return None,
        })
    }

    /// Returns whether its calls change nothing.
    pub fn only_reads(&self) -> bool {
        matches!(
            self,
            Class::Reads | Class::Elections | Class::ApiReads | Class::Endpoint { is_write: false, .. }
        )
    }

    /// Returns the endpoint of one of its calls, if that is a request to an API.
    pub(super) fn endpoint(&self, call: &Call) -> Option<Class> {
        let name = call.as_own().filter(|_| self.is_of_api())?.name.clone();
        Some(Class::Endpoint { is_write: !self.only_reads(), name })
    }

    /// Returns whether its calls are requests of the workload for any API.
    pub fn is_of_api(&self) -> bool {
        matches!(self, Class::ApiReads | Class::ApiWrites)
    }

    /// Returns whether it is a custom operation.
    pub fn is_custom(&self) -> bool {
        matches!(self, Class::Custom(_))
    }

    /// Returns what an outcome of one of its calls shows.
    pub fn answer(&self, outcome: &Outcome) -> Answer {
        // A history has each status of an API as `ok`.
        if self.is_of_api()
            && let Some(answer) = own_model::Answer::of_any_status(outcome)
        {
            return if answer.is_success() {
                Answer::Served
            } else if answer.is_of_system() || answer.is_limited() {
                Answer::Rejected
            } else {
                Answer::Unavailable
            };
        }

        // A working system rejects these calls if it has other data, and may say that in its own words.
        let is_conditional = !matches!(self, Class::Reads | Class::Writes | Class::Ids | Class::Elections);
        match outcome {
            Outcome::Ok(Reply::Leader(Some(_))) => Answer::Served,
            Outcome::Ok(_) if *self == Class::Elections => Answer::Refused,
            Outcome::Ok(_) => Answer::Served,
            _ if is_unanswered(outcome) => Answer::Silent,
            Outcome::Fail(FailReason::NotLeader { .. }) => Answer::Redirected,
            Outcome::Unknown(UnknownReason::Deposed) => Answer::Unavailable,
            Outcome::Fail(FailReason::Other(why)) | Outcome::Unknown(UnknownReason::Other(why))
                if why.starts_with("status 5") || why.contains("unavailable") =>
            {
                Answer::Unavailable
            }
            Outcome::Fail(_) if is_conditional => Answer::Served,
            // A definition need not list the statuses with which a custom operation is rejected.
            Outcome::Unknown(_) if self.is_custom() => Answer::Served,
            Outcome::Fail(_) | Outcome::Unknown(_) => Answer::Refused,
        }
    }
}

impl Display for Class {
    /// Writes the calls of the class in the plural.
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Class::Reads | Class::ApiReads => "reads",
            Class::Writes | Class::ApiWrites => "writes",
            Class::Swaps => "compare-and-sets",
            Class::Removals => "removals",
            Class::Transfers => "transfers",
            Class::Ids => "requests for ids",
            Class::Dequeues => "dequeues",
            Class::Locks => "requests for locks",
            Class::Elections => "elections",
            Class::Endpoint { name, .. } => return write!(f, "requests {name}"),
            Class::Custom(name) => return write!(f, "{name} operations"),
        })
    }
}

/// Returns whether an outcome means that no node served the call, as after a timeout or a lost connection.
pub(crate) fn is_unanswered(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Unknown(UnknownReason::Timeout | UnknownReason::Disconnected)
        | Outcome::Fail(FailReason::Unreachable | FailReason::Stopping) => true,
        Outcome::Fail(FailReason::Other(why)) => why == history::PROGRAM_IS_STARTING,
        _ => false,
    }
}

/// Returns whether an outcome is the status 500, with which many services reject a request for good.
pub(super) fn is_server_error(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Fail(FailReason::Other(why)) | Outcome::Unknown(UnknownReason::Other(why)) => {
            why.starts_with("status 500")
        }
        _ => false,
    }
}

/// Returns whether a call of this class uses `key` in the way of the class. A transaction that writes other
/// keys, and only reads this one, says nothing about its writes.
pub(super) fn concerns(call: &Call, class: &Class, key: Key) -> bool {
    let Call::Txn { mops } = call else { return true };
    class.only_reads() || mops.iter().any(|mop| key_of(mop) == Some(key) && !matches!(mop, Mop::Read { .. }))
}

/// Returns the part of a call that uses `key`.
pub(super) fn limited_to(call: &Call, key: Key) -> Call {
    let mut call = call.clone();
    if let Call::Txn { mops } = &mut call {
        mops.retain(|mop| key_of(mop) == Some(key));
    }
    call
}

fn key_of(mop: &Mop) -> Option<Key> {
    match mop {
        Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } | Mop::Send { key, .. } => {
            Some(*key)
        }
        Mop::Poll => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Monitor, Sensitivity};
    use super::*;
    use history::{Event, JsonText, NodeId, ProcessId, Time};

    /// Returns the suspects after an API has answered one write each second with these statuses.
    fn suspects(statuses: &[u16]) -> Vec<String> {
        let mut monitor = Monitor::new(false);
        let mut now = Time::ZERO;
        for status in statuses {
            let process = ProcessId(0);
            let call = Request { role: Role::Setup, ..Request::default() }.call();
            monitor.observe(now, &Event::Invoke { process, node: NodeId(1), call });
            now = now + std::time::Duration::from_secs(1);
            let value = JsonText::of(&serde_json::json!({ "status": status }));
            monitor.observe(now, &Event::Complete { process, outcome: Outcome::Ok(Reply::Custom { value }) });
        }
        let suspects = monitor.suspects(now, Sensitivity::Lasting, &[NodeId(1)]);
        suspects.iter().map(|suspect| suspect.subject.to_string()).collect()
    }

    #[test]
    fn an_api_is_suspected_only_while_its_statuses_say_that_it_is_unavailable() {
        assert_eq!(suspects(&[200, 502, 503, 504]), ["writes"]);
        for status in [201, 400, 404, 409, 429, 500] {
            assert!(suspects(&[200, 503, 503, 503, status, status, status]).is_empty(), "{status}");
        }
    }
}
