//! Schedules the threads of one program.

use super::launch::{self, Started};
use super::machine::Machine;
use super::order::{Interruption, Order};
use super::shared_page::SharedPage;
use super::streams::{self, Streams};
use super::supervisor::Tracer;
use super::thread::{Action, Call, NEVER, Process, Thread};
use super::timers::Timer;
use super::tracee::{Registers, Stop, Tracee, field};
use super::{signals, vdso};
use crate::virtual_time::{Clocks, Output, RESOLUTION, State};
use history::Rng;
use std::io::PipeReader;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::rc::Rc;

/// The number of stops at one instant from which on the program counts as busy, so that time must pass. No start needs as many.
const MAX_STOPS: u32 = 20_000;
/// How many more it then gets for each [`PAUSE`].
const STOPS_OF_BUSY: u32 = 64;
/// How long a thread waits that is busy, or sleeps in a call that is not handled, in nanoseconds.
const PAUSE: u64 = 1_000_000;
/// The processor time without a stop after which a thread counts as spinning, in hundredths of a second.
const SPIN: u64 = 300;
/// How long a spinning thread waits each time that it is stopped.
const PAUSE_OF_SPINNING: u64 = 20 * PAUSE;
/// The size of the output at which [`Sandbox::run`] returns although a thread is still writing.
const MAX_OUTPUT: usize = 32 << 20;

/// A program in virtual time, with all its threads and processes. They are killed when this is dropped.
#[derive(Debug)]
pub struct Sandbox {
    /// All threads except the running one, those that have waited longest first.
    pub(super) threads: Vec<Thread>,
    pub(super) processes: Vec<Process>,
    pub(super) timers: Vec<Timer>,
    pub(super) clocks: Clocks,
    /// What the monotonic clock has shown to the program last: a little more than the true value if readings have passed it.
    pub(super) shown: u64,
    /// The first threads of the processes that may have got a signal, and have not looked for it yet.
    signalled: Vec<Tracee>,
    /// What it has as a machine of a world, and the time of day at which that has begun.
    pub(super) machine: Option<Machine>,
    pub(super) booted: u64,
    /// Why the program cannot go on in virtual time.
    pub(super) obstacle: Option<String>,
    pub(super) order: Order,
    /// The seeds of the random bytes of new processes.
    seeds: Rng,
    streams: Streams,
    /// The stops since time has last passed.
    stops: u32,
    has_spun: bool,
    exit: Option<ExitStatus>,
    first: Tracee,
    init: Tracee,
    failure: PipeReader,
    tracer: Rc<Tracer>,
}

/// How the running thread goes on after a stop.
enum Turn {
    Continues,
    Waits,
    HasEnded,
}

impl Sandbox {
    pub(super) fn new(
        started: Started,
        streams: Streams,
        rng: &Rng,
        tracer: Rc<Tracer>,
    ) -> Result<Sandbox, String> {
        let Started { init, program, failure } = started;
        let mut sandbox = Sandbox {
            threads: Vec::new(),
            processes: Vec::new(),
            timers: Vec::new(),
            clocks: Clocks::default(),
            shown: 0,
            signalled: Vec::new(),
            machine: None,
            booted: 0,
            obstacle: None,
            order: Order { rng: rng.split("threads"), delays: None, pause_in: None },
            seeds: rng.split("bytes"),
            streams,
            stops: 0,
            has_spun: false,
            exit: None,
            first: program,
            init,
            failure,
            tracer,
        };
        sandbox.add_process(program, None, None);
        sandbox.obstacle.take().map_or(Ok(sandbox), Err)
    }

    /// Adds to the standard input of the program.
    pub fn write(&mut self, bytes: &[u8]) {
        self.streams.write(bytes);
    }

    /// Ends its standard input after all that was written.
    pub fn close_input(&mut self) {
        self.streams.close_input();
    }

