//! The nodes and hosts of a running cluster, and its start.
//!
//! [`ClusterState::start`] starts the nodes stage by stage, initialises the system, and starts the stages
//! that come after the initialisation. It then waits for a leader and prepares the system for its clients. If
//! the nodes ran before the test, it finally checks that they hold no data.

use crate::control::namespaces::NamespaceFaults;
use crate::control::node_control::NodeControl;
use crate::members::Members;
use crate::message_logs;
use crate::node::calm::Calm;
use crate::node::status_watch::SharedRules;
use crate::node::{Node, ProcessState};
use crate::platform::{Hosts, Placement};
use cluster::{AFTER_INIT, ClusterEvent, HarnessError, NodeConfig, Numbers, System};
use history::{Call, CallId, MopResult, NodeId, Outcome, ProcessId, Reply, Rng};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

/// What to do if the dynamic loader cannot start this program in the image of a system.
const NEEDS_STATIC_BUILD: &str = "The image probably preloads a library (LD_PRELOAD or /etc/ld.so.preload) that does \
    not fit the C library of this build of Tribunal. Name a static build with --static-binary FILE \
    (docs/guides/install.md), or set LD_PRELOAD in `env` of the process instead of the image.";

/// Returns whether a line of a log is an error of the dynamic loader about this program in an image.
fn is_error_of_loader(line: &str) -> bool {
    let Some(error) = line.strip_prefix("/.tribunal: ") else { return false };
    [
        "error while loading shared libraries",
        "symbol lookup error",
        "relocation error",
        "not found (required by",
    ]
    .iter()
    .any(|words| error.contains(words))
}

/// The state of a running cluster, which all its tasks share: hosts, nodes and members.
pub struct ClusterState {
    /// The adapter of the system under test.
    pub system: Arc<dyn System>,
    /// The hosts that the nodes run on.
    pub hosts: Arc<dyn Hosts>,
    /// Acts on the nodes' processes and disks, wherever they run.
    pub control: Arc<dyn NodeControl>,
    /// The faults in the network namespaces of the nodes. It is unused if a helper on their hosts keeps them.
    pub namespace_faults: NamespaceFaults,
    /// The nodes, including spares, with their processes.
    pub nodes: BTreeMap<NodeId, Arc<Node>>,
    /// Which nodes are members of the cluster, and the membership change in progress.
    pub members: Members,
    /// The channel to the harness, for events such as fault results and unexpected exits.
    pub events: mpsc::Sender<ClusterEvent>,
    /// How long there was no fault, and no status has changed.
    pub calm: Calm,
    /// The rules for the numbers of the nodes.
    pub status_rules: SharedRules,
}

/// How much longer than one node a whole cluster may take to start and to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The advice if the system has data of an earlier run.
const NOT_EMPTY: &str = "a history must begin with an empty system: remove the containers or pods with their volumes and create \
                         them again";
/// The advice if no node of a system with a definition becomes leader.
const NO_LEADER: &str = "the probe `leader` in the system's definition must succeed on one node; \
                         `start_seconds` there allows more time";

impl ClusterState {
    /// Creates the state of a cluster, and below `directory` a directory for each node. Starts no process.
    /// `ids` are all nodes, and `spares` those of them that may join later. The random seeds of nodes come
    /// from `rng`. With `records_messages`, each node logs its messages. The harness receives `events`, such
    /// as unexpected exits.
    ///
    /// # Errors
    /// If a directory cannot be created, or holds a node's data from an earlier run.
    pub fn set_up(
        system: Arc<dyn System>,
        hosts: Arc<dyn Hosts>,
        (ids, spares): (&[NodeId], &[NodeId]),
        directory: &Path,
        rng: &Rng,
        records_messages: bool,
        events: mpsc::Sender<ClusterEvent>,
    ) -> Result<ClusterState, HarnessError> {
        let control = Arc::clone(&hosts).node_control();
        let status_rules = SharedRules::new(system.status_rules().into());
        let mut nodes = BTreeMap::new();
        for id in ids {
            let node_directory = directory.join("nodes").join(id.to_string());
            let Placement { peers, listen, ports, parent } = hosts.placement(*id);
            let config = NodeConfig {
                node: *id,
                peers,
                spares: spares.to_vec(),
                // Both are set at every start.
                members: Vec::new(),
                joins: 0,
                is_idle: false,
                listen,
                ports,
                parent,
                data: node_directory.join("data"),
                ready: node_directory.join("ready"),
                messages: records_messages.then(|| node_directory.join(message_logs::FILE)),
                seed: rng.split(&format!("node {id}")).bits(),
            };
            prepare(&config)?;

            let system = Arc::clone(&system);
            let hosts = Arc::clone(&hosts);
            let log = node_directory.join(crate::node::LOG);
            let node = Node::new(config, log, system, hosts, Arc::clone(&control), events.clone());
            node.watch_status(Arc::clone(&status_rules));
            nodes.insert(*id, Arc::new(node));
        }

        let members = Members::new(ids, spares);
        let namespace_faults = NamespaceFaults::default();
        Ok(ClusterState {
            system,
            hosts,
            control,
            namespace_faults,
            nodes,
            members,
            events,
            calm: Calm::begin(),
            status_rules,
        })
    }

