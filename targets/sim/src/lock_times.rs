//! Measures how long groups of replicas hold the locks of transactions.
//!
//! A group holds a lock from the moment at which its first replica takes it until its first replica releases
//! it. A replica that is cut off, or that reads its log again after a restart, blocks no client.

use history::{CallId, Time};
use protocols::LockChange;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Default)]
pub struct LockTimes {
    /// When each group took the locks of a transaction, and when it released them.
    periods: BTreeMap<(u64, CallId), (Time, Option<Time>)>,
}

impl LockTimes {
    pub fn observe(&mut self, changes: &[LockChange], now: Time) {
        for change in changes {
            let (_, released) = self.periods.entry(change.holder).or_insert((now, None));
            if !change.is_locked {
                released.get_or_insert(now);
            }
        }
    }

    /// Returns `None` if no lock was ever taken.
    pub fn longest(&self, now: Time) -> Option<Duration> {
        self.periods.values().map(|(locked, released)| released.unwrap_or(now).since(*locked)).max()
    }
}
