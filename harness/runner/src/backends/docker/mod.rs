//! `--on docker`: runs nodes in containers that Tribunal creates, in existing containers of the user, or as
//! the services of a Compose file.

mod compose;
mod options;

pub use options::EngineOptions;

use super::interface::{Cleaned, Support, Words};
use super::nodes::processes::{self, StartedBy};
use super::nodes::program;
use super::{Backend, Created, Disks, Form, Properties, Request, SPARES};
use cluster::{Cluster, HarnessError};
use live::{DockerOptions, DockerPlatform, LiveCluster};
use systems::SystemSpec;

impl Backend for EngineOptions {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn properties(&self) -> Properties {
        let has_given_nodes = !self.containers.is_empty();
        Properties {
            disks: if has_given_nodes { Disks::Foreign } else { Disks::Local },
            cuts_client_links: true,
            uses_infrastructure: true,
            has_given_nodes,
            copies_program: true,
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        let cluster = match request.form() {
            Some(Form::Compose) => compose::cluster(self, request),
            _ => cluster(self.for_system(&request.system, true)?, request),
        };
        cluster.map(Created::Cluster)
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Compose]
    }

    /// Replaces the file of `--compose` by the names of its running containers.
    fn look_up(&mut self) -> Result<(), HarnessError> {
        if let Some(file) = self.compose.take() {
            self.containers = self.for_engine().compose_containers(&file)?;
        }
        Ok(())
    }

    fn required_nodes(&self, system: &SystemSpec, given: Option<u16>) -> Result<Option<u16>, HarnessError> {
        let count = self.containers.len() as u16;
        if count == 0 {
            return Ok(None);
        }

        if !system.application().roles.is_empty() {
            let why = "they cannot have roles; use --on docker with --image";
            return Err(HarnessError::new("use existing containers", why));
        }
        if let Some(nodes) = given
            && nodes != count
        {
            let why = format!("there are {count} containers, and each has one node");
            return Err(HarnessError::new(format!("use --nodes {nodes}"), why));
        }
        Ok(Some(count))
    }

    fn spares(&self, _: u16) -> Result<u16, HarnessError> {
        Ok(if self.containers.is_empty() { SPARES } else { 0 })
    }

    fn add_words(&self, words: &mut Words) {
        let EngineOptions { command, program, image, containers, compose } = self;
        words.unless("--docker-command", command.as_str(), "docker");
        words.path("--static-binary", program.as_ref());
        words.unless("--containers", containers.join(","), String::new());
        words.path("--compose", compose.as_ref());
        words.if_some("--image", image.as_deref());
    }

    fn needs_trust(&self) -> Option<&'static str> {
        Some("containers or hosts")
    }

    fn make_portable(&mut self) {
        self.command = EngineOptions::default().command;
        self.program = None;
    }

    fn complete_from_environment(&mut self) {
        self.program = self.program.take().or_else(program::static_of_environment);
    }

    fn examine(&self, request: &Request<'_>, _: Option<u16>) -> Result<Vec<Support>, String> {
        // A helper container can do for a Compose file what this process cannot.
        if request.form() != Some(Form::Compose) {
            self.for_engine().check_support()?;
        }
        Support::of(self.create(request))
    }

    fn clean(&self) -> Vec<Cleaned> {
        match self.for_engine().clean() {
            Ok(Some(names)) => {
                names.into_iter().map(|name| Cleaned::Done(format!("removed {name}"))).collect()
            }
            // Without a container engine there are no containers.
            Ok(None) => vec![Cleaned::Done(format!("skipped containers: {} is not installed", self.command))],
            // On many machines the engine is installed but never used by Tribunal, so this is no failure.
            Err(error) => vec![Cleaned::Unchecked(format!("containers were not checked: {error}"))],
        }
    }
}

/// Returns a cluster with one container for each node.
///
/// # Errors
/// If the cluster cannot be prepared.
pub fn cluster(mut engine: DockerOptions, request: &Request<'_>) -> Result<Box<dyn Cluster>, HarnessError> {
    engine.program = engine.program.or(program::of_library()?);
    let started_by = if engine.existing.is_empty() { StartedBy::Tribunal } else { StartedBy::Container };

    processes::cluster(request, program::find()?, started_by, |system, nodes, home, seed| {
        LiveCluster::with_platform(DockerPlatform(engine), system, nodes, home, seed)
    })
}
