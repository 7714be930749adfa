//! The cluster: its state, and the loop in which time passes.
//!
//! [`Programs`] runs one Maelstrom program for each node, and is itself the network, the clients and the
//! services. Its methods are spread over the modules of this crate. Each step of the loop handles one
//! scheduled event that is due, such as a delivery or a timeout. If none is due, the processes run until the
//! next event, or until one of them writes or exits. The same loop serves real and virtual time.

use crate::administration::{Administration, CLOSE_INTERVAL};
use crate::clients::Clients;
use crate::disks::{self, NodeDisks, Observation};
use crate::faults::PendingStart;
use crate::journal::Journal;
use crate::message::Message;
use crate::nodes::{Node, Stage};
use crate::processes::{Processes, RealProcesses, SimulatedProcesses};
use crate::routing::Routes;
use crate::services::Services;
use crate::{EPOCH_NS, Options, environment};
use cluster::{Abilities, Cluster, ClusterEvent, ClusterView, Facts, HarnessError, Records, ResourceUsage};
use cluster::{Command, Ending, Execution, Readings};
use history::steps::{Counted, Counting, StepCounter};
use history::{Call, CallKind, Fault, FaultKind, FileCorruption, MessageKind, NodeId, ProcessId, Rng, Time};
use linux::disk::DiskModel;
use sim::EventQueue;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

/// What a cluster of programs runs.
#[derive(Debug, Clone)]
pub struct Config {
    /// The absolute path of the program, and its arguments.
    pub command: Vec<String>,
    /// Other files that it needs.
    pub files: Vec<PathBuf>,
    /// Its environment variables, besides those of `options`.
    pub environment: BTreeMap<String, String>,
    /// The name of each node, from [`Options::names`].
    pub names: Vec<String>,
    /// Maelstrom's name of the workload, on which some requests depend.
    pub workload: String,
    /// The settings.
    pub options: Options,
    /// The run directory; `None` to keep no files.
    pub home: Option<PathBuf>,
    /// Whether time is virtual.
    pub is_simulated: bool,
    /// The kinds of messages that faults may name.
    pub messages: Vec<MessageKind>,
    /// The source of all randomness.
    pub rng: Rng,
}

/// A cluster whose nodes are programs that speak Maelstrom's protocol.
pub struct Programs {
    pub(crate) config: Config,
    /// The name of each node.
    pub(crate) names: Vec<String>,
    pub(crate) processes: Box<dyn Processes>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) events: EventQueue<Event>,
    pub(crate) routes: Routes,
    pub(crate) clients: Clients,
    pub(crate) administration: Administration,
    pub(crate) steps: StepCounter,
    /// The messages that wait, because the nodes have stopped at a step.
    pub(crate) unsent: Vec<Message>,
    pub(crate) services: Services,
    pub(crate) journal: Journal,
    /// The events that `next` has not returned yet.
    pub(crate) reported: VecDeque<ClusterEvent>,
    /// Whether a node has broken the protocol, after which nothing more happens.
    pub(crate) is_violated: bool,
    pub(crate) starting: Vec<PendingStart>,
    /// The model of the disks if they are to lose data, and those disks while the cluster runs.
    disk_model: Option<DiskModel>,
    pub(crate) disks: Option<NodeDisks>,
    /// Has the data of the nodes if there is no run directory. Declared after their processes, so that it
    /// outlives them.
    pub(crate) scratch: Option<TempDir>,
}

pub(crate) enum Event {
    /// A message arrives.
    Deliver(Message),
    /// The nodes go on after they have stopped at a step.
    GoOn,
    /// The status of the nodes may be due.
    RequestStatus,
    /// The time limit of the call with this number ends.
    Timeout(ProcessId, u64),
    /// A timeout of a node expires. The number identifies the timeout; only the node's latest one counts.
    Overdue(NodeId, u32),
    /// A node gets messages of others, even if it has not answered `init`. The number identifies the start
    /// of the node; only its latest one counts.
    Release(NodeId, u32),
    /// The effect of a disk fault is looked for.
    ObserveDisks(Box<Observation>),
    /// The files of these nodes are damaged.
    Damage(Vec<NodeId>, FileCorruption),
}

impl Programs {
    /// Creates a cluster whose nodes are down.
    pub fn new(config: Config) -> Programs {
        Programs {
            names: config.names.clone(),
            processes: Box::new(RealProcesses::new()),
            nodes: config.names.iter().map(|_| Node::default()).collect(),
            events: EventQueue::default(),
            routes: Routes::new(config.names.len() as u16, &config.rng),
            clients: Clients::default(),
            administration: Administration::default(),
            steps: StepCounter::default(),
            unsent: Vec::new(),
            services: Services::default(),
            journal: Journal::new(config.home.clone()),
            reported: VecDeque::new(),
            is_violated: false,
            starting: Vec::new(),
            disk_model: None,
            disks: None,
            scratch: None,
            config,
        }
    }

