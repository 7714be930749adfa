//! What the faults of requests and of connections share: which connections a fault applies to ([`Scope`]),
//! and how a rule for their TCP segments is installed.
//!
//! A *server* is a node that the fault names, and its *callers* are the nodes and clients that connect to it.
//! An [`End`] is one node, or all clients together. A [`Rule`] says which requests or connections to tamper
//! with, and how. The simulator applies it to simulated nodes; for real nodes it is installed in their
//! network namespaces. Each request or connection that a rule selects is reported as a [`Hit`].

use super::namespaces::{in_namespaces, new_number, view};
use crate::cluster_state::ClusterState;
use crate::control::namespaces::{NamespaceRequest, NetworkView};
use crate::platform::PORTS;
use history::{Connections, End, Link, NodeId};
use linux::net::{Hit, RequestTap, Rule};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;

/// Checks that the kernel can pass packets to this process, if the nodes run on it.
pub fn check_queue(is_on_this_kernel: bool) -> Result<(), String> {
    static OF_KERNEL: LazyLock<Result<(), String>> = LazyLock::new(|| {
        let needs = "it needs nfnetlink_queue, with nft_queue or xt_NFQUEUE; without them, use --on sim";
        RequestTap::check_support().map_err(|why| format!("{why}: {needs}"))
    });
    if is_on_this_kernel { OF_KERNEL.clone() } else { Ok(()) }
}

/// The connections to which a fault applies. Connections with anything but nodes and clients, such as a
/// database of the user, are never affected.
pub struct Scope {
    /// The callers of each server.
    pub callers: BTreeMap<NodeId, Vec<End>>,
    /// The port of the servers that the fault names; `None` for all ports at which they listen.
    pub port: Option<u16>,
    /// Whether the fault names links or a port.
    pub is_narrowed: bool,
    /// The node or clients behind each IPv4 address. Nodes that are down are missing.
    pub ends: BTreeMap<Ipv4Addr, End>,
}

impl Scope {
    /// Returns the connections that these servers accept: on the given links, or else from all other nodes
    /// and the clients.
    pub fn of(
        cluster: &ClusterState,
        servers: &[NodeId],
        connections: &Connections,
    ) -> Result<Scope, Box<dyn Error>> {
        let Connections { links, port } = connections;
        let is_narrowed = links.is_some() || port.is_some();
        let ends = ends(cluster)?;

        let mut callers = BTreeMap::new();
        for node in servers {
            let server = End::Node(*node);
            let mut of_server: Vec<End> = all_ends(cluster).filter(|caller| *caller != server).collect();
            if let Some(links) = links {
                of_server.retain(|caller| links.contains(&Link::between(*caller, server)));
            }
            callers.insert(*node, of_server);
        }
        Ok(Scope { callers, port: *port, is_narrowed, ends })
    }

    /// Returns the addresses of these ends.
    pub fn addresses(&self, of: &[End]) -> BTreeSet<Ipv4Addr> {
        self.ends.iter().filter(|(_, end)| of.contains(end)).map(|(address, _)| *address).collect()
    }

    /// Returns all pairs of a caller's address and an address of its server.
    pub fn flows(&self) -> BTreeSet<(Ipv4Addr, Ipv4Addr)> {
        let mut flows = BTreeSet::new();
        for (server, callers) in &self.callers {
            for to in self.addresses(&[End::Node(*server)]) {
                flows.extend(self.addresses(callers).into_iter().map(|from| (from, to)));
            }
        }
        flows
    }

    /// Returns the ports of a server to which the fault applies. The control port, over which the harness
    /// reads the server's status, is never among them.
    pub fn ports(&self, network: &NetworkView) -> BTreeSet<u16> {
        let mut ports = match self.port {
            Some(chosen) => BTreeSet::from([chosen]),
            None => network.ports.iter().copied().collect(),
        };
        ports.remove(&PORTS.control);
        ports
    }
}

/// Returns all nodes, and then the clients.
fn all_ends(cluster: &ClusterState) -> impl Iterator<Item = End> {
    cluster.nodes.keys().copied().map(End::Node).chain([End::Clients])
}

/// Returns the node or clients behind each IPv4 address. Real nodes that are down are missing.
pub fn ends(cluster: &ClusterState) -> Result<BTreeMap<Ipv4Addr, End>, String> {
    if let Some(simulation) = cluster.hosts.simulation() {
        return Ok(all_ends(cluster).map(|end| (simulation.address(end), end)).collect());
    }

    let mut ends = BTreeMap::new();
    for node in cluster.nodes.keys().copied() {
        let Some(network) = view(cluster, node)? else { continue };
        ends.extend(network.clients.into_iter().map(|address| (address, End::Clients)));
        for address in network.addresses {
            if let IpAddr::V4(address) = address {
                ends.insert(address, End::Node(node));
            }
        }
    }
    Ok(ends)
}

/// Installs a rule at the running servers of a scope. Returns the number that identifies the rule.
pub fn install(cluster: &ClusterState, scope: &Scope, rule: Rule) -> Result<u64, String> {
    let number = new_number();
    if let Some(simulation) = cluster.hosts.simulation() {
        return simulation.tamper(number, rule).map(|()| number);
    }

    let mut servers = Vec::new();
    for node in scope.callers.keys().copied() {
        let Some(network) = view(cluster, node)? else { continue };
        servers.push((node, scope.addresses(&[End::Node(node)]), scope.ports(&network)));
    }
    in_namespaces(cluster, NamespaceRequest::Tamper { number, rule, servers }).map(|()| number)
}

/// Returns what the rule with this number has affected since the last call. With `ends`, it also ends the
/// rule.
pub fn take_hits(cluster: &ClusterState, number: u64, ends: bool) -> Vec<Hit> {
    match cluster.hosts.simulation() {
        Some(simulation) => simulation.take_hits(number, ends),
        // The loss of a helper ends the run.
        None => in_namespaces(cluster, NamespaceRequest::TakeHits { number, ends }).unwrap_or_default(),
    }
}
