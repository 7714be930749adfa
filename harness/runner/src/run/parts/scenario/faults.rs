//! Adds the faults of a scenario to the plan, waits until they are in force, and notes a step that has
//! failed.

use super::attempts::note;
use super::names::Names;
use super::{LOOK_INTERVAL, Poll};
use crate::check::scenario::{Course, Remark};
use crate::run::engine::State;
use crate::spec::faults::without_luck;
use crate::spec::scenario::{self, Line, Step};
use cluster::StartChange;
use history::wording::joined;
use history::{Event, Fault, FaultKind, Injection, NodeId, Rng, Time};
use nemesis::{self as plan, Executor, Plan, Registry};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub struct Faults {
    registry: Registry,
    /// Whether the nodes keep their data in files, of which a torn power cut may lose nothing by luck.
    has_files: bool,
    rng: Rng,
    /// The number of steps that were drawn.
    drawn: usize,
    /// The kinds that the scenario has requested, and not repaired.
    unrepaired: BTreeSet<FaultKind>,
    /// The faults and repairs that take time, and have no result yet. Those of the current step are
    /// `awaited`.
    open: Vec<Fault>,
    awaited: Vec<Fault>,
    /// The latest step for each kind of fault, and for each kind of repair (`true`).
    origins: BTreeMap<(FaultKind, bool), Origin>,
    /// All faults and repairs without a result, each with its step.
    unanswered: Vec<(Fault, Origin)>,
    /// The last step with faults.
    last: LastStep,
    /// When that step began.
    pub last_request: Option<Time>,
    /// Why the last change of members is not complete, if it is not.
    pub unfinished_change: Option<String>,
}

#[derive(Default)]
struct LastStep {
    needs_results: bool,
    awaits_event: bool,
}

/// The step that has requested a fault or a repair.
#[derive(Clone)]
struct Origin {
    line: usize,
    text: String,
    in_background: bool,
    /// Whether its fault may be skipped.
    is_optional: bool,
    /// Whether it is a change of members that a later request may complete.
    may_stay_open: bool,
}

/// Parts of the reasons for which the targets call a fault of links doubtful although it is in force.
const WITHOUT_TRAFFIC: [&str; 3] = ["the system sent nothing", "it affected none", "it affected no message"];

/// Returns why a fault or a repair with this result has not happened; `None` if it has.
fn failure(fault: &Fault, result: &Injection, origin: &Origin) -> Option<String> {
    let name = fault.kind().name().to_owned();
    match result {
        Injection::Installed(_) => None,
        Injection::Doubtful(_) if origin.may_stay_open => None,
        // There was nothing left to repair.
        Injection::Skipped(_) if fault.is_repair() || origin.is_optional => None,
        Injection::Skipped(why) => Some(format!("{name} was skipped: {why}")),
        // A node is started in the background because it may not become ready without the others.
        Injection::Doubtful(_) if origin.in_background && matches!(fault, Fault::Start { .. }) => None,
        Injection::Doubtful(why) if matches!(fault, Fault::Start { .. }) => Some(format!(
            "its result is doubtful (if the node needs later steps to become ready, end the line with `&`): {why}"
        )),
        Injection::Doubtful(why) if fault.is_repair() => Some(format!("its result is doubtful: {why}")),
        Injection::Doubtful(why) if was_unused(fault.kind(), why) => None,
        Injection::Doubtful(why) => Some(format!("{name} is doubtful: {why}")),
    }
}

/// Returns whether a doubtful fault was in force, and only the system did not use the link, disk or resource.
/// A scenario that tries a fault at several moments cannot know at which of them it does.
fn was_unused(kind: FaultKind, why: &str) -> bool {
    match kind {
        FaultKind::Partition | FaultKind::Packets => {
            WITHOUT_TRAFFIC.iter().any(|reason| why.contains(reason))
        }
        _ => matches!(kind, FaultKind::Disk | FaultKind::Pressure),
    }
}

/// Returns whether a fault of this kind is in force only when it has its result. The results of others need
/// traffic, which later steps may have to cause.
fn takes_time(kind: &FaultKind) -> bool {
    let needs_traffic =
        matches!(kind, FaultKind::Partition | FaultKind::Packets | FaultKind::Disk | FaultKind::Pressure);
    !needs_traffic && !FaultKind::OF_SERVICES.contains(kind)
}

