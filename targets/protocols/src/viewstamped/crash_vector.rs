//! Crash vectors: the number of starts of each replica (Michael, Ports, Sharma and Szekeres, *Recovering
//! Shared Objects Without Stable Storage*, DISC 2017).
//!
//! A replica that crashed has lost its promises, but messages with these promises may still be in flight. If
//! they were counted together with messages from after its restart, a quorum could form that lacks committed
//! operations. So every message carries the number of starts of each replica, as the sender has last received
//! it; each replica keeps the highest numbers, and messages that a replica sent before its latest known start
//! are ignored.

use history::wording::joined;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How often each replica has started, by its index in the configuration. With it, receivers ignore messages
/// that a replica sent before a crash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashVector(Vec<u64>);

impl CrashVector {
    /// Creates a vector for this number of replicas, with no starts recorded.
    pub(super) fn new(replicas: usize) -> CrashVector {
        CrashVector(vec![0; replicas])
    }

    /// Returns the number of starts of the replica at this index.
    pub(super) fn of(&self, index: usize) -> u64 {
        self.0.get(index).copied().unwrap_or(0)
    }

    /// Records that the replica at this index has started at least this often.
    pub(super) fn record(&mut self, index: usize, starts: u64) {
        if let Some(known) = self.0.get_mut(index) {
            *known = starts.max(*known);
        }
    }

    /// Takes the maximum of both vectors for each replica. Returns whether any number has increased.
    pub(super) fn merge(&mut self, others: &CrashVector) -> bool {
        let mut changed = false;
        for (known, theirs) in self.0.iter_mut().zip(&others.0) {
            changed |= theirs > known;
            *known = (*known).max(*theirs);
        }
        changed
    }
}

impl fmt::Display for CrashVector {
    /// Prints nothing as long as no replica has restarted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.iter().all(|starts| *starts <= 1) {
            return Ok(());
        }
        write!(f, " (starts {})", joined(&self.0, " "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merge_keeps_the_highest_numbers() {
        let mut vector = CrashVector::new(3);
        vector.record(0, 2);
        vector.record(0, 1);
        let mut other = CrashVector::new(3);
        other.record(1, 1);
        assert!(vector.merge(&other) && !vector.merge(&other));
        assert_eq!([vector.of(0), vector.of(1), vector.of(2), vector.of(9)], [2, 1, 0, 0]);
        assert_eq!(vector.to_string(), " (starts 2 1 0)");
    }
}
