//! The simulated cluster: a discrete-event simulation of all nodes, their disks and the network.
//!
//! Each node runs a protocol *core*, a state machine without I/O. The simulation takes the earliest event
//! from its queue, advances the virtual time to it, and passes an input to a core. The core returns
//! *effects*: messages to send, replies to clients, and records to write. Effects that follow a record wait
//! until the disk has synced that record. Performing an effect schedules further events, after random delays.
//!
//! Each start or stop of a process begins a new *incarnation* of its node. Timers, syncs and boots of an
//! earlier incarnation are ignored. All randomness comes from the seed, so a run repeats exactly.

use crate::Environment;
use crate::clock::{Clock, TRUE_RATE};
use crate::event_queue::EventQueue;
use crate::hardware::Hardware;
use crate::link_evidence::UnconfirmedFaults;
use crate::lock_times::LockTimes;
use crate::machine::{Event, Machine};
use crate::network::Network;
use crate::trace::Tracer;
use cluster::{
    Abilities, Cluster, ClusterEvent, ClusterView, Facts, HarnessError, MembershipController, Readings,
    Records, Redirect, ResourceUsage, Retry, Roster, Zone,
};
use cluster::{AdminRequest, Command, Ending, Execution, Manner, Numbers};
use history::steps::{Counted, Counting, StepCounter};
use history::wording::joined;
use history::{
    Call, CallId, DiskFault, FailReason, Fault, FaultKind, FileCorruption, InvariantViolation, Link,
    MessageKind, NodeId, Outcome, ProcessId, Rng, Time, UnknownReason,
};
use protocols::notation::label;
use protocols::{Bug, ClusterInvariants, Effect, Input, Options, Protocol, RequestId, wire};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of attempts that one call can have; request ids are call number × `MAX_ATTEMPTS` + attempt.
const MAX_ATTEMPTS: u64 = 1 << 16;

/// The limit of events at one instant. It is never reached by a correct core, not even after a long pause.
const MAX_EVENTS_AT_ONCE: u32 = 1_000_000;

const NANOSECONDS_PER_HOUR: u64 = 3_600_000_000_000;

/// A simulated cluster whose nodes run the protocol `P`, in one thread and in virtual time.
pub struct Simulation<P: Protocol> {
    pub(crate) now: Time,
    pub(crate) events: EventQueue<Event<P>>,
    pub(crate) machines: Vec<Machine<P>>,
    /// All nodes, including the spares.
    pub(crate) ids: Vec<NodeId>,
    pub(crate) initial_members: Vec<NodeId>,
    pub(crate) roster: Roster,
    /// The membership change in progress; `None` if there is none.
    pub(crate) controller: Option<MembershipController>,
    // Number of membership changes so far; it identifies the current one.
    pub(crate) change_number: u64,
    pub(crate) network: Network<(NodeId, NodeId, P::Message)>,
    pub(crate) environment: Environment,
    /// `None` if the seed has drawn the environment.
    pub(crate) hardware: Option<Hardware>,
    /// The leader at the start, if the hardware is stated.
    pub(crate) first_leader: Option<NodeId>,
    lock_times: LockTimes,
    options: Options,
    pub(crate) retry: Retry,
    memory: cluster::Memory,
    unconfirmed: UnconfirmedFaults,
    pub(crate) tracer: Option<Tracer>,
    /// The open calls, by their numbers.
    calls: BTreeMap<u64, OpenCall>,
    calls_made: u64,
    /// The events that `next` has not returned yet.
    pub(crate) cluster_events: VecDeque<ClusterEvent>,
    /// The kinds of messages for which faults wait.
    awaited_messages: Vec<MessageKind>,
    /// The awaited messages that have arrived, with their receivers.
    arrived_messages: Vec<(MessageKind, NodeId)>,
    pub(crate) steps: StepCounter,
    /// The protocol's invariants, which are checked after every step of every node.
    invariants: P::Invariants,
    pub(crate) checks_invariants: bool,
    violated: bool,
    // Number of events at the current instant.
    events_at_once: u32,
    /// The number of syncs that all disks have completed.
    syncs: u64,
    boot_rng: Rng,
    pub(crate) disk_rng: Rng,
    pause_rng: Rng,
    // Buffers, kept to reuse their memory.
    effects: Vec<Effect<P::Message, P::Record>>,
    ready: Vec<Effect<P::Message, P::Record>>,
}

