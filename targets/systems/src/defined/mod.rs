//! A system that is described by a definition, a TOML file that says how to start and use it.
//!
//! [`DefinedSystem`] is the harness's side of such a system. It starts each node as `tribunal supervise`,
//! with a [`NodeSpec`] as JSON. That process, the supervisor, runs the node's programs, writes its addresses
//! to a file when they are ready, and answers requests for the status and the members on a control port.
//! Clients connect through the definition's driver.
//!
//! External nodes are started by the user and have no supervisor, so this process probes them itself. In
//! names such as `own_step`, "own" means a custom fault of the definition.

mod commands;
mod status_connections;

use crate::command;
use crate::commands::remote::ControlRequest;
use crate::commands::remote::Key;
use crate::definition::Definition;
use crate::drivers::{ClientEndpoint, Driver, RunFacts};
use crate::outside_files::Findings;
use crate::own_faults::{FaultState, OwnFault};
use crate::reference::read_ready_file;
use crate::status::{Probes, Reading};
use crate::supervisor::{ASSERTIONS_VARIABLE, MembersSpec, NodeSpec, Probe, RESTORES, SupervisorStatus};
use crate::variables::{NodeVariables, Variables};
use cluster::{
    Addresses, BoxFuture, ClockTimes, Commands, Connecting, Framing, HarnessError, MembershipInterface,
    NodeCommand, NodeConfig, NodeStatus, OwnRestart, OwnStep, System,
};
use history::{CallKind, Membership, MembershipChange, MessageKind, NodeId, ProcessId};
use linux::virtual_time::is_inside;
use parking_lot::Mutex;
use regex::bytes::Regex;
use serde::de::DeserializeOwned;
use status_connections::StatusConnections;
use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;

/// How long a node may take to start, if its definition does not say.
const START_SECONDS: u64 = 30;
/// A port that few programs use, below those that the operating system chooses.
const FIXED_CONTROL_PORT: u16 = 27_003;

/// What starts the processes of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartedBy {
    /// This program, with a supervisor for each node.
    Tribunal,
    /// The user's own containers or services.
    Container,
    /// Kubernetes, which also says when they are ready.
    Orchestrator,
}

/// A system under test that is described by a definition, a TOML file that says how to start and use it.
pub struct DefinedSystem {
    definition: Arc<Definition>,
    /// This program, which supervises the processes of each node.
    program: PathBuf,
    driver: Arc<dyn Driver>,
    /// Whether the nodes were started by the user, without a process of this program beside them.
    external: bool,
    /// Whether the hosts of external nodes, such as Docker, report readiness, so that no port is probed.
    is_observed: bool,
    /// Whether the nodes prepare for clock faults, which makes their waits for a time of day a little slower.
    has_clock_faults: bool,
    nodes: Mutex<BTreeMap<NodeId, StartedNode>>,
    triggers: Vec<(MessageKind, Regex)>,
    changes: Mutex<BTreeMap<NodeId, Changes>>,
    /// The state of each fault of the user, by its name.
    faults: BTreeMap<String, Arc<FaultState>>,
    /// What real nodes have written outside their data directories.
    outside: Arc<Mutex<Findings>>,
    status_connections: Arc<StatusConnections>,
    /// Whether the supervisors run the commands of a scenario, and how many orders they have got.
    takes_orders: bool,
    orders: AtomicU64,
}

/// How a scenario or faults of the user have changed the start of a node.
#[derive(Clone, Default)]
struct Changes {
    settings: BTreeMap<String, serde_json::Value>,
    /// The command that takes the place of `setup`; empty if the node was never restored.
    restore: Vec<String>,
}

impl Changes {
    /// Lets the node begin with an empty data directory, which `restore` fills in place of `setup`.
    fn replace_data(&mut self, restore: &[String]) {
        let before = self.settings.get(RESTORES).and_then(serde_json::Value::as_u64).unwrap_or(0);
        self.settings.insert(RESTORES.to_owned(), (before + 1).into());
        self.restore = restore.to_vec();
    }
}

/// What clients need to connect to a node that was started.
struct StartedNode {
    /// The key of the orders to its supervisor, if that takes any.
    key: Option<Key>,
    variables: Arc<Variables>,
    all_nodes: Arc<[NodeVariables]>,
    /// The directory on this machine for files that belong to the node.
    directory: PathBuf,
}

