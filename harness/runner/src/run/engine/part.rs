//! The hooks by which a feature takes part in a run.
//!
//! The engine only sends calls, injects faults and records both. Everything else, such as pacing the faults
//! or ending a run early, is a [`Part`] in `run/parts`. The *plan* is the schedule of faults, and the
//! `Executor` steps through it.
//!
//! The main phase has up to three sections: the time until its limit; *overtime*, in which parts extend the
//! phase while the plan goes on; and *quiet time*, in which clients go on after all faults were repaired.

use super::state::State;
use cluster::HarnessError;
use history::{Call, CallName, Event, Fact, Fault, Injection, MessageKind, Outcome, Time};
use nemesis::{Executor, Snapshot, Step};
use std::time::Duration;

/// A feature of a run. The engine calls each hook of all parts, in their order. By default a hook does
/// nothing.
pub trait Part {
    /// Observes something that has happened in the run.
    fn notice(&mut self, _notice: &Notice<'_>, _state: &State<'_>) -> Result<(), HarnessError> {
        Ok(())
    }

    /// May replace the rest of the plan. This may take time, so the engine reads the clock again afterwards.
    fn replace_plan(
        &mut self,
        _executor: &mut Executor,
        _now: Time,
        _state: &mut State<'_>,
    ) -> Result<(), HarnessError> {
        Ok(())
    }

    /// May add steps to the plan, or postpone it, just before the due steps are taken. It may also request
    /// calls.
    fn adjust_plan(&mut self, _executor: &mut Executor, _now: Time, _state: &mut State<'_>) {}

    /// Returns the kinds of messages that it wants to see in [`Notice::Observed`].
    fn watched(&self) -> &[MessageKind] {
        &[]
    }

    /// Returns a step that must be taken just before this call is sent.
    fn step_before(&self, _call: &Call) -> Option<Step> {
        None
    }

    /// Returns whether the calls that were just sent may make it adjust the plan, so that the engine must not
    /// wait for the cluster first.
    fn reacts_to_calls(&self) -> bool {
        false
    }

    /// Returns whether the main phase must end now.
    fn ends_main_phase(&self) -> bool {
        false
    }

    /// Decides how the main phase goes on after its time limit. The engine asks again until the answer is
    /// [`Overtime::Over`]. `goes_on` is false if something has ended the phase early.
    fn overtime(
        &mut self,
        _executor: &mut Executor,
        _goes_on: bool,
        _state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        Ok(Overtime::Over)
    }

    /// Returns whether the main phase must end with a quiet time: all faults are repaired, and the clients go
    /// on.
    fn needs_quiet_time(&self) -> bool {
        false
    }

    /// Returns whether the quiet time must go on.
    fn extends_quiet_time(&mut self, _now: Time) -> bool {
        false
    }
}

/// Something that happens in a run.
pub enum Notice<'n> {
    /// The main phase begins.
    MainPhaseBegins,
    /// The plan begins: the times of its steps count from now.
    PlanBegins,
    /// The executor is about to get this snapshot, at this time since the beginning of the plan.
    Observed { snapshot: &'n Snapshot, elapsed: Duration },
    /// The executor has taken its due steps, or has ended. So other steps may wait than before.
    StepsTaken(&'n Executor),
    /// The main phase has reached its time limit, or has ended early. Overtime may follow.
    TimeIsUp,
    /// The overtime is over, and no further step of the plan is taken. A quiet time may follow.
    PlanEnds,
    /// The main phase has ended.
    MainPhaseEnds,
    /// An event is being added to the history.
    Recorded { now: Time, event: &'n Event },
    /// A call has completed.
    Completed { name: &'n CallName, outcome: &'n Outcome },
    /// The workload has no further calls.
    WorkloadDone,
    /// A fault begins that is no repair.
    FaultBegins,
    /// A fault or a repair has its result. That is the next event of the history.
    FaultResult { fault: &'n Fault, result: &'n Injection, facts: &'n [Fact] },
    /// The engine is about to wait for the cluster.
    Waiting { now: Time },
}

/// How the main phase goes on after its time limit.
pub enum Overtime {
    /// It goes on until this time.
    Until(Time),
    /// The steps of the plan that still wait for a trigger are given up.
    EndWaitingSteps,
    /// This part needs no more time.
    Over,
}