impl Faults {
    pub fn new(registry: Registry, has_files: bool, rng: Rng) -> Faults {
        Faults {
            registry,
            has_files,
            rng,
            drawn: 0,
            unrepaired: BTreeSet::new(),
            open: Vec::new(),
            awaited: Vec::new(),
            origins: BTreeMap::new(),
            unanswered: Vec::new(),
            last: LastStep::default(),
            last_request: None,
            unfinished_change: None,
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
            Step::Members { joins, nodes, .. } => {
                let nodes = names.resolve(nodes, state);
                let (join, leave) = if *joins { (nodes, Vec::new()) } else { (Vec::new(), nodes) };
                steps.push(exact(Fault::Members { join, leave }));
            }
            _ => {}
        }

        let at = Time::ZERO + now.since(executor.start_time());
        let origin = Origin {
            line: line.number,
            text: line.text.clone(),
            in_background: line.in_background,
            is_optional: line.is_optional,
            may_stay_open: matches!(line.step, Step::Members { must_complete, .. } if must_complete || line.in_background),
        };
        self.last = LastStep::default();
        self.last_request = Some(now);
        self.awaited.clear();
        for mut step in steps {
            let kind = step.action.kind();
            // The repair of a whole kind is left out if no fault of that kind is in force.
            if step.action == plan::Step::repair(step.at, kind).action {
                if !self.unrepaired.remove(&kind) {
                    continue;
                }
            } else if !step.action.is_repair() && !matches!(line.step, Step::Members { .. }) {
                self.unrepaired.insert(kind);
            }
            self.origins.insert((kind, step.action.is_repair()), origin.clone());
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
        let rng = self.rng.split(&self.drawn.to_string());
        let mut step = scenario::fault_step(text, &self.registry, nodes as u16, rng)?;

        // A scenario cannot be extended after a lucky power cut, so it gets a torn one only on request.
        let requests = self.registry.parse(text).unwrap_or_default();
        let is_open = requests.iter().all(|request| request.intent.variant.is_none());
        if self.has_files
            && is_open
            && let Some(intent) = step.action.intent()
        {
            step.action = plan::Step::inject(step.at, without_luck(intent.clone())).action;
        }
        Ok(step)
    }

    /// Returns whether the last step is done only when the cluster has reported on it.
    pub fn needs_results(&self) -> bool {
        self.last.needs_results
    }

    /// Returns whether each fault that takes time has its result.
    pub fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub fn is_changing_members(&self) -> bool {
        self.open.iter().any(|fault| fault.kind() == FaultKind::Members)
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

    /// Follows an event before the end of the scenario.
    pub fn follow(&mut self, event: &Event) {
        let Event::Inject(fault) = event else { return };
        if let Some(origin) = self.origins.get(&(fault.kind(), fault.is_repair())) {
            self.unanswered.push(((**fault).clone(), origin.clone()));
        }
        if takes_time(&fault.kind()) {
            self.open.push((**fault).clone());
            self.awaited.push((**fault).clone());
        }
    }

    /// Follows the result of a fault or a repair, which may arrive long after the last step.
    pub fn follow_result(&mut self, fault: &Fault, result: &Injection, course: &mut Course) {
        for faults in [&mut self.open, &mut self.awaited] {
            if let Some(index) = faults.iter().position(|open| open == fault) {
                faults.remove(index);
            }
        }
        if let Fault::Members { .. } = fault {
            self.unfinished_change =
                if let Injection::Doubtful(why) = result { Some(why.clone()) } else { None };
        }
        let origin = match self.unanswered.iter().position(|(unanswered, _)| unanswered == fault) {
            Some(index) => Some(self.unanswered.remove(index).1),
            // The engine repairs all faults at the end, which is no step.
            None if fault.is_repair() => None,
            // A fault that the plan has skipped was never requested from the cluster.
            None => self.origins.get(&(fault.kind(), false)).cloned(),
        };
        if let Some(origin) = origin
            && let Some(what) = failure(fault, result, &origin)
        {
            course.stuck.get_or_insert(Remark {
                line: origin.line,
                step: origin.text,
                what,
                events: Vec::new(),
            });
        }
    }
}

/// Changes how some stopped nodes are started.
pub fn change_start(
    line: &Line,
    nodes: &[NodeId],
    change: &StartChange,
    state: &mut State<'_>,
) -> Result<(), String> {
    let serving = state.cluster.view().serving;
    for node in nodes {
        if serving.contains(node) {
            return Err(format!("{node} runs, so it would keep its settings; use `restart`"));
        }
        state.cluster.change_start(*node, change)?;
        let text = match change.wipes {
            true => "has lost all its data".to_owned(),
            false => format!("gets other settings: {}", joined(change.settings.keys(), ", ")),
        };
        note(line, Some(*node), &text, state);
    }
    Ok(())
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
