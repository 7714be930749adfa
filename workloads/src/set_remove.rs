//! Sets with few elements that are added and removed repeatedly: does a removal remove earlier additions
//! only?

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::{CallInputs, main_phase};
use crate::mix::{Mix, WeightedCall};
use crate::{Edge, Settings};
use checkers::{Checker, Converged, checker_of};
use history::{Call, CallKind, Rng, Value};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "set-remove",
    about: "additions, removals and reads of the same few elements of sets",
    calls: &[CallKind::Add, CallKind::Remove, CallKind::Elements],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedElement, Edge::MissingElement],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "eventual"],
    make,
    checkers,
};

/// Keys are replaced soon, because removals require a search, which unknown outcomes make expensive.
const KEYS: KeyUse = KeyUse { calls: 64, unknowns: 5, ..KeyUse::DEFAULT };

/// The number of different elements.
const ELEMENTS: u64 = 6;

/// Two additions and two reads for each removal.
const MIX: [WeightedCall; 3] = [
    (2, |key, inputs| Call::Add { key, value: element(inputs) }),
    (1, |key, inputs| Call::Remove { key, value: element(inputs) }),
    (2, |key, _| Call::Elements { key }),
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

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_until_agreed(|key| Call::Elements { key }))
}
