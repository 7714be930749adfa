//! The pods of a run as the hosts of its cluster.
//!
//! Clients and commands run on this machine, which may be unable to reach pods. Their connections go through
//! the *relay*, a pod in the cluster. A [`Mirror`] opens local ports that lead through the relay to each node
//! and Service, and a thread keeps them pointed at the current pods. So a node has two addresses: that of its
//! current pod, and a *local address* on this machine, which stays when the pod is replaced.
//!
//! Clients connect to the pod of each node, unless the system's definition names a *client Service* for all.
//!
//! Kubernetes starts the processes, so [`Hosts::spawn`] only waits for a new container and takes it over.

use super::claim::Claim;
use super::disruptions::Disruptions;
use super::helper_pods::HelperPods;
use super::logs::Logs;
use super::machines::Machines;
use super::objects::Pod;
use super::processes::Processes;
use super::services::{self, Service};
use crate::control::namespaces::NamespaceRequest;
use crate::control::node_control::NodeControl;
use crate::network::Network;
use crate::platform::{ChildProcess, Endpoint, Hosts, Orchestrator, PORTS, Placement};
use crate::platforms::containers::helper_link::{Helper, Mirror, report_loss};
use crate::platforms::containers::site::SiteRequest;
use cluster::{Addresses, ClockTimes, HarnessError, NodeConfig, Orchestration};
use history::wording::joined;
use history::{Evidence, Injection, NodeId};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;

/// How often changes of pods are passed on, and a pod that is not ready is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long after their pods the Services may take to accept connections.
const SERVICE_TIME: Duration = Duration::from_secs(5);
/// If a round trip to the relay takes this long, requests may time out although the system works.
const STALL: Duration = Duration::from_secs(3);

/// What a node is on Kubernetes.
#[derive(Debug, Clone)]
pub struct PodNode {
    /// The name of the StatefulSet, the Deployment or the other owner of its pods.
    pub workload: String,
    /// The port to which clients connect, if they do.
    pub client_port: Option<u16>,
    /// The ports that commands may use, beside those that the pod declares.
    pub ports: BTreeSet<u16>,
}

/// What the hosts need to know about their run.
pub struct PodSetup {
    pub helpers: HelperPods,
    /// Whether a privileged helper pod runs on each machine, to inject faults.
    pub is_privileged: bool,
    pub nodes: BTreeMap<NodeId, PodNode>,
    /// The address of the Service of each reference node; `None` for other systems.
    pub reference_services: Option<BTreeMap<NodeId, IpAddr>>,
    /// The name of the Service through which clients connect.
    pub client_service: Option<String>,
    /// The seed for link faults.
    pub seed: u64,
}

/// The Service through which clients connect.
#[derive(Clone, Copy)]
struct ClientService {
    /// Its address in the cluster.
    in_cluster: SocketAddr,
    /// The address of this machine that leads there.
    local: SocketAddr,
}

/// The pods of a running cluster.
pub struct PodHosts {
    /// For the thread that reports a lost connection, which must not keep the hosts alive.
    this: Weak<PodHosts>,
    setup: PodSetup,
    processes: Arc<Processes>,
    disruptions: Disruptions,
    /// The pod from which clients connect, and the ports of this machine that lead there.
    relay: Arc<Helper>,
    mirror: Mirror,
    /// The local address of each node, which commands and clients get.
    local_addresses: BTreeMap<NodeId, IpAddr>,
    client_service: Option<ClientService>,
    /// The environment variables by which commands of the user find the cluster and its Services.
    environment: Vec<(String, String)>,
    /// The nodes whose present processes are ready.
    ready: Mutex<BTreeSet<NodeId>>,
    /// The thread that follows the pods until the end of the watch.
    follower: Mutex<Option<JoinHandle<()>>>,
    /// What the run holds in the Kubernetes cluster, until the cleanup releases it.
    claim: Claim,
}

