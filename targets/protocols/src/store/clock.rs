//! The store's clock.
//!
//! Replicas must not read clocks, because each would read another time. So time enters through the log: the
//! node that proposes a call that depends on time records the reading of its own clock, and all replicas use
//! that.
//!
//! Clocks of different nodes are unrelated, so the readings of two leaders cannot be compared. The difference
//! between two readings of one leader counts as elapsed time, as far as its clock is accurate; the time
//! between one leader's last reading and the next leader's first is ignored. So the store's clock never goes
//! back, and never runs faster than the leader's: a lease may last longer than requested, but never expires
//! early (etcd does the same: a new leader renews every lease for its whole duration).

use history::{Call, Time};
use serde::{Deserialize, Serialize};

/// The time on a leader's clock when it proposed a call. It is stored in the log, so that all nodes agree
/// which leases have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClockReading {
    /// The term, epoch, view or ballot of the leader. Readings with the same number are from one clock, so
    /// they can be compared.
    pub term: u64,
    /// The time on the leader's clock.
    pub time: Time,
}

impl ClockReading {
    /// Returns the reading to store in the log with this call; `None` if the call does not depend on time.
    pub fn of(call: &Call, term: u64, time: Time) -> Option<ClockReading> {
        if !matches!(call, Call::Acquire { lease_ms: Some(_), .. }) {
            return None;
        }
        Some(ClockReading { term, time })
    }
}

/// A clock that only readings in the log advance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    now: Time,
    last: Option<ClockReading>,
}

impl Clock {
    /// Returns a lower bound of the time since the first reading.
    pub(super) fn now(&self) -> Time {
        self.now
    }

    pub(super) fn advance(&mut self, reading: ClockReading) {
        if let Some(last) = self.last.filter(|last| last.term == reading.term) {
            self.now = self.now + reading.time.since(last.time);
        }
        self.last = Some(reading);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_between_readings_of_one_leader_counts() {
        let mut clock = Clock::default();
        for (term, time, now) in [
            (1, 500, 0),
            (1, 520, 20),
            // The clock of the next leader shows an unrelated time.
            (2, 90_000, 20),
            (2, 90_005, 25),
            (3, 7, 25),
            (3, 7, 25),
            // A clock that goes back adds nothing, and counts again from there.
            (3, 5, 25),
            (3, 8, 28),
        ] {
            clock.advance(ClockReading { term, time: Time(time) });
            assert_eq!(clock.now(), Time(now), "term {term} at {time}");
        }
    }
}
