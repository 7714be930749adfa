//! Services that systemd runs.
//!
//! systemd starts them, so they are no descendants of this program. For each service there is a process
//! `tribunal unit`, which starts the service, copies its log and exits when it ends. Signals and faults for
//! that process also affect the processes of the service ([`CONTROL_GROUP`]).

use super::journal::JournalCopy;
use linux::process::{CONTROL_GROUP, Process, STARTING_SERVICE};
use signal_hook::consts::SIGTERM;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How often the service is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long systemd may take to notice that a service was killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long systemd may take until it knows the status of a service that has ended.
const END_DELAY: Duration = Duration::from_millis(200);

/// The arguments of `tribunal unit`, which represents a service that systemd runs.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
pub struct UnitArgs {
    /// Name of the unit
    name: String,
}

/// Runs the command `tribunal unit`: starts a systemd service, copies its log to standard output, and returns
/// its exit code when it ends.
pub fn run(args: &UnitArgs) -> ExitCode {
    match SystemdUnit(args.name.clone()).run() {
        Ok(code) => ExitCode::from(code),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// The name of a systemd unit on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemdUnit(pub String);

impl SystemdUnit {
    /// Checks that the service can be tested and is not running yet, so that no test harms a service in use.
    ///
    /// # Errors
    /// If a test cannot or must not start it: why, and what to do about it.
    pub fn check(&self) -> Result<(), String> {
        let SystemdUnit(name) = self;
        if !nix::unistd::geteuid().is_root() {
            return Err(format!("only root can kill {name}: use --ssh-user root or --sudo"));
        }
        let [loaded, active, id, restart, job] =
            self.properties(["LoadState", "ActiveState", "Id", "Restart", "Job"])?;
        if loaded != "loaded" {
            return Err(format!("systemd has no unit {name} on this host ({loaded})"));
        }
        if !has_ended(&active) || !job.is_empty() {
            let active = if has_ended(&active) { "being started" } else { &active };
            return Err(format!(
                "{name} is {active} already, and a test would kill it: stop it first, and remove its data \
                 (systemctl stop {name})"
            ));
        }
        if restart != "no" {
            return Err(format!(
                "systemd would restart {name} after a kill (Restart={restart}). Until the next boot, this prevents it: \
                 mkdir -p /run/systemd/system/{id}.d && printf '[Service]\\nRestart=no\\n' \
                 >/run/systemd/system/{id}.d/test.conf && systemctl daemon-reload"
            ));
        }
        self.check_triggers()?;
        let conflicts = self.properties(["Conflicts", "ConflictedBy"])?.join(" ");
        for other in conflicts.split_whitespace() {
            let [active] = SystemdUnit(other.to_owned()).properties(["ActiveState"])?;
            if !has_ended(&active) {
                return Err(format!(
                    "systemd would stop {other} to start {name}, because they conflict: stop it first"
                ));
            }
        }
        Ok(())
    }

    /// Checks that no other unit, such as a socket, would start the service again after a kill.
    fn check_triggers(&self) -> Result<(), String> {
        let SystemdUnit(name) = self;
        let [triggers, requires, binds, wants] =
            self.properties(["TriggeredBy", "Requires", "BindsTo", "Wants"])?;
        let started_with_it = [requires, binds, wants].join(" ");
        for trigger in triggers.split_whitespace() {
            let [loaded, active] =
                SystemdUnit(trigger.to_owned()).properties(["LoadState", "ActiveState"])?;
            let starts = started_with_it.split_whitespace().any(|unit| unit == trigger);
            if !has_ended(&active) || (starts && loaded != "masked") {
                return Err(format!(
                    "{trigger} would start {name} again after a kill. Until the next boot, this prevents it: systemctl mask \
                     --runtime --now {trigger}"
                ));
            }
        }
        Ok(())
    }

    /// Starts the process `tribunal unit` for this service, which starts the service and exits when it ends.
    /// `first` says whether this is its first start in this run, and `dir` is the node's directory.
    ///
    /// # Errors
    /// If the service is running and does not end within 5 seconds, or `systemctl` or `tribunal unit` cannot
    /// be run.
    pub fn start(&self, first: bool, dir: &Path) -> Result<Child, String> {
        let SystemdUnit(name) = self;
        let [id, slice] = self.properties(["Id", "Slice"])?;
        self.wait_until_ended(first)?;
        let [root] = SystemdUnit("-.slice".to_owned()).properties(["ControlGroup"])?;
        let group = format!("{}{}/{id}", root.trim_end_matches('/'), slice_path(&slice));
        let program = std::env::current_exe();
        let program = program.map_err(|error| format!("cannot find Tribunal's own program: {error}"))?;
        let mut command = Command::new(program);
        command.args(["unit", &id]).env(CONTROL_GROUP, group).current_dir(dir).stdin(Stdio::null());
        command.spawn().map_err(|error| format!("cannot run `tribunal unit {name}`: {error}"))
    }

    /// Waits until the service has ended, and stops it if that takes too long. Before the first start, the
    /// service is never stopped: if it runs then, another program has started it.
    fn wait_until_ended(&self, first: bool) -> Result<(), String> {
        let SystemdUnit(name) = self;
        let begin = Instant::now();
        let mut stopped = false;
        while let [active, job] = self.properties(["ActiveState", "Job"])?
            && !(has_ended(&active) && job.is_empty())
        {
            if begin.elapsed() > KILL_TIMEOUT {
                let event = if first { "another program has started it" } else { "it was killed" };
                return Err(format!(
                    "{name} is still {active} after {event}: `systemctl status {name}` may show why"
                ));
            }
            // If `tribunal unit` was killed while systemd waited for other units, systemd starts the service
            // all the same.
            if !first && !stopped && (!job.is_empty() || begin.elapsed() > KILL_TIMEOUT / 2) {
                stopped = true;
                systemctl(&["stop", "--no-block", name])?;
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the pid of the service's main process; `None` if the service is not running or has none.
    ///
    /// # Errors
    /// If `systemctl` fails.
    pub fn main_process(&self) -> Result<Option<u32>, String> {
        let [pid] = self.properties(["MainPID"])?;
        Ok(pid.parse().ok().filter(|pid| *pid != 0))
    }

    fn run(&self) -> Result<u8, String> {
        let SystemdUnit(name) = self;
        // The service receives the same signal and may take time to end.
        let registered = signal_hook::flag::register(SIGTERM, Arc::<AtomicBool>::default());
        registered.map_err(|error| format!("cannot handle SIGTERM: {error}"))?;
        let log = JournalCopy::start("journalctl", name, io::stdout())?;
        let ended = self.start_and_wait();
        if ended.is_err() {
            // The service was not running before, so stopping it undoes only this program's own start.
            let _stopped = systemctl(&["stop", name]);
        }
        sleep(END_DELAY);
        // The log ends with the service.
        if let Err(why) = log.finish() {
            eprintln!("{why}");
        }
        ended?;
        let [kind, status] = self.properties(["ExecMainCode", "ExecMainStatus"])?;
        let status: u8 = status
            .parse()
            .map_err(|_| format!("systemctl shows the exit status {status:?} of {name}, not a number"))?;
        // `ExecMainCode` is the `si_code` of SIGCHLD. The value 1 (`CLD_EXITED`) is an exit. Otherwise the
        // status is a signal, which shells report as 128 plus its number.
        Ok(if kind == "1" { status } else { status.saturating_add(128) })
    }

    fn start_and_wait(&self) -> Result<(), String> {
        let SystemdUnit(name) = self;
        // A service that is killed often would otherwise reach systemd's limit of starts.
        let _never_failed = systemctl(&["reset-failed", name]);
        fs::write(STARTING_SERVICE, name)
            .map_err(|error| format!("cannot write the file {STARTING_SERVICE}: {error}"))?;
        systemctl(&["start", name])?;
        // While this file exists, a kill of the node also stops the service, whose start may be pending.
        let _removed = fs::remove_file(STARTING_SERVICE);
        let Some(main) = self.main_process()? else {
            let [active] = self.properties(["ActiveState"])?;
            return if active == "active" {
                Err(format!("{name} has no main process: name the unit that runs the server itself"))
            } else {
                Ok(())
            };
        };
        let Some(main) = Process::of(main) else { return Ok(()) };
        let [group] = self.properties(["ControlGroup"])?;
        if !group.is_empty() && std::env::var(CONTROL_GROUP).is_ok_and(|expected| expected != group) {
            return Err(format!(
                "{name} runs in the cgroup {group}, where faults would not reach it: in the \
                 definition, replace `unit` by `start`, the command that runs the server"
            ));
        }
        while !main.is_gone() {
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns the values of the unit's properties with these names, in the same order; empty texts for
    /// unknown ones.
    fn properties<const N: usize>(&self, names: [&str; N]) -> Result<[String; N], String> {
        let text = systemctl(&["show", "--property", &names.join(","), "--", &self.0])?;
        let known: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
        Ok(names.map(|name| known.get(name).copied().unwrap_or_default().to_owned()))
    }
}

/// Returns whether a service in this state has no processes.
fn has_ended(active_state: &str) -> bool {
    matches!(active_state, "inactive" | "failed")
}

/// Runs `systemctl` and returns its output.
fn systemctl(args: &[&str]) -> Result<String, String> {
    let output = Command::new("systemctl").args(args).stdin(Stdio::null()).output();
    let output = output.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => "there is no systemctl on this host".to_owned(),
        _ => format!("cannot run systemctl: {error}"),
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("systemctl {}: {}", args.join(" "), String::from_utf8_lossy(&output.stderr).trim()))
}

/// Returns the path of a slice's cgroup. Dashes in its name separate the slices that contain it.
fn slice_path(slice: &str) -> String {
    let name = slice.strip_suffix(".slice").unwrap_or(slice);
    if name == "-" {
        return String::new();
    }
    let ends = name.match_indices('-').map(|(end, _)| end).chain([name.len()]);
    ends.map(|end| format!("/{}.slice", &name[..end])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_contain_each_other_by_name() {
        assert_eq!(slice_path("system.slice"), "/system.slice");
        assert_eq!(slice_path("system-postgresql.slice"), "/system.slice/system-postgresql.slice");
        assert_eq!(slice_path("-.slice"), "");
    }
}
