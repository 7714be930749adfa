//! The effect of each request to a lossy disk, independent of the FUSE protocol.
//!
//! A *lossy disk* keeps unsynced changes in memory, so that a simulated power cut can lose them. `Volume` has
//! one method for each file operation. Each locks the `State`, checks the injected faults, makes the change,
//! and reports an `Event` to the rules that decide when it becomes durable. Both the FUSE server
//! (`filesystem.rs`) and the simulator's disk (`mirror/`) call these methods.

use super::backlog::Effect;
use super::durability::{DiskModel, Durability, Event, SyncScope};
use super::faults::{DiskCounters, DiskFaults, PowerCut};
use super::handle::Handle;
use super::inodes::{ROOT, Rename};
use super::kernel;
use super::names::{self, DirectoryEntry, NameDurability};
use super::outside::holds_files;
use super::state::State;
use super::unsynced::{Unsynced, read_plain};
use history::Rng;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// The longest file of ext4 with blocks of 4 KiB.
const MAX_LENGTH: u64 = (1 << 44) - 4096;

/// How long a request that must not be answered waits for its process to be killed.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);

/// A lossy disk without its mount. What is durable is in the backing directory, over which the disk is
/// mounted. The arguments `number` and `parent` are inode numbers. An error without an error number is a
/// failure of the disk itself.
#[derive(Debug)]
pub struct Volume {
    state: Mutex<State>,
    /// Notified when the faults or the power have changed: both can end the delay of a sync.
    changed: Condvar,
    /// Whether this process may change the owner of files.
    privileged: bool,
}

/// The user and group of the process that creates a file, and the file's permissions.
#[derive(Debug, Clone, Copy)]
pub struct NewFileAttributes {
    /// The user id of the process.
    pub uid: u32,
    /// The group id of the process.
    pub gid: u32,
    /// The permissions of the new file.
    pub mode: u32,
}

/// New values for some attributes of a file; `None` leaves an attribute as it is.
#[derive(Debug, Clone, Copy, Default)]
pub struct AttributeChanges {
    /// The new permissions.
    pub mode: Option<u32>,
    /// The id of the new owner.
    pub uid: Option<u32>,
    /// The id of the new group.
    pub gid: Option<u32>,
    /// The new length in bytes.
    pub size: Option<u64>,
    /// The new time of the last access.
    pub accessed: Option<SystemTime>,
    /// The new time of the last write.
    pub written: Option<SystemTime>,
}

/// The attributes of a file, as programs see them.
#[derive(Debug)]
pub struct Attributes {
    /// The inode number.
    pub number: u64,
    /// The attributes in the backing directory, which the other fields override.
    pub durable: Metadata,
    /// The length in bytes.
    pub size: u64,
    /// The number of names.
    pub links: u64,
    /// The time of the last unsynced write.
    pub changed: Option<SystemTime>,
}

/// What a rename does if its new name exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occupied {
    /// It replaces that file.
    Replace,
    /// It fails.
    Refuse,
    /// That file gets the old name.
    Exchange,
}

/// A request to sync.
#[derive(Debug, Clone, Copy)]
pub struct SyncRequest {
    /// What is to be durable.
    pub scope: SyncScope,
    /// Whether the program would learn of a failure. sync(2) has no errors, so the fault that fails syncs
    /// spares it.
    pub can_fail: bool,
    /// The id of the thread that waits for it.
    pub caller: u32,
    /// What [`Volume::power_cuts`] returned when the request arrived.
    pub power_cuts: u64,
}

impl SyncRequest {
    /// Returns whether there was a power cut since the request arrived.
    fn is_cut_off(&self, state: &State) -> bool {
        state.power_cuts != self.power_cuts
    }
}

/// An entry of a directory.
#[derive(Debug)]
pub struct ListedEntry {
    /// The inode number.
    pub number: u64,
    /// The file type; `None` if it cannot be read.
    pub kind: Option<fs::FileType>,
    pub name: OsString,
}

/// The entries of a directory.
pub type Listing = Vec<ListedEntry>;

