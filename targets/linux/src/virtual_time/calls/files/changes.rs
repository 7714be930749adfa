//! The calls that change the contents of files. The kernel executes each, and then its effect is recorded.
//!
//! The *disk* of a node (a `Mirror`) tracks which changes a power cut would lose, and fails changes during a
//! disk fault. A *layer* is an overlayfs mount of a container, whose files the disk tracks too. All other
//! files are *outside*: no fault tests them, so writes to them are noted for a warning.
//!
//! A call is executed only once: `Step::Execute` runs it unless its handler has already called `execute`. A
//! handler that returns `Step::Wait` runs again from its beginning, and `call.waited` then names that wait.

use super::paths::path_of;
use super::syncs;
use crate::disk::{Change, FileId, Mirror, id_of};
use crate::virtual_time::calls::transfer::Transfer;
use crate::virtual_time::calls::{Call, Outcome, Step, number_of, require};
use crate::virtual_time::containers::LAYER;
use crate::virtual_time::recorder::RecordedWrite;
use crate::virtual_time::recording::MAX_RECORDED;
use crate::virtual_time::requests::CONTROLLER;
use crate::virtual_time::schedule::descriptors::{Descriptor, Kind};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::storage::{OutsideFiles, Stamp, Writer};
use crate::virtual_time::trace::tracee::Tracee;
use history::Access;
use std::fs::{self, Metadata};
use std::io::{self, Seek};
use std::os::fd::AsRawFd;

/// The arguments of a call that writes to a file.
pub(in super::super) struct FileWrite<'f> {
    pub file: &'f Descriptor,
    /// `None` for the position of the descriptor.
    pub offset: Option<u64>,
    pub length: u64,
    /// The flags `RWF_…`.
    pub options: i32,
}

impl Call<'_> {
    /// Returns the time that a file gets now.
    pub(in super::super) fn file_time(&self) -> i64 {
        self.scheduler.time_of_day() as i64
    }

    /// Records that a file or directory is read.
    pub(in super::super) fn note_access(&mut self, file: &Descriptor) {
        if let Some(outside) = self.shared.files.outside.get_mut(&self.machine.host) {
            outside.note_read(file.id, || path_of(&file.file));
        }

        let now = self.file_time();
        let appearances = &mut self.shared.files.appearances;
        if appearances.is_access_due(file.id, now) && file.flags() & libc::O_NOATIME == 0 {
            appearances.set_time(file.id, Stamp::Accessed, now);
        }
    }

    /// Returns the record of what the node writes outside its disk, unless a power cut reaches this file.
    pub(super) fn outside_files(&mut self, file: FileId) -> Option<&mut OutsideFiles> {
        let is_in_layer = self.machine.layers.get(&file.device) == Some(&true);
        if is_in_layer || self.shared.files.disk_of(file).is_some() {
            return None;
        }
        self.shared.files.outside.get_mut(&self.machine.host)
    }

    fn writer(&self) -> Writer {
        if self.thread.leader == self.scheduler.first { Writer::Tribunal } else { Writer::Node }
    }

    /// Lets `execute` make a change unless the disk refuses it. Returns the result of `execute`.
    fn change(
        &mut self,
        mut change: Change,
        execute: impl FnOnce(&Self) -> Result<u64, i32>,
    ) -> Result<u64, i32> {
        if let Some(disk) = self.shared.files.disks.get_mut(&self.machine.host) {
            disk.release_renamed(&change).map_err(|error| self.give_up("simulate its disk", &error))?;
        }
        if let Some(error) = self.shared.files.refusal(self.machine.host, &change) {
            return Err(error);
        }

        let result = execute(self)?;
        if let Change::Write { range, .. } = &mut change {
            range.end = range.start + result;
        }

        let network = &mut self.shared.network;
        if let Some(recorder) = &mut network.recorder {
            if let Change::Resize { file, length } = &change {
                recorder.truncate(network.now, id_of(file), *length);
            } else if let Some(file) = change.deleted() {
                recorder.truncate(network.now, file, 0);
            }
        }

        let writer = self.writer();
        if let Some(outside) = self.outside_files(change.subjects()[0]) {
            outside.note_change(&change, writer);
        }

        let recorded = self.shared.files.record(&change, self.shared.network.now, self.file_time());
        recorded.map(|()| result).map_err(|error| self.give_up("simulate its disk", &error))
    }

    /// Lets the disk of a container `act` on a file, if the file is in one of the container's layers.
    pub(super) fn in_layer(
        &mut self,
        file: &Descriptor,
        act: impl FnOnce(&mut Mirror) -> io::Result<()>,
    ) -> Result<(), i32> {
        let host = self.machine.host;
        // Only containers have simulated users.
        let is_in_layer = self.machine.profile.has_users
            && *self
                .machine
                .layers
                .entry(file.id.device)
                .or_insert_with(|| is_on_layer_mount(self.tracee, file) == Some(true));
        if !is_in_layer || !self.shared.files.disks.contains_key(&host) {
            return Ok(());
        }
        let done = self.shared.files.disk_at(host, self.shared.network.now).and_then(act);
        done.map_err(|error| self.give_up("simulate its disk", &error))
    }

    /// Executes the call, and records its change. `None` means that the call changes nothing, or will fail.
    pub(super) fn make(&mut self, change: Option<Change>) -> Outcome {
        if let Some(change) = change {
            self.change(change, Call::execute)?;
        }
        Ok(Step::Execute)
    }
}