struct OpenCall {
    process: ProcessId,
    /// The zone of the client; 0 if there are no zones.
    zone: Zone,
    call: Call,
    redirect: Redirect,
    /// The usual node of the client, if it remembers its server.
    usual: Option<NodeId>,
    /// The node of the latest attempt.
    called: NodeId,
    attempt: u64,
    /// How the last attempt was refused, while the client waits before the next one.
    refused: Option<Outcome>,
}

/// Draws a clock that shows any time of its first hour, and runs up to `drift` parts per million too fast or
/// too slowly.
fn draw_clock(rng: &mut Rng, drift: u32) -> Clock {
    let shown = Time(rng.below(NANOSECONDS_PER_HOUR));
    let slowest = u64::from(TRUE_RATE - drift);
    let rate = slowest + rng.between(0, 2 * u64::from(drift));
    Clock::new(shown, rate as u32)
}

impl<P: Protocol> Simulation<P> {
    /// Creates a cluster of `nodes` nodes, all down, and `spares` more that may join it later. `options`
    /// configure the protocol and may plant a bug. All randomness comes from `rng`.
    pub fn new(nodes: u16, spares: u16, options: Options, rng: &Rng) -> Simulation<P> {
        let environment = Environment::draw(&mut rng.split("world"));
        let ids = NodeId::all(nodes + spares);
        let initial_members = NodeId::all(nodes);
        let mut clocks = rng.split("clocks");
        Simulation {
            now: Time::ZERO,
            events: EventQueue::default(),
            machines: ids
                .iter()
                .map(|id| Machine::new(*id, draw_clock(&mut clocks, environment.drift)))
                .collect(),
            network: Network::new(ids.len(), environment, rng.split("network")),
            roster: Roster::new(&initial_members, ids[usize::from(nodes)..].to_vec()),
            controller: None,
            change_number: 0,
            ids,
            initial_members,
            environment,
            options,
            hardware: None,
            first_leader: None,
            lock_times: LockTimes::default(),
            retry: Retry::Never,
            memory: cluster::Memory::default(),
            unconfirmed: UnconfirmedFaults::default(),
            tracer: None,
            calls: BTreeMap::new(),
            calls_made: 0,
            cluster_events: VecDeque::new(),
            awaited_messages: Vec::new(),
            arrived_messages: Vec::new(),
            steps: StepCounter::default(),
            invariants: P::Invariants::default(),
            checks_invariants: true,
            violated: false,
            events_at_once: 0,
            syncs: 0,
            boot_rng: rng.split("boots"),
            disk_rng: rng.split("disks"),
            pause_rng: rng.split("naps"),
            effects: Vec::new(),
            ready: Vec::new(),
        }
    }

    pub(crate) fn machine(&mut self, node: NodeId) -> &mut Machine<P> {
        &mut self.machines[usize::from(node.0 - 1)]
    }

    /// Advances the time to `time`. A core that causes endless work without letting time pass would hang the
    /// simulation (on a real machine it would occupy a processor), so that is reported as a violation.
    fn advance_to(&mut self, time: Time) {
        debug_assert!(time >= self.now, "time goes back from {} to {time}", self.now);
        self.events_at_once = if time > self.now { 0 } else { self.events_at_once + 1 };
        self.now = self.now.max(time);
        if self.events_at_once == MAX_EVENTS_AT_ONCE {
            self.violated = true;
            self.report(ClusterEvent::Violated(InvariantViolation {
                property: "progress".to_owned(),
                source: "the rule that a node does finite work for each input".to_owned(),
                story: format!(
                    "the nodes caused {MAX_EVENTS_AT_ONCE} events at one instant, {time}, and no time passes"
                ),
            }));
        }
    }

