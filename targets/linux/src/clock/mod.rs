//! # Clock faults for a single process
//!
//! A program reads the time through the vDSO, a small library that the kernel maps into every process
//! (vdso(7)). A [`Skew`] stops a process for a moment (ptrace), overwrites the beginning of the functions in
//! the process's own copy of that library (`clock_gettime`, `gettimeofday`, `time`) with a jump to a stub,
//! and lets the process go on. From then on the stub reads the time from the kernel and adds an offset from a
//! page of memory, which is changed from outside while the process runs. The clocks of the machine and of
//! every other process stay as they are. Children that the process forks later share its page and therefore
//! its clocks; a program that it executes begins with true clocks.
//!
//! Limits:
//! * System calls that bypass the vDSO, and programs that read the processor's time stamp counter themselves,
//!   get the true time.
//! * The kernel's own timers do not change. A sleep takes as long as ever, and a deadline given as a point in
//!   time is compared with the true clock: with the monotonic clock five seconds ahead, a wait on a condition
//!   variable "until one second from now" takes six.
//! * The time stamps of files do not change.
//!
//! The process that starts a node lifts two of these limits for its descendants, by intercepting their system
//! calls: programs that they execute get its clocks, and their waits for a time of day end by their own
//! clock.
//!
//! While the stub is installed, reading a clock costs a system call, about half a microsecond.
//!
//! The stub is machine code for x86-64 and ARM64. On other processors this module compiles, and
//! [`check_support`] returns the reason why clock faults are unavailable.
//!
//! Clocks are changed in the vDSO of a process. The system clock is shared and would stay wrong after a kill;
//! libfaketime misses static and running programs. Deadlines and new programs are intercepted with seccomp,
//! not with ptrace: a tracer would stop at every reading of a changed clock, and so slow the node down.

mod change;
mod error;
mod host;
mod observer;

// The following modules change machine code. They are not compiled for other processors, where `unsupported`
// returns errors.
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod clock_offset;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod control_page;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod deadlines;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod handler;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod memory;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod new_programs;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod probe;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod processor;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod skew;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod stopped_process;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod stub;
#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
mod unsupported;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod vdso;

#[cfg(target_arch = "x86_64")]
pub(crate) use {clock_offset::ClockOffset, host::read as read_host};

pub use change::{ClockChange, Jump, Shift};
pub use error::ClockError;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
pub use handler::clock_handler;
pub use host::kernel_time;
pub use observer::{ClockObserver, Times};
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
pub use probe::check_support;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
pub use skew::Skew;
#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
pub use unsupported::clock_handler;
#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
pub use unsupported::{Skew, check_support};

use serde::{Deserialize, Serialize};

/// How the clocks of a process differ from the true ones, those of the machine, at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockShifts {
    /// The difference of `CLOCK_REALTIME` and related clocks, which show the time of day.
    pub wall: Shift,
    /// The difference of `CLOCK_MONOTONIC` and related clocks.
    pub monotonic: Shift,
}

/// What remains of a clock fault after the clocks of a process were restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restored {
    /// Nothing remains: the process reads true clocks, with the original code of its vDSO.
    Wholly,
    /// The wall clock is true. The monotonic clock runs at its true rate but stays ahead by this number of
    /// nanoseconds, because it may not jump back. So the process keeps the code that changes its clocks.
    Ahead(i64),
}
