//! Carries requests to [`agent::NodeFaults`], in this process or in an agent. Each way to do so is a
//! [`NodeControl`].

use super::node_control::NodeControl;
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

/// Carries requests to the hosts of nodes. Every transport implements [`NodeControl`].
pub trait Transport: Send + Sync {
    /// Executes a request on a node's host. `data` is the node's data directory on this machine, if the
    /// request needs it.
    fn request(&self, node: NodeId, request: Request, data: Option<&Path>) -> Result<Answer, String>;

    /// As [`NodeControl::signal`].
    fn send_signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()>;

    /// As [`NodeControl::is_stopped`].
    fn has_stopped(&self, node: NodeId, pid: Pid) -> Option<bool>;

    /// As [`NodeControl::unmount_disks`].
    fn unmount(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Returns the content of an answer of one variant.
macro_rules! content {
    ($variant:ident, $answer:expr) => {
        match $answer? {
            Answer::$variant(content) => Ok(content),
            other => {
                Err(format!("the agent returned an unexpected answer; please report this bug: {other:?}"))
            }
        }
    };
}

fn clocks_in(answer: Result<Answer, String>) -> Result<ClocksBeforeAfter, String> {
    content!(Clocks, answer)
}

impl<T: Transport> NodeControl for T {
    fn signal(&self, node: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        self.send_signal(node, pid, signal)
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        self.has_stopped(node, pid)
    }

    fn wall_clock(&self, node: NodeId) -> Result<i64, String> {
        content!(Wall, self.request(node, Request::Wall, None))
    }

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

    fn restore_clocks(&self, node: NodeId) -> Option<Result<ClocksBeforeAfter, String>> {
        let answer = self.request(node, Request::Restore, None);
        if answer == Ok(Answer::Done) {
            return None;
        }
        Some(clocks_in(answer))
    }

    fn mount_disk(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::Mount, Some(data)).map(drop)
    }

    fn request_of_disk(&self, node: NodeId, request: DiskRequest) -> Result<DiskAnswer, String> {
        content!(LossyDisk, self.request(node, Request::LossyDisk(request), None))
    }

    fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) -> Result<DiskCounters, String> {
        content!(Disk, self.request(node, Request::SetDiskFaults(faults), None))
    }

    fn disk_counters(&self, node: NodeId) -> Result<DiskCounters, String> {
        content!(Disk, self.request(node, Request::Disk, None))
    }

    fn copy_data(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::Copy, Some(data)).map(drop)
    }

    fn corrupt_data(
        &self,
        node: NodeId,
        data: &Path,
        damage: &FileCorruption,
        seed: u64,
    ) -> Result<String, String> {
        content!(Damaged, self.request(node, Request::Damage { damage: damage.clone(), seed }, Some(data)))
    }

    fn restore_data(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.request(node, Request::RestoreData, Some(data)).map(drop)
    }

    fn limit_resource(&self, node: NodeId, pid: Pid, limit: Limit) -> Result<CgroupStats, String> {
        let pid = pid.as_raw().cast_unsigned();
        content!(Pressure, self.request(node, Request::LimitResources { pid, limit }, None))
    }

    fn limit_stats(&self, node: NodeId) -> Result<CgroupStats, String> {
        content!(Pressure, self.request(node, Request::Pressure, None))
    }

    fn remove_limit(&self, node: NodeId) -> Result<(), String> {
        self.request(node, Request::Release, None).map(drop)
    }

    fn unmount_disks(&self) -> Vec<String> {
        self.unmount()
    }
}
