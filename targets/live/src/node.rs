//! Starts, signals, observes and reaps the processes of one node.
//!
//! A [`Node`] outlives its processes: it may be killed and started many times. Each process has a thread that
//! spawns it, waits for its exit, and reaps it. [`Hosts`] does the spawning, so the process may run here, in
//! a container, or on another machine.
//!
//! The [`ProcessState`] is kept in a `watch` channel, whose lock also orders the actions on the process.
//! Signals are sent and the process is reaped under that lock, so no signal reaches a reused PID. An exit
//! that the harness has not caused is reported as an event of the cluster.
//!
//! A started process *serves* once it has announced its addresses and answered a request for its status.

pub(crate) mod calm;
mod idle;
pub(crate) mod log_lines;
mod panics;
mod process_state;
pub(crate) mod status_watch;
pub(crate) mod sync_count;
pub(crate) mod wall_clock_offset;

pub use process_state::{NodeProcess, ProcessState, Serving};

use crate::control::node_control::NodeControl;
use crate::members::JoinedCluster;
use crate::platform::{ChildProcess, Hosts};
use calm::Calm;
use cluster::{ClockTimes, ClusterEvent, NodeConfig, NodeStatus, System, without_colours};
use history::{Membership, NodeId};
use linux::log_file;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use sync_count::SyncCount;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use wall_clock_offset::WallClockOffset;

/// The name of the file with the output of a node, in its directory.
pub const LOG: &str = "node.log";
/// How often the status of a node is requested. In a simulator, each request costs as much as an operation.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
const SIMULATED_STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// The status of a pod passes through the API server, which is slow and may be far away.
const DISTANT_STATUS_INTERVAL: Duration = Duration::from_millis(300);
const DISTANT_STATUS_DELAY: Duration = Duration::from_secs(1);
/// How often the sizes of logs are checked. A program can write some tens of megabytes in this time.
const LOG_INTERVAL: Duration = Duration::from_millis(25);
/// How much of the end of a log is searched for the message of a panic.
const TRACE_BYTES: u64 = 1 << 20;
/// How long a container engine may take to report that a container has exited, after its process has ended.
/// It may take as long again to report the exit status, or to remove the container.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a node's process may take to exit after it was killed or terminated. In a container, this
/// includes twice [`REPORT_TIMEOUT`].
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(2 * REPORT_TIMEOUT.as_secs() + 4);

/// One node of the cluster. It starts, signals and reaps the node's process, which may be killed and started
/// many times.
pub struct Node {
    config: NodeConfig,
    log: PathBuf,
    system: Arc<dyn System>,
    hosts: Arc<dyn Hosts>,
    control: Arc<dyn NodeControl>,
    events: mpsc::Sender<ClusterEvent>,
    state: watch::Sender<ProcessState>,
    /// The thread that runs the current or last process.
    thread_handle: Mutex<Option<JoinHandle<()>>>,
    /// The threads that have run commands while the node was stopped.
    idle_threads: Mutex<Vec<JoinHandle<()>>>,
    /// Locked while a process is being started, because several tasks start nodes, and while the node's files
    /// are changed.
    start_lock: tokio::sync::Mutex<()>,
    transition: Mutex<Transition>,
    status_watch: Mutex<status_watch::StatusWatch>,
    syncs: Mutex<SyncCount>,
    /// Increases while logs of exited processes arrive from another machine.
    log_progress: AtomicU64,
}

/// Whether a node is joining or leaving the cluster. Many systems end the process of a node that has been
/// removed, or that cannot join yet. So exits during a transition are only remembered, until it is known
/// whether they are failures.
#[derive(Debug, Default)]
struct Transition {
    kind: Option<TransitionKind>,
    /// Describes the last exit during the transition.
    exit: Option<String>,
    /// Whether the user expects the node to exit, in any transition or in none.
    may_exit: bool,
}

/// The membership change of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransitionKind {
    /// The node was started to join the cluster.
    Joining,
    /// The removal of the node was requested.
    Leaving,
}

