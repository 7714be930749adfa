//! System calls for files and mounts that the standard library does not have.

#![expect(unsafe_code, reason = "system calls")]

use crate::sys::{c_string, checked, returned_bytes};
use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// How to unmount a file system that may be busy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unmount {
    /// Unmount it only if no process uses it, and fail otherwise.
    IfIdle,
    /// Detach it from the directory tree at once, and remove it when it is no longer used (`MNT_DETACH`).
    Lazy,
    /// Unmount it even if it is busy, and let every process that waits for an answer of it get an error
    /// (`MNT_FORCE`).
    Force,
}

/// Unmounts the file system that is mounted at `path`.
///
/// # Errors
/// If nothing is mounted there, it is busy, or this process may not unmount it.
pub fn unmount(path: &Path, how: Unmount) -> io::Result<()> {
    let path = c_string(path)?;
    match how {
        Unmount::IfIdle => umount2(&path, 0),
        Unmount::Lazy => umount2(&path, libc::MNT_DETACH),
        // `MNT_FORCE` aborts the FUSE connection even if the mount is too busy to be removed.
        Unmount::Force => umount2(&path, libc::MNT_FORCE).or_else(|_busy| umount2(&path, libc::MNT_DETACH)),
    }
}

fn umount2(path: &CStr, flag: libc::c_int) -> io::Result<()> {
    // SAFETY: the path is a string that ends with zero and outlives the call.
    checked(unsafe { libc::umount2(path.as_ptr(), libc::UMOUNT_NOFOLLOW | flag) })
}

/// Creates a hard link `new` to the file at `old`. Unlike the standard library's function, it follows
/// symbolic links, such as those in /proc/self/fd.
pub fn link(old: &Path, new: &Path) -> io::Result<()> {
    let old = c_string(old)?;
    let new = c_string(new)?;
    let here = libc::AT_FDCWD;
    let flags = libc::AT_SYMLINK_FOLLOW;
    // SAFETY: both paths are strings that end with zero and outlive the call.
    checked(unsafe { libc::linkat(here, old.as_ptr(), here, new.as_ptr(), flags) })
}

/// Returns the size and free space of the file system that contains `path`.
pub fn space(path: &Path) -> io::Result<libc::statvfs> {
    let path = c_string(path)?;
    let mut space = MaybeUninit::uninit();
    // SAFETY: the path is a string that ends with zero; the kernel writes a whole statvfs or fails.
    checked(unsafe { libc::statvfs(path.as_ptr(), space.as_mut_ptr()) })?;
    // SAFETY: the call succeeded, so it was written.
    Ok(unsafe { space.assume_init() })
}

/// Returns the id of the mount through which a file was found.
///
/// # Errors
/// If the kernel does not report it: it is older than 5.8.
pub fn mount_id_of(file: &File) -> io::Result<u64> {
    let mut found = MaybeUninit::uninit();
    let fd = file.as_raw_fd();
    let flags = libc::AT_EMPTY_PATH;
    let wanted = libc::STATX_MNT_ID;
    // SAFETY: the path is an empty string that ends with zero; the kernel writes a whole statx or fails.
    checked(unsafe { libc::statx(fd, c"".as_ptr(), flags, wanted, found.as_mut_ptr()) })?;
    // SAFETY: the call succeeded, so it was written.
    let found: libc::statx = unsafe { found.assume_init() };
    if found.stx_mask & wanted != wanted {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(found.stx_mnt_id)
}

/// Exchanges the files at two paths.
pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    let one = c_string(one)?;
    let other = c_string(other)?;
    let here = libc::AT_FDCWD;
    // SAFETY: both paths are strings that end with zero and outlive the call.
    let result = unsafe {
        libc::syscall(libc::SYS_renameat2, here, one.as_ptr(), here, other.as_ptr(), libc::RENAME_EXCHANGE)
    };
    checked(result)
}

/// Creates a file of the type in `mode`, such as a socket or a FIFO (mknod(2)).
pub fn make_node(path: &Path, mode: u32, device: u32) -> io::Result<()> {
    let path = c_string(path)?;
    // SAFETY: the path is a string that ends with zero and outlives the call.
    checked(unsafe { libc::mknod(path.as_ptr(), mode & libc::S_IFMT | 0o600, device.into()) })
}

/// Sets the times of the last access and write of a file without opening it. `None` leaves a time as it is.
pub fn set_times(path: &Path, accessed: Option<SystemTime>, written: Option<SystemTime>) -> io::Result<()> {
    let path = c_string(path)?;
    let times = [accessed, written].map(timespec_of);
    // SAFETY: the path is a string that ends with zero, and there are two times.
    checked(unsafe { libc::utimensat(libc::AT_FDCWD, path.as_ptr(), times.as_ptr(), 0) })
}

/// Returns a time as utimensat(2) takes it.
fn timespec_of(time: Option<SystemTime>) -> libc::timespec {
    const SECOND: i128 = 1_000_000_000;
    let Some(time) = time else { return libc::timespec { tv_sec: 0, tv_nsec: libc::UTIME_OMIT } };
    let nanos = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_nanos() as i128,
        Err(before) => -(before.duration().as_nanos() as i128),
    };
    libc::timespec { tv_sec: nanos.div_euclid(SECOND) as _, tv_nsec: nanos.rem_euclid(SECOND) as _ }
}

/// Returns the target of a symbolic link that was opened with `O_PATH`.
///
/// # Errors
/// If it is another kind of file.
pub fn target_of(link: &File) -> io::Result<Vec<u8>> {
    // SAFETY: the path is an empty string that ends with zero, and the buffer has this size.
    returned_bytes(|buffer, size| unsafe { libc::readlinkat(link.as_raw_fd(), c"".as_ptr(), buffer, size) })
}

/// Returns whether a file lacks a block between the offsets `from` and `to`.
pub fn has_hole(file: &File, from: u64, to: u64) -> bool {
    // SAFETY: the call has no pointers. Files of a disk are never read or written at their position.
    let hole = unsafe { libc::lseek(file.as_raw_fd(), from.cast_signed(), libc::SEEK_HOLE) };
    hole < to.cast_signed()
}

/// Returns the offset of the first data of a file from `offset` on, which is no part of a hole.
#[cfg(target_arch = "x86_64")]
pub fn next_data(file: &File, offset: u64) -> Option<u64> {
    // SAFETY: as in `has_hole`.
    u64::try_from(unsafe { libc::lseek(file.as_raw_fd(), offset.cast_signed(), libc::SEEK_DATA) }).ok()
}
