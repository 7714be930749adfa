//! The threads and processes of a sandbox, and what they wait for.

use super::descriptors::Watched;
use super::printing::Printing;
use crate::disk::{FileId, PendingSync};
use crate::virtual_time::NEVER;
use crate::virtual_time::places::Program;
use crate::virtual_time::trace::shared_page::SharedPage;
use crate::virtual_time::trace::system_call::SystemCall;
use crate::virtual_time::trace::tracee::Tracee;
use history::Rng;
use std::cell::OnceCell;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::rc::Rc;

#[derive(Debug)]
pub struct Process {
    /// Its first thread.
    pub leader: Tracee,
    /// Its id inside the sandbox.
    pub id: i32,
    /// Its pidfd.
    pub handle: Rc<OwnedFd>,
    /// Its random bytes.
    pub rng: Rng,
    /// The page with its clocks, which it shares with the processes that it forks.
    pub clocks: Option<Rc<SharedPage>>,
    /// The thread that has called `vfork`, and waits until this process executes a program or ends.
    pub suspends: Option<Tracee>,
    /// The virtual CPU time of all its threads.
    pub used: u64,
    /// Its true file `stat` in `/proc`, once it has read its own. Some servers do that many times a second.
    pub stat: Option<File>,
    /// Its code, if its places are watched.
    pub program: Option<Program>,
}

#[derive(Debug)]
pub struct Thread {
    pub tracee: Tracee,
    /// The first thread of its process.
    pub leader: Tracee,
    /// Its id inside the sandbox.
    pub id: i32,
    /// The address of the word that is cleared when the first thread of a process exits; 0 if there is none.
    pub cleared_at_exit: u64,
    pub is_ready: bool,
    pub priority: u64,
    /// Whether a pause fault keeps the thread from making its system call.
    pub is_paused: bool,
    /// When the thread goes on, if a fault holds it at a place (a watched point in its program).
    pub held_until: Option<u64>,
    /// Whether a signal has stopped its process.
    pub is_stopped: bool,
    /// Whether it runs before all others, once.
    pub is_urgent: bool,
    /// When it becomes ready, on the monotonic clock.
    pub deadline: u64,
    /// The system call at whose entry the thread is stopped; `None` if it can simply be resumed.
    pub call: Option<SystemCall>,
    /// What that call waits for; `None` if it was not attempted yet.
    pub waiting: Option<Waiting>,
    /// The signal that it receives when it goes on, or 0.
    pub signal: i32,
    /// Whether a signal may have arrived since it last looked.
    pub may_have_signal: bool,
    /// The pending signals that were announced to it during its present wait.
    pub known_signals: u64,
    /// Its virtual CPU time: what its readings of clocks have taken.
    pub used: u64,
    /// The processors that it has chosen, as bits. That has no effect.
    pub affinity: u64,
    pub credentials: Credentials,
    pub streak: Streak,
    /// How often it has polled, yielded or spun in vain since it last waited.
    pub idle_calls: u32,
    /// How often it has polled since its last call that could wait, whatever those polls have found.
    pub polls_without_wait: u64,
    pub stops: Stops,
    pub printing: Printing,
    /// Whether the thread is busy, and waits only so that virtual time passes.
    pub is_throttled: bool,
    /// At how many instants in a row the thread has been throttled.
    pub throttled_turns: u32,
    /// The number of instructions in the spin loop in which the thread was preempted, if it was.
    pub spins_in: Option<usize>,
}

/// The number of ptrace stops of a thread at the last virtual instant at which it has run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stops {
    pub instant: u64,
    pub count: u32,
}

/// The ids that a thread of a container seems to have.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    /// The real, the effective and the saved id of its user, and those of its group.
    pub ids: [[u32; 3]; 2],
    pub groups: Vec<u32>,
    /// Whether its program was root, and has told the kernel to keep its capabilities.
    pub keeps_capabilities: bool,
}

/// What a thread has done again and again since its last call of another kind.
#[derive(Debug, Clone, Copy, Default)]
pub struct Streak {
    pub sleeps: u64,
    pub clock_waits: u32,
    pub counter_readings: u32,
}

