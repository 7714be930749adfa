//! A run as an explicit list of operations and faults, from which parts can be left out.
//!
//! A [`Candidate`] begins as the transcript of a recorded run: each call and each fault with its time in the
//! main phase. Its methods return changed versions, such as one without the beginning or with fewer nodes.
//! They run nothing: [`Candidate::applied_to`] turns a candidate into a test. The shrinker uses the methods
//! that make a run smaller, and regression tests use those that stretch it.

use history::{Call, Fault, FaultKind, History, NodeId, Time};
use nemesis::{Action, Need, Step, Strike, describe};
use runner::report::count::counted;
use runner::run::{Test, extension};
use runner::spec::operations::Operations;
use runner::spec::{Faults, Input, TestSpec, environment, faults};
use runner::store::run_directory::TestFile;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// The number of operations that a reader can follow. Only a larger run is worth a stubborn effort.
pub const READABLE_OPERATIONS: usize = 10;
/// The number of faults that a reader can follow.
pub const READABLE_FAULTS: usize = 4;
/// A fault is as hard to follow as this number of operations.
pub const WEIGHT_OF_FAULT: usize = 3;

/// A version of a run with fewer operations, faults, nodes or clients, which may still show the anomaly.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Candidate {
    /// The random seed of the run.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients.
    pub clients: u32,
    /// The duration of the main phase.
    pub time: Duration,
    /// The operations that the clients send, with their times.
    pub operations: Operations,
    /// The faults and repairs, with their times.
    pub faults: Vec<Step>,
    /// The faults that wait for places in servers, in the order in which they have hit.
    pub strikes: Vec<Strike>,
    /// The number of log entries between two snapshots, if the test can set it.
    pub snapshot_every: Option<u64>,
    /// How much of the beginning of the recorded main phase is left out.
    pub skipped: Duration,
}

impl Display for Candidate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let nodes = counted(self.nodes, "node", "nodes");
        let clients = counted(self.clients, "client", "clients");
        write!(f, "{}, {nodes}, {clients}, {:.2} s", super::size_text(self.size()), self.time.as_secs_f64())?;
        if let Some(strike) = self.strikes.last() {
            let which = if self.strikes.len() > 1 { "last " } else { "" };
            write!(f, "; {which}{} at {}", strike.fault.intent.kind, strike.at.place)?;
        }
        Ok(())
    }
}

impl Candidate {
    /// Writes down a run of the test `spec`.
    pub fn recorded(spec: &TestSpec, file: &TestFile, history: &History) -> Candidate {
        Candidate {
            seed: file.seed,
            nodes: file.nodes,
            clients: file.concurrency,
            time: extension::recorded_time_limit(spec.time_limit, history),
            operations: Operations::of(history, file.concurrency),
            faults: faults::recorded_steps(history),
            strikes: faults::strikes::recorded(history),
            snapshot_every: spec.snapshot_every(),
            skipped: Duration::ZERO,
        }
    }

    /// Returns a test that runs this candidate, and is otherwise like `base`.
    pub fn applied_to(&self, base: Test) -> Test {
        base.seed(self.seed).nodes(self.nodes).time_limit(self.time).with(|spec| {
            spec.concurrency = Some(self.clients.to_string());
            spec.faults = Faults::of_steps(self.faults.clone());
            spec.strikes = self.strikes.iter().map(ToString::to_string).collect();
            spec.operations = Some(Input::Value(self.operations.clone()));
            spec.set_snapshot_every(self.snapshot_every);
            environment::fit(spec, self.nodes, self.clients, self.needs(Need::Spares));
        })
    }

    /// Returns whether a reader can follow all its operations and faults.
    pub fn is_readable(&self) -> bool {
        self.operation_count() <= READABLE_OPERATIONS && self.fault_count() <= READABLE_FAULTS
    }

    /// Returns its size as one number. A fault is harder to follow than an operation.
    pub fn burden(&self) -> usize {
        self.operation_count() + WEIGHT_OF_FAULT * self.fault_count()
    }

