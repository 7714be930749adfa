//! Identities, states and signals of processes and process trees, and processes that get a signal when their
//! parent ends.
//!
//! All information comes from `/proc`. A process is identified by its pid and its start time, and is
//! signalled through a pidfd where possible, so that a reused pid gets no signal. The processes of a systemd
//! service do not descend from the `tribunal unit` process that starts the service. They are found by their
//! cgroup, and count as part of the tree of that process.
#![expect(unsafe_code, reason = "prctl(2) between fork(2) and execve(2), kill(2)")]

use crate::pidfd::ProcessHandle;
use crate::proc::{self, Stat};
use crate::sys::checked;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, parent_id};
use std::process::Command;

/// The environment variable that names the cgroup of a systemd service, as in `/proc/PID/cgroup`. It
/// is set for the process `tribunal unit SERVICE`, which starts this service, so that [`tree`] returns the
/// service's processes as well.
pub const CONTROL_GROUP: &str = "TRIBUNAL_CONTROL_GROUP";

/// The file in the directory of a node that names the systemd service that is being started. systemd starts
/// it even if the process that has requested this, `tribunal unit SERVICE`, is killed meanwhile. So the agent
/// stops the service when it kills the node.
pub const STARTING_SERVICE: &str = "starting-service";

/// A process, identified by its pid and start time, so that a later process with the same pid is not mistaken
/// for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Process {
    /// The process id.
    pub pid: u32,
    /// The start time, in clock ticks since boot.
    pub birth: u64,
}

impl Process {
    /// Returns the process that has this pid now; `None` if there is none, or it has ended and was not reaped
    /// yet.
    pub fn of(pid: u32) -> Option<Process> {
        let stat = proc::stat(pid).ok().filter(|stat| !has_ended(stat.state))?;
        Some(Process { pid, birth: stat.starttime })
    }

    /// Returns whether this process has ended, even if it was not reaped yet.
    pub fn is_gone(self) -> bool {
        Process::of(self.pid) != Some(self)
    }

    /// Sends the signal with this number to this process. If its pid was reused, the new process gets none.
    ///
    /// # Errors
    /// `ESRCH` if the process has ended, or the error with which the kernel refuses.
    pub fn signal(self, signal: i32) -> io::Result<()> {
        let pid = i32::try_from(self.pid).map_err(|_| io::Error::from_raw_os_error(libc::ESRCH))?;
        let handle = ProcessHandle::open(self.pid);
        // From here on the handle refers to one process. If that is the right one, it stays the right one.
        if proc::stat(self.pid).ok().map(|stat| stat.starttime) != Some(self.birth) {
            return Err(io::Error::from_raw_os_error(libc::ESRCH));
        }
        if let Ok(handle) = handle {
            return handle.signal(signal);
        }
        // Linux before 5.3 has no pidfds, and some sandboxes forbid them.
        // SAFETY: plain system call without memory arguments.
        checked(unsafe { libc::kill(pid, signal) })
    }
}

/// Returns a number that identifies the PID namespace of the calling process (its inode number); zero if the
/// kernel does not report it. Pids from different namespaces cannot be compared.
pub fn pid_namespace() -> u64 {
    let link = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    let digits: String = link.to_string_lossy().chars().filter(char::is_ascii_digit).collect();
    digits.parse().unwrap_or(0)
}

/// Returns the process with this pid, followed by all its descendants; empty if there is no such process.
pub fn tree(pid: u32) -> Vec<Process> {
    gather(pid, |_| false)
}