impl DefinedSystem {
    /// Creates the system for one cluster. `program` is the path of this program, which runs the processes of
    /// each node with its command `supervise`, and `run` is what client programs learn about the run.
    ///
    /// # Errors
    /// If the definition describes no valid client.
    pub fn new(
        definition: Arc<Definition>,
        program: PathBuf,
        run: &RunFacts,
        started_by: StartedBy,
        has_clock_faults: bool,
    ) -> Result<DefinedSystem, HarnessError> {
        let doing = format!("test {}", definition.name);
        let driver = definition.driver(&program, run).map_err(|why| HarnessError::new(doing.clone(), why))?;

        let custom = &definition.application.own;
        let triggers = custom.patterns(&definition).map_err(|why| HarnessError::new(doing, why))?;
        let faults = custom.faults().into_keys().map(|name| (name, Arc::default())).collect();

        Ok(DefinedSystem {
            is_observed: definition.has_containers() || started_by == StartedBy::Orchestrator,
            definition,
            program,
            driver,
            external: started_by != StartedBy::Tribunal,
            has_clock_faults,
            nodes: Mutex::default(),
            triggers,
            changes: Mutex::default(),
            faults,
            outside: Arc::default(),
            status_connections: Arc::default(),
            takes_orders: false,
            orders: AtomicU64::new(0),
        })
    }

    /// Lets the nodes run the command lines of a scenario.
    #[must_use]
    pub fn with_command_lines(self, takes_orders: bool) -> DefinedSystem {
        DefinedSystem { takes_orders, ..self }
    }

    /// Returns the variables of a node, with the settings of its next start.
    fn variables(&self, config: &NodeConfig) -> Variables {
        let mut variables = self.definition.variables(config);
        if let Some(changes) = self.changes.lock().get(&config.node) {
            variables.settings.extend(changes.settings.clone());
        }
        variables
    }

    /// Returns the control port of a node. Orders may precede the announcement of a port that the operating
    /// system has chosen, so they need a fixed one. Each node has an address of its own.
    fn control_port(&self, config: &NodeConfig) -> u16 {
        if config.ports.control == 0 && self.takes_orders { FIXED_CONTROL_PORT } else { config.ports.control }
    }

    /// Determines the status of a node that the user has started. `None` if it does not accept connections.
    fn probe_status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        let nodes = self.nodes.lock();
        let port = &self.definition.client.port;
        // The engine shows whether a service is ready, and not all services have the port.
        let is_service = self.is_observed;
        let node = nodes
            .values()
            .map(|node| &node.variables)
            .find(|variables| {
                variables.address(port) == Some(address) || (is_service && variables.node.ip == address.ip())
            })
            .cloned();

        let application = &self.definition.application;
        let may_lead = node.as_ref().is_some_and(|variables| application.may_lead(NodeId(variables.node.id)));
        let leader = if may_lead { self.definition.probes() } else { Probes::default() };
        let ready = if is_service { None } else { Some(Probe::port(port)) };
        Box::pin(
            async move { spawn_blocking(move || probed_status(&*node?, ready, leader)).await.ok().flatten() },
        )
    }

    /// Records the settings and the `restore` command of a fault for the node's later starts. Returns a
    /// description of the change.
    fn reconfigure(&self, node: NodeId, fault: &OwnFault) -> String {
        let mut changes = self.changes.lock();
        let changes = changes.entry(node).or_default();
        let changed = fault.restart_with.clone().unwrap_or_default();
        let names: Vec<&str> = changed.keys().map(String::as_str).collect();
        let mut shown =
            if names.is_empty() { String::new() } else { format!("changed {}", names.join(", ")) };
        changes.settings.extend(changed);
        if !fault.restore.is_empty() {
            changes.replace_data(&fault.restore);
            shown = "its data is replaced by `restore`".to_owned();
        }
        shown
    }

    fn endpoint(&self, node: NodeId, address: SocketAddr) -> Option<ClientEndpoint> {
        let nodes = self.nodes.lock();
        let StartedNode { variables, all_nodes, directory, .. } = nodes.get(&node)?;
        let all_nodes = Arc::clone(all_nodes);
        let variables = Arc::clone(variables);
        let directory = directory.clone();
        Some(ClientEndpoint { process: None, node, address, variables, all_nodes, directory })
    }
}