    /// Returns the number of operations, faults and nodes. A compare-and-set counts twice, because it can
    /// still be simplified to a write. A stage of the shrinker is repeated while this number falls.
    pub fn parts(&self) -> usize {
        let compound = self
            .operations
            .main
            .iter()
            .filter(|scheduled| matches!(scheduled.call, Call::Cas { .. }))
            .count();
        self.operation_count() + self.fault_count() + usize::from(self.nodes) + compound
    }

    /// Leaves out what is over before the time `from`, and moves the rest to the beginning.
    pub fn beginning_at(mut self, from: Time) -> Candidate {
        // Earlier assignments of keys to a consumer stay, because later polls depend on them. Likewise `ends`
        // keeps earlier membership changes.
        self.operations
            .main
            .retain(|scheduled| scheduled.time >= from || matches!(scheduled.call, Call::Assign { .. }));
        let mut kept: Vec<Step> = Vec::new();
        for step in std::mem::take(&mut self.faults) {
            if step.at < from {
                kept.retain(|earlier| !ends(&step, earlier));
            }
            kept.push(step);
        }
        self.faults = kept;

        let by = from.since(Time::ZERO);
        for time in self.times_mut() {
            *time = *time - by;
        }
        for strike in &mut self.strikes {
            strike.from = strike.from.saturating_sub(by);
        }
        let time = Duration::from_millis(self.time.saturating_sub(by).as_millis() as u64 + 1);
        Candidate { time: time.min(self.time), skipped: self.skipped + by, ..self }.without_idle_repairs()
    }

    /// Leaves out the repairs that follow no fault of their kind.
    pub fn without_idle_repairs(mut self) -> Candidate {
        let mut in_force = BTreeSet::new();
        self.faults.retain(|step| match &step.action {
            Action::Exact(Fault::Repair { .. }) => in_force.remove(&repair_of(step)),
            action if action.is_repair() => in_force.contains(&repair_of(step)),
            _ => {
                in_force.insert(repair_of(step));
                true
            }
        });
        self
    }

    /// Returns the runs in which the fault at this index and the next of its kind are one fault, at the time
    /// of either.
    pub fn merging_fault(&self, index: usize) -> Vec<Candidate> {
        let mut later = self.faults.iter().enumerate().skip(index + 1);
        let next = later.find_map(|(next, step)| Some((next, union(&self.faults[index], step)?)));
        let Some((next, both)) = next else { return Vec::new() };

        let merged = [(index, next), (next, index)].map(|(kept, removed)| {
            let mut merged = self.clone();
            merged.faults[kept].action = Action::Exact(both.clone());
            merged.faults.remove(removed);
            merged.without_idle_repairs()
        });
        merged.into()
    }

    /// Returns the number of operations and the number of faults.
    pub fn size(&self) -> (usize, usize) {
        (self.operation_count(), self.fault_count())
    }

    /// Returns the number of operations in the main and the final phase.
    pub fn operation_count(&self) -> usize {
        self.operations.main.len() + self.operations.finale.len()
    }

    /// Returns the number of faults and strikes. Repairs do not count.
    pub fn fault_count(&self) -> usize {
        self.faults.iter().filter(|step| !step.action.is_repair()).count() + self.strikes.len()
    }

    /// Returns whether one of its faults requires this of the cluster, such as spare nodes.
    pub fn needs(&self, need: Need) -> bool {
        self.faults
            .iter()
            .any(|step| !step.action.is_repair() && describe(step.action.kind()).needs.contains(&need))
    }

    /// Leaves out all operations and faults after the time `last` of the main phase, and the final reads.
    pub fn truncate_after(mut self, last: Time) -> Candidate {
        self.operations.main.retain(|call| call.time <= last);
        self.operations.finale.clear();
        self.operations.own_final = false;
        self.faults.retain(|step| step.at <= last);
        self.time = duration_including(last);
        self
    }

    /// Keeps only the first `nodes` nodes. Operations on the others are sent to these; faults of the others
    /// are left out.
    pub fn with_nodes(mut self, nodes: u16) -> Candidate {
        for call in self.operations.main.iter_mut().chain(&mut self.operations.finale) {
            call.node = NodeId((call.node.0 - 1) % nodes + 1);
        }
        let faults = std::mem::take(&mut self.faults).into_iter();
        let kept = faults.filter_map(|step| match step.action {
            Action::Exact(fault) => Some(Step { action: Action::Exact(within(fault, nodes)?), ..step }),
            _ => Some(step),
        });
        self.faults = kept.collect();
        Candidate { nodes, ..self }
    }

