//! The cluster under test.
//!
//! [`Cluster`] is the interface between the harness and a target, such as the simulator or real processes.
//! The harness starts the cluster, and then runs an event loop: it begins calls with [`Cluster::invoke`] and
//! faults with [`Cluster::inject`], which both return at once, and receives their results from
//! [`Cluster::next`]. Methods with a default body are optional features.

use crate::{Abilities, Command, Ending, Execution, HarnessError, StartChange};
use crate::{Manner, Numbers};
use history::steps::{Counted, Counting};
use history::{
    Call, Fault, Injection, InvariantViolation, MessageKind, NodeId, Outcome, ProcessId, Rng, ServiceTraffic,
    Time,
};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Why a cluster of built-in protocols cannot do something.
const NEEDS_DEFINITION: &str = "that needs a system with a definition";

/// How soon a change of the leader must be noticed. Each request for a status costs a simulated node as much
/// as several operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attention {
    /// Nothing waits for it.
    Usual,
    /// A step waits for it, but what follows does not depend on the moment.
    Soon,
    /// What follows must come before the new leader has done much.
    AtOnce,
}

/// A cluster under test. Between `start` and `stop`, time passes only inside [`Cluster::next`]. The outcomes
/// of calls and the results of faults arrive there, each as a [`ClusterEvent`].
pub trait Cluster {
    /// Returns what does not change while the cluster runs.
    fn facts(&self) -> Facts;

    /// Returns the current state of the nodes.
    fn view(&self) -> ClusterView;

    /// Returns only [`ClusterView::nodes`], for callers that ask after each event.
    fn nodes(&self) -> Vec<NodeId>;

    /// Returns only [`ClusterView::primaries`], for callers that ask after each event.
    fn primaries(&self) -> Vec<NodeId>;

    /// Returns the members to which clients connect: all, unless they have different roles.
    fn client_nodes(&self) -> Vec<NodeId> {
        self.nodes()
    }

    /// Returns the address of each node that serves; none if the nodes are not real.
    fn addresses(&self) -> Vec<(NodeId, IpAddr)> {
        Vec::new()
    }

    /// Runs `work` on a new thread that reaches the nodes in the same way as clients do. Processes that
    /// `work` starts reach them in that way too.
    fn spawn_beside_clients(&self, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }

    /// Finds out which operations and faults the cluster supports. This may probe the machine.
    fn abilities(&self) -> Abilities;

    /// Returns the current time on the clock of the history: time since the start of the run, virtual in the
    /// simulator.
    fn now(&self) -> Time;

    /// Deploys the cluster and waits until every node is ready.
    ///
    /// # Errors
    /// If it cannot be deployed. No part of it is left running then.
    fn start(&mut self) -> Result<(), HarnessError>;

