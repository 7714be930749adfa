//! A test without open options, from which the parts of a run follow. Runs with and without files both begin
//! here, so they have the same history.
//!
//! `steps.rs` completes the test, `request.rs` describes its cluster to a backend, `execution.rs` builds the
//! engine, `progress.rs` decides how long it waits for the system, and `checking.rs` checks the history.

mod bursts;
mod checking;
mod execution;
mod progress;
mod promised;
mod request;
mod steps;
mod zones;

pub use execution::{Executed, Recording};
pub use steps::random_seed;

use super::parts::interruptions::Interruptions;
use super::test::Test;
use crate::backends::Created;
use crate::spec::environment::Environment;
use crate::spec::faults::{FaultPlanner, PlannedFaults, RequestedFaults};
use crate::spec::rules::Check;
use crate::spec::scenario::Scenario;
use crate::spec::{Faults, TestSpec, setup};
use crate::store::run_directory::ApplicationFacts;
use cluster::{Abilities, HarnessError, Zones};
use history::{FaultKind, NodeId, Rng};
use live::FirstStart;
use nemesis::Strike;
use protocols::Bug;
use std::path::Path;
use std::sync::Arc;
use systems::SystemSpec;
use workloads::Workload;

/// A validated test, with the values that its seed has chosen.
pub struct Resolved {
    /// The test, with its seed and its number of nodes.
    pub test: Test,
    /// A label for the faults and the seed, as far as the user has given them.
    pub given: String,
    pub system: SystemSpec,
    pub seed: u64,
    pub nodes: u16,
    pub spares: u16,
    /// The nodes that begin stopped.
    pub stopped: Vec<NodeId>,
    pub requested: RequestedFaults,
    pub concurrency: u32,
    /// `None` if the test states no environment.
    pub environment: Option<Environment>,
    pub zones: Option<Arc<Zones>>,
    pub bug: Option<Bug>,
    pub workload: Workload,
    /// The consistency model to check; `None` for a workload of the user.
    pub level: Option<String>,
    /// The checks of the definition that apply to the workload.
    pub checks: Vec<Check>,
    pub application: ApplicationFacts,
    /// The strikes of `--strike`.
    pub strikes: Vec<Strike>,
    pub scenario: Option<Scenario>,
}

impl Resolved {
    /// Creates what runs the nodes, and plans the faults. `run` is the run directory, unless the test runs
    /// without files.
    ///
    /// # Errors
    /// If the target cannot be used, or does not support a fault or a call.
    pub fn deploy(&self, run: Option<&Path>) -> Result<(Created, PlannedFaults), HarnessError> {
        let spec = &self.test.spec;
        let rng = Rng::new(self.seed);
        let (nodes, support) = self.create(run)?;
        if self.zones.is_some()
            && let Err(why) = support.check(&FaultKind::Packets)
        {
            return Err(HarnessError::new("delay the links between zones", why));
        }
        let planner = FaultPlanner { spec, system: &self.system, nodes: self.nodes, support: &support };
        let mut faults = planner.plan(&self.requested, &rng)?;
        if self.scenario.is_some() {
            // The steps were only examples. The scenario adds the real ones during the run.
            faults.plan.0.clear();
        }

        if let Some(interruptions) = self.interruptions() {
            interruptions.check(&support)?;
        }
        setup::check_calls(&self.workload, &self.system, &support)?;
        Ok((nodes, faults))
    }

    /// Creates what runs the nodes, and returns which faults it supports.
    pub fn create(&self, run: Option<&Path>) -> Result<(Created, Abilities), HarnessError> {
        let nodes = self.test.spec.on.backend().deploy(&self.request(run)?)?;
        let support = nodes.abilities();
        Ok((nodes, support))
    }

    /// Returns the part that makes writes to a database fail, if the workload requests such failures.
    pub fn interruptions(&self) -> Option<Interruptions> {
        Interruptions::of(&self.test.spec, &self.system, self.concurrency)
    }

    /// Returns the description that repeats the run. It names the faults that the seed has drawn.
    pub fn reproducible(&self, faults: &PlannedFaults) -> TestSpec {
        let mut spec = self.test.spec.clone();

        // Whether the first start is synced matters only if a power cut can follow.
        let may_cut_power = !spec.strikes.is_empty() || faults.kinds.contains(&FaultKind::Crash);
        if !may_cut_power && !matches!(spec.first_start, Some(FirstStart::Killed(_))) {
            spec.first_start = None;
        }

        if matches!(&self.requested, RequestedFaults::Default(defaults) if defaults.is_for_api) {
            spec.faults = if faults.kinds.is_empty() {
                Faults::List("none".to_owned())
            } else {
                Faults::of_steps(faults.plan.0.clone())
            };
        }
        spec.nemesis_interval = if spec.has_written_steps() { None } else { Some(faults.interval) };
        if !spec.faults.is_written() && spec.scenario.is_none() {
            spec.faults = Faults::List(faults.nemesis.clone());
            spec.swarm = false;
        }
        spec
    }
}
