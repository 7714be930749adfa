//! A stored run as the situation of a bug: its neighbours, and the controls.
//!
//! A fix may only change the timing, so that the stored run passes although the bug is still there. So the
//! test also runs *neighbours*: variants of the stored run, for example with added pauses or longer faults.
//! *Controls* check that the system has not just stopped working: one control goes on after the repair of the
//! faults, and one has no faults at all.

use super::longer::{Longer, Positions, tolerates_late_packets};
use crate::shrink::candidate::Candidate;
use checkers::{Report, own_model};
use history::{Call, DiskFault, DnsFault, Fault, FaultKind, History, NodeId, Phase, RequestFault, Time};
use nemesis::{Action, Selector, Step};
use runner::backends::Cost;
use runner::check::stalls::{FreshValues, is_simple_write};
use runner::run::Test;
use runner::spec::faults::strikes;
use runner::spec::scenario::with_longer_delay;
use runner::spec::{Faults, Operations, TestSpec};
use runner::store::run_directory::TestFile;
use std::collections::BTreeSet;
use std::time::Duration;
use workloads::ScheduledCall;

/// The pauses in milliseconds that neighbours add before each operation and fault, in turn.
const GAPS: [u64; 6] = [0, 100, 0, 10, 0, 400];
/// The largest number of operations and faults between which pauses are added.
const MAX_STRETCHED: usize = 100;

/// The longest delay in milliseconds that a fault of requests or names draws if it has none.
const LONGEST_DRAWN_DELAY: u32 = 3_300;

/// The seconds after the last repair at which a control repeats a write.
const DELAYS_OF_WRITES: [u64; 3] = [1, 4, 12];

pub struct Neighbours {
    /// The test that repeats the run, and its operations and faults.
    test: Test,
    recorded: Candidate,
    count: u32,
    /// The time of the main phase at which each of its strikes has hit.
    hits: Vec<Time>,
    /// The writes that a control makes after the repairs, with the times since then.
    later_writes: Vec<ScheduledCall>,
}

/// A run with the faults of the stored one, which goes on after their repair.
pub struct RecoveryControl {
    pub test: Test,
    /// One of these calls must succeed, unless there is none.
    pub writes: Vec<Call>,
}

impl Neighbours {
    /// Creates the neighbours of a run whose anomaly is in this report. `spec` repeats that run.
    pub fn of(spec: TestSpec, file: &TestFile, history: &History, report: &Report) -> Neighbours {
        let recorded = Candidate::recorded(&spec, file, history);
        let cost = spec.on.properties().cost;
        // Such a run tries its experiment many times itself.
        let has_experiment = report.checker == own_model::NAME;
        // The cheaper a run is, the more neighbours it gets.
        let count = match cost {
            _ if has_experiment => 2,
            Cost::Low if file.workload.starts_with(workloads::maelstrom::PREFIX) => 36,
            Cost::Low => (30_000 / (recorded.times().len() as u32 + 20)).clamp(12, 1_000),
            Cost::Moderate => 12,
            Cost::RealTime | Cost::High => 6,
        };

        let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
        let hits = strikes::of_hits(history).map(|(time, ..)| Time::ZERO + time.since(begin)).collect();
        let later_writes = if cost == Cost::Low { Vec::new() } else { later_writes(&recorded, history) };
        let check = file.application.checks.iter().find(|check| **check == report.checker).cloned();
        Neighbours { test: Test::from(spec).checking_only(check), recorded, count, hits, later_writes }
    }

    /// Returns the stored run and its neighbours.
    pub fn tests(&self) -> Vec<Test> {
        let mut tests = vec![self.test.clone().seed(self.recorded.seed)];
        tests.extend((1..=self.count).map(|number| self.test_of(&self.neighbour(number))));
        tests
    }

