//! Finds the smallest run that still shows an anomaly.
//!
//! The run is written down as a list of operations and faults, a [`Candidate`]. The shrinker first tries the
//! parts of the recorded run that may suffice, the smallest first. Then `passes` leave out more, as long as
//! the same checker finds the same anomaly. `Trials` runs the candidates: with many seeds in the simulator,
//! several times on real clusters, and once where a run is exact but slow.

mod budget;
pub mod candidate;
mod experiment;
mod found_anomaly;
mod minimize;
pub mod needed_faults;
mod occurrence;
mod passes;
mod restarts;
pub mod scenario;
mod strikes;
pub mod substitutes;
mod transcript;
mod trials;
mod windows;

use crate::variants::WantedAnomaly;
use candidate::Candidate;
use checkers::own_model::NAME as OWN_MODEL;
use checkers::{Anomaly, Report, Verdict};
use cluster::HarnessError;
use found_anomaly::FoundAnomaly;
use history::History;
use needed_faults::FewestFaults;
use passes::Stage;
use runner::backends::Cost;
use runner::check::analyze::Analysis;
use runner::check::rules;
use runner::check::signs::{self, Signs};
use runner::recorded::run::RecordedRun;
use runner::report::count::counted;
use runner::run::{Reporter, RunResult, Silent, Test};
use runner::spec::{TestSpec, faults};
use runner::store::portable::{self, Portable};
use runner::store::run_directory::TestFile;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use trials::{Effort, REAL_TRIES, Trials, USUAL_BUDGET};

/// If this environment variable is set, a failed test makes no further runs to find the faults that its
/// anomaly needs. Its page shows the faults near the anomaly instead.
pub const NEARBY_FAULTS: &str = "TRIBUNAL_NEARBY_FAULTS";

/// The number of seeds with which the test of a real run is tried with simulated servers.
const TRIES_OF_MOVED: u64 = 3;
/// The number of seeds with which the whole run is tried, before it counts as not reproducible.
const TRIES_OF_WHOLE: u32 = 100;

/// Searches for the smallest run with the first anomaly of the run in `directory`, with the default budget of
/// `tribunal shrink`. The result has a directory of its own.
///
/// # Errors
/// If the run has no anomaly, or it did not occur again.
pub fn smallest_run(
    test: Test,
    file: &TestFile,
    history: &History,
    analysis: &Analysis,
    directory: &Path,
) -> Result<RunResult, HarnessError> {
    let doing = format!("shrink {}", directory.display());
    let shrinker = Shrinker::new(test, file, history, analysis, Limits::default());
    let mut shrinker = shrinker.map_err(|why| HarnessError::new(&doing, why))?;
    if !shrinker.minimize(|_| {}) {
        let last_error = shrinker.trials.last_error.take();
        return Err(last_error.unwrap_or_else(|| HarnessError::new(doing, shrinker.why_not_reproduced())));
    }

    let mut result = shrinker.finish(&mut Silent)?;
    result.write()?;
    if !result.file.reproduce.is_empty() && portable::obstacle(&result.test.spec.on).is_none() {
        Portable::write(&result.run_directory, &result.test.spec.system)?;
    }
    Ok(result)
}

/// When a shrinker gives up.
#[derive(Debug, Default)]
pub struct Limits {
    /// The time that the user has given.
    pub time: Option<Duration>,
    /// The budget without such a time, which simulated runs count as work; `None` to choose it by the target.
    pub usual: Option<Duration>,
    /// The number of runs after which the shrinker ends, whatever is left of its budget.
    pub runs: Option<u32>,
    /// The number of runs of a candidate; `None` to choose it by the target and the candidate.
    pub tries: Option<u32>,
    /// Ends the shrinker.
    pub stop: Arc<AtomicBool>,
    /// The symptom of the anomaly to keep, if that is not the first anomaly.
    pub symptom: Option<String>,
}

/// The search for the smallest run with an anomaly.
pub struct Shrinker {
    pub trials: Trials,
    /// The smallest run so far.
    pub best: Candidate,
    /// Where the anomaly is in that run, once it has occurred again.
    found: Option<FoundAnomaly>,
    /// The reports on the recorded run, and its symptoms.
    reports: Vec<Report>,
    symptoms: Vec<String>,
    /// Whether the definition fixes the number of nodes.
    has_roles: bool,
    /// Whether a custom check of the system definition has found the anomaly.
    is_rule: bool,
    /// Parts of the recorded run that may suffice, the smallest first.
    recorded_parts: Vec<Candidate>,
    /// Such parts with the steps of the plan in place of the recorded faults, for a simulated protocol.
    planned_parts: Vec<Candidate>,
    /// The recorded test, if some of its `--strike`s have hit.
    struck: Option<Struck>,
    /// The recorded test, if its run took place on real nodes and is shrunk with simulated servers.
    moved: Option<Test>,
    /// The last run that still had its faults at their recorded times.
    fewest_faults: Option<FewestFaults>,
    /// The number of strikes that ordinary faults have replaced.
    pub replaced_strikes: usize,
}

