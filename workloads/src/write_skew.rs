//! Write skew: two transactions that each read that the other has not written, and both write.
//!
//! For each pair of keys two clients, at about the same time, read both keys and write one of them, each a
//! different one. One of them must observe the other's write (G2-item: Adya, *Weak Consistency*, 1999, §4.2).
//! Snapshot isolation allows that neither does.

use crate::catalog::{Generators, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::{KeyUse, Keys};
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::{isolation, levels, read_in_batches};
use crate::{Edge, Settings};
use history::{Call, CallKind, Key, Mop, ProcessId, Rng};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "write-skew",
    about: "pairs of transactions that read the same two registers and write different ones",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey, Edge::RepeatedKey],
    options: SupportedSettings::None,
    levels,
    make,
    checkers: |level| vec![isolation(level).register_checker()],
};

fn make(settings: &Settings, _level: &str, rng: Rng) -> Generators {
    let main = main_phase(Pairs::default(), Keys::new(KeyUse::DEFAULT), settings, &rng);
    (main, final_calls(read_in_batches))
}

#[derive(Default)]
struct Pairs {
    next: u64,
    /// The second transaction of a pair, if the first was the last call.
    second: Option<(Key, Key)>,
}

impl MainCalls for Pairs {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let (written, other) = self.second.take().unwrap_or_else(|| {
            let pair = (Key(self.next), Key(self.next + 1));
            self.next += 2;
            self.second = Some((pair.1, pair.0));
            pair
        });
        let value = inputs.value();
        let mops =
            vec![Mop::Read { key: written }, Mop::Read { key: other }, Mop::Write { key: written, value }];
        Some((inputs.free_process(), Call::Txn { mops }))
    }
}
