//! Corruption of data files: a node is killed, its files are changed, and it is started again. The result of
//! the fault is known after the start.

use super::{Injector, PendingResult, at_once, processes};
use crate::control::node_control::NodeControl;
use crate::node::{EXIT_TIMEOUT, Node};
use history::{Evidence, FileCorruption, Injection, NodeId, Rng, fact};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Corrupts the data files of nodes and restores them. It records which nodes have served clients since a
/// corruption, because their data must not be restored. All methods may block.
pub struct DataCorruption {
    /// Corrupts and restores the files.
    control: Arc<dyn NodeControl>,
    state: Mutex<State>,
}

struct State {
    rng: Rng,
    /// The nodes that have not served clients since the corruption.
    damaged: BTreeSet<NodeId>,
    /// Whether any corruption was attempted.
    was_attempted: bool,
}

impl DataCorruption {
    /// Creates the state of a cluster with intact data. `control` changes files, and `rng` chooses the
    /// places.
    pub fn new(control: Arc<dyn NodeControl>, rng: Rng) -> DataCorruption {
        DataCorruption {
            control,
            state: Mutex::new(State { rng, damaged: BTreeSet::new(), was_attempted: false }),
        }
    }

    /// Corrupts the data directory `data` of a stopped node, and returns a description of exactly what was
    /// changed. A rollback replaces the data by the last copy.
    ///
    /// # Errors
    /// If there are no files to corrupt, or the file system refuses.
    pub fn corrupt(&self, node: NodeId, data: &Path, damage: &FileCorruption) -> Result<String, String> {
        self.state.lock().was_attempted = true;
        let seed = self.state.lock().rng.bits();
        let done = self.control.corrupt_data(node, data, damage, seed)?;
        // Bit rot is permanent, so it is never repaired.
        if !matches!(damage, FileCorruption::Rot { .. }) {
            self.state.lock().damaged.insert(node);
        }
        Ok(done)
    }

    /// Returns whether any corruption was attempted.
    pub fn was_attempted(&self) -> bool {
        self.state.lock().was_attempted
    }

    /// Records that a node serves clients. From then on its corrupted data is not restored, because that
    /// would lose acknowledged writes.
    pub fn record_serving(&self, node: NodeId) {
        self.state.lock().damaged.remove(&node);
    }

    /// Returns whether there is a corruption of this node's data that [`DataCorruption::restore_data`] would
    /// repair.
    pub fn is_repairable(&self, node: NodeId) -> bool {
        self.state.lock().damaged.contains(&node)
    }

    /// Restores the data that a stopped node had before the corruption. Returns false, and changes nothing,
    /// if there is no corruption to repair: bit rot is permanent, and so is any corruption once the node has
    /// served clients.
    ///
    /// # Errors
    /// If the file system refuses; then it can be tried again.
    pub fn restore_data(&self, node: NodeId, data: &Path) -> Result<bool, String> {
        if !self.is_repairable(node) {
            return Ok(false);
        }
        self.control.restore_data(node, data)?;
        Ok(self.state.lock().damaged.remove(&node))
    }
}

/// Kills these nodes, corrupts their data, and starts them again. Later faults wait until the data is
/// corrupted, because a node must not be started before. For a rollback, they also wait for the time between
/// the copy of the data and the kill.
pub async fn corrupt(
    injector: &Arc<Injector>,
    nodes: &[NodeId],
    corruption: &FileCorruption,
) -> PendingResult {
    let mut seen = Vec::new();
    let mut corrupted = Vec::new();
    let nodes: Vec<&Arc<Node>> = nodes.iter().filter_map(|id| injector.cluster.nodes.get(id)).collect();
    let mut copies = vec![Ok(()); nodes.len()];
    if let FileCorruption::Rollback { after_ms } = corruption {
        for (node, copy) in nodes.iter().zip(&mut copies) {
            *copy = copy_data(injector, node).await;
        }
        sleep(Duration::from_millis(u64::from(*after_ms))).await;
    }
    for (node, copy) in nodes.into_iter().zip(copies) {
        let id = node.id();
        match corrupt_data(injector, node, corruption, copy).await {
            Ok(change) => {
                corrupted.push(id);
                seen.push(fact!("files-damaged", "{change}", change).of_node(id));
            }
            Err(why) => {
                // If it was killed for this fault, the next repair has to start it.
                if node.state(|state| state.killed) {
                    node.record_failed_start();
                }
                seen.push(Evidence::note(format!("{id} was skipped: {why}")));
            }
        }
    }
    if corrupted.is_empty() {
        return at_once(Injection::skipped(&seen));
    }
    // Nodes that were already down are started as well, because the restart is part of the fault.
    let started = processes::start(injector, &corrupted).await;
    Box::pin(async move {
        let restart = match started.await {
            Injection::Installed(evidence) => evidence,
            Injection::Skipped(why) | Injection::Doubtful(why) => Evidence::note(why),
        };
        // The data is corrupted even if the node does not start with it.
        Injection::Installed(Evidence::join(seen, "; ").and("; ", restart))
    })
}

