//! Follows a plan while the cluster runs.
//!
//! The executor does no I/O. The harness calls `Executor::due_actions` with a *view*, the current state of
//! the cluster, and gets the faults to inject or repair. When a step of the plan is due, one of three things
//! happens:
//!
//! - Without a trigger, its nodes are chosen and its fault is returned at once.
//! - With a trigger such as a new leader or a message, it waits until a later view shows that event.
//! - With a *place*, a point in the code of a node, it becomes a *strike* (`strike.rs`). It hits when
//!   a view shows its message, or when the harness reports with `Executor::hit` that a thread has reached it.
//!
//! A step can expand to a *series* of timed faults, such as a crash loop. A repair cancels the waiting steps
//! and the rest of the series of its kind.

use crate::corrupted_logs::CorruptedLogs;
use crate::description::{Effect, Series};
use crate::faults::describe;
use crate::plan::{Action, Plan, Step};
use crate::request::Request;
use crate::selector::minority;
use crate::strike::{Strike, WaitingStrike, take_hit};
use crate::{ResolveContext, Selector};
use cluster::ClusterView;
use history::{Fault, FaultKind, MessageKind, NodeId, PLACES_OF_ROLES, PlaceTrigger, Rng, Time, Trigger};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// How long a fault at a place lasts if its plan has no repair.
const UNTIL_THE_END: Duration = Duration::from_secs(24 * 3600);

/// Follows a plan during a run: given the current state of the cluster, returns the faults that are due. The
/// same plan, seed and states give the same faults.
#[derive(Debug)]
pub struct Executor {
    /// Steps that are not due yet, with times on the recorder's clock.
    steps: VecDeque<Step>,
    /// Steps that are due and wait for an event, with the nodes for which the event's condition already held.
    waiting: Vec<(Step, Vec<NodeId>)>,
    /// The first node that has acknowledged a write since the last view, if a step waits for that.
    acknowledged_by: Option<NodeId>,
    /// The remaining faults of series (crash loops, clock strobes) that have begun, and the repairs of
    /// strikes, ascending by time.
    series: Vec<(Time, Fault)>,
    /// The steps that are due and wait for a place.
    at_places: Vec<WaitingStrike>,
    /// The strikes of `--strike` that have not hit. Unlike steps, they are neither postponed nor cancelled by
    /// a repair.
    given: Vec<WaitingStrike>,
    /// Whether one of `at_places` waited for a role and a message, such as `leader:append`, at the end of the
    /// last `due_actions`.
    awaits_role: bool,
    /// The strikes that have hit since the last view, each with its node.
    hits: Vec<(Strike, NodeId)>,
    /// The texts of all strikes that have hit at a message.
    hit_at_messages: Vec<String>,
    /// The strikes that have hit, ascending by the time of their faults.
    struck: Vec<Struck>,
    /// The kinds of faults that were injected, and not repaired since.
    in_force: BTreeSet<FaultKind>,
    corrupted: CorruptedLogs,
    rng: Rng,
    begin: Time,
}

/// A strike that has hit, and whose fault is still to come.
#[derive(Debug)]
struct Struck {
    /// When the fault is due.
    at: Time,
    strike: Strike,
    node: NodeId,
}

/// What the harness currently observes of a cluster, from which the nodes to affect are chosen.
#[derive(Debug, Clone)]
pub struct Snapshot {
    /// The time of the observation.
    pub now: Time,
    /// The state of the nodes.
    pub cluster: ClusterView,
    /// The awaited messages that have just arrived, each with its receiver.
    pub received: Vec<(MessageKind, NodeId)>,
}

/// What the harness has to do now: to inject a fault, or to record why it does not.
#[derive(Debug, Clone, PartialEq)]
pub enum Due {
    /// Record that a trigger for which a fault waited has happened at this node.
    Noticed(Trigger, NodeId),
    /// Inject or repair this fault.
    Inject(Fault),
    /// Record that this fault is not injected, with the reason, such as a missing leader.
    Skip(Fault, String),
}

impl Snapshot {
    /// Returns the place that a node reaches by receiving a message, such as `leader:append`.
    pub fn place_of(&self, message: MessageKind, node: NodeId) -> String {
        let [of_leader, of_follower] = PLACES_OF_ROLES;
        let role = if self.cluster.primaries.contains(&node) { of_leader } else { of_follower };
        format!("{role}:{message}")
    }

