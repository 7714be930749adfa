//! Shows to other processes which directories belong to a command in progress.
//!
//! A command may need its runs long after their verdicts, and may have thousands of them. So it does not keep
//! each one open. It locks one byte of the parent directory for each, at an offset that follows from the
//! name. The kernel releases these locks when the command ends, also if it is killed.

use super::files;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The open directories in which this process has locks. It is unset in a program that uses the library,
/// because such a program can outlive any number of stores.
static PARENTS: OnceLock<Mutex<BTreeMap<PathBuf, File>>> = OnceLock::new();

/// Declares that this process is one command, so that [`hold`] takes effect.
pub fn begin_command() {
    PARENTS.get_or_init(Mutex::default);
}

/// Marks a directory and all below it as in use until this command ends.
pub fn hold(directory: &Path) {
    if let Some(parents) = PARENTS.get() {
        // Not every file system has locks.
        let _unlocked = lock(&mut parents.lock(), directory);
    }
}

fn lock(parents: &mut BTreeMap<PathBuf, File>, directory: &Path) -> io::Result<()> {
    // A parent may have been deleted, and created again.
    parents.retain(|path, open| match (path.metadata(), open.metadata()) {
        (Ok(named), Ok(opened)) => named.ino() == opened.ino(),
        _ => false,
    });

    let directory = directory.canonicalize()?;
    let path = directory.parent().unwrap_or(&directory);
    let parent = match parents.entry(path.to_owned()) {
        Entry::Occupied(open) => open.into_mut(),
        Entry::Vacant(missing) => missing.insert(files::open_named(path)?),
    };
    fcntl(&*parent, FcntlArg::F_OFD_SETLK(&byte_of(&directory, libc::F_RDLCK)))?;
    Ok(())
}

/// Returns whether a command in progress holds this directory, or one above it.
pub fn is_held(directory: &Path) -> bool {
    directory.canonicalize().is_ok_and(|directory| directory.ancestors().any(is_locked))
}

fn is_locked(directory: &Path) -> bool {
    let Some(Ok(parent)) = directory.parent().map(files::open_named) else { return false };
    let mut byte = byte_of(directory, libc::F_WRLCK);
    fcntl(&parent, FcntlArg::F_OFD_GETLK(&mut byte)).is_ok() && i32::from(byte.l_type) != libc::F_UNLCK
}

/// Returns a lock of this kind for the byte that stands for a directory.
fn byte_of(directory: &Path, kind: i32) -> libc::flock {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let offset = history::Rng::new(0).split(&name).bits() >> 2;
    libc::flock {
        l_type: kind as i16,
        l_whence: libc::SEEK_SET as i16,
        l_start: offset as i64,
        l_len: 1,
        l_pid: 0,
    }
}
