//! Finds the files that the paths of a program name, which has its own view of the file system.
#![expect(unsafe_code, reason = "openat2(2)")]

use super::super::tracee::Tracee;
use crate::disk::internal::{Place, id_of};
use std::ffi::CString;
use std::fs::{self, File};
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Returns a path by which this process reaches an open file.
pub fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Returns the path at `address` in the memory of a program as an absolute one. `directory` is the descriptor at which it begins.
pub fn absolute(tracee: Tracee, directory: u64, address: u64) -> Option<PathBuf> {
    let path = tracee.path(address)?;
    let base = match directory as i32 {
        _ if path.is_absolute() => return Some(path),
        libc::AT_FDCWD => format!("/proc/{}/cwd", tracee.0),
        number => format!("/proc/{}/fd/{number}", tracee.0),
    };
    Some(fs::read_link(base).ok()?.join(path))
}

/// Returns a handle of the file that has an absolute path for a program.
pub fn find(tracee: Tracee, path: &Path) -> Option<File> {
    let root = File::open(format!("/proc/{}/root", tracee.0)).ok()?;
    let path = CString::new(path.as_os_str().as_bytes()).ok()?;
    // The flags, the mode and the way to resolve.
    let how = [(libc::O_PATH | libc::O_CLOEXEC) as u64, 0, libc::RESOLVE_IN_ROOT];

    loop {
        // SAFETY: the text ends with a null, and `how` has the layout of `open_how`.
        let number = unsafe {
            libc::syscall(libc::SYS_openat2, root.as_raw_fd(), path.as_ptr(), &how, size_of_val(&how))
        };
        if number >= 0 {
            // SAFETY: the call has returned a new descriptor, which nothing else owns.
            return Some(unsafe { File::from_raw_fd(number as i32) });
        }
        // With `..` in the path, any rename on this machine makes the kernel give up.
        if std::io::Error::last_os_error().raw_os_error() != Some(libc::EAGAIN) {
            return None;
        }
    }
}

/// Returns the entry of a directory that has an absolute path for a program. Only the directory must exist.
pub fn place(tracee: Tracee, path: &Path) -> Option<Place> {
    let (handle, name) = (find(tracee, path.parent()?)?, path.file_name()?.to_owned());
    let (directory, path) = (id_of(&handle.metadata().ok()?), path_of(&handle).join(&name));
    Some(Place { directory, name, before: fs::symlink_metadata(&path).ok(), path, _handle: handle })
}