    /// Returns the nodes at which this event has happened and still holds: the leaders, or the running nodes.
    fn nodes_for(&self, trigger: Trigger) -> &[NodeId] {
        match trigger {
            Trigger::NewLeader => &self.cluster.primaries,
            Trigger::Started => &self.cluster.serving,
            // These are no states.
            Trigger::Acknowledged
            | Trigger::Message(_)
            | Trigger::Log(_)
            | Trigger::Call(_)
            | Trigger::Place(_) => &[],
        }
    }

    /// Refuses to stop nodes if they and the nodes that are still recovering would be more than a minority:
    /// no copy of the state might be left to recover from. A fault that stops more than a minority by itself
    /// is allowed, because the user has requested that.
    fn spare_last_copies(&self, fault: &Fault) -> Result<(), String> {
        let (Fault::Kill { nodes } | Fault::Terminate { nodes } | Fault::Crash { nodes, .. }) = fault else {
            return Ok(());
        };

        let others = self.cluster.recovering.iter().filter(|node| !nodes.contains(node));
        let others = others.collect::<Vec<_>>();
        let minority = minority(self.cluster.nodes.len());
        match others.first() {
            Some(other) if nodes.len() <= minority && nodes.len() + others.len() > minority => {
                Err(format!("{other} has not recovered its state yet"))
            }
            _ => Ok(()),
        }
    }

    /// Returns a node at which this event has happened since an earlier view, in which it held for the nodes
    /// `before`.
    fn new_node(&self, trigger: Trigger, before: &[NodeId]) -> Option<NodeId> {
        match trigger.reported_as() {
            Some(name) => self.received.iter().find(|(received, _)| *received == name).map(|(_, node)| *node),
            None => self.nodes_for(trigger).iter().copied().find(|node| !before.contains(node)),
        }
    }
}

impl Executor {
    /// Creates an executor for a plan with times that count from `begin`. `rng` chooses the nodes to affect.
    pub fn new(plan: Plan, begin: Time, rng: Rng) -> Executor {
        Executor {
            steps: steps_from(begin, plan).collect(),
            waiting: Vec::new(),
            acknowledged_by: None,
            series: Vec::new(),
            at_places: Vec::new(),
            given: Vec::new(),
            awaits_role: false,
            hits: Vec::new(),
            hit_at_messages: Vec::new(),
            struck: Vec::new(),
            in_force: BTreeSet::new(),
            corrupted: CorruptedLogs::default(),
            rng,
            begin,
        }
    }

    /// Sets the strikes that wait besides the steps of the plan.
    pub fn set_strikes(&mut self, strikes: Vec<Strike>) {
        self.given = strikes.into_iter().map(WaitingStrike::new).collect();
    }

    /// Returns the time from which the times of the plan count.
    pub fn start_time(&self) -> Time {
        self.begin
    }

    /// Replaces all steps that are not due yet by those of another plan that are due after `now`. `rng`
    /// chooses the nodes from now on.
    pub fn continue_with(&mut self, plan: Plan, now: Time, rng: Rng) {
        self.steps.retain(|step| step.at <= now);
        self.steps.extend(steps_from(self.begin, plan).filter(|step| step.at > now));
        self.rng = rng;
    }

    /// Adds steps that are due after all others. Their times count from [`Executor::start_time`].
    pub fn append(&mut self, plan: Plan) {
        self.steps.extend(steps_from(self.begin, plan));
    }

    /// Returns the time at which the next fault or repair is due; `Time::NEVER` if all others wait for an
    /// event, or if the plan has ended.
    pub fn next_due(&self) -> Time {
        let step = self.steps.front().map_or(Time::NEVER, |step| step.at);
        let series = self.series.first().map_or(Time::NEVER, |(at, _)| *at);
        let struck = self.struck.first().map_or(Time::NEVER, |struck| struck.at);
        step.min(series).min(struck)
    }

    /// Returns the next step, with its time on the recorder's clock.
    pub fn next_step(&self) -> Option<&Step> {
        self.steps.front()
    }

    /// Delays all steps that have not begun. Series go on.
    pub fn postpone(&mut self, by: Duration) {
        for step in &mut self.steps {
            step.at = step.at + by;
        }
    }

    /// Returns the time of the first step that is due and no repair.
    pub fn due_fault(&self, now: Time) -> Option<Time> {
        let mut due = self.steps.iter().take_while(|step| step.at <= now);
        due.find(|step| !step.action.is_repair()).map(|step| step.at)
    }

