//! Gives the nodes time without faults, in which the progress checks can observe that each node does its
//! work.
//!
//! The checks watch only while no fault is active. If the times of faults were drawn at random, the next
//! fault is postponed while a check still waits. The main phase ends as soon as a node is found to be stuck.

use super::replacements::postpone_after_repairs;
use crate::check::rules::progress::ProgressChecks;
use crate::run::engine::{Notice, Part, State};
use cluster::HarnessError;
use history::Time;
use nemesis::Executor;

/// Waits after repairs until each node has shown its work, and ends the main phase if a node is stuck.
pub struct AwaitProgress<'r> {
    /// `None` after the main phase.
    checks: Option<&'r mut ProgressChecks>,
    /// Whether the times of faults were drawn, so that they may be changed.
    may_postpone: bool,
}

impl<'r> AwaitProgress<'r> {
    pub fn new(checks: &'r mut ProgressChecks, may_postpone: bool) -> AwaitProgress<'r> {
        AwaitProgress { checks: Some(checks), may_postpone }
    }
}

impl Part for AwaitProgress<'_> {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        let Some(checks) = &mut self.checks else { return Ok(()) };
        match notice {
            Notice::FaultBegins => checks.record_fault(),
            Notice::Completed { name, outcome } if outcome.is_ok() => checks.record_success(name),
            Notice::MainPhaseEnds => self.checks = None,
            _ => {}
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        let Some(checks) = &mut self.checks else { return };
        if state.faults.unrepaired.is_empty() && state.faults.in_progress == 0 {
            checks.watch(now);
        }

        // The next fault might restart a node that is stuck, and so hide that.
        if self.may_postpone {
            postpone_after_repairs(executor, now, state, || {
                state.faults.in_progress > 0 || checks.is_waiting(now) || checks.is_stuck()
            });
        }
    }

    fn ends_main_phase(&self) -> bool {
        self.checks.as_ref().is_some_and(|checks| checks.is_stuck())
    }

    fn needs_quiet_time(&self) -> bool {
        true
    }

    fn extends_quiet_time(&mut self, now: Time) -> bool {
        self.checks.as_mut().is_some_and(|checks| checks.is_waiting(now))
    }
}
