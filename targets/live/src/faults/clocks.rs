//! Clock faults. One counts as installed when the node itself reported a time that it would not have reported
//! without the fault.
//!
//! A clock fault belongs to a node, not to its process: after a restart of the process, the wall clock is as
//! wrong as it would be without the restart.

use super::clock_readings::ClockReadings;
use super::{Injector, PendingResult, at_once, conclusion, notes, nothing_to_do};
use crate::control::node_control::NodeControl;
use crate::node::{ClockSample, Node, ProcessState};
use agent::ClocksBeforeAfter;
use history::{Evidence, Injection, NodeId, fact};
use linux::clock::{ClockChange, ClockShifts, Jump, Shift};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Changes the clocks that nodes read, and records these faults so that they also apply after a restart. All
/// methods may block.
pub struct ClockFaults {
    control: Arc<dyn NodeControl>,
    /// How the clocks of nodes with a clock fault run. `None` if the fault was to be repaired, but the clocks
    /// of the node's process could not be restored.
    skewed: Mutex<BTreeMap<NodeId, Option<ClockOffsets>>>,
    /// How often a change or a repair of each node's clocks has begun.
    changes: Mutex<BTreeMap<NodeId, u64>>,
    warning: Once,
}

/// How far the clocks of a node are ahead of the true ones at some time, and at which rates they run from
/// then on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockOffsets {
    since: Instant,
    /// The uncertainty of `since`, because two clocks cannot be read at the same time.
    uncertainty: Duration,
    /// How far the wall clock is ahead, and its rate.
    pub wall: Shift,
    /// How far the monotonic clock is ahead, and its rate.
    pub monotonic: Shift,
}

/// How a node's clocks run without and with a change. The clocks that the node reports are compared with
/// both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedClockChange {
    /// How the clocks would have continued without the change.
    pub old: ClockOffsets,
    /// How the clocks run since the change.
    pub new: ClockOffsets,
}

/// The rate of a clock that neither gains nor loses time, in parts per million.
const TRUE_RATE: u32 = 1_000_000;

/// The limits of clock faults that can make a verdict about a user's programs wrong.
const LIMITS: &str = "clock faults change the time of day of programs, but not the times of their files or their timers in the \
                      kernel, and monotonic clocks do not drift. In pods and the services of a Compose file, and without root or --on netns, \
                      deadlines (as of sem_timedwait) and new programs keep the true time too. Before you trust an anomaly under a clock fault, see \
                      docs/reference/faults.md";

impl ClockOffsets {
    /// Returns the offsets of two clocks that are both as far ahead at the time `since`, and as fast, as
    /// `shift` says.
    #[cfg(test)]
    pub fn exactly(since: Instant, shift: Shift) -> ClockOffsets {
        ClockOffsets { since, uncertainty: Duration::ZERO, wall: shift, monotonic: shift }
    }

    /// Returns how far the node's wall clock is ahead of the true one at the time `then`, in nanoseconds.
    pub fn wall_at(&self, then: Instant) -> i64 {
        self.at(self.wall, then)
    }

    /// Returns how far the node's monotonic clock is ahead of the true one at the time `then`, in
    /// nanoseconds.
    pub fn monotonic_at(&self, then: Instant) -> i64 {
        self.at(self.monotonic, then)
    }

    /// Returns the largest possible error of an offset that is calculated from this, in nanoseconds. There is
    /// one because two clocks cannot be read at the same time.
    pub fn uncertainty_ns(&self) -> i64 {
        let wall_drift_ppm = self.wall.rate_ppm.abs_diff(TRUE_RATE);
        let monotonic_drift_ppm = self.monotonic.rate_ppm.abs_diff(TRUE_RATE);
        let drift_ppm = u128::from(wall_drift_ppm.max(monotonic_drift_ppm));
        let most = drift_ppm * self.uncertainty.as_nanos() / u128::from(TRUE_RATE);
        i64::try_from(most).unwrap_or(i64::MAX)
    }

    /// Returns how far a clock with this shift is ahead at the time `then`, which may lie before
    /// `self.since`.
    fn at(&self, shift: Shift, then: Instant) -> i64 {
        let since = nanoseconds(then.saturating_duration_since(self.since));
        let until = nanoseconds(self.since.saturating_duration_since(then));
        let surplus = i128::from(shift.rate_ppm) - i128::from(TRUE_RATE);
        let gained = (since - until) * surplus / i128::from(TRUE_RATE);
        shift.ahead_ns.saturating_add(i64::try_from(gained).unwrap_or(i64::MAX))
    }
}

