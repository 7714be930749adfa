//! The inodes of a lossy disk, which can lose unsynced data: the files and directories that the kernel has
//! looked up.
//!
//! Files are found by their paths, because a disk may have more files than a process has descriptors.

use super::handle::Handle;
use super::names::DirectoryEntry;
use super::unsynced::Unsynced;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The kernel's inode number of the mounted directory.
pub const ROOT: u64 = fuser::INodeNo::ROOT.0;

/// How many files of a disk are kept open for the next request.
const OPEN_FILES: usize = 32;

/// A file or directory that the kernel refers to, or that has unsynced changes.
#[derive(Debug, Default)]
pub struct Inode {
    /// Its known names, relative to the backing directory, over which the disk is mounted.
    paths: Vec<PathBuf>,
    /// Holds a file that has lost its last known name, for as long as the kernel refers to it.
    pinned: Option<Handle>,
    /// What a power cut would destroy; `None` if everything is synced.
    pub unsynced: Option<Unsynced>,
    /// When it last got an unsynced change, in the time of the rules.
    pub changed_at: Duration,
    /// How many references the kernel has (the lookup count of FUSE).
    lookups: u64,
    /// How often it is open for reading and writing, as it must be for changes through a mapping.
    pub mappers: u64,
}

/// The move of the file with this inode number from one path to another.
pub struct Rename<'p> {
    pub number: u64,
    pub from: &'p Path,
    pub to: &'p Path,
}

/// All inodes, by their numbers in the backing directory, over which the disk is mounted; the root by
/// [`ROOT`].
#[derive(Debug)]
pub struct Inodes {
    all: BTreeMap<u64, Inode>,
    /// Some files that were used recently.
    open: BTreeMap<u64, Arc<File>>,
    backing: Handle,
    /// The root's inode number in the backing directory.
    root: u64,
    /// The file system in which inode numbers are used unchanged.
    device: u64,
    /// The id of the one mount in which files are looked up: other mounts inside it are not served.
    mount: u64,
    /// Whether a write-back keeps the time of the last write, which only a mounted disk shows.
    pub keeps_times: bool,
}

impl Inodes {
    /// Returns the inodes of a disk that was just mounted over the directory `root`: only that of `root`
    /// itself.
    ///
    /// # Errors
    /// If `root` is not a directory, or cannot be opened.
    pub fn new(root: &Path) -> io::Result<Inodes> {
        let backing = Handle::of(&root.canonicalize()?)?;
        let metadata = backing.metadata()?;
        if !metadata.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        let number = metadata.ino();
        let device = metadata.dev();
        let mount = backing.mount_id()?;
        let root = Inode { paths: vec![PathBuf::new()], lookups: 1, ..Inode::default() };
        let all = BTreeMap::from([(ROOT, root)]);
        let open = BTreeMap::new();
        Ok(Inodes { all, open, backing, root: number, device, mount, keeps_times: true })
    }

    /// Returns the inode with this number.
    ///
    /// # Errors
    /// If there is none, which would be an error of the kernel.
    pub fn get(&mut self, number: u64) -> io::Result<&mut Inode> {
        self.all.get_mut(&number).ok_or_else(stale)
    }

    /// Returns a handle of the file with this number.
    ///
    /// # Errors
    /// If a power cut has removed it, or too many files are open.
    pub fn handle(&self, number: u64) -> io::Result<Handle> {
        let inode = self.all.get(&number).ok_or_else(stale)?;
        match (&inode.pinned, inode.paths.first()) {
            _ if number == ROOT => self.backing.try_clone(),
            (Some(pinned), _) => pinned.try_clone(),
            (None, Some(path)) => Handle::of(&self.backing.child(path.as_os_str())),
            (None, None) => Err(stale()),
        }
    }

    /// Returns the regular file or directory with this number, which is opened if necessary.
    pub fn open(&mut self, number: u64) -> io::Result<Arc<File>> {
        if let Some(file) = self.open.get(&number) {
            return Ok(Arc::clone(file));
        }
        if self.open.len() >= OPEN_FILES {
            self.open.clear();
        }
        let file = Arc::new(self.handle(number)?.open()?);
        self.open.insert(number, Arc::clone(&file));
        Ok(file)
    }

    /// Returns the metadata that the file with this number has in the backing directory.
    pub fn metadata(&self, number: u64) -> io::Result<Metadata> {
        match self.open.get(&number) {
            Some(file) => file.metadata(),
            None => self.handle(number)?.metadata(),
        }
    }

    /// Returns the length of the file with this number, with its unsynced changes.
    pub fn size(&mut self, number: u64) -> io::Result<u64> {
        match &self.get(number)?.unsynced {
            Some(unsynced) => Ok(unsynced.size),
            None => Ok(self.metadata(number)?.len()),
        }
    }

    /// Returns the entry called `name` in the directory `parent`, which need not exist.
    ///
    /// # Errors
    /// If the directory was removed.
    pub fn entry(&mut self, parent: u64, name: &OsStr) -> io::Result<DirectoryEntry> {
        let directory = self.get(parent)?.path().ok_or_else(|| io::Error::from_raw_os_error(libc::ENOENT))?;
        let relative = directory.join(name);
        let path = self.backing.child(relative.as_os_str());
        Ok(DirectoryEntry { directory: parent, name: name.to_owned(), relative, path })
    }

