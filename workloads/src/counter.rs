//! Counters that are incremented and decremented by different amounts.

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::{CallInputs, main_phase};
use crate::mix::{Mix, WeightedCall};
use crate::{Edge, Settings};
use checkers::{Checker, Converged, checker_of};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "counter",
    about: "increments, decrements and reads of counters",
    calls: &[CallKind::Increment, CallKind::Count],
    edges: &[Edge::UnwrittenKey, Edge::ZeroAmount],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "bounded", "eventual"],
    make,
    checkers,
};

const KEYS: KeyUse = KeyUse { unknowns: 5, ..KeyUse::DEFAULT };

/// Three increments, two decrements and five reads out of ten.
const MIX: [WeightedCall; 3] = [
    (3, |key, inputs| Call::Increment { key, by: amount(inputs) }),
    (2, |key, inputs| Call::Increment { key, by: -amount(inputs) }),
    (5, |key, _| Call::Count { key }),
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

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_until_agreed(|key| Call::Count { key }))
}
