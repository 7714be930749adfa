//! Runs the candidates of a shrinker, within its budget.
//!
//! A *candidate* is a smaller version of the recorded run. An *attempt* runs it with one seed after another
//! until the anomaly shows. Cheap candidates are simulated in memory, on all CPUs. Other candidates run one
//! at a time in a run directory, of which only the last one with the anomaly is kept.
//!
//! A large simulated run counts as several of the smallest: that is its *weight*.

use super::budget::Budget;
use super::candidate::Candidate;
use super::found_anomaly::FoundAnomaly;
use super::occurrence::{self, Occurrence};
use super::{Limits, size_text};
use crate::parallel::{self, Workers};
use crate::variants::{Files, Rerun, Variants, WantedAnomaly};
use crate::work::{self, SMALLEST_RUN};
use checkers::Anomaly;
use cluster::HarnessError;
use history::History;
use runner::backends::{Cost, Properties};
use runner::run::{RunResult, Test};
use runner::spec::{Faults, Operations, TestSpec};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The budget without `--time-budget`.
pub const USUAL_BUDGET: Duration = Duration::from_secs(5 * 60);
/// The same for costly runs, such as those in virtual machines.
const COSTLY_BUDGET: Duration = Duration::from_secs(15 * 60);
/// The default of `--tries` for runs on real clusters.
pub const REAL_TRIES: u32 = 3;

/// How hard a candidate is tried before it counts as free of the anomaly. Every change affects the times of
/// some messages, so one run without the anomaly says little. The value is the number of seeds for the
/// smallest simulated runs; larger runs get fewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    Quick = 8,
    Usual = 64,
    Stubborn = 640,
}

/// The runs of one shrinker.
pub struct Trials {
    /// What a smaller run must show.
    pub wanted: WantedAnomaly,
    /// The occurrence of the anomaly that a simulated run must repeat; `None` if any will do.
    pub(super) occurrence: Option<Occurrence>,
    /// What all runs share.
    pub(super) base: Test,
    pub(super) target: Properties,
    /// Whether the nodes are programs that speak Maelstrom's protocol.
    pub(super) runs_programs: bool,
    /// The value of `--tries`.
    tries: Option<u32>,
    pub(super) budget: Budget,
    most_runs: u32,
    pub stop: Arc<AtomicBool>,
    /// Shows the progress.
    pub(super) status: fn(&str),
    pub runs: u32,
    /// The last run with files that showed the anomaly; on a real cluster, another one might not.
    pub(super) last_reproduction: Option<RunResult>,
    /// Why the last run did not take place, if it failed.
    pub last_error: Option<HarnessError>,
    /// The exact runs with files that ended without the anomaly. They would be the same again.
    failed: Vec<Candidate>,
}

impl Trials {
    pub(super) fn new(test: Test, wanted: WantedAnomaly, runs_programs: bool, limits: Limits) -> Trials {
        let target = test.spec.on.properties();
        let usual = if target.cost == Cost::High { COSTLY_BUDGET } else { USUAL_BUDGET };
        let base = test.with(|spec| {
            let empty = spec.clone().following(Operations::default(), Faults::Default);
            *spec = TestSpec { allow_missing: true, strikes: Vec::new(), ..empty };
        });
        Trials {
            wanted,
            occurrence: None,
            base,
            target,
            runs_programs,
            tries: limits.tries,
            budget: Budget::new(limits.time, limits.usual.unwrap_or(usual), target.cost),
            most_runs: limits.runs.unwrap_or(u32::MAX),
            stop: limits.stop,
            status: |_| {},
            runs: 0,
            last_reproduction: None,
            last_error: None,
            failed: Vec::new(),
        }
    }

    /// Returns whether no further run may begin.
    pub fn is_over(&self) -> bool {
        self.is_used_up() || self.is_interrupted()
    }

    /// Returns whether the budget allows no further run.
    pub fn is_used_up(&self) -> bool {
        self.runs >= self.most_runs || self.budget.is_over()
    }