/// A test, and those of its strikes that have hit.
struct Struck {
    test: Test,
    hits: Vec<String>,
}

impl Shrinker {
    /// Prepares to shrink a run of `test`, which has this configuration, history and analysis.
    ///
    /// # Errors
    /// If the run has no anomaly.
    pub fn new(
        test: Test,
        file: &TestFile,
        history: &History,
        analysis: &Analysis,
        limits: Limits,
    ) -> Result<Shrinker, String> {
        let (report, anomaly) = first_anomaly(&analysis.reports, limits.symptom.as_ref())
            .ok_or_else(|| format!("its verdict is {}, so there is no anomaly to keep", analysis.verdict))?;
        let wanted = WantedAnomaly::new(report, anomaly, limits.symptom.clone());
        let mut whole = Candidate::recorded(&test.spec, file, history);
        if report.checker == OWN_MODEL
            && let Some(experiment) = experiment::of(&whole, &test.spec, anomaly, history)
        {
            whole = experiment;
        }

        // Of the strikes (faults that wait for a place in the code), only those that have hit can matter.
        let hits = faults::strikes::of_hits(history).map(|(_, strike, _)| strike);
        let hits: Vec<_> = hits.filter(|hit| test.spec.strikes.contains(hit)).collect();
        let only_check = file.application.checks.iter().find(|name| **name == report.checker).cloned();
        let runs_programs = file.workload.starts_with(workloads::maelstrom::PREFIX);

        // A simulated protocol can also be shrunk by way of its plan, if that has steps which choose their
        // nodes at run time. See `restarts.rs`.
        let has_plan = test.spec.on.properties().runs_without_files && !runs_programs && hits.is_empty();
        let plan = if has_plan { test.clone().planned().ok() } else { None };
        let plan = plan.filter(|steps| steps.iter().any(|step| step.action.intent().is_some()));
        let found = FoundAnomaly::new(anomaly, history, whole.clients);
        let planned = plan.map(|faults| found.growing_windows(&Candidate { faults, ..whole.clone() }));

        let struck = if hits.is_empty() || report.checker == OWN_MODEL {
            None
        } else {
            Some(Struck { test: test.clone(), hits })
        };
        let mut shrinker = Shrinker {
            planned_parts: planned.unwrap_or_default(),
            struck,
            moved: None,
            fewest_faults: None,
            replaced_strikes: 0,
            reports: analysis.reports.clone(),
            is_rule: only_check.is_some(),
            trials: Trials::new(test.checking_only(only_check), wanted, runs_programs, limits),
            best: whole,
            found: None,
            symptoms: Signs::of(&analysis.reports, history).symptoms.into_keys().collect(),
            has_roles: !file.application.nodes.is_empty() && !runs_programs,
            recorded_parts: Vec::new(),
        };
        shrinker.recorded_parts = shrinker.parts(history, &analysis.reports);
        Ok(shrinker)
    }

    /// Lists the parts of the best run that may suffice. `history` and `reports` are those of that run.
    fn parts(&self, history: &History, reports: &[Report]) -> Vec<Candidate> {
        let whole = &self.best;
        let wanted = &self.trials.wanted;
        let Some(report) = reports.iter().find(|report| report.checker == wanted.checker) else {
            return Vec::new();
        };
        let Some(anomaly) = wanted.among(reports).next() else { return Vec::new() };
        let found = FoundAnomaly::new(anomaly, history, whole.clients);

        match self.trials.target.cost {
            _ if wanted.checker == OWN_MODEL => vec![whole.clone()],
            _ if !whole.strikes.is_empty() => strikes::around_last(whole, history, found.last),
            _ if self.is_rule => windows::around(whole, report, history),
            Cost::Low => found.growing_windows(whole),
            Cost::RealTime if !self.trials.runs_programs => Vec::new(),
            _ => found_anomaly::parts_of(whole, report, &wanted.name, history),
        }
    }

    /// Prepares to shrink the run that was opened at `path`. Smaller runs go into `store`.
    ///
    /// # Errors
    /// If the run cannot be read, has no anomaly, or its target is not available.
    pub fn of_recorded(
        run: &RecordedRun,
        path: &Path,
        store: PathBuf,
        limits: Limits,
    ) -> Result<Shrinker, HarnessError> {
        let history = run.history()?;
        // Such a test is repeated itself, with its plan. Candidates bring their own operations and faults.
        let is_repeated = run.is_moved || !run.spec.strikes.is_empty();
        let spec = if is_repeated { run.spec.clone().with_files_read()? } else { run.spec.clone() };
        let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, spec.time_budget)?;

