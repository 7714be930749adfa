//! Runs the services of a Compose file as a project of the run. From then on they are treated like existing containers.

use crate::platform::{Hosts, Platform};
use crate::platforms::docker::external::ExternalContainers;
use crate::platforms::docker::{Engine, Project, ServiceNode};
use crate::platforms::runtime;
use cluster::{Framing, HarnessError};
use history::{FaultKind, NodeId, Rng};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Creates the containers of a Compose file, with empty volumes, and removes them at the end. Needs root, and a container engine
/// with Compose on this machine.
#[derive(Debug, Clone)]
pub struct ComposePlatform {
    /// The container engine's command, such as `docker`.
    pub command: String,
    /// The Compose file.
    pub file: PathBuf,
    /// The service of each node. Other services run without faults.
    pub nodes: Vec<ServiceNode>,
    /// How long services may take to become ready.
    pub start_timeout: Duration,
}

/// A [`ComposePlatform`] with what a run adds to it.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct ComposeRun {
    /// The first file and its nodes.
    pub platform: ComposePlatform,
    /// The files that override it.
    pub overrides: Vec<PathBuf>,
    /// The directory in which the output of services is kept.
    pub logs: Option<PathBuf>,
}

impl Platform for ComposeRun {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let ComposePlatform { command, file, nodes: services, start_timeout } = &self.platform;
        let failed = |why| HarnessError::new(format!("start the services of {}", file.display()), why);
        let engine = Engine::new(command);
        engine.check_support().map_err(failed)?;

        let services = nodes.iter().copied().zip(services.iter().cloned()).collect();
        let files: Vec<PathBuf> = [file].into_iter().chain(&self.overrides).cloned().collect();
        let project = Project::up(engine.clone(), &files, services, *start_timeout, self.logs.clone())
            .map_err(failed)?;

        let containers = ExternalContainers::find(engine, nodes, (&project.containers(), Vec::new()), rng)?;
        Ok((runtime()?, Arc::new(containers.of_project(project))))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        self.platform.check_fault(kind)
    }
}

impl Platform for ComposePlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        framing: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        ComposeRun { platform: self.clone(), overrides: Vec::new(), logs: None }.set_up(nodes, framing, rng)
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Partition | FaultKind::Packets => linux::net::check_input_filter(),
            FaultKind::Kill | FaultKind::Pause | FaultKind::Pressure => Ok(()),
            _ => Err("the disks, clocks and members of a Compose file are out of reach: describe its services as [[process]]".to_owned()),
        }
    }
}
