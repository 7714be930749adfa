//! Decides whether a stored bug is fixed.
//!
//! A bug is stored as a *situation*: a shrunk run or a scenario. Any change of a system shifts its timing, so
//! one run without the anomaly proves little. The bug is fixed if its situation comes about and passes with
//! other seeds, and also with much `longer` faults. The runs of a shrunk run must also have the `evidence`
//! that the stored run had.

mod evidence;
mod longer;
mod neighbours;
mod scenario;
mod tally;

use crate::Listener;
use crate::variants::{Files, Rerun, Then, Variants};
use checkers::{Report, Verdict, own_model};
use cluster::HarnessError;
use evidence::{Needed, Passed};
use longer::{Effort, Longer, Positions};
use neighbours::Neighbours;
use runner::check::limits;
use runner::check::rules::{self, SuiteLog, is_lasting};
use runner::recorded::run::RecordedRun;
use runner::report::count::counted;
use runner::run::{RunResult, Silent, Test};
use runner::spec::TestSpec;
use scenario::Steps;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tally::Tally;

/// The remedy if a correct system misses an expectation of a scenario once its faults last longer.
pub const IF_BRIEF: &str = "if that is right after a longer fault, end the step with `, if brief`";
/// Why the faults of a test with a suite may not last longer.
const STRICT_SUITE: &str = "a suite without `--expect recovery` must pass during them";

/// A stored bug as a test of today's code.
pub struct Regression {
    /// The name of its anomaly, which a scenario does not have.
    pub anomaly: Option<String>,
    situation: Situation,
    effort: Effort,
    /// Why its faults cannot last longer, if they cannot.
    stays_brief: Option<&'static str>,
    /// The target of the run, if the test uses the simulator instead.
    moved_from: Option<String>,
    /// The faults that its definition lists and that its run could not inject. The bug has not needed them.
    unplanned_faults: Vec<String>,
}

enum Situation {
    Run(Box<Neighbours>, Needed),
    Scenario(Box<Steps>),
}

pub enum Status {
    /// No run has an anomaly, and the situation came about in `runs` of them. The `evidence` describes these,
    /// and names the others.
    Fixed { runs: u32, evidence: String },
    /// This run has an anomaly, which may be another one. Its results are not yet written. Its faults last
    /// `longer_by` longer than the stored ones.
    Failed { run: Box<RunResult>, longer_by: Duration },
    /// No run has an anomaly, but they have not tested the bug, for this reason.
    Undecided(String),
}

/// Why no further run follows.
enum Ended {
    With(Status),
    Error(HarnessError),
}

impl Ended {
    fn undecided(why: String) -> Ended {
        Ended::With(Status::Undecided(why))
    }
}

/// The runs of a regression test so far.
struct Trial<'t> {
    situation: &'t Situation,
    /// What no run has shown yet, if the situation is a stored run.
    lacking: Option<Needed>,
    stop: &'t AtomicBool,
    listener: &'t dyn Listener,
}

impl Regression {
    /// Prepares the test of a run with an anomaly. `spec` repeats that run.
    ///
    /// # Errors
    /// If the run cannot be read, or has neither an anomaly nor a scenario.
    pub fn of(run: &RecordedRun, spec: TestSpec) -> Result<Regression, HarnessError> {
        let history = run.history()?;
        let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, spec.time_budget)?;
        let found = analysis.reports.iter().find(|report| report.verdict == Verdict::Invalid);
        let anomaly =
            found.map(|report| report.anomalies.first().map_or(&report.checker, |first| &first.name).clone());
        let moved_from = run.is_moved.then(|| run.test.target.clone());
        if spec.scenario.is_some() {
            return Ok(Regression { anomaly, moved_from, ..Regression::of_scenario(&spec)? });
        }
        let Some(report) = found else {
            let why = format!("its verdict is {}", analysis.verdict);
            return Err(HarnessError::new("use the run as a regression test", why));
        };

