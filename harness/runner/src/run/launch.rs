//! The ways to run a [`Test`], or to find out what its run would do.

use super::resolved::Resolved;
use super::{Deployed, Reporter, RunResult, Silent, Simulated, Test};
use crate::spec::TestSpec;
use crate::spec::faults::FaultPlanner;
use cluster::HarnessError;
use nemesis::Intent;
use std::sync::atomic::AtomicBool;
use tempfile::TempDir;

impl Test {
    /// Runs the test, checks its history, and writes the same run directory as `tribunal test`. Prints
    /// nothing.
    ///
    /// # Errors
    /// If the description is invalid, or the harness failed before there was anything to check.
    pub fn run(&self) -> Result<RunResult, HarnessError> {
        self.run_with(&mut Silent)
    }

    /// Like [`Test::run`], but passes progress and warnings to `reporter`.
    ///
    /// # Errors
    /// Those of [`Test::run`].
    pub fn run_with(&self, reporter: &mut dyn Reporter) -> Result<RunResult, HarnessError> {
        let (on, why) = self.spec.on.clone().resolve_for(&self.spec.system)?;
        if let Some(why) = why {
            reporter.warning(&format!("--on auto chose local: {why}"));
        }
        let mut result = self.clone().on(on).prepare()?.run(reporter, &AtomicBool::new(false))?;
        if let Err(error) = result.write() {
            result.failure.get_or_insert(error);
        }
        Ok(result)
    }

    /// Runs the test in the simulator without any file, which is several times as fast. It ends early once
    /// `stop` is true.
    ///
    /// # Errors
    /// If the description is invalid, or its target is not the simulator.
    pub fn simulate(&self, stop: &AtomicBool) -> Result<Simulated, HarnessError> {
        Resolved::new(self.clone())?.simulate(stop)
    }

    /// Validates the test, and creates its run directory and its nodes, which do not start yet.
    /// The target must have been resolved.
    pub fn prepare(&self) -> Result<Deployed, HarnessError> {
        Deployed::new(Resolved::new(self.clone())?)
    }

    /// Returns the steps of the plan of a test that runs without files. It starts nothing.
    pub fn planned(self) -> Result<Vec<nemesis::Step>, HarnessError> {
        let (_, faults) = Resolved::new(self)?.deploy(None)?;
        Ok(faults.plan.0)
    }

    /// Returns the faults that the system tolerates in this test, its roles, and the test with what its seed
    /// chooses. It starts nothing.
    pub fn promised(self) -> Result<(Vec<Intent>, cluster::Roles, TestSpec), HarnessError> {
        let resolved = Resolved::new(self)?;
        let directory = if resolved.test.spec.on.properties().runs_without_files {
            None
        } else {
            Some(TempDir::new().map_err(|error| HarnessError::new("create a temporary directory", error))?)
        };

        let Resolved { test, system, nodes, requested, .. } = &resolved;
        let (_, support) = resolved.create(directory.as_ref().map(TempDir::path))?;
        let faults = FaultPlanner { spec: &test.spec, system, nodes: *nodes, support: &support }
            .promised(requested)?;
        Ok((faults, system.application().roles.clone(), resolved.test.spec))
    }
}
