//! A lossy disk without a mount, for programs whose system calls are traced.
//!
//! The programs work on ordinary files. Each change is repeated on a [`Volume`] over a second directory,
//! which therefore has what is durable, by the rules of the mounted disk. After a power cut, the ordinary
//! files are made equal to those.
//!
//! An *ordinary* file is one that the programs see. Its *twin* is the file that stands for it in the volume,
//! and its *number* is the inode number of that twin. For each traced call, `Mirror::refusal` first decides
//! whether a fault fails it. Otherwise the kernel executes the call, and `Mirror::repeat` applies it to the
//! twin. Writes through memory mappings are not traced: they are *collected* by comparing the file with its
//! twin.

mod change;
mod copies;
mod layers;
mod restoration;
#[cfg(test)]
mod tests;

use super::durability::{DiskModel, Event, SyncScope};
use super::faults::{DiskCounters, DiskFaults, PowerCut};
use super::inodes::ROOT;
use super::mappings::COLLECT_INTERVAL;
use super::names::{NameDurability, attic_of};
use super::state::{BegunSync, State};
use super::unsynced::{read_at, read_plain};
use super::volume::{AttributeChanges, NewFileAttributes, Volume};
use copies::{CHUNK, PAGE, SavedAttributes, copy_contents, data_chunks, make_like, readable};
use history::Rng;
use restoration::Restoration;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use super::volume::Occupied;
pub use change::{Change, Dentry, FileId, id_of};

/// How many ordinary files are kept open for their next write.
const OPEN_FILES: usize = 32;

/// A sync that has begun. It has no effect unless its disk finishes it before the next power cut.
#[derive(Debug)]
pub struct PendingSync(Option<BegunSync>);

/// The file in the volume that stands for an ordinary file.
#[derive(Debug, Clone, Copy)]
struct Twin {
    number: u64,
    is_directory: bool,
}

/// The disk of one node.
#[derive(Debug)]
pub struct Mirror {
    pub faults: DiskFaults,
    pub counters: DiskCounters,
    ordinary: PathBuf,
    durable: PathBuf,
    volume: Volume,
    /// The twin of each ordinary file. Files without one, such as bound sockets, are left as they are.
    twins: BTreeMap<FileId, Twin>,
    /// The attributes of deleted files, which a power cut may bring back, by their numbers.
    deleted: BTreeMap<u64, SavedAttributes>,
    /// Some ordinary files that were written recently, by their numbers.
    open: BTreeMap<u64, File>,
    /// The ordinary files that programs have mapped for writing, by their numbers.
    mapped: BTreeMap<u64, File>,
    layers: layers::Layers,
    now: Duration,
    /// When the writes through mappings were last collected from all files.
    collected_at: Duration,
}

impl Mirror {
    /// Returns the disk for a directory, whose contents count as durable. Its durable state is kept beside
    /// that, until this is dropped.
    pub fn new(ordinary: &Path) -> io::Result<Mirror> {
        let durable = ordinary.with_extension("durable");
        fs::create_dir(&durable)?;
        let mut mirror = Mirror {
            faults: DiskFaults::default(),
            counters: DiskCounters::default(),
            ordinary: ordinary.to_owned(),
            volume: volume_over(&durable, Duration::ZERO)?,
            durable,
            twins: BTreeMap::from([(
                id_of(&ordinary.metadata()?),
                Twin { number: ROOT, is_directory: true },
            )]),
            deleted: BTreeMap::new(),
            open: BTreeMap::new(),
            mapped: BTreeMap::new(),
            layers: layers::Layers::default(),
            now: Duration::ZERO,
            collected_at: Duration::ZERO,
        };

        mirror.adopt(ROOT, ordinary)?;
        mirror.set_model(DiskModel::default())?;
        Ok(mirror)
    }

    /// Creates twins for the files that were put into the empty disk without a traced call.
    pub fn adopt_all(&mut self) -> io::Result<()> {
        self.adopt(ROOT, &self.ordinary.clone())
    }

