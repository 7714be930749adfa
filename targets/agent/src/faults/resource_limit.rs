//! Limits on the CPU time and memory of the node's processes, in a cgroup of their own.
//!
//! The group's name identifies the agent: its PID namespace, its pid and its start time. So a group is known
//! to be a leftover when its agent has ended, and hosts that share a hierarchy of cgroups, as
//! containers do, do not remove each other's groups.

use linux::cgroup::{self, AppliedLimit, CgroupError, CgroupStats, Limit, SavedSettings};
use linux::process::{self, Process, pid_namespace};
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The prefix of the groups' names. Groups of a controller on this machine have a number after the first
/// dash.
const PREFIX: &str = "tribunal-agent-";
/// How long a thawed process may take to end if it was killed while it was frozen.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// The cgroup in which a limit is set.
pub enum Group<'a> {
    /// A new cgroup with this name.
    New(String),
    /// The cgroup of the node's container. Before the limit is set, the function is called with the original
    /// settings, to check them or to record how to restore them.
    Existing(&'a dyn Fn(&SavedSettings) -> Result<(), CgroupError>),
}

/// The current limit on the CPU time or memory of the node's processes, or their freeze: none at first,
/// and at most one at a time. It is removed with its cgroup when this is dropped.
#[derive(Debug, Default)]
pub struct ResourceLimit {
    limit: Option<AppliedLimit>,
}

impl ResourceLimit {
    /// Applies this limit to the process `pid` and its process group, in place of an earlier limit of any
    /// resource. Returns the kernel's statistics of the cgroup, with which later ones are compared to
    /// see the effect.
    ///
    /// # Errors
    /// If the kernel refuses. Then there is no limit.
    pub fn apply(&mut self, pid: u32, limit: Limit, group: Group<'_>) -> Result<CgroupStats, String> {
        self.release()?;
        let applied = match group {
            Group::Existing(note) => AppliedLimit::in_existing_group(pid, limit, note),
            // Processes that were started during the first listing are found by the second.
            Group::New(name) => AppliedLimit::in_new_group(&name, &node_processes(pid), limit)
                .and_then(|limit| limit.add_processes(&node_processes(pid)).map(|()| limit)),
        };
        let (stats, limit) =
            applied.and_then(|limit| Ok((limit.baseline()?, limit))).map_err(|why| why.to_string())?;
        self.limit = Some(limit);
        Ok(stats)
    }

    /// Returns the kernel's current statistics of the cgroup.
    ///
    /// # Errors
    /// If there is no limit.
    pub fn stats(&self) -> Result<CgroupStats, String> {
        let limit = self.limit.as_ref().ok_or("the node has no resource limit")?;
        limit.stats().map_err(|why| why.to_string())
    }

    /// Thaws the node's processes if they are frozen, so that they can be killed. Other limits stay.
    ///
    /// # Errors
    /// If the cgroup of the frozen processes cannot be removed.
    pub fn thaw(&mut self) -> Result<(), String> {
        let frozen = self.limit.as_ref().is_some_and(|limit| limit.limit() == Limit::Freeze);
        if frozen { self.release() } else { Ok(()) }
    }

    /// Removes the limit and the cgroup; does nothing if there is no limit.
    ///
    /// # Errors
    /// If the group cannot be removed; then it can be tried again.
    pub fn release(&mut self) -> Result<(), String> {
        if let Some(limit) = &mut self.limit {
            limit.release().map_err(|why| why.to_string())?;
        }
        self.limit = None;
        Ok(())
    }
}

/// Checks whether limits on CPU time and memory, and freezes, work on this machine. Each is tried on a
/// process that is started for this purpose, in a new cgroup with this name.
///
/// # Errors
/// If not: why, and what to do about it.
pub fn check_limits(name: &str) -> Result<(), String> {
    let limits = [Limit::Cpu { permille: 100 }, Limit::Memory { spare: 1 << 30 }, Limit::Freeze];
    for limit in limits {
        cgroup::check_support(name, limit)?;
    }
    Ok(())
}

/// Removes the cgroups of agents of this host that were killed. Their nodes were killed with them, but
/// frozen processes end only when they are thawed, and this waits up to 2 s for them.
pub fn remove_leftover_groups() -> Result<(), String> {
    for group in cgroup::find(PREFIX).iter().filter(|group| is_leftover(group)) {
        remove_group(group)?;
    }
    Ok(())
}

