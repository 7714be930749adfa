//! Finds the kinds of operations that have stopped working, and tries them again.

use cluster::{Cluster, ClusterEvent};
use history::{
    Call, Event, FailReason, History, Key, Mop, NodeId, Op, Outcome, ProcessId, UnknownReason, Value,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

const READS: &str = "reads";
const WRITES: &str = "writes";
const SWAPS: &str = "compare-and-sets";
const REMOVALS: &str = "removals";
/// Those of the user, whose meaning is unknown. Any answer shows that they work.
const OWN: &str = "operations";

/// A system that is only slow answers within this time.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A class of operations that has worked, but whose last one has failed.
pub struct Service {
    pub class: &'static str,
    /// It works if it does so through one of these.
    pub nodes: Vec<NodeId>,
    /// The events of its last success and its last failure.
    pub events: Vec<usize>,
    /// The last call that has succeeded, and the last outcome.
    call: Call,
    outcome: Outcome,
}

impl Service {
    pub fn is_of_writes(&self) -> bool {
        [WRITES, SWAPS, REMOVALS].contains(&self.class)
    }
}

impl Display for Service {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        let call = self.call.to_string();
        let outcome = self.outcome.to_string();
        write!(f, "{} through {nodes} still fail: \"{call:.100}\" ends with \"{outcome:.300}\"", self.class)
    }
}

/// Returns `None` for a call that a working system may refuse or let wait, such as one for a lock.
fn class(call: &Call) -> Option<&'static str> {
    let is_write = |mop: &Mop| matches!(mop, Mop::Write { .. } | Mop::Append { .. });
    match call {
        _ if call.is_own() => Some(OWN),
        Call::Read { .. } | Call::Elements { .. } | Call::Count { .. } | Call::Balances => Some(READS),
        Call::Write { .. }
        | Call::Add { .. }
        | Call::Append { .. }
        | Call::Enqueue { .. }
        | Call::Increment { .. } => Some(WRITES),
        Call::Txn { mops } if mops.iter().any(is_write) => Some(WRITES),
        Call::Cas { .. } => Some(SWAPS),
        Call::Remove { .. } => Some(REMOVALS),
        _ => None,
    }
}

/// Returns whether a call is a single write that a working system accepts.
pub fn is_simple_write(call: &Call) -> bool {
    class(call) == Some(WRITES) && !matches!(call, Call::Txn { .. })
}

fn has_worked(class: &str, outcome: &Outcome) -> bool {
    let is_silence =
        matches!(outcome, Outcome::Unknown(UnknownReason::Timeout) | Outcome::Fail(FailReason::Unreachable));
    match class {
        OWN => !is_silence,
        // A working system refuses these if it has other data, and a client may report that in its own words.
        SWAPS | REMOVALS => !is_silence && !outcome.is_unknown(),
        _ => outcome.is_ok(),
    }
}

