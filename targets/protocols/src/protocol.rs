//! The interface of a protocol core: inputs, effects, options and status.

use crate::catalog::ProtocolInfo;
use crate::{Bug, Journal, Variant};
use history::{
    Call, CallId, InvariantViolation, Membership, MembershipChange, NodeId, Outcome, Reply, Rng, Time,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::time::Duration;

/// A protocol core: one node of a replicated service as a pure state machine, without threads, network or
/// disk. The simulator and the reference node run the same cores.
///
/// The argument `now` of the methods is the time on the node's own monotonic clock. This clock never goes
/// back, but it may run fast or slow and starts at an arbitrary value, so a core may compare its readings
/// only with one another.
pub trait Protocol: Sized + Send + 'static {
    /// The messages between nodes.
    type Message: Clone + Debug + Serialize + DeserializeOwned + Send + 'static;
    /// The records that a node writes to disk, and gets back when it restarts.
    type Record: Clone + Debug + Serialize + DeserializeOwned + Send + 'static;
    /// The invariants of the whole cluster, checked by the simulator.
    type Invariants: ClusterInvariants<Self> + Default;

    /// The protocol's name, supported calls and guarantees.
    const INFO: ProtocolInfo;

    /// Whether a node loses its state when its process ends, and gets it back from other nodes.
    const STATE_IN_MEMORY: bool = false;

    /// Returns the names of all kinds of messages. A protocol that wraps its messages in a struct names those
    /// inside it.
    fn message_names() -> &'static [&'static str] {
        serde_aux::serde_introspection::serde_introspect::<Self::Message>()
    }

    /// Starts the node `me`, for the first time or after a restart. `founders` are the initial members of the
    /// cluster, the same at every node and every start; a node that joined later is not among them. `disk`
    /// holds the records that the node has persisted, in order, and `rng` is its only source of randomness.
    /// Nothing can be sent here: a core that has something to do at once sets its alarm to `now`.
    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Self::Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Self;

    /// Does the same as [`Protocol::boot`] in the simulator, which keeps the `journal` between two boots. A
    /// protocol whose records grow without bound can use that to read each of them only once.
    fn boot_from(
        me: NodeId,
        founders: &[NodeId],
        journal: &mut Journal<Self::Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Self {
        Self::boot(me, founders, journal.records().to_vec(), options, now, rng)
    }

    /// Returns the locks that the last input has taken or released; `None` unless the protocol commits
    /// transactions across groups of replicas.
    fn lock_changes(&self) -> Option<&[LockChange]> {
        None
    }

    /// Processes one input. Appends the resulting effects to `out`, in the order in which they must be
    /// performed.
    fn handle(
        &mut self,
        now: Time,
        input: Input<Self::Message>,
        out: &mut Vec<Effect<Self::Message, Self::Record>>,
    );

    /// Returns when [`Protocol::handle`] must be called with [`Input::Wake`], for example because an election
    /// timeout expires, on the node's own clock; `None` if never. The call may come late, early or twice.
    fn alarm(&self) -> Option<Time>;

    /// Returns the members according to the latest committed configuration that this node has; `None` if the
    /// protocol has a fixed membership.
    fn members(&self) -> Option<Membership> {
        None
    }

    /// Takes a snapshot on request. Returns whether the protocol can do that.
    fn snapshot(&mut self, _out: &mut Vec<Effect<Self::Message, Self::Record>>) -> bool {
        false
    }

    /// Begins to hand its leadership over to another node. Returns whether it accepts that request.
    fn hand_over(
        &mut self,
        _now: Time,
        _to: NodeId,
        _out: &mut Vec<Effect<Self::Message, Self::Record>>,
    ) -> bool {
        false
    }

    /// Returns whether the node has lost its state in a restart and does not have it back yet; always false
    /// unless the protocol keeps its [`STATE_IN_MEMORY`](Protocol::STATE_IN_MEMORY).
    fn is_recovering(&self) -> bool {
        false
    }

    /// Returns the node's role, term and progress, for users and for the nemesis.
    fn status(&self) -> Status;
}

/// An event that a protocol core handles ([`Protocol::handle`]), such as a message, a client's request or a
/// timer.
#[derive(Debug, Clone)]
pub enum Input<M> {
    /// A message from a peer. Messages may be lost, duplicated, reordered and delayed, but never corrupted.
    Message {
        /// The node that sent it.
        from: NodeId,
        /// The content, in the protocol's own type of messages.
        message: M,
    },
    /// A request from a client.
    Request {
        /// Identifies the request in the reply. A node never gets the same id twice between two restarts.
        id: RequestId,
        /// The client and the number of its call: a client that got no reply may send the call again, to any
        /// node.
        call_id: CallId,
        /// The requested operation.
        call: Call,
    },
    /// The time has come that [`Protocol::alarm`] returned: timeouts may have expired, or heartbeats may be
    /// due.
    Wake,
    /// An administrator requests a membership change. The request gets no reply and may be repeated:
    /// [`Protocol::members`] shows the result.
    Change(MembershipChange),
    /// Requests a graceful shutdown: the node takes no more requests and transfers its leadership.
    /// [`Status::stopped`] is true when this is done.
    Stop,
}

