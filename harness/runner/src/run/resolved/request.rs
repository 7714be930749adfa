//! Builds the `Request` for a backend: what the backend must know about a test to deploy its cluster.

use super::Resolved;
use crate::backends::Request;
use crate::backends::interface::Details;
use crate::spec::protocol_settings::ProtocolSettings;
use crate::spec::{named_files, programs, setup};
use cluster::HarnessError;
use history::{MessageKind, Rng};
use nemesis::{Effect, FaultType, Need, describe};
use std::path::{Path, PathBuf};
use systems::SystemSpec;
use systems::drivers::RunFacts;
use workloads::own::NONE;
use workloads::{Generator, Settings};

/// A scenario waits for each step, so it can give a node nearly as long to shut down as Kubernetes does.
const STOP_TIME_IN_SCENARIOS: std::time::Duration = std::time::Duration::from_secs(25);

impl Resolved {
    /// Describes the cluster of the test. `run` is its run directory, unless it runs without files.
    ///
    /// # Errors
    /// If a setting of the protocol is invalid.
    pub fn request(&self, run: Option<&Path>) -> Result<Request<'_>, HarnessError> {
        let spec = &self.test.spec;
        let workload = &self.workload;
        let ProtocolSettings { timing, variant, conditions } = ProtocolSettings::of(spec, &self.system)?;

        let thread_delays = if spec.delay_threads { Some(spec.time_limit) } else { None };
        // The syncs and renames among the steps of an operation are calls on these disks.
        let has_steps_on_files = spec.on.properties().has_crash_points
            && self.scenario.as_ref().is_some_and(|scenario| scenario.counts_steps());
        let suite_service = self.checks.iter().find_map(|check| check.in_service.clone());

        Ok(Request {
            system: self.system.clone(),
            nodes: self.nodes,
            names: &self.application.nodes,
            spares: self.spares,
            stopped: self.stopped.clone(),
            stop_time: self.scenario.as_ref().map(|_| STOP_TIME_IN_SCENARIOS),
            has_command_lines: self.scenario.as_ref().is_some_and(|scenario| scenario.has_command_lines()),
            home: run.map(Path::to_owned).unwrap_or_default(),
            bug: self.bug,
            retry: setup::retry(spec, &self.system, self.level.as_deref()),
            zones: self.zones.clone(),
            hardware: self.environment.as_ref().map(|stated| stated.hardware(self.zones.clone())),
            timing,
            variant,
            conditions,
            steady: spec.operations.is_some(),
            rng: Rng::new(self.seed).split("cluster"),
            lossy_disks: self.requested.get_lossy_disks(spec) || has_steps_on_files,
            disk_model: spec.disk_model,
            first_start: spec.first_start.unwrap_or_default(),
            clock_faults: self.requested.may_change_clocks(spec),
            thread_delays,
            simulator: self.test.protocol.map(|(_, simulator)| simulator),
            client: self.test.client.clone().map(|connect| (connect, workload.calls.clone())),
            run: RunFacts { workload: Some(workload.name.to_owned()), seed: Some(self.seed) },
            clients: if workload.name == NONE { 0 } else { self.concurrency },
            first_read: workload.first_read(),
            // Only the report page shows the messages.
            records_messages: run.is_some(),
            suite_service: suite_service.map(|suite| (suite.service, suite.has_own_container)),
            tracer: self.test.tracer.clone(),
            measures_resources: self.test.measures_resources,
            details: Some(self),
        })
    }
}

impl Details for Resolved {
    fn named_messages(&self) -> Vec<MessageKind> {
        self.requested.named_messages()
    }

    fn names_fault_of_files(&self) -> bool {
        let kinds = self.requested.named_kinds(&self.system);
        kinds.iter().copied().map(describe).any(acts_on_files)
    }

    fn sample_operations(&self) -> Option<Box<dyn Generator>> {
        let spec = &self.test.spec;
        if !spec.swarm {
            return None;
        }

        // Leave out the settings that a swarm draws from its seed.
        let settings =
            Settings { rate: None, keys: None, txn_length: None, ..setup::settings(spec, &self.system) };
        Some(programs::workload(spec).ok()?.workload(&settings, None, Rng::new(0)).ok()?.main)
    }

    fn scripts_in(&self, directory: &Path) -> Vec<PathBuf> {
        let SystemSpec::Defined(definition) = &self.system else { return Vec::new() };
        named_files::scripts(&definition.source, directory)
            .into_iter()
            .map(|name| directory.join(name))
            .collect()
    }
}

fn acts_on_files(fault: &FaultType) -> bool {
    fault.needs.contains(&Need::LossyDisks) || fault.effect == Effect::Data
}