    /// Sends a signal other than `SIGKILL` and `SIGSTOP` to each of its processes.
    pub fn signal(&mut self, signal: i32) {
        self.processes.iter().for_each(|process| process.leader.signal(signal));
        self.record_signal(None);
    }

    /// Sends a signal to its first process.
    pub(super) fn signal_first(&mut self, signal: i32) {
        self.first.signal(signal);
        self.record_signal(None);
    }

    /// Records that a signal was sent to the process of this first thread, or with `None` to any.
    pub(super) fn record_signal(&mut self, recipient: Option<Tracee>) {
        // Which threads wake up decides the random order, and recorded runs without machines must repeat.
        let recipient = recipient.filter(|_| self.booted > 0);
        let leaders = self.processes.iter().map(|process| process.leader);
        self.signalled
            .extend(leaders.filter(|leader| recipient.is_none_or(|recipient| recipient == *leader)));
    }

    /// Orders the threads by `rng` from now on.
    pub fn reseed(&mut self, rng: &Rng) {
        self.order.rng = rng.split("threads");
    }

    /// Also takes the random bytes of its processes from `rng`.
    pub(super) fn reseed_all(&mut self, rng: &Rng) {
        self.reseed(rng);
        self.seeds = rng.split("bytes");
        self.processes.iter_mut().for_each(|process| process.rng = Rng::new(self.seeds.bits()));
    }

    /// Returns why the program may behave differently in another run with the same seed, if it may.
    pub fn inexact(&self) -> Option<String> {
        let seconds = SPIN / 100;
        self.has_spun.then(|| {
            format!(
                "a thread ran for {seconds} s without a system call, and was stopped at an arbitrary point"
            )
        })
    }

    /// Sets the clocks, and runs the program until all its threads wait. Adds what it writes to `output`.
    ///
    /// # Errors
    /// If it cannot be executed, or does something that cannot be followed.
    pub fn run(&mut self, clocks: Clocks, output: &mut Output) -> Result<State, String> {
        if clocks.monotonic > self.clocks.monotonic {
            self.shown = clocks.monotonic.max(self.shown);
            self.stops = if self.stops > MAX_STOPS { MAX_STOPS - STOPS_OF_BUSY } else { 0 };
        }
        self.clocks = clocks;
        self.fire_timers();
        self.threads.iter_mut().for_each(|thread| thread.is_ready |= thread.deadline <= clocks.monotonic);
        self.exchange(output);
        while self.exit.is_none() && self.obstacle.is_none() {
            if !self.signalled.is_empty() {
                self.announce_signals();
            }
            if self.machine.as_ref().is_some_and(|machine| machine.is_held) {
                self.exchange(output);
                return Ok(State::Waiting(clocks.monotonic));
            }
            if self.threads.iter().all(|thread| !thread.is_ready) && self.exchange(output) {
                continue;
            }

            let Some(place) = self.order.choose(&self.threads) else {
                let deadlines = self.threads.iter().map(|thread| thread.deadline);
                return Ok(State::Waiting(
                    deadlines.chain(self.timers.iter().map(Timer::due)).min().unwrap_or(NEVER),
                ));
            };
            let mut thread = self.threads.remove(place);
            if let Turn::Waits = self.run_thread(&mut thread, output) {
                self.threads.push(thread);
            }
        }
        self.streams.collect([true; 2], output);
        let failure = self.obstacle.clone().or_else(|| launch::failure(&mut self.failure));
        failure.map_or(Ok(State::Exited(self.exit.unwrap_or_default())), Err)
    }