    /// Lets an event happen, unless its node is paused or has to wait for CPU time. Then it happens
    /// later.
    pub(crate) fn handle(&mut self, event: Event<P>) {
        let node = match &event {
            Event::Deliver { to, .. } | Event::Request { to, .. } => Some(*to),
            Event::Synced { node, .. } | Event::Boot { node, .. } | Event::Perform { node, .. } => {
                Some(*node)
            }
            _ => None,
        };
        if let Some(paused) = node.and_then(|node| self.machine(node).paused.as_mut()) {
            // The kernel receives it; the process handles it when it is resumed.
            paused.push(event);
            return;
        }
        let is_boot = matches!(event, Event::Boot { .. });
        if !is_boot
            && let Some(node) = node
            && let Some(later) = self.throttled_until(node)
        {
            return self.events.schedule(later, event);
        }
        match event {
            Event::Deliver { to, from, message, number } => {
                let arrival = if self.machine(to).core.is_some() { Some(self.now) } else { None };
                self.network.record_arrival(number, arrival);
                self.observe_arrival(from, to, &message);
                self.drive(to, Input::Message { from, message });
            }
            Event::Request { to, id } => self.receive_request(to, id),
            Event::Received(event) => self.handle(*event),
            Event::Response { id, outcome } => self.receive_response(id, outcome),
            Event::Timeout { call } => self.time_out(call),
            Event::Wake { node, incarnation } => self.wake(node, incarnation),
            Event::Perform { node, incarnation, effects } => {
                if self.machine(node).incarnation == incarnation {
                    self.perform(node, effects);
                }
            }
            Event::Synced { node, incarnation } => self.synced(node, incarnation),
            Event::Boot { node, incarnation } => self.boot(node, incarnation),
            Event::Rollback { copies, fault } => self.roll_back(copies, *fault),
            Event::Terminate(termination) => self.check_termination(*termination),
            Event::ChangeMembers { change_number } => self.continue_membership_change(change_number),
        }
    }

    /// Records the arrival of a message at a running node, if a fault waits for it.
    fn observe_arrival(&mut self, from: NodeId, to: NodeId, message: &P::Message) {
        if self.awaited_messages.is_empty() || from == to || self.machine(to).core.is_none() {
            return;
        }
        let kind = MessageKind::of(message);
        if self.awaited_messages.contains(&kind) {
            self.arrived_messages.push((kind, to));
        }
    }

    /// Passes an input to the protocol core of `node` and performs the effects. Does nothing if the node is
    /// down.
    pub(crate) fn drive(&mut self, node: NodeId, input: Input<P::Message>) {
        let now = self.now;
        let mut effects = std::mem::take(&mut self.effects);
        let machine = self.machine(node);
        let Some(core) = machine.core.as_mut() else { return };
        debug_assert!(machine.paused.is_none(), "{node} is paused, and takes a step");
        core.handle(machine.clock.read(now), input, &mut effects);
        if let Some(changes) = self.machines[usize::from(node.0 - 1)].core.as_ref().and_then(P::lock_changes)
        {
            self.lock_times.observe(changes, now);
        }
        self.effects = effects;
        self.check_invariants(node);
        self.flush(node);
        self.schedule_wake(node);
    }

    /// Passes a request of an administrator to the core of a node.
    fn administer(&mut self, node: NodeId, request: AdminRequest) -> Ending {
        let now = self.now;
        let machine = &mut self.machines[usize::from(node.0 - 1)];
        let (Some(core), None) = (&mut machine.core, &machine.paused) else {
            return Ending::Unreachable("the node does not run".to_owned());
        };
        let is_accepted = match request {
            AdminRequest::Snapshot => core.snapshot(&mut self.effects),
            AdminRequest::HandOver(to) => core.hand_over(machine.clock.read(now), to, &mut self.effects),
            AdminRequest::AddLearner(_) | AdminRequest::Promote(_) => false,
        };
        self.check_invariants(node);
        self.flush(node);
        if is_accepted { Ending::Success } else { Ending::Failure }
    }

