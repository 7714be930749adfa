//! Acts inside the network namespaces of nodes. Requests and answers are data, so the nodes may be on the
//! machine of a helper.

use crate::network::local_addresses;
use history::NodeId;
use linux::net::internal::{NameFault, NameTap, RequestTap, Rule, Tamperer, TcpSockets};
use linux::net::{ClientFilter, Namespace};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// What is to be done. Nodes that are down are left out.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum NamespaceRequest {
    /// Returns the [`NetworkView`] of a node; null if it is down.
    View(NodeId),
    /// Resets the connections of a node with these addresses at these ports of its own, or else at all but
    /// `spared`. Returns their number; null if it is down.
    Reset { node: NodeId, peers: BTreeSet<IpAddr>, ports: Option<BTreeSet<u16>>, spared: u16 },
    /// Cuts the links from and to the clients, or repairs them.
    CutClients { node: NodeId, cuts: [bool; 2], spared: u16 },
    /// Returns how many packets these two links have dropped so far.
    ClientDrops(NodeId),
    /// Begins a fault of requests at these servers, each with its addresses and ports.
    Tamper { number: u64, rule: Rule, servers: Vec<(NodeId, BTreeSet<Ipv4Addr>, BTreeSet<u16>)> },
    /// Returns what it has hit since the last call, and ends it if `ends`.
    TakeHits { number: u64, ends: bool },
    /// Begins a fault of the names that these nodes look up.
    DisturbNames { number: u64, fault: NameFault, nodes: Vec<NodeId> },
    /// Returns the lookups that it has hit since the last call, each as a node and a name, and ends it if
    /// `ends`.
    TakeLookups { number: u64, ends: bool },
}

/// The network of a running node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NetworkView {
    pub addresses: BTreeSet<IpAddr>,
    /// The addresses from which clients reach it.
    pub clients: BTreeSet<Ipv4Addr>,
    /// The TCP ports at which it listens.
    pub ports: BTreeSet<u16>,
}

/// Opens the network namespace of a node; `None` if it is down.
pub type OpenNetwork<'o> = &'o dyn Fn(NodeId) -> io::Result<Option<Namespace>>;

/// The faults that are in force in the namespaces. They end when this is dropped.
#[derive(Default)]
pub struct NamespaceFaults(Mutex<State>);

#[derive(Default)]
struct State {
    /// The address of the clients, if that is not the one from which this thread reaches the nodes.
    clients: Option<IpAddr>,
    filters: BTreeMap<NodeId, ClientFilter>,
    /// The packets that earlier filters have dropped.
    dropped: BTreeMap<NodeId, [u64; 2]>,
    requests: BTreeMap<u64, (Vec<RequestTap>, Arc<Mutex<Tamperer>>)>,
    names: BTreeMap<u64, Vec<(NodeId, NameTap)>>,
}