    /// Makes the cluster record the messages between nodes.
    pub fn record_messages(&mut self) {
        self.routes.recorded = Some(Vec::new());
    }

    /// Gives the nodes disks that can lose data and fail, if time is virtual.
    #[must_use]
    pub fn with_lossy_disks(self, model: DiskModel) -> Programs {
        let disk_model = if self.config.is_simulated { Some(model) } else { None };
        Programs { disk_model, ..self }
    }

    pub(crate) fn node(&mut self, node: NodeId) -> &mut Node {
        &mut self.nodes[usize::from(node.0 - 1)]
    }

    pub(crate) fn name(&self, node: NodeId) -> &str {
        &self.names[usize::from(node.0 - 1)]
    }

    /// Handles what happens next, up to a time. Returns whether there was anything.
    fn step(&mut self, until: Time) -> Result<bool, HarnessError> {
        let now = self.now();
        if let Some((_, event)) = self.events.next(now) {
            match event {
                Event::Deliver(message) => self.deliver(message),
                Event::GoOn => self.send_unsent(),
                Event::RequestStatus => self.request_status(),
                Event::Timeout(process, call) => self.time_out(process, call),
                Event::Release(node, start) => {
                    if self.node(node).starts == start {
                        self.release(node);
                    }
                }
                Event::Overdue(node, limit) => self.handle_overdue(node, limit)?,
                Event::ObserveDisks(observation) => self.observe_disks(*observation)?,
                Event::Damage(nodes, damage) => self.damage(nodes, damage)?,
            }
            return Ok(true);
        }
        let due = self.events.next_time();
        let activity =
            self.processes.advance(until.min(due)).map_err(|(node, why)| self.cannot_run(node, why))?;
        let Some(activity) = activity else { return Ok(due <= until) };
        self.handle_activity(activity)?;
        Ok(true)
    }

    pub(crate) fn cannot_run(&self, node: NodeId, why: String) -> HarnessError {
        // Both targets report a failure of `execve` after the path of the program.
        let advice = if why.starts_with(&self.config.command[0]) {
            "The program must be built for this machine, and you must be permitted to execute it where it is."
        } else if self.config.is_simulated {
            "--on local runs it as an ordinary process."
        } else {
            "Check the limits on processes and open files."
        };
        HarnessError::new(format!("run {}", self.name(node)), why).advise(advice)
    }

    /// Checks that this cluster supports a kind of fault.
    fn supports(&self, kind: FaultKind) -> Result<(), String> {
        use FaultKind::{Clock, Kill, Packets, Partition, Pause};
        let why = match kind {
            Clock if !self.config.is_simulated => "the clocks of such programs change only with --on sim",
            Partition | Packets | Kill | Pause | Clock => return Ok(()),
            _ if !disks::are_needed_by(kind) => {
                "programs that speak Maelstrom's protocol get partition, packets, kill, pause, clock, crash, disk and damage"
            }
            _ if !self.config.is_simulated => "the disks of such programs have faults only with --on sim",
            _ if self.disk_model.is_none() => "such programs get it only if it is named, as in --nemesis",
            _ => return Ok(()),
        };
        Err(why.to_owned())
    }
}

fn cannot_simulate(why: String) -> HarnessError {
    HarnessError::new("run programs in virtual time", why).advise("Use --on local.")
}

impl Cluster for Programs {
    fn facts(&self) -> Facts {
        Facts { has_leader: self.config.options.has_status, log_epoch_ns: Some(EPOCH_NS), ..Facts::default() }
    }

    fn nodes(&self) -> Vec<NodeId> {
        NodeId::all(self.names.len() as u16)
    }

    fn abilities(&self) -> Abilities {
        use CallKind::{Add, Assign, Cas, Count, Elements, Increment, Read, Txn, Write};
        Abilities {
            calls: vec![Read, Write, Cas, Txn, Add, Elements, Increment, Count, Assign],
            faults: FaultKind::BASIC.into_iter().map(|kind| (kind, self.supports(kind))).collect(),
            messages: self.config.messages.clone(),
        }
    }

    fn primaries(&self) -> Vec<NodeId> {
        let leaders = self.administration.numbers.iter().filter(|(_, numbers)| numbers.leader == Some(true));
        leaders.map(|(node, _)| *node).filter(|node| !self.nodes[usize::from(node.0 - 1)].is_paused).collect()
    }

    fn readings(&self) -> Readings {
        Readings { numbers: self.administration.numbers.clone().into_iter().collect(), clocks: Vec::new() }
    }

