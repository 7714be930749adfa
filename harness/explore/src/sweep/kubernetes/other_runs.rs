//! The runs that pods add to the tests of their seeds. Only a pod knows which of them are due, so the
//! controller keeps their results apart, and hands them to a pod that continues a part.

use crate::sweep::plan::SweepPlan;
use crate::sweep::results::TestLine;
use crate::sweep::{FIRST_OF_PODS, classics, interruptions};
use std::collections::BTreeSet;

pub(super) struct OtherRuns {
    verdicts: Vec<TestLine>,
    /// The arguments of the runs that need no further result.
    recorded: BTreeSet<Vec<String>>,
    /// It lies above the numbers of all runs so far, also of those that had an error.
    next_number: usize,
}

impl OtherRuns {
    /// Takes these runs from all `earlier` results of a sweep.
    pub fn of(mut earlier: Vec<TestLine>) -> OtherRuns {
        let next_number = FIRST_OF_PODS + earlier.len();
        earlier.retain(|line| !line.is_of_seed() && !line.is_error());
        let recorded = earlier.iter().map(|line| line.test.clone()).collect();
        OtherRuns { verdicts: earlier, recorded, next_number }
    }

    /// Notes a result, and returns the number for its store; `None` if that run has a result already.
    pub fn add(&mut self, line: &TestLine) -> Option<usize> {
        if !self.recorded.insert(line.test.clone()) {
            return None;
        }
        if !line.is_error() {
            self.verdicts.push(line.clone());
        }
        self.next_number += 1;
        Some(self.next_number - 1)
    }

    /// Returns the verdicts for the shard of a plan without passwords. A scenario goes to one shard only,
    /// because its result makes its interruptions due.
    pub fn of_shard(&self, plan: &SweepPlan) -> Vec<TestLine> {
        let (shard, shards) = plan.shard;
        let scenarios = classics::combinations(&plan.scenarios);
        let own: BTreeSet<_> = scenarios.into_iter().skip(shard as usize).step_by(shards as usize).collect();
        let mut verdicts = self.verdicts.clone();
        verdicts.retain(|line| {
            line.classic.is_none() || own.contains(&interruptions::operation_test(&line.test))
        });
        verdicts
    }
}
