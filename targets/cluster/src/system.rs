//! A system under test: how to run one of its nodes, and how to communicate with it.
//!
//! A target runs the nodes, and uses [`System`] for everything that depends on the system: the command of a
//! node, its addresses, its status, and the connections of clients ([`Client`]). Each node has three
//! addresses: for peers, for clients, and a *control* address for the harness, which no fault affects.
//!
//! In names such as [`OwnStep`], *own* refers to a custom fault, which the user has defined.

use crate::{AdminRequest, Numbers, StatusRules};
use crate::{Commands, MembershipInterface};
use history::{
    Call, CallId, CallKind, Membership, MembershipChange, MessageKind, NodeId, Outcome, ProcessId,
};
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

/// The name of the file beside a node's log to which its client programs write.
pub const CLIENT_LOG: &str = "client.log";

/// The environment variable that is set if `/etc/hosts` belongs to the node alone, as in a container that was
/// created for it.
pub const OWN_HOSTS_FILE: &str = "TRIBUNAL_OWN_HOSTS_FILE";

/// The environment variable in which another process of Tribunal gets its task as JSON: a test, or a node to
/// supervise. A task has passwords, and all users can read the arguments of a process, but not its
/// environment. The user's programs do not inherit it.
pub const TASK_VARIABLE: &str = "TRIBUNAL_TASK";

/// The file in the directory of a node that its processes see as `/etc/hosts`.
pub const HOSTS_FILE: &str = "etc-hosts";
/// The file beside it that they see as `/etc/resolv.conf`.
pub const RESOLVER_FILE: &str = "etc-resolv.conf";

/// A kind of system under test, such as a database: how to start its nodes, how clients connect to them, and
/// what it supports.
pub trait System: Send + Sync {
    /// Returns the system's name on the command line.
    fn name(&self) -> String;

    /// Returns the kinds of operations that clients can request from the system.
    fn serves(&self) -> Vec<CallKind>;

    /// Returns how the streams between peers are divided into messages, so that a proxy can drop, duplicate
    /// and reorder whole messages.
    fn framing(&self) -> Framing;

    /// Returns the command that runs one node with this configuration. The caller starts it.
    fn node_command(&self, config: &NodeConfig) -> NodeCommand;

    /// Reads the addresses at which the node with this configuration listens; `None` while the node is not
    /// ready.
    ///
    /// # Errors
    /// `InvalidData` if the node published something that cannot be parsed. Other errors may be temporary.
    fn addresses(&self, config: &NodeConfig) -> std::io::Result<Option<Addresses>>;

    /// Opens a connection of the client `process` to `node`, which serves clients at `address`. If this fails
    /// or takes too long, no call was sent. `PermissionDenied` with a text of its own means that the node has
    /// refused the login.
    fn connect(&self, process: ProcessId, node: NodeId, address: SocketAddr) -> Connecting;

    /// Returns whether clients connect to this node.
    fn serves_clients(&self, _: NodeId) -> bool {
        true
    }

    /// Returns the stage in which a node is first started. A stage begins when the nodes of all lower ones
    /// are ready.
    fn start_stage(&self, _: NodeId) -> usize {
        0
    }

    /// Initialises the cluster once all nodes are ready, before a leader is awaited.
    ///
    /// # Errors
    /// The reason, if that does not succeed in time.
    fn initialize(&self) -> BoxFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Prepares the cluster once all nodes serve clients, for example by creating tables. `nodes` are the
    /// nodes with their addresses for clients.
    ///
    /// # Errors
    /// The reason, if the system refuses.
    fn prepare(&self, _nodes: Vec<(NodeId, SocketAddr)>) -> BoxFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Gets clients ready after [`System::prepare`], if that takes longer than opening a connection, as for
    /// client programs. `nodes` are the nodes with their addresses for clients and their numbers of clients.
    fn start_clients(&self, _nodes: Vec<(NodeId, SocketAddr, usize)>) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns whether nodes report in [`NodeStatus::primary`] which of them is the leader.
    fn has_leader(&self) -> bool {
        true
    }

    /// Returns whether systemd runs the processes of the nodes. They then have cgroups and data
    /// directories that this program does not choose.
    fn uses_systemd(&self) -> bool {
        false
    }

    /// Returns the time limit for the start of a node, until it serves clients.
    fn start_timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// Returns whether nodes connect to their peers at the addresses in [`NodeConfig::peers`], which may be
    /// those of proxies. Other nodes use the addresses of their own configuration files.
    fn uses_given_peer_addresses(&self) -> bool {
        true
    }

    /// Returns whether the process of a node starts other programs, which serve the clients. If they are
    /// started after a clock fault, they do not inherit the changed clocks.
    fn starts_other_programs(&self) -> bool {
        false
    }

    /// Returns how members can be added and removed at run time.
    ///
    /// # Errors
    /// If they cannot: why, and what to do about it.
    fn membership_interface(&self) -> Result<MembershipInterface, String> {
        Err(NO_MEMBERSHIP_CHANGES.to_owned())
    }

