//! Controls a node's process on its host: signals, clocks, disk and resource limits.
//!
//! On this machine that happens in this process; on other machines the agent there does it.

use crate::{process, resource_limits};
use agent::{ClocksBeforeAfter, DataDirectory, ProcessClocks};
use history::{FileCorruption, NodeId};
use linux::cgroup::{AppliedLimit, CgroupError, CgroupStats, Limit, SavedSettings};
use linux::clock::ClockChange;
use linux::disk::{DiskCounters, DiskFaults, LossyDisk, NameDurability, PowerCutLosses};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// Injects faults into the nodes on their hosts: signals, clock, disk and data faults, and resource limits. An argument
/// `pid` is the node's process. Every method except [`NodeControl::signal`] may block.
pub trait NodeControl: Send + Sync {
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
    fn wall_clock(&self, node: NodeId) -> Result<i64, String>;

    /// Changes the clocks that a node's process and its descendants read: the wall clock as `wall` says, the monotonic
    /// clock as `monotonic` says. Returns how they differed from the true clocks before and after.
    ///
    /// # Errors
    /// If the process has exited or may not be traced. Its clocks are unchanged then.
    fn change_clocks(
        &self,
        node: NodeId,
        pid: Pid,
        wall: ClockChange,
        monotonic: ClockChange,
    ) -> Result<ClocksBeforeAfter, String>;

    /// Gives a node's process the true clocks again. Returns how its clocks differed from the true ones before and after;
    /// `None` if they were not changed.
    ///
    /// # Errors
    /// If the process has exited or can no longer be traced.
    fn restore_clocks(&self, node: NodeId) -> Option<Result<ClocksBeforeAfter, String>>;

    /// Mounts a lossy disk, which loses unsynced data on a power cut, over a node's data directory `data`.
    ///
    /// # Errors
    /// If it cannot be mounted.
    fn mount_disk(&self, node: NodeId, data: &Path) -> Result<(), String>;

    /// Cuts the power of a node's lossy disk, and returns what was lost. The node must not be running. All unsynced writes
    /// are lost or, if `tear` is a random seed, any part of them survives.
    ///
    /// # Errors
    /// If the underlying file system fails.
    fn cut_power(&self, node: NodeId, tear: Option<u64>) -> Result<PowerCutLosses, String>;

    /// Sets the faults of a node's lossy disk, in place of earlier ones. Returns how many requests and errors the disk had
    /// before.
    ///
    /// # Errors
    /// If the disk cannot be changed.
    fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) -> Result<DiskCounters, String>;

    /// Returns how many requests and errors a lossy disk has had so far.
    ///
    /// # Errors
    /// If there is no such disk.
    fn disk_counters(&self, node: NodeId) -> Result<DiskCounters, String>;

    /// Copies a node's data directory `data`, so that a later [`FileCorruption::Rollback`] can replace it by the copy.
    ///
    /// # Errors
    /// If it cannot be copied.
    fn copy_data(&self, node: NodeId, data: &Path) -> Result<(), String>;

    /// Corrupts the data of a stopped node, at places chosen by `seed`, and returns a description of exactly what was
    /// changed. A rollback replaces the data by the last copy.
    ///
    /// # Errors
    /// If there are no files to corrupt, or the file system refuses.
    fn corrupt_data(
        &self,
        node: NodeId,
        data: &Path,
        damage: &FileCorruption,
        seed: u64,
    ) -> Result<String, String>;

    /// Restores the data of a stopped node to what it was before its last corruption.
    ///
    /// # Errors
    /// If it was not corrupted, or the file system refuses.
    fn restore_data(&self, node: NodeId, data: &Path) -> Result<(), String>;

    /// Limits one resource of a node's processes, in place of an earlier limit of any resource; `pid` is the first of them.
    /// Returns the kernel's statistics of their control group at that moment.
    ///
    /// # Errors
    /// If the kernel refuses.
    fn limit_resource(&self, node: NodeId, pid: Pid, limit: Limit) -> Result<CgroupStats, String>;

    /// Returns the kernel's current statistics of the control group of a node's processes, which must be limited.
    ///
    /// # Errors
    /// If the group does not exist.
    fn limit_stats(&self, node: NodeId) -> Result<CgroupStats, String>;

    /// Removes the resource limit from a node's processes.
    ///
    /// # Errors
    /// If the kernel refuses; then it can be tried again.
    fn remove_limit(&self, node: NodeId) -> Result<(), String>;

    /// Unmounts all lossy disks after writing out their data. Returns errors for those that may still be mounted.
    fn unmount_disks(&self) -> Vec<String>;
}