impl PodHosts {
    /// Takes over the pods, which the roster must have assigned to their nodes. `relay` is the pod through
    /// which clients connect, and `relay_address` its address.
    ///
    /// # Errors
    /// If a helper does not start, or a Service or a port of this machine is missing.
    pub fn new(
        mut claim: Claim,
        relay: Arc<Helper>,
        relay_address: IpAddr,
        setup: PodSetup,
    ) -> Result<Arc<PodHosts>, HarnessError> {
        let watch = claim.watch()?;
        let footprint = claim.footprint.clone();
        let helpers = if setup.is_privileged { Some(setup.helpers.clone()) } else { None };
        let machines = Machines::new(helpers, setup.seed, relay_address);
        let pods: BTreeMap<NodeId, Pod> =
            setup.nodes.keys().filter_map(|node| Some((*node, watch.roster().pod(*node)?.clone()))).collect();
        // This starts the helper on each machine that has a node.
        for pod in pods.values() {
            machines.helper(&pod.machine)?;
        }

        let mirror = Mirror::new(&relay);
        let local_addresses = forward_nodes(&mirror, &setup.nodes, &pods);
        let all_services =
            if setup.reference_services.is_some() { Vec::new() } else { Service::all(&footprint.kubectl)? };
        let mut environment = services::open(&all_services, &mirror)
            .map_err(|why| HarnessError::new("open ports for the Services", why))?;
        environment.push(("TRIBUNAL_NAMESPACE".to_owned(), footprint.kubectl.namespace().to_owned()));
        if let Some(context) = footprint.kubectl.context() {
            environment.push(("TRIBUNAL_KUBE_CONTEXT".to_owned(), context.to_owned()));
        }
        let client_service = match &setup.client_service {
            Some(name) => Some(
                forward_client_service(name, &all_services, &setup.nodes, &mirror)
                    .map_err(|why| HarnessError::new(format!("use service = {name:?} in [client]"), why))?,
            ),
            None => None,
        };

        let mut logs = Logs::new(&footprint, claim.logs.clone(), &watch);
        let hosts = Arc::new_cyclic(|this| PodHosts {
            this: this.clone(),
            disruptions: Disruptions::new(footprint.clone(), Arc::clone(&watch), setup.helpers.patience),
            processes: Arc::new(Processes::new(Arc::clone(&watch), machines)),
            ready: Mutex::default(),
            follower: Mutex::default(),
            setup,
            relay,
            mirror,
            local_addresses,
            client_service,
            environment,
            claim,
        });

        let following = Arc::downgrade(&hosts);
        *hosts.follower.lock() = Some(thread::spawn(move || {
            while !watch.is_over() {
                if let Some(hosts) = following.upgrade() {
                    hosts.follow(&mut logs);
                }
                sleep(POLL_INTERVAL);
            }
        }));

        if footprint.owns_namespace() {
            hosts.await_services(&all_services);
        }
        Ok(hosts)
    }

    /// Waits until new Services accept connections, which is a moment after their pods are ready. A Service
    /// without pods never does, so the end of [`SERVICE_TIME`] is no error.
    fn await_services(&self, services: &[Service]) {
        let begin = Instant::now();
        for service in services {
            let address = SocketAddr::new(service.address, service.ports[0].number);
            while !self.connects(address) && begin.elapsed() < SERVICE_TIME {
                sleep(POLL_INTERVAL);
            }
        }
    }

    fn pod(&self, node: NodeId) -> Option<Pod> {
        self.processes.watch.roster().pod(node).cloned()
    }

    /// Passes on the present pods to the mirror, the helpers and the logs.
    fn follow(&self, logs: &mut Logs) {
        // The loss of a helper ends the run.
        let _lost = self.publish_addresses();
        for (node, pod) in self.local_addresses.keys().filter_map(|node| Some((*node, self.pod(*node)?))) {
            logs.follow(node, &pod);
        }
    }

    /// Passes the current addresses of the pods to the mirror and the helpers. The address of a deleted pod
    /// may be given to an unrelated pod, so it is withdrawn at once.
    fn publish_addresses(&self) -> Result<(), String> {
        self.processes.machines.readdress(|| {
            let mut all = BTreeMap::new();
            for node in self.local_addresses.keys() {
                let addresses = self.pod(*node).map(|pod| pod.addresses).unwrap_or_default();
                self.mirror.set_destination(node.0 as u8, addresses.first().copied());

                // Replies through a Service have its address.
                let service = self.setup.reference_services.as_ref().and_then(|services| services.get(node));
                all.insert(*node, addresses.iter().chain(service).copied().collect());
            }
            all
        })
    }

    /// Returns the node whose pod has this address.
    fn node_at(&self, address: IpAddr) -> Option<NodeId> {
        self.local_addresses
            .keys()
            .copied()
            .find(|node| self.pod(*node).is_some_and(|pod| pod.addresses.contains(&address)))
    }

    fn client_port(&self, node: NodeId) -> Option<u16> {
        if self.setup.reference_services.is_some() {
            return Some(PORTS.clients);
        }
        self.setup.nodes.get(&node)?.client_port
    }

