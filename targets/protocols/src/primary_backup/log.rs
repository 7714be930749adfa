//! The log of a node.

use super::message::{LogEntry, Record};

/// A node's copy of the replicated log, in memory, and its epoch: a number that increases with each takeover
/// and determines the primary. The last entries may not be durable yet.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// The current epoch of the node.
    pub(super) epoch: u64,
    /// The last epoch in which this log was made a copy of the primary's.
    pub(super) aligned: u64,
    entries: Vec<LogEntry>,
    /// The number of *stable* entries, which every node has on disk, as far as this node has been informed.
    /// The number on disk may be smaller.
    pub(super) stable: u64,
    /// The number of entries that the last step left unchanged, for the invariants.
    pub(super) kept: u64,
}

impl Log {
    /// Applies a record.
    pub(super) fn apply(&mut self, record: Record) {
        match record {
            Record::Follow { epoch } => self.epoch = epoch,
            Record::Lead { epoch } => (self.epoch, self.aligned) = (epoch, epoch),
            Record::Align { epoch, keep, entries, stable } => {
                self.aligned = epoch;
                self.kept = self.kept.min(keep);
                self.entries.truncate(keep as usize);
                self.entries.extend(entries);
                self.raise_stable(stable);
            }
            Record::Append { entries, stable } => {
                self.entries.extend(entries);
                self.raise_stable(stable);
            }
        }
    }

    /// Records that the first `stable` entries are on the disks of all nodes, as far as this log has them.
    /// The number never decreases.
    pub(super) fn raise_stable(&mut self, stable: u64) {
        self.stable = self.stable.max(stable.min(self.end()));
    }

    /// Returns the number of entries, which is also the index of the last one.
    pub fn end(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Returns the entry with this index, counted from 1; `None` if there is none.
    pub fn get(&self, index: u64) -> Option<&LogEntry> {
        self.entries.get(index.checked_sub(1)? as usize)
    }

    /// Returns all entries after an index.
    pub(super) fn after(&self, place: u64) -> &[LogEntry] {
        self.entries.get(place as usize..).unwrap_or_default()
    }

    /// Returns whether this log was made a copy of the primary's log in the current epoch.
    pub(super) fn is_aligned(&self) -> bool {
        self.aligned == self.epoch
    }
}
