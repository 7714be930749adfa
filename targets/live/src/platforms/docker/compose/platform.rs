//! Runs the services of a Compose file as a project of the run.

use super::hosts::ComposeHosts;
use super::project::{Project, ServiceNode};
use crate::platform::{Hosts, Platform};
use crate::platforms::docker::access::Access;
use crate::platforms::docker::{Engine, engine_location};
use crate::platforms::runtime;
use cluster::{Framing, HarnessError};
use history::{FaultKind, NodeId, Rng};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Creates the containers of a Compose file, with empty volumes, and removes them at the end. Needs root, and
/// a container engine with Compose on this machine.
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
#[derive(Debug, Clone)]
pub struct ComposeRun {
    platform: ComposePlatform,
    /// The files that override the first.
    pub overrides: Vec<PathBuf>,
    /// What the test uses of the files.
    pub selection: super::project::Selection,
    /// The directory in which the output of services is kept.
    pub logs: Option<PathBuf>,
    helper: Option<Helper>,
}

/// A helper container that injects the faults.
#[derive(Debug, Clone)]
struct Helper {
    /// Why this process cannot inject them itself.
    reason: String,
    /// The program `tribunal` for the container.
    program: PathBuf,
}

impl ComposeRun {
    /// Finds out whether this process can reach the containers of the engine. If not, `program` runs in a
    /// helper container.
    pub fn new(platform: ComposePlatform, program: PathBuf) -> ComposeRun {
        let obstacle = engine_location::obstacle(&Engine::new(&platform.command));
        let helper = obstacle.map(|reason| Helper { reason, program });
        ComposeRun { platform, selection: Default::default(), overrides: Vec::new(), logs: None, helper }
    }

    fn access(&self, engine: &Engine) -> Result<Access, String> {
        match &self.helper {
            Some(Helper { reason, program }) => {
                engine.check_running()?;
                Access::by_helper(engine, program, reason)
            }
            None => {
                engine.check_support()?;
                Ok(Access::Direct(Box::default()))
            }
        }
    }

    fn start_error(&self, why: String) -> HarnessError {
        HarnessError::new(format!("start the services of {}", self.platform.file.display()), why)
    }
}

impl Platform for ComposeRun {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let ComposePlatform { command, file, nodes: services, start_timeout } = &self.platform;
        let engine = Engine::new(command);
        let access = Arc::new(self.access(&engine).map_err(|why| self.start_error(why))?);

        let services = nodes.iter().copied().zip(services.iter().cloned()).collect();
        let files: Vec<PathBuf> = [file].into_iter().chain(&self.overrides).cloned().collect();
        let project = Project::up(
            engine.clone(),
            Arc::clone(&access),
            &files,
            &self.selection,
            services,
            *start_timeout,
            self.logs.clone(),
        );

        let hosts = project
            .and_then(|project| ComposeHosts::new(engine, access, project, rng.split("network").bits()));
        Ok((runtime()?, Arc::new(hosts.map_err(|why| self.start_error(why))?)))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            // The kernel of this machine does not matter then.
            FaultKind::Partition | FaultKind::Packets if self.helper.is_some() => Ok(()),
            _ => self.platform.check_fault(kind),
        }
    }

    fn is_local(&self) -> bool {
        self.helper.is_none()
    }

    fn check_node_namespaces(&self) -> Result<(), String> {
        Ok(())
    }
}

impl Platform for ComposePlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        framing: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        ComposeRun {
            selection: Default::default(),
            platform: self.clone(),
            overrides: Vec::new(),
            logs: None,
            helper: None,
        }
        .set_up(nodes, framing, rng)
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Partition | FaultKind::Packets => linux::net::check_input_filter(),
            FaultKind::Kill | FaultKind::Pause | FaultKind::Pressure | FaultKind::Clock => Ok(()),
            _ => Err("the disks and members of a Compose file are out of reach: describe its services as [[process]]".to_owned()),
        }
    }
}