/// Returns whether a file is on one of the overlay mounts of a container; `None` if its mount is unknown.
fn is_on_layer_mount(tracee: Tracee, file: &Descriptor) -> Option<bool> {
    let about = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.file.as_raw_fd())).ok()?;
    let mount_id: i32 = about.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim().parse().ok()?;
    let mount = crate::proc::mounts(tracee.0).ok()?.into_iter().find(|mount| mount.id == mount_id)?;
    Some(mount.file_system == "overlay" && mount.source == LAYER)
}

impl FileWrite<'_> {
    /// Returns `None` if the write includes no sync, `Some(true)` if it syncs only the data (`O_DSYNC`), and
    /// `Some(false)` if it syncs the metadata too (`O_SYNC`). `flags` are the status flags of the descriptor.
    pub fn sync(&self, flags: i32) -> Option<bool> {
        let is_synced = flags & libc::O_DSYNC != 0 || self.options & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0;
        if !is_synced {
            return None;
        }
        Some(flags & libc::O_SYNC != libc::O_SYNC && self.options & libc::RWF_SYNC == 0)
    }

    /// Returns the offset at which the write will begin.
    fn start(&self, metadata: &Metadata, flags: i32) -> u64 {
        let is_appended = flags & libc::O_APPEND != 0 || self.options & libc::RWF_APPEND != 0;
        let offset = if is_appended { Some(metadata.len()) } else { self.offset };
        offset.or_else(|| (&self.file.file).stream_position().ok()).unwrap_or(0)
    }

    /// Describes the write before it is made; `None` unless it is a write of a node that is to be recorded.
    fn to_record(&self, call: &Call<'_>) -> Option<RecordedWrite> {
        let network = &call.shared.network;
        let is_on = network.recorder.as_ref()?.is_on(network.now);
        if !is_on || call.machine.host == CONTROLLER || matches!(call.writer(), Writer::Tribunal) {
            return None;
        }
        let flags = self.file.flags();
        let path = path_of(&self.file.file).read_link().ok()?;
        Some(RecordedWrite {
            host: call.machine.host,
            file: self.file.id,
            name: path.file_name()?.to_string_lossy().into_owned(),
            offset: self.start(&self.file.file.metadata().ok()?, flags),
            is_synced: self.sync(flags).is_some(),
        })
    }

    /// Lets `execute` write the bytes, and returns their number.
    pub fn perform(
        &self,
        call: &mut Call<'_>,
        flags: i32,
        execute: impl FnOnce(&Call<'_>) -> Result<u64, i32>,
    ) -> Result<u64, i32> {
        let file = &self.file.file;
        let metadata = file.metadata().map_err(number_of)?;
        let offset = self.start(&metadata, flags);

        let range = offset..offset.saturating_add(self.length);
        let is_direct = flags & libc::O_DIRECT != 0;
        call.change(Change::Write { file: metadata, path: path_of(file), range, is_direct }, execute)
    }
}

