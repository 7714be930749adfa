//! How much a shrinker may still do.
//!
//! A shrinker of simulated runs counts their [work](crate::work). Only `--time-budget`, real clusters and
//! virtual machines make it read a clock.

use runner::backends::Cost;
use std::time::{Duration, Instant};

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::SMALLEST_RUN;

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
