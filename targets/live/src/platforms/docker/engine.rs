//! Runs the command line of a container engine.
//!
//! Tribunal does not use the engine's API. It runs `docker`, or a compatible command such as `podman`, with a
//! timeout and a limit on its output, and joins the error output to one line. An [`Engine`] can carry
//! variables such as `DOCKER_HOST`, so that another process can later reach the same engine to clean up.

use super::engine_location;
use linux::tether::Tether;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// An engine command that takes longer than this has failed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The environment variables that select the engine to which Docker or Podman connects.
const SELECTORS: [&str; 7] = [
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "DOCKER_CONFIG",
    "DOCKER_CERT_PATH",
    "DOCKER_TLS_VERIFY",
    "CONTAINER_HOST",
    "CONTAINER_CONNECTION",
];

/// The values of the variables in [`SELECTORS`]; `None` for one that is not set.
pub(super) type Selection = BTreeMap<String, Option<String>>;

/// Why a command of the engine has failed.
#[derive(Debug)]
enum Failure {
    /// The engine's command does not exist.
    NotInstalled,
    /// Any other reason, mostly in the words of the engine or the operating system.
    Other(String),
}

/// A container engine: `docker`, or another command that takes the same arguments.
#[derive(Debug, Clone)]
pub struct Engine {
    command: String,
    /// Overrides the environment variables that the command inherits from this process.
    selection: Selection,
}

impl Engine {
    /// Creates an engine with this command, such as `docker` or `podman`, without running it.
    pub fn new(command: &str) -> Engine {
        Engine { command: command.to_owned(), selection: Selection::new() }
    }

    /// Returns the variables with which another process reaches this engine.
    pub(super) fn selection(&self) -> Selection {
        let inherited = SELECTORS.map(|name| (name.to_owned(), std::env::var(name).ok()));
        inherited.into_iter().chain(self.selection.clone()).collect()
    }

    /// Returns the engine that these variables select.
    pub(super) fn selected_by(self, selection: Selection) -> Engine {
        Engine { selection, ..self }
    }