/// Sends a signal to the process `pid`, to its descendants and, if it leads a process group, to the rest of
/// that group, which may include orphans.
///
/// # Errors
/// `ESRCH` if there is no such process. If the kernel refuses for one process, its error; the others got the
/// signal.
pub fn signal_all(pid: u32, signal: i32) -> io::Result<()> {
    let mut reached = BTreeSet::new();
    let mut refused = None;
    loop {
        // Processes that were started during one pass are found in the next.
        let fresh: Vec<Process> =
            tree_and_group(pid).into_iter().filter(|member| reached.insert(*member)).collect();
        for member in &fresh {
            match member.signal(signal) {
                // It ended meanwhile.
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => {}
                Err(error) => refused = refused.or(Some(error)),
                Ok(()) => {}
            }
        }
        if reached.is_empty() {
            return Err(io::Error::from_raw_os_error(libc::ESRCH));
        }
        if fresh.is_empty() {
            return refused.map_or(Ok(()), Err);
        }
    }
}

/// Returns whether a process, its descendants and the process group that it leads are all stopped (by
/// SIGSTOP); `None` if there is no such process, or it has ended.
pub fn is_stopped(pid: u32) -> Option<bool> {
    let states: Vec<Vec<char>> = tree_and_group(pid).iter().map(|member| states(member.pid)).collect();
    let has_threads = !states.first()?.is_empty();
    has_threads.then(|| states.iter().flatten().all(|state| *state == 'T'))
}

/// Returns the state of every thread of a process that can still run. Zombies, such as children of a program
/// that does not wait for them, neither run nor stop.
fn states(pid: u32) -> Vec<char> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let stats =
        threads.filter_map(|thread| proc::stat(format!("{pid}/task/{}", thread.file_name().display())).ok());
    stats.map(|stat| stat.state).filter(|state| !has_ended(*state)).collect()
}

/// Returns the children of a process that have not ended.
pub fn children(pid: u32) -> Vec<Process> {
    let children = all().into_iter().filter(|(_, stat)| stat.ppid.cast_unsigned() == pid);
    children.filter_map(|(child, _)| Process::of(child)).collect()
}

/// Returns the kernel's letter for the state of a process or thread; `None` if there is none with this id.
pub(crate) fn state(id: u32) -> Option<char> {
    Some(proc::stat(id).ok()?.state)
}

/// Returns the pid of the parent of a process or thread; `None` if there is none with this id.
pub(crate) fn parent(id: u32) -> Option<u32> {
    Some(proc::stat(id).ok()?.ppid.cast_unsigned())
}

fn all() -> BTreeMap<u32, Stat> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    numbers.filter_map(|number| Some((number, proc::stat(number).ok()?))).collect()
}

/// Returns a process (first), its descendants, and the process group that it leads.
pub fn tree_and_group(pid: u32) -> Vec<Process> {
    gather(pid, |stat| stat.pgrp.cast_unsigned() == pid)
}

/// Returns the process `pid` (first), every process that `belongs`, and all their descendants. For a
/// `tribunal unit` process, the members of the cgroup of its service are included.
fn gather(pid: u32, belongs: impl Fn(&Stat) -> bool) -> Vec<Process> {
    let all = all();
    if !all.contains_key(&pid) {
        return Vec::new();
    }
    let mut found = vec![pid];
    found.extend(
        all.iter().filter(|(number, stat)| **number != pid && belongs(stat)).map(|(number, _)| *number),
    );
    // Search breadth-first, with `found` as the queue.
    let mut known: BTreeSet<u32> = found.iter().copied().collect();
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        let children =
            all.iter().filter(|(_, stat)| stat.ppid.cast_unsigned() == parent).map(|(number, _)| *number);
        found.extend(children.filter(|child| known.insert(*child)));
        if let Some(group) = represented_group(parent) {
            let members = all.keys().copied().filter(|pid| !known.contains(pid) && is_in_group(*pid, &group));
            let members: Vec<u32> = members.collect();
            known.extend(&members);
            found.extend(members);
        }
        next += 1;
    }
    found.into_iter().map(|pid| Process { pid, birth: all[&pid].starttime }).collect()
}

