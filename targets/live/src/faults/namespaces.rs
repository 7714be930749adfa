//! Reaches the network namespaces of nodes, for faults that act inside them.

use crate::cluster_state::ClusterState;
use crate::control::namespaces::{NamespaceRequest, NetworkView};
use crate::node::ProcessState;
use history::NodeId;
use linux::net::Namespace;
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use std::path::PathBuf;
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
    let answer = match cluster.hosts.in_namespaces(&request) {
        Some(remote_answer) => remote_answer?,
        None => cluster
            .namespace_faults
            .execute(request, &|node| network_of(cluster, node))
            .map_err(|why| why.to_string())?,
    };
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
    const SHARED: &str = "it has no network namespace of its own on this machine";
    if !cluster.hosts.has_own_networks() {
        return Err(io::Error::other(SHARED));
    }

    let Some(pid) = running_pid(cluster, node) else { return Ok(None) };
    let network = Namespace::of_process(pid.as_raw().cast_unsigned());
    let name = namespace_name(&pid.to_string());

    // The process may have exited meanwhile, and another one may have its PID.
    if name.is_none() || running_pid(cluster, node) != Some(pid) {
        return Ok(None);
    }
    if name == namespace_name("self") || name == namespace_name("thread-self") {
        return Err(io::Error::other(SHARED));
    }
    network.map(Some)
}

fn running_pid(cluster: &ClusterState, node: NodeId) -> Option<Pid> {
    cluster.nodes.get(&node)?.state(ProcessState::running_pid)
}

/// Returns the name of the network namespace of a process, which is given by its directory in `/proc`.
fn namespace_name(process: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{process}/ns/net")).ok()
}
