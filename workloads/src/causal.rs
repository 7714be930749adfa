//! Single reads and writes of a few registers: each write of a client may depend on all that the client has
//! read.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use crate::txns::{isolation, levels};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "causal",
    about: "single reads and writes of a few registers, which may depend on one another",
    calls: &[CallKind::Read, CallKind::Write],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels,
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_each(|key| Call::Read { key }),
    checkers: |level| vec![Box::new(checkers::RwRegister::new(isolation(level)))],
};

/// A key is replaced by a new one only after its number of calls, never because of unknown outcomes.
const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// Two reads for each write.
const MIX: [WeightedCall; 2] = [
    weighted(2, |key, _| Call::Read { key }),
    weighted(1, |key, inputs| Call::Write { key, value: inputs.value() }),
];
