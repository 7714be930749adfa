//! Removes what killed runs have left on this machine, and checks that nothing of it is in the way.
//!
//! Each run has a *warden*, a process that cleans up if the run's main process, the *controller*, is killed.
//! A new run may start while such a warden is still at work. So it searches `/proc` for wardens without a
//! controller, and waits for them before it refuses to start.

use crate::run_id::{LABEL, RunId};
use cluster::HarnessError;
use linux::cgroup::{self, CgroupError};
use linux::process::Process;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long to wait for the cleanup after a killed run if its warden cannot be seen, as in another PID
/// namespace.
const SETTLING: Duration = Duration::from_secs(3);
/// How long to wait at most. A warden gives up after some seconds, but its last request to a container engine
/// may take a minute.
const LIMIT: Duration = Duration::from_secs(120);

/// Checks that killed runs have left nothing behind. `left` lists what is left. A killed run is cleaned up by
/// another process, its warden, so the check waits until the list is empty, or no such warden is running any
/// more, but not forever. `doing` completes the error message: "cannot …".
///
/// # Errors
/// If something is left: what, and how to remove it; or if that cannot be determined.
pub fn refuse_leftovers(
    doing: &str,
    left: impl Fn() -> Result<Vec<String>, String>,
) -> Result<(), HarnessError> {
    refuse_leftovers_after(SETTLING, LIMIT, doing, left)
}

/// Like [`refuse_leftovers`], but waits at least for the time `settling`, and with a warden at most for the
/// time `limit`.
fn refuse_leftovers_after(
    settling: Duration,
    limit: Duration,
    doing: &str,
    left: impl Fn() -> Result<Vec<String>, String>,
) -> Result<(), HarnessError> {
    let begun = Instant::now();
    let mut may_be_removed = true;
    let mut is_announced = false;
    loop {
        let left = left().map_err(|why| HarnessError::new(doing, why))?;
        if left.is_empty() {
            return Ok(());
        }
        let left = left.join(", ");
        let waited = begun.elapsed();
        let is_late = waited >= settling;
        if is_late && (!may_be_removed || waited >= limit) {
            let why = format!("a run that was killed has left {left} behind");
            return Err(HarnessError::new(doing, why)
                .advise("`tribunal clean` removes or repairs what killed runs have left, and nothing else"));
        }
        // Check for a warden before the leftovers are listed again, because a warden may remove something
        // just before it ends.
        may_be_removed = is_warden_cleaning_up();
        if is_late && may_be_removed && !is_announced {
            is_announced = true;
            tracing::warn!("waiting for the cleanup after a killed run, which has left {left} behind");
        }
        sleep(Duration::from_millis(100));
    }
}

/// Whether a warden is cleaning up on this machine: one whose controller has ended.
fn is_warden_cleaning_up() -> bool {
    let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.any(|process| {
        let directory = process.path();
        let Some(controller) = controller_in(&read_lossy(&directory.join("cmdline"))) else { return false };
        // In another PID namespace, the controller's PID means another process.
        Process::of(controller).is_none() && !is_in_nested_namespace(process.file_name().display())
    })
}

/// Returns the text of a file; an empty one if it cannot be read.
fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Whether a process is in a PID namespace below that of this one. It then has several PIDs.
fn is_in_nested_namespace(process: impl std::fmt::Display) -> bool {
    linux::proc::status(process).is_ok_and(|status| status.nspid.is_some_and(|pids| pids.len() > 1))
}

/// Returns the PID of the controller in the command line of a warden, as `/proc/PID/cmdline` has it; `None`
/// if that is the command line of another program.
fn controller_in(command_line: &str) -> Option<u32> {
    match command_line.split('\0').collect::<Vec<&str>>().as_slice() {
        [_, "warden", "--controller", controller, ..] => controller.parse().ok(),
        _ => None,
    }
}

/// Removes the mounts and cgroups of runs that have provably ended. Leftovers that cannot be removed, such as
/// those of another user, are not in the way: each run has its own directory and its own names.
pub fn remove_leftovers() {
    let _not_in_the_way = linux::disk::remove_leftovers();
    let _not_in_the_way = clean_groups();
}

