//! The classic scenarios of a sweep. They run beside the tests of its seeds, and change none of those.
//!
//! A sweep runs each classic scenario that applies, the long ones last. Further runs are those of the
//! variations, and then of all scenarios again with the next seed. Unless only its time budget ends the
//! sweep, each test of a seed allows a fixed number of them, so that a sweep has the same runs on each
//! machine.
//!
//! Each classic scenario is a promise of the sweep, so it must come about with one of its seeds. A variation
//! counts only if it fails.

use super::interruptions::{Interruptions, Tried};
use super::plan::{Specs, SweepPlan};
use super::results::TestLine;
use super::{NumberedTest, one_test, result_line};
use crate::classics::ATTEMPTS;
use crate::{Conclusion, Listener};
use checkers::Verdict;
use cluster::HarnessError;
use runner::check::promises::LeftOut;
use runner::spec::scenario::classics::{self, Classic};
use runner::spec::scenario::variations;
use runner::spec::{DEFAULT_RATE, DEFAULT_TIME_LIMIT, Faults, TestSpec, passwords, setup};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// The runs of scenarios for each test of a seed. A simulated run costs as much as its load, of which a
/// scenario has hardly any.
const RUNS_PER_SIMULATED_TEST: usize = 6;
const RUNS_PER_REAL_TEST: usize = 1;
/// The further runs with interruptions for each of those.
const INTERRUPTIONS_PER_RUN: usize = 2;
/// The number of the first run with an interruption, which lies above those of all other runs.
const FIRST_INTERRUPTION: usize = 1_000_000_000;
/// Scenarios whose numbers of steps are in the same multiple of this keep their order.
const STEPS_OF_SHORT: usize = 50;
/// The number of errors of the harness after which no further scenario runs.
const MAX_ERRORS: usize = 3;

/// The scenarios of one system, as in `sweep.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemScenarios {
    /// The arguments of its tests, without the scenario and the seed.
    pub test: Vec<String>,
    /// The names of the classic scenarios that apply.
    pub classics: Vec<String>,
    pub variations: Vec<String>,
    /// The interruptions that apply to each of its operations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub interruptions: BTreeMap<String, Vec<String>>,
    /// Whether they come at the steps of the operations, and not at moments in real time.
    #[serde(default)]
    pub has_steps: bool,
}

/// A classic scenario of a sweep, and not one of its variations.
pub(super) struct Original<'p> {
    /// Its index among the [`combinations`].
    pub index: usize,
    pub system: &'p str,
    pub name: &'p str,
    /// The arguments of its test, without the seed.
    pub test: Vec<String>,
}

impl SweepPlan {
    /// Adds the scenarios for the test `spec`, which has these arguments, unless the test says what the runs
    /// should do. Names those that would apply if the system promised their faults, and what a pass of the
    /// others does not show.
    pub fn add_scenarios(&mut self, test: Vec<String>, spec: &TestSpec) {
        if !leaves_runs_open(spec) {
            return;
        }
        let Ok(system) = setup::system(spec) else { return };
        let mut applying = Vec::new();
        let mut unpromised: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for classic in classics::ALL.iter().filter(|classic| classic.suits(spec, &system)) {
            match classic.check_applies(spec, &system) {
                Ok(()) => applying.push(classic),
                Err(why) => unpromised.entry(why).or_default().push(classic.name),
            }
        }

        for (why, names) in unpromised {
            self.left_out.push(LeftOut { what: names.join(", "), why });
        }
        for (what, why) in applying.iter().filter_map(|classic| classic.limit(spec, &system)) {
            if self.left_out.iter().all(|earlier| earlier.what != what) {
                self.left_out.push(LeftOut { what: what.to_owned(), why: why.to_owned() });
            }
        }
        let applying = in_order(&applying);
        if !applying.is_empty() {
            let classics = applying.iter().map(|classic| classic.name.to_owned()).collect();
            let mut interruptions = BTreeMap::new();
            for classic in applying.iter().filter(|classic| classic.has_operation()) {
                let names = classic.interruptions_for(spec, &system).into_iter().map(str::to_owned);
                interruptions.insert(classic.name.to_owned(), names.collect());
            }
            let variations = variations::names(&applying);
            let has_steps = spec.on.name() == "sim";
            self.scenarios.push(SystemScenarios { test, classics, variations, interruptions, has_steps });
        }
    }
}