    /// Leaves out clients without operations, and numbers the others from 0.
    pub fn with_fewest_clients(mut self) -> Candidate {
        let mut numbers: BTreeMap<u32, u32> = BTreeMap::new();
        for call in self.operations.main.iter_mut().chain(&mut self.operations.finale) {
            let next = numbers.len() as u32;
            call.client = *numbers.entry(call.client).or_insert(next);
        }
        Candidate { clients: (numbers.len() as u32).max(1), ..self }
    }

    /// Returns the times of all operations and faults of the main phase, ascending.
    pub fn times(&self) -> Vec<Time> {
        let calls = self.operations.main.iter().map(|call| call.time);
        let mut times: Vec<Time> = calls
            .chain(self.faults.iter().map(|step| step.at))
            .chain(self.strikes.iter().map(|strike| Time::ZERO + strike.from))
            .collect();
        times.sort_unstable();
        times.dedup();
        times
    }

    /// Returns the times of the calls of the main phase and of the faults, to change them. Strikes are left
    /// out.
    fn times_mut(&mut self) -> impl Iterator<Item = &mut Time> {
        let calls = self.operations.main.iter_mut().map(|call| &mut call.time);
        calls.chain(self.faults.iter_mut().map(|step| &mut step.at))
    }

    /// Inserts a pause of `gap` before each operation and fault. Each hold of a thread becomes longer by the
    /// total time that is added to the run.
    pub fn stretched(mut self, gap: Duration) -> Candidate {
        let times = self.times();
        for time in self.times_mut() {
            *time = after_pauses(*time, &times, gap);
        }

        let added = gap * (times.len() as u32 + 1);
        for strike in &mut self.strikes {
            // A strike must wait already when a call of the same moment comes.
            strike.from = (after_pauses(Time::ZERO + strike.from, &times, gap) - gap / 2).since(Time::ZERO);
            strike.at.held = strike.at.held.map(|held| held + added);
        }
        Candidate { time: self.time + added, ..self }
    }

    /// Returns whether a fault of the plan is in force just before this time.
    pub fn has_fault_before(&self, time: Time) -> bool {
        let mut in_force: Vec<&Step> = Vec::new();
        for step in self.faults.iter().filter(|step| step.at < time) {
            in_force.retain(|earlier| !ends(step, earlier));
            if !step.action.is_repair() {
                in_force.push(step);
            }
        }
        !in_force.is_empty()
    }

    /// Inserts a pause of `gap` just before the time `at`. Strikes that have hit by then do not change.
    pub fn with_pause(mut self, at: Time, gap: Duration) -> Candidate {
        for time in self.times_mut().filter(|time| **time >= at) {
            *time = *time + gap;
        }
        for strike in self.strikes.iter_mut().filter(|strike| Time::ZERO + strike.from >= at) {
            strike.from += gap;
        }
        Candidate { time: self.time + gap, ..self }
    }

    /// Returns the run with a kill in place of each power cut.
    pub fn with_kills(mut self) -> Candidate {
        for step in &mut self.faults {
            match &mut step.action {
                Action::Exact(fault @ Fault::Crash { .. }) => {
                    *fault = Fault::Kill { nodes: fault.victims() };
                }
                Action::Exact(Fault::Repair { kind }) if *kind == FaultKind::Crash => *kind = FaultKind::Kill,
                _ => {}
            }
        }
        self
    }

    /// Shortens all longer pauses between operations and faults to `longest`, and ends the main phase after
    /// the last one.
    pub fn compact(mut self, longest: Duration) -> Candidate {
        let mut before = Time::ZERO;
        let mut now = Time::ZERO;
        let mut moved = BTreeMap::new();
        for time in self.times() {
            now = now + time.since(before).min(longest);
            before = time;
            moved.insert(time, now);
        }
        for time in self.times_mut() {
            *time = moved[time];
        }
        Candidate { time: duration_including(now), ..self }
    }

