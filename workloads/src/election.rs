//! Leader election: every node reports the current leader and its term.

use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use checkers::Election;
use history::{Call, CallKind};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "election",
    about: "reads of the leader and its term from every node",
    calls: &[CallKind::Leader],
    edges: &[],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Mix(&MIX), KeyUse::DEFAULT, settings, rng),
    finale: |_| final_calls(|_| vec![Call::Leader; READS]),
    checkers: |_| vec![Box::new(Election)],
};

const MIX: [WeightedCall; 1] = [weighted(1, |_, _| Call::Leader)];

/// The number of reads in the final phase.
const READS: usize = 10;
