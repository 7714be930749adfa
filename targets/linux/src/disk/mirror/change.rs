//! Describes the effect of a system call on ordinary files, in a form that the mirror of a disk can replay.

use crate::disk::volume::Occupied;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Identifies an ordinary file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId {
    pub device: u64,
    pub inode: u64,
}

pub fn id_of(metadata: &Metadata) -> FileId {
    FileId { device: metadata.dev(), inode: metadata.ino() }
}

/// A directory entry: a name in an ordinary directory, which may or may not exist yet.
#[derive(Debug)]
pub struct Dentry {
    pub directory: FileId,
    pub name: OsString,
    /// A path by which this process reaches the entry.
    pub path: PathBuf,
    /// The file that had this name before the change; `None` if the name was free.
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
    /// A file of any type is made.
    Create(Dentry),
    Link {
        file: Metadata,
        to: Dentry,
    },
    Remove(Dentry),
    Rename {
        from: Dentry,
        to: Dentry,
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
            Change::Create(dentry) | Change::Remove(dentry) | Change::Link { to: dentry, .. } => {
                vec![dentry.directory]
            }
            Change::Rename { from, to, .. } => vec![from.directory, to.directory],
        }
    }

    /// Returns the file that loses its last name, if one does.
    pub fn deleted(&self) -> Option<FileId> {
        let before = match self {
            Change::Remove(dentry) => dentry.before.as_ref(),
            Change::Rename { from, to, occupied: Occupied::Replace } => to
                .before
                .as_ref()
                .filter(|to| from.before.as_ref().is_none_or(|from| id_of(from) != id_of(to))),
            _ => None,
        };
        before.filter(|file| file.is_dir() || file.nlink() == 1).map(id_of)
    }
}
