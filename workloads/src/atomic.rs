//! Reads and writes of registers, which do not need consensus (Herlihy 1991). For systems that also support
//! compare-and-set, `register` is the better test. Every value is written at most once in a run.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_each;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "atomic",
    about: "reads and writes of independent registers",
    calls: &[CallKind::Read, CallKind::Write],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "sequential", "sessions"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KeyUse::DEFAULT, settings, rng),
    finale: |_| read_each(|key| Call::Read { key }),
    checkers: crate::register::checkers,
};

/// As many reads as writes.
const MIX: [WeightedCall; 2] = [
    weighted(1, |key, _| Call::Read { key }),
    weighted(1, |key, inputs| Call::Write { key, value: inputs.value() }),
];
