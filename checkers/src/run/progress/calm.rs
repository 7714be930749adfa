//! Follows whether a fault can account for a call that fails.

use history::{Fault, FaultKind, Injection, NodeId, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// The faults of a run so far. It is *calm* while no fault is in force, and none is being injected or
/// repaired.
#[derive(Debug, Default)]
pub(super) struct Calm {
    /// The number of the present or next calm period. It is 0 until the first fault.
    pub period: u32,
    /// When the last calm period began.
    pub since: Time,
    /// Since when there have been no other faults than holds, which cure nothing and end by themselves.
    pub only_holds_since: Time,
    /// When nodes were last started again.
    pub restarted: Option<Time>,
    /// The kinds of all faults so far.
    pub kinds: BTreeSet<FaultKind>,
    in_force: Vec<InForce>,
    /// The faults and repairs that have no result yet.
    pending: Vec<Fault>,
    /// The length of all calm periods that are over.
    past: Duration,
}

#[derive(Debug)]
struct InForce {
    fault: Fault,
    /// Those of its nodes that were not started or resumed.
    nodes: Vec<NodeId>,
}

/// Returns whether the repair of one kind also ends faults of the other. A start ends a kill and a crash.
fn are_repaired_together(one: FaultKind, other: FaultKind) -> bool {
    let stopping = [FaultKind::Kill, FaultKind::Crash];
    one == other || stopping.contains(&one) && stopping.contains(&other)
}

fn restarts_nodes(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Kill | FaultKind::Crash | FaultKind::Damage | FaultKind::Pod)
        || kind.is_custom()
}

impl Calm {
    pub fn is_calm(&self) -> bool {
        self.in_force.is_empty() && self.pending.is_empty()
    }

    /// Returns whether it is calm except for holds.
    pub fn has_only_holds(&self) -> bool {
        let mut faults = self.in_force.iter().map(|other| &other.fault).chain(&self.pending);
        faults.all(|fault| fault.kind() == FaultKind::Hold)
    }

    /// Reads the *calm clock*, which stands still while it is not calm.
    pub fn clock(&self, now: Time) -> Duration {
        if self.is_calm() { self.past + now.since(self.since) } else { self.past }
    }

    /// Notes that a fault or a repair was requested.
    pub fn request(&mut self, fault: &Fault, now: Time) {
        let kind = fault.kind();
        if !fault.is_repair() {
            self.past = self.clock(now);
            self.period += 1;
            self.kinds.insert(kind);
            self.in_force.push(InForce { fault: fault.clone(), nodes: fault.victims() });
            self.pending.push(fault.clone());
            return;
        }

        // A repair that finds nothing to undo disturbs nothing.
        if !self.in_force.iter().any(|other| are_repaired_together(other.fault.kind(), kind)) {
            return;
        }
        self.in_force.retain_mut(|other| match fault {
            _ if !are_repaired_together(other.fault.kind(), kind) => true,
            Fault::Start { nodes } | Fault::Resume { nodes } => {
                other.nodes.retain(|node| !nodes.contains(node));
                !other.nodes.is_empty()
            }
            Fault::RepairOne { fault } => **fault != other.fault,
            _ => false,
        });
        self.pending.push(fault.clone());
        if restarts_nodes(kind) {
            self.restarted = Some(now);
        }
    }

    /// Notes the result of a fault or a repair.
    pub fn conclude(&mut self, fault: &Fault, result: &Injection, now: Time) {
        // A step that the plan skips has a result, but no request.
        let Some(index) = self.pending.iter().position(|pending| pending == fault) else { return };
        self.pending.remove(index);
        if matches!(result, Injection::Skipped(_))
            && let Some(index) = self.in_force.iter().rposition(|other| other.fault == *fault)
        {
            self.in_force.remove(index);
        }
        self.since = now;
        if fault.kind() != FaultKind::Hold {
            self.only_holds_since = now;
        }
    }

    /// Notes that all faults are repaired, whatever their results were.
    pub fn end_faults(&mut self, now: Time) {
        if !self.is_calm() {
            self.in_force.clear();
            self.pending.clear();
            self.since = now;
        }
    }
}
