//! Clock faults. One counts as installed when the node itself reported a time that it would not have reported without
//! the fault.

use super::{PendingResult, at_once, conclusion, installed};
use crate::clock_faults::AppliedClockChange;
use crate::clock_readings::ClockReadings;
use crate::cluster_state::ClusterState;
use crate::node::{ClockSample, Node};
use history::{Injection, NodeId};
use nix::unistd::Pid;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// How long it may take until a change is observed.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A node whose clocks were changed, with what is needed to observe the change in the times that the node reports.
pub struct SkewedNode {
    node: Arc<Node>,
    pid: Pid,
    change: AppliedClockChange,
    /// What its clocks showed before the change.
    before: Option<ClockSample>,
    /// What they showed before the next fault could change them again.
    after: Option<ClockSample>,
}

/// Changes the clocks of these nodes: they jump by `jump_ms`, and then run at `rate_ppm` (1,000,000 is the true rate).
pub async fn skew(
    cluster: &Arc<ClusterState>,
    nodes: &[NodeId],
    jump_ms: i64,
    rate_ppm: u32,
) -> PendingResult {
    let (mut skewed, mut skipped) = (Vec::new(), Vec::new());
    for node in nodes.iter().filter_map(|id| cluster.nodes.get(id)) {
        let id = node.id();
        let Some(pid) = running(node) else {
            skipped.push(format!("{id} was down"));
            continue;
        };
        let before = read_before_change(node, pid).await;
        let clocks = Arc::clone(&cluster.clock_faults);
        let apply = move || clocks.change_clocks(id, pid, jump_ms.saturating_mul(1_000_000), rate_ppm);
        match spawn_blocking(apply).await {
            Ok(Ok(change)) => {
                // A node that did not respond before would delay later faults a second time.
                let after = if before.is_some() { node.read_clocks(pid).await } else { None };
                skewed.push(SkewedNode { node: Arc::clone(node), pid, change, before, after });
            }
            Ok(Err(error)) => skipped.push(format!("{id} was skipped: {error}")),
            Err(panic) => skipped.push(format!("{id} was skipped: {panic}; please report this bug")),
        }
    }
    if skewed.is_empty() {
        return at_once(super::skipped(&skipped));
    }
    Box::pin(observe_all(skewed, skipped, Vec::new()))
}

/// Repairs all clock faults: every node reads the true clocks again.
pub async fn repair(cluster: &Arc<ClusterState>) -> PendingResult {
    let (mut restored, mut seen, mut doubts) = (Vec::new(), Vec::new(), Vec::new());
    for node in cluster.clock_faults.nodes().iter().filter_map(|id| cluster.nodes.get(id)) {
        let (id, pid) = (node.id(), running(node));
        let before = match pid {
            Some(pid) => read_before_change(node, pid).await,
            None => None,
        };
        let clocks = Arc::clone(&cluster.clock_faults);
        match (spawn_blocking(move || clocks.repair(id)).await, pid) {
            (Ok(Some(Ok(change))), Some(pid)) => {
                restored.push(SkewedNode { node: Arc::clone(node), pid, change, before, after: None });
            }
            (_, was) if running(node) != was => seen.push(starts_with_true_clocks(id)),
            (_, None) => seen.push(starts_with_true_clocks(id)),
            (Ok(Some(Err(error))), _) => doubts.push(format!("{id}: {error}")),
            (Ok(None), _) => {}
            (Err(panic), _) => doubts.push(format!("{id}: {panic}; please report this bug")),
        }
    }
    if restored.is_empty() && doubts.is_empty() && seen.is_empty() {
        return at_once(installed("no clock was changed"));
    }
    Box::pin(observe_all(restored, seen, doubts))
}

/// Reads the clocks of a node. A busy one may miss a request, and no later reading can replace this one.
async fn read_before_change(node: &Arc<Node>, pid: Pid) -> Option<ClockSample> {
    for _ in 0..3 {
        let sample = node.read_clocks(pid).await;
        if sample.is_some() || node.state(|state| state.paused) {
            return sample;
        }
    }
    None
}

fn starts_with_true_clocks(node: NodeId) -> String {
    format!("{node} is down and will start with true clocks")
}

/// Applies the clock fault of a restarted node to the node's new process `pid`. Returns what is needed to observe the
/// effect; `None` if the node has no clock fault.
///
/// # Errors
/// If the clocks cannot be changed: a text that says so, for the result of the start.
pub async fn reapply(
    cluster: &Arc<ClusterState>,
    node: &Arc<Node>,
    pid: Pid,
) -> Option<Result<SkewedNode, String>> {
    let (clocks, id) = (Arc::clone(&cluster.clock_faults), node.id());
    let changed = match spawn_blocking(move || clocks.reapply(id, pid)).await {
        Ok(changed) => changed?,
        Err(panic) => Err(format!("{panic}; please report this bug")),
    };
    let skewed = |change| SkewedNode { node: Arc::clone(node), pid, change, before: None, after: None };
    Some(
        changed
            .map(skewed)
            .map_err(|why| format!("{id} runs with true clocks, because they could not be changed: {why}")),
    )
}

/// Returns the process of a node, unless it is down.
fn running(node: &Node) -> Option<Pid> {
    node.state(|state| state.process.as_ref().filter(|_| state.runs()).map(|process| process.pid))
}

/// Observes all nodes at the same time.
async fn observe_all(nodes: Vec<SkewedNode>, mut seen: Vec<String>, mut doubts: Vec<String>) -> Injection {
    let observing: Vec<_> = nodes.into_iter().map(|node| tokio::spawn(node.observe())).collect();
    for observed in observing {
        match observed.await {
            Ok(Ok(evidence)) => seen.push(evidence),
            Ok(Err(doubt)) => doubts.push(doubt),
            Err(panic) => doubts.push(format!("{panic}; please report this bug")),
        }
    }
    conclusion(seen, doubts)
}

impl SkewedNode {
    /// Reads the node's clocks until they show a time that they would not show without the change. Returns the
    /// evidence: how far the clocks are ahead, and at which rates they run.
    ///
    /// # Errors
    /// If they show another time, or none: a text that says so, for the fault's result.
    pub async fn observe(self) -> Result<String, String> {
        let deadline = Instant::now() + OBSERVATION_TIMEOUT;
        let mut readings = ClockReadings::new(self.node.id(), self.change, self.before);
        if let Some(result) = self.after.and_then(|sample| readings.add(sample)) {
            return result;
        }
        loop {
            let sample = self.node.read_clocks(self.pid).await;
            if let Some(result) = sample.and_then(|sample| readings.add(sample)) {
                return result;
            }
            if Instant::now() >= deadline {
                return readings.result();
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
}
