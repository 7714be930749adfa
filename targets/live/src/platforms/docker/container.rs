//! Presents a running container as a child process.
//!
//! A container is not a child of this process. The real child is the *engine's command*: `docker run`, or
//! `docker logs --follow` for a container that was started separately. That command normally ends with the
//! container, but it also ends if it loses its connection to the engine. So the container's init process is
//! checked too, and `docker wait` takes over if the container still runs.
//!
//! The exit status comes from `docker run`, from `docker wait`, or from `docker inspect` if the engine keeps
//! the container after its exit.

use super::container_info::ContainerInfo;
use super::engine::Engine;
use crate::node::REPORT_TIMEOUT;
use crate::platform::ChildProcess;
use crate::platforms::containers::process::ContainerProcess;
use crate::process;
use cluster::NodeCommand;
use linux::pidfd::ProcessHandle;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long a container may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// If a signal killed a container's process, its exit code is this plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;
/// How often the end of a container or of a command is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time between two attempts to reach an engine again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The init process of a container, on whatever machine.
pub trait Init: std::fmt::Debug + Send + Sync {
    /// Returns its PID on that machine.
    fn pid(&self) -> Pid;

    /// Whether it has not ended yet.
    fn is_alive(&self) -> bool;
}

impl Init for ContainerProcess {
    fn pid(&self) -> Pid {
        self.pid()
    }

    fn is_alive(&self) -> bool {
        self.is_alive()
    }
}

/// A running container, with the engine's command that runs it or reads its output.
#[derive(Debug)]
pub struct Container {
    engine: Engine,
    name: String,
    /// The container's init process.
    process: Arc<dyn Init>,
    /// The engine's command that runs it or reads its output. The command ends with the container, or earlier
    /// if the connection to the engine is lost.
    engine_command: Child,
    /// Whether the engine keeps the container after its exit, and reports the exit status then.
    is_kept: bool,
    /// Its exit status, if the engine was queried for it; the inner `None` if the status is unknown.
    reported_status: OnceLock<Option<ExitStatus>>,
    /// Whether its exit is no longer awaited.
    detached: Arc<AtomicBool>,
    /// Whether the engine's command has ended while the container was running.
    has_lost_output: AtomicBool,
}

/// The engine's command that reads the output of a running container, and ends with the container.
#[derive(Debug)]
pub struct AttachedCommand {
    command: ProcessHandle,
    detached: Arc<AtomicBool>,
}

impl AttachedCommand {
    /// Ends the command, and with it the wait for the container's exit. The container keeps running.
    pub fn detach(&self) {
        self.detached.store(true, Ordering::SeqCst);
        // If it has already exited, there is nothing to do.
        let _ended = self.command.signal(Signal::SIGKILL as i32);
    }
}

impl Container {
    /// Runs `command`, which starts the container `name`. Waits until the container has a process, and calls
    /// `on_start` with that process, for example to install link faults.
    ///
    /// # Errors
    /// If the command ends first, the start takes too long, the process cannot be verified to run on this
    /// machine, or `on_start` fails for that process.
    pub fn run(
        engine: &Engine,
        name: &str,
        command: Command,
        mut on_start: impl FnMut(&Arc<ContainerProcess>) -> io::Result<()>,
    ) -> io::Result<Container> {
        Container::run_and_find(engine, name, command, |info| {
            let Some(process) = info.process(engine).map_err(io::Error::other)?.map(Arc::new) else {
                return Ok(None);
            };
            on_start(&process).map(|()| Some(process as Arc<dyn Init>))
        })
    }

    /// Like [`Container::run`], but `find` looks for the process in what the engine reports, until it has
    /// found one.
    ///
    /// # Errors
    /// If the command ends first, the start takes too long, or `find` fails.
    pub fn run_and_find(
        engine: &Engine,
        name: &str,
        mut command: Command,
        find: impl FnMut(ContainerInfo) -> io::Result<Option<Arc<dyn Init>>>,
    ) -> io::Result<Container> {
        let mut client = command.spawn()?;
        match wait_until_running(engine, name, &mut client, find) {
            Ok(process) => Ok(Container {
                engine: engine.clone(),
                name: name.to_owned(),
                process,
                engine_command: client,
                is_kept: false,
                reported_status: OnceLock::new(),
                detached: Arc::default(),
                has_lost_output: AtomicBool::new(false),
            }),
            Err(why) => {
                let _ended = client.kill().and_then(|()| client.wait());
                Err(why)
            }
        }
    }

    /// Takes the exit status from the engine instead of the command. A command that only reads the output of
    /// a container exits with 0 whatever happened to the container.
    #[must_use]
    pub fn with_engine_status(self) -> Container {
        Container { is_kept: true, ..self }
    }

    /// Returns a handle of the engine's command, by which to stop waiting for the container's exit.
    ///
    /// # Errors
    /// If the kernel provides no handle.
    pub fn attached_command(&self) -> io::Result<AttachedCommand> {
        let command = ProcessHandle::open(self.engine_command.id())?;
        Ok(AttachedCommand { command, detached: Arc::clone(&self.detached) })
    }

