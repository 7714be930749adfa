//! The state of a lossy disk and the effect of each request, independent of the FUSE protocol.

use super::faults::{DiskCounters, DiskFaults, PowerCutLosses};
use super::inodes::{Inodes, ROOT};
use super::kernel;
use super::names::{self, DirectoryEntry, Journal, NameDurability};
use fuser::FileAttr;
use history::Rng;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown, lchown, symlink};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The state of a lossy disk: its files, unsynced changes, faults and counters. What was synced is in the backing
/// directory, over which the disk is mounted. The arguments `number` and `parent` are inode numbers.
#[derive(Debug)]
pub struct Volume {
    state: Mutex<State>,
    /// Notified when the faults have changed and after a power cut: both can end the delay of a sync.
    changed: Condvar,
    /// Whether this process may change the owner of files.
    privileged: bool,
}

#[derive(Debug)]
struct State {
    inodes: Inodes,
    names: Journal,
    faults: DiskFaults,
    counters: DiskCounters,
    /// How many power cuts there were: a sync that began before the last one has no effect.
    power_cuts: u64,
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
    /// The new access and modification times; each may be missing.
    pub times: fs::FileTimes,
    /// Whether `times` contains a time.
    pub retimed: bool,
}

/// The directory entries that a simulated power cut has changed: the inode number of the directory, and the name. The
/// kernel must remove them from its cache.
pub type ChangedEntries = Vec<(u64, OsString)>;

/// The entries of a directory: inode number, file type (`None` if it cannot be read) and name.
pub type Listing = Vec<(u64, Option<fs::FileType>, OsString)>;

impl Volume {
    /// Returns the state of a disk that was just mounted over the directory `root`. `names` selects whether a power cut also
    /// reverts creations, renames and removals of files.
    ///
    /// # Errors
    /// If `root` is not a directory or cannot be opened, or if removed files that a killed process left beside it cannot be
    /// deleted.
    pub fn new(root: &Path, names: NameDurability) -> io::Result<Volume> {
        let root = root.canonicalize()?;
        let inodes = Inodes::new(&root)?;
        let names = Journal::new(names, &names::attic_of(&root))?;
        let (faults, counters) = (DiskFaults::default(), DiskCounters::default());
        let state = Mutex::new(State { inodes, names, faults, counters, power_cuts: 0 });
        Ok(Volume { state, changed: Condvar::new(), privileged: is_root() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A panic in one request must not block the whole disk.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the attributes of the entry called `name` in the directory `parent`, and counts a new reference of the
    /// kernel to it.
    pub fn look_up(&self, parent: u64, name: &OsStr) -> io::Result<FileAttr> {
        self.state().inodes.look_up(parent, name)
    }

    /// Drops `times` references of the kernel to the inode with this number.
    pub fn forget(&self, number: u64, times: u64) {
        self.state().inodes.forget(number, times);
    }

    /// Returns the attributes of the file with this inode number, such as its length and owner, as the kernel expects them.
    pub fn attributes(&self, number: u64) -> io::Result<FileAttr> {
        self.state().inodes.attributes(number)
    }

    /// Changes attributes of the file with this inode number, and returns them all. A power cut undoes a change of the length;
    /// other attributes are durable at once.
    pub fn change(&self, number: u64, changes: AttributeChanges) -> io::Result<FileAttr> {
        let mut state = self.state();
        if let Some(size) = changes.size {
            let grows = size > state.inodes.attributes(number)?.size;
            state.writable(grows)?;
            state.inodes.get(number)?.change()?.resize(size);
        }
        let inode = state.inodes.get(number)?;
        if let Some(mode) = changes.mode {
            fs::set_permissions(inode.handle.path(), Permissions::from_mode(mode & 0o7777))?;
        }
        if changes.uid.is_some() || changes.gid.is_some() {
            chown(inode.handle.path(), changes.uid, changes.gid)?;
        }
        if changes.retimed && inode.target.is_none() {
            inode.open()?.set_times(changes.times)?;
        }
        state.inodes.attributes(number)
    }

    /// Returns the target of the symbolic link with this inode number.
    pub fn target(&self, number: u64) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        let target = state.inodes.get(number)?.target.clone().ok_or_else(|| errno(libc::EINVAL))?;
        Ok(target.into_os_string().into_encoded_bytes())
    }

    /// Opens the file with this inode number, to check whether that is possible.
    pub fn open(&self, number: u64) -> io::Result<()> {
        self.state().inodes.get(number)?.open().map(drop)
    }

    /// Returns the entries of the directory with this inode number.
    pub fn list(&self, number: u64) -> io::Result<Listing> {
        use std::os::unix::fs::DirEntryExt;
        // Locked until the directory was read: a rename that replaces a file moves that file away first.
        let mut state = self.state();
        let path = state.inodes.get(number)?.handle.path();
        let entry = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            Ok((entry.ino(), entry.file_type().ok(), entry.file_name()))
        };
        fs::read_dir(path)?.map(entry).collect()
    }

    /// Creates a file called `name` in the directory `parent`, and returns its attributes. An existing file is used, unless
    /// `exclusive` forbids that.
    pub fn create(
        &self,
        parent: u64,
        name: &OsStr,
        attributes: NewFileAttributes,
        exclusive: bool,
    ) -> io::Result<FileAttr> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(0o600);
        let made = self.make(parent, name, attributes, |path| options.open(path).map(drop));
        match made {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && !exclusive => {
                self.look_up(parent, name)
            }
            made => made,
        }
    }

