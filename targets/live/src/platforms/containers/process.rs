//! Processes that were verified to belong to a container.
//!
//! An engine reports the PID of a container's init process, and that PID is valid only where the engine runs.
//! With Docker Desktop, a remote `DOCKER_HOST`, a socket mounted into a container or Docker in Docker,
//! another process has it here. So a reported PID is used only after this machine's `/proc` has shown that
//! the process belongs to the container. Everything that is done to a container's process goes through
//! [`ContainerProcess`].

use crate::process::tree;
use linux::cgroup::{CgroupError, SavedSettings};
use linux::pidfd::ProcessHandle;
use linux::proc::{self, Mount};
use linux::process::Process;
use nix::errno::Errno;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;

/// The number of hexadecimal digits in a container's id.
const ID_LENGTH: usize = 64;
/// Files that an engine bind-mounts into each container from a directory that is named after the container's
/// id.
const FILES_OF_ENGINE: [&str; 3] = ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];

/// The init process of a container, verified to be in that container and to run on this machine. Only such
/// processes get signals and faults.
#[derive(Debug)]
pub struct ContainerProcess {
    /// The id of its container.
    container: String,
    process: Process,
    open_handle: ProcessHandle,
}

/// Why a PID that a container engine reported could not be verified to be in the container. That process is
/// not touched.
#[derive(Debug, PartialEq, Eq)]
pub enum NotVerified {
    /// No process on this machine has this PID.
    Missing,
    /// The process with this PID is not in the container.
    NotInContainer,
    /// This program itself runs in the container.
    OwnContainer,
    /// The process could not be examined, for the contained reason. For example, `/proc` cannot be read.
    Unreadable(String),
}

impl ContainerProcess {
    /// Verifies that the process with this PID is in the container with this id, as a container engine
    /// reported.
    ///
    /// # Errors
    /// If it is not, or that cannot be determined. The process was not touched then.
    pub fn verify(id: &str, pid: u32) -> Result<ContainerProcess, NotVerified> {
        // Opened first: if the handle is still valid at the end, everything that was read was about the same
        // process.
        let open_handle =
            ProcessHandle::open(pid).map_err(|why| match why.raw_os_error().map(Errno::from_raw) {
                // Some kernels return these errors for the id of a thread that is not the process's first.
                Some(Errno::ESRCH | Errno::EINVAL | Errno::ENOENT) => NotVerified::Missing,
                _ => NotVerified::Unreadable(why.to_string()),
            })?;
        let process = Process::of(pid).ok_or(NotVerified::Missing)?;
        if !is_in(&pid.to_string(), id)? {
            return Err(NotVerified::NotInContainer);
        }
        if is_in("self", id)? {
            return Err(NotVerified::OwnContainer);
        }
        open_handle.signal(0).map_err(|_| NotVerified::Missing)?;
        Ok(ContainerProcess { container: id.to_owned(), process, open_handle })
    }

    /// Searches this machine for the init process of the container with this id, which is its oldest process.
    pub fn find(id: &str) -> Option<ContainerProcess> {
        let pids = fs::read_dir("/proc")
            .ok()?
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let oldest = pids
            .filter(|pid| is_in_cgroup_of(*pid, id))
            .filter_map(Process::of)
            .min_by_key(|process| (process.birth, process.pid))?;
        ContainerProcess::verify(id, oldest.pid).ok()
    }

    /// Checks that a cgroup belongs to this container alone, given the settings that are about to be
    /// changed there. An engine may leave a container in the group in which the engine itself was started: a
    /// limit would affect the engine and all its other containers.
    ///
    /// # Errors
    /// If it does not: the group, and what to do about it.
    pub fn check_own_group(&self, settings: &SavedSettings) -> Result<(), CgroupError> {
        check_group_of(&self.container, settings)
    }