/// Returns the cgroup that a process represents. Only this program itself does so, as
/// `tribunal unit ID` for the group of that unit: other processes may have inherited the variable, or set it.
fn represented_group(pid: u32) -> Option<String> {
    if file_id(&format!("/proc/{pid}/exe"))? != file_id("/proc/self/exe")? {
        return None;
    }
    let id = match texts(pid, "cmdline")?.as_slice() {
        [_, command, id] if command == "unit" && !id.is_empty() => format!("/{id}"),
        _ => return None,
    };
    let group = texts(pid, "environ")?;
    let group = group.iter().find_map(|text| text.strip_prefix(CONTROL_GROUP)?.strip_prefix('='))?;
    if group.starts_with('/') && group.ends_with(&id) { Some(group.to_owned()) } else { None }
}

/// Returns the device and the inode number of a file.
fn file_id(path: &str) -> Option<(u64, u64)> {
    let file = fs::metadata(path).ok()?;
    Some((file.dev(), file.ino()))
}

/// Reads a file in `/proc/PID` that lists texts, each with a zero at its end.
fn texts(pid: u32, name: &str) -> Option<Vec<String>> {
    let bytes = fs::read(format!("/proc/{pid}/{name}")).ok()?;
    Some(String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect())
}

/// Returns whether a process is in a cgroup or below it, in any hierarchy.
fn is_in_group(pid: u32, group: &str) -> bool {
    let text = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    let mut groups = text.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    groups.any(|found| found.strip_prefix(group).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
}

/// Prepares a command so that the kernel kills its process when the thread that started the process ends, for
/// whatever reason.
///
/// The kernel drops this setting when the process changes its user, or executes a set-user-ID program or one
/// with file capabilities (prctl(2)).
pub fn kill_on_parent_exit(command: &mut Command) {
    signal_on_parent_exit(command, libc::SIGKILL);
}

/// Prepares a command so that the kernel resumes its process, if that is stopped, when the thread that
/// started the process ends. So a process that cleans up after its parent does so even if it was stopped.
pub fn resume_on_parent_exit(command: &mut Command) {
    signal_on_parent_exit(command, libc::SIGCONT);
}

/// Prepares a command so that its process gets this signal when the thread that started it ends
/// (`PR_SET_PDEATHSIG`). If the parent has several threads, the signal may arrive once for each: the kernel
/// passes the child on to the next one that is left.
pub fn signal_on_parent_exit(command: &mut Command, signal: i32) {
    let parent = std::process::id();
    // SAFETY: it takes no lock and allocates no memory: another thread may have held a lock, also the
    // allocator's, when this process was forked.
    unsafe { command.pre_exec(move || set_parent_death_signal(signal, parent)) };
}

/// Runs between fork and exec in a child of the process `parent`.
fn set_parent_death_signal(signal: i32, parent: u32) -> io::Result<()> {
    // SAFETY: the call has no memory arguments.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, signal) })?;
    // The parent may have ended before the setting took effect.
    if parent_id() == parent { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::ESRCH)) }
}

