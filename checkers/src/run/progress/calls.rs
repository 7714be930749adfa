//! Groups calls into classes, and decides whether an outcome shows that the system works.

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
            Call::Custom(custom) => Class::Custom(custom.name.clone()),
            _ => return None,
        })
    }

    /// Returns whether its calls change nothing.
    pub fn only_reads(&self) -> bool {
        matches!(self, Class::Reads | Class::Elections)
    }

    /// Returns whether it is a custom operation.
    pub fn is_custom(&self) -> bool {
        matches!(self, Class::Custom(_))
    }

    /// Returns what an outcome of one of its calls shows.
    pub fn answer(&self, outcome: &Outcome) -> Answer {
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
            Class::Reads => "reads",
            Class::Writes => "writes",
            Class::Swaps => "compare-and-sets",
            Class::Removals => "removals",
            Class::Transfers => "transfers",
            Class::Ids => "requests for ids",
            Class::Dequeues => "dequeues",
            Class::Locks => "requests for locks",
            Class::Elections => "elections",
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