/// What the clocks of a node showed, and when.
#[derive(Debug, Clone, Copy)]
pub struct ClockSample {
    /// The time just before the request to the node.
    pub from: std::time::Instant,
    /// The time just after the node's response.
    pub to: std::time::Instant,
    /// The wall clock of the node's host just before the request, in nanoseconds since 1970. Clock faults do
    /// not change it.
    pub host_wall_ns: i64,
    /// The values of the node's clocks in the response.
    pub clock: ClockTimes,
}

impl Node {
    /// Creates a node without starting it. `system` provides the command of its processes, `hosts` starts
    /// them, and `control` signals them. Their output is appended to the file `log`, and unexpected exits are
    /// sent to `events`.
    pub fn new(
        config: NodeConfig,
        log: PathBuf,
        system: Arc<dyn System>,
        hosts: Arc<dyn Hosts>,
        control: Arc<dyn NodeControl>,
        events: mpsc::Sender<ClusterEvent>,
    ) -> Node {
        Node {
            config,
            log,
            system,
            hosts,
            control,
            events,
            state: watch::Sender::default(),
            thread_handle: Mutex::default(),
            idle_threads: Mutex::default(),
            start_lock: tokio::sync::Mutex::default(),
            transition: Mutex::default(),
            status_watch: Mutex::default(),
            syncs: Mutex::default(),
            log_progress: AtomicU64::new(0),
        }
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.config.node
    }