impl Volume {
    /// Returns a disk over the directory `root` that follows [`DiskModel::Posix`]. `names` selects whether a
    /// power cut also reverts creations, renames and removals of files.
    ///
    /// # Errors
    /// If `root` is not a directory or cannot be opened, or if removed files that a killed process left
    /// beside it cannot be deleted.
    pub fn new(root: &Path, names: NameDurability) -> io::Result<Volume> {
        Ok(Volume {
            state: Mutex::new(State::new(root, names)?),
            changed: Condvar::new(),
            privileged: is_root(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn serve<T>(&self, request: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        self.state().guarded(request)
    }

    /// Returns the attributes of the entry called `name` in the directory `parent`, and counts a new
    /// reference of the kernel to it.
    pub fn look_up(&self, parent: u64, name: &OsStr) -> io::Result<Attributes> {
        self.serve(|state| {
            let entry = state.inodes.entry(parent, name)?;
            let number = state.inodes.look_up(&entry)?;
            attributes(state, number)
        })
    }

    /// Drops `times` references of the kernel to the inode with this number.
    pub fn forget(&self, number: u64, times: u64) {
        let _recorded = self.serve(|state| state.submit(number, Effect::Forget(times)));
    }

    /// Returns the attributes of the file with this inode number, such as its length and owner.
    pub fn attributes(&self, number: u64) -> io::Result<Attributes> {
        self.serve(|state| attributes(state, number))
    }

    /// Changes attributes of the file with this inode number, and returns them all. A power cut undoes a
    /// change of the length; other attributes are durable at once.
    pub fn change(&self, number: u64, changes: AttributeChanges) -> io::Result<Attributes> {
        self.serve(|state| {
            if let Some(size) = changes.size {
                check_write(state, number, size)?;
                state.submit(number, Effect::Resize(size))?;
                state.record(number, Event::Truncated(size));
            }

            let handle = state.inodes.handle(number)?;
            if changes.uid.is_some() || changes.gid.is_some() {
                chown(handle.path(), changes.uid, changes.gid)?;
            }
            if let Some(mode) = changes.mode {
                fs::set_permissions(handle.path(), Permissions::from_mode(mode & 0o7777))?;
            }
            if changes.accessed.is_some() || changes.written.is_some() {
                kernel::set_times(&handle.path(), changes.accessed, changes.written)?;
            }
            if let Some(written) = changes.written {
                if let Some(unsynced) = &mut state.inodes.get(number)?.unsynced {
                    unsynced.changed = written;
                }
                state.backlog.set_changed(number, written);
            }

            state.record(number, Event::Touched);
            attributes(state, number)
        })
    }

    /// Calls `access` with a path of the file with this inode number, to read its extended attributes or, if
    /// it `changes` them, to write them. They are durable at once.
    pub fn extended_attributes<T>(
        &self,
        number: u64,
        changes: bool,
        access: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let handle = self.serve(|state| {
            if changes {
                state.writable(false)?;
                state.record(number, Event::Touched);
            }
            state.inodes.handle(number)
        })?;
        // Not guarded, because ENOSPC is the usual answer to an attribute that is too long.
        access(&handle.path())
    }

    /// Returns the target of the symbolic link with this inode number.
    pub fn target(&self, number: u64) -> io::Result<Vec<u8>> {
        self.serve(|state| state.inodes.handle(number)?.target())
    }

    /// Records that the file with this inode number was opened. If it `is_mappable`, a program can write to
    /// it through memory.
    pub fn open(&self, number: u64, is_mappable: bool) -> io::Result<()> {
        self.serve(|state| {
            let inode = state.inodes.get(number)?;
            if is_mappable {
                inode.mappers += 1;
            }
            Ok(())
        })
    }

    /// Records that a descriptor of the file with this inode number was closed.
    pub fn close(&self, number: u64) {
        // A failure is recorded, and a process that is being killed must be able to close its files.
        let _recorded = self.serve(|state| {
            state.record(number, Event::Closed);
            Ok(())
        });
    }

    /// Records the end of what [`Volume::open`] has begun.
    pub fn release(&self, number: u64, is_mappable: bool) {
        let _recorded = self.serve(|state| {
            state.record(number, Event::Released);
            let inode = state.inodes.get(number)?;
            if is_mappable {
                inode.mappers = inode.mappers.saturating_sub(1);
            }
            Ok(())
        });
    }

    /// Returns the entries of the directory with this inode number.
    pub fn list(&self, number: u64) -> io::Result<Listing> {
        use std::os::unix::fs::DirEntryExt;
        // Locked until the directory was read: a rename that replaces a file moves that file away first.
        self.serve(|state| {
            let directory = state.inodes.handle(number)?;
            let mut listing = Vec::new();
            for entry in fs::read_dir(directory.path())? {
                let entry = entry?;
                listing.push(ListedEntry {
                    number: entry.ino(),
                    kind: entry.file_type().ok(),
                    name: entry.file_name(),
                });
            }
            Ok(listing)
        })
    }

    /// Lets `make` create a file of any type, called `name`, in the directory `parent`, and returns its
    /// attributes.
    pub fn make(
        &self,
        parent: u64,
        name: &OsStr,
        new: NewFileAttributes,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Attributes> {
        self.serve(|state| {
            let entry = state.inodes.entry(parent, name)?;
            if fs::symlink_metadata(&entry.path).is_err() {
                state.writable(true)?;
            }

            make(&entry.path)?;
            if self.privileged {
                lchown(&entry.path, Some(new.uid), Some(new.gid))?;
            }
            if !fs::symlink_metadata(&entry.path)?.is_symlink() {
                fs::set_permissions(&entry.path, Permissions::from_mode(new.mode & 0o7777))?;
            }

            let number = state.inodes.look_up(&entry)?;
            state.names.record_creation(number, entry)?;
            state.record(number, Event::Created);
            attributes(state, number)
        })
    }

    /// Creates a hard link to the file with this inode number, called `name`, in the directory `parent`, and
    /// returns the attributes of the file.
    pub fn link(&self, number: u64, parent: u64, name: &OsStr) -> io::Result<Attributes> {
        self.serve(|state| {
            state.writable(true)?;
            let entry = state.inodes.entry(parent, name)?;
            kernel::link(&state.inodes.handle(number)?.path(), &entry.path)?;

            state.inodes.look_up(&entry)?;
            state.names.record_creation(number, entry)?;
            state.record(number, Event::Touched);
            attributes(state, number)
        })
    }

    /// Removes the file or empty directory called `name` from the directory `parent`.
    pub fn remove(&self, parent: u64, name: &OsStr) -> io::Result<()> {
        self.serve(|state| {
            let entry = state.inodes.entry(parent, name)?;
            let (number, handle) = removable(state, &entry)?;
            state.names.remove(number, entry.clone())?;
            record_removal(state, number, &entry, handle)
        })
    }

    /// Renames an entry. `from` and `to` are the inode number of a directory and a name in it.
    pub fn rename(&self, from: (u64, &OsStr), to: (u64, &OsStr), occupied: Occupied) -> io::Result<()> {
        self.serve(|state| {
            let from = state.inodes.entry(from.0, from.1)?;
            let to = state.inodes.entry(to.0, to.1)?;
            let number = state.inodes.find(&from)?;
            let other = match state.inodes.find(&to) {
                Err(error) if error.kind() == io::ErrorKind::NotFound && occupied != Occupied::Exchange => {
                    None
                }
                found => Some(found?),
            };
            let moves_directory = is_directory(&from) || is_directory(&to);
            let mut renames = vec![Rename { number, from: &from.relative, to: &to.relative }];

            match (other, occupied) {
                (None, _) => state.names.rename(number, from.clone(), to.clone(), None)?,
                (Some(_), Occupied::Refuse) => return Err(errno(libc::EEXIST)),
                // Both names refer to the same file: POSIX says that nothing happens.
                (Some(other), _) if other == number => return Ok(()),
                (Some(other), Occupied::Exchange) => {
                    state.names.exchange(number, from.clone(), to.clone())?;
                    state.record(other, Event::Touched);
                    renames.push(Rename { number: other, from: &to.relative, to: &from.relative });
                }
                (Some(other), Occupied::Replace) => {
                    let (_, handle) = removable(state, &to)?;
                    state.names.rename(number, from.clone(), to.clone(), Some(other))?;
                    record_removal(state, other, &to, handle)?;
                    state.record(number, Event::Replaced);
                }
            }

            state.inodes.rename(&renames, moves_directory);
            state.record(number, Event::Touched);
            Ok(())
        })
    }

    /// Returns `length` bytes of the file with this inode number, from `offset` on; fewer only at its end.
    pub fn read(&self, number: u64, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.serve(|state| {
            state.counters.reads += 1;
            if state.faults.fail_reads {
                return Err(state.inject(libc::EIO));
            }
            let file = state.inodes.open(number)?;
            let mut data = match &state.inodes.get(number)?.unsynced {
                Some(unsynced) => unsynced.read(&file, offset, length),
                None => read_plain(&file, offset, length),
            }?;
            state.backlog.overlay(number, offset, length, &mut data);
            Ok(data)
        })
    }

    /// Writes `data` at `offset` to the file with this inode number. `event` says in which way.
    pub fn write(&self, number: u64, offset: u64, data: Vec<u8>, event: Event) -> io::Result<()> {
        self.serve(|state| {
            state.counters.writes += 1;
            check_write(state, number, offset.saturating_add(data.len() as u64))?;
            let is_direct =
                event == Event::WrittenDirectly && state.rules.model() == DiskModel::Ext4 && !state.is_off;
            state.write(number, offset, data, event, is_direct)
        })
    }

    /// Does what fallocate(2) does to a range of the file with this inode number: if it `zeroes`, the data
    /// there is erased, and if it `extends`, the file grows to the end of the range.
    pub fn allocate(
        &self,
        number: u64,
        range: std::ops::Range<u64>,
        zeroes: bool,
        extends: bool,
    ) -> io::Result<()> {
        const PIECE: u64 = 1 << 20;
        self.serve(|state| {
            let size = state.size(number)?;
            // Erasing alone needs no space.
            check_write(state, number, if zeroes && !extends { 0 } else { range.end })?;

            let end = if zeroes { range.end.min(size) } else { 0 };
            for offset in (range.start..end).step_by(PIECE as usize) {
                let zeros = vec![0; PIECE.min(end - offset) as usize];
                state.write(number, offset, zeros, Event::WrittenDirectly, false)?;
            }
            if extends {
                state.submit(number, Effect::Allocate(range.end))?;
            }
            state.record(number, Event::Allocated);
            Ok(())
        })
    }

    /// Returns whether a sync would have to wait now.
    pub fn delays_syncs(&self) -> bool {
        let state = self.state();
        state.is_off || !state.faults.sync_delay.is_zero()
    }

    /// Returns how many power cuts were simulated so far. A sync compares this number to detect a power cut
    /// since it began.
    pub fn power_cuts(&self) -> u64 {
        self.state().power_cuts
    }

    /// Makes the changes so far durable, after the delay of a slow disk. It fails if the power is cut before.
    pub fn sync(&self, request: SyncRequest) -> io::Result<()> {
        let mut state = self.state();
        let begun = state.guarded(|state| state.begin_sync(request.scope))?;
        let file = Arc::clone(&begun.file);

        let delay = state.faults.sync_delay;
        if !delay.is_zero() {
            state.counters.delayed_syncs += 1;
            self.changed.wait_while_for(
                &mut state,
                |state| !state.faults.sync_delay.is_zero() && !request.is_cut_off(state) && !state.is_off,
                delay,
            );
        }

        // During a power cut, the sync must not return to a process that is still running.
        state = self
            .hold(state, request.caller, Instant::now(), |state| state.is_off && !request.is_cut_off(state));
        state.counters.syncs += 1;
        if state.is_off || request.is_cut_off(&state) {
            return Err(errno(libc::EIO));
        }

        state.guarded(|state| {
            if state.faults.fail_syncs && request.can_fail {
                return Err(state.inject(libc::EIO));
            }
            state.finish_sync(begun)
        })?;

        // Without the lock, so that other requests go on. It takes as long as a sync of the machine's own
        // disk.
        drop(state);
        let synced =
            if matches!(request.scope, SyncScope::Data(_)) { file.sync_data() } else { file.sync_all() };
        synced.or_else(|error| self.serve(|_| Err(io::Error::other(error))))
    }

    /// Blocks the reply to the thread `caller` while `condition` holds, but only until SIGKILL is pending for
    /// that thread, or `HOLD_TIMEOUT` has passed since `since`. It cannot wait for the exit, because a
    /// process that waits for a FUSE reply cannot exit.
    fn hold<'v>(
        &'v self,
        mut state: MutexGuard<'v, State>,
        caller: u32,
        since: Instant,
        condition: impl Fn(&State) -> bool,
    ) -> MutexGuard<'v, State> {
        while condition(&state) && since.elapsed() < HOLD_TIMEOUT && !is_being_killed(caller) {
            self.changed.wait_for(&mut state, Duration::from_millis(2));
        }
        state
    }

    /// Delays the error reply to `caller` after a failure of the disk itself, so that the run ends first. The
    /// node is then not blamed for its reaction to a harness error. Threads of this process are not delayed.
    pub fn hold_failure(&self, caller: u32) {
        let state = self.state();
        let is_own = Path::new(&format!("/proc/self/task/{caller}")).exists();
        if !is_own && let Some((since, _)) = state.failure {
            drop(self.hold(state, caller, since, |_| true));
        }
    }

    /// Makes everything durable, and follows this model from now on.
    pub fn set_model(&self, model: DiskModel) -> io::Result<()> {
        self.serve(|state| {
            state.write_back()?;
            state.rules = Durability::new(model);
            Ok(())
        })
    }

    /// Begins a power cut if `is_off`, or else calls it off.
    pub fn set_off(&self, is_off: bool) -> io::Result<()> {
        let set = self.serve(|state| {
            state.is_off = is_off;
            Ok(())
        });
        self.changed.notify_all();
        set
    }

    /// Simulates a power cut: loses the unsynced changes, or, with `rng`, a random part of them. Returns what
    /// was lost, and the directory entries that have changed.
    pub fn lose(&self, rng: Option<Rng>) -> io::Result<(PowerCut, Vec<DirectoryEntry>)> {
        let had_files = self.holds_files();
        let lost = self.serve(|state| state.cut_power(rng).map_err(io::Error::other));
        self.changed.notify_all();
        lost.map(|(cut, changed)| (PowerCut { had_files, ..cut }, changed))
    }

    /// Returns whether the disk has a regular file, durable or not.
    pub fn holds_files(&self) -> bool {
        let state = self.state();
        state.inodes.handle(ROOT).is_ok_and(|root| holds_files(&root.path()))
    }

    /// Replaces the faults of the disk by these, and returns the old ones; the default has none.
    pub fn set_faults(&self, faults: DiskFaults) -> DiskFaults {
        let before = std::mem::replace(&mut self.state().faults, faults);
        self.changed.notify_all();
        before
    }

    /// Returns counts of all requests to the disk so far, and of the data that is not synced now.
    pub fn counters(&self) -> DiskCounters {
        let state = self.state();
        let mut bytes: BTreeMap<u64, u64> =
            state.unsynced().map(|(number, unsynced)| (number, unsynced.bytes())).collect();
        for (entry, written) in state.backlog.edits() {
            *bytes.entry(entry.number).or_default() += written;
        }
        DiskCounters {
            unsynced_files: bytes.len() as u64,
            unsynced_bytes: bytes.values().sum(),
            unsynced_names: state.names.len() as u64,
            ..state.counters
        }
    }

    /// Returns the numbers of all inodes that the kernel may have cached, or `only_mappable` ones, so that
    /// the caller can empty its cache.
    pub fn numbers(&self, only_mappable: bool) -> Vec<u64> {
        let state = self.state();
        let wanted = state.inodes.iter().filter(|(_, inode)| !only_mappable || inode.mappers > 0);
        wanted.map(|(number, _)| number).collect()
    }

    /// Returns the size and the free space of the disk. With the fault `full` no space is free.
    pub fn space(&self) -> io::Result<libc::statvfs> {
        self.serve(|state| {
            let mut space = kernel::space(&state.inodes.handle(ROOT)?.path())?;
            if state.faults.full {
                space.f_bfree = 0;
                space.f_bavail = 0;
            }
            Ok(space)
        })
    }
}

fn is_directory(entry: &DirectoryEntry) -> bool {
    fs::symlink_metadata(&entry.path).is_ok_and(|file| file.is_dir())
}

fn attributes(state: &mut State, number: u64) -> io::Result<Attributes> {
    let durable = state.inodes.metadata(number)?;
    // Links in the attic, which keeps removed files for an undo, are hidden from programs.
    let links = match state.names.removed_links(number) {
        1.. if durable.is_dir() => 0,
        removed => durable.nlink().saturating_sub(removed),
    };
    let unsynced = state.inodes.get(number)?.unsynced.as_ref();
    let size = state.backlog.size(number, unsynced.map_or(durable.len(), |unsynced| unsynced.size));
    let changed = state.backlog.changed(number).or(unsynced.map(|unsynced| unsynced.changed));
    Ok(Attributes { number, durable, size, links, changed })
}

/// Checks whether a file can be written up to the offset `end`.
fn check_write(state: &mut State, number: u64, end: u64) -> io::Result<()> {
    if end > MAX_LENGTH {
        return Err(errno(libc::EFBIG));
    }
    // A stale file must fail now, and not when its write leaves the backlog.
    state.inodes.open(number)?;
    let grows = state.faults.full && end > state.size(number)?;
    state.writable(grows)
}

/// Returns the number and a handle of the file at `entry`, unless it is a directory with entries.
fn removable(state: &State, entry: &DirectoryEntry) -> io::Result<(u64, Handle)> {
    let handle = Handle::of(&entry.path)?;
    if handle.metadata()?.is_dir() && !names::is_empty(&entry.path)? {
        return Err(errno(libc::ENOTEMPTY));
    }
    Ok((state.inodes.find(entry)?, handle))
}

fn record_removal(state: &mut State, number: u64, entry: &DirectoryEntry, handle: Handle) -> io::Result<()> {
    state.record(number, Event::Touched);
    let has_unknown_name = state.inodes.unlink(number, entry, handle) && attributes(state, number)?.links > 0;
    // Without a known name, the file could not be found for a later write-back.
    if has_unknown_name {
        state.release_all()?;
        state.inodes.write_back(number, Unsynced::write_back)?;
    }
    Ok(())
}

/// Returns whether SIGKILL is pending for a thread, or the thread is gone (proc_pid_status(5)).
fn is_being_killed(thread: u32) -> bool {
    match crate::proc::status(thread) {
        // These are the pending signals of the thread and of its process. Signal `n` has bit `n - 1`.
        Ok(status) => (status.sigpnd | status.shdpnd) >> (libc::SIGKILL - 1) & 1 == 1,
        // The id is 0 for requests of the kernel itself, and of processes that this one cannot see.
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

fn errno(error: i32) -> io::Error {
    io::Error::from_raw_os_error(error)
}

/// Returns whether this process is root in its user namespace.
pub fn is_root() -> bool {
    File::open("/proc/self/status").and_then(|file| file.metadata()).is_ok_and(|status| status.uid() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[test]
    fn a_directory_always_contains_a_file_that_is_replaced_by_a_rename() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir(&data).unwrap();
        let volume = Volume::new(&data, NameDurability::Kept).unwrap();
        let file = OsStr::new("file");
        let new = OsStr::new("new");
        let attributes = NewFileAttributes { uid: 0, gid: 0, mode: 0o600 };
        let create = |name| volume.make(ROOT, name, attributes, |path| fs::write(path, "")).unwrap().number;
        let mut replaced = create(file);
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for _ in 0..2_000 {
                    let number = create(new);
                    volume.rename((ROOT, new), (ROOT, file), Occupied::Replace).unwrap();
                    volume.forget(std::mem::replace(&mut replaced, number), 1);
                }
            });
            while !writer.is_finished() {
                let entries = volume.list(ROOT).unwrap();
                assert!(entries.iter().any(|entry| entry.name == file), "{entries:?}");
            }
        });
    }
}
