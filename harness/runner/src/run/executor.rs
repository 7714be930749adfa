//! Executes the many runs of a search: those of sweeps, comparisons, branches and of shrinking.

use super::{RunResult, Silent, Simulated, Test};
use crate::store::run_directory::TestFile;
use cluster::HarnessError;
use linux::virtual_time::abandon_on;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;

/// Runs tests silently. Most of their runs are deleted, so the links `latest` stay as they are, and a virtual
/// machine that is interrupted is discarded.
#[derive(Clone, Copy)]
pub struct Executor<'e> {
    /// Ends a run early.
    pub stop: &'e AtomicBool,
    /// Whether runs measure how much the nodes send to each other and how often they sync files to disk.
    pub measures_resources: bool,
    /// Whether the links `latest` point to each run nevertheless.
    pub becomes_latest: bool,
    /// The run that they repeat, and whether a virtual machine must be the recorded one.
    pub recorded: Option<(&'e TestFile, bool)>,
}

impl<'e> Executor<'e> {
    pub fn new(stop: &'e AtomicBool) -> Executor<'e> {
        Executor { stop, measures_resources: false, becomes_latest: false, recorded: None }
    }

    /// Runs a test whose target is resolved, and checks its history. The results are not yet written.
    ///
    /// # Errors
    /// If the test is invalid, or the harness failed before there was anything to check.
    pub fn execute(&self, test: impl Into<Test>) -> Result<RunResult, HarnessError> {
        let test = Test { measures_resources: self.measures_resources, ..test.into() };
        let mut prepared = test.prepare()?;
        if !self.becomes_latest {
            prepared = prepared.one_of_many();
        }

        if let Some((recorded, is_exact)) = self.recorded {
            prepared = prepared.repeating(recorded, is_exact);
        }
        prepared.run(&mut Silent, self.stop)
    }

    /// Runs a simulated test without files, which takes a fraction of the time. Returns `None` for other
    /// targets, and after an error or a panic: a run with files finds out why.
    pub fn preview(&self, test: &Test) -> Option<Simulated> {
        if !test.spec.on.properties().runs_without_files {
            return None;
        }
        let simulated = abandon_on(self.stop, || catch_unwind(AssertUnwindSafe(|| test.simulate(self.stop))));
        simulated.ok()?.ok()
    }
}
