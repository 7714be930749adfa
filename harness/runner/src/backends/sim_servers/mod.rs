//! `--on sim` for a system with a definition: real server programs in virtual time.
//!
//! The whole test runs in a *world*: a set of simulated machines whose processes are traced. This backend is
//! therefore used twice. On the host, it returns an enclosure that will start the world (`world.rs`). Inside
//! the world, a second Tribunal process, the controller, gets the actual cluster from it.

pub mod compose;
mod databases;
mod environment;
mod paths;
mod setups;
mod world;

pub use setups::share_setups;
pub use world::ASSERTION_TIMES;

use crate::backends::nodes::processes::{self, StartedBy};
use crate::backends::nodes::program;
use crate::backends::{Backend, Cost, Created, Disks, Form, Properties, Request};
use cluster::HarnessError;
use linux::virtual_time::{Supervisor, is_inside};
use live::SimulatedCluster;
use std::fs;
use systems::SystemSpec;
use world::{Image, Plan, Services};

/// The backend of servers in virtual time.
pub struct Servers;

impl Backend for Servers {
    fn name(&self) -> &'static str {
        "sim"
    }

    fn properties(&self) -> Properties {
        Properties {
            replays_exactly: true,
            runs_in_parallel: true,
            is_enclosed: true,
            cost: Cost::Moderate,
            disks: Disks::Traced,
            cuts_client_links: true,
            has_crash_points: true,
            delays_threads: true,
            needs_namespaces: true,
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        // If the start of the cluster depended on the faults, the end of a plan would change the beginning of
        // its run.
        let uniform = Request { lossy_disks: true, clock_faults: false, ..request.clone() };
        let cluster =
            processes::cluster(&uniform, program::find()?, StartedBy::Tribunal, SimulatedCluster::new)?;
        if is_inside() {
            return Ok(Created::Cluster(cluster));
        }

        let (home, source, shared) = match &request.system {
            SystemSpec::Defined(definition) => {
                (definition.home.clone(), definition.source.clone(), definition.shared_directories())
            }
            SystemSpec::Protocol(_) => Default::default(),
        };
        // The definition and its scripts are searched later for the paths and variables that nodes need.
        let mut text = source.clone();
        if let (Some(details), Some(home)) = (request.details, &home) {
            for script in details.scripts_in(home) {
                text += &fs::read_to_string(script).unwrap_or_default();
            }
        }

        // This cluster never starts: it only reports what the cluster inside the world will be able to do.
        let abilities = cluster.abilities();

        let application = request.system.application();
        let shared = paths::shared(&shared)?;
        let services = compose::read(application)?.map(|project| {
            let project = match &request.suite_service {
                Some((service, is_new)) => project.with_suite(service, *is_new),
                None => project,
            };
            Services { project, definition: source }
        });
        let image = application
            .simulated_image
            .clone()
            .map(|name| Image { name, nodes: request.nodes + request.spares });
        Ok(Created::Enclosure(Box::new(Plan {
            run: request.home.clone(),
            home,
            text,
            shared,
            services,
            image,
            has_plain_disks: !request.lossy_disks,
            abilities,
        })))
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Compose]
    }

    fn refuse(&self, _: &SystemSpec) -> Result<(), HarnessError> {
        // A traced process cannot trace another.
        let support = if is_inside() { Ok(()) } else { Supervisor::check_support() };
        support.map_err(|why| HarnessError::new("use --on sim", why).advise("Use --on netns or --on local."))
    }
}
