//! Cuts the links between clients and nodes, by a packet filter in the network namespace of each node.
//!
//! [`AllLinks`] has the methods of the platform's [`Network`], and hides the delays between zones. If that
//! network has no links of clients, `AllLinks` handles them itself, and passes on only the links between
//! nodes. A filter can only cut a link, not impair it.

use super::Injector;
use super::namespaces::in_namespaces;
use crate::control::namespaces::NamespaceRequest;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::Network;
use crate::platform::PORTS;
use history::{End, Link, NodeId};
use std::collections::BTreeSet;

/// All links of a cluster: those between its nodes, and those of its clients.
pub struct AllLinks<'c>(pub &'c Injector);

/// Returns the links of a node's requests and replies.
fn links_of(node: NodeId) -> [Link; 2] {
    [Link::between(End::Clients, node), Link::between(node, End::Clients)]
}

/// Returns the node at the other end of a link of clients; `None` for other links.
fn node_of(link: &Link) -> Option<NodeId> {
    match link.ends() {
        [End::Clients, other] | [other, End::Clients] => other.node(),
        _ => None,
    }
}

impl AllLinks<'_> {
    fn of_platform(&self) -> &dyn Network {
        self.0.cluster.hosts.network()
    }

    /// Replaces the filter of a node. A container that is started again has a new network namespace, and
    /// needs this.
    ///
    /// # Errors
    /// If the kernel refuses, or the node has no namespace of its own.
    pub fn refresh(&self, node: NodeId) -> Result<(), String> {
        let cuts = links_of(node).map(|link| self.0.client_links.lock().contains(&link));
        in_namespaces(&self.0.cluster, NamespaceRequest::CutClients { node, cuts, spared: PORTS.control })
            .map_err(|why| format!("cannot cut {node} off from its clients: {why}"))
    }

    pub fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let mut links = match self.0.zone_delays.get() {
            Some(delays) => delays.links_where(self.of_platform(), which),
            None => self.of_platform().links_where(which),
        };
        let cut = LinkCondition { cut: true, ..LinkCondition::default() };
        if which(cut) {
            links.extend(self.0.client_links.lock().iter());
        }
        links
    }

    pub fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let needs_filter = !self.of_platform().has_client_links();
        let (of_clients, others): (Vec<Link>, Vec<Link>) =
            links.iter().partition(|link| needs_filter && node_of(link).is_some());
        match self.0.zone_delays.get() {
            Some(delays) => delays.change(self.of_platform(), &others, change)?,
            None => self.of_platform().change(&others, change)?,
        }
        for link in &of_clients {
            let mut cut = self.0.client_links.lock();
            let mut condition = LinkCondition { cut: cut.remove(link), ..LinkCondition::default() };
            change(&mut condition);
            if condition.cut {
                cut.insert(*link);
            }
        }

        // Each filter is replaced even after a failure. The first error is returned.
        let nodes: BTreeSet<NodeId> = of_clients.iter().filter_map(node_of).collect();
        let mut result = Ok(());
        for node in nodes {
            let refreshed = self.refresh(node);
            result = result.and(refreshed);
        }
        result
    }

    pub fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        if self.of_platform().has_client_links() {
            return self.of_platform().counts(links);
        }

        let between_nodes: Vec<Link> = links.iter().copied().filter(|link| node_of(link).is_none()).collect();
        let mut counts_between_nodes = self.of_platform().counts(&between_nodes)?.into_iter();

        let mut counts = Vec::new();
        for link in links {
            let Some(node) = node_of(link) else {
                counts.push(counts_between_nodes.next().unwrap_or_default());
                continue;
            };
            let [requests, replies]: [u64; 2] =
                in_namespaces(&self.0.cluster, NamespaceRequest::ClientDrops(node))?;
            let dropped = if link.to == End::Clients { replies } else { requests };
            counts.push(LinkCounts { dropped, ..LinkCounts::default() });
        }
        Ok(counts)
    }
}
