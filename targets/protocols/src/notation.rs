//! Messages and records as short text, for sequence diagrams and transcripts.
//!
//! Most protocols have that text as their `Debug` output. Raft's output is derived, so its notation is here.

use crate::raft::{Command, LogEntry, LogPosition, Message, Record};
use crate::sharded;
use history::Call;
use history::wording::shortened;
use std::any::Any;
use std::fmt::Debug;

/// The largest number of characters of a label. A message that brings a node up to date can have any size.
const LONGEST_LABEL: usize = 2_000;

/// Formats the call in an entry of a log.
pub type CallText = fn(&Call) -> String;

/// Returns a message or a record of any protocol as one line.
pub fn label<T: Debug + 'static>(item: &T) -> String {
    let text = of_raft(item).unwrap_or_else(|| format!("{item:?}"));
    shortened(text, LONGEST_LABEL)
}

fn of_raft(item: &dyn Any) -> Option<String> {
    if let Some(sharded::Message::GroupMessage(group, message)) = item.downcast_ref() {
        return Some(format!("{}, group {group}", raft_message(message, Call::to_string)));
    }
    if let Some(sharded::Record(group, record)) = item.downcast_ref() {
        return Some(format!("{}, group {group}", raft_record(record, Call::to_string)));
    }
    let message = item.downcast_ref().map(|message| raft_message(message, Call::to_string));
    message.or_else(|| Some(raft_record(item.downcast_ref()?, Call::to_string)))
}

/// Returns an index and its term, as in `7@2`.
pub fn position(position: LogPosition) -> String {
    format!("{}@{}", position.index, position.term)
}

/// Returns an entry of a log, as in `7@2 write k0 5`.
pub fn entry(index: u64, entry: &LogEntry, call: CallText) -> String {
    let what = match &entry.command {
        Command::NoOp => "no-op".to_owned(),
        Command::Call { call: new, .. } => call(new),
        Command::Members(members) => format!("members {members}"),
        Command::Opaque(bytes) => format!("{} opaque bytes", bytes.len()),
    };
    format!("{index}@{} {what}", entry.term)
}

/// Describes a record of Raft's log.
pub fn raft_record(record: &Record, call: CallText) -> String {
    match record {
        Record::TermAndVote { term, vote: Some(node) } => format!("term {term}, vote for {node}"),
        Record::TermAndVote { term, vote: None } => format!("term {term}"),
        Record::Append { index, entry: new } => entry(*index, new, call),
        Record::Snapshot { snapshot, base, .. } => {
            format!("snapshot up to {}, log after {}", position(snapshot.last), position(*base))
        }
        Record::OpaqueState(bytes) => format!("opaque state of {} bytes", bytes.len()),
        Record::Truncate { from } => format!("truncate from {from}"),
    }
}

/// Returns the kind of a message. An append without entries is a `heartbeat`.
pub fn raft_kind(message: &Message) -> &'static str {
    match message {
        Message::PreVote { .. } => "pre-vote",
        Message::PreVoteReply { .. } => "pre-vote-reply",
        Message::RequestVote { .. } => "request-vote",
        Message::Vote { .. } => "vote",
        Message::Append { entries, .. } if entries.is_empty() => "heartbeat",
        Message::Append { .. } => "append",
        Message::Ack { .. } => "ack",
        Message::Reject { .. } => "reject",
        Message::Install { .. } => "install",
        Message::Received { .. } => "received",
        Message::Stale { .. } => "stale",
        Message::TimeoutNow { .. } => "timeout-now",
        Message::Persisted { .. } => "persisted",
    }
}

/// Describes a message of Raft.
pub fn raft_message(message: &Message, call: CallText) -> String {
    let rest = match message {
        Message::PreVote { term, last } | Message::RequestVote { term, last } => {
            format!("term {term}, log ends {}", position(*last))
        }
        Message::PreVoteReply { term, granted } | Message::Vote { term, granted } => {
            format!("term {term}: {}", if *granted { "yes" } else { "no" })
        }
        Message::Append { term, previous, entries, commit, round } => {
            let indexes = previous.index + 1..;
            let listed: Vec<String> =
                indexes.zip(entries).map(|(index, new)| entry(index, new, call)).collect();
            let listed = if listed.is_empty() { String::new() } else { format!(" [{}]", listed.join(", ")) };
            format!("term {term}, after {}{listed}, commit {commit}, round {round}", position(*previous))
        }
        Message::Ack { term, matched, round } => format!("term {term}, up to {matched}, round {round}"),
        Message::Reject { term, rejected, conflict, round } => {
            format!("term {term}, rejected {rejected}, conflict {}, round {round}", position(*conflict))
        }
        Message::Install { term, last, offset, data, done, round } => {
            let end = if *done { ", last chunk" } else { "" };
            let to = offset + data.len() as u64;
            format!(
                "term {term}, snapshot up to {}, bytes {offset}–{to}{end}, round {round}",
                position(*last)
            )
        }
        Message::Received { term, last, bytes, round } => {
            format!("term {term}, snapshot up to {}, {bytes} bytes, round {round}", position(*last))
        }
        Message::Stale { term } | Message::TimeoutNow { term } => format!("term {term}"),
        Message::Persisted { term, index } => format!("term {term}, up to {index}"),
    };
    format!("{} {rest}", raft_kind(message))
}