    /// Delays the faults that have not begun, with their repairs. The repairs of earlier faults keep their
    /// times.
    pub fn postpone_faults(&mut self, by: Duration) {
        let stays = self.ends_earlier_fault();
        for (step, stays) in self.steps.iter_mut().zip(stays) {
            if !stays {
                step.at = step.at + by;
            }
        }
        self.steps.make_contiguous().sort_by_key(|step| step.at);
    }

    /// Returns whether a repair will come however long [`Executor::postpone_faults`] delays the faults.
    pub fn has_repair_ahead(&self) -> bool {
        !self.series.is_empty() || self.ends_earlier_fault().contains(&true)
    }

    /// Returns for each step whether it is a repair that no fault of its kind precedes among the steps.
    fn ends_earlier_fault(&self) -> Vec<bool> {
        let mut coming = BTreeSet::new();
        let mut answers = Vec::new();
        for step in &self.steps {
            // The start of a node ends a crash as well as a kill.
            let kind =
                if step.action.kind() == FaultKind::Crash { FaultKind::Kill } else { step.action.kind() };
            if !step.action.is_repair() {
                coming.insert(kind);
            }
            answers.push(!coming.contains(&kind));
        }
        answers
    }

    /// If the next steps are repairs, and the fault after them is due too, moves that fault to just after
    /// `now`, and all later steps by the same amount. On a real clock, steps that are close together become
    /// due at once. The fault would then be injected along with the repairs, before the harness could
    /// postpone it until the system has recovered.
    pub fn part_fault_from_repairs(&mut self, now: Time) {
        let first = self.steps.iter().position(|step| !step.action.is_repair()).unwrap_or(self.steps.len());
        if let Some(fault) = self.steps.get(first).filter(|fault| first > 0 && fault.at <= now) {
            let by = Time(now.0 + 1).since(fault.at);
            for step in self.steps.range_mut(first..) {
                step.at = step.at + by;
            }
        }
    }

    /// Returns whether a fault waits for an event, so that the cluster has to be observed often.
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether [`Executor::due_actions`] must be called although no step is due.
    pub fn is_watching(&self) -> bool {
        !self.waiting.is_empty() || self.awaits_role || !self.given.is_empty() || !self.hits.is_empty()
    }

    /// Returns the kinds of messages for which faults wait.
    pub fn awaited_messages(&self, now: Time) -> Vec<MessageKind> {
        let of_steps = self.waiting.iter().filter_map(|(step, _)| step.when?.reported_as());
        let strikes = self.given.iter().chain(&self.at_places);
        let of_strikes = strikes.filter_map(|waiting| waiting.message(now.since(self.begin)));
        of_steps.chain(of_strikes).collect()
    }

    /// Returns the steps that wait for places.
    pub fn awaited_places(&self) -> impl Iterator<Item = &Strike> {
        self.at_places.iter().map(|waiting| &waiting.strike)
    }

    /// Returns the texts of all strikes that have hit at a message.
    pub fn hit_at_messages(&self) -> &[String] {
        &self.hit_at_messages
    }

    /// Records that a thread of `node` has reached the place of a strike, which need not be one of
    /// [`Executor::awaited_places`].
    pub fn hit(&mut self, strike: Strike, node: NodeId) {
        self.hits.push((strike, node));
    }

    /// Records that `node` has just acknowledged a write. Only the steps that wait already react to it.
    pub fn acknowledge(&mut self, node: NodeId) {
        if self.waiting.iter().any(|(step, _)| step.when == Some(Trigger::Acknowledged)) {
            self.acknowledged_by.get_or_insert(node);
        }
    }

    /// Matches the received messages against the waiting strikes, and schedules the faults of all hits.
    fn start_strikes(&mut self, view: &Snapshot) {
        let elapsed = view.now.since(self.begin);
        for (message, node) in &view.received {
            let place = view.place_of(*message, *node);
            let hit = take_hit(&mut self.given, &place, *node, elapsed)
                .or_else(|| take_hit(&mut self.at_places, &place, *node, elapsed));
            if let Some(strike) = hit {
                self.hit_at_messages.push(strike.to_string());
                self.hit(strike, *node);
            }
        }
        for (strike, node) in std::mem::take(&mut self.hits) {
            self.schedule(strike, node, view.now);
        }
    }

