//! Branches of a run: from one moment on, the run continues with other seeds. The simulator repeats the run
//! until then, and a virtual machine is copied.
//!
//! At a branch point, the cluster and the nemesis are reseeded, and the rest of the fault plan is drawn anew.
//! Repairs from the old plan remain, so that active faults still end on time.

use crate::run::engine::{Overtime, Part, State};
use crate::spec::TestSpec;
use crate::spec::faults::{FaultPlanner, RequestedFaults};
use crate::store::run_directory::RunDirectory;
use cluster::{Abilities, HarnessError};
use history::{Fault, Rng, Time};
use nemesis::{Action, Executor, Plan};
use systems::SystemSpec;

/// The moments at which a test continues with another seed.
#[derive(Debug)]
pub struct BranchPoints {
    /// The moments that the run has not reached yet, in order.
    pub due: Vec<BranchPoint>,
    /// The description of the test.
    pub spec: TestSpec,
    /// The system under test.
    pub system: SystemSpec,
    /// The number of nodes.
    pub nodes: u16,
    /// The faults that the cluster supports.
    pub support: Abilities,
    /// The plan that the test has followed so far.
    pub plan: Plan,
    /// Where the new plan is written.
    pub run_directory: Option<RunDirectory>,
}

/// A moment at which a test continues with another seed.
#[derive(Debug, Clone, Copy)]
pub struct BranchPoint {
    /// [`Time::NEVER`] if the host does not copy this virtual machine.
    pub time: Time,
    /// Without a seed, the host copies this virtual machine, and provides a seed to each copy.
    pub seed: Option<u64>,
}

impl Part for BranchPoints {
    /// Takes the next branch if it is due. If the host copies this machine then, the machine pauses first.
    fn replace_plan(
        &mut self,
        executor: &mut Executor,
        now: Time,
        state: &mut State<'_>,
    ) -> Result<(), HarnessError> {
        if self.due.first().is_none_or(|point| point.time > now) {
            return Ok(());
        }
        let point = self.due.remove(0);
        let seed = match point.seed {
            Some(seed) => seed,
            None => vm::branch().map_err(|error| HarnessError::new("continue with another seed", error))?,
        };
        let rng = Rng::new(seed);

        // Steps that the user has written do not depend on the seed, so they are not drawn again.
        let mut from = now;
        if !self.spec.has_written_steps() {
            // The engine may have slept past the branch point until its next fault. The new seed must replace
            // that fault too, so the new plan starts at the branch point and not now.
            let begin = executor.start_time();
            from = point.time.max(begin);
            self.draw_plan_after(Time(from.0 - begin.0), &rng)?;
        }
        state.cluster.reseed(&rng.split("cluster"));
        executor.continue_with(self.plan.clone(), from, rng.split("nemesis"));
        Ok(())
    }

    /// Takes the branches that fell into the last wait of the main phase, and refuses later ones.
    fn overtime(
        &mut self,
        executor: &mut Executor,
        goes_on: bool,
        state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        while goes_on && let Some(unreached) = self.due.iter().find(|point| point.seed.is_some()) {
            if self.due[0].time > state.now() {
                let why = format!("the main phase ended at {}", state.now());
                let doing = format!("continue with another seed at {}", unreached.time);
                return Err(HarnessError::new(doing, why));
            }
            self.replace_plan(executor, state.now(), state)?;
        }
        Ok(Overtime::Over)
    }
}

impl BranchPoints {
    /// Draws the steps of the plan after `moment` anew, and stores the plan.
    fn draw_plan_after(&mut self, moment: Time, rng: &Rng) -> Result<(), HarnessError> {
        let BranchPoints { spec, system, nodes, support, .. } = &*self;
        let requested = RequestedFaults::parse(spec, system, *nodes, rng)?;
        let other = FaultPlanner { spec, system, nodes: *nodes, support }.plan(&requested, rng)?;

        self.plan = joined(std::mem::take(&mut self.plan), other.plan, moment);
        if let Some(directory) = &self.run_directory {
            directory.write_plan(&self.plan)?;
        }
        Ok(())
    }
}

/// Returns a plan that follows `first` until `moment`, and `second` from then on. Repairs of `first` remain,
/// so that no fault lasts longer than planned.
fn joined(first: Plan, second: Plan, moment: Time) -> Plan {
    let kept = first
        .0
        .into_iter()
        .filter(|step| step.at <= moment || matches!(step.action, Action::Exact(Fault::Repair { .. })));
    let mut steps: Vec<_> = kept.chain(second.0.into_iter().filter(|step| step.at > moment)).collect();
    steps.sort_by_key(|step| step.at);
    Plan(steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::FaultKind;
    use nemesis::Step;

    #[test]
    fn faults_of_the_first_plan_end_as_planned() {
        let step = |at, kind: FaultKind| Step::repair(Time(at), kind);
        let first = Plan(vec![step(1, FaultKind::Kill), step(5, FaultKind::Kill)]);
        let second = Plan(vec![step(2, FaultKind::Pause), step(4, FaultKind::Pause)]);
        let joined = joined(first, second, Time(3));
        let expected = [(1, FaultKind::Kill), (4, FaultKind::Pause), (5, FaultKind::Kill)];
        assert_eq!(joined, Plan(expected.map(|(at, kind)| step(at, kind)).to_vec()));
    }
}
