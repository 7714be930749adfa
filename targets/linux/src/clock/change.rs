//! Changes of a process's clock, and its difference from the true clock, that of the machine.

use serde::{Deserialize, Serialize};

/// The rate of the true clock, in parts per million.
pub(super) const TRUE_RATE: u32 = 1_000_000;

/// The difference between one clock of a process and the true one, that of the machine: how far it is ahead,
/// and its rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shift {
    /// How far the process's clock is ahead of the true one, in nanoseconds; negative if it is behind.
    pub ahead_ns: i64,
    /// The rate of the process's clock, in parts per million of the true rate: 1,000,000 is true, 0 is a
    /// stopped clock.
    pub rate_ppm: u32,
}

impl Shift {
    /// Returns whether the clock shows the true time, and will go on to.
    pub fn is_true(self) -> bool {
        self.ahead_ns == 0 && self.rate_ppm == TRUE_RATE
    }
}

/// A change of one clock of a process: a jump, and the rate from then on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockChange {
    /// How far the clock jumps.
    pub jump: Jump,
    /// The rate of the clock after the jump, in parts per million of the true rate: 1,000,000 is true, 0
    /// stops the clock.
    pub rate_ppm: u32,
}

/// The jump of a clock, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Jump {
    /// A jump by this many nanoseconds from the time that the clock shows; negative numbers set it back.
    By(i64),
    /// A jump to the true time plus this many nanoseconds; negative numbers are behind the true time.
    To(i64),
}

impl ClockChange {
    /// The change to the true rate, without a jump: the clock stays as far ahead or behind as it is.
    pub const STEADY: ClockChange = ClockChange { jump: Jump::By(0), rate_ppm: TRUE_RATE };
    /// The change back to the true time and the true rate.
    pub const TRUE: ClockChange = ClockChange { jump: Jump::To(0), rate_ppm: TRUE_RATE };
}