    /// Returns where the faults of the stored run can become longer.
    pub fn positions(&self) -> Positions {
        let end = Time::ZERO + self.recorded.time;
        let mut spans = Vec::new();
        for (strike, hit) in self.recorded.strikes.iter().zip(&self.hits) {
            spans.extend(strike.spans().into_iter().map(|span| (*hit + span.start, *hit + span.end)));
        }
        let mut moments: BTreeSet<Time> = self.recorded.times().into_iter().chain([end]).collect();
        moments.extend(spans.iter().flat_map(|(from, to)| [*from, *to]));

        let mut positions = Positions::default();
        let mut previous = Time::ZERO;
        for moment in moments.into_iter().filter(|moment| *moment <= end) {
            let is_struck = spans.iter().any(|(from, to)| *from < moment && moment <= *to);
            if is_struck || self.recorded.has_fault_before(moment) {
                positions.pauses.push((moment.0, moment.since(previous)));
            }
            previous = moment;
        }

        let may_be_late = |kind: FaultKind| match kind {
            FaultKind::Packets => tolerates_late_packets(&self.test.spec),
            _ => [FaultKind::Request, FaultKind::Dns, FaultKind::Disk].contains(&kind),
        };
        for mut step in self.recorded.faults.clone() {
            if delay_of(&mut step).is_some() && may_be_late(step.action.kind()) {
                positions.delays.push(step.at.0);
            }
        }
        for (strike, hit) in self.recorded.strikes.iter().zip(&self.hits) {
            if may_be_late(strike.fault.intent.kind) && delayed(&strike.to_string(), Duration::ZERO).is_some()
            {
                positions.delays.push(hit.0);
            }
        }
        positions
    }

    /// Returns the stored run with longer faults.
    pub fn lengthened(&self, longer: &Longer, seed: u64) -> Test {
        let mut run = Candidate { seed, ..self.recorded.clone() };
        run.operations.own_final = !run.operations.finale.is_empty();
        for step in run.faults.iter_mut().filter(|step| longer.delay == Some(step.at.0)) {
            if let Some(delay) = delay_of(step) {
                *delay = delay.saturating_add(longer.by.as_millis() as u32);
            }
        }
        // The later pauses come first, so that they do not move the earlier ones.
        for pause in longer.pauses.iter().rev().map(|nanoseconds| Time(*nanoseconds)) {
            run = run.with_pause(pause, longer.by);
            for (strike, hit) in run.strikes.iter_mut().zip(&self.hits).filter(|(_, hit)| **hit < pause) {
                *strike = strike.clone().with_pause(pause.since(*hit), longer.by);
            }
        }
        // With the selector `one`, a longer strike would postpone the other faults beyond the end of the run.
        for strike in run.strikes.iter_mut().filter(|strike| strike.fault.intent.of == Some(Selector::One)) {
            strike.fault.intent.of = Some(Selector::Subject);
        }

        self.test_of(&run).with(|spec| {
            // The client must wait for as long as the server does.
            spec.timeout = Some(spec.timeout() + longer.by);
            for (strike, hit) in spec.strikes.iter_mut().zip(&self.hits) {
                if longer.delay == Some(hit.0)
                    && let Some(later) = delayed(strike, longer.by)
                {
                    *strike = later;
                }
            }
        })
    }

    fn neighbour(&self, number: u32) -> Candidate {
        let is_small = self.recorded.times().len() <= MAX_STRETCHED;
        let gap = Duration::from_millis(if is_small { GAPS[number as usize % GAPS.len()] } else { 0 });
        let mut neighbour = self.recorded.clone().stretched(gap);
        neighbour.seed = neighbour.seed.wrapping_add(number.into());

        // The workload repeats its final reads until a slower system answers.
        neighbour.operations.own_final = !neighbour.operations.finale.is_empty();
        // Changed code reaches the place of a strike (a fault at a point in the code) more or less often. So
        // half of the neighbours strike at the first visit instead of the recorded one.
        if number % 4 >= 2 {
            for strike in &mut neighbour.strikes {
                strike.at.nth = None;
            }
        }
        neighbour
    }

