//! Finds the network namespaces of nodes, for faults that act inside them.

use crate::cluster_state::ClusterState;
use crate::network::local_addresses;
use history::NodeId;
use linux::net::Namespace;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

/// Opens the network namespace of a node; `None` if it is down.
///
/// # Errors
/// If it has none of its own, so that a fault there could hit other programs.
pub fn network_of(cluster: &ClusterState, node: NodeId) -> io::Result<Option<Namespace>> {
    let shared = || io::Error::other("it has no network namespace of its own on this machine");
    if !cluster.hosts.has_own_networks() {
        return Err(shared());
    }

    let pid = || {
        cluster.nodes.get(&node)?.state(|state| Some(state.process.as_ref()?.pid).filter(|_| state.runs()))
    };
    let Some(process) = pid() else { return Ok(None) };
    let name = |of: &str| fs::read_link(format!("/proc/{of}/ns/net")).ok();
    let (network, its) =
        (Namespace::of_process(process.as_raw().cast_unsigned()), name(&process.to_string()));

    match its {
        // The id may have become that of another process.
        _ if its.is_none() || pid() != Some(process) => Ok(None),
        _ if its == name("self") || its == name("thread-self") => Err(shared()),
        _ => network.map(Some),
    }
}

/// Returns the addresses from which this thread reaches a network namespace.
///
/// # Errors
/// If the addresses of the namespace cannot be read.
pub fn clients_of(network: &Namespace) -> io::Result<Vec<Ipv4Addr>> {
    let source = |to: IpAddr| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        // This sends nothing.
        socket.connect((to, 9)).ok()?;
        if let IpAddr::V4(address) = socket.local_addr().ok()?.ip() { Some(address) } else { None }
    };

    let sources: BTreeSet<Ipv4Addr> =
        network.inside(local_addresses)??.into_iter().filter_map(source).collect();
    Ok(Vec::from_iter(sources))
}