    /// Schedules the fault of a strike that has hit, and the end of its hold.
    fn schedule(&mut self, strike: Strike, node: NodeId, now: Time) {
        self.at_places.retain(|waiting| waiting.strike.to_string() != strike.to_string());
        if strike.at.of_role().is_none() {
            // A hold ends by itself, but the history needs a repair that shows when the last hold has ended.
            // So one repair at the latest end replaces the pending ones.
            let repair = Fault::Repair { kind: FaultKind::Hold };
            let others = self.series.extract_if(.., |(_, fault)| *fault == repair).map(|(end, _)| end);
            let end = others.fold(now + strike.at.held.unwrap_or_default(), Time::max);
            self.add_to_series(end, repair);
        }
        if !strike.is_hold() {
            let at = now + strike.at.after.unwrap_or_default();
            self.struck.push(Struck { at, strike, node });
            self.struck.sort_by_key(|struck| struck.at);
        }
    }

    /// Injects the fault of a strike, and plans its repair.
    fn inject_struck(
        &mut self,
        Strike { from, mut fault, at }: Strike,
        node: NodeId,
        view: &Snapshot,
        actions: &mut Vec<Due>,
    ) {
        // These selectors mean that the system tolerates the fault only on a few nodes. All other nodes must
        // then be healthy now, and later steps are postponed until this node has recovered.
        let is_alone =
            matches!(fault.intent.of, Some(Selector::One | Selector::Minority | Selector::MinorityThird));
        let has_conflict =
            self.in_force.iter().copied().map(describe).any(|other| {
                other.conflicts_with(fault.intent.description) && other.effect != Effect::Unknown
            });
        let lacks_others =
            view.cluster.nodes.iter().any(|other| *other != node && !view.cluster.serving.contains(other));
        let is_refused = is_alone && (lacks_others || has_conflict);

        // Aim the fault at the node that has reached the place.
        if matches!(fault.intent.of, None | Some(Selector::One | Selector::These(_))) {
            fault.intent = fault.intent.of(Selector::Subject);
        }
        let strike = Strike { from, fault, at };
        let intent = strike.fault.draw_once(&mut self.rng);
        let lasting = strike.draw_duration(&mut self.rng);
        let lasting = lasting.max(intent.span());
        let action = Action::Inject(intent);
        if is_refused {
            return actions.push(Due::Skip(action.without_victims(), "another node has a fault".to_owned()));
        }

        actions.push(Due::Noticed(Trigger::Place(at), node));
        self.inject(&action, Some(node), view, actions);
        self.postpone(if is_alone { 2 * lasting } else { Duration::ZERO });
        self.add_to_series(view.now + lasting, Fault::Repair { kind: action.kind() });
    }

    /// Schedules a fault after all others that are due by then.
    fn add_to_series(&mut self, due: Time, fault: Fault) {
        self.series.insert(self.series.partition_point(|(at, _)| *at <= due), (due, fault));
    }

    /// Lets a step wait for a place. Its fault ends with the next repair of its kind at the latest.
    fn await_place(&mut self, fault: Request, at: PlaceTrigger, now: Time) {
        let repair = Action::Exact(Fault::Repair { kind: fault.intent.kind });
        let end = self
            .steps
            .iter()
            .find(|step| step.action == repair)
            .map_or(UNTIL_THE_END, |step| step.at.since(now));

        // `Selector::One` would make `inject_struck` check for other faults and postpone the plan. That is
        // not needed here, because the plan already keeps its faults apart.
        let intent = if fault.intent.of == Some(Selector::One) {
            fault.intent.of(Selector::Subject)
        } else {
            fault.intent
        };
        let fault = intent.into();
        let strike = Strike::new(now.since(self.begin), fault, at, &mut self.rng).lasting(end);
        self.at_places.push(WaitingStrike::new(strike));
    }

