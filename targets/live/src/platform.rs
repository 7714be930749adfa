//! The interfaces of the platforms that nodes run on, and of the hosts of one cluster.
//!
//! A [`Platform`] is a kind of target, such as `--on docker`. It sets up the [`Hosts`] of one run, which
//! start each node as a [`ChildProcess`] and provide the network between the nodes. Hosts in the simulator
//! also offer a [`Simulation`], and those in Kubernetes an [`Orchestrator`]. Most methods have defaults, so a
//! platform overrides only what differs.

use crate::control::local_control::LocalControl;
use crate::control::namespaces::NamespaceRequest;
use crate::control::node_control::NodeControl;
use crate::network::Network;
use crate::process;
use cluster::{Addresses, ClockTimes, Framing, HarnessError, NodeCommand, NodeConfig, Ports, SentMessage};
use history::{CrashPoint, End, Evidence, FaultKind, Injection, NodeId, PodFault, Rng, ServiceTraffic, Time};
use linux::net::{Hit, Rule};
use linux::virtual_time::{PausedThread, Reached};
use nix::unistd::Pid;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::AbortHandle;

/// The ports of every node that has a network namespace of its own.
pub(crate) const PORTS: Ports = Ports { peers: 7001, clients: 7002, control: 7003 };

/// Where nodes run: as processes of this machine, in network namespaces, in containers, or on hosts over SSH.
pub trait Platform {
    /// Sets up the hosts of these nodes, and the asynchronous runtime from which all of them can be reached.
    /// Proxies use `framing` to split streams into messages; link faults use `rng` to choose the messages
    /// that they affect.
    ///
    /// # Errors
    /// If the operating system refuses.
    fn set_up(
        &self,
        nodes: &[NodeId],
        framing: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError>;

    /// Checks whether faults of this kind can be injected on this platform.
    ///
    /// # Errors
    /// If it does not: why, and what to do about it.
    fn check_fault(&self, _: FaultKind) -> Result<(), String> {
        Ok(())
    }

    /// Returns the message why members cannot change if the cluster has no spare node, and what to do about
    /// it.
    fn no_spares_advice(&self) -> &'static str {
        "the cluster has no spare node that could join"
    }

    /// Whether links between nodes run through proxies, which is where faults are injected.
    fn uses_proxies(&self) -> bool {
        false
    }

    /// Whether nodes run on this machine, so that faults need this machine's support.
    fn is_local(&self) -> bool {
        true
    }

    /// Checks whether faults can act inside a network namespace of each node. Elsewhere nothing proves that a
    /// socket is one of the node.
    ///
    /// # Errors
    /// If not: why, and what to do about it.
    fn check_node_namespaces(&self) -> Result<(), String> {
        let has_own_networks = (self.is_local() && !self.uses_proxies()) || self.is_simulated();
        let advice = "it needs a network namespace for each node on this machine: use --on netns or docker";
        if has_own_networks { Ok(()) } else { Err(advice.to_owned()) }
    }

    /// Checks whether its hosts have an `Orchestrator` that can disrupt nodes.
    ///
    /// # Errors
    /// If not: why, and what to do about it.
    fn check_disruptions(&self) -> Result<(), String> {
        Err("it needs --on kubernetes".to_owned())
    }

    /// Returns where the nodes are, if the name of the target does not say that.
    fn place(&self) -> Option<String> {
        None
    }

    /// Whether its hosts have a `Simulation`.
    fn is_simulated(&self) -> bool {
        false
    }
}

/// The hosts of a running cluster, one for each node, and the network between them. They start the nodes'
/// processes.
pub trait Hosts: Send + Sync {
    /// Returns the addresses, ports and parent process that a node must be configured with.
    fn placement(&self, node: NodeId) -> Placement;

    /// Returns a node's configuration with the paths on its host, which may differ from those on this
    /// machine.
    fn config_on_host(&self, config: &NodeConfig) -> NodeConfig {
        config.clone()
    }

