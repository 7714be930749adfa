//! Runs the processes of one node of a system with a definition, a TOML file that says how to start it.
//!
//! To the harness this process is the node: it announces its addresses when all processes are ready, reports
//! whether the node is the leader, and exits when one of them does. Signals reach all of them, because the
//! harness sends them to the whole process tree.

mod container;
mod control;
mod journal;
mod leadership;
mod members;
mod names;
mod simulated_setup;
mod start_commands;
mod unit;
mod user;
mod working_directory;

pub(crate) use crate::assertions::VARIABLE as ASSERTIONS_VARIABLE;
pub use crate::probe::Probe;
pub use container::commands as test_commands;
pub use members::MembersSpec;
pub(crate) use start_commands::start_commands;
pub use unit::{UnitArgs, run as run_unit};

use crate::commands::remote::Key;
use crate::definition::sections::Process;
use crate::status::{Probes, Reading};
use crate::variables::Variables;
use crate::{command, outside_files};
use control::{ControlPort, Jobs};
use leadership::Leadership;
use linux::clock::{ClockObserver, clock_handler};
use linux::disk::{sync_handler, sync_lossy_disk};
use linux::virtual_time::is_inside;
use linux::{process, seccomp};
use members::Administrator;
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use node::Lease;
use protocols::rpc::NodeAddresses;
use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};
use signal_hook::consts::{SIGCHLD, SIGTERM};
use signal_hook::iterator::Signals;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::chown;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};
use unit::SystemdUnit;
use user::User;

/// The variable that keeps the allocator of this program from reading the clock.
pub const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
/// How often processes are polled.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often a node is probed: whether it is ready, and whether it is the leader.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// After this time of a start, the probe runs only every [`SLOW_PROBE_INTERVAL`], which leaves the processors
/// to the system.
const SLOW_START: Duration = Duration::from_secs(5);
const SLOW_PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a process without ports and probes must run to be ready. An earlier exit is a failed start, not
/// an anomaly.
const UNPROBED_START: Duration = Duration::from_secs(1);
/// How long a signal to all processes of a node may take to reach this one after another one has exited
/// because of it.
const SIGNAL_DELAY: Duration = Duration::from_millis(200);
/// The directory for temporary files, in the node's directory.
const TEMPORARY: &str = "tmp";
/// The directory with the assertions of processes, in the node's directory.
pub const ASSERTIONS_FOLDER: &str = linux::virtual_time::ASSERTIONS_FOLDER;
/// The setting that counts how often the data of the node was replaced by a backup.
pub(crate) const RESTORES: &str = "nodes.restores";
/// How often the reason is logged why a process is not ready.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Everything that the supervisor of one node needs: the processes to run, and how to check their state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeSpec {
    /// The values of the definition's variables for this node.
    pub variables: Variables,
    /// The processes, in the order in which they are started.
    pub processes: Vec<Process>,
    /// The probes for its role and its numbers.
    pub probes: Probes,
    /// How to administer the cluster; `None` if it has fixed members and no operations.
    pub members: Option<MembersSpec>,
    /// The name of the port at which the node serves clients: one of those that its processes have.
    pub client_port: String,
    /// The port on which the supervisor reports the node's status; for 0, the operating system chooses one.
    pub control_port: u16,
    /// The file to which the supervisor writes the node's addresses when the node is ready.
    pub ready: PathBuf,
    /// The key of orders to run the commands of a scenario; `None` if the run has none.
    pub(crate) key: Option<Key>,
    /// Whether no process is started, and only one such command is run.
    pub is_idle: bool,
}

/// The status of a node, which its supervisor sends as one line of JSON to each connection on the control
/// port.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SupervisorStatus {
    /// What its probes have got.
    pub reading: Reading,
    /// What the clocks of the node's processes show: the time since 1970 and the monotonic time, in
    /// nanoseconds. `None` if the clocks were changed, and no process has read them since.
    pub clocks: Option<(i64, i64)>,
    /// What the node writes outside its data directory; `None` in the simulator, which sees that itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outside: Option<outside_files::Report>,
}

