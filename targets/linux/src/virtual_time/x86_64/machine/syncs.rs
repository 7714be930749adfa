//! The calls that make data durable. They take virtual time, have their effect at its end, and never reach the real disk.

use super::super::thread::Action;
use super::MachineCall;
use crate::disk::internal::{FileId, id_of};
use history::internal::Access;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

/// How long a sync takes, in nanoseconds: as on a solid-state disk.
const SHORTEST_SYNC: u64 = 300_000;
const LONGEST_SYNC: u64 = 1_500_000;

impl MachineCall<'_> {
    pub(super) fn sync(&mut self) -> Action {
        let ([address, _, flags, ..], number) = (self.call.arguments(), self.call.number());
        let file = match number {
            libc::SYS_sync | libc::SYS_syncfs => None,
            libc::SYS_msync => {
                match self.mapped_file(address).filter(|_| flags as i32 & libc::MS_SYNC != 0) {
                    None => return Action::Execute,
                    file => file,
                }
            }
            _ => match self.descriptor(0).map(|(_, file)| file) {
                Some(file) if file.is_file() || file.is_dir() || file.file_type().is_block_device() => {
                    Some(id_of(&file))
                }
                _ => return Action::Execute,
            },
        };

        if let Some(action) = self.await_disk(file) {
            return action;
        }
        if file.is_some_and(|file| self.reaches(Access::Sync, |files| files.relative(file))) {
            return Action::Wait;
        }
        let is_data_only = number == libc::SYS_fdatasync || number == libc::SYS_msync;
        self.make_durable(file, is_data_only).unwrap_or(Action::Return(0))
    }

    /// Returns the file that the program has mapped at an address (proc_pid_maps(5)).
    fn mapped_file(&self, address: u64) -> Option<FileId> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        self.thread.tracee.file("maps").lines().find_map(|line| {
            let [range, _, _, _, _, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else {
                return None;
            };
            let (begin, end) = range.split_once('-')?;
            let path = &line
                [line.find('/').filter(|_| hex(begin) <= Some(address) && Some(address) < hex(end))?..];
            // The device in this file is not that of stat(2) on every file system.
            Some(id_of(&super::paths::find(self.thread.tracee, path.as_ref())?.metadata().ok()?))
        })
    }

    /// Lets a call wait while the disk syncs this file, or all. Returns `None` when that time is over.
    pub(super) fn await_disk(&mut self, file: Option<FileId>) -> Option<Action> {
        if !std::mem::replace(&mut self.call.has_limit, true) {
            let files = &mut self.shared.files;
            let mut time = files.rng.between(SHORTEST_SYNC, LONGEST_SYNC);
            if let Some(disk) =
                files.disks.get_mut(&self.machine.host).filter(|it| file.is_none_or(|file| it.has(file)))
            {
                time += disk.faults.sync_delay.as_nanos() as u64;
                disk.counters.delayed_syncs += u64::from(!disk.faults.sync_delay.is_zero());
            }
            self.thread.deadline = self.sandbox.after(time);
        }
        (!self.sandbox.has_expired(self.thread)).then_some(Action::Wait)
    }

    /// Makes a file durable, or with `None` the whole disk of the machine. Returns what becomes of the call if that fails.
    pub(super) fn make_durable(&mut self, file: Option<FileId>, is_data_only: bool) -> Option<Action> {
        let (files, own) = (&mut self.shared.files, self.machine.host);
        let (host, disk) = match file {
            Some(file) => files.disk_of(file)?,
            None => (own, files.disks.get_mut(&own)?),
        };
        disk.counters.syncs += 1;

        // sync(2) has no errors.
        if disk.faults.fail_syncs && host == own && self.call.number() != libc::SYS_sync {
            disk.counters.errors += 1;
            return Some(Action::fail(libc::EIO));
        }
        let now = Duration::from_nanos(self.shared.network.now);
        let error = disk.set_time(now).and_then(|()| disk.sync(file, is_data_only)).err()?;
        Some(self.give_up("simulate its disk", &error))
    }
}
