//! Changes of names in directories that a power cut would undo.
//!
//! A creation, removal or rename is applied to the backing directory at once, and recorded in an undo log,
//! the `Journal`. A removed or replaced file is moved to a directory beside the disk, the *attic*, so that it
//! can come back. A commit drops the oldest records and deletes their files from the attic. A power cut
//! undoes the remaining records, newest first.

use super::kernel;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What a power cut does to unsynced changes of names (files created, renamed, removed).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameDurability {
    /// They survive: every change of a name is durable at once. No real file system guarantees that.
    Kept,
    /// They are undone, as on a journaling file system (XFS; ext4 keeps at least as much): changes reach the
    /// disk in the order in which they were made, and syncing a directory or a file makes every change
    /// durable up to the last one that concerns it.
    Journaled,
}

/// An entry of a directory: where a file has or had a name.
#[derive(Debug, Clone)]
pub struct DirectoryEntry {
    /// The inode number by which the kernel refers to the directory: `ROOT` for the one at which the disk is
    /// mounted.
    pub directory: u64,
    /// The name of the entry.
    pub name: OsString,
    /// Its path below the disk. Changes are undone in reverse order, so later renames of directories do not
    /// matter.
    pub relative: PathBuf,
    /// Its path in the backing directory.
    pub path: PathBuf,
}

/// The unsynced creations, renames and removals of files, in the order in which they were made, so that a
/// power cut can undo them. Until the removal of a file is durable, the file is kept in a separate directory,
/// the attic.
#[derive(Debug)]
pub struct Journal {
    names: NameDurability,
    changes: Vec<Change>,
    /// How many changes were ever made.
    made: u64,
    /// The time that new changes get.
    pub now: Duration,
    /// The directory with files that were removed, but not durably yet.
    attic: PathBuf,
    /// How many files were ever moved there.
    stored: u64,
    /// How many names each file has there, by its inode number.
    removed: BTreeMap<u64, u64>,
}

/// A removed file in the attic.
#[derive(Debug)]
struct Stored {
    number: u64,
    path: PathBuf,
}

#[derive(Debug)]
struct Change {
    /// The inode number of the file that was created, removed or renamed.
    child: u64,
    what: ChangeKind,
    time: Duration,
}

#[derive(Debug)]
enum ChangeKind {
    Made { entry: DirectoryEntry },
    Removed { entry: DirectoryEntry, stored: Stored },
    Renamed { from: DirectoryEntry, to: DirectoryEntry, replaced: Option<Stored> },
    Exchanged { from: DirectoryEntry, to: DirectoryEntry },
}