    /// Returns the node's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.config.data
    }

    /// Returns the file with the output of the node's processes.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Calls `read` with the state of the node's process, and returns what `read` returns.
    pub fn state<T>(&self, read: impl FnOnce(&ProcessState) -> T) -> T {
        read(&self.state.borrow())
    }

    /// Returns the node's address for clients and the PID of its process; `None` if the node does not serve
    /// clients. Connections to a process with another PID cannot be reused.
    pub fn endpoint(&self) -> Option<(SocketAddr, Pid)> {
        self.state(|state| Some((state.serving.as_ref()?.clients.address, state.process.as_ref()?.pid)))
    }

    /// Waits until the node's previous process, if it was killed, has exited. Then starts a new one, which
    /// joins `cluster`, and returns its PID; `None` if the node is running already, because another task may
    /// have started it.
    ///
    /// # Errors
    /// If the previous process does not exit, the new one cannot be started, or the run is ending.
    pub async fn start(self: &Arc<Self>, cluster: JoinedCluster) -> io::Result<Option<Pid>> {
        let _alone = self.start_lock.lock().await;
        if self.state(ProcessState::runs) {
            return Ok(None);
        }
        let grace = self.hosts.graceful_stop(self.id()).map_or(Duration::ZERO, |(_, grace)| grace);
        self.wait_until_down(EXIT_TIMEOUT + grace).await?;
        self.join_thread();
        if let Err(error) = fs::remove_file(&self.config.ready)
            && error.kind() != io::ErrorKind::NotFound
        {
            let text = format!("cannot remove {}: {error}", self.config.ready.display());
            return Err(io::Error::new(error.kind(), text));
        }
        let command = self.command(&self.config_on_host(cluster))?;
        let program = command.get_program().display().to_string();
        let (sender, started) = oneshot::channel();
        self.start_thread(command, sender)?;
        let ended = "the thread that starts it has ended; please report this bug";
        let result = started.await.unwrap_or_else(|_| Err(io::Error::other(ended)));
        let is_started_here = self.hosts.orchestrator().is_none();
        result.map(Some).map_err(|error| match is_started_here {
            true => io::Error::new(error.kind(), format!("{program}: {error}")),
            false => error,
        })
    }

    /// Waits until no process is being started, and then blocks starts until the returned guard is dropped.
    /// Meanwhile the files of a stopped node can be changed.
    pub async fn block_starts(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.start_lock.lock().await
    }

    /// Starts the thread that runs a process, unless the run is ending.
    fn start_thread(
        self: &Arc<Self>,
        command: Command,
        sender: oneshot::Sender<io::Result<Pid>>,
    ) -> io::Result<()> {
        // Locked first, so that `join_thread` finds the thread even if that ends at once.
        let mut thread_handle = self.thread_handle.lock();
        let may_start = self.state.send_if_modified(|state| {
            let may_start = !state.refuses_starts;
            if may_start {
                *state = ProcessState { starting: true, ..ProcessState::default() };
            }
            may_start
        });
        if !may_start {
            return Err(io::Error::other("the run is ending"));
        }
        let node = Arc::clone(self);
        let builder = std::thread::Builder::new().name(format!("{} process", self.id()));
        let thread = builder.spawn(move || node.run_process(command, sender));
        let thread = thread.inspect_err(|_| self.state.send_modify(|state| state.starting = false));
        *thread_handle = Some(thread?);
        Ok(())
    }

    /// Starts a process and waits for its exit. This needs its own thread, because the process is killed when
    /// the thread that started it ends.
    fn run_process(&self, command: Command, sender: oneshot::Sender<io::Result<Pid>>) {
        if self.hosts.starts_children() {
            self.syncs.lock().add_process();
        }
        let process = match self.hosts.spawn(self.id(), command) {
            Ok(process) => process,
            Err(error) => {
                self.state.send_modify(|state| state.starting = false);
                // If the caller has stopped waiting, the error is of no use.
                let _unwanted = sender.send(Err(error));
                return;
            }
        };
        let pid = process.pid();
        let (exit_sender, end) = watch::channel(None);
        let mut unwanted = false;
        self.state.send_modify(|state| {
            state.starting = false;
            state.process = Some(NodeProcess { pid, end });
            unwanted = state.killed;
        });
        // If the caller has stopped waiting, the process must not keep running.
        if sender.send(Ok(pid)).is_err() || unwanted {
            let killed = self.signal(Signal::SIGKILL, |state| {
                state.killed = true;
                true
            });
            if let Err(why) = killed {
                tracing::error!("{}, process {pid}: {why}", self.id());
            }
        }
        self.reap(process, &exit_sender);
    }

    /// Returns the configuration with which the node joins a cluster, with the paths on its host.
    pub fn config_on_host(&self, JoinedCluster { members, joins }: JoinedCluster) -> NodeConfig {
        self.hosts.config_on_host(&NodeConfig { members, joins, ..self.config.clone() })
    }

    /// Builds the command of a new process, which appends its output to the node's log.
    fn command(&self, config: &NodeConfig) -> io::Result<Command> {
        let launch = self.hosts.command_on_host(config, self.system.node_command(config))?;
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(|error| {
            io::Error::new(error.kind(), format!("cannot open {}: {error}", self.log.display()))
        })?;
        let mut command = Command::new(launch.program);
        command.args(launch.args).envs(launch.env).process_group(0);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }

    /// Waits for the exit of a process, fetches its log, and resets the node's state. Reports the exit if it
    /// was unexpected. `sender` publishes the exit status to the faults that wait for it.
    fn reap(&self, mut process: Box<dyn ChildProcess>, sender: &watch::Sender<Option<ExitStatus>>) {
        let pid = process.pid();
        if let Err(error) = process.await_exit() {
            tracing::error!("cannot wait until {}, process {pid}, has ended: {error}", self.id());
        }
        // Faults need not wait for the log.
        if let Some(status) = process.reported_exit_status() {
            sender.send_replace(Some(status));
        }
        let on_progress = || {
            self.log_progress.fetch_add(1, Ordering::Relaxed);
        };
        let mut has_lost_lines = process.has_lost_output();
        if let Err(error) = process.fetch_log(&self.log, &on_progress) {
            has_lost_lines = true;
            tracing::warn!(
                "cannot copy the log of {} (process {pid}) from its host, so it is incomplete here: {error}",
                self.id()
            );
        }
        let lost = process.connection_loss();
        if let Some(why) = &lost {
            tracing::warn!("{}, process {pid}: {why}", self.id());
        }
        let mut ended = None;
        let last_line = cause_in_log(&self.log);
        if has_lost_lines && let Err(error) = log_file::mark_loss(&self.log) {
            tracing::error!("cannot mark the log of {} as incomplete: {error}", self.id());
        }
        // Reaped under the lock. Signals are sent under the same lock, so the PID cannot have been reused.
        self.state.send_modify(|state| {
            if lost.is_none() {
                match process.wait() {
                    Ok(status) => ended = Some(status),
                    Err(error) => tracing::error!(
                        "cannot read the exit status of {}, process {pid}: {error}",
                        self.id()
                    ),
                }
            }
            // A process that crashed just before it was killed has exited unexpectedly. If the connection to
            // its host was lost, the process ended because of the harness.
            let is_as_requested =
                ended.is_none_or(|end| was_killed(end) || state.terminated && exited_on_sigterm(end));
            let expected = lost.is_some() || process.is_replaced() || state.killed && is_as_requested;
            self.end_status();
            let ProcessState { refuses_starts, killed, .. } = *state;
            *state = ProcessState { refuses_starts, killed, exit_status: ended, ..ProcessState::default() };
            self.hosts.set_peer_address(self.id(), None);
            // Reported under the lock as well, so that the exit comes before the result of any fault that
            // observes it.
            if !expected {
                let how = describe_exit(state, &last_line);
                let mut transition = self.transition.lock();
                // While the node joins or leaves, only a crash is reported at once. Other exits are
                // remembered.
                let has_crashed = ended.is_some_and(has_crashed) || panics::is_failed_assertion(&last_line);
                match transition.kind {
                    _ if transition.may_exit && !has_crashed => state.is_withheld = true,
                    None if self.hosts.restarts(self.id(), ended.is_none_or(|end| !end.success())) => {
                        tracing::warn!(
                            "{} has exited, and is started again as its restart policy says: {how}",
                            self.id()
                        );
                    }
                    None => self.report_exit(how),
                    Some(_) if has_crashed => self.report_exit(how),
                    Some(_) => transition.exit = Some(how),
                }
            }
        });
        sender.send_replace(ended);
    }

    /// Reports that the node's process exited although nothing had stopped it.
    pub fn report_exit(&self, how: String) {
        // If the receiver is gone, the run is over.
        let _over = self.events.send(ClusterEvent::Exited { node: self.id(), how });
    }

    /// Counts how often the node syncs files to disk, from its next start on.
    pub fn count_syncs(&self) {
        self.syncs.lock().enabled = true;
    }

    /// Returns how often the node has synced files to disk so far; `None` if that is not counted, as on other
    /// hosts.
    pub fn syncs(&self) -> Option<u64> {
        if self.hosts.starts_children() { self.syncs.lock().read() } else { None }
    }

    /// Returns whether the node is joining or leaving the cluster; `None` if its membership does not change.
    pub fn transition_kind(&self) -> Option<TransitionKind> {
        self.transition.lock().kind
    }

    /// Begins a transition, or ends the current one. Returns a description of the node's last exit during the
    /// previous transition, if there was one.
    pub fn set_transition(&self, kind: Option<TransitionKind>) -> Option<String> {
        let mut transition = self.transition.lock();
        transition.kind = kind;
        transition.exit.take()
    }

    /// From now on the node may exit, unless it crashes. It is then no part of the cluster until it is
    /// started again.
    pub fn allow_exits(&self) {
        self.transition.lock().may_exit = true;
    }

    /// Sends a signal to the node's process, if there is one and `mark` returns true; `mark` also updates the
    /// state. Returns the process that received the signal, or `None`.
    ///
    /// # Errors
    /// If the signal cannot be sent: the name of the signal, and why.
    pub fn signal(
        &self,
        signal: Signal,
        mark: impl FnOnce(&mut ProcessState) -> bool,
    ) -> Result<Option<NodeProcess>, String> {
        let mut signalled = Ok(None);
        self.state.send_if_modified(|state| {
            signalled = state.signal(mark, |pid| {
                let sent = self.control.signal(self.config.node, pid, signal);
                if signal == Signal::SIGSTOP && sent.is_err() {
                    // Some of the node's processes may have stopped. Nothing would resume them later.
                    let _ended = self.control.signal(self.config.node, pid, Signal::SIGCONT);
                }
                sent
            });
            matches!(signalled, Ok(Some(_)))
        });
        signalled.map_err(|why| format!("cannot send {signal}: {why}"))
    }

    /// Refuses to start processes from now on. A process that is just being started can still be killed.
    pub fn refuse_starts(&self) {
        self.state.send_modify(|state| state.refuses_starts = true);
    }

    /// Kills the node's process and returns it; `None` if there is none, or it was killed before. A process
    /// that is just being started is killed afterwards. One that has not exited since SIGTERM is killed as
    /// well.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn kill(&self) -> Result<Option<NodeProcess>, String> {
        self.state.send_if_modified(|state| {
            state.killed |= state.starting;
            state.starting
        });
        self.signal(Signal::SIGKILL, |state| !std::mem::replace(&mut state.killed, true) || state.terminated)
    }

    /// Sends SIGTERM to the node's process and returns it; `None` if there is none, or it is paused or was
    /// killed.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn terminate(&self) -> Result<Option<NodeProcess>, String> {
        self.signal(Signal::SIGTERM, |state| {
            let can_react = !state.killed && !state.paused;
            state.killed |= can_react;
            state.terminated |= can_react;
            can_react
        })
    }

    /// Lets the node begin stopped: it is no part of the cluster until it is first started.
    pub fn withhold(&self) {
        self.state.send_modify(|state| state.is_withheld = true);
    }

    /// Records that the node could not be started again after a fault, so that the next repair tries again.
    pub fn record_failed_start(&self) {
        self.state.send_modify(|state| state.start_failed = true);
    }

    /// Records that the node's process with this PID could not be resumed, so that the next repair tries
    /// again.
    pub fn record_paused(&self, pid: Pid) {
        self.state.send_modify(|state| state.paused |= state.is(pid));
    }

    /// Kills the node's process with this PID, which did not exit after SIGTERM.
    pub fn kill_process(&self, pid: Pid) {
        // If it fails, the caller sees that the process does not exit.
        let _failed = self.signal(Signal::SIGKILL, |state| state.is(pid));
    }

    /// Stops managing an external node, which this program did not start: its process keeps running, and its
    /// exit is no longer awaited.
    pub fn detach(&self) {
        // Only the waiting ends now, and that must not count as an unexpected exit.
        self.state.send_modify(|state| state.killed = true);
        self.hosts.detach(self.id());
    }

    /// Waits until the node has no process, and its log was copied from its host.
    ///
    /// # Errors
    /// If it still has a process after `limit`, or no more of the log arrives for that time. While its host
    /// is busy with other requests, the time does not count.
    pub async fn wait_until_down(&self, limit: Duration) -> io::Result<()> {
        let mut state = self.state.subscribe();
        loop {
            let progress = self.log_progress.load(Ordering::Relaxed);
            let was_busy = self.hosts.is_busy(self.id());
            let down = state.wait_for(|state| state.process.is_none() && !state.starting);
            if timeout(limit, down).await.is_ok() {
                return Ok(());
            }
            let is_busy = was_busy || self.hosts.is_busy(self.id());
            if self.log_progress.load(Ordering::Relaxed) == progress && !is_busy {
                let text = format!("its process did not exit within {limit:?}");
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
        }
    }

    /// Waits until the thread that ran the node's last process has ended. That process must have exited. When
    /// this returns, the thread has released everything that belonged to the process, such as its container.
    pub fn join_thread(&self) {
        // Taken in its own statement, so that the lock is not held while waiting.
        let thread_handle = self.thread_handle.lock().take();
        // A panic has released everything as well.
        let _panicked = thread_handle.map(JoinHandle::join);
    }

    /// Waits until the node's process with this PID serves clients, and returns the node's status. From then
    /// on [`Node::endpoint`] returns the address for clients.
    ///
    /// # Errors
    /// With the reason, if it exits first, announces invalid addresses or takes longer than `limit`.
    pub async fn wait_until_serving(
        self: &Arc<Self>,
        pid: Pid,
        limit: Duration,
    ) -> Result<NodeStatus, String> {
        let begin = Instant::now();
        let mut problem = "the node was not ready".to_owned();
        while begin.elapsed() < limit {
            // Another process can only have replaced it after a kill.
            if self.state(|state| state.process.is_some() && (state.killed || !state.is(pid))) {
                return Err("the process was killed before it was ready".to_owned());
            }
            if self.state(|state| !state.is(pid)) {
                return Err(format!("the process exited before it was ready: {}", self.exit_summary()));
            }
            let known = self.hosts.known_addresses(self.id());
            let announced = match known {
                Some(known) => Ok(Some(known)),
                None => {
                    let fetched = self.run_blocking(|node| node.hosts.fetch_ready_file(&node.config)).await;
                    fetched.and_then(|()| self.system.addresses(&self.config))
                }
            };
            match announced {
                Ok(Some(addresses)) => {
                    self.announce_peer_address(pid, addresses.peers);
                    match self.read_status(addresses.control, Duration::from_millis(500)).await {
                        Some(status) => {
                            let opened =
                                self.begin_serving(pid, addresses.clients, addresses.control, status.clone());
                            return opened.map(|()| status);
                        }
                        None => {
                            problem = format!("the node did not report its status at {}", addresses.control)
                        }
                    }
                }
                Ok(None) => {}
                // The node writes its addresses only once.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    return Err(format!(
                        "the node announced invalid addresses: {error}; {}",
                        self.exit_summary()
                    ));
                }
                Err(error) => problem = format!("its addresses could not be read ({error})"),
            }
            sleep(self.start_interval(begin.elapsed())).await;
        }
        let defined = self.system.starts_other_programs();
        let setting = if defined { " (see `start_seconds` in the system's definition)" } else { "" };
        Err(format!("{problem} within {} s{setting}; {}", limit.as_secs(), self.exit_summary()))
    }

    /// Returns how long to wait before a starting node is polled again. The interval grows, because frequent
    /// polls would slow down a long start.
    fn start_interval(&self, waited: Duration) -> Duration {
        match self.hosts.simulation() {
            Some(_) => Duration::from_millis(50),
            None => (waited / 50).clamp(Duration::from_millis(5), Duration::from_millis(100)),
        }
    }

    /// Tells the network at which address the process `pid` listens for its peers, unless it has exited.
    fn announce_peer_address(&self, pid: Pid, peers: SocketAddr) {
        self.state.send_if_modified(|state| {
            if state.is(pid) {
                self.hosts.set_peer_address(self.id(), Some(peers));
            }
            false
        });
    }

    /// Marks the process `pid` as serving, and opens the endpoint through which clients reach its address
    /// `to`.
    fn begin_serving(
        &self,
        pid: Pid,
        to: SocketAddr,
        control: SocketAddr,
        status: NodeStatus,
    ) -> Result<(), String> {
        let clients = self.hosts.open_endpoint(to);
        let clients = clients.map_err(|error| format!("cannot open a proxy for its clients: {error}"))?;
        let serving = Serving { clients, control, status: Some(status), wall_clock_offset: None };
        let opened = self.state.send_if_modified(|state| {
            let alive = state.is(pid) && !state.killed;
            if alive {
                state.serving = Some(serving);
            }
            alive
        });
        if opened {
            Ok(())
        } else {
            Err(format!("the process exited as soon as it was ready: {}", self.exit_summary()))
        }
    }

    async fn read_status(&self, control: SocketAddr, limit: Duration) -> Option<NodeStatus> {
        let delay = if self.hosts.orchestrator().is_some() { DISTANT_STATUS_DELAY } else { Duration::ZERO };
        timeout(limit + delay, self.system.status(control)).await.ok().flatten()
    }

    /// Runs a blocking action outside of the asynchronous runtime's threads.
    async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        action: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> T {
        let node = Arc::clone(self);
        match spawn_blocking(move || action(&node)).await {
            Ok(done) => done,
            Err(ended) if ended.is_panic() => std::panic::resume_unwind(ended.into_panic()),
            // The runtime is being shut down, and this task with it.
            Err(_) => std::future::pending().await,
        }
    }

    /// Whether every thread of the node's process with this PID is stopped; `None` if there is no such
    /// process.
    pub async fn is_stopped(self: &Arc<Self>, pid: Pid) -> Option<bool> {
        self.run_blocking(move |node| node.control.is_stopped(node.config.node, pid)).await
    }

    /// Reads the clocks of the node's process with this PID; `None` if it does not report them.
    pub async fn read_clocks(self: &Arc<Self>, pid: Pid) -> Option<ClockSample> {
        let control = self.state(|state| match &state.serving {
            Some(serving) if state.is(pid) => Some(serving.control),
            _ => None,
        })?;
        let from = std::time::Instant::now();
        let wall_ns = self.run_blocking(|node| node.control.wall_clock(node.config.node)).await.ok()?;
        let clock = match self.read_status(control, Duration::from_millis(150)).await?.clock {
            Some(reported) => reported,
            None => self.run_blocking(|node| node.hosts.observe_clocks(node.config.node)).await?,
        };
        Some(ClockSample { from, to: std::time::Instant::now(), host_wall_ns: wall_ns, clock })
    }

    /// Returns the address at which the node reports its status; `None` until it serves clients.
    pub fn control_address(&self) -> Option<SocketAddr> {
        self.state(|state| state.serving.as_ref().map(|serving| serving.control))
    }

    /// Returns the members of the cluster according to the node's last status; `None` if that does not
    /// contain them.
    pub fn reported_members(&self) -> Option<Membership> {
        self.state(|state| state.serving.as_ref()?.status.as_ref()?.members.clone())
    }

    /// Polls and records the node's status until the task is cancelled. Also has its logs limited.
    pub async fn poll_status(self: Arc<Self>, calm: Calm) {
        // The simulator limits the logs itself, at each write.
        if self.hosts.simulation().is_none() {
            drop(tokio::spawn(Arc::clone(&self).limit_logs()));
        }
        let mut last_leads = None;
        loop {
            let sent = self.packets_sent();
            let running =
                self.state(|state| Some((state.process.as_ref()?.pid, state.serving.as_ref()?.control)));
            if let Some((pid, control)) = running {
                let request = self.read_status(control, Duration::from_millis(150));
                let (mut status, observation) = WallClockOffset::measure(request).await;
                self.state.send_if_modified(|state| {
                    if state.is(pid)
                        && let Some(serving) = &mut state.serving
                    {
                        if let Some(status) = &mut status {
                            self.check_status(status);
                        }
                        serving.status = status;
                        serving.wall_clock_offset = observation.or(serving.wall_clock_offset);
                    }
                    false
                });
            }
            // A change of leadership, or a node that stops or resumes reporting, ends the calm period.
            let leads = self.state(|state| Some(state.serving.as_ref()?.status.as_ref()?.primary));
            if std::mem::replace(&mut last_leads, leads) != leads {
                calm.end();
                if calm.is_watched() {
                    // If the receiver is gone, the run is over.
                    let _over = self.events.send(ClusterEvent::Progress);
                }
            }

            calm.await_interval(self.status_interval(), || sent.is_some() && self.packets_sent() == sent)
                .await;
            if self.hosts.simulation().is_some() {
                calm.pause().await;
            }
        }
    }

    /// Returns how many packets with data the node has sent to others; `None` outside the simulator.
    fn packets_sent(&self) -> Option<usize> {
        self.hosts.simulation()?.packets_sent(self.id())
    }

    /// Limits the size of the node's log and of the log of its client programs, until the runtime ends.
    async fn limit_logs(self: Arc<Self>) {
        let logs = [self.log.clone(), self.log.with_file_name(cluster::CLIENT_LOG)];
        loop {
            for log in logs.clone().into_iter().filter(|log| log_file::is_too_large(log)) {
                if let Err(error) = self.run_blocking(move |_| log_file::shorten(&log)).await {
                    tracing::debug!("cannot shorten a log of {}: {error}", self.id());
                }
            }
            sleep(LOG_INTERVAL).await;
        }
    }

    fn status_interval(&self) -> Duration {
        match (self.hosts.simulation(), self.hosts.orchestrator()) {
            (Some(_), _) => SIMULATED_STATUS_INTERVAL,
            (_, Some(_)) => DISTANT_STATUS_INTERVAL,
            (None, None) => STATUS_INTERVAL,
        }
    }

    fn exit_summary(&self) -> String {
        let last_line = cause_in_log(&self.log);
        self.state(|state| describe_exit(state, &last_line))
    }

    /// Returns the last lines of the node's log that are not empty, up to this number. Only the last 4 KiB
    /// are searched.
    pub fn log_tail(&self, lines: usize) -> Vec<String> {
        last_lines(&self.log, lines)
    }
}