    /// Starts every node except the spares and those that begin stopped. Waits until all of them serve
    /// clients and, in a system with leaders, one is elected.
    ///
    /// # Errors
    /// If one of them fails, with the end of its log.
    pub async fn start(&self, first_read: Option<Call>) -> Result<(), HarnessError> {
        let members = self.members_where(|state| !state.is_withheld);
        let mut stages: BTreeMap<usize, Vec<&Arc<Node>>> = BTreeMap::new();
        for node in self.nodes.values().filter(|node| members.contains(&node.id())) {
            stages.entry(self.system.start_stage(node.id())).or_default().push(node);
        }

        // Nodes in containers exit if their status is not requested for some seconds, and other nodes may
        // take longer to start.
        for node in self.nodes.values() {
            drop(tokio::spawn(Arc::clone(node).poll_status(self.calm.clone())));
        }

        let count = members.len();
        let limit = self.system.start_timeout() + ELECTION_TIMEOUT;
        let mut deadline = Instant::now();
        let late_stages = stages.split_off(&AFTER_INIT);
        for nodes in stages.values() {
            deadline = self.start_together(nodes, limit).await? + limit;
        }

        tracing::debug!("initialising the cluster");
        let initialized = self.system.initialize().await;
        initialized.map_err(|why| {
            match stages.values().flatten().find(|node| !node.state(ProcessState::runs)) {
                Some(node) => self.not_started(node, &format!("it exited after it was ready, and {why}")),
                None => HarnessError::new("initialise the cluster", why),
            }
        })?;
        for nodes in late_stages.values() {
            deadline = self.start_together(nodes, limit).await? + limit;
        }

        let deadline = deadline.max(Instant::now() + ELECTION_TIMEOUT);
        self.await_numbers(deadline).await?;
        if self.system.has_leader() {
            tracing::debug!("waiting for the first leader");
        }
        while self.system.has_leader() && self.primaries().is_empty() {
            if Instant::now() >= deadline {
                let why = format!("none of {count} nodes became leader within {} s", limit.as_secs());
                let error = HarnessError::new("start the cluster", why);
                if !self.system.starts_other_programs() {
                    return Err(error);
                }
                return Err(match self.nodes.keys().find_map(|node| self.system.leader_probe(*node)) {
                    Some(probe) => error.advise(format!("{NO_LEADER}\n  `leader` of [cluster]: {probe}")),
                    None => error.advise(NO_LEADER),
                });
            }
            self.calm.end();
            sleep(Duration::from_millis(10)).await;
        }

        let serving = self.nodes.values().filter(|node| self.system.serves_clients(node.id()));
        let endpoints = serving.filter_map(|node| Some((node.id(), node.endpoint()?.0))).collect();
        tracing::debug!("preparing the cluster for its clients");
        let prepared = match timeout(limit, self.system.prepare(endpoints)).await {
            Ok(prepared) => prepared,
            Err(_) => Err(format!(
                "creating tables, or the setup of a client program, did not finish within {} s; a higher `start_seconds` \
                 in the system's definition allows more time",
                limit.as_secs()
            )),
        };
        prepared.map_err(|why| HarnessError::new("prepare the cluster", why))?;

        // Only nodes that ran before the test can have old connections and old data.
        if !self.hosts.are_external() {
            return Ok(());
        }
        let hosts = Arc::clone(&self.hosts);
        let unaffected = spawn_blocking(move || hosts.unaffected_connections()).await.unwrap_or_default();
        for warning in unaffected.iter() {
            tracing::warn!("{warning}");
        }

        match first_read {
            Some(read) => self.check_empty(&read).await,
            None => Ok(()),
        }
    }