/// Orders scenarios so that a short sweep has the same share of each family. The long ones come last.
fn in_order<'c>(scenarios: &[&'c Classic]) -> Vec<&'c Classic> {
    let mut placed = Vec::new();
    for family in scenarios.chunk_by(|one, other| one.family == other.family) {
        for (index, classic) in family.iter().enumerate() {
            let length = classic.source().parse().map_or(0, |scenario| scenario.lines.len() / STEPS_OF_SHORT);
            placed.push(((length, (index + 1) * scenarios.len() / family.len()), *classic));
        }
    }
    placed.sort_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, classic)| classic).collect()
}

impl SystemScenarios {
    pub(super) fn combination(&self, scenario: &str) -> Vec<String> {
        [&self.test[..], &["--scenario".to_owned(), scenario.to_owned()]].concat()
    }
}

/// Returns whether a test says nothing about its operations, its faults or its length.
fn leaves_runs_open(spec: &TestSpec) -> bool {
    let chooses_operations = spec.workload.is_some()
        || spec.expect.is_some()
        || spec.shapes_operations()
        || spec.operations.is_some()
        || !spec.command.is_empty()
        || spec.concurrency.is_some()
        || spec.rate != DEFAULT_RATE
        || spec.chosen_defaults.rate;
    let chooses_faults = spec.faults != Faults::Default
        || spec.nemesis_interval.is_some()
        || !spec.strikes.is_empty()
        || !spec.branch.is_empty()
        || spec.no_heal
        || spec.swarm;
    let chooses_length = spec.time_limit != DEFAULT_TIME_LIMIT || spec.chosen_defaults.time_limit;
    let chooses_scenario =
        spec.scenario.is_some() || spec.set.iter().any(|setting| setting.0.starts_with("scenario="));
    !(chooses_operations || chooses_faults || chooses_length || chooses_scenario)
}

/// Returns whether a system is part of Tribunal. The user has not written its promises, so a fault that the
/// target lacks is none of them.
pub(crate) fn is_built_in(system: &str) -> bool {
    protocols::catalog::lookup(system).is_some() || systems::names().any(|name| name == system)
}

/// Returns the classic scenarios of these systems.
pub(super) fn originals(systems: &[SystemScenarios]) -> Vec<Original<'_>> {
    let mut originals = Vec::new();
    for scenarios in systems {
        let system = scenarios.test.get(1).map_or("", String::as_str);
        for name in &scenarios.classics {
            originals.push(Original {
                index: originals.len(),
                system,
                name,
                test: scenarios.combination(name),
            });
        }
    }
    originals
}

/// Returns the arguments of each scenario without the seed: the classic ones, and then the variations.
pub fn combinations(systems: &[SystemScenarios]) -> Vec<Vec<String>> {
    let mut combinations: Vec<_> = originals(systems).into_iter().map(|original| original.test).collect();
    for system in systems {
        combinations.extend(system.variations.iter().map(|name| system.combination(name)));
    }
    combinations
}

/// The runs of scenarios that a sweep has before it.
#[derive(Clone, Default)]
pub struct Queue {
    combinations: Vec<Vec<String>>,
    first_seed: u64,
    /// The number of the first run among the tests of the sweep.
    first_number: usize,
    /// The number of classic scenarios, which are the first combinations.
    originals: usize,
    /// The indices of the next classic scenario and of the next further run, among the runs of all shards.
    next_original: usize,
    next_variation: usize,
    shards: usize,
    /// The index before which runs are due.
    due: usize,
    runs_per_test: usize,
    interruptions: Interruptions,
    /// How many runs with interruptions were taken, and how many may be.
    interrupted: usize,
    due_interruptions: usize,
    /// The runs that have begun, or have a verdict of an earlier attempt at the sweep.
    taken: BTreeSet<Vec<String>>,
    errors: usize,
}

