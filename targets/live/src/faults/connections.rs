//! Faults of whole TCP connections (the fault kind `connection`). There are two mechanisms:
//!
//! * `reset` and `reset-clients` destroy sockets in the network namespace of a node, once. The fault counts
//!   as installed if the kernel has destroyed at least one socket.
//! * `refuse` and `stall` last until their repair. The kernel passes the packets to the harness through a
//!   netfilter queue, as for faults of single requests (`requests.rs`).
//!
//! `half-open` combines both: it drops the server's RST segments, and then destroys the server's sockets.
//!
//! The *server* is a node that the fault names, and its *callers* are the nodes and clients that connect to
//! it. An [`End`] is one node, or all clients together. The [`Scope`] holds the callers and the port to which
//! the fault applies.

use super::namespaces::{in_namespaces, view};
use super::tampering::{self, Scope};
use super::{Injector, PendingResult, at_once, conclusion, requests};
use crate::cluster_state::ClusterState;
use crate::control::namespaces::NamespaceRequest;
use crate::node::ProcessState;
use crate::platform::PORTS;
use history::{ConnectionFault, Connections, End, Fault, Injection, NodeId, Requests, fact};
use linux::net::{Status, Tampering};
use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;

/// The peers whose connections with a server are reset.
#[derive(Clone, Copy)]
enum Peers {
    Clients,
    OtherNodes,
    /// All callers in the scope of the fault.
    Callers,
}

impl Peers {
    fn contains(self, end: End) -> bool {
        match self {
            Peers::Clients => end == End::Clients,
            Peers::OtherNodes => end != End::Clients,
            Peers::Callers => true,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Peers::Clients => "clients",
            Peers::OtherNodes => "other nodes",
            Peers::Callers => "its callers",
        }
    }
}

/// Injects a fault, which has this variant and applies to these connections.
pub fn inject(
    injector: &Arc<Injector>,
    fault: &Fault,
    variant: ConnectionFault,
    connections: &Connections,
) -> PendingResult {
    let hosts = &injector.cluster.hosts;
    let needs_queue = !matches!(variant, ConnectionFault::Reset | ConnectionFault::ResetClients);
    // The kernel of this machine is checked only if the nodes run on it and are not simulated.
    let needs_local_queue = needs_queue && hosts.starts_children() && hosts.simulation().is_none();
    if let Err(why) = tampering::check_queue(needs_local_queue) {
        return at_once(Injection::Skipped(why));
    }

    begin(injector, fault, variant, connections)
        .unwrap_or_else(|why| at_once(Injection::Doubtful(why.to_string())))
}

/// Injects a variant with the mechanism that it needs.
fn begin(
    injector: &Arc<Injector>,
    fault: &Fault,
    variant: ConnectionFault,
    connections: &Connections,
) -> Result<PendingResult, Box<dyn Error>> {
    let tamper = |tampering| {
        requests::begin(injector, fault, connections, &Requests::default(), tampering, Status::default())
    };
    match variant {
        ConnectionFault::Refuse => return tamper(Tampering::Refuse),
        ConnectionFault::Stall => return tamper(Tampering::Stall),
        // Drop the server's RST segments first, so that its callers do not notice the destroyed sockets. The
        // result of this step is discarded, because the fault's evidence is the destroyed sockets.
        ConnectionFault::HalfOpen => drop(tamper(Tampering::DropResets)?),
        ConnectionFault::Reset | ConnectionFault::ResetClients => {}
    }
    let scope = Scope::of(&injector.cluster, &fault.victims(), connections)?;
    Ok(at_once(reset_all(&injector.cluster, &scope, variant)))
}

/// Resets the connections of each node that a fault names. The fault is skipped if no node had a connection
/// to reset.
fn reset_all(cluster: &ClusterState, scope: &Scope, variant: ConnectionFault) -> Injection {
    let is_half_open = variant == ConnectionFault::HalfOpen;
    // A half-open fault, and a fault that names links or a port, affects only the connections that the server
    // has accepted. Other faults also reset the connections that the node has opened.
    let accepted_only = is_half_open || scope.is_narrowed;
    let peers = if variant == ConnectionFault::ResetClients {
        Peers::Clients
    } else if accepted_only {
        Peers::Callers
    } else {
        Peers::OtherNodes
    };
    let others = peers.name();

    let mut seen = Vec::new();
    let mut skip_reasons = Vec::new();
    let mut doubts = Vec::new();
    for (node, callers) in &scope.callers {
        let node = *node;
        let ends: Vec<_> = callers.iter().copied().filter(|end| peers.contains(*end)).collect();
        match reset(cluster, scope, node, &ends, accepted_only) {
            Ok(None) => skip_reasons.push(format!("{node} is down")),
            Ok(Some(0)) => skip_reasons.push(format!("{node} has no connection with {others}")),
            Ok(Some(count)) => {
                let (connections, were) =
                    if count == 1 { ("connection", "was") } else { ("connections", "were") };
                let ended = if is_half_open { "forgotten" } else { "reset" };
                seen.push(fact!(
                    "reset",
                    "{node}: {count} {connections} with {others} {were} {ended}",
                    node,
                    count
                ));
            }
            Err(why) => doubts.push(format!("{node}: {why}")),
        }
    }
    if seen.is_empty() && doubts.is_empty() {
        Injection::skipped(&skip_reasons)
    } else {
        conclusion(seen, doubts)
    }
}

/// Resets the connections between `node` and the peers `others`. With `accepted_only`, it resets only those
/// that `node` has accepted. Returns the number of reset connections; `None` if the node is down.
fn reset(
    cluster: &ClusterState,
    scope: &Scope,
    node: NodeId,
    others: &[End],
    accepted_only: bool,
) -> Result<Option<usize>, Box<dyn Error>> {
    if let Some(simulation) = cluster.hosts.simulation() {
        let runs = cluster.nodes.get(&node).is_some_and(|node| node.state(ProcessState::runs));
        if !runs {
            return Ok(None);
        }
        let accepted_at = if accepted_only { Some(scope.port) } else { None };
        return Ok(Some(simulation.reset_connections(node, others, accepted_at)?));
    }

    let Some(network) = view(cluster, node)? else { return Ok(None) };
    let mut peers: BTreeSet<IpAddr> = scope.addresses(others).into_iter().map(IpAddr::from).collect();
    // A scope holds only IPv4 addresses, so add the IPv6 addresses of the other nodes. A half-open fault must
    // not use them, because RST segments are only dropped for IPv4.
    if !accepted_only {
        for other in others.iter().filter_map(|end| end.node()) {
            if let Some(network) = view(cluster, other)? {
                peers.extend(network.addresses);
            }
        }
    }

    // The control port is spared, because the harness reads the status of the node over it.
    let ports = if accepted_only { Some(scope.ports(&network)) } else { None };
    Ok(in_namespaces(cluster, NamespaceRequest::Reset { node, peers, ports, spared: PORTS.control })?)
}
