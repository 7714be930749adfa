//! Resolves the paths that a traced program passes to system calls.
//!
//! The program has its own root, working directory and descriptors, so the supervisor (its tracer) cannot
//! open such a path as it is. It starts from `/proc/PID/root`, `/proc/PID/cwd` or `/proc/PID/fd/N` instead,
//! and refuses to follow symbolic links from there. If the path contains a link, the program itself is made
//! to open the path, and the supervisor copies the descriptor. That is slower, but follows links correctly.
//!
//! A *handle* is a descriptor opened with `O_PATH`: it identifies a file without reading it.
//! A [`Dentry`] is a directory entry, which need not exist. `directory` is always the `dirfd` argument of
//! openat(2).
#![expect(unsafe_code, reason = "openat2(2)")]

use crate::disk::{Dentry, id_of};
use crate::sys::{c_string, owned};
use crate::virtual_time::calls::{Call, number_of, result_of};
use crate::virtual_time::trace::tracee::borrow;
use crate::virtual_time::trace::vdso::SCRATCH;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Returns a path by which this process reaches an open file.
pub fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

impl Call<'_> {
    /// Returns a handle of the file at `path`, following symbolic links. An empty path names `directory`
    /// itself.
    pub(in super::super) fn find(&mut self, directory: i32, path: &Path) -> Option<File> {
        let base = match directory {
            _ if path.is_absolute() => format!("/proc/{}/root", self.tracee.0),
            libc::AT_FDCWD => format!("/proc/{}/cwd", self.tracee.0),
            number => format!("/proc/{}/fd/{number}", self.tracee.0),
        };
        let base = File::options().read(true).custom_flags(libc::O_PATH).open(base).ok()?;
        let relative = path.strip_prefix("/").unwrap_or(path);
        if relative.as_os_str().is_empty() {
            return Some(base);
        }

        match open_without_links(&base, relative).map_err(number_of) {
            Err(libc::ELOOP) => self.find_as_program(directory, path),
            found => found.ok(),
        }
    }

    /// Makes the program open a path, and copies the resulting handle. In the supervisor, `/proc/self` and
    /// absolute links would lead to the wrong file.
    fn find_as_program(&mut self, directory: i32, path: &Path) -> Option<File> {
        // The path must be a C string in the program's memory.
        self.write(SCRATCH, &[path.as_os_str().as_bytes(), &[0]].concat()).ok()?;
        let arguments = [directory as u64, SCRATCH, libc::O_PATH as u64];
        let number = result_of(self.system_call.precede_with(libc::SYS_openat, &arguments)).ok()?;

        let handle = borrow(&self.scheduler.process(self.thread.leader).handle, number as i32);
        self.system_call.precede_with(libc::SYS_close, &[number]);
        handle.ok().map(File::from)
    }

    /// Returns the metadata of the file that [`Call::handle_at`] finds, following symbolic links.
    pub(super) fn file_at(&mut self, directory: i32, address: u64) -> Option<Metadata> {
        self.handle_at(directory, address, 0)?.metadata().ok()
    }

    /// Returns a handle of the file named by the path at `address` in the program's memory. A null address
    /// names `directory` itself. With `AT_SYMLINK_NOFOLLOW` in `flags`, a final symbolic link is not
    /// followed.
    pub(super) fn handle_at(&mut self, directory: i32, address: u64, flags: i32) -> Option<File> {
        let path = if address == 0 { PathBuf::new() } else { self.tracee.path(address)? };
        if flags & libc::AT_SYMLINK_NOFOLLOW != 0
            && let Some(dentry) = self.dentry(directory, &path)
        {
            let unfollowed = libc::O_PATH | libc::O_NOFOLLOW;
            return File::options().read(true).custom_flags(unfollowed).open(&dentry.path).ok();
        }
        self.find(directory, &path)
    }

    /// Returns the directory entry that `path` names. Only its parent directory must exist.
    pub(super) fn dentry(&mut self, directory: i32, path: &Path) -> Option<Dentry> {
        let handle = self.find(directory, path.parent()?)?;
        let name = path.file_name()?.to_owned();
        let directory = id_of(&handle.metadata().ok()?);
        let path = path_of(&handle).join(&name);
        Some(Dentry { directory, name, before: fs::symlink_metadata(&path).ok(), path, _handle: handle })
    }

    /// Like [`Call::dentry`], for the path at `address` in the program's memory.
    pub(super) fn dentry_at(&mut self, directory: i32, address: u64) -> Option<Dentry> {
        self.dentry(directory, &self.tracee.path(address)?)
    }
}

/// Returns a handle of `path` below `base`. Fails with `ELOOP` if any component is a symbolic link.
fn open_without_links(base: &File, path: &Path) -> io::Result<File> {
    let path = c_string(path)?;
    // These are the fields of `struct open_how`: `flags`, `mode` and `resolve`.
    let how = [(libc::O_PATH | libc::O_CLOEXEC) as u64, 0, libc::RESOLVE_NO_SYMLINKS];

    // SAFETY: the text ends with a null, `how` has the layout of `open_how`, and nothing else owns a new
    // descriptor.
    let handle = unsafe {
        owned(libc::syscall(libc::SYS_openat2, base.as_raw_fd(), path.as_ptr(), &how, size_of_val(&how)))
    };
    handle.map(File::from)
}
