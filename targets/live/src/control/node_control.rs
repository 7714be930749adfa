//! Controls a node's process on its host: signals, clocks, disk and resource limits.

use agent::ClocksBeforeAfter;
use agent::protocol::{Answer, DiskAnswer, DiskRequest, Request};
use history::{FileCorruption, NodeId};
use linux::cgroup::{CgroupStats, Limit};
use linux::clock::ClockChange;
use linux::disk::{DiskCounters, DiskFaults};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::io;
use std::path::Path;

/// Returns the content of an answer of one variant.
macro_rules! content {
    ($variant:ident, $answer:expr) => {
        match $answer? {
            Answer::$variant(content) => Ok(content),
            other => Err(other.unexpected()),
        }
    };
}

fn clocks_in(answer: Result<Answer, String>) -> Result<ClocksBeforeAfter, String> {
    content!(Clocks, answer)
}

/// Injects faults into the nodes on their hosts: signals, clock, disk and data faults, and resource limits.
/// An argument `pid` is the node's process. Every method except [`NodeControl::signal`] may block.
pub trait NodeControl: Send + Sync {
    /// Carries a request to the [`agent::NodeFaults`] of a node, in this process or on the node's host. The
    /// provided methods use it. `data` is the node's data directory on this machine, if the request needs it.
    ///
    /// # Errors
    /// Why the request failed.
    fn request(&self, node: NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String>;

    /// Sends a signal to a node's process and all its descendants. It may be delivered after this returns.
    ///
    /// # Errors
    /// If it cannot be sent.
    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()>;

    /// Whether every thread of a node's process is stopped; `None` if there is no such process.
    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool>;

    /// Returns the wall clock of a node's host, which clock faults never change: nanoseconds since 1970.
    ///
    /// # Errors
    /// If it cannot be read.
    fn wall_clock(&self, node: NodeId) -> Result<i64, String> {
        content!(Wall, self.request(node, Request::Wall, None))
    }

    /// Changes the clocks that a node's process and its descendants read: the wall clock as `wall` says, the
    /// monotonic clock as `monotonic` says. Returns how they differed from the true clocks before and after.
    ///
    /// # Errors
    /// If the process has exited or may not be traced. Its clocks are unchanged then.
    fn change_clocks(
        &self,
        node: NodeId,
        pid: Pid,
        wall: ClockChange,
        monotonic: ClockChange,
    ) -> Result<ClocksBeforeAfter, String> {
        let pid = pid.as_raw().cast_unsigned();
        clocks_in(self.request(node, Request::ChangeClock { pid, wall, monotonic }, None))
    }

    /// Gives a node's process the true clocks again. Returns how its clocks differed from the true ones
    /// before and after; `None` if they were not changed.
    ///
    /// # Errors
    /// If the process has exited or can no longer be traced.
    fn restore_clocks(&self, node: NodeId) -> Option<Result<ClocksBeforeAfter, String>> {
        let answer = self.request(node, Request::Restore, None);
        if answer == Ok(Answer::Done) {
            return None;
        }
        Some(clocks_in(answer))
    }

    /// Mounts a lossy disk, which loses unsynced data on a power cut, over a node's data directory `data`.
    ///
    /// # Errors
    /// If it cannot be mounted.
    fn mount_disk(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::Mount, Some(data)).map(drop)
    }

    /// Executes a request to a node's lossy disk, such as a power cut.
    ///
    /// # Errors
    /// If the node has no such disk, or the underlying file system fails.
    fn request_of_disk(&self, node: NodeId, request: DiskRequest) -> Result<DiskAnswer, String> {
        content!(LossyDisk, self.request(node, Request::LossyDisk(request), None))
    }

    /// Sets the faults of a node's lossy disk, in place of earlier ones. Returns how many requests and errors
    /// the disk had before.
    ///
    /// # Errors
    /// If the disk cannot be changed.
    fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) -> Result<DiskCounters, String> {
        content!(Disk, self.request(node, Request::SetDiskFaults(faults), None))
    }

    /// Returns how many requests and errors a lossy disk has had so far.
    ///
    /// # Errors
    /// If there is no such disk.
    fn disk_counters(&self, node: NodeId) -> Result<DiskCounters, String> {
        content!(Disk, self.request(node, Request::Disk, None))
    }

    /// Copies a node's data directory `data`, so that a later [`FileCorruption::Rollback`] can replace it by
    /// the copy.
    ///
    /// # Errors
    /// If it cannot be copied.
    fn copy_data(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::Copy, Some(data)).map(drop)
    }

    /// Corrupts the data of a stopped node, at places chosen by `seed`, and returns a description of exactly
    /// what was changed. A rollback replaces the data by the last copy.
    ///
    /// # Errors
    /// If there are no files to corrupt, or the file system refuses.
    fn corrupt_data(
        &self,
        node: NodeId,
        data: &Path,
        damage: &FileCorruption,
        seed: u64,
    ) -> Result<String, String> {
        content!(Damaged, self.request(node, Request::Damage { damage: damage.clone(), seed }, Some(data)))
    }

    /// Restores the data of a stopped node to what it was before its last corruption.
    ///
    /// # Errors
    /// If it was not corrupted, or the file system refuses.
    fn restore_data(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::RestoreData, Some(data)).map(drop)
    }

    /// Limits one resource of a node's processes, in place of an earlier limit of any resource; `pid` is the
    /// first of them. Returns the kernel's statistics of their cgroup at that moment.
    ///
    /// # Errors
    /// If the kernel refuses.
    fn limit_resource(&self, node: NodeId, pid: Pid, limit: Limit) -> Result<CgroupStats, String> {
        let pid = pid.as_raw().cast_unsigned();
        content!(Pressure, self.request(node, Request::LimitResources { pid, limit }, None))
    }

    /// Returns the kernel's current statistics of the cgroup of a node's processes, which must be
    /// limited.
    ///
    /// # Errors
    /// If the group does not exist.
    fn limit_stats(&self, node: NodeId) -> Result<CgroupStats, String> {
        content!(Pressure, self.request(node, Request::Pressure, None))
    }

    /// Removes the resource limit from a node's processes.
    ///
    /// # Errors
    /// If the kernel refuses; then it can be tried again.
    fn remove_limit(&self, node: NodeId) -> Result<(), String> {
        self.request(node, Request::Release, None).map(drop)
    }

    /// Unmounts all lossy disks after writing out their data. Returns errors for those that may still be
    /// mounted.
    fn unmount_disks(&self) -> Vec<String> {
        Vec::new()
    }
}