/// Injects faults into nodes that run on this machine.
#[derive(Debug)]
pub struct LocalControl {
    /// Whether each node already has its own control groups, as containers do.
    has_cgroups: bool,
    state: Mutex<ControlState>,
}

#[derive(Debug, Default)]
struct ControlState {
    clocks: BTreeMap<NodeId, ProcessClocks>,
    disks: BTreeMap<NodeId, Arc<LossyDisk>>,
    limits: BTreeMap<NodeId, AppliedLimit>,
}

impl LocalControl {
    /// Creates the control of nodes that have no faults yet. `has_cgroups` says whether each node already has its own
    /// control groups, as containers do; otherwise a resource limit creates one.
    pub fn new(has_cgroups: bool) -> LocalControl {
        LocalControl { has_cgroups, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, ControlState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn disk(&self, node: NodeId) -> Result<Arc<LossyDisk>, String> {
        let disk = self.state().disks.get(&node).cloned();
        disk.ok_or_else(|| "the node has no lossy disk".to_owned())
    }

    /// Calls `change`, which changes the data of a stopped node, and returns the result. Faults of the node's disk do not
    /// affect that: a change that fails halfway would lose the data.
    fn without_disk_faults<T>(&self, node: NodeId, change: impl FnOnce() -> T) -> T {
        match self.disk(node) {
            Ok(disk) => disk.without_faults(change),
            Err(_ordinary_disk) => change(),
        }
    }

    /// Limits one resource of a node's processes, in place of an earlier limit of any resource, and returns the kernel's
    /// statistics of their control group. If the node already has control groups, `note` is first called with their current
    /// settings, so that the caller can record how to restore them.
    ///
    /// # Errors
    /// If the kernel refuses, or `note` fails.
    pub fn limit_resource_with(
        &self,
        node: NodeId,
        pid: Pid,
        limit: Limit,
        note: impl FnOnce(&SavedSettings) -> Result<(), CgroupError>,
    ) -> Result<CgroupStats, String> {
        self.remove_limit(node)?;
        let applied = self.apply_limit(node, pid, limit, note).and_then(|limit| {
            let stats = limit.stats()?;
            Ok((limit, stats))
        });
        let (limit, stats) = applied.map_err(|why| why.to_string())?;
        self.state().limits.insert(node, limit);
        Ok(stats)
    }

    fn apply_limit(
        &self,
        node: NodeId,
        pid: Pid,
        limit: Limit,
        note: impl FnOnce(&SavedSettings) -> Result<(), CgroupError>,
    ) -> Result<AppliedLimit, CgroupError> {
        let number = |pid: &Pid| pid.as_raw().unsigned_abs();
        if self.has_cgroups {
            return AppliedLimit::in_existing_group(number(&pid), limit, note);
        }
        let all = || process::tree(pid).iter().map(number).collect::<Vec<_>>();
        let limit = AppliedLimit::in_new_group(&resource_limits::group_name(node)?, &all(), limit)?;
        // Processes that were forked during the first listing are found by the second.
        limit.add_processes(&all())?;
        Ok(limit)
    }
}

impl NodeControl for LocalControl {
    fn signal(&self, _: NodeId, pid: Pid, signal: Signal) -> io::Result<()> {
        Ok(process::signal(pid, signal)?)
    }

    fn is_stopped(&self, _: NodeId, pid: Pid) -> Option<bool> {
        process::is_stopped(pid)
    }

    fn wall_clock(&self, _: NodeId) -> Result<i64, String> {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|why| why.to_string())?;
        i64::try_from(since.as_nanos()).map_err(|why| why.to_string())
    }

    fn change_clocks(
        &self,
        node: NodeId,
        pid: Pid,
        wall: ClockChange,
        monotonic: ClockChange,
    ) -> Result<ClocksBeforeAfter, String> {
        let mut state = self.state();
        let changed = state.clocks.entry(node).or_default().change(pid.as_raw(), wall, monotonic);
        changed.map_err(|why| why.to_string())
    }

    fn restore_clocks(&self, node: NodeId) -> Option<Result<ClocksBeforeAfter, String>> {
        let restored = self.state().clocks.get_mut(&node)?.restore()?;
        Some(restored.map_err(|why| why.to_string()))
    }

    fn mount_disk(&self, node: NodeId, data: &Path) -> Result<(), String> {
        let disk = LossyDisk::mount(data, data, NameDurability::Journaled).map_err(|why| why.to_string())?;
        self.state().disks.insert(node, Arc::new(disk));
        Ok(())
    }

    fn cut_power(&self, node: NodeId, tear: Option<u64>) -> Result<PowerCutLosses, String> {
        let disk = self.disk(node)?;
        tear.map_or_else(|| disk.lose_unsynced(), |seed| disk.tear(seed)).map_err(|why| why.to_string())
    }

    fn set_disk_faults(&self, node: NodeId, faults: DiskFaults) -> Result<DiskCounters, String> {
        let disk = self.disk(node)?;
        let before = disk.counters();
        disk.set_faults(faults).map(|()| before).map_err(|why| why.to_string())
    }

    fn disk_counters(&self, node: NodeId) -> Result<DiskCounters, String> {
        self.disk(node).map(|disk| disk.counters())
    }

    fn copy_data(&self, _: NodeId, data: &Path) -> Result<(), String> {
        DataDirectory::at(data.to_owned()).take_snapshot()
    }

    fn corrupt_data(
        &self,
        node: NodeId,
        data: &Path,
        damage: &FileCorruption,
        seed: u64,
    ) -> Result<String, String> {
        self.without_disk_faults(node, || DataDirectory::at(data.to_owned()).corrupt(damage, seed))
    }

    fn restore_data(&self, node: NodeId, data: &Path) -> Result<(), String> {
        self.without_disk_faults(node, || DataDirectory::at(data.to_owned()).restore())
    }

    fn limit_resource(&self, node: NodeId, pid: Pid, limit: Limit) -> Result<CgroupStats, String> {
        self.limit_resource_with(node, pid, limit, |_| Ok(()))
    }

    fn limit_stats(&self, node: NodeId) -> Result<CgroupStats, String> {
        let state = self.state();
        let limit = state.limits.get(&node).ok_or("the node has no resource limit")?;
        limit.stats().map_err(|why| why.to_string())
    }

    fn remove_limit(&self, node: NodeId) -> Result<(), String> {
        // The state is not locked meanwhile, because this may take seconds.
        let Some(mut limit) = self.state().limits.remove(&node) else { return Ok(()) };
        limit.release().map_err(|why| {
            // The next attempt needs it.
            self.state().limits.insert(node, limit);
            why.to_string()
        })
    }

    fn unmount_disks(&self) -> Vec<String> {
        let mut errors = Vec::new();
        self.state().disks.retain(|node, disk| {
            // If a task still reads the counters of the disk, that drops it last.
            let unmounted = Arc::get_mut(disk).map_or(Ok(()), LossyDisk::unmount);
            errors.extend(unmounted.as_ref().err().map(|error| format!("{node}: {error}")));
            unmounted.is_err()
        });
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    #[ignore = "real: needs root and FUSE"]
    fn data_is_corrupted_and_restored_despite_a_disk_fault() {
        linux::disk::check_support().unwrap();
        let (directory, node) = (tempfile::tempdir().unwrap(), NodeId(1));
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        let control = LocalControl::new(false);
        control.mount_disk(node, &data).unwrap();
        let file = data.join("file");
        fs::write(&file, "content").unwrap();
        let faults = DiskFaults { fail_writes: true, fail_syncs: true, ..DiskFaults::default() };
        control.set_disk_faults(node, faults).unwrap();

        let flip = FileCorruption::FlipBit { file: None };
        let what = control.corrupt_data(node, &data, &flip, 1).unwrap();
        assert!(what.contains("of file is flipped"), "{what}");
        let corrupted = fs::read(&file).unwrap();
        assert!(corrupted.len() == 7 && corrupted != b"content", "{corrupted:?}");
        assert!(fs::write(&file, "").is_err(), "the disk still fails");
        control.restore_data(node, &data).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"content");
        assert_eq!(control.unmount_disks(), Vec::<String>::new());
    }
}