    /// Waits until a node has reported its numbers, if they are to be checked.
    async fn await_numbers(&self, deadline: Instant) -> Result<(), HarnessError> {
        while self.status_rules.lock().is_some() && self.numbers().is_empty() {
            if Instant::now() >= deadline {
                let refusal = self.refusals_to_lead().into_iter().next();
                let why = refusal
                    .map_or("no node reports one".to_owned(), |(node, why)| format!("on {node}, {why}"));
                return Err(HarnessError::new("read the status that [status] describes", why));
            }
            self.calm.end();
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Starts these nodes, and waits for each at most `limit` until it is ready. Returns the time at which
    /// the last one was started: a container engine starts them one after the other.
    async fn start_together(&self, nodes: &[&Arc<Node>], limit: Duration) -> Result<Instant, HarnessError> {
        let mut started: Vec<(&Arc<Node>, Pid)> = Vec::new();
        for node in nodes {
            let pid = node.start(self.members.joined_cluster(node.id())).await;
            let pid = pid.map_err(|why| self.not_started(node, &why.to_string()))?;
            if let Some(pid) = pid {
                started.push((*node, pid));
            }
        }

        let last_start = Instant::now();
        for (node, pid) in started {
            tracing::debug!("waiting until {} is ready", node.id());
            // Many nodes on few processors get ready one after the other.
            node.wait_until_serving(pid, limit).await.map_err(|why| self.not_started(node, &why))?;
        }
        Ok(last_start)
    }

    /// Describes why a node could not be started, with the end of its log.
    fn not_started(&self, node: &Node, why: &str) -> HarnessError {
        let is_reference_node = !self.system.starts_other_programs();
        let advice = if is_reference_node { self.hosts.reference_node_advice() } else { "" };
        let lines = node.log_tail(5);
        let mut text = advice.to_owned();
        if lines.is_empty() {
            text += "its log is empty";
        } else {
            text += &format!("its log ends:\n  {}", lines.join("\n  "));
        }
        for command in self.system.start_commands(node.id()) {
            text += &format!("\n  {command}");
        }
        if lines.iter().any(|line| is_error_of_loader(line)) {
            text += &format!("\n  {NEEDS_STATIC_BUILD}");
        }
        HarnessError::new(format!("start node {}", node.id()), why).advise(text)
    }

    /// Checks by this read that the system holds no data yet. With data of an earlier run, the recorded
    /// history would not begin with an empty system.
    async fn check_empty(&self, read: &Call) -> Result<(), HarnessError> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        loop {
            match self.read_once(read).await {
                Ok(Outcome::Ok(reply)) if found_nothing(&reply) => return Ok(()),
                Ok(Outcome::Ok(reply)) => {
                    let why = format!("it has data of an earlier run: {read} returned {reply}");
                    return Err(HarnessError::new("test this system", why).advise(NOT_EMPTY));
                }
                result if Instant::now() >= deadline => {
                    let why = result.map_or_else(|why| why, |outcome| format!("{read}: {outcome}"));
                    return Err(HarnessError::new("check that the system is empty", why));
                }
                // The leader may have just changed.
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Sends a read to the leader or, in a system without leaders, to any node.
    async fn read_once(&self, call: &Call) -> Result<Outcome, String> {
        const LIMIT: Duration = Duration::from_secs(2);
        let nodes = if self.system.has_leader() { self.primaries() } else { self.serving() };
        let node = nodes.first().and_then(|id| self.nodes.get(id));
        let endpoint = node.and_then(|node| Some((node.id(), node.endpoint()?.0)));
        let (id, address) = endpoint.ok_or("no node serves clients")?;

        let call_id = CallId { process: ProcessId(u32::MAX), number: 0 };
        let client = timeout(LIMIT, self.system.connect(call_id.process, id, address)).await;
        let mut client = client.unwrap_or_else(|late| Err(late.into())).map_err(|why| why.to_string())?;

        let outcome = timeout(LIMIT, client.call(call_id, call)).await;
        outcome.map_err(|_| format!("{id} did not answer within {} s", LIMIT.as_secs()))
    }

    /// Returns the running nodes that last reported to be leader.
    pub fn primaries(&self) -> Vec<NodeId> {
        self.members_where(|state| {
            let status = state.serving.as_ref().and_then(|serving| serving.status.as_ref());
            state.runs() && !state.paused && status.is_some_and(|status| status.primary)
        })
    }

    /// Returns what the probe `leader` has last got on each running node that does not lead.
    pub fn refusals_to_lead(&self) -> Vec<(NodeId, String)> {
        let refusal = |state: &ProcessState| state.serving.as_ref()?.status.as_ref()?.refusal_to_lead.clone();
        self.nodes.values().filter_map(|node| Some((node.id(), node.state(refusal)?))).collect()
    }

    /// Returns the numbers that each running node reported last.
    pub fn numbers(&self) -> Vec<(NodeId, Numbers)> {
        let numbers = |state: &ProcessState| {
            let numbers = &state.serving.as_ref()?.status.as_ref()?.numbers;
            (*numbers != Numbers::default()).then(|| numbers.clone())
        };
        self.nodes.values().filter_map(|node| Some((node.id(), node.state(numbers)?))).collect()
    }

    /// Returns the running nodes that serve clients.
    pub fn serving(&self) -> Vec<NodeId> {
        self.members_where(|state| state.runs() && state.serving.is_some())
    }

    /// Returns the members with a process state that `select` accepts.
    pub fn members_where(&self, select: impl Fn(&ProcessState) -> bool) -> Vec<NodeId> {
        let members = self.members.roster(|roster| roster.members());
        let members = members.into_iter().filter_map(|id| self.nodes.get(&id));
        members.filter(|node| node.state(&select)).map(|node| node.id()).collect()
    }
}

/// Returns whether a read with this result found an object that was never changed.
fn found_nothing(reply: &Reply) -> bool {
    match reply {
        Reply::Read(value) => value.is_none(),
        Reply::List(elements) => elements.is_empty(),
        Reply::Count(count) => *count == 0,
        Reply::Txn(results) => results.iter().all(|result| match result {
            MopResult::Value(value) => value.is_none(),
            MopResult::List(elements) => elements.is_empty(),
            _ => false,
        }),
        _ => false,
    }
}

/// Creates a node's data directory, which must not exist: with data of an earlier run, the recorded history
/// would not begin with an empty system.
fn prepare(config: &NodeConfig) -> Result<(), HarnessError> {
    let doing = || format!("create the directory {}", config.data.display());
    let parent = config.data.parent().unwrap_or(&config.data);
    fs::create_dir_all(parent).map_err(|why| HarnessError::new(doing(), why))?;
    fs::create_dir(&config.data).map_err(|why| {
        let exists = why.kind() == ErrorKind::AlreadyExists;
        let error = HarnessError::new(doing(), why);
        if exists { error.advise("use a new directory for every run") } else { error }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Bench, Sleeper};
    use cluster::Ports;
    use history::Value;
    use std::net::{IpAddr, Ipv4Addr};

    #[test]
    fn the_status_of_a_node_is_requested_while_others_start() {
        let bench = Bench::new(2, Sleeper::default());
        bench.runtime.block_on(bench.cluster.start(None)).unwrap();
    }

    #[test]
    fn only_an_existing_directory_is_a_reason_for_a_new_one() {
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("file");
        let data = place.path().join("n1/data");
        fs::write(&file, "").unwrap();
        let config = |data: &Path| NodeConfig {
            node: NodeId(1),
            peers: Vec::new(),
            spares: Vec::new(),
            members: Vec::new(),
            joins: 0,
            is_idle: false,
            data: data.to_owned(),
            ready: place.path().join("ready"),
            messages: None,
            seed: 1,
            listen: IpAddr::V4(Ipv4Addr::LOCALHOST),
            ports: Ports::default(),
            parent: 0,
        };
        prepare(&config(&data)).unwrap();
        let advice = "use a new directory for every run";
        assert!(prepare(&config(&data)).unwrap_err().to_string().contains(advice));
        assert!(!prepare(&config(&file.join("n1/data"))).unwrap_err().to_string().contains(advice));
    }

    #[test]
    fn only_changed_objects_are_data_of_an_earlier_run() {
        let nothing = MopResult::Value(None);
        let list = MopResult::List(vec![Value(1)]);
        for (reply, is_empty) in [
            (Reply::Read(None), true),
            (Reply::Read(Some(Value(0))), false),
            (Reply::List(Vec::new()), true),
            (Reply::List(vec![Value(1)]), false),
            (Reply::Count(0), true),
            (Reply::Count(-5), false),
            (Reply::Txn(vec![nothing.clone()]), true),
            (Reply::Txn(vec![nothing, list]), false),
        ] {
            assert_eq!(found_nothing(&reply), is_empty, "{reply}");
        }
    }

    #[test]
    fn only_errors_of_the_loader_about_this_program_call_for_a_static_build() {
        let error = "symbol lookup error: /lib64/libpthread.so.0: undefined symbol: __libc_dl_error_tsd";
        assert!(is_error_of_loader(&format!("/.tribunal: {error}")));
        assert!(!is_error_of_loader(&format!("/usr/bin/server: {error}")));
    }
}