    /// Returns whether the runs were stopped from outside.
    pub fn is_interrupted(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns the test of a candidate.
    pub(super) fn test(&self, candidate: &Candidate) -> Test {
        candidate.applied_to(self.base.clone())
    }

    /// Runs a candidate with its seed and the following ones. Returns the first seed that shows the anomaly.
    pub(super) fn attempt(&mut self, candidate: &Candidate, effort: Effort) -> Option<(u64, FoundAnomaly)> {
        let tries = self.tries.unwrap_or_else(|| match self.target.cost {
            Cost::Low => (effort as u32 / self.weight(candidate)).max(1),
            Cost::RealTime if effort != Effort::Quick => REAL_TRIES,
            _ => 1,
        });
        self.attempt_seeds(candidate, tries)
    }

    /// Like [`Trials::attempt`], with a given number of seeds.
    pub(super) fn attempt_seeds(&mut self, candidate: &Candidate, tries: u32) -> Option<(u64, FoundAnomaly)> {
        let tries = tries.min(self.budget.runs_left(SMALLEST_RUN * self.weight(candidate)));
        let mut seeds = (0..tries).map(|number| candidate.seed.wrapping_add(u64::from(number)));
        if self.target.runs_without_files {
            return self.simulate(candidate, &seeds.collect::<Vec<_>>());
        }
        seeds.find_map(|seed| Some((seed, self.run_with_files(Candidate { seed, ..candidate.clone() })?)))
    }

    /// Returns as how many of the smallest runs a candidate counts.
    fn weight(&self, candidate: &Candidate) -> u32 {
        if self.target.cost != Cost::Low {
            return 1;
        }
        work::weight(
            candidate.operations.main.len() + candidate.faults.len(),
            candidate.time,
            self.runs_programs,
        )
    }

    /// Simulates a candidate with these seeds, on all CPUs.
    fn simulate(&mut self, candidate: &Candidate, seeds: &[u64]) -> Option<(u64, FoundAnomaly)> {
        if self.is_over() {
            return None;
        }
        let simulation = Simulation {
            candidate,
            test: self.test(candidate),
            wanted: &self.wanted,
            occurrence: self.occurrence.as_ref(),
            is_traced: !self.runs_programs,
            budget: self.budget,
            stop: &self.stop,
        };
        // An error ends the search too: a run that cannot take place, such as one of too few nodes, fails
        // with every seed.
        let first = parallel::find_first(Workers::Pool, seeds, |seed| simulation.run(*seed).transpose());

        let runs = first.as_ref().map_or(seeds.len(), |(index, _)| index + 1);
        self.runs += runs as u32;
        self.budget.spend(SMALLEST_RUN * self.weight(candidate) * runs as u32);
        self.last_error = None;
        match first? {
            (index, Ok(found)) => Some((seeds[index], found)),
            (_, Err(error)) => {
                self.last_error = Some(error);
                None
            }
        }
    }

    /// Runs a candidate in a run directory.
    pub(super) fn run_with_files(&mut self, candidate: Candidate) -> Option<FoundAnomaly> {
        if self.is_over() || self.failed.contains(&candidate) {
            return None;
        }
        let found = self.execute(self.test(&candidate), &size_text(candidate.size()));
        if found.is_none() && self.target.replays_exactly {
            self.failed.push(candidate);
        }
        found
    }

    /// Runs a test, which the progress calls `what`, and keeps its directory only if it shows the anomaly.
    pub(super) fn execute(&mut self, test: Test, what: &str) -> Option<FoundAnomaly> {
        self.runs += 1;
        (self.status)(&format!("run {}: trying {what}", self.runs));

        let result = Variants::new(Files::Always, Some(&self.wanted), &self.stop).run(test);
        let run = result.as_ref().ok().and_then(Rerun::with_files);
        self.budget.spend(work::of_servers(run.map_or(0, |run| run.system_calls)));
        // A signal ends runs in virtual machines with an error.
        if !self.is_interrupted() {
            self.last_error = result.as_ref().err().cloned();
        }

        let run = result.ok().filter(|rerun| rerun.shows_anomaly)?.keep();
        let anomaly = self.wanted.among(&run.analysis.reports).next();
        let found = anomaly.map(|anomaly| FoundAnomaly::new(anomaly, &run.history, run.file.concurrency));
        if let Some(superseded) = self.last_reproduction.replace(run) {
            let _ = fs::remove_dir_all(&superseded.run_directory.path);
        }
        found
    }
}

/// What the threads share that simulate one candidate with different seeds.
struct Simulation<'s> {
    candidate: &'s Candidate,
    test: Test,
    wanted: &'s WantedAnomaly,
    occurrence: Option<&'s Occurrence>,
    is_traced: bool,
    budget: Budget,
    stop: &'s AtomicBool,
}

impl Simulation<'_> {
    /// Runs the candidate with a seed, unless the deadline has passed. Returns the wanted anomaly if it
    /// occurs.
    fn run(&self, seed: u64) -> Result<Option<FoundAnomaly>, HarnessError> {
        let test = self.test.clone().seed(seed);
        if self.budget.is_over() {
            return Ok(None);
        }
        let rerun = Variants::new(Files::ForTarget, Some(self.wanted), self.stop).run(test)?;
        let history = rerun.history();
        let anomaly = self
            .wanted
            .among(rerun.reports())
            .find(|anomaly| self.repeats_occurrence(seed, anomaly, history));
        Ok(anomaly.map(|anomaly| FoundAnomaly::new(anomaly, history, self.candidate.clients)))
    }

    /// Returns whether an anomaly has occurred in the same way as the recorded one, if that is required.
    fn repeats_occurrence(&self, seed: u64, anomaly: &Anomaly, history: &History) -> bool {
        let Some(recorded) = self.occurrence else { return true };
        let time = occurrence::time_of(anomaly, history);
        recorded.is_repeated(self.candidate, time, || {
            self.test.clone().seed(seed).nodes_of(anomaly, history, self.is_traced)
        })
    }
}
