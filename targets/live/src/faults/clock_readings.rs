//! Decides whether the times that a node reports show a change of its clocks.
//!
//! A *reading* ([`ClockSample`]) holds the wall and monotonic time that a node reported, at some moment
//! between the request (`from`) and the response (`to`). So each reading gives a [`Range`] for how far a
//! clock is ahead. A reading *matches* clock settings if that range overlaps the offsets which the settings
//! predict.
//!
//! A change counts as observed when a reading matches the new settings but not the old ones, or when the two
//! settings cannot be told apart. A changed rate also needs two readings that are far enough apart to measure
//! it. A monotonic clock has an arbitrary zero, which is estimated first ([`MonotonicOrigin`]).

use super::clocks::{AppliedClockChange, ClockOffsets};
use crate::node::ClockSample;
use history::{Evidence, NodeId, fact};
use std::time::{Duration, Instant};

/// The shortest time over which a clock's rate is measured.
const RATE_WINDOW: Duration = Duration::from_millis(300);
/// The largest possible error of a rate that is reported, as a share of the true rate.
const RATE_ERROR: f64 = 0.025;
/// The measuring error of a clock change, in nanoseconds.
const MEASUREMENT_ERROR: i64 = 1_000_000;

/// What the clocks of a node have shown since they were changed.
pub struct ClockReadings {
    node: NodeId,
    change: AppliedClockChange,
    /// Whether there is a reading from before the change, without which a jump of the monotonic clock is
    /// invisible.
    has_before: bool,
    origin: Option<MonotonicOrigin>,
    /// The readings that match the changed clocks.
    samples: Vec<ClockSample>,
    /// Whether one of these readings shows the change: it does not match the old settings, or the old and new
    /// settings cannot be told apart.
    is_changed: bool,
}

impl ClockReadings {
    /// Begins to observe a change of the clocks of a node. `before` is what they showed before it.
    pub fn new(node: NodeId, change: AppliedClockChange, before: Option<ClockSample>) -> ClockReadings {
        let origin = before.map(|before| MonotonicOrigin::of(&before, &change.old));
        ClockReadings {
            node,
            change,
            has_before: before.is_some(),
            origin,
            samples: Vec::new(),
            is_changed: false,
        }
    }

    /// Adds a reading. Returns the result if no further reading is needed.
    pub fn add(&mut self, sample: ClockSample) -> Option<Result<Evidence, String>> {
        let id = self.node;
        let AppliedClockChange { old, new } = self.change;
        let origin = *self.origin.get_or_insert_with(|| MonotonicOrigin::of(&sample, &new));
        if !matches(&sample, &origin, &new) {
            // The change was observed, and then another fault changed the clocks again.
            if self.is_changed {
                return Some(self.result());
            }
            let is = seconds(sample.wall().middle());
            let should = seconds(new.wall_at(sample.to));
            let monotonic = seconds(sample.monotonic(&origin).middle());
            let monotonic_should = seconds(new.monotonic_at(sample.to));
            return Some(Err(format!(
                "{id}'s wall clock is {is} s ahead and its monotonic clock {monotonic} s, but they should be \
                 {should} s and {monotonic_should} s ahead"
            )));
        }
        self.samples.push(sample);
        self.is_changed |= !matches(&sample, &origin, &old) || same(&old, &new, sample.to);
        let is_measured = old.wall.rate_ppm == new.wall.rate_ppm || self.rate_samples(RATE_WINDOW).is_some();
        if self.is_changed && is_measured { Some(self.result()) } else { None }
    }

