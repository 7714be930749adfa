//! Reads and writes of registers, which do not need consensus (Herlihy 1991). For systems that also support
//! compare-and-set, `register` is the better test. Every value is written at most once in a run.

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use crate::{Edge, Settings};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "atomic",
    about: "reads and writes of independent registers",
    calls: &[CallKind::Read, CallKind::Write],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "sequential", "sessions"],
    make,
    checkers: crate::register::checkers,
};

/// As many reads as writes.
const MIX: [WeightedCall; 2] =
    [(1, |key, _| Call::Read { key }), (1, |key, inputs| Call::Write { key, value: inputs.value() })];

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KeyUse::DEFAULT)), settings, &rng);
    (main, read_each(|key| Call::Read { key }))
}
