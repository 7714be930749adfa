//! Plans: which fault is due when. A plan is drawn from a schedule, written by hand, or taken from a history.

use crate::description::Series;
use crate::intent::Intent;
use crate::{ResolveContext, Selector};
use history::{Fault, FaultKind, Rng, Time, Trigger};
use serde::Serialize;
use std::time::Duration;

/// The faults to inject and to repair during a run: a list of steps, ascending by time.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Plan(pub Vec<Step>);

/// One step of a plan.
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// The time at which the step is due, or begins to wait for its trigger, since the beginning of the main
    /// phase.
    pub at: Time,
    /// What it waits for. A repair of the same kind of fault ends the waiting.
    pub when: Option<Trigger>,
    /// What it does.
    pub action: Action,
}

/// What a step of a plan does.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Chooses the nodes of an intent, and injects it.
    Inject(Intent),
    /// Injects exactly this fault. If it is the repair of a kind, it also ends the series and waiting steps
    /// of that kind.
    Exact(Fault),
}

impl Plan {
    /// Appends a step, a nanosecond after the last one at the earliest: two steps at one instant would have
    /// no defined order.
    pub(crate) fn push_after_others(&mut self, step: Step) {
        let earliest = self.0.last().map_or(Time::ZERO, |last| Time(last.at.0 + 1));
        self.0.push(Step { at: step.at.max(earliest), ..step });
    }

    /// Aims each fault that selects the leaders at one random node instead, for a system whose nodes report
    /// none. The times stay the same, so that systems with and without a leader can be compared.
    #[must_use]
    pub fn without_leaders(mut self) -> Plan {
        for step in &mut self.0 {
            if let Action::Inject(Intent { of: Some(of @ Selector::Primaries), .. }) = &mut step.action {
                *of = Selector::One;
            }
        }
        self
    }
}

impl Step {
    /// Creates a step that injects a fault at a fixed time.
    pub fn inject(at: Time, intent: Intent) -> Step {
        Step { at, when: None, action: Action::Inject(intent) }
    }

    /// Creates a step that injects exactly this fault or repair at a fixed time.
    pub fn exact(at: Time, fault: Fault) -> Step {
        Step { at, when: None, action: Action::Exact(fault) }
    }

    /// Creates a step that repairs all faults of a kind.
    pub fn repair(at: Time, kind: FaultKind) -> Step {
        Step::exact(at, Fault::Repair { kind })
    }
}

impl Action {
    /// Returns the kind of fault that it injects or repairs.
    pub fn kind(&self) -> FaultKind {
        match self {
            Action::Inject(intent) => intent.kind,
            Action::Exact(fault) => fault.kind(),
        }
    }

    /// Returns whether it undoes faults, on all nodes or on some.
    pub fn is_repair(&self) -> bool {
        matches!(self, Action::Exact(fault) if fault.is_repair())
    }

    /// Returns the intent, if its nodes are yet to be chosen.
    pub fn intent(&self) -> Option<&Intent> {
        if let Action::Inject(intent) = self { Some(intent) } else { None }
    }

    /// Chooses the nodes, and returns the faults to inject.
    ///
    /// # Errors
    /// Those of [`Intent::resolve`].
    pub fn resolve(&self, context: &ResolveContext<'_>, rng: &mut Rng) -> Result<Series, String> {
        match self {
            Action::Inject(intent) => intent.resolve(context, rng),
            Action::Exact(fault) => Ok(vec![(Duration::ZERO, fault.clone())]),
        }
    }

    /// Returns what is recorded if the step is skipped.
    pub fn without_victims(&self) -> Fault {
        match self {
            Action::Inject(intent) => intent.record(Vec::new()),
            Action::Exact(fault) => fault.clone(),
        }
    }
}
