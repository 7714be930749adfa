//! Lists with single appends, and reads of the whole list.

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use crate::{Edge, Settings};
use checkers::objects::list::List;
use checkers::{Checker, Sequential, Sessions, checker_of};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "list",
    about: "appends to lists, and reads of whole lists",
    calls: &[CallKind::Append, CallKind::Elements],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "sequential", "sessions"],
    make,
    checkers,
};

const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// As many appends as reads.
const MIX: [WeightedCall; 2] =
    [(1, |key, inputs| Call::Append { key, value: inputs.value() }), (1, |key, _| Call::Elements { key })];

fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    vec![match level {
        "sequential" => Box::new(Sequential::new(List)),
        "sessions" => Box::new(Sessions::default()),
        _ => checker_of("list"),
    }]
}

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_each(|key| Call::Elements { key }))
}