    /// Returns the actions that are due, given the current state of the cluster: faults to inject or to
    /// repair, and events and skipped faults to record.
    pub fn due_actions(&mut self, view: &Snapshot) -> Vec<Due> {
        let mut actions = Vec::new();
        self.start_strikes(view);
        self.start_waiting(view, &mut actions);

        while self.next_due() <= view.now {
            let is_series_next = self
                .series
                .first()
                .is_some_and(|(at, _)| self.steps.front().is_none_or(|step| *at <= step.at));
            if self.struck.first().is_some_and(|struck| struck.at <= view.now) {
                let Struck { strike, node, .. } = self.struck.remove(0);
                self.inject_struck(strike, node, view, &mut actions);
            } else if is_series_next {
                let (_, fault) = self.series.remove(0);
                if let Fault::Repair { kind } = &fault {
                    self.in_force.remove(kind);
                }
                actions.push(Due::Inject(fault));
            } else if let Some(step) = self.steps.pop_front() {
                self.begin(step, view, &mut actions);
            }
        }
        self.awaits_role = self.at_places.iter().any(|waiting| waiting.strike.at.of_role().is_some());
        actions
    }

    /// Records that the cluster has skipped a fault, so that it does not count against the limit of corrupted
    /// logs.
    pub fn record_skipped(&mut self, fault: &Fault) {
        self.corrupted.record_skipped(fault);
    }

    /// Ends the plan, and discards the steps that were not due yet. Call it at the end of the main phase, in
    /// which faults are injected. Returns the faults that still waited for an event, each to be recorded as
    /// skipped.
    pub fn end(&mut self) -> Vec<Due> {
        self.steps.clear();
        self.struck.clear();
        // The repairs among the series are those of strikes, and those between the cuts of `partition:flap`.
        // A repair ends all faults of its kind, so one of each kind is enough.
        let mut repairs = Vec::new();
        let mut repaired = BTreeSet::new();
        for (_, fault) in self.series.drain(..) {
            if matches!(fault, Fault::Repair { .. }) && repaired.insert(fault.kind()) {
                repairs.push(Due::Inject(fault));
            }
        }
        let waiting =
            self.waiting.drain(..).map(|(step, _)| step).chain(self.at_places.drain(..).map(step_of));
        waiting.map(|step| unmet(&step, "the main phase ended")).chain(repairs).collect()
    }

    /// Carries out a step that is due, or lets it wait for its event.
    fn begin(&mut self, step: Step, view: &Snapshot, actions: &mut Vec<Due>) {
        if let Action::Exact(repair @ Fault::Repair { kind }) = &step.action {
            // A repetition or a waiting step would bring the fault back after its repair.
            self.cancel_pending(kind, actions);
            actions.push(Due::Inject(repair.clone()));
            return;
        }

        match step.when {
            None => self.inject(&step.action, None, view, actions),
            Some(Trigger::Place(at)) => {
                if let Some(intent) = step.action.intent() {
                    self.await_place(intent.clone().into(), at, view.now);
                }
            }
            Some(trigger) => {
                // The present leader is not a new leader, so only later changes count.
                let already = view.nodes_for(trigger).to_vec();
                self.waiting.push((step, already));
            }
        }
    }

    /// Cancels the repetitions and waiting steps of a kind.
    fn cancel_pending(&mut self, kind: &FaultKind, actions: &mut Vec<Due>) {
        self.series.retain(|(_, fault)| fault.kind() != *kind);
        let over = self.waiting.extract_if(.., |(step, _)| step.action.kind() == *kind);
        let at_places =
            self.at_places.extract_if(.., |waiting| waiting.strike.fault.intent.kind == *kind).map(step_of);
        actions.extend(
            over.map(|(step, _)| step).chain(at_places).map(|step| unmet(&step, "the repair was due")),
        );
        self.in_force.remove(kind);
    }

    /// Starts the steps whose event has happened. A node that stops and starts again counts as new.
    fn start_waiting(&mut self, view: &Snapshot, actions: &mut Vec<Due>) {
        let acknowledged_by = self.acknowledged_by.take();
        for (step, before) in std::mem::take(&mut self.waiting) {
            let Some(trigger) = step.when else { continue };
            let subject = match trigger {
                Trigger::Acknowledged => acknowledged_by,
                _ => view.new_node(trigger, &before),
            };
            match subject {
                Some(subject) => {
                    actions.push(Due::Noticed(trigger, subject));
                    self.inject(&step.action, Some(subject), view, actions);
                }
                None => self.waiting.push((step, view.nodes_for(trigger).to_vec())),
            }
        }
    }

