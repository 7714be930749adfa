//! Runs a workload in virtual time against a service in memory, without a cluster.
//!
//! It generates histories for tests and benchmarks of generators and checkers. All of them are linearizable:
//! each call takes effect at one instant between its invocation and its completion, or, if its outcome is
//! unknown, at one instant after its invocation or never.

use crate::{Context, GeneratorStep, Workload};
use history::{
    Call, CallId, Event, FailReason, History, Malformed, NodeId, Outcome, Phase, ProcessId, Rng, Time,
    UnknownReason,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The latency and the failures of a simulated service, for tests of workloads. Rates are out of a thousand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceProfile {
    /// The mean latency. Each call takes between half and one and a half times this long.
    pub latency: Duration,
    /// The rate of calls that fail without effect, out of a thousand.
    pub fail: u16,
    /// The rate of calls of unknown outcome, out of a thousand.
    pub unknown: u16,
    /// The client's timeout: a call of unknown outcome ends after this time.
    pub timeout: Duration,
}

impl ServiceProfile {
    /// A service on which every call succeeds after about a millisecond.
    pub const PERFECT: ServiceProfile = ServiceProfile {
        latency: Duration::from_millis(1),
        fail: 0,
        unknown: 0,
        timeout: Duration::from_secs(1),
    };
    /// A service on which every call succeeds after about 200 milliseconds.
    pub const SLOW: ServiceProfile =
        ServiceProfile { latency: Duration::from_millis(200), ..ServiceProfile::PERFECT };
    /// A service on which a tenth of the calls fail, and as many have an unknown outcome.
    pub const UNRELIABLE: ServiceProfile =
        ServiceProfile { fail: 100, unknown: 100, ..ServiceProfile::PERFECT };
}

/// A simulated service: a function that executes a call. It receives the time, an id of the call and the call
/// itself, and returns the outcome.
pub type Service<'s> = dyn FnMut(Time, CallId, &Call) -> Outcome + 's;

/// Runs a workload in virtual time, from its first call to the end of its final phase, and returns the
/// history. `service` executes the calls, and `profile` sets their latency and how many of them fail. Each of
/// the `workers` clients contacts one of `nodes`, unless the workload names another. Equal arguments give
/// equal histories.
///
/// # Errors
/// If a generator misbehaves: makes a call for a process that is not free, or waits for ever.
pub fn simulate(
    workload: &mut Workload,
    profile: ServiceProfile,
    workers: u32,
    nodes: &[NodeId],
    service: &mut Service<'_>,
    rng: Rng,
) -> Result<History, Malformed> {
    let mut run = Run {
        workload,
        profile,
        nodes,
        rng,
        now: Time::ZERO,
        history: History::new(),
        workers,
        free: (0..workers).map(ProcessId).collect(),
        schedule: BTreeMap::new(),
        planned: 0,
        outcomes: BTreeMap::new(),
        service,
    };
    for phase in [Phase::Main, Phase::Heal, Phase::Final, Phase::Done] {
        run.record(Event::Phase(phase))?;
        if matches!(phase, Phase::Main | Phase::Final) {
            run.run_phase(phase)?;
            run.drain()?;
        }
    }
    Ok(run.history)
}

struct Run<'r> {
    workload: &'r mut Workload,
    profile: ServiceProfile,
    nodes: &'r [NodeId],
    rng: Rng,
    now: Time,
    history: History,
    workers: u32,
    free: Vec<ProcessId>,
    /// The scheduled events, by time and then in the order in which they were scheduled.
    schedule: BTreeMap<(Time, u64), Scheduled>,
    /// The number of events scheduled so far, which breaks ties in `schedule`.
    planned: u64,
    /// The outcomes of calls that took effect and have not completed yet.
    outcomes: BTreeMap<ProcessId, Outcome>,
    service: &'r mut Service<'r>,
}

enum Scheduled {
    /// The service executes the call. If it is `acknowledged`, the client receives the outcome.
    Effect { process: ProcessId, number: u64, call: Call, acknowledged: bool },
    /// The call completes with the outcome of its acknowledged effect, or else with `otherwise`.
    Completion { process: ProcessId, otherwise: Outcome },
}