    fn is_detached(&self) -> bool {
        self.detached.load(Ordering::SeqCst)
    }

    /// Waits until the engine's command has ended. One that only reads the output is killed if it does not
    /// end soon after the container.
    fn await_command(&self) -> io::Result<()> {
        let command = Pid::from_raw(self.engine_command.id().cast_signed());
        let mut ended = None;
        while self.is_kept && !process::has_exited(command)? {
            if self.is_overdue(&mut ended) {
                // The command has not been reaped, so its PID was not reused.
                let _ended = kill(command, Signal::SIGKILL);
            }
            sleep(POLL_INTERVAL);
        }
        Ok(process::await_exit(command)?)
    }

    /// Whether the container's process ended so long ago that the engine should have reported it. `ended`
    /// keeps the time at which the end was noticed.
    fn is_overdue(&self, ended: &mut Option<Instant>) -> bool {
        if ended.is_none() && !self.process.is_alive() {
            *ended = Some(Instant::now());
        }
        ended.is_some_and(|ended| ended.elapsed() >= REPORT_TIMEOUT)
    }

    /// Returns the exit status that the engine reports for a container that it keeps; `None` if it reports
    /// none.
    fn query_status(&self) -> Option<ExitStatus> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        // While the container's process is running, only the command has ended.
        while self.is_kept && !self.process.is_alive() && Instant::now() < deadline {
            match ContainerInfo::of(&self.engine, &self.name).ok().and_then(|info| info.exit_code()) {
                Some(code) => return Some(status(code)),
                None => sleep(POLL_INTERVAL),
            }
        }
        None
    }

    /// Waits until the container has exited, although the engine's command has already ended. Returns the
    /// exit status that the engine reports; `None` if it reports none, or if the exit is no longer awaited.
    fn outlast_command(&self) -> Option<ExitStatus> {
        self.has_lost_output.store(true, Ordering::SeqCst);
        tracing::warn!(
            "{} no longer reads the output of the container {}, which is still running: the log of its node is incomplete",
            self.engine.command(),
            self.name
        );
        let mut command = Command::new(self.engine.command());
        command.args(["wait", &self.name]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        linux::process::kill_on_parent_exit(&mut command);
        while self.process.is_alive() && !self.is_detached() {
            if let Some(code) = self.await_exit_code(&mut command) {
                self.await_removal();
                return Some(status(code));
            }
            // The engine may be restarting.
            sleep(RETRY_INTERVAL);
        }
        None
    }

    /// Runs `command`, which waits for the container's exit and prints the exit code. Returns that code;
    /// `None` if the command fails.
    fn await_exit_code(&self, command: &mut Command) -> Option<i32> {
        let mut waiting = command.spawn().ok()?;
        let mut ended = None;
        while matches!(waiting.try_wait(), Ok(None)) && !self.is_detached() && !self.is_overdue(&mut ended) {
            sleep(POLL_INTERVAL);
        }
        // This has no effect if the command has ended.
        let _ended = waiting.kill();
        let output = waiting.wait_with_output().ok()?;
        String::from_utf8_lossy(&output.stdout).trim().parse().ok()
    }

    /// Waits until the engine has removed a container that it does not keep. Until then, no other one can
    /// have the same name.
    fn await_removal(&self) {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        while !self.is_kept
            && ContainerInfo::of(&self.engine, &self.name).is_ok()
            && Instant::now() < deadline
        {
            sleep(POLL_INTERVAL);
        }
    }
}

/// Returns the command that prints the output of a container from the Unix time `since` on, and ends with the
/// container. `docker start --attach` is not used because it forwards signals: if Tribunal is stopped as a
/// service, all its processes get a signal, and the container would end.
pub fn output_command(engine: &Engine, name: &str, since: Duration) -> NodeCommand {
    let since = format!("{}.{:09}", since.as_secs(), since.subsec_nanos());
    let args = ["logs", "--follow", "--since", &since, name].map(str::to_owned).to_vec();
    NodeCommand { program: engine.command().into(), args, env: Vec::new() }
}

/// Polls the engine until `find` returns the container's init process. `client` is the engine's command.
fn wait_until_running(
    engine: &Engine,
    name: &str,
    client: &mut Child,
    mut find: impl FnMut(ContainerInfo) -> io::Result<Option<Arc<dyn Init>>>,
) -> io::Result<Arc<dyn Init>> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        // The command must not be reaped yet: if the container runs without it, it is waited for later.
        let has_ended = process::has_exited(Pid::from_raw(client.id().cast_signed()))?;
        // Until the container exists, the engine reports an error.
        if let Ok(info) = ContainerInfo::of(engine, name)
            && let Some(process) = find(info)?
        {
            return Ok(process);
        }
        if has_ended {
            let end = client.wait()?;
            return Err(io::Error::other(format!(
                "the container exited at once ({end}); see the end of the node's log for the reason"
            )));
        }
        if Instant::now() >= deadline {
            let why = format!("the container did not start within {} s", START_TIMEOUT.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        sleep(Duration::from_millis(10));
    }
}

impl ChildProcess for Container {
    fn pid(&self) -> Pid {
        self.process.pid()
    }

