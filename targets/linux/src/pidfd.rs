//! Process handles that are not affected by the reuse of process ids (pidfd_open(2)).
#![expect(unsafe_code, reason = "pidfd_open(2), pidfd_send_signal(2)")]

use crate::sys::{checked, owned};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

/// A handle of one process, by which to send it signals. They never reach another process, even if the pid is
/// reused.
#[derive(Debug)]
pub struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    /// Opens a handle of the process that has this pid now.
    ///
    /// # Errors
    /// If there is no such process, or the kernel is older than 5.3.
    pub fn open(pid: u32) -> io::Result<ProcessHandle> {
        let pid = libc::pid_t::try_from(pid).map_err(|_| io::Error::from_raw_os_error(libc::ESRCH))?;
        // SAFETY: the call has no memory arguments, and returns a new descriptor.
        unsafe { owned(libc::syscall(libc::SYS_pidfd_open, pid, 0)) }.map(ProcessHandle)
    }

    /// Sends the signal with this number to the process. Signal 0 only checks whether it has not been reaped
    /// yet.
    ///
    /// # Errors
    /// If the process was reaped, or the caller may not signal it.
    pub fn signal(&self, signal: i32) -> io::Result<()> {
        let no_info = std::ptr::null::<libc::siginfo_t>();
        // SAFETY: without further information about the signal the call has no memory arguments.
        checked(unsafe { libc::syscall(libc::SYS_pidfd_send_signal, self.0.as_raw_fd(), signal, no_info, 0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    #[test]
    fn a_handle_reaches_its_process_and_no_other() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let handle = ProcessHandle::open(child.id()).unwrap();
        handle.signal(0).unwrap();
        handle.signal(libc::SIGKILL).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
        assert_eq!(handle.signal(0).unwrap_err().raw_os_error(), Some(libc::ESRCH));
        assert_eq!(ProcessHandle::open(u32::MAX).unwrap_err().raw_os_error(), Some(libc::ESRCH));
    }
}
