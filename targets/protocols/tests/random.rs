//! Raft under random faults: a small cluster in virtual time. The network loses, duplicates, reorders and
//! delays messages, disks are slow and lose what was not synced, and nodes crash, pause and are isolated.
//!
//! Without a planted bug, the invariants hold and no read is stale, with any seed; each planted bug is found
//! with some seed. The full simulator is another crate; this test finds errors of the protocol without it.

use history::{Call, CallId, Key, NodeId, Outcome, ProcessId, Reply, Rng, Time, Value};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tribunal_protocols::raft::{Invariants, Message, Raft, Record};
use tribunal_protocols::{
    Bug, ClusterInvariants, Compaction, Effect, Input, Options, Protocol, RequestId, Role,
};

/// The number of seeds for each planted bug. Some bugs need a rare sequence of faults, and any change in the
/// use of random numbers gives other sequences.
const BUG_SEEDS: u64 = 400;
const LENGTH: Time = Time::from_secs(20);
const KEY: Key = Key(0);

/// Bugs that need faults which this test does not have. Clocks are exact here, so leases are safe, persisted
/// records are durable even without a sync, no message is delayed for longer than an election takes, and few
/// messages arrive twice. No hand-over is requested, and no test demands progress.
const NEED_OTHER_FAULTS: &[Bug] = &[
    Bug::LeaseReads,
    Bug::NoSync,
    Bug::LateReplyConfirmsRead,
    Bug::VotesCountedTwice,
    Bug::HandOverNeverEnds,
    Bug::HandOverWithoutTimeout,
    Bug::SnapshotForgetsTerm,
    Bug::SnapshotEdgeMissed,
    Bug::LongConflictStays,
    Bug::PreVoteIgnoresLeader,
];

/// Bugs that need other calls than reads and writes of registers, or retries, or clients that notice whether
/// a write has failed.
const NEED_OTHER_CLIENTS: &[Bug] = &[
    Bug::RetryAppliedTwice,
    Bug::SnapshotForgetsSessions,
    Bug::SnapshotForgetsTokens,
    Bug::LockWithoutFencing,
    Bug::UnlockedByAnybody,
    Bug::LeaseByOwnClock,
    Bug::LeaseByAnyClock,
    Bug::SnapshotForgetsIds,
    Bug::SnapshotForgetsChanges,
    Bug::SnapshotForgetsAccounts,
    Bug::ClaimsBeforeElected,
    Bug::CasComparesOld,
    Bug::UnchangedEndsTransaction,
    Bug::OwnAppendsUnseen,
    Bug::FirstWriteStays,
    Bug::FirstPageOnly,
    Bug::GrowthHides,
    Bug::ListByCall,
    Bug::CounterStopsAtZero,
    Bug::Overdraws,
    Bug::IdsWrap,
    Bug::TokenGoesWithLock,
    Bug::SpilledFirst,
    Bug::StampsOfSignedBytes,
    Bug::RetryCacheFull,
    Bug::RetriedDequeueEmpty,
    Bug::TransferToSelf,
    Bug::LeaseFromWholeSecond,
    Bug::WatchSkipsDropped,
    Bug::TransactionsReadAlone,
    Bug::DeposedReportsFailure,
];

/// Bugs that need membership changes, or an even number of nodes.
const NEED_OTHER_MEMBERS: &[Bug] =
    &[Bug::SnapshotForgetsMembers, Bug::RemovedFollowerCounts, Bug::EvenMajorityTooSmall];

#[test]
fn no_violation_without_a_planted_bug() {
    let mut writes = 0;
    let mut reads = 0;
    let mut leaders = 0;
    let seeds: u64 = tiers::scaled(8, 200);
    for seed in 0..seeds {
        let mut simulation = Simulation::new(seed, None);
        simulation.run();
        assert_eq!(simulation.violation, None, "seed {seed}");
        assert!(simulation.leaders > 0, "seed {seed}: no leader was ever elected");
        writes += simulation.writer.acknowledged;
        reads += simulation.reads;
        leaders += simulation.leaders;
    }
    println!("{seeds} seeds, {leaders} leaders, {writes} writes and {reads} reads completed, no violation");
    assert!(
        writes as u64 > 50 * seeds && reads > 50 * seeds && leaders > 5 * seeds,
        "too few operations: {writes} writes, {reads} reads, {leaders} leaders"
    );
}