impl NamespaceFaults {
    /// Executes a request, on a thread that is where the clients are.
    ///
    /// # Errors
    /// If the kernel refuses, or a node has no namespace of its own.
    pub fn execute(&self, request: NamespaceRequest, open: OpenNetwork<'_>) -> Result<Value, Box<dyn Error>> {
        let clients = self.state().clients;
        let view = |network: &Namespace| view(network, clients);

        Ok(match request {
            NamespaceRequest::View(node) => json!(open(node)?.as_ref().map(view).transpose()?),
            NamespaceRequest::Reset { node, peers, ports, spared } => {
                let has_port = |port| ports.as_ref().map_or(port != spared, |ports| ports.contains(&port));
                json!(open(node)?.map(|network| reset(&network, &peers, has_port)).transpose()?)
            }
            NamespaceRequest::CutClients { node, cuts, spared } => {
                self.state().remove_filter(node);
                if cuts != [false; 2]
                    && let Some(network) = open(node)?
                {
                    let clients = Vec::from_iter(view(&network)?.clients);
                    self.state()
                        .filters
                        .insert(node, ClientFilter::install(&network, &clients, cuts, spared)?);
                }
                Value::Null
            }
            NamespaceRequest::ClientDrops(node) => json!(self.state().client_drops(node)?),

            NamespaceRequest::Tamper { number, rule, servers } => {
                let tamperer = Arc::new(Mutex::new(Tamperer::new(rule)));
                let begun = Instant::now();
                let mut taps = Vec::new();
                for (node, addresses, ports) in servers {
                    let Some(network) = open(node)? else { continue };
                    taps.push(RequestTap::install(
                        &network,
                        (addresses, ports),
                        Arc::clone(&tamperer),
                        begun,
                    )?);
                }
                self.state().requests.insert(number, (taps, tamperer));
                Value::Null
            }
            NamespaceRequest::TakeHits { number, ends } => {
                let mut state = self.state();
                let tamperer = state.requests.get(&number).map(|(_, tamperer)| Arc::clone(tamperer));
                state.requests.retain(|other, _| !ends || *other != number);
                json!(tamperer.map_or_else(Vec::new, |it| {
                    it.lock().unwrap_or_else(PoisonError::into_inner).take_hits()
                }))
            }

            NamespaceRequest::DisturbNames { number, fault, nodes } => {
                let mut taps = Vec::new();
                for node in nodes {
                    let Some(network) = open(node)? else { continue };
                    taps.push((node, NameTap::install(&network, fault)?));
                }
                self.state().names.insert(number, taps);
                Value::Null
            }
            NamespaceRequest::TakeLookups { number, ends } => {
                let mut state = self.state();
                let of_node = |(node, tap): &(NodeId, NameTap)| {
                    tap.take_names().into_iter().map(|name| (*node, name)).collect::<Vec<_>>()
                };
                let lookups: Vec<_> =
                    state.names.get(&number).into_iter().flatten().flat_map(of_node).collect();
                state.names.retain(|other, _| !ends || *other != number);
                json!(lookups)
            }
        })
    }

    /// Makes faults of clients concern the connections from this address.
    pub fn expect_clients_from(&self, address: IpAddr) {
        self.state().clients = Some(address);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn client_drops(&mut self, node: NodeId) -> Result<[u64; 2], Box<dyn Error>> {
        let now = self.filters.get_mut(&node).map(ClientFilter::dropped).transpose()?.unwrap_or_default();
        let before = self.dropped.get(&node).copied().unwrap_or_default();
        Ok([before[0] + now[0], before[1] + now[1]])
    }

    fn remove_filter(&mut self, node: NodeId) {
        if let Ok(dropped) = self.client_drops(node) {
            self.dropped.insert(node, dropped);
        }
        self.filters.remove(&node);
    }
}

fn view(network: &Namespace, clients: Option<IpAddr>) -> Result<NetworkView, Box<dyn Error>> {
    let own_source = |to: &IpAddr| {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        // This sends nothing.
        socket.connect((*to, 9)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    };
    let source =
        |to| if let IpAddr::V4(address) = clients.or_else(|| own_source(to))? { Some(address) } else { None };
    let addresses = network.inside(local_addresses)??;

    // Cuts of the clients' links need no ports, and work on kernels that cannot list sockets.
    let sockets = TcpSockets::of(network).ok().and_then(|mut sockets| sockets.all().ok()).unwrap_or_default();
    let ports = sockets.iter().filter(|socket| socket.listens()).map(|socket| socket.port()).collect();
    Ok(NetworkView { clients: addresses.iter().filter_map(source).collect(), addresses, ports })
}

fn reset(
    network: &Namespace,
    peers: &BTreeSet<IpAddr>,
    has_port: impl Fn(u16) -> bool,
) -> Result<usize, Box<dyn Error>> {
    let mut sockets = TcpSockets::of(network)?;
    let mut count = 0;
    for socket in sockets.all()? {
        let is_chosen = socket.peer().is_some_and(|peer| peers.contains(&peer)) && has_port(socket.port());
        count += usize::from(is_chosen && sockets.destroy(&socket)?);
    }
    Ok(count)
}
