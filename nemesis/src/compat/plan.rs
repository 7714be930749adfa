//! Plans of [`Intent`]s. The module `files` reads and writes them.

use crate::Intent;
use crate::plan::Step;
use history::{AwaitedEvent, Time};
use serde::{Deserialize, Serialize};

/// The faults to inject and to repair during a run, and when: a list of steps, ascending by time. Times count
/// from the beginning of the main phase, in which clients operate and faults are injected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Plan(pub Vec<PlanStep>);

/// One step of a plan: a fault to inject or to repair, and the time or the event at which to do so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanStep {
    /// The time at which the step is due, or begins to wait for its event, since the beginning of the main
    /// phase.
    pub at: Time,
    /// The event for which the fault waits from the time `at` on; `None` if it is due at that time. A repair
    /// of the same kind of fault ends the waiting.
    pub when: Option<AwaitedEvent>,
    /// The fault to inject or to repair.
    pub intent: Intent,
}

impl PlanStep {
    /// Creates a step that injects or repairs a fault at a fixed time.
    pub fn at(at: Time, intent: Intent) -> PlanStep {
        PlanStep { at, when: None, intent }
    }

    /// Creates a step that injects a fault when this event first happens after the time `at`.
    pub fn when(at: Time, event: AwaitedEvent, intent: Intent) -> PlanStep {
        PlanStep { at, when: Some(event), intent }
    }
}

impl Plan {
    /// Aims each fault that selects the leaders at one random node instead. The times stay the same, so that
    /// systems with and without a leader can be compared.
    pub fn without_leaders(self) -> Plan {
        crate::plan::Plan::from(self).without_leaders().into()
    }
}

impl From<&PlanStep> for Step {
    fn from(step: &PlanStep) -> Step {
        Step { at: step.at, when: step.when.map(Into::into), action: (&step.intent).into() }
    }
}

impl From<&Step> for PlanStep {
    fn from(step: &Step) -> PlanStep {
        PlanStep { at: step.at, when: step.when.map(Into::into), intent: (&step.action).into() }
    }
}

impl From<Plan> for crate::plan::Plan {
    fn from(plan: Plan) -> crate::plan::Plan {
        crate::plan::Plan(plan.0.iter().map(Step::from).collect())
    }
}

impl From<crate::plan::Plan> for Plan {
    fn from(plan: crate::plan::Plan) -> Plan {
        Plan(plan.0.iter().map(PlanStep::from).collect())
    }
}
