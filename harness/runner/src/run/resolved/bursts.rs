//! Lets clients make their calls in bursts.
//!
//! Computing takes no virtual time, so calls at an affordable rate would hardly ever overlap. Those of a
//! burst all do, and they overtake a thread that is held for only a moment.

use crate::spec::TestSpec;
use history::{Event, Rng, Time};
use std::time::Duration;
use workloads::{Context, Generator, GeneratorStep, Workload};

/// The periods of bursts from which a seed draws, in milliseconds. `None` stands for no bursts.
const PERIODS: [Option<u64>; 3] = [None, Some(100), Some(250)];

/// Gives a workload the bursts that its seed draws, if the test has servers and strikes: faults that wait for
/// a thread to reach a point in its program.
pub fn of_seed(mut workload: Workload, spec: &TestSpec, rng: &Rng) -> Workload {
    let is_struck = !spec.strikes.is_empty() && !spec.on.properties().is_simulated;
    let period = rng.split("bursts").pick(&PERIODS).copied().flatten();
    if is_struck && let Some(period) = period {
        workload.main =
            Box::new(Bursts { inner: workload.main, period: Duration::from_millis(period), clock: None });
    }
    workload
}

/// A generator that makes all calls of a period at its end. Their number stays the same.
struct Bursts {
    inner: Box<dyn Generator>,
    period: Duration,
    /// The current period, once the first call was requested.
    clock: Option<Clock>,
}

struct Clock {
    /// The time as the inner generator sees it.
    inner_time: Time,
    /// The end of the period whose calls are being made.
    period_end: Time,
}

impl Generator for Bursts {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        let clock = self.clock.get_or_insert(Clock { inner_time: context.now, period_end: context.now });
        // Move on to the latest period that has ended.
        while clock.period_end + self.period <= context.now {
            clock.inner_time = clock.period_end;
            clock.period_end = clock.period_end + self.period;
        }

        // Let the inner generator run through that period in its own time, skipping its waits.
        loop {
            match self.inner.next(&Context { now: clock.inner_time, ..*context }) {
                GeneratorStep::Wait(until) if clock.inner_time < until && until <= clock.period_end => {
                    clock.inner_time = until
                }
                GeneratorStep::Wait(_) => return GeneratorStep::Wait(clock.period_end + self.period),
                step => return step,
            }
        }
    }

    fn observe(&mut self, event: &Event) {
        self.inner.observe(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Key, ProcessId};
    use workloads::combinators::{stagger, time_limit};

    struct Reads;

    impl Generator for Reads {
        fn next(&mut self, _: &Context<'_>) -> GeneratorStep {
            GeneratorStep::Call { process: ProcessId(0), call: Call::Read { key: Key(0) }, node: None }
        }
    }

    fn times(mut generator: impl Generator) -> Vec<u64> {
        let mut now = Time::ZERO;
        let mut times = Vec::new();
        loop {
            match generator.next(&Context { now, free: &[ProcessId(0)], workers: 1, nodes: &[], homes: &[] })
            {
                GeneratorStep::Call { .. } => times.push(now.0),
                GeneratorStep::Wait(until) => now = until,
                GeneratorStep::Done => return times,
            }
        }
    }

    #[test]
    fn each_call_comes_at_the_end_of_its_period() {
        let even = || time_limit(Duration::from_secs(2), stagger(Some(50.0), Rng::new(1), Reads));
        let expected: Vec<_> = times(even()).iter().map(|it| it.next_multiple_of(250_000_000)).collect();
        assert!(expected.len() > 80);
        assert_eq!(
            times(Bursts { inner: Box::new(even()), period: Duration::from_millis(250), clock: None }),
            expected
        );
    }
}