    /// Creates twins for everything below the ordinary directory at `path`. `directory` is the number of its
    /// twin.
    fn adopt(&mut self, directory: u64, path: &Path) -> io::Result<()> {
        // The order of a listing differs between file systems. Sorting makes the order of creation
        // reproducible.
        let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name();
            let path = entry.path();
            let metadata = entry.metadata()?;
            if let Some(number) = self.number(id_of(&metadata)) {
                self.volume.link(number, directory, &name)?;
                continue;
            }

            let number = self.create(directory, &name, &path)?;
            if metadata.is_dir() {
                self.adopt(number, &path)?;
            } else if metadata.is_file() {
                copy_contents(&readable(&path)?, &*self.volume.state().inodes.open(number)?)?;
            }
        }
        Ok(())
    }

    /// Makes everything durable, and follows this model from now on.
    pub fn set_model(&mut self, model: DiskModel) -> io::Result<()> {
        for number in self.mapped.keys() {
            self.collect(*number)?;
        }
        self.volume.set_model(model)
    }

    /// Sets the time by which data ages.
    pub fn set_time(&mut self, now: Duration) -> io::Result<()> {
        self.now = now;
        self.volume.state().stopped = Some(now);
        if now < self.collected_at + COLLECT_INTERVAL {
            return Ok(());
        }
        self.collect_all()
    }

    pub fn has(&self, file: FileId) -> bool {
        self.twins.contains_key(&file)
    }

    /// Returns whether the disk has a regular file, durable or not.
    pub fn holds_files(&self) -> bool {
        self.volume.holds_files()
    }

    /// Returns the number of a file's twin. Unlike its [`FileId`], this outlasts a power cut.
    pub fn number(&self, file: FileId) -> Option<u64> {
        self.twins.get(&file).map(|twin| twin.number)
    }

    /// Returns all files with their numbers.
    pub fn numbers(&self) -> Vec<(FileId, u64)> {
        self.twins.iter().map(|(file, twin)| (*file, twin.number)).collect()
    }

    /// Returns the path of a file, relative to the disk.
    pub fn path_of(&self, file: FileId) -> Option<PathBuf> {
        Some(self.volume.state().inodes.get(self.number(file)?).ok()?.path()?.to_owned())
    }

    /// Returns the counts of its requests, and of what is not synced now.
    pub fn all_counters(&self) -> DiskCounters {
        let DiskCounters { unsynced_files, unsynced_bytes, unsynced_names, .. } = self.volume.counters();
        DiskCounters { unsynced_files, unsynced_bytes, unsynced_names, ..self.counters }
    }

    /// Returns the `errno` with which a disk fault fails this change, if it does. Call it before the kernel
    /// makes the change: it also saves the attributes of a file that the change deletes.
    pub fn refusal(&mut self, change: &Change) -> Option<i32> {
        let grows = match change {
            Change::Write { file, range, .. } | Change::Allocate { file, range, .. } => {
                range.end > file.len()
            }
            Change::Resize { file, length } => *length > file.len(),
            Change::Create(_) | Change::Link { .. } => true,
            Change::Remove(dentry) | Change::Rename { to: dentry, .. } => {
                let number = self.number(change.deleted()?)?;
                self.deleted.insert(number, SavedAttributes::of(&dentry.path, dentry.before.as_ref()?));
                return None;
            }
        };
        if matches!(change, Change::Write { .. }) {
            self.counters.writes += 1;
        }

        let error = self.faults.error_of_write(grows)?;
        self.counters.errors += 1;
        Some(error)
    }

    /// Repeats a change that the kernel has made.
    pub fn repeat(&mut self, change: &Change) -> io::Result<()> {
        let Some(subject) = self.number(change.subjects()[0]) else { return Ok(()) };

        match change {
            Change::Write { path, range, is_direct, .. } => {
                let data = self.read_ordinary(subject, path, range)?;
                let event = if *is_direct { Event::WrittenDirectly } else { Event::Written(Duration::ZERO) };
                self.volume.write(subject, range.start, data, event)?;
            }
            Change::Resize { length, .. } => {
                self.volume
                    .change(subject, AttributeChanges { size: Some(*length), ..Default::default() })?;
            }
            Change::Allocate { range, zeroes, extends, .. } => {
                self.volume.allocate(subject, range.clone(), *zeroes, *extends)?;
            }
            Change::Create(dentry) => {
                self.create(subject, &dentry.name, &dentry.path)?;
            }
            Change::Link { file, to } => {
                if let Some(number) = self.number(id_of(file)) {
                    self.volume.link(number, subject, &to.name)?;
                }
            }
            Change::Remove(dentry) if self.had_twin(dentry) => self.volume.remove(subject, &dentry.name)?,
            Change::Rename { from, to, occupied } if self.had_twin(from) => {
                let target = self.number(to.directory).ok_or(io::ErrorKind::CrossesDevices)?;
                self.volume.rename((subject, &from.name), (target, &to.name), *occupied)?;
            }
            Change::Rename { to, .. } if self.had_twin(to) => {
                if let Some(directory) = self.number(to.directory) {
                    self.volume.remove(directory, &to.name)?;
                }
            }
            Change::Remove(_) | Change::Rename { .. } => {}
        }

        if let Some(file) = change.deleted() {
            self.forget(file);
        }
        Ok(())
    }

    /// Returns whether the file that a directory entry named before a change has a twin.
    fn had_twin(&self, dentry: &Dentry) -> bool {
        dentry.before.as_ref().is_some_and(|file| self.has(id_of(file)))
    }

    fn forget(&mut self, file: FileId) {
        if let Some(Twin { number, .. }) = self.twins.remove(&file) {
            self.open.remove(&number);
            self.mapped.remove(&number);
            self.volume.forget(number, u64::MAX);
        }
    }

    fn read_ordinary(&mut self, number: u64, path: &Path, range: &Range<u64>) -> io::Result<Vec<u8>> {
        if self.open.len() > OPEN_FILES {
            self.open.clear();
        }
        let file = match self.open.entry(number) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(closed) => closed.insert(readable(path)?),
        };

        let mut data = vec![0; (range.end - range.start) as usize];
        read_at(file, range.start, &mut data).map(|()| data)
    }

    /// Makes an empty twin of the ordinary file at `path`, and returns its number.
    fn create(&mut self, directory: u64, name: &OsStr, path: &Path) -> io::Result<u64> {
        let made = fs::symlink_metadata(path)?;
        let mode = made.mode() | if made.is_dir() { 0o700 } else { 0o600 };
        let attributes = NewFileAttributes { uid: made.uid(), gid: made.gid(), mode };
        let number =
            self.volume.make(directory, name, attributes, |twin| make_like(path, &made, twin))?.number;

        // An earlier file may have had the number.
        self.deleted.remove(&number);
        self.twins.insert(id_of(&made), Twin { number, is_directory: made.is_dir() });
        Ok(number)
    }

    /// Records that a descriptor of a file is closed.
    pub fn close(&mut self, file: FileId) {
        if let Some(number) = self.number(file) {
            self.volume.release(number, false);
        }
    }

    /// Records that a program can change the file at `path` through memory from now on.
    pub fn map(&mut self, file: FileId, path: &Path) -> io::Result<()> {
        let Some(number) = self.number(file) else { return Ok(()) };
        self.mapped.insert(number, readable(path)?);
        Ok(())
    }

    /// Copies to the twin the pages of a mapped file that differ from it.
    fn collect(&self, number: u64) -> io::Result<()> {
        let Some(file) = self.mapped.get(&number) else { return Ok(()) };
        let event = Event::Written(self.now - self.collected_at);

        for offset in data_chunks(file)? {
            let new = read_plain(file, offset, CHUNK)?;
            let old = self.volume.read(number, offset, CHUNK)?;
            let pages = new.chunks(PAGE).zip(old.chunks(PAGE)).zip((offset..).step_by(PAGE));
            for ((page, _), offset) in pages.filter(|((new, old), _)| new != old) {
                self.volume.write(number, offset, page.to_vec(), event)?;
            }
        }
        Ok(())
    }

    fn collect_all(&mut self) -> io::Result<()> {
        for number in self.mapped.keys() {
            self.collect(*number)?;
        }
        self.collected_at = self.now;
        Ok(())
    }

    /// Begins a sync, and ends it at once.
    #[cfg(test)]
    pub fn sync(&mut self, file: Option<FileId>, is_data_only: bool) -> io::Result<()> {
        let sync = self.begin_sync(file, is_data_only)?;
        self.finish_sync(sync)
    }

    /// Begins to sync a file, or with `None` the whole disk. `is_data_only` stands for fdatasync(2).
    /// The sync covers the changes so far, and makes nothing durable yet.
    pub fn begin_sync(&mut self, file: Option<FileId>, is_data_only: bool) -> io::Result<PendingSync> {
        let scope = match file.map(|file| self.twins.get(&file)) {
            None => SyncScope::Everything,
            Some(None) => return Ok(PendingSync(None)),
            Some(Some(twin)) if twin.is_directory => SyncScope::Directory(twin.number),
            Some(Some(twin)) if is_data_only => SyncScope::Data(twin.number),
            Some(Some(twin)) => SyncScope::File(twin.number),
        };

        match scope.file() {
            Some(number) => self.collect(number)?,
            None => self.collect_all()?,
        }
        Ok(PendingSync(Some(self.volume.state().guarded(|state| state.begin_sync(scope))?)))
    }

    /// Makes durable what a sync covers. Syncs may finish in any order.
    pub fn finish_sync(&mut self, sync: PendingSync) -> io::Result<()> {
        let PendingSync(Some(sync)) = sync else { return Ok(()) };
        self.volume.state().guarded(|state| state.finish_sync(sync))
    }

    /// Loses the unsynced changes or, with a seed, a random part of them. The programs of the node must be
    /// gone.
    pub fn cut_power(&mut self, tear: Option<u64>) -> io::Result<PowerCut> {
        self.collect_all()?;
        self.mapped.clear();
        self.open.clear();
        self.volume.state().guarded(State::release_all)?;

        let changed = self.volume.state().unsynced().map(|(number, _)| number).collect();
        let (cut, _) = self.volume.lose(tear.map(Rng::new))?;
        self.layers.restore(&changed)?;
        self.volume = volume_over(&self.durable, self.now)?;
        self.volume.set_model(cut.model)?;

        let attributes = std::mem::take(&mut self.deleted);
        self.twins = Restoration::run(self, changed, attributes)?;
        Ok(PowerCut { sees_syncs: true, ..cut })
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        for directory in [attic_of(&self.durable), self.durable.clone()] {
            let _missing = fs::remove_dir_all(directory);
        }
    }
}

/// Returns a volume over the directory `durable`, with a clock that stands at `now`.
fn volume_over(durable: &Path, now: Duration) -> io::Result<Volume> {
    let volume = Volume::new(durable, NameDurability::Journaled)?;
    volume.state().stopped = Some(now);
    volume.state().inodes.keeps_times = false;
    Ok(volume)
}
