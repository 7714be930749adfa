//! Cuts the links between clients and nodes, by a packet filter in the network namespace of each node.

use super::Injector;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit, local_addresses};
use crate::platform::PORTS;
use history::{Link, NodeId};
use linux::net::{ClientFilter, Namespace};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{MutexGuard, PoisonError};

/// The links of clients that are or were cut.
#[derive(Default)]
pub struct ClientLinks {
    cut: BTreeSet<Link>,
    filters: BTreeMap<NodeId, ClientFilter>,
    /// The packets that earlier filters have dropped.
    dropped: BTreeMap<Link, u64>,
}

/// All links of a cluster: those between its nodes, and those of its clients.
pub struct AllLinks<'c>(pub &'c Injector);

/// Returns the links of a node's requests and replies.
fn links_of(node: NodeId) -> [Link; 2] {
    [Link { from: NodeId::CLIENTS, to: node }, Link { from: node, to: NodeId::CLIENTS }]
}

/// Returns the node at the other end of a link of clients; `None` for other links.
fn node_of(link: &Link) -> Option<NodeId> {
    (link.from.max(link.to) == NodeId::CLIENTS).then_some(link.from.min(link.to))
}

impl AllLinks<'_> {
    fn state(&self) -> MutexGuard<'_, ClientLinks> {
        self.0.client_links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the filter of a node. A container that is started again has a new network namespace, and needs this.
    ///
    /// # Errors
    /// If the kernel refuses, or the node has no namespace of its own.
    pub fn refresh(&self, node: NodeId) -> Result<(), String> {
        let mut state = self.state();
        if let Some(mut old) = state.filters.remove(&node) {
            let dropped = links_of(node).into_iter().zip(old.dropped().unwrap_or_default());
            dropped.for_each(|(link, count)| *state.dropped.entry(link).or_default() += count);
        }
        let cuts = links_of(node).map(|link| state.cut.contains(&link));
        let failed = |why: String| format!("cannot cut {node} off from its clients: {why}");
        if cuts != [false; 2]
            && let Some(network) = self.network_of(node).map_err(|why| failed(why.to_string()))?
        {
            let clients = clients_of(&network).map_err(|why| failed(why.to_string()))?;
            let filter = ClientFilter::install(&network, &clients, cuts, PORTS.control);
            state.filters.insert(node, filter.map_err(|why| failed(why.to_string()))?);
        }
        Ok(())
    }

    /// Opens the network namespace of a node; `None` if it is down.
    fn network_of(&self, node: NodeId) -> io::Result<Option<Namespace>> {
        let shared = || io::Error::other("it has no network namespace of its own on this machine");
        if !self.0.cluster.hosts.has_own_networks() {
            return Err(shared());
        }
        let pid = || {
            self.0
                .cluster
                .nodes
                .get(&node)?
                .state(|state| Some(state.process.as_ref()?.pid).filter(|_| state.runs()))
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
}

/// Returns the addresses from which this thread reaches a network namespace.
fn clients_of(network: &Namespace) -> io::Result<Vec<Ipv4Addr>> {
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

impl Network for AllLinks<'_> {
    fn traffic_unit(&self) -> TrafficUnit {
        self.0.cluster.hosts.network().traffic_unit()
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let mut links = self.0.cluster.hosts.network().links_where(which);
        links.extend(
            self.state()
                .cut
                .iter()
                .filter(|_| which(LinkCondition { cut: true, ..LinkCondition::default() })),
        );
        links
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let (of_clients, others): (Vec<Link>, Vec<Link>) =
            links.iter().partition(|link| node_of(link).is_some());
        self.0.cluster.hosts.network().change(&others, change)?;
        for link in &of_clients {
            let mut state = self.state();
            let mut condition = LinkCondition { cut: state.cut.remove(link), ..LinkCondition::default() };
            change(&mut condition);
            state.cut.extend(condition.cut.then_some(*link));
        }
        let nodes: BTreeSet<NodeId> = of_clients.iter().filter_map(node_of).collect();
        nodes.into_iter().map(|node| self.refresh(node)).fold(Ok(()), Result::and)
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        let others: Vec<Link> = links.iter().copied().filter(|link| node_of(link).is_none()).collect();
        let (mut others, mut state) =
            (self.0.cluster.hosts.network().counts(&others)?.into_iter(), self.state());
        let count = |link: &Link| {
            let Some(node) = node_of(link) else { return Ok(others.next().unwrap_or_default()) };
            let now = state
                .filters
                .get_mut(&node)
                .map(ClientFilter::dropped)
                .transpose()
                .map_err(|why| why.to_string())?;
            let before = state.dropped.get(link).copied().unwrap_or_default();
            Ok(LinkCounts {
                dropped: before + now.unwrap_or_default()[usize::from(link.from == node)],
                ..LinkCounts::default()
            })
        };
        links.iter().map(count).collect()
    }
}
