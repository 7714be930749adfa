//! The faults of one node's clocks, disk, data and resources, in an agent or in the controller's own process.

use super::clock::ProcessClocks;
use super::data::DataDirectory;
use super::disk::Disk;
use super::resource_limit::{Group, ResourceLimit};
use crate::protocol::{Answer, Request};
use linux::cgroup::Limit;
use parking_lot::{Mutex, RwLock};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Injects faults into one node on this machine. The caller ensures that the processes which it names are the
/// node's. Each kind of fault has its own lock, because one may wait for the repair of another.
#[derive(Debug, Default)]
pub struct NodeFaults {
    clocks: Mutex<ProcessClocks>,
    /// The lossy disk, if one is mounted.
    disk: RwLock<Option<Disk>>,
    limit: Mutex<ResourceLimit>,
}

impl NodeFaults {
    /// Executes a request about clocks, disk, data or an existing limit. `data` is the node's data directory.
    ///
    /// # Errors
    /// Why it failed, or that it is about something else.
    pub fn run(&self, request: Request, data: &Path) -> Result<Answer, String> {
        let directory = DataDirectory::at(data.to_owned());
        match request {
            Request::Wall => {
                let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                Ok(Answer::Wall(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)))
            }
            Request::ChangeClock { pid, wall, monotonic } => {
                let changed = self.clocks.lock().change(pid.cast_signed(), wall, monotonic);
                changed.map(Answer::Clocks).map_err(|why| why.to_string())
            }
            Request::Restore => match self.clocks.lock().restore() {
                None => Ok(Answer::Done),
                Some(restored) => restored.map(Answer::Clocks).map_err(|why| why.to_string()),
            },
            Request::Mount => {
                let mut disk = Disk::at(data.to_owned());
                disk.mount()?;
                *self.disk.write() = Some(disk);
                Ok(Answer::Done)
            }
            Request::LossyDisk(request) => self.with_disk(|disk| disk.run(request)).map(Answer::LossyDisk),
            Request::SetDiskFaults(faults) => {
                self.with_disk(|disk| disk.set_faults(faults)).map(Answer::Disk)
            }
            Request::Disk => self.with_disk(Disk::counters).map(Answer::Disk),
            Request::Copy => directory.take_snapshot().map(|()| Answer::Done),
            Request::Damage { damage, seed } => self
                .with_disk(|disk| disk.without_faults(|| directory.corrupt(&damage, seed)))
                .map(Answer::Damaged),
            Request::RestoreData => {
                self.with_disk(|disk| disk.without_faults(|| directory.restore())).map(|()| Answer::Done)
            }
            Request::Pressure => self.limit.lock().stats().map(Answer::Pressure),
            Request::Release => self.limit.lock().release().map(|()| Answer::Done),
            other => Err(format!("this is no fault of a node; please report this bug: {other:?}")),
        }
    }

    /// Executes [`Request::LimitResources`] in this cgroup.
    ///
    /// # Errors
    /// If the kernel refuses. Then there is no limit.
    pub fn limit(&self, pid: u32, limit: Limit, group: Group<'_>) -> Result<Answer, String> {
        self.limit.lock().apply(pid, limit, group).map(Answer::Pressure)
    }

    /// Thaws the node's processes if they are frozen, so that they can be killed.
    pub(crate) fn thaw(&self) -> Result<(), String> {
        self.limit.lock().thaw()
    }

    /// Unmounts the lossy disk, if there is one, after writing out its data.
    ///
    /// # Errors
    /// If it stays mounted; then it can be tried again.
    pub fn unmount(&self) -> Result<(), String> {
        let mut disk = self.disk.write();
        if let Some(mounted) = disk.as_mut() {
            mounted.unmount()?;
        }
        *disk = None;
        Ok(())
    }

    /// Calls `action` with the lossy disk, or else with an ordinary one.
    fn with_disk<T>(&self, action: impl FnOnce(&Disk) -> T) -> T {
        let disk = self.disk.read();
        action(disk.as_ref().unwrap_or(&Disk::at("".into())))
    }
}