/// Returns the services that have not worked at the end of a history. `clients` are the nodes that serve
/// clients.
pub fn suspects(history: &History, clients: &[NodeId], may_write: bool) -> Vec<Service> {
    let first_fault = history.entries().iter().position(|it| matches!(it.event, Event::Inject(_)));
    let mut found = Vec::new();
    for name in [READS, WRITES, SWAPS, REMOVALS, OWN].into_iter().filter(|it| may_write || *it == READS) {
        let ops = Vec::from_iter(history.ops().filter(|op| class(op.call) == Some(name)));
        let Some(success) = ops.iter().rfind(|op| op.outcome.is_ok()) else { continue };
        let service = |nodes: Vec<NodeId>| {
            let last =
                ops.iter().rfind(|op| nodes.contains(&op.node)).filter(|op| !has_worked(name, op.outcome))?;
            let events =
                [success, last].into_iter().flat_map(|op| [Some(op.invoked), op.completed]).flatten();
            Some(Service {
                class: name,
                nodes,
                events: events.collect(),
                call: success.call.clone(),
                outcome: last.outcome.clone(),
            })
        };
        let nodes = |ops: &[Op<'_>]| Vec::from_iter(ops.iter().map(|op| op.node).collect::<BTreeSet<_>>());
        found.extend(service(clients.to_vec()));

        // A single node need not serve, unless all did so before the faults.
        let calm: Vec<_> =
            ops.iter().filter(|op| op.completed.is_some_and(|it| Some(it) < first_fault)).copied().collect();
        if nodes(&calm).len() > 1 && calm.iter().all(|op| has_worked(name, op.outcome)) {
            found.extend(nodes(&calm).into_iter().filter_map(|node| service(vec![node])));
        }
    }
    found
}

/// Returns the writes of a key that clients have tried several times, but never with success. The writes of
/// other keys may hide that.
pub fn unwritten_key(history: &History, clients: &[NodeId]) -> Option<Service> {
    let mut failures: BTreeMap<Key, Vec<Op<'_>>> = BTreeMap::new();
    let mut written = BTreeSet::new();
    for op in history.ops().filter(|op| is_simple_write(op.call)) {
        let key = op.call.key()?;
        if op.outcome.is_ok() {
            written.insert(key);
        } else {
            failures.entry(key).or_default().push(op);
        }
    }

    let mut unwritten = failures.into_iter().filter(|(key, ops)| !written.contains(key) && ops.len() >= 2);
    let last = unwritten.next_back()?.1.pop()?;
    let call = last.call.clone();
    Some(Service {
        class: WRITES,
        nodes: clients.to_vec(),
        events: Vec::new(),
        call,
        outcome: last.outcome.clone(),
    })
}

/// The values that follow all that a history has written.
pub struct FreshValues(i64);

impl FreshValues {
    pub fn after(history: &History) -> FreshValues {
        let mut largest = 0;
        for op in history.ops() {
            each_value(&mut op.call.clone(), |written| largest = largest.max(written.0));
        }
        FreshValues(largest)
    }

    /// Lets a call write new values. A system may refuse a duplicate.
    pub fn renew(&mut self, call: &mut Call) {
        each_value(call, |value| {
            self.0 = self.0.wrapping_add(1);
            *value = Value(self.0);
        });
    }
}

/// Makes calls that no history records.
pub struct Prober {
    process: ProcessId,
    values: FreshValues,
}

impl Prober {
    pub fn new(history: &History) -> Prober {
        let process = history.ops().map(|op| op.process).max().unwrap_or(ProcessId(0));
        Prober { process, values: FreshValues::after(history) }
    }

    /// Returns whether a service works, or whether that cannot be tried.
    pub fn works(&mut self, service: &mut Service, cluster: &mut dyn Cluster) -> bool {
        let may_refer = service.nodes.len() < cluster.client_nodes().len();
        for node in service.nodes.clone() {
            self.values.renew(&mut service.call);
            let Some(outcome) = self.call(node, service.call.clone(), cluster) else { return true };
            if has_worked(service.class, &outcome)
                || may_refer && matches!(outcome, Outcome::Fail(FailReason::NotLeader { .. }))
            {
                return true;
            }
            service.outcome = outcome;
        }
        false
    }

    /// Makes a call as a new client, whose connection has met no fault.
    fn call(&mut self, node: NodeId, call: Call, cluster: &mut dyn Cluster) -> Option<Outcome> {
        self.process.0 += 1;
        cluster.invoke(self.process, node, call, TIMEOUT).ok()?;
        let end = cluster.now() + 2 * TIMEOUT;
        while cluster.now() < end {
            if let Some(ClusterEvent::Completed { process, outcome }) = cluster.next(end).ok()?
                && process == self.process
            {
                cluster.retire(process);
                return Some(outcome);
            }
        }
        None
    }
}

/// Visits the values that a call writes.
fn each_value(call: &mut Call, mut visit: impl FnMut(&mut Value)) {
    match call {
        Call::Write { value, .. }
        | Call::Add { value, .. }
        | Call::Append { value, .. }
        | Call::Enqueue { value, .. }
        | Call::Cas { new: value, .. } => visit(value),
        Call::Txn { mops } => {
            for mop in mops {
                if let Mop::Write { value, .. } | Mop::Append { value, .. } = mop {
                    visit(value);
                }
            }
        }
        _ => {}
    }
}
