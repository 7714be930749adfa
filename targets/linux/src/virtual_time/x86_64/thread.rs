//! The threads and processes of a sandbox, and what they wait for.

use super::network::SocketId;
use super::shared_page::SharedPage;
use super::tracee::{Registers, Tracee};
use history::Rng;
use std::os::fd::OwnedFd;
use std::rc::Rc;

pub const NEVER: u64 = u64::MAX;

#[derive(Debug)]
pub struct Process {
    /// Its first thread.
    pub leader: Tracee,
    /// Its id inside the sandbox.
    pub id: i32,
    pub handle: Rc<OwnedFd>,
    /// Its random bytes.
    pub rng: Rng,
    /// The page with its clocks, which it shares with the processes that it forks.
    pub clocks: Option<Rc<SharedPage>>,
    /// The thread that has called `vfork`, and waits until this process executes a program or ends.
    pub suspends: Option<Tracee>,
}

#[derive(Debug)]
pub struct Thread {
    pub tracee: Tracee,
    /// The first thread of its process.
    pub leader: Tracee,
    pub is_ready: bool,
    pub priority: u64,
    /// Whether a fault holds it before its call.
    pub is_paused: bool,
    /// Whether it runs before all others, once.
    pub is_urgent: bool,
    /// When it becomes ready, on the monotonic clock.
    pub deadline: u64,
    /// The system call at whose beginning it stands. Without one, it simply goes on.
    pub call: Option<Call>,
    /// The signal that it receives when it goes on, or 0.
    pub signal: i32,
    /// Whether a signal may have arrived since it last looked.
    pub may_have_signal: bool,
    /// Whether it goes on when a process ends or a signal arrives, although it has no `call`.
    pub waits_for_child: bool,
    /// Whether it has slept in the kernel since it last opened a file.
    pub has_slept: bool,
    /// How often it has slept since its last call of another kind.
    pub sleeps: u64,
    /// How often it has polled or yielded in vain since it last waited.
    pub idle_calls: u32,
    /// How often it has waited for the clock since its last call of another kind, and the last output of the program.
    pub clock_waits: u32,
    /// How often it has read the counter of the processor since its last call.
    pub counter_readings: u32,
}

/// A system call that is not complete. It is attempted again whenever its thread becomes ready.
#[derive(Debug)]
pub struct Call {
    pub registers: Registers,
    /// Whether it was not attempted yet.
    pub is_new: bool,
    pub futex: Option<FutexWait>,
    pub watched: Vec<Watched>,

    /// The rest is for machines. The socket of the network that it uses, and the inode number of any socket.
    pub socket: Option<SocketId>,
    pub inode: Option<u64>,
    /// How many bytes it has moved so far.
    pub done: usize,
    /// Whether the deadline of its thread was set for it.
    pub has_limit: bool,
    /// Whether crash points have counted it.
    pub is_counted: bool,
    /// The answer to a request, once that is there.
    pub result: Option<i64>,
}

#[derive(Debug)]
pub struct FutexWait {
    pub address: u64,
    pub expected: u32,
    pub bits: u32,
    pub is_woken: bool,
}

/// A descriptor for which a call waits.
#[derive(Debug)]
pub struct Watched {
    /// Its number in the program.
    pub number: i32,
    /// `None` if the program has no such descriptor.
    pub copy: Option<OwnedFd>,
    pub events: i16,
}

/// What becomes of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The kernel executes it, or has done so.
    Execute,
    /// It returns this at once.
    Return(i64),
    /// It is attempted again later.
    Wait,
    /// It was taken back, and the thread makes it again when it becomes ready.
    Repeat,
}

impl Action {
    pub fn fail(error: i32) -> Action {
        Action::Return(-i64::from(error))
    }
}

impl Thread {
    pub fn new(tracee: Tracee, leader: Tracee, priority: u64) -> Thread {
        Thread {
            tracee,
            leader,
            is_ready: true,
            priority,
            is_paused: false,
            is_urgent: false,
            deadline: NEVER,
            call: None,
            signal: 0,
            may_have_signal: false,
            waits_for_child: false,
            has_slept: false,
            sleeps: 0,
            idle_calls: 0,
            clock_waits: 0,
            counter_readings: 0,
        }
    }

    /// Returns the futex on which it waits and was not woken.
    pub fn futex(&mut self) -> Option<&mut FutexWait> {
        self.call.as_mut()?.futex.as_mut().filter(|wait| !wait.is_woken)
    }

    pub fn wake_from_futex(&mut self) {
        self.futex().into_iter().for_each(|wait| wait.is_woken = true);
        self.is_ready = true;
    }

    /// Wakes it if the word of its futex has changed. So a write of the kernel or of another process is noticed.
    pub fn wake_if_changed(&mut self) {
        let tracee = self.tracee;
        if self.futex().is_some_and(|wait| tracee.integer(wait.address) != Some(wait.expected)) {
            self.wake_from_futex();
        }
    }
}

impl Call {
    pub fn new(registers: Registers) -> Call {
        Call {
            registers,
            is_new: true,
            futex: None,
            watched: Vec::new(),
            socket: None,
            inode: None,
            done: 0,
            has_limit: false,
            is_counted: false,
            result: None,
        }
    }

    pub fn number(&self) -> i64 {
        self.registers.orig_rax as i64
    }

    pub fn arguments(&self) -> [u64; 6] {
        let Registers { rdi, rsi, rdx, r10, r8, r9, .. } = self.registers;
        [rdi, rsi, rdx, r10, r8, r9]
    }
}