    /// Moves all operations and faults from the time `from` on to an earlier time, by the duration `by`.
    pub fn move_earlier(mut self, from: Time, by: Duration) -> Candidate {
        let by_ns = by.as_nanos() as u64;
        for time in self.times_mut().filter(|time| **time >= from) {
            time.0 -= by_ns;
        }
        for strike in self.strikes.iter_mut().filter(|strike| Time::ZERO + strike.from >= from) {
            strike.from -= by;
        }
        self.time = Duration::from_millis(self.time.saturating_sub(by).as_millis() as u64 + 1);
        self
    }
}

/// Returns the duration of a main phase that ends shortly after the time `last`, in whole milliseconds.
pub fn duration_including(last: Time) -> Duration {
    const MARGIN_MS: u64 = 10;
    Duration::from_millis(last.0 / 1_000_000 + MARGIN_MS)
}

/// Returns where a time moves if a pause of `gap` is put before each of the ascending times `pauses`.
fn after_pauses(time: Time, pauses: &[Time], gap: Duration) -> Time {
    time + gap * pauses.partition_point(|pause| *pause <= time) as u32
}

/// Returns the kind of repair that ends the fault of a step. Starting the nodes ends kills and crashes alike.
fn repair_of(step: &Step) -> FaultKind {
    let kind = step.action.kind();
    if kind == FaultKind::Crash { FaultKind::Kill } else { kind }
}

/// Returns whether the step `later` undoes all effects of the step `earlier`: it repairs that kind of fault,
/// starts or resumes all its nodes, or replaces the fault on all of them. The repair of membership changes
/// does not count, because it may leave other members than before.
fn ends(later: &Step, earlier: &Step) -> bool {
    use history::Fault::{Press, Resume, Sicken, Skew, Start};
    let Action::Exact(ending) = &later.action else { return false };
    repair_of(later) == repair_of(earlier)
        && match ending {
            Fault::Repair { kind } => *kind != FaultKind::Members,
            Start { nodes }
            | Resume { nodes }
            | Skew { nodes, .. }
            | Sicken { nodes, .. }
            | Press { nodes, .. } => {
                matches!(&earlier.action, Action::Exact(fault) if fault.victims().iter().all(|node| nodes.contains(node)))
            }
            _ => false,
        }
}

/// Returns one fault that hits the nodes or links of two steps; `None` if they are of different kinds.
fn union(one: &Step, other: &Step) -> Option<Fault> {
    use history::Fault::{Crash, Cut, Kill, Pause};
    let (Action::Exact(one), Action::Exact(other)) = (&one.action, &other.action) else {
        return None;
    };

    let mut both = one.clone();
    match (&mut both, other) {
        (Kill { nodes } | Crash { nodes, .. }, Kill { nodes: more } | Crash { nodes: more, .. })
        | (Pause { nodes }, Pause { nodes: more }) => {
            *nodes = nodes.iter().chain(more).copied().collect::<BTreeSet<_>>().into_iter().collect();
        }
        (Cut { links, shape }, Cut { links: more, .. }) => {
            *links = links.iter().chain(more).copied().collect::<BTreeSet<_>>().into_iter().collect();
            "links".clone_into(shape);
        }
        _ => return None,
    }
    Some(both)
}

