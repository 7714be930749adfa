//! The errors of clock faults.

use std::io;

/// Why the clocks of a process could not be changed.
#[derive(Debug, thiserror::Error)]
pub enum ClockError {
    /// Clock faults do not work on this machine, for the reason in this text.
    #[error("{0}")]
    Unsupported(String),
    /// There is no such process any more, or it runs another program by now.
    #[error("process {pid} has ended or was replaced: {why}")]
    Gone {
        /// The pid of the process.
        pid: i32,
        /// What shows that the process has ended or was replaced, such as "all its threads ended".
        why: String,
    },
    /// The kernel does not let this program trace the process.
    #[error("cannot trace process {pid}: {why}")]
    Refused {
        /// The pid of the process.
        pid: i32,
        /// Why the kernel refuses, and what to do about it.
        why: String,
    },
    /// The code that reads clocks in the process (its vDSO) is not as expected, so nothing was changed.
    #[error("cannot replace the clock functions (vDSO) of process {pid}: {why}")]
    UnexpectedCode {
        /// The pid of the process.
        pid: i32,
        /// What was found instead.
        why: String,
    },
    /// A thread of the process does not stop, so the code that reads clocks cannot be replaced.
    #[error(
        "cannot stop process {pid} to change its clocks: thread {thread} is still in state {state} after {limit_ms} ms"
    )]
    Stuck {
        /// The pid of the process.
        pid: i32,
        /// The id of the thread that does not stop.
        thread: i32,
        /// How long this program waited for the thread to stop, in milliseconds.
        limit_ms: u128,
        /// The kernel's letter for the state of the thread: `D` means that it waits for a device.
        state: char,
    },
    /// The requested change of a clock is impossible, for the reason in this text: a monotonic clock cannot
    /// jump back.
    #[error("{0}")]
    InvalidChange(String),
    /// A system call failed.
    #[error("process {pid}: cannot {doing}: {source}")]
    System {
        /// The pid of the process.
        pid: i32,
        /// What was tried: "change its clocks".
        doing: &'static str,
        /// The error of the operating system.
        source: io::Error,
    },
}

#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
impl ClockError {
    /// Returns a function for `map_err` that makes the error "process `pid`: cannot `doing`", or that the
    /// process has ended.
    pub(super) fn system(pid: i32, doing: &'static str) -> impl Fn(io::Error) -> ClockError {
        move |source| match source.raw_os_error() {
            Some(libc::ESRCH) => ClockError::Gone { pid, why: format!("it ended; could not {doing}") },
            _ => ClockError::System { pid, doing, source },
        }
    }
}
