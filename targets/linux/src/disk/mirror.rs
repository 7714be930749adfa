//! A lossy disk without a mount, for programs whose system calls are traced.
//!
//! The programs work on ordinary files. Each change is repeated on a [`Volume`] over a second directory, which therefore has what
//! is durable, by the rules of the mounted disk. After a power cut, the ordinary files are made equal to those.

use super::durability::{DiskModel, Event, SyncScope};
use super::faults::{DiskCounters, DiskFaults, PowerCut};
use super::handle::Handle;
use super::inodes::ROOT;
use super::kernel;
use super::mappings::COLLECT_INTERVAL;
use super::names::{NameDurability, attic_of};
use super::unsynced::read_plain;
use super::volume::{AttributeChanges, Attributes, NewFileAttributes, Volume};
use history::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use super::volume::Occupied;

/// The unit in which the kernel writes back what was changed through a mapping, and how much is compared or copied at once.
const PAGE: usize = 4096;
const CHUNK: usize = 64 * PAGE;

/// The device and the inode number of an ordinary file.
pub type FileId = (u64, u64);

pub fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

/// A name in an ordinary directory.
#[derive(Debug)]
pub struct Place {
    pub directory: FileId,
    pub name: OsString,
    /// A path by which this process finds it.
    pub path: PathBuf,
    /// What had this name before the change.
    pub before: Option<Metadata>,
    /// Keeps `path` valid.
    pub _handle: File,
}

/// What a system call does to files.
#[derive(Debug)]
pub enum Change {
    /// The data in this range is written. `is_direct` stands for `O_DIRECT`.
    Write {
        file: Metadata,
        path: PathBuf,
        range: Range<u64>,
        is_direct: bool,
    },
    Resize {
        file: Metadata,
        length: u64,
    },
    Allocate {
        file: Metadata,
        range: Range<u64>,
        zeroes: bool,
        extends: bool,
    },
    /// A file, a directory or a symbolic link is made.
    Create(Place),
    Link {
        file: Metadata,
        to: Place,
    },
    Remove(Place),
    Rename {
        from: Place,
        to: Place,
        occupied: Occupied,
    },
}

impl Change {
    /// Returns the files whose contents change, which are directories for changes of names.
    pub fn subjects(&self) -> Vec<FileId> {
        match self {
            Change::Write { file, .. } | Change::Resize { file, .. } | Change::Allocate { file, .. } => {
                vec![id_of(file)]
            }
            Change::Create(place) | Change::Remove(place) | Change::Link { to: place, .. } => {
                vec![place.directory]
            }
            Change::Rename { from, to, .. } => vec![from.directory, to.directory],
        }
    }

    /// Returns the file that loses its last name, if one does.
    pub fn deleted(&self) -> Option<FileId> {
        let before = match self {
            Change::Remove(place) => place.before.as_ref(),
            Change::Rename { from, to, occupied: Occupied::Replace } => to
                .before
                .as_ref()
                .filter(|to| from.before.as_ref().is_none_or(|from| id_of(from) != id_of(to))),
            _ => None,
        };
        before.filter(|file| file.is_dir() || file.nlink() == 1).map(id_of)
    }
}

/// The disk of one node.
#[derive(Debug)]
pub struct Mirror {
    pub faults: DiskFaults,
    pub counters: DiskCounters,
    ordinary: PathBuf,
    durable: PathBuf,
    volume: Volume,
    /// The number that the volume has for each ordinary file. Others, such as sockets, are left as they are.
    numbers: BTreeMap<FileId, u64>,
    /// The ordinary files that programs have mapped for writing, by their numbers.
    mapped: BTreeMap<u64, File>,
    now: Duration,
    collected_at: Duration,
}

impl Mirror {
    /// Returns the disk for a directory, whose contents count as durable. Its durable state is kept beside that, until this is
    /// dropped.
    pub fn new(ordinary: &Path) -> io::Result<Mirror> {
        let durable = ordinary.with_extension("durable");
        super::snapshot(ordinary, &durable).map_err(io::Error::other)?;
        let mut mirror = Mirror {
            faults: DiskFaults::default(),
            counters: DiskCounters::default(),
            ordinary: ordinary.to_owned(),
            volume: Volume::new(&durable, NameDurability::Journaled)?,
            durable,
            numbers: BTreeMap::from([(id_of(&ordinary.metadata()?), ROOT)]),
            mapped: BTreeMap::new(),
            now: Duration::ZERO,
            collected_at: Duration::ZERO,
        };
        mirror.set_time(Duration::ZERO)?;
        mirror.set_model(DiskModel::default())?;

        // The ordinary files are made anew, so that each has its twin.
        mirror.restore(ROOT, Path::new(""), &mut Restoration::default())?;
        Ok(mirror)
    }