fn nanoseconds(span: Duration) -> i128 {
    i128::try_from(span.as_nanos()).unwrap_or(i128::MAX)
}

impl ClockFaults {
    /// Returns the state of a cluster in which no node has a clock fault. `control` changes the clocks.
    pub fn new(control: Arc<dyn NodeControl>) -> ClockFaults {
        ClockFaults { control, skewed: Mutex::default(), changes: Mutex::default(), warning: Once::new() }
    }

    /// Changes the clocks that a node's process reads. The wall clock jumps by `jump_ns` and then runs at
    /// `rate_ppm`: 1,000,000 is the true rate. The monotonic clock never jumps (clock_gettime(2)), and runs
    /// at `monotonic_rate_ppm`. Returns the clocks before and after.
    ///
    /// # Errors
    /// If the process has exited or may not be traced. Its clocks are unchanged then.
    pub fn change_clocks(
        &self,
        node: NodeId,
        pid: Pid,
        jump_ns: i64,
        rate_ppm: u32,
        monotonic_rate_ppm: u32,
    ) -> Result<AppliedClockChange, String> {
        let wall = ClockChange { jump: Jump::By(jump_ns), rate_ppm };
        self.change(node, pid, wall, ClockChange { rate_ppm: monotonic_rate_ppm, ..ClockChange::STEADY })
    }

    /// Applies the clock fault of a restarted node to the node's new process. Returns the clocks of the
    /// process before and after; `None` if the node has no clock fault.
    ///
    /// # Errors
    /// If the process has exited or may not be traced. Its clocks are unchanged then.
    pub fn reapply(&self, node: NodeId, pid: Pid) -> Option<Result<AppliedClockChange, String>> {
        let offsets = *self.skewed.lock().get(&node)?;
        let Some(offsets) = offsets else {
            // The process with the wrong clocks has exited.
            self.skewed.lock().remove(&node);
            return None;
        };
        // Monotonic clocks of different processes cannot be compared, so only the rate is taken over.
        let to = Jump::To(offsets.wall_at(Instant::now()));
        let wall = ClockChange { jump: to, rate_ppm: offsets.wall.rate_ppm };
        let monotonic = ClockChange { rate_ppm: offsets.monotonic.rate_ppm, ..ClockChange::STEADY };
        Some(self.change(node, pid, wall, monotonic))
    }

    fn change(
        &self,
        node: NodeId,
        pid: Pid,
        wall: ClockChange,
        monotonic: ClockChange,
    ) -> Result<AppliedClockChange, String> {
        *self.changes.lock().entry(node).or_default() += 1;
        let begin = Instant::now();
        let change = change(begin, self.control.change_clocks(node, pid, wall, monotonic)?);
        self.skewed.lock().insert(node, Some(change.new));
        Ok(change)
    }

    /// Returns the number of the latest change or repair of a node's clocks.
    fn latest_change(&self, node: NodeId) -> Option<u64> {
        self.changes.lock().get(&node).copied()
    }

    /// Returns the nodes with a clock fault.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.skewed.lock().keys().copied().collect()
    }

    /// Removes the clock fault of a node, whose next process will have true clocks in any case. Returns how
    /// the clocks of its current process ran before and after; `None` if they were not changed.
    ///
    /// # Errors
    /// If its process has exited or can no longer be traced. The next repair tries again, unless the node was
    /// restarted.
    pub fn repair(&self, node: NodeId) -> Option<Result<AppliedClockChange, String>> {
        *self.skewed.lock().get_mut(&node)? = None;
        *self.changes.lock().entry(node).or_default() += 1;
        let begin = Instant::now();
        let restored = self.control.restore_clocks(node);
        if !matches!(restored, Some(Err(_))) {
            self.skewed.lock().remove(&node);
        }
        Some(restored?.map(|changed| change(begin, changed)))
    }
}

/// Adds a time to the clocks before and after a change. They were read between `begin` and now, so the
/// midpoint is used, with half of the interval as the uncertainty.
fn change(begin: Instant, (old, new): ClocksBeforeAfter) -> AppliedClockChange {
    let uncertainty = begin.elapsed() / 2;
    let since = begin + uncertainty;
    let [old, new] = [old, new].map(|ClockShifts { wall, monotonic }| ClockOffsets {
        since,
        uncertainty,
        wall,
        monotonic,
    });
    AppliedClockChange { old, new }
}