    /// Returns the interface that injects faults into the nodes' processes. The default suits only processes
    /// that this program has started on this machine, outside of containers.
    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        Arc::new(LocalControl::default())
    }

    /// If a node runs on another machine, copies its ready file to this one. In that file the node announces
    /// its addresses.
    ///
    /// # Errors
    /// If it cannot be copied.
    fn fetch_ready_file(&self, _: &NodeConfig) -> io::Result<()> {
        Ok(())
    }

    /// From now on, sends the id of each node with a host that this program has lost the connection to. That
    /// is an error of the harness, not of the system under test.
    fn report_lost_hosts(&self, _: UnboundedSender<NodeId>) {}

    /// Whether this program is connected to the host of a node, as far as is known.
    fn is_connected(&self, _: NodeId) -> bool {
        true
    }

    /// Whether the host of a node is still executing earlier requests, so that a signal may reach the node
    /// late.
    fn is_busy(&self, _: NodeId) -> bool {
        false
    }

    /// Reconnects to the host of a node and restores everything there except the node's process. May block.
    ///
    /// # Errors
    /// If it cannot be reached any more.
    fn reconnect(&self, node: NodeId) -> Result<(), HarnessError> {
        Err(HarnessError::new(format!("reach the host of {node}"), "the connection was never lost"))
    }

    /// Adapts `launch`, the command that starts a node, to the node's host. For a container, for example, it
    /// becomes the argument of `docker run`.
    ///
    /// # Errors
    /// If the operating system does not provide what that needs.
    fn command_on_host(&self, _: &NodeConfig, launch: NodeCommand) -> io::Result<NodeCommand> {
        Ok(launch)
    }

    /// Starts a process on a node's host. The calling thread must do nothing else and live as long as the
    /// process, which is killed when the thread ends. So no node outlives a controller that was killed.
    ///
    /// # Errors
    /// If it cannot be started.
    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>>;

    /// Whether [`Hosts::spawn`] makes the node's process a descendant of the calling thread, and not of a
    /// container engine or another machine.
    fn starts_children(&self) -> bool {
        false
    }

    /// Returns a node's addresses if they are known in advance; `None` if the node has to announce them.
    fn known_addresses(&self, _: NodeId) -> Option<Addresses> {
        None
    }

    /// Sets the address on which a node listens for its peers, so that proxies forward connections there;
    /// `None` if the node is down. Hosts without proxies have nothing to do.
    fn set_peer_address(&self, _: NodeId, _: Option<SocketAddr>) {}

    /// Opens the endpoint through which clients reach the node that listens at `clients`. Must be called
    /// within the asynchronous runtime. By default clients connect to the node directly, which is right if
    /// its address is not reused, and its kernel refuses connections while it is down.
    ///
    /// # Errors
    /// If the operating system refuses.
    fn open_endpoint(&self, clients: SocketAddr) -> io::Result<Endpoint> {
        Ok(Endpoint { address: clients, proxy: None })
    }

    /// Returns the network between the nodes.
    fn network(&self) -> &dyn Network;

    /// Returns a warning for each running node with a connection to another one that link faults do not
    /// affect. May block.
    fn unaffected_connections(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the user expects a node to be started again after it has exited by itself, as with `restart`
    /// in a Compose file. Such an exit is no anomaly.
    fn restarts(&self, _: NodeId, _has_failed: bool) -> bool {
        false
    }

    /// Returns the signal that a node gets in place of SIGTERM, and how long it may take to exit, if its
    /// container defines them.
    fn graceful_stop(&self, _: NodeId) -> Option<(nix::sys::signal::Signal, Duration)> {
        None
    }

    /// Makes a running node as silent as a machine without power, also after it is killed.
    ///
    /// # Errors
    /// If that is not possible: why, and what to do about it.
    fn silence(&self, _: NodeId) -> Result<(), String> {
        Err("the node has no network of its own; use --on netns".to_owned())
    }

    /// Forgets the connections of a silenced node, and ends its silence. Other nodes are not affected.
    ///
    /// # Errors
    /// If the connections cannot be forgotten. The silence ends all the same.
    fn end_silence(&self, _: NodeId) -> Result<(), String> {
        Ok(())
    }

    /// Returns the simulator that controls all threads and packets of the nodes; `None` for real hosts.
    fn simulation(&self) -> Option<&dyn Simulation> {
        None
    }

    /// Returns how a helper that carries the connections of clients has failed, if one has. May block.
    fn relay_failure(&self) -> Option<String> {
        None
    }

    /// Returns the orchestrator that starts and replaces the processes of the nodes; `None` if this program
    /// does that.
    fn orchestrator(&self) -> Option<&dyn Orchestrator> {
        None
    }

    /// Whether each node is a process of this machine with a network namespace of its own.
    fn has_own_networks(&self) -> bool {
        false
    }

    /// Executes a request inside the network namespaces of the nodes; `None` if the caller is to open them by
    /// their processes.
    fn in_namespaces(&self, _: &NamespaceRequest) -> Option<Result<serde_json::Value, String>> {
        None
    }

    /// Whether the nodes look names up at a name server, and not in a hosts file.
    fn has_name_server(&self) -> bool {
        false
    }

    /// Returns what the clocks of a node's processes show, if the hosts observe that in place of the node.
    /// May block.
    fn observe_clocks(&self, _: NodeId) -> Option<ClockTimes> {
        None
    }

    /// Returns the address at which commands of the user reach all ports of a node, if that is not the one of
    /// its endpoint.
    fn address_for_commands(&self, _: NodeId) -> Option<IpAddr> {
        None
    }

    /// Returns the words before a command that is to run in the container of an external node; `None` if it
    /// has none that ends with the run.
    fn exec_command(&self, _: NodeId) -> Option<Vec<String>> {
        None
    }

    /// Whether the nodes are external: they ran before the cluster was started and keep running when it is
    /// stopped.
    fn are_external(&self) -> bool {
        false
    }

    /// Returns what the user must do so that a reference node starts on these hosts. The end of the node's
    /// log follows it.
    fn reference_node_advice(&self) -> &'static str {
        ""
    }

    /// Stops managing an external node, which keeps running.
    fn detach(&self, _: NodeId) {}

    /// Removes the hosts after all processes on them have ended.
    ///
    /// # Errors
    /// If something is left: what, where, and how to remove it.
    fn clean_up(&self) -> Result<(), String> {
        Ok(())
    }
}

