//! Acts on the processes and network namespaces of containers, on the machine where they run. Requests and
//! answers are data, so that this works in the controller as well as in a helper container.
//!
//! The containers of a Compose file get their faults from a `Site`, which takes serialisable requests. It
//! runs in the controller if the controller is root on the engine's machine, and else in a helper container.
//! The controller stays on the user's machine, because suites, checks and client programs need the user's
//! files and programs.

use super::control::ContainerControl;
use super::network::{Attachment, ContainerNetwork};
use super::process::{ContainerProcess, NotVerified};
use super::tcp_sockets;
use crate::control::namespaces::{NamespaceFaults, NamespaceRequest};
use crate::control::node_control::NodeControl;
use crate::link::LinkCondition;
use crate::network::{Network, local_addresses};
use history::{Link, LinkFault, NodeId};
use linux::clock::ClockObserver;
use linux::net::Namespace;
use linux::process::Process;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::{Arc, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fs, io};

/// How long a new process may take to enter its container.
const ENTRY_TIME: Duration = Duration::from_millis(300);
/// How long a server may take to accept the connection of [`SiteRequest::Connects`].
const CONNECT_TIME: Duration = Duration::from_millis(800);

/// The init process of a container, as its engine reports it. The process is not touched before `/proc` has
/// confirmed that it is in the container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reported {
    pub container: String,
    pub pid: u32,
}

/// An operation that a [`Site`] executes. The answer is a JSON value.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SiteRequest {
    /// Returns the [`network_identity`] of the site.
    Identity,
    /// Returns the version of the program.
    Version,
    /// Returns whether a server accepts a TCP connection from the site.
    Connects(SocketAddr),
    /// Returns the PID of the first process of the container with this id; null if it has none on this
    /// machine.
    Find(String),
    /// Returns the addresses of the machine.
    Addresses,
    /// Returns the [`Sockets`] of a container; null if it has ended.
    Sockets(Reported),

    /// Names the addresses of all nodes, and the seed for link faults. It must precede all requests below.
    Attach(Vec<(NodeId, Vec<Attachment>)>, u64),
    /// Gives a node these addresses in place of all earlier ones.
    Readdress(NodeId, BTreeSet<IpAddr>),
    /// Names the address from which clients connect, if they are not on this machine.
    Clients(IpAddr),
    /// With `true`, makes the peers from which a node is cut off drop its replies until the node is
    /// registered. With `false`, ends the blocking.
    BlockReplies(NodeId, bool),
    /// Assigns a container to a node, and installs the link faults of the node in it. Returns the init
    /// [`Process`]; null if that process has ended.
    Register(NodeId, Reported),
    /// Returns whether a process has not ended.
    IsAlive(Process),

    /// Returns each link that was ever changed, whether it is cut, and its other faults.
    Links,
    /// Sets whether these links are cut (the `bool`), and their other faults.
    SetLinks(Vec<Link>, bool, LinkFault),
    /// Returns the counts of these links.
    Counts(Vec<Link>),
    /// Executes a request in the network namespaces of the nodes.
    InNamespaces(NamespaceRequest),

    /// Executes a request about the clocks or the resources of a node.
    Control(NodeId, agent::protocol::Request),
    /// Sends a signal to all processes of a node; with `only_first`, only to its init process.
    Signal { node: NodeId, pid: i32, signal: i32, only_first: bool },
    /// Like `Signal`, for the container with this id. Does nothing if the container has ended.
    SignalContainer { container: String, signal: i32, only_first: bool },
    /// Returns whether all threads of the node with this PID are stopped; null if it has ended.
    HasStopped(NodeId, i32),
    /// Returns the wall clock and the monotonic clock of a node's processes; null if none has read them since
    /// they were changed.
    Clocks(NodeId),
}

/// The TCP sockets of a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Sockets {
    pub listening: Vec<SocketAddr>,
    /// The remote ends of its connections.
    pub connected: Vec<SocketAddr>,
}