/// How long it may take until a change is observed.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

/// A node whose clocks were changed, with what is needed to observe the change in the times that the node
/// reports.
pub struct SkewedNode {
    node: Arc<Node>,
    pid: Pid,
    change: AppliedClockChange,
    /// What its clocks showed before the change.
    before: Option<ClockSample>,
    /// What its clocks showed right after the change, before the next fault could change them again.
    after: Option<ClockSample>,
    injector: Arc<Injector>,
    /// Which change of the node's clocks this is.
    number: Option<u64>,
}

/// Changes the clocks of these nodes: they jump by `jump_ms`, and then run at `rate_ppm` (1,000,000 is the
/// true rate).
pub async fn skew(injector: &Arc<Injector>, nodes: &[NodeId], jump_ms: i64, rate_ppm: u32) -> PendingResult {
    // The kernel compares deadlines with the true monotonic clock. If a program's monotonic clock drifted,
    // each wait on a condition variable would be wrong by the accumulated drift, even after the repair. The
    // reference node is not affected, because it waits for durations. The simulator keeps the deadlines
    // itself.
    let has_true_deadlines =
        injector.cluster.system.starts_other_programs() && injector.cluster.hosts.simulation().is_none();
    let monotonic_rate_ppm = if has_true_deadlines { TRUE_RATE } else { rate_ppm };
    if has_true_deadlines {
        injector.clock_faults.warning.call_once(|| tracing::warn!("{LIMITS}"));
    }

    let mut skewed = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes.iter().filter_map(|id| injector.cluster.nodes.get(id)) {
        let id = node.id();
        let Some(pid) = running(node) else {
            skipped.push(format!("{id} was down"));
            continue;
        };
        let before = read_before_change(node, pid).await;
        let jump_ns = jump_ms.saturating_mul(1_000_000);
        let changing = injector.run_blocking(move |injector| {
            injector.clock_faults.change_clocks(id, pid, jump_ns, rate_ppm, monotonic_rate_ppm)
        });
        match changing.await {
            Ok(change) => {
                // A node that did not respond before would delay later faults a second time.
                let after = if before.is_some() { node.read_clocks(pid).await } else { None };
                skewed.push(SkewedNode { before, after, ..SkewedNode::new(injector, node, pid, change) });
            }
            Err(why) => skipped.push(format!("{id} was skipped: {why}")),
        }
    }
    if skewed.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    Box::pin(observe_all(skewed, notes(skipped), Vec::new()))
}

/// Repairs all clock faults: every node reads the true clocks again.
pub async fn repair(injector: &Arc<Injector>) -> PendingResult {
    let mut restored = Vec::new();
    let mut seen = Vec::new();
    let mut doubts = Vec::new();
    for node in injector.clock_faults.nodes().iter().filter_map(|id| injector.cluster.nodes.get(id)) {
        let id = node.id();
        let pid = running(node);
        let before = match pid {
            Some(pid) => read_before_change(node, pid).await,
            None => None,
        };
        let repaired = injector.run_blocking(move |injector| injector.clock_faults.repair(id).transpose());
        match (repaired.await, pid) {
            (Ok(Some(change)), Some(pid)) => {
                restored.push(SkewedNode { before, ..SkewedNode::new(injector, node, pid, change) });
            }
            (_, was) if running(node) != was => seen.push(starts_with_true_clocks(id)),
            (_, None) => seen.push(starts_with_true_clocks(id)),
            (Ok(None), _) => {}
            (Err(why), _) => doubts.push(format!("{id}: {why}")),
        }
    }
    if restored.is_empty() && doubts.is_empty() && seen.is_empty() {
        return nothing_to_do("no clock was changed");
    }
    Box::pin(observe_all(restored, seen, doubts))
}

/// Reads the clocks of a node, with up to three attempts: a busy node may miss a request, and no reading
/// after the change can replace this one.
async fn read_before_change(node: &Arc<Node>, pid: Pid) -> Option<ClockSample> {
    for _ in 0..3 {
        let sample = node.read_clocks(pid).await;
        if sample.is_some() || node.state(|state| state.paused) {
            return sample;
        }
    }
    None
}

fn starts_with_true_clocks(node: NodeId) -> Evidence {
    fact!("repaired", "{node} is down and will start with true clocks", node)
}