/// The faults and observations that the simulator provides directly. Real hosts need other mechanisms for
/// them, or do not have them.
pub trait Simulation {
    /// Resets the connections between a node and `others`, and returns their number. With `accepted_at`, only
    /// those that the node has accepted are reset: `Some(None)` at any port, and `Some(Some(port))` at that
    /// port.
    fn reset_connections(
        &self,
        node: NodeId,
        others: &[End],
        accepted_at: Option<Option<u16>>,
    ) -> Result<usize, String>;

    /// Returns the address of a node, or of the clients.
    fn address(&self, end: End) -> Ipv4Addr;

    /// Returns how many packets with data a node has sent to other nodes and to the clients.
    fn packets_sent(&self, node: NodeId) -> Option<usize>;

    /// Begins the fault of requests or connections with this number.
    fn tamper(&self, number: u64, rule: Rule) -> Result<(), String>;

    /// Returns what the fault with this number has affected since the last call. With `ends`, it also ends
    /// the fault.
    fn take_hits(&self, number: u64, ends: bool) -> Vec<Hit>;

    /// Delays single threads of the nodes at random moments during this time.
    fn delay_threads(&self, time: Duration) -> Result<(), String>;

    /// Pauses one of the next threads of a node that make a system call.
    fn pause_thread(&self, node: NodeId);

    /// Returns the thread of a node that is paused, if one is.
    fn paused_thread(&self, node: NodeId) -> Option<PausedThread>;

    /// Lets all paused threads go on, and returns their number.
    fn resume_threads(&self) -> usize;

    /// Returns what the connections of nodes and clients have carried so far.
    fn traffic(&self) -> Vec<ServiceTraffic>;

    /// Returns the packets between nodes so far. `now` is the time of the cluster.
    fn take_packets(&self, now: &dyn Fn() -> Time) -> Vec<SentMessage>;

    /// Makes all later random choices with `rng`.
    fn reseed(&self, rng: Rng);

    /// Sets the crash points: the system calls at which nodes are stopped for a moment. They replace the
    /// earlier ones.
    fn await_calls(&self, points: Vec<CrashPoint>);

    /// Changes what is done with the steps of the nodes.
    fn count_steps(&self, counting: history::steps::Counting);

    /// Returns what was counted since then.
    fn counted_steps(&self) -> history::steps::Counted;

    /// Returns the calls at which nodes were stopped since this was last called.
    fn take_reached(&self) -> Vec<Reached>;
}

/// A system, such as Kubernetes, that starts and replaces the processes of nodes by itself, on other
/// machines. [`Hosts::spawn`] only takes such a process over.
pub trait Orchestrator {
    /// Returns whether a node has a process that was not taken over yet.
    fn has_new_process(&self, node: NodeId) -> bool;