    /// Creates a directory called `name` in the directory `parent`, and returns its attributes.
    pub fn make_directory(
        &self,
        parent: u64,
        name: &OsStr,
        attributes: NewFileAttributes,
    ) -> io::Result<FileAttr> {
        self.make(parent, name, attributes, |path| fs::create_dir(path))
    }

    /// Creates a symbolic link to `target`, called `name`, in the directory `parent`, and returns its attributes.
    pub fn make_link(
        &self,
        parent: u64,
        name: &OsStr,
        attributes: NewFileAttributes,
        target: &Path,
    ) -> io::Result<FileAttr> {
        self.make(parent, name, attributes, |path| symlink(target, path))
    }

    fn make(
        &self,
        parent: u64,
        name: &OsStr,
        attributes: NewFileAttributes,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<FileAttr> {
        let mut state = self.state();
        let place = state.place(parent, name)?;
        if fs::symlink_metadata(place.path()).is_err() {
            state.writable(true)?;
        }
        let path = place.path();
        make(&path)?;
        if self.privileged {
            lchown(&path, Some(attributes.uid), Some(attributes.gid))?;
        }
        if !fs::symlink_metadata(&path)?.is_symlink() {
            fs::set_permissions(&path, Permissions::from_mode(attributes.mode & 0o7777))?;
        }
        let attributes = state.inodes.look_up(parent, name)?;
        state.names.record_creation(attributes.ino.0, place)?;
        Ok(attributes)
    }

    /// Creates a hard link to the file with this inode number, called `name`, in the directory `parent`, and returns the
    /// attributes of the file.
    pub fn link(&self, number: u64, parent: u64, name: &OsStr) -> io::Result<FileAttr> {
        let mut state = self.state();
        state.writable(true)?;
        let place = state.place(parent, name)?;
        kernel::link(&state.inodes.get(number)?.handle.path(), &place.path())?;
        state.names.record_creation(number, place)?;
        state.inodes.look_up(parent, name)
    }

    /// Removes the file called `name` from the directory `parent`.
    pub fn remove(&self, parent: u64, name: &OsStr) -> io::Result<()> {
        let mut state = self.state();
        let (child, place) = (state.inodes.find(parent, name)?, state.place(parent, name)?);
        state.names.remove(child, place)
    }

    /// Removes the directory called `name`, which must be empty, from the directory `parent`.
    pub fn remove_directory(&self, parent: u64, name: &OsStr) -> io::Result<()> {
        let mut state = self.state();
        let (child, place) = (state.inodes.find(parent, name)?, state.place(parent, name)?);
        if !names::is_empty(&place.path())? {
            return Err(errno(libc::ENOTEMPTY));
        }
        state.names.remove(child, place)
    }

    /// Renames an entry. `from` and `to` are the inode number of a directory and a name in it. An existing entry at
    /// `to` is replaced, unless `exclusive` forbids that.
    pub fn rename(&self, from: (u64, &OsStr), to: (u64, &OsStr), exclusive: bool) -> io::Result<()> {
        let mut state = self.state();
        let child = state.inodes.find(from.0, from.1)?;
        let (from, to) = (state.place(from.0, from.1)?, state.place(to.0, to.1)?);
        let there = fs::symlink_metadata(to.path()).ok();
        let itself = there.as_ref().is_some_and(|there| there.ino() == child);
        match &there {
            Some(_) if exclusive => return Err(errno(libc::EEXIST)),
            // Both names refer to the same file: POSIX says that nothing happens.
            Some(_) if itself => return Ok(()),
            Some(there) if there.is_dir() && !names::is_empty(&to.path())? => {
                return Err(errno(libc::ENOTEMPTY));
            }
            _ => {}
        }
        state.names.rename(child, from, to, there.is_some())
    }

    /// Returns `length` bytes of the file with this inode number, from `offset` on; fewer only at its end.
    pub fn read(&self, number: u64, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut state = self.state();
        state.counters.reads += 1;
        if state.faults.fail_reads {
            return Err(state.fail(libc::EIO));
        }
        let inode = state.inodes.get(number)?;
        let file = inode.open()?;
        match &inode.unsynced {
            Some(unsynced) => unsynced.read(&file, offset, length),
            None => super::unsynced::read_plain(&file, offset, length),
        }
    }

    /// Writes `data` at `offset` to the file with this inode number, in memory only.
    pub fn write(&self, number: u64, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.state();
        state.counters.writes += 1;
        let grows = offset + data.len() as u64 > state.inodes.attributes(number)?.size;
        state.writable(grows)?;
        state.inodes.get(number)?.change()?.write(offset, data);
        Ok(())
    }

    /// Extends the file with this inode number to at least this length in bytes, with zeros.
    pub fn reserve(&self, number: u64, length: u64) -> io::Result<()> {
        let mut state = self.state();
        let grows = length > state.inodes.attributes(number)?.size;
        state.writable(grows)?;
        if grows {
            state.inodes.get(number)?.change()?.resize(length);
        }
        Ok(())
    }

    /// Returns how long each sync has to be delayed; zero without that fault.
    pub fn sync_delay(&self) -> Duration {
        self.state().faults.sync_delay
    }

    /// Returns how many power cuts were simulated so far. A sync compares this number to detect a power cut since it began.
    pub fn power_cuts(&self) -> u64 {
        self.state().power_cuts
    }

    /// Delays a sync by this time; ends early when the disk is repaired, or its power is cut, because a process that waits for
    /// a sync cannot exit, not even if it is killed.
    /// `power_cuts` is what [`Volume::power_cuts`] returned when the sync began.
    pub fn delay_sync(&self, delay: Duration, power_cuts: u64) {
        let mut state = self.state();
        state.counters.delayed_syncs += 1;
        let is_slow =
            |state: &mut State| !state.faults.sync_delay.is_zero() && state.power_cuts == power_cuts;
        drop(self.changed.wait_timeout_while(state, delay, is_slow));
    }

    /// Makes the changes of the file or directory with this inode number durable; with `only_data`, as fdatasync(2) does.
    /// `power_cuts` is what [`Volume::power_cuts`] returned when the sync began: if there was a power cut since, this fails.
    pub fn sync(&self, number: u64, only_data: bool, power_cuts: u64) -> io::Result<()> {
        let file = {
            let mut state = self.state();
            state.counters.syncs += 1;
            if state.power_cuts != power_cuts {
                return Err(errno(libc::EIO));
            }
            if state.faults.fail_syncs {
                return Err(state.fail(libc::EIO));
            }
            let inode = state.inodes.get(number)?;
            inode.write_back()?;
            let file = inode.open()?;
            state.names.sync(number)?;
            file
        };
        // Without the lock, so that other requests go on. It takes as long as a sync of the machine's own disk.
        if only_data { file.sync_data() } else { file.sync_all() }
    }

    /// Writes all unsynced changes to the backing directory, so that a later power cut does not affect them.
    pub fn write_back(&self) -> io::Result<()> {
        let mut state = self.state();
        let settled: Vec<io::Result<()>> = state.inodes.iter_mut().map(|inode| inode.write_back()).collect();
        state.names.close()?;
        state.inodes.sweep();
        settled.into_iter().collect()
    }

    /// Simulates a power cut: loses the unsynced changes, or, with `rng`, a random part of them. Returns what was lost, and
    /// the directory entries that have changed.
    pub fn lose(&self, mut rng: Option<Rng>) -> io::Result<(PowerCutLosses, ChangedEntries)> {
        let mut state = self.state();
        state.power_cuts += 1;
        self.changed.notify_all();
        state.inodes.sweep();
        let mut lost = PowerCutLosses::default();
        for inode in state.inodes.iter_mut() {
            let Some(unsynced) = inode.unsynced.take() else { continue };
            let kept = match &mut rng {
                Some(rng) => unsynced.tear(&*inode.open()?, rng)?,
                None => 0,
            };
            let same = unsynced.bytes() == kept && inode.open()?.metadata()?.len() == unsynced.size;
            lost.files += u64::from(!same);
            lost.bytes += unsynced.bytes() - kept;
            lost.kept += kept;
        }
        let changes = state.names.len();
        let kept = rng.map_or(0, |mut rng| rng.below(changes as u64 + 1) as usize);
        state.names.commit(kept)?;
        lost.names = (changes - kept) as u64;
        let renamed = state.names.undo()?;
        state.inodes.sweep();
        Ok((lost, renamed.into_iter().map(|place| (place.number, place.name)).collect()))
    }

    /// Replaces the faults of the disk by these, and returns the old ones; the default has none.
    pub fn set_faults(&self, faults: DiskFaults) -> DiskFaults {
        let before = std::mem::replace(&mut self.state().faults, faults);
        self.changed.notify_all();
        before
    }

    /// Returns counts of all requests to the disk so far, and of the data that is not synced now.
    pub fn counters(&self) -> DiskCounters {
        let mut state = self.state();
        state.inodes.sweep();
        let mut counters = DiskCounters { unsynced_names: state.names.len() as u64, ..state.counters };
        for unsynced in state.inodes.iter_mut().filter_map(|inode| inode.unsynced.as_ref()) {
            counters.unsynced_files += 1;
            counters.unsynced_bytes += unsynced.bytes();
        }
        counters
    }

    /// Returns the numbers of all inodes that the kernel may have cached, so that the caller can empty its cache.
    pub fn numbers(&self) -> Vec<u64> {
        self.state().inodes.numbers()
    }

    /// Returns the size and the free space of the disk. With the fault `full` no space is free.
    pub fn space(&self) -> io::Result<libc::statvfs> {
        let mut state = self.state();
        let mut space = kernel::space(&state.inodes.get(ROOT)?.handle.path())?;
        if state.faults.full {
            (space.f_bfree, space.f_bavail) = (0, 0);
        }
        Ok(space)
    }
}

impl State {
    fn place(&mut self, parent: u64, name: &OsStr) -> io::Result<DirectoryEntry> {
        let handle = Arc::clone(&self.inodes.get(parent)?.handle);
        Ok(DirectoryEntry { number: parent, handle, name: name.to_owned() })
    }

