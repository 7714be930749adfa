//! Distributed transactions that write keys of several nodes: each must commit on all of them or on none.
//!
//! Four in five transactions write a unique value to two or three keys; the others read one key. In the final
//! phase, every key is read, and then the transaction log of every node. Clients then wait for participants
//! that may still be in doubt. So all the evidence is in the history, and can be checked again later.
//!
//! A system without such logs gets the same transactions. At the level `all-or-nothing`, only the reads
//! are compared with them. It can also be checked against an isolation level, so that a replicated log can be
//! compared with a commit protocol.

mod finale;
mod ledgers;
mod unsettled;

use crate::Edge;
use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use crate::txns::read_txn;
use checkers::{Atomicity, TornCommit};
use finale::Finale;
use history::{Call, CallKind, Key, Mop, ProcessId};
use std::collections::BTreeSet;

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "commit",
    about: "transactions over several nodes, which commit on all of them or on none",
    calls: &[CallKind::Txn, CallKind::Ledger],
    edges: &[Edge::UnwrittenKey],
    options: SupportedSettings::Keys,
    levels: || {
        let isolation = ["strict-serializable", "strong-session-serializable", "serializable"];
        [&ATOMIC_LEVELS[..], &isolation, &[ALL_OR_NOTHING]].concat()
    },
    main: |settings, level, rng| {
        let keys = if level == ALL_OR_NOTHING { SHORT_LIVED_KEYS } else { KEYS };
        main_phase(DistributedWrites, keys, settings, rng)
    },
    finale: |level| Box::new(Finale::new(level)),
    checkers: |level| {
        if level == ALL_OR_NOTHING {
            return vec![Box::new(TornCommit)];
        }
        if !reads_ledgers(level) {
            return vec![Box::new(checkers::RwRegister::new(crate::txns::isolation(level)))];
        }
        let atomicity = Atomicity {
            nonblocking: level.starts_with(NONBLOCKING),
            may_abort: level.ends_with(MAY_ABORT),
            ..Atomicity::default()
        };
        vec![Box::new(atomicity), Box::new(TornCommit)]
    },
};

/// The levels that are checked in the transaction logs of the nodes.
const ATOMIC_LEVELS: [&str; 4] = [NONBLOCKING, "atomic", "atomic-nonblocking-may-abort", "atomic-may-abort"];
/// A running participant decides also while its coordinator is down.
const NONBLOCKING: &str = "atomic-nonblocking";

/// The level at which the reads must show each transaction as a whole or not at all.
const ALL_OR_NOTHING: &str = "all-or-nothing";

/// The end of the levels at which a transaction may abort although no fault was injected.
const MAY_ABORT: &str = "-may-abort";

/// With 15 keys, transactions conflict on some keys, but seldom on all of them.
const KEYS: KeyUse = KeyUse { count: Some(15), calls: 256, ..KeyUse::DEFAULT };

/// Without logs, a later write of a key hides a torn commit. So each key gets only two calls, which still
/// lets transactions conflict.
const SHORT_LIVED_KEYS: KeyUse = KeyUse { calls: 2, ..KEYS };

/// Returns whether the final phase reads the transaction logs at this level.
pub(crate) fn reads_ledgers(level: &str) -> bool {
    ATOMIC_LEVELS.contains(&level)
}

struct DistributedWrites;

impl MainCalls for DistributedWrites {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        if inputs.wants_read.unwrap_or_else(|| inputs.rng.below(5) == 0) {
            let key = inputs.key();
            let key = inputs.key_to_read(key);
            return Some((inputs.free_process(), read_txn(&[key])));
        }
        let wanted = inputs.rng.between(2, 3);
        let mut keys = BTreeSet::new();
        for _ in 0..wanted {
            if let Some(key) = inputs.key_except(&keys) {
                keys.insert(key);
            }
        }
        let value = inputs.value();
        let mut keys: Vec<Key> = keys.into_iter().collect();
        // The first key determines the coordinator.
        let first = inputs.rng.below(keys.len() as u64) as usize;
        keys.rotate_left(first);
        let mops = keys.into_iter().map(|key| Mop::Write { key, value }).collect();
        Some((inputs.free_process(), Call::Txn { mops }))
    }
}

#[cfg(test)]
mod tests;
