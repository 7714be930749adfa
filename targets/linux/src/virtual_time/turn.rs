//! Runs one thread from ptrace stop to ptrace stop, until it waits or has ended. That is a *turn*.
//!
//! Each step of a turn attempts the system call at which the thread is stopped, resumes the thread, and
//! handles its next stop. Virtual time passes only while all threads wait, so a thread that never waits is
//! made to:
//!
//! * After [`MAX_STOPS`] stops at one virtual instant, it is *throttled*: it waits for [`PAUSE`].
//! * If it floods its log, it waits until that is paid for (`schedule/printing.rs`).
//! * If it runs without any stop, it is *examined*: single-stepped to find a spin loop (`trace/spins.rs`). A
//!   thread that spins is preempted at a point that the seed chooses.
//! * If no loop is found, it is finally preempted at an arbitrary point. The run is then *inexact*: its seed
//!   may not repeat it.

use super::NEVER;
use super::abandonment::is_abandoned;
use super::calls::{Call, Machine, Step};
use super::places::{Passage, Program};
use super::schedule::Scheduler;
use super::schedule::clock::SECOND;
use super::schedule::order::Interruption;
use super::schedule::printing;
use super::schedule::thread::{Stops, Thread};
use super::table::{self, Policy};
use super::trace::instructions;
use super::trace::spins::{self, Finding};
use super::trace::system_call::{ERESTARTSYS, SystemCall};
use super::trace::tracee::{Stop, Tracee};
use std::rc::Rc;

/// How long a thread waits that is busy, or sleeps in a call that is not handled, in nanoseconds.
pub const PAUSE: u64 = 1_000_000;
/// The number of stops at one instant from which on a thread counts as busy, so that time must pass.
const MAX_STOPS: u32 = 20_000;
/// How many further stops a busy thread gets after each [`PAUSE`].
const STOPS_OF_BUSY: u32 = 64;
/// When a thread that does not stop is examined for a loop. A step takes microseconds, so this costs a thread
/// that computes a few percent.
const EXAMINATIONS: [Examination; 5] = [
    Examination { after_work: 3_000_000, longest_loop: 24 },
    Examination { after_work: 60_000_000, longest_loop: 256 },
    Examination { after_work: SECOND / 2, longest_loop: 2_048 },
    Examination { after_work: SECOND * 3 / 2, longest_loop: 8_192 },
    Examination { after_work: LONGEST_WORK, longest_loop: 8_192 },
];
/// After `LONGEST_WORK` a thread is stopped at an arbitrary point, and then waits for `PAUSE_OF_WORKING` in
/// virtual time.
const LONGEST_WORK: u64 = 3 * SECOND;
const PAUSE_OF_WORKING: u64 = 20 * PAUSE;
/// The CPU time without a stop that a thread still gets when its run is abandoned.
const WORK_OF_ABANDONED: u64 = SECOND / 20;

struct Examination {
    /// The real CPU time that the thread has used without a stop, in nanoseconds.
    after_work: u64,
    /// The number of instructions in the longest loop that is looked for.
    longest_loop: usize,
}

pub struct Turn<'t> {
    scheduler: &'t mut Scheduler,
    machine: &'t mut Machine,
    thread: &'t mut Thread,
    /// Whether the thread may have made a descriptor ready.
    needs_poll: bool,
}

/// How the running thread goes on.
#[derive(PartialEq, Eq)]
enum Next {
    Continues,
    Waits,
    HasEnded,
}

/// Why the running thread no longer runs.
enum Halt {
    At(Stop),
    /// It was stopped, and must wait for so long.
    For(u64),
}

