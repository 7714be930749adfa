//! A cluster of real processes: implements the runner's synchronous trait [`Cluster`] for any [`Platform`].
//!
//! While the cluster runs, an asynchronous runtime has a task for each client, one that injects faults, one
//! that restarts nodes which have exited, and one that reconnects lost hosts. The runner sends calls and
//! faults to these tasks over channels, and receives all results and unexpected exits from one channel of
//! events.
//!
//! Stopping goes on after errors, and reports everything that it could not remove or repair.

use crate::cluster_state::ClusterState;
use crate::faults::first_start::FirstStart;
use crate::faults::thread_delays::ThreadDelays;
use crate::faults::{self, Injector, resource_limits};
use crate::lost_hosts::LostHosts;
use crate::node::EXIT_TIMEOUT;
use crate::node::calm::CLOSE_INTERVAL;
use crate::node::log_lines::LogLines;
use crate::platform::{Platform, Simulation};
use crate::worker::{self, ClientOptions, Job};
use crate::zones::Delays;
use crate::{commands, earlier_runs, message_logs};
use cluster::{
    Abilities, Attention, Cluster, ClusterEvent, ClusterView, Command, Ending, Execution, Facts,
    HarnessError, Manner, Readings, Records, ResourceUsage, Retry, SentMessage, StartChange, System, Zones,
};
use history::steps::{Counted, Counting};
use history::wording::joined;
use history::{Call, End, Fault, FaultKind, Link, MessageKind, NodeId, ProcessId, Rng, Time};
use linux::disk::DiskModel;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Once, OnceLock};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tracing::Instrument;

/// How often a waiting runner checks for errors of the harness itself.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long requests in progress may take to end after the nodes have exited.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_RUNNING: &str = "the cluster is not running";
/// Why some faults cannot be injected into systemd services.
const NO_UNITS: &str =
    "systemd manages the data and cgroups of these nodes: define the system with `start`, not `unit`";
/// The advice if a run could not remove everything that it created.
const CLEAN: &str = "once this program has ended, `tribunal clean` removes what remains; give it the same \
                     --hosts or --docker-command";

/// The system under test as a cluster of real processes, one per node. The platform `G` determines where they
/// run: on this machine, in containers or on other hosts.
pub struct LiveCluster<G> {
    platform: G,
    system: Arc<dyn System>,
    nodes: Vec<NodeId>,
    spares: Vec<NodeId>,
    directory: PathBuf,
    seed: u64,
    clock: Instant,
    /// The options, which must be set before the start.
    pub options: ClusterOptions,
    /// Whether to try which faults this host permits.
    checks_faults: bool,
    /// The results of the probes of lossy disks and of resource limits, which take tenths of a second.
    disk_support: OnceLock<Result<(), String>>,
    limit_support: OnceLock<Result<(), String>>,
    running: Option<Running>,
}

/// The options of a [`LiveCluster`].
#[derive(Debug, Clone, Default)]
pub struct ClusterOptions {
    /// Whether every node gets a lossy disk: it loses unsynced data when its power is cut, and can inject I/O
    /// errors. Without these disks, power cuts ([`FaultKind::Crash`]) and disk faults are skipped. They slow
    /// down every sync, so they are not the default.
    pub lossy_disks: bool,
    /// What lossy disks keep in a power cut.
    pub disk_model: DiskModel,
    /// Whether lossy disks are synced when the cluster is ready.
    pub first_start: FirstStart,
    /// Which calls the clients send again.
    pub retry: Retry,
    /// The zones between which the messages of nodes and clients are delayed, once the cluster has started.
    pub zones: Option<Arc<Zones>>,
    /// Whether the messages between nodes are recorded, as far as they can be observed.
    pub records_messages: bool,
    /// Whether resource usage is measured also where that slows the nodes down.
    pub measures_resources: bool,
    /// A read that finds nothing in an empty system. The start fails if it finds data of an earlier run, as
    /// it may in containers that the user has started.
    pub first_read: Option<Call>,
    /// How many clients the start prepares, so that their start takes no time from the workload.
    pub clients: u32,
    /// For how long after the start single threads of the nodes are delayed at random moments.
    pub thread_delays: Option<Duration>,
    /// The nodes that begin stopped. Until their first start, they count as spares.
    pub stopped: Vec<NodeId>,
    /// How long a node may take to exit after SIGTERM, if that is not the usual time.
    pub stop_time: Option<Duration>,
}