        let needed = Needed::of(&run.test, &history, &analysis.reports, report);
        Ok(Regression {
            anomaly,
            effort: Effort::of(spec.on.properties().cost, false),
            stays_brief: why_brief(&spec, report),
            unplanned_faults: spec.inherited.unplanned_faults.keys().cloned().collect(),
            situation: Situation::Run(Box::new(Neighbours::of(spec, &run.test, &history, report)), needed),
            moved_from,
        })
    }

    /// Prepares a test that follows a scenario.
    ///
    /// # Errors
    /// If the scenario has a mistake.
    pub fn of_scenario(spec: &TestSpec) -> Result<Regression, HarnessError> {
        let steps = Steps::of(spec)?;
        Ok(Regression {
            anomaly: None,
            effort: Effort::of(spec.on.properties().cost, steps.scenario.has_load),
            stays_brief: steps.has_strict_suite().then_some(STRICT_SUITE),
            situation: Situation::Scenario(Box::new(steps)),
            moved_from: None,
            unplanned_faults: Vec::new(),
        })
    }

    /// Runs the situation with other seeds and longer faults, until a run has an anomaly.
    ///
    /// # Errors
    /// If a run cannot take place, for example because the system does not start.
    pub fn run(&self, stop: &AtomicBool, listener: &dyn Listener) -> Result<Status, HarnessError> {
        let lacking = self.situation.needed().cloned();
        match self.decide(Trial { situation: &self.situation, lacking, stop, listener }) {
            Ok(status) | Err(Ended::With(status)) => Ok(status),
            Err(Ended::Error(error)) => Err(error),
        }
    }

    fn decide(&self, mut trial: Trial<'_>) -> Result<Status, Ended> {
        let tests = self.situation.tests();
        let first_seed = tests.first().and_then(|test| test.spec.seed).unwrap_or_default();
        let usual = trial.count(tests, Duration::ZERO)?;
        if let Some(stalls) = usual.stalls() {
            return Ok(Status::Undecided(stalls));
        }
        let mut runs = usual.tested.len();
        let mut remarks: Vec<String> = usual.misses().into_iter().collect();
        // A reason is kept for later, because a longer fault may still show the bug.
        let mut doubt = if usual.has_enough() { None } else { usual.misses() };

        let seeds = if usual.tested.is_empty() { &[first_seed][..] } else { &usual.tested };
        let positions = self.situation.positions();
        let mut longest = None;
        for seconds in self.effort.seconds {
            let by = Duration::from_secs(*seconds);
            let tests = self.longer_tests(&positions, by, seeds);
            if tests.is_empty() {
                break;
            }
            let longer = trial.count(tests, by)?;
            let condition = format!("with faults that last {seconds} s longer");
            let misses = longer.misses().map(|misses| format!("{condition}, {misses}"));
            doubt = doubt.or(longer.stalls().map(|stalls| format!("{condition}, {stalls}")));
            if longer.tested.is_empty() {
                doubt = doubt.or(misses.clone());
            }
            runs += longer.tested.len();
            remarks.extend(misses);
            longest = Some(condition);
        }

        if let Some(why) = doubt {
            return Ok(Status::Undecided(why));
        }
        if let Some(target) = &self.moved_from {
            return Ok(Status::Undecided(format!(
                "it was only ever seen on {target}; `tribunal shrink --on sim` makes a file for the simulator"
            )));
        }
        trial.run_controls()?;

        let mut evidence =
            format!("no anomaly in {} with other seeds and timings", counted(runs, "run", "runs"));
        if let Some(condition) = longest {
            evidence += &format!(", also {condition}");
        }
        if let Some(why) = self.stays_brief.filter(|_| !positions.pauses.is_empty()) {
            remarks.push(format!("its faults cannot last longer, because {why}"));
        }
        if !self.unplanned_faults.is_empty() {
            remarks
                .push(format!("not tested under {}, like the stored run", self.unplanned_faults.join(", ")));
        }
        for remark in remarks {
            evidence += &format!("; {remark}");
        }
        Ok(Status::Fixed { runs: runs as u32, evidence })
    }

    /// Returns the runs whose faults last longer `by` this much. They take the first of these `seeds`.
    fn longer_tests(&self, positions: &Positions, by: Duration, seeds: &[u64]) -> Vec<Test> {
        let variants = self.effort.variants(positions, by);
        if variants.is_empty() || self.stays_brief.is_some() {
            return Vec::new();
        }
        let mut tests = Vec::new();
        for seed in seeds.iter().take(self.effort.fewest_runs.div_ceil(variants.len())) {
            tests.extend(variants.iter().map(|longer| self.situation.lengthened(longer, *seed)));
        }
        tests
    }
}

/// Returns why the faults of a run cannot last longer, if its anomaly is in this report.
fn why_brief(spec: &TestSpec, report: &Report) -> Option<&'static str> {
    let is_suite = report.anomalies.iter().any(|anomaly| anomaly.story.starts_with(rules::OF_SUITE));
    let may_fail_meanwhile =
        spec.expects_recovery() && report.anomalies.iter().any(|anomaly| is_lasting(&anomaly.name));
    if report.checker == own_model::NAME {
        Some("the experiments on an API choose their own times")
    } else if report.checker == limits::NAME {
        Some("its limits of performance hold only for these")
    } else if is_suite && !may_fail_meanwhile {
        Some(STRICT_SUITE)
    } else {
        None
    }
}

impl Situation {
    fn needed(&self) -> Option<&Needed> {
        match self {
            Situation::Run(_, needed) => Some(needed),
            Situation::Scenario(_) => None,
        }
    }