    /// Moves input and output, and makes the threads ready whose descriptors are. Returns whether one has become so.
    fn exchange(&mut self, output: &mut Output) -> bool {
        self.streams.flush();
        self.machine.iter().for_each(|machine| machine.shared.borrow_mut().network.collect());
        loop {
            let mut polled = self.streams.polled().to_vec();
            let waiting = self.threads.iter().filter_map(|thread| thread.call.as_ref());
            polled.extend(waiting.flat_map(|call| &call.watched).map(super::descriptors::polled));
            streams::poll(&mut polled);
            let (mut results, mut has_woken) = (&polled[2..], false);
            for thread in &mut self.threads {
                let own = results.split_off(..thread.call.as_ref().map_or(0, |call| call.watched.len()));
                let is_due = own.into_iter().flatten().any(|result| result.revents != 0);
                (thread.is_ready, has_woken) = (thread.is_ready || is_due, has_woken || is_due);
            }
            let has_read =
                self.streams.collect([0, 1].map(|it| polled[it].revents & libc::POLLIN != 0), output);
            if has_read {
                // Python reads the clock for each line that it prints. That is work, and no loop that waits for a time.
                self.threads.iter_mut().for_each(|thread| thread.clock_waits = 0);
            }
            if has_woken || !has_read || polled.iter().all(|it| it.events & libc::POLLOUT == 0) {
                return has_woken;
            }
        }
    }

    /// Runs a thread until it waits or has ended.
    fn run_thread(&mut self, thread: &mut Thread, output: &mut Output) -> Turn {
        (thread.is_ready, thread.is_urgent, thread.waits_for_child) = (false, false, false);
        loop {
            if self.stops > MAX_STOPS || self.obstacle.is_some() {
                // Its descriptors would wake it at once, and it attempts the call anew anyway.
                thread.call.take_if(|call| !call.is_new && !call.watched.is_empty()).into_iter().for_each(
                    |call| {
                        thread.call =
                            Some(Call { is_new: true, watched: Vec::new(), has_limit: false, ..call });
                    },
                );
                if thread.call.as_ref().is_none_or(|call| call.is_new) {
                    thread.deadline = self.after(PAUSE);
                    return Turn::Waits;
                }
            }
            self.stops += 1;
            if !self.proceed(thread) {
                return Turn::Waits;
            }
            thread.deadline = NEVER;
            self.show_clocks(thread);
            thread.tracee.resume(std::mem::take(&mut thread.signal));
            let (stop, pause) = self.await_stop(thread.tracee, output);
            self.collect_clock(thread);
            match self.handle(thread, stop, pause) {
                Turn::Continues => {}
                turn => return turn,
            }
        }
    }

    /// Attempts the call of a thread, if it stands at one. Returns whether the thread can go on.
    fn proceed(&mut self, thread: &mut Thread) -> bool {
        let Some(mut call) = thread.call.take() else { return true };
        if call.is_new {
            thread.deadline = NEVER;
        }
        match self.attempt(thread, &mut call) {
            Action::Execute => true,
            Action::Return(result) => {
                thread.tracee.set_registers(&Registers {
                    orig_rax: u64::MAX,
                    rax: result as u64,
                    ..call.registers
                });
                true
            }
            Action::Wait => {
                thread.call = Some(Call { is_new: false, ..call });
                false
            }
            Action::Repeat => false,
        }
    }

    /// Waits for the next stop of the running thread. If that had to be forced, also returns how long the thread must pause.
    fn await_stop(&mut self, tracee: Tracee, output: &mut Output) -> (Stop, Option<u64>) {
        let (mut pause, mut was_asleep, mut first_used) = (None, false, None);
        loop {
            if let Some(stop) = tracee.next_stop() {
                return (stop, pause);
            }
            let stat = tracee.file("stat");
            let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
            let used: u64 =
                fields.iter().skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
            let (is_asleep, first) = (fields[0] == "S", *first_used.get_or_insert(used));
            let is_flood = output.data.len() + output.errors.len() > MAX_OUTPUT;
            if fields[0] == "Z" {
                return (Stop::Gone(libc::SIGKILL), None);
            } else if is_asleep && !is_flood && self.streams.collect([true; 2], output) {
                (was_asleep, first_used) = (false, None);
                continue;
            } else if is_asleep && was_asleep {
                pause = Some(PAUSE);
            } else if used > first + if self.has_spun { 0 } else { SPIN } {
                (pause, self.has_spun) = (Some(PAUSE_OF_SPINNING), true);
            }
            pause.iter().for_each(|_| tracee.interrupt());
            was_asleep = is_asleep;
        }
    }