/// The arguments of `tribunal supervise`, which runs the processes of one node.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
pub struct SuperviseArgs {
    /// The directory of the node; what to run is in the variable `TRIBUNAL_TASK`, as JSON
    directory: String,
    /// Process id of the parent; the node exits when the parent does
    #[cfg_attr(feature = "clap", arg(long, value_name = "PID"))]
    parent: Option<i32>,
    /// Exit if the status is not requested for this long, or for a hundred times as long after the start; for
    /// nodes that cannot observe their parent process
    #[cfg_attr(feature = "clap", arg(long, value_name = "MS", env = "TRIBUNAL_LEASE_MS"))]
    lease_ms: Option<u64>,
    /// Extend clock faults to deadlines and to new programs
    #[cfg_attr(feature = "clap", arg(long))]
    clock_faults: bool,
}

/// Runs the command `tribunal supervise`: runs the processes of one node until one of them exits, and returns
/// its exit code.
pub fn supervise(args: &SuperviseArgs) -> ExitCode {
    let ended = match container::plan() {
        Some(plan) => container::run(&plan, &task(), || run_processes(args)),
        None => run_processes(args),
    };
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the [`NodeSpec`] of this process as JSON.
fn task() -> String {
    std::env::var(cluster::TASK_VARIABLE).unwrap_or_default()
}

fn run_processes(args: &SuperviseArgs) -> Result<u8, String> {
    let (spec, lease) = start(args)?;
    spec.run(lease)
}

/// Prepares this process, and reads what it is to run.
fn start(args: &SuperviseArgs) -> Result<(NodeSpec, Lease), String> {
    node::exit_with_parent(args.parent).map_err(|error| error.to_string())?;
    let mut spec: NodeSpec = serde_json::from_str(&task()).map_err(|error| {
        format!(
            "cannot supervise the node in {}: {} is missing, or comes from another build of Tribunal: {error}",
            args.directory,
            cluster::TASK_VARIABLE
        )
    })?;
    let Variables { home, dir, .. } = &mut spec.variables;
    if !home.is_dir() {
        eprintln!(
            "the definition's directory {} does not exist on this host, so commands run in {}; copy it to this host if \
             they use its files",
            home.display(),
            dir.display()
        );
        home.clone_from(dir);
    }
    let spares = spec.members.as_ref().map_or(&[][..], |members| &members.nodes);
    // Before any thread is started.
    if let Err(error) = names::resolve(&spec.variables, spares) {
        eprintln!(
            "names of nodes do not resolve here ({error}); use variables such as roles.NAME[0].ip, or --on netns"
        );
    }
    let lease = Lease::begin(args.lease_ms.map(Duration::from_millis)).map_err(|error| error.to_string())?;
    // The simulator sees all system calls itself.
    if !is_inside() {
        intercept_system_calls(&spec.variables.data, args.clock_faults);
    }
    Ok((spec, lease))
}

/// Intercepts the system calls of the node's processes that would bypass a lossy disk or a changed clock.
fn intercept_system_calls(data: &Path, has_clock_faults: bool) {
    let mut handlers = Vec::new();
    // What is lost if these handlers cannot be installed.
    let mut limits = Vec::new();
    if let Some(handler) = sync_handler(data) {
        handlers.push(handler);
        limits.push("sync() and syncfs() make nothing durable here");
    }
    if has_clock_faults && let Some(handler) = clock_handler() {
        handlers.push(handler);
        limits.push("clock faults reach neither deadlines nor new programs here");
    }

    if let Err(error) = seccomp::intercept(handlers) {
        eprintln!("{}, because seccomp cannot intercept system calls: {error}", limits.join(", and "));
    }
}

/// Blocks until at least one of the signals has arrived, and discards all that have.
fn await_signal(signals: &mut Signals) {
    for _signal in signals.wait() {}
}

/// A process of the definition that was started.
struct RunningProcess {
    name: String,
    child: Child,
}

/// The running processes of a node. They are killed when this is dropped.
#[derive(Default)]
struct RunningProcesses {
    all: Vec<RunningProcess>,
}

impl Drop for RunningProcesses {
    fn drop(&mut self) {
        for RunningProcess { child, .. } in &mut self.all {
            // Otherwise it was reaped, and another process may have its id.
            if matches!(child.try_wait(), Ok(None)) {
                let _ended = process::signal_all(child.id(), Signal::SIGKILL as i32);
            }
            let _status = child.wait();
        }
    }
}

impl RunningProcesses {
    /// Returns the first process that has exited, if any.
    fn exited(&mut self) -> Option<(&str, ExitStatus)> {
        for RunningProcess { name, child } in &mut self.all {
            if let Ok(Some(status)) = child.try_wait() {
                return Some((name.as_str(), status));
            }
        }
        None
    }
}

impl NodeSpec {
    /// Runs the node until one of its processes exits or it is stopped by SIGTERM, and returns the exit code
    /// of the node.
    fn run(&self, lease: Lease) -> Result<u8, String> {
        let stop = Arc::new(AtomicBool::new(false));
        let registered = signal_hook::flag::register(SIGTERM, Arc::clone(&stop));
        registered.map_err(|error| format!("cannot handle SIGTERM: {error}"))?;
        self.forget_earlier_membership()?;

        let (port, jobs) = self.open_for_commands(&lease)?.unzip();
        if let Some(jobs) = jobs {
            if self.is_idle {
                return self.run_while_stopped(jobs);
            }
            let node = self.clone();
            jobs.run_all(move |words| node.command_of_user(words));
        }

        let starts = self.record_start()?;
        let mut running = RunningProcesses::default();
        for process in &self.processes {
            let may_miss_files = process.directory.is_some() && !self.start_marker(process).exists();
            let child = self.start(process).map_err(|why| format!("process {}: {why}", process.name))?;
            running.all.push(RunningProcess { name: process.name.clone(), child });
            if !self.wait_until_ready(process, &mut running, &stop)? {
                if may_miss_files && !stop.load(Ordering::Relaxed) {
                    self.advise_on_directory(process, &process.start);
                }
                return Ok(self.stop_processes(&mut running, &stop));
            }
        }

        let mut clocks = Vec::new();
        for (process, RunningProcess { child, .. }) in self.processes.iter().zip(&running.all) {
            let unit_pid = match self.unit(process)? {
                Some(unit) => unit.main_process()?,
                None => None,
            };
            clocks.push(ClockObserver::new(unit_pid.unwrap_or(child.id()).cast_signed()));
        }
        self.announce(port, clocks, &lease, starts)?;

        let mut signals =
            Signals::new([SIGCHLD, SIGTERM]).map_err(|error| format!("cannot handle SIGCHLD: {error}"))?;
        while running.exited().is_none() && !stop.load(Ordering::Relaxed) {
            await_signal(&mut signals);
        }
        Ok(self.stop_processes(&mut running, &stop))
    }

    /// Records that the node starts now, and returns all its starts; `None` in the simulator, which sees each
    /// read of a file.
    fn record_start(&self) -> Result<Option<outside_files::Starts>, String> {
        if is_inside() {
            return Ok(None);
        }
        let directory = &self.variables.dir;
        let starts = outside_files::Starts::add(directory);
        starts.map(Some).map_err(|error| format!("cannot write in {}: {error}", directory.display()))
    }

    fn open_port(&self, lease: &Lease, orders: Option<control::Orders>) -> Result<ControlPort, String> {
        let address = SocketAddr::new(self.variables.node.ip, self.control_port);
        ControlPort::open(address, lease.clone(), self.members.is_some(), orders)
            .map_err(|error| format!("cannot listen on {address} for Tribunal's own requests: {error}"))
    }

    /// Opens the control port if the run has commands, which a node may need before it gets ready.
    fn open_for_commands(&self, lease: &Lease) -> Result<Option<(ControlPort, Jobs)>, String> {
        let Some(key) = self.key else { return Ok(None) };
        let (orders, jobs) = control::orders(key);
        Ok(Some((self.open_port(lease, Some(orders))?, jobs)))
    }

    /// Runs one command of the user on a node that is stopped, and returns the exit code of the supervisor.
    fn run_while_stopped(&self, jobs: Jobs) -> Result<u8, String> {
        for process in &self.processes {
            if !self.start_marker(process).exists() {
                self.write_files(process)?;
                self.create_directories(process)?;
            }
        }
        jobs.run_first(|words| self.command_of_user(words));
        Ok(0)
    }

    /// Returns a command of a scenario. It has the user and the environment of the node's first process.
    fn command_of_user(&self, words: &[String]) -> Result<Command, String> {
        let first = self.processes.first().ok_or("the node has no process")?;
        let mut command = self.command_with_words(first, words)?;
        command.current_dir(&self.variables.home);
        Ok(command)
    }

    /// Empties the data directory if the node has rejoined the cluster since its last start, or if a backup
    /// is to be restored: systems expect a new node to be empty. Every process then counts as never started.
    /// The file `joins` holds the numbers of joins and restores for which this was last done.
    fn forget_earlier_membership(&self) -> Result<(), String> {
        let Variables { dir, data, joins, settings, .. } = &self.variables;
        let joins =
            settings.get(RESTORES).map_or(joins.to_string(), |restores| format!("{joins} {restores}"));
        let marker = dir.join("joins");
        let known = fs::read_to_string(&marker).unwrap_or_else(|_| "0".to_owned());
        if known == joins {
            return Ok(());
        }

        self.remove_data().and_then(|()| fs::write(&marker, &joins)).map_err(|error| {
            format!("cannot remove the data of the node's earlier membership in {}: {error}", data.display())
        })
    }

    /// Empties the data directory, and marks all processes as never started.
    fn remove_data(&self) -> io::Result<()> {
        let data = &self.variables.data;
        for entry in fs::read_dir(data)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        // Otherwise a power cut could bring the files back.
        fs::File::open(data)?.sync_all()?;

        for process in &self.processes {
            let started = self.start_marker(process);
            if started.exists() {
                fs::remove_file(started)?;
            }
        }
        Ok(())
    }

    /// Returns the path of the file that exists once a process was started for the first time. The file holds
    /// a hash of the settings of the last start.
    fn start_marker(&self, process: &Process) -> PathBuf {
        self.variables.dir.join(format!("{}.started", process.name))
    }

    /// Starts a process. Before its first start, writes its files and runs its setup.
    fn start(&self, process: &Process) -> Result<Child, String> {
        let dir = &self.variables.dir;
        let marker = self.start_marker(process);
        let first = !marker.exists();
        let unit = self.unit(process)?;
        if first && let Some(unit) = &unit {
            unit.check()?;
        }

        // Some systems rewrite their configuration files while they run. So the files are written again only
        // if the settings have changed since the last start.
        let settings =
            format!("{:x?}", Sha1::digest(serde_json::to_vec(&self.variables.settings).unwrap_or_default()));
        let is_changed =
            first || fs::read_to_string(&marker).is_ok_and(|known| !known.is_empty() && known != settings);
        if is_changed {
            self.write_files(process)?;
        }

        self.create_directories(process)?;
        if first && !process.setup.is_empty() {
            self.set_up(process)?;
        }
        // A real system is installed long before a power cut, so the installed files must be durable.
        if is_changed {
            sync_lossy_disk(&self.variables.data)
                .map_err(|error| format!("cannot sync the data directory: {error}"))?;
        }
        fs::write(&marker, settings)
            .map_err(|error| format!("cannot write {}: {error}", marker.display()))?;
        if let Some(unit) = unit {
            return unit.start(first, dir);
        }
        let is_restart = !first && !process.restart.is_empty();
        let command = if is_restart { &process.restart } else { &process.start };
        self.command(process, command)?
            .spawn()
            .map_err(|error| self.start_error(process, &command[0], &error))
    }

    /// Creates the directories that a process needs, and gives them to its user.
    fn create_directories(&self, process: &Process) -> Result<(), String> {
        self.change_owner(process, &self.variables.data)?;
        let temporary = self.variables.dir.join(TEMPORARY);
        fs::create_dir_all(&temporary)
            .map_err(|error| format!("cannot create {}: {error}", temporary.display()))?;
        self.change_owner(process, &temporary)?;
        if process.directory.is_some() {
            self.create_working_directory(process)?;
        }
        Ok(())
    }

    /// Writes the `files` of a process into the directory of the node.
    fn write_files(&self, process: &Process) -> Result<(), String> {
        let dir = &self.variables.dir;
        for (name, text) in &process.files {
            let path = dir.join(name);
            let text = self.variables.render(text)?;
            let written =
                fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| fs::write(&path, text));
            written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
            self.change_owner(process, &path)?;
        }
        Ok(())
    }

    /// Creates the `directory` of a process, if it is missing and belongs to the node.
    fn create_working_directory(&self, process: &Process) -> Result<(), String> {
        let directory = working_directory::of(process, &self.variables)?;
        if directory.is_dir() {
            return Ok(());
        }
        if !directory.starts_with(&self.variables.dir) && !directory.starts_with(&self.variables.data) {
            return Err(format!(
                "its `directory` {} does not exist; create it, or choose one in {{{{ data }}}}",
                directory.display()
            ));
        }
        fs::create_dir_all(&directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        self.change_owner(process, &directory)
    }

    /// Logs why a command of a process with `directory` may have failed at the first start.
    fn advise_on_directory(&self, process: &Process, command: &[String]) {
        let words = working_directory::words(process, command, &self.variables).unwrap_or_default();
        eprintln!("{}", working_directory::advice(&process.name, &self.variables.home, &words));
    }

    /// Runs the setup of a process.
    fn set_up(&self, process: &Process) -> Result<(), String> {
        let mut command = self.command(process, &process.setup)?;
        // The setup of a later process may need the earlier ones.
        let is_first_process = self.processes.first().is_some_and(|first| std::ptr::eq(first, process));
        if is_inside()
            && is_first_process
            && container::plan().is_none()
            && simulated_setup::delegate(&command, &self.variables)?
        {
            return Ok(());
        }

        let status =
            command.status().map_err(|error| self.start_error(process, &process.setup[0], &error))?;
        if !status.success() && process.directory.is_some() {
            self.advise_on_directory(process, &process.setup);
        }
        let key = if self.variables.settings.contains_key(RESTORES) { "restore" } else { "setup" };
        if status.success() { Ok(()) } else { Err(format!("the command `{key}` failed: {status}")) }
    }

    /// Returns the unit by which systemd runs a process, if it does.
    fn unit(&self, process: &Process) -> Result<Option<SystemdUnit>, String> {
        let Some(name) = &process.unit else { return Ok(None) };
        Ok(Some(SystemdUnit(self.variables.render(name)?)))
    }

    /// Explains why a program was not started.
    fn start_error(&self, process: &Process, program: &str, error: &io::Error) -> String {
        let advice = match (error.kind(), &process.user) {
            (io::ErrorKind::NotFound, _) if command::has_crlf(&self.variables.home.join(program)) => {
                command::CRLF.to_owned()
            }
            (io::ErrorKind::NotFound, _) => "; install it, or write its path into the definition".to_owned(),
            (io::ErrorKind::PermissionDenied, Some(user)) => {
                let directory = self.variables.home.display();
                format!(
                    "; the user {user} needs access to {directory}: choose another directory with --store DIR"
                )
            }
            _ => String::new(),
        };
        format!("cannot run {program:?}: {error}{advice}")
    }

    fn command(&self, process: &Process, command: &[String]) -> Result<Command, String> {
        self.command_with_words(process, &working_directory::words(process, command, &self.variables)?)
    }

    fn command_with_words(&self, process: &Process, words: &[String]) -> Result<Command, String> {
        let (program, args) = words.split_first().ok_or("there is no command")?;
        let mut command = Command::new(program);
        command.args(args).current_dir(working_directory::of(process, &self.variables)?).stdin(Stdio::null());
        command.env_remove(cluster::TASK_VARIABLE);
        if is_inside() {
            command.env_remove(PURGE_DELAY);
        }
        // Processes of different nodes may have the same process id, by which some name their temporary
        // files.
        command.env("TMPDIR", self.variables.dir.join(TEMPORARY));
        for (name, value) in &process.env {
            command.env(name, self.variables.render(value)?);
        }
        if process.env.get(ASSERTIONS_VARIABLE).is_some_and(String::is_empty) {
            command.env(ASSERTIONS_VARIABLE, self.new_assertions_file(process)?);
        }
        if let Some(user) = self.user(process)? {
            command.uid(user.uid).gid(user.gid);
        }
        Ok(command)
    }

    fn new_assertions_file(&self, process: &Process) -> Result<PathBuf, String> {
        let folder = self.variables.dir.join(ASSERTIONS_FOLDER);
        let created = fs::create_dir_all(&folder).and_then(|()| crate::assertions::new_file(&folder, ""));
        let file =
            created.map_err(|error| format!("cannot create a file in {}: {error}", folder.display()))?;
        self.change_owner(process, &file)?;
        Ok(file)
    }

    /// Returns the user that runs a process, if it is another one. Only root can change the user.
    fn user(&self, process: &Process) -> Result<Option<User>, String> {
        let Some(name) = &process.user else { return Ok(None) };
        if !nix::unistd::geteuid().is_root() {
            return Ok(None);
        }
        let user = User::named(&self.variables.render(name)?)?;
        if user.uid == nix::unistd::geteuid().as_raw() { Ok(None) } else { Ok(Some(user)) }
    }

    /// Makes the user that runs the process the owner of a file or directory.
    fn change_owner(&self, process: &Process, path: &Path) -> Result<(), String> {
        let Some(user) = self.user(process)? else { return Ok(()) };
        chown(path, Some(user.uid), Some(user.gid)).map_err(|error| {
            let name = &user.name;
            let path = path.display();
            format!("cannot make {name} the owner of {path}: {error}; run Tribunal as root or use --on local")
        })
    }

    /// Waits until a process is ready. Returns false if one has exited or the node is to stop.
    fn wait_until_ready(
        &self,
        process: &Process,
        running: &mut RunningProcesses,
        stop: &AtomicBool,
    ) -> Result<bool, String> {
        let probes = match &process.ready {
            Some(probe) => vec![probe.clone()],
            None => process.ports.keys().map(|name| Probe::port(name)).collect(),
        };

        let begin = Instant::now();
        let mut reported = begin;
        while probes.is_empty() && begin.elapsed() < UNPROBED_START {
            if running.exited().is_some() || stop.load(Ordering::Relaxed) {
                return Ok(false);
            }
            sleep(POLL_INTERVAL);
        }
        for probe in probes {
            while let Err(why) = probe.check(&self.variables) {
                if running.exited().is_some() || stop.load(Ordering::Relaxed) {
                    return Ok(false);
                }
                if reported.elapsed() > REPORT_INTERVAL {
                    reported = Instant::now();
                    eprintln!("{} is not ready: {why}", process.name);
                }
                sleep(if begin.elapsed() < SLOW_START { PROBE_INTERVAL } else { SLOW_PROBE_INTERVAL });
            }
        }
        Ok(true)
    }

    /// Announces the addresses, and reports the status from now on. `port` is the control port if it is open
    /// already, and `clocks` are those of the node's processes.
    fn announce(
        &self,
        port: Option<ControlPort>,
        mut clocks: Vec<ClockObserver>,
        lease: &Lease,
        starts: Option<outside_files::Starts>,
    ) -> Result<(), String> {
        let port = match port {
            Some(port) => port,
            None => self.open_port(lease, None)?,
        };
        // Not every role has a port for clients.
        let clients = self.variables.address(&self.client_port).unwrap_or(port.address);
        let addresses = NodeAddresses { peers: clients, clients, control: port.address };
        let administrator = self.members.clone().map(|spec| Administrator {
            spec,
            variables: self.variables.clone(),
            clients,
        });

        // In the simulator, regular probes would be most of the node's work.
        let interval = if is_inside() { None } else { Some(PROBE_INTERVAL) };
        let probes = Some(self.probes.clone()).filter(|probes| !probes.is_empty());
        let mut leadership = probes.map(|probes| Leadership::watch(probes, self.variables.clone(), interval));
        let outside = starts.map(|starts| outside_files::watch(&self.variables, &self.processes, starts));
        let status = Box::new(move || {
            let reading = leadership.as_mut().map(Leadership::result).unwrap_or_default();
            let times = clocks.iter_mut().find_map(ClockObserver::times);
            let clocks = times.map(|times| (times.wall_ns, times.monotonic_ns));
            let outside = outside.as_ref().map(|report| report.lock().clone());
            SupervisorStatus { reading, clocks, outside }
        });
        port.set_ready(status, administrator);

        // The rename is atomic, so the harness never reads a partial file.
        let new = self.ready.with_extension("new");
        let written = fs::write(&new, addresses.to_string()).and_then(|()| fs::rename(new, &self.ready));
        written.map_err(|error| format!("cannot write {}: {error}", self.ready.display()))
    }

    /// Stops the processes that are still running, and returns the exit code of the node.
    fn stop_processes(&self, running: &mut RunningProcesses, stop: &AtomicBool) -> u8 {
        sleep(SIGNAL_DELAY);
        if !stop.load(Ordering::Relaxed) {
            let Some((name, status)) = running.exited() else { return 0 };
            eprintln!("{name} exited: {status}");
            return code(status);
        }

        let signals: Vec<_> = self.processes.iter().map(stop_signal).collect();
        for (&signal, RunningProcess { child, .. }) in signals.iter().zip(&mut running.all) {
            // Every process received SIGTERM already. A running child is not reaped, so its pid is valid.
            if let (Some(signal), Ok(None)) = (signal, child.try_wait()) {
                let _gone = signal::kill(Pid::from_raw(child.id().cast_signed()), signal);
            }
        }

        let mut worst = 0;
        for (signal, RunningProcess { name, child }) in signals.iter().zip(&mut running.all) {
            let Ok(status) = child.wait() else { continue };
            let is_by_stop = was_ended_by(status, Signal::SIGTERM)
                || signal.is_some_and(|signal| was_ended_by(status, signal));
            if !status.success() && !is_by_stop {
                eprintln!("{name} exited after SIGTERM: {status}");
                // Programs such as NATS 2.9 end an orderly stop with 1. A panic has another code.
                if status.code() != Some(1) {
                    worst = worst.max(code(status));
                }
            }
        }
        worst
    }
}

/// Returns the signal that a process names in `stop`.
fn stop_signal(process: &Process) -> Option<Signal> {
    format!("SIG{}", process.stop.as_ref()?).parse().ok()
}

/// Returns whether a signal has ended a process, or the program that its shell has run.
fn was_ended_by(status: ExitStatus, signal: Signal) -> bool {
    i32::from(code(status)) == 128 + signal as i32
}

/// Returns the exit code by which shells report this status: 128 plus the signal for a killed process.
fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}
