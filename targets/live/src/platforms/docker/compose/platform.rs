//! Runs the services of a Compose file as a project of the run.

use super::hosts::ComposeHosts;
use super::project::{Project, Selection, ServiceNode};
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

/// Why services get no faults of disks, data or members.
const OUT_OF_REACH: &str =
    "the disks and members of a Compose file are out of reach: describe its services as [[process]]";

/// Creates the containers of a Compose file, with empty volumes, and removes them at the end. Needs a
/// container engine with Compose.
#[derive(Debug, Clone)]
pub struct ComposePlatform {
    engine: Engine,
    /// The Compose file, and then the files that override it.
    files: Vec<PathBuf>,
    /// The service of each node. Other services run without faults.
    nodes: Vec<ServiceNode>,
    /// How long services may take to become ready.
    start_timeout: Duration,
    /// What the test uses of the files.
    pub selection: Selection,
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

impl ComposePlatform {
    /// Finds out whether this process can reach the containers of the engine that has this `command`. If not,
    /// `program` runs in a helper container. `files` must not be empty.
    pub fn new(
        command: &str,
        files: Vec<PathBuf>,
        nodes: Vec<ServiceNode>,
        start_timeout: Duration,
        program: PathBuf,
    ) -> ComposePlatform {
        let engine = Engine::new(command);
        let helper = engine_location::obstacle(&engine).map(|reason| Helper { reason, program });
        let selection = Selection::default();
        ComposePlatform { engine, files, nodes, start_timeout, selection, logs: None, helper }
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
        HarnessError::new(format!("start the services of {}", self.files[0].display()), why)
    }
}

impl Platform for ComposePlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let engine = self.engine.clone();
        let access = Arc::new(self.access(&engine).map_err(|why| self.start_error(why))?);

        let services = nodes.iter().copied().zip(self.nodes.iter().cloned()).collect();
        let project = Project::up(
            engine.clone(),
            Arc::clone(&access),
            &self.files,
            &self.selection,
            services,
            self.start_timeout,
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
            FaultKind::Partition | FaultKind::Packets => linux::net::check_input_filter(),
            FaultKind::Kill | FaultKind::Pause | FaultKind::Pressure | FaultKind::Clock => Ok(()),
            _ => Err(OUT_OF_REACH.to_owned()),
        }
    }

    fn is_local(&self) -> bool {
        self.helper.is_none()
    }

    fn check_node_namespaces(&self) -> Result<(), String> {
        Ok(())
    }
}
