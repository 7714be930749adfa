//! What the clocks of a sandbox show, and when its waits end.
//!
//! Computing takes no virtual time, but a loop that reads the clock must still see it advance. So there are
//! two monotonic times. `clocks.monotonic` is the *true* time, which the owner of the sandbox sets. `reading`
//! is what programs get: each reading advances it, and that time is charged to the thread as CPU time. Once
//! it is [`LEAD`] ahead, the reader has to wait for the true time. Programs read it without a ptrace stop,
//! from a page that they share with the supervisor (`trace/vdso.rs`).

use super::Scheduler;
use super::thread::Thread;
use crate::virtual_time::trace::instructions;
use crate::virtual_time::trace::vdso::STEP;
use crate::virtual_time::{NEVER, RESOLUTION};
use history::Rng;
use std::sync::atomic::Ordering::Relaxed;

pub const SECOND: u64 = 1_000_000_000;
/// The longest pause of a thread that polls or yields again and again.
pub const LONGEST_IDLE_PAUSE: u64 = 128 * RESOLUTION;
/// The same for a thread that has polled thousands of times without any wait.
const LONGEST_PAUSE_OF_BUSY_LOOP: u64 = SECOND / 50;
/// How far readings may take the clock ahead of the true time, in nanoseconds. Then the thread waits, and
/// time passes. A message takes longer, so it does not seem to arrive before it was sent.
const LEAD: u64 = 64 * STEP;
/// After this many readings of the time stamp counter without a system call, further readings get jitter.
const EVEN_READINGS: u32 = 32;
/// The longest time that a reading with jitter takes, in nanoseconds.
const JITTER: u64 = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    Monotonic,
    TimeOfDay,
    /// The CPU time of the process, or of the thread, with this id in the sandbox.
    Process(i32),
    Thread(i32),
}

impl Thread {
    /// Counts a poll, yield or spin that has found nothing to do, and returns how long the thread pauses. The
    /// pause doubles each time after the eighth, so that a busy loop lets time pass quickly.
    pub fn idle_pause(&mut self) -> u64 {
        self.idle_calls = self.idle_calls.saturating_add(1);
        (RESOLUTION << self.idle_calls.saturating_sub(8).min(16)).min(LONGEST_IDLE_PAUSE)
    }

    /// Counts a poll that may not wait, and returns the least pause of a thread whose event loop never does.
    /// A ready descriptor ends that pause. It grows slowly at first, because the loop may be doing a finite
    /// piece of work between its polls.
    pub fn pause_of_busy_loop(&mut self) -> u64 {
        self.polls_without_wait += 1;
        (self.polls_without_wait.saturating_pow(2) / 2).min(LONGEST_PAUSE_OF_BUSY_LOOP)
    }
}

impl Scheduler {
    /// Returns when a wait of this duration ends. It counts from the last reading of the clock.
    pub fn after(&self, duration: u64) -> u64 {
        if duration == 0 { self.clocks.monotonic } else { rounded(self.reading.saturating_add(duration)) }
    }

    /// Returns when a wait until this time ends.
    pub fn until(&self, time: u64, clock: Clock) -> u64 {
        let time =
            if clock == Clock::TimeOfDay { time.saturating_sub(self.clocks.wall_offset) } else { time };
        if time <= self.clocks.monotonic { self.clocks.monotonic } else { rounded(time) }
    }

    pub fn time_of_day(&self) -> u64 {
        self.reading + self.clocks.wall_offset
    }

    /// Returns what a clock shows; `None` if its process or thread does not exist.
    pub fn time_of(&self, clock: Clock, running: Option<&Thread>) -> Option<u64> {
        match clock {
            Clock::Monotonic => Some(self.reading),
            Clock::TimeOfDay => Some(self.time_of_day()),
            Clock::Process(id) => {
                self.processes.iter().find(|process| process.id == id).map(|process| process.used)
            }
            Clock::Thread(id) => {
                let mut threads = self.threads.iter().map(Box::as_ref).chain(running);
                threads.find(|thread| thread.id == id).map(|thread| thread.used)
            }
        }
    }

    /// Advances the clock by the time that a thread has worked.
    pub fn charge(&mut self, thread: &mut Thread, time: u64) {
        self.reading += time;
        thread.used += time;
        self.process(thread.leader).used += time;
    }

    /// Returns whether time must pass before the next reading.
    pub fn is_clock_ahead(&self) -> bool {
        self.reading >= self.clocks.monotonic + LEAD
    }

    /// Emulates the instruction that reads the time stamp counter, if the thread has stopped at one. Returns
    /// whether it had.
    pub fn read_counter(&mut self, thread: &mut Thread) -> bool {
        // Libraries such as AWS-LC take random numbers from the jitter of many readings, and abort if there
        // is none.
        let has_jitter = thread.streak.counter_readings >= EVEN_READINGS;
        let time = 1 + if has_jitter { Rng::new(self.reading).below(JITTER) } else { 0 };

        let is_reading = instructions::emulate_counter(thread.tracee, self.reading + time);
        if is_reading {
            self.charge(thread, time);
            thread.streak.counter_readings = thread.streak.counter_readings.saturating_add(1);
        }
        is_reading
    }

    /// Writes the clocks into the shared page of a process, before one of its threads runs.
    pub fn show_clocks(&mut self, thread: &Thread) {
        debug_assert!(self.reading >= self.clocks.monotonic, "a program would read a time that has passed");
        let reading = self.reading;
        let clocks = self.clocks;
        let Some(page) = &self.process(thread.leader).clocks else { return };
        let [monotonic, limit, wall_offset] = page.words();
        monotonic.store(reading, Relaxed);
        limit.store(clocks.monotonic + LEAD, Relaxed);
        wall_offset.store(clocks.wall_offset, Relaxed);
    }

    /// Reads the monotonic clock back from the shared page after a thread has run, so that no other thread or
    /// process reads an earlier time.
    pub fn collect_clock(&mut self, thread: &mut Thread) {
        // A program that writes into the page must not move the clock far.
        let latest = self.reading.max(self.clocks.monotonic + LEAD) + STEP;
        let Some(page) = &self.process(thread.leader).clocks else { return };
        let read = page.words()[0].load(Relaxed).min(latest);
        if read > self.reading {
            self.charge(thread, read - self.reading);
        }
    }
}

/// Rounds a time to the nearest multiple of `RESOLUTION` and adds one more step, so that a wait never ends
/// early. With steps of 10 µs, 14 µs becomes 20 µs, and 16 µs becomes 30 µs.
fn rounded(time: u64) -> u64 {
    let end = time.checked_add(RESOLUTION * 3 / 2).map_or(NEVER, |time| time / RESOLUTION * RESOLUTION);
    debug_assert!(end >= time, "a wait ends early");
    end
}