/// What exists only between the start and the stop of a cluster.
struct Running {
    runtime: Runtime,
    cluster: Arc<ClusterState>,
    injector: Arc<Injector>,
    lost_hosts: Arc<LostHosts>,
    events: mpsc::Receiver<ClusterEvent>,
    faults: UnboundedSender<Fault>,
    /// The tasks that inject faults, reconnect lost hosts, and restart nodes.
    tasks: [JoinHandle<()>; 3],
    workers: BTreeMap<ProcessId, UnboundedSender<Job>>,
    thread_delays: Option<ThreadDelays>,
    /// The triggers of faults that are searched for in the logs of the nodes.
    log_triggers: Vec<MessageKind>,
    /// How far the log of each node was searched for them.
    logs: BTreeMap<NodeId, LogLines>,
    /// Starts the thread that waits until the nodes stop at a step.
    step_reporter: Once,
}

impl<G: Platform + Default> LiveCluster<G> {
    /// Creates a cluster of `nodes` nodes of this system without starting them. Their data and logs will be
    /// in `directory`, and `seed` is the random seed of nodes and faults. The cluster's clock
    /// ([`Cluster::now`]) starts at zero.
    pub fn new(system: Arc<dyn System>, nodes: u16, directory: PathBuf, seed: u64) -> LiveCluster<G> {
        LiveCluster::with_platform(G::default(), system, nodes, directory, seed)
    }
}

impl<G> LiveCluster<G> {
    /// Creates a cluster of `nodes` nodes of this system on `platform` without starting them. Their data and
    /// logs will be in `directory`, and `seed` is the random seed of nodes and faults. The cluster's clock
    /// ([`Cluster::now`]) starts at zero.
    pub fn with_platform(
        platform: G,
        system: Arc<dyn System>,
        nodes: u16,
        directory: PathBuf,
        seed: u64,
    ) -> LiveCluster<G> {
        LiveCluster {
            platform,
            system,
            nodes: NodeId::all(nodes),
            spares: Vec::new(),
            directory,
            seed,
            clock: Instant::now(),
            options: ClusterOptions::default(),
            checks_faults: true,
            disk_support: OnceLock::new(),
            limit_support: OnceLock::new(),
            running: None,
        }
    }

    /// Makes the cluster report that it supports all faults, without trying which of them this host permits.
    /// For virtual machines, in which all are possible.
    #[must_use]
    pub fn without_fault_checks(mut self) -> LiveCluster<G> {
        self.checks_faults = false;
        self
    }

    /// Adds `spares` nodes that are not started with the others. A membership change can add them to the
    /// cluster later.
    #[must_use]
    pub fn with_spares(mut self, spares: u16) -> LiveCluster<G> {
        let members = self.nodes.len();
        self.nodes = NodeId::all(members as u16 + spares);
        self.spares = self.nodes[members..].to_vec();
        self
    }

    fn initial_members(&self) -> Vec<NodeId> {
        self.nodes.iter().copied().filter(|node| !self.spares.contains(node)).collect()
    }

    fn running(&mut self, doing: &str) -> Result<&mut Running, HarnessError> {
        self.running.as_mut().ok_or_else(|| HarnessError::new(doing, NOT_RUNNING))
    }

    /// Returns why a fault is refused, if it has a node or a link that this cluster does not have.
    fn refusal(&self, fault: &Fault) -> Option<String> {
        if let Fault::Cut { links, .. } | Fault::Impair { links, .. } = fault {
            if let Some(link) = links.iter().find(|link| link.from == link.to) {
                return Some(format!("it names a link from {} to itself", link.from));
            }
            let has_clients = links.iter().any(|link| link.ends().contains(&End::Clients));
            if has_clients && matches!(fault, Fault::Impair { .. }) {
                return Some("the links of clients can only be cut".to_owned());
            }
        }

        let unknown = fault.victims().into_iter().find(|node| !self.nodes.contains(node))?;
        Some(format!("{unknown} is not a node of this cluster ({})", joined(&self.nodes, " ")))
    }
}

