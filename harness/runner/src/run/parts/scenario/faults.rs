//! Adds the faults of a scenario to the plan, and waits until they are in force.

use super::names::Names;
use super::{LOOK_INTERVAL, Poll};
use crate::check::scenario::{Course, Remark};
use crate::run::engine::State;
use crate::spec::scenario::{self, Line, Step};
use history::{Event, Fault, FaultKind, Injection, Rng, Time};
use nemesis::{self as plan, Executor, Plan, Registry};
use std::collections::BTreeSet;
use std::time::Duration;

pub struct Faults {
    registry: Registry,
    rng: Rng,
    /// The number of steps that were drawn.
    drawn: usize,
    /// The kinds that the scenario has requested, and not repaired.
    unrepaired: BTreeSet<FaultKind>,
    /// The faults and repairs that take time, and have no result yet. Those of the current step are
    /// `awaited`.
    open: Vec<Fault>,
    awaited: Vec<Fault>,
    /// The last step with faults.
    last: LastStep,
    /// When that step began.
    pub last_request: Option<Time>,
}

#[derive(Default)]
struct LastStep {
    line: usize,
    text: String,
    needs_results: bool,
    awaits_event: bool,
}

/// Returns whether a fault of this kind is in force only when it has its result. The results of others need
/// traffic, which later steps may have to cause.
fn takes_time(kind: &FaultKind) -> bool {
    let needs_traffic =
        matches!(kind, FaultKind::Partition | FaultKind::Packets | FaultKind::Disk | FaultKind::Pressure);
    !needs_traffic && !FaultKind::OF_SERVICES.contains(kind)
}

impl Faults {
    pub fn new(registry: Registry, rng: Rng) -> Faults {
        Faults {
            registry,
            rng,
            drawn: 0,
            unrepaired: BTreeSet::new(),
            open: Vec::new(),
            awaited: Vec::new(),
            last: LastStep::default(),
            last_request: None,
        }
    }

    /// Adds the faults or repairs of a step to the plan.
    pub fn request(
        &mut self,
        line: &Line,
        names: &Names<'_>,
        failover: Duration,
        executor: &mut Executor,
        now: Time,
        state: &State<'_>,
    ) -> Result<(), String> {
        let mut steps = Vec::new();
        match &line.step {
            Step::Fault(text) => steps.push(
                self.draw(&scenario::with_nodes_and_times(text, failover, |name| names.get(name)), state)?,
            ),
            Step::Connect(groups) => {
                let groups: Vec<_> = groups.iter().map(|group| names.resolve(group, state)).collect();
                for text in scenario::connection_faults(&groups, &state.cluster.nodes()) {
                    steps.push(self.draw(&text, state)?);
                }
            }
            Step::RepairAll => {
                // Repair links and disks before nodes restart, because a node that starts may need the
                // others.
                let (slow, quick): (Vec<&FaultKind>, Vec<&FaultKind>) =
                    self.unrepaired.iter().partition(|kind| takes_time(kind));
                steps.extend(quick.into_iter().chain(slow).map(|kind| plan::Step::repair(Time::ZERO, *kind)));
            }
            Step::Start(nodes) => steps.push(exact(Fault::Start { nodes: names.resolve(nodes, state) })),
            Step::Resume(nodes) => steps.push(exact(Fault::Resume { nodes: names.resolve(nodes, state) })),
            _ => {}
        }

        let at = Time::ZERO + now.since(executor.start_time());
        self.last = LastStep { line: line.number, text: line.text.clone(), ..LastStep::default() };
        self.last_request = Some(now);
        self.awaited.clear();
        for mut step in steps {
            let kind = step.action.kind();
            // The repair of a whole kind is left out if no fault of that kind is in force.
            if step.action == plan::Step::repair(step.at, kind).action {
                if !self.unrepaired.remove(&kind) {
                    continue;
                }
            } else if !step.action.is_repair() {
                self.unrepaired.insert(kind);
            }
            self.last.needs_results |= takes_time(&kind) || step.when.is_some();
            self.last.awaits_event |= step.when.is_some();
            step.at = at;
            executor.append(Plan(vec![step]));
        }
        Ok(())
    }

    fn draw(&mut self, text: &str, state: &State<'_>) -> Result<plan::Step, String> {
        self.drawn += 1;
        let nodes = state.cluster.nodes().len() + state.cluster.view().spares.len();
        scenario::fault_step(text, &self.registry, nodes as u16, self.rng.split(&self.drawn.to_string()))
    }

    /// Returns whether the last step is done only when the cluster has reported on it.
    pub fn needs_results(&self) -> bool {
        self.last.needs_results
    }

    /// Polls the last step.
    pub fn poll(&self, in_background: bool, executor: &Executor, now: Time, state: &State<'_>) -> Poll {
        if in_background {
            return Poll::Done;
        }
        if self.last.awaits_event && awaits_event(executor) {
            return Poll::Waiting(now + LOOK_INTERVAL, "the event did not happen");
        }
        in_force(&self.awaited, now, state)
    }

    /// Polls all steps so far.
    pub fn poll_all(&self, executor: &Executor, now: Time, state: &State<'_>) -> Poll {
        if awaits_event(executor) {
            return Poll::Waiting(now + LOOK_INTERVAL, "the event of a fault did not happen");
        }
        in_force(&self.open, now, state)
    }

    pub fn follow(&mut self, event: &Event, course: &mut Course) {
        match event {
            Event::Inject(fault) if takes_time(&fault.kind()) => {
                self.open.push((**fault).clone());
                self.awaited.push((**fault).clone());
            }
            Event::Injected { fault, result } => {
                for faults in [&mut self.open, &mut self.awaited] {
                    if let Some(index) = faults.iter().position(|open| open == &**fault) {
                        faults.remove(index);
                    }
                }
                if let Injection::Skipped(why) = &**result
                    && !fault.is_repair()
                {
                    let what = format!("{} was skipped: {why}", fault.kind().name());
                    let line = self.last.line;
                    let step = self.last.text.clone();
                    course.stuck.get_or_insert(Remark { line, step, what, events: Vec::new() });
                }
            }
            _ => {}
        }
    }
}

fn exact(fault: Fault) -> plan::Step {
    plan::Step::exact(Time::ZERO, fault)
}

fn awaits_event(executor: &Executor) -> bool {
    executor.is_waiting() || executor.awaited_places().next().is_some()
}

fn in_force(without_result: &[Fault], now: Time, state: &State<'_>) -> Poll {
    if !without_result.is_empty() {
        Poll::Waiting(Time::NEVER, "the fault or repair had no result")
    } else if state.cluster.has_pending_faults() {
        Poll::Waiting(now + LOOK_INTERVAL, "the fault was not in force")
    } else {
        Poll::Done
    }
}
