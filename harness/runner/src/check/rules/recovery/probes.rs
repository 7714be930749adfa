//! Finds the kinds of operations that have stopped working, and tries them again.
//!
//! Operations are grouped into *classes*, such as reads and writes. A class is suspect if it has worked
//! during the run, but its last operation has failed. A [`Service`] is such a class together with the nodes
//! through which it fails. The [`Prober`] repeats the last successful call of a service as a new client, with
//! new values, to see whether the service works again. These calls are not part of the history.

use cluster::{Cluster, ClusterEvent};
use history::wording::joined;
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
/// Custom operations, whose meaning is unknown. Any answer shows that they work.
const CUSTOM: &str = "operations";

/// A system that is only slow answers within this time.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A class of operations that has worked, but whose last one has failed.
pub struct Service {
    pub class: &'static str,
    /// The service works if it works through one of these nodes.
    pub nodes: Vec<NodeId>,
    /// The events of its last success and its last failure.
    pub events: Vec<usize>,
    /// The last call that has succeeded.
    call: Call,
    /// The outcome of the last call.
    outcome: Outcome,
}

impl Service {
    /// Returns the service if the last of `ops` through these nodes has not worked. `success` is the last of
    /// `ops` that has succeeded.
    fn failing(class: &'static str, nodes: Vec<NodeId>, ops: &[Op<'_>], success: &Op<'_>) -> Option<Service> {
        let last = ops.iter().rfind(|op| nodes.contains(&op.node))?;
        if has_worked(class, last.outcome) {
            return None;
        }
        let events = [Some(success.invoked), success.completed, Some(last.invoked), last.completed];
        Some(Service {
            class,
            nodes,
            events: events.into_iter().flatten().collect(),
            call: success.call.clone(),
            outcome: last.outcome.clone(),
        })
    }

    pub fn is_of_writes(&self) -> bool {
        [WRITES, SWAPS, REMOVALS].contains(&self.class)
    }
}

impl Display for Service {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let nodes = joined(&self.nodes, ", ");
        let call = self.call.to_string();
        let outcome = self.outcome.to_string();
        write!(f, "{} through {nodes} still fail: \"{call:.100}\" ends with \"{outcome:.300}\"", self.class)
    }
}

/// Returns the class of a call; `None` for a call that a working system may refuse or let wait, such as one
/// for a lock.
fn class(call: &Call) -> Option<&'static str> {
    match call {
        _ if call.is_own() => Some(CUSTOM),
        Call::Read { .. } | Call::Elements { .. } | Call::Count { .. } | Call::Balances => Some(READS),
        Call::Write { .. }
        | Call::Add { .. }
        | Call::Append { .. }
        | Call::Enqueue { .. }
        | Call::Increment { .. } => Some(WRITES),
        Call::Txn { mops }
            if mops.iter().any(|mop| matches!(mop, Mop::Write { .. } | Mop::Append { .. })) =>
        {
            Some(WRITES)
        }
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
        CUSTOM => !is_silence,
        // A working system refuses these if it has other data, and a client may report that in its own words.
        SWAPS | REMOVALS => !is_silence && !outcome.is_unknown(),
        _ => outcome.is_ok(),
    }
}

/// Returns the services that have not worked at the end of a history. `clients` are the nodes that serve
/// clients.
pub fn suspects(history: &History, clients: &[NodeId], may_write: bool) -> Vec<Service> {
    let first_fault = history.entries().iter().position(|entry| matches!(entry.event, Event::Inject(_)));
    let classes: &[&'static str] =
        if may_write { &[READS, WRITES, SWAPS, REMOVALS, CUSTOM] } else { &[READS] };

    let mut found = Vec::new();
    for &name in classes {
        let ops: Vec<_> = history.ops().filter(|op| class(op.call) == Some(name)).collect();
        let Some(success) = ops.iter().rfind(|op| op.outcome.is_ok()) else { continue };
        if let Some(service) = Service::failing(name, clients.to_vec(), &ops, success) {
            found.push(service);
        }

        // A single node need not serve, unless all did so before the faults.
        let Some(first_fault) = first_fault else { continue };
        let before_faults: Vec<_> =
            ops.iter().filter(|op| op.completed.is_some_and(|end| end < first_fault)).collect();
        let nodes: BTreeSet<NodeId> = before_faults.iter().map(|op| op.node).collect();
        if nodes.len() > 1 && before_faults.iter().all(|op| has_worked(name, op.outcome)) {
            found.extend(
                nodes.into_iter().filter_map(|node| Service::failing(name, vec![node], &ops, success)),
            );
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
    let (_, mut attempts) = unwritten.next_back()?;
    let last = attempts.pop()?;
    let call = last.call.clone();
    Some(Service {
        class: WRITES,
        nodes: clients.to_vec(),
        events: Vec::new(),
        call,
        outcome: last.outcome.clone(),
    })
}

/// A source of values that are larger than all that a history has written.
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

    /// Returns whether a service works. One that cannot be tried counts as working.
    pub fn works(&mut self, service: &mut Service, cluster: &mut dyn Cluster) -> bool {
        // If only some of the nodes are tried, a node that answers "not leader" is working too.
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