impl<G: Platform> LiveCluster<G> {
    /// Checks that the platform and the system can have a kind of fault. The error says why not.
    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        let of_platform = faults::check(kind, &self.platform);
        let needs_start =
            matches!(kind, FaultKind::Crash | FaultKind::Disk | FaultKind::Damage | FaultKind::Pressure);
        if needs_start && self.system.uses_systemd() {
            return Err(NO_UNITS.to_owned());
        }
        of_platform?;

        let is_proxied =
            matches!(kind, FaultKind::Partition | FaultKind::Packets) && self.platform.uses_proxies();
        if is_proxied && !self.system.uses_given_peer_addresses() {
            return Err(
                "--on local cannot affect traffic between this system's nodes: use --on netns".to_owned()
            );
        }
        if self.platform.is_local() || kind == FaultKind::Members {
            return self.check_fault_here(kind);
        }
        Ok(())
    }

    /// Checks what a kind of fault needs of this machine, and of the system.
    fn check_fault_here(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            // In a virtual machine all these faults are possible, so they are not probed.
            FaultKind::Crash | FaultKind::Disk | FaultKind::Clock | FaultKind::Pressure
                if !self.checks_faults =>
            {
                Ok(())
            }
            FaultKind::Crash | FaultKind::Disk => {
                self.disk_support.get_or_init(|| linux::disk::check_support_at(&self.directory)).clone()
            }
            FaultKind::Clock => linux::clock::check_support(),
            FaultKind::Pressure => self.limit_support.get_or_init(resource_limits::check_support).clone(),
            FaultKind::Members => match self.system.membership_interface() {
                Ok(_) if self.spares.is_empty() => Err(self.platform.no_spares_advice().to_owned()),
                Ok(_) if self.system.uses_systemd() => Err(NO_UNITS.to_owned()),
                interface => interface.map(drop),
            },
            _ => Ok(()),
        }
    }

    /// Sets up the hosts, and starts the tasks that inject faults and restore nodes. Starts no node.
    fn set_up(&self, rng: &Rng) -> Result<Running, HarnessError> {
        let (runtime, hosts) = self.platform.set_up(&self.nodes, self.system.framing(), rng)?;

        let (sender, events) = mpsc::channel();
        let system = Arc::clone(&self.system);
        let nodes = (&self.nodes[..], &self.spares[..]);
        let cluster = ClusterState::set_up(
            system,
            hosts,
            nodes,
            &self.directory,
            rng,
            self.options.records_messages,
            sender,
        )?;
        let cluster = Arc::new(cluster);
        for node in self.options.stopped.iter().filter_map(|id| cluster.nodes.get(id)) {
            node.withhold();
        }
        if self.options.measures_resources {
            for node in cluster.nodes.values() {
                node.count_syncs();
            }
        }

        let mut injector = Injector::new(Arc::clone(&cluster), rng);
        injector.stop_time = self.options.stop_time;
        let injector = Arc::new(injector);
        let (faults, requests) = unbounded_channel();

        let lost_hosts = Arc::new(LostHosts::new(Arc::clone(&injector)));
        let (lost_sender, lost_nodes) = unbounded_channel();
        cluster.hosts.report_lost_hosts(lost_sender);

        let tasks = [
            runtime.spawn(faults::serve(Arc::clone(&injector), requests)),
            runtime.spawn(faults::processes::restart_exited(Arc::clone(&injector))),
            runtime.spawn(Arc::clone(&lost_hosts).reconnect(lost_nodes)),
        ];
        Ok(Running {
            runtime,
            cluster,
            injector,
            lost_hosts,
            events,
            faults,
            tasks,
            workers: BTreeMap::new(),
            thread_delays: None,
            log_triggers: Vec::new(),
            logs: BTreeMap::new(),
            step_reporter: Once::new(),
        })
    }

    /// Moves the nodes of a cluster that has started to their zones, if it has zones.
    fn place_nodes(&self) -> Result<(), HarnessError> {
        let (Some(zones), Some(running)) = (&self.options.zones, &self.running) else { return Ok(()) };
        zones.place_leader(&running.cluster.primaries(), &self.initial_members());
        let delays = Delays::of(zones, &self.nodes);

        // On a thread of the runtime, as faults are injected.
        let injector = Arc::clone(&running.injector);
        let installed = running.runtime.block_on(running.runtime.spawn(async move {
            injector.zone_delays.get_or_init(|| delays).install(injector.cluster.hosts.network())
        }));
        let installed = installed.unwrap_or_else(|why| Err(why.to_string()));
        installed.map_err(|why| HarnessError::new("delay the links between zones", why))
    }

    /// Mounts the disks, and starts nodes and clients. After an error, the cluster must be stopped.
    fn start_nodes(&mut self, rng: &Rng) -> Result<(), HarnessError> {
        // A platform without lossy disks reports crash and disk faults as unavailable.
        let has_lossy_disks = self.options.lossy_disks && self.platform.check_fault(FaultKind::Disk).is_ok();
        let ClusterOptions { disk_model, first_start, thread_delays, clients, .. } = self.options;
        let first_read = self.options.first_read.take();
        let running = self.running("start the cluster")?;
        let cluster = Arc::clone(&running.cluster);
        let injector = &running.injector;

        let mounted = if has_lossy_disks { injector.mount_disks() } else { Ok(()) };
        let mounted = mounted.and_then(|()| injector.lossy_disks.set_model(disk_model));
        // Only real disks are watched for failures of their own. In the simulator, such a failure ends the
        // simulation.
        if cluster.hosts.simulation().is_none() {
            running.runtime.spawn(faults::disks::watch(Arc::clone(injector)));
        } else {
            faults::holds::report(&cluster);
        }

        // On a thread of the runtime, because this one may be in another network namespace than the nodes.
        let started = running.runtime.spawn(
            async move {
                mounted?;
                cluster.start(first_read).await?;
                worker::start_clients(&cluster, clients).await;
                Ok(())
            }
            .in_current_span(),
        );
        let started = running.runtime.block_on(started);
        let started = started.unwrap_or_else(|why| Err(HarnessError::new("start the cluster", why)));
        // If a disk has failed, that is why the nodes did not start.
        started.map_err(|error| injector.lossy_disks.check().unwrap_or(error))?;
        injector.lossy_disks.end_first_start(first_start, disk_model)?;

        let Some(time) = thread_delays else { return Ok(()) };
        if let Some(simulation) = running.cluster.hosts.simulation() {
            let delayed = simulation.delay_threads(time);
            return delayed.map_err(|why| HarnessError::new("delay threads of the nodes", why));
        }
        running.thread_delays = Some(ThreadDelays::start(&running.cluster, rng.split("delays"), time)?);
        Ok(())
    }

    /// Returns the simulator, if the cluster is running in one.
    fn simulation(&self) -> Option<&dyn Simulation> {
        self.running.as_ref()?.cluster.hosts.simulation()
    }

    /// Returns the recorded messages between nodes.
    fn take_messages(&mut self) -> Vec<SentMessage> {
        if let Some(simulation) = self.simulation() {
            return if self.options.records_messages {
                simulation.take_packets(&|| self.now())
            } else {
                Vec::new()
            };
        }

        let epoch_ns =
            linux::clock::kernel_time() - i64::try_from(self.clock.elapsed().as_nanos()).unwrap_or(0);
        message_logs::take(&self.directory, &self.nodes, epoch_ns)
    }

    /// Returns what the user should know about the run.
    fn remarks(&self) -> Vec<String> {
        let Some(Running { injector, .. }) = &self.running else { return Vec::new() };
        let has_disk_faults = self.options.lossy_disks || injector.data_corruption.was_attempted();
        self.system.report_outside_files(has_disk_faults, &self.directory)
    }
}