    /// Returns whether the relay can connect to this address in the cluster.
    fn connects(&self, server: SocketAddr) -> bool {
        self.relay.ask(&SiteRequest::Connects(server)).unwrap_or(false)
    }

    /// Returns whether the pod of a node accepts connections at its port for clients, if it has one.
    fn listens(&self, node: NodeId) -> bool {
        let Some(address) = self.pod(node).and_then(|pod| pod.addresses.first().copied()) else {
            return false;
        };
        self.client_port(node).is_none_or(|port| self.connects(SocketAddr::new(address, port)))
    }

    /// Returns why the watch of the pods, the relay or a helper is lost; `None` while all of them work.
    fn loss(&self) -> Option<String> {
        let Processes { watch, machines, .. } = &*self.processes;
        let loss = watch.loss().or_else(|| self.relay.loss()).or_else(|| machines.loss())?;
        // The end of the run closes these connections itself.
        if watch.is_over() { None } else { Some(loss) }
    }
}

/// Opens the ports of each node on this machine, and returns the local address of each node.
fn forward_nodes(
    mirror: &Mirror,
    nodes: &BTreeMap<NodeId, PodNode>,
    pods: &BTreeMap<NodeId, Pod>,
) -> BTreeMap<NodeId, IpAddr> {
    let mut local_addresses = BTreeMap::new();
    let mut unreachable = BTreeSet::new();
    for (node, PodNode { workload, ports, .. }) in nodes {
        let declared = pods.get(node).into_iter().flat_map(|pod| &pod.ports);
        let (address, reasons) =
            mirror.forward_ports(node.0 as u8, &ports.iter().chain(declared).copied().collect());
        unreachable.extend(reasons.iter().map(|reason| format!("{workload} {reason}")));
        local_addresses.insert(*node, address);
    }

    if !unreachable.is_empty() {
        tracing::warn!(
            "commands and client programs must use Services to reach {}",
            joined(unreachable, ", and ")
        );
    }
    local_addresses
}

/// Opens a port of this machine for the clients' Service, which has this name.
fn forward_client_service(
    name: &str,
    all: &[Service],
    nodes: &BTreeMap<NodeId, PodNode>,
    mirror: &Mirror,
) -> Result<ClientService, String> {
    let index = all.iter().position(|service| service.name == name);
    let (Some(index), Some(slot)) = (index, index.and_then(services::slot)) else {
        let known = all.iter().map(|service| &*service.name).collect::<Vec<_>>().join(", ");
        return Err(format!("there is no such Service with an address of its own; Services: {known}"));
    };

    let pod_port = nodes.values().find_map(|node| node.client_port).unwrap_or_default();
    let port = all[index]
        .port_for(pod_port)
        .ok_or_else(|| format!("none of its ports has the targetPort {pod_port}"))?;
    let local = mirror.local_address(slot, port).map_err(|why| why.to_string())?;
    Ok(ClientService { in_cluster: SocketAddr::new(all[index].address, port), local })
}

