//! Finding and removing mounts of lossy disks that no process serves any more. A lossy disk is a FUSE file
//! system that can lose unsynced data.
//!
//! The source of a mount names the process that serves it, so this never accesses the mount itself: if that
//! process is stopped, an access would never return.

use super::error::DiskError;
use super::kernel::{self, Unmount};
use super::probe;
use crate::proc;
use crate::process::{Process, pid_namespace};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The prefix of the sources of this program's mounts in `/proc/self/mountinfo`, which distinguishes them
/// from all others.
const SOURCE: &str = "tribunal";

/// Returns the mount source, a name that `/proc/self/mountinfo` lists, for a lossy disk that this process
/// serves. It identifies this process, so that the mount can be removed if the process is killed.
///
/// # Errors
/// If there is no `/proc`.
pub fn source() -> io::Result<String> {
    let process = Process::of(std::process::id());
    let Process { pid, birth } =
        process.ok_or_else(|| io::Error::other("/proc does not contain this process"))?;
    Ok(format!("{SOURCE}-{}-{pid}-{birth}", pid_namespace()))
}

/// Returns the mount points of lossy disks (simulated disks that can lose unsynced data) whose process was
/// killed, in this mount namespace. An access to one fails with "transport endpoint is not connected";
/// [`force_unmount`] unmounts it.
///
/// # Errors
/// If the list of mounts cannot be read.
pub fn leftovers() -> Result<Vec<PathBuf>, DiskError> {
    let ended = mounts("self")?.into_iter().filter(|mount| mount.is_unserved());
    Ok(ended.map(|mount| mount.at).collect())
}

/// Unmounts the [`leftovers`] that this user may unmount, and returns the mount points of the remaining ones.
/// A leftover stays if a disk that is still in use is mounted at the same path.
///
/// # Errors
/// If the list of mounts cannot be read.
pub fn remove_leftovers() -> Result<Vec<PathBuf>, DiskError> {
    let all = mounts("self")?;
    let (ended, served): (Vec<Mount>, Vec<Mount>) = all.into_iter().partition(Mount::is_unserved);
    for mount in ended.iter().filter(|mount| served.iter().all(|other| other.at != mount.at)) {
        // It may belong to another user, or another process removes it at the same time.
        if force_unmount(&mount.at).is_ok() && probe::is_probe(&mount.at) {
            let _in_use = fs::remove_dir(&mount.at);
        }
    }
    if ended.is_empty() { Ok(Vec::new()) } else { leftovers() }
}

/// Unmounts the lossy disk (a simulated disk that can lose unsynced data) at this path, even if it is in use.
/// Every process that still waits for an answer of the disk gets an error: one may be the process that served
/// it, which was killed while it used its own disk and cannot end before.
///
/// # Errors
/// If no lossy disk is mounted there, or it cannot be unmounted.
pub fn force_unmount(path: &Path) -> Result<(), DiskError> {
    let result = if is_mounted("self", path)? {
        match kernel::unmount(path, Unmount::Force) {
            // An ordinary user has mounted it through fusermount3, and can unmount it only in the same way.
            Err(error) if error.raw_os_error() == Some(libc::EPERM) => unmount_with_fusermount(path),
            other => other,
        }
    } else {
        Err(io::Error::new(io::ErrorKind::NotFound, "no lossy disk is mounted there"))
    };
    result.map_err(DiskError::at("unmount", path))
}

/// Unmounts one of the [`leftovers`]. It is no error if another process unmounts it first.
///
/// # Errors
/// If it is still mounted afterwards.
pub fn unmount_leftover(path: &Path) -> Result<(), DiskError> {
    force_unmount(path).or_else(|error| if is_mounted("self", path)? { Err(error) } else { Ok(()) })
}

fn unmount_with_fusermount(path: &Path) -> io::Result<()> {
    let output = Command::new("fusermount3").args(["-u", "-z", "--"]).arg(path).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("fusermount3 failed: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

/// Returns whether the process `pid` sees the lossy disk (a simulated disk that can lose unsynced data) that
/// this process sees at `path`: it may be in a mount namespace without that mount. Also true if this process
/// sees no lossy disk there.
///
/// # Errors
/// If a list of mounts cannot be read.
pub fn is_visible_to(pid: u32, path: &Path) -> Result<bool, DiskError> {
    Ok(!is_mounted("self", path)? || is_mounted(&pid.to_string(), path)?)
}

/// The mount of a lossy disk.
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    at: PathBuf,
    /// The PID namespace of the process that serves it.
    pid_namespace: u64,
    server: Process,
}

impl Mount {
    /// Returns whether the process that serves it has ended. In another PID namespace that is unknown, and
    /// the process may still run.
    fn is_unserved(&self) -> bool {
        self.pid_namespace == pid_namespace() && self.server.is_gone()
    }

    /// Returns `None` if a mount is not a lossy disk.
    fn of(mount: proc::Mount) -> Option<Mount> {
        if mount.file_system != "fuse" {
            return None;
        }
        let mut server = mount.source.strip_prefix(SOURCE)?.strip_prefix('-')?.splitn(3, '-');
        let pid_namespace = server.next()?.parse().ok()?;
        let pid = server.next()?.parse().ok()?;
        let birth = server.next()?.parse().ok()?;
        Some(Mount { at: mount.at, pid_namespace, server: Process { pid, birth } })
    }
}

/// Returns whether a process sees a lossy disk at `path`.
fn is_mounted(process: &str, path: &Path) -> Result<bool, DiskError> {
    Ok(mounts(process)?.iter().any(|mount| mount.at == path))
}

fn mounts(process: &str) -> Result<Vec<Mount>, DiskError> {
    let list = PathBuf::from(format!("/proc/{process}/mountinfo"));
    let all = proc::mounts(process).map_err(DiskError::at("read", &list))?;
    Ok(all.into_iter().filter_map(Mount::of).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_of_lossy_disks_and_of_ended_processes_are_recognised() {
        let mount = |kind: &str, source: &str| {
            let line =
                format!("36 25 0:32 / /tmp/a\\040b\\134c rw,nosuid shared:1 - {kind} {source} rw,user_id=0");
            Mount::of(proc::parse_mounts(line.as_bytes()).unwrap().remove(0))
        };
        let ours = source().unwrap();
        let served = mount("fuse", &ours).unwrap();
        assert!(served.at == Path::new("/tmp/a b\\c") && !served.is_unserved(), "{served:?}");
        assert!(
            mount("fuse", &format!("{ours}1")).unwrap().is_unserved(),
            "the same pid, another start time"
        );
        let foreign = ours.replacen("tribunal-", "tribunal-7", 1);
        assert!(!mount("fuse", &format!("{foreign}1")).unwrap().is_unserved(), "another PID namespace");
        for source in ["sshfs", "tribunal", "tribunal-1-2", "tribunal-1-2-x", "mytribunal-1-2-3"] {
            assert_eq!(mount("fuse", source), None, "{source}");
        }
        assert_eq!(mount("ext4", &ours), None);
    }

    #[test]
    fn other_mounts_are_not_unmounted() {
        let error = force_unmount(Path::new("/proc")).unwrap_err().to_string();
        assert!(error.contains("no lossy disk"), "{error}");
    }
}
