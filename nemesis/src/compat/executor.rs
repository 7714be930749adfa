//! The executor for plans of [`Intent`](crate::Intent)s.

use crate::executor::{Due, Executor};
use crate::{ClusterView, Plan, PlanStep};
use history::{AwaitedEvent, Fault, MessageKind, NodeId, Rng, Time};
use std::time::Duration;

/// Follows a plan during a run: given the current state of the cluster, returns the faults that are due. The
/// same plan, seed and states give the same faults.
#[derive(Debug)]
pub struct PlanExecutor {
    executor: Executor,
    /// Its next step, to which [`PlanExecutor::next_step`] returns a reference.
    next: Option<PlanStep>,
}

/// An action of the nemesis that the harness has to execute: to inject a fault, or to record why it does not.
/// Several actions are executed in the order in which they are returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NemesisAction {
    /// Record that an event for which a fault waited has happened at this node.
    RecordEvent(AwaitedEvent, NodeId),
    /// Inject or repair this fault.
    Inject(Fault),
    /// Record that this fault is not injected, with the reason, such as a missing leader.
    Skip(Fault, String),
}

impl From<Due> for NemesisAction {
    fn from(due: Due) -> NemesisAction {
        match due {
            Due::Noticed(trigger, node) => NemesisAction::RecordEvent(trigger.into(), node),
            Due::Inject(fault) => NemesisAction::Inject(fault.into()),
            Due::Skip(fault, why) => NemesisAction::Skip(fault.into(), why),
        }
    }
}

impl PlanExecutor {
    /// Creates an executor for a plan with times that count from `begin`. `rng` chooses the nodes to affect.
    pub fn new(plan: Plan, begin: Time, rng: Rng) -> PlanExecutor {
        let executor = Executor::new(plan.into(), begin, rng);
        PlanExecutor { next: executor.next_step().map(PlanStep::from), executor }
    }

    /// Returns the time from which the times of the plan count.
    pub fn start_time(&self) -> Time {
        self.executor.start_time()
    }

    /// Replaces all steps that are not due yet by those of another plan that are due after `now`. `rng`
    /// chooses the nodes from now on.
    pub fn continue_with(&mut self, plan: Plan, now: Time, rng: Rng) {
        self.change(|executor| executor.continue_with(plan.into(), now, rng));
    }

    /// Adds steps that are due after all others. Their times count from [`PlanExecutor::start_time`].
    pub fn append(&mut self, plan: Plan) {
        self.change(|executor| executor.append(plan.into()));
    }

    /// Returns the time at which the next fault or repair is due; `Time::NEVER` if all others wait for an
    /// event, or if the plan has ended.
    pub fn next_due(&self) -> Time {
        self.executor.next_due()
    }

    /// Returns the next step, with its time on the recorder's clock.
    pub fn next_step(&self) -> Option<&PlanStep> {
        self.next.as_ref()
    }

    /// Delays all steps that have not begun. Series go on.
    pub fn postpone(&mut self, by: Duration) {
        self.change(|executor| executor.postpone(by));
    }

    /// Returns whether a fault waits for an event, so that the cluster has to be observed often.
    pub fn is_waiting(&self) -> bool {
        self.executor.is_waiting()
    }

    /// Returns the kinds of messages for which faults wait.
    pub fn awaited_messages(&self) -> Vec<MessageKind> {
        self.executor.awaited_messages()
    }

    /// Returns the actions that are due, given the current state of the cluster: faults to inject or to
    /// repair, and events and skipped faults to record.
    pub fn due_actions(&mut self, view: &ClusterView) -> Vec<NemesisAction> {
        self.change(|executor| executor.due_actions(view)).into_iter().map(Into::into).collect()
    }

    /// Records that the cluster has skipped a fault, so that it does not count against the limit of corrupted
    /// logs.
    pub fn record_skipped(&mut self, fault: &Fault) {
        self.executor.record_skipped(&fault.clone().into());
    }

    /// Ends the plan, and discards the steps that were not due yet. Call it at the end of the main phase, in
    /// which faults are injected. Returns the faults that still waited for an event, each to be recorded as
    /// skipped.
    pub fn end(&mut self) -> Vec<NemesisAction> {
        self.change(Executor::end).into_iter().map(Into::into).collect()
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut Executor) -> T) -> T {
        let result = change(&mut self.executor);
        self.next = self.executor.next_step().map(PlanStep::from);
        result
    }
}
