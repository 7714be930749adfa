//! Disk faults: power cuts, I/O errors and slow syncs. One counts as installed when a request was affected.
//!
//! Power cuts and disk faults need lossy disks, which must be mounted before the nodes start. Other runs have
//! none, because every request to such a disk goes through this program.
//!
//! A power cut ([`crash`]) first silences the node's network and switches its disk off, so that nothing gets
//! out while the process is killed. When the process has exited, the disk discards its unsynced data. The
//! [`Reach`] of a power cut says whether the disk had files to act on, which decides whether the result is
//! doubtful.

use super::first_start::FirstStart;
use super::{Injector, PendingResult, Watched, at_once, conclusion, notes, processes};
use crate::control::node_control::NodeControl;
use crate::node::{EXIT_TIMEOUT, was_killed};
use agent::protocol::{DiskAnswer, DiskRequest};
use cluster::HarnessError;
use history::wording::joined;
use history::{DiskFault, Evidence, Injection, NodeId, Rng, Unsynced, fact};
use linux::disk::outside::Reach;
use linux::disk::{DiskCounters, DiskFaults, DiskModel, PowerCut};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The lossy disks of the nodes: file systems over the data directories that lose unsynced data on a power
/// cut and can inject I/O errors. All methods may block.
pub struct LossyDisks {
    /// Mounts the disks and injects their faults.
    control: Arc<dyn NodeControl>,
    mounted: Mutex<Mounted>,
}

struct Mounted {
    /// The nodes that have a lossy disk.
    lossy: BTreeSet<NodeId>,
    /// The disks that had a fault since the last repair.
    faulty: BTreeSet<NodeId>,
    /// The nodes with disks that had a fault and were repaired.
    repaired: BTreeSet<NodeId>,
    /// Decides what each power cut loses.
    rng: Rng,
    /// The first failure of a disk itself.
    failure: Option<HarnessError>,
    /// When the first start has ended, if power cuts are to name its files.
    started: Option<Instant>,
}

