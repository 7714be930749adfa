//! The threads and processes of a sandbox, and what they wait for.

use super::descriptors::Watched;
use crate::disk::internal::{FileId, PendingSync};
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
    pub is_ready: bool,
    pub priority: u64,
    /// Whether a fault holds it before its call.
    pub is_paused: bool,
    /// When it goes on, if it is held at a place.
    pub held_until: Option<u64>,
    /// Whether a signal has stopped its process.
    pub is_stopped: bool,
    /// Whether it runs before all others, once.
    pub is_urgent: bool,
    /// When it becomes ready, on the monotonic clock.
    pub deadline: u64,
    /// The system call at the beginning of which it stands. Without one, it simply goes on.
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
    pub stops: Stops,
    /// Whether it waits only so that time passes, and at how many instants in a row it has done so.
    pub is_throttled: bool,
    pub throttled_turns: u32,
    /// The length of the loop in which it was switched away.
    pub spins_in: Option<usize>,
}

/// How often a thread has stopped at the last instant at which it has run.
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
    /// The turn of the threads that it has woken, of which there are so many.
    Woken(usize),
    /// A thread of its process that blocks.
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
    /// A lock of a file. With a lock of POSIX, this is the id of the process that has it.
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
    pub bits: u32,
    /// Whether other processes may wake it, and then the file and the offset of its word once these were
    /// needed.
    pub is_shared: bool,
    pub place: OnceCell<Option<(u64, u64)>>,
    pub is_woken: bool,
}

impl Thread {
    pub fn new(tracee: Tracee, leader: Tracee, id: i32, priority: u64) -> Thread {
        Thread {
            tracee,
            leader,
            id,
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
            stops: Stops::default(),
            spins_in: None,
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
