//! Shrinks a rare anomaly of a simulated protocol by way of the plan of its run.
//!
//! The recorded faults name nodes and times, and with another seed they mostly miss: another node leads then.
//! The steps of the plan say what was meant, as in `kill:primaries@new-leader`, and so they hit with any
//! seed. They are shrunk first. Then the faults of one such run are written down, and shrunk as usual.

use super::candidate::{Candidate, READABLE};
use super::trials::Effort;
use super::{Shrinker, passes};
use crate::spec::faults;
use history::{History, Phase, Time};
use nemesis::internal::Step;

/// How often the shrinker begins anew.
const RESTARTS: u64 = 8;
/// The recorded faults are shrunk first if a part with at most so many shows the anomaly.
const FEW_FAULTS: usize = 6 * READABLE.1;
/// The distance between the first seeds of two restarts.
const SEEDS: u64 = 100_000;

impl Shrinker {
    /// Shrinks a cheap run. Returns whether the anomaly has occurred again.
    pub(super) fn minimize_cheap(&mut self) -> bool {
        let whole = self.best.clone();
        let mut small = self.recorded_parts.clone();
        small.retain(|it| it.size().1 <= FEW_FAULTS && !self.planned_parts.is_empty());

        let mut smallest = None;
        for restart in 0..=RESTARTS {
            let has_begun = match restart {
                0 => small.iter().any(|part| self.accept(part.clone(), Effort::Usual)),
                _ => self.begin_with_plan(whole.seed.wrapping_add(restart * SEEDS)),
            };
            if has_begun {
                self.apply(passes::CHEAP);
                if self.best.burden().1 <= 2 * (READABLE.0 + 3 * READABLE.1) {
                    self.apply(passes::LAST);
                }
                smallest = smallest.into_iter().chain([self.best.clone()]).min_by_key(Candidate::burden);
            }
            // The plan does not help with a bug that needs many operations, such as an overflow.
            let needs_operations =
                |it: &Candidate| it.faults.is_empty() || it.size().1 <= 1 && it.size().0 > 100;
            if smallest.as_ref().is_some_and(|it| it.is_readable() || needs_operations(it)) {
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
        let budget = std::mem::replace(&mut self.trials.budget, u32::MAX);
        let has_occurred = self.reproduce();
        self.trials.budget = budget;
        has_occurred
    }

    /// Makes a small run of the plan the best one, with its faults written down.
    fn begin_with_plan(&mut self, seed: u64) -> bool {
        let parts = self.planned_parts.clone();
        let mut efforts = [Effort::Usual, Effort::Stubborn].into_iter();
        if !efforts.any(|effort| parts.iter().any(|it| self.accept(Candidate { seed, ..it.clone() }, effort)))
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

/// Returns the faults of a history at their true times. Events of one instant are recorded a nanosecond
/// apart, and delays depend on each nanosecond.
fn exact_steps(history: &History) -> Vec<Step> {
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    let has_event = |time: u64| history.entries().binary_search_by_key(&Time(time), |it| it.time).is_ok();

    let mut steps = faults::recorded_steps(history);
    for step in &mut steps {
        while step.at.0 > 0 && has_event(begin.0 + step.at.0 - 1) {
            step.at.0 -= 1;
        }
    }
    steps
}