    /// Writes the records that the core has requested, and performs the effects that need not wait for a
    /// sync. Starts a sync if there are new records and none is in progress.
    fn flush(&mut self, node: NodeId) {
        let mut effects = std::mem::take(&mut self.effects);
        let mut ready = std::mem::take(&mut self.ready);
        if let Some(tracer) = &mut self.tracer
            && tracer.is_on(self.now)
        {
            for record in self.machines[usize::from(node.0 - 1)].next_records(&effects) {
                tracer.wrote(self.now, node, label(record));
            }
        }

        let bug = self.options.bug;
        let machine = self.machine(node);
        let incarnation = machine.incarnation;
        let starts_sync = machine.accept_effects(&mut effects, &mut ready, bug);
        let disk_fault = if starts_sync { machine.disk_fault } else { None };
        self.effects = effects;
        if starts_sync {
            // Schedule the end of the new sync, and report its beginning if a fault waits for that.
            let slowness = match disk_fault {
                Some(DiskFault::SlowSyncs { delay_ms }) => Duration::from_millis(u64::from(delay_ms)),
                _ => Duration::ZERO,
            };
            self.network.delay_seed.reseed(&mut self.disk_rng, node.0, node.0, self.now);
            let takes = self.draw_sync_time();
            self.events.schedule(self.now + takes + slowness, Event::Synced { node, incarnation });
            if !self.awaited_messages.is_empty()
                && let Ok(kind) = history::SYNC_BEGINS.parse()
                && self.awaited_messages.contains(&kind)
            {
                self.arrived_messages.push((kind, node));
            }
        }
        self.perform(node, ready);
        if starts_sync {
            self.count_sync(node);
        }
        if let Some(disk_fault) = disk_fault.filter(|disk_fault| disk_fault.fails_writing()) {
            self.exit_on_disk_fault(node, disk_fault);
        }
    }

    /// Sends the messages and replies in `ready`, and keeps the emptied buffer for reuse.
    fn perform(&mut self, node: NodeId, mut ready: Vec<Effect<P::Message, P::Record>>) {
        if self.steps.is_on() {
            self.stop_before_send(node, &mut ready);
        }
        for effect in ready.drain(..) {
            match effect {
                // A message to itself arrives at once, but after the current step.
                Effect::Send { to, message } if to == node => {
                    self.events.schedule(self.now, Event::Deliver { to, from: node, message, number: None });
                }
                Effect::Send { to, message } => self.send(node, to, message),
                Effect::Reply { id, outcome } => {
                    self.machine(node).open_requests.remove(&id);
                    self.respond(node, id, outcome);
                }
                Effect::Persist(_) | Effect::Rewrite(_) => unreachable!("records go to the disk"),
            }
        }
        self.ready = ready;
    }

    /// Sends a response from a node to the client that made the request.
    fn respond(&mut self, node: NodeId, id: RequestId, outcome: Outcome) {
        // The response to a call that has ended is ignored, so its zone does not matter.
        let zone = self.calls.get(&(id.0 / MAX_ATTEMPTS)).map_or(0, |open| open.zone);
        let at = self.arrival_of_client_message(zone, node) + self.use_cpu(node);
        self.events.schedule(at, Event::Response { id, outcome });
    }

    /// Sends a message over the simulated network, which may delay, lose or duplicate it.
    pub(crate) fn send(&mut self, from: NodeId, to: NodeId, message: P::Message) {
        debug_assert!(self.machine(from).incarnation > 0, "{from} has never started, and sends a message");
        if self.network.recorded.is_some() {
            self.network.bytes_sent += wire::size(&message) as u64;
        }
        let number = self.network.next_number();
        if let Some(tracer) = &mut self.tracer
            && tracer.is_on(self.now)
            && let Some(number) = number
        {
            tracer.sent(self.now, [from, to], number, label(&message));
        }

        self.network.next_wait = self.use_cpu(from);
        let arrivals = self.network.send(
            self.now,
            Link { from, to },
            || MessageKind::of(&message),
            || (from, to, message.clone()),
        );
        debug_assert!(
            arrivals.iter().flatten().all(|arrival| *arrival >= self.now),
            "a message arrives before it is sent"
        );
        if let Some(kind) = self.network.last_effect {
            self.unconfirmed.confirm(kind, Link::between(from, to));
        }
        match arrivals {
            [Some(first), Some(second)] => {
                self.events.schedule(first, Event::Deliver { to, from, message: message.clone(), number });
                self.events.schedule(second, Event::Deliver { to, from, message, number });
            }
            [Some(at), None] | [None, Some(at)] => {
                self.events.schedule(at, Event::Deliver { to, from, message, number })
            }
            [None, None] => {}
        }
    }