/// What a call waits for, apart from its deadline and from signals, with all that it must remember until
/// then. Its handler gets this back whenever the thread becomes ready.
#[derive(Debug)]
pub enum Waiting {
    Sleep,
    /// A busy thread has woken this many futex waiters, and lets them run first.
    Woken(usize),
    /// The monitor of Go's runtime sleeps until another thread of its process blocks (`monitors.rs`).
    Doze,
    /// A signal, or the end of a child.
    Signal,
    Futex(FutexWait),
    /// Events of one of several descriptors.
    Descriptors(Vec<Watched>),
    /// Data or room in a descriptor, after so many bytes or messages were moved.
    Transfer {
        watched: Watched,
        done: usize,
    },
    /// A change of something that cannot be polled.
    Resource(Resource),
    /// A file lock. For a POSIX lock, the field is the id of the process that holds it.
    Lock(Option<i32>),
    /// A writer of a named pipe. The supervisor has its other end in the meantime.
    Writer(File),
    /// The disk, for one file or all. `is_counted` is whether crash points have seen the call.
    Sync {
        file: Option<FileId>,
        pending: Option<Box<PendingSync>>,
        is_counted: bool,
    },
    /// The fault at a crash point.
    CrashPoint,
    /// The fault at a line of a log. The call then begins as if it were new.
    Printing,
    /// The world's answer to a request, with the result of the call once that is there.
    Answer(Option<i64>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// The locks of files.
    Lock,
    /// The semaphores and message queues of System V.
    Ipc,
    /// The queue of another Unix socket.
    Queue,
    /// The ends of named pipes.
    Pipe,
    /// The results of asynchronous I/O.
    Completion,
}

#[derive(Debug)]
pub struct FutexWait {
    pub address: u64,
    pub expected: u32,
    /// The bit set of `FUTEX_WAIT_BITSET`.
    pub bits: u32,
    /// Whether other processes may wake the waiter: the call had no `FUTEX_PRIVATE_FLAG`.
    pub is_shared: bool,
    /// The inode and the file offset of the futex word, if it is in a shared mapping. They are looked up on
    /// demand.
    pub in_file: OnceCell<Option<(u64, u64)>>,
    pub is_woken: bool,
}

impl Thread {
    pub fn new(tracee: Tracee, leader: Tracee, id: i32, priority: u64) -> Thread {
        Thread {
            tracee,
            leader,
            id,
            cleared_at_exit: 0,
            is_ready: true,
            priority,
            is_paused: false,
            held_until: None,
            is_stopped: false,
            is_urgent: false,
            deadline: NEVER,
            call: None,
            waiting: None,
            signal: 0,
            may_have_signal: false,
            known_signals: 0,
            used: 0,
            affinity: u64::MAX,
            credentials: Credentials::default(),
            streak: Streak::default(),
            idle_calls: 0,
            polls_without_wait: 0,
            stops: Stops::default(),
            spins_in: None,
            printing: Default::default(),
            is_throttled: false,
            throttled_turns: 0,
        }
    }

    pub fn can_run(&self) -> bool {
        self.is_ready && !self.is_stopped && self.held_until.is_none()
    }

    /// Returns the descriptors that can make it ready.
    pub fn watched(&self) -> &[Watched] {
        match &self.waiting {
            _ if self.is_ready => &[],
            Some(Waiting::Descriptors(watched)) => watched,
            Some(Waiting::Transfer { watched, .. }) => std::slice::from_ref(watched),
            _ => &[],
        }
    }

    /// Returns the futex on which it waits and was not woken.
    pub fn futex(&mut self) -> Option<&mut FutexWait> {
        match &mut self.waiting {
            Some(Waiting::Futex(wait)) if !wait.is_woken => Some(wait),
            _ => None,
        }
    }

    pub fn wake_from_futex(&mut self) {
        if let Some(wait) = self.futex() {
            wait.is_woken = true;
        }
        self.is_ready = true;
    }
}
