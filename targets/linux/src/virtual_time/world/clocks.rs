//! The clocks of a machine, as functions of the true time.
//!
//! One oscillator drives all clocks of a machine. So a wrong rate affects the time of day, the monotonic
//! clock, and each wait and timer. A jump moves only the time of day. All times are in nanoseconds.

use crate::clock::{ClockChange, ClockOffset, ClockShifts, Jump};
use crate::virtual_time::requests::Host;
use crate::virtual_time::{Clocks, NEVER};

/// Machine number `n` begins with an uptime of `n + 1` times this many nanoseconds, so that the monotonic
/// clocks of different machines cannot be compared.
const UPTIME: u64 = 1_000_000_000_000;
/// How long a machine has run when its program begins after a power cut.
const BOOT: u64 = 20_000_000_000;

#[derive(Debug, Clone, Copy, Default)]
pub struct MachineClocks {
    /// How far the time of day is ahead.
    wall: ClockOffset,
    /// What the oscillator has gained since the world began. It never jumps.
    drift: ClockOffset,
    boot: Boot,
    /// Whether the time of day was set since the current program began.
    was_set: bool,
}

/// From when the monotonic clock counts.
#[derive(Debug, Clone, Copy, Default)]
enum Boot {
    /// The machine has never lost its power.
    #[default]
    First,
    /// The machine has lost its power, and no program has begun since.
    Pending,
    /// The first program after the last power cut has begun at this true time, at which the oscillator had
    /// this gain.
    At { time: u64, gain: i64 },
}

impl MachineClocks {
    /// Returns what the clocks of the machine `host` show at the true time `now`. `epoch` is the time of day
    /// at which the world began.
    pub fn read(&self, host: Host, epoch: u64, now: u64) -> Clocks {
        let gain = self.drift.ahead(now as i64);
        let monotonic = match self.boot {
            Boot::At { time, gain: earlier } => (BOOT + now - time).saturating_add_signed(gain - earlier),
            Boot::First | Boot::Pending => (UPTIME * (u64::from(host) + 1) + now).saturating_add_signed(gain),
        };
        // No two real machines show the same nanosecond, and programs seed their random numbers with it.
        let wall_offset = (epoch + now - monotonic + 97 * u64::from(host))
            .saturating_add_signed(self.wall.ahead(now as i64));
        Clocks { monotonic, wall_offset }
    }

    /// Returns the true time that the clocks need to advance by `duration`, at the rate that they have `now`.
    pub fn true_duration(&self, duration: u64, now: u64) -> u64 {
        let rate_ppm = u128::from(self.drift.shift(now as i64).rate_ppm);
        let scaled = u128::from(duration) * u128::from(ClockChange::TRUE.rate_ppm);
        u64::try_from(scaled.div_ceil(rate_ppm.max(1))).unwrap_or(NEVER)
    }

    pub fn show_true_time(&self, now: u64) -> bool {
        self.wall.shift(now as i64).is_true() && self.drift.shift(now as i64).is_true()
    }

    pub fn cut_power(&mut self) {
        self.boot = Boot::Pending;
    }

    /// Notes that a program begins at this true time.
    pub fn begin_program(&mut self, time: u64) {
        self.was_set = false;
        if matches!(self.boot, Boot::Pending) {
            self.boot = Boot::At { time, gain: self.drift.ahead(time as i64) };
        }
    }

    /// Lets the time of day jump, and sets the rate of the oscillator. Returns the clocks before and after.
    ///
    /// # Errors
    /// If the change is out of range.
    pub fn change(&mut self, change: ClockChange, now: u64) -> Result<(ClockShifts, ClockShifts), String> {
        let now = now as i64;
        // The offset of a machine outlasts a restart. But the controller sets it again for the new program,
        // and expects the true time of day before that. So the first change for each program reports no
        // earlier offset.
        let known = if self.was_set { self.wall } else { ClockOffset::default() };
        let before = ClockShifts { wall: known.shift(now), monotonic: self.drift.shift(now) };

        let only_rate = ClockChange { jump: Jump::By(0), ..change };
        self.wall = self.wall.changed(now, change, false).map_err(|error| error.to_string())?;
        self.drift = self.drift.changed(now, only_rate, true).map_err(|error| error.to_string())?;
        self.was_set = true;
        Ok((before, ClockShifts { wall: self.wall.shift(now), monotonic: self.drift.shift(now) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const EPOCH: u64 = 1_000_000 * SECOND;

    /// Returns the monotonic clock and the time of day, in seconds since the epoch, after so many seconds.
    fn seconds(clocks: &MachineClocks, now: u64) -> (u64, u64) {
        let Clocks { monotonic, wall_offset } = clocks.read(0, EPOCH, now * SECOND);
        (monotonic / SECOND, (monotonic + wall_offset - EPOCH) / SECOND)
    }

    #[test]
    fn a_rate_moves_both_clocks_and_a_jump_or_a_repair_only_the_time_of_day() {
        for (rate_ppm, passed, wait) in [(250_000, 2, 4 * SECOND), (2_000_000, 16, SECOND / 2)] {
            let mut clocks = MachineClocks::default();
            let skew = ClockChange { jump: Jump::By(100 * SECOND as i64), rate_ppm };
            clocks.change(skew, 10 * SECOND).unwrap();
            assert_eq!(seconds(&clocks, 10), (1_010, 110));
            assert_eq!(seconds(&clocks, 18), (1_010 + passed, 110 + passed));
            assert_eq!(clocks.true_duration(SECOND, 18 * SECOND), wait);

            clocks.change(ClockChange::TRUE, 18 * SECOND).unwrap();
            assert_eq!(seconds(&clocks, 18), (1_010 + passed, 18));
            assert_eq!(seconds(&clocks, 20), (1_012 + passed, 20));
            assert_eq!(clocks.true_duration(SECOND + 1, 20 * SECOND), SECOND + 1);
        }
    }

    #[test]
    fn after_a_power_cut_the_monotonic_clock_begins_anew_at_the_same_rate() {
        let mut clocks = MachineClocks::default();
        clocks.change(ClockChange { jump: Jump::By(0), rate_ppm: 250_000 }, 0).unwrap();
        clocks.cut_power();
        clocks.begin_program(400 * SECOND);
        assert_eq!(seconds(&clocks, 400), (20, 100));
        clocks.begin_program(404 * SECOND);
        assert_eq!(seconds(&clocks, 408), (22, 102));
    }
}