    fn handle(&mut self, thread: &mut Thread, stop: Stop, pause: Option<u64>) -> Turn {
        let tracee = thread.tracee;
        match stop {
            Stop::Event(libc::PTRACE_EVENT_SECCOMP) => {
                let number = thread.call.insert(Call::new(tracee.registers())).number();
                // The first process of a machine is Tribunal's own.
                let is_tested = thread.leader != self.first;
                match is_tested.then(|| self.order.interruption(thread, number, &self.threads)).flatten() {
                    Some(Interruption::Yield) => thread.is_ready = true,
                    Some(Interruption::Delay(time)) => thread.deadline = self.after(time),
                    Some(Interruption::Pause) => thread.is_paused = true,
                    None => return Turn::Continues,
                }
                return Turn::Waits;
            }
            Stop::Event(libc::PTRACE_EVENT_STOP) => {
                if let Some(pause) = pause {
                    thread.has_slept = true;
                    thread.deadline = self.after(pause);
                    return Turn::Waits;
                }
            }
            Stop::Event(
                event @ (libc::PTRACE_EVENT_CLONE | libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK),
            ) => {
                let (child, is_suspended) =
                    (Tracee(tracee.event_message()), event == libc::PTRACE_EVENT_VFORK);
                child.wait();
                if field(&child.file("status"), "Tgid:").parse() == Ok(child.0) {
                    let clocks = self.process(thread.leader).clocks.clone();
                    self.add_process(child, clocks, is_suspended.then_some(tracee));
                } else {
                    self.threads.push(Thread::new(child, thread.leader, self.order.new_priority()));
                }
                // Either may go on first.
                thread.is_ready = !is_suspended;
                return Turn::Waits;
            }
            Stop::Event(libc::PTRACE_EVENT_EXEC) => {
                let process = self.process(thread.leader);
                let parent = process.suspends.take();
                match vdso::install(tracee, &process.handle, &mut process.rng) {
                    Ok(page) => process.clocks = Some(Rc::new(page)),
                    Err(why) => self.obstacle = Some(why),
                }
                self.release(parent);
            }
            Stop::Event(libc::PTRACE_EVENT_EXIT) => return self.end_thread(thread, tracee.event_message()),
            Stop::Gone(status) => return self.end_process(thread.leader, Some(tracee), status),
            Stop::Signal(libc::SIGSEGV) if self.read_counter(thread) => {}
            Stop::Signal(signal) if signals::can_be_delivered(signal) => thread.signal = signal,
            Stop::Signal(_) | Stop::Event(_) | Stop::Call => {}
        }
        Turn::Continues
    }

    fn add_process(&mut self, leader: Tracee, clocks: Option<Rc<SharedPage>>, suspends: Option<Tracee>) {
        self.threads.push(Thread::new(leader, leader, self.order.new_priority()));
        match leader.open() {
            Ok(handle) => self.processes.push(Process {
                leader,
                id: field(&leader.file("status"), "NSpid:").parse().unwrap_or(0),
                handle: Rc::new(handle),
                rng: Rng::new(self.seeds.bits()),
                clocks,
                suspends,
            }),
            Err(error) => self.obstacle = Some(format!("pidfd_open: {error}")),
        }
    }

    pub(super) fn process(&mut self, leader: Tracee) -> &mut Process {
        self.processes
            .iter_mut()
            .find(|process| process.leader == leader)
            .expect("each running thread has a process")
    }

    /// Lets the thread go on that has called `vfork`.
    fn release(&mut self, parent: Option<Tracee>) {
        self.threads
            .iter_mut()
            .filter(|thread| Some(thread.tracee) == parent)
            .for_each(|thread| thread.is_ready = true);
    }