    /// Returns the inode number of the file at `entry`. Unlike [`Inodes::look_up`], this does not count a
    /// reference of the kernel.
    ///
    /// # Errors
    /// If there is no such entry, or another file system is mounted there.
    pub fn find(&self, entry: &DirectoryEntry) -> io::Result<u64> {
        let handle = Handle::of(&entry.path)?;
        let metadata = handle.metadata()?;
        if handle.mount_id()? != self.mount {
            return Err(io::Error::from_raw_os_error(libc::EXDEV));
        }
        if metadata.dev() != self.device {
            // In an overlay file system, files may have another device number, and then their inode numbers
            // may collide.
            return Ok(metadata.ino() ^ metadata.dev().rotate_left(32) ^ 1 << 63);
        }
        Ok(if metadata.ino() == self.root { ROOT } else { metadata.ino() })
    }

    /// Returns the inode number of the file at `entry`, and counts a new reference of the kernel to it.
    ///
    /// # Errors
    /// If there is no such entry, or another file system is mounted there.
    pub fn look_up(&mut self, entry: &DirectoryEntry) -> io::Result<u64> {
        let number = self.find(entry)?;
        let inode = self.all.entry(number).or_default();
        if !inode.paths.contains(&entry.relative) {
            inode.paths.push(entry.relative.clone());
        }
        inode.lookups += 1;
        inode.pinned = None;
        Ok(number)
    }

    /// Records that the file with this number has lost the name `entry`. `handle` refers to it. Returns
    /// whether no other name of it is known.
    pub fn unlink(&mut self, number: u64, entry: &DirectoryEntry, handle: Handle) -> bool {
        let Some(inode) = self.all.get_mut(&number) else { return false };
        inode.paths.retain(|path| *path != entry.relative);
        inode.pinned = if inode.paths.is_empty() { Some(handle) } else { None };
        inode.pinned.is_some()
    }

    /// Records renames that have happened at once.
    pub fn rename(&mut self, renames: &[Rename<'_>], moves_directory: bool) {
        if moves_directory {
            for inode in self.all.values_mut() {
                inode.follow(renames);
            }
            return;
        }
        for rename in renames {
            if let Some(inode) = self.all.get_mut(&rename.number) {
                inode.follow(renames);
            }
        }
    }

    /// Forgets the names at and below these entries, which a power cut has changed. The kernel looks them up
    /// again.
    pub fn forget_names(&mut self, changed: &[DirectoryEntry]) {
        let changed: std::collections::BTreeSet<&Path> =
            changed.iter().map(|entry| &*entry.relative).collect();
        for inode in self.all.values_mut() {
            inode.paths.retain(|path| !path.ancestors().any(|path| changed.contains(path)));
        }
        self.all.retain(|_, inode| inode.is_needed());
        self.open.clear();
    }

    /// Drops `times` references of the kernel to the inode with this number. Returns whether it is no longer
    /// needed.
    pub fn forget(&mut self, number: u64, times: u64) -> bool {
        if number == ROOT {
            return false;
        }
        let Some(inode) = self.all.get_mut(&number) else { return false };
        inode.lookups = inode.lookups.saturating_sub(times);
        if inode.is_needed() {
            return false;
        }
        self.open.remove(&number);
        self.all.remove(&number).is_some()
    }

    /// Returns all inodes with their numbers, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Inode)> {
        self.all.iter().map(|(number, inode)| (*number, inode))
    }

    /// Returns the unsynced changes of the file with this number, so that the caller can add one. `time` is
    /// the wall-clock time of that change, and `at` its time on the clock of the durability rules.
    pub fn change(&mut self, number: u64, time: SystemTime, at: Duration) -> io::Result<&mut Unsynced> {
        let length = self.size(number)?;
        let inode = self.get(number)?;
        let unsynced = inode.unsynced.get_or_insert_with(|| Unsynced::new(length));
        unsynced.changed = time;
        inode.changed_at = at;
        Ok(unsynced)
    }

    /// Lets `write` move unsynced changes of the file with this number to the backing directory, if it has
    /// any.
    ///
    /// # Errors
    /// If the file system fails; then they remain unsynced.
    pub fn write_back(
        &mut self,
        number: u64,
        write: impl FnOnce(&mut Unsynced, &File) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.all.get(&number).is_none_or(|inode| inode.unsynced.is_none()) {
            return Ok(());
        }
        let file = self.open(number)?;
        let keeps_times = self.keeps_times;
        let inode = self.get(number)?;
        let Some(unsynced) = &mut inode.unsynced else { return Ok(()) };

        write(unsynced, &file)?;
        if unsynced.is_empty() {
            if keeps_times {
                // Only the owner may set the time, and it is a detail.
                let _foreign = file.set_modified(unsynced.changed);
            }
            inode.unsynced = None;
            self.forget(number, 0);
        }
        Ok(())
    }
}

impl Inode {
    /// Returns a path of the file, relative to the disk; `None` if it was removed.
    pub fn path(&self) -> Option<&Path> {
        self.paths.first().map(PathBuf::as_path)
    }

    /// Changes each of its paths by the first rename that concerns that path.
    fn follow(&mut self, renames: &[Rename<'_>]) {
        for path in &mut self.paths {
            for Rename { from, to, .. } in renames {
                if let Ok(below) = path.strip_prefix(from) {
                    *path = to.components().chain(below.components()).collect();
                    break;
                }
            }
        }
    }

    /// Returns whether it is still in use: by the kernel, or because it has unsynced changes and still has a
    /// name.
    fn is_needed(&self) -> bool {
        self.lookups > 0 || self.unsynced.is_some() && !self.paths.is_empty()
    }
}

fn stale() -> io::Error {
    io::Error::from_raw_os_error(libc::ESTALE)
}
