//! Faults of whole TCP connections. A reset counts as installed if the kernel has destroyed at least one
//! socket.

use super::namespaces::{in_namespaces, view};
use super::tampering::{self, Scope};
use super::{Injector, Mechanism, PendingResult, at_once, conclusion, lasting, requests};
use crate::cluster_state::ClusterState;
use crate::control::namespaces::NamespaceRequest;
use crate::node::ProcessState;
use crate::platform::PORTS;
use history::internal::{End, FaultResult, OpenFault};
use history::{NodeId, fact};
use linux::net::internal::Tampering;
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

fn inject(injector: &Arc<Injector>, fault: OpenFault) -> PendingResult {
    let reset = || reset_all(&injector.cluster, &fault).map(at_once);
    let needs_queue =
        ["refuse", "stall", "half-open"].contains(&fault.variant.as_deref().unwrap_or_default());
    if let Err(why) = tampering::check_queue(
        needs_queue
            && injector.cluster.hosts.starts_children()
            && injector.cluster.hosts.simulation().is_none(),
    ) {
        return at_once(FaultResult::Skipped(why));
    }

    let result = match fault.variant.as_deref() {
        Some("refuse") => requests::begin(injector, &fault, Tampering::Refuse),
        Some("stall") => requests::begin(injector, &fault, Tampering::Stall),
        Some("half-open") => requests::begin(injector, &fault, Tampering::DropResets).and_then(|_| reset()),
        _ => reset(),
    };
    result.unwrap_or_else(|why| at_once(FaultResult::Doubtful(why.to_string())))
}

fn reset_all(cluster: &ClusterState, fault: &OpenFault) -> Result<FaultResult, Box<dyn Error>> {
    let scope = Scope::of(cluster, fault)?;
    let variant = fault.variant.as_deref().unwrap_or_default();
    let is_half_open = variant == "half-open";
    let (others, is_other): (_, fn(&End) -> bool) = match variant {
        "reset-clients" => ("clients", |end| *end == End::Clients),
        _ if is_half_open || scope.is_narrowed => ("its callers", |_| true),
        _ => ("other nodes", |end| *end != End::Clients),
    };

    let mut seen = Vec::new();
    let mut idle = Vec::new();
    let mut doubts = Vec::new();
    for (node, callers) in &scope.callers {
        let node = *node;
        let ends: Vec<_> = callers.iter().copied().filter(is_other).collect();
        match reset(cluster, &scope, (node, &ends), is_half_open || scope.is_narrowed) {
            Ok(None) => idle.push(format!("{node} is down")),
            Ok(Some(0)) => idle.push(format!("{node} has no connection with {others}")),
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
        FaultResult::skipped(&idle)
    } else {
        conclusion(seen, doubts)
    })
}

/// Resets the connections of a node with these ends: all, or only those that it has accepted. Returns their
/// number; `None` if it is down.
fn reset(
    cluster: &ClusterState,
    scope: &Scope,
    (node, others): (NodeId, &[End]),
    accepted_only: bool,
) -> Result<Option<usize>, Box<dyn Error>> {
    if let Some(simulation) = cluster.hosts.simulation() {
        let runs = cluster.nodes.get(&node).is_some_and(|node| node.state(ProcessState::runs));
        return Ok(runs
            .then(|| simulation.reset_connections(node, others, accepted_only.then_some(scope.port)))
            .transpose()?);
    }

    let Some(network) = view(cluster, node)? else { return Ok(None) };
    let mut peers: BTreeSet<IpAddr> = scope.addresses(others).into_iter().map(IpAddr::from).collect();
    // A scope has no addresses of IPv6, whose resets are not dropped.
    for other in others.iter().filter_map(|end| end.node()).filter(|_| !accepted_only) {
        peers.extend(view(cluster, other)?.into_iter().flat_map(|network| network.addresses));
    }

    // The harness reads the status of the node over one port, and no fault affects that.
    let ports = if accepted_only { Some(scope.ports(&network)) } else { None };
    Ok(in_namespaces(cluster, NamespaceRequest::Reset { node, peers, ports, spared: PORTS.control })?)
}