    /// Returns the PID of the process, for system calls that take no pidfd. Once the process has ended,
    /// another one may have this PID.
    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.process.pid.cast_signed())
    }

    /// Returns the PID and start time of the process. No other process ever has both.
    pub fn identity(&self) -> Process {
        self.process
    }

    /// Whether the process has not ended yet.
    pub fn is_alive(&self) -> bool {
        !self.process.is_gone() && self.open_handle.signal(0).is_ok()
    }

    /// Sends a signal only to the init process, as `docker stop` does.
    ///
    /// # Errors
    /// If it was reaped, or the kernel refuses.
    pub fn signal_init(&self, signal: Signal) -> io::Result<()> {
        self.open_handle.signal(signal as i32)
    }

    /// Sends a signal to the process and all its descendants, which are the processes of the container.
    ///
    /// # Errors
    /// If it was reaped, or the kernel refuses.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let first = self.pid();
        // Processes may fork meanwhile, so the tree is walked until a pass finds no new process.
        let mut signalled = BTreeSet::new();
        loop {
            let found: Vec<Pid> =
                tree(first).into_iter().filter(|member| signalled.insert(*member)).collect();
            if found.is_empty() {
                return Ok(());
            }
            let is_later_pass = !found.contains(&first);
            let handles: Vec<(Pid, ProcessHandle)> =
                found.into_iter().filter_map(|member| Some((member, open_handle(member)?))).collect();
            // A process that is in the tree before and after its handle was opened is the one that the handle
            // refers to, unless it has ended.
            let members: BTreeSet<Pid> = tree(first).into_iter().collect();
            // Until the init process is reaped, its PID is not reused, so the tree was the right one.
            match self.open_handle.signal(0) {
                // It got the signal in an earlier pass, and the rest of the container ends with it.
                Err(why) if is_later_pass && why.raw_os_error() == Some(Errno::ESRCH as i32) => return Ok(()),
                alive => alive?,
            }
            for (member, open_handle) in handles.into_iter().filter(|(member, _)| members.contains(member)) {
                match open_handle.signal(signal as i32) {
                    // A descendant has ended in the meantime.
                    Err(why) if member != first && why.raw_os_error() == Some(Errno::ESRCH as i32) => {}
                    sent => sent?,
                }
            }
        }
    }
}

fn open_handle(pid: Pid) -> Option<ProcessHandle> {
    ProcessHandle::open(u32::try_from(pid.as_raw()).ok()?).ok()
}

impl fmt::Display for NotVerified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotVerified::Missing => f.write_str("there is no such process on this machine"),
            NotVerified::NotInContainer => {
                f.write_str("on this machine that is a process outside of the container")
            }
            NotVerified::OwnContainer => f.write_str("this program itself runs in that container"),
            NotVerified::Unreadable(why) => write!(f, "its container cannot be read from /proc: {why}"),
        }
    }
}

/// Whether a cgroup of a process is named after the container with this id.
fn is_in_cgroup_of(pid: u32, id: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|groups| names_container(&groups, &[], id))
}

/// Whether a process is in the container with this id. `process` is a PID or `self`, as in `/proc`.
fn is_in(process: &str, id: &str) -> Result<bool, NotVerified> {
    let groups = fs::read_to_string(format!("/proc/{process}/cgroup")).map_err(not_verified)?;
    let mounts = proc::mounts(process).map_err(not_verified)?;
    Ok(names_container(&groups, &mounts, id))
}

/// Converts the error of reading a file of a process.
fn not_verified(why: io::Error) -> NotVerified {
    let is_gone = why.kind() == io::ErrorKind::NotFound || why.raw_os_error() == Some(Errno::ESRCH as i32);
    if is_gone { NotVerified::Missing } else { NotVerified::Unreadable(why.to_string()) }
}

/// Whether `/proc/PID/cgroup` and `/proc/PID/mountinfo` show a process of the container with this id.
fn names_container(groups: &str, mounts: &[Mount], id: &str) -> bool {
    if !is_id(id) {
        return false;
    }
    let named: Vec<&str> = groups.lines().filter_map(innermost).collect();
    // An engine may leave a container in the cgroup in which the engine itself was started.
    if named.is_empty() { mounts.iter().any(|mount| is_file_of(mount, id)) } else { named.contains(&id) }
}

/// Checks that these settings are those of a cgroup that belongs to the container with this id.
fn check_group_of(id: &str, settings: &SavedSettings) -> Result<(), CgroupError> {
    let foreign_file = settings.files().find(|file| file.to_str().and_then(innermost_in) != Some(id));
    let Some(group) = foreign_file.and_then(Path::parent) else { return Ok(()) };
    let why = "the engine has left the container in this group, which other processes may share; create the container \
               with a cgroup of its own (without --cgroups=disabled)";
    Err(CgroupError {
        doing: format!("limit the container by the cgroup {}", group.display()),
        source: io::Error::other(why),
    })
}

/// Returns the id of the innermost container that a line of `/proc/PID/cgroup` names.
fn innermost(line: &str) -> Option<&str> {
    innermost_in(line.splitn(3, ':').nth(2)?.trim_end_matches(" (deleted)"))
}

/// Returns the id of the innermost container that the path of a cgroup, or of a file in it, names.
fn innermost_in(path: &str) -> Option<&str> {
    path.rsplit('/').find_map(id_in)
}

/// Returns the id in one component of a cgroup's path: `ID`, `docker-ID.scope`, `libpod-ID.scope`,
/// `libpod-payload-ID`.
fn id_in(part: &str) -> Option<&str> {
    // Podman's monitor process (conmon) has a group beside the container's, but is not in the container.
    if part.contains("conmon") {
        return None;
    }
    part.trim_end_matches(".scope").rsplit(['-', ':']).next().filter(|id| is_id(id))
}

