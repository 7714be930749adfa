//! Runs one container in the simulator as Docker would: waits for its dependencies, runs its health check,
//! stops it and restarts it.
//!
//! One thread enters the image, and starts all programs there. The first thread stays outside, and reports to
//! the harness. Containers learn each other's states from files in their directories.

mod account;
pub mod commands;
mod root;

use super::{
    ASSERTIONS_VARIABLE, NodeSpec, PROBE_INTERVAL, REPORT_INTERVAL, SLOW_PROBE_INTERVAL, UNPROBED_START,
    await_signal, code,
};
use crate::command;
use account::Account;
use linux::clock::ClockObserver;
use linux::virtual_time::containers::{
    COMPLETED, Condition, Container, Execution, RESTARTED, Restart, VARIABLE,
};
use linux::virtual_time::{RUN, address_of, is_inside};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use node::Lease;
use root::Root;
use signal_hook::consts::{SIGCHLD, SIGTERM};
use signal_hook::iterator::Signals;
use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

/// The marker files for the state of a container. `EXITED` holds the exit code.
const STARTED: &str = "container.started";
const HEALTHY: &str = "container.healthy";
const EXITED: &str = "container.exited";
/// How long a container may take to open a port that only its image declares.
const WAIT_FOR_PORT_OF_IMAGE: Duration = Duration::from_secs(15);
/// The pause before the first restart. It doubles with each further one.
const FIRST_RESTART_PAUSE: Duration = Duration::from_millis(100);
const MAX_RESTART_PAUSE: Duration = Duration::from_secs(5);

/// Returns the [`Container`] as JSON, if this process is to run one.
pub fn plan() -> Option<String> {
    let plan = std::env::var(VARIABLE).ok()?;
    if is_inside() { Some(plan) } else { None }
}

/// Runs a container to its end, and returns its exit code. `plan` is the [`Container`] as JSON. `node` is the
/// [`NodeSpec`] as JSON; it is ignored for a bystander, a container that is not a node. For a container
/// without a command, this enters the image and calls `run_processes` there.
pub fn run(plan: &str, node: &str, run_processes: impl FnOnce() -> Result<u8, String>) -> Result<u8, String> {
    let mut container: Container = serde_json::from_str(plan).map_err(|error| error.to_string())?;
    if container.command.is_empty() {
        return Root::enter(&container).and_then(|_root| run_processes());
    }

    let node = if container.is_bystander {
        None
    } else {
        Some(serde_json::from_str::<NodeSpec>(node).map_err(|error| error.to_string())?)
    };
    if let Some(node) = &node
        && let Some(clients) = node.variables.address(&node.client_port)
    {
        container.ports = vec![clients.port()];
    }

    let lease = Lease::begin(None).map_err(|error| error.to_string())?;
    let (port, jobs) = match &node {
        Some(node) => node.open_for_commands(&lease)?.unzip(),
        None => (None, None),
    };
    if node.as_ref().is_some_and(|node| node.is_idle)
        && let Some(jobs) = jobs
    {
        let runner = Runner::enter(container).map_err(|why| why.to_string())?;
        jobs.run_first(|words| runner.command_of_user(words));
        return Ok(0);
    }

    let starts = match &node {
        Some(node) => node.record_start()?,
        None => None,
    };
    let (ready, is_ready) = mpsc::channel();
    let exited = Path::new(RUN).join(&container.directory).join(EXITED);
    let inside = thread::spawn(move || {
        let ended = Runner::enter(container.clone()).map(Arc::new).and_then(|runner| {
            commands::serve(&runner)?;
            if let Some(jobs) = jobs {
                let runner = Arc::clone(&runner);
                jobs.run_all(move |words| runner.command_of_user(words));
            }
            runner.run(&ready)
        });
        ended.map_err(|why| format!("{}: {why}", container.name))
    });
    if let Ok(pid) = is_ready.recv()
        && let Some(node) = node
    {
        node.announce(port, vec![ClockObserver::new(pid)], &lease, starts)?;
    }

    let ended =
        inside.join().unwrap_or_else(|_| Err("a thread has failed; please report this bug".to_owned()));
    fs::write(exited, ended.as_ref().unwrap_or(&1).to_string()).map_err(|error| error.to_string())?;
    ended
}

/// Reads one of the files with the state of the container that has this directory.
fn read_state(directory: &Path, file: &str) -> Option<String> {
    fs::read_to_string(Path::new(RUN).join(directory).join(file)).ok()
}

