//! Sets with few elements that are added and removed repeatedly: does a removal remove earlier additions
//! only?

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, main_phase};
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::{Checker, Converged, checker_of};
use history::{Call, CallKind, Value};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "set-remove",
    about: "additions, removals and reads of the same few elements of sets",
    calls: &[CallKind::Add, CallKind::Remove, CallKind::Elements],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedElement, Edge::MissingElement],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "eventual"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_until_agreed(|key| Call::Elements { key }),
    checkers,
};

/// Keys are replaced soon, because removals require a search, which unknown outcomes make expensive.
const KEYS: KeyUse = KeyUse { calls: 64, unknowns: 5, ..KeyUse::DEFAULT };

/// The number of different elements.
const ELEMENTS: u64 = 6;

/// Two additions and two reads for each removal.
const MIX: [WeightedCall; 3] = [
    weighted(2, |key, inputs| Call::Add { key, value: element(inputs) }),
    weighted(1, |key, inputs| Call::Remove { key, value: element(inputs) }),
    weighted(2, |key, _| Call::Elements { key }),
];

fn element(inputs: &mut CallInputs<'_>) -> Value {
    Value(inputs.rng.below(ELEMENTS) as i64)
}

fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    vec![match level {
        "eventual" => Box::new(Converged::default()),
        _ => checker_of("exact-set"),
    }]
}