impl Run<'_> {
    fn run_phase(&mut self, phase: Phase) -> Result<(), Malformed> {
        let homes: Vec<NodeId> = self.nodes.iter().copied().cycle().take(self.workers as usize).collect();
        loop {
            if self.free.is_empty() {
                self.advance(Time::NEVER)?;
                continue;
            }
            let main = phase == Phase::Main;
            let homes = if main { &[] } else { &homes[..] };
            let context =
                Context { now: self.now, free: &self.free, workers: self.workers, nodes: self.nodes, homes };
            let generator = if main { &mut self.workload.main } else { &mut self.workload.finale };
            match generator.next(&context) {
                GeneratorStep::Call { process, call, node } => self.invoke(process, call, node)?,
                GeneratorStep::Wait(until) => self.advance(until)?,
                GeneratorStep::Done => return Ok(()),
            }
        }
    }

    /// Waits until all open calls have completed. Calls of unknown outcome may still take effect later.
    fn drain(&mut self) -> Result<(), Malformed> {
        while self.free.len() < self.workers as usize {
            self.advance(Time::NEVER)?;
        }
        Ok(())
    }

    fn invoke(&mut self, process: ProcessId, call: Call, node: Option<NodeId>) -> Result<(), Malformed> {
        let place = self.free.iter().position(|free| *free == process || free.0 + self.workers == process.0);
        let Some(place) = place else {
            return Err(
                self.invalid_step(format!("a generator makes a call for {process}, which is not free"))
            );
        };
        self.free.remove(place);
        let usual = self.nodes[(process.0 % self.workers) as usize % self.nodes.len()];
        self.record(Event::Invoke { process, node: node.unwrap_or(usual), call: call.clone() })?;
        let number = self.history.len() as u64;
        let ServiceProfile { latency, fail, unknown, timeout } = self.profile;
        let fate = self.rng.below(1000) as u16;
        if fate < unknown {
            // Half of the calls that time out take effect, perhaps long after the timeout.
            if self.rng.coin(0.5) {
                let late = self.rng.span(Duration::ZERO, timeout * 3);
                self.schedule_after(late, Scheduled::Effect { process, number, call, acknowledged: false });
            }
            let otherwise = Outcome::Unknown(UnknownReason::Timeout);
            self.schedule_after(timeout, Scheduled::Completion { process, otherwise });
        } else {
            let total = self.rng.span(latency / 2, latency * 3 / 2);
            if fate >= unknown + fail {
                let until_effect = self.rng.span(Duration::ZERO, total);
                self.schedule_after(
                    until_effect,
                    Scheduled::Effect { process, number, call, acknowledged: true },
                );
            }
            let otherwise = Outcome::Fail(FailReason::Unreachable);
            self.schedule_after(total, Scheduled::Completion { process, otherwise });
        }
        Ok(())
    }

    fn schedule_after(&mut self, delay: Duration, scheduled: Scheduled) {
        self.schedule.insert((self.now + delay, self.planned), scheduled);
        self.planned += 1;
    }

    /// Advances the time to the next scheduled event, or to `until` if that is earlier.
    fn advance(&mut self, until: Time) -> Result<(), Malformed> {
        match self.schedule.first_key_value() {
            Some(((at, _), _)) if *at <= until => {}
            _ if until == Time::NEVER => {
                return Err(self.invalid_step("a generator waits for ever".to_owned()));
            }
            _ if until <= self.now => {
                return Err(
                    self.invalid_step(format!("a generator waits until {until}, which is in the past"))
                );
            }
            _ => {
                self.now = until;
                return Ok(());
            }
        }
        let Some(((at, _), scheduled)) = self.schedule.pop_first() else { return Ok(()) };
        self.now = self.now.max(at);
        match scheduled {
            Scheduled::Effect { process, number, call, acknowledged } => {
                // A client makes one call at a time, so the index of its invocation identifies the call.
                let outcome = (self.service)(self.now, CallId { process, number }, &call);
                if acknowledged {
                    self.outcomes.insert(process, outcome);
                }
                Ok(())
            }
            Scheduled::Completion { process, otherwise } => {
                let outcome = self.outcomes.remove(&process).unwrap_or(otherwise);
                // As in Jepsen, a worker continues as a new process after an unknown outcome.
                let next = if outcome.is_unknown() { ProcessId(process.0 + self.workers) } else { process };
                self.free.push(next);
                self.record(Event::Complete { process, outcome })
            }
        }
    }

    fn record(&mut self, event: Event) -> Result<(), Malformed> {
        // No two events have the same time.
        self.now = Time(self.now.0 + 1);
        self.workload.main.observe(&event);
        self.workload.finale.observe(&event);
        self.history.push(self.now, event)
    }

    fn invalid_step(&self, why: String) -> Malformed {
        Malformed { index: self.history.len(), why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::combinators::until_ok;
    use crate::{Generator, KeyUse, Settings, lookup};
    use checkers::{Budget, Verdict, check_all};
    use history::{Key, Op, Reply, Value};
    use std::collections::BTreeSet;

    const WORKERS: u32 = 10;

    fn settings(rate: Option<f64>, seconds: u64) -> Settings {
        Settings { rate, time_limit: Duration::from_secs(seconds), ..Settings::default() }
    }

    fn register(settings: &Settings, rng: Rng) -> Workload {
        lookup("register").and_then(|entry| entry.workload(settings, None, rng)).unwrap()
    }

    /// Registers in memory.
    fn registers() -> impl FnMut(Time, CallId, &Call) -> Outcome {
        let mut registers: BTreeMap<Key, Value> = BTreeMap::new();
        move |_, _, call| {
            let found = call.key().and_then(|key| registers.get(&key).copied());
            match call {
                Call::Read { .. } => return Outcome::Ok(Reply::Read(found)),
                Call::Cas { expected, .. } if found != *expected => {
                    return Outcome::Fail(FailReason::Mismatch { found });
                }
                Call::Write { key, value } | Call::Cas { key, new: value, .. } => {
                    registers.insert(*key, *value);
                }
                _ => return Outcome::Fail(FailReason::Unserved),
            }
            Outcome::Ok(Reply::Done)
        }
    }

    fn run(settings: Settings, profile: ServiceProfile, seed: u64) -> History {
        let rng = Rng::new(seed);
        let mut workload = register(&settings, rng.split("workload"));
        let outcomes = rng.split("answers");
        simulate(&mut workload, profile, WORKERS, &NodeId::all(5), &mut registers(), outcomes).unwrap()
    }

    fn ops_of(history: &History, phase: Phase) -> Vec<Op<'_>> {
        let finale = history.began(Phase::Final).unwrap();
        let is_final = |op: &Op<'_>| history.entries()[op.invoked].time > finale;
        history.ops().filter(|op| is_final(op) == (phase == Phase::Final)).collect()
    }

    #[test]
    fn equal_seeds_give_equal_histories() {
        let digest = |seed| run(settings(None, 2), ServiceProfile::UNRELIABLE, seed).digest();
        assert_eq!(digest(1), digest(1));
        assert_ne!(digest(1), digest(2));
    }

    #[test]
    fn no_value_is_written_twice() {
        let history = run(settings(None, 30), ServiceProfile::UNRELIABLE, 3);
        let mut written = BTreeSet::new();
        for op in history.ops() {
            // A compare-and-set of the expected value is a read.
            if let Call::Write { value, .. } | Call::Cas { new: value, .. } = op.call
                && !matches!(op.call, Call::Cas { expected: Some(expected), .. } if expected == value)
            {
                assert!(written.insert(*value), "{value} is written twice");
            }
        }
        assert!(written.len() > 1000, "{}", written.len());
    }

    #[test]
    fn keys_are_replaced_sooner_if_outcomes_are_unknown() {
        let counts = |profile| {
            let history = run(settings(None, 5), profile, 4);
            let main = ops_of(&history, Phase::Main);
            let keys: BTreeSet<_> = main.iter().filter_map(|op| op.call.key()).collect();
            for key in &keys {
                // Reads return to replaced keys.
                let of_key: Vec<_> =
                    main.iter().filter(|op| op.call.key() == Some(*key) && !op.call.is_read()).collect();
                let unknown = of_key.iter().filter(|op| op.outcome.is_unknown()).count();
                assert!(of_key.len() <= KeyUse::DEFAULT.calls as usize, "{key}: {} calls", of_key.len());
                // Calls that were open when the limit was reached may have an unknown outcome, too.
                let most = KeyUse::DEFAULT.unknowns + WORKERS;
                assert!(unknown <= most as usize, "{key}: {unknown} unknown");
            }
            main.len() / keys.len()
        };
        let reliable = counts(ServiceProfile::PERFECT);
        let unreliable = counts(ServiceProfile { unknown: 500, ..ServiceProfile::PERFECT });
        assert!((90..=128).contains(&reliable), "{reliable} calls a key");
        assert!((10..=50).contains(&unreliable), "{unreliable} calls a key when half of them end unknown");
    }

    #[test]
    fn compare_and_sets_succeed_and_fail() {
        let history = run(settings(Some(2000.0), 10), ServiceProfile::PERFECT, 5);
        let cas: Vec<_> = history.ops().filter(|op| matches!(op.call, Call::Cas { .. })).collect();
        let ok = cas.iter().filter(|op| op.outcome.is_ok()).count();
        assert!(ok * 10 > cas.len() * 3 && ok * 10 < cas.len() * 9, "{ok} of {}", cas.len());
    }

    #[test]
    fn the_final_phase_reads_every_key_until_it_succeeds() {
        for profile in [
            ServiceProfile::PERFECT,
            ServiceProfile::SLOW,
            ServiceProfile { fail: 400, unknown: 300, ..ServiceProfile::PERFECT },
        ] {
            let history = run(settings(None, 3), profile, 6);
            let keys: BTreeSet<_> =
                ops_of(&history, Phase::Main).iter().filter_map(|op| op.call.key()).collect();
            let reads = ops_of(&history, Phase::Final);
            assert!(reads.iter().all(|op| op.call.is_read()));
            let read: BTreeSet<_> =
                reads.iter().filter(|op| op.outcome.is_ok()).filter_map(|op| op.call.key()).collect();
            assert_eq!(read, keys);
            let nodes: BTreeSet<_> = reads.iter().map(|op| op.node).collect();
            assert!(nodes.len() >= keys.len().min(5), "the reads go to all nodes: {nodes:?}");
        }
    }

    #[test]
    fn the_final_phase_ends_on_an_unavailable_cluster() {
        let mut workload = register(&settings(Some(100.0), 5), Rng::new(7));
        let unavailable = ServiceProfile { unknown: 1000, ..ServiceProfile::PERFECT };
        let history =
            simulate(&mut workload, unavailable, WORKERS, &NodeId::all(5), &mut registers(), Rng::new(8))
                .unwrap();
        let lasted = history.began(Phase::Done).unwrap().since(history.began(Phase::Final).unwrap());
        assert!(lasted <= Duration::from_secs(32), "{lasted:?}");
        let mut tries: BTreeMap<Key, u32> = BTreeMap::new();
        for op in ops_of(&history, Phase::Final) {
            *tries.entry(op.call.key().unwrap()).or_default() += 1;
        }
        assert!(tries.values().all(|tries| (2..=20).contains(tries)), "{tries:?}");
    }

    #[test]
    fn the_rate_is_met() {
        for rate in [10.0, 200.0, 2000.0] {
            let history = run(settings(Some(rate), 20), ServiceProfile::PERFECT, 9);
            let made = ops_of(&history, Phase::Main).len() as f64 / 20.0;
            assert!((rate * 0.85..rate * 1.15).contains(&made), "{made} calls a second instead of {rate}");
        }
    }

    #[test]
    fn calls_do_not_burst_after_an_outage() {
        let stuck = ServiceProfile { latency: Duration::from_secs(4), ..ServiceProfile::PERFECT };
        let history = run(settings(Some(100.0), 20), stuck, 10);
        let made = ops_of(&history, Phase::Main).len();
        assert!(made < 100, "ten workers that wait four seconds each: {made} calls");
    }

    #[test]
    fn every_worker_is_busy_without_a_rate() {
        let history = run(settings(None, 1), ServiceProfile::PERFECT, 11);
        let made = ops_of(&history, Phase::Main).len();
        assert!((9_000..11_000).contains(&made), "ten workers, a millisecond a call: {made} calls");
    }

    #[test]
    fn limits_of_time_and_calls_are_met() {
        let mut few = settings(None, 60);
        few.ops = Some(77);
        assert_eq!(ops_of(&run(few, ServiceProfile::PERFECT, 12), Phase::Main).len(), 77);
        let history = run(settings(Some(3.0), 7), ServiceProfile::PERFECT, 12);
        let lasted = history.began(Phase::Heal).unwrap();
        assert!(lasted >= Time::from_secs(7) && lasted < Time::from_millis(7010), "{lasted}");
    }

    fn verdict(history: &History) -> Verdict {
        let workload = register(&Settings::default(), Rng::new(0));
        let checkers: Vec<_> = workload.checkers.iter().map(AsRef::as_ref).collect();
        Verdict::combine(
            check_all(&checkers, history, &Budget::default()).into_iter().map(|report| report.verdict),
        )
    }

    #[test]
    fn simulated_histories_are_linearizable() {
        for (seed, profile) in [
            (20, ServiceProfile::PERFECT),
            (21, ServiceProfile::UNRELIABLE),
            (22, ServiceProfile::SLOW),
            (23, ServiceProfile::UNRELIABLE),
        ] {
            assert_eq!(verdict(&run(settings(None, 5), profile, seed)), Verdict::Valid, "seed {seed}");
        }
    }

    /// Returns a copy of the history in which one read of the final phase returns an overwritten value.
    fn with_a_stale_read(history: &History) -> History {
        let mut reads = ops_of(history, Phase::Final).into_iter();
        let stale = reads.find_map(|op| {
            let key = op.call.key().unwrap();
            let mut before =
                history.ops().filter(|write| write.call.key() == Some(key) && write.outcome.is_ok());
            let overwritten = before.find_map(|write| match write.call {
                Call::Write { value, .. } => Some(*value),
                _ => None,
            });
            Some((op.completed?, overwritten.filter(|_| op.outcome.is_ok())?))
        });
        let (index, value) = stale.unwrap();
        let mut forged = History::new();
        for (at, entry) in history.entries().iter().enumerate() {
            let mut event = entry.event.clone();
            if let (true, Event::Complete { outcome, .. }) = (at == index, &mut event) {
                *outcome = Outcome::Ok(Reply::Read(Some(value)));
            }
            forged.push(entry.time, event).unwrap();
        }
        forged
    }

    #[test]
    fn one_stale_read_among_thousands_is_found() {
        for profile in [ServiceProfile::PERFECT, ServiceProfile::UNRELIABLE] {
            let history = run(settings(None, 5), profile, 24);
            assert_eq!(verdict(&with_a_stale_read(&history)), Verdict::Invalid);
        }
    }

    /// A generator that ends at once, and checks the nodes that it can choose from.
    struct ExpectsNodes(Vec<NodeId>);

    impl Generator for ExpectsNodes {
        fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
            assert_eq!(context.nodes, self.0);
            GeneratorStep::Done
        }
    }

    #[test]
    fn generators_can_choose_the_nodes_of_the_service() {
        let nodes = NodeId::all(3);
        let mut workload = register(&Settings::default(), Rng::new(0));
        workload.main = Box::new(ExpectsNodes(nodes.clone()));
        workload.finale = Box::new(ExpectsNodes(nodes.clone()));
        let profile = ServiceProfile::PERFECT;
        simulate(&mut workload, profile, 2, &nodes, &mut registers(), Rng::new(0)).unwrap();
    }

    /// A generator that always returns the same invalid step.
    struct InvalidSteps(GeneratorStep);

    impl Generator for InvalidSteps {
        fn next(&mut self, _: &Context<'_>) -> GeneratorStep {
            self.0.clone()
        }
    }

    #[test]
    fn invalid_steps_are_errors() {
        let call = Call::Read { key: Key(0) };
        for (step, why) in [
            (
                GeneratorStep::Call { process: ProcessId(0), call, node: None },
                "a call for p0, which is not free",
            ),
            (GeneratorStep::Wait(Time::NEVER), "waits for ever"),
            (GeneratorStep::Wait(Time::ZERO), "which is in the past"),
        ] {
            let mut workload = register(&Settings::default(), Rng::new(0));
            workload.main = Box::new(InvalidSteps(step));
            workload.finale = Box::new(until_ok([]));
            let run = simulate(
                &mut workload,
                ServiceProfile::PERFECT,
                2,
                &NodeId::all(3),
                &mut registers(),
                Rng::new(0),
            );
            let error = run.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
