//! Write skew: two transactions that each read that the other has not written, and both write.
//!
//! For each pair of keys two clients, at about the same time, read both keys and write one of them, each a
//! different one. One of them must observe the other's write (G2-item: Adya, *Weak Consistency*, 1999, §4.2).
//! Snapshot isolation allows that neither does.

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::{isolation, levels, read_in_batches};
use history::{Call, CallKind, Key, Mop, ProcessId};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "write-skew",
    about: "pairs of transactions that read the same two registers and write different ones",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey],
    options: SupportedSettings::None,
    levels,
    main: |settings, _, rng| main_phase(Pairs::default(), KeyUse::DEFAULT, settings, rng),
    finale: |_| final_calls(read_in_batches),
    checkers: |level| vec![Box::new(checkers::RwRegister::new(isolation(level)))],
};

#[derive(Default)]
struct Pairs {
    /// The first key of the next pair.
    next: u64,
    /// The keys of the second transaction of a pair, if the first was the last call.
    second: Option<Pair>,
}

/// A transaction reads both keys, and writes one of them.
struct Pair {
    written: Key,
    other: Key,
}

impl Pairs {
    fn next_pair(&mut self) -> Pair {
        if let Some(second) = self.second.take() {
            return second;
        }
        let first = Pair { written: Key(self.next), other: Key(self.next + 1) };
        self.next += 2;
        self.second = Some(Pair { written: first.other, other: first.written });
        first
    }
}

impl MainCalls for Pairs {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let Pair { written, other } = self.next_pair();
        let value = inputs.value();
        let mops =
            vec![Mop::Read { key: written }, Mop::Read { key: other }, Mop::Write { key: written, value }];
        Some((inputs.free_process(), Call::Txn { mops }))
    }
}
