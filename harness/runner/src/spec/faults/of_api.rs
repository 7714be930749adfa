//! The default plan of a workload for any API.
//!
//! Each fault spoils the experiments around it. So the faults come after the time limit, one after the other,
//! when the data of the experiments is at rest. The last one is a power cut or a kill. It waits until the
//! workload has made its *last writes*. A system that tolerates neither has its faults just before the limit.

use super::FaultPlanner;
use super::defaults::{DefaultFaults, after_acknowledgement, without_luck};
use crate::spec::{Faults, TestSpec};
use history::{FaultKind, Rng, Time, Trigger};
use nemesis::{Effect, Plan, Request, Selector, Step};
use std::time::Duration;
use systems::SystemSpec;

/// The time for each fault but the last, with its repair.
const SLOT: Duration = Duration::from_secs(4);

/// Returns when a fault of a test begins to wait for the last writes, if one does.
pub fn last_writes(spec: &TestSpec, system: &SystemSpec) -> Option<Duration> {
    match &spec.faults {
        Faults::Default if spec.scenario.is_none() => {
            let defaults = DefaultFaults::of(spec, system);
            let stops_nodes = defaults.has(FaultKind::Kill) || defaults.has(FaultKind::Crash);
            stops_nodes.then(|| time_of_last(spec.time_limit, &defaults))
        }
        Faults::Plan(plan) => {
            let steps = Plan::read_stored(&plan.text()).ok()?.0;
            let last = steps.into_iter().rfind(|step| step.when == Some(Trigger::Acknowledged))?;
            Some(last.at.since(Time::ZERO))
        }
        _ => None,
    }
}

/// Returns when the last fault begins to wait. The workload needs this time before it is known which faults
/// the target has.
fn time_of_last(time_limit: Duration, defaults: &DefaultFaults) -> Duration {
    time_limit + SLOT * defaults.listed.len().saturating_sub(1) as u32
}

impl FaultPlanner<'_> {
    /// Returns the plan with the default faults of a workload for any API.
    pub(super) fn plan_of_api(self, defaults: &DefaultFaults, rng: &Rng) -> Plan {
        let mut rng = rng.split("faults of an API");
        let time_limit = self.spec.time_limit;
        let mut faults = defaults.listed.clone();
        faults.retain(|fault| self.can_plan(fault));

        let candidates = after_acknowledgement(&faults, true).into_iter();
        let last = candidates.min_by_key(|fault| fault.intent.of != Some(Selector::All));
        let (begin, end) = match &last {
            Some(last) => {
                faults.retain(|fault| fault.intent.kind != last.intent.kind || fault.when.is_some());
                (time_limit, time_of_last(time_limit, defaults))
            }
            None => (time_limit.saturating_sub(SLOT * faults.len() as u32).max(time_limit / 2), time_limit),
        };

        // A node that is still starting cannot have another fault, and one with damage may stay down.
        faults.sort_by_key(|fault| {
            let effect = fault.intent.effect();
            (effect == Effect::Data, effect.stops_nodes(), fault.intent.kind != FaultKind::Pause)
        });
        let slot = end.saturating_sub(begin) / faults.len().max(1) as u32;
        let mut steps = Vec::new();
        let mut at = Time::ZERO + begin;
        for fault in &faults {
            steps.push(step(fault, at, &mut rng));
            steps.push(Step::repair(at + slot * 2 / 3, fault.intent.kind));
            at = at + slot;
        }
        steps.extend(last.map(|last| step(&last, Time::ZERO + end, &mut rng)));
        Plan(steps)
    }
}

fn step(fault: &Request, at: Time, rng: &mut Rng) -> Step {
    Step { when: fault.when, ..Step::inject(at, without_luck(fault.draw_once(rng))) }
}