/// Removes a cgroup, and waits up to `KILL_TIMEOUT` for its former members to exit.
fn remove_group(group: &Path) -> Result<(), String> {
    let members = fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default();
    cgroup::remove_group(group).map_err(|why| why.to_string())?;
    let deadline = Instant::now() + KILL_TIMEOUT;
    while members.lines().any(is_running) && Instant::now() < deadline {
        sleep(Duration::from_millis(2));
    }
    Ok(())
}

fn is_running(pid: &str) -> bool {
    pid.parse().ok().and_then(Process::of).is_some()
}

/// Returns a name for a cgroup of this agent: the prefix, the PID namespace, the pid, the start time and
/// `purpose`.
pub fn name(purpose: &str) -> Result<String, String> {
    let process = Process::of(std::process::id());
    let Process { pid, birth } = process.ok_or("/proc does not show when this process was started")?;
    Ok(format!("{PREFIX}{}-{pid}-{birth}-{purpose}", pid_namespace()))
}

/// Returns whether this is the cgroup of an agent of this PID namespace that has ended.
fn is_leftover(group: &Path) -> bool {
    let name = group.file_name().and_then(|name| name.to_str());
    let Some(owner) = name.and_then(|name| name.strip_prefix(PREFIX)) else { return false };
    let numbers: Option<Vec<u64>> = owner.split('-').take(3).map(|part| part.parse().ok()).collect();
    let Some(&[namespace, pid, birth]) = numbers.as_deref() else { return false };
    namespace == pid_namespace() && u32::try_from(pid).is_ok_and(|pid| Process { pid, birth }.is_gone())
}

/// Returns the pids of a node's process, its descendants and the process group that it leads, itself first.
fn node_processes(leader: u32) -> Vec<u32> {
    let others = process::tree_and_group(leader).into_iter().skip(1).map(|process| process.pid);
    [leader].into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_left_over_if_its_agent_in_this_pid_namespace_has_ended() {
        let ours = name("node").unwrap();
        let left = |name: &str| is_leftover(&Path::new("/sys/fs/cgroup/cpu").join(name));
        assert!(!left(&ours), "this process is running: {ours}");
        assert!(left(&ours.replace("-node", "0-node")), "the same pid, another start time");
        let namespace = pid_namespace();
        assert!(left(&format!("{PREFIX}{namespace}-{}-1-node", u32::MAX)), "there is no such process");
        assert!(!left(&format!("{PREFIX}7{namespace}-{}-1-node", u32::MAX)), "another PID namespace");
        assert!(!left("tribunal-1-2-3-n1"), "a controller's");
    }

    #[test]
    #[ignore = "real: needs root and control groups"]
    fn limits_have_an_effect_until_they_are_removed() {
        let limits = [Limit::Cpu { permille: 100 }, Limit::Freeze];
        let test = name("test").unwrap();
        limits.into_iter().try_for_each(|limit| cgroup::check_support(&test, limit)).unwrap();
        let mut command = std::process::Command::new("/bin/sh");
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command.args(["-c", "setsid sleep 60 & while :; do :; done"]).spawn().unwrap();
        tiers::wait_until(|| node_processes(child.id()).len() >= 2);
        let mut limit = ResourceLimit::default();
        let group = || Group::New(name("node").unwrap());
        assert!(limit.apply(child.id(), Limit::Freeze, group()).unwrap().frozen);
        let path = cgroup::find(&name("node").unwrap()).remove(0);
        let members = fs::read_to_string(path.join("cgroup.procs")).unwrap();
        assert_eq!(members.lines().count(), 2, "its child as well: {members}");
        limit.thaw().unwrap();
        assert!(limit.stats().is_err());
        let before = limit.apply(child.id(), Limit::Cpu { permille: 10 }, group()).unwrap().throttled;
        tiers::wait_until(|| limit.stats().unwrap().throttled > before);
        limit.release().unwrap();
        assert!(!path.exists() && cgroup::find(&name("node").unwrap()).is_empty());
        process::signal_all(child.id(), nix::sys::signal::Signal::SIGKILL as i32).unwrap();
        child.wait().unwrap();
    }
}
