//! Acts inside the network namespaces of nodes. Requests and answers are data, so the nodes may be on the
//! machine of a helper.

use crate::network::local_addresses;
use history::NodeId;
use linux::net::{ClientFilter, NameFault, NameTap, Namespace, RequestTap, Rule, Tamperer, TcpSockets};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;

/// The port with which routes are looked up. Nothing is sent to it.
const DISCARD_PORT: u16 = 9;

/// What is to be done. Nodes that are down are left out.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum NamespaceRequest {
    /// Returns the [`NetworkView`] of a node; null if it is down.
    View(NodeId),
    /// Resets the connections between a node and the addresses `peers`: those at the node's local `ports`, or
    /// if that is `None`, at all ports but `spared`. Returns their number; null if the node is down.
    Reset { node: NodeId, peers: BTreeSet<IpAddr>, ports: Option<BTreeSet<u16>>, spared: u16 },
    /// Sets whether the links from and to the clients (in this order) are cut. The port `spared` stays open.
    CutClients { node: NodeId, cuts: [bool; 2], spared: u16 },
    /// Returns how many packets the links from and to the clients have dropped so far.
    ClientDrops(NodeId),
    /// Begins a fault of requests at these servers, each with its addresses and ports.
    Tamper { number: u64, rule: Rule, servers: Vec<(NodeId, BTreeSet<Ipv4Addr>, BTreeSet<u16>)> },
    /// Returns what the request fault `number` has hit since the last call, and ends the fault if `ends`.
    TakeHits { number: u64, ends: bool },
    /// Begins a fault of the names that these nodes look up.
    DisturbNames { number: u64, fault: NameFault, nodes: Vec<NodeId> },
    /// Returns the lookups that the name fault `number` has hit since the last call, each as a node and a
    /// name, and ends the fault if `ends`.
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
    /// The faults of requests, by their numbers.
    requests: BTreeMap<u64, RequestFault>,
    /// The faults of names, by their numbers.
    names: BTreeMap<u64, Vec<(NodeId, NameTap)>>,
}

/// A fault of requests that is in force.
struct RequestFault {
    /// One for each server. The fault ends when they are dropped.
    _taps: Vec<RequestTap>,
    tamperer: Arc<Mutex<Tamperer>>,
}

impl NamespaceFaults {
    /// Executes a request. The calling thread must be in the network of the clients, unless
    /// [`NamespaceFaults::expect_clients_from`] has set their address.
    ///
    /// # Errors
    /// If the kernel refuses, or a node has no namespace of its own.
    pub fn execute(&self, request: NamespaceRequest, open: OpenNetwork<'_>) -> Result<Value, Box<dyn Error>> {
        let clients = self.0.lock().clients;

        Ok(match request {
            NamespaceRequest::View(node) => match open(node)? {
                Some(network) => json!(view(&network, clients)?),
                None => Value::Null,
            },
            NamespaceRequest::Reset { node, peers, ports, spared } => {
                let Some(network) = open(node)? else { return Ok(Value::Null) };
                json!(reset(&network, &peers, ports.as_ref(), spared)?)
            }
            NamespaceRequest::CutClients { node, cuts, spared } => {
                self.0.lock().remove_filter(node);
                if cuts != [false; 2]
                    && let Some(network) = open(node)?
                {
                    let clients: Vec<_> = view(&network, clients)?.clients.into_iter().collect();
                    self.0
                        .lock()
                        .filters
                        .insert(node, ClientFilter::install(&network, &clients, cuts, spared)?);
                }
                Value::Null
            }
            NamespaceRequest::ClientDrops(node) => json!(self.0.lock().client_drops(node)?),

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
                self.0.lock().requests.insert(number, RequestFault { _taps: taps, tamperer });
                Value::Null
            }
            NamespaceRequest::TakeHits { number, ends } => {
                let mut state = self.0.lock();
                let Some(fault) = state.requests.get(&number) else { return Ok(json!([])) };
                let tamperer = Arc::clone(&fault.tamperer);
                // The taps end first, so that no hit follows the last ones that are taken.
                if ends {
                    state.requests.remove(&number);
                }
                let hits = tamperer.lock().take_hits();
                json!(hits)
            }

            NamespaceRequest::DisturbNames { number, fault, nodes } => {
                let mut taps = Vec::new();
                for node in nodes {
                    let Some(network) = open(node)? else { continue };
                    taps.push((node, NameTap::install(&network, fault)?));
                }
                self.0.lock().names.insert(number, taps);
                Value::Null
            }
            NamespaceRequest::TakeLookups { number, ends } => {
                let mut state = self.0.lock();
                let mut lookups = Vec::new();
                for (node, tap) in state.names.get(&number).into_iter().flatten() {
                    lookups.extend(tap.take_names().into_iter().map(|name| (*node, name)));
                }
                if ends {
                    state.names.remove(&number);
                }
                json!(lookups)
            }
        })
    }

    /// Makes faults of clients concern the connections from this address.
    pub fn expect_clients_from(&self, address: IpAddr) {
        self.0.lock().clients = Some(address);
    }
}

impl State {
    fn client_drops(&mut self, node: NodeId) -> Result<[u64; 2], Box<dyn Error>> {
        let now = match self.filters.get_mut(&node) {
            Some(filter) => filter.dropped()?,
            None => [0, 0],
        };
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

/// Describes a network. `known_client` is the address of the clients, if they are not where this thread is.
fn view(network: &Namespace, known_client: Option<IpAddr>) -> Result<NetworkView, Box<dyn Error>> {
    let addresses = network.inside(local_addresses)??;

    // Cuts of the clients' links need no ports, and work on kernels that cannot list sockets.
    let sockets = TcpSockets::of(network).ok().and_then(|mut sockets| sockets.all().ok()).unwrap_or_default();
    let ports = sockets.iter().filter(|socket| socket.listens()).map(|socket| socket.port()).collect();

    let mut clients = BTreeSet::new();
    for address in &addresses {
        if let Some(IpAddr::V4(client)) =
            known_client.or_else(|| agent::preferred_source((*address, DISCARD_PORT).into()))
        {
            clients.insert(client);
        }
    }
    Ok(NetworkView { addresses, clients, ports })
}

/// Executes [`NamespaceRequest::Reset`].
fn reset(
    network: &Namespace,
    peers: &BTreeSet<IpAddr>,
    ports: Option<&BTreeSet<u16>>,
    spared: u16,
) -> Result<usize, Box<dyn Error>> {
    let mut sockets = TcpSockets::of(network)?;
    let mut count = 0;
    for socket in sockets.all()? {
        let has_peer = socket.peer().is_some_and(|peer| peers.contains(&peer));
        let has_port = match ports {
            Some(ports) => ports.contains(&socket.port()),
            None => socket.port() != spared,
        };
        if has_peer && has_port && sockets.destroy(&socket)? {
            count += 1;
        }
    }
    Ok(count)
}
