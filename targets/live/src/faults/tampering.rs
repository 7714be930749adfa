//! What the faults of requests and of connections share: whose connections they concern, and how their segments are reached.

use super::namespaces::{clients_of, network_of};
use crate::cluster_state::ClusterState;
use crate::network::local_addresses;
use crate::platform::{PORTS, Platform};
use history::internal::{End, OpenFault};
use history::{Link, NodeId};
use linux::net::Namespace;
use linux::net::internal::{Hit, RequestTap, Rule, Tamperer, TcpSockets};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// Checks that a platform can have such faults.
pub fn check(platform: &dyn Platform) -> Result<(), String> {
    // Elsewhere nothing proves that a socket is one of the node.
    let has_own_networks = platform.is_local() && !platform.uses_proxies() || platform.is_simulated();
    let advice = "it needs a network namespace for each node on this machine: use --on netns or docker";
    if has_own_networks { Ok(()) } else { Err(advice.to_owned()) }
}

/// The connections that a fault concerns. Those with anything else, such as a database of the user, are not ours to touch.
pub struct Scope {
    /// The callers of each server.
    pub callers: BTreeMap<NodeId, Vec<End>>,
    pub port: Option<u16>,
    /// Whether the fault names links or a port.
    pub is_narrowed: bool,
    /// Whose address each is, as far as they are running.
    pub ends: BTreeMap<Ipv4Addr, End>,
}

impl Scope {
    /// Returns the connections that the nodes of a fault accept: on its links, or else from all other nodes and the clients.
    pub fn of(cluster: &ClusterState, fault: &OpenFault) -> Result<Scope, Box<dyn Error>> {
        let links = fault
            .parameters
            .get("links")
            .map(|links| serde_json::from_value::<Vec<Link>>(links.clone()))
            .transpose()?;
        let port = number(fault, "port");
        let all = || cluster.nodes.keys().copied().map(End::Node).chain([End::Clients]);

        let callers = |server: NodeId| {
            let calls = |caller: &End| {
                links.as_ref().is_none_or(|links| links.contains(&Link::between(*caller, End::Node(server))))
            };
            (server, all().filter(|caller| *caller != End::Node(server)).filter(calls).collect())
        };
        let ends = match cluster.hosts.simulation() {
            Some(simulation) => all().map(|end| (simulation.address(end), end)).collect(),
            None => real_ends(cluster)?,
        };
        let is_narrowed = links.is_some() || port.is_some();
        Ok(Scope { callers: fault.nodes.iter().copied().map(callers).collect(), port, is_narrowed, ends })
    }

    /// Returns the addresses of these ends.
    pub fn addresses(&self, of: &[End]) -> BTreeSet<Ipv4Addr> {
        self.ends.iter().filter(|(_, end)| of.contains(end)).map(|(address, _)| *address).collect()
    }

    /// Returns each address of a caller with each of its server.
    pub fn flows(&self) -> BTreeSet<(Ipv4Addr, Ipv4Addr)> {
        let mut flows = BTreeSet::new();
        for (server, callers) in &self.callers {
            for to in self.addresses(&[End::Node(*server)]) {
                flows.extend(self.addresses(callers).into_iter().map(|from| (from, to)));
            }
        }
        flows
    }

    /// Returns the ports at which a server accepts the connections. No fault affects the one for its status.
    pub fn ports(&self, network: &Namespace) -> Result<BTreeSet<u16>, Box<dyn Error>> {
        let sockets = TcpSockets::of(network)?.all()?;
        let listening = sockets.iter().filter(|socket| socket.listens()).map(|socket| socket.port());
        let is_chosen = |port: &u16| *port != PORTS.control && self.port.is_none_or(|chosen| chosen == *port);
        Ok(listening.chain(self.port).filter(is_chosen).collect())
    }
}

/// Returns a parameter of a fault that is a number.
pub fn number<N: TryFrom<u64>>(fault: &OpenFault, name: &str) -> Option<N> {
    N::try_from(fault.parameters.get(name)?.as_u64()?).ok()
}

fn real_ends(cluster: &ClusterState) -> Result<BTreeMap<Ipv4Addr, End>, Box<dyn Error>> {
    let mut ends = BTreeMap::new();
    for node in cluster.nodes.keys().copied() {
        let Some(network) = network_of(cluster, node)? else { continue };
        ends.extend(clients_of(&network)?.into_iter().map(|address| (address, End::Clients)));
        for address in network.inside(local_addresses)?? {
            ends.extend(if let IpAddr::V4(address) = address {
                Some((address, End::Node(node)))
            } else {
                None
            });
        }
    }
    Ok(ends)
}

/// Where the hits of a rule are collected.
pub enum Hits {
    /// The simulator has the rule under this number.
    Simulated(u64),
    Real(Arc<Mutex<Tamperer>>),
}

/// Puts a rule into force at the servers of a scope that are running. On real nodes it lasts as long as the taps.
pub fn install(
    cluster: &ClusterState,
    scope: &Scope,
    rule: Rule,
) -> Result<(Hits, Vec<RequestTap>), Box<dyn Error>> {
    static NUMBERS: AtomicU64 = AtomicU64::new(0);
    if let Some(simulation) = cluster.hosts.simulation() {
        let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
        return Ok(simulation.tamper(number, rule).map(|()| (Hits::Simulated(number), Vec::new()))?);
    }

    let (tamperer, begun, mut taps) = (Arc::new(Mutex::new(Tamperer::new(rule))), Instant::now(), Vec::new());
    for node in scope.callers.keys().copied() {
        let Some(network) = network_of(cluster, node)? else { continue };
        let server = (scope.addresses(&[End::Node(node)]), scope.ports(&network)?);
        taps.push(RequestTap::install(&network, server, Arc::clone(&tamperer), begun)?);
    }
    Ok((Hits::Real(tamperer), taps))
}

impl Hits {
    /// Returns what the rule has affected since the last call. The last call also ends a simulated rule.
    pub fn take(&self, cluster: &ClusterState, is_last: bool) -> Vec<Hit> {
        match self {
            Hits::Simulated(number) => {
                cluster.hosts.simulation().map_or_else(Vec::new, |it| it.take_hits(*number, is_last))
            }
            Hits::Real(tamperer) => tamperer.lock().unwrap_or_else(PoisonError::into_inner).take_hits(),
        }
    }
}
