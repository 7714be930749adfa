//! The threads of a sandbox: which exist, what each waits for, and which runs next.
//!
//! Only one thread runs at a time. For its turn (`turn.rs`) it is taken out of [`Scheduler::threads`], and
//! afterwards it is appended again. All other threads are in a ptrace stop, usually at the entry of a system
//! call. A waiting thread becomes *ready* when its deadline passes or when the awaited event may have
//! happened; its call is then attempted again. A process is identified by its thread group *leader*.

pub mod clock;
pub mod descriptors;
mod lifecycle;
mod monitors;
pub mod order;
pub mod printing;
pub mod signals;
pub mod thread;
pub mod timers;

use super::profile::Profile;
use super::trace::tracee::Tracee;
use super::{Clocks, NEVER};
use descriptors::Descriptors;
use history::Rng;
use order::Order;
use signals::SignalFile;
use std::process::ExitStatus;
use thread::{Process, Resource, Thread, Waiting};
use timers::Timer;

#[derive(Debug)]
pub struct Scheduler {
    /// All threads except the running one, those that have waited longest first.
    #[expect(clippy::vec_box, reason = "each turn moves all threads behind the running one")]
    pub threads: Vec<Box<Thread>>,
    pub processes: Vec<Process>,
    pub descriptors: Descriptors,
    pub timers: Vec<Timer>,
    pub signal_files: Vec<SignalFile>,
    pub clocks: Clocks,
    /// The latest reading of the monotonic clock by any thread. Each reading advances it, so it can be a
    /// little ahead of `clocks.monotonic`.
    pub reading: u64,
    pub order: Order,
    /// The results of `rdrand`, and the points at which spinning threads are stopped.
    pub entropy: Rng,
    /// Whether a program has requested signals that the kernel sends by itself, such as `SIGIO`.
    pub has_async_signals: bool,
    /// Why the program cannot go on in virtual time.
    pub obstacle: Option<String>,
    /// The leader of the first process.
    pub first: Tracee,
    /// The exit status of the first process, once it has ended.
    pub exit: Option<ExitStatus>,
    /// The leaders of the processes that may have received a signal since `announce_signals` last ran.
    signalled: Vec<Tracee>,
    /// The seeds of the random bytes of new processes.
    seeds: Rng,
}

impl Scheduler {
    pub fn new(first: Tracee, profile: Profile, rng: &Rng) -> Scheduler {
        let mut scheduler = Scheduler {
            threads: Vec::new(),
            processes: Vec::new(),
            // Only a world raises the limit of open files.
            descriptors: Descriptors::new(if profile.has_network { 512 } else { 12 }),
            timers: Vec::new(),
            signal_files: Vec::new(),
            clocks: Clocks::default(),
            reading: 0,
            order: Order { rng: rng.split("threads"), delays: None, pause_in: None },
            entropy: rng.split("entropy"),
            has_async_signals: false,
            obstacle: None,
            first,
            exit: None,
            signalled: Vec::new(),
            seeds: rng.split("bytes"),
        };
        scheduler.add_thread(first, None, false);
        scheduler
    }

    /// Takes all random bytes from `rng` from now on.
    pub fn reseed_bytes(&mut self, rng: &Rng) {
        self.seeds = rng.split("bytes");
        self.entropy = rng.split("entropy");
        for process in &mut self.processes {
            process.rng = Rng::new(self.seeds.bits());
        }
    }

    pub fn process(&mut self, leader: Tracee) -> &mut Process {
        self.processes
            .iter_mut()
            .find(|process| process.leader == leader)
            .expect("each running thread has a process")
    }

    /// Returns the threads of a process, except the running one.
    pub fn threads_of(&mut self, leader: Tracee) -> impl Iterator<Item = &mut Thread> {
        self.threads.iter_mut().map(|thread| &mut **thread).filter(move |thread| thread.leader == leader)
    }

    /// Sets the clocks, and makes the threads ready that have waited for this time.
    pub fn set_clocks(&mut self, clocks: Clocks) {
        debug_assert!(clocks.monotonic >= self.clocks.monotonic, "the monotonic clock goes back");
        self.clocks = clocks;
        self.reading = self.reading.max(clocks.monotonic);
        for thread in &mut self.threads {
            thread.is_ready |= thread.deadline <= clocks.monotonic;
            thread.held_until.take_if(|end| *end <= clocks.monotonic);
        }
    }

    /// Returns when the next wait ends, or the next timer expires.
    pub fn due(&self) -> u64 {
        let deadlines = self
            .threads
            .iter()
            .filter(|thread| !thread.is_stopped)
            .map(|thread| thread.held_until.unwrap_or(thread.deadline));
        deadlines.chain(self.timers.iter().map(Timer::due)).min().unwrap_or(NEVER)
    }

    /// Lets the threads that wait for one of these resources attempt their calls again.
    pub fn release(&mut self, resources: &[Resource]) {
        for thread in &mut self.threads {
            thread.is_ready |= match &thread.waiting {
                Some(Waiting::Resource(awaited)) => resources.contains(awaited),
                Some(Waiting::Lock(_)) => resources.contains(&Resource::Lock),
                Some(Waiting::Writer(_)) => resources.contains(&Resource::Pipe),
                _ => false,
            };
        }
    }
}