impl Hosts for PodHosts {
    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        Arc::clone(&self.processes) as Arc<dyn NodeControl>
    }

    fn orchestrator(&self) -> Option<&dyn Orchestrator> {
        Some(self)
    }

    fn placement(&self, node: NodeId) -> Placement {
        Placement::direct(node, self.local_addresses.keys(), PORTS, |node| self.local_addresses[&node])
    }

    fn spawn(&self, node: NodeId, _: Command) -> io::Result<Box<dyn ChildProcess>> {
        self.ready.lock().remove(&node);
        let processes = &self.processes;
        let patience = self.setup.helpers.patience;
        let pod = processes.watch.wait(patience, |roster| processes.new_container(roster, node));
        let pod = pod.ok_or_else(|| io::Error::other("its pod does not run"))?;

        let process = self.publish_addresses().and_then(|()| processes.take_over(node, &pod));
        Ok(Box::new(process.map_err(io::Error::other)?))
    }

    /// Pods have no ready file. This checks whether the pod is ready, and records that for `known_addresses`.
    fn fetch_ready_file(&self, config: &NodeConfig) -> io::Result<()> {
        if self.pod(config.node).is_some_and(|pod| pod.is_ready) && self.listens(config.node) {
            self.ready.lock().insert(config.node);
        } else {
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn known_addresses(&self, node: NodeId) -> Option<Addresses> {
        let clients =
            SocketAddr::new(self.local_addresses[&node], self.client_port(node).unwrap_or_default());
        // Only a reference node reports its status at a port of its own.
        let control = match self.setup.reference_services {
            Some(_) => self.mirror.local_address(node.0 as u8, PORTS.control).ok()?,
            None => clients,
        };
        if !self.ready.lock().contains(&node) {
            return None;
        }
        Some(Addresses { peers: clients, clients, control })
    }

    fn open_endpoint(&self, at: SocketAddr) -> io::Result<Endpoint> {
        // Clients ask for a local address. The copy of a request goes to the address of the pod that got the
        // original, and must not pass a Service, which could choose another pod.
        let mut local = self.local_addresses.iter();
        let by_local_address = local.find(|(_, address)| **address == at.ip()).map(|(node, _)| *node);
        let node = by_local_address.or_else(|| self.node_at(at.ip())).ok_or(io::ErrorKind::NotFound)?;

        let address = match self.client_service {
            Some(service) if by_local_address.is_some() => service.local,
            _ => self.mirror.local_address(node.0 as u8, at.port())?,
        };
        Ok(Endpoint { address, proxy: None })
    }

    fn address_for_commands(&self, node: NodeId) -> Option<IpAddr> {
        self.local_addresses.get(&node).copied()
    }

    fn report_lost_hosts(&self, lost: UnboundedSender<NodeId>) {
        let hosts = self.this.clone();
        // A loss concerns all nodes and ends the run, so it is enough to report one of them.
        let node = self.local_addresses.keys().next().copied().unwrap_or(NodeId(1));
        report_loss(node, lost, move || hosts.upgrade().map(|hosts| hosts.loss().is_some()));
    }

    fn is_connected(&self, _: NodeId) -> bool {
        self.loss().is_none()
    }

    /// A lost connection cannot be restored, so this ends the run with the reason.
    fn reconnect(&self, _: NodeId) -> Result<(), HarnessError> {
        Err(HarnessError::new("go on with the pods", self.loss().unwrap_or_default()))
    }

    fn relay_failure(&self) -> Option<String> {
        match self.relay.ping() {
            Ok(wait) if wait >= STALL => {
                Some(format!("the connection to the cluster has stalled for {} s", wait.as_secs()))
            }
            Ok(_) => None,
            Err(why) => Some(why),
        }
    }

    fn graceful_stop(&self, node: NodeId) -> Option<(Signal, Duration)> {
        // The kubelet reports an exit about two seconds late.
        Some((Signal::SIGTERM, self.pod(node)?.grace + Duration::from_secs(3)))
    }

    /// The exit of a pod's container is no failure, since Kubernetes restarts it. A reference node is the
    /// exception: only a bug ends it.
    fn restarts(&self, _: NodeId, _: bool) -> bool {
        self.setup.reference_services.is_none()
    }

    fn network(&self) -> &dyn Network {
        &self.processes.machines
    }

    fn in_namespaces(&self, request: &NamespaceRequest) -> Option<Result<serde_json::Value, String>> {
        Some(self.processes.machines.in_namespaces(request))
    }

    fn has_name_server(&self) -> bool {
        true
    }

    fn observe_clocks(&self, node: NodeId) -> Option<ClockTimes> {
        let (wall_ns, monotonic_ns) =
            self.processes.machines.ask::<Option<_>>(node, &SiteRequest::Clocks(node)).ok()??;
        Some(ClockTimes { wall_ns, monotonic_ns })
    }

    fn are_external(&self) -> bool {
        true
    }

    /// All nodes are detached together.
    fn detach(&self, _: NodeId) {
        self.processes.watch.end();
    }

    fn clean_up(&self) -> Result<(), String> {
        // What pods log while they are removed must not reach the checks of logs.
        self.processes.watch.end();
        if let Some(follower) = self.follower.lock().take() {
            let _panicked = follower.join();
        }

        self.processes.machines.close();
        self.relay.close();
        self.claim.release()
    }
}

impl Orchestrator for PodHosts {
    fn has_new_process(&self, node: NodeId) -> bool {
        self.processes.new_container(&self.processes.watch.roster(), node).is_some()
    }

    fn accepts_clients(&self, node: NodeId) -> bool {
        match self.client_service {
            Some(service) => self.connects(service.in_cluster),
            None => self.listens(node),
        }
    }

    fn patience(&self) -> Duration {
        self.setup.helpers.patience
    }

    fn for_commands(&self) -> Orchestration {
        Orchestration { environment: self.environment.clone(), last_answer: self.relay.last_answer() }
    }

    fn disrupt(&self, kind: history::PodFault, nodes: &[NodeId]) -> Injection {
        self.disruptions.inject(kind, nodes)
    }

    fn settle(&self) -> Result<Vec<Evidence>, String> {
        self.disruptions.settle()
    }
}
