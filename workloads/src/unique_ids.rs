//! Generators of unique numbers.

use crate::Settings;
use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use checkers::{Ascent, Checker, UniqueIds};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "unique-ids",
    about: "requests for unique numbers",
    calls: &[CallKind::NextId],
    edges: &[],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "unique"],
    make,
    checkers,
};

const KEYS: KeyUse = KeyUse { calls: 1000, unknowns: u32::MAX, ..KeyUse::DEFAULT };

const MIX: [WeightedCall; 1] = [(1, |key, _| Call::NextId { key })];

/// Numbers from a single state machine also increase in real-time order.
fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    let ascent = if level == "linearizable" { Ascent::RealTime } else { Ascent::Any };
    vec![Box::new(UniqueIds { ascent })]
}

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_each(|key| Call::NextId { key }))
}