    /// Returns whether a connection to the endpoint of a node would arrive. The endpoint itself accepts all.
    /// May block.
    fn accepts_clients(&self, node: NodeId) -> bool;

    /// Returns how long it may take to start a node.
    fn patience(&self) -> Duration;

    /// Returns how commands of the user find the cluster.
    fn for_commands(&self) -> cluster::Orchestration;

    /// Disrupts these nodes, and waits until that shows.
    fn disrupt(&self, kind: PodFault, nodes: &[NodeId]) -> Injection;

    /// Ends all disruptions, and waits until the nodes are replaced. Returns the replacements, or why one is
    /// missing.
    fn settle(&self) -> Result<Vec<Evidence>, String>;
}

/// What a node's host determines of the node's configuration: addresses, ports and the parent process.
#[derive(Debug, Clone)]
pub struct Placement {
    /// The address at which the node reaches each of its peers.
    pub peers: Vec<(NodeId, SocketAddr)>,
    /// The address on which the node listens.
    pub listen: IpAddr,
    /// The ports on which the node listens.
    pub ports: Ports,
    /// The PID of the process that starts the node, as seen in the node's PID namespace; 0 if the node cannot
    /// see it. Nodes exit when this process does.
    pub parent: u32,
}

impl Placement {
    /// Returns the placement of `node` if each of `nodes` has an address of its own, at which the others
    /// reach it directly, and all listen on the same `ports`. The node cannot see its parent process.
    pub(crate) fn direct<'n>(
        node: NodeId,
        nodes: impl IntoIterator<Item = &'n NodeId>,
        ports: Ports,
        address: impl Fn(NodeId) -> IpAddr,
    ) -> Placement {
        let peers = nodes.into_iter().copied().filter(|peer| *peer != node);
        let peers = peers.map(|peer| (peer, SocketAddr::new(address(peer), ports.peers)));
        Placement { peers: peers.collect(), listen: address(node), ports, parent: 0 }
    }
}

/// A process of a node that was started by this program, on this machine or another one.
pub trait ChildProcess {
    /// Returns the PID of the process, which is also the id of its process group. Killing that group kills
    /// the node.
    fn pid(&self) -> Pid;

    /// Waits until the process has exited. A child of this process is not reaped, so that its PID is not
    /// reused yet.
    ///
    /// # Errors
    /// If it cannot be waited for.
    fn await_exit(&self) -> io::Result<()> {
        Ok(process::await_exit(self.pid())?)
    }

    /// Returns the exit status if another machine has reported it; otherwise [`ChildProcess::wait`] returns
    /// it.
    fn reported_exit_status(&self) -> Option<ExitStatus> {
        None
    }

    /// Copies the node's log to this machine, if the node runs on another one. While data arrives, this calls
    /// `on_progress` again and again.
    ///
    /// # Errors
    /// If it cannot be copied.
    fn fetch_log(&mut self, _: &Path, _on_progress: &dyn Fn()) -> io::Result<()> {
        Ok(())
    }

    /// Returns whether the process has run on while nothing copied its output to the log.
    fn has_lost_output(&self) -> bool {
        false
    }

    /// Returns why the exit status is unknown, if the connection to the node's host was lost; otherwise
    /// `None`.
    fn connection_loss(&self) -> Option<String> {
        None
    }

    /// Whether an orchestrator has ended the process in order to replace it. Such an exit is expected.
    fn is_replaced(&self) -> bool {
        false
    }

    /// Waits until the process has exited, reaps it and returns the node's exit status.
    ///
    /// # Errors
    /// If it is not a child of this process.
    fn wait(&mut self) -> io::Result<ExitStatus>;
}

/// The address at which clients reach one process of a node.
#[derive(Debug)]
pub struct Endpoint {
    /// The address to connect to.
    pub address: SocketAddr,
    /// The proxy at this address, which closes when the node's process ends; `None` if clients connect to the
    /// node directly.
    pub proxy: Option<Proxy>,
}

/// A running proxy, which forwards connections to one node and applies the faults of the links. Dropping it
/// closes its port and all its connections.
#[derive(Debug)]
pub struct Proxy {
    /// The address on which the proxy listens.
    pub address: SocketAddr,
    /// The task that accepts and carries its connections.
    pub(crate) task: AbortHandle,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}
