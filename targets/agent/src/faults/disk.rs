//! The disk of the node's data, which may be a lossy disk: a FUSE file system that can lose unsynced data.

use crate::protocol::{DiskAnswer, DiskRequest};
use linux::disk::{self, DiskCounters, DiskFaults, DiskModel, LossyDisk, NameDurability};
use std::fs;
use std::path::{Path, PathBuf};

/// The disk with the node's data directory. It is an ordinary disk until [`Disk::mount`] mounts a lossy disk
/// over the directory: a FUSE file system that can lose unsynced data and fail. The lossy disk is unmounted
/// when this is dropped.
#[derive(Debug)]
pub struct Disk {
    data: PathBuf,
    lossy: Option<LossyDisk>,
}

impl Disk {
    /// Creates the representation of the disk with the data directory `data`. No lossy disk is mounted yet.
    pub fn at(data: PathBuf) -> Disk {
        Disk { data, lossy: None }
    }

    /// Mounts a lossy disk, a FUSE file system that can lose unsynced data, over the data directory. A mount
    /// that a killed agent has left there is removed first.
    pub fn mount(&mut self) -> Result<(), String> {
        unmount_leftovers(&self.data)?;
        fs::create_dir_all(&self.data).map_err(|why| format!("mkdir {}: {why}", self.data.display()))?;
        let mounted = LossyDisk::mount(&self.data, &self.data, NameDurability::Journaled);
        let mounted = mounted.and_then(|disk| disk.set_model(DiskModel::default()).map(|()| disk));
        self.lossy = Some(mounted.map_err(|why| why.to_string())?);
        Ok(())
    }

    /// Executes a request to the lossy disk.
    pub(crate) fn run(&self, request: DiskRequest) -> Result<DiskAnswer, String> {
        let disk = self.lossy()?;
        let answer = match request {
            DiskRequest::SetModel(model) => disk.set_model(model).map(|()| DiskAnswer::Done),
            DiskRequest::SetOff(is_off) => disk.set_off(is_off).map(|()| DiskAnswer::Done),
            DiskRequest::CutPower(tear) => disk.cut_power(tear).map(DiskAnswer::Cut),
            DiskRequest::Check => Ok(disk.failure().map_or(DiskAnswer::Done, DiskAnswer::Failed)),
            DiskRequest::HoldsFiles => Ok(DiskAnswer::HoldsFiles(disk.holds_files())),
        };
        answer.map_err(|why| why.to_string())
    }

    /// Sets the faults of the lossy disk, such as failing writes, in place of earlier ones. Returns the
    /// disk's counters from before, so that a comparison with later ones shows the effect.
    ///
    /// # Errors
    /// If the disk is not a lossy one, or it cannot apply the faults.
    pub fn set_faults(&self, faults: DiskFaults) -> Result<DiskCounters, String> {
        let disk = self.lossy()?;
        let before = disk.counters();
        disk.set_faults(faults).map(|()| before).map_err(|why| why.to_string())
    }

    /// Calls `change`, which changes the data of the stopped node, and returns the result. Faults of the disk
    /// do not affect that: a change that fails halfway would lose the data.
    pub fn without_faults<T>(&self, change: impl FnOnce() -> T) -> T {
        match &self.lossy {
            Some(disk) => disk.without_faults(change),
            None => change(),
        }
    }

    /// Returns the counters of the lossy disk: requests, injected errors and unsynced data.
    ///
    /// # Errors
    /// If the disk is not a lossy one.
    pub fn counters(&self) -> Result<DiskCounters, String> {
        self.lossy().map(LossyDisk::counters)
    }

    fn lossy(&self) -> Result<&LossyDisk, String> {
        self.lossy.as_ref().ok_or_else(|| "the node has an ordinary disk, not a lossy one".to_owned())
    }

    /// Unmounts the lossy disk and keeps all changes of the data, also unsynced ones. Also removes the mounts
    /// that a killed agent has left in the node's directory.
    ///
    /// # Errors
    /// If a mount cannot be removed; then it can be tried again.
    pub fn unmount(&mut self) -> Result<(), String> {
        let unmounted = self.lossy.as_mut().map_or(Ok(()), LossyDisk::unmount);
        if unmounted.is_ok() {
            self.lossy = None;
        }
        unmounted
            .map_err(|why| why.to_string())
            .and(unmount_leftovers(self.data.parent().unwrap_or(&self.data)))
    }
}

/// Unmounts the lossy disks at or below this path whose FUSE server has ended. Killed agents leave them
/// behind.
pub fn unmount_leftovers(path: &Path) -> Result<(), String> {
    for mount in disk::leftovers().map_err(|why| why.to_string())? {
        if mount.starts_with(path) {
            disk::unmount_leftover(&mount).map_err(|why| why.to_string())?;
        }
    }
    Ok(())
}