    /// Prepares the engine's command, without arguments.
    fn prepare(&self) -> Command {
        let mut command = Command::new(&self.command);
        for (name, value) in &self.selection {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    /// Returns the engine's command, such as `docker`.
    pub fn command(&self) -> &str {
        &self.command
    }

    /// Returns whether the engine's command exists on this machine. The engine may still be stopped.
    pub fn is_installed(&self) -> bool {
        let mut command = Command::new(&self.command);
        command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        !matches!(command.status(), Err(why) if why.kind() == io::ErrorKind::NotFound)
    }

    /// Checks that the engine is available and runs on this machine, and that this program may inject faults
    /// into its containers.
    ///
    /// # Errors
    /// If one of this is not so: why, and what to do about it.
    pub fn check_support(&self) -> Result<(), String> {
        self.check_running()?;
        if !nix::unistd::geteuid().is_root() {
            let why = "fault injection in the networks of containers needs root; run this as root (sudo), or test a Compose file, which needs none";
            return Err(why.to_owned());
        }
        engine_location::check(self)
    }

    /// Checks that the engine is available to this user.
    ///
    /// # Errors
    /// If it is not: why, and what to do about it.
    pub fn check_running(&self) -> Result<(), String> {
        let args = ["version", "--format", "{{.Server.Version}}"];
        let version = self.try_execute(&args, io::empty(), None);
        version
            .map(drop)
            .map_err(|failure| format!("{}; {}", self.describe(&args, &failure), self.advice(&failure)))
    }

    /// Returns what to do about an engine that cannot be used.
    fn advice(&self, failure: &Failure) -> String {
        let command = &self.command;
        let host =
            std::env::var("DOCKER_HOST").map(|host| format!(" (DOCKER_HOST is {host})")).unwrap_or_default();

        match failure {
            Failure::NotInstalled => {
                "install Docker or Podman, or name the engine's command: --docker-command podman".to_owned()
            }
            // The exit status of an engine does not show this.
            Failure::Other(why) if why.to_ascii_lowercase().contains("permission denied") => format!(
                "this user has no access to {command}{host}; run this as root (sudo), or for a Compose file as a member of the group docker"
            ),
            _ => format!("start the engine{host}, for example by `systemctl start docker`"),
        }
    }

    /// Returns the message for a failure of the command with these arguments. It names the subcommand without
    /// its options.
    fn describe(&self, args: &[&str], failure: &Failure) -> String {
        let words = args.iter().take_while(|word| !word.starts_with('-')).take(2);
        let doing = words.fold(self.command.clone(), |doing, word| format!("{doing} {word}"));

        match failure {
            Failure::NotInstalled => format!("{doing}: {} is not installed", self.command),
            Failure::Other(why) => format!("{doing}: {why}"),
        }
    }

    /// Runs the engine's command with these arguments, such as `["rm", "db"]`, and returns its output.
    ///
    /// # Errors
    /// With the engine's error message; or if it is not installed or does not finish within a minute.
    pub fn run(&self, args: &[&str]) -> Result<String, String> {
        self.run_with_input(args, io::empty())
    }

    /// Runs the engine's command with these arguments and this standard input, and returns its output.
    ///
    /// # Errors
    /// With the engine's error message; or if it is not installed or does not finish within a minute.
    pub fn run_with_input(&self, args: &[&str], input: impl Read + Send + 'static) -> Result<String, String> {
        self.execute(args, input, None).map(|(output, _)| output)
    }

    /// Like [`Engine::run`], but also returns what the command has printed to standard error.
    ///
    /// # Errors
    /// As [`Engine::run`].
    pub fn run_with_warnings(&self, args: &[&str]) -> Result<(String, String), String> {
        self.execute(args, io::empty(), None)
    }

    /// Like [`Engine::run_with_input`], for a command that may take as long as `limit`. It ends with this
    /// process, and so do the processes that it starts.
    ///
    /// # Errors
    /// As [`Engine::run`].
    pub fn run_tethered(
        &self,
        args: &[&str],
        input: impl Read + Send + 'static,
        limit: Duration,
    ) -> Result<String, String> {
        self.execute(args, input, Some(limit)).map(|(output, _)| output)
    }

    /// Returns the last lines of a container's output, joined to one line.
    pub fn log_tail(&self, container: &str) -> String {
        let mut command = self.prepare();
        command.args(["logs", "--tail", "10", container]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let text = match command.spawn().and_then(linux::output::wait_for) {
            Ok(output) => [output.stdout, output.stderr].concat(),
            Err(why) => return format!("it cannot be read: {} logs: {why}", self.command),
        };
        error_message(&cluster::without_colours(&String::from_utf8_lossy(&text)))
            .unwrap_or_else(|| "it is empty".to_owned())
    }

    fn execute(
        &self,
        args: &[&str],
        input: impl Read + Send + 'static,
        tethered_limit: Option<Duration>,
    ) -> Result<(String, String), String> {
        self.try_execute(args, input, tethered_limit).map_err(|failure| self.describe(args, &failure))
    }

    /// Runs the command, and returns its standard output and standard error. With a `tethered_limit`, that
    /// limit replaces [`TIMEOUT`], and the process group of the command ends with this process.
    fn try_execute(
        &self,
        args: &[&str],
        mut input: impl Read + Send + 'static,
        tethered_limit: Option<Duration>,
    ) -> Result<(String, String), Failure> {
        let mut command = self.prepare();
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if tethered_limit.is_some() {
            command.process_group(0);
        }
        let mut child = command.spawn().map_err(|why| match why.kind() {
            io::ErrorKind::NotFound => Failure::NotInstalled,
            _ => Failure::Other(why.to_string()),
        })?;

        let _tether = tethered_limit.map(|_| Tether::hold(child.id()));
        let limit = tethered_limit.unwrap_or(TIMEOUT);
        let pid = Pid::from_raw(child.id().cast_signed());
        let (sender, receiver) = channel();
        thread::spawn(move || {
            if let Some(mut stdin) = child.stdin.take() {
                // If the command does not read its input, its own error message says why.
                let _unread = io::copy(&mut input, &mut stdin);
            }
            let _not_waiting = sender.send(linux::output::wait_for(child));
        });

        match receiver.recv_timeout(limit) {
            Ok(Ok(output)) => output_of(&output).map_err(Failure::Other),
            Ok(Err(why)) => Err(Failure::Other(why.to_string())),
            Err(RecvTimeoutError::Timeout) => {
                // The thread above has not reaped it yet, so its PID was not reused.
                let _gone = kill(pid, Signal::SIGKILL);
                Err(Failure::Other(format!("did not finish within {} s", limit.as_secs())))
            }
            Err(RecvTimeoutError::Disconnected) => {
                Err(Failure::Other("a thread of Tribunal has failed; please report this bug".to_owned()))
            }
        }
    }
}

/// Returns the standard output and the standard error of a command that has succeeded, or else its error.
fn output_of(output: &Output) -> Result<(String, String), String> {
    let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if output.status.success() {
        return Ok((stdout, stderr));
    }
    Err(error_message(&stderr).unwrap_or_else(|| output.status.to_string()))
}

/// Returns whether a line of an engine only points to its help.
fn is_hint(line: &str) -> bool {
    line.contains("--help'") && (line.starts_with("See ") || line.starts_with("Run "))
}

/// Joins an engine's error output to one line. Hints at its help are left out, because they are often the
/// last line and never the reason.
fn error_message(error_output: &str) -> Option<String> {
    let lines = error_output.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !is_hint(line)).collect();
    if lines.is_empty() {
        return None;
    }
    Some(lines.join("; ").replace(":; ", ": "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    impl Engine {
        /// Creates an engine whose command is this shell script.
        pub(crate) fn of_script(directory: &Path, script: &str) -> Engine {
            let draft = directory.join("script");
            let command = directory.join("engine");
            fs::write(&draft, format!("#!/bin/sh\n{script}\n")).unwrap();
            // Linux starts no program that is open for writing. If this process wrote it, processes that
            // other tests start meanwhile would hold it open, so `install` writes it.
            assert!(Command::new("install").args([&draft, &command]).status().unwrap().success());
            Engine::new(command.to_str().unwrap())
        }
    }

    #[test]
    fn an_engine_command_returns_its_output_or_its_error() {
        assert_eq!(Engine::new("echo").run(&["a", "b"]).unwrap(), "a b");
        assert_eq!(Engine::new("cat").run_with_input(&[], &b"fed"[..]).unwrap(), "fed");
        let why = Engine::new("ls").run(&["/no/such/file"]).unwrap_err();
        assert!(why.starts_with("ls /no/such/file: ls:"), "{why}");
    }

    #[test]
    fn an_engine_command_that_prints_too_much_is_ended() {
        for stream in [1, 2] {
            let place = tempfile::tempdir().unwrap();
            // The process in the background holds both pipes open until it is killed.
            let script = format!("sleep 100 &\nhead -c 65M /dev/zero >&{stream}\nwait");
            let engine = Engine::of_script(place.path(), &script);
            let why = engine.run(&["exec"]).unwrap_err();
            assert!(why.contains("exec: it printed more than 64 MiB"), "{why}");
            assert!(engine.log_tail("a").contains("logs: it printed more than 64 MiB"));
        }
    }

    #[test]
    fn the_input_of_an_engine_command_has_no_limit() {
        let length = linux::output::LIMIT + 1;
        let input = fs::File::open("/dev/zero").unwrap().take(length);
        assert_eq!(Engine::new("wc").run_with_input(&["-c"], input).unwrap(), length.to_string());
    }

    /// An engine that fails with these lines on stderr.
    fn failing_with(place: &Path, lines: &str) -> Engine {
        Engine::of_script(place, &format!("cat >&2 <<'END'\n{lines}\nEND\nexit 1"))
    }

    #[test]
    fn the_whole_error_output_is_kept() {
        let place = tempfile::tempdir().unwrap();
        let engine = failing_with(
            place.path(),
            "docker: Error response from daemon: driver failed:\n  address already in use.\n\nRun 'docker run --help' for more information",
        );
        let why = engine.run(&["run"]).unwrap_err();
        assert!(
            why.ends_with("run: docker: Error response from daemon: driver failed: address already in use."),
            "{why}"
        );
        let why = failing_with(place.path(), "").run(&["run"]).unwrap_err();
        assert!(why.ends_with("exit status: 1"), "{why}");
    }

    #[test]
    fn missing_forbidden_and_stopped_engines_have_different_advice() {
        let why = Engine::new("no-such-engine").check_support().unwrap_err();
        assert!(why.contains("no-such-engine is not installed; install Docker or Podman"), "{why}");
        let place = tempfile::tempdir().unwrap();
        let forbidden = "permission denied while trying to connect to the Docker daemon socket at unix:///var/run/docker.sock";
        let why = failing_with(place.path(), forbidden).check_support().unwrap_err();
        assert!(why.contains("has no access to") && !why.contains("start the engine"), "{why}");
        let why = failing_with(place.path(), "a plugin is not installed").check_support().unwrap_err();
        assert!(!why.contains("install Docker"), "{why}");
        let stopped = "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?";
        let why = failing_with(place.path(), stopped).check_support().unwrap_err();
        assert!(why.contains("start the engine") && !why.contains("has no access"), "{why}");
    }
}
