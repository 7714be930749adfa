//! A system and a cluster for tests of this crate that need processes, but no service.

use crate::cluster_state::ClusterState;
use crate::faults::Injector;
use crate::node::{EXIT_TIMEOUT, Node};
use crate::platform::{Hosts, Platform};
use crate::platforms::local::LocalPlatform;
use cluster::{
    Addresses, BoxFuture, ClusterEvent, Connecting, Framing, NodeCommand, NodeConfig, NodeStatus, Ports,
    System,
};
use history::{CallKind, NodeId, ProcessId, Rng};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// A system with nodes that sleep. The first node is ready at once, and the other nodes only after two status
/// requests.
pub struct Sleeper {
    /// How long each process sleeps before it exits.
    pub seconds: u32,
    /// How long a node that a fault starts may take to be ready. The start of the cluster may take longer.
    pub start_timeout: Duration,
    pub status_requests: AtomicU32,
}

impl Default for Sleeper {
    fn default() -> Sleeper {
        Sleeper { seconds: 60, start_timeout: Duration::from_secs(10), status_requests: AtomicU32::new(0) }
    }
}

impl System for Sleeper {
    fn name(&self) -> String {
        "sleeper".to_owned()
    }

    fn serves(&self) -> Vec<CallKind> {
        Vec::new()
    }

    fn framing(&self) -> Framing {
        Framing::Opaque
    }

    fn node_command(&self, _: &NodeConfig) -> NodeCommand {
        NodeCommand { program: "sleep".into(), args: vec![self.seconds.to_string()], env: Vec::new() }
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        if config.node != NodeId(1) && self.status_requests.load(Ordering::SeqCst) < 2 {
            return Ok(None);
        }
        // Nothing connects to these addresses.
        let Ports { peers, clients, control } = config.ports;
        let [peers, clients, control] =
            [peers, clients, control].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        Ok(Some(Addresses { peers, clients, control }))
    }

    fn start_timeout(&self) -> Duration {
        self.start_timeout
    }

    fn connect(&self, _: ProcessId, _: NodeId, _: SocketAddr) -> Connecting {
        Box::pin(std::future::ready(Err(io::Error::from(io::ErrorKind::Unsupported))))
    }

    fn status(&self, _: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        self.status_requests.fetch_add(1, Ordering::SeqCst);
        let status = NodeStatus { primary: true, ..NodeStatus::default() };
        Box::pin(std::future::ready(Some(status)))
    }
}

/// A cluster of [`Sleeper`]s on this machine. Its nodes are killed when it is dropped.
pub struct Bench {
    pub runtime: Runtime,
    pub cluster: Arc<ClusterState>,
    pub injector: Arc<Injector>,
    pub events: mpsc::Receiver<ClusterEvent>,
    /// The first node.
    pub node: Arc<Node>,
    _directory: TempDir,
}

impl Bench {
    /// Creates a cluster of this many nodes without starting them.
    pub fn new(nodes: u16, system: Sleeper) -> Bench {
        Bench::on_wrapped_hosts(nodes, system, |hosts| hosts)
    }

    /// Like [`Bench::new`], on the hosts that `wrap` makes of those of this machine.
    pub fn on_wrapped_hosts(
        nodes: u16,
        system: Sleeper,
        wrap: impl FnOnce(Arc<dyn Hosts>) -> Arc<dyn Hosts>,
    ) -> Bench {
        let directory = tempfile::tempdir().unwrap();
        let rng = Rng::new(1);
        let ids = NodeId::all(nodes);
        let (runtime, hosts) = LocalPlatform.set_up(&ids, Framing::Opaque, &rng).unwrap();
        let (sender, events) = mpsc::channel();
        let system = Arc::new(system);
        let cluster =
            ClusterState::set_up(system, wrap(hosts), (&ids[..], &[]), directory.path(), &rng, false, sender);
        let cluster = Arc::new(cluster.unwrap());
        let injector = Arc::new(Injector::new(Arc::clone(&cluster), &rng));
        let node = Arc::clone(&cluster.nodes[&NodeId(1)]);
        Bench { runtime, cluster, injector, events, node, _directory: directory }
    }

    /// Starts the process of the first node.
    pub fn start_node(&self) {
        let cluster = self.cluster.members.joined_cluster(self.node.id());
        self.runtime.block_on(self.node.start(cluster)).unwrap();
    }

    /// Waits until the process of a node has exited.
    pub fn wait_for_exit(&self, node: &Node) {
        self.runtime.block_on(node.wait_until_down(EXIT_TIMEOUT)).unwrap();
        node.join_thread();
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        for node in self.cluster.nodes.values() {
            node.kill().unwrap();
            self.wait_for_exit(node);
        }
    }
}