/// Removes the cgroups by which ended runs limited their nodes, for `tribunal clean`. Returns their
/// paths.
///
/// # Errors
/// If one cannot be removed.
pub fn clean_groups() -> Vec<Result<PathBuf, CgroupError>> {
    remove_groups(RunId::is_over)
}

/// Removes the cgroups by which the runs that `of` selects limited their nodes. Returns their paths.
///
/// # Errors
/// If one cannot be removed.
pub fn remove_groups(of: impl Fn(RunId) -> bool) -> Vec<Result<PathBuf, CgroupError>> {
    let groups = cgroup::find(LABEL).into_iter().filter(|group| run_of(group).is_some_and(&of));
    groups.map(|group| cgroup::remove_group(&group).map(|()| group)).collect()
}

/// Returns the run after which a cgroup is named.
fn run_of(group: &Path) -> Option<RunId> {
    RunId::parse(group.file_name()?.to_str()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::io::Read;
    use std::path::Path;
    use std::process::{Child, Command, Stdio};

    /// Starts a shell script in this directory with the arguments of a warden whose controller does not
    /// exist.
    fn start_warden(directory: &Path, script: &str) -> Child {
        fs::write(directory.join("warden"), format!("echo\n{script}")).unwrap();
        let mut command = Command::new("sh");
        command.args(["warden", "--controller", &u32::MAX.to_string()]).current_dir(directory);
        let mut warden = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        // `spawn` may return before the kernel shows the new command line.
        warden.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        warden
    }

    #[test]
    fn the_controller_of_a_warden_is_found_in_its_command_line() {
        assert_eq!(controller_in("tribunal\0warden\0--controller\x007\0--directory\0/runs/1\0"), Some(7));
        assert_eq!(controller_in("tribunal\0test\0warden\0--controller\x007\0"), None);
        assert!(!is_in_nested_namespace("self"));
    }

    #[test]
    fn a_warden_that_does_not_end_is_not_awaited_forever() {
        let place = tempfile::tempdir().unwrap();
        let mut warden = start_warden(place.path(), "read line");
        let looks = Cell::new(0);
        let left = || {
            looks.set(looks.get() + 1);
            Ok(vec!["a mount".to_owned()])
        };
        let refused = refuse_leftovers_after(Duration::ZERO, Duration::from_millis(300), "begin", left);
        warden.kill().unwrap();
        warden.wait().unwrap();
        assert!(refused.unwrap_err().to_string().contains("has left a mount behind"));
        assert!(looks.get() > 1, "it waits for the warden");
    }

    #[test]
    fn leftovers_are_waited_for_as_long_as_a_warden_removes_them() {
        let place = tempfile::tempdir().unwrap();
        let [mount, go] = ["mount", "go"].map(|name| place.path().join(name));
        fs::write(&mount, "").unwrap();
        let script = "until test -e go; do sleep 0.01; done; rm mount";
        let mut warden = start_warden(place.path(), script);
        let looks = Cell::new(0);
        let left = || {
            looks.set(looks.get() + 1);
            if looks.get() == 4 {
                fs::write(&go, "").unwrap();
            }
            Ok(if mount.exists() { vec!["a mount".to_owned()] } else { Vec::new() })
        };
        refuse_leftovers_after(Duration::ZERO, LIMIT, "begin", left).unwrap();
        assert!(looks.get() >= 4);
        warden.wait().unwrap();
    }

    #[test]
    fn leftovers_are_waited_for_and_named_if_they_stay() {
        let looks = Cell::new(0);
        let going = || {
            looks.set(looks.get() + 1);
            Ok(if looks.get() < 3 { vec!["a mount".to_owned()] } else { Vec::new() })
        };
        refuse_leftovers("begin", going).unwrap();
        assert_eq!(looks.get(), 3);
        let stays = || Ok(vec!["a mount".to_owned(), "a network".to_owned()]);
        let error = refuse_leftovers("begin", stays).unwrap_err().to_string();
        assert!(
            error.contains("has left a mount, a network behind") && error.contains("tribunal clean"),
            "{error}"
        );
        assert!(refuse_leftovers("begin", || Err("no /proc".to_owned())).is_err());
    }
}
