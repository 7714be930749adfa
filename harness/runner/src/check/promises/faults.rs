//! Finds the operations of a history that have tested a kind of fault.

use checkers::FaultSpan;
use history::{CallName, History, NodeId, Phase};
use std::collections::BTreeSet;

/// The faults of one kind that took effect, in the order of their requests.
pub struct Installed<'s, 'h> {
    pub history: &'h History,
    pub spans: Vec<&'s FaultSpan<'h>>,
}

impl Installed<'_, '_> {
    /// Returns the number of operations that were in progress during one of these faults.
    pub fn operations_during(&self) -> usize {
        let mut count = 0;
        // Operations and faults are both in order, so one sweep suffices. `next` is the index of the first
        // fault that begins after the current invocation, and `end` is the event by which all earlier faults
        // have ended.
        let mut next = 0;
        let mut end = 0;
        for op in self.history.ops() {
            let completed = op.completed.unwrap_or(usize::MAX);
            while let Some(span) = self.spans.get(next)
                && span.requested_at < op.invoked
            {
                end = end.max(span.ended.map_or(usize::MAX, |(_, repaired)| repaired));
                next += 1;
            }
            let meets_next = self.spans.get(next).is_some_and(|span| span.requested_at < completed);
            if op.invoked < end || meets_next {
                count += 1;
            }
        }
        count
    }
}

/// Returns whether a history has any call that could store data. An election has none.
pub fn has_writes(history: &History) -> bool {
    history.ops().any(|op| !op.call.is_read())
}

/// The custom operations that have succeeded in a run.
#[derive(Default)]
pub struct CustomSuccesses {
    /// Their names in the main phase, and since the last fault.
    pub names: BTreeSet<String>,
    pub names_again: BTreeSet<String>,
    /// Their nodes before the first fault, and since the last one.
    nodes: BTreeSet<NodeId>,
    nodes_again: BTreeSet<NodeId>,
}

impl CustomSuccesses {
    pub fn of(history: &History, spans: &[FaultSpan<'_>]) -> CustomSuccesses {
        let final_phase = match history.began(Phase::Final) {
            Some(begin) => history.entries().partition_point(|entry| entry.time < begin),
            None => usize::MAX,
        };
        let faults: Vec<&FaultSpan<'_>> = spans.iter().filter(|span| !span.is_skipped()).collect();
        let first_fault = faults.iter().map(|span| span.requested_at).min().unwrap_or(0);
        let last_repair =
            faults.iter().map(|span| span.ended.map_or(final_phase, |(_, repaired)| repaired)).max();
        // The index of the event from which on no fault is in force.
        let calm = last_repair.unwrap_or(0).min(final_phase);

        let mut successes = CustomSuccesses::default();
        for op in history.ops().filter(|op| op.outcome.is_ok()) {
            let CallName::Own(name) = CallName::of(op.call) else { continue };
            if op.invoked > calm {
                successes.names_again.insert(name.clone());
                successes.nodes_again.insert(op.node);
            }
            if op.invoked < final_phase {
                successes.names.insert(name);
            }
            if op.completed.is_some_and(|completed| completed < first_fault) {
                successes.nodes.insert(op.node);
            }
        }

        // After these faults, a node may rightly stay away.
        if faults.iter().any(|span| ["damage", "disk", "members"].contains(&span.fault.kind().name())) {
            successes.nodes.clear();
        }
        successes
    }

    /// Returns a node that has not served again. If only one node served at first, another may have taken
    /// over.
    pub fn lacking_node(&self) -> Option<NodeId> {
        if self.nodes.len() < 2 {
            return None;
        }
        self.nodes.difference(&self.nodes_again).next().copied()
    }
}
