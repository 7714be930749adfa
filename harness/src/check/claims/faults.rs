//! Finds the operations of a history that have tested a kind of fault.

use checkers::FaultSpan;
use history::internal::CallName;
use history::{History, Phase};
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
        // The faults that have begun are those before `next`, and the last of them to end does so at `end`.
        let mut next = 0;
        let mut end = 0;
        for op in self.history.ops() {
            let completed = op.completed.unwrap_or(usize::MAX);
            while let Some(span) = self.spans.get(next).filter(|span| span.requested_at < op.invoked) {
                end = end.max(span.ended.map_or(usize::MAX, |(_, repaired)| repaired));
                next += 1;
            }
            let meets_next = self.spans.get(next).is_some_and(|span| span.requested_at < completed);
            count += usize::from(op.invoked < end || meets_next);
        }
        count
    }
}

/// Returns whether a history has any call that could store data. An election has none.
pub fn has_writes(history: &History) -> bool {
    history.ops().any(|op| !op.call.is_read())
}

/// Returns the names of the custom operations that have succeeded in the main phase, and those of them that have not succeeded
/// since the last fault.
pub fn custom_successes(history: &History, spans: &[FaultSpan<'_>]) -> (BTreeSet<String>, BTreeSet<String>) {
    let entries = history.entries();
    let final_phase =
        history.began(Phase::Final).map(|begin| entries.partition_point(|entry| entry.time < begin));
    let final_phase = final_phase.unwrap_or(usize::MAX);
    let in_force = spans.iter().filter(|span| !span.is_skipped());
    let last_repair = in_force.map(|span| span.ended.map_or(final_phase, |(_, repaired)| repaired)).max();
    let calm = last_repair.unwrap_or(0).min(final_phase);

    let mut all = BTreeSet::new();
    let mut again = BTreeSet::new();
    for op in history.ops().filter(|op| op.outcome.is_ok()) {
        let CallName::Own(name) = CallName::of(op.call) else { continue };
        if op.invoked > calm {
            again.insert(name.clone());
        }
        if op.invoked < final_phase {
            all.insert(name);
        }
    }
    let lacking = &all - &again;
    (all, lacking)
}