    /// Schedules a wake for the core's alarm. If the alarm has moved further away, as it does most of the
    /// time, nothing is scheduled: the wake that is already scheduled will see that.
    pub(crate) fn schedule_wake(&mut self, node: NodeId) {
        let now = self.now;
        let machine = self.machine(node);
        let Some(alarm) = machine.core.as_ref().and_then(Protocol::alarm) else { return };
        let due = machine.clock.time_of(alarm).max(now);
        if machine.wake.is_none_or(|scheduled| due < scheduled) {
            machine.wake = Some(due);
            let incarnation = machine.incarnation;
            self.events.schedule(due, Event::Wake { node, incarnation });
        }
    }

    /// Passes `Input::Wake` to the core if its alarm has expired, and otherwise schedules the next wake. A
    /// wake that an earlier one has replaced is ignored.
    fn wake(&mut self, node: NodeId, incarnation: u32) {
        let now = self.now;
        let machine = self.machine(node);
        if machine.incarnation != incarnation || machine.wake != Some(now) {
            return;
        }
        machine.wake = None;
        if machine.paused.is_some() {
            return;
        }
        let due = machine.core.as_ref().and_then(Protocol::alarm);
        if due.is_some_and(|alarm| machine.clock.read(now) >= alarm) {
            if let Some(later) = self.throttled_until(node) {
                self.machine(node).wake = Some(later);
                return self.events.schedule(later, Event::Wake { node, incarnation });
            }
            self.drive(node, Input::Wake);
        } else {
            self.schedule_wake(node);
        }
    }

    fn synced(&mut self, node: NodeId, incarnation: u32) {
        if self.machine(node).incarnation != incarnation {
            return;
        }
        debug_assert!(self.machine(node).core.is_some(), "{node} is down, and completes a sync");
        self.syncs += 1;
        if let Some(tracer) = &mut self.tracer {
            tracer.synced(self.now, node);
        }
        let mut ready = std::mem::take(&mut self.ready);
        self.machine(node).complete_sync(&mut ready);
        self.perform(node, ready);
        self.flush(node);
    }

    /// Checks the protocol's invariants after a step of `node`. The first violation ends the run.
    fn check_invariants(&mut self, node: NodeId) {
        if self.violated || !self.checks_invariants {
            return;
        }
        let state = self.machines[usize::from(node.0 - 1)].core.as_ref();
        if let Err(violation) = self.invariants.observe(node, state) {
            self.violated = true;
            self.report(ClusterEvent::Violated(*violation));
        }
    }

    fn boot(&mut self, node: NodeId, incarnation: u32) {
        let now = self.now;
        let options = self.options;
        let initial_members = self.initial_members.clone();
        let rng = Rng::new(self.boot_rng.bits());
        let machine = self.machine(node);
        if machine.incarnation != incarnation || machine.core.is_some() {
            return;
        }
        machine.starting = false;
        match machine.disk.recover() {
            Ok(()) => {}
            // Planted bug rot-taken-for-torn: the log is truncated at the damage, although the records after
            // it were acknowledged.
            Err(record) if options.bug == Some(Bug::RotTakenForTorn) => machine.disk.truncate(record),
            Err(record) => return self.exit_on_damaged_log(node, record),
        }
        let clock = machine.clock.read(now);
        machine.core =
            Some(P::boot_from(node, &initial_members, machine.disk.journal(), options, clock, rng));
        self.check_invariants(node);
        self.schedule_wake(node);
    }

