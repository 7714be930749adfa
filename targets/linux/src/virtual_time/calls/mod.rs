//! The handlers of system calls, by subject.
//!
//! A handler gets the [`Call`] and its arguments by name. It returns a [`Step`], or the error number with
//! which the call fails.
//!
//! A handler never blocks. If its call has to wait, it returns [`Step::Wait`] with the state to remember.
//! When the thread becomes ready, the handler runs again from its beginning, and finds that state in
//! `Call::waited`.
//!
//! A handler begins with its thread stopped at the entry of the call. `Call::execute` takes the thread to the
//! end of the call. `SystemCall::enter_again` takes it back to the entry, which an executed call needs before
//! it can wait. `SystemCall::precede_with` makes the thread execute another call first, for which `SCRATCH`
//! is free memory in the program.

pub mod async_io;
pub mod descriptors;
pub mod files;
pub mod futexes;
pub mod ipc;
mod machine;
pub mod places;
pub mod polling;
pub mod processes;
pub mod reads;
mod shared;
pub mod signal_files;
pub mod signals;
pub mod sockets;
pub mod splices;
pub mod system;
mod terminals;
pub mod time;
pub mod timers;
mod transfer;
pub mod users;
pub mod writes;

pub use machine::Machine;
pub use shared::Shared;

use super::schedule::Scheduler;
use super::schedule::descriptors::Descriptor;
use super::schedule::thread::{Streak, Thread, Waiting};
use super::trace::channel::Channel;
use super::trace::system_call::SystemCall;
use super::trace::tracee::Tracee;
use super::{NEVER, RESOLUTION};
use std::io;
use std::rc::Rc;

/// How often a thread may poll in vain before it has to wait.
const FREE_POLLS: u32 = 8;

/// What becomes of a call that does not fail.
#[derive(Debug)]
pub enum Step {
    /// It returns this.
    Return(i64),
    /// The kernel executes it, or has done so.
    Execute,
    /// Its handler runs again when the thread becomes ready.
    Wait(Waiting),
}

pub type Outcome = Result<Step, i32>;

/// A system call, with all that it can affect.
pub struct Call<'c> {
    scheduler: &'c mut Scheduler,
    machine: &'c mut Machine,
    shared: &'c mut Shared,
    thread: &'c mut Thread,
    tracee: Tracee,
    system_call: &'c SystemCall,
    /// What it has waited for; `None` at its first attempt.
    waited: Option<Waiting>,
    /// What the thread has done repeatedly before this call. The streak ends unless the handler stores it in
    /// the thread again.
    streak: Streak,
}

/// A type that the argument of a handler can have.
pub trait Argument {
    fn of(register: u64) -> Self;
}

/// A function that takes a call and these arguments.
pub trait Handler<Arguments> {
    fn handle(self, call: &mut Call<'_>) -> Outcome;
}

macro_rules! arguments {
    ($($kind:ty),*) => {$(
        impl Argument for $kind {
            fn of(register: u64) -> $kind {
                register as $kind
            }
        }
    )*};
}
arguments!(u64, i64, u32, i32);

macro_rules! handlers {
    ($([$($kind:ident $place:literal),*])*) => {$(
        impl<H: Fn(&mut Call<'_>, $($kind),*) -> Outcome, $($kind: Argument),*> Handler<($($kind,)*)> for H {
            fn handle(self, call: &mut Call<'_>) -> Outcome {
                let _registers = call.system_call.arguments();
                self(call, $($kind::of(_registers[$place])),*)
            }
        }
    )*};
}
handlers!([] [A 0] [A 0, B 1] [A 0, B 1, C 2] [A 0, B 1, C 2, D 3] [A 0, B 1, C 2, D 3, E 4] [A 0, B 1, C 2, D 3, E 4, F 5]);

impl<'c> Call<'c> {
    pub fn new(
        scheduler: &'c mut Scheduler,
        machine: &'c mut Machine,
        shared: &'c mut Shared,
        thread: &'c mut Thread,
        system_call: &'c SystemCall,
    ) -> Call<'c> {
        let waited = thread.waiting.take();
        let streak = thread.streak;
        if waited.is_none() {
            thread.deadline = NEVER;
            thread.streak = Streak::default();
        }
        Call { scheduler, machine, shared, tracee: thread.tracee, thread, system_call, waited, streak }
    }

