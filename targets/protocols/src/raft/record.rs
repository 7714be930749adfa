//! The records that a Raft node writes to disk.

use super::log::{Log, LogEntry, LogPosition};
use super::members::Members;
use super::snapshot::Snapshot;
use history::NodeId;
use serde::{Deserialize, Serialize};

/// A record that a Raft node writes to disk. All records together, in order, give the node's term, vote and
/// log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node's term, and its vote in this term. Replaces all earlier records of this kind.
    TermAndVote {
        /// The node's current term.
        term: u64,
        /// The candidate for which the node voted, if any.
        vote: Option<NodeId>,
    },
    /// A new entry at the end of the log.
    Append {
        /// The index of the entry.
        index: u64,
        /// The entry's term and command.
        entry: LogEntry,
    },
    /// A snapshot, which replaces the log up to `base`. The log may still have the last few entries that the
    /// snapshot includes, for followers that are only a little behind.
    Snapshot {
        /// The state, and the last entry that it includes.
        snapshot: Box<Snapshot>,
        /// The last position that is no longer in the log.
        base: LogPosition,
        /// The configuration at `base`, with the index of its entry.
        members: (u64, Members),
    },
    /// The end of the log was removed, because it conflicted with the leader's.
    Truncate {
        /// The first removed index.
        from: u64,
    },
    /// The state of a layer above Raft, as of the snapshot before this record.
    OpaqueState(Vec<u8>),
}

/// The state recovered from disk.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) term: u64,
    /// The candidate for which the node voted in this term, if any.
    pub(super) vote: Option<NodeId>,
    pub(super) log: Log,
    /// The latest snapshot, if there is one.
    pub(super) snapshot: Option<Snapshot>,
    pub(super) opaque_state: Vec<u8>,
}

impl Recovered {
    /// Reads the records, in order, of a node in a cluster with these initial members.
    pub(super) fn read(records: Vec<Record>, founders: Members) -> Recovered {
        let mut found = Recovered {
            term: 0,
            vote: None,
            log: Log::new(founders),
            snapshot: None,
            opaque_state: Vec::new(),
        };
        for record in records {
            match record {
                Record::TermAndVote { term, vote } => {
                    found.term = term;
                    found.vote = vote;
                }
                Record::Snapshot { snapshot, base, members } => {
                    found.log = Log::after(base, members);
                    found.snapshot = Some(*snapshot);
                }
                Record::OpaqueState(bytes) => found.opaque_state = bytes,
                Record::Truncate { from } => found.log.truncate(from),
                // Entries after a gap are ignored. Without a planted bug there are none.
                Record::Append { index, entry } if index == found.log.last_index() + 1 => {
                    found.log.append(entry);
                }
                Record::Append { .. } => {}
            }
        }
        found
    }
}
