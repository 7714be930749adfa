//! Transactions that read and write registers. Every value is written once.

use crate::Edge;
use crate::append::KEYS;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::main_phase::main_phase;
use crate::txns::{Transactions, isolation, levels, read_in_batches};
use history::CallKind;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "rw",
    about: "transactions that read and write registers",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey, Edge::EmptyTransaction],
    options: SupportedSettings::KeysAndLengths,
    levels,
    main: |settings, _, rng| main_phase(Transactions::writes(settings), KEYS, settings, rng),
    finale: |_| final_calls(read_in_batches),
    checkers: |level| vec![Box::new(checkers::RwRegister::new(isolation(level)))],
};
