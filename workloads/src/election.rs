//! Leader election: every node reports the current leader and its term.

use crate::Settings;
use crate::catalog::{Generators, SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall};
use checkers::Election;
use history::{Call, CallKind, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "election",
    about: "reads of the leader and its term from every node",
    calls: &[CallKind::Leader],
    edges: &[],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    make,
    checkers: |_| vec![Box::new(Election)],
};

const KEYS: KeyUse = KeyUse::DEFAULT;

const MIX: [WeightedCall; 1] = [(1, |_, _| Call::Leader)];

/// The number of reads in the final phase.
const READS: usize = 10;

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Mix(&MIX), Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, final_calls(|_| vec![Call::Leader; READS]))
}