impl<G: Platform> Cluster for LiveCluster<G> {
    fn facts(&self) -> Facts {
        let orchestrator = self.running.as_ref().and_then(|running| running.cluster.hosts.orchestrator());
        Facts {
            has_leader: self.system.has_leader(),
            place: self.platform.place(),
            orchestration: orchestrator.map(|orchestrator| orchestrator.for_commands()),
            log_epoch_ns: None,
        }
    }

    fn nodes(&self) -> Vec<NodeId> {
        match &self.running {
            Some(running) => running.cluster.members_where(|state| !state.is_withheld),
            None => self.initial_members(),
        }
    }

    fn client_nodes(&self) -> Vec<NodeId> {
        self.nodes().into_iter().filter(|node| self.system.serves_clients(*node)).collect()
    }

    fn addresses(&self) -> Vec<(NodeId, IpAddr)> {
        let Some(Running { cluster, .. }) = &self.running else { return Vec::new() };
        let mut addresses = Vec::new();
        for node in cluster.nodes.values() {
            let Some((endpoint, _)) = node.endpoint() else { continue };
            addresses
                .push((node.id(), cluster.hosts.address_for_commands(node.id()).unwrap_or(endpoint.ip())));
        }
        addresses
    }

    fn spawn_beside_clients(&self, work: Box<dyn FnOnce() + Send>) {
        // A thread is in the network namespace of the one that starts it.
        if let Some(running) = &self.running {
            running.runtime.spawn(async move { drop(std::thread::spawn(work)) });
        }
    }

