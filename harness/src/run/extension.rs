//! Extends a main phase that has not tested what was planned.
//!
//! Faults get in each other's way: a node that is down cannot be paused, and during a partition there may be no leader to kill,
//! and no operation may succeed. The system is not to blame for that. So all faults are repaired, and those that never took
//! effect are planned again, alone and for longer each time.

use crate::store::run_directory::RunDirectory;
use cluster::HarnessError;
use history::{History, Phase, Rng, Time};
use nemesis::{FaultSpec, NemesisSpec, Plan, PlanStep};
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

/// The average duration of faults in each round.
const INTERVALS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];

/// The rounds by which a main phase is extended.
#[derive(Debug)]
pub struct Extension {
    specs: NemesisSpec,
    reports_leader: bool,
    rng: Rng,
    rounds: usize,
    /// The steps that were added to the plan.
    steps: Vec<PlanStep>,
}

impl Extension {
    /// Prepares the extension of a run whose plan was drawn from `specs`.
    pub fn new(specs: NemesisSpec, reports_leader: bool, rng: Rng) -> Extension {
        Extension { specs, reports_leader, rng, rounds: 0, steps: Vec::new() }
    }

    /// Returns whether another round should follow. `installed` has the labels of the faults that took effect, and `is_starved` is
    /// whether too few operations have succeeded under them.
    pub fn is_needed(&self, installed: &BTreeSet<String>, is_starved: bool) -> bool {
        let lacks_fault = self.specs.fault_specs.iter().any(|fault| !is_installed(fault, installed));
        self.rounds < INTERVALS.len() && (lacks_fault || is_starved)
    }

    /// Returns the repairs with which a round begins. `at` is the time since the beginning of the main phase.
    pub fn repairs(&mut self, at: Time) -> Plan {
        let mut specs: Vec<&FaultSpec> = self.specs.fault_specs.iter().collect();
        specs.sort_by_key(|spec| (spec.kind, spec.own_name()));
        let mut repairs: Vec<PlanStep> =
            specs.into_iter().map(|spec| PlanStep::at(at, spec.repair())).collect();
        repairs.dedup();
        self.add(Plan(repairs))
    }

    /// Returns all faults again, for `duration` from the time `at` on, because a job has not ended yet.
    pub fn repetition(&mut self, at: Time, duration: Duration) -> Plan {
        let specs = NemesisSpec { start: Duration::ZERO, ..self.specs.clone() };
        self.draw(&specs, at, duration, &format!("repetition at {}", self.steps.len()))
    }

    /// Returns the faults of a round from the time `at` on, and its duration. There are none if only successes are lacking.
    pub fn faults(&mut self, at: Time, installed: &BTreeSet<String>) -> (Plan, Duration) {
        let interval = INTERVALS[self.rounds];
        self.rounds += 1;
        let mut lacking = self.specs.fault_specs.clone();
        // A fault of the user may be what sets off a trigger.
        let waits = lacking.iter().any(|fault| fault.when.is_some() && !is_installed(fault, installed));
        lacking.retain(|fault| !is_installed(fault, installed) || waits && fault.own_name().is_some());
        // The planner needs that long for each of them.
        let duration = interval.mul_f64(1.5 * lacking.len() as f64 + 1.0);
        let specs = NemesisSpec { lasting: self.specs.lasting, ..NemesisSpec::new(lacking, interval) };
        (self.draw(&specs, at, duration, &format!("round {}", self.rounds)), duration)
    }

    fn draw(&mut self, specs: &NemesisSpec, at: Time, duration: Duration, stream: &str) -> Plan {
        let mut plan = nemesis::plan(specs, duration, self.rng.split(stream));
        plan.0.iter_mut().for_each(|step| step.at = Time(at.0 + step.at.0));
        self.add(if self.reports_leader { plan } else { plan.without_leaders() })
    }

    fn add(&mut self, plan: Plan) -> Plan {
        self.steps.extend(plan.0.iter().cloned());
        plan
    }

    /// Adds the steps of all rounds to the `plan.json` of the run, if there were any.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn save(self, run: &RunDirectory) -> Result<(), HarnessError> {
        if self.steps.is_empty() {
            return Ok(());
        }
        let path = run.path.join("plan.json");
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Plan>(&bytes)?));
        let mut plan = read.map_err(|error| HarnessError::new(format!("read {}", path.display()), error))?;
        plan.0.extend(self.steps);
        plan.0.sort_by_key(|step| step.at);
        run.write_json("plan.json", &plan)
    }
}

fn is_installed(fault: &FaultSpec, installed: &BTreeSet<String>) -> bool {
    installed.contains(fault.own_name().as_deref().unwrap_or(fault.kind.name()))
}

/// Returns the time limit with which a recorded run is repeated: the given one, or more if its main phase was extended.
pub fn recorded_time_limit(given: Duration, history: &History) -> Duration {
    let after_main = [Phase::Heal, Phase::Final].into_iter().find_map(|phase| history.began(phase));
    let end = after_main.or_else(|| Some(history.entries().last()?.time));
    let main = history.began(Phase::Main).zip(end).map_or(Duration::ZERO, |(begin, end)| end.since(begin));
    if main > given { Duration::from_millis(main.as_millis() as u64 + 1) } else { given }
}
