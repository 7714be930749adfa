//! The simulated clock of a node. *True time* is the virtual time of the simulation.

use history::Time;

/// The rate of a clock that keeps true time, in parts per million.
pub const TRUE_RATE: u32 = 1_000_000;

/// The simulated monotonic clock of a node. It starts at any value, and may run faster or slower than true
/// time, which is the virtual time of the simulation.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    /// What it showed at the true time `at`.
    shown: Time,
    at: Time,
    /// Its speed since then, in parts per million of true time.
    rate: u32,
}

impl Clock {
    /// Creates a clock that shows `shown` at the beginning of the run. `rate_ppm` is its speed: it advances
    /// by this many microseconds in a second of true time.
    pub fn new(shown: Time, rate_ppm: u32) -> Clock {
        Clock { shown, at: Time::ZERO, rate: rate_ppm.max(1) }
    }

    /// Returns what the clock shows at the true time `now`.
    pub fn read(&self, now: Time) -> Time {
        Time(self.shown.0 + scale(now.0 - self.at.0, self.rate, TRUE_RATE))
    }

    /// Returns the true time at which the clock will show `shown`, to schedule an alarm of the node. It is
    /// never early, and at most 3 ns late.
    pub fn time_of(&self, shown: Time) -> Time {
        let ahead = shown.0.saturating_sub(self.shown.0);
        // Rounded up, plus one for the rounding in `read`: an alarm that fires early would be rescheduled for
        // ever.
        let true_span = scale(ahead, TRUE_RATE, self.rate).saturating_add(u64::from(ahead > 0));
        Time(self.at.0.saturating_add(true_span))
    }

    /// Injects a clock fault at the true time `now`: the clock jumps ahead by `jump` nanoseconds, and from
    /// then on advances by `rate_ppm` microseconds in a second of true time.
    pub fn skew(&mut self, now: Time, jump: u64, rate_ppm: u32) {
        self.shown = Time(self.read(now).0 + jump);
        self.at = now;
        self.rate = rate_ppm.max(1);
    }
}

/// Returns `span * by / over`, rounded down, and at most `u64::MAX`.
fn scale(span: u64, by: u32, over: u32) -> u64 {
    u64::try_from(u128::from(span) * u128::from(by) / u128::from(over)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_is_never_early_and_at_most_3_ns_late() {
        for rate in [500_000, 999_999, 1_000_000, 1_200_003] {
            let mut clock = Clock::new(Time(77), rate);
            clock.skew(Time(1_000), 500, rate);
            let start = clock.read(Time(1_000));
            for shown in (1..5_000).map(|step| Time(start.0 + step * 7)) {
                let when = clock.time_of(shown);
                assert!(clock.read(when) >= shown, "at rate {rate}, {shown:?} is not yet shown at {when:?}");
                assert!(
                    clock.read(Time(when.0 - 3)) < shown,
                    "at rate {rate}, {shown:?} had already passed before {when:?}"
                );
            }
        }
    }

    #[test]
    fn it_never_jumps_back() {
        let mut clock = Clock::new(Time(0), 1_000_000);
        let before = clock.read(Time(100));
        clock.skew(Time(100), 0, 1);
        assert!(clock.read(Time(100)) >= before);
    }
}
