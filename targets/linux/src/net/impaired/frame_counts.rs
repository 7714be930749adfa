//! Counts of what happened to the frames on a link.

use serde::{Deserialize, Serialize};
use std::ops::{Add, AddAssign, Sub};

/// Counts of what happened to the frames or packets on a link, by which the effect of a fault can be
/// observed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameCounts {
    /// Frames that were delivered. A frame that was delivered twice counts twice.
    pub passed: u64,
    /// The size of the delivered frames in bytes, as far as the kernel delivered them itself: frames on a
    /// link with delays or losses are missing.
    pub bytes: u64,
    /// Frames that were dropped because the link was cut.
    pub dropped: u64,
    /// Frames that were sent while the link was impaired, which means that it delayed, lost or changed
    /// frames.
    pub met: u64,
    /// Frames that were lost at random, or because too many were in transit.
    pub lost: u64,
    /// Frames that were delivered later because of the delay, the jitter or the maximum rate.
    pub delayed: u64,
    /// Frames that were delivered twice.
    pub duplicated: u64,
    /// Frames that were overtaken by the next one.
    pub reordered: u64,
    /// Frames that were delivered with a flipped bit.
    pub corrupted: u64,
    /// Frames that were held until the impairment changed, or still are.
    pub held: u64,
}

impl FrameCounts {
    /// Returns how many frames were lost, delayed, duplicated, reordered, corrupted or held by an impairment.
    pub fn affected(&self) -> u64 {
        self.lost + self.delayed + self.duplicated + self.reordered + self.corrupted + self.held
    }

    fn combine(self, other: FrameCounts, with: fn(u64, u64) -> u64) -> FrameCounts {
        FrameCounts {
            passed: with(self.passed, other.passed),
            bytes: with(self.bytes, other.bytes),
            dropped: with(self.dropped, other.dropped),
            met: with(self.met, other.met),
            lost: with(self.lost, other.lost),
            delayed: with(self.delayed, other.delayed),
            duplicated: with(self.duplicated, other.duplicated),
            reordered: with(self.reordered, other.reordered),
            corrupted: with(self.corrupted, other.corrupted),
            held: with(self.held, other.held),
        }
    }
}

impl Add for FrameCounts {
    type Output = FrameCounts;
    fn add(self, other: FrameCounts) -> FrameCounts {
        self.combine(other, u64::add)
    }
}

impl Sub for FrameCounts {
    type Output = FrameCounts;
    fn sub(self, before: FrameCounts) -> FrameCounts {
        self.combine(before, u64::sub)
    }
}

impl AddAssign for FrameCounts {
    fn add_assign(&mut self, other: FrameCounts) {
        *self = *self + other;
    }
}