    /// Checks whether a write is possible, or one that needs more space.
    fn writable(&mut self, grows: bool) -> io::Result<()> {
        match self.faults {
            DiskFaults { fail_writes: true, .. } => Err(self.fail(libc::EIO)),
            DiskFaults { full: true, .. } if grows => Err(self.fail(libc::ENOSPC)),
            _ => Ok(()),
        }
    }

    fn fail(&mut self, error: i32) -> io::Error {
        self.counters.errors += 1;
        errno(error)
    }
}

/// Returns an error with this number. The kernel needs an error number, and errors without one would become EIO.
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
        let place = tempfile::tempdir().unwrap();
        let data = place.path().join("data");
        fs::create_dir(&data).unwrap();
        let volume = Volume::new(&data, NameDurability::Kept).unwrap();
        let (file, new) = (OsStr::new("file"), OsStr::new("new"));
        let attributes = NewFileAttributes { uid: 0, gid: 0, mode: 0o600 };
        volume.create(ROOT, file, attributes, true).unwrap();
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for _ in 0..2_000 {
                    volume.create(ROOT, new, attributes, true).unwrap();
                    volume.rename((ROOT, new), (ROOT, file), false).unwrap();
                }
            });
            while !writer.is_finished() {
                let entries = volume.list(ROOT).unwrap();
                assert!(entries.iter().any(|(_, _, name)| name == file), "{entries:?}");
            }
        });
    }
}
