//! Counters that are incremented and decremented by different amounts.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, main_phase};
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::{Checker, Converged, checker_of};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "counter",
    about: "increments, decrements and reads of counters",
    calls: &[CallKind::Increment, CallKind::Count],
    edges: &[Edge::UnwrittenKey, Edge::ZeroAmount],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "bounded", "eventual"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_until_agreed(|key| Call::Count { key }),
    checkers,
};

/// A counter is replaced by a new one after five calls of unknown outcome, which are costly to check.
const KEYS: KeyUse = KeyUse { unknowns: 5, ..KeyUse::DEFAULT };

/// Three increments, two decrements and five reads out of ten.
const MIX: [WeightedCall; 3] = [
    weighted(3, |key, inputs| Call::Increment { key, by: amount(inputs) }),
    weighted(2, |key, inputs| Call::Increment { key, by: -amount(inputs) }),
    weighted(5, |key, _| Call::Count { key }),
];

/// Returns an amount from one to five, rarely zero.
fn amount(inputs: &mut CallInputs<'_>) -> i64 {
    if inputs.rng.permille(30) { 0 } else { inputs.rng.between(1, 5) as i64 }
}

/// Checks reads exactly, or against the bounds of possible sums, or only after the last increment.
fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    if level == "eventual" {
        return vec![Box::new(Converged::default())];
    }
    let mut checkers: Vec<Box<dyn Checker>> = vec![Box::new(checkers::CounterBounds)];
    if level == "linearizable" {
        checkers.push(checker_of("exact-counter"));
    }
    checkers
}