/// An action that a protocol core requests from its caller ([`Protocol::handle`]), such as a disk write or a
/// message. Effects are performed strictly in order: nothing after an [`Effect::Persist`] happens before its
/// record is durable. All "write to disk before responding" rules of the protocols rest on this order.
#[derive(Debug, Clone)]
pub enum Effect<M, R> {
    /// Append this record to the node's disk, durably.
    Persist(R),
    /// Atomically replace everything that was written before with these records: after a crash the node
    /// starts from either all the old records or these. Later effects wait for it as they do for
    /// [`Effect::Persist`].
    Rewrite(Vec<R>),
    /// Send this message to a peer, if it can be reached. A message to the node itself does not use the
    /// network: it always comes back as an [`Input::Message`], once all earlier effects are performed. After
    /// an [`Effect::Persist`], this is how a core learns that the record is durable.
    Send {
        /// The receiver.
        to: NodeId,
        /// The content, in the protocol's own type of messages.
        message: M,
    },
    /// Reply to a client.
    Reply {
        /// The id of this node's [`Input::Request`].
        id: RequestId,
        /// The result of the call.
        outcome: Outcome,
    },
}

/// A replicated participant has locked or released the keys of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct LockChange {
    /// The number of the group of replicas, and the transaction.
    pub holder: (u64, CallId),
    /// Whether the keys were locked, or else released.
    pub is_locked: bool,
}

/// Identifies a client's request at one node, so that the node's reply can be matched to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The configuration of a node's protocol core ([`Protocol`]).
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Heartbeat interval and election timeout.
    pub timing: Timing,
    /// When snapshots are taken, and how they are sent.
    pub compaction: Compaction,
    /// The optional parts of Raft and Multi-Paxos that are in use.
    pub variant: Variant,
    /// The planted bug: a deliberate mistake that shows whether the harness finds it. `None` for the correct
    /// protocol.
    pub bug: Option<Bug>,
}

/// The two intervals from which a protocol derives its timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The minimum election timeout. Each timeout is drawn at random between this and twice this.
    pub election: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing { heartbeat: Duration::from_millis(50), election: Duration::from_millis(300) }
    }
}

/// The number of executed commands in the log at which Multi-Paxos, Zab, Viewstamped Replication and the
/// groups of `sharded` take a snapshot.
pub(crate) const LONGEST_LOG: usize = 5000;
/// The number of those commands that then stay in memory, for nodes that are only a little behind.
pub(crate) const KEPT_IN_LOG: usize = 1000;

/// When a node replaces old log entries by a snapshot of its state, and how it sends snapshots to other
/// nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compaction {
    /// A snapshot is taken each time that this many entries have been applied. At least 1. ABD and gossip,
    /// which have no log, replace their records on disk by the current state at the earliest after this many.
    pub every: u64,
    /// The number of entries before the snapshot that stay in the log, for followers that are only a little
    /// behind. Always less than `every`: larger values are reduced.
    pub keep: u64,
    /// The size of the chunks in which a snapshot is sent, in bytes. At least 1.
    pub chunk: usize,
}

impl Default for Compaction {
    fn default() -> Compaction {
        Compaction { every: 1000, keep: 500, chunk: 16 << 10 }
    }
}

/// A node's role and progress, as reported to users and to the nemesis, which injects the faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    /// Whether the node leads, follows, or is trying to become leader.
    pub role: Role,
    /// The number by which the protocol orders its leaders: the node's term, epoch, view or ballot. Protocols
    /// without leaders report how often the node has started, or 0.
    pub term: u64,
    /// The current leader, as this node last observed; `None` if it has observed none.
    pub leader: Option<NodeId>,
    /// The node's commit index. A protocol without a log reports the number of its decisions instead, or 0.
    pub committed: u64,
    /// Whether a requested shutdown ([`Input::Stop`]) is complete.
    pub stopped: bool,
}

impl Status {
    /// Returns the reply to [`Call::Leader`]: this node's current leader, without consulting other nodes.
    pub fn leader_reply(&self) -> Outcome {
        Outcome::Ok(Reply::Leader(self.leader.map(|leader| (leader, self.term))))
    }
}

/// A node's role in the protocol. In a protocol without leaders, every node reports [`Role::Leader`], because
/// each serves clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// The node acts as leader, perhaps after others have elected a new one.
    Leader,
    /// The node is trying to become leader.
    Candidate,
    /// The node follows a leader, or waits for one.
    Follower,
}

/// The invariants of a cluster that runs the protocol `P`. The simulator checks them after every step of
/// every node.
pub trait ClusterInvariants<P> {
    /// Checks the invariants after a step of `node`, which now has this `state`; `None` if it has just
    /// crashed.
    ///
    /// # Errors
    /// Returns the violated invariant.
    fn observe(&mut self, node: NodeId, state: Option<&P>) -> Result<(), Box<InvariantViolation>>;
}

/// For a protocol that is checked only by what its clients observe.
impl<P> ClusterInvariants<P> for () {
    fn observe(&mut self, _: NodeId, _: Option<&P>) -> Result<(), Box<InvariantViolation>> {
        Ok(())
    }
}
