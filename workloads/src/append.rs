//! Transactions that read lists and append to them. Each read of a list shows the order of all appends to it,
//! which no other data type does as well (Kingsbury and Alvaro, *Elle*, VLDB 2020).

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::{KeyDistribution, KeyUse};
use crate::main_phase::main_phase;
use crate::txns::{Transactions, isolation, levels, read_in_batches};
use history::CallKind;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "append",
    about: "transactions that read lists and append to them",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey, Edge::EmptyTransaction],
    options: SupportedSettings::KeysAndLengths,
    levels,
    main: |settings, _, rng| main_phase(Transactions::appends(settings), KEYS, settings, rng),
    finale: |_| final_calls(read_in_batches),
    checkers: |level| vec![Box::new(checkers::ListAppend::new(isolation(level)))],
};

/// Ten keys are in use at a time, each half as likely as the one before, as in Elle's generator.
pub(crate) const KEYS: KeyUse =
    KeyUse { count: Some(10), distribution: KeyDistribution::Exponential, calls: 64, unknowns: u32::MAX };