/// Handles a call that writes the bytes of `transfer` from the program's memory.
pub(in super::super) fn write(call: &mut Call<'_>, write: &FileWrite<'_>, transfer: &Transfer) -> Outcome {
    let recorded = write.to_record(call);
    let step = write_memory(call, write)?;
    if let Some(recorded) = recorded
        && matches!(step, Step::Execute)
    {
        let mut bytes = Vec::new();
        while bytes.len() < transfer.length().min(MAX_RECORDED)
            && let Ok(piece) = transfer.gather(call, bytes.len())
        {
            bytes.extend(piece);
        }
        let network = &mut call.shared.network;
        if let Some(recorder) = &mut network.recorder {
            recorder.write(network.now, recorded, bytes);
        }
    }
    Ok(step)
}

fn write_memory(call: &mut Call<'_>, write: &FileWrite<'_>) -> Outcome {
    if call.shared.files.disk_of(write.file.id).is_none() {
        call.in_layer(write.file, |disk| disk.adopt_of_layer(&path_of(&write.file.file)))?;
    }

    if call.shared.files.disk_of(write.file.id).is_some() {
        return copy(call, write);
    }
    let flags = write.file.flags();
    if write.sync(flags).is_some() {
        return copy(call, write);
    }

    // Without a disk, the end of the call need not be awaited.
    if write.length > 0 && flags & libc::O_ACCMODE != libc::O_RDONLY {
        let now = call.file_time();
        call.shared.files.appearances.modify(write.file.id, now);
        let writer = call.writer();
        if let Some(outside) = call.outside_files(write.file.id) {
            outside.note_write(write.file.id, || path_of(&write.file.file), writer);
        }
    }
    Ok(Step::Execute)
}

/// Handles a call that writes to a file, from memory or from another descriptor. A write that includes a sync
/// first waits for the duration of the sync. Any write then waits if a fault strikes at it (a crash point).
/// Only then is it executed.
pub(in super::super) fn copy(call: &mut Call<'_>, write: &FileWrite<'_>) -> Outcome {
    let file = write.file.id;
    let flags = write.file.flags();
    let sync = write.sync(flags);
    if sync.is_some() && call.waited.is_none() {
        let time = syncs::duration(call, Some(file));
        call.thread.deadline = call.scheduler.after(time);
    }
    if sync.is_some() && !call.has_expired() {
        return Ok(Step::Wait(Waiting::Sleep));
    }
    if !matches!(call.waited, Some(Waiting::CrashPoint))
        && call.reaches(Access::Write, |files| files.relative(file))
    {
        return Ok(Step::Wait(Waiting::CrashPoint));
    }

    write.perform(call, flags, |call| call.execute())?;
    if let Some(is_data_only) = sync {
        let pending = syncs::begin(call, Some(file), is_data_only)?;
        syncs::finish(call, Some(file), pending, true)?;
    }
    Ok(Step::Execute)
}

pub fn truncate(call: &mut Call<'_>, path: u64, length: u64) -> Outcome {
    let file = call.file_at(libc::AT_FDCWD, path).filter(Metadata::is_file);
    call.make(file.map(|file| Change::Resize { file, length }))
}

pub fn ftruncate(call: &mut Call<'_>, number: i32, length: u64) -> Outcome {
    let file = call.descriptor(number)?.file.metadata().ok().filter(Metadata::is_file);
    call.make(file.map(|file| Change::Resize { file, length }))
}

pub fn fallocate(call: &mut Call<'_>, number: i32, mode: i32, offset: u64, length: u64) -> Outcome {
    const ZEROING: i32 = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE;
    let descriptor = call.descriptor(number)?;
    let is_known = mode & !(ZEROING | libc::FALLOC_FL_KEEP_SIZE) == 0;
    require(is_known || call.shared.files.disk_of(descriptor.id).is_none(), libc::EOPNOTSUPP)?;

    let range = offset..offset.saturating_add(length);
    let extends = mode & libc::FALLOC_FL_KEEP_SIZE == 0;
    match descriptor.file.metadata() {
        Ok(file) if descriptor.kind == Kind::File => {
            call.make(Some(Change::Allocate { file, range, zeroes: mode & ZEROING != 0, extends }))
        }
        _ => Ok(Step::Execute),
    }
}
