//! Transactions that read lists and append to them. Each read of a list shows the order of all appends to it,
//! which no other data type does as well (Kingsbury and Alvaro, *Elle*, VLDB 2020).

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::{KeyDistribution, KeyUse, Keys};
use crate::main_phase::main_phase;
use crate::txns::{Transactions, isolation, levels, read_in_batches};
use crate::{Edge, Settings};
use history::{CallKind, Mop, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "append",
    about: "transactions that read lists and append to them",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey, Edge::EmptyTransaction],
    options: SupportedSettings::KeysAndLengths,
    levels,
    make,
    checkers: |level| vec![Box::new(checkers::ListAppend::new(isolation(level)))],
};

/// Ten keys are in use at a time, each half as likely as the one before, as in Elle's generator.
pub(crate) const KEYS: KeyUse =
    KeyUse { count: Some(10), distribution: KeyDistribution::Exponential, calls: 64, unknowns: u32::MAX };

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let calls = Transactions::new(|key, value| Mop::Append { key, value }, settings);
    let main = main_phase(calls, Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, final_calls(read_in_batches))
}
