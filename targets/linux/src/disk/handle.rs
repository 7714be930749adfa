//! Handles of files that do not depend on their names or on later mounts.
//!
//! A handle is a file descriptor that was opened with `O_PATH`. Operations that need a path reach the file
//! through `/proc/self/fd`.

use super::kernel;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// A handle of a file or directory, which remains valid when the file is renamed, removed or hidden by a
/// mount. While it exists, the inode number is not reused.
#[derive(Debug)]
pub struct Handle {
    held: File,
}

impl Handle {
    /// Opens a handle of the file at `path`; of a symbolic link itself, not of its target.
    ///
    /// # Errors
    /// If there is no such file, or too many files are open.
    pub fn of(path: &Path) -> io::Result<Handle> {
        let mut options = OpenOptions::new();
        options.read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW);
        Ok(Handle { held: options.open(path)? })
    }

    /// Returns the metadata of the file, such as its length and owner.
    pub fn metadata(&self) -> io::Result<Metadata> {
        self.held.metadata()
    }

    /// Returns the id of the mount through which the file was found.
    ///
    /// # Errors
    /// If the kernel does not report it.
    pub fn mount_id(&self) -> io::Result<u64> {
        kernel::mount_id_of(&self.held)
    }

    /// Returns a path to the file that bypasses all mounts over it (`/proc/self/fd/…`).
    pub fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.held.as_raw_fd()))
    }

    /// Returns a path to the entry called `name` in the directory to which this handle refers.
    pub fn child(&self, name: &OsStr) -> PathBuf {
        self.path().join(name)
    }

    /// Returns another handle of the same file.
    ///
    /// # Errors
    /// If too many files are open.
    pub fn try_clone(&self) -> io::Result<Handle> {
        Ok(Handle { held: self.held.try_clone()? })
    }

    /// Returns the target of the symbolic link to which this handle refers.
    ///
    /// # Errors
    /// If it is another kind of file.
    pub fn target(&self) -> io::Result<Vec<u8>> {
        kernel::target_of(&self.held)
    }

    /// Opens a directory for reading, and a file for reading and writing.
    ///
    /// # Errors
    /// If it belongs to another user, and this process may not even read it.
    pub fn open(&self) -> io::Result<File> {
        match self.open_for_writing() {
            // A program may write to a file that has become read-only since it was opened. So make the file
            // writable just long enough to open it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let permissions = self.metadata()?.permissions();
                if fs::set_permissions(self.path(), Permissions::from_mode(0o600)).is_err() {
                    return File::open(self.path());
                }
                let opened = self.open_for_writing();
                fs::set_permissions(self.path(), permissions).and(opened)
            }
            // Directories and running executables can be opened only for reading.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EISDIR | libc::ETXTBSY)) => {
                File::open(self.path())
            }
            other => other,
        }
    }

    fn open_for_writing(&self) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).open(self.path())
    }
}