/// The containers of one run on this machine. Pauses and limits end with [`Site::release`], and all other
/// faults when this is dropped.
#[derive(Default)]
pub struct Site {
    namespaces: NamespaceFaults,
    network: OnceLock<ContainerNetwork>,
    control: ContainerControl,
    nodes: Mutex<BTreeMap<NodeId, RegisteredNode>>,
    /// The processes that are paused, by their identity.
    paused: Mutex<BTreeMap<Process, Arc<ContainerProcess>>>,
}

/// The present container of a node.
struct RegisteredNode {
    process: Arc<ContainerProcess>,
    clocks: ClockObserver,
}

/// Applies `change` to these links, whose faults `before` returns. Links that become alike are grouped for
/// one [`SiteRequest::SetLinks`], so that a partition begins at once.
pub fn changed_links(
    links: &[Link],
    before: impl Fn(&Link) -> Option<LinkCondition>,
    change: &dyn Fn(&mut LinkCondition),
) -> Vec<(LinkCondition, Vec<Link>)> {
    let mut groups = Vec::<(LinkCondition, Vec<Link>)>::new();
    for link in links {
        let mut condition = before(link).unwrap_or_default();
        change(&mut condition);
        match groups.iter_mut().find(|(of_group, _)| *of_group == condition) {
            Some((_, group)) => group.push(*link),
            None => groups.push((condition, vec![*link])),
        }
    }
    groups
}

/// Returns a text that two processes have in common only if they are in the same network namespace of the
/// same machine.
pub fn network_identity() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(format!("{} {}", boot.trim(), fs::read_link("/proc/self/ns/net").ok()?.display()))
}

impl Site {
    /// Executes a request.
    ///
    /// # Errors
    /// If the kernel refuses, or a process is not that of its container.
    pub fn execute(&self, request: SiteRequest) -> Result<Value, Box<dyn Error>> {
        Ok(match request {
            SiteRequest::Identity => json!(network_identity()),
            SiteRequest::Version => json!(env!("CARGO_PKG_VERSION")),
            SiteRequest::Connects(server) => json!(TcpStream::connect_timeout(&server, CONNECT_TIME).is_ok()),
            SiteRequest::Find(container) => {
                json!(ContainerProcess::find(&container).map(|process| process.identity().pid))
            }
            SiteRequest::Addresses => json!(local_addresses()?),
            SiteRequest::Sockets(reported) => json!(verify(&reported)?.as_ref().and_then(sockets)),

            SiteRequest::Attach(nodes, seed) => {
                self.network.get_or_init(|| ContainerNetwork::new(nodes.into_iter().collect(), seed));
                Value::Null
            }
            SiteRequest::Readdress(node, addresses) => json!(self.network()?.readdress(node, addresses)?),
            SiteRequest::Clients(address) => json!(self.namespaces.expect_clients_from(address)),
            SiteRequest::BlockReplies(node, true) => json!(self.network()?.block_replies(node)?),
            SiteRequest::BlockReplies(node, false) => json!(self.network()?.unblock_replies(node)?),
            SiteRequest::Register(node, reported) => {
                let Some(process) = verify(&reported)?.map(Arc::new) else { return Ok(Value::Null) };
                self.network()?.register(node, &process)?;
                self.control.register(node, &process);
                let clocks = ClockObserver::new(process.pid().as_raw());
                self.nodes.lock().insert(node, RegisteredNode { process: Arc::clone(&process), clocks });
                json!(process.identity())
            }
            SiteRequest::IsAlive(process) => json!(!process.is_gone()),

            SiteRequest::Links => {
                let conditions = self.network()?.conditions().into_iter();
                let links: Vec<(Link, _, _)> = conditions
                    .map(|(link, condition)| (link.into(), condition.cut, condition.impairment))
                    .collect();
                json!(links)
            }
            SiteRequest::SetLinks(links, cut, impairment) => {
                self.network()?
                    .change(&links, &|condition| *condition = LinkCondition { cut, impairment })?;
                Value::Null
            }
            SiteRequest::Counts(links) => json!(self.network()?.counts(&links)?),
            SiteRequest::InNamespaces(request) => {
                self.namespaces.execute(request, &|node| self.network_of(node))?
            }

            SiteRequest::Control(node, request) => json!(self.control.request(node, request, None)?),
            SiteRequest::Signal { node, pid, signal, only_first } => {
                json!(self.signal(self.control.registered(node, Pid::from_raw(pid))?, signal, only_first)?)
            }
            SiteRequest::SignalContainer { container, signal, only_first } => {
                if let Some(process) = ContainerProcess::find(&container) {
                    self.signal(Arc::new(process), signal, only_first)?;
                }
                Value::Null
            }
            SiteRequest::HasStopped(node, pid) => json!(self.control.is_stopped(node, Pid::from_raw(pid))),
            SiteRequest::Clocks(node) => {
                let times = self
                    .nodes
                    .lock()
                    .get_mut(&node)
                    .filter(|node| node.process.is_alive())
                    .and_then(|node| node.clocks.times());
                json!(times.map(|times| (times.wall_ns, times.monotonic_ns)))
            }
        })
    }