/// Waits until each dependency of the container is started, healthy or completed, as its condition requires.
/// As with Compose, a restart does not wait.
fn await_dependencies(container: &Container) -> Result<(), String> {
    if read_state(&container.directory, STARTED).is_some() {
        return Ok(());
    }

    for (name, directory, condition, is_required) in &container.dependencies {
        eprintln!("{} waits for {name}", container.name);
        loop {
            let exit_code = read_state(directory, EXITED).filter(|code| !code.is_empty());
            match (condition, exit_code.as_deref()) {
                (Condition::Started, _) if read_state(directory, STARTED).is_some() => break,
                (Condition::Healthy, _) if read_state(directory, HEALTHY).is_some() => break,
                (Condition::Completed, Some("0")) => break,
                (_, Some(_)) if !is_required => break,
                (_, Some(code)) => {
                    let place = directory.display();
                    return Err(format!(
                        "it depends on {name}, which has exited with {code}; its output is in {place}"
                    ));
                }
                (_, None) => sleep(PROBE_INTERVAL),
            }
        }
    }
    Ok(())
}

fn account_in_image(user: &str) -> Result<Account, String> {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let groups = fs::read_to_string("/etc/group").unwrap_or_default();
    Account::find(user, &users, &groups)
}

/// Why a container is not ready, and how long to wait before the next probe.
struct NotReady {
    why: String,
    pause: Duration,
}

/// The thread inside the image.
struct Runner {
    container: Container,
    root: Root,
    account: Account,
    stop: Arc<AtomicBool>,
}

impl Runner {
    fn enter(container: Container) -> Result<Runner, Box<dyn Error>> {
        await_dependencies(&container)?;
        let stop = Arc::default();
        signal_hook::flag::register(SIGTERM, Arc::clone(&stop))?;

        let root = Root::enter(&container)?;
        Ok(Runner { account: account_in_image(&container.user)?, container, root, stop })
    }

    /// Runs the entry point as often as the restart policy says. `ready` gets its process id.
    fn run(&self, ready: &Sender<i32>) -> Result<u8, Box<dyn Error>> {
        let mut signals = Signals::new([SIGCHLD, SIGTERM])?;
        let mut pause = FIRST_RESTART_PAUSE;
        if self.container.is_idle || self.root.directory().join(COMPLETED).exists() {
            return self.stay_idle(ready, &mut signals);
        }
        loop {
            let mut entry = self.command(&self.container.command)?;
            if self.container.has_open_input {
                entry.stdin(std::process::Stdio::piped());
            }
            entry.env(ASSERTIONS_VARIABLE, self.root.new_assertions_file()?);
            let mut child = entry
                .spawn()
                .map_err(|error| format!("cannot run {:?} in its image: {error}", entry.get_program()))?;
            for hook in &self.container.hooks {
                // Compose runs the hooks, so neither a fault nor a restart policy repeats them.
                if self.root.directory().join(STARTED).exists() {
                    continue;
                }
                let status = self.execution(hook)?.status()?;
                if !status.success() {
                    return Err(format!("its `post_start` hook has ended with {status}").into());
                }
            }
            self.root.mark(STARTED)?;

            if self.await_readiness(&mut child) {
                self.root.mark(HEALTHY)?;
                ready.send(child.id().cast_signed())?;
            }
            while self.keeps_running(&mut child) {
                await_signal(&mut signals);
            }

            let status = self.end(child)?;
            eprintln!("{} exited: {status}", self.container.name);
            if self.stop.load(Ordering::Relaxed) {
                return Ok(self.code_after_stop(status));
            }
            match self.container.restart {
                Restart::Never | Restart::OnFailure if status.success() && self.may_be_job() => {
                    self.root.mark(COMPLETED)?;
                    return self.stay_idle(ready, &mut signals);
                }
                Restart::Never => return Ok(code(status)),
                Restart::OnFailure if status.success() => return Ok(0),
                Restart::OnFailure | Restart::Always => self.root.mark(RESTARTED)?,
            }

            // The machine has its own process ids, so these are the processes that the entry point has left.
            let _none = kill(Pid::from_raw(-1), Signal::SIGKILL);
            sleep(pause);
            root::empty_memory(&self.container);
            pause = (2 * pause).min(MAX_RESTART_PAUSE);
        }
    }

    /// Returns whether this node may be a one-off job, whose exit is no crash. A Compose file does not mark a
    /// service that only seeds data, so this is a guess: the node has no ports, and no fault was injected
    /// yet.
    fn may_be_job(&self) -> bool {
        !self.container.is_bystander && self.container.ports.is_empty() && !self.root.has_had_fault()
    }

    /// Reports to be ready, and does nothing until it is stopped.
    fn stay_idle(&self, ready: &Sender<i32>, signals: &mut Signals) -> Result<u8, Box<dyn Error>> {
        self.root.mark(STARTED)?;
        ready.send(std::process::id().cast_signed())?;
        while !self.stop.load(Ordering::Relaxed) {
            await_signal(signals);
        }
        Ok(0)
    }

