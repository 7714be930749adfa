//! The steps by which a child process changes its view of the files. They are planned beforehand, because it
//! must not allocate.
#![expect(unsafe_code, reason = "mount(2) and other system calls between clone(2) and execve(2)")]

use libc::{c_int, c_ulong};
use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null;

const BIND: c_ulong = libc::MS_BIND | libc::MS_REC;

/// What is done to a path.
enum Change {
    Directory(u32),
    File(Vec<u8>),
    Link(CString),
    Mount { source: CString, flags: c_ulong, options: CString },
    Unmount,
    ReadOnly(CString),
    Overlay { source: CString, options: CString },
    BecomeRoot,
}

/// Changes of a view, in their order. None of them overwrites anything.
#[derive(Default)]
pub struct Steps(Vec<(CString, Change)>);

/// Converts a path to a C string. A path with a null byte becomes the empty string, which names no file
/// either.
fn text(text: impl AsRef<OsStr>) -> CString {
    CString::new(text.as_ref().as_bytes()).unwrap_or_default()
}

impl Steps {
    fn add(&mut self, path: impl AsRef<Path>, change: Change) {
        self.0.push((text(path.as_ref()), change));
    }

    pub fn directory(&mut self, path: impl AsRef<Path>, mode: u32) {
        self.add(path, Change::Directory(mode));
    }

    pub fn file(&mut self, path: impl AsRef<Path>, contents: &str) {
        self.add(path, Change::File(contents.into()));
    }

    pub fn link(&mut self, path: impl AsRef<Path>, target: impl AsRef<OsStr>) {
        self.add(path, Change::Link(text(target)));
    }

    /// Creates a directory or a file on which `source` can be mounted.
    pub fn mount_point(&mut self, source: &Path, path: &Path) {
        if source.is_dir() { self.directory(path, 0o755) } else { self.file(path, "") }
    }

    /// Calls mount(2). For a new file system, `source` is its type.
    pub fn mount(
        &mut self,
        source: impl AsRef<OsStr>,
        path: impl AsRef<Path>,
        flags: c_ulong,
        options: &str,
    ) {
        self.add(path, Change::Mount { source: text(source), flags, options: text(options) });
    }

    pub fn unmount(&mut self, path: impl AsRef<Path>) {
        self.add(path, Change::Unmount);
    }

    /// Lets `source` appear at `path`, with all that is mounted below it.
    pub fn bind(&mut self, source: impl AsRef<OsStr>, path: impl AsRef<Path>) {
        self.mount(source, path, BIND, "");
    }

    /// Does the same for reading only. A source that has vanished, or that the user may not see, is left out.
    pub fn read_only(&mut self, source: impl AsRef<OsStr>, path: impl AsRef<Path>) {
        self.add(path, Change::ReadOnly(text(source)));
    }

    /// Lets the directory `source` appear at `path`, while changes go to `upper`. Where that is impossible,
    /// it is read-only.
    pub fn overlay(&mut self, source: &Path, path: &Path, upper: &str) {
        // The source will be the working directory, so that its name needs no quoting.
        let options =
            format!("lowerdir=.,upperdir={upper},workdir={upper}-work,userxattr,index=off,xino=off");
        self.directory(format!("{upper}-work"), 0o700);
        self.add(path, Change::Overlay { source: text(source), options: text(options) });
    }

    /// Makes the file system at `path` the root.
    pub fn become_root(&mut self, path: &str) {
        self.add(path, Change::BecomeRoot);
    }

    /// Takes the steps, and returns the path of one that fails. `without_overlay` gets the first directory
    /// that is read-only for lack of an overlay. In both cases `errno` has the cause.
    pub fn take(&self, without_overlay: fn(&CStr)) -> Result<(), &CStr> {
        let mut without_overlay = Some(without_overlay);
        for (path, change) in &self.0 {
            if !change.make(path, &mut without_overlay) {
                return Err(path);
            }
        }
        Ok(())
    }
}

impl Change {
    /// Returns whether it has succeeded.
    fn make(&self, path: &CStr, without_overlay: &mut Option<fn(&CStr)>) -> bool {
        // SAFETY: all texts end with a null, and the buffer is live.
        unsafe {
            match self {
                Change::Directory(mode) => exists(libc::mkdir(path.as_ptr(), *mode)),
                Change::File(bytes) => {
                    let file =
                        libc::open(path.as_ptr(), libc::O_WRONLY | libc::O_CREAT | libc::O_EXCL, 0o644);
                    if file >= 0 {
                        libc::write(file, bytes.as_ptr().cast(), bytes.len());
                        libc::close(file);
                    }
                    exists(file)
                }
                Change::Link(target) => exists(libc::symlink(target.as_ptr(), path.as_ptr())),
                Change::Mount { source, flags, options } => mount(source, path, *flags, options),
                Change::Unmount => libc::umount2(path.as_ptr(), libc::MNT_DETACH) == 0,
                Change::ReadOnly(source) => bind_read_only(source, path),
                Change::Overlay { source, options } => {
                    if libc::chdir(source.as_ptr()) == 0 {
                        if mount(c"overlay", path, 0, options) {
                            return true;
                        }
                        if let Some(report) = without_overlay.take() {
                            report(source);
                        }
                    }
                    bind_read_only(source, path)
                }
                // After the move, the paths that /proc shows to the supervisor are those of the program.
                Change::BecomeRoot => {
                    libc::chdir(path.as_ptr()) == 0
                        && mount(c".", c"/", libc::MS_MOVE, c"")
                        && libc::chroot(c".".as_ptr()) == 0
                }
            }
        }
    }
}

/// Returns whether a file exists after the call that was to create it has returned `result`.
fn exists(result: c_int) -> bool {
    result >= 0 || errno() == libc::EEXIST
}

fn errno() -> c_int {
    io::Error::last_os_error().raw_os_error().unwrap_or(0)
}

fn mount(source: &CStr, path: &CStr, flags: c_ulong, options: &CStr) -> bool {
    let options = if options.is_empty() { null() } else { options.as_ptr().cast() };
    // SAFETY: all texts end with a null.
    unsafe { libc::mount(source.as_ptr(), path.as_ptr(), source.as_ptr(), flags, options) == 0 }
}

fn bind_read_only(source: &CStr, path: &CStr) -> bool {
    if !mount(source, path, BIND, c"") {
        return [libc::ENOENT, libc::EACCES, libc::ENOTCONN, libc::ESTALE].contains(&errno());
    }

    // `mount_attr` with `MOUNT_ATTR_RDONLY`.
    let attributes = [1u64, 0, 0, 0];
    // SAFETY: the text ends with a null, and both structs are live and consist of integers.
    unsafe {
        let at = libc::AT_FDCWD;
        let size = size_of_val(&attributes);
        if libc::syscall(libc::SYS_mount_setattr, at, path.as_ptr(), libc::AT_RECURSIVE, &attributes, size)
            == 0
        {
            return true;
        }

        // Before Linux 5.12 only the topmost mount can be changed. In a user namespace it must keep its other
        // flags.
        let mut status: libc::statvfs = std::mem::zeroed();
        libc::statvfs(path.as_ptr(), &raw mut status);
        let kept = status.f_flag & (libc::ST_NOSUID | libc::ST_NODEV | libc::ST_NOEXEC);
        mount(c"none", path, libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY | kept, c"")
    }
}
