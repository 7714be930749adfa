//! Lets faults wait until an orchestrator has brought back all nodes. They would be skipped otherwise.

use crate::run::engine::{POLL_INTERVAL, Part, State};
use history::Time;
use nemesis::Executor;

/// Postpones each fault until the repairs before it have their results.
pub struct AwaitReplacements;

impl Part for AwaitReplacements {
    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        postpone_after_repairs(executor, now, state, || state.faults.in_progress > 0);
    }
}

/// Postpones the plan briefly if its next step is a due fault, the repair of every earlier fault was
/// requested, and `is_early` returns true.
pub fn postpone_after_repairs(
    executor: &mut Executor,
    now: Time,
    state: &State<'_>,
    is_early: impl FnOnce() -> bool,
) {
    // Separate a due fault from the repairs that are due before it, so that it can wait for their effect.
    executor.part_fault_from_repairs(now);
    if !state.faults.unrepaired.is_empty() {
        return;
    }

    let Some(step) = executor.next_step() else { return };
    if step.at <= now && !step.action.is_repair() && is_early() {
        executor.postpone(now.since(step.at) + POLL_INTERVAL);
    }
}
