//! Long forks: two readers that observe two independent writes in opposite orders.
//!
//! Each key is written once, and reads cover a whole group of keys. Parallel snapshot isolation allows the
//! anomaly, snapshot isolation does not (Sovran et al., SOSP 2011, §3).

use crate::Edge;
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::read_txn;
use checkers::LongFork;
use history::{Call, CallKind, Key, Mop, ProcessId};
use std::collections::BTreeSet;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "long-fork",
    about: "registers that are written once, and read in groups",
    calls: &[CallKind::Txn],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Groups::default(), KeyUse::DEFAULT, settings, rng),
    finale: |_| final_calls(read_groups),
    checkers: |_| vec![Box::new(LongFork)],
};

/// The number of keys that are read together.
const GROUP: u64 = 3;
/// The number of groups in use at a time.
const GROUPS: usize = 3;
/// The number of reads of a group for each write.
const READS: u64 = 3;

#[derive(Default)]
struct Groups {
    active: Vec<Group>,
    /// The first key of the next new group.
    next: u64,
}

/// A group of keys: the number of its first key, and how many calls were made on it so far.
struct Group {
    first: u64,
    made: u64,
}

fn group(first: u64) -> Vec<Key> {
    (first..first + GROUP).map(Key).collect()
}

/// Returns the final reads: one transaction for each group that contains one of these keys.
fn read_groups(keys: &BTreeSet<Key>) -> Vec<Call> {
    let firsts: BTreeSet<u64> = keys.iter().map(|key| key.0 / GROUP * GROUP).collect();
    firsts.into_iter().map(|first| read_txn(&group(first))).collect()
}

impl MainCalls for Groups {
    /// Every fourth call on a group is a write, until all keys are written and were read afterwards.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let calls_per_group = GROUP * (READS + 1);
        while self.active.len() < GROUPS {
            self.active.push(Group { first: self.next, made: 0 });
            self.next += GROUP;
        }
        let at = inputs.rng.below(GROUPS as u64) as usize;
        let chosen = &mut self.active[at];
        let turn = chosen.made;
        chosen.made += 1;
        let call = if turn.is_multiple_of(READS + 1) {
            let key = Key(chosen.first + turn / (READS + 1));
            let value = inputs.value();
            Call::Txn { mops: vec![Mop::Write { key, value }] }
        } else {
            read_txn(&group(chosen.first))
        };
        if chosen.made == calls_per_group {
            self.active.remove(at);
        }
        Some((inputs.free_process(), call))
    }
}