    fn descriptor(&mut self, number: i32) -> Result<Rc<Descriptor>, i32> {
        let process = self.scheduler.processes.iter().find(|process| process.leader == self.thread.leader);
        match self.scheduler.descriptors.get(process.ok_or(libc::ESRCH)?, number) {
            Err(error) if error.raw_os_error() == Some(libc::EBADF) => Err(libc::EBADF),
            other => other.map_err(|error| self.give_up("copy a descriptor", &error)),
        }
    }

    /// Gives the program a new channel, and returns it with its number. `flags` are `SOCK_NONBLOCK` and
    /// `SOCK_CLOEXEC`.
    fn open_channel(&mut self, flags: i32) -> Result<(Channel, i32), i32> {
        require(flags & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) == 0, libc::EINVAL)?;
        let process = &self.scheduler.process(self.thread.leader).handle;
        Channel::open(self.tracee, process, self.system_call, flags)
            .map_err(|error| self.give_up("copy a descriptor", &error))?
    }

    fn words<const N: usize>(&self, address: u64) -> Result<[u64; N], i32> {
        self.tracee.words(address).ok_or(libc::EFAULT)
    }

    fn write(&self, address: u64, bytes: &[u8]) -> Result<(), i32> {
        require(self.tracee.write(address, bytes), libc::EFAULT)
    }

    /// Writes words into the program's memory, unless the address is null.
    fn write_words<const N: usize>(&self, address: u64, words: [u64; N]) -> Result<(), i32> {
        require(self.tracee.write_words(address, words), libc::EFAULT)
    }

    /// Lets the kernel execute the call now, which must not sleep, and returns its result.
    fn execute(&self) -> Result<u64, i32> {
        result_of(self.system_call.finish())
    }

    /// Executes it with other values for its first arguments.
    fn execute_with(&self, arguments: &[u64]) -> Result<u64, i32> {
        result_of(self.system_call.substitute(self.system_call.number(), arguments))
    }

    /// Sets its time limit. A thread that polls again and again without waiting gets one that is longer each
    /// time.
    fn limit(&mut self, mut timeout: Option<u64>) {
        if timeout == Some(0) {
            let pause = self.thread.idle_pause().max(self.thread.pause_of_busy_loop());
            timeout = Some(if self.thread.idle_calls > FREE_POLLS { pause } else { 0 });
        } else {
            self.thread.idle_calls = 0;
            self.thread.polls_without_wait = 0;
        }
        self.thread.deadline = timeout.map_or(NEVER, |timeout| self.scheduler.after(timeout));
    }

    fn has_expired(&self) -> bool {
        self.thread.deadline <= self.scheduler.clocks.monotonic
    }

    /// Returns what is left of its time limit.
    fn remaining(&self) -> u64 {
        self.thread.deadline.saturating_sub(self.scheduler.reading + RESOLUTION)
    }

    /// Ends it for a signal. As in Linux, `SA_RESTART` makes it begin again only if it has no time limit
    /// (signal(7)).
    fn interrupt(&self) -> Outcome {
        require(self.thread.deadline == NEVER, libc::EINTR)?;
        self.system_call.interrupt();
        Ok(Step::Execute)
    }

    /// Lets the call wait. It fails with the error `late` if its time limit has passed, and is interrupted if
    /// a signal is pending.
    fn wait(&mut self, waiting: Waiting, late: i32) -> Outcome {
        require(!self.has_expired(), late)?;
        if self.thread.is_interrupted(0) { self.interrupt() } else { Ok(Step::Wait(waiting)) }
    }

    /// Ends the run because of an error of the supervisor, for which the program must not be blamed. Returns
    /// an error number for the handler to fail with, which the program never sees.
    fn give_up(&mut self, doing: &str, error: &io::Error) -> i32 {
        self.scheduler.obstacle.get_or_insert_with(|| format!("cannot {doing}: {error}"));
        libc::EIO
    }
}

/// Fails with this error number unless a condition holds.
fn require(condition: bool, error: i32) -> Result<(), i32> {
    if condition { Ok(()) } else { Err(error) }
}

fn result_of(returned: i64) -> Result<u64, i32> {
    u64::try_from(returned).map_err(|_| -returned as i32)
}

fn number_of(error: io::Error) -> i32 {
    error.raw_os_error().unwrap_or(libc::EIO)
}
