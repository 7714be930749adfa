//! A simulated cluster: nodes, disks, clocks and messages that move only when the script says so.

use crate::notation;
use history::{Call, CallId, MembershipChange, NodeId, ProcessId, Rng, Time};
use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;
use tribunal_protocols::raft::{Command, LogEntry, Raft, Record};
use tribunal_protocols::{
    Bug, ClusterInvariants, Compaction, Effect, Input, Options, Protocol, RequestId, Role, Status,
};

/// A simulated cluster.
pub struct Cluster<P: Protocol> {
    nodes: BTreeMap<NodeId, Node<P>>,
    options: Options,
    founders: u16,
    in_flight: VecDeque<Envelope<P::Message>>,
    /// The nodes that are isolated from all others.
    isolated: Vec<NodeId>,
    requests: u64,
    invariants: P::Invariants,
    steps: u64,
    violation: Option<String>,
    output: String,
}

struct Node<P: Protocol> {
    core: Option<P>,
    disk: Vec<P::Record>,
    /// Its monotonic clock.
    clock: Time,
    stalled: bool,
    /// Effects that are not performed yet.
    queue: VecDeque<Effect<P::Message, P::Record>>,
    starts: u64,
}

impl<P: Protocol> Default for Node<P> {
    fn default() -> Node<P> {
        Node {
            core: None,
            disk: Vec::new(),
            clock: Time::default(),
            stalled: false,
            queue: VecDeque::new(),
            starts: 0,
        }
    }
}

#[derive(Clone)]
struct Envelope<M> {
    from: NodeId,
    to: NodeId,
    message: M,
}

/// Selects messages in flight.
pub struct Filter {
    pub from: Option<NodeId>,
    pub to: Option<NodeId>,
    pub kind: Option<String>,
    pub count: usize,
}

impl Filter {
    fn matches<M: Debug + 'static>(&self, envelope: &Envelope<M>) -> bool {
        self.from.is_none_or(|from| from == envelope.from)
            && self.to.is_none_or(|to| to == envelope.to)
            && self.kind.as_ref().is_none_or(|kind| *kind == notation::kind(&envelope.message))
    }
}

type CommandResult = Result<(), String>;

