//! Transactions that read and write registers. Every value is written once.

use crate::append::KEYS;
use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::Keys;
use crate::main_phase::main_phase;
use crate::txns::{Transactions, isolation, levels, read_in_batches};
use crate::{Edge, Settings};
use history::{CallKind, Mop, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "rw",
    about: "transactions that read and write registers",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey, Edge::EmptyTransaction],
    options: SupportedSettings::KeysAndLengths,
    levels,
    make,
    checkers: |level| vec![Box::new(checkers::RwRegister::new(isolation(level)))],
};

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let calls = Transactions::new(|key, value| Mop::Write { key, value }, settings);
    let main = main_phase(calls, Keys::new(settings.key_use(KEYS)), settings, &rng);
    (main, final_calls(read_in_batches))
}
