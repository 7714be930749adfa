//! The warden: a process that cleans up if the controller, which runs the test, is killed.
//!
//! The kernel removes most parts of a cluster together with its controller: processes, namespaces, packet
//! filters. Some remain: mounts without a running file system process, objects in a container engine, and
//! faults in containers that the run did not create. For these, a small process of the same program waits in
//! its own session, at one end of a pipe. The controller holds the other end, and reports through it when
//! nothing is left to clean up. If the controller ends without that report, the warden removes what belonged
//! to it.
//!
//! It needs no list of what was created, because names identify the owner: the sources of mounts, containers
//! and cgroups contain the PID and start time of the controller. So do the undo logs for existing
//! containers (`platforms/docker/undo_log.rs`), and the processes that the command of `up` has started.

pub use crate::controller_pipe::Warden;

use crate::controller_pipe::await_controller;
use crate::earlier_runs;
use crate::platforms::docker::{self, Engine};
use linux::disk;
use linux::lineage::{Lineage, Role};
use linux::process::Process;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

/// How often the warden checks whether something is left.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Requests of a killed controller may still be in progress, so cleaning continues until nothing was found
/// for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How long containers are kept for the repair commands of a definition, which may need them.
const REPAIR_TIME: Duration = Duration::from_secs(4);
/// After this time the warden gives up and writes an error to the run's directory.
const LIMIT: Duration = Duration::from_secs(10);
/// The file in the run's directory to which the warden writes its error.
const LOG: &str = "warden.log";

/// The run that a warden watches: the process to wait for, and where to look for what it leaves behind.
#[derive(Debug, Clone)]
pub struct WatchedRun {
    /// The PID of the controller, the process that runs the test.
    pub controller: u32,
    /// The run's directory, below which disks may still be mounted.
    pub directory: PathBuf,
    /// The container engine's command, if the run creates containers.
    pub engine: Option<String>,
}

/// Runs a warden: waits until the controller ends, and removes what it leaves behind. It also calls `repair`
/// with the controller, to repair the faults of its system definition. `repair` returns the errors of the
/// repair commands.
///
/// # Errors
/// If something cannot be removed. The error names it, and the same text is written into the run's directory.
pub fn watch(watch: &WatchedRun, repair: impl FnOnce(Process) -> Vec<String> + Send) -> Result<(), String> {
    let Some(owner) = await_controller(watch.controller)? else { return Ok(()) };
    let done = clean_up(watch, owner, repair);
    if let Err(left) = &done {
        let text = format!(
            "the run was killed, and not everything could be cleaned up: {left}; try `tribunal clean`\n"
        );
        let _not_written = fs::write(watch.directory.join(LOG), text);
    }
    done
}

/// Runs the cleanup steps concurrently, so that a command of the user that hangs delays nothing else for
/// long.
fn clean_up(
    watch: &WatchedRun,
    owner: Process,
    repair: impl FnOnce(Process) -> Vec<String> + Send,
) -> Result<(), String> {
    let errors = thread::scope(|scope| {
        // Ends the processes that the command of `tribunal up` has started.
        let ending = scope.spawn(|| Lineage { owner, role: Role::Session }.end());
        // A repair command cannot reach a container that is paused or down. Errors are found again below.
        let _later = docker::revert_for(|run| run.owner() == owner);

        let repairing = scope.spawn(move || repair(owner));
        let begin = Instant::now();
        while !repairing.is_finished() && begin.elapsed() < REPAIR_TIME {
            sleep(POLL_INTERVAL);
        }

        let cleared = clear(watch, owner);

        let mut errors = Vec::new();
        errors.extend(ending.join().ok().and_then(Result::err));
        errors.extend(repairing.join().unwrap_or_default());
        errors.extend(cleared.err());
        errors
    });
    if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
}

/// Calls [`remove`] until it has found nothing for [`QUIET_TIME`], or [`LIMIT`] has passed. Returns the error
/// of the last attempt, if it failed.
fn clear(watch: &WatchedRun, owner: Process) -> Result<(), String> {
    let begin = Instant::now();
    let mut quiet = begin;
    let mut left = Ok(());
    while quiet.elapsed() < QUIET_TIME {
        let removed = remove(watch, owner);
        if !matches!(removed, Ok(0)) {
            quiet = Instant::now();
        }
        left = removed.map(drop);
        if begin.elapsed() >= LIMIT {
            break;
        }
        sleep(POLL_INTERVAL);
    }
    left
}

/// Removes everything that belonged to the owner, and reverts what it did to other containers. Returns how
/// many things were removed or reverted.
fn remove(watch: &WatchedRun, owner: Process) -> Result<usize, String> {
    let mounts = mounts(&watch.directory, owner);
    // A frozen process does not even react to SIGKILL, so cgroups are removed early.
    let groups: Result<Vec<PathBuf>, _> =
        earlier_runs::remove_groups(|run| run.owner() == owner).into_iter().collect();
    let reverted: Result<Vec<String>, _> =
        docker::revert_for(|run| run.owner() == owner).into_iter().collect();
    let objects = match &watch.engine {
        Some(command) => docker::remove(&Engine::new(command), |run| run.owner() == owner),
        None => Ok(Vec::new()),
    };

    // An error is returned only now, so that it keeps nothing else from being removed.
    Ok(mounts? + groups.map_err(|why| why.to_string())?.len() + reverted?.len() + objects?.len())
}

/// Removes the mounts of ended processes. Returns how many were below the run's directory. Only a mount that
/// remains below that directory is an error.
fn mounts(directory: &Path, owner: Process) -> Result<usize, String> {
    let found = disk::leftovers().map_err(|why| why.to_string())?;
    let left = disk::remove_leftovers().map_err(|why| why.to_string())?;
    // The check for lossy disks may have left empty directories here, and in the store above.
    for directory in directory.ancestors().take(3) {
        disk::remove_probes(directory, owner.pid);
    }

    match left.iter().find(|mount| mount.starts_with(directory)) {
        Some(mount) => Err(format!("{} cannot be unmounted", mount.display())),
        None => Ok(found.iter().filter(|mount| mount.starts_with(directory)).count()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_that_does_not_exist_is_refused() {
        let unknown = WatchedRun { controller: u32::MAX, directory: PathBuf::new(), engine: None };
        assert_eq!(watch(&unknown, |_| Vec::new()), Err("the controller process does not exist".to_owned()));
    }
}
