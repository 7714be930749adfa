//! Finds all processes that descend from a command, also daemons, and also after the process that started it
//! was killed.
//!
//! A daemon leaves its parent, its process group and its session, closes its files, and may overwrite its
//! environment. It keeps its resource limits, and `/proc/PID/limits` shows them. So the command gets a soft
//! `RLIMIT_LOCKS` that identifies the process that started it. Linux has not enforced this limit since 2.4.25
//! (getrlimit(2)). Unlike a cgroup this needs no privileges, and unlike a subreaper no process between
//! the two.
#![expect(unsafe_code, reason = "setrlimit(2) between fork(2) and execve(2)")]

use crate::process::Process;
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The limit encodes three fields, from the highest bits down: the role, the owner's PID (below 2^22, see
/// proc(5)), and the owner's start time.
const PID_BITS: u32 = 22;
const BIRTH_BITS: u32 = 36;
/// How long processes may take to exit after SIGTERM, and again after SIGKILL.
const EXIT_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a command was started. The numbers are the highest bits of its limit, which is far above any that an
/// administrator sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It is the command of `tribunal up`.
    Session = 0b01_0110,
    /// It injects a fault.
    Injection = 0b01_0111,
}

/// The descendants of the commands that one process has started for one purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lineage {
    /// The process that starts the commands.
    pub owner: Process,
    /// Why it starts them.
    pub role: Role,
}

impl Lineage {
    /// Returns the lineage of this process; `None` without `/proc`.
    pub fn own(role: Role) -> Option<Lineage> {
        Some(Lineage { owner: Process::of(std::process::id())?, role })
    }

    /// Returns the lineages that have outlived their owners.
    pub fn orphaned(role: Role) -> Vec<Lineage> {
        // In another PID namespace, the PID of the owner means another process.
        let here = limits()
            .filter(|(process, _)| pid_namespace_of(&process.pid.to_string()) == pid_namespace_of("self"));

        let mut owners: Vec<Process> = here.filter_map(|(_, limit)| owner_in(limit, role)).collect();
        owners.sort();
        owners.dedup();
        owners.into_iter().filter(|owner| owner.is_gone()).map(|owner| Lineage { owner, role }).collect()
    }

    /// Returns the value of `RLIMIT_LOCKS` that marks the members of this lineage.
    fn limit(self) -> u64 {
        ((self.role as u64) << PID_BITS | u64::from(self.owner.pid)) << BIRTH_BITS | self.owner.birth
    }

    /// Makes a command and all its descendants members. That has no effect if the administrator has set a
    /// hard limit.
    pub fn add(self, command: &mut Command) {
        let limit = libc::rlimit64 { rlim_cur: self.limit(), rlim_max: u64::MAX };
        // SAFETY: the closure takes no lock and allocates no memory. The kernel only reads `limit`, which
        // outlives the call.
        unsafe {
            command.pre_exec(move || {
                libc::setrlimit64(libc::RLIMIT_LOCKS, &raw const limit);
                Ok(())
            })
        };
    }

    /// Returns the members that have not exited.
    pub fn members(self) -> Vec<Process> {
        limits().filter(|(_, limit)| *limit == self.limit()).map(|(process, _)| process).collect()
    }

    /// Waits at most this time until all members have exited.
    pub fn wait(self, time: Duration) {
        let begin = Instant::now();
        while !self.members().is_empty() && begin.elapsed() < time {
            sleep(POLL_INTERVAL);
        }
    }

    /// Sends SIGTERM to all members, and kills those that do not exit in time. Returns how many there were.
    ///
    /// # Errors
    /// If one is left: which.
    pub fn end(self) -> Result<usize, String> {
        let members = self.members();
        if members.is_empty() {
            return Ok(0);
        }
        for member in &members {
            let _gone = member.signal(libc::SIGTERM);
        }
        self.wait(EXIT_TIME);

        // Processes that are started during one pass are found in the next.
        let begin = Instant::now();
        loop {
            let left = self.members();
            let Some(first) = left.first() else { return Ok(members.len()) };
            if begin.elapsed() >= EXIT_TIME {
                return Err(format!(
                    "process {}, which the command of `up` has started, cannot be killed",
                    first.pid
                ));
            }
            for member in left {
                let _gone = member.signal(libc::SIGKILL);
            }
            sleep(POLL_INTERVAL);
        }
    }
}

fn pid_namespace_of(process: &str) -> Option<std::path::PathBuf> {
    fs::read_link(format!("/proc/{process}/ns/pid")).ok()
}

/// Returns the owner that a limit names, if it is the limit of a lineage with this role.
fn owner_in(limit: u64, role: Role) -> Option<Process> {
    let pid = (limit >> BIRTH_BITS) % (1 << PID_BITS);
    let owner = Process { pid: pid as u32, birth: limit % (1 << BIRTH_BITS) };
    let lineage = Lineage { owner, role };
    if lineage.limit() == limit { Some(owner) } else { None }
}

/// Returns each running process that has a soft limit of file locks, with that limit.
fn limits() -> impl Iterator<Item = (Process, u64)> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        // The identity is read first, so a process that reuses the PID meanwhile gets no signal.
        let process = Process::of(entry.file_name().to_str()?.parse().ok()?)?;
        let limits = fs::read_to_string(entry.path().join("limits")).ok()?;
        let locks = limits.lines().find_map(|line| line.strip_prefix("Max file locks"))?;
        Some((process, locks.split_whitespace().next()?.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_without_parent_session_and_environment_is_ended_and_no_other_process() {
        let [session, injection] = [Role::Session, Role::Injection].map(|role| Lineage::own(role).unwrap());
        for lineage in [session, injection] {
            let mut command = Command::new("sh");
            lineage.add(command.args(["-c", "env -i setsid sleep 600 >/dev/null 2>&1 &"]));
            assert!(command.status().unwrap().success());
        }
        assert_eq!(owner_in(session.limit(), Role::Session), Some(session.owner));
        assert!(!Lineage::orphaned(Role::Session).contains(&session));

        assert_eq!(session.end(), Ok(1));
        assert_eq!((session.members().len(), injection.members().len()), (0, 1));
        assert_eq!(injection.end(), Ok(1));
    }

    #[test]
    fn limits_of_administrators_name_no_owner() {
        for limit in [0, 1024, u64::from(u32::MAX), u64::MAX >> 1, 1 << 62, u64::MAX] {
            assert_eq!(owner_in(limit, Role::Session), None, "{limit}");
        }
    }
}