    pub fn set_model(&mut self, model: DiskModel) -> io::Result<()> {
        self.volume.set_model(model)
    }

    /// Sets the time by which data ages.
    pub fn set_time(&mut self, now: Duration) -> io::Result<()> {
        (self.now, self.volume.state().stopped) = (now, Some(now));
        if now < self.collected_at + COLLECT_INTERVAL {
            return Ok(());
        }
        self.collect_all()
    }

    pub fn has(&self, file: FileId) -> bool {
        self.numbers.contains_key(&file)
    }

    /// Returns the path of a file, relative to the disk.
    pub fn path_of(&self, file: FileId) -> Option<PathBuf> {
        Some(self.volume.state().inodes.get(*self.numbers.get(&file)?).ok()?.path()?.to_owned())
    }

    /// Returns the counts of its requests, and of what is not synced now.
    pub fn all_counters(&self) -> DiskCounters {
        let DiskCounters { unsynced_files, unsynced_bytes, unsynced_names, .. } = self.volume.counters();
        DiskCounters { unsynced_files, unsynced_bytes, unsynced_names, ..self.counters }
    }

    /// Returns the error number with which the faults refuse a change, if they do.
    pub fn refusal(&mut self, change: &Change) -> Option<i32> {
        let grows = match change {
            Change::Write { file, range, .. } | Change::Allocate { file, range, .. } => {
                range.end > file.len()
            }
            Change::Resize { file, length } => *length > file.len(),
            Change::Create(_) | Change::Link { .. } => true,
            Change::Remove(_) | Change::Rename { .. } => return None,
        };
        self.counters.writes += u64::from(matches!(change, Change::Write { .. }));

        let error = self.faults.error_of_write(grows)?;
        self.counters.errors += 1;
        Some(error)
    }

    /// Repeats a change that the kernel has made.
    pub fn repeat(&mut self, change: &Change) -> io::Result<()> {
        let number = |file: FileId| self.numbers.get(&file).copied();
        let is_known = |place: &Place| place.before.as_ref().is_some_and(|file| self.has(id_of(file)));
        let Some(subject) = number(change.subjects()[0]) else { return Ok(()) };

        match change {
            Change::Write { path, range, is_direct, .. } => {
                let data = read_plain(&readable(path)?, range.start, (range.end - range.start) as usize)?;
                let event = if *is_direct { Event::WrittenDirectly } else { Event::Written(Duration::ZERO) };
                self.volume.write(subject, range.start, &data, event)?;
            }
            Change::Resize { length, .. } => {
                self.volume
                    .change(subject, AttributeChanges { size: Some(*length), ..Default::default() })?;
            }
            Change::Allocate { range, zeroes, extends, .. } => {
                self.volume.allocate(subject, range.clone(), *zeroes, *extends)?;
            }
            Change::Create(place) => self.create(subject, place)?,
            Change::Link { file, to } => {
                number(id_of(file)).map(|file| self.volume.link(file, subject, &to.name)).transpose()?;
            }
            Change::Remove(place) if is_known(place) => self.volume.remove(subject, &place.name)?,
            Change::Rename { from, to, occupied } if is_known(from) => {
                let target = number(to.directory).ok_or(io::ErrorKind::CrossesDevices)?;
                self.volume.rename((subject, &from.name), (target, &to.name), *occupied)?;
            }
            Change::Rename { to, .. } if is_known(to) => {
                number(to.directory).map(|directory| self.volume.remove(directory, &to.name)).transpose()?;
            }
            Change::Remove(_) | Change::Rename { .. } => {}
        }

        if let Some(number) = change.deleted().and_then(|file| self.numbers.remove(&file)) {
            self.mapped.remove(&number);
            self.volume.forget(number, u64::MAX);
        }
        Ok(())
    }

    fn create(&mut self, directory: u64, place: &Place) -> io::Result<()> {
        let made = fs::symlink_metadata(&place.path)?;
        let mode = made.mode() | if made.is_dir() { 0o700 } else { 0o600 };
        let attributes = NewFileAttributes { uid: made.uid(), gid: made.gid(), mode };

        let twin =
            self.volume.make(directory, &place.name, attributes, |twin| make_like(&place.path, twin))?;
        self.numbers.insert(id_of(&made), twin.number);
        Ok(())
    }

