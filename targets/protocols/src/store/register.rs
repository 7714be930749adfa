//! A register with its latest writes, which clients can watch. Each write has a *revision*, a number that
//! increases with every write to any register of the store.

use history::{FailReason, Value};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The number of writes that are kept for watching clients. It is small, because they are part of every
/// snapshot.
pub(super) const REMEMBERED: usize = 16;

/// A register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Register {
    /// The latest writes with their revisions, in order.
    writes: VecDeque<(u64, Value)>,
    /// The revision of the last write that was dropped.
    forgotten: u64,
    /// The largest fencing token received.
    token: u64,
}

impl Register {
    pub(super) fn value(&self) -> Option<Value> {
        self.writes.back().map(|(_, value)| *value)
    }

    /// Planted bug cas-compares-old: returns the value before the last write.
    pub(super) fn before(&self) -> Option<Value> {
        self.writes.iter().rev().nth(1).map(|(_, value)| *value)
    }

    /// Planted bug snapshot-forgets-changes: only the current value is kept.
    pub(super) fn forget_changes(&mut self) {
        self.writes.drain(..self.writes.len().saturating_sub(1));
        self.forgotten = 0;
    }

    pub(super) fn write(&mut self, revision: u64, value: Value) {
        self.writes.push_back((revision, value));
        if self.writes.len() > REMEMBERED
            && let Some((revision, _)) = self.writes.pop_front()
        {
            self.forgotten = revision;
        }
    }

    /// Planted bug watch-skips-dropped: returns the revision of the last write that was dropped.
    pub(super) fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// Returns all writes with a later revision than `after`, each with its revision. Fails if some of them
    /// have been dropped.
    pub(super) fn changes(&self, after: u64) -> Result<Vec<(u64, Value)>, FailReason> {
        if after < self.forgotten {
            return Err(FailReason::Other(
                "some changes after this revision are no longer stored".to_owned(),
            ));
        }
        Ok(self.writes.iter().copied().filter(|(revision, _)| *revision > after).collect())
    }

    /// Checks the fencing token of a write. A client with a smaller token than the largest one received has
    /// lost its lock since (Kleppmann, *How to do distributed locking*, 2016).
    pub(super) fn check_token(&mut self, token: u64) -> Result<(), FailReason> {
        if token < self.token {
            return Err(FailReason::NotHeld);
        }
        self.token = token;
        Ok(())
    }
}
