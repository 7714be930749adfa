//! The lossy disks of the nodes: file systems that lose unsynced data on a power cut and can inject I/O errors.
//!
//! Power cuts and disk faults need lossy disks, which must be mounted before the nodes start. Other runs have none,
//! because every request to such a disk goes through this program.

use crate::node_control::NodeControl;
use cluster::HarnessError;
use history::{DiskFault, NodeId, Rng, Unsynced};
use linux::disk::{DiskCounters, DiskFaults, PowerCutLosses};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusing_control::RefusingControl;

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
