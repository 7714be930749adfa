//! Sets that are read at the end: do they contain every acknowledged element?

use crate::Edge;
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, main_phase};
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::{BoundedLoss, FinalSet};
use history::{Call, CallKind, Key};
use std::time::Duration;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "set",
    about: "additions to sets, which are read at the end",
    calls: &[CallKind::Add, CallKind::Elements],
    edges: &[Edge::RepeatedElement],
    options: SupportedSettings::Keys,
    levels: || [SINGLE_LEVEL].into_iter().chain(LOSSES.map(|(level, _)| level)).collect(),
    main: |settings, level, rng| {
        let mix = if LOSSES.iter().any(|(name, _)| *name == level) { Mix(&WITH_READS) } else { Mix(&MIX) };
        main_phase(mix, KEYS, settings, rng)
    },
    finale: |_| read_until_agreed(|key| Call::Elements { key }),
    checkers: |level| match LOSSES.iter().find(|(name, _)| *name == level) {
        Some((_, seconds)) => vec![Box::new(BoundedLoss(Duration::from_secs(*seconds)))],
        None => vec![Box::new(FinalSet)],
    },
};

/// The levels of systems that may lose the last seconds before a kill or a power cut.
const LOSSES: [(&str, u64); 4] = [("loses-1s", 1), ("loses-3s", 3), ("loses-10s", 10), ("loses-5m", 300)];

const KEYS: KeyUse = KeyUse { calls: 1000, unknowns: u32::MAX, ..KeyUse::DEFAULT };

const MIX: [WeightedCall; 1] = [weighted(1, add)];

/// The mix for `LOSSES`. A read after a fault shows that an element has survived it. With several nodes,
/// another replica may have had the element, so only a single node gets reads.
const WITH_READS: [WeightedCall; 2] = [weighted(1, add), weighted(1, read_or_add)];

fn add(key: Key, inputs: &mut CallInputs<'_>) -> Call {
    Call::Add { key, value: inputs.element() }
}

fn read_or_add(key: Key, inputs: &mut CallInputs<'_>) -> Call {
    if inputs.context.nodes.len() == 1 { Call::Elements { key } } else { add(key, inputs) }
}
