//! Computes the statistics of a run for `verdict.json`, and the measurements that benchmarks and comparisons
//! share: the bounds of the main phase, and the longest outage.

use crate::check::tally::Tally;
use history::{History, Phase, Time};
use serde::Serialize;
use std::time::Duration;

/// The number of operations, the durations and the latencies of a run, as in `verdict.json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Statistics {
    /// The duration of the history, in seconds.
    pub seconds: f64,
    /// The duration of the main phase, in seconds; 0 if there was none.
    pub main_seconds: f64,
    /// The number of operations.
    pub operations: u64,
    /// The number of operations that took effect.
    pub ok: u64,
    /// The number of operations that did not take effect.
    pub fail: u64,
    /// The number of operations that may or may not have taken effect, including those that never returned.
    pub unknown: u64,
    /// The latency of successful operations, in milliseconds; `None` if there were none.
    pub latency_ms: Option<Latency>,
}

/// Quantiles of the latency of successful operations, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Latency {
    /// The median latency, in milliseconds.
    pub p50: f64,
    /// The 95th percentile of the latency, in milliseconds.
    pub p95: f64,
    /// The 99th percentile of the latency, in milliseconds.
    pub p99: f64,
    /// The latency of the slowest operation, in milliseconds.
    pub max: f64,
}

/// Returns the beginning and the end of the main phase of a history, in which faults are injected. It ends
/// with the next phase, or with the last event if the run was interrupted. A history without phases counts as
/// one main phase.
pub fn main_phase(history: &History) -> (Time, Time) {
    let last = history.entries().last().map_or(Time::ZERO, |entry| entry.time);
    let next = [Phase::Heal, Phase::Final, Phase::Done].map(|phase| history.began(phase));
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    (begin, next.into_iter().flatten().min().unwrap_or(last))
}

/// Returns the longest time without a successful operation in a period. `successes` are the times at which
/// operations succeeded, in any order; an operation that succeeded later counts from the end of the period.
pub fn longest_outage(successes: impl Iterator<Item = Time>, (begin, end): (Time, Time)) -> Duration {
    let mut times: Vec<Time> = successes.map(|time| time.min(end)).chain([begin, end]).collect();
    times.sort_unstable();
    times.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap_or_default()
}

impl Latency {
    /// Returns `None` if no operation has succeeded.
    fn of(history: &History) -> Option<Latency> {
        let entries = history.entries();
        let mut nanoseconds = Vec::new();
        for op in history.ops() {
            if let Some(completed) = op.completed
                && op.outcome.is_ok()
            {
                nanoseconds.push(entries[completed].time.0.saturating_sub(entries[op.invoked].time.0));
            }
        }
        if nanoseconds.is_empty() {
            return None;
        }

        nanoseconds.sort_unstable();
        let [p50, p95, p99, max] = [0.5, 0.95, 0.99, 1.0]
            .map(|share| history::quantile(&nanoseconds, share).unwrap_or_default() as f64 / 1e6);
        Some(Latency { p50, p95, p99, max })
    }
}

impl Statistics {
    /// Calculates durations and latencies from a history. `tally` has the counts of its operations.
    pub fn of(history: &History, tally: &Tally) -> Statistics {
        let last = history.entries().last().map_or(Time::ZERO, |entry| entry.time);
        let mut main_seconds = 0.0;
        if history.began(Phase::Main).is_some() {
            let (begin, end) = main_phase(history);
            main_seconds = end.since(begin).as_secs_f64();
        }
        Statistics {
            seconds: last.as_secs_f64(),
            main_seconds,
            operations: tally.calls,
            ok: tally.ok,
            fail: tally.fail,
            unknown: tally.uncertain(),
            latency_ms: Latency::of(history),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Event, Key, NodeId, Outcome, ProcessId, Reply};

    #[test]
    fn quantiles_are_of_successful_operations() {
        let mut history = History::new();
        let mut tally = Tally::default();
        for number in 1..=100 {
            let begin = Time::from_secs(number);
            let call = Call::Read { key: Key(0) };
            let outcome = Outcome::Ok(Reply::Read(None));
            let events = [
                (begin, Event::Invoke { process: ProcessId(0), node: NodeId(1), call }),
                (
                    begin + std::time::Duration::from_millis(number),
                    Event::Complete { process: ProcessId(0), outcome },
                ),
            ];
            for (time, event) in events {
                tally.count(&event);
                history.push(time, event).unwrap();
            }
        }
        let statistics = Statistics::of(&history, &tally);
        assert_eq!(statistics.latency_ms, Some(Latency { p50: 50.0, p95: 95.0, p99: 99.0, max: 100.0 }));
        assert_eq!((statistics.operations, statistics.ok, statistics.seconds), (100, 100, 100.1));
        assert_eq!(Statistics::of(&History::new(), &Tally::default()), Statistics::default());
    }

    #[test]
    fn the_main_phase_ends_when_repairs_begin() {
        let mut history = History::new();
        let phases = [(1, Phase::Main), (5, Phase::Heal), (9, Phase::Final), (12, Phase::Done)];
        for (seconds, phase) in phases {
            history.push(Time::from_secs(seconds), Event::Phase(phase)).unwrap();
        }
        let main = main_phase(&history);
        assert_eq!(main, (Time::from_secs(1), Time::from_secs(5)));
        let outage = |successes: &[u64]| {
            longest_outage(successes.iter().copied().map(Time::from_secs), main).as_secs()
        };
        assert_eq!([outage(&[]), outage(&[2, 3]), outage(&[4, 2, 11])], [4, 2, 2]);
    }
}