impl Queue {
    /// Creates the queue of a plan, whose runs get the numbers from `first_number` on. `earlier` are the
    /// results so far.
    ///
    /// # Errors
    /// If the seeds of the plan are invalid.
    pub fn new(
        plan: &SweepPlan,
        specs: &Specs,
        first_number: usize,
        earlier: &[TestLine],
        tried: Tried,
    ) -> Result<Queue, HarnessError> {
        let are_simulated = specs.values().flatten().all(|spec| spec.on.name() == "sim");
        let (of_scenarios, others): (Vec<_>, Vec<_>) =
            earlier.iter().filter(|line| !line.is_error()).partition(|line| line.classic.is_some());
        let (shard, shards) = (plan.shard.0 as usize, plan.shard.1 as usize);
        let originals = originals(&plan.scenarios).len();
        let mut queue = Queue {
            combinations: combinations(&plan.scenarios),
            first_seed: *plan.seeds()?.start(),
            first_number,
            originals,
            next_original: shard,
            next_variation: shard + originals.saturating_sub(shard).next_multiple_of(shards),
            shards,
            due: if plan.is_endless() { usize::MAX } else { originals },
            runs_per_test: if are_simulated { RUNS_PER_SIMULATED_TEST } else { RUNS_PER_REAL_TEST },
            taken: of_scenarios.iter().map(|line| line.test.clone()).collect(),
            interruptions: Interruptions::new(&plan.scenarios, tried),
            interrupted: 0,
            due_interruptions: if plan.is_endless() { usize::MAX } else { 0 },
            errors: 0,
        };
        for line in of_scenarios {
            queue.interruptions.follow(line);
            queue.interrupted += usize::from(line.classic.as_ref().is_some_and(|name| name.contains('@')));
        }
        queue.allow_for(others.iter().filter(|line| line.is_of_seed()).count());
        Ok(queue)
    }

    /// Makes the runs due that belong to this number of further tests of seeds.
    pub fn allow_for(&mut self, tests: usize) {
        self.due = self.due.saturating_add((tests * self.runs_per_test).saturating_mul(self.shards));
        self.due_interruptions =
            self.due_interruptions.saturating_add(tests * self.runs_per_test * INTERRUPTIONS_PER_RUN);
    }

    /// Takes the first run of the next classic scenario.
    pub(super) fn take_original(&mut self) -> Option<NumberedTest> {
        while self.next_original < self.originals && self.errors < MAX_ERRORS {
            let run = self.run_at(self.next_original);
            self.next_original += self.shards;
            if self.note_taken(&run) {
                return Some(run);
            }
        }
        None
    }

    /// Takes the next further run that is due. A scenario that has never run is likelier to find a bug.
    pub(super) fn take_variation(&mut self) -> Option<NumberedTest> {
        if self.next_original < self.originals {
            return None;
        }
        while self.next_variation < self.due && self.errors < MAX_ERRORS && !self.combinations.is_empty() {
            let run = self.run_at(self.next_variation);
            self.next_variation += self.shards;
            if self.note_taken(&run) {
                return Some(run);
            }
        }
        None
    }

    /// Takes the next run with an interruption that is due.
    pub(super) fn take_interruption(&mut self) -> Option<NumberedTest> {
        while self.interrupted < self.due_interruptions && self.errors < MAX_ERRORS {
            let words = self.interruptions.take()?;
            let run = NumberedTest { number: FIRST_INTERRUPTION + self.interrupted + 1, words };
            if self.note_taken(&run) {
                self.interrupted += 1;
                return Some(run);
            }
        }
        None
    }

    /// Notes that a run begins, so that it is not taken again. Returns whether it is new.
    pub(super) fn note_taken(&mut self, run: &NumberedTest) -> bool {
        self.taken.insert(passwords::hide(&run.words))
    }

