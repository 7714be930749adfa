//! Lists with single appends, and reads of the whole list.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::objects::list::List;
use checkers::{Checker, Sequential, Sessions, checker_of};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "list",
    about: "appends to lists, and reads of whole lists",
    calls: &[CallKind::Append, CallKind::Elements],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "sequential", "sessions"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_each(|key| Call::Elements { key }),
    checkers,
};

/// A key is replaced by a new one only after its number of calls, never because of unknown outcomes.
const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// As many appends as reads.
const MIX: [WeightedCall; 2] = [
    weighted(1, |key, inputs| Call::Append { key, value: inputs.value() }),
    weighted(1, |key, _| Call::Elements { key }),
];

fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    vec![match level {
        "sequential" => Box::new(Sequential::new(List)),
        "sessions" => Box::new(Sessions::default()),
        _ => checker_of("list"),
    }]
}
