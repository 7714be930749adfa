//! Keeps room for the verdict of a run whose nodes fill the disk, and says what has filled it.

use super::files;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The size of the reserve in bytes, and the largest part of the free space that it takes.
const SIZE: u64 = 4 << 20;
const PARTS: u64 = 4;
/// A disk with fewer free bytes is full. File systems refuse writes before their last block is used.
const FULL: u64 = 64 << 10;

/// Room on the disk of a run directory.
pub struct Reserve {
    run: PathBuf,
    /// It has no name, so it does not outlast this process.
    _file: Option<File>,
}

impl Reserve {
    /// Takes the room, if the file system can do that.
    pub fn take(run: &Path) -> Reserve {
        let size = SIZE.min(free_bytes(run).unwrap_or(0) / PARTS);
        let file = tempfile::tempfile_in(run).ok();
        let file =
            file.filter(|file| fallocate(file, FallocateFlags::empty(), 0, size.cast_signed()).is_ok());
        Reserve { run: run.to_owned(), _file: file }
    }

    /// Frees the room. If the disk was full, returns what the user can do.
    pub fn release(self) -> Option<String> {
        if free_bytes(&self.run)? >= FULL {
            return None;
        }
        let largest = match largest_part(&self.run) {
            Some((path, bytes)) => {
                format!(" The largest part of this run is {}, with {} KiB.", path.display(), bytes >> 10)
            }
            None => String::new(),
        };
        Some(format!(
            "The disk of the store is full.{largest} Let the nodes write less, delete runs with `tribunal runs \
             --delete`, or choose a larger disk with --store."
        ))
    }
}

/// Returns how many bytes new files can have on the disk of a directory.
fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = statvfs(directory).ok()?;
    // Some file systems report no sizes, and others no inodes.
    if disk.blocks() == 0 {
        return None;
    }
    if disk.files() > 0 && disk.files_available() == 0 {
        return Some(0);
    }
    // Root may also use the blocks that are kept from other users.
    let blocks = if nix::unistd::geteuid().is_root() { disk.blocks_free() } else { disk.blocks_available() };
    Some(blocks.saturating_mul(disk.fragment_size()))
}

/// Returns the log or directory of a node, or the other file of a run, that takes the most bytes.
fn largest_part(run: &Path) -> Option<(PathBuf, u64)> {
    let mut parts = BTreeMap::new();
    let mut unvisited = files::list(run, "").ok()?;
    while let Some(path) = unvisited.pop() {
        let Ok(file) = run.join(&path).symlink_metadata() else { continue };
        if file.is_dir() {
            unvisited.extend(files::list(run, &path).unwrap_or_default());
        }
        // The parts of a node have paths such as `nodes/n1/data`.
        let part: PathBuf = path.iter().take(3).collect();
        *parts.entry(part).or_insert(0) += file.blocks() * 512;
    }
    parts.into_iter().max_by_key(|(_, bytes)| *bytes)
}