#[test]
fn a_node_that_lacks_10_000_entries_gets_a_snapshot_over_a_lossy_network() {
    for seed in 0..tiers::scaled(1, 3) {
        let mut simulation = Simulation::new(seed, None);
        simulation.options.compaction = Compaction { chunk: 4000, ..Compaction::default() };
        simulation.events.retain(|_, event| matches!(event, Event::Boot(_)));
        simulation.run_until(Time::from_secs(3));
        let nodes = simulation.nodes.clone();
        let leader =
            *nodes.iter().find(|node| simulation.machines[node].was_leader).expect("there is a leader");
        let absent = *nodes.iter().find(|node| **node != leader).expect("there is a follower");
        simulation.crash(absent);
        simulation.events.retain(|_, event| !matches!(event, Event::Boot(_)));
        for number in 0..10_500 {
            let key = Key(1 + number % 50);
            simulation.request(leader, Call::Write { key, value: Value(number as i64) });
            simulation.run_until(simulation.now + Duration::from_micros(500));
        }
        let committed = |simulation: &Simulation, node| {
            simulation.machines[&node].core.as_ref().expect("the node is running").status().committed
        };
        simulation.run_until(simulation.now + Duration::from_secs(1));
        assert!(committed(&simulation, leader) > 10_000, "seed {seed}: {}", committed(&simulation, leader));
        simulation.loss = 300;
        simulation.boot(absent);
        simulation.run_until(simulation.now + Duration::from_secs(10));
        assert_eq!(simulation.violation, None, "seed {seed}");
        let core = simulation.machines[&absent].core.as_ref().expect("the node is running");
        assert!(core.log().base().index > 9_000, "seed {seed}: its log begins after {:?}", core.log().base());
        assert!(core.status().committed > 10_000, "seed {seed}: {:?}", core.status());
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..tiers::scaled(2, 10) {
        let [mut one, mut two] = [Simulation::new(seed, None), Simulation::new(seed, None)];
        one.run();
        two.run();
        assert_eq!((one.steps, one.reads, one.writer.issued), (two.steps, two.reads, two.writer.issued));
        let logs = |simulation: &Simulation| -> Vec<Option<String>> {
            let cores = simulation.machines.values().map(|machine| machine.core.as_ref());
            cores.map(|core| core.map(|core| format!("{:?}", core.log()))).collect()
        };
        assert_eq!(logs(&one), logs(&two), "seed {seed}");
    }
}

#[test]
#[ignore = "soak: searches hundreds of seeds for each bug"]
fn soak_every_planted_bug_is_found_with_some_seed() {
    let mut missed = Vec::new();
    // This test has no membership changes.
    let members = Bug::LearnersCount..=Bug::RemovedLeaderCounts;
    let here = |bug: &Bug| {
        bug.protocols() == ["raft"] && !members.contains(bug) && !NEED_OTHER_MEMBERS.contains(bug)
    };
    for bug in Bug::ALL.iter().copied().filter(here) {
        let not_found_here = NEED_OTHER_FAULTS.contains(&bug) || NEED_OTHER_CLIENTS.contains(&bug);
        let seeds = if not_found_here { BUG_SEEDS / 10 } else { BUG_SEEDS };
        let violations: Vec<(u64, String)> = (0..seeds)
            .filter_map(|seed| {
                let mut simulation = Simulation::new(seed, Some(bug));
                simulation.run();
                simulation.violation.map(|violation| (seed, violation))
            })
            .take(3)
            .collect();
        let seeds: Vec<u64> = violations.iter().map(|(seed, _)| *seed).collect();
        println!(
            "{:27} {seeds:?} {}",
            bug.name(),
            violations.first().map_or("-", |(_, violation)| violation)
        );
        if violations.is_empty() != not_found_here {
            missed.push(bug.name());
        }
    }
    assert!(
        missed.is_empty(),
        "not found in {BUG_SEEDS} seeds, or found although this test cannot trigger them: {missed:?}"
    );
}

/// A cluster, its faults and its clients.
struct Simulation {
    rng: Rng,
    now: Time,
    events: BTreeMap<(Time, u64), Event>,
    scheduled: u64,
    nodes: Vec<NodeId>,
    machines: BTreeMap<NodeId, Machine>,
    options: Options,
    invariants: Invariants,
    /// The maximum pause between two writes, in milliseconds. Frequent writes hide some bugs, rare writes
    /// others.
    write_interval: u64,
    /// The maximum delay of most messages, in milliseconds.
    latency: u64,
    /// The maximum pause between two faults, in milliseconds.
    fault_interval: u64,
    /// How many out of a thousand leaders are isolated just after their election.
    leader_isolation: u16,
    /// The blocked links, as pairs of sender and receiver.
    cut: Vec<(NodeId, NodeId)>,
    /// How many out of a thousand messages are lost.
    loss: u16,
    writer: Writer,
    /// The lowest value that each read in progress may return.
    floors: BTreeMap<(NodeId, RequestId), i64>,
    reads: u64,
    leaders: u64,
    requests: u64,
    steps: u64,
    violation: Option<String>,
}

/// A node's machine. Only the disk survives a crash.
#[derive(Default)]
struct Machine {
    core: Option<Raft>,
    disk: Vec<Record>,
    /// Effects that are not performed yet. A Persist at the front is being written.
    queue: VecDeque<Effect<Message, Record>>,
    /// The number of effects in the queue that the current sync covers.
    syncing: usize,
    starts: u64,
    paused_until: Time,
    was_leader: bool,
}

/// Writes 1, 2, 3, … one after another, so values read must never decrease.
#[derive(Default)]
struct Writer {
    issued: i64,
    in_progress: Option<(NodeId, RequestId)>,
    acknowledged: i64,
    /// The lowest value that a later read may return.
    floor: i64,
}

enum Event {
    Deliver { from: NodeId, to: NodeId, message: Message },
    Wake { node: NodeId, boot: u64 },
    Synced { node: NodeId, boot: u64 },
    Boot(NodeId),
    Write,
    Timeout(NodeId, RequestId),
    Read,
    Isolate(NodeId),
    InjectFault,
}

/// A third of the seeds takes no snapshots, a third takes many, and the others also keep some entries in the
/// log.
fn compaction(seed: u64) -> Compaction {
    match seed % 6 {
        0 | 3 => Compaction::default(),
        1 => Compaction { every: 5, keep: 0, chunk: 11 },
        4 => Compaction { every: 5, keep: 0, chunk: 1000 },
        _ => Compaction { every: 20, keep: 10, chunk: 1000 },
    }
}

impl Simulation {
    fn new(seed: u64, bug: Option<Bug>) -> Simulation {
        let nodes = NodeId::all(if seed.is_multiple_of(2) { 3 } else { 5 });
        let isolate_leaders = seed % 32 >= 16;
        let mut simulation = Simulation {
            rng: Rng::new(seed),
            now: Time::ZERO,
            events: BTreeMap::new(),
            scheduled: 0,
            machines: nodes.iter().map(|&node| (node, Machine::default())).collect(),
            nodes,
            options: Options { bug, compaction: compaction(seed), ..Options::default() },
            invariants: Invariants::default(),
            write_interval: if seed % 4 < 2 { 30 } else { 1000 },
            latency: if seed % 8 < 4 { 4 } else { 80 },
            // Figure 8 needs several leaders that fail one after another, and few other faults.
            fault_interval: if isolate_leaders {
                4000
            } else if seed % 16 < 8 {
                600
            } else {
                200
            },
            leader_isolation: if isolate_leaders { 600 } else { 0 },
            cut: Vec::new(),
            loss: 0,
            writer: Writer::default(),
            floors: BTreeMap::new(),
            reads: 0,
            leaders: 0,
            requests: 0,
            steps: 0,
            violation: None,
        };
        for node in simulation.nodes.clone() {
            simulation.after(0, Event::Boot(node));
        }
        simulation.after(0, Event::Write);
        simulation.after(0, Event::Read);
        simulation.after(2000, Event::InjectFault);
        simulation
    }

    fn after(&mut self, millis: u64, event: Event) {
        let micros = millis * 1000 + self.rng.below(1000);
        self.at(self.now + Duration::from_micros(micros), event);
    }

    fn at(&mut self, time: Time, event: Event) {
        self.scheduled += 1;
        self.events.insert((time, self.scheduled), event);
    }

    fn run(&mut self) {
        self.run_until(LENGTH);
    }

    fn run_until(&mut self, end: Time) {
        while let Some(next) = self.events.first_entry() {
            if next.key().0 > end || self.violation.is_some() {
                return;
            }
            let ((time, _), event) = next.remove_entry();
            self.now = time;
            self.steps += 1;
            self.process(event);
        }
    }

    fn process(&mut self, event: Event) {
        match event {
            Event::Deliver { from, to, message } => {
                if let Some(until) = self.paused_until(to) {
                    self.at(until, Event::Deliver { from, to, message });
                } else {
                    self.input(to, Input::Message { from, message });
                }
            }
            Event::Wake { node, boot } if self.machines[&node].starts == boot => {
                if let Some(until) = self.paused_until(node) {
                    self.at(until, Event::Wake { node, boot });
                } else {
                    self.input(node, Input::Wake);
                    self.set_alarm(node);
                }
            }
            Event::Synced { node, boot } if self.machines[&node].starts == boot => self.synced(node),
            Event::Wake { .. } | Event::Synced { .. } => {}
            Event::Boot(node) => self.boot(node),
            Event::Write => self.write(),
            Event::Timeout(node, id) => {
                if self.writer.in_progress == Some((node, id)) {
                    self.writer.in_progress = None;
                }
            }
            Event::Read => self.read(),
            Event::Isolate(node) => self.isolate(&[node]),
            Event::InjectFault => self.inject_fault(),
        }
    }

    fn paused_until(&self, node: NodeId) -> Option<Time> {
        Some(self.machines[&node].paused_until).filter(|&until| until > self.now)
    }

    fn machine(&mut self, node: NodeId) -> &mut Machine {
        self.machines.get_mut(&node).expect("every node has a machine")
    }

    fn boot(&mut self, node: NodeId) {
        let rng = self.rng.split("node").split(&format!("{node} {}", self.now.0));
        let nodes = self.nodes.clone();
        let options = self.options;
        let now = self.now;
        let machine = self.machine(node);
        if machine.core.is_none() {
            let disk = machine.disk.clone();
            machine.core = Some(Raft::boot(node, &nodes, disk, options, now, rng));
            self.check_invariants(node);
            self.set_alarm(node);
        }
    }

    fn crash(&mut self, node: NodeId) {
        let machine = self.machine(node);
        machine.core = None;
        machine.queue.clear();
        machine.syncing = 0;
        machine.starts += 1;
        machine.was_leader = false;
        self.check_invariants(node);
        if self.writer.in_progress.is_some_and(|(target, _)| target == node) {
            self.writer.in_progress = None;
        }
        self.floors.retain(|(target, _), _| *target != node);
        let down = self.rng.between(1, 400);
        self.after(down, Event::Boot(node));
    }

    fn check_invariants(&mut self, node: NodeId) {
        let state = self.machines[&node].core.as_ref();
        if let Err(violation) = self.invariants.observe(node, state) {
            self.violation.get_or_insert(format!("{}: {}", violation.property, violation.story));
        }
        let leads = state.is_some_and(|raft| raft.status().role == Role::Leader);
        self.leaders += u64::from(leads && !self.machines[&node].was_leader);
        if leads && !self.machines[&node].was_leader && self.rng.permille(self.leader_isolation) {
            let soon = self.rng.below(40);
            self.after(soon, Event::Isolate(node));
        }
        self.machine(node).was_leader = leads;
    }

    fn input(&mut self, node: NodeId, input: Input<Message>) {
        let now = self.now;
        let machine = self.machine(node);
        let Some(core) = &mut machine.core else { return };
        let mut out = Vec::new();
        core.handle(now, input, &mut out);
        machine.queue.extend(out);
        self.check_invariants(node);
        self.perform(node);
    }

    /// Performs effects up to the next Persist, and starts to write that.
    fn perform(&mut self, node: NodeId) {
        loop {
            let boot = self.machines[&node].starts;
            let machine = self.machine(node);
            if machine.syncing > 0 {
                return;
            }
            match machine.queue.front() {
                None => return,
                Some(Effect::Persist(_) | Effect::Rewrite(_)) => {
                    machine.syncing = machine.queue.len();
                    let slow = self.rng.below(4);
                    self.after(slow, Event::Synced { node, boot });
                    return;
                }
                Some(_) => {}
            }
            match machine.queue.pop_front() {
                Some(Effect::Send { to, message }) if to == node => {
                    self.input(node, Input::Message { from: node, message });
                }
                Some(Effect::Send { to, message }) => self.send(node, to, message),
                Some(Effect::Reply { id, outcome }) => self.handle_reply(node, id, &outcome),
                Some(Effect::Persist(_) | Effect::Rewrite(_)) | None => {}
            }
        }
    }

    /// Completes a sync, which covers every Persist that was in the queue when it started.
    fn synced(&mut self, node: NodeId) {
        let machine = self.machine(node);
        let covered: Vec<_> = machine.queue.drain(..machine.syncing).collect();
        machine.syncing = 0;
        let mut rest = Vec::new();
        for effect in covered {
            match effect {
                Effect::Persist(record) => machine.disk.push(record),
                Effect::Rewrite(records) => machine.disk = records,
                other => rest.push(other),
            }
        }
        for effect in rest.into_iter().rev() {
            machine.queue.push_front(effect);
        }
        self.perform(node);
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        if self.cut.contains(&(from, to)) || self.rng.permille(self.loss) {
            return;
        }
        for _ in 0..=u8::from(self.rng.permille(20)) {
            let late = if self.rng.permille(50) { 150 } else { self.latency };
            let late = self.rng.below(late);
            self.after(late, Event::Deliver { from, to, message: message.clone() });
        }
    }

    fn set_alarm(&mut self, node: NodeId) {
        let boot = self.machines[&node].starts;
        let alarm = self.machines[&node].core.as_ref().and_then(Raft::alarm);
        if let Some(alarm) = alarm {
            // The alarm may change meanwhile, so it is checked again soon.
            let soon = self.now + Duration::from_millis(5);
            self.at(alarm.clamp(self.now + Duration::from_micros(10), soon), Event::Wake { node, boot });
        }
    }

    fn request(&mut self, node: NodeId, call: Call) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        if let Call::Write { .. } = call {
            self.writer.in_progress = Some((node, id));
        } else {
            self.floors.insert((node, id), self.writer.floor);
        }
        let call_id = CallId { process: ProcessId(id.0 as u32), number: 1 };
        self.input(node, Input::Request { id, call_id, call });
        id
    }

    /// Returns a running node for a request, usually one that was last leader.
    fn pick_node(&mut self) -> Option<NodeId> {
        let up = |node: &&NodeId| self.machines[node].core.is_some() && self.paused_until(**node).is_none();
        let up: Vec<NodeId> = self.nodes.iter().filter(up).copied().collect();
        let leads = |node: &NodeId| self.machines[node].was_leader;
        let leaders: Vec<NodeId> = up.iter().copied().filter(leads).collect();
        let among = if leaders.is_empty() || self.rng.permille(100) { up } else { leaders };
        self.rng.pick(&among).copied()
    }

    fn write(&mut self) {
        let pause = self.rng.below(self.write_interval);
        self.after(pause, Event::Write);
        if self.writer.in_progress.is_none()
            && let Some(node) = self.pick_node()
        {
            self.writer.issued += 1;
            let id = self.request(node, Call::Write { key: KEY, value: Value(self.writer.issued) });
            self.after(200, Event::Timeout(node, id));
        }
    }

    fn read(&mut self) {
        let pause = self.rng.below(30);
        self.after(pause, Event::Read);
        if let Some(node) = self.pick_node() {
            self.request(node, Call::Read { key: KEY });
        }
    }

    fn handle_reply(&mut self, node: NodeId, id: RequestId, outcome: &Outcome) {
        if let Some(floor) = self.floors.remove(&(node, id)) {
            if let Outcome::Ok(Reply::Read(value)) = outcome {
                let value = value.map_or(0, |value| value.0);
                self.reads += 1;
                self.writer.floor = self.writer.floor.max(value);
                if value < floor {
                    self.violation.get_or_insert(format!("stale read: {node} read {value} after {floor}"));
                }
            }
        } else if self.writer.in_progress == Some((node, id)) {
            self.writer.in_progress = None;
            if outcome.is_ok() {
                self.writer.acknowledged += 1;
                self.writer.floor = self.writer.floor.max(self.writer.issued);
            }
        }
    }

    /// Injects a random fault, or repairs the network.
    fn inject_fault(&mut self) {
        let pause = self.rng.below(self.fault_interval);
        self.after(pause, Event::InjectFault);
        let nodes = self.nodes.clone();
        let node = *self.rng.pick(&nodes).expect("there are nodes");
        match self.rng.below(10) {
            0 | 1 => self.crash(node),
            2 => {
                for &node in nodes.iter() {
                    self.crash(node);
                }
            }
            3 => {
                let millis = self.rng.below(900);
                let until = self.now + Duration::from_millis(millis);
                self.machine(node).paused_until = until;
            }
            4 => self.isolate(&[node]),
            5 => {
                let leads = |node: &&NodeId| self.machines[node].was_leader;
                let leader = nodes.iter().find(leads).copied().unwrap_or(node);
                self.isolate(&[leader]);
            }
            6 => {
                let other = *self.rng.pick(&nodes).expect("there are nodes");
                self.isolate(&[node, other]);
            }
            7 => self.loss = self.rng.below(300) as u16,
            _ => {
                self.cut.clear();
                self.loss = 0;
            }
        }
    }

    fn isolate(&mut self, isolated: &[NodeId]) {
        let apart = |a: &NodeId, b: &NodeId| isolated.contains(a) != isolated.contains(b);
        let links = self.nodes.iter().flat_map(|&a| self.nodes.iter().map(move |&b| (a, b)));
        self.cut = links.filter(|(a, b)| apart(a, b)).collect();
    }
}
