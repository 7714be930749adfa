//! Disk faults: power cuts, I/O errors and slow syncs. One counts as installed when a request was affected.
//!
//! Power cuts and disk faults need lossy disks, which must be mounted before the nodes start. Other runs have none,
//! because every request to such a disk goes through this program.

use super::{PendingResult, Watched, at_once, conclusion, installed, processes};
use crate::cluster_state::ClusterState;
use crate::control::node_control::NodeControl;
use crate::node::{EXIT_TIMEOUT, was_killed};
use cluster::HarnessError;
use history::{DiskFault, Injection, NodeId, Rng, Unsynced};
use linux::disk::{DiskCounters, DiskFaults, PowerCutLosses};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// The lossy disks of the nodes: file systems over the data directories that lose unsynced data on a power cut and can
/// inject I/O errors. All methods may block.
pub struct LossyDisks {
    /// Mounts the disks and injects their faults.
    pub control: Arc<dyn NodeControl>,
    mounted: Mutex<Mounted>,
}

struct Mounted {
    lossy: BTreeSet<NodeId>,
    /// The disks that had a fault since the last repair.
    faulty: BTreeSet<NodeId>,
    /// The nodes with disks that had a fault and were repaired.
    repaired: BTreeSet<NodeId>,
    /// Decides what each power cut loses.
    rng: Rng,
}

impl LossyDisks {
    /// Creates the state of a cluster without lossy disks. `control` mounts them, and `rng` decides what a power cut loses.
    pub fn new(control: Arc<dyn NodeControl>, rng: Rng) -> LossyDisks {
        LossyDisks {
            control,
            mounted: Mutex::new(Mounted {
                lossy: BTreeSet::new(),
                faulty: BTreeSet::new(),
                repaired: BTreeSet::new(),
                rng,
            }),
        }
    }

    /// Mounts a lossy disk over a node's data directory.
    ///
    /// # Errors
    /// If it cannot be mounted.
    pub fn mount(&self, node: NodeId, data: &Path) -> Result<(), HarnessError> {
        self.control.mount_disk(node, data).map_err(|why| {
            let error = HarnessError::new(format!("prepare {node} for crash and disk faults"), why);
            error.advise("`tribunal doctor` shows whether these faults are available, and what they need")
        })?;
        self.mounted().lossy.insert(node);
        Ok(())
    }

    /// Whether a node has a lossy disk, which power cuts and disk faults need.
    pub fn has(&self, node: NodeId) -> bool {
        self.mounted().lossy.contains(&node)
    }

    /// Cuts the power of a stopped node's disk. Unsynced writes are all lost, or torn: any part of them survives.
    /// `unsynced` selects one of the two; `None` selects at random. Returns which it was, and how much was lost.
    ///
    /// # Errors
    /// If the node has no lossy disk, or the underlying file system fails.
    pub fn cut_power(
        &self,
        node: NodeId,
        unsynced: Option<Unsynced>,
    ) -> Result<(Unsynced, PowerCutLosses), String> {
        let (clean, seed) = {
            let mut mounted = self.mounted();
            (mounted.rng.coin(0.5), mounted.rng.bits())
        };
        let unsynced = unsynced.unwrap_or(if clean { Unsynced::Lost } else { Unsynced::Torn });
        let tear = (unsynced == Unsynced::Torn).then_some(seed);
        self.control.cut_power(node, tear).map(|lost| (unsynced, lost))
    }

    /// Injects a fault into a node's lossy disk, in place of an earlier one. Returns how many requests and errors the disk has
    /// had from its mounting until this fault.
    ///
    /// # Errors
    /// If the node has no lossy disk, or it cannot be changed.
    pub fn set_disk_faults(&self, node: NodeId, fault: DiskFault) -> Result<DiskCounters, String> {
        self.mounted().faulty.insert(node);
        self.control.set_disk_faults(node, disk_faults(fault))
    }

    /// Repairs every disk that had a fault since it was last repaired. Returns the nodes with such disks, and whether each
    /// could be repaired.
    pub fn repair(&self) -> Vec<(NodeId, Result<(), String>)> {
        let faulty = self.mounted().faulty.clone();
        let repair = |node| {
            let repaired = self.control.set_disk_faults(node, DiskFaults::default()).map(drop);
            if repaired.is_ok() {
                self.mounted().faulty.remove(&node);
            }
            (node, repaired)
        };
        faulty.into_iter().map(repair).collect()
    }

