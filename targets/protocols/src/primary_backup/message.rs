//! The messages and persisted records of the protocol.

use crate::ClockReading;
use history::{Call, CallId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An entry of the replicated log: a client's call that changes the state.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogEntry {
    /// The epoch of the primary that appended the entry.
    pub epoch: u64,
    /// The client and the number of its call. It stays the same if the client sends the call again.
    pub call_id: CallId,
    /// The requested operation.
    pub call: Call,
    /// The reading of the primary's clock, if the operation depends on time.
    pub at: Option<ClockReading>,
}

/// `write k0 5 @2`
impl fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} @{}", self.call, self.epoch)
    }
}

/// A message between a primary and its backups. Log entries are numbered from 1, so an `end` of 0 means an
/// empty log, and an `after` of 0 means the whole log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// From the primary: a heartbeat, which prevents a takeover. By `end`, a backup detects that it misses
    /// entries.
    Heartbeat {
        /// The primary's epoch.
        epoch: u64,
        /// The length of the primary's log.
        end: u64,
        /// The number of entries that are durable on every node.
        stable: u64,
    },
    /// From the primary: its log after an index, to append or to replace the backup's entries there.
    Copy {
        /// The primary's epoch.
        epoch: u64,
        /// The index after which the entries begin.
        after: u64,
        /// All entries of the primary's log after that index.
        entries: Vec<LogEntry>,
        /// The number of the log's entries that are durable on every node.
        stable: u64,
    },
    /// To the primary: acknowledges that the sender has the primary's log on disk up to an index. The primary
    /// also sends this to itself.
    Ack {
        /// The epoch of the primary.
        epoch: u64,
        /// The index up to which the log is durable.
        end: u64,
    },
    /// To the primary: requests the part of its log that the sender lacks.
    Fetch {
        /// The epoch of the primary.
        epoch: u64,
        /// The index after which the sender needs the log.
        after: u64,
    },
    /// To the primary of an earlier epoch: rejects its message, so that it becomes a backup.
    Stale {
        /// The later epoch, in which the sender is.
        epoch: u64,
    },
}

impl Message {
    /// Returns the epoch that the message belongs to. A receiver in a later epoch does not process the
    /// message, and replies with [`Message::Stale`] if it is from a primary.
    pub fn epoch(&self) -> u64 {
        match self {
            Message::Heartbeat { epoch, .. }
            | Message::Copy { epoch, .. }
            | Message::Ack { epoch, .. }
            | Message::Fetch { epoch, .. }
            | Message::Stale { epoch } => *epoch,
        }
    }
}

/// A record that a node of primary-backup replication writes to disk. All records together, in order, give
/// the node's epoch and log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node has become a backup in a later epoch.
    Follow {
        /// The number of that epoch, which determines its primary.
        epoch: u64,
    },
    /// The node has made itself the primary of a later epoch.
    Lead {
        /// The number of that epoch.
        epoch: u64,
    },
    /// The node's log becomes a copy of the primary's: some entries are kept and the rest is replaced.
    Align {
        /// The epoch of the primary.
        epoch: u64,
        /// The number of entries that are kept.
        keep: u64,
        /// The entries that follow the kept ones.
        entries: Vec<LogEntry>,
        /// The number of the log's entries that are durable on every node.
        stable: u64,
    },
    /// The node has appended entries to its log.
    Append {
        /// The new entries, in order.
        entries: Vec<LogEntry>,
        /// The number of the log's entries that are durable on every node.
        stable: u64,
    },
}
