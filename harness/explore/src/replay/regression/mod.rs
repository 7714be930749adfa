//! Decides whether the bug of a shrunk run is fixed.
//!
//! Any change of a system shifts its timing, so one run without the anomaly proves little. The run is
//! therefore also tried with other seeds, longer pauses and longer faults: its `neighbours`. Together these
//! runs must have the `evidence` that the stored run had.

mod evidence;
mod neighbours;
pub mod scenario;

use crate::Listener;
use crate::variants::{Files, Rerun, Then, Variants};
use checkers::Verdict;
use cluster::HarnessError;
use evidence::{Needed, Passed};
use neighbours::Neighbours;
use runner::check::promises::{Promises, Standing};
use runner::check::rules::{self, SuiteLog};
use runner::recorded::run::RecordedRun;
use runner::report::count::counted;
use runner::run::{RunResult, Silent, Test};
use runner::spec::TestSpec;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// At least one in this number of runs must have tested the bug.
const RUNS_PER_TESTED: usize = 5;

/// A shrunk run as a test of today's code.
pub struct Regression {
    /// The name of its anomaly.
    pub anomaly: String,
    neighbours: Neighbours,
    needed: Needed,
    /// The target of the run, if the test uses the simulator instead.
    moved_from: Option<String>,
}

pub enum Status {
    /// No run has an anomaly, and `runs` of them have tested the bug. In some, faults lasted up to
    /// `longer_by` longer than in the stored run.
    Fixed { runs: u32, longer_by: Duration },
    /// This run has an anomaly, which may be another one. Its results are not yet written.
    Failed(Box<RunResult>),
    /// No run has an anomaly, but they have not tested the bug, for this reason.
    Undecided(String),
}

/// Why no further run follows.
enum Ended {
    With(Status),
    Error(HarnessError),
}

impl Ended {
    fn into_result(self) -> Result<Status, HarnessError> {
        match self {
            Ended::With(status) => Ok(status),
            Ended::Error(error) => Err(error),
        }
    }
}

/// Runs variants that must all pass, and gives each to `passed`. A variant keeps its directory only if it has
/// an anomaly or an error.
fn pass_all(
    tests: Vec<Test>,
    stop: &AtomicBool,
    listener: &dyn Listener,
    mut passed: impl FnMut(Rerun),
) -> Result<(), Ended> {
    let count = tests.len();
    let tests = tests.into_iter().zip(1..).map(|(test, number)| {
        listener.status(&format!("run {number} of {count}"));
        test
    });

    let variants = Variants::new(Files::ForAnomaly, None, stop);
    variants.run_each(tests, |result, _| {
        let mut rerun = result.map_err(Ended::Error)?;
        if rerun.shows_anomaly {
            return Err(Ended::With(Status::Failed(Box::new(rerun.keep()))));
        }
        if let Some(failure) = rerun.failure().cloned() {
            rerun.keep_directory();
            return Err(Ended::Error(failure));
        }
        passed(rerun);
        Ok(Then::Next)
    })?;
    if variants.is_interrupted() {
        return Err(Ended::With(Status::Undecided("it was interrupted".to_owned())));
    }
    Ok(())
}

impl Regression {
    /// Prepares the test of a run with an anomaly. `spec` repeats that run.
    ///
    /// # Errors
    /// If the run cannot be read, or has no anomaly.
    pub fn of(run: &RecordedRun, spec: TestSpec) -> Result<Regression, HarnessError> {
        let history = run.history()?;
        let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, spec.time_budget)?;
        let Some(report) = analysis.reports.iter().find(|report| report.verdict == Verdict::Invalid) else {
            let why = format!("its verdict is {}", analysis.verdict);
            return Err(HarnessError::new("use the run as a regression test", why));
        };

        Ok(Regression {
            anomaly: report.anomalies.first().map_or(&report.checker, |anomaly| &anomaly.name).clone(),
            neighbours: Neighbours::of(spec, &run.test, &history, report),
            needed: Needed::of(&run.test, &history, &analysis.reports, report),
            moved_from: run.is_moved.then(|| run.test.target.clone()),
        })
    }

    /// Runs the recorded run and its neighbours, until one has an anomaly.
    ///
    /// # Errors
    /// If a run cannot take place, for example because the system does not start.
    pub fn run(&self, stop: &AtomicBool, listener: &dyn Listener) -> Result<Status, HarnessError> {
        self.run_all(stop, listener).or_else(Ended::into_result)
    }

    fn run_all(&self, stop: &AtomicBool, listener: &dyn Listener) -> Result<Status, Ended> {
        let (tests, longer_by) = self.neighbours.tests();
        let count = tests.len();
        let mut lacking = self.needed.clone();
        let mut doubt = String::new();
        let mut runs = 0;
        pass_all(tests, stop, listener, |rerun| {
            let passed = self.evidence(rerun);
            match self.needed.why_untested(&passed) {
                Some(why) => doubt = why,
                None => {
                    runs += 1;
                    lacking.remove_shown(&passed);
                }
            }
        })?;

        let mut promises = Promises::default();
        let evidence = if RUNS_PER_TESTED * runs >= count {
            Ok(counted(runs, "run", "runs"))
        } else {
            Err(format!("in {} of {count} runs, {doubt}", count - runs))
        };
        promises.add("the faults have met the code", evidence.into());
        if let Some(target) = &self.moved_from {
            let why = format!(
                "it was only ever seen on {target}; `tribunal shrink --on sim` makes a file for the simulator"
            );
            promises.add("the target can show the bug", Standing::NotTested(why));
        }
        if promises.missing().is_none() {
            listener.status("control runs");
            self.run_controls(&mut promises, lacking, stop)?;
        }
        Ok(match promises.missing() {
            Some(why) => Status::Undecided(why),
            None => Status::Fixed { runs: runs as u32, longer_by },
        })
    }

    /// Adds the claims that need other runs than the neighbours. A fixed system may rightly refuse an
    /// operation during the fault. But it must answer the read after the repair, and accept the write without
    /// the fault.
    fn run_controls(
        &self,
        promises: &mut Promises,
        mut lacking: Needed,
        stop: &AtomicBool,
    ) -> Result<(), Ended> {
        if let Some(control) = self.neighbours.with_recovery() {
            pass_all(vec![control.test], stop, &Silent, |rerun| {
                let passed = self.evidence(rerun);
                if self.needed.why_untested(&passed).is_none() {
                    lacking.remove_shown(&passed);
                }
                promises.add("the system recovers", passed.recovery(&control.writes).into());
            })?;
        }
        if lacking.may_be_shown_without_faults() {
            pass_all(vec![self.neighbours.without_faults()], stop, &Silent, |rerun| {
                lacking.remove_shown_without_faults(&self.evidence(rerun));
            })?;
        }
        let evidence = lacking.first().map_or_else(|| Ok("as in the stored run".to_owned()), Err);
        promises.add("what showed the bug was compared", evidence.into());
        Ok(())
    }

    /// Returns the evidence of a variant that has passed.
    fn evidence(&self, rerun: Rerun) -> Passed {
        let suite = rerun.directory().and_then(|run| SuiteLog::read(run, self.needed.checker()));
        let (history, reports) = rerun.into_checked();
        Passed { history, reports, suite }
    }
}