/// Runs the probes of a node that the user has started. Returns `None` if it is not ready.
fn probed_status(node: &Variables, ready: Option<Probe>, probes: Probes) -> Option<NodeStatus> {
    if let Some(ready) = ready {
        ready.check(node).ok()?;
    }
    Some(node_status(probes.reader(node.clone())(), None))
}

fn node_status(Reading { leads, refusal, numbers }: Reading, clock: Option<ClockTimes>) -> NodeStatus {
    NodeStatus { primary: leads, refusal_to_lead: refusal, numbers, clock, members: None }
}

/// Repeats the command `init` until it succeeds, for at most `limit`.
fn run_init(init: &[String], variables: &Variables, limit: Duration) -> Result<(), String> {
    let words = variables.render_all(init)?;
    let shown = command::shown(&words, &variables.home);
    let begin = Instant::now();
    loop {
        let finished =
            command::run(command::prepare(&words, &variables.home)?, limit, Some(&AtomicBool::new(false)));
        match finished.map_err(|why| format!("`init` in [cluster]: {why}\n  `init`: {shown}"))?.success() {
            Ok(_) => return Ok(()),
            Err(why) if begin.elapsed() >= limit => {
                let seconds = limit.as_secs();
                return Err(format!(
                    "`init` in [cluster] has not succeeded within `start_seconds` ({seconds}): {why}\n  `init`: {shown}"
                ));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(250)),
        }
    }
}

/// Sends a request that concerns the members to the supervisor with this address, and returns the response.
async fn administer<T: DeserializeOwned>(address: SocketAddr, request: ControlRequest) -> Result<T, String> {
    let exchange = async {
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        let mut status = String::new();
        let mut response = String::new();
        // The supervisor sends its status first on every connection.
        stream.read_line(&mut status).await?;
        stream.write_all((serde_json::to_string(&request)? + "\n").as_bytes()).await?;
        if stream.read_line(&mut response).await? == 0 {
            return Err(io::Error::other("Tribunal's process beside the node closed the connection"));
        }
        io::Result::Ok(serde_json::from_str::<Result<T, String>>(&response)?)
    };
    exchange.await.map_err(|error| error.to_string())?
}

impl System for DefinedSystem {
    fn name(&self) -> String {
        self.definition.name.clone()
    }

    fn serves(&self) -> Vec<CallKind> {
        self.driver.serves()
    }

    fn framing(&self) -> Framing {
        Framing::Opaque
    }

    fn node_command(&self, config: &NodeConfig) -> NodeCommand {
        let Definition { client, members, lifecycle, .. } = &*self.definition;
        let mut processes = self.definition.processes_of(config.node);
        if self.definition.application.has_assertions() {
            for process in &mut processes {
                // The supervisor replaces the empty value by the path of a new file.
                process.env.insert(ASSERTIONS_VARIABLE.to_owned(), String::new());
            }
        }

        if !self.external && !config.is_idle && !is_inside() {
            self.outside.lock().begin_start(config.node, &self.definition);
        }

        let variables = self.variables(config);
        let Changes { restore, .. } = self.changes.lock().get(&config.node).cloned().unwrap_or_default();
        if !restore.is_empty()
            && let Some(first) = processes.first_mut()
        {
            first.setup = restore;
        }

        let mut nodes = self.nodes.lock();
        let key = if self.takes_orders { Key::draw().ok() } else { None };
        let started = StartedNode {
            key,
            variables: Arc::new(variables.clone()),
            all_nodes: self.definition.reachable_nodes(config).into(),
            directory: variables.dir.clone(),
        };
        nodes.insert(config.node, started);

        let may_lead = self.definition.application.may_lead(config.node);
        let is_administered = members.is_some() || lifecycle.actions().next().is_some();
        let spec = NodeSpec {
            variables,
            processes,
            probes: if may_lead { self.definition.probes() } else { Probes::default() },
            members: is_administered.then(|| MembersSpec {
                definition: members.clone().unwrap_or_default(),
                life_cycle: lifecycle.clone(),
                nodes: self.definition.reachable_nodes(config),
            }),
            client_port: client.port.clone(),
            control_port: self.control_port(config),
            ready: config.ready.clone(),
            key,
            is_idle: config.is_idle,
        };
        let task = serde_json::to_string(&spec).expect("a specification consists of texts and numbers");

        let mut args = vec!["supervise".to_owned(), "--parent".to_owned(), config.parent.to_string()];
        if self.has_clock_faults {
            args.push("--clock-faults".to_owned());
        }
        args.push(spec.variables.dir.display().to_string());
        let env = vec![(cluster::TASK_VARIABLE.to_owned(), task)];
        NodeCommand { program: self.program.clone(), args, env }
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        let Some(addresses) = read_ready_file(&config.ready)? else { return Ok(None) };
        let mut nodes = self.nodes.lock();
        if let (Some(node), Some(directory)) = (nodes.get_mut(&config.node), config.ready.parent()) {
            // If the node runs on another machine, it was started with that one's paths.
            directory.clone_into(&mut node.directory);
        }
        Ok(Some(addresses))
    }

