//! Resource limits. A limit counts as installed when the kernel's statistics show that the node reached it.
//!
//! A node is limited through its cgroup, and has at most one limit: CPU time, memory, or a freeze. The
//! statistics of the cgroup are read when the limit is set, and then polled until they show a throttled
//! period, a failed allocation, or the frozen state. A limit is set again when its node restarts.

use super::{Injector, PendingResult, at_once, conclusion, notes, processes};
use crate::control::node_control::NodeControl;
use crate::node::{Node, ProcessState};
use crate::run_id::RunId;
use history::{Evidence, Injection, NodeId, Pressure, fact};
use linux::cgroup::{CgroupStats, Limit};
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Limits the CPU time or memory of nodes, or freezes them, and records these limits so that they also apply
/// after a restart. All methods may block briefly.
pub struct ResourceLimits {
    /// Sets and removes the limits.
    control: Arc<dyn NodeControl>,
    limits: Mutex<BTreeMap<NodeId, NodeLimit>>,
}

/// The limit of one node.
#[derive(Debug, Clone, Copy)]
struct NodeLimit {
    pressure: Pressure,
    /// Whether the limit is set again after a restart. It is false if the removal of the limit has failed.
    lasts: bool,
}

impl ResourceLimits {
    /// Creates the state of a cluster without limits.
    pub fn new(control: Arc<dyn NodeControl>) -> ResourceLimits {
        ResourceLimits { control, limits: Mutex::default() }
    }

    /// Limits a resource of a node, in place of an earlier limit of any resource. `pid` is the node's
    /// process, whose descendants are limited as well, and `pressure` says which resource is limited, and how
    /// far. Returns the kernel's statistics of the node's cgroup at that moment.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn limit(&self, node: NodeId, pid: Pid, pressure: Pressure) -> Result<CgroupStats, String> {
        let mut limits = self.limits.lock();
        let limited = self.control.limit_resource(node, pid, limit(pressure));
        if limited.is_ok() {
            limits.insert(node, NodeLimit { pressure, lasts: true });
        } else if self.control.remove_limit(node).is_ok() {
            limits.remove(&node);
        } else {
            // It is unknown whether the earlier limit remains or the new one.
            limits.entry(node).or_insert(NodeLimit { pressure, lasts: false }).lasts = false;
        }
        limited
    }

    /// Returns the current limit of a node, which also applies after a restart; `None` if no resource of it
    /// is limited.
    pub fn of(&self, node: NodeId) -> Option<Pressure> {
        self.limits.lock().get(&node).filter(|limit| limit.lasts).map(|limit| limit.pressure)
    }

    /// Returns the kernel's current statistics of a node's cgroup; `None` if no resource of the node
    /// is limited.
    ///
    /// # Errors
    /// If the group no longer exists.
    pub fn stats(&self, node: NodeId) -> Option<Result<CgroupStats, String>> {
        self.of(node).map(|_| self.control.limit_stats(node))
    }

    /// Whether a node is frozen. It does not react to signals then.
    pub fn is_frozen(&self, node: NodeId) -> bool {
        self.limits.lock().get(&node).is_some_and(|limit| limit.pressure == Pressure::Freeze)
    }

    /// Thaws a node if it is frozen, so that it can be killed.
    pub fn thaw(&self, node: NodeId) {
        if self.is_frozen(node)
            && let Err(why) = self.remove(node)
        {
            tracing::error!("{node} stays frozen: {why}");
        }
    }

    /// Removes all limits. Returns each limited node with its limit, and whether that could be removed. If
    /// not, the next call tries again.
    pub fn remove_all(&self) -> Vec<(NodeId, Pressure, Result<(), String>)> {
        let limits = self.limits.lock().clone();
        limits.into_iter().map(|(node, limit)| (node, limit.pressure, self.remove(node))).collect()
    }

    fn remove(&self, node: NodeId) -> Result<(), String> {
        let removed = self.control.remove_limit(node);
        let mut limits = self.limits.lock();
        if removed.is_ok() {
            limits.remove(&node);
        } else if let Some(limit) = limits.get_mut(&node) {
            limit.lasts = false;
        }
        removed
    }
}

/// Checks whether the resources of nodes can be limited on this machine, by limiting a process of this
/// program.
///
/// # Errors
/// If they cannot: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    agent::check_limits(&RunId::group_name("probe")?)
}

fn limit(pressure: Pressure) -> Limit {
    match pressure {
        Pressure::Cpu { permille } => Limit::Cpu { permille },
        Pressure::Memory { spare_kib } => Limit::Memory { spare: u64::from(spare_kib) << 10 },
        Pressure::Freeze => Limit::Freeze,
    }
}

/// How long it may take until a limit has an effect.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits the CPU time or memory of these nodes, or freezes them, as `pressure` says.
pub async fn limit_nodes(injector: &Arc<Injector>, nodes: &[NodeId], pressure: Pressure) -> PendingResult {
    let mut limited = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes.iter().filter_map(|id| injector.cluster.nodes.get(id)) {
        match limit_node(injector, node, pressure).await {
            Ok(before) => limited.push((node.id(), before)),
            Err(why) => skipped.push(why),
        }
    }
    if limited.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    let injector = Arc::clone(injector);
    Box::pin(async move {
        let mut seen = notes(skipped);
        let mut unaffected = Vec::new();
        let deadline = Instant::now() + OBSERVATION_TIMEOUT;
        let note_count = seen.len();
        for (id, before) in limited {
            match observe_effect(&injector, id, pressure, before, deadline).await {
                Ok(what) => seen.push(what),
                Err(why) => unaffected.push(why),
            }
        }
        // One node that reached its limit shows that the fault works; the others have not reached theirs yet.
        if seen.len() == note_count {
            conclusion(seen, unaffected)
        } else {
            conclusion([seen, notes(unaffected)].concat(), Vec::new())
        }
    })
}

