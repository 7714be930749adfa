//! One program in virtual time: runs its threads in turn, and moves its input and output.
//!
//! [`Sandbox::run`] repeats the first of these steps that is possible:
//!
//! 1. It lets the scheduler choose a ready thread, and runs that thread until it waits (`turn.rs`).
//! 2. It moves input and output, and polls the descriptors for which threads wait, which may make threads
//!    ready. A poll costs a system call, so this needs a reason to expect a change (`needs_poll`).
//! 3. It returns the next deadline. Its caller then advances the time.

use super::calls::Machine;
use super::places::Places;
use super::requests::PausedThread;
use super::schedule::Scheduler;
use super::schedule::descriptors::Watched;
use super::schedule::thread::Waiting;
use super::trace::launch::{self, Started};
use super::trace::streams::{self, Streams};
use super::trace::tracee::Tracee;
use super::trace::tracer::Tracer;
use super::turn::{PAUSE, Turn};
use super::{Clocks, Output, State, table};
use history::Rng;
use std::collections::BTreeMap;
use std::io::PipeReader;
use std::rc::Rc;

/// After so many bytes of output, [`Sandbox::run`] returns although a thread is still writing.
const MAX_OUTPUT: usize = 32 << 20;

/// A program in virtual time, with all its threads and processes. They are killed when this is dropped.
#[derive(Debug)]
pub struct Sandbox {
    /// Its processes, threads, clocks and timers.
    pub(super) scheduler: Scheduler,
    /// What the handlers of system calls remember.
    pub(super) machine: Machine,
    /// Whether a descriptor may have become ready since the last poll.
    pub(super) needs_poll: bool,
    streams: Streams,
    /// The list for poll(2). It is kept only so that it need not be allocated each time.
    polled: Vec<libc::pollfd>,
    /// The parent of the program, and process 1 of its PID namespace. All processes end with it.
    pub(super) init: Tracee,
    /// A pipe that holds the cause if the program could not be executed.
    failure: PipeReader,
    tracer: Rc<Tracer>,
}

impl Sandbox {
    pub(super) fn new(
        started: Started,
        streams: Streams,
        machine: Machine,
        rng: &Rng,
        tracer: Rc<Tracer>,
    ) -> Result<Sandbox, String> {
        let Started { init, program, failure } = started;
        let scheduler = Scheduler::new(program, machine.profile, rng);
        let mut sandbox = Sandbox {
            scheduler,
            machine,
            needs_poll: true,
            streams,
            polled: Vec::new(),
            init,
            failure,
            tracer,
        };
        match sandbox.scheduler.obstacle.take() {
            Some(why) => Err(why),
            None => Ok(sandbox),
        }
    }

    /// Adds to the standard input of the program.
    pub fn write(&mut self, bytes: &[u8]) {
        self.streams.write(bytes);
        self.needs_poll = true;
    }

    /// Ends its standard input after all that was written.
    pub fn close_input(&mut self) {
        self.streams.close_input();
        self.needs_poll = true;
    }

    /// Sends a signal other than `SIGKILL` and `SIGSTOP` to each of its processes.
    pub fn signal(&mut self, signal: i32) {
        for process in &self.scheduler.processes {
            process.leader.signal(signal);
        }
        self.scheduler.record_signal(None);
    }

    /// Sends a signal to its first process.
    pub(super) fn signal_first(&mut self, signal: i32) {
        self.scheduler.first.signal(signal);
        self.scheduler.record_signal(None);
    }

    /// Orders the threads by `rng` from now on.
    pub fn reseed(&mut self, rng: &Rng) {
        self.scheduler.order.rng = rng.split("threads");
    }

    /// Like [`Sandbox::reseed`], and also takes the random bytes of the processes from `rng`.
    pub(super) fn reseed_all(&mut self, rng: &Rng) {
        self.reseed(rng);
        self.scheduler.reseed_bytes(rng);
    }

    /// Returns why the program may behave differently in another run with the same seed, if it may.
    pub fn inexact(&self) -> Option<String> {
        self.machine.inexact.clone()
    }

    /// Returns a sentence for each difference from Linux that the program has met since the last call.
    pub fn take_differences(&mut self) -> std::collections::BTreeSet<String> {
        std::mem::take(&mut self.machine.differences)
    }

    /// Sets the clocks, and runs the program until all its threads wait. Adds what it writes to `output`.
    ///
    /// # Errors
    /// If it cannot be executed, or does something that cannot be followed.
    pub fn run(&mut self, clocks: Clocks, output: &mut Output) -> Result<State, String> {
        self.scheduler.set_clocks(clocks);
        self.needs_poll |= self.scheduler.fire_timers();
        self.needs_poll |= self.machine.complete_io(&mut self.scheduler);
        self.poll_and_transfer(output);

        let output_limit = output.data.len() + output.errors.len() + MAX_OUTPUT;
        loop {
            self.needs_poll |= self.scheduler.announce_signals();
            if self.scheduler.exit.is_some() || self.scheduler.obstacle.is_some() {
                break;
            }
            // A thread has reached the point at which a fault is to strike. No other may run until the
            // controller has injected that fault, so the sandbox returns although threads may be ready.
            if self.machine.is_held {
                self.poll_and_transfer(output);
                return Ok(State::Waiting(clocks.monotonic));
            }
            // A program that writes without end must not fill the memory before the caller can react.
            if output.data.len() + output.errors.len() > output_limit {
                return Ok(State::Waiting(self.scheduler.after(PAUSE)));
            }

            match self.scheduler.order.choose(&self.scheduler.threads) {
                Some(index) => self.needs_poll |= Turn::run(&mut self.scheduler, &mut self.machine, index),
                None if self.needs_poll => self.poll_and_transfer(output),
                None => return Ok(State::Waiting(self.scheduler.due().min(self.machine.next_completion()))),
            }
        }

        // The program has ended or cannot go on. Take what is left in both output pipes.
        self.streams.collect([true; 2], output);
        match self.scheduler.obstacle.clone().or_else(|| launch::failure(&mut self.failure)) {
            Some(failure) => Err(failure),
            None => Ok(State::Exited(self.scheduler.exit.unwrap_or_default())),
        }
    }