    /// Requests a membership change from the node with this control address. No fault affects this
    /// connection. Whether the change took effect is seen in the members that the system reports.
    ///
    /// # Errors
    /// If the node does not accept the request: why. The change may still take effect.
    fn request_change(&self, _: SocketAddr, _: MembershipChange) -> BoxFuture<Result<(), String>> {
        Box::pin(std::future::ready(Err(NO_MEMBERSHIP_CHANGES.to_owned())))
    }

    /// Reads the members, without a version, by the node with this control address. No fault affects this
    /// connection. Only for systems with [`MembershipInterface::Administration`]; other nodes report members
    /// in [`NodeStatus::members`].
    ///
    /// # Errors
    /// If they cannot be read: why.
    fn read_members(&self, _: SocketAddr) -> BoxFuture<Result<Membership, String>> {
        Box::pin(std::future::ready(Err(NO_MEMBERSHIP_CHANGES.to_owned())))
    }

    /// Returns whether [`System::read_members`] has the learners too.
    fn lists_learners(&self) -> bool {
        false
    }

    /// Requests an operation of the life cycle from the node with this control address.
    ///
    /// # Errors
    /// If the node does not accept the request: why. It may still take effect.
    fn administer(&self, _: SocketAddr, request: AdminRequest) -> BoxFuture<Result<(), String>> {
        Box::pin(std::future::ready(Err(format!("this system cannot {request}"))))
    }

    /// Returns the rules for the numbers of the nodes; `None` if they are not checked.
    fn status_rules(&self) -> Option<StatusRules> {
        None
    }

    /// Returns what finds the numbers of a node in a line of its log; `None` if they are in its status.
    fn status_lines(&self) -> Option<StatusLines> {
        None
    }

    /// Returns what executes the commands of the user; `None` if the system has no definition.
    fn commands(&self) -> Option<&dyn Commands> {
        None
    }

    /// Returns how the nodes are restarted by the user's fault with this name; `None` if they are not.
    fn own_restart(&self, _name: &str) -> Option<OwnRestart> {
        None
    }

    /// Takes one step of the user's fault with this name on a node. Returns what shows its effect; an empty
    /// text if the fault has no such step.
    ///
    /// # Errors
    /// If the step has failed: why.
    fn own_step(&self, name: &str, _: OwnStep, _: NodeId) -> BoxFuture<Result<String, String>> {
        Box::pin(std::future::ready(Err(format!("there is no fault {name}"))))
    }

    /// Returns lines that show the commands with which a node was last started, for the error of a failed
    /// start.
    fn start_commands(&self, _: NodeId) -> Vec<String> {
        Vec::new()
    }

    /// Returns the command or the URL that checks whether a node is the leader, for an error.
    fn leader_probe(&self, _: NodeId) -> Option<String> {
        None
    }

    /// Returns what the user calls a node.
    fn node_name(&self, node: NodeId) -> String {
        node.to_string()
    }

    /// Returns the system calls for which a trigger waits; `None` if it waits for something else.
    fn crash_point(&self, _trigger: MessageKind) -> Option<history::CrashPoint> {
        None
    }

    /// Returns the files that a node is known to have written outside its data directory.
    fn outside_files(&self, _: NodeId) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Lists the files that nodes wrote outside their data directories in the directory of a run that is
    /// ending, and returns the warnings about them.
    fn report_outside_files(&self, _has_disk_faults: bool, _run: &Path) -> Vec<String> {
        Vec::new()
    }

    /// Returns the triggers of the user that this line of a node's log sets off.
    fn triggers_in(&self, _line: &str) -> Vec<MessageKind> {
        Vec::new()
    }

    /// Reads the status of the node with this control address. No fault affects this connection. `None` if
    /// the node does not respond.
    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>>;
}

/// Returns the numbers in a line of a log, if it has some.
pub type StatusLines = Box<dyn Fn(&str) -> Option<Result<Numbers, String>> + Send>;

/// How a fault of the user restarts nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OwnRestart {
    /// Its nodes are stopped gracefully and started, one after the other.
    Rolling,
    /// All nodes with the role of one of its nodes are killed, and then started. These are the nodes of each
    /// role.
    Roles(Vec<Vec<NodeId>>),
}

/// A step of a fault of the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnStep {
    /// Runs the command that injects it.
    Inject,
    /// Changes how a stopped node is started from now on.
    Reconfigure,
    /// Runs the command that shows its effect.
    Observe,
    /// Runs the command that repairs it.
    Repair,
    /// Observes the node before any node gets the fault, so that [`OwnStep::Observe`] can compare. An error
    /// is ignored.
    Baseline,
}

/// Why the members of most systems are fixed.
const NO_MEMBERSHIP_CHANGES: &str = "this system cannot change its members while it runs";