/// Limits the resources of a restarted node as before the restart. Returns a text that says so, for the
/// result of the start; `None` if the node had no limit.
///
/// # Errors
/// If the limit cannot be set: a text that says so, for the result of the start.
pub async fn reapply(injector: &Arc<Injector>, node: &Arc<Node>) -> Option<Result<Evidence, String>> {
    let pressure = injector.resource_limits.of(node.id())?;
    let limited = limit_node(injector, node, pressure).await;
    Some(limited.map(|_| fact!("limited", "{node} is limited again: {pressure}", node = node.id())))
}

async fn limit_node(
    injector: &Arc<Injector>,
    node: &Node,
    pressure: Pressure,
) -> Result<CgroupStats, String> {
    let id = node.id();
    let pid = node.state(ProcessState::running_pid).ok_or_else(|| format!("{id} was down"))?;
    let limiting = injector.run_blocking(move |injector| injector.resource_limits.limit(id, pid, pressure));
    limiting.await.map_err(|why| format!("{id} was skipped: {why}"))
}

/// Waits until the kernel reports that the node reached its limit, and describes that.
async fn observe_effect(
    injector: &Injector,
    node: NodeId,
    pressure: Pressure,
    before: CgroupStats,
    deadline: Instant,
) -> Result<Evidence, String> {
    loop {
        let now = match injector.resource_limits.stats(node) {
            Some(Ok(now)) => now,
            // A container's cgroup is removed with the container, also if the kernel has killed that
            // for lack of memory.
            Some(Err(why)) => return Err(format!("{node}: {why}")),
            None => return Err(format!("the limit of {node} was removed before it had an effect")),
        };
        // If another fault has changed the limit in the meantime, the kernel's counters may have restarted.
        let periods = now.throttled.saturating_sub(before.throttled);
        let failed = now.failures.saturating_sub(before.failures);
        match pressure {
            Pressure::Cpu { .. } if periods > 0 => {
                return Ok(fact!(
                    "throttled",
                    "{node} gets {pressure}, and was throttled in {periods} periods so far",
                    node,
                    periods
                ));
            }
            Pressure::Memory { .. } if failed > 0 => {
                let used_kib = now.usage >> 10;
                let limit_kib = now.most >> 10;
                return Ok(fact!(
                    "out-of-memory",
                    "{node} uses {used_kib} of {limit_kib} KiB, and failed to get more {failed} times so far",
                    node,
                    used_kib,
                    limit_kib,
                    failed
                ));
            }
            Pressure::Freeze if now.frozen => {
                return Ok(fact!("frozen", "{node}'s cgroup is frozen", node));
            }
            _ => {}
        }
        if Instant::now() >= deadline {
            let why = if pressure == Pressure::Freeze { "it was not frozen" } else { "it did not need more" };
            return Err(format!(
                "the limit of {node} ({pressure}) had no effect within {} ms: {why}",
                OBSERVATION_TIMEOUT.as_millis()
            ));
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Removes all limits, and starts the nodes that the kernel has killed for lack of memory.
pub async fn repair(injector: &Arc<Injector>) -> PendingResult {
    let limited = match injector.run_blocking(|injector| Ok(injector.resource_limits.remove_all())).await {
        Ok(limited) => limited,
        Err(why) => return at_once(Injection::Doubtful(why)),
    };
    let mut seen = Vec::new();
    let mut doubts = Vec::new();
    let mut killed_by_limit = Vec::new();
    if limited.is_empty() {
        seen.push(fact!("nothing-to-do", "no node had a resource limit"));
    }
    for (node, pressure, released) in limited {
        match released {
            Ok(()) => seen.push(fact!("repaired", "{node} has no resource limit any more", node)),
            Err(why) => doubts.push(format!("{node}: {why}")),
        }
        if matches!(pressure, Pressure::Memory { .. }) {
            killed_by_limit.push(node);
        }
    }
    let down = injector.cluster.members_where(|state| !state.runs() && !state.killed && !state.starting);
    killed_by_limit.retain(|node| down.contains(node));
    processes::start_after_repair(injector, killed_by_limit, seen, doubts).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::refusing_control::RefusingControl;

    #[test]
    fn a_limit_that_could_not_be_removed_is_removed_by_the_next_attempt() {
        let (requests, control) = RefusingControl::new();
        let limits = ResourceLimits::new(control);
        let node = NodeId(1);
        let pid = Pid::from_raw(7);
        limits.limit(node, pid, Pressure::Freeze).unwrap();
        requests.refuse(true);
        limits.thaw(node);
        assert!(limits.is_frozen(node) && limits.of(node).is_none(), "it does not apply after a restart");
        assert!(limits.limit(node, pid, Pressure::Cpu { permille: 1 }).is_err());
        assert_eq!(limits.remove_all(), [(node, Pressure::Freeze, Err("refused".to_owned()))]);
        requests.refuse(false);
        assert_eq!(limits.remove_all(), [(node, Pressure::Freeze, Ok(()))]);
        assert_eq!(limits.remove_all(), []);
    }
}