    /// Moves input, output and the data of sockets, and makes the threads ready that wait for ready
    /// descriptors.
    fn poll_and_transfer(&mut self, output: &mut Output) {
        let network = &mut self.machine.shared.borrow_mut().network;
        while std::mem::take(&mut self.needs_poll) {
            self.streams.flush();
            network.flush();
            // The poll below sees all that has arrived so far, so the world need not wake this machine.
            network.woken.remove(&self.machine.host);

            let threads = &mut self.scheduler.threads;
            self.polled.clear();
            self.polled.extend(self.streams.polled());
            self.polled.push(network.polled());
            for thread in threads.iter() {
                self.polled.extend(thread.watched().iter().map(Watched::polled));
            }
            streams::poll(&mut self.polled);

            let Some(([stdout, stderr, sockets], mut of_threads)) = self.polled.split_first_chunk::<3>()
            else {
                unreachable!("two streams and the network were added first")
            };
            for thread in threads.iter_mut() {
                let results = of_threads.split_off(..thread.watched().len()).unwrap_or_default();
                thread.is_ready |= results.iter().any(|result| result.revents != 0);
            }

            // Reading the output makes room in its pipes, for which a thread may wait.
            let has_data = [stdout, stderr].map(|stream| stream.revents & libc::POLLIN != 0);
            if self.streams.collect(has_data, output) {
                // Python reads the clock for each line that it prints. That is work, and no loop that waits
                // for a time.
                for thread in threads.iter_mut() {
                    thread.streak.clock_waits = 0;
                }
                self.needs_poll = true;
            }
            if sockets.revents != 0 {
                network.collect();
                self.needs_poll |= network.woken.contains(&self.machine.host);
            }
            if self.scheduler.has_async_signals {
                self.scheduler.find_async_signals();
            }
        }
    }

    /// Lets a thread go on that waits for the answer to its request.
    pub(super) fn answer(&mut self, tracee: Tracee, answer: &[u8]) {
        let Some(thread) = self.scheduler.threads.iter_mut().find(|thread| thread.tracee == tracee) else {
            return;
        };
        // The third and fourth arguments of the request are the buffer for the answer and its size.
        let Some([_, _, address, room, ..]) = thread.call.map(|call| call.arguments()) else { return };

        let is_written = answer.len() as u64 <= room && tracee.write(address, answer);
        let result = if is_written { answer.len() as i64 } else { -i64::from(libc::EMSGSIZE) };
        thread.waiting = Some(Waiting::Answer(Some(result)));
        thread.is_ready = true;
    }

    /// Pauses a thread before one of its next calls while the others go on, unless one is paused already.
    pub(super) fn pause_thread(&mut self) {
        if self.paused_thread().is_none() {
            self.scheduler.order.pause_soon();
        }
    }

    pub(super) fn paused_thread(&self) -> Option<PausedThread> {
        let thread = self.scheduler.threads.iter().find(|thread| thread.is_paused)?;
        let name = thread.tracee.file("comm").trim_end().to_owned();
        Some(PausedThread { id: thread.id, name, call: table::name(thread.call?.number()) })
    }

    /// Describes where its threads wait: a line with a count for each name, system call and stack. Those that
    /// wait without a timeout come first, since a deadlock is among them.
    pub(super) fn waits(&self) -> Vec<String> {
        const MAX_LINES: usize = 12;
        // `Places` reads the functions of programs, which name the frames of a stack. A new one has no faults
        // to inject, and so sets no breakpoints.
        let mut places = Places::default();
        let mut programs = BTreeMap::new();
        let mut counts = BTreeMap::new();
        for thread in &self.scheduler.threads {
            let program = programs.entry(thread.leader.0).or_default();
            places.prepare(program, thread.tracee, self.machine.host);
            if let (Some(program), Some(call)) = (program, &thread.call)
                && let Some(stack) = places.stack(program, thread.tracee, call)
            {
                let name = thread.tracee.file("comm");
                let line = format!("{}: {}{stack}", name.trim_end(), table::name(call.number()));
                let has_timeout = thread.deadline != super::NEVER;
                *counts.entry((has_timeout, line)).or_insert(0) += 1;
            }
        }
        counts.into_iter().take(MAX_LINES).map(|((_, line), count)| format!("{count} × {line}")).collect()
    }

    /// Lets the paused thread go on, and pauses no other. Returns whether one was paused.
    pub(super) fn resume_thread(&mut self) -> bool {
        self.scheduler.order.pause_in = None;
        let Some(thread) = self.scheduler.threads.iter_mut().find(|thread| thread.is_paused) else {
            return false;
        };
        thread.is_paused = false;
        thread.is_ready = true;
        true
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        while let Some(leader) = self.scheduler.threads.last().map(|thread| thread.leader) {
            self.scheduler.end_process(leader, None, 0);
        }
        self.init.signal(libc::SIGKILL);
        self.tracer.killed.borrow_mut().push(self.init);
    }
}
