//! The calls that change the attributes of a file: its mode, owner, extended attributes and times. No power
//! cut takes such a change back, so only the virtual times of the file are recorded.

use crate::disk::id_of;
use crate::virtual_time::calls::{Call, Outcome, Step};
use crate::virtual_time::storage::{Stamp, nanoseconds};
use libc::{AT_FDCWD, AT_SYMLINK_NOFOLLOW, UTIME_NOW, UTIME_OMIT};
use std::fs::File;
use std::os::unix::fs::MetadataExt;

/// The id -1, with which `chown` keeps the present user or group.
const UNCHANGED: u64 = u32::MAX as u64;

/// Lets `execute` change an attribute of a file, and records the time of the change.
fn change(
    call: &mut Call<'_>,
    file: Option<File>,
    execute: impl FnOnce(&Call<'_>) -> Result<u64, i32>,
) -> Outcome {
    // These calls are traceless: their stops must not affect the order or the time of threads.
    call.thread.streak = call.streak;
    execute(call)?;

    // The metadata is read only after the call, because overlayfs may have copied the file up.
    if let Some(Ok(file)) = file.map(|file| file.metadata()) {
        call.shared.files.appearances.set_time(id_of(&file), Stamp::Changed, call.file_time());
    }
    Ok(Step::Execute)
}

/// Handles a call whose first argument is a path, such as `chmod`.
pub fn by_path(call: &mut Call<'_>, path: u64) -> Outcome {
    at(call, AT_FDCWD, path, 0)
}

/// Handles a call that takes a path and does not follow a symbolic link, such as `lsetxattr`.
pub fn of_link(call: &mut Call<'_>, path: u64) -> Outcome {
    at(call, AT_FDCWD, path, AT_SYMLINK_NOFOLLOW)
}

/// Handles a call whose first argument is a descriptor, such as `fchmod`.
pub fn by_descriptor(call: &mut Call<'_>, number: i32) -> Outcome {
    at(call, number, 0, 0)
}

/// Handles a call whose arguments begin with a directory, a path and flags, such as `setxattrat`.
pub fn at(call: &mut Call<'_>, directory: i32, path: u64, flags: i32) -> Outcome {
    let file = call.handle_at(directory, path, flags);
    change(call, file, |call| call.execute())
}

pub fn fchmodat(call: &mut Call<'_>, directory: i32, path: u64) -> Outcome {
    at(call, directory, path, 0)
}

pub fn fchmodat2(call: &mut Call<'_>, directory: i32, path: u64, _mode: u32, flags: i32) -> Outcome {
    at(call, directory, path, flags)
}

pub fn file_setattr(
    call: &mut Call<'_>,
    directory: i32,
    path: u64,
    _attributes: u64,
    _size: u64,
    flags: i32,
) -> Outcome {
    at(call, directory, path, flags)
}

pub fn chown(call: &mut Call<'_>, path: u64) -> Outcome {
    let file = call.handle_at(AT_FDCWD, path, 0);
    change_owner(call, file, &[path])
}

pub fn lchown(call: &mut Call<'_>, path: u64) -> Outcome {
    let file = call.handle_at(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW);
    change_owner(call, file, &[path])
}

pub fn fchown(call: &mut Call<'_>, number: i32) -> Outcome {
    let file = call.handle_at(number, 0, 0);
    change_owner(call, file, &[number as u64])
}

pub fn fchownat(
    call: &mut Call<'_>,
    directory: i32,
    path: u64,
    _user: u32,
    _group: u32,
    flags: i32,
) -> Outcome {
    let file = call.handle_at(directory, path, flags);
    change_owner(call, file, &[directory as u64, path])
}

/// Executes a call of the `chown` family. `file_arguments` name the file, and precede the user and the group.
/// The users of a container are simulated, so there the real owner is left unchanged.
fn change_owner(call: &mut Call<'_>, file: Option<File>, file_arguments: &[u64]) -> Outcome {
    if !call.machine.profile.has_users {
        return change(call, file, |call| call.execute());
    }
    let arguments = [file_arguments, &[UNCHANGED, UNCHANGED]].concat();
    change(call, file, |call| call.execute_with(&arguments))
}

/// What a call does with the time of the last access or modification.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewTime {
    Now,
    Given,
    Unchanged,
}

/// Also handles `utimes`.
pub fn utime(call: &mut Call<'_>, path: u64, times: u64) -> Outcome {
    futimesat(call, AT_FDCWD, path, times)
}

pub fn futimesat(call: &mut Call<'_>, directory: i32, path: u64, times: u64) -> Outcome {
    let file = call.handle_at(directory, path, 0);
    let both = if times == 0 { NewTime::Now } else { NewTime::Given };
    set_times(call, file, both, both)
}

pub fn utimensat(call: &mut Call<'_>, directory: i32, path: u64, times: u64, flags: i32) -> Outcome {
    let file = call.handle_at(directory, path, flags);
    if times == 0 {
        return set_times(call, file, NewTime::Now, NewTime::Now);
    }
    // `times` points to two `timespec`s. Only their nanoseconds can hold `UTIME_NOW` or `UTIME_OMIT`.
    let [_, access, _, modification] = call.words(times)?;
    set_times(call, file, meaning_of(access), meaning_of(modification))
}

/// Returns what the nanoseconds of a time mean to `utimensat`.
fn meaning_of(nanos: u64) -> NewTime {
    match nanos as i64 {
        UTIME_NOW => NewTime::Now,
        UTIME_OMIT => NewTime::Unchanged,
        _ => NewTime::Given,
    }
}

/// Executes a call that sets the times of a file, and records the virtual times that the file shows from now
/// on.
fn set_times(call: &mut Call<'_>, file: Option<File>, access: NewTime, modification: NewTime) -> Outcome {
    call.execute()?;
    if access == NewTime::Unchanged && modification == NewTime::Unchanged {
        return Ok(Step::Execute);
    }
    let Some(Ok(file)) = file.map(|file| file.metadata()) else { return Ok(Step::Execute) };

    let now = call.file_time();
    let appearances = &mut call.shared.files.appearances;
    appearances.set_time(id_of(&file), Stamp::Changed, now);
    for (stamp, new, stored) in [
        (Stamp::Accessed, access, nanoseconds(file.atime(), file.atime_nsec())),
        (Stamp::Modified, modification, nanoseconds(file.mtime(), file.mtime_nsec())),
    ] {
        match new {
            NewTime::Now => appearances.set_time(id_of(&file), stamp, now),
            NewTime::Given => appearances.set_time(id_of(&file), stamp, stored),
            NewTime::Unchanged => {}
        }
    }
    Ok(Step::Execute)
}
