//! Runs unmodified programs in virtual time, one thread at a time, so that a seed repeats them exactly.
//!
//! A [`Sandbox`] is one program with all its threads and child processes. A seccomp filter stops the system
//! calls that wait, read the time or return random bytes, and the thread that owns the sandbox handles them
//! as their tracer. One thread runs until it waits; the seed chooses the next. When all wait,
//! [`Sandbox::run`] returns, and its caller decides how much time passes. So computing takes no time, except
//! that each reading of the clock advances it a little. Files and pipes are the kernel's.
//!
//! `table.rs` says what becomes of each system call. Its handlers are in `calls/`, which uses `schedule/`,
//! `network/`, `places/` and `storage/`. `trace/` wraps ptrace for all of them. [`Sandbox::inexact`] reports
//! what a seed cannot repeat.
//!
//! These terms are used throughout:
//! * The *supervisor* is the tracer, with the state that it keeps in place of the kernel.
//! * A *leader* is a thread group leader: the first thread of a process, which also identifies the process.
//! * A *world* is a whole test in virtual time: several sandboxes, called *machines*, on a simulated network.
//! * A *channel* is a socket pair that stands in for a simulated descriptor (`trace/channel.rs`).
//! * A *place* is a named point in a program at which a fault can wait, such as a function (`places/`).
//! * A thread is *held* by a fault at a place, *paused* by a fault before any system call, *stopped* by a
//!   signal, and *throttled* if it is so busy that it must let time pass (`turn.rs`).

mod abandonment;
pub mod containers;
mod layout;
mod place_data;
mod recording;
mod requests;
#[cfg(not(target_arch = "x86_64"))]
mod unsupported;

#[cfg(target_arch = "x86_64")]
mod calls;
#[cfg(target_arch = "x86_64")]
mod code;
#[cfg(target_arch = "x86_64")]
mod disks;
#[cfg(target_arch = "x86_64")]
mod network;
#[cfg(target_arch = "x86_64")]
mod places;
#[cfg(target_arch = "x86_64")]
mod profile;
#[cfg(target_arch = "x86_64")]
mod recorder;
#[cfg(target_arch = "x86_64")]
mod sandbox;
#[cfg(target_arch = "x86_64")]
mod schedule;
#[cfg(target_arch = "x86_64")]
mod setups;
#[cfg(target_arch = "x86_64")]
mod storage;
#[cfg(target_arch = "x86_64")]
mod supervisor;
#[cfg(target_arch = "x86_64")]
mod table;
#[cfg(test)]
#[cfg(target_arch = "x86_64")]
mod tests;
#[cfg(target_arch = "x86_64")]
mod trace;
#[cfg(target_arch = "x86_64")]
mod turn;
#[cfg(target_arch = "x86_64")]
mod world;

pub use crate::world_mark::is_inside;
pub use abandonment::abandon_on;
pub use layout::{HOME, HOOKS, Layout, PROGRAM, PROJECT, REVISION, RUN};
pub use place_data::{
    ASSERTIONS_FOLDER, Ambush, AssertionTimes, Catalogued, Depth, LOG_TIMES, PlaceHit, Survey, Visit, Watch,
};
pub use recording::{Destination, Flow, MAX_RECORDED, RecordedPiece, Recording};
pub use requests::{
    Answer, CONTROLLER, Host, LinkFaults, PausedThread, Reached, Request, Setup, TracedPacket, address_of,
};
#[cfg(not(target_arch = "x86_64"))]
pub use unsupported::{Disks, World};
#[cfg(not(target_arch = "x86_64"))]
pub use unsupported::{Sandbox, Supervisor};
#[cfg(target_arch = "x86_64")]
pub use {code::list_functions, disks::Disks, world::World};
#[cfg(target_arch = "x86_64")]
pub use {sandbox::Sandbox, supervisor::Supervisor};

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitStatus;

/// Every wait ends at a multiple of this many nanoseconds.
pub const RESOLUTION: u64 = 10_000;

/// The deadline of a wait or timer that never ends.
#[cfg(target_arch = "x86_64")]
const NEVER: u64 = u64::MAX;

/// The variable that names the directory of [`Program::data`].
pub const DATA_VARIABLE: &str = "TRIBUNAL_DATA";

/// What a sandbox runs.
#[derive(Debug, Clone, Default)]
pub struct Program {
    /// The absolute path of the program, and its arguments.
    pub command: Vec<OsString>,
    /// The whole environment, apart from [`DATA_VARIABLE`].
    pub environment: Vec<(OsString, OsString)>,
    /// The working directory. It has the same path in every sandbox.
    pub data: PathBuf,
    /// What stays visible although it is in `/tmp`, which is otherwise empty.
    pub visible: Vec<PathBuf>,
    /// The process id, from 2 to 30,000.
    pub pid: u32,
}

/// The clocks of a sandbox, in nanoseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clocks {
    /// The monotonic clock. It must never go back.
    pub monotonic: u64,
    /// The time of day, counted from 1970, minus the monotonic clock.
    pub wall_offset: u64,
}

/// What a program has written.
#[derive(Debug, Default)]
pub struct Output {
    /// Its standard output.
    pub data: Vec<u8>,
    /// Its standard error.
    pub errors: Vec<u8>,
}

/// Why [`Sandbox::run`] has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// All threads wait for input, or until the monotonic clock shows this; `u64::MAX` if none has a time
    /// limit.
    Waiting(u64),
    /// The first process has ended.
    Exited(ExitStatus),
}