    /// Records that the disks of these nodes were repaired, and returns all nodes for which that was ever so.
    pub fn record_repaired(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let mut mounted = self.mounted();
        mounted.repaired.extend(nodes);
        mounted.repaired.clone()
    }

    fn mounted(&self) -> MutexGuard<'_, Mounted> {
        self.mounted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn disk_faults(fault: DiskFault) -> DiskFaults {
    let healthy = DiskFaults::default();
    match fault {
        DiskFault::ReadErrors => DiskFaults { fail_reads: true, ..healthy },
        DiskFault::WriteErrors => DiskFaults { fail_writes: true, ..healthy },
        DiskFault::SyncErrors => DiskFaults { fail_syncs: true, ..healthy },
        DiskFault::Full => DiskFaults { full: true, ..healthy },
        DiskFault::SlowSyncs { delay_ms } => {
            DiskFaults { sync_delay: Duration::from_millis(u64::from(delay_ms)), ..healthy }
        }
    }
}

/// How long it may take until a disk fault affects a request.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a node without a lossy disk is left out.
const ORDINARY: &str = "has an ordinary disk, without the file system that crash and disk faults need";

/// Cuts the power of these nodes: kills them, and discards all or a part of their unsynced data, as `unsynced` says; `None`
/// chooses at random. Later faults wait until this is done, because a node must not be started before.
pub async fn crash(
    cluster: &Arc<ClusterState>,
    nodes: &[NodeId],
    unsynced: Option<Unsynced>,
) -> PendingResult {
    let (lossy, ordinary): (Vec<NodeId>, Vec<NodeId>) =
        nodes.iter().partition(|id| cluster.lossy_disks.has(**id));
    // Until their unsynced data is discarded, no other task may start them.
    let mut blocked = Vec::new();
    for node in cluster.nodes.values().filter(|node| lossy.contains(&node.id())) {
        blocked.push(node.block_starts().await);
    }
    lossy.iter().for_each(|id| cluster.resource_limits.thaw(*id));
    let (killed, mut seen) = processes::signal_nodes(cluster, &lossy, "already down", |node| node.kill());
    seen.extend(ordinary.iter().map(|id| format!("{id} {ORDINARY}")));
    if killed.is_empty() {
        return at_once(super::skipped(&seen));
    }
    let mut doubts = Vec::new();
    for (node, process) in killed {
        let (id, pid) = (node.id(), process.pid);
        match process.wait_for_exit(EXIT_TIMEOUT).await {
            Some(end) if was_killed(end) => {}
            Some(end) => doubts.push(format!("{id}, process {pid}, exited before it was killed: {end}")),
            None => {
                doubts.push(format!("{id}, process {pid}, did not exit within {} s", EXIT_TIMEOUT.as_secs()));
                continue;
            }
        }
        match power_cut(cluster, id, unsynced).await {
            Ok(lost) => seen.push(format!("{id}: process {pid} was killed; {lost}")),
            Err(why) => doubts.push(format!("{id}: process {pid} was killed; {why}")),
        }
    }
    at_once(conclusion(seen, doubts))
}

async fn power_cut(
    cluster: &Arc<ClusterState>,
    node: NodeId,
    unsynced: Option<Unsynced>,
) -> Result<String, String> {
    let shared = Arc::clone(cluster);
    match spawn_blocking(move || shared.lossy_disks.cut_power(node, unsynced)).await {
        Ok(Ok((Unsynced::Lost, lost))) => Ok(lost.to_string()),
        Ok(Ok((Unsynced::Torn, lost))) => Ok(format!("torn: {lost}")),
        Ok(Err(why)) => Err(why),
        Err(panic) => Err(format!("{panic}; please report this bug")),
    }
}

/// Injects a fault into the disks of these nodes, such as I/O errors. Nodes without a lossy disk are skipped. The result is
/// known when the fault has affected a request.
pub async fn set_disk_faults(
    cluster: &Arc<ClusterState>,
    nodes: &[NodeId],
    fault: DiskFault,
) -> PendingResult {
    let (mut faulty, mut skipped) = (Vec::new(), Vec::new());
    for node in nodes.iter().copied() {
        if !cluster.lossy_disks.has(node) {
            skipped.push(format!("{node} {ORDINARY}"));
            continue;
        }
        let shared = Arc::clone(cluster);
        match spawn_blocking(move || shared.lossy_disks.set_disk_faults(node, fault)).await {
            Ok(Ok(before)) => faulty.push((node, before)),
            Ok(Err(error)) => skipped.push(format!("{node} was skipped: {error}")),
            Err(panic) => skipped.push(format!("{node} was skipped: {panic}; please report this bug")),
        }
    }
    if faulty.is_empty() {
        return at_once(super::skipped(&skipped));
    }
    let cluster = Arc::clone(cluster);
    Box::pin(async move {
        let (mut seen, mut doubts, mut watched) = (Vec::new(), Vec::new(), Watched::default());
        for (node, before) in faulty {
            match observe_effect(&cluster, node, before, &mut watched).await {
                Some(what) => seen.push(format!("{node}'s disk: {fault}; {what} so far")),
                None => doubts.push(format!(
                    "{node}'s disk: {fault}, but no request was affected within {} ms",
                    OBSERVATION_TIMEOUT.as_millis()
                )),
            }
        }
        // One affected disk shows that the fault works; the other disks were just not used yet.
        match seen.is_empty() {
            true => conclusion(skipped, doubts),
            false => installed([seen, doubts, skipped].concat().join("; ")),
        }
    })
}

/// Waits until a disk fault has affected a request.
async fn observe_effect(
    cluster: &Arc<ClusterState>,
    node: NodeId,
    before: DiskCounters,
    watched: &mut Watched,
) -> Option<String> {
    loop {
        let shared = Arc::clone(cluster);
        let now = spawn_blocking(move || shared.lossy_disks.control.disk_counters(node)).await.ok()?.ok()?;
        let errors = now.errors.saturating_sub(before.errors);
        let slow = now.delayed_syncs.saturating_sub(before.delayed_syncs);
        match (errors, slow) {
            (0, 0) if watched.0 >= OBSERVATION_TIMEOUT => return None,
            (0, 0) => watched.pause(Duration::from_millis(10)).await,
            (0, slow) => return Some(format!("{slow} syncs were slow")),
            (errors, _) => return Some(format!("{errors} requests failed")),
        }
    }
}

/// Repairs every disk, and starts the nodes that have exited because of a disk fault. The result is known when they serve
/// clients; it is doubtful if a disk could not be repaired or a node not started.
pub async fn repair(cluster: &Arc<ClusterState>) -> PendingResult {
    let shared = Arc::clone(cluster);
    let disks = match spawn_blocking(move || shared.lossy_disks.repair()).await {
        Ok(disks) => disks,
        Err(panic) => return at_once(Injection::Doubtful(format!("{panic}; please report this bug"))),
    };
    let (mut repaired, mut doubts) = (Vec::new(), Vec::new());
    for (node, result) in disks {
        match result {
            Ok(()) => repaired.push(node),
            Err(why) => doubts.push(format!("the disk of {node} could not be repaired: {why}")),
        }
    }
    let names: Vec<String> = repaired.iter().map(NodeId::to_string).collect();
    let seen = match (names.is_empty(), doubts.is_empty()) {
        (false, _) => vec![format!("the disks of {} work again", names.join(" "))],
        (true, true) => vec!["no disk had a fault".to_owned()],
        (true, false) => Vec::new(),
    };
    let mut stopped = cluster.members_where(|state| !state.runs() && !state.killed);
    // A node may exit because of an I/O error only after the repair of its disk. Then the next repair has to start it.
    let ever_repaired = cluster.lossy_disks.record_repaired(&repaired);
    stopped.retain(|node| ever_repaired.contains(node));
    processes::start_after_repair(cluster, stopped, seen, doubts).await
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::refusing_control::RefusingControl;

    #[test]
    fn a_disk_that_could_not_be_repaired_is_repaired_by_the_next_attempt() {
        let (requests, control) = RefusingControl::new();
        let disks = LossyDisks::new(control, Rng::new(1));
        for node in [1, 2] {
            disks.set_disk_faults(NodeId(node), DiskFault::Full).unwrap();
        }
        requests.refuse(true);
        let refused = || Err("refused".to_owned());
        assert_eq!(disks.repair(), [(NodeId(1), refused()), (NodeId(2), refused())]);
        requests.refuse(false);
        assert_eq!(disks.repair(), [(NodeId(1), Ok(())), (NodeId(2), Ok(()))]);
        assert_eq!(disks.repair(), []);
    }
}
