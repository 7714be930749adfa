//! Network namespaces that exist only as long as a file descriptor refers to them.
#![expect(
    unsafe_code,
    reason = "namespaces are entered by system calls that the standard library does not have"
)]

use super::netlink::NetError;
use crate::sys::checked;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::thread;

/// A network namespace. It exists as long as this value, or a process or socket in it; then the kernel
/// removes it with everything in it.
#[derive(Debug)]
pub struct Namespace(OwnedFd);

impl Namespace {
    /// Creates a network namespace with nothing but a loopback device, which is down.
    ///
    /// # Errors
    /// If the kernel refuses: see [`super::check_support`].
    pub fn create() -> io::Result<Namespace> {
        on_new_thread(|| {
            unshare(libc::CLONE_NEWNET)?;
            Namespace::here()
        })
    }

    /// Returns the network namespace of the calling thread.
    ///
    /// # Errors
    /// If there is no `/proc`.
    pub fn here() -> io::Result<Namespace> {
        Ok(Namespace(File::open("/proc/thread-self/ns/net")?.into()))
    }

    /// Returns the network namespace of a process.
    ///
    /// # Errors
    /// If there is no such process, or it belongs to another user.
    pub fn of_process(pid: u32) -> io::Result<Namespace> {
        Ok(Namespace(File::open(format!("/proc/{pid}/ns/net"))?.into()))
    }

    /// Returns another handle of the same network namespace, which keeps it alive as well.
    ///
    /// # Errors
    /// If this process can open no more files.
    pub fn try_clone(&self) -> io::Result<Namespace> {
        Ok(Namespace(self.0.try_clone()?))
    }

    /// Opens the network namespace that is bound to this path, such as `/run/netns/NAME`.
    ///
    /// # Errors
    /// If there is no such file, or this process may not read it.
    pub fn at(path: &Path) -> io::Result<Namespace> {
        Ok(Namespace(File::open(path)?.into()))
    }

    /// Runs an action in this network namespace, on a new thread. Sockets that are opened there stay in the
    /// namespace wherever they are used, as do threads that are started there.
    ///
    /// # Errors
    /// If the kernel does not let this process enter. A panic of the action is passed on to the caller.
    pub fn inside<T: Send>(&self, action: impl FnOnce() -> T + Send) -> io::Result<T> {
        on_new_thread(|| {
            self.enter()?;
            Ok(action())
        })
    }

    /// Like [`Namespace::inside`], but a failure to enter is the same kind of error as one of the action.
    pub(super) fn within<T: Send>(
        &self,
        action: impl FnOnce() -> Result<T, NetError> + Send,
    ) -> Result<T, NetError> {
        self.inside(action).map_err(NetError::of("enter a network namespace"))?
    }

    /// Moves the calling thread into this network namespace permanently.
    ///
    /// # Errors
    /// If the kernel does not let this process enter.
    pub fn enter(&self) -> io::Result<()> {
        // SAFETY: plain system call on a descriptor that this value owns; it affects the calling thread
        // alone.
        checked(unsafe { libc::setns(self.0.as_raw_fd(), libc::CLONE_NEWNET) })
    }
}

impl AsFd for Namespace {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Moves the calling thread into new namespaces of these kinds (flags `CLONE_NEW…`).
pub(super) fn unshare(namespaces: i32) -> io::Result<()> {
    // SAFETY: plain system call; with these flags it affects the calling thread alone.
    checked(unsafe { libc::unshare(namespaces) })
}

/// Runs an action on a new thread. A thread that has moved to another namespace must not be used for anything
/// else.
fn on_new_thread<T: Send>(action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("visitor".to_owned()).spawn_scoped(scope, action)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