impl Journal {
    /// Returns an empty journal. `names` says whether changes can be undone at all. `attic` is the path of
    /// the directory for removed files. It must be on the same file system as the files, and is created when
    /// it is needed. Files that a killed process left there had been removed, and are deleted.
    pub fn new(names: NameDurability, attic: &Path) -> io::Result<Journal> {
        match fs::remove_dir_all(attic) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(Journal {
                names,
                changes: Vec::new(),
                made: 0,
                now: Duration::ZERO,
                attic: attic.to_owned(),
                stored: 0,
                removed: BTreeMap::new(),
            }),
        }
    }

    /// Returns how many changes a power cut could undo.
    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns how many changes were ever made.
    pub fn made(&self) -> u64 {
        self.made
    }

    /// Returns how many of the first `made` changes a power cut could undo.
    pub fn unsynced_among(&self, made: u64) -> usize {
        self.len().saturating_sub(self.made.saturating_sub(made) as usize)
    }

    /// Returns how many of the links of a file exist only so that their removal can be undone.
    pub fn removed_links(&self, number: u64) -> u64 {
        self.removed.get(&number).copied().unwrap_or(0)
    }

    /// Records that a new file, directory or link with this inode number was created at `entry`.
    pub fn record_creation(&mut self, child: u64, entry: DirectoryEntry) -> io::Result<()> {
        self.note(child, ChangeKind::Made { entry })
    }

    /// Removes `entry`, which has the inode number `child`. If it is a directory, the caller
    /// must have checked that it is empty.
    pub fn remove(&mut self, child: u64, entry: DirectoryEntry) -> io::Result<()> {
        let stored = self.store(child, &entry.path)?;
        self.note(child, ChangeKind::Removed { entry, stored })
    }

    /// Renames the entry `from`, which has the inode number `child`, to `to`. `replaces` is the inode number
    /// of the entry at `to`, if there is one.
    pub fn rename(
        &mut self,
        child: u64,
        from: DirectoryEntry,
        to: DirectoryEntry,
        replaces: Option<u64>,
    ) -> io::Result<()> {
        let replaced = match replaces {
            Some(number) => Some(self.store(number, &to.path)?),
            None => None,
        };
        if let Err(error) = fs::rename(&from.path, &to.path) {
            if let Some(stored) = replaced {
                fs::rename(self.release(stored), &to.path)?;
            }
            return Err(error);
        }
        self.note(child, ChangeKind::Renamed { from, to, replaced })
    }

    /// Exchanges the entry `from`, which has the inode number `child`, with the entry `to`.
    pub fn exchange(&mut self, child: u64, from: DirectoryEntry, to: DirectoryEntry) -> io::Result<()> {
        kernel::exchange(&from.path, &to.path)?;
        self.note(child, ChangeKind::Exchanged { from, to })
    }

    /// Makes durable every change up to the last of the first `count` that concerns the file or directory
    /// with this inode number.
    pub fn sync(&mut self, number: u64, count: usize) -> io::Result<()> {
        let last = self.changes[..count].iter().rposition(|change| change.concerns(number));
        self.commit(last.map_or(0, |last| last + 1))
    }

    /// Makes the first `count` changes durable, so that a power cut no longer undoes them.
    pub fn commit(&mut self, count: usize) -> io::Result<()> {
        let durable: Vec<Change> = self.changes.drain(..count.min(self.changes.len())).collect();
        for change in durable {
            if let ChangeKind::Removed { stored, .. } | ChangeKind::Renamed { replaced: Some(stored), .. } =
                change.what
            {
                remove(&self.release(stored))?;
            }
        }
        Ok(())
    }

    /// Makes all changes durable and removes the attic, until it is needed again.
    pub fn close(&mut self) -> io::Result<()> {
        self.commit(self.changes.len())?;
        match fs::remove_dir(&self.attic) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Undoes every change that is not durable, the last one first, as a power cut does. Returns the
    /// directory entries that this has changed, each with the time of its change.
    pub fn undo(&mut self) -> io::Result<Vec<(DirectoryEntry, Duration)>> {
        let mut touched = Vec::new();
        while let Some(change) = self.changes.pop() {
            touched.extend(self.revert(change.what)?.into_iter().map(|entry| (entry, change.time)));
        }
        Ok(touched)
    }

    /// Appends a change to the journal. If names are always durable, commits it at once.
    fn note(&mut self, child: u64, what: ChangeKind) -> io::Result<()> {
        self.changes.push(Change { child, what, time: self.now });
        self.made += 1;
        if self.names == NameDurability::Kept { self.commit(1) } else { Ok(()) }
    }

    /// Moves the file at `path`, which has this inode number, to the attic.
    fn store(&mut self, number: u64, path: &Path) -> io::Result<Stored> {
        match fs::create_dir(&self.attic) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        self.stored += 1;
        let stored = self.attic.join(self.stored.to_string());
        fs::rename(path, &stored)?;
        *self.removed.entry(number).or_default() += 1;
        Ok(Stored { number, path: stored })
    }

    /// Returns the path of a file that is about to leave the attic.
    fn release(&mut self, Stored { number, path }: Stored) -> PathBuf {
        match self.removed_links(number) {
            0 | 1 => self.removed.remove(&number),
            links => self.removed.insert(number, links - 1),
        };
        path
    }

    fn revert(&mut self, change: ChangeKind) -> io::Result<Vec<DirectoryEntry>> {
        match change {
            ChangeKind::Made { entry } => remove(&entry.path).map(|()| vec![entry]),
            ChangeKind::Removed { entry, stored } => {
                fs::rename(self.release(stored), &entry.path).map(|()| vec![entry])
            }
            ChangeKind::Renamed { from, to, replaced } => {
                fs::rename(&to.path, &from.path)?;
                if let Some(stored) = replaced {
                    fs::rename(self.release(stored), &to.path)?;
                }
                Ok(vec![from, to])
            }
            ChangeKind::Exchanged { from, to } => {
                kernel::exchange(&from.path, &to.path).map(|()| vec![from, to])
            }
        }
    }
}

impl Change {
    /// Returns whether the inode with this number is the changed file, or a directory that the change
    /// modifies.
    fn concerns(&self, number: u64) -> bool {
        let within = match &self.what {
            ChangeKind::Made { entry } | ChangeKind::Removed { entry, .. } => entry.directory == number,
            ChangeKind::Renamed { from, to, .. } | ChangeKind::Exchanged { from, to } => {
                from.directory == number || to.directory == number
            }
        };
        within || self.child == number
    }
}

/// Removes a file or an empty directory.
fn remove(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() { fs::remove_dir(path) } else { fs::remove_file(path) }
}

/// Returns whether a directory is empty.
pub fn is_empty(directory: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(directory)?.next().is_none())
}

/// Returns the path of the attic, the directory for removed files, of a disk over `directory`: beside it, so
/// that both are on the same file system.
pub fn attic_of(directory: &Path) -> PathBuf {
    let mut name = directory.file_name().unwrap_or(OsStr::new("root")).to_owned();
    name.push(".removed");
    directory.with_file_name(name)
}
