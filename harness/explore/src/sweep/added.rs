//! The runs that a sweep adds for the promises that its seeds have left open: the plain tests of guarantees,
//! and further attempts at classic scenarios that have not come about.

use super::plan::SweepPlan;
use super::promises::Evidence;
use super::results::{self, as_recorded};
use super::{Limits, NumberedTest, Shared, Sweep};
use cluster::HarnessError;
use std::collections::{BTreeSet, VecDeque};

/// The runs for open promises that are yet to begin.
#[derive(Default)]
pub(super) struct OpenPromises {
    pub runs: VecDeque<NumberedTest>,
    /// Whether the last list had plain tests; `None` if a run has begun since it was made.
    pub are_listed_with: Option<bool>,
}

/// Returns whether a test is none of those whose arguments are recorded in `done`.
fn is_new(test: &NumberedTest, done: &BTreeSet<&Vec<String>>) -> bool {
    !done.contains(&as_recorded(&test.words))
}

impl Sweep {
    /// Returns the runs that could test open promises, and have no result yet.
    ///
    /// # Errors
    /// If the results cannot be read.
    pub(super) fn runs_for_open_promises(
        &self,
        state: &Shared,
        limits: Limits,
        has_plain_tests: bool,
    ) -> Result<VecDeque<NumberedTest>, HarnessError> {
        // More runs would change nothing after an error, or would exceed the limit of anomalies.
        let has_errors = state.errors > 0 || state.scenarios.has_errors();
        let has_stopped = self.stops_at_anomalies(limits) && !state.anomalies.is_empty();
        let plan = &self.plan;
        if has_errors || has_stopped {
            return Ok(VecDeque::new());
        }

        let mut lines = results::read(&self.directory)?;
        // The errors are those of an earlier attempt at the sweep, so their tests run again.
        lines.retain(|line| !line.is_error());
        let done: BTreeSet<&Vec<String>> = lines.iter().map(|line| &line.test).collect();
        let evidence = Evidence::new(plan, &lines, &self.known);

        let mut runs = VecDeque::new();
        for index in evidence.open_scenarios() {
            runs.extend(state.scenarios.attempts(index).find(|test| is_new(test, &done)));
        }
        runs.retain(|test| !state.scenarios.has_taken(test));
        if has_plain_tests {
            let plain_tests = self.plain_tests(plan, evidence.open_guarantees())?;
            runs.extend(plain_tests.into_iter().filter(|test| is_new(test, &done)));
        }
        Ok(runs)
    }

    /// Returns the plain tests of the guarantees with these indices, except for those that the seeds run.
    fn plain_tests(
        &self,
        plan: &SweepPlan,
        guarantees: BTreeSet<usize>,
    ) -> Result<Vec<NumberedTest>, HarnessError> {
        let seed = ["--seed".to_owned(), plan.seeds()?.start().to_string()];
        let mut runs = Vec::new();
        for index in guarantees {
            let test = &plan.guarantees[index].test;
            if !self.specs.contains_key(test) {
                runs.push(NumberedTest {
                    number: self.first_added + index,
                    words: [&test[..], &seed].concat(),
                });
            }
        }
        Ok(runs)
    }
}
