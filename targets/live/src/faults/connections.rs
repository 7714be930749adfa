//! Resets the open TCP connections of nodes. The fault counts as installed if the kernel has destroyed at least one.

use super::namespaces::{clients_of, network_of};
use super::{Injector, Mechanism, PendingResult, at_once, conclusion, nothing_to_do};
use crate::cluster_state::ClusterState;
use crate::network::local_addresses;
use crate::node::ProcessState;
use crate::platform::{PORTS, Platform};
use history::internal::{FaultResult, OpenFault};
use history::{NodeId, fact};
use linux::net::internal::TcpSockets;
use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

pub const RESETS: Mechanism =
    Mechanism { kind: "connection", check, inject, repair: |_| nothing_to_do("a reset needs no repair") };

fn check(platform: &dyn Platform) -> Result<(), String> {
    // Elsewhere nothing proves that a socket is one of the node.
    let has_own_networks = platform.is_local() && !platform.uses_proxies() || platform.is_simulated();
    match has_own_networks {
        true => Ok(()),
        false => {
            Err("it needs a network namespace for each node on this machine: use --on netns or docker"
                .to_owned())
        }
    }
}

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let of_clients = fault.variant.as_deref() == Some("reset-clients");
    let others = if of_clients { "clients" } else { "other nodes" };

    let (mut seen, mut idle, mut doubts) = (Vec::new(), Vec::new(), Vec::new());
    for node in fault.nodes {
        match reset(&injector.cluster, node, of_clients) {
            Ok(None) => idle.push(format!("{node} is down")),
            Ok(Some(0)) => idle.push(format!("{node} has no connection with {others}")),
            Ok(Some(count)) => {
                let (connections, were) =
                    if count == 1 { ("connection", "was") } else { ("connections", "were") };
                seen.push(fact!(
                    "reset",
                    "{node}: {count} {connections} with {others} {were} reset",
                    node,
                    count
                ));
            }
            Err(why) => doubts.push(format!("{node}: {why}")),
        }
    }
    at_once(if seen.is_empty() && doubts.is_empty() {
        FaultResult::skipped(&idle)
    } else {
        conclusion(seen, doubts)
    })
}

/// Resets the connections of a node with the clients or with the other nodes. Returns their number; `None` if it is down.
fn reset(cluster: &ClusterState, node: NodeId, of_clients: bool) -> Result<Option<usize>, Box<dyn Error>> {
    if let Some(simulation) = cluster.hosts.simulation() {
        let runs = cluster.nodes.get(&node).is_some_and(|node| node.state(ProcessState::runs));
        return Ok(runs.then(|| simulation.reset_connections(node, of_clients)).transpose()?);
    }

    let Some(network) = network_of(cluster, node)? else { return Ok(None) };
    // Connections with anything else, such as a database of the user, are not ours to reset.
    let addresses = match of_clients {
        true => clients_of(&network)?.into_iter().map(IpAddr::from).collect(),
        false => addresses_of_others(cluster, node)?,
    };

    let (mut sockets, mut count) = (TcpSockets::of(&network)?, 0);
    for socket in sockets.all()? {
        // The harness reads the status of the node over this port, and no fault affects that.
        let is_chosen =
            socket.peer().is_some_and(|peer| addresses.contains(&peer)) && socket.port() != PORTS.control;
        count += usize::from(is_chosen && sockets.destroy(&socket)?);
    }
    Ok(Some(count))
}

fn addresses_of_others(cluster: &ClusterState, node: NodeId) -> io::Result<BTreeSet<IpAddr>> {
    let mut addresses = BTreeSet::new();
    for other in cluster.nodes.keys().filter(|other| **other != node) {
        if let Some(network) = network_of(cluster, *other)? {
            addresses.extend(network.inside(local_addresses)??);
        }
    }
    Ok(addresses)
}
