//! The runs of a regression test: the stored run, its neighbours, and the controls.
//!
//! A fix may only change the timing, so that the stored run passes although the bug is still there. So the
//! test also runs *neighbours*: variants of the stored run, for example with added pauses or longer faults.
//! *Controls* check that the system has not just stopped working: one control goes on after the repair of the
//! faults, and one has no faults at all.

use crate::shrink::candidate::Candidate;
use checkers::{Report, own_model};
use history::{Call, FaultKind, History, NodeId, Time};
use nemesis::Step;
use runner::backends::Cost;
use runner::check::limits;
use runner::check::rules::recovery::{FreshValues, is_simple_write};
use runner::check::rules::{self, is_lasting};
use runner::run::Test;
use runner::spec::{Faults, Operations, TestSpec};
use runner::store::run_directory::TestFile;
use std::collections::BTreeSet;
use std::time::Duration;
use workloads::ScheduledCall;

/// The pauses in milliseconds that neighbours add before each operation and fault, in turn.
const GAPS: [u64; 6] = [0, 100, 0, 10, 0, 400];
/// The largest number of operations and faults between which pauses are added.
const MAX_STRETCHED: usize = 100;

/// How much longer faults last in some neighbours. Shrinking has cut each fault down to the timeout that it
/// must outlast, and a wrong fix only raises that timeout.
struct Lengthening {
    /// The pause before each step that comes under a fault.
    gap: Duration,
    /// The limit of the sum of these pauses.
    total: Duration,
}

const IN_VIRTUAL_TIME: [Lengthening; 2] = [
    Lengthening { gap: Duration::from_secs(4), total: Duration::from_secs(40) },
    Lengthening { gap: Duration::from_secs(70), total: Duration::from_secs(210) },
];
const IN_REAL_TIME: [Lengthening; 1] =
    [Lengthening { gap: Duration::from_secs(11), total: Duration::from_secs(33) }];

/// The seconds after the last repair at which a control repeats a write.
const DELAYS_OF_WRITES: [u64; 3] = [1, 4, 12];

pub struct Neighbours {
    /// The test that repeats the run, and its operations and faults.
    test: Test,
    recorded: Candidate,
    count: u32,
    lengthenings: &'static [Lengthening],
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

        // A suite that must pass during faults, and a limit of latency, cannot outlast faults of any length.
        let is_suite = report.anomalies.iter().any(|anomaly| anomaly.story.starts_with(rules::OF_SUITE));
        let is_strict_suite = is_suite
            && !(spec.expects_recovery() && report.anomalies.iter().any(|anomaly| is_lasting(&anomaly.name)));
        let has_limits = file.application.checks.iter().any(|check| check == limits::NAME);
        let lengthenings: &[Lengthening] = match cost {
            _ if has_experiment || is_strict_suite || has_limits => &[],
            Cost::Low | Cost::Moderate => &IN_VIRTUAL_TIME,
            Cost::RealTime | Cost::High => &IN_REAL_TIME,
        };

        let later_writes = if cost == Cost::Low { Vec::new() } else { later_writes(&recorded, history) };
        let check = file.application.checks.iter().find(|check| **check == report.checker).cloned();
        Neighbours {
            test: Test::from(spec).checking_only(check),
            recorded,
            count,
            lengthenings,
            later_writes,
        }
    }

    /// Returns the stored run and its neighbours, and by how much the longest of these lengthens a fault.
    pub fn tests(&self) -> (Vec<Test>, Duration) {
        let mut tests = vec![self.test.clone()];
        tests.extend((1..=self.count).map(|number| self.test_of(&self.neighbour(number))));

        let mut times = self.recorded.times_under_faults();
        if times.len() > MAX_STRETCHED / 10 {
            let end = Time::ZERO + self.recorded.time;
            times.retain(|time| *time == end || self.recorded.faults.iter().any(|step| step.at == *time));
        }
        let mut longest = Duration::ZERO;
        if times.is_empty() && self.recorded.strikes.iter().all(|strike| strike.at.held.is_none()) {
            return (tests, longest);
        }
        for Lengthening { gap, total } in self.lengthenings {
            longest = (*total / times.len().max(1) as u32).min(*gap);
            let mut neighbour = self.recorded.clone().with_pauses(&times, longest);
            neighbour.operations.own_final = !neighbour.operations.finale.is_empty();
            // The client must wait for as long as the server does.
            tests.push(self.test_of(&neighbour).with(|spec| spec.timeout = Some(spec.timeout() + longest)));
        }
        (tests, longest)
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
