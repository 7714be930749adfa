//! Sets that are read all the time: when does an added element appear, and does it stay?

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::{Checker, Converged, SetFull};
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "set-full",
    about: "additions to sets, and reads of whole sets",
    calls: &[CallKind::Add, CallKind::Elements],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedElement],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "eventual"],
    main: |settings, _, rng| main_phase(Mix(&MIX), KEYS, settings, rng),
    finale: |_| read_until_agreed(|key| Call::Elements { key }),
    checkers,
};

/// At the weaker level, the final states of the nodes must be equal, too.
fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    let linearizable = level == "linearizable";
    let mut checkers: Vec<Box<dyn Checker>> = vec![Box::new(SetFull { linearizable })];
    if !linearizable {
        checkers.push(Box::new(Converged::default()));
    }
    checkers
}

/// A key is replaced by a new one only after its number of calls, never because of unknown outcomes.
const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// As many additions as reads.
const MIX: [WeightedCall; 2] = [
    weighted(1, |key, inputs| Call::Add { key, value: inputs.element() }),
    weighted(1, |key, _| Call::Elements { key }),
];