/// A boxed future with a result of type `T`, as methods of the trait [`System`] return it.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A future that opens a connection of one client, and returns it or the error.
pub type Connecting = BoxFuture<std::io::Result<Box<dyn Client>>>;

/// A future that executes a call, and returns its outcome.
pub type Calling<'c> = Pin<Box<dyn Future<Output = Outcome> + Send + 'c>>;

/// A connection of one client to one node.
pub trait Client: Send {
    /// Sends a call to the node and waits for its outcome. The caller limits the time. The connection is not
    /// used again after a timeout, after another unknown outcome, and after
    /// [`FailReason::Unreachable`](history::FailReason). `call_id` identifies the call: if the client sends
    /// it again, on this or another connection, the id stays the same.
    fn call<'c>(&'c mut self, call_id: CallId, call: &'c Call) -> Calling<'c>;

    /// Returns whether the last call may still take effect after its future was dropped without an outcome,
    /// as on a timeout. A client that first reads and then writes returns false while it reads. The caller
    /// closes the connection.
    fn may_have_effect(&self) -> bool {
        true
    }

    /// Returns why the last call was never sent, after its future was dropped without an outcome. Returns
    /// `None` unless the reason lies in the client and not in the node. With a reason, the connection can be
    /// used for another call.
    fn why_unsent(&self) -> Option<String> {
        None
    }

    /// Returns whether the connection can be used for another call. If not, for example because the server
    /// has closed it or a response belonged to another request, the caller closes it.
    fn is_usable(&self) -> bool {
        true
    }
}

/// How the stream of a connection between two nodes is divided into messages. A proxy uses this to drop,
/// duplicate or reorder whole messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// Each message is preceded by its length, as four bytes in big-endian order.
    LengthPrefixed,
    /// This is unknown, so only the whole stream can be delayed, throttled, held back or cut.
    Opaque,
}

/// The configuration that a node is started with.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The node's own id.
    pub node: NodeId,
    /// The address at which the node reaches each of its peers.
    pub peers: Vec<(NodeId, SocketAddr)>,
    /// The nodes, possibly including itself, that are not initial members and may join the cluster later.
    pub spares: Vec<NodeId>,
    /// The members of the cluster when the node is started, including itself.
    pub members: Vec<NodeId>,
    /// How often the node has joined the running cluster; 0 for an initial member. Each time, a node of a
    /// system with [`MembershipInterface::Administration`] begins without data.
    pub joins: u32,
    /// Whether the node starts none of its processes, and only runs one command of the user.
    pub is_idle: bool,
    /// The node's data directory, which exists.
    pub data: PathBuf,
    /// The file that the node writes when it is ready, with its addresses. It does not exist when the node
    /// starts.
    pub ready: PathBuf,
    /// The file in which the node should log its messages to and from peers, if it can; `None` if no log is
    /// needed.
    pub messages: Option<PathBuf>,
    /// The node's own random seed.
    pub seed: u64,
    /// The address on which the node listens.
    pub listen: IpAddr,
    /// The ports on which the node listens.
    pub ports: Ports,
    /// The process id of the process that starts the node, as the node sees it.
    pub parent: u32,
}

/// The ports on which a node is to listen. For a port of 0, the operating system chooses one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports {
    /// The port for connections from other nodes.
    pub peers: u16,
    /// The port for connections from clients.
    pub clients: u16,
    /// The port for control connections, by which the harness requests status reports and membership changes.
    pub control: u16,
}

/// The addresses at which a node listens. They may change with every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// The address for connections from other nodes.
    pub peers: SocketAddr,
    /// The address for connections from clients.
    pub clients: SocketAddr,
    /// The address for control connections, by which the harness requests status reports and membership
    /// changes.
    pub control: SocketAddr,
}

/// The command line that starts a node. The node must exit when the thread that started it does, so that no
/// node outlives the harness.
#[derive(Debug, Clone)]
pub struct NodeCommand {
    /// The path of the program.
    pub program: PathBuf,
    /// The arguments of the program.
    pub args: Vec<String>,
    /// The environment variables to set for the program.
    pub env: Vec<(String, String)>,
}

/// The status that a node reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// Whether the node reports to be the leader.
    pub primary: bool,
    /// What the probe `leader` has got, if it has failed.
    pub refusal_to_lead: Option<String>,
    /// The node's term and its progress in the log, as far as it reports them.
    pub numbers: Numbers,
    /// The readings of the node's own clocks; `None` if the node does not report them.
    pub clock: Option<ClockTimes>,
    /// The members of the cluster; `None` if they cannot change or the node does not report them.
    pub members: Option<Membership>,
}

/// Readings of a node's own clocks, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockTimes {
    /// The wall clock: time since 1970.
    pub wall_ns: i64,
    /// The monotonic clock, which the node uses for its timeouts: time since an arbitrary moment.
    pub monotonic_ns: i64,
}

/// The lowest [stage](System::start_stage) that begins only after the cluster was
/// [initialised](System::initialize).
pub const AFTER_INIT: usize = 1 << 30;