    /// Returns the control that shows a recovery; `None` if there are no faults, or a correct system may
    /// never recover from them.
    pub fn with_recovery(&self) -> Option<RecoveryControl> {
        let of_steps = self.recorded.faults.iter().map(|step| step.action.kind());
        let of_strikes = self.recorded.strikes.iter().map(|strike| strike.fault.intent.kind);
        let kinds: BTreeSet<_> = of_steps.chain(of_strikes).collect();
        let is_harmful = [FaultKind::Damage, FaultKind::Disk].iter().any(|kind| kinds.contains(kind));
        if kinds.is_empty() || is_harmful || self.test.spec.no_heal {
            return None;
        }

        let mut control = self.recorded.clone();
        control.operations.own_final = true;
        if let Some(last) = self.later_writes.last() {
            let end = Time::ZERO + control.time;
            let repaired = kinds.iter().filter(|kind| **kind != FaultKind::Hold);
            control.faults.extend(repaired.map(|kind| Step::repair(end, *kind)));
            for write in &self.later_writes {
                control
                    .operations
                    .main
                    .push(ScheduledCall { time: write.time + control.time, ..write.clone() });
            }
            control.time += last.time.since(Time::ZERO) + Duration::from_secs(1);
        }
        let writes = self.later_writes.iter().map(|write| write.call.clone()).collect();
        Some(RecoveryControl { test: self.test_of(&control), writes })
    }

    /// Returns the control that has the operations of the stored run, but no faults.
    pub fn without_faults(&self) -> Test {
        // Neighbour 5 gets the longest pauses in `GAPS`.
        self.test_of(&Candidate { faults: Vec::new(), strikes: Vec::new(), ..self.neighbour(5) })
    }

    fn test_of(&self, candidate: &Candidate) -> Test {
        let base = self
            .test
            .clone()
            .with(|spec| *spec = spec.clone().following(Operations::default(), Faults::Default));
        candidate.applied_to(base)
    }
}

/// Returns the milliseconds by which the fault of a step delays something, to change them.
fn delay_of(step: &mut Step) -> Option<&mut u32> {
    let Action::Exact(fault) = &mut step.action else { return None };
    match fault {
        Fault::Impair { trouble, .. } if trouble.delay_ms > 0 || trouble.jitter_ms > 0 => {
            Some(&mut trouble.delay_ms)
        }
        Fault::Sicken { illness: DiskFault::SlowSyncs { delay_ms }, .. } => Some(delay_ms),
        Fault::Request { variant: RequestFault::DelayReply { delay_ms }, .. }
        | Fault::Dns { variant: DnsFault::Late { delay_ms }, .. } => {
            Some(delay_ms.get_or_insert(LONGEST_DRAWN_DELAY))
        }
        _ => None,
    }
}

/// Returns the text of a strike with a longer delay; `None` if its fault delays nothing.
fn delayed(strike: &str, by: Duration) -> Option<String> {
    let (from, fault) = strike.split_once(':')?;
    Some(format!("{from}:{}", with_longer_delay(fault, by)?))
}

/// Returns repetitions of the last write of a run with new values, on each of the nodes that its clients have
/// used.
fn later_writes(recorded: &Candidate, history: &History) -> Vec<ScheduledCall> {
    let Some(last) = recorded.operations.main.iter().rfind(|scheduled| is_simple_write(&scheduled.call))
    else {
        return Vec::new();
    };
    let nodes: BTreeSet<NodeId> = history.ops().map(|op| op.node).collect();
    let mut values = FreshValues::after(history);
    let mut writes = Vec::new();
    for seconds in DELAYS_OF_WRITES {
        for node in &nodes {
            let mut write = ScheduledCall {
                time: Time::ZERO + Duration::from_secs(seconds),
                node: *node,
                ..last.clone()
            };
            values.renew(&mut write.call);
            writes.push(write);
        }
    }
    writes
}