    fn view(&self) -> ClusterView {
        let Some(Running { cluster, .. }) = &self.running else {
            return ClusterView {
                nodes: self.nodes(),
                spares: self.spares.clone(),
                ..ClusterView::default()
            };
        };
        let mut spares = cluster.members.roster(|roster| roster.spares());
        spares.extend(cluster.members_where(|state| state.is_withheld));
        ClusterView {
            nodes: self.nodes(),
            spares,
            primaries: cluster.primaries(),
            serving: cluster.serving(),
            recovering: Vec::new(),
            refusals_to_lead: cluster.refusals_to_lead(),
        }
    }

    fn abilities(&self) -> Abilities {
        let faults = FaultKind::built_in().map(|kind| (kind, self.check_fault(kind))).collect();
        Abilities { calls: self.system.serves(), faults, messages: Vec::new() }
    }

    fn primaries(&self) -> Vec<NodeId> {
        self.running.as_ref().map_or_else(Vec::new, |running| running.cluster.primaries())
    }

    fn now(&self) -> Time {
        Time::ZERO + self.clock.elapsed()
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        if self.running.is_some() || self.nodes.is_empty() {
            let why = if self.nodes.is_empty() { "it has no nodes" } else { "it is already running" };
            return Err(HarnessError::new("start the cluster", why));
        }

        if self.platform.is_local() {
            earlier_runs::remove_leftovers();
        }
        crate::process::allow_open_files();

        let rng = Rng::new(self.seed);
        self.running = Some(self.set_up(&rng)?);

        self.start_nodes(&rng).and_then(|()| self.place_nodes()).map_err(|error| match self.stop() {
            Ok(()) => error,
            Err(cleanup_error) => HarnessError {
                why: format!("{}; then cleaning up failed: {cleanup_error}", error.why),
                ..error
            },
        })
    }

    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        timeout: Duration,
    ) -> Result<(), HarnessError> {
        let options = ClientOptions { retry: self.options.retry, zones: self.options.zones.clone() };
        let running = self.running("send a call")?;
        let Running { runtime, cluster, workers, .. } = running;
        let worker = workers.entry(process).or_insert_with(|| {
            let (sender, jobs) = unbounded_channel();
            runtime.spawn(worker::run_client(process, jobs, Arc::clone(cluster), options));
            sender
        });
        let deadline = tokio::time::Instant::now() + timeout;
        let sent = worker.send(Job { node, call, deadline });
        sent.map_err(|_| {
            let why = "the client's task has ended; please report this bug";
            HarnessError::new(format!("send a call of client {process}"), why)
        })
    }

    fn retire(&mut self, process: ProcessId) {
        if let Some(running) = &mut self.running {
            running.workers.remove(&process);
        }
    }

    fn readings(&self) -> Readings {
        let Some(Running { cluster, .. }) = &self.running else { return Readings::default() };
        let mut clocks = Vec::new();
        for node in cluster.nodes.values() {
            if let Some(observation) = node.state(|state| state.serving.as_ref()?.wall_clock_offset) {
                clocks.push(observation.to_clock_reading(node.id(), self.clock));
            }
        }
        Readings { numbers: cluster.numbers(), clocks }
    }

    fn reseed(&mut self, rng: &Rng) {
        let delays = self.running.as_ref().and_then(|running| running.thread_delays.as_ref());
        if let Some(delays) = delays {
            delays.reseed(rng.split("delays"));
        }

        if let Some(simulation) = self.simulation() {
            simulation.reseed(rng.split("world"));
        }
    }

    fn watch(&mut self, mut kinds: Vec<MessageKind>) {
        let Some(Running { cluster, injector, log_triggers, logs, .. }) = &mut self.running else {
            return;
        };
        injector.crash_points.set(cluster, &kinds);

        kinds.retain(|kind| cluster.system.crash_point(*kind).is_none());
        if log_triggers.is_empty() && !kinds.is_empty() {
            *logs = cluster.nodes.iter().map(|(id, node)| (*id, LogLines::at_end(node.log()))).collect();
        }
        *log_triggers = kinds;
    }

    fn take_watched(&mut self) -> Vec<(MessageKind, NodeId)> {
        let Some(Running { cluster, injector, log_triggers, logs, .. }) = &mut self.running else {
            return Vec::new();
        };
        let mut seen = injector.crash_points.take(cluster);
        if log_triggers.is_empty() {
            return seen;
        }
        for (id, log) in logs {
            let lines = log.read(cluster.nodes[id].log());
            let triggers = lines.lines().flat_map(|line| self.system.triggers_in(line));
            seen.extend(
                triggers.filter(|trigger| log_triggers.contains(trigger)).map(|trigger| (trigger, *id)),
            );
        }
        seen
    }

    fn resource_usage(&self) -> ResourceUsage {
        let Some(Running { cluster, .. }) = &self.running else { return ResourceUsage::default() };
        let pairs = self.nodes.iter().flat_map(|from| self.nodes.iter().map(|to| Link::between(*from, *to)));
        let links: Vec<Link> = pairs.filter(|link| link.from != link.to).collect();
        let counts = cluster.hosts.network().counts(&links).unwrap_or_default();
        // Nothing is counted if the nodes' traffic does not pass the proxies. Delayed links count no bytes.
        let bytes: u64 = counts.iter().map(|link| link.bytes).sum();
        let bytes_sent = (bytes > 0 && self.options.zones.is_none()).then_some(bytes);
        ResourceUsage {
            messages: None,
            bytes_sent,
            syncs: cluster.nodes.values().map(|node| node.syncs()).sum(),
        }
    }

    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError> {
        if let Some(why) = self.refusal(&fault) {
            return Err(HarnessError::new(format!("inject {fault}"), why));
        }
        let running = self.running("inject a fault")?;
        running.injector.pending.fetch_add(1, Ordering::SeqCst);
        running.faults.send(fault).map_err(|unsent| {
            let why = "the task that injects faults has ended; please report this bug";
            HarnessError::new(format!("inject {}", unsent.0), why)
        })
    }

    fn execute(&mut self, command: Command) -> Execution {
        match &self.running {
            Some(running) => commands::execute(&running.cluster, &running.runtime, command),
            None => Execution::ended(Ending::Impossible(NOT_RUNNING.to_owned()), String::new()),
        }
    }

    fn render(&self, node: NodeId, template: &str) -> Result<String, String> {
        let cluster = &self.running.as_ref().ok_or(NOT_RUNNING)?.cluster;
        commands::of_system(cluster)?.render(&commands::config(cluster, node)?, template)
    }

    fn change_start(&mut self, node: NodeId, change: &StartChange) -> Result<(), String> {
        let cluster = &self.running.as_ref().ok_or(NOT_RUNNING)?.cluster;
        if cluster.hosts.are_external() {
            return Err(
                "Tribunal has not created this node, and cannot change its data or settings".to_owned()
            );
        }
        if change.wipes
            && let Some(rules) = &mut *cluster.status_rules.lock()
        {
            rules.forget();
        }
        commands::of_system(cluster)?.change_start(node, change)
    }

    fn set_manner(&mut self, node: NodeId, manner: Manner) {
        let Some(Running { cluster, .. }) = &self.running else { return };
        match (manner, cluster.nodes.get(&node)) {
            (Manner::MayExit, Some(node)) => node.allow_exits(),
            _ => drop(cluster.members.roster(|roster| roster.manners.insert((node, manner)))),
        }
    }

    fn count_steps(&mut self, counting: Counting) -> bool {
        let Some(Running { cluster, step_reporter, .. }) = &self.running else { return false };
        let Some(simulation) = cluster.hosts.simulation() else { return false };
        step_reporter.call_once(|| faults::holds::report_steps(cluster));
        simulation.count_steps(counting);
        true
    }

    fn counted_steps(&self) -> Counted {
        self.simulation().map(|simulation| simulation.counted_steps()).unwrap_or_default()
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        loop {
            let left = until.since(self.now());
            let running = self.running("wait for the next event of the cluster")?;
            if let Some(error) =
                running.lost_hosts.harness_error().or_else(|| running.injector.lossy_disks.failure())
            {
                return Err(error);
            }

            match running.events.recv_timeout(left.min(POLL_INTERVAL)) {
                Ok(reported) => {
                    // After an unknown outcome a client makes no further calls.
                    if let ClusterEvent::Completed { process, outcome } = &reported
                        && outcome.is_unknown()
                    {
                        running.workers.remove(process);
                    }
                    return Ok(Some(reported));
                }
                Err(RecvTimeoutError::Timeout) if left <= POLL_INTERVAL => return Ok(None),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(HarnessError::new(
                        "wait for the next event of the cluster",
                        "every task of the cluster has ended; please report this bug",
                    ));
                }
            }
        }
    }

    fn watch_leaders(&self, attention: Attention) -> Duration {
        let Some(Running { cluster, .. }) = &self.running else { return Duration::ZERO };
        cluster.calm.watch(attention);
        // The result allows for the time that a node takes to respond, which is longer for a real one.
        if cluster.hosts.simulation().is_some() { 2 * CLOSE_INTERVAL } else { 30 * CLOSE_INTERVAL }
    }

    fn has_pending_faults(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.injector.pending.load(Ordering::SeqCst) > 0)
    }

    fn relay_failure(&self) -> Option<String> {
        self.running.as_ref()?.cluster.hosts.relay_failure()
    }

    fn take_records(&mut self) -> Records {
        let remarks = self.remarks();
        let messages = self.take_messages();
        let traffic = self.simulation().map_or_else(Vec::new, |simulation| simulation.traffic());
        Records { remarks, messages, traffic, longest_time_in_doubt: None }
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        self.running.take().map_or(Ok(()), Running::stop)
    }
}

