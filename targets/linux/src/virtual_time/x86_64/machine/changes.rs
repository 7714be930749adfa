//! The calls that change files. The kernel executes each, and then its effect is recorded.

use super::super::streams::control;
use super::super::thread::Action;
use super::MachineCall;
use super::paths::{self, path_of};
use super::transfers::Transfer;
use crate::disk::internal::{Change, Occupied, Place, id_of};
use history::internal::Access;
use std::fs::{File, Metadata};
use std::io::Seek;

/// The calls that change the names in directories, apart from those that open files.
pub const NAMING: [i64; 12] = [
    libc::SYS_mkdir,
    libc::SYS_mkdirat,
    libc::SYS_symlink,
    libc::SYS_symlinkat,
    libc::SYS_link,
    libc::SYS_linkat,
    libc::SYS_unlink,
    libc::SYS_unlinkat,
    libc::SYS_rmdir,
    libc::SYS_rename,
    libc::SYS_renameat,
    libc::SYS_renameat2,
];

const WORKING_DIRECTORY: u64 = libc::AT_FDCWD as u64;

impl MachineCall<'_> {
    /// Lets the kernel make a change unless the disk refuses it. `complete` gets the result of the call, if that has succeeded.
    fn execute(&mut self, mut change: Change, complete: impl FnOnce(&mut Change, u64)) -> Result<(), Action> {
        if let Some(error) = self.shared.files.refusal(self.machine.host, &change) {
            return Err(Action::fail(error));
        }
        let result =
            u64::try_from(self.thread.tracee.finish_call().rax as i64).map_err(|_| Action::Execute)?;

        complete(&mut change, result);
        let time_of_day = self.sandbox.shown + self.sandbox.clocks.wall_offset;
        let recorded = self.shared.files.record(&change, self.shared.network.now, time_of_day);
        recorded.map_err(|error| self.give_up("simulate its disk", &error))
    }

    fn make(&mut self, change: Option<Change>) -> Action {
        change.and_then(|change| self.execute(change, |_, _| ()).err()).unwrap_or(Action::Execute)
    }

    fn place(&self, directory: u64, path: u64) -> Option<Place> {
        paths::place(self.thread.tracee, &paths::absolute(self.thread.tracee, directory, path)?)
    }

    pub(super) fn read_file(&mut self, file: &Metadata) -> Action {
        let Some(disk) = self.shared.files.own_disk(self.machine.host, id_of(file)) else {
            return Action::Execute;
        };
        disk.counters.reads += 1;
        disk.counters.errors += u64::from(disk.faults.fail_reads);
        if disk.faults.fail_reads { Action::fail(libc::EIO) } else { Action::Execute }
    }

    pub(super) fn write_file(&mut self, mut file: &File, metadata: Metadata) -> Action {
        let (id, [_, _, _, fourth, _, more_flags]) = (id_of(&metadata), self.call.arguments());
        let flags = control(file, libc::F_GETFL, 0);
        let has = |flag: i32| self.call.number() == libc::SYS_pwritev2 && more_flags as i32 & flag != 0;
        let is_appended = flags & libc::O_APPEND != 0 || has(libc::RWF_APPEND);
        let is_synced = flags & libc::O_DSYNC != 0 || has(libc::RWF_DSYNC | libc::RWF_SYNC);

        if is_synced && let Some(action) = self.await_disk(Some(id)) {
            return action;
        }
        if self.reaches(Access::Write, |files| files.relative(id)) {
            return Action::Wait;
        }

        let given = match self.call.number() {
            _ if is_appended => Some(metadata.len()),
            libc::SYS_pwrite64 | libc::SYS_pwritev | libc::SYS_pwritev2 => {
                (fourth as i64 >= 0).then_some(fourth)
            }
            libc::SYS_splice | libc::SYS_copy_file_range => {
                self.thread.tracee.words(fourth).map(|[offset]| offset)
            }
            _ => None,
        };
        let offset = given.or_else(|| file.stream_position().ok()).unwrap_or(0);
        let range =
            offset..offset.saturating_add(Transfer::of(self.thread.tracee, self.call).length() as u64);

        let change = Change::Write {
            file: metadata,
            path: path_of(file),
            range,
            is_direct: flags & libc::O_DIRECT != 0,
        };
        let shorten = |change: &mut Change, written: u64| {
            if let Change::Write { range, .. } = change {
                range.end = range.start + written;
            }
        };
        match self.execute(change, shorten) {
            Ok(()) if is_synced => {
                self.make_durable(Some(id), flags & libc::O_SYNC != libc::O_SYNC).unwrap_or(Action::Execute)
            }
            Ok(()) => Action::Execute,
            Err(action) => action,
        }
    }

    /// Handles a call that creates or empties a file; `None` for one that only opens it.
    pub(super) fn open(&mut self) -> Option<Action> {
        let (directory, path, flags) = match (self.call.number(), self.call.arguments()) {
            (libc::SYS_openat, [directory, path, flags, ..]) => (directory, path, flags as i32),
            (libc::SYS_open, [path, flags, ..]) => (WORKING_DIRECTORY, path, flags as i32),
            (_, [path, ..]) => (WORKING_DIRECTORY, path, libc::O_CREAT | libc::O_TRUNC),
        };
        if std::mem::take(&mut self.thread.has_slept)
            && let Some(action) = self.open_named_pipe(directory, path, flags)
        {
            return Some(action);
        }

        let is_nameless = flags & libc::O_TMPFILE == libc::O_TMPFILE;
        if flags & (libc::O_CREAT | libc::O_TRUNC) == 0 && !is_nameless {
            return None;
        }

        let tracee = self.thread.tracee;
        let Some(path) = paths::absolute(tracee, directory, path) else { return Some(Action::Execute) };
        let change = match paths::find(tracee, &path).and_then(|file| file.metadata().ok()) {
            // The mounted disk has no such files either, and programs do without them.
            Some(directory) if is_nameless && self.shared.files.disk_of(id_of(&directory)).is_some() => {
                return Some(Action::fail(libc::EOPNOTSUPP));
            }
            Some(file) => {
                (file.is_file() && flags & libc::O_TRUNC != 0).then_some(Change::Resize { file, length: 0 })
            }
            None => paths::place(tracee, &path).filter(|place| place.before.is_none()).map(Change::Create),
        };
        Some(self.make(change))
    }

    pub(super) fn resize(&mut self) -> Action {
        let ([path, second, offset, length, ..], tracee) = (self.call.arguments(), self.thread.tracee);
        let file = match self.call.number() {
            libc::SYS_truncate => paths::absolute(tracee, WORKING_DIRECTORY, path)
                .and_then(|path| paths::find(tracee, &path)?.metadata().ok()),
            _ => self.descriptor(0).map(|(_, metadata)| metadata),
        };
        let Some(file) = file.filter(Metadata::is_file) else { return Action::Execute };
        if self.call.number() != libc::SYS_fallocate {
            return self.make(Some(Change::Resize { file, length: second }));
        }

        let (mode, zeroing) = (second as i32, libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE);
        if mode & !(zeroing | libc::FALLOC_FL_KEEP_SIZE) != 0
            && self.shared.files.disk_of(id_of(&file)).is_some()
        {
            return Action::fail(libc::EOPNOTSUPP);
        }
        let (range, extends) = (offset..offset.saturating_add(length), mode & libc::FALLOC_FL_KEEP_SIZE == 0);
        self.make(Some(Change::Allocate { file, range, zeroes: mode & zeroing != 0, extends }))
    }

    pub(super) fn change_name(&mut self) -> Action {
        let change = self.name_change();
        if let Some(Change::Rename { to, .. }) = &change
            && self.reaches(Access::Rename, |files| {
                Some(
                    std::path::Path::new(&files.relative(to.directory)?).join(&to.name).display().to_string(),
                )
            })
        {
            return Action::Wait;
        }
        self.make(change)
    }

    fn name_change(&self) -> Option<Change> {
        const HERE: u64 = WORKING_DIRECTORY;
        let [a, b, c, d, flags, _] = self.call.arguments();
        let new = |directory, path| self.place(directory, path).filter(|place| place.before.is_none());
        let link = |from: Place, to| Some(Change::Link { file: from.before?, to });
        let rename = |from, to, occupied| Some(Change::Rename { from, to, occupied });

        match self.call.number() {
            libc::SYS_mkdir => new(HERE, a).map(Change::Create),
            libc::SYS_mkdirat => new(a, b).map(Change::Create),
            libc::SYS_symlink => new(HERE, b).map(Change::Create),
            libc::SYS_symlinkat => new(b, c).map(Change::Create),
            libc::SYS_link => link(self.place(HERE, a)?, new(HERE, b)?),
            libc::SYS_linkat => link(self.place(a, b)?, new(c, d)?),
            libc::SYS_unlink | libc::SYS_rmdir => self.place(HERE, a).map(Change::Remove),
            libc::SYS_unlinkat => self.place(a, b).map(Change::Remove),
            libc::SYS_rename => rename(self.place(HERE, a)?, self.place(HERE, b)?, Occupied::Replace),
            number => {
                let exchanges = number == libc::SYS_renameat2 && flags as u32 & libc::RENAME_EXCHANGE != 0;
                rename(
                    self.place(a, b)?,
                    self.place(c, d)?,
                    if exchanges { Occupied::Exchange } else { Occupied::Replace },
                )
            }
        }
    }

    /// Handles utimensat(2). The kernel gives the file its real time, or the one that the program names.
    pub(super) fn touch(&mut self) -> Action {
        let ([directory, path, ..], tracee) = (self.call.arguments(), self.thread.tracee);
        let file = match path {
            0 => self.descriptor(0).map(|(_, metadata)| metadata),
            _ => paths::absolute(tracee, directory, path)
                .and_then(|path| paths::find(tracee, &path)?.metadata().ok()),
        };
        let time_of_day = self.sandbox.shown + self.sandbox.clocks.wall_offset;
        self.shared.files.changed.extend(file.map(|file| (id_of(&file), time_of_day)));
        Action::Execute
    }

    /// Records that a file of a disk is closed, or mapped for writing. These calls stop only on machines with a disk.
    pub(super) fn close_or_map(&mut self) -> Action {
        let is_close = self.call.number() == libc::SYS_close;
        let Some((file, metadata)) = self.descriptor(if is_close { 0 } else { 4 }) else {
            return Action::Execute;
        };
        let Some((_, disk)) = self.shared.files.disk_of(id_of(&metadata)) else { return Action::Execute };

        if !is_close {
            let mapped = disk.map(id_of(&metadata), &path_of(&file));
            return mapped
                .map_or_else(|error| self.give_up("simulate its disk", &error), |()| Action::Execute);
        }
        if control(&file, libc::F_GETFL, 0) & libc::O_ACCMODE != libc::O_RDONLY {
            disk.close(id_of(&metadata));
        }
        Action::Execute
    }
}
