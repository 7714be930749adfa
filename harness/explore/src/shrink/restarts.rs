//! Shrinks a rare anomaly of a simulated protocol by way of the plan of its run.
//!
//! The recorded faults name nodes and times, and with another seed they mostly miss: another node leads then.
//! The steps of the plan say what was meant, as in `kill:primaries@new-leader`, and so they hit with any
//! seed. They are shrunk first. Then the faults of one such run are written down, and shrunk as usual.

use super::budget::Budget;
use super::candidate::{Candidate, READABLE_FAULTS, READABLE_OPERATIONS, WEIGHT_OF_FAULT};
use super::trials::Effort;
use super::{Shrinker, passes};
use history::{History, Phase, Time};
use nemesis::Step;
use runner::spec::faults;
use std::time::Duration;

/// How often the shrinker begins anew.
const RESTARTS: u64 = 8;
/// The recorded faults are shrunk first if a part with at most so many shows the anomaly.
const FEW_FAULTS: usize = 6 * READABLE_FAULTS;
/// The last stages are worth their time only up to this burden, which is twice that of a readable run.
const NEARLY_READABLE: usize = 2 * (READABLE_OPERATIONS + WEIGHT_OF_FAULT * READABLE_FAULTS);
/// A run with more operations and only one fault has a bug that needs many operations.
const MANY_OPERATIONS: usize = 100;
/// The distance between the first seeds of two restarts.
const SEEDS: u64 = 100_000;

impl Shrinker {
    /// Shrinks a cheap run. Returns whether the anomaly has occurred again.
    pub(super) fn minimize_cheap(&mut self) -> bool {
        let whole = self.best.clone();
        let mut small = self.recorded_parts.clone();
        small.retain(|part| part.fault_count() <= FEW_FAULTS && !self.planned_parts.is_empty());

        let mut smallest = None;
        // The first round begins with a small part of the recorded run, and each later round with the plan
        // and new seeds.
        for restart in 0..=RESTARTS {
            let has_begun = match restart {
                0 => small.iter().any(|part| self.accept(part.clone(), Effort::Usual)),
                _ => self.begin_with_plan(whole.seed.wrapping_add(restart * SEEDS)),
            };
            if has_begun {
                self.apply(passes::CHEAP);
                if self.best.burden() <= NEARLY_READABLE {
                    self.apply(passes::LAST);
                }
                // Any readable run is better than one that is not.
                let results = smallest.into_iter().chain([self.best.clone()]);
                smallest = results.min_by_key(|run: &Candidate| (!run.is_readable(), run.burden()));
            }
            if smallest.as_ref().is_some_and(|run| run.is_readable() || needs_many_operations(run)) {
                break;
            }
        }

        let is_shrunk = smallest.is_some();
        self.best = smallest.unwrap_or(whole);
        if !is_shrunk && self.reproduce_beside_budget() {
            self.apply(passes::CHEAP);
            self.apply(passes::LAST);
            return true;
        }
        is_shrunk
    }

    /// Repeats the anomaly without counting the runs. Their number is bounded anyway, and a budget that ended
    /// here would leave no result.
    fn reproduce_beside_budget(&mut self) -> bool {
        let budget = self.trials.budget;
        if let Budget::Work(left) = &mut self.trials.budget {
            *left = Duration::MAX;
        }
        let has_occurred = self.reproduce();
        self.trials.budget = budget;
        has_occurred
    }

    /// Makes a small run of the plan the best one, with its faults written down.
    fn begin_with_plan(&mut self, seed: u64) -> bool {
        let parts = self.planned_parts.clone();
        let mut efforts = [Effort::Usual, Effort::Stubborn].into_iter();
        if !efforts
            .any(|effort| parts.iter().any(|part| self.accept(Candidate { seed, ..part.clone() }, effort)))
        {
            return false;
        }
        self.apply(passes::OF_PLAN);

        // The next restart needs only other seeds.
        self.planned_parts.insert(0, self.best.clone());
        let Ok(run) = self.trials.test(&self.best).simulate(&self.trials.stop) else { return false };
        self.accept(Candidate { faults: exact_steps(&run.history), ..self.best.clone() }, Effort::Stubborn)
    }
}

/// Returns whether a shrunk run has a bug that needs many operations, such as an overflow. The plan does not
/// help with such a bug.
fn needs_many_operations(run: &Candidate) -> bool {
    run.faults.is_empty() || (run.fault_count() <= 1 && run.operation_count() > MANY_OPERATIONS)
}

fn has_event_at(history: &History, time: Time) -> bool {
    history.entries().binary_search_by_key(&time, |entry| entry.time).is_ok()
}

/// Returns the faults of a history at their true times. Events of one instant are recorded a nanosecond
/// apart, and delays depend on each nanosecond.
fn exact_steps(history: &History) -> Vec<Step> {
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    let mut steps = faults::recorded_steps(history);
    for step in &mut steps {
        while step.at.0 > 0 && has_event_at(history, Time(begin.0 + step.at.0 - 1)) {
            step.at.0 -= 1;
        }
    }
    steps
}