    /// Returns its runs with other seeds and timings.
    fn tests(&self) -> Vec<Test> {
        match self {
            Situation::Run(neighbours, _) => neighbours.tests(),
            Situation::Scenario(steps) => steps.tests(),
        }
    }

    fn positions(&self) -> Positions {
        match self {
            Situation::Run(neighbours, _) => neighbours.positions(),
            Situation::Scenario(steps) => steps.positions(),
        }
    }

    fn lengthened(&self, longer: &Longer, seed: u64) -> Test {
        match self {
            Situation::Run(neighbours, _) => neighbours.lengthened(longer, seed),
            Situation::Scenario(steps) => steps.lengthened(longer, seed),
        }
    }

    /// Returns the evidence of a run without an anomaly.
    fn evidence(&self, rerun: Rerun) -> Passed {
        let of_suite = rerun.directory().zip(self.needed());
        let suite = of_suite.and_then(|(run, needed)| SuiteLog::read(run, needed.checker()));
        let stuck = rerun.course().stuck;
        let (history, reports) = rerun.into_checked();
        Passed { history, reports, suite, stuck }
    }
}

impl Trial<'_> {
    /// Runs tests that must all pass, and counts those in which the situation comes about.
    fn count(&mut self, tests: Vec<Test>, longer_by: Duration) -> Result<Tally, Ended> {
        let mut tally = Tally::default();
        let mut lacking = self.lacking.take();
        self.pass_all(tests, longer_by, self.listener, |seed, passed| {
            let miss = match self.situation {
                Situation::Run(_, needed) => needed.miss(&passed),
                Situation::Scenario(steps) => steps.miss(&passed, !longer_by.is_zero()),
            };
            if let (None, Some(lacking)) = (&miss, &mut lacking) {
                lacking.remove_shown(&passed);
            }
            tally.add(seed, miss);
        })?;
        self.lacking = lacking;
        Ok(tally)
    }

    /// Runs the controls of a stored run; a scenario has its own expectations instead. A fixed system may
    /// rightly refuse an operation during the fault. But it must answer the read after the repair, and accept
    /// the write without the fault.
    fn run_controls(&mut self) -> Result<(), Ended> {
        let (Situation::Run(neighbours, needed), Some(mut lacking)) = (self.situation, self.lacking.take())
        else {
            return Ok(());
        };
        self.listener.status("control runs");
        let mut doubt = None;
        if let Some(control) = neighbours.with_recovery() {
            self.pass_all(vec![control.test], Duration::ZERO, &Silent, |_, passed| {
                if needed.why_untested(&passed).is_none() {
                    lacking.remove_shown(&passed);
                }
                doubt = passed.recovery(&control.writes).err();
            })?;
        }
        if lacking.may_be_shown_without_faults() {
            self.pass_all(vec![neighbours.without_faults()], Duration::ZERO, &Silent, |_, passed| {
                lacking.remove_shown_without_faults(&passed);
            })?;
        }
        let doubts: Vec<String> = doubt.into_iter().chain(lacking.first()).collect();
        if doubts.is_empty() { Ok(()) } else { Err(Ended::undecided(doubts.join("; "))) }
    }

    /// Runs tests that must all pass, and gives the seed and the evidence of each to `passed`. A run keeps
    /// its directory only if it has an anomaly or an error.
    fn pass_all(
        &self,
        tests: Vec<Test>,
        longer_by: Duration,
        listener: &dyn Listener,
        mut passed: impl FnMut(u64, Passed),
    ) -> Result<(), Ended> {
        let seeds: Vec<u64> = tests.iter().map(|test| test.spec.seed.unwrap_or_default()).collect();
        let faults = if longer_by.is_zero() { "" } else { " with longer faults" };
        let tests = tests.into_iter().zip(1..).map(|(test, number)| {
            listener.status(&format!("run {number} of {}{faults}", seeds.len()));
            test
        });

        let variants = Variants::new(Files::ForAnomaly, None, self.stop);
        variants.run_each(tests, |result, so_far| {
            let mut rerun = result.map_err(Ended::Error)?;
            // No system keeps its limits of latency under faults of any length.
            let mut invalid = rerun.reports().iter().filter(|report| report.verdict == Verdict::Invalid);
            if invalid.any(|report| longer_by.is_zero() || report.checker != limits::NAME) {
                return Err(Ended::With(Status::Failed { run: Box::new(rerun.keep()), longer_by }));
            }
            if let Some(failure) = rerun.failure().cloned() {
                rerun.keep_directory();
                return Err(Ended::Error(failure));
            }
            passed(seeds[so_far.runs as usize - 1], self.situation.evidence(rerun));
            Ok(Then::Next)
        })?;
        if variants.is_interrupted() {
            return Err(Ended::undecided("it was interrupted".to_owned()));
        }
        Ok(())
    }
}