        let (on, _) = spec.on.clone().resolve()?;
        let test = Test::from(TestSpec { on, store, ..spec });
        let mut shrinker = Shrinker::new(test.clone(), &run.test, &history, &analysis, limits)
            .map_err(|why| HarnessError::new(format!("shrink {}", path.display()), why))?;
        if run.is_moved && shrinker.is_costly() {
            shrinker.moved = Some(test);
        }
        Ok(shrinker)
    }

    /// Returns the name of the anomaly.
    pub fn anomaly(&self) -> &str {
        &self.trials.wanted.name
    }

    /// Shrinks the run, and passes the progress to `status`. Returns whether the anomaly has occurred again.
    pub fn minimize(&mut self, status: fn(&str)) -> bool {
        self.trials.status = status;
        self.repeat_test();
        if self.trials.target.cost == Cost::Low {
            return self.minimize_cheap() || self.trials.last_reproduction.is_some();
        }
        if self.found.is_none() && !self.reproduce() {
            return self.trials.last_reproduction.is_some();
        }
        self.apply(if self.trials.wanted.checker == OWN_MODEL {
            passes::OF_EXPERIMENT
        } else {
            passes::COSTLY
        });
        true
    }

    /// Returns whether the anomaly has occurred again.
    pub fn is_reproduced(&self) -> bool {
        self.found.is_some() || self.trials.last_reproduction.is_some()
    }

    /// Runs the recorded test itself, where that leads to a better first candidate than its recorded run.
    fn repeat_test(&mut self) {
        if let Some(Struck { test, hits }) = self.struck.take() {
            self.bisect_strikes(&test, &hits);
        }
        // Other nodes lead in the simulator. So the recorded faults would miss, unlike those of the plan.
        let Some(test) = self.moved.take() else { return };
        for number in 0..TRIES_OF_MOVED {
            let seed = self.best.seed.wrapping_add(number);
            let what = format!("the whole test with seed {seed}");
            if self.trials.is_over() || self.trials.execute(test.clone().seed(seed), &what).is_some() {
                break;
            }
        }
        self.begin_with_last_reproduction(&test.spec);
    }

    /// Writes down the last run with the anomaly, which is one of the test `spec`, as the best candidate.
    fn begin_with_last_reproduction(&mut self, spec: &TestSpec) {
        if let Some(run) = &self.trials.last_reproduction {
            self.best = Candidate::recorded(spec, &run.file, &run.history);
            self.recorded_parts = self.parts(&run.history, &run.analysis.reports);
        }
    }

    /// Runs the passes of each stage, again and again until they leave out nothing more.
    fn apply(&mut self, stages: &[Stage]) {
        for stage in stages {
            let mut before = None;
            while before.is_none_or(|before| self.best.parts() < before) {
                before = Some(self.best.parts());
                for pass in stage.passes {
                    if self.trials.is_over() || !(stage.is_needed)(&self.best) {
                        break;
                    }
                    let size = size_text(self.best.size());
                    let runs = counted(self.trials.runs, "run", "runs");
                    let progress = format!("{size} after {runs}; shrinking {}", pass.name);
                    tracing::debug!("{progress}");
                    (self.trials.status)(&progress);
                    (pass.run)(self, stage.effort);
                }
            }
        }
    }

    /// Repeats the smallest run on a real cluster, where one run with the anomaly may have been luck. Returns
    /// how many of how many runs showed it; `None` for targets that repeat exactly.
    pub fn confirm(&mut self) -> Option<(usize, u32)> {
        if self.trials.target.replays_exactly || self.trials.is_interrupted() {
            return None;
        }
        self.trials.budget.extend(USUAL_BUDGET);
        let shown = (0..REAL_TRIES).filter_map(|_| self.trials.run_with_files(self.best.clone())).count();
        if self.trials.is_over() { None } else { Some((shown, REAL_TRIES)) }
    }

    /// Returns the message for a search in which the anomaly did not occur again.
    pub fn why_not_reproduced(&self) -> String {
        if self.trials.is_interrupted() && !self.trials.is_used_up() {
            return "interrupted before the anomaly occurred again, so there is no smaller run".to_owned();
        }

        // Only an enclosure records the programs of its run, too.
        let may = if self.trials.target.is_enclosed { "repeats it exactly" } else { "may still repeat it" };
        let late =
            if self.trials.is_over() { ", after which the budget was used up (--time-budget)" } else { "" };
        format!(
            "the operations and faults of this run did not lead to the anomaly again in {}{late}; `tribunal replay` {may}",
            counted(self.trials.runs, "run", "runs")
        )
    }

    /// Repeats the anomaly with a part of the recorded run, or else with all of it. Each part is tried
    /// briefly before any is tried again.
    fn reproduce(&mut self) -> bool {
        let whole = self.best.clone();
        let parts = self.recorded_parts.clone();
        let efforts = match self.trials.target.cost {
            Cost::Low => [Effort::Usual, Effort::Stubborn, Effort::Stubborn],
            _ => [Effort::Quick; 3],
        };
        let mut seed = whole.seed;
        for effort in efforts {
            if parts.iter().any(|part| self.accept(Candidate { seed, ..part.clone() }, effort)) {
                return true;
            }
            // The value of an effort is its largest number of seeds, so the next round has new seeds.
            seed = seed.wrapping_add(if effort == Effort::Quick { 1 } else { effort as u64 });
        }

        let shown = if self.is_costly() { None } else { self.trials.attempt_seeds(&whole, TRIES_OF_WHOLE) };
        self.keep(whole, shown)
    }

    /// Returns whether a run is exact, but takes so long that every one counts.
    fn is_costly(&self) -> bool {
        matches!(self.trials.target.cost, Cost::Moderate | Cost::High)
    }

    /// Makes a candidate the best one if its run shows the anomaly, and returns whether it does.
    fn accept(&mut self, candidate: Candidate, effort: Effort) -> bool {
        let shown = self.trials.attempt(&candidate, effort);
        self.keep(candidate, shown)
    }

    /// Makes a candidate the best one if a seed has `shown` the anomaly, and returns whether one has.
    fn keep(&mut self, candidate: Candidate, shown: Option<(u64, FoundAnomaly)>) -> bool {
        let Some((seed, found)) = shown else { return false };
        self.best = Candidate { seed, ..candidate };
        // A run without files has superseded the run that the bisection of strikes has left.
        if self.trials.target.runs_without_files
            && let Some(larger) = self.trials.last_reproduction.take()
        {
            let _kept = std::fs::remove_dir_all(larger.run_directory.path);
        }
        if self.best.operations.own_final {
            self.best.operations.finale.clone_from(&found.final_calls);
        }
        self.found = Some(found);
        true
    }

    /// Deletes the smallest run so far, because a scenario has taken its place.
    pub fn discard(self) {
        if let Some(run) = self.trials.last_reproduction {
            let _kept = std::fs::remove_dir_all(run.run_directory.path);
        }
    }

    /// Returns the smallest run, whose results are not yet written. A simulated one is repeated for that,
    /// with all observations.
    ///
    /// # Errors
    /// If it cannot be repeated.
    pub fn finish(mut self, reporter: &mut dyn Reporter) -> Result<RunResult, HarnessError> {
        let Some(result) = self.trials.last_reproduction.take() else {
            // A signal ended the search, not this run.
            return self.trials.test(&self.best).prepare()?.run(reporter, &AtomicBool::new(false));
        };

        // A message may change with the size of a run, so only the user can tell whether the bug has changed
        // too.
        let checker = &self.trials.wanted.checker;
        let reports = result.analysis.reports.iter().filter(|report| report.checker == *checker);
        let left: Vec<_> = reports
            .flat_map(|report| &report.anomalies)
            .flat_map(|anomaly| signs::symptoms(checker, anomaly))
            .collect();
        let has_recorded_symptom = left.iter().any(|symptom| self.symptoms.contains(symptom));
        if !has_recorded_symptom && let Some(new) = left.first() {
            reporter.warning(&format!(
                "the smallest run may show another bug; the recorded one did not have {new:?}"
            ));
        }

        if let Err(error) = result.run_directory.link_latest() {
            reporter.warning(&error.to_string());
        }
        Ok(result)
    }
}

/// Returns the size of a run as text, such as `3 operations, 1 fault`.
pub fn size_text((operations, faults): (usize, usize)) -> String {
    format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"))
}

/// Returns the first anomaly with this symptom, or else the first that a client observed, or else any other.
fn first_anomaly<'r>(reports: &'r [Report], symptom: Option<&String>) -> Option<(&'r Report, &'r Anomaly)> {
    let invalid = reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let mut all = invalid.flat_map(|report| report.anomalies.iter().map(move |anomaly| (report, anomaly)));
    let wanted = symptom.and_then(|symptom| {
        all.clone().find(|(report, anomaly)| signs::symptoms(&report.checker, anomaly).contains(symptom))
    });
    wanted.or_else(|| all.next())
}