    fn connect(&self, process: ProcessId, node: NodeId, address: SocketAddr) -> Connecting {
        match self.endpoint(node, address) {
            Some(endpoint) => self.driver.connect(ClientEndpoint { process: Some(process), ..endpoint }),
            None => Box::pin(ready(Err(io::Error::other(format!("{node} was never started"))))),
        }
    }

    fn serves_clients(&self, node: NodeId) -> bool {
        self.definition.application.serves_clients(node)
    }

    fn start_stage(&self, node: NodeId) -> usize {
        self.definition.start_stage(node)
    }

    fn initialize(&self) -> BoxFuture<Result<(), String>> {
        let init = self.definition.application.init.clone();
        if init.is_empty() {
            return Box::pin(ready(Ok(())));
        }

        // The command runs for the first node that serves clients, or else for the first node: the nodes that
        // serve clients may wait for the command.
        let nodes = self.nodes.lock();
        let Some((_, first)) = nodes.iter().min_by_key(|(node, _)| !self.serves_clients(**node)) else {
            return Box::pin(ready(Ok(())));
        };
        let variables = Arc::clone(&first.variables);
        let limit = self.start_timeout();
        Box::pin(command::on_blocking_thread(move || run_init(&init, &variables, limit)))
    }

    fn prepare(&self, nodes: Vec<(NodeId, SocketAddr)>) -> BoxFuture<Result<(), String>> {
        let endpoints = nodes.into_iter().filter_map(|(node, address)| self.endpoint(node, address));
        self.driver.prepare(endpoints.collect())
    }

    fn start_clients(&self, nodes: Vec<(NodeId, SocketAddr, usize)>) -> BoxFuture<()> {
        let endpoints = nodes
            .into_iter()
            .filter_map(|(node, address, clients)| Some((self.endpoint(node, address)?, clients)));
        self.driver.start_clients(endpoints.collect())
    }

    fn start_commands(&self, node: NodeId) -> Vec<String> {
        let nodes = self.nodes.lock();
        match nodes.get(&node) {
            Some(started) if !self.external => {
                crate::supervisor::start_commands(&self.definition.processes_of(node), &started.variables)
            }
            _ => Vec::new(),
        }
    }

    fn leader_probe(&self, node: NodeId) -> Option<String> {
        if !self.definition.application.may_lead(node) {
            return None;
        }
        let nodes = self.nodes.lock();
        self.definition.cluster.leader.as_ref()?.shown(&nodes.get(&node)?.variables)
    }

    fn has_leader(&self) -> bool {
        self.definition.reports_leader()
    }

    fn uses_systemd(&self) -> bool {
        self.definition.uses_systemd()
    }

    fn start_timeout(&self) -> Duration {
        Duration::from_secs(self.definition.cluster.start_seconds.unwrap_or(START_SECONDS))
    }

    fn uses_given_peer_addresses(&self) -> bool {
        false
    }

    fn starts_other_programs(&self) -> bool {
        true
    }

