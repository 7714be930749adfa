//! An in-memory archive of the files that the setup of a node has created, so that they can be restored
//! without running the setup again.
//!
//! Entries have the absolute paths that the node sees. `root` is the directory by which this process reaches
//! the node's root. Files are stored in chunks, and chunks that hold only zeros are left out.

use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The unit in which zeros are left out. Most of a new database consists of them.
const CHUNK: usize = 16 << 10;
/// The largest size of one file.
const LONGEST_FILE: u64 = 4 << 30;
/// The largest size of all stored chunks together.
const MOST_DATA: usize = 512 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Archive {
    /// Each directory comes before its entries.
    pub entries: Vec<Entry>,
    /// The contents of all files.
    #[serde(skip)]
    pub data: Vec<u8>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    pub path: PathBuf,
    pub modified: SystemTime,
    mode: u32,
    kind: Kind,
}

#[derive(Debug, Serialize, Deserialize)]
enum Kind {
    Directory,
    Link(PathBuf),
    /// A regular file. Each chunk is its offset in the file, and its range in `Archive::data`.
    File {
        length: u64,
        chunks: Vec<(u64, Range<usize>)>,
    },
}

/// Returns the path by which this process reaches an absolute path of a machine with this root. It must not
/// pass through links.
pub fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

impl Entry {
    /// Returns whether the machine has a file of the same kind at this path. A link must have the same
    /// target.
    pub fn is_still_in(&self, root: &Path) -> bool {
        let path = below(root, &self.path);
        path.symlink_metadata().is_ok_and(|found| match &self.kind {
            Kind::Directory => found.is_dir(),
            Kind::Link(target) => path.read_link().is_ok_and(|found| found == *target),
            Kind::File { .. } => found.is_file(),
        })
    }
}

impl Archive {
    /// Adds what is at `path` or below it.
    ///
    /// # Errors
    /// If it cannot be read, is too large, or has hard links or special files.
    pub fn add(&mut self, root: &Path, path: &Path) -> io::Result<()> {
        let outside = below(root, path);
        let found = outside.symlink_metadata()?;
        let kind = if found.is_dir() {
            Kind::Directory
        } else if found.is_symlink() {
            Kind::Link(outside.read_link()?)
        } else if found.is_file() && found.nlink() == 1 && found.len() <= LONGEST_FILE {
            self.read(&File::open(&outside)?, found.len())?
        } else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        self.entries.push(Entry {
            path: path.to_owned(),
            modified: found.modified()?,
            mode: found.mode(),
            kind,
        });

        if found.is_dir() {
            let mut names =
                fs::read_dir(outside)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
            names.sort();
            for name in &names {
                self.add(root, &path.join(name))?;
            }
        }
        Ok(())
    }

    fn read(&mut self, file: &File, length: u64) -> io::Result<Kind> {
        let mut buffer = vec![0; CHUNK];
        let zeros = vec![0; CHUNK];
        let mut chunks = Vec::new();
        for offset in (0..length).step_by(CHUNK) {
            let chunk = &mut buffer[..CHUNK.min((length - offset) as usize)];
            file.read_exact_at(chunk, offset)?;
            if !zeros.starts_with(chunk) {
                chunks.push((offset, self.data.len()..self.data.len() + chunk.len()));
                self.data.extend_from_slice(chunk);
            }
            if self.data.len() > MOST_DATA {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
        }
        Ok(Kind::File { length, chunks })
    }

    /// Writes everything to the machine with this root. Files that exist keep their inodes, because some are
    /// mounted.
    pub fn unpack(&self, root: &Path) -> io::Result<()> {
        for entry in &self.entries {
            let path = below(root, &entry.path);
            match &entry.kind {
                Kind::Directory | Kind::Link(_) if entry.is_still_in(root) => {}
                Kind::Directory => fs::create_dir(path)?,
                Kind::Link(target) => symlink(target, path)?,
                Kind::File { length, chunks } => {
                    let file =
                        if entry.is_still_in(root) { File::create(path) } else { File::create_new(path) }?;
                    for (at, data) in chunks {
                        file.write_all_at(&self.data[data.clone()], *at)?;
                    }
                    file.set_len(*length)?;
                    file.set_modified(entry.modified)?;
                    file.set_permissions(Permissions::from_mode(entry.mode))?;
                }
            }
        }

        // Directories get their modes last, children first, because a mode may make a directory read-only.
        let directories = self.entries.iter().rev().filter(|entry| matches!(entry.kind, Kind::Directory));
        for directory in directories {
            fs::set_permissions(below(root, &directory.path), Permissions::from_mode(directory.mode))?;
        }
        Ok(())
    }
}
