//! The calls that open files, and may create or empty them.
//!
//! The kernel opens most files unaided. The exceptions are files with generated contents, such as those of
//! `/proc`, and named pipes, whose `open` can block. An `open` that creates or truncates a file is described
//! as a `Change`, and `Call::make` executes the call and records that change on the simulated disk.

use super::{constant_files, named_pipes};
use crate::disk::{Change, Dentry, id_of};
use crate::virtual_time::calls::{Call, Outcome, Step, require};
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

/// How many symbolic links Linux follows for one path.
const MAX_LINKS: usize = 40;

pub fn open(call: &mut Call<'_>, path: u64, flags: i32) -> Outcome {
    openat(call, libc::AT_FDCWD, path, flags)
}

pub fn creat(call: &mut Call<'_>, path: u64) -> Outcome {
    open(call, path, libc::O_WRONLY | libc::O_CREAT | libc::O_TRUNC)
}

pub fn openat2(call: &mut Call<'_>, directory: i32, path: u64, how: u64) -> Outcome {
    let [flags, _mode, resolve] = call.words(how)?;
    // The contents of the kernel's lookup cache differ between runs, so `RESOLVE_CACHED` always fails.
    // Callers must be ready to retry without the flag.
    require(resolve & libc::RESOLVE_CACHED == 0, libc::EAGAIN)?;
    let Some(mut text) = call.tracee.path(path) else { return Ok(Step::Execute) };
    if resolve & libc::RESOLVE_IN_ROOT != 0 {
        text = text.strip_prefix("/").unwrap_or(&text).to_owned();
    }
    open_path(call, directory, path, text, flags as i32)
}

pub fn openat(call: &mut Call<'_>, directory: i32, path: u64, flags: i32) -> Outcome {
    let Some(text) = call.tracee.path(path) else { return Ok(Step::Execute) };
    open_path(call, directory, path, text, flags)
}

/// Opens `path`, which the program has at `address`.
fn open_path(call: &mut Call<'_>, directory: i32, address: u64, path: PathBuf, flags: i32) -> Outcome {
    if let Some(outcome) = constant_files::open(call, directory, &path, flags) {
        return outcome;
    }
    let is_nameless = flags & libc::O_TMPFILE == libc::O_TMPFILE;
    let may_change = flags & (libc::O_CREAT | libc::O_TRUNC) != 0 || is_nameless;
    // Looking the path up costs time, and is needed only if the file may change or be a named pipe.
    if flags & libc::O_PATH != 0 || !may_change && !call.machine.has_named_pipes {
        return Ok(Step::Execute);
    }

    let change = match call.find(directory, &path).and_then(|handle| Some((handle.metadata().ok()?, handle)))
    {
        Some((file, handle)) if file.file_type().is_fifo() => {
            return named_pipes::open(call, &handle, directory, address, flags);
        }
        // The FUSE disk of live runs does not support `O_TMPFILE` either, and programs do without it.
        Some((directory, _)) if is_nameless && call.shared.files.disk_of(id_of(&directory)).is_some() => {
            return Err(libc::EOPNOTSUPP);
        }
        Some(_) if is_nameless => return create_nameless(call),
        Some((file, _)) if file.is_file() && flags & libc::O_TRUNC != 0 => {
            Some(Change::Resize { file, length: 0 })
        }
        Some(_) => None,
        None if flags & libc::O_CREAT == 0 => None,
        None => dentry_of_new(call, directory, path).map(Change::Create),
    };
    call.make(change)
}

/// Executes an open with `O_TMPFILE`, and records the new file. The times of its directory do not change.
fn create_nameless(call: &mut Call<'_>) -> Outcome {
    let number = call.execute()?;
    if let Some(file) = call.file_at(number as i32, 0) {
        let now = call.file_time();
        call.shared.files.appearances.create(id_of(&file), now);
    }
    Ok(Step::Execute)
}

/// Returns the directory entry that `O_CREAT` creates for `path`. If the path is a dangling symbolic link,
/// that entry is the target of the link.
fn dentry_of_new(call: &mut Call<'_>, directory: i32, mut path: PathBuf) -> Option<Dentry> {
    for _ in 0..=MAX_LINKS {
        let dentry = call.dentry(directory, &path)?;
        if dentry.before.is_none() {
            return Some(dentry);
        }
        path = path.parent()?.join(dentry.path.read_link().ok()?);
    }
    None
}
