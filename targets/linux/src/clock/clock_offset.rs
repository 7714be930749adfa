//! How far a clock is ahead of the true clock, as a function of the true time.
//!
//! The *true* clock is the unchanged clock of the machine. A changed clock shows the true time `now` plus
//! `ahead + (now - at) * surplus / 2^32`. So `surplus` is a fixed-point number with 32 fractional bits: 0 is
//! the true rate, and 2^32 is twice that rate. The *stub*, the code that replaces the clock functions in a
//! process, evaluates the same formula.

use super::ClockError;
use super::change::{ClockChange, Jump, Shift, TRUE_RATE};

/// A hundred times the true rate: beyond it a year would overflow the stub's arithmetic.
const FASTEST: u32 = 100 * TRUE_RATE;
/// A hundred years: nanoseconds since 1970 must stay below 2^63.
const FARTHEST: i64 = 100 * 365 * 86_400 * 1_000_000_000;

/// How far one clock of a process is ahead of the true clock, as a function of the true time: it has one
/// [`LinearOffset`] until a change takes effect, and another one from then on. So a change takes effect
/// exactly at its time, no matter when it was written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ClockOffset {
    /// When the last change takes effect, so that `after` replaces `before`: a time of the true clock, in
    /// nanoseconds.
    pub at: i64,
    /// How far the clock is ahead before the last change takes effect.
    pub before: LinearOffset,
    /// How far the clock is ahead once the last change has taken effect.
    pub after: LinearOffset,
}

/// How far a clock that runs at a constant rate is ahead of the true clock, as a function of the true time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LinearOffset {
    /// How far the clock is ahead at the time [`ClockOffset::at`], in nanoseconds; negative if it is behind.
    pub ahead: i64,
    /// How much faster than the true clock this clock runs, in units of 2^-32 of the true rate; negative if
    /// it is slower.
    pub surplus: i64,
}

impl LinearOffset {
    /// Returns how far it is ahead `span` nanoseconds after `at`. The stub computes exactly the same.
    fn ahead_after(self, span: i64) -> i64 {
        let gained = (i128::from(span) * i128::from(self.surplus)) >> 32;
        self.ahead.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX))
    }
}

impl ClockOffset {
    /// Returns how far the clock is ahead at the true time `now`; both in nanoseconds.
    pub fn ahead(&self, now: i64) -> i64 {
        self.slope(now).ahead_after(now - self.at)
    }

    /// Returns the linear offset that applies at the true time `now`.
    fn slope(&self, now: i64) -> LinearOffset {
        if now < self.at { self.before } else { self.after }
    }

    /// Returns how far the clock is ahead, and its rate, at the true time `now`, in nanoseconds.
    pub fn shift(&self, now: i64) -> Shift {
        // Convert the fixed-point surplus to parts per million. Adding 2^31 before the shift rounds to the
        // nearest.
        let surplus = i128::from(self.slope(now).surplus) * i128::from(TRUE_RATE);
        let rounded = (surplus + (1 << 31)) >> 32;
        let rate = i128::from(TRUE_RATE) + rounded;
        Shift { ahead_ns: self.ahead(now), rate_ppm: u32::try_from(rate).unwrap_or(u32::MAX) }
    }

    /// Returns the same clock with a change at the true time `at`, in nanoseconds. `monotonic` says whether
    /// the clock is a monotonic one, which may not be set back.
    ///
    /// # Errors
    /// If the result is out of range, or the change would set back a monotonic clock.
    pub fn changed(&self, at: i64, change: ClockChange, monotonic: bool) -> Result<ClockOffset, ClockError> {
        let before = LinearOffset { ahead: self.ahead(at), surplus: self.slope(at).surplus };
        let ahead = match change.jump {
            Jump::By(by) => before.ahead.saturating_add(by),
            Jump::To(to) => to,
        };
        if monotonic && ahead < before.ahead {
            let back = before.ahead - ahead;
            return Err(ClockError::InvalidChange(format!(
                "a monotonic clock cannot jump back, and a jump by -{back} ns was requested"
            )));
        }
        if change.rate_ppm > FASTEST || !(-FARTHEST..=FARTHEST).contains(&ahead) {
            let rate = change.rate_ppm;
            return Err(ClockError::InvalidChange(format!(
                "a clock {ahead} ns ahead at {rate} ppm is out of range: at most 100 years and 100 times the true rate"
            )));
        }
        let surplus = (i64::from(change.rate_ppm) - i64::from(TRUE_RATE)) * (1 << 32) / i64::from(TRUE_RATE);
        Ok(ClockOffset { at, before, after: LinearOffset { ahead, surplus } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn change(by: i64, rate_ppm: u32) -> ClockChange {
        ClockChange { jump: Jump::By(by), rate_ppm }
    }

    fn changed(line: ClockOffset, at: i64, change: ClockChange) -> ClockOffset {
        line.changed(at, change, false).unwrap()
    }

    #[test]
    fn a_clock_runs_at_its_new_rate_from_the_change_on() {
        let line = changed(ClockOffset::default(), 100 * SECOND, change(5 * SECOND, 1_200_000));
        assert_eq!(line.shift(99 * SECOND), Shift { ahead_ns: 0, rate_ppm: 1_000_000 });
        assert_eq!(line.ahead(100 * SECOND), 5 * SECOND);
        let later = line.shift(110 * SECOND);
        assert!((later.ahead_ns - 7 * SECOND).abs() < 10 && later.rate_ppm == 1_200_000, "{later:?}");
    }

    #[test]
    fn a_change_of_the_rate_causes_no_jump() {
        let mut line = ClockOffset::default();
        for (step, rate) in [1_500_000, 3, 100_000_000, 0, 999_999, 1_000_000].into_iter().enumerate() {
            let at = (1 + step as i64) * 7 * SECOND;
            let next = changed(line, at, change(0, rate));
            assert_eq!(next.ahead(at), line.ahead(at));
            let until_then = next.ahead(at - 1) - line.ahead(at - 1);
            assert!(
                until_then.abs() <= 1,
                "before the change it is the same, except for rounding: {until_then}"
            );
            assert_eq!(next.shift(at).rate_ppm, rate);
            line = next;
        }
    }

    #[test]
    fn a_stopped_clock_always_shows_the_same_time() {
        let line = changed(ClockOffset::default(), 5 * SECOND, change(0, 0));
        assert_eq!(9 * SECOND + line.ahead(9 * SECOND), 5 * SECOND);
    }

    #[test]
    fn a_century_at_the_highest_rate_is_computed_and_more_is_refused() {
        let line = changed(ClockOffset::default(), 0, change(FARTHEST, FASTEST));
        assert_eq!(line.ahead(SECOND), FARTHEST + 99 * SECOND);
        for wild in [change(1, FASTEST + 1), change(FARTHEST + 1, 1), change(i64::MIN, 1)] {
            assert!(
                ClockOffset::default().changed(0, wild, false).unwrap_err().to_string().contains("100 years")
            );
        }
    }

    #[test]
    fn a_monotonic_clock_is_not_set_back() {
        let ahead = ClockOffset::default().changed(0, change(SECOND, 1_000_000), true).unwrap();
        for back in [change(-1, 1_000_000), ClockChange::TRUE] {
            assert!(ahead.changed(SECOND, back, true).unwrap_err().to_string().contains("cannot jump back"));
        }
        assert_eq!(ahead.changed(SECOND, ClockChange::STEADY, true).unwrap().ahead(SECOND), SECOND);
    }
}
