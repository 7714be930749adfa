//! Relates the clock of the threads that run checks to the times of the history.

use history::Time;
use std::time::Instant;

/// Converts instants into times of the history.
#[derive(Clone, Copy)]
pub struct Clock {
    /// An instant, and the time that the history had then.
    pub instant: Instant,
    pub time: Time,
}

impl Clock {
    pub fn time_of(self, instant: Instant) -> Time {
        self.time + instant.duration_since(self.instant)
    }

    pub fn now(self) -> Time {
        self.time_of(Instant::now())
    }
}

/// When a command ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    pub begin: Time,
    pub end: Time,
}

impl Period {
    pub fn overlaps(self, other: Period) -> bool {
        self.begin <= other.end && other.begin <= self.end
    }
}