    /// Sends a call of the client `process` to `node`, and returns at once. The outcome arrives exactly once,
    /// as a [`ClusterEvent::Completed`]. `timeout` is the time limit of the call: after it, the outcome is
    /// unknown.
    ///
    /// # Errors
    /// If the harness itself fails. Failures of the system under test are outcomes.
    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        timeout: Duration,
    ) -> Result<(), HarnessError>;

    /// Releases the connections of a client whose last call has completed, and that makes no more.
    fn retire(&mut self, _process: ProcessId) {}

    /// Begins to inject or repair a fault, and returns at once. The result arrives exactly once, as a
    /// [`ClusterEvent::Injected`].
    ///
    /// # Errors
    /// If the harness itself fails. A fault that did not take effect is [`Injection::Skipped`] or
    /// [`Injection::Doubtful`].
    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError>;

    /// Begins a command of the user, and returns at once. [`ClusterEvent::Progress`] follows its end.
    fn execute(&mut self, _command: Command) -> Execution {
        Execution::ended(Ending::Impossible(NEEDS_DEFINITION.to_owned()), String::new())
    }

    /// Fills in the variables of a node, such as `{{ ip }}`.
    ///
    /// # Errors
    /// If the text has an unknown variable.
    fn render(&self, _node: NodeId, _template: &str) -> Result<String, String> {
        Err(NEEDS_DEFINITION.to_owned())
    }

    /// Changes how a stopped node is started from now on.
    ///
    /// # Errors
    /// If that is not possible: why.
    fn change_start(&mut self, _node: NodeId, _change: &StartChange) -> Result<(), String> {
        Err(NEEDS_DEFINITION.to_owned())
    }

    /// Sets how a node enters or leaves the cluster from now on.
    fn set_manner(&mut self, _node: NodeId, _manner: Manner) {}

    /// Changes what is done with the steps of the nodes. When they stop at a step, [`Cluster::next`] returns,
    /// and a fault that is injected at once comes before that step. Returns false if steps cannot be seen.
    fn count_steps(&mut self, _counting: Counting) -> bool {
        false
    }

    /// Returns what was counted since the last [`Cluster::count_steps`].
    fn counted_steps(&self) -> Counted {
        Counted::default()
    }

    /// Lets time pass until an event arrives, and returns the event; `None` if `until` is reached first.
    /// Events that have already arrived are returned at once.
    ///
    /// # Errors
    /// If the harness itself fails.
    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError>;

    /// Returns what the nodes have last reported of themselves.
    fn readings(&self) -> Readings {
        Readings::default()
    }

    /// Makes [`Cluster::next`] return as soon as one of these triggers has happened: a message, a line of a
    /// log or a crash point, named by `Trigger::reported_as`. They replace those of the last call. Does
    /// nothing if the cluster cannot observe them.
    fn watch(&mut self, _triggers: Vec<MessageKind>) {}

    /// Returns the watched triggers that have happened since the last call, each with its node.
    fn take_watched(&mut self) -> Vec<(MessageKind, NodeId)> {
        Vec::new()
    }

    /// Derives all further randomness of the cluster from `rng`. Does nothing if the cluster is not
    /// deterministic.
    fn reseed(&mut self, _rng: &Rng) {}

    /// Returns what all nodes together have used since the start of the cluster.
    fn resource_usage(&self) -> ResourceUsage {
        ResourceUsage::default()
    }

    /// Sets how soon a change of the leader must be noticed. Returns how long it takes until
    /// [`Cluster::primaries`] is up to date. Unless that is zero, [`ClusterEvent::Progress`] follows each
    /// change during the watch.
    fn watch_leaders(&self, _attention: Attention) -> Duration {
        Duration::ZERO
    }

    /// Returns whether a fault or a repair was requested that is not in force yet. Its result may come much
    /// later than that.
    fn has_pending_faults(&self) -> bool {
        false
    }

    /// Returns how the relay between the clients and the nodes has failed during the run, if it has. The
    /// system is not to blame for that.
    fn relay_failure(&self) -> Option<String> {
        None
    }

    /// Returns what the cluster has recorded for the report of a run. Call this once, after the last phase.
    fn take_records(&mut self) -> Records {
        Records::default()
    }

    /// Stops every node and collects the logs. Called at the end of every run, even after an error. It may be
    /// called repeatedly.
    ///
    /// # Errors
    /// If something may be left behind; the error names it and where it is.
    fn stop(&mut self) -> Result<(), HarnessError>;
}

/// What does not change while a cluster runs.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// Whether nodes report which of them is the leader. If not, [`Cluster::primaries`] is always empty.
    pub has_leader: bool,
    /// Where the nodes are, if the name of the target does not say that.
    pub place: Option<String>,
    /// The details of the deployment after its start, if an orchestrator such as Kubernetes runs the nodes.
    pub orchestration: Option<Orchestration>,
    /// The timestamp that the logs of the nodes have at the beginning of the run, in nanoseconds since 1970,
    /// unless they have the true time of day.
    pub log_epoch_ns: Option<i64>,
}

/// The state of the nodes at one moment.
#[derive(Debug, Clone, Default)]
pub struct ClusterView {
    /// The members, which are the nodes that are meant to run, sorted by id.
    pub nodes: Vec<NodeId>,
    /// Nodes outside the cluster that can join it, in order of preference.
    pub spares: Vec<NodeId>,
    /// Nodes that report to be leader: none during an election, several if an old leader has not noticed a
    /// new one.
    pub primaries: Vec<NodeId>,
    /// Nodes that run and serve clients. A paused node is still one of them.
    pub serving: Vec<NodeId>,
    /// Nodes that have lost their state in a restart and do not have it back yet, as far as the cluster
    /// observes that.
    pub recovering: Vec<NodeId>,
    /// What the probe `leader` has last got on each node that does not lead.
    pub refusals_to_lead: Vec<(NodeId, String)>,
}

