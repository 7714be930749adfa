//! Single reads and writes of a few registers: each write of a client may depend on all that the client has
//! read.

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use crate::txns::{isolation, levels};
use crate::{Edge, Settings};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "causal",
    about: "single reads and writes of a few registers, which may depend on one another",
    calls: &[CallKind::Read, CallKind::Write],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels,
    make,
    checkers: |level| vec![Box::new(checkers::RwRegister::new(isolation(level)))],
};

const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// Two reads for each write.
const MIX: [WeightedCall; 2] =
    [(2, |key, _| Call::Read { key }), (1, |key, inputs| Call::Write { key, value: inputs.value() })];

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_each(|key| Call::Read { key }))
}
