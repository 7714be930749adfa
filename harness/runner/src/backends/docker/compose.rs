//! Nodes that are the services of a Compose file.
//!
//! The roles of the system's definition name the services: each node belongs to the service that has the name
//! of its role. This file converts a request into the settings of a `ComposePlatform`, which runs the
//! services.

use super::EngineOptions;
use crate::backends::Request;
use crate::backends::nodes::processes::{self, StartedBy};
use crate::backends::nodes::program;
use cluster::{Cluster, HarnessError};
use history::NodeId;
use live::{ComposePlatform, LiveCluster, ServiceNode};
use systems::SystemSpec;

/// Returns the cluster of a request whose system has a Compose file.
///
/// # Errors
/// If the options or the definition do not suit services, or the cluster cannot be prepared.
pub fn cluster(engine: &EngineOptions, request: &Request<'_>) -> Result<Box<dyn Cluster>, HarnessError> {
    if let Some(why) = obstacle(engine, &request.system) {
        return Err(HarnessError::new("run a Compose file on docker", why));
    }

    let application = request.system.application();
    let port = match &request.system {
        SystemSpec::Defined(definition) => definition.ports().get(&definition.client.port).copied(),
        SystemSpec::Protocol(_) => None,
    };
    let mut nodes = Vec::new();
    for node in NodeId::all(request.nodes) {
        let service = application.roles.of(node).unwrap_or_default().to_owned();
        let client_port = if application.serves_clients(node) { port } else { None };
        nodes.push(ServiceNode { service, client_port });
    }
    let mut files = vec![application.compose.clone().unwrap_or_default()];
    files.extend_from_slice(&application.compose_overrides);
    let helper_program = match engine.for_engine().program {
        Some(given) => given,
        None => program::find()?,
    };

    processes::cluster(request, program::find()?, StartedBy::Container, |system, count, home, seed| {
        let mut platform =
            ComposePlatform::new(&engine.command, files, nodes, system.start_timeout(), helper_program);
        platform.logs = Some(request.home.join("nodes/services"));
        platform.selection.services.clone_from(&application.services);
        platform.selection.has_suite = request.suite_service.is_some();
        LiveCluster::with_platform(platform, system, count, home, seed)
    })
}

/// Returns why the services cannot be tested with these options or this definition, or `None` if they can.
/// The limits exist because services use their own images, and no Tribunal process runs beside them.
fn obstacle(engine: &EngineOptions, system: &SystemSpec) -> Option<&'static str> {
    let application = system.application();
    let reconfigures = application.own.faults().keys().any(|name| application.own.reconfigures(name));

    if engine.image.is_some() {
        Some("its services name their images: remove --image")
    } else if application.has_assertions() {
        Some("the assertions of its services are not collected: remove that [[check]]")
    } else if reconfigures {
        Some(
            "its services cannot get other settings or `restore`: use `restart_with = {}`, or describe them as [[process]]",
        )
    } else {
        None
    }
}