    fn watch_leaders(&self, attention: cluster::Attention) -> Duration {
        self.administration.is_watching.set(attention != cluster::Attention::Usual);
        2 * CLOSE_INTERVAL
    }

    fn execute(&mut self, command: Command) -> Execution {
        match command {
            Command::Administer(node, request) => self.administer(node, request),
            _ => Execution::ended(
                Ending::Impossible("a Maelstrom node has no commands".to_owned()),
                String::new(),
            ),
        }
    }

    fn count_steps(&mut self, counting: Counting) -> bool {
        self.steps.begin(counting);
        true
    }

    fn counted_steps(&self) -> Counted {
        self.steps.counted()
    }

    fn view(&self) -> ClusterView {
        let serving = self.nodes.iter().zip(1..).filter(|(node, _)| node.stage == Stage::Serving);
        let serving = serving.map(|(_, id)| NodeId(id)).collect();
        ClusterView { nodes: self.nodes(), primaries: self.primaries(), serving, ..ClusterView::default() }
    }

    fn now(&self) -> Time {
        self.processes.now()
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        if let Some(model) = self.disk_model {
            self.disks =
                Some(NodeDisks::new(model, &self.config.rng.split("disks")).map_err(cannot_simulate)?);
        }
        self.processes = if self.config.is_simulated {
            let lossy = self.disks.as_ref().map(|disks| disks.lossy.clone());
            let rng = self.config.rng.split("processes");
            Box::new(SimulatedProcesses::new(self.names.len() as u16, lossy, rng).map_err(cannot_simulate)?)
        } else {
            Box::new(RealProcesses::new())
        };
        if let Some(Err(error)) =
            self.config.home.as_deref().map(|run| environment::record(run, &environment::inherited()))
        {
            self.journal.error = Some(format!("{} is incomplete: {error}", environment::ENVIRONMENT_FILE));
        }

        if self.disks.is_some() {
            for node in self.nodes() {
                self.mount_disk(node)?;
            }
        }
        for node in self.nodes() {
            self.start_node(node)?;
        }
        while self.nodes.iter().any(|node| node.stage != Stage::Serving) {
            self.step(Time::NEVER)?;
            let why = match self.reported.pop_front() {
                Some(ClusterEvent::Violated(violation)) => {
                    format!("{}: {}. This violates {}", violation.property, violation.story, violation.source)
                }
                Some(ClusterEvent::Exited { node, how }) => {
                    format!("{} has ended before it answered init: {how}", self.name(node))
                }
                _ => continue,
            };
            let why = [vec![why], self.processes.differences()].concat().join("; ");
            return Err(HarnessError::new("start the nodes", why)
                .advise("docs/reference/maelstrom.md describes the protocol."));
        }
        if self.config.options.has_status {
            self.request_status();
        }
        Ok(())
    }

    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        timeout: Duration,
    ) -> Result<(), HarnessError> {
        self.begin_call(process, node, call, timeout);
        Ok(())
    }

    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError> {
        self.apply(fault)
    }

    fn watch(&mut self, kinds: Vec<MessageKind>) {
        self.routes.named.extend(&kinds);
        self.routes.awaited = kinds;
    }

    fn take_watched(&mut self) -> Vec<(MessageKind, NodeId)> {
        std::mem::take(&mut self.routes.arrived)
    }

    fn reseed(&mut self, rng: &Rng) {
        self.routes.reseed(rng);
        self.processes.reseed(rng);
    }

    fn resource_usage(&self) -> ResourceUsage {
        ResourceUsage {
            messages: Some(self.routes.sent),
            bytes_sent: Some(self.routes.bytes_sent),
            syncs: None,
        }
    }

    fn take_records(&mut self) -> Records {
        let inexact = self.processes.inexact().map(|(node, why)| match node {
            Some(node) => format!("a replay of this run may differ: in {}, {why}", self.name(node)),
            None => format!("a replay of this run may differ: {why}"),
        });
        let remarks = inexact
            .into_iter()
            .chain(self.processes.differences())
            .chain(self.clients.remark())
            .chain(self.unfinished_lines())
            .chain(self.unsent_kinds())
            .chain(self.journal.error.clone())
            .collect();
        Records {
            remarks,
            messages: self.routes.recorded.as_mut().map(std::mem::take).unwrap_or_default(),
            ..Records::default()
        }
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        // This also returns when a message arrives for which a fault waits, so that the fault is not late.
        let arrived = self.routes.arrived.len();
        while self.reported.is_empty()
            && !self.is_violated
            && self.routes.arrived.len() == arrived
            && self.step(until)?
        {}
        Ok(self.reported.pop_front())
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        // This ends all processes, and frees the thread from its processor.
        self.processes = Box::new(RealProcesses::new());
        self.disks = None;
        self.journal.flush();
        Ok(())
    }
}
