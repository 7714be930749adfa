//! Reaches the network namespaces of nodes, for faults that act inside them.

use crate::cluster_state::ClusterState;
use crate::control::namespaces::{NamespaceRequest, NetworkView};
use history::NodeId;
use linux::net::Namespace;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

/// Executes a request on the machine of the nodes, and returns its answer.
///
/// # Errors
/// If it fails there.
pub fn in_namespaces<T: DeserializeOwned>(
    cluster: &ClusterState,
    request: NamespaceRequest,
) -> Result<T, String> {
    let here = |request| {
        cluster
            .namespace_faults
            .execute(request, &|node| network_of(cluster, node))
            .map_err(|why| why.to_string())
    };
    let answer = cluster.hosts.in_namespaces(&request).unwrap_or_else(|| here(request))?;
    serde_json::from_value(answer).map_err(|why| format!("{why}; please report this bug"))
}

/// Returns the network of a node; `None` if it is down.
///
/// # Errors
/// Those of [`in_namespaces`].
pub fn view(cluster: &ClusterState, node: NodeId) -> Result<Option<NetworkView>, String> {
    in_namespaces(cluster, NamespaceRequest::View(node))
}

/// Returns a number for a fault that lasts until a later request ends it.
pub fn new_number() -> u64 {
    static NUMBERS: AtomicU64 = AtomicU64::new(0);
    NUMBERS.fetch_add(1, Ordering::Relaxed)
}

/// Opens the network namespace of a node; `None` if it is down.
///
/// # Errors
/// If it has none of its own, so that a fault there could hit other programs.
fn network_of(cluster: &ClusterState, node: NodeId) -> io::Result<Option<Namespace>> {
    let shared = || io::Error::other("it has no network namespace of its own on this machine");
    if !cluster.hosts.has_own_networks() {
        return Err(shared());
    }

    let pid = || {
        cluster.nodes.get(&node)?.state(|state| Some(state.process.as_ref()?.pid).filter(|_| state.runs()))
    };
    let Some(process) = pid() else { return Ok(None) };
    let name = |of: &str| fs::read_link(format!("/proc/{of}/ns/net")).ok();
    let network = Namespace::of_process(process.as_raw().cast_unsigned());
    let its = name(&process.to_string());

    match its {
        // The id may have become that of another process.
        _ if its.is_none() || pid() != Some(process) => Ok(None),
        _ if its == name("self") || its == name("thread-self") => Err(shared()),
        _ => network.map(Some),
    }
}