impl Running {
    fn stop(self) -> Result<(), HarnessError> {
        let Running { runtime, cluster, injector, tasks, thread_delays, .. } = self;
        drop(thread_delays);

        // On a thread of the runtime, which is in the network namespace of the clients.
        let _panicked = runtime.block_on(runtime.spawn(faults::own::repair_all(Arc::clone(&injector))));

        // First the tasks that could start a node again, then the nodes.
        for task in tasks {
            task.abort();
            let _aborted = runtime.block_on(task);
        }

        let mut left = Vec::new();
        if cluster.hosts.are_external() {
            // Cut links are repaired when the packet filters are removed.
            left.extend(runtime.block_on(faults::repair_all(&injector)));
            for node in cluster.nodes.values() {
                node.detach();
            }
        } else {
            // A membership change in progress, or a host that is connected again, could start more nodes.
            for node in cluster.nodes.values() {
                node.refuse_starts();
            }
            // A frozen process does not act on signals, so limits are removed first.
            let released = injector.resource_limits.remove_all().into_iter();
            left.extend(released.filter_map(|(_, _, released)| released.err()));
            // Nor does a process that waits for a slow disk.
            drop(injector.lossy_disks.repair());
            // If a signal cannot be sent, the process does not exit in time, which is reported below.
            for node in cluster.nodes.values() {
                drop(node.kill());
            }
        }

        for node in cluster.nodes.values() {
            node.join_idle_threads();
            match runtime.block_on(node.wait_until_down(EXIT_TIMEOUT)) {
                Ok(()) => node.join_thread(),
                Err(error) => left.push(format!("{}: {error}", node.id())),
            }
        }

        // Ends all tasks and closes every proxy's port.
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        left.extend(cluster.control.unmount_disks());
        left.extend(cluster.hosts.clean_up().err());

        if left.is_empty() {
            return Ok(());
        }
        Err(HarnessError::new("stop all nodes and clean up", left.join("; ")).advise(CLEAN))
    }
}

impl<G> Drop for LiveCluster<G> {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.running.take().map(Running::stop) {
            tracing::error!("{error}");
        }
    }
}