    /// Records that a descriptor of a file is closed.
    pub fn close(&mut self, file: FileId) {
        self.numbers.get(&file).into_iter().for_each(|number| self.volume.release(*number, false));
    }

    /// Records that a program can change the file at `path` through memory from now on.
    pub fn map(&mut self, file: FileId, path: &Path) -> io::Result<()> {
        let Some(number) = self.numbers.get(&file) else { return Ok(()) };
        self.mapped.insert(*number, readable(path)?);
        Ok(())
    }

    /// Repeats what programs have changed in a file through memory.
    fn collect(&self, number: u64) -> io::Result<()> {
        let Some(file) = self.mapped.get(&number) else { return Ok(()) };
        let event = Event::Written(self.now - self.collected_at);

        for offset in data_chunks(file)? {
            let (new, old) = (read_plain(file, offset, CHUNK)?, self.volume.read(number, offset, CHUNK)?);
            let pages = new.chunks(PAGE).zip(old.chunks(PAGE)).zip((offset..).step_by(PAGE));
            for ((page, _), offset) in pages.filter(|((new, old), _)| new != old) {
                self.volume.write(number, offset, page, event)?;
            }
        }
        Ok(())
    }

    fn collect_all(&mut self) -> io::Result<()> {
        self.mapped.keys().try_for_each(|number| self.collect(*number))?;
        self.collected_at = self.now;
        Ok(())
    }

    /// Makes a file durable, or with `None` the whole disk. `is_data_only` stands for fdatasync(2).
    pub fn sync(&mut self, file: Option<FileId>, is_data_only: bool) -> io::Result<()> {
        let scope = match file.and_then(|file| self.numbers.get(&file).copied()) {
            None => self.collect_all().map(|()| SyncScope::Everything)?,
            Some(number) => {
                self.collect(number)?;
                match self.volume.attributes(number)?.durable.is_dir() {
                    true => SyncScope::Directory(number),
                    false if is_data_only => SyncScope::Data(number),
                    false => SyncScope::File(number),
                }
            }
        };
        self.volume.state().guarded(|state| state.sync_requested(scope)).map(drop)
    }

    /// Loses the unsynced changes or, with a seed, a random part of them. The programs of the node must be gone.
    pub fn cut_power(&mut self, tear: Option<u64>) -> io::Result<PowerCut> {
        self.collect_all()?;
        self.mapped.clear();
        self.volume.state().catch_up()?;

        let changed = self.volume.state().unsynced().map(|(number, _)| number).collect();
        let (cut, _) = self.volume.lose(tear.map(Rng::new))?;

        self.volume = Volume::new(&self.durable, NameDurability::Journaled)?;
        self.volume.state().stopped = Some(self.now);
        self.volume.set_model(cut.model)?;

        let root = BTreeMap::from([(id_of(&self.ordinary.metadata()?), ROOT)]);
        let mut restoration = Restoration {
            before: std::mem::replace(&mut self.numbers, root),
            changed,
            paths: BTreeMap::new(),
        };
        self.restore(ROOT, Path::new(""), &mut restoration)?;
        Ok(PowerCut { sees_syncs: true, ..cut })
    }

    /// Makes an ordinary directory equal to the durable one with this number and relative path.
    fn restore(&mut self, number: u64, directory: &Path, restoration: &mut Restoration) -> io::Result<()> {
        let mut durable = BTreeMap::new();
        for (_, _, name) in self.volume.list(number)? {
            durable.insert(name.clone(), self.volume.look_up(number, &name)?);
        }

        for entry in fs::read_dir(self.ordinary.join(directory))? {
            let (entry, wanted) = entry.map(|entry| (entry.path(), durable.get(&entry.file_name())))?;
            let metadata = fs::symlink_metadata(&entry)?;
            let was = restoration.before.get(&id_of(&metadata));
            // A file with several names is made anew, so that a name which returns is linked to those that have stayed.
            let has_links = wanted.is_some_and(|twin| !twin.durable.is_dir() && twin.links > 1);
            if was != wanted.map(|twin| &twin.number) || has_links {
                if metadata.is_dir() { fs::remove_dir_all(&entry) } else { fs::remove_file(&entry) }?;
            }
        }

        for (name, Attributes { number, .. }) in durable {
            let relative = directory.join(name);
            let (ordinary, durable) = (self.ordinary.join(&relative), self.durable.join(&relative));
            let is_missing = fs::symlink_metadata(&ordinary).is_err();
            match restoration.paths.get(&number).filter(|_| is_missing) {
                Some(other_name) => fs::hard_link(other_name, &ordinary)?,
                None if is_missing => make_like(&durable, &ordinary)?,
                None => {}
            }

            let metadata = fs::symlink_metadata(&ordinary)?;
            self.numbers.insert(id_of(&metadata), number);
            if metadata.is_dir() {
                self.restore(number, &relative, restoration)?;
            } else if metadata.is_file() && (is_missing || restoration.changed.contains(&number)) {
                copy_contents(&File::open(&durable)?, &Handle::of(&ordinary)?.open()?)?;
            }
            restoration.paths.insert(number, ordinary);
        }
        Ok(())
    }
}