    /// Returns the evidence of the change: how far the clocks are ahead, and at which rates they run. The
    /// rates are missing if the node was paused or killed too early to measure them.
    ///
    /// # Errors
    /// If no reading shows the change: a text that says so, for the fault's result.
    pub fn result(&self) -> Result<Evidence, String> {
        let id = self.node;
        let AppliedClockChange { old, new } = self.change;
        let (Some(last), Some(origin)) = (self.samples.last(), self.origin) else {
            return Err(format!("{id} does not report its clocks"));
        };
        if !self.is_changed {
            return Err(format!("no change of {id}'s clocks was observed"));
        }

        let ahead_ns = last.wall().middle();
        let ahead = seconds(ahead_ns);
        let mut seen = fact!("wall-clock", "{id}'s wall clock is now {ahead} s ahead", ahead_ns);

        let jumped = new.monotonic_at(last.to) - old.monotonic_at(last.to);
        if self.has_before && jumped.abs() > MEASUREMENT_ERROR {
            let ahead_ns = last.monotonic(&origin).middle();
            let ahead = seconds(ahead_ns);
            seen = seen.and(", ", fact!("monotonic-clock", "its monotonic clock {ahead} s", ahead_ns));
        }

        // Report the rates if they have changed, or differ from the true rate of 1,000,000 ppm.
        if (old.wall.rate_ppm != new.wall.rate_ppm || new.wall.rate_ppm != 1_000_000)
            && let Some((first, last)) = self.rate_samples(RATE_WINDOW / 2)
        {
            let span = middle(last) - middle(first);
            let span_ns = span.as_nanos() as f64;
            let wall = (last.clock.wall_ns - first.clock.wall_ns) as f64 / span_ns;
            let monotonic = (last.clock.monotonic_ns - first.clock.monotonic_ns) as f64 / span_ns;
            let rates = fact!(
                "clock-rates",
                "its clocks run at {wall:.3} (wall) and {monotonic:.3} (monotonic) times the true rate, over {over_ms} ms",
                wall,
                monotonic,
                over_ms = span.as_millis()
            );
            seen = seen.and("; ", rates);
        }
        Ok(seen.with("node", &id))
    }

    /// Returns a reading at least `window` before the last one, and the last one, if they give the rate
    /// precisely enough. The time of a reading is the less certain the longer the node took to respond.
    fn rate_samples(&self, window: Duration) -> Option<(&ClockSample, &ClockSample)> {
        let last = self.samples.last()?;
        let first = self.samples.iter().find(|first| {
            let span = last.from.saturating_duration_since(first.to);
            let uncertainty = radius(first) + radius(last);
            span >= window && uncertainty <= span.mul_f64(RATE_ERROR)
        });
        first.map(|first| (first, last))
    }
}

fn seconds(nanoseconds: i64) -> String {
    format!("{:.3}", nanoseconds as f64 / 1e9)
}

/// Returns the best estimate of when a reading was taken.
fn middle(sample: &ClockSample) -> Instant {
    sample.from + radius(sample)
}

/// Returns by how much the time of a reading may differ from its best estimate.
fn radius(sample: &ClockSample) -> Duration {
    (sample.to - sample.from) / 2
}

/// A range of nanoseconds by which a clock is ahead. It is as wide as the time that the node took to respond.
#[derive(Debug, Clone, Copy)]
struct Range {
    min: i64,
    max: i64,
}

impl Range {
    fn middle(self) -> i64 {
        self.min.midpoint(self.max)
    }

    /// Returns whether this range, widened by `slack`, overlaps the range between `one` and `other`.
    fn overlaps(self, one: i64, other: i64, slack: i64) -> bool {
        self.min.saturating_sub(slack) <= one.max(other) && one.min(other) <= self.max.saturating_add(slack)
    }
}

/// The time at which a node's monotonic clock would have been zero had it always been true, relative to an
/// epoch of this process's clock. At the time `t` since that epoch, the clock shows `t - at + ahead`. `of`
/// solves this for `at`, and `ClockSample::monotonic` for `ahead`.
#[derive(Debug, Clone, Copy)]
struct MonotonicOrigin {
    epoch: Instant,
    at: Range,
}

impl MonotonicOrigin {
    /// Calculates it from a reading that was taken when the clock ran as `offsets` says. The result includes
    /// the uncertainty of both.
    fn of(sample: &ClockSample, offsets: &ClockOffsets) -> MonotonicOrigin {
        let epoch = sample.from;
        let uncertainty_ns = offsets.uncertainty_ns();
        let shown = sample.clock.monotonic_ns;
        let earliest = offsets.monotonic_at(sample.from) - shown;
        let latest = nanos_between(epoch, sample.to) + offsets.monotonic_at(sample.to) - shown;
        MonotonicOrigin { epoch, at: Range { min: earliest - uncertainty_ns, max: latest + uncertainty_ns } }
    }
}

impl ClockSample {
    /// Returns how far the node's wall clock is ahead of the host's.
    fn wall(&self) -> Range {
        let max = self.clock.wall_ns - self.host_wall_ns;
        Range { min: max - nanos_between(self.from, self.to), max }
    }