/// Applies the clock fault of a restarted node to the node's new process `pid`. Returns what is needed to
/// observe the effect; `None` if the node has no clock fault.
///
/// # Errors
/// If the clocks cannot be changed: a text that says so, for the result of the start.
pub async fn reapply(
    injector: &Arc<Injector>,
    node: &Arc<Node>,
    pid: Pid,
) -> Option<Result<SkewedNode, String>> {
    let id = node.id();
    let changing = injector.run_blocking(move |injector| injector.clock_faults.reapply(id, pid).transpose());
    Some(match changing.await.transpose()? {
        Ok(change) => Ok(SkewedNode::new(injector, node, pid, change)),
        Err(why) => Err(format!("{id} runs with true clocks, because they could not be changed: {why}")),
    })
}

/// Returns the process of a node, unless it is down.
fn running(node: &Node) -> Option<Pid> {
    node.state(ProcessState::running_pid)
}

/// Observes all nodes at the same time.
async fn observe_all(nodes: Vec<SkewedNode>, mut seen: Vec<Evidence>, mut doubts: Vec<String>) -> Injection {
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
    /// Begins to observe the latest change of a node's clocks.
    fn new(injector: &Arc<Injector>, node: &Arc<Node>, pid: Pid, change: AppliedClockChange) -> SkewedNode {
        let number = injector.clock_faults.latest_change(node.id());
        let injector = Arc::clone(injector);
        SkewedNode { node: Arc::clone(node), pid, change, before: None, after: None, injector, number }
    }

    /// Reads the node's clocks until they show a time that they would not show without the change. Returns
    /// the evidence: how far the clocks are ahead, and at which rates they run.
    ///
    /// # Errors
    /// If they show another time, or none: a text that says so, for the fault's result.
    pub async fn observe(self) -> Result<Evidence, String> {
        let deadline = Instant::now() + OBSERVATION_TIMEOUT;
        let mut readings = ClockReadings::new(self.node.id(), self.change, self.before);
        if let Some(result) = self.after.and_then(|sample| readings.add(sample)) {
            return result;
        }
        loop {
            let sample = self.node.read_clocks(self.pid).await;
            // A reading after the next change is no evidence of this one, even if a strobe has returned to
            // the same state.
            let is_replaced = self.injector.clock_faults.latest_change(self.node.id()) != self.number;
            if is_replaced {
                return readings.result().map_err(|why| format!("{why} before the next change"));
            }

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::refusing_control::RefusingControl;

    #[test]
    fn a_clock_that_could_not_be_restored_is_restored_by_the_next_attempt_or_a_restart() {
        let (requests, control) = RefusingControl::new();
        let clocks = ClockFaults::new(control);
        let node = NodeId(1);
        let pid = Pid::from_raw(7);
        let fail_to_repair = || {
            clocks.change_clocks(node, pid, 5, TRUE_RATE, TRUE_RATE).unwrap();
            requests.refuse(true);
            assert_eq!(clocks.repair(node), Some(Err("refused".to_owned())));
            requests.refuse(false);
            assert_eq!(clocks.nodes(), [node]);
        };
        fail_to_repair();
        assert!(matches!(clocks.repair(node), Some(Ok(_))));
        assert_eq!((clocks.nodes(), clocks.repair(node)), (Vec::new(), None));
        fail_to_repair();
        assert_eq!(clocks.reapply(node, pid), None, "the new process has true clocks");
        assert_eq!(clocks.nodes(), []);
    }

    #[test]
    fn a_clock_gains_or_loses_time_at_its_rate() {
        let since = Instant::now();
        let wall = Shift { ahead_ns: 5_000, rate_ppm: 1_200_000 };
        let offsets = ClockOffsets {
            since,
            uncertainty: Duration::from_millis(10),
            wall,
            monotonic: Shift { ahead_ns: 0, rate_ppm: 0 },
        };
        assert_eq!(offsets.wall_at(since), 5_000);
        assert_eq!(offsets.wall_at(since + Duration::from_micros(10)), 7_000);
        assert_eq!(offsets.wall_at(since - Duration::from_micros(10)), 3_000);
        assert_eq!(offsets.monotonic_at(since + Duration::from_micros(10)), -10_000);
        assert_eq!(offsets.uncertainty_ns(), 10_000_000, "a stopped clock loses all of the uncertain time");
    }
}