    fn receive_request(&mut self, to: NodeId, id: RequestId) {
        let number = id.0 / MAX_ATTEMPTS;
        let Some(open) = self.calls.get_mut(&number) else { return };
        open.refused = None;
        let call = open.call.clone();
        let call_id = CallId { process: open.process, number };
        if self.machine(to).core.is_none() {
            return self.respond(to, id, Outcome::Fail(FailReason::Unreachable));
        }
        if let Some(tracer) = &mut self.tracer
            && tracer.is_on(self.now)
        {
            tracer.served(self.now, to, call_id.process);
        }
        self.machine(to).open_requests.insert(id);
        self.drive(to, Input::Request { id, call_id, call });
    }

    /// Handles a response at its client, which completes the call or sends it to the next node. A response to
    /// an earlier attempt is ignored.
    fn receive_response(&mut self, id: RequestId, outcome: Outcome) {
        let call = id.0 / MAX_ATTEMPTS;
        let Some(open) = self.calls.get_mut(&call).filter(|open| open.attempt == id.0 % MAX_ATTEMPTS) else {
            return;
        };
        let (to, pause) = match open.redirect.next(&outcome) {
            Some(next) if open.attempt + 1 < MAX_ATTEMPTS => next,
            _ => {
                let outcome = open.redirect.conclude(outcome);
                return self.complete(call, outcome);
            }
        };
        open.attempt += 1;
        open.called = to;
        open.refused = Some(outcome);
        let id = RequestId(call * MAX_ATTEMPTS + open.attempt);
        let zone = open.zone;
        let at = self.arrival_of_client_message(zone, to) + pause;
        self.events.schedule(at, Event::Request { to, id });
    }

    /// Completes a call that has timed out. If a retrying client is waiting after a refusal, no request is
    /// under way, so that refusal counts as the last outcome instead of a timeout.
    fn time_out(&mut self, call: u64) {
        let Some(open) = self.calls.get(&call) else { return };
        let refused = if self.retry == Retry::Never { None } else { open.refused.clone() };
        let last = refused.unwrap_or(Outcome::Unknown(UnknownReason::Timeout));
        let outcome = open.redirect.conclude(last);
        self.complete(call, outcome);
    }

    fn complete(&mut self, call: u64, outcome: Outcome) {
        if let Some(open) = self.calls.remove(&call) {
            if let Some(usual) = open.usual {
                self.memory.learn(usual, open.called, &outcome);
            }
            self.report(ClusterEvent::Completed { process: open.process, outcome });
        }
    }

    /// Ends the process of a node. The clients that wait for it lose their connections.
    pub(crate) fn stop_process(&mut self, node: NodeId) {
        for missed in self.machine(node).paused.take().unwrap_or_default() {
            if let Event::Deliver { number, .. } = missed {
                self.network.record_arrival(number, None);
            }
        }
        if let Some(tracer) = &mut self.tracer {
            tracer.stopped(node);
        }

        self.machine(node).stop();
        for id in std::mem::take(&mut self.machine(node).open_requests) {
            self.respond(node, id, Outcome::Unknown(UnknownReason::Disconnected));
        }
        self.check_invariants(node);
    }

    /// Starts a node, which boots after a short random time.
    pub(crate) fn start_node(&mut self, node: NodeId) {
        let machine = self.machine(node);
        machine.incarnation += 1;
        machine.disk_failed = false;
        machine.starting = true;
        let incarnation = machine.incarnation;
        let takes = self.boot_rng.span(Duration::from_millis(5), Duration::from_millis(50));
        self.events.schedule(self.now + takes, Event::Boot { node, incarnation });
    }

    /// Resumes a paused node, which then handles the events that arrived during the pause.
    pub(crate) fn resume(&mut self, node: NodeId) {
        let Some(missed) = self.machine(node).paused.take() else { return };
        // It is random whether it first notices that time has passed or that messages have arrived.
        if self.pause_rng.coin(0.5) {
            self.drive(node, Input::Wake);
        }
        for event in missed {
            self.handle(event);
        }
        self.schedule_wake(node);
    }