    fn network(&self) -> Result<&ContainerNetwork, &'static str> {
        self.network.get().ok_or("the nodes are not known yet; please report this bug")
    }

    /// Sends a signal, and keeps track of paused processes so that [`Site::release`] can resume them.
    fn signal(&self, process: Arc<ContainerProcess>, signal: i32, only_first: bool) -> io::Result<()> {
        let signal = Signal::try_from(signal)?;
        let mut paused = self.paused.lock();
        if signal == Signal::SIGSTOP {
            paused.insert(process.identity(), Arc::clone(&process));
        } else if signal == Signal::SIGCONT {
            paused.remove(&process.identity());
        }

        if only_first { process.signal_init(signal) } else { process.signal(signal) }
    }

    /// Ends all pauses, and removes all limits of resources. An engine cannot remove a frozen container.
    pub fn release(&self) {
        for process in std::mem::take(&mut *self.paused.lock()).into_values() {
            let _ended = process.signal(Signal::SIGCONT);
        }

        let nodes: Vec<_> = self.nodes.lock().keys().copied().collect();
        for node in nodes {
            let _ended = self.control.request(node, agent::protocol::Request::Release, None);
        }
    }

    /// Opens the network namespace of a node, which [`ContainerNetwork::register`] has found to be its own.
    fn network_of(&self, node: NodeId) -> io::Result<Option<Namespace>> {
        let Some(process) = self.nodes.lock().get(&node).map(|node| Arc::clone(&node.process)) else {
            return Ok(None);
        };
        let network = Namespace::of_process(process.identity().pid);
        // It is the container's only if the process was still running when it was opened.
        if process.is_alive() { network.map(Some) } else { Ok(None) }
    }
}

/// Returns the process that an engine has reported; `None` if it has ended.
fn verify(Reported { container, pid }: &Reported) -> Result<Option<ContainerProcess>, String> {
    let begin = Instant::now();
    loop {
        match ContainerProcess::verify(container, *pid) {
            Ok(process) => return Ok(Some(process)),
            Err(NotVerified::Missing) => return Ok(None),
            // A process that has ended is in no container any more.
            Err(_) if Process::of(*pid).is_none_or(Process::is_gone) => return Ok(None),
            Err(_) if begin.elapsed() < ENTRY_TIME => sleep(Duration::from_millis(10)),
            Err(why) => {
                return Err(format!(
                    "the engine reports process {pid} for it, but {why}. No process was touched"
                ));
            }
        }
    }
}

fn sockets(process: &ContainerProcess) -> Option<Sockets> {
    Some(Sockets {
        listening: tcp_sockets::listening(process).ok()?,
        connected: tcp_sockets::connections(process).ok()?,
    })
}