    /// Ends a thread that stands before its exit, alone or with its process.
    fn end_thread(&mut self, thread: &Thread, status: i32) -> Turn {
        let is_alone = thread.tracee.registers().orig_rax == libc::SYS_exit as u64 && libc::WIFEXITED(status);
        if !is_alone || self.threads.iter().all(|other| other.leader != thread.leader) {
            return self.end_process(thread.leader, Some(thread.tracee), status);
        }
        // The end of the first thread is reported only with that of the last, so it stays where it is.
        if thread.tracee != thread.leader {
            thread.tracee.resume(0);
            thread.tracee.reap();
        }
        // The kernel has cleared the word on which `join` waits.
        self.threads
            .iter_mut()
            .filter(|other| other.leader == thread.leader)
            .for_each(Thread::wake_if_changed);
        Turn::HasEnded
    }

    /// Waits until a process is gone, so that its descriptors are closed before anything else runs.
    fn end_process(&mut self, leader: Tracee, running: Option<Tracee>, status: i32) -> Turn {
        let waiting =
            self.threads.extract_if(.., |thread| thread.leader == leader).map(|thread| thread.tracee);
        let others: Vec<Tracee> = waiting.chain(running).filter(|tracee| *tracee != leader).collect();
        // A thread that exits with its process has set the status by then, and the signal does not change it.
        running.iter().for_each(|tracee| tracee.resume(0));
        if running.is_none() || !others.is_empty() {
            leader.signal(libc::SIGKILL);
        }
        for tracee in others.into_iter().chain([leader]) {
            tracee.resume(0);
            tracee.reap();
        }
        self.timers.retain(|timer| timer.leader != leader);
        let parent = self
            .processes
            .extract_if(.., |process| process.leader == leader)
            .last()
            .and_then(|it| it.suspends);
        self.release(parent);
        self.record_signal(None);
        self.exit = self.exit.or((leader == self.first).then(|| ExitStatus::from_raw(status)));
        Turn::HasEnded
    }

    /// Ends the processes that were killed, and lets each thread that waits look for its signals.
    fn announce_signals(&mut self) {
        let signalled = std::mem::take(&mut self.signalled);
        let leaders = self.processes.iter().map(|process| process.leader);
        let killed: Vec<Tracee> =
            leaders.filter(|it| signalled.contains(it) && signals::is_killed(*it)).collect();
        for leader in killed {
            self.end_process(leader, None, libc::SIGKILL);
        }

        self.machine.iter_mut().for_each(|machine| machine.announce_signals(&signalled));
        for thread in self.threads.iter_mut().filter(|thread| signalled.contains(&thread.leader)) {
            // Linux gives a signal for a process to its first thread if it can, and Python relies on that.
            thread.is_urgent = thread.tracee == thread.leader && self.machine.is_some();
            thread.may_have_signal = true;
            thread.is_ready |=
                thread.waits_for_child || thread.call.as_ref().is_some_and(|call| !call.is_new);
        }
    }

    /// Returns when a wait of this duration ends. It counts from the last reading of the clock.
    pub(super) fn after(&self, duration: u64) -> u64 {
        if duration == 0 { self.clocks.monotonic } else { rounded(self.shown.saturating_add(duration)) }
    }

    /// Returns when a wait until this time ends.
    pub(super) fn until(&self, time: u64, is_time_of_day: bool) -> u64 {
        let time = if is_time_of_day { time.saturating_sub(self.clocks.wall_offset) } else { time };
        if time <= self.clocks.monotonic { self.clocks.monotonic } else { rounded(time) }
    }
}

/// Returns the multiple of the resolution that follows the nearest one. So a wait never ends early.
fn rounded(time: u64) -> u64 {
    time.checked_add(RESOLUTION * 3 / 2).map_or(NEVER, |time| time / RESOLUTION * RESOLUTION)
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        while let Some(leader) = self.threads.last().map(|thread| thread.leader) {
            self.end_process(leader, None, 0);
        }
        self.init.signal(libc::SIGKILL);
        self.tracer.killed.borrow_mut().push(self.init);
    }
}
