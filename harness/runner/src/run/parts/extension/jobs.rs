//! Repeats the faults until each test suite has ended once.

use super::rounds::Rounds;
use crate::run::engine::{POLL_INTERVAL, State};
use history::Time;
use nemesis::Executor;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The shortest time for which faults are planned again.
const SHORTEST_REPETITION: Duration = Duration::from_secs(30);

/// The test suites that the main phase must outlast.
pub struct Jobs {
    /// The number of suites that have not ended once in the main phase.
    unfinished: Arc<AtomicUsize>,
    /// When the current repetition of the faults ends.
    repetition_end: Option<Time>,
    /// The time without faults with which the next repetition begins.
    pause: Duration,
}

impl Jobs {
    pub fn new(unfinished: Arc<AtomicUsize>) -> Jobs {
        Jobs { unfinished, repetition_end: None, pause: Duration::ZERO }
    }

    /// Extends the plan if the current repetition has ended. Returns the time at which the suites must be
    /// checked again; `None` if all have ended.
    pub fn outlast(
        &mut self,
        rounds: &mut Rounds,
        executor: &mut Executor,
        state: &State<'_>,
    ) -> Option<Time> {
        while self.unfinished.load(Ordering::Relaxed) > 0 {
            if let Some(end) = self.repetition_end
                && state.now() < end
            {
                return Some(end.min(state.now() + POLL_INTERVAL));
            }

            let duration = state.config.time.max(SHORTEST_REPETITION);
            let at = state.plan_time(executor);
            self.repetition_end = Some(state.now() + self.pause + duration);
            executor.append(rounds.repairs(at));
            executor.append(rounds.repetition(at + self.pause, duration));
            // Faults may come faster than a suite recovers from them, so each repetition begins with a longer
            // pause.
            self.pause += SHORTEST_REPETITION;
        }
        None
    }
}
