//! How much a shrinker may still do.
//!
//! The result of a simulation must not depend on the load of the machine. So a shrinker of simulated runs
//! counts their *work*: the time that they would take on an idle machine of usual speed, computed from what
//! they do. Only `--time-budget`, real clusters and virtual machines make it read a clock.

use runner::backends::Cost;
use std::time::{Duration, Instant};

/// The work of simulating a built-in protocol with a few operations. Larger runs count as several.
pub const SMALLEST_RUN: Duration = Duration::from_micros(500);
/// A run counts once more for each so many operations and faults, and for each so many seconds.
const STEPS_PER_WEIGHT: u32 = 25;
const SECONDS_PER_WEIGHT: u32 = 2;
/// A run of Maelstrom nodes takes about so many times as long as a run of a built-in protocol.
const WEIGHT_OF_PROGRAMS: u32 = 15;
/// The work of one system call of simulated servers.
const SYSTEM_CALL: Duration = Duration::from_micros(20);
/// The work of starting simulated servers, and of storing and checking their run.
const START_OF_SERVERS: Duration = Duration::from_millis(100);

/// What is left to a shrinker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Budget {
    /// No run begins after this instant.
    Deadline(Instant),
    /// No run begins after so much further work.
    Work(Duration),
}

impl Budget {
    /// Returns the budget for runs of this cost: the `time` that the user has given, or else the `usual` one.
    pub fn new(time: Option<Duration>, usual: Duration, cost: Cost) -> Budget {
        if time.is_none() && matches!(cost, Cost::Low | Cost::Moderate) {
            return Budget::Work(usual);
        }
        Budget::Deadline(checkers::Budget::new(time.unwrap_or(usual), 0).deadline)
    }

    /// Returns whether no further run may begin.
    pub fn is_over(self) -> bool {
        match self {
            Budget::Deadline(deadline) => Instant::now() >= deadline,
            Budget::Work(left) => left.is_zero(),
        }
    }

    /// Returns how many runs with this much `work` each may still begin. A deadline does not limit them.
    pub fn runs_left(self, work: Duration) -> u32 {
        match self {
            Budget::Deadline(_) => u32::MAX,
            Budget::Work(left) => left.as_nanos().div_ceil(work.as_nanos()).try_into().unwrap_or(u32::MAX),
        }
    }

    /// Counts work that was done.
    pub fn spend(&mut self, work: Duration) {
        if let Budget::Work(left) = self {
            *left = left.saturating_sub(work);
        }
    }

    /// Takes half of what is left out of the budget, and returns it for [`Budget::extend`].
    pub fn take_half(&mut self) -> Duration {
        match self {
            Budget::Deadline(deadline) => {
                let half = deadline.saturating_duration_since(Instant::now()) / 2;
                *deadline -= half;
                half
            }
            Budget::Work(left) => {
                let half = *left / 2;
                *left -= half;
                half
            }
        }
    }

    /// Adds time or work to the budget.
    pub fn extend(&mut self, more: Duration) {
        match self {
            Budget::Deadline(deadline) => *deadline += more,
            Budget::Work(left) => *left = left.saturating_add(more),
        }
    }
}

/// Returns as how many of the smallest runs a run without files counts. Its `steps` are its operations and
/// faults.
pub fn weight(steps: usize, time: Duration, runs_programs: bool) -> u32 {
    let weight = 1 + steps as u32 / STEPS_PER_WEIGHT + time.as_secs() as u32 / SECONDS_PER_WEIGHT;
    if runs_programs { weight * WEIGHT_OF_PROGRAMS } else { weight }
}

/// Returns the work of a run of simulated servers whose programs have made so many system calls.
pub fn work_of_servers(system_calls: u64) -> Duration {
    START_OF_SERVERS + SYSTEM_CALL * u32::try_from(system_calls).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_uses_up_the_usual_budget_of_simulated_runs() {
        for cost in [Cost::Low, Cost::Moderate] {
            // A deadline of one nanosecond would have passed by the next line.
            let mut budget = Budget::new(None, Duration::from_nanos(1), cost);
            assert!(!budget.is_over());
            assert_eq!(budget.runs_left(SMALLEST_RUN), 1);
            budget.spend(SMALLEST_RUN);
            assert!(budget.is_over());
        }
    }

    #[test]
    fn a_given_time_and_the_budget_of_real_runs_are_deadlines() {
        let hour = Duration::from_secs(3600);
        for mut budget in
            [Budget::new(Some(hour), Duration::ZERO, Cost::Low), Budget::new(None, hour, Cost::RealTime)]
        {
            budget.spend(2 * hour);
            assert!(!budget.is_over());
        }
        assert!(Budget::new(Some(Duration::ZERO), hour, Cost::Low).is_over());
    }

    #[test]
    fn a_half_that_was_taken_out_is_left_when_the_other_is_used_up() {
        let mut budget = Budget::Work(10 * SMALLEST_RUN);
        let half = budget.take_half();
        budget.spend(7 * SMALLEST_RUN);
        assert!(budget.is_over());
        budget.extend(half);
        assert_eq!(budget.runs_left(SMALLEST_RUN), 5);
    }
}