    /// Builds a command of a scenario, which runs as with `docker exec`.
    fn command_of_user(&self, words: &[String]) -> Result<Command, String> {
        let execution = Execution { words: words.to_vec(), ..Execution::default() };
        self.execution(&execution).map_err(|why| why.to_string())
    }

    /// Builds the command for a hook or a test command. With `uses_entry_point`, the given words replace the
    /// arguments after the entry point, as in `docker run IMAGE WORDS`.
    fn execution(&self, given: &Execution) -> Result<Command, Box<dyn Error>> {
        let Container { command, entry_point, .. } = &self.container;
        let words = if !given.uses_entry_point {
            given.words.clone()
        } else if given.words.is_empty() {
            command.clone()
        } else {
            [&command[..*entry_point], &given.words].concat()
        };

        let mut command = self.command(&words)?;
        command.envs(given.environment.clone()).env(ASSERTIONS_VARIABLE, self.root.new_assertions_file()?);
        if let Some(directory) = &given.directory {
            command.current_dir(directory);
        }
        if let Some(name) = &given.user {
            let Account { user, group, .. } = account_in_image(name)?;
            command.uid(user).gid(group);
        }
        Ok(command)
    }

    /// Returns the exit code to report after a requested stop. The code 1 and an end by the stop signal or by
    /// SIGKILL are normal after `docker stop`, and become 0.
    fn code_after_stop(&self, status: ExitStatus) -> u8 {
        let (stop_signal, _) = self.container.stop;
        let usual = [1, 128 + stop_signal, 128 + Signal::SIGKILL as i32];
        if usual.contains(&code(status).into()) { 0 } else { code(status) }
    }

    fn keeps_running(&self, child: &mut Child) -> bool {
        matches!(child.try_wait(), Ok(None)) && !self.stop.load(Ordering::Relaxed)
    }

    /// Stops the entry point as `docker stop` does, unless it has exited.
    fn end(&self, mut child: Child) -> std::io::Result<ExitStatus> {
        let (signal, grace) = self.container.stop;
        let begin = Instant::now();
        if child.try_wait()?.is_none() {
            kill(Pid::from_raw(child.id().cast_signed()), Signal::try_from(signal)?)?;
        }
        while child.try_wait()?.is_none() && begin.elapsed() < grace {
            sleep(PROBE_INTERVAL);
        }
        child.kill().and_then(|()| child.wait())
    }

    fn command(&self, words: &[String]) -> Result<Command, String> {
        let mut command = command::prepare(words, &self.container.working_directory)?;
        command.env_clear().env("HOME", &self.account.home).envs(self.root.environment(&self.container));
        command.uid(self.account.user).gid(self.account.group);
        Ok(command)
    }

    /// Probes the container until it is ready. Returns false if it exits or is stopped before that.
    fn await_readiness(&self, child: &mut Child) -> bool {
        let begin = Instant::now();
        let mut reported = Instant::now();
        while self.keeps_running(child) {
            let Err(NotReady { why, pause }) = self.probe(begin.elapsed()) else { return true };
            if reported.elapsed() > REPORT_INTERVAL {
                reported = Instant::now();
                eprintln!("{} is not ready: {why}", self.container.name);
            }
            sleep(pause);
        }
        false
    }

    /// Checks whether the container is ready at this age. Ports come first, because entry points often run a
    /// temporary server without one, which passes the health check.
    fn probe(&self, age: Duration) -> Result<(), NotReady> {
        let Container { ports, ports_of_image, health_check, .. } = &self.container;
        let ports = if ports.is_empty() && age < WAIT_FOR_PORT_OF_IMAGE { ports_of_image } else { ports };
        if !ports.is_empty() && !ports.iter().any(|port| self.is_open(*port)) {
            let why = format!("it listens on none of the ports {ports:?}");
            return Err(NotReady { why, pause: PROBE_INTERVAL });
        }

        if let Some((words, limit)) = health_check {
            let passed = self.command(words).and_then(|check| command::run(check, *limit, None)?.success());
            if let Err(why) = passed {
                return Err(NotReady {
                    why: format!("its health check fails: {why}"),
                    pause: SLOW_PROBE_INTERVAL,
                });
            }
        } else if ports.is_empty() && age < UNPROBED_START {
            return Err(NotReady { why: "it has just begun".to_owned(), pause: PROBE_INTERVAL });
        }
        Ok(())
    }

    fn is_open(&self, port: u16) -> bool {
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
            || TcpStream::connect((address_of(self.container.host), port)).is_ok()
    }
}
