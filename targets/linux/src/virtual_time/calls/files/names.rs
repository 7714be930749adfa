//! The calls that change the names in directories, apart from those that open files.
//!
//! Each handler looks up the directory entries (`Dentry`) that the call names, describes the effect as a
//! `Change`, and passes it to `Call::make`, so that the simulated disk learns of it.

use crate::disk::{Change, Dentry, Occupied};
use crate::virtual_time::calls::{Call, Outcome, Step};
use crate::virtual_time::schedule::thread::Waiting;
use crate::virtual_time::storage::Files;
use history::Access;
use libc::AT_FDCWD;
use std::path::Path;

/// Returns the directory entry that a path names, if no file has that name yet.
fn free_dentry(call: &mut Call<'_>, directory: i32, path: u64) -> Option<Dentry> {
    call.dentry_at(directory, path).filter(|dentry| dentry.before.is_none())
}

pub fn mkdir(call: &mut Call<'_>, path: u64) -> Outcome {
    create(call, AT_FDCWD, path)
}

/// Handles `mkdirat`, and any other call that makes something new at a path.
pub fn create(call: &mut Call<'_>, directory: i32, path: u64) -> Outcome {
    let dentry = free_dentry(call, directory, path);
    call.make(dentry.map(Change::Create))
}

pub fn mknod(call: &mut Call<'_>, path: u64, mode: u32) -> Outcome {
    mknodat(call, AT_FDCWD, path, mode)
}

pub fn mknodat(call: &mut Call<'_>, directory: i32, path: u64, mode: u32) -> Outcome {
    call.machine.has_named_pipes |= mode & libc::S_IFMT == libc::S_IFIFO;
    match mode & libc::S_IFMT {
        // To mknod(2), the type 0 means a regular file.
        0 | libc::S_IFREG | libc::S_IFIFO => create(call, directory, path),
        _ => {
            let Some(dentry) = free_dentry(call, directory, path) else { return Ok(Step::Execute) };
            call.execute()?;
            let now = call.file_time();
            call.shared.files.record_special(&dentry.path, now);
            Ok(Step::Execute)
        }
    }
}

pub fn symlink(call: &mut Call<'_>, _target: u64, path: u64) -> Outcome {
    create(call, AT_FDCWD, path)
}

pub fn symlinkat(call: &mut Call<'_>, _target: u64, directory: i32, path: u64) -> Outcome {
    create(call, directory, path)
}

pub fn link(call: &mut Call<'_>, old: u64, new: u64) -> Outcome {
    linkat(call, AT_FDCWD, old, AT_FDCWD, new, 0)
}

pub fn linkat(
    call: &mut Call<'_>,
    old_directory: i32,
    old: u64,
    new_directory: i32,
    new: u64,
    flags: i32,
) -> Outcome {
    // Without `AT_SYMLINK_FOLLOW`, the new name refers to a symbolic link itself, not to its target.
    let unfollowed = if flags & libc::AT_SYMLINK_FOLLOW == 0 {
        call.dentry_at(old_directory, old).and_then(|dentry| dentry.before)
    } else {
        None
    };
    let file = unfollowed.or_else(|| call.file_at(old_directory, old));
    let to = free_dentry(call, new_directory, new);
    let (Some(file), Some(to)) = (file, to) else { return Ok(Step::Execute) };
    call.make(Some(Change::Link { file, to }))
}

/// Also handles `rmdir`.
pub fn unlink(call: &mut Call<'_>, path: u64) -> Outcome {
    unlinkat(call, AT_FDCWD, path)
}

pub fn unlinkat(call: &mut Call<'_>, directory: i32, path: u64) -> Outcome {
    let dentry = call.dentry_at(directory, path);
    call.make(dentry.map(Change::Remove))
}

pub fn rename(call: &mut Call<'_>, old: u64, new: u64) -> Outcome {
    renameat2(call, AT_FDCWD, old, AT_FDCWD, new, 0)
}

pub fn renameat(call: &mut Call<'_>, old_directory: i32, old: u64, new_directory: i32, new: u64) -> Outcome {
    renameat2(call, old_directory, old, new_directory, new, 0)
}

pub fn renameat2(
    call: &mut Call<'_>,
    old_directory: i32,
    old: u64,
    new_directory: i32,
    new: u64,
    flags: u32,
) -> Outcome {
    let from = call.dentry_at(old_directory, old);
    let to = call.dentry_at(new_directory, new);
    let (Some(from), Some(to)) = (from, to) else {
        return Ok(Step::Execute);
    };
    if call.waited.is_none() && call.reaches(Access::Rename, |files| path_on_disk(files, &to)) {
        return Ok(Step::Wait(Waiting::CrashPoint));
    }

    let occupied = if flags & libc::RENAME_EXCHANGE == 0 { Occupied::Replace } else { Occupied::Exchange };
    call.make(Some(Change::Rename { from, to, occupied }))
}

/// Returns the path of an entry below the data directory of its node; `None` for other entries.
fn path_on_disk(files: &Files, dentry: &Dentry) -> Option<String> {
    let directory = files.relative(dentry.directory)?;
    Some(Path::new(&directory).join(&dentry.name).display().to_string())
}
