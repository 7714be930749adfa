//! Nodes that are real processes, on any [`Platform`].
//!
//! The backends for real processes differ in their platform, such as containers or SSH hosts. This file has
//! the steps that they share: building the [`System`] that starts nodes and connects clients, and applying
//! the request's spare nodes, disks and thread delays to the cluster.

use super::own_client::WithOwnClient;
use crate::backends::Request;
use cluster::{Cluster, HarnessError, System};
use live::{ClusterOptions, LiveCluster, Platform};
use std::path::PathBuf;
use std::sync::Arc;
use systems::{DefinedSystem, ReferenceSystem, SystemSpec};

pub use systems::StartedBy;

/// Returns the cluster of a request. `program` is the program `tribunal`. `create` gets the system, the
/// number of nodes, their directory and their seed, and chooses the platform.
///
/// # Errors
/// If the directory is missing, or the clients of the definition cannot be prepared.
pub fn cluster<G: Platform + 'static>(
    request: &Request<'_>,
    program: PathBuf,
    started_by: StartedBy,
    create: impl FnOnce(Arc<dyn System>, u16, PathBuf, u64) -> LiveCluster<G>,
) -> Result<Box<dyn Cluster>, HarnessError> {
    let system = system(request, program, started_by)?;

    // Nodes run in their own directories, so the path must be absolute.
    let home = request.home.canonicalize().map_err(|error| {
        HarnessError::new(format!("find the directory {}", request.home.display()), error)
    })?;
    let mut cluster = create(system, request.nodes, home, request.rng.split("nodes").bits());
    cluster.options = ClusterOptions {
        lossy_disks: request.lossy_disks,
        disk_model: request.disk_model.unwrap_or_else(|| request.system.application().disk_model),
        first_start: request.first_start,
        retry: request.retry,
        zones: request.zones.clone(),
        records_messages: request.records_messages,
        measures_resources: request.measures_resources,
        first_read: request.first_read.clone(),
        clients: request.clients,
        thread_delays: request.thread_delays,
        stopped: request.stopped.clone(),
        stop_time: request.stop_time,
    };
    Ok(Box::new(cluster.with_spares(request.spares)))
}

/// Returns how the nodes are started, and how clients connect to them.
fn system(
    request: &Request<'_>,
    program: PathBuf,
    started_by: StartedBy,
) -> Result<Arc<dyn System>, HarnessError> {
    let inner: Arc<dyn System> = match &request.system {
        SystemSpec::Defined(definition) => Arc::new(
            DefinedSystem::new(
                Arc::clone(definition),
                program,
                &request.run,
                started_by,
                request.clock_faults,
            )?
            .with_command_lines(request.has_command_lines),
        ),
        SystemSpec::Protocol(info) => Arc::new(
            ReferenceSystem::new(program, info.name.to_owned(), request.bug.map(|bug| bug.name().to_owned()))
                .with_timing(request.timing)
                .with_variant(request.variant),
        ),
    };

    Ok(match request.client.clone() {
        Some((connect, calls)) => Arc::new(WithOwnClient { inner, connect, calls }),
        None => inner,
    })
}
