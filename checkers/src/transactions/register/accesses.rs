//! The versions of registers that committed transactions read and wrote, for the rules of visibility.

use super::recorded::RecordedRegisters;
use super::versions::RegisterVersions;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::txn_table::UNREAD;
use crate::transactions::visibility::accesses::{Access, Accesses, INITIAL};

/// Returns the accesses of a history that is read committed. An *access* is the last write of a committed
/// transaction to a register, or its read of a register that it has not written before.
pub(super) fn of<'h>(recorded: &'h RecordedRegisters, versions: &'h RegisterVersions) -> Accesses<'h> {
    let table = &recorded.table;
    // Renumber the committed final versions, register after register. `number` maps old numbers to new.
    let mut by_key: Vec<u32> =
        (0..recorded.versions.len() as u32).filter(|one| versions.counts(*one)).collect();
    by_key.sort_by_key(|version| recorded.key_of(*version));
    let writers = by_key.iter().map(|version| versions.writer[*version as usize]).collect();
    let first_version: Vec<u32> = (0..=table.keys() as u32)
        .map(|key| by_key.partition_point(|version| recorded.key_of(*version) < key) as u32)
        .collect();

    let mut number = vec![INITIAL; recorded.versions.len()];
    for (new, old) in (0..).zip(&by_key) {
        number[*old as usize] = new;
    }
    let updates =
        versions.updates.iter().map(|update| (number[update.old as usize], number[update.new as usize]));
    let mut certain: Vec<(u32, u32)> = updates.filter(|(old, _)| *old != INITIAL).collect();
    certain.sort_unstable();
    certain.dedup();

    let mut all = Vec::with_capacity(table.all_mops().len());
    let mut starts = vec![0];
    let mut last_writer = vec![NONE; table.keys()];
    for txn in 0..table.len() as u32 {
        let mops = if versions.committed[txn as usize] { table.mops(txn) } else { &[] };
        for (at, mop) in (0..).zip(mops) {
            let key = mop.key();
            let is_write = mop.is_write();
            let counts = if is_write {
                last_writer[key as usize] = txn;
                versions.is_final[mop.arg as usize]
            } else {
                mop.arg != UNREAD && last_writer[key as usize] != txn
            };
            if counts {
                all.push(Access { txn, at, key, version: number[mop.arg as usize], is_write });
            }
        }
        starts.push(all.len() as u32);
    }

    let committed = &versions.committed;
    // Unlike for lists, no version has a known position. Only the pairs in `certain` have a known order.
    let first_unordered = first_version[..table.keys()].to_vec();
    Accesses {
        table,
        committed,
        are_lists: false,
        all,
        starts,
        writers,
        first_version,
        first_unordered,
        certain,
    }
}