fn is_id(text: &str) -> bool {
    text.len() == ID_LENGTH && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a mount is one of the files that an engine keeps for this container. An id in other mounts proves
/// nothing, because processes of the host see the file systems of every container.
fn is_file_of(mount: &Mount, id: &str) -> bool {
    FILES_OF_ENGINE.iter().any(|file| mount.at == Path::new(file)) && mount.root.iter().any(|part| part == id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    fn parsed(table: &str) -> Vec<Mount> {
        proc::parse_mounts(table.as_bytes()).unwrap()
    }

    impl ContainerProcess {
        /// Returns this process without verifying that it is in a container.
        pub(crate) fn unverified(pid: u32) -> ContainerProcess {
            let process = Process::of(pid).unwrap();
            let open_handle = ProcessHandle::open(pid).unwrap();
            ContainerProcess { container: String::new(), process, open_handle }
        }
    }

    const ID: &str = "4f1c2a7be90d38c6a5514f1c2a7be90d38c6a5514f1c2a7be90d38c6a5510123";
    const OTHER: &str = "00002a7be90d38c6a5514f1c2a7be90d38c6a5514f1c2a7be90d38c6a5510123";

    #[test]
    fn control_groups_of_every_driver_name_their_container() {
        for group in [
            "12:cpu,cpuacct:/docker/ID\n0::/\n",
            "3:cpu:/system.slice/docker-ID.scope\n",
            "0::/system.slice/docker-ID.scope\n",
            "0::/docker/ID\n",
            "0::/docker/ID/init.scope\n",
            "0::/../ID\n",
            "0::/machine.slice/libpod-ID.scope/container\n",
            "0::/user.slice/user-1000.slice/user@1000.service/user.slice/libpod-ID.scope\n",
            "5:freezer:/libpod_parent/libpod-ID\n",
            "0::/system.slice/my.service/libpod-payload-ID\n",
            "0::/docker/OTHER/docker/ID\n",
            "0::/system.slice/system.slice:docker:ID\n",
        ] {
            let group = group.replace("ID", ID).replace("OTHER", OTHER);
            assert!(names_container(&group, &[], ID), "{group}");
            assert!(!names_container(&group, &[], OTHER), "{group}");
        }
    }

    #[test]
    fn other_processes_of_the_machine_are_not_in_the_container() {
        let host = format!(
            "610 30 0:55 / /var/lib/docker/containers/{ID}/mounts/shm rw - tmpfs shm rw\n\
             611 30 0:56 / /var/lib/docker/overlay2/{ID}/merged rw - overlay overlay rw\n"
        );
        let groups = format!(
            "0::/\n|0::/user.slice/user-0.slice/session-1.scope\n|0::/machine.slice/libpod-conmon-{ID}.scope\n\
             |0::/docker/{OTHER}\n|0::/docker/{}\n",
            &ID[..12]
        );
        for group in groups.split('|') {
            assert!(!names_container(group, &parsed(&host), ID), "{group}");
        }
        assert!(
            !names_container("0::/docker/\n", &parsed("1 2 0:3 / /etc/hostname rw - ext4 a rw\n"), ""),
            "an empty id matches nothing"
        );
    }

    #[test]
    fn a_container_in_its_engines_control_group_is_identified_by_the_files_that_the_engine_mounts() {
        let mounts = format!(
            "700 600 254:0 /var/lib/docker/containers/{ID}/hostname /etc/hostname rw - ext4 /dev/vda rw\n"
        );
        assert!(names_container("0::/user.slice\n", &parsed(&mounts), ID));
        assert!(!names_container("0::/user.slice\n", &parsed(&mounts), OTHER));
        assert!(
            !names_container(&format!("0::/docker/{OTHER}\n"), &parsed(&mounts), ID),
            "the cgroup takes precedence"
        );
    }

    #[test]
    fn only_a_control_group_of_the_container_itself_is_limited() {
        let check = |group: &str| {
            let text = format!(r#"[["/sys/fs/cgroup/{group}/cpu.max", "max 100000"]]"#).replace("ID", ID);
            check_group_of(ID, &serde_json::from_str(&text).unwrap())
        };
        for group in
            ["system.slice/docker-ID.scope", "memory/docker/ID", "machine.slice/libpod-ID.scope/container"]
        {
            check(group).unwrap();
        }
        for group in ["system.slice/docker.service", "user.slice/user-0.slice/session-1.scope"] {
            let why = check(group).unwrap_err().to_string();
            assert!(why.contains(&format!("{group}: the engine has left")), "{why}");
        }
        assert!(check(&format!("docker/ID/docker/{OTHER}")).is_err(), "a container within the container");
    }

    #[test]
    fn a_process_that_is_in_no_container_is_refused_and_left_alone() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        assert_eq!(ContainerProcess::verify(ID, child.id()).unwrap_err(), NotVerified::NotInContainer);
        assert!(child.try_wait().unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(ContainerProcess::verify(ID, child.id()).unwrap_err(), NotVerified::Missing);
        assert_eq!(ContainerProcess::verify(ID, 0).unwrap_err(), NotVerified::Missing);
    }
}
