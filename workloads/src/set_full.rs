//! Sets that are read all the time: when does an added element appear, and does it stay?

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::read_until_agreed;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use crate::{Edge, Settings};
use checkers::{Checker, Converged, SetFull};
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "set-full",
    about: "additions to sets, and reads of whole sets",
    calls: &[CallKind::Add, CallKind::Elements],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedElement],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "eventual"],
    make,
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

const KEYS: KeyUse = KeyUse { unknowns: u32::MAX, ..KeyUse::DEFAULT };

/// As many additions as reads.
const MIX: [WeightedCall; 2] =
    [(1, |key, inputs| Call::Add { key, value: inputs.element() }), (1, |key, _| Call::Elements { key })];

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, read_until_agreed(|key| Call::Elements { key }))
}