impl Turn<'_> {
    /// Runs the thread at this index in `scheduler.threads`. Returns whether it may have made a descriptor
    /// ready.
    pub fn run(scheduler: &mut Scheduler, machine: &mut Machine, index: usize) -> bool {
        let mut thread = scheduler.threads.remove(index);
        debug_assert!(thread.can_run(), "a thread runs that waits, is stopped or is held");
        thread.is_ready = false;
        thread.is_urgent = false;
        // The count of stops starts again at each instant, but a busy thread gets only a small allowance.
        if thread.stops.instant != scheduler.clocks.monotonic {
            let count = if thread.stops.count > MAX_STOPS { MAX_STOPS - STOPS_OF_BUSY } else { 0 };
            thread.stops = Stops { instant: scheduler.clocks.monotonic, count };
            thread.throttled_turns =
                if thread.is_throttled { thread.throttled_turns.saturating_add(1) } else { 0 };
        }
        thread.is_throttled = false;

        let mut turn = Turn { scheduler, machine, thread: &mut thread, needs_poll: false };
        let mut next = Next::Continues;
        while next == Next::Continues {
            next = turn.step();
        }
        let needs_poll = turn.needs_poll || machine.watches_files;
        if next == Next::Waits {
            scheduler.rouse_monitor(&thread);
            scheduler.threads.push(thread);
        }
        needs_poll
    }

    fn step(&mut self) -> Next {
        if self.thread.waiting.is_none() && self.thread.signal == 0 {
            if let Some(time) = self.thread.printing.wait(self.scheduler.clocks.monotonic) {
                self.machine.differences.insert(printing::SLOWED.to_owned());
                return self.pause(time.max(PAUSE));
            }
            if self.thread.stops.count > MAX_STOPS {
                return self.pause(PAUSE);
            }
        }
        if !self.attempt() || self.scheduler.obstacle.is_some() {
            return Next::Waits;
        }

        self.thread.deadline = NEVER;
        self.thread.known_signals = 0;
        // The first process of a machine is Tribunal's own.
        if self.machine.has_places && self.thread.leader != self.scheduler.first {
            let program = &mut self.scheduler.process(self.thread.leader).program;
            self.machine.shared.borrow_mut().places.prepare(program, self.thread.tracee, self.machine.host);
        }
        self.scheduler.show_clocks(self.thread);
        // A thread that has spun probably still does, which is quicker to see than to wait for.
        let halt = self.thread.spins_in.take().and_then(|length| self.examine(length));
        let halt = halt.unwrap_or_else(|| self.resume());
        self.scheduler.collect_clock(self.thread);

        match halt {
            Halt::At(stop @ Stop::Signal(libc::SIGTRAP)) => {
                self.pass_breakpoint().unwrap_or_else(|| self.handle(stop))
            }
            Halt::At(stop) => self.handle(stop),
            Halt::For(time) => self.pause(time),
        }
    }

    /// Handles the breakpoint of a place (a watched point in the program), if the thread has stopped at one.
    /// The run is not affected unless a fault is injected there.
    fn pass_breakpoint(&mut self) -> Option<Next> {
        let program = program_of(self.scheduler, self.thread.leader)?;
        let parent = program.parent.and_then(|parent| Some((parent, program_of(self.scheduler, parent)?)));

        let passage = self.machine.shared.borrow_mut().places.pass(program, self.thread.tracee, parent)?;
        Some(match passage {
            Passage::GoesOn => Next::Continues,
            Passage::Stopped(stop) => self.handle(stop),
            Passage::Held(time) => {
                self.machine.hold(self.scheduler, self.thread, time);
                Next::Waits
            }
        })
    }

    fn pause(&mut self, time: u64) -> Next {
        self.thread.deadline = self.scheduler.after(time);
        self.thread.is_throttled = true;
        Next::Waits
    }

    /// Attempts the call of the thread, if it stands at one. Returns whether the thread can go on.
    fn attempt(&mut self) -> bool {
        let Some(system_call) = self.thread.call.take() else { return true };
        let number = system_call.number();
        let shared = Rc::clone(&self.machine.shared);
        let row = table::row(number);
        self.needs_poll |= !row.is_quiet;

        let outcome = match row.policy {
            _ if row.needs_users && !self.machine.profile.has_users => Ok(Step::Execute),
            Policy::Handled(handler) => {
                #[cfg(test)]
                super::tests::REACHED.with_borrow_mut(|reached| reached.insert(row.name));
                handler(&mut Call::new(
                    self.scheduler,
                    self.machine,
                    &mut shared.borrow_mut(),
                    self.thread,
                    &system_call,
                ))
            }
            // A filter of the program itself can stop any call.
            Policy::Kernel(_) => Ok(Step::Execute),
            Policy::Absent => {
                self.report(number, "is absent from the simulator, and has failed with ENOSYS");
                Err(libc::ENOSYS)
            }
            Policy::Undecided => {
                self.report(
                    number,
                    "is not simulated, so the kernel has executed it, and its result may not repeat",
                );
                Ok(Step::Execute)
            }
        };

        match outcome {
            Ok(Step::Execute) => {}
            Ok(Step::Return(result)) => system_call.set_result(result),
            Ok(Step::Wait(waiting)) => {
                self.thread.call = Some(system_call);
                self.thread.waiting = Some(waiting);
            }
            Err(ERESTARTSYS) => system_call.rewind(),
            Err(error) => system_call.set_result(-i64::from(error)),
        }
        self.thread.call.is_none()
    }

    fn report(&mut self, number: i64, what: &str) {
        self.machine.differences.insert(format!("the system call {} {what}", table::name(number)));
    }

    /// Lets the thread run. It is stopped by force if it spins, or sleeps in the kernel.
    fn resume(&mut self) -> Halt {
        let tracee = self.thread.tracee;
        let leader = self.thread.leader;
        let mut examinations = EXAMINATIONS.iter().peekable();
        let mut was_asleep = false;
        let mut begun = None;
        tracee.resume(std::mem::take(&mut self.thread.signal));
        loop {
            if let Some(stop) = tracee.next_stop() {
                return Halt::At(stop);
            }
            // Nearly always the thread stops before the next tick.
            let Some(begun) = begun else {
                begun = Some(leader.processor_time());
                continue;
            };

            // The state follows the command name in `/proc/PID/stat`: `S` is asleep, and `Z` is a zombie.
            let state = tracee.file("stat").rsplit(") ").next().and_then(|rest| rest.chars().next());
            let is_asleep = state == Some('S');
            let worked = leader.processor_time().saturating_sub(begun);
            if state == Some('Z') {
                return Halt::At(Stop::Gone(libc::SIGKILL));
            }
            // A thread that is asleep at two checks in a row blocks in a call that the filter has let pass.
            if std::mem::replace(&mut was_asleep, is_asleep) && is_asleep {
                return interrupt(tracee).unwrap_or_else(|| self.leave_kernel());
            }

            if worked >= WORK_OF_ABANDONED && is_abandoned() {
                self.scheduler.obstacle = Some("it was interrupted".to_owned());
                return interrupt(tracee).unwrap_or(Halt::For(PAUSE));
            }

            let Some(examination) = examinations.next_if(|next| worked >= next.after_work) else { continue };
            // A program with a long loop may spin in it for each request, and should not take seconds each
            // time.
            let is_first = examination.after_work == EXAMINATIONS[0].after_work;
            let known = if is_first { 0 } else { self.machine.longest_spin };
            let longest = known.max(examination.longest_loop);
            if let Some(halt) = interrupt(tracee).or_else(|| self.examine(longest)) {
                return halt;
            }
            if examination.after_work == LONGEST_WORK || self.machine.inexact.is_some() {
                return self.stop_anywhere();
            }
            tracee.resume(0);
        }
    }

    /// Looks whether the thread spins in a loop of at most this length; `None` if it just goes on.
    fn examine(&mut self, longest: usize) -> Option<Halt> {
        match spins::examine(self.thread.tracee, longest, &mut self.scheduler.entropy) {
            Finding::Spins(length) => {
                self.thread.spins_in = Some(length);
                self.machine.longest_spin = self.machine.longest_spin.max(length);
                // Each further look at a long loop is slow.
                Some(Halt::For((self.thread.idle_pause() * (1 + length as u64 / 16)).min(PAUSE_OF_WORKING)))
            }
            Finding::Stopped(stop) => Some(Halt::At(stop)),
            Finding::Works => None,
        }
    }

    fn stop_anywhere(&mut self) -> Halt {
        let name = self.thread.tracee.file("comm");
        let seconds = LONGEST_WORK / SECOND;
        self.machine.inexact.get_or_insert(format!(
            "the thread {:?} computed for {seconds} s without a system call, or spun in a loop that counts its rounds, and was \
             stopped at an arbitrary point",
            name.trim_end()
        ));
        Halt::For(PAUSE_OF_WORKING)
    }

    /// Handles a thread that was interrupted while it slept in the kernel. It repeats its call after a pause.
    fn leave_kernel(&mut self) -> Halt {
        // On a busy machine, a thread also looks asleep if it was preempted just before it found that it need
        // not sleep.
        let call = SystemCall::of(self.thread.tracee);
        if !call.was_interrupted() {
            return Halt::At(Stop::Event(libc::PTRACE_EVENT_STOP));
        }

        let number = call.number();
        // A named pipe that is older than the sandbox shows only now.
        let is_open =
            [libc::SYS_open, libc::SYS_openat, libc::SYS_creat, libc::SYS_openat2].contains(&number);
        if !is_open || std::mem::replace(&mut self.machine.has_named_pipes, true) {
            self.report(
                number,
                "has blocked in the kernel, so it was interrupted, and made again a millisecond later",
            );
        }
        self.needs_poll = true;
        Halt::For(PAUSE)
    }

    fn handle(&mut self, stop: Stop) -> Next {
        let scheduler = &mut *self.scheduler;
        let thread = &mut *self.thread;
        let tracee = thread.tracee;
        match stop {
            // These depend on real time, and must leave no trace.
            Stop::Event(libc::PTRACE_EVENT_STOP) => return Next::Continues,
            Stop::Event(libc::PTRACE_EVENT_SECCOMP) => return self.enter_call(),
            _ => {
                thread.stops.count += 1;
                self.needs_poll = true;
            }
        }

        match stop {
            Stop::Event(
                event @ (libc::PTRACE_EVENT_CLONE | libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK),
            ) => {
                let child = Tracee(tracee.event_message());
                let is_suspended = event == libc::PTRACE_EVENT_VFORK;
                child.wait();
                scheduler.add_thread(child, Some(thread), is_suspended);
                // Either may go on first.
                thread.is_ready = !is_suspended;
                return Next::Waits;
            }
            Stop::Event(libc::PTRACE_EVENT_EXEC) => scheduler.begin_program(thread),
            Stop::Event(libc::PTRACE_EVENT_EXIT) => {
                scheduler.end_thread(thread, tracee.event_message());
                return Next::HasEnded;
            }
            Stop::Gone(status) => {
                scheduler.end_process(thread.leader, Some(tracee), status);
                return Next::HasEnded;
            }
            Stop::Group => {
                scheduler.stop_process(thread.leader);
                thread.is_stopped = true;
                thread.is_ready = true;
                return Next::Waits;
            }
            Stop::Signal(libc::SIGSEGV) if scheduler.read_counter(thread) => {}
            Stop::Signal(libc::SIGTRAP)
                if instructions::emulate_replaced(tracee, || scheduler.entropy.bits()) => {}
            Stop::Signal(signal) => {
                tracee.change_signal(|info| scheduler.complete_info(thread.leader, info));
                thread.signal = signal;
            }
            Stop::Event(_) | Stop::Call => {}
        }
        Next::Continues
    }

    /// Records the system call at which the seccomp filter has stopped the thread, and lets the scheduler
    /// preempt, delay or pause the thread before the call.
    fn enter_call(&mut self) -> Next {
        let scheduler = &mut *self.scheduler;
        let thread = &mut *self.thread;
        let call = thread.call.insert(SystemCall::of(thread.tracee));
        let row = table::row(call.number());
        if !row.is_traceless {
            thread.stops.count += 1;
            self.machine.shared.borrow_mut().system_calls += 1;
        }

        if let Some(footprint) = &mut self.machine.footprint
            && !footprint.admits(thread.tracee, call, row.subjects)
        {
            scheduler.obstacle = Some("the setup needs its true node".to_owned());
            return Next::Waits;
        }

        // The first process of a machine is Tribunal's own.
        if thread.leader == scheduler.first || !row.is_visible {
            return Next::Continues;
        }
        match scheduler.order.interruption(thread, &scheduler.threads) {
            Some(Interruption::Yield) => thread.is_ready = true,
            Some(Interruption::Delay(time)) => thread.deadline = scheduler.after(time),
            Some(Interruption::Pause) => thread.is_paused = true,
            None => return Next::Continues,
        }
        Next::Waits
    }
}

/// Returns the program of a process, if its places are watched.
fn program_of(scheduler: &Scheduler, leader: Tracee) -> Option<&Program> {
    scheduler.processes.iter().find(|process| process.leader == leader)?.program.as_ref()
}

/// Stops a running thread with `PTRACE_INTERRUPT`. Returns `None`, unless the thread has reached another stop
/// first.
fn interrupt(tracee: Tracee) -> Option<Halt> {
    tracee.interrupt();
    let stop = tracee.wait();
    // The request may still be pending, and would cut the call short.
    if stop == Stop::Event(libc::PTRACE_EVENT_SECCOMP) {
        SystemCall::of(tracee).enter_again();
    }
    if stop == Stop::Event(libc::PTRACE_EVENT_STOP) { None } else { Some(Halt::At(stop)) }
}