impl LossyDisks {
    /// Creates the state of a cluster without lossy disks. `control` mounts them, and `rng` decides what a
    /// power cut loses.
    pub fn new(control: Arc<dyn NodeControl>, rng: Rng) -> LossyDisks {
        LossyDisks {
            control,
            mounted: Mutex::new(Mounted {
                lossy: BTreeSet::new(),
                faulty: BTreeSet::new(),
                repaired: BTreeSet::new(),
                rng,
                failure: None,
                started: None,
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
        self.mounted.lock().lossy.insert(node);
        Ok(())
    }

    /// Makes everything on all lossy disks durable, and lets them follow this model.
    ///
    /// # Errors
    /// If one does not accept it.
    pub fn set_model(&self, model: DiskModel) -> Result<(), HarnessError> {
        let lossy = self.mounted.lock().lossy.clone();
        for node in lossy {
            self.control
                .request_of_disk(node, DiskRequest::SetModel(model))
                .map_err(|why| HarnessError::new(format!("give {node} the disk model {model}"), why))?;
        }
        Ok(())
    }

    /// Records that the cluster has become ready, with disks that follow this model.
    ///
    /// # Errors
    /// If a disk cannot be synced.
    pub fn end_first_start(&self, first_start: FirstStart, model: DiskModel) -> Result<(), HarnessError> {
        // In the simulator a reading takes time, which must not depend on the faults that follow.
        let now = Instant::now();
        match first_start {
            FirstStart::Synced | FirstStart::Killed(_) => {
                self.set_model(model).map_err(|error| self.check().unwrap_or(error))?
            }
            FirstStart::Unsynced => self.mounted.lock().started = Some(now),
            FirstStart::Untracked => {}
        }
        Ok(())
    }

    /// Asks every disk whether it has failed itself, and returns [`LossyDisks::failure`].
    pub fn check(&self) -> Option<HarnessError> {
        let lossy = self.mounted.lock().lossy.clone();
        for node in lossy {
            // A host that does not answer is reported elsewhere.
            if let Ok(DiskAnswer::Failed(why)) = self.control.request_of_disk(node, DiskRequest::Check) {
                let error = HarnessError::new(format!("simulate the disk of {node}"), why);
                self.mounted.lock().failure.get_or_insert(error.advise(DISK_FAILURE_ADVICE));
            }
        }
        self.failure()
    }

    /// Returns the error with which the run must end, if a disk itself is known to have failed.
    pub fn failure(&self) -> Option<HarnessError> {
        self.mounted.lock().failure.clone()
    }

    /// Whether a node has a lossy disk, which power cuts and disk faults need.
    pub fn has(&self, node: NodeId) -> bool {
        self.mounted.lock().lossy.contains(&node)
    }

    /// Cuts the power of a stopped node's disk. Unsynced writes are all lost, or torn: any part of them
    /// survives. `unsynced` selects one of the two; `None` selects at random. `may_sync_all` is whether the
    /// node may call sync(2). Returns what was lost, and the whole answer of the disk.
    fn cut_power(
        &self,
        node: NodeId,
        unsynced: Option<Unsynced>,
        may_sync_all: bool,
    ) -> Result<(Evidence, PowerCut), String> {
        let tear = PowerCut::draw_tear(unsynced, &mut self.mounted.lock().rng);
        let torn = tear.is_some();
        let since_start = self.mounted.lock().started.map_or(Duration::MAX, |started| started.elapsed());

        // After a failure the run must end, before the node starts with what is left.
        let answer = self.control.request_of_disk(node, DiskRequest::CutPower(tear)).inspect_err(|_| {
            self.check();
        })?;
        let DiskAnswer::Cut(cut) = answer else {
            return Err(format!(
                "the disk gave no result of the power cut; please report this bug: {answer:?}"
            ));
        };

        let cut = cut.after_first_start(since_start);
        let seen = cut.evidence(torn);
        let has_lost = cut.losses.files + cut.losses.names > 0;
        if has_lost && may_sync_all && !cut.sees_syncs {
            return Ok((seen.and("; ", Evidence::of_unseen_syncs()), cut));
        }
        Ok((seen, cut))
    }

    /// Returns whether the disk of any real node has a file.
    fn hold_files(&self) -> bool {
        let lossy = self.mounted.lock().lossy.clone();
        lossy.into_iter().any(|node| {
            self.control.request_of_disk(node, DiskRequest::HoldsFiles) == Ok(DiskAnswer::HoldsFiles(true))
        })
    }

    /// Injects a fault into a node's lossy disk, in place of an earlier one. Returns how many requests and
    /// errors the disk has had from its mounting until this fault.
    ///
    /// # Errors
    /// If the node has no lossy disk, or it cannot be changed.
    pub fn set_disk_faults(&self, node: NodeId, fault: DiskFault) -> Result<DiskCounters, String> {
        self.mounted.lock().faulty.insert(node);
        self.control.set_disk_faults(node, fault.into())
    }

    /// Repairs every disk that had a fault since it was last repaired. Returns the nodes with such disks, and
    /// whether each could be repaired.
    pub fn repair(&self) -> Vec<(NodeId, Result<(), String>)> {
        let faulty = self.mounted.lock().faulty.clone();
        let mut results = Vec::new();
        for node in faulty {
            let repaired = self.control.set_disk_faults(node, DiskFaults::default()).map(drop);
            if repaired.is_ok() {
                self.mounted.lock().faulty.remove(&node);
            }
            results.push((node, repaired));
        }
        results
    }

    /// Records that the disks of these nodes were repaired. Returns all nodes whose disks were ever repaired.
    pub fn record_repaired(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let mut mounted = self.mounted.lock();
        mounted.repaired.extend(nodes);
        mounted.repaired.clone()
    }
}

/// How long it may take until a disk fault affects a request.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(2);

/// How often the disks are asked whether they have failed themselves.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The advice if a disk itself has failed.
const DISK_FAILURE_ADVICE: &str = "this is a failure of Tribunal, not of the system: free space where the nodes store their data, or \
                           raise the limit of open files (`ulimit -Hn`)";

/// Watches the lossy disks until one has failed itself. The request that met the failure is not answered
/// meanwhile.
pub async fn watch(injector: Arc<Injector>) {
    while !injector.lossy_disks.mounted.lock().lossy.is_empty() && injector.lossy_disks.failure().is_none() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let _recorded = injector.run_blocking(|injector| Ok(injector.lossy_disks.check())).await;
    }
}

/// Why a node without a lossy disk is left out.
const ORDINARY: &str = "has an ordinary disk, without the file system that crash and disk faults need";

/// Cuts the power of these nodes: kills them, and discards all or a part of their unsynced data, as
/// `unsynced` says; `None` chooses at random. Later faults wait until this is done, because a node must not
/// be started before.
pub async fn crash(injector: &Arc<Injector>, nodes: &[NodeId], unsynced: Option<Unsynced>) -> PendingResult {
    let (lossy, ordinary): (Vec<NodeId>, Vec<NodeId>) =
        nodes.iter().partition(|id| injector.lossy_disks.has(**id));
    // Until their unsynced data is discarded, no other task may start them.
    let mut blocked = Vec::new();
    for node in injector.cluster.nodes.values().filter(|node| lossy.contains(&node.id())) {
        blocked.push(node.block_starts().await);
    }

    // The power fails now: neither the network nor the disk gets anything from a node while it is being
    // killed.
    let limits = super::silence::begin(&injector.cluster, &lossy);
    set_switched_off(injector, lossy.clone(), true).await;
    for id in &lossy {
        injector.resource_limits.thaw(*id);
    }
    let (killed, mut skipped) =
        processes::signal_nodes(&injector.cluster, &lossy, "already down", |node| node.kill());
    skipped.extend(ordinary.iter().map(|id| format!("{id} {ORDINARY}")));
    // The disks of nodes that were not killed are switched on again.
    let spared = lossy.iter().copied().filter(|id| killed.iter().all(|(node, _)| node.id() != *id));
    set_switched_off(injector, spared.collect(), false).await;
    if killed.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }

    let mut seen = notes([skipped, limits].concat());
    let mut doubts = Vec::new();
    let mut reach = Vec::new();
    for (node, process) in killed {
        let id = node.id();
        let pid = process.pid;
        match process.wait_for_exit(EXIT_TIMEOUT).await {
            Some(end) if was_killed(end) => {}
            Some(end) => doubts.push(format!("{id}, process {pid}, exited before it was killed: {end}")),
            None => {
                doubts.push(format!("{id}, process {pid}, did not exit within {} s", EXIT_TIMEOUT.as_secs()));
                set_switched_off(injector, vec![id], false).await;
                continue;
            }
        }
        match power_cut(injector, id, unsynced).await {
            Ok((lost, reached)) => {
                reach.push((id.to_string(), reached));
                let exited = fact!("exited", "process {pid} was killed", pid = pid.as_raw());
                seen.push(exited.and("; ", lost).of_node(id));
            }
            Err(why) => doubts.push(format!("{id}: process {pid} was killed; {why}")),
        }
    }
    doubts.extend(Reach::doubt(&reach));
    at_once(conclusion(seen, doubts))
}

/// Begins a power cut of the disks of these nodes, or calls it off. If that fails, so does the power cut
/// itself, which reports it.
async fn set_switched_off(injector: &Arc<Injector>, nodes: Vec<NodeId>, is_off: bool) {
    let setting = injector.run_blocking(move |injector| {
        for node in nodes {
            let _reported_later = injector.cluster.control.request_of_disk(node, DiskRequest::SetOff(is_off));
        }
        Ok(())
    });
    let _reported_later = setting.await;
}

async fn power_cut(
    injector: &Arc<Injector>,
    node: NodeId,
    unsynced: Option<Unsynced>,
) -> Result<(Evidence, Reach), String> {
    let may_sync_all = injector.cluster.system.starts_other_programs();
    let cut = injector.run_blocking(move |injector| {
        let (lost, cut) = injector.lossy_disks.cut_power(node, unsynced, may_sync_all)?;
        Ok((lost, reach_of(injector, node, &cut)))
    });
    cut.await
}

/// Returns whether a power cut had any files of a node to act on, and if not, why. May block.
fn reach_of(injector: &Injector, node: NodeId, cut: &PowerCut) -> Reach {
    let system = &injector.cluster.system;
    if cut.had_files || injector.cluster.hosts.simulation().is_some() {
        return Reach::of(cut);
    }
    // A reference node has no files but those on its disk.
    if !system.starts_other_programs() {
        return Reach::Stateless;
    }

    let outside = system.outside_files(node);
    if outside.is_empty() && injector.lossy_disks.hold_files() {
        Reach::Stateless
    } else {
        Reach::Nothing(outside)
    }
}

/// Injects a fault into the disks of these nodes, such as I/O errors. Nodes without a lossy disk are skipped.
/// The result is known when the fault has affected a request.
pub async fn set_disk_faults(injector: &Arc<Injector>, nodes: &[NodeId], fault: DiskFault) -> PendingResult {
    let mut faulty = Vec::new();
    let mut skipped = Vec::new();
    for node in nodes.iter().copied() {
        if !injector.lossy_disks.has(node) {
            skipped.push(format!("{node} {ORDINARY}"));
            continue;
        }
        match injector.run_blocking(move |injector| injector.lossy_disks.set_disk_faults(node, fault)).await {
            Ok(before) => faulty.push((node, before)),
            Err(why) => skipped.push(format!("{node} was skipped: {why}")),
        }
    }
    if faulty.is_empty() {
        return at_once(Injection::skipped(&skipped));
    }
    let injector = Arc::clone(injector);
    Box::pin(async move {
        let mut seen = Vec::new();
        let mut doubts = Vec::new();
        let mut watched = Watched::default();
        for (node, before) in faulty {
            match observe_effect(&injector, node, before, &mut watched).await {
                Some(what) => seen.push(what.after(&format!("{node}'s disk: {fault}; ")).with("node", &node)),
                None => doubts.push(format!(
                    "{node}'s disk: {fault}, but no request was affected within {} ms",
                    OBSERVATION_TIMEOUT.as_millis()
                )),
            }
        }
        // One affected disk shows that the fault works; the other disks were just not used yet.
        if seen.is_empty() {
            conclusion(notes(skipped), doubts)
        } else {
            conclusion([seen, notes(doubts), notes(skipped)].concat(), Vec::new())
        }
    })
}

/// Waits until a disk fault has affected a request.
async fn observe_effect(
    injector: &Arc<Injector>,
    node: NodeId,
    before: DiskCounters,
    watched: &mut Watched,
) -> Option<Evidence> {
    loop {
        let now =
            injector.run_blocking(move |injector| injector.cluster.control.disk_counters(node)).await.ok()?;
        match now.effect_since(&before) {
            None if watched.0 < OBSERVATION_TIMEOUT => watched.pause(Duration::from_millis(10)).await,
            effect => return effect,
        }
    }
}

/// Repairs every disk, and starts the nodes that have exited because of a disk fault. The result is known
/// when they serve clients; it is doubtful if a disk could not be repaired or a node not started.
pub async fn repair(injector: &Arc<Injector>) -> PendingResult {
    let disks = match injector.run_blocking(|injector| Ok(injector.lossy_disks.repair())).await {
        Ok(disks) => disks,
        Err(why) => return at_once(Injection::Doubtful(why)),
    };
    let mut repaired = Vec::new();
    let mut doubts = Vec::new();
    for (node, result) in disks {
        match result {
            Ok(()) => repaired.push(node),
            Err(why) => doubts.push(format!("the disk of {node} could not be repaired: {why}")),
        }
    }
    let names = joined(&repaired, " ");
    let mut seen = Vec::new();
    if !repaired.is_empty() {
        seen.push(fact!("repaired", "the disks of {names} work again", nodes = &repaired));
    } else if doubts.is_empty() {
        seen.push(fact!("nothing-to-do", "no disk had a fault"));
    }
    let mut stopped = injector.cluster.members_where(|state| !state.runs() && !state.killed);
    // A node may exit because of an I/O error only after the repair of its disk. Then the next repair has to
    // start it.
    let ever_repaired = injector.lossy_disks.record_repaired(&repaired);
    stopped.retain(|node| ever_repaired.contains(node));
    processes::start_after_repair(injector, stopped, seen, doubts).await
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