    /// The end of the command alone is not the container's exit.
    fn await_exit(&self) -> io::Result<()> {
        self.await_command()?;
        let is_unattached = self.process.is_alive() && !self.is_detached();
        let status = if is_unattached { self.outlast_command() } else { None };
        let status = status.or_else(|| self.query_status());
        // Without a `reported_status`, `wait` uses the status of the command. A command that has ended before
        // its container says nothing about the exit, so then even `None` is recorded, which makes `wait`
        // fail.
        if status.is_some() || (is_unattached && !self.is_detached()) {
            let _only_once = self.reported_status.set(status);
        }
        Ok(())
    }

    fn has_lost_output(&self) -> bool {
        self.has_lost_output.load(Ordering::SeqCst)
    }

    fn wait(&mut self) -> io::Result<ExitStatus> {
        let end = self.engine_command.wait()?;
        match self.reported_status.get() {
            Some(Some(reported)) => Ok(*reported),
            Some(None) => Err(io::Error::other("the container engine did not report it")),
            None => Ok(end.code().map_or(end, status)),
        }
    }
}

/// Converts the exit code that an engine reports to the exit status of the container's process.
fn status(code: i32) -> ExitStatus {
    const HIGHEST_SIGNAL: i32 = 64;
    // A status of wait(2) has the signal in its lowest byte, and the exit code in the next one.
    match code - SIGNAL_EXIT_BASE {
        signal @ 1..=HIGHEST_SIGNAL => ExitStatus::from_raw(signal),
        _ => ExitStatus::from_raw((code & 0xff) << 8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Returns a container whose command has ended, with its process, which is still running. `script`
    /// returns what the engine executes, given the PID of that process.
    fn unattached(directory: &Path, script: impl FnOnce(u32) -> String) -> (Container, Child) {
        let process = Command::new("sleep").arg("60").spawn().unwrap();
        let container = Container {
            engine: Engine::of_script(directory, &script(process.id())),
            name: "a".to_owned(),
            process: Arc::new(ContainerProcess::unverified(process.id())),
            engine_command: Command::new("false").spawn().unwrap(),
            is_kept: false,
            reported_status: OnceLock::new(),
            detached: Arc::default(),
            has_lost_output: AtomicBool::new(false),
        };
        (container, process)
    }

    #[test]
    fn the_end_of_the_attached_command_is_not_the_exit_of_the_container() {
        let place = tempfile::tempdir().unwrap();
        let tried = place.path().join("tried");
        // At first, the engine cannot be reached. Then `wait` ends the container.
        let script = |pid: u32| {
            let tried = tried.display();
            format!(
                "test $1 = wait || exit 1\ntest -e {tried} || {{ touch {tried}; exit 1; }}\nkill -KILL {pid}\necho 137"
            )
        };
        let (mut container, mut process) = unattached(place.path(), script);
        container.await_exit().unwrap();
        assert_eq!(container.wait().unwrap().signal(), Some(9), "the status that the engine reports");
        assert!(container.has_lost_output());
        process.wait().unwrap();
    }

    #[test]
    fn the_exit_status_of_a_container_is_unknown_if_the_engine_does_not_report_it() {
        let place = tempfile::tempdir().unwrap();
        let (mut container, mut process) =
            unattached(place.path(), |pid| format!("kill -KILL {pid}\nexit 1"));
        container.await_exit().unwrap();
        process.wait().unwrap();
        assert!(container.wait().is_err(), "the status of the command is not that of the container");
    }

    #[test]
    fn a_command_that_goes_on_reading_the_output_of_an_ended_container_is_killed() {
        let place = tempfile::tempdir().unwrap();
        let answer = r#"[{"Id": "1", "Name": "/a", "State": {"Running": false, "ExitCode": 3}}]"#;
        let (container, mut process) = unattached(place.path(), |_| format!("echo '{answer}'"));
        let engine_command = Command::new("sleep").arg("60").spawn().unwrap();
        let mut container = Container { engine_command, ..container.with_engine_status() };
        process.kill().unwrap();
        container.await_exit().unwrap();
        assert_eq!(container.wait().unwrap().code(), Some(3));
        assert!(!container.has_lost_output());
        process.wait().unwrap();
    }

    #[test]
    fn a_detached_container_is_no_longer_awaited_and_keeps_running() {
        let place = tempfile::tempdir().unwrap();
        let asked = place.path().join("asked");
        let script = |_: u32| format!("touch {}\nexec sleep 60", asked.display());
        let (container, mut process) = unattached(place.path(), script);
        let command = container.attached_command().unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| container.await_exit());
            while !asked.exists() {
                assert!(!waiting.is_finished(), "the container is running");
                sleep(Duration::from_millis(5));
            }
            command.detach();
            waiting.join().unwrap().unwrap();
        });
        assert!(process.try_wait().unwrap().is_none());
        process.kill().unwrap();
        process.wait().unwrap();
    }

    #[test]
    fn the_exit_code_of_a_killed_container_contains_the_signal() {
        assert_eq!(status(137).signal(), Some(9));
        assert_eq!((status(0).code(), status(3).code(), status(255).code()), (Some(0), Some(3), Some(255)));
    }
}
