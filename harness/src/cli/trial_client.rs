//! The one client with which `tribunal doctor SYSTEM` tries operations.
//!
//! In many systems only the leader serves clients, and the other nodes refuse, answer with a bare error or
//! close the connection. So each operation is tried on all nodes, first on the node that served the last one.

use cluster::{Cluster, ClusterEvent, HarnessError};
use history::{Call, FailReason, Key, NodeId, Outcome, ProcessId, Time, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an operation may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long nodes may refuse every operation after they count as ready, for example because they elect a
/// leader.
const WARM_UP: Duration = Duration::from_secs(15);
/// How long they may do so later, for example because the leader changes.
const ELECTION: Duration = Duration::from_secs(3);
/// The pause before a refused operation is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// What to do if no operation has succeeded yet.
const NOT_READY: &str = "If the nodes need longer before they serve clients, give the process a probe `ready`, or wait in `init` of [cluster].";
/// A value that no register holds.
pub const NEVER_WRITTEN: Value = Value(9);

/// An operation that one node has got.
#[derive(Clone)]
pub struct Attempt {
    pub process: ProcessId,
    pub node: NodeId,
    pub outcome: Outcome,
}

/// The client that tries the operations.
pub struct TrialClient {
    /// As in a test, the client gets a new number after each unknown outcome.
    process: ProcessId,
    /// The node on which the last operation succeeded.
    serving: Option<NodeId>,
    warm_up_end: Time,
    /// The attempts of the last operation that may have taken effect, although their outcome is unknown.
    pub unknown: Vec<Attempt>,
    /// The most telling outcome of the last operation on each node on which it has not succeeded.
    refusals: BTreeMap<NodeId, Outcome>,
}

impl TrialClient {
    /// Creates the client of a cluster that has just become ready.
    pub fn new(cluster: &dyn Cluster) -> TrialClient {
        TrialClient {
            process: ProcessId(0),
            serving: None,
            warm_up_end: cluster.now() + WARM_UP,
            unknown: Vec::new(),
            refusals: BTreeMap::new(),
        }
    }

    /// Executes an operation that must succeed.
    pub fn succeed(&mut self, cluster: &mut dyn Cluster, call: &Call) -> Result<Attempt, HarnessError> {
        let attempt = self.execute(cluster, call, false)?;
        if attempt.outcome.is_ok() { Ok(attempt) } else { Err(self.error(call)) }
    }

    /// Executes an operation until a node accepts it, or the time for an election is over. If the operation
    /// `may_fail`, a failure on the serving node is not repeated. The result is never an unknown outcome.
    pub fn execute(
        &mut self,
        cluster: &mut dyn Cluster,
        call: &Call,
        may_fail: bool,
    ) -> Result<Attempt, HarnessError> {
        self.unknown.clear();
        self.refusals.clear();
        let mut end = cluster.now() + ELECTION;
        if self.serving.is_none() {
            end = end.max(self.warm_up_end);
        }
        let mut nodes = cluster.client_nodes();
        nodes.sort_by_key(|node| Some(*node) != self.serving);

        loop {
            let mut failure = None;
            for &node in &nodes {
                let attempt = self.attempt(cluster, node, call)?;
                if attempt.outcome.is_ok() {
                    self.serving = Some(node);
                    self.refusals.remove(&node);
                    return Ok(attempt);
                }
                if attempt.outcome.is_fail() {
                    failure.get_or_insert(attempt);
                } else if matches!(call, Call::Dequeue { .. } | Call::Drain { .. } | Call::Remove { .. }) {
                    // A repetition may find nothing left, and so hide a response that was not understood.
                    return Err(self.error(call));
                }
            }

            let is_over = cluster.now() >= end;
            match failure {
                // A failure is the result if the serving node has executed the operation, or if the time is
                // over and no attempt may have taken effect. It gets the current process number, because a
                // later attempt of unknown outcome may have retired its own.
                Some(failure)
                    if may_fail && (self.is_answer(&failure) || is_over && self.unknown.is_empty()) =>
                {
                    return Ok(Attempt { process: self.process, ..failure });
                }
                _ if is_over => return Err(self.error(call)),
                _ => pause(cluster, call)?,
            }
        }
    }

    /// Executes a compare-and-set that must fail, on a register that holds `first`. Returns its outcome.
    ///
    /// Many systems report a mismatch like any other failure, such as "not the leader". So the failure only
    /// counts if the same node accepts a compare-and-set both before and after it. The later one is not
    /// printed, so the register is then set back to `first`. There are up to three tries, each with another
    /// new value.
    pub fn fail_to_swap(
        &mut self,
        cluster: &mut dyn Cluster,
        call: &Call,
        key: Key,
        first: Value,
    ) -> Result<Outcome, HarnessError> {
        let doing = format!("execute {call}");
        let mut last = "no node has served an operation".to_owned();
        let mut held = first;
        for new in [Value(4), Value(5), Value(6)] {
            let Some(node) = self.serving else { break };
            let attempt = self.attempt(cluster, node, call)?;
            if attempt.outcome.is_ok() {
                return Err(HarnessError::new(doing, "it succeeded, but the register had another value"));
            }
            self.succeed(cluster, &Call::Cas { key, expected: Some(held), new })?;
            held = new;
            if self.is_answer(&attempt) && self.refusals.is_empty() && self.unknown.is_empty() {
                self.succeed(cluster, &Call::Cas { key, expected: Some(held), new: first })?;
                return Ok(attempt.outcome);
            }
            last = format!("{node}: {}", attempt.outcome);
        }
        Err(HarnessError::new(doing, last).advise(
            "It expects a value that the register does not have, so the node that serves clients must report `fail`.",
        ))
    }

    /// Returns whether the serving node has executed an operation that has failed, rather than turned it
    /// away.
    fn is_answer(&self, attempt: &Attempt) -> bool {
        let Outcome::Fail(reason) = &attempt.outcome else { return false };
        let is_turned_away =
            matches!(reason, FailReason::NotLeader { .. } | FailReason::Unreachable | FailReason::Stopping);
        self.serving == Some(attempt.node) && !is_turned_away
    }

    /// Sends an operation to one node, and waits for its outcome.
    fn attempt(
        &mut self,
        cluster: &mut dyn Cluster,
        node: NodeId,
        call: &Call,
    ) -> Result<Attempt, HarnessError> {
        let process = self.process;
        cluster.invoke(process, node, call.clone(), TIMEOUT)?;
        let until = cluster.now() + 2 * TIMEOUT;
        let outcome = loop {
            match cluster.next(until)? {
                Some(ClusterEvent::Completed { outcome, .. }) => break outcome,
                Some(ClusterEvent::Exited { node, how }) => return Err(exited(call, node, &how)),
                Some(_) => {}
                None => {
                    return Err(HarnessError::new(
                        format!("execute {call} on {node}"),
                        "the node did not respond",
                    ));
                }
            }
        };

        // After an unknown outcome, later failures may only be its consequence.
        if !outcome.is_ok() && !self.refusals.get(&node).is_some_and(Outcome::is_unknown) {
            self.refusals.insert(node, outcome.clone());
        }
        let attempt = Attempt { process, node, outcome };
        if attempt.outcome.is_unknown() {
            cluster.retire(process);
            self.process = ProcessId(process.0 + 1);
            self.unknown.push(attempt.clone());
        }
        Ok(attempt)
    }

    /// Describes the outcomes of the last operation on the nodes on which it has not succeeded.
    pub fn refusals(&self) -> String {
        let mut nodes_by_outcome: Vec<(&Outcome, Vec<String>)> = Vec::new();
        for (node, outcome) in &self.refusals {
            match nodes_by_outcome.iter_mut().find(|(known, _)| *known == outcome) {
                Some((_, nodes)) => nodes.push(node.to_string()),
                None => nodes_by_outcome.push((outcome, vec![node.to_string()])),
            }
        }
        let parts: Vec<String> = nodes_by_outcome
            .iter()
            .map(|(outcome, nodes)| format!("{}: {outcome}", nodes.join(", ")))
            .collect();
        parts.join("; ")
    }

    fn error(&self, call: &Call) -> HarnessError {
        let why =
            if self.refusals.is_empty() { "no node serves clients".to_owned() } else { self.refusals() };
        self.advised(HarnessError::new(format!("execute {call}"), why))
    }

    /// Adds the advice for nodes that are not ready, if no operation has succeeded yet.
    pub fn advised(&self, error: HarnessError) -> HarnessError {
        if self.serving.is_none() { error.advise(NOT_READY) } else { error }
    }
}

/// Waits before an operation is repeated.
fn pause(cluster: &mut dyn Cluster, call: &Call) -> Result<(), HarnessError> {
    let until = cluster.now() + RETRY_PAUSE;
    while let Some(event) = cluster.next(until)? {
        if let ClusterEvent::Exited { node, how } = event {
            return Err(exited(call, node, &how));
        }
    }
    Ok(())
}

fn exited(call: &Call, node: NodeId, how: &str) -> HarnessError {
    HarnessError::new(format!("execute {call}"), format!("{node} exited: {how}"))
}