/// Returns the part of a fault that concerns the first `count` nodes; `None` if there is none.
fn within(mut fault: Fault, count: u16) -> Option<Fault> {
    use history::Fault::{
        Crash, Cut, Damage, Impair, Kill, Members, Pause, Press, Repair, Resume, Sicken, Skew, Start,
        Terminate,
    };

    let remaining = match &mut fault {
        Cut { links, .. } | Impair { links, .. } => {
            links.retain(|link| link.ends().iter().all(|end| end.node().is_none_or(|node| node.0 <= count)));
            links.len()
        }
        Fault::Connection { nodes, .. }
        | Fault::Request { nodes, .. }
        | Fault::Dns { nodes, .. }
        | Fault::Thread { nodes }
        | Fault::Hold { nodes, .. }
        | Fault::Pod { nodes, .. }
        | Fault::Custom { nodes, .. }
        | Kill { nodes }
        | Terminate { nodes }
        | Crash { nodes, .. }
        | Start { nodes }
        | Pause { nodes }
        | Resume { nodes }
        | Skew { nodes, .. }
        | Sicken { nodes, .. }
        | Press { nodes, .. }
        | Damage { nodes, .. } => {
            nodes.retain(|node| node.0 <= count);
            nodes.len()
        }
        Members { .. } | Repair { .. } | Fault::RepairOne { .. } => return Some(fault),
    };
    if remaining > 0 { Some(fault) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{End, Key, Link};
    use serde_json::json;
    use workloads::ScheduledCall;

    fn candidate() -> Candidate {
        let call = |millis, client, node| ScheduledCall {
            time: Time::from_millis(millis),
            client,
            node: NodeId(node),
            call: Call::Read { key: Key(0) },
        };
        let link = |from, to| Link::between(NodeId(from), NodeId(to));
        let replies = Link::between(NodeId(2), End::Clients);
        let cut = Fault::Cut { shape: "halves".to_owned(), links: vec![link(1, 2), link(1, 5), replies] };
        let kill = Fault::Kill { nodes: vec![NodeId(4)] };
        Candidate {
            seed: 1,
            nodes: 5,
            clients: 10,
            time: Duration::from_secs(30),
            operations: Operations {
                main: vec![call(10, 7, 5), call(500, 3, 1)],
                finale: vec![call(0, 7, 2)],
                own_final: false,
            },
            faults: vec![Step::exact(Time::from_millis(100), cut), Step::exact(Time::from_millis(200), kill)],
            ..Candidate::default()
        }
    }

    #[test]
    fn nodes_and_clients_that_are_left_out_occur_nowhere() {
        let smaller = candidate().with_nodes(3).with_fewest_clients();
        assert_eq!((smaller.nodes, smaller.clients, smaller.size()), (3, 2, (3, 1)));
        assert_eq!(smaller.operations.main[0].node, NodeId(2));
        assert_eq!(smaller.operations.finale[0].client, 0, "it is the client of the first operation");
        let Action::Exact(Fault::Cut { links, .. }) = &smaller.faults[0].action else {
            panic!("{smaller:?}")
        };
        assert_eq!(links.len(), 2, "the clients are no node that could be left out");
    }

    #[test]
    fn a_later_beginning_keeps_the_faults_that_are_still_in_force() {
        let mut whole = candidate();
        whole.faults.push(Step::repair(Time::from_millis(250), FaultKind::Crash));
        let later = whole.clone().beginning_at(Time::from_millis(300));
        assert_eq!(later.faults, [Step { at: Time::ZERO, ..whole.faults[0].clone() }]);
        assert_eq!(later.times(), [0, 200].map(Time::from_millis));
        assert_eq!(later.skipped, Duration::from_millis(300));
    }

    #[test]
    fn time_can_be_left_out_at_the_end_and_in_between() {
        let short = candidate().truncate_after(Time::from_millis(200));
        assert_eq!((short.size(), short.time), ((1, 2), Duration::from_millis(210)));
        let earlier = candidate().move_earlier(Time::from_millis(200), Duration::from_millis(90));
        assert_eq!(earlier.times(), [10, 100, 110, 410].map(Time::from_millis));
        let compact = candidate().compact(Duration::from_millis(95));
        assert_eq!(compact.times(), [10, 100, 195, 290].map(Time::from_millis));
        assert_eq!(compact.time, Duration::from_millis(300));
    }

    fn scheduled(milliseconds: u64, call: &Call) -> ScheduledCall {
        ScheduledCall {
            time: Time::from_millis(milliseconds),
            client: 0,
            node: NodeId(1),
            call: call.clone(),
        }
    }

    #[test]
    fn a_later_beginning_keeps_earlier_assignments_but_no_earlier_custom_operations() {
        let assignment = Call::Assign { keys: vec![Key(1)], shared: false };
        let early = Call::own("buy", &json!({"seat": 1}));
        let late = Call::own("buy", &json!({"seat": 2}));
        let main = vec![scheduled(100, &assignment), scheduled(200, &early), scheduled(700, &late)];
        let whole = Candidate {
            time: Duration::from_secs(1),
            operations: Operations { main, ..Operations::default() },
            ..Candidate::default()
        };

        let later = whole.beginning_at(Time::from_millis(500));
        assert_eq!(later.operations.main, [scheduled(0, &assignment), scheduled(200, &late)]);
    }
}