async fn copy_data(injector: &Arc<Injector>, node: &Node) -> Result<(), String> {
    let id = node.id();
    let data = node.data_dir().to_owned();
    injector.run_blocking(move |injector| injector.cluster.control.copy_data(id, &data)).await
}

/// Kills a node and corrupts its data. `copy` is the result of the copy that a rollback needs.
async fn corrupt_data(
    injector: &Arc<Injector>,
    node: &Node,
    corruption: &FileCorruption,
    copy: Result<(), String>,
) -> Result<String, String> {
    copy?;
    let _blocked = node.block_starts().await;
    injector.resource_limits.thaw(node.id());
    node.kill()?;
    // Also if it was killed before: it may not have exited yet.
    let down = node.wait_until_down(EXIT_TIMEOUT).await;
    down.map_err(|why| format!("{why} after SIGKILL"))?;
    let id = node.id();
    let data = node.data_dir().to_owned();
    let corruption = corruption.clone();
    injector.run_blocking(move |injector| injector.data_corruption.corrupt(id, &data, &corruption)).await
}

/// Restores the data of nodes that do not start with corrupted files, and starts them. Nodes that have served
/// clients since the corruption keep their data, because a rollback would lose acknowledged writes.
pub async fn repair(injector: &Arc<Injector>) -> PendingResult {
    let mut seen = Vec::new();
    let mut doubts = Vec::new();
    let mut restored = Vec::new();
    for id in injector.cluster.members_where(|state| !state.runs() && !state.starting) {
        let Some(node) = injector.cluster.nodes.get(&id) else { continue };
        match restore_data(injector, node).await {
            Ok(true) => {
                seen.push(fact!("repaired", "{node}'s data was restored", node = id));
                restored.push(id);
            }
            Ok(false) => {}
            Err(why) => doubts.push(format!("{id}: {why}")),
        }
    }
    if restored.is_empty() {
        seen.push(fact!("nothing-to-do", "no data was restored"));
    }
    processes::start_after_repair(injector, restored, seen, doubts).await
}

/// Restores the data of a stopped node. Returns false if there is no corruption to repair, or if the node was
/// started in the meantime.
async fn restore_data(injector: &Arc<Injector>, node: &Node) -> Result<bool, String> {
    if !injector.data_corruption.is_repairable(node.id()) {
        return Ok(false);
    }
    let _blocked = node.block_starts().await;
    if node.state(|state| state.runs()) {
        return Ok(false);
    }
    // A terminated process may write to its files until it has exited.
    node.wait_until_down(EXIT_TIMEOUT).await.map_err(|why| why.to_string())?;
    let id = node.id();
    let data = node.data_dir().to_owned();
    injector.run_blocking(move |injector| injector.data_corruption.restore_data(id, &data)).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::refusing_control::RefusingControl;

    #[test]
    fn data_that_could_not_be_restored_is_restored_by_the_next_attempt() {
        let (requests, control) = RefusingControl::new();
        let corruption = DataCorruption::new(control, Rng::new(1));
        let node = NodeId(1);
        let data = Path::new("data");
        corruption.corrupt(node, data, &FileCorruption::FlipBit { file: None }).unwrap();
        requests.refuse(true);
        assert_eq!(corruption.restore_data(node, data), Err("refused".to_owned()));
        requests.refuse(false);
        assert_eq!(corruption.restore_data(node, data), Ok(true));
        assert_eq!(corruption.restore_data(node, data), Ok(false));
    }
}