    /// Queues an event for the harness.
    pub(crate) fn report(&mut self, event: ClusterEvent) {
        self.cluster_events.append(&mut self.unconfirmed.confirmed);
        self.cluster_events.push_back(event);
    }
}

impl<P: Protocol> Cluster for Simulation<P> {
    fn facts(&self) -> Facts {
        Facts { has_leader: true, ..Facts::default() }
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.roster.members()
    }

    fn view(&self) -> ClusterView {
        let mut recovering = if P::STATE_IN_MEMORY { self.roster.members() } else { Vec::new() };
        recovering.retain(|node| {
            let machine = &self.machines[usize::from(node.0 - 1)];
            // A node that is shutting down is about to lose its state.
            machine.terminating || machine.core.as_ref().is_none_or(Protocol::is_recovering)
        });
        let running = self.machines.iter().filter(|machine| machine.core.is_some());
        ClusterView {
            nodes: self.nodes(),
            spares: self.roster.spares(),
            primaries: self.primaries(),
            serving: running.map(|machine| machine.id).collect(),
            recovering,
            refusals_to_lead: Vec::new(),
        }
    }

    fn execute(&mut self, command: Command) -> Execution {
        match command {
            Command::ReadMembers => {
                let members = self.roster.reported_members().into_iter().map(|node| node.0);
                Execution::ended(Ending::Success, joined(members, " "))
            }
            Command::Administer(node, request) => {
                Execution::ended(self.administer(node, request), String::new())
            }
            _ => Execution::ended(
                Ending::Impossible("a built-in protocol has no commands".to_owned()),
                String::new(),
            ),
        }
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            calls: P::INFO.serves.to_vec(),
            faults: FaultKind::BASIC.into_iter().map(|kind| (kind, self.supports(kind))).collect(),
            messages: P::message_names()
                .iter()
                .map(|name| MessageKind::of(&format_args!("{name}")))
                .collect(),
        }
    }

    fn primaries(&self) -> Vec<NodeId> {
        self.machines.iter().filter(|machine| machine.is_leader()).map(|machine| machine.id).collect()
    }

    fn readings(&self) -> Readings {
        let running =
            self.machines.iter().filter_map(|machine| Some((machine.id, machine.core.as_ref()?.status())));
        let numbers =
            running.map(|(node, status)| (node, Numbers::of_protocol(status.term, status.committed)));
        Readings { numbers: numbers.collect(), clocks: Vec::new() }
    }

    fn set_manner(&mut self, node: NodeId, manner: Manner) {
        self.roster.manners.insert((node, manner));
    }

    fn count_steps(&mut self, counting: Counting) -> bool {
        self.steps.begin(counting);
        true
    }

    fn counted_steps(&self) -> Counted {
        self.steps.counted()
    }

    fn now(&self) -> Time {
        self.now
    }

    fn watch(&mut self, kinds: Vec<MessageKind>) {
        self.awaited_messages = kinds;
    }

    fn take_watched(&mut self) -> Vec<(MessageKind, NodeId)> {
        std::mem::take(&mut self.arrived_messages)
    }

    fn reseed(&mut self, rng: &Rng) {
        self.network.reseed(rng);
        self.boot_rng = rng.split("boots");
        self.disk_rng = rng.split("disks");
        self.pause_rng = rng.split("naps");
    }

    fn take_records(&mut self) -> Records {
        self.network.is_received.clear();
        Records {
            messages: self.network.recorded.as_mut().map(std::mem::take).unwrap_or_default(),
            longest_time_in_doubt: self.lock_times.longest(self.now),
            ..Records::default()
        }
    }

    fn resource_usage(&self) -> ResourceUsage {
        let bytes_sent = self.network.recorded.as_ref().map(|_| self.network.bytes_sent);
        ResourceUsage { messages: Some(self.network.sent), bytes_sent, syncs: Some(self.syncs) }
    }

    fn start(&mut self) -> Result<(), HarnessError> {
        for node in self.initial_members.clone() {
            self.start_node(node);
        }
        let limit = Time::from_secs(60);
        while self.primaries().is_empty() && !self.violated {
            let Some((time, event)) = self.events.next(limit) else {
                let hint = self.hardware.as_ref().and_then(|hardware| hardware.why_no_election());
                let hint = hint.as_deref().unwrap_or("without --bug, please report this bug");
                let why = format!("no leader was elected within 60 virtual seconds; {hint}");
                return Err(HarnessError::new("start the cluster", why));
            };
            self.advance_to(time);
            self.take_up(event);
        }
        self.place_nodes();
        Ok(())
    }

    fn invoke(
        &mut self,
        process: ProcessId,
        node: NodeId,
        call: Call,
        timeout: Duration,
    ) -> Result<(), HarnessError> {
        let number = self.calls_made;
        self.calls_made += 1;
        // A question about one node can be answered only by that node.
        let retry = if call.reads_node_state() { Retry::Never } else { self.retry };
        let zones = self.hardware.as_ref().and_then(|hardware| hardware.zones.as_ref());
        let zone = zones.map_or(0, |zones| zones.of_client(process, node));
        // Only in a stated environment does the way to a node matter. Keys decide who serves a transaction.
        let remembers = self.hardware.is_some()
            && cluster::Memory::suits(retry)
            && !protocols::commits_across_nodes(P::INFO.name);
        let usual = remembers.then_some(node);
        let node = usual.map_or(node, |usual| self.memory.first_node(usual));

        let redirect = retry.begin(node, || self.roster.members());
        let open = OpenCall { process, zone, call, redirect, usual, called: node, attempt: 0, refused: None };
        self.calls.insert(number, open);
        let at = self.arrival_of_client_message(zone, node);
        self.events.schedule(at, Event::Request { to: node, id: RequestId(number * MAX_ATTEMPTS) });
        self.events.schedule(self.now + timeout, Event::Timeout { call: number });
        Ok(())
    }

    fn inject(&mut self, fault: Fault) -> Result<(), HarnessError> {
        if fault.kind() == FaultKind::Members {
            self.start_membership_change(&fault);
            return Ok(());
        }
        if let Fault::Terminate { nodes } = &fault {
            self.terminate(&nodes.clone(), fault);
            return Ok(());
        }
        if let Fault::Damage { nodes, damage: FileCorruption::Rollback { after_ms } } = &fault {
            let copies = nodes.iter().map(|node| (*node, self.machine(*node).disk.copy())).collect();
            let at = self.now + Duration::from_millis(u64::from(*after_ms));
            self.events.schedule(at, Event::Rollback { copies, fault: Box::new(fault) });
            return Ok(());
        }
        let result = self.apply(&fault);
        self.unconfirmed.add(fault, result, &mut self.cluster_events);
        Ok(())
    }

    fn next(&mut self, until: Time) -> Result<Option<ClusterEvent>, HarnessError> {
        loop {
            if let Some(event) = self.cluster_events.pop_front() {
                return Ok(Some(event));
            }
            // After a violation, further events are meaningless.
            let next = if self.violated { None } else { self.events.next(until) };
            let Some((time, event)) = next else {
                self.now = self.now.max(until);
                return Ok(self.unconfirmed.confirmed.pop_front());
            };
            self.advance_to(time);
            let arrived = self.arrived_messages.len();
            self.take_up(event);
            // Return early, so that the harness can inject the fault that waits for this message.
            if self.arrived_messages.len() > arrived && self.cluster_events.is_empty() {
                return Ok(None);
            }
        }
    }

    fn stop(&mut self) -> Result<(), HarnessError> {
        if let Some(tracer) = self.tracer.take() {
            tracer.finish(self.network.recorded.as_deref().unwrap_or_default());
        }
        for node in self.ids.clone() {
            self.machine(node).stop();
        }
        Ok(())
    }
}
