//! Branches of a run: from one moment on, the run continues with other seeds. The simulator repeats the run
//! until then, and a virtual machine is copied.

use crate::spec::TestSpec;
use crate::spec::faults::{FaultPlanner, RequestedFaults};
use crate::store::run_directory::RunDirectory;
use cluster::HarnessError;
use cluster::internal::FaultSupport;
use history::internal::Fault;
use history::{Rng, Time};
use nemesis::internal::{Action, Plan};
use systems::internal::SystemSpec;

/// The moments at which a test continues with another seed.
#[derive(Debug)]
pub struct BranchPoints {
    /// Their times, in order, with the seeds. Without a seed, the host copies this virtual machine then and
    /// provides one to each copy; [`Time::NEVER`] if it does not.
    pub due: Vec<(Time, Option<u64>)>,
    /// The description of the test.
    pub spec: TestSpec,
    /// The system under test.
    pub system: SystemSpec,
    /// The number of nodes.
    pub nodes: u16,
    /// The faults that the cluster supports.
    pub support: FaultSupport,
    /// The plan that the test has followed so far.
    pub plan: Plan,
    /// Where the new plan is written.
    pub run_directory: Option<RunDirectory>,
}

impl BranchPoints {
    /// Returns the next moment with a seed that the run has not reached yet.
    pub fn unreached(&self) -> Option<Time> {
        self.due.iter().find(|(_, seed)| seed.is_some()).map(|(time, _)| *time)
    }

    /// If the next moment is due, returns the plan to follow, the time from which it counts, and the source
    /// of all later randomness. `begin` is the beginning of the main phase. If the host copies this machine
    /// then, the machine pauses first.
    ///
    /// # Errors
    /// If the host provides no seed, or the plan cannot be written.
    pub fn pass_due(&mut self, now: Time, begin: Time) -> Result<Option<(Plan, Time, Rng)>, HarnessError> {
        let Some((time, seed)) = self.due.first().copied().filter(|(time, _)| *time <= now) else {
            return Ok(None);
        };
        self.due.remove(0);
        let seed = seed.map_or_else(vm::branch, Ok);
        let rng = Rng::new(seed.map_err(|error| HarnessError::new("continue with another seed", error))?);

        // A given plan was not chosen by a seed.
        if self.spec.faults.is_plan() {
            return Ok(Some((self.plan.clone(), now, rng)));
        }

        let BranchPoints { spec, system, nodes, support, .. } = &*self;
        let requested = RequestedFaults::parse(spec, system, *nodes, &rng)?;
        let other = FaultPlanner { spec, system, nodes: *nodes, support }.plan(&requested, &rng)?;

        // The runner may have slept past the moment until its next fault, which the new seed must replace
        // too.
        let from = time.max(begin);
        self.plan = joined(std::mem::take(&mut self.plan), other.plan, Time(from.0 - begin.0));
        for run in self.run_directory.iter() {
            run.write_plan(&self.plan)?;
        }
        Ok(Some((self.plan.clone(), from, rng)))
    }
}

/// Returns a plan that follows `first` until `moment`, and `second` from then on. Repairs of `first` remain,
/// so that no fault lasts longer than planned.
fn joined(first: Plan, second: Plan, moment: Time) -> Plan {
    let kept = first
        .0
        .into_iter()
        .filter(|step| step.at <= moment || matches!(step.action, Action::Exact(Fault::Repair(_))));
    let mut steps: Vec<_> = kept.chain(second.0.into_iter().filter(|step| step.at > moment)).collect();
    steps.sort_by_key(|step| step.at);
    Plan(steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::FaultKind;
    use nemesis::internal::Step;

    #[test]
    fn faults_of_the_first_plan_end_as_planned() {
        let step = |at, kind: FaultKind| Step::repair(Time(at), &kind.into());
        let first = Plan(vec![step(1, FaultKind::Kill), step(5, FaultKind::Kill)]);
        let second = Plan(vec![step(2, FaultKind::Pause), step(4, FaultKind::Pause)]);
        let joined = joined(first, second, Time(3));
        let expected = [(1, FaultKind::Kill), (4, FaultKind::Pause), (5, FaultKind::Kill)];
        assert_eq!(joined, Plan(expected.map(|(at, kind)| step(at, kind)).to_vec()));
    }
}
