//! Processes on this machine, with a proxy on every link between them.

mod proxied_link;
mod proxies;
mod proxy;

use crate::network::Network;
use crate::platform::{ChildProcess, Endpoint, Hosts, Placement, Platform};
use crate::platforms::runtime;
use crate::process;
use cluster::{Framing, HarnessError, Ports};
use history::{NodeId, Rng};
use linux::tether::Tether;
use nix::unistd::Pid;
use parking_lot::Mutex;
use proxied_link::ProxiedLink;
use proxies::Proxies;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use tokio::runtime::Runtime;
use tokio::sync::watch;

/// Runs nodes as processes on this machine's loopback interface. Needs no privileges, and affects only its
/// own processes, ports and directory.
#[derive(Debug, Clone, Copy, Default)]
pub struct LocalPlatform;

impl Platform for LocalPlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        framing: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let runtime = runtime()?;
        let within = runtime.enter();
        let proxies = Proxies::open(nodes, framing, rng);
        drop(within);
        let proxies = proxies.map_err(|why| HarnessError::new("open the proxies between nodes", why))?;
        Ok((runtime, Arc::new(LocalHosts { proxies })))
    }

    fn uses_proxies(&self) -> bool {
        true
    }
}

/// Processes that share this machine; only the links between them are separate.
#[derive(Debug)]
struct LocalHosts {
    proxies: Proxies,
}

impl Hosts for LocalHosts {
    fn placement(&self, node: NodeId) -> Placement {
        Placement {
            peers: self.proxies.peers_of(node),
            listen: IpAddr::V4(Ipv4Addr::LOCALHOST),
            ports: Ports::default(),
            parent: std::process::id(),
        }
    }

    fn spawn(&self, _: NodeId, mut command: Command) -> io::Result<Box<dyn ChildProcess>> {
        let child = command.spawn()?;
        let tether = Tether::hold(child.id());
        if let Err(why) = &tether {
            tracing::warn!("process {} may keep running if this program is killed: {why}", child.id());
        }
        Ok(Box::new(TetheredChild { child, tether: Mutex::new(tether.ok()) }))
    }

    fn starts_children(&self) -> bool {
        true
    }

    fn set_peer_address(&self, node: NodeId, peers: Option<SocketAddr>) {
        self.proxies.set_address(node, peers);
    }

    /// Returns a proxy that closes when the process ends. So connections to a dead node are refused, even if
    /// another process has its port by then.
    fn open_endpoint(&self, clients: SocketAddr) -> io::Result<Endpoint> {
        if clients.ip() != IpAddr::V4(Ipv4Addr::LOCALHOST) {
            // The address belongs to this node alone.
            return Ok(Endpoint { address: clients, proxy: None });
        }
        // Links of clients never have faults, so the random seed does not matter.
        let forth = Arc::new(ProxiedLink::new(Framing::Opaque, Rng::new(0)));
        let back = Arc::new(ProxiedLink::new(Framing::Opaque, Rng::new(0)));
        let (_, address) = watch::channel(Some(clients));
        let proxy = proxy::open(address, forth, back)?;
        Ok(Endpoint { address: proxy.address, proxy: Some(proxy) })
    }

    fn network(&self) -> &dyn Network {
        &self.proxies
    }
}

/// A process of a node. When it ends, or this program does, the rest of its process group is killed.
#[derive(Debug)]
struct TetheredChild {
    child: Child,
    tether: Mutex<Option<Tether>>,
}

impl ChildProcess for TetheredChild {
    fn pid(&self) -> Pid {
        ChildProcess::pid(&self.child)
    }

    /// Processes that the node has started must be gone before it is started again.
    fn await_exit(&self) -> io::Result<()> {
        process::await_exit(self.pid())?;
        drop(self.tether.lock().take());
        Ok(())
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        self.child.wait()
    }
}

impl ChildProcess for Child {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.id().cast_signed())
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        Child::wait(self)
    }
}
