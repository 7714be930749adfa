//! Keeps track of the faults that a run has requested.

use history::internal::{Fault, Kind};
use history::{FaultKind, NodeId};
use std::collections::BTreeSet;

/// The kinds of faults because of which a node may exit.
const EXPLAIN_EXITS: [FaultKind; 3] = [FaultKind::Disk, FaultKind::Damage, FaultKind::Pressure];

/// The faults of a run so far.
#[derive(Default)]
pub struct Faults {
    /// The number of faults and repairs that have no result yet.
    pub in_progress: usize,
    /// The kinds of faults that were injected.
    pub injected: BTreeSet<Kind>,
    /// The kinds of faults whose repair has not been requested since their last injection.
    pub unrepaired: BTreeSet<Kind>,
    /// The faults that the cluster has skipped, until the plan is told so.
    pub skipped: Vec<Fault>,
    /// Whether the last repairs have begun.
    pub is_healing: bool,
    /// Whether a node has exited without a fault that could explain it. More time cannot make such a run
    /// valid.
    pub has_lost_node: bool,
    /// The nodes that had a disk fault. They may exit because of it even after its repair.
    faulty_disks: BTreeSet<NodeId>,
}

impl Faults {
    /// Notes that a fault or a repair was requested.
    pub fn request(&mut self, fault: &Fault) {
        self.in_progress += 1;
        self.injected.insert(fault.kind());
        if matches!(fault, Fault::Repair(_)) {
            self.unrepaired.remove(&fault.kind());
        } else {
            self.unrepaired.insert(fault.kind());
        }
        if fault.kind() == FaultKind::Disk {
            self.faulty_disks.extend(fault.victims());
        }
    }

    /// Notes that a node has exited, and returns the repair that must follow.
    ///
    /// Once the disks are repaired, nothing might start a node that exits late because of an I/O error. So
    /// their repair is repeated, once for each fault of the node's disk.
    pub fn note_exit(&mut self, node: NodeId) -> Option<Fault> {
        let is_explained = EXPLAIN_EXITS.iter().any(|kind| self.injected.contains(&Kind::from(*kind)));
        if !is_explained {
            self.has_lost_node = true;
        }

        let disk = Kind::from(FaultKind::Disk);
        let is_repaired = self.is_healing || !self.unrepaired.contains(&disk);
        if is_repaired && self.faulty_disks.remove(&node) {
            return Some(Fault::Repair(disk));
        }
        None
    }
}
