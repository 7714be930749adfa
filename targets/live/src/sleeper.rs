//! Systems for tests of this crate that need processes, but no service.

use cluster::{
    Addresses, BoxFuture, Connecting, Framing, NodeCommand, NodeConfig, NodeStatus, Ports, System,
};
use history::{CallKind, NodeId, ProcessId};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A system with nodes that sleep for this number of seconds. They count as ready at once.
pub struct Sleeper(pub u32);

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
        NodeCommand { program: "sleep".into(), args: vec![self.0.to_string()], env: Vec::new() }
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        // Nothing connects to these addresses.
        let Ports { peers, clients, control } = config.ports;
        let [peers, clients, control] =
            [peers, clients, control].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        Ok(Some(Addresses { peers, clients, control }))
    }

    fn connect(&self, _: ProcessId, _: NodeId, _: SocketAddr) -> Connecting {
        Box::pin(std::future::ready(Err(io::Error::from(io::ErrorKind::Unsupported))))
    }

    fn status(&self, _: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        let status = NodeStatus { primary: true, term: 1, clock: None, members: None };
        Box::pin(std::future::ready(Some(status)))
    }
}

/// The system to which [`SlowSystem`] delegates everything except readiness.
const SLEEPER: Sleeper = Sleeper(60);

/// A system in which the first node is ready at once, and the other nodes only after two status requests.
#[derive(Default)]
pub struct SlowSystem {
    requests: AtomicU32,
}

impl System for SlowSystem {
    fn name(&self) -> String {
        SLEEPER.name()
    }

    fn serves(&self) -> Vec<CallKind> {
        SLEEPER.serves()
    }

    fn framing(&self) -> Framing {
        SLEEPER.framing()
    }

    fn node_command(&self, config: &NodeConfig) -> NodeCommand {
        SLEEPER.node_command(config)
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        let is_ready = config.node == NodeId(1) || self.requests.load(Ordering::SeqCst) > 1;
        if is_ready { SLEEPER.addresses(config) } else { Ok(None) }
    }

    /// No node that a fault starts is ready in time. The start of the cluster may take longer.
    fn start_timeout(&self) -> Duration {
        Duration::ZERO
    }

    fn connect(&self, process: ProcessId, node: NodeId, address: SocketAddr) -> Connecting {
        SLEEPER.connect(process, node, address)
    }

    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        SLEEPER.status(address)
    }
}
