//! The log, and the checkpoints that bound it (§5.1).
//!
//! A checkpoint is the state after the committed operations. A replica that lacks operations which its peer
//! has dropped gets that peer's state instead, with the operations after it.

use super::Viewstamped;
use super::message::{LogEntry, Tail};
use crate::protocol::{KEPT_IN_LOG, LONGEST_LOG};

/// The operations of a replica. The earliest ones, which it has executed, may have been dropped.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// The number of dropped operations.
    pub(super) dropped: usize,
    entries: Vec<LogEntry>,
}

impl Log {
    /// Returns the number of operations, including the dropped ones.
    pub(super) fn len(&self) -> usize {
        self.dropped + self.entries.len()
    }

    /// Returns the operation at this index, from 0; `None` if it was dropped or is after the end.
    pub(super) fn get(&self, index: usize) -> Option<&LogEntry> {
        self.entries.get(index.checked_sub(self.dropped)?)
    }

    pub(super) fn push(&mut self, entry: LogEntry) {
        self.entries.push(entry);
    }

    /// Keeps the first `kept` operations, and continues with those of `tail`, which must begin no later.
    pub(super) fn continue_with(&mut self, kept: usize, tail: Tail) {
        let kept = kept.max(self.dropped);
        self.entries.truncate(kept - self.dropped);
        self.entries.extend(tail.entries.into_iter().skip(kept - tail.after));
    }
}

impl Viewstamped {
    /// Drops the earliest operations of a long log.
    pub(super) fn compact(&mut self) {
        let executed = self.committed - self.log.dropped;
        if executed >= LONGEST_LOG {
            self.log.dropped += self.log.entries.drain(..executed - KEPT_IN_LOG).len();
        }
    }

    /// Returns the log without the first `after` operations, or from a checkpoint if later ones were dropped.
    pub(super) fn tail(&self, after: usize) -> Tail {
        let (after, checkpoint) = if after < self.log.dropped {
            (self.committed, Some(Box::new(self.store.clone())))
        } else {
            (after.min(self.log.len()), None)
        };
        Tail { after, entries: self.log.entries[after - self.log.dropped..].to_vec(), checkpoint }
    }

    /// Replaces the log and the state by the checkpoint of `tail`, if it has one beyond the first `known`
    /// operations.
    pub(super) fn install(&mut self, tail: &mut Tail, known: usize) {
        if tail.after > known
            && let Some(store) = tail.checkpoint.take()
        {
            self.log = Log { dropped: tail.after, entries: Vec::new() };
            self.committed = tail.after;
            self.store = *store;
        }
    }
}
