//! Waits for processes, signals them with their descendants, and raises the open file limit of this process.

use linux::process;
use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use std::thread;
use std::time::Duration;

/// Waits until a child process has exited. The child is not reaped, so that its PID is not reused yet.
///
/// # Errors
/// If it is not a child of this process.
pub fn await_exit(pid: Pid) -> Result<(), Errno> {
    loop {
        match waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT) {
            Err(Errno::EINTR) => {}
            // The child has not exited: this program is tracing it for a moment with ptrace(2).
            Ok(WaitStatus::PtraceEvent(..) | WaitStatus::PtraceSyscall(_) | WaitStatus::Stopped(..)) => {
                thread::sleep(Duration::from_millis(1));
            }
            other => return other.map(|_| ()),
        }
    }
}

/// Returns whether a child process has exited. It is not reaped.
///
/// # Errors
/// If it is not a child of this process.
pub fn has_exited(pid: Pid) -> Result<bool, Errno> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
    match waitid(Id::Pid(pid), flags) {
        Err(Errno::EINTR) => Ok(false),
        status => status.map(|status| status != WaitStatus::StillAlive),
    }
}

/// Sends a signal to a process, its group and all its descendants.
///
/// # Errors
/// If there is no such process, or the kernel refuses.
pub fn signal(pid: Pid, signal: Signal) -> Result<(), Errno> {
    let sent = process::signal_all(pid.as_raw().cast_unsigned(), signal as i32);
    sent.map_err(|error| error.raw_os_error().map_or(Errno::EIO, Errno::from_raw))
}

/// Returns a process and all its descendants, the process itself first.
pub fn tree(pid: Pid) -> Vec<Pid> {
    let tree = process::tree(pid.as_raw().cast_unsigned());
    let descendants = tree.iter().skip(1).map(|process| Pid::from_raw(process.pid.cast_signed()));
    std::iter::once(pid).chain(descendants).collect()
}

/// Whether every thread of a process, its group and its descendants is stopped; `None` if there is no such
/// process.
pub fn is_stopped(pid: Pid) -> Option<bool> {
    process::is_stopped(pid.as_raw().cast_unsigned())
}

/// Raises the limit of open files as far as possible. Every client has a connection to every node, and each
/// connection takes three file descriptors here. The usual soft limit of 1024 is meant for programs that use
/// `select`.
pub fn allow_open_files() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        if soft < hard { setrlimit(Resource::RLIMIT_NOFILE, hard, hard) } else { Ok(()) }
    });
    if let Err(error) = raised {
        tracing::warn!(
            "cannot raise the limit of open files (RLIMIT_NOFILE), so clients may fail to connect: {error}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_does_not_exist_is_neither_stopped_nor_signalled() {
        let none = Pid::from_raw(i32::MAX);
        assert_eq!(is_stopped(none), None);
        assert_eq!(signal(none, Signal::SIGCONT), Err(Errno::ESRCH));
        assert_eq!(tree(none), [none]);
    }
}
