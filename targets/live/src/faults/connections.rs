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
use super::{Injector, Mechanism, PendingResult, at_once, conclusion, lasting, requests};
use crate::cluster_state::ClusterState;
use crate::control::namespaces::NamespaceRequest;
use crate::node::ProcessState;
use crate::platform::PORTS;
use history::internal::{End, FaultResult, OpenFault};
use history::{NodeId, fact};
use linux::net::internal::{Status, Tampering};
use std::collections::BTreeSet;
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;

pub const CONNECTIONS: Mechanism = Mechanism {
    kind: KIND,
    check: tampering::check,
    inject,
    repair: |injector| lasting::repair(injector, KIND, requests::WHAT_IS_HIT),
};

const KIND: &str = "connection";

/// What a fault does to connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Variant {
    /// Connections with other nodes are reset.
    Reset,
    /// Connections with clients are reset.
    ResetClients,
    /// New connections are refused, while open ones go on.
    Refuse,
    /// Connections are opened, but carry no data.
    Stall,
    /// The server forgets its connections, and its callers get no reset.
    HalfOpen,
}

impl Variant {
    /// Parses the variant of a fault. The error names an unknown word.
    fn parse(word: Option<&str>) -> Result<Variant, String> {
        match word {
            None | Some("reset") => Ok(Variant::Reset),
            Some("reset-clients") => Ok(Variant::ResetClients),
            Some("refuse") => Ok(Variant::Refuse),
            Some("stall") => Ok(Variant::Stall),
            Some("half-open") => Ok(Variant::HalfOpen),
            Some(unknown) => Err(format!("connections have no fault {unknown}")),
        }
    }

    /// Returns whether the kernel must pass the packets of the connections to this process.
    fn needs_queue(self) -> bool {
        match self {
            Variant::Reset | Variant::ResetClients => false,
            Variant::Refuse | Variant::Stall | Variant::HalfOpen => true,
        }
    }
}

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

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let variant = match Variant::parse(fault.variant.as_deref()) {
        Ok(variant) => variant,
        Err(why) => return at_once(FaultResult::Skipped(why)),
    };

    let hosts = &injector.cluster.hosts;
    // The kernel of this machine is checked only if the nodes run on it and are not simulated.
    let needs_local_queue = variant.needs_queue() && hosts.starts_children() && hosts.simulation().is_none();
    if let Err(why) = tampering::check_queue(needs_local_queue) {
        return at_once(FaultResult::Skipped(why));
    }

    begin(injector, &fault, variant).unwrap_or_else(|why| at_once(FaultResult::Doubtful(why.to_string())))
}

/// Injects a variant with the mechanism that it needs.
fn begin(
    injector: &Arc<Injector>,
    fault: &OpenFault,
    variant: Variant,
) -> Result<PendingResult, Box<dyn Error>> {
    match variant {
        Variant::Reset | Variant::ResetClients => reset_all(&injector.cluster, fault, variant).map(at_once),
        Variant::Refuse => requests::begin(injector, fault, Tampering::Refuse, Status::default()),
        Variant::Stall => requests::begin(injector, fault, Tampering::Stall, Status::default()),
        Variant::HalfOpen => {
            // Drop the server's RST segments first, so that its callers do not notice the destroyed sockets.
            // The result of this step is discarded, because the fault's evidence is the destroyed sockets.
            drop(requests::begin(injector, fault, Tampering::DropResets, Status::default())?);
            reset_all(&injector.cluster, fault, variant).map(at_once)
        }
    }
}

/// Resets the connections of each node that a fault names. The fault is skipped if no node had a connection
/// to reset.
fn reset_all(
    cluster: &ClusterState,
    fault: &OpenFault,
    variant: Variant,
) -> Result<FaultResult, Box<dyn Error>> {
    let scope = Scope::of(cluster, fault)?;
    let is_half_open = variant == Variant::HalfOpen;
    // A half-open fault, and a fault that names links or a port, affects only the connections that the server
    // has accepted. Other faults also reset the connections that the node has opened.
    let accepted_only = is_half_open || scope.is_narrowed;
    let peers = if variant == Variant::ResetClients {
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
        match reset(cluster, &scope, node, &ends, accepted_only) {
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
    Ok(if seen.is_empty() && doubts.is_empty() {
        FaultResult::skipped(&skip_reasons)
    } else {
        conclusion(seen, doubts)
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_variant_is_parsed_and_the_default_is_a_reset() {
        assert_eq!(Variant::parse(None), Ok(Variant::Reset));
        assert_eq!(Variant::parse(Some("reset")), Ok(Variant::Reset));
        assert_eq!(Variant::parse(Some("reset-clients")), Ok(Variant::ResetClients));
        assert_eq!(Variant::parse(Some("refuse")), Ok(Variant::Refuse));
        assert_eq!(Variant::parse(Some("stall")), Ok(Variant::Stall));
        assert_eq!(Variant::parse(Some("half-open")), Ok(Variant::HalfOpen));
    }

    #[test]
    fn a_misspelt_variant_is_named_and_resets_nothing() {
        assert_eq!(Variant::parse(Some("stal")), Err("connections have no fault stal".to_owned()));
    }
}