    /// Injects the first fault of a step, and keeps the others of its series for later.
    fn inject(&mut self, action: &Action, subject: Option<NodeId>, view: &Snapshot, actions: &mut Vec<Due>) {
        match self.choose(action, subject, view) {
            Ok(series) => {
                self.in_force.insert(action.kind());
                let mut series = series.into_iter();
                if let Some((_, first)) = series.next() {
                    actions.push(Due::Inject(first));
                }
                self.series.extend(series.map(|(after, fault)| (view.now + after, fault)));
                self.series.sort_by_key(|(at, _)| *at);
            }
            Err(why) => actions.push(Due::Skip(action.without_victims(), why)),
        }
    }

    /// Returns the faults of a step, or why it is skipped.
    fn choose(
        &mut self,
        action: &Action,
        subject: Option<NodeId>,
        view: &Snapshot,
    ) -> Result<Series, String> {
        let context = ResolveContext {
            nodes: &view.cluster.nodes,
            spares: &view.cluster.spares,
            primaries: &view.cluster.primaries,
            subject,
        };
        let mut series = action.resolve(&context, &mut self.rng)?;

        // The later faults of a series affect the same nodes, so only the first needs to be examined.
        if let Some((_, first)) = series.first_mut() {
            view.spare_last_copies(first)?;
            *first = self.corrupted.limit(first.clone(), &view.cluster.nodes)?;
        }
        Ok(series)
    }
}

/// Returns the steps of a plan whose times count from `begin`, with times on the recorder's clock.
fn steps_from(begin: Time, plan: Plan) -> impl Iterator<Item = Step> {
    plan.0.into_iter().map(move |step| Step { at: begin + Duration::from_nanos(step.at.0), ..step })
}

/// Converts a waiting strike back to a step, so that it can be recorded as skipped.
fn step_of(waiting: WaitingStrike) -> Step {
    let Strike { from, fault, at } = waiting.strike;
    Step { when: Some(Trigger::Place(at)), ..Step::inject(Time::ZERO + from, fault.intent) }
}

/// Returns the action that records a fault as skipped, because its event did not happen before `end`.
fn unmet(step: &Step, end: &str) -> Due {
    let event = step.when.map(|trigger| trigger.to_string()).unwrap_or_default();
    Due::Skip(step.action.without_victims(), format!("no {event} event before {end}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(nodes: &[u16]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_branch_keeps_the_step_that_is_just_due() {
        let plan = |times: [u64; 2]| Plan(times.map(|at| Step::repair(Time(at), FaultKind::Kill)).into());
        let mut executor = Executor::new(plan([5, 8]), Time::ZERO, Rng::new(1));
        executor.continue_with(plan([5, 9]), Time(5), Rng::new(2));
        assert_eq!(Vec::from_iter(executor.steps.iter().map(|step| step.at.0)), [5, 9]);
    }

    #[test]
    fn postponed_faults_take_their_repairs_along_and_leave_the_others() {
        let kill = Step::exact(Time(1), Fault::Kill { nodes: nodes(&[1]) });
        let plan =
            vec![kill, Step::repair(Time(2), FaultKind::Pause), Step::repair(Time(3), FaultKind::Crash)];
        let mut executor = Executor::new(Plan(plan), Time::ZERO, Rng::new(1));
        assert_eq!([executor.due_fault(Time(0)), executor.due_fault(Time(5))], [None, Some(Time(1))]);

        executor.postpone_faults(Duration::from_nanos(10));
        let times: Vec<u64> = executor.steps.iter().map(|step| step.at.0).collect();
        assert_eq!(times, [2, 11, 13]);
        assert!(executor.has_repair_ahead());
        executor.steps.pop_front();
        assert!(!executor.has_repair_ahead());
    }

    #[test]
    fn no_node_is_stopped_while_too_many_others_recover() {
        let view = |recovering: &[u16]| Snapshot {
            now: Time::ZERO,
            cluster: ClusterView {
                nodes: NodeId::all(5),
                recovering: nodes(recovering),
                ..ClusterView::default()
            },
            received: Vec::new(),
        };
        let is_spared = |recovering: &[u16], victims: &[u16]| {
            view(recovering).spare_last_copies(&Fault::Kill { nodes: nodes(victims) }).is_err()
        };
        assert!(is_spared(&[1, 2], &[3]) && is_spared(&[1], &[2, 3]));
        assert!(!is_spared(&[1], &[2]) && !is_spared(&[1, 2], &[2]) && !is_spared(&[], &[1, 2]));
        assert!(!is_spared(&[1], &[2, 3, 4]), "this was requested");
    }
}