impl<P: Protocol> Cluster<P> {
    /// Starts a cluster of `founders` nodes. Another `spares` nodes are down and may join it later.
    pub fn new(founders: u16, spares: u16, bug: Option<Bug>, compaction: Compaction) -> Cluster<P> {
        let options = Options { bug, compaction, ..Options::default() };
        let nodes = NodeId::all(founders + spares).into_iter().map(|node| (node, Node::default()));
        let mut cluster = Cluster {
            nodes: nodes.collect(),
            options,
            founders,
            in_flight: VecDeque::new(),
            isolated: Vec::new(),
            requests: 0,
            invariants: P::Invariants::default(),
            steps: 0,
            violation: None,
            output: String::new(),
        };
        for node in NodeId::all(founders) {
            cluster.start(node);
        }
        cluster
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the output since the last `clear`, or an error if an invariant was violated.
    pub fn output(&mut self) -> Result<String, Box<dyn Error>> {
        let output = std::mem::take(&mut self.output);
        match self.violation.take() {
            Some(violation) => Err(format!("{output}{violation}").into()),
            None => Ok(output),
        }
    }

    pub fn clear(&mut self) {
        self.output.clear();
    }

    fn print(&mut self, line: &str) {
        self.output.push_str(line);
        self.output.push('\n');
    }

    fn node_state(&mut self, node: NodeId) -> Result<&mut Node<P>, String> {
        self.nodes.get_mut(&node).ok_or_else(|| format!("unknown node {node}"))
    }

    fn start(&mut self, node: NodeId) {
        let founders = NodeId::all(self.founders);
        let options = self.options;
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        let rng = Rng::new(node_state.starts).split(&node.to_string());
        let disk = node_state.disk.clone();
        node_state.core = Some(P::boot(node, &founders, disk, options, node_state.clock, rng));
        self.check_invariants(node);
    }

    pub fn boot(&mut self, node: NodeId) -> CommandResult {
        if self.node_state(node)?.core.is_some() {
            return Err(format!("{node} is already running"));
        }
        self.start(node);
        let what = if P::INFO.name == "raft" { "log" } else { "disk" };
        self.print_state(what, node);
        Ok(())
    }

    pub fn crash(&mut self, node: NodeId) -> CommandResult {
        let node_state = self.node_state(node)?;
        let lost: Vec<String> =
            node_state.queue.drain(..).map(|effect| describe_effect::<P>(&effect)).collect();
        node_state.core = None;
        node_state.stalled = false;
        node_state.starts += 1;
        for effect in lost {
            self.print(&format!("{node} lost: {effect}"));
        }
        self.check_invariants(node);
        Ok(())
    }

    pub fn set_disk(&mut self, node: NodeId, term: u64, terms: &[u64]) -> CommandResult {
        let node_state = self.node_state(node)?;
        if node_state.core.is_some() {
            return Err(format!("{node} is running: crash it first"));
        }
        // The same index and term is the same entry on every node.
        let entries = (1..).zip(terms).map(|(index, &term)| {
            let value = history::Value((term * 100 + index) as i64);
            let call_id = CallId { process: ProcessId(0), number: index };
            let call = Call::Write { key: history::Key(0), value };
            let command = Command::Call { call_id, call, at: None };
            Record::Append { index, entry: LogEntry { term, command } }
        });
        let disk: Vec<Record> =
            [Record::TermAndVote { term, vote: None }].into_iter().chain(entries).collect();
        let ours = (&mut node_state.disk as &mut dyn Any).downcast_mut::<Vec<Record>>();
        *ours.ok_or("\"disk\" can set only the disk of Raft nodes")? = disk;
        Ok(())
    }

    pub fn wake(&mut self, node: NodeId) -> CommandResult {
        let node_state = self.node_state(node)?;
        let alarm = node_state.core.as_ref().and_then(P::alarm).ok_or(format!("{node} has no alarm"))?;
        node_state.clock = node_state.clock.max(alarm);
        self.print(&format!("{node} timer expires"));
        self.input(node, Input::Wake);
        Ok(())
    }

    pub fn pass(&mut self, node: NodeId, ms: u64) {
        if let Ok(node_state) = self.node_state(node) {
            node_state.clock = node_state.clock + Duration::from_millis(ms);
        }
    }

    pub fn elect(&mut self, node: NodeId) -> CommandResult {
        let silence = 2 * self.options.timing.election.as_millis() as u64;
        for node in self.nodes() {
            self.pass(node, silence);
        }
        self.wake(node)?;
        self.settle()?;
        let leads = self.status(node).is_some_and(|status| status.role == Role::Leader);
        if leads || self.violation.is_some() { Ok(()) } else { Err(format!("{node} was not elected")) }
    }

    pub fn stall(&mut self, node: NodeId) -> CommandResult {
        self.node_state(node)?.stalled = true;
        Ok(())
    }

    /// Completes the disk writes.
    pub fn sync(&mut self, node: NodeId) -> CommandResult {
        let node_state = self.node_state(node)?;
        node_state.stalled = false;
        let done: Vec<String> = node_state.queue.iter().map(describe_effect::<P>).collect();
        self.print(&format!("{node} disk synced"));
        for effect in done.iter() {
            self.print(&format!("  {effect}"));
        }
        self.perform(node);
        Ok(())
    }

    pub fn stop(&mut self, node: NodeId) -> CommandResult {
        self.node_state(node)?;
        self.print(&format!("{node} ← stop"));
        self.input(node, Input::Stop);
        if self.status(node).is_some_and(|status| status.stopped) {
            self.print("  * stopped");
        }
        Ok(())
    }

    pub fn change(&mut self, node: NodeId, change: MembershipChange) -> CommandResult {
        self.node_state(node)?;
        self.print(&format!("{node} ← administrator: {change}"));
        self.input(node, Input::Change(change));
        Ok(())
    }

    pub fn cut(&mut self, nodes: &[NodeId]) {
        self.isolated = nodes.to_vec();
    }

    pub fn request(&mut self, node: NodeId, call: Call) -> CommandResult {
        self.node_state(node)?;
        self.requests += 1;
        let id = RequestId(self.requests);
        self.print(&format!("{node} ← client #{}: {}", id.0, notation::call(&call)));
        // Every request comes from a different client.
        let call_id = CallId { process: ProcessId(id.0 as u32), number: 1 };
        self.input(node, Input::Request { id, call_id, call });
        Ok(())
    }

    fn take(&mut self, filter: &Filter) -> Vec<Envelope<P::Message>> {
        let mut selected = Vec::new();
        let mut remaining = VecDeque::new();
        for envelope in self.in_flight.drain(..) {
            if selected.len() < filter.count && filter.matches(&envelope) {
                selected.push(envelope);
            } else {
                remaining.push_back(envelope);
            }
        }
        self.in_flight = remaining;
        selected
    }

    pub fn deliver(&mut self, filter: &Filter) -> CommandResult {
        let envelopes = self.take(filter);
        if envelopes.is_empty() {
            return Err("no such message is in flight".to_owned());
        }
        for envelope in envelopes {
            self.deliver_one(envelope);
        }
        Ok(())
    }

    fn deliver_one(&mut self, Envelope { from, to, message }: Envelope<P::Message>) {
        let down = self.nodes.get(&to).is_none_or(|node_state| node_state.core.is_none());
        if down || self.isolated.contains(&from) != self.isolated.contains(&to) {
            self.print(&format!("{to} ✗ {from} {}", notation::message(&message)));
        } else {
            self.print(&format!("{to} ← {from} {}", notation::message(&message)));
            self.input(to, Input::Message { from, message });
        }
    }

    pub fn settle(&mut self) -> CommandResult {
        for _ in 0..10_000 {
            if self.violation.is_some() {
                return Ok(());
            }
            match self.in_flight.pop_front() {
                Some(envelope) => self.deliver_one(envelope),
                None => return Ok(()),
            }
        }
        Err("messages are still in flight after 10,000 deliveries".to_owned())
    }

    pub fn disturb(&mut self, how: &str, filter: &Filter) {
        let envelopes = self.take(filter);
        for Envelope { from, to, message } in &envelopes {
            let verb = match how {
                "drop" => "lost",
                "repeat" => "duplicated",
                _ => "moved to the end",
            };
            self.print(&format!("{verb}: {from} → {to} {}", notation::message(message)));
        }
        match how {
            "repeat" => {
                let doubled = envelopes.into_iter().flat_map(|envelope| [envelope.clone(), envelope]);
                self.in_flight.extend(doubled);
            }
            "reverse" => self.in_flight.extend(envelopes.into_iter().rev()),
            _ => {}
        }
    }

    fn status(&self, node: NodeId) -> Option<Status> {
        self.nodes.get(&node)?.core.as_ref().map(P::status)
    }

    fn input(&mut self, node: NodeId, input: Input<P::Message>) {
        let before = self.status(node);
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        let Some(core) = &mut node_state.core else {
            self.print(&format!("  {node} is down"));
            return;
        };
        let mut out = Vec::new();
        core.handle(node_state.clock, input, &mut out);
        for effect in &out {
            let line = describe_effect::<P>(effect);
            let node_state = self.nodes.get_mut(&node).expect("the node exists");
            let is_write = matches!(effect, Effect::Persist(_) | Effect::Rewrite(_));
            let waits = node_state.stalled && (is_write || !node_state.queue.is_empty());
            node_state.queue.push_back(effect.clone());
            self.print(&format!("  {}{line}", if waits { "… " } else { "" }));
            self.perform_ready(node);
        }
        self.print_status_change(node, before);
        self.check_invariants(node);
        self.perform(node);
    }

    /// Performs effects up to the first that waits for a stalled disk or is a message to the node itself.
    fn perform_ready(&mut self, node: NodeId) {
        while let Some(node_state) = self.nodes.get_mut(&node) {
            let waits = match node_state.queue.front() {
                None => true,
                Some(Effect::Persist(_) | Effect::Rewrite(_)) => node_state.stalled,
                Some(Effect::Send { to, .. }) => *to == node,
                Some(Effect::Reply { .. }) => false,
            };
            if waits {
                return;
            }
            match node_state.queue.pop_front() {
                Some(Effect::Persist(record)) => node_state.disk.push(record),
                Some(Effect::Rewrite(records)) => node_state.disk = records,
                Some(Effect::Send { to, message }) => {
                    self.in_flight.push_back(Envelope { from: node, to, message });
                }
                Some(Effect::Reply { .. }) | None => {}
            }
        }
    }

    /// Performs all effects that do not wait for a stalled disk. Messages to the node itself arrive at once.
    fn perform(&mut self, node: NodeId) {
        loop {
            self.perform_ready(node);
            let Some(node_state) = self.nodes.get_mut(&node) else { return };
            if !matches!(node_state.queue.front(), Some(Effect::Send { .. })) {
                return;
            }
            if let Some(Effect::Send { to, message }) = node_state.queue.pop_front() {
                self.deliver_one(Envelope { from: node, to, message });
            }
        }
    }

    fn check_invariants(&mut self, node: NodeId) {
        self.steps += 1;
        let state = self.nodes.get(&node).and_then(|node_state| node_state.core.as_ref());
        if let Err(violation) = self.invariants.observe(node, state) {
            let output = format!("{} ({}): {}", violation.property, violation.source, violation.story);
            self.violation.get_or_insert(output);
        }
    }

    fn print_status_change(&mut self, node: NodeId, before: Option<Status>) {
        let (Some(before), Some(now)) = (before, self.status(node)) else { return };
        let status_of = |status: Status| (status.role, status.term, status.leader);
        if status_of(before) != status_of(now) {
            self.print(&format!("  * {}", describe_status(now)));
        }
        if before.committed != now.committed {
            self.print(&format!("  * committed up to {}", now.committed));
        }
    }

    pub fn print_state(&mut self, what: &str, node: NodeId) {
        let Some(node_state) = self.nodes.get(&node) else { return };
        let line = match (what, &node_state.core) {
            ("disk", _) if node_state.disk.is_empty() => "nothing".to_owned(),
            ("disk", _) => node_state.disk.iter().map(notation::record).collect::<Vec<_>>().join(" | "),
            (_, None) => "down".to_owned(),
            ("log" | "members", Some(core)) => match (core as &dyn Any).downcast_ref::<Raft>() {
                Some(raft) => describe_raft(what, raft),
                None => "available for Raft only".to_owned(),
            },
            (_, Some(core)) => {
                let status = core.status();
                let stopped = if status.stopped { ", stopped" } else { "" };
                format!("{}, committed {}{stopped}", describe_status(status), status.committed)
            }
        };
        self.print(&format!("{node}: {line}"));
    }

    pub fn print_invariants(&mut self) {
        self.print(&format!("the invariants held after each of {} steps", self.steps));
    }
}

/// Formats the log or the members of a Raft node.
fn describe_raft(what: &str, core: &Raft) -> String {
    let log = core.log();
    let committed = core.members();
    if what == "members" {
        let (at, latest) = log.members();
        let committed = committed.map_or_else(|| "unknown".to_owned(), |members| members.to_string());
        return format!("{committed}; latest {latest} (at {at})");
    }
    let entries = (1..=log.last_index()).filter_map(|index| Some((index, log.get(index)?)));
    let entries: Vec<String> = entries.map(|(at, entry)| notation::entry(at, entry)).collect();
    let base = log.base();
    let after = if base.index > 0 { format!("after {} ", notation::position(base)) } else { String::new() };
    format!("{after}[{}] committed {}", entries.join(" | "), core.status().committed)
}

fn describe_effect<P: Protocol>(effect: &Effect<P::Message, P::Record>) -> String {
    match effect {
        Effect::Persist(record) => format!("persist {}", notation::record(record)),
        Effect::Rewrite(records) => {
            let records: Vec<String> = records.iter().map(notation::record).collect();
            format!("rewrite {}", records.join(" | "))
        }
        Effect::Send { to, message } => format!("→ {to} {}", notation::message(message)),
        Effect::Reply { id, outcome } => format!("reply #{}: {outcome}", id.0),
    }
}

fn describe_status(status: Status) -> String {
    match (status.role, status.leader) {
        (Role::Leader, _) => format!("leader of term {}", status.term),
        (Role::Candidate, _) => format!("candidate of term {}", status.term),
        (Role::Follower, Some(leader)) => format!("follows {leader} in term {}", status.term),
        (Role::Follower, None) => format!("follower without leader in term {}", status.term),
    }
}
