//! Repeats a recorded run: once, several times, or up to a time from which it continues differently.
//!
//! On a target that replays exactly, the same specification and seed repeat the run. On a real cluster, the
//! repetition follows the recorded operations and the recorded fault plan instead. A branch repeats a run up
//! to a time, and continues from there with another seed.

mod cause;
pub mod difference;
pub mod regression;
pub mod repeated_runs;
pub mod stop_time;
pub mod summary;
mod until;

use crate::Listener;
use crate::variants::{Files, Variants};
use cluster::HarnessError;
use history::Time;
use repeated_runs::{OnEnd, RepeatedRuns};
use runner::recorded::run::RecordedRun;
use runner::run::{Deployed, Executor, Reporter, Test, extension};
use runner::spec::faults::PLAN_FILE;
use runner::spec::secrets::are_equal_but_for_masks;
use runner::spec::{Branch, Faults, Operations, TestSpec};
use runner::store::files;
use runner::store::run_directory::HISTORY_FILE;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The test that repeats a recorded run.
pub struct Replay<'r> {
    run: &'r RecordedRun,
    pub spec: TestSpec,
    /// Whether a virtual machine must be the recorded one.
    is_exact: bool,
}

impl<'r> Replay<'r> {
    /// Creates the test that repeats `run`, with its directories in `store`.
    ///
    /// # Errors
    /// If a file of the run cannot be read, or its target is not available.
    pub fn of(run: &'r RecordedRun, store: PathBuf, is_exact: bool) -> Result<Replay<'r>, HarnessError> {
        Ok(Replay { run, spec: repeated(run, store)?, is_exact })
    }

    /// Prepares one repetition.
    ///
    /// # Errors
    /// If the test is invalid on this machine.
    pub fn prepare(&self) -> Result<Deployed, HarnessError> {
        Ok(Test::from(self.spec.clone()).prepare()?.repeating(&self.run.test, self.is_exact))
    }

    /// Returns the regression test of the run.
    ///
    /// # Errors
    /// If the run has no anomaly.
    pub fn regression(&self) -> Result<regression::Regression, HarnessError> {
        regression::Regression::of(self.run, self.spec.clone())
    }

    /// Repeats the run `count` times, to see how often it fails again on real processes. All run directories
    /// are kept.
    pub fn several(
        &self,
        count: u32,
        stop: &AtomicBool,
        listener: &dyn Listener,
        on_end: OnEnd<'_>,
    ) -> RepeatedRuns {
        let mut variants = self.variants(Files::Always, stop);
        variants.executor.becomes_latest = true;
        RepeatedRuns::of(&variants, count, true, listener, on_end, |_| self.spec.clone().into())
    }

    /// Continues the run from the time `at` with `count` other seeds. Keeps the run directories of those that
    /// are not valid.
    pub fn branches(
        &self,
        at: Time,
        count: u32,
        stop: &AtomicBool,
        listener: &dyn Listener,
        on_end: OnEnd<'_>,
    ) -> RepeatedRuns {
        let variants = self.variants(Files::Always, stop);
        RepeatedRuns::of(&variants, count, false, listener, on_end, |seed| self.branch(at, seed))
    }

    /// Returns the variant that continues with this seed from the time `at`.
    fn branch(&self, at: Time, seed: u32) -> Test {
        let mut spec = self.spec.clone();
        spec.branch.clone_from(&self.run.spec.branch);
        spec.branch.push(Branch { at: at.since(Time::ZERO), seed: seed.into() });
        spec.into()
    }

    /// Returns how variants run in the virtual machine of the recorded run, if it had one.
    fn variants<'v>(&'v self, files: Files, stop: &'v AtomicBool) -> Variants<'v> {
        let executor = Executor { recorded: Some((&self.run.test, self.is_exact)), ..Executor::new(stop) };
        Variants { executor, files, wanted: None }
    }

    /// Repeats the run up to the time `until`, and opens a shell in its machine. Before the shell opens,
    /// `stopped` receives the number of events so far, or `None` if they differ from the recorded events.
    ///
    /// # Errors
    /// If the run fails before that time.
    pub fn open_shell(
        &self,
        until: Time,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
        stopped: impl Fn(Option<usize>),
    ) -> Result<(), HarnessError> {
        let recorded =
            files::optional(files::read(&self.run.run_directory.path, HISTORY_FILE)).unwrap_or_default();
        self.prepare()?.open_shell(until, reporter, stop, |history| {
            let events = history.iter().filter(|byte| **byte == b'\n').count();
            // The recorded history is masked, and the new one is not.
            let before = recorded.get(..history.len()).unwrap_or_default();
            stopped(are_equal_but_for_masks(before, history).then_some(events));
        })
    }
}

/// Returns the test that repeats a run.
fn repeated(run: &RecordedRun, store: PathBuf) -> Result<TestSpec, HarnessError> {
    let spec = run.spec.clone().with_files_read()?;
    let spec = TestSpec { on: spec.on.clone().resolve()?.0, store, ..spec };

    // Where runs are exact, the seed repeats everything. On real clusters the generator would react to their
    // timing, whereas a scenario is meant to.
    if spec.on.properties().replays_exactly || spec.operations.is_some() || spec.scenario.is_some() {
        return Ok(spec);
    }

    let history = run.history()?;
    let plan = run.run_directory.path.join(PLAN_FILE);
    // The recorded final operations are dropped, and the workload generates new ones. Elections take a
    // different time in each run, so a recorded final read could fail.
    let operations =
        Operations { finale: Vec::new(), own_final: true, ..Operations::of(&history, run.test.concurrency) };
    let faults = if plan.exists() { Faults::read_plan(&plan)? } else { Faults::Default };

    // The main phase ends with the last call. On a slower machine that is later.
    let time_limit = extension::recorded_time_limit(spec.time_limit, &history) + Duration::from_secs(10);
    let mut spec = TestSpec { time_limit, ..spec.following(operations, faults) };
    spec.inherited.whole_load = true;
    Ok(spec)
}
