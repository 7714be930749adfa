//! Checks the history of a test, and counts what its run has reached.

use super::Resolved;
use crate::backends::nodes::maelstrom_programs;
use crate::check::analyze::{self, CheckSpec};
use crate::check::limits;
use crate::check::reach::{self, Reach};
use crate::spec::faults::PlannedFaults;
use crate::spec::programs;
use crate::store::observations::Observations;
use checkers::coverage::{ended_early, withhold};
use checkers::{Budget, Report};
use cluster::HarnessError;
use history::{History, Rng};
use workloads::{Settings, Workload};

impl Resolved {
    /// Returns the workload with new checkers, as `tribunal check` makes it.
    ///
    /// # Errors
    /// If it does not support the consistency model.
    pub fn checked_workload(&self) -> Result<Workload, HarnessError> {
        match (&self.test.workload, self.application.checked_workload(self.workload.name)) {
            (Some(make), _) => Ok(make(&Settings::default(), Rng::new(0))),
            (None, Some(custom)) => Ok(custom),
            (None, None) => self.check_spec().workload(),
        }
    }

    fn check_spec(&self) -> CheckSpec {
        CheckSpec {
            workload: self.workload.name.to_owned(),
            expect: self.level.clone(),
            check_coverage: true,
            check_invariants: self.test.spec.on.properties().checks_invariants,
            owes_nonblocking: self.owes_nonblocking(),
        }
    }

    /// Runs all checkers.
    ///
    /// # Errors
    /// Those of [`Resolved::checked_workload`].
    pub fn check(&self, history: &History) -> Result<Vec<Report>, HarnessError> {
        let budget = Budget::new(self.test.spec.time_budget, analyze::memory_limit_of_run());
        Ok(analyze::reports(history, &self.checked_workload()?, &self.check_spec(), &budget))
    }

    /// Counts what a run of this test has reached.
    pub fn reach(&self, history: &History, faults: &PlannedFaults, observed: &Observations) -> Reach {
        let has_late_answers = self.test.spec.late_answers.is_some_and(|patience| !patience.is_zero());
        let setting = reach::Setting {
            planned: faults.kinds.iter().map(ToString::to_string).collect(),
            own: self.system.application().own.faults(),
            roles: &self.system.application().roles,
            leaders: &observed.leaders,
            nodes: self.nodes,
            late_after: if has_late_answers { Some(self.test.spec.timeout()) } else { None },
        };
        Reach::of(history, &setting)
    }

    /// Returns the report on the limits of a program that speaks Maelstrom's protocol; none for other
    /// systems. `messages` is the number of messages that its nodes have sent.
    pub fn check_limits(&self, history: &History, messages: Option<u64>) -> Option<Report> {
        let options = maelstrom_programs::options(programs::definition(&self.system)?).ok()?;
        let report = limits::report(&options.limits, history, messages?);
        // The limits are for the figures of a whole run.
        Some(if ended_early(history) { withhold(report, |_| true) } else { report })
    }
}
