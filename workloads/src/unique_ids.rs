//! Generators of unique numbers.

use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::{Ascent, Checker, UniqueIds};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "unique-ids",
    about: "requests for unique numbers",
    calls: &[CallKind::NextId],
    edges: &[],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "unique"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_each(|key| Call::NextId { key }),
    checkers,
};

const KEYS: KeyUse = KeyUse { calls: 1000, unknowns: u32::MAX, ..KeyUse::DEFAULT };

const MIX: [WeightedCall; 1] = [weighted(1, |key, _| Call::NextId { key })];

/// Numbers from a single state machine also increase in real-time order.
fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    let ascent = if level == "linearizable" { Ascent::RealTime } else { Ascent::Any };
    vec![Box::new(UniqueIds { ascent })]
}