    pub(super) fn has_taken(&self, run: &NumberedTest) -> bool {
        self.taken.contains(&passwords::hide(&run.words))
    }

    /// Returns a test of each classic scenario, which names its system.
    pub(super) fn systems(&self) -> impl Iterator<Item = &[String]> {
        self.combinations[..self.originals].iter().map(Vec::as_slice)
    }

    /// Returns the runs with which the classic scenario with this index is tried until it comes about.
    pub(super) fn attempts(&self, index: usize) -> impl Iterator<Item = NumberedTest> {
        (0..ATTEMPTS as usize).map(move |round| self.run_at(round * self.combinations.len() + index))
    }

    /// Returns the run with this index among those of all shards.
    fn run_at(&self, index: usize) -> NumberedTest {
        let seed = self.first_seed.wrapping_add((index / self.combinations.len()) as u64);
        let mut words = self.combinations[index % self.combinations.len()].clone();
        words.extend(["--seed".to_owned(), seed.to_string()]);
        NumberedTest { number: self.first_number + index, words }
    }

    /// Returns whether the harness has failed in one of the runs.
    pub fn has_errors(&self) -> bool {
        self.errors > 0
    }

    /// Returns whether these arguments without a seed are those of one of the scenarios.
    pub fn contains(&self, combination: &[String]) -> bool {
        self.combinations.iter().any(|scenario| scenario == combination)
    }

    /// Counts the result of a run.
    pub fn count(&mut self, line: &TestLine) {
        if line.is_error() {
            self.errors += 1;
        } else {
            self.interruptions.follow(line);
        }
    }
}

/// Runs one scenario. A run that has not come about, or whose faults the target lacks, leaves no files.
///
/// # Errors
/// If no process can be started, or it refuses the options.
pub(crate) fn run(
    test: &[String],
    spec: TestSpec,
    stop: &AtomicBool,
    listener: &dyn Listener,
) -> Result<TestLine, HarnessError> {
    let begun = Instant::now();
    let untested = super::Ended { verdict: Some(Verdict::Unknown), ..Default::default() };
    let ended = match one_test::preview(&spec, stop) {
        Some((_, run)) if run.verdict == Verdict::Unknown && run.failure.is_none() => {
            let work = Some(crate::work::of_history(&run.history, run.workload));
            super::Ended { reason: run.reason(), work, ..untested }
        }
        preview => match one_test::complete(&spec, preview, |_| false, stop, listener) {
            Ok(ended) => ended,
            Err(refusal) => {
                super::Ended { reason: Some(one_test::missing_fault(&refusal).ok_or(refusal)?), ..untested }
            }
        },
    };

    let store = spec.store.clone();
    let classic = spec.scenario.as_ref().map(|source| source.file.display().to_string());
    let mut line = TestLine { classic, ..result_line(test, spec, ended, begun.elapsed()) };
    if line.verdict == Conclusion::Unknown {
        let _ = std::fs::remove_dir_all(store);
        line.run = None;
    }
    Ok(line)
}

/// Returns the first scenario among these runs, with the likely mistake that one of them bears out.
pub fn with_likely_mistake(runs: &[&TestLine]) -> Option<String> {
    // The name of a variation is longer than that of its original, which says more.
    let name =
        runs.iter().filter_map(|line| line.classic.as_ref()).min_by_key(|name| name.contains([':', '+']))?;
    match runs.iter().find_map(|line| line.signs.likely_mistake.as_ref()) {
        Some(mistake) => Some(format!("{name}; likely mistake: {mistake}")),
        None => Some(name.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_life_cycle_does_not_wait_for_all_scenarios_of_consensus() {
        let names = ["old-leader-reads", "slow-clock", "figure-8", "all-restart", "snapshot", "join"];
        let scenarios = names.map(|name| classics::find(name).unwrap());
        let ordered: Vec<&str> = in_order(&scenarios).iter().map(|classic| classic.name).collect();
        assert_eq!(ordered[..3], ["old-leader-reads", "slow-clock", "snapshot"]);
        assert_eq!(ordered.len(), names.len());
    }
}
