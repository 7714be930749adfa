//! Chooses which thread of a sandbox runs.

use super::thread::Thread;
use crate::virtual_time::RESOLUTION;
use history::Rng;

/// A thread gets a new priority at one in this many system calls that other threads can notice, on average.
const CALLS_PER_CHANGE: u64 = 100;

/// How often threads are delayed, and for how long: all powers of two from the resolution on are equally
/// likely.
#[derive(Debug, Clone, Copy)]
pub struct Delays {
    /// One in this many calls is delayed, on average.
    calls_per_delay: u64,
    /// The longest delay is `RESOLUTION << doublings`.
    doublings: u64,
}

impl Delays {
    /// What a machine with other work does: up to 5 ms, rarely.
    pub const USUAL: Delays = Delays { calls_per_delay: 500, doublings: 9 };
    /// Up to 80 ms, often.
    pub const HARSH: Delays = Delays { calls_per_delay: 20, doublings: 13 };
}

/// With `delays`, the ready thread with the highest priority runs, and priorities change at a few points, as
/// in PCT (Burckhardt and others, 2010). So a thread can fall far behind the others. Without them, a random
/// thread runs until it waits.
#[derive(Debug)]
pub struct Order {
    pub rng: Rng,
    pub delays: Option<Delays>,
    /// If a pause is requested, the number of calls that still pass before the calling thread is paused.
    pub pause_in: Option<u64>,
}

/// What happens to a thread before a call.
pub enum Interruption {
    /// Another one runs first.
    Yield,
    /// It waits for so many nanoseconds.
    Delay(u64),
    /// It waits until a fault is repaired.
    Pause,
}

impl Order {
    /// Pauses the thread that makes one of the next calls. So busy threads are chosen, at any step of their
    /// work.
    pub fn pause_soon(&mut self) {
        const CANDIDATE_CALLS: u64 = 16;
        self.pause_in = Some(self.rng.below(CANDIDATE_CALLS));
    }

    pub fn new_priority(&mut self) -> u64 {
        if self.delays.is_some() { self.rng.bits() } else { 0 }
    }

    /// Returns the index of the thread that runs next; `None` if none is ready.
    pub fn choose(&mut self, threads: &[Box<Thread>]) -> Option<usize> {
        let mut ready = threads.iter().enumerate().filter(|(_, thread)| thread.can_run());
        if let Some((index, _)) = ready.clone().find(|(_, thread)| thread.is_urgent) {
            return Some(index);
        }
        if self.delays.is_some() {
            return ready.max_by_key(|(_, thread)| thread.priority).map(|(index, _)| index);
        }

        let count = ready.clone().count() as u64;
        ready.nth(if count > 1 { self.rng.below(count) as usize } else { 0 }).map(|(index, _)| index)
    }

    /// Decides whether the running thread is interrupted before a call that others can notice.
    pub fn interruption(&mut self, thread: &mut Thread, others: &[Box<Thread>]) -> Option<Interruption> {
        let delays = self.delays?;
        if self.pause_in.take_if(|calls| *calls == 0).is_some() {
            return Some(Interruption::Pause);
        }
        self.pause_in = self.pause_in.map(|calls| calls - 1);

        if self.rng.below(delays.calls_per_delay) == 0 {
            return Some(Interruption::Delay(RESOLUTION << self.rng.between(0, delays.doublings)));
        }

        if self.rng.below(CALLS_PER_CHANGE) == 0 {
            thread.priority = self.rng.bits();
        }
        let is_outranked = others.iter().any(|other| other.can_run() && other.priority > thread.priority);
        is_outranked.then_some(Interruption::Yield)
    }
}
