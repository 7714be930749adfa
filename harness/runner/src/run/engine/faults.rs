//! Keeps track of the faults that a run has requested.
//!
//! The engine requests a fault from the cluster, and later receives its result: installed, skipped or
//! doubtful. A *repair* is a request that undoes the faults of one kind, and has a result too. The engine
//! uses this bookkeeping to wait for outstanding results, to repair every injected kind before the final
//! reads, and to react when a node exits by itself.

use history::{Fault, FaultKind, NodeId};
use std::collections::BTreeSet;

/// The kinds of faults that can make a correct node exit by itself.
const KINDS_THAT_EXPLAIN_EXITS: [FaultKind; 3] = [FaultKind::Disk, FaultKind::Damage, FaultKind::Pressure];

/// The faults of a run so far.
#[derive(Default)]
pub struct Faults {
    /// The number of faults and repairs that have no result yet.
    pub in_progress: usize,
    /// The kinds of all faults and repairs that were requested so far.
    pub injected: BTreeSet<FaultKind>,
    /// The kinds of faults whose repair has not been requested since their last injection.
    pub unrepaired: BTreeSet<FaultKind>,
    /// The faults that the cluster has skipped. The main loop passes them on to the executor of the plan, and
    /// empties this list.
    pub skipped: Vec<Fault>,
    /// Whether the engine has begun to repair all faults at the end of the run.
    pub is_healing: bool,
    /// Whether a node has exited before any fault of `KINDS_THAT_EXPLAIN_EXITS` was requested. More time
    /// cannot make such a run valid, so the final phase does not wait for a slow recovery.
    pub has_lost_node: bool,
    /// The nodes that had a disk fault. Such a node may still exit after the fault was repaired.
    faulty_disks: BTreeSet<NodeId>,
}

impl Faults {
    /// Notes that a fault or a repair was requested.
    pub fn request(&mut self, fault: &Fault) {
        self.in_progress += 1;
        self.injected.insert(fault.kind());
        if matches!(fault, Fault::Repair { .. }) {
            self.unrepaired.remove(&fault.kind());
        } else {
            self.unrepaired.insert(fault.kind());
        }
        if fault.kind() == FaultKind::Disk {
            self.faulty_disks.extend(fault.victims());
        }
    }

    /// Notes that a node has exited by itself. Returns a repair that the engine must request, if one is
    /// needed.
    ///
    /// The repair of disk faults also restarts the nodes that have exited because of them. But a node can
    /// exit on an earlier I/O error after that repair, and would then stay down. So the repair is requested
    /// again in that case. This happens only once for a node, until its disk gets another fault.
    pub fn note_exit(&mut self, node: NodeId) -> Option<Fault> {
        let is_explained = KINDS_THAT_EXPLAIN_EXITS.iter().any(|kind| self.injected.contains(kind));
        if !is_explained {
            self.has_lost_node = true;
        }

        let is_repaired = self.is_healing || !self.unrepaired.contains(&FaultKind::Disk);
        if is_repaired && self.faulty_disks.remove(&node) {
            return Some(Fault::Repair { kind: FaultKind::Disk });
        }
        None
    }
}
