//! A replicated counter: a PN-counter (Shapiro and others, INRIA RR-7506, 2011, specification 7).

use history::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// One node's share of a replicated counter: the sums of its increments and decrements, which only grow.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The sum of the node's increments.
    pub up: u64,
    /// The sum of the node's decrements, as a positive number.
    pub down: u64,
}

/// A replicated counter (a PN-counter): the sums of each node's increments and decrements. A node changes
/// only its own sums and has copies of the others.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PnCounter {
    pub(super) slots: BTreeMap<NodeId, Slot>,
}

impl Slot {
    /// Each direction is a G-counter: of two copies, the larger number is the newer one.
    fn join(&mut self, other: Slot) {
        self.up = self.up.max(other.up);
        self.down = self.down.max(other.down);
    }

    /// Returns the slot after an increment by `by`; `None` if it would overflow.
    pub(super) fn count(self, by: i64) -> Option<Slot> {
        let amount = by.unsigned_abs();
        if by > 0 {
            Some(Slot { up: self.up.checked_add(amount)?, ..self })
        } else {
            Some(Slot { down: self.down.checked_add(amount)?, ..self })
        }
    }
}

impl PnCounter {
    /// Merges another copy of the counter into this one.
    pub(super) fn join(&mut self, other: &PnCounter) {
        for (node, slot) in &other.slots {
            self.slots.entry(*node).or_default().join(*slot);
        }
    }

    /// Planted bug merge-adds: the counts of another copy are added instead of merged.
    pub(super) fn add(&mut self, other: &PnCounter) {
        for (node, slot) in &other.slots {
            let ours = self.slots.entry(*node).or_default();
            ours.up = ours.up.saturating_add(slot.up);
            ours.down = ours.down.saturating_add(slot.down);
        }
    }

    /// Returns the value of the counter: all increments minus all decrements.
    pub fn value(&self) -> i64 {
        let sum: i128 = self.slots.values().map(|slot| i128::from(slot.up) - i128::from(slot.down)).sum();
        i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX })
    }
}

/// `+5-2`
impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.up, self.down) {
            (up, 0) => write!(f, "+{up}"),
            (0, down) => write!(f, "-{down}"),
            (up, down) => write!(f, "+{up}-{down}"),
        }
    }
}

/// `{n1 +5, n2 +3-2}`
impl fmt::Debug for PnCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slots: Vec<String> = self.slots.iter().map(|(node, slot)| format!("{node} {slot:?}")).collect();
        write!(f, "{{{}}}", slots.join(", "))
    }
}
