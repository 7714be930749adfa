//! The resource limits of the nodes.

use crate::docker::RunId;
use crate::node_control::NodeControl;
use history::{NodeId, Pressure};
use linux::cgroup::{self, CgroupError, CgroupStats, Limit};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Limits the CPU time or memory of nodes, or freezes them, and records these limits so that they also apply after a
/// restart. All methods may block briefly.
pub struct ResourceLimits {
    /// Sets and removes the limits.
    control: Arc<dyn NodeControl>,
    limits: Mutex<BTreeMap<NodeId, NodeLimit>>,
}

/// The limit of one node.
#[derive(Debug, Clone, Copy)]
struct NodeLimit {
    pressure: Pressure,
    /// Whether it also applies after a restart. It does not if it was to be removed, but could not be.
    lasts: bool,
}

impl ResourceLimits {
    /// Creates the state of a cluster without limits.
    pub fn new(control: Arc<dyn NodeControl>) -> ResourceLimits {
        ResourceLimits { control, limits: Mutex::default() }
    }

    /// Limits a resource of a node, in place of an earlier limit of any resource. `pid` is the node's process, whose
    /// descendants are limited as well, and `pressure` says which resource is limited, and how far. Returns the kernel's
    /// statistics of the node's control group at that moment.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn limit(&self, node: NodeId, pid: Pid, pressure: Pressure) -> Result<CgroupStats, String> {
        let mut limits = self.lock();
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

    /// Returns the current limit of a node, which also applies after a restart; `None` if no resource of it is limited.
    pub fn of(&self, node: NodeId) -> Option<Pressure> {
        self.lock().get(&node).filter(|limit| limit.lasts).map(|limit| limit.pressure)
    }

    /// Returns the kernel's current statistics of a node's control group; `None` if no resource of the node is limited.
    ///
    /// # Errors
    /// If the group no longer exists.
    pub fn stats(&self, node: NodeId) -> Option<Result<CgroupStats, String>> {
        self.of(node).map(|_| self.control.limit_stats(node))
    }

    /// Whether a node is frozen. It does not react to signals then.
    pub fn is_frozen(&self, node: NodeId) -> bool {
        self.lock().get(&node).is_some_and(|limit| limit.pressure == Pressure::Freeze)
    }

    /// Thaws a node if it is frozen, so that it can be killed.
    pub fn thaw(&self, node: NodeId) {
        if self.is_frozen(node)
            && let Err(why) = self.remove(node)
        {
            tracing::error!("{node} stays frozen: {why}");
        }
    }

    /// Removes all limits. Returns each limited node with its limit, and whether that could be removed. If not, the next
    /// call tries again.
    pub fn remove_all(&self) -> Vec<(NodeId, Pressure, Result<(), String>)> {
        let limits = self.lock().clone();
        let remove = |(node, limit): (NodeId, NodeLimit)| (node, limit.pressure, self.remove(node));
        limits.into_iter().map(remove).collect()
    }

    fn remove(&self, node: NodeId) -> Result<(), String> {
        let removed = self.control.remove_limit(node);
        let mut limits = self.lock();
        if removed.is_ok() {
            limits.remove(&node);
        } else if let Some(limit) = limits.get_mut(&node) {
            limit.lasts = false;
        }
        removed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, NodeLimit>> {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Checks whether the resources of nodes can be limited on this machine, by limiting a process of this program.
///
/// # Errors
/// If they cannot: why, and what to do about it.
pub fn check_support() -> Result<(), String> {
    let probe = RunId::group_name("probe")?;
    [Pressure::Cpu { permille: 100 }, Pressure::Memory { spare_kib: 1 << 20 }, Pressure::Freeze]
        .into_iter()
        .try_for_each(|pressure| cgroup::check_support(&probe, limit(pressure)))
}

/// Removes the control groups by which ended runs limited their nodes, for `tribunal clean`. Returns their paths.
///
/// # Errors
/// If one cannot be removed.
pub fn clean() -> Vec<Result<PathBuf, CgroupError>> {
    remove_groups(RunId::is_over)
}

/// Removes the control groups by which the runs that `of` selects limited their nodes. Returns their paths.
///
/// # Errors
/// If one cannot be removed.
pub fn remove_groups(of: impl Fn(RunId) -> bool) -> Vec<Result<PathBuf, CgroupError>> {
    let selected = |group: &PathBuf| {
        let name = group.file_name().and_then(|name| name.to_str());
        name.and_then(RunId::parse).is_some_and(&of)
    };
    let groups = cgroup::find(crate::docker::LABEL).into_iter().filter(selected);
    groups.map(|group| cgroup::remove_group(&group).map(|()| group)).collect()
}

fn limit(pressure: Pressure) -> Limit {
    match pressure {
        Pressure::Cpu { permille } => Limit::Cpu { permille },
        Pressure::Memory { spare_kib } => Limit::Memory { spare: u64::from(spare_kib) << 10 },
        Pressure::Freeze => Limit::Freeze,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusing_control::RefusingControl;

    #[test]
    fn a_limit_that_could_not_be_removed_is_removed_by_the_next_attempt() {
        let (requests, control) = RefusingControl::new();
        let (limits, node, pid) = (ResourceLimits::new(control), NodeId(1), Pid::from_raw(7));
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
