//! The short, stable notation of transcripts.

use history::{Call, Key};
use std::any::Any;
use std::fmt::Debug;
use tribunal_protocols::notation;
use tribunal_protocols::raft::LogEntry;

pub use notation::position;

fn key(key: Key) -> String {
    ["x", "y", "z"].get(key.0 as usize).map_or_else(|| key.to_string(), |name| (*name).to_owned())
}

/// `x=5`
pub fn call(call: &Call) -> String {
    match call {
        Call::Read { key: k } => format!("read {}", key(*k)),
        Call::Write { key: k, value } => format!("{}={value}", key(*k)),
        Call::Cas { key: k, expected, new } => {
            let expected = expected.map_or_else(|| "nil".to_owned(), |value| value.to_string());
            format!("{}={expected}→{new}", key(*k))
        }
        other => other.to_string(),
    }
}

/// Formats a record: in a notation of its own for Raft, by its `Debug` output for other protocols.
pub fn record<R: Debug + 'static>(record: &R) -> String {
    match (record as &dyn Any).downcast_ref() {
        Some(raft) => notation::raft_record(raft, call),
        None => format!("{record:?}"),
    }
}

/// Returns the kind of a message, by which scripts select it: the name of its variant, such as `propose-all`.
/// For Raft, an append without entries is a `heartbeat`.
pub fn kind<M: Debug + 'static>(message: &M) -> String {
    if let Some(raft) = (message as &dyn Any).downcast_ref() {
        return notation::raft_kind(raft).to_owned();
    }
    let text = format!("{message:?}");
    let name = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
    let mut kind = String::new();
    for (at, c) in name.char_indices() {
        if c.is_uppercase() && at > 0 {
            kind.push('-');
        }
        kind.extend(c.to_lowercase());
    }
    kind
}

/// Formats a message.
pub fn message<M: Debug + 'static>(message: &M) -> String {
    match (message as &dyn Any).downcast_ref() {
        Some(raft) => notation::raft_message(raft, call),
        None => format!("{message:?}"),
    }
}

/// `7@2 x=5`
pub fn entry(index: u64, entry: &LogEntry) -> String {
    notation::entry(index, entry, call)
}