/// What is known while the ordinary files are made equal to the durable ones.
#[derive(Default)]
struct Restoration {
    /// The numbers of the ordinary files before the power cut.
    before: BTreeMap<FileId, u64>,
    /// The files that had unsynced changes.
    changed: BTreeSet<u64>,
    /// An ordinary path of each file that is done.
    paths: BTreeMap<u64, PathBuf>,
}

impl Drop for Mirror {
    fn drop(&mut self) {
        for directory in [attic_of(&self.durable), self.durable.clone()] {
            let _missing = fs::remove_dir_all(directory);
        }
    }
}

/// Opens a file for reading, also if its program has taken that permission away.
fn readable(path: &Path) -> io::Result<File> {
    File::open(path).or_else(|_| Handle::of(&path.canonicalize()?)?.open())
}

/// Makes an empty file, an empty directory or a symbolic link like `model`.
fn make_like(model: &Path, path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(model)?;
    if metadata.is_symlink() {
        return symlink(fs::read_link(model)?, path);
    }
    if metadata.is_dir() { fs::create_dir(path) } else { File::create_new(path).map(drop) }?;
    fs::set_permissions(path, metadata.permissions())
}

/// Returns the offsets of the chunks of a file that are not holes.
fn data_chunks(file: &File) -> io::Result<Vec<u64>> {
    let (length, mut chunks, mut offset) = (file.metadata()?.len(), Vec::new(), 0);
    while let Some(data) = kernel::next_data(file, offset).filter(|data| *data < length) {
        chunks.push(data / CHUNK as u64 * CHUNK as u64);
        offset = (data + 1).next_multiple_of(CHUNK as u64);
    }
    Ok(chunks)
}

fn copy_contents(from: &File, to: &File) -> io::Result<()> {
    to.set_len(0)?;
    to.set_len(from.metadata()?.len())?;
    data_chunks(from)?
        .into_iter()
        .try_for_each(|offset| to.write_all_at(&read_plain(from, offset, CHUNK)?, offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_a_power_cut_brings_back_is_linked_to_the_other_names_of_its_file() {
        for (removed, other) in [("a", "b"), ("b", "a"), ("a", "c/d")] {
            let top = tempfile::tempdir().unwrap();
            let data = top.path().join("data");
            let metadata = |name: &str| data.join(name).metadata().unwrap();
            fs::create_dir_all(data.join("c")).unwrap();
            fs::write(data.join(removed), "text").unwrap();
            let mut mirror = Mirror::new(&data).unwrap();
            let place = |name: &str| {
                let path = data.join(name);
                let directory = File::open(path.parent().unwrap()).unwrap();
                Place {
                    directory: id_of(&directory.metadata().unwrap()),
                    name: path.file_name().unwrap().to_owned(),
                    before: path.metadata().ok(),
                    path,
                    _handle: directory,
                }
            };

            let link = Change::Link { file: metadata(removed), to: place(other) };
            fs::hard_link(data.join(removed), data.join(other)).unwrap();
            mirror.repeat(&link).unwrap();
            mirror.sync(None, false).unwrap();

            let removal = Change::Remove(place(removed));
            fs::remove_file(data.join(removed)).unwrap();
            mirror.repeat(&removal).unwrap();
            mirror.cut_power(None).unwrap();

            assert_eq!(id_of(&metadata(removed)), id_of(&metadata(other)), "{removed} and {other}");
            assert_eq!(fs::read_to_string(data.join(other)).unwrap(), "text");
        }
    }
}