fn last_lines(log: &Path, count: usize) -> Vec<String> {
    let tail = without_colours(&String::from_utf8_lossy(&log_file::tail(log, 4096).unwrap_or_default()));
    let lines: Vec<&str> = tail.split(['\n', '\r']).filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(count)..].iter().map(|line| (*line).to_owned()).collect()
}

/// Returns the message of the last panic in a log, or else its last line.
pub fn cause_in_log(log: &Path) -> String {
    let tail = log_file::tail(log, TRACE_BYTES).unwrap_or_default();
    if let Some(message) = panics::message(&without_colours(&String::from_utf8_lossy(&tail))) {
        return message;
    }

    let mut lines = last_lines(log, 2);
    let last = lines.pop().unwrap_or_else(|| "none".to_owned());
    // The supervisor adds a line about the process that has exited. The cause is in the line before.
    let is_of_supervisor =
        [" exited: exit status: ", " exited: signal: "].iter().any(|words| last.contains(words));
    match lines.pop() {
        Some(before) if is_of_supervisor => format!("{before} ({last})"),
        _ => last,
    }
}

/// Describes the exit of a node's last process, with the last line of its log. The text is written into
/// histories, and checkers read it.
fn describe_exit(state: &ProcessState, last_line: &str) -> String {
    let end = match (state.exit_status, &state.process) {
        (Some(ended), _) => ended.to_string(),
        (None, Some(_)) => "it runs".to_owned(),
        (None, None) => "its exit status is unknown".to_owned(),
    };
    format!("{end}; {}{last_line}", history::LAST_LOG_LINE)
}

/// Whether a process ended by an error of its code, which no change of members explains. `SIGABRT` does not
/// count, because Galera aborts on purpose when it cannot join.
fn has_crashed(ended: ExitStatus) -> bool {
    let signal = ended.signal().or_else(|| Some(ended.code()? - 128));
    [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE]
        .iter()
        .any(|error| signal == Some(*error as i32))
}

/// Whether a process ended by SIGKILL.
pub fn was_killed(ended: ExitStatus) -> bool {
    ended.signal() == Some(Signal::SIGKILL as i32)
}

/// Whether a process exited as after SIGTERM: successfully, by that signal, or with the code 143 by which
/// shells and virtual machines report it.
pub fn exited_on_sigterm(ended: ExitStatus) -> bool {
    let term = Signal::SIGTERM as i32;
    ended.success() || ended.signal() == Some(term) || ended.code() == Some(128 + term)
}

#[cfg(test)]
mod tests;