/// What commands of the user need to know about nodes that an orchestrator runs.
#[derive(Debug, Clone, Default)]
pub struct Orchestration {
    /// The environment variables with the namespace and the addresses of Services.
    pub environment: Vec<(String, String)>,
    /// When a pod or a Service has last sent data to this machine.
    pub last_answer: Arc<Mutex<Option<Instant>>>,
}

/// What a cluster has recorded during a run, besides the history. Each part is empty if the cluster cannot
/// observe it.
#[derive(Debug, Default)]
pub struct Records {
    /// What the user should know about the run, although it decides no verdict.
    pub remarks: Vec<String>,
    /// The messages between nodes in the order in which they were sent, if the cluster was created to record
    /// them.
    pub messages: Vec<SentMessage>,
    /// What the connections of nodes and clients have carried.
    pub traffic: Vec<ServiceTraffic>,
    /// The longest time for which a replicated participant has held the locks of a transaction. Other
    /// participants report it in the history.
    pub longest_time_in_doubt: Option<Duration>,
}

/// What the nodes have last reported of themselves. A node that does not report a value is missing.
#[derive(Debug, Default)]
pub struct Readings {
    /// The numbers of each running node.
    pub numbers: Vec<(NodeId, Numbers)>,
    /// The latest reading of each node's own clock.
    pub clocks: Vec<ClockReading>,
}

/// A reading of a node's own wall clock, compared with the clock of the harness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// When the clock was read: halfway between request and response.
    pub time: Time,
    /// The node that the clock belongs to.
    pub node: NodeId,
    /// How far the node's clock was ahead of the harness's, in nanoseconds.
    pub ahead_ns: i64,
    /// The maximum error of `ahead_ns`, in nanoseconds: half of the round-trip time.
    pub within_ns: u64,
}

/// What all nodes together have used since the start of the cluster. A value is `None` if the cluster cannot
/// measure it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ResourceUsage {
    /// The number of messages that nodes sent to each other and to services.
    pub messages: Option<u64>,
    /// The size of the messages that nodes sent to each other, in bytes.
    pub bytes_sent: Option<u64>,
    /// The number of times that nodes synced a file to disk.
    pub syncs: Option<u64>,
}

/// A recorded message from one node to another. The report of a run shows it as an arrow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SentMessage {
    /// When the message was sent.
    pub sent: Time,
    /// When the message arrives; `None` if it is lost or held back.
    pub arrives: Option<Time>,
    /// The node that sent the message.
    pub from: NodeId,
    /// The node that receives the message.
    pub to: NodeId,
    /// The kind of the message, as its protocol names it, such as `append` in Raft.
    pub kind: MessageKind,
}

/// An event that the cluster reports to the harness.
#[derive(Debug, Clone, PartialEq)]
pub enum ClusterEvent {
    /// A call completed.
    Completed {
        /// The client process that made the call.
        process: ProcessId,
        /// The outcome of the call.
        outcome: Outcome,
    },
    /// An attempt to inject or repair a fault ended.
    Injected {
        /// The fault that was requested.
        fault: Fault,
        /// Whether the fault took effect (installed), was not injected (skipped) or may have had no effect
        /// (doubtful), with the evidence or the reason.
        result: Injection,
    },
    /// The cluster has begun a hold by itself, because a thread has reached a watched place. The thread must
    /// stop at that very instruction, so the hold cannot wait for a request of the harness.
    Triggered {
        /// The fault.
        fault: Fault,
        /// Its evidence.
        result: Injection,
    },
    /// A node exited although the harness had not stopped it.
    Exited {
        /// The node that exited.
        node: NodeId,
        /// Its exit status or signal, and the end of its log.
        how: String,
    },
    /// Something has happened for which a scenario may wait: a command has ended, or the nodes have stopped
    /// at a step.
    Progress,
    /// The nodes violated one of their own invariants, which proves a bug. The run ends.
    Violated(InvariantViolation),
}