    fn membership_interface(&self) -> Result<MembershipInterface, String> {
        let Definition { name, members, .. } = &*self.definition;
        let members = members.as_ref().ok_or_else(|| {
            format!(
                "the definition of {name} has no section [members], which says how nodes join and leave \
                 (docs/reference/definitions.md)"
            )
        })?;
        Ok(MembershipInterface::Administration { adds_before_start: members.adds_before_start() })
    }

    fn request_change(&self, address: SocketAddr, change: MembershipChange) -> BoxFuture<Result<(), String>> {
        Box::pin(administer(address, ControlRequest::ChangeMembers(change)))
    }

    fn lists_learners(&self) -> bool {
        self.definition.has_members_driver()
    }

    fn administer(
        &self,
        address: SocketAddr,
        request: cluster::AdminRequest,
    ) -> BoxFuture<Result<(), String>> {
        Box::pin(administer(address, ControlRequest::Administer(request)))
    }

    fn status_rules(&self) -> Option<cluster::StatusRules> {
        Some(cluster::StatusRules::except(self.definition.status.as_ref()?.except.clone()))
    }

    fn status_lines(&self) -> Option<cluster::StatusLines> {
        self.definition.status.as_ref()?.lines()
    }

    fn read_members(&self, address: SocketAddr) -> BoxFuture<Result<Membership, String>> {
        Box::pin(administer(address, ControlRequest::ReadMembers))
    }

    fn commands(&self) -> Option<&dyn Commands> {
        Some(self)
    }

    fn own_restart(&self, name: &str) -> Option<OwnRestart> {
        let fault = self.definition.application.own.find(name)?;
        let roles = &self.definition.application.roles;
        if fault.restore.is_empty() {
            return fault.restart_with.as_ref().map(|_| OwnRestart::Rolling);
        }
        let roles = if roles.is_empty() {
            let started = self.nodes.lock();
            vec![started.keys().copied().collect()]
        } else {
            roles.iter().map(|(_, nodes)| nodes.to_vec()).collect()
        };
        Some(OwnRestart::Roles(roles))
    }

    fn own_step(&self, name: &str, step: OwnStep, node: NodeId) -> BoxFuture<Result<String, String>> {
        let nodes = self.nodes.lock();
        let variables = nodes.get(&node).map(|node| Arc::clone(&node.variables));
        let fault = self.definition.application.own.find(name).cloned();
        let state = self.faults.get(name).cloned();
        let (Some(fault), Some(state), Some(variables)) = (fault, state, variables) else {
            return Box::pin(ready(Err(format!("there is no fault {name}, or the node was never started"))));
        };

        if step == OwnStep::Reconfigure {
            return Box::pin(ready(Ok(self.reconfigure(node, &fault))));
        }

        let limit = self.start_timeout();
        Box::pin(command::on_blocking_thread(move || fault.run(&state, step, &variables, limit)))
    }

    fn node_name(&self, node: NodeId) -> String {
        self.definition.application.roles.name(node)
    }

    fn crash_point(&self, trigger: MessageKind) -> Option<history::CrashPoint> {
        self.definition.application.own.crash_point(&trigger.to_string())
    }

    fn outside_files(&self, node: NodeId) -> Vec<PathBuf> {
        self.outside.lock().paths_of(node)
    }

    fn report_outside_files(&self, has_disk_faults: bool, run: &Path) -> Vec<String> {
        self.outside.lock().report(&self.definition, has_disk_faults, run)
    }

    fn triggers_in(&self, line: &str) -> Vec<MessageKind> {
        self.triggers
            .iter()
            .filter(|(_, pattern)| pattern.is_match(line.as_bytes()))
            .map(|(name, _)| *name)
            .collect()
    }

    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        if self.external {
            return self.probe_status(address);
        }
        let findings = Arc::clone(&self.outside);
        let connections = Arc::clone(&self.status_connections);
        Box::pin(async move {
            let line = connections.request(address).await?;
            let SupervisorStatus { reading, clocks, outside } = serde_json::from_str(&line).ok()?;
            if let Some(report) = outside {
                findings.lock().add(report);
            }
            let clock = clocks.map(|(wall_ns, monotonic_ns)| ClockTimes { wall_ns, monotonic_ns });
            Some(node_status(reading, clock))
        })
    }
}
