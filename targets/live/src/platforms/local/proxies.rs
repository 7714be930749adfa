//! The links between nodes on this machine, which run through proxies.

use super::proxied_link::ProxiedLink;
use super::proxy;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use crate::platform::Proxy;
use cluster::Framing;
use history::{Link, NodeId, Rng};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// The network of nodes that share this machine: every link between two of them runs through a proxy, which
/// injects the link's faults.
#[derive(Debug)]
pub struct Proxies {
    framing: Framing,
    links: BTreeMap<Link<NodeId>, Arc<ProxiedLink>>,
    proxies: BTreeMap<Link<NodeId>, Proxy>,
    addresses: BTreeMap<NodeId, watch::Sender<Option<SocketAddr>>>,
}

impl Proxies {
    /// Opens a proxy for every ordered pair of nodes. `framing` says how their streams are split into
    /// messages, and `rng` decides which messages a fault affects. Must be called within the asynchronous
    /// runtime.
    ///
    /// # Errors
    /// If the operating system provides no port.
    pub fn open(nodes: &[NodeId], framing: Framing, rng: &Rng) -> io::Result<Proxies> {
        let addresses: BTreeMap<_, _> = nodes.iter().map(|node| (*node, watch::Sender::new(None))).collect();
        let mut pairs = Vec::new();
        for &from in nodes {
            pairs.extend(nodes.iter().filter(|to| **to != from).map(|&to| Link { from, to }));
        }

        let mut links = BTreeMap::new();
        for pair in &pairs {
            let rng = rng.split(&format!("link {pair}"));
            links.insert(*pair, Arc::new(ProxiedLink::new(framing, rng)));
        }

        let mut proxies = BTreeMap::new();
        for pair in pairs {
            let back = Link { from: pair.to, to: pair.from };
            let to = addresses[&pair.to].subscribe();
            let proxy = proxy::open(to, Arc::clone(&links[&pair]), Arc::clone(&links[&back]))?;
            proxies.insert(pair, proxy);
        }
        Ok(Proxies { framing, links, proxies, addresses })
    }

    /// Returns the addresses of the proxies through which `node` reaches each of its peers.
    pub fn peers_of(&self, node: NodeId) -> Vec<(NodeId, SocketAddr)> {
        let of_node = self.proxies.iter().filter(|(pair, _)| pair.from == node);
        of_node.map(|(pair, proxy)| (pair.to, proxy.address)).collect()
    }

    /// Sets the address to which the proxies forward connections to a node; `None` if the node is down.
    pub fn set_address(&self, node: NodeId, address: Option<SocketAddr>) {
        if let Some(sender) = self.addresses.get(&node) {
            sender.send_replace(address);
        }
    }
}

impl Network for Proxies {
    fn traffic_unit(&self) -> TrafficUnit {
        match self.framing {
            Framing::LengthPrefixed => TrafficUnit::Messages,
            Framing::Opaque => TrafficUnit::Chunks,
        }
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        self.links
            .iter()
            .filter(|(_, link)| which(link.condition()))
            .map(|(pair, _)| Link::from(*pair))
            .collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        for link in links.iter().filter_map(|link| self.links.get(&link.nodes()?)) {
            link.change(change);
        }
        Ok(())
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        Ok(links.iter().filter_map(|link| self.links.get(&link.nodes()?)).map(|link| link.counts()).collect())
    }
}