    /// Returns how far the node's monotonic clock is ahead of a true clock with this origin.
    fn monotonic(&self, origin: &MonotonicOrigin) -> Range {
        let from = nanos_between(origin.epoch, self.from);
        let to = nanos_between(origin.epoch, self.to);
        let shown = self.clock.monotonic_ns;
        Range { min: shown - to + origin.at.min, max: shown - from + origin.at.max }
    }
}

fn nanos_between(from: Instant, to: Instant) -> i64 {
    i64::try_from(to.saturating_duration_since(from).as_nanos()).unwrap_or(i64::MAX)
}

/// Whether a reading matches these clock settings.
fn matches(sample: &ClockSample, origin: &MonotonicOrigin, offsets: &ClockOffsets) -> bool {
    let slack = MEASUREMENT_ERROR.saturating_add(offsets.uncertainty_ns());
    let from = sample.from;
    let to = sample.to;
    sample.wall().overlaps(offsets.wall_at(from), offsets.wall_at(to), slack)
        && sample.monotonic(origin).overlaps(offsets.monotonic_at(from), offsets.monotonic_at(to), slack)
}

/// Whether two clock settings cannot be distinguished, neither at this time nor later.
fn same(old: &ClockOffsets, new: &ClockOffsets, then: Instant) -> bool {
    (old.wall_at(then) - new.wall_at(then)).abs() <= MEASUREMENT_ERROR
        && (old.monotonic_at(then) - new.monotonic_at(then)).abs() <= MEASUREMENT_ERROR
        && old.wall.rate_ppm == new.wall.rate_ppm
        && old.monotonic.rate_ppm == new.monotonic.rate_ppm
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::ClockTimes;
    use linux::clock::Shift;

    const TRUE: Shift = Shift { ahead_ns: 0, rate_ppm: 1_000_000 };
    const SLOW: Shift = Shift { ahead_ns: 0, rate_ppm: 900_000 };

    /// Observes a change from true to slow clocks at the time 0. The clocks really run as `real` says, and
    /// are read at the end of each span of milliseconds. Returns the result, and whether it was final before
    /// the readings ended.
    fn observe(real: Shift, spans: &[(u64, u64)]) -> (Result<String, String>, bool) {
        let zero = Instant::now();
        let offsets = |shift| ClockOffsets::exactly(zero, shift);
        let change = AppliedClockChange { old: offsets(TRUE), new: offsets(SLOW) };
        let mut readings = ClockReadings::new(NodeId(1), change, None);
        let at = |millis| zero + Duration::from_millis(millis);
        let early = spans.iter().find_map(|(from, to)| {
            let from = at(*from);
            let to = at(*to);
            let shown = nanos_between(zero, to) + offsets(real).wall_at(to);
            let clock = ClockTimes { wall_ns: shown, monotonic_ns: shown };
            readings.add(ClockSample { from, to, host_wall_ns: nanos_between(zero, from), clock })
        });
        let result = early.clone().unwrap_or_else(|| readings.result());
        (result.map(|evidence| evidence.to_string()), early.is_some())
    }

    #[test]
    fn a_change_that_was_seen_counts_although_the_node_stops_before_the_rate_is_measured() {
        assert_eq!(
            observe(SLOW, &[(100, 100)]),
            (Ok("n1's wall clock is now -0.010 s ahead".to_owned()), false)
        );
    }

    #[test]
    fn a_change_that_was_not_seen_does_not_count() {
        assert_eq!(observe(SLOW, &[]), (Err("n1 does not report its clocks".to_owned()), false));
        assert_eq!(
            observe(SLOW, &[(5, 5)]),
            (Err("no change of n1's clocks was observed".to_owned()), false)
        );
        let (unaffected, is_final) = observe(TRUE, &[(5, 5), (100, 100)]);
        assert!(is_final && unaffected.unwrap_err().contains("but they should be -0.010 s"));
    }

    #[test]
    fn slow_responses_are_not_used_for_the_rate() {
        let (result, is_final) = observe(SLOW, &[(0, 140), (160, 160), (450, 450), (470, 590), (600, 600)]);
        let evidence = result.unwrap();
        assert!(is_final && evidence.contains("run at 0.900 (wall) and 0.900 (monotonic)"), "{evidence}");
        assert!(evidence.ends_with("over 440 ms"), "{evidence}");
    }
}