/// Returns whether this letter stands for a process or thread that has ended and was not reaped yet.
fn has_ended(state: char) -> bool {
    matches!(state, 'Z' | 'X' | 'x')
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Child, Stdio};
    use tiers::wait_until;

    #[test]
    fn another_program_represents_no_control_group() {
        let group = fs::read_to_string("/proc/self/cgroup").unwrap();
        let group = group.lines().find_map(|line| line.splitn(3, ':').nth(2)).unwrap_or("/").to_owned();
        let mut command = Command::new("sleep");
        let mut child = command.arg("60").env(CONTROL_GROUP, group).spawn().unwrap();
        let all = gather(child.id(), |_| false);
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(all.iter().all(|process| process.pid == child.id()), "{all:?}");
    }

    /// A shell that leads its own process group, which is killed on drop.
    struct Shell(Child);

    impl Shell {
        fn run(script: &str) -> Shell {
            let mut command = Command::new("/bin/sh");
            command.args(["-c", script]).process_group(0).stdout(Stdio::null());
            Shell(command.spawn().unwrap())
        }
    }

    impl Drop for Shell {
        fn drop(&mut self) {
            let _gone = signal_all(self.0.id(), libc::SIGKILL);
            self.0.wait().unwrap();
        }
    }

    fn has_state(pid: u32, state: char) -> bool {
        proc::stat(pid).is_ok_and(|stat| stat.state == state)
    }

    #[test]
    fn a_paused_process_tree_counts_as_stopped_despite_a_zombie() {
        // `sleep` replaces the shell and does not wait for the shell's children.
        let shell = Shell::run("true & true & exec sleep 60");
        let pid = shell.0.id();
        let unreaped = || tree(pid).iter().filter(|process| has_state(process.pid, 'Z')).count();
        wait_until(|| unreaped() == 2);
        assert_eq!(is_stopped(pid), Some(false));
        signal_all(pid, libc::SIGSTOP).unwrap();
        wait_until(|| has_state(pid, 'T'));
        assert_eq!((is_stopped(pid), unreaped()), (Some(true), 2));
        signal_all(pid, libc::SIGCONT).unwrap();
        wait_until(|| is_stopped(pid) == Some(false));
    }

    #[test]
    fn an_ended_process_does_not_count_as_stopped() {
        let mut child = Command::new("true").spawn().unwrap();
        wait_until(|| has_state(child.id(), 'Z'));
        assert_eq!(is_stopped(child.id()), None);
        child.wait().unwrap();
        assert_eq!(is_stopped(u32::MAX), None);
        assert_eq!(signal_all(u32::MAX, 0).unwrap_err().raw_os_error(), Some(libc::ESRCH));
    }

    #[test]
    fn a_signal_reaches_orphans_of_the_group_and_descendants_outside_of_it() {
        // An orphan, and a process in its own session.
        let shell = Shell::run("(sleep 61 &); setsid sleep 62 & wait");
        let pid = shell.0.id();
        wait_until(|| tree_and_group(pid).len() >= 3 && tree(pid).len() == 2);
        let all = tree_and_group(pid);
        signal_all(pid, libc::SIGKILL).unwrap();
        wait_until(|| all.iter().all(|process| process.is_gone()));
    }

    #[test]
    fn a_signal_never_reaches_another_process_with_the_same_pid() {
        let shell = Shell::run("exec sleep 60");
        let process = Process::of(shell.0.id()).unwrap();
        let other = Process { birth: process.birth + 1, ..process };
        assert_eq!(other.signal(libc::SIGKILL).unwrap_err().raw_os_error(), Some(libc::ESRCH));
        assert!(!process.is_gone());
        process.signal(libc::SIGKILL).unwrap();
        wait_until(|| process.is_gone());
        assert_eq!(Process::of(process.pid), None, "a zombie counts as ended");
    }

    #[test]
    fn another_process_with_the_same_pid_is_not_the_process() {
        let process = Process::of(std::process::id()).unwrap();
        assert!(!process.is_gone() && pid_namespace() != 0);
        assert!(Process { birth: process.birth + 1, ..process }.is_gone());
        assert_eq!(Process::of(u32::MAX), None);
    }

    #[test]
    fn a_tied_process_ends_with_the_thread_that_started_it() {
        type Tie = fn(&mut Command);
        let terminate: Tie = |command| signal_on_parent_exit(command, libc::SIGTERM);
        for (tie, signal) in [(kill_on_parent_exit as Tie, libc::SIGKILL), (terminate, libc::SIGTERM)] {
            let thread = std::thread::spawn(move || {
                let mut command = Command::new("sleep");
                tie(&mut command);
                command.arg("60").spawn().unwrap()
            });
            let mut child = thread.join().unwrap();
            let end = child.wait().unwrap();
            assert_eq!(std::os::unix::process::ExitStatusExt::signal(&end), Some(signal));
        }
    }
}
