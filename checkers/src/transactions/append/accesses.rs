//! The versions of lists that committed transactions read and wrote, for the rules of visibility.

use super::lists::ListReadResult;
use super::recorded::RecordedLists;
use super::versions::ListVersions;
use crate::transactions::direct_anomalies::NONE;
use crate::transactions::visibility::accesses::{Access, Accesses, INITIAL};

/// Returns the accesses of a history that is read committed. The appends of a transaction to one list are
/// then adjacent, and form one version.
pub(super) fn of<'h>(recorded: &'h RecordedLists, versions: &'h ListVersions) -> Accesses<'h> {
    let table = &recorded.table;
    let mut writers = Vec::new();
    let mut base = vec![0];
    let mut unordered = Vec::new();
    // The version of each list at each length.
    let mut version_at = vec![INITIAL; versions.slots()];
    for key in 0..table.keys() as u32 {
        let mut last = NONE;
        let mut slot = versions.slot(key, 0);
        for append in versions.writers(key) {
            let txn = recorded.txn_of_append[*append as usize];
            if txn != last {
                writers.push(txn);
            }
            (last, slot) = (txn, slot + 1);
            version_at[slot] = writers.len() as u32 - 1;
        }
        unordered.push(writers.len() as u32);
        writers.extend(versions.unseen(key).iter().filter(|txn| **txn != last));
        base.push(writers.len() as u32);
    }

    let written = |txn: u32, key: u32, append: u32| {
        let begin = unordered[key as usize];
        let end = base[key as usize + 1];
        match versions.position[append as usize] {
            // If the transaction is not among the unordered writers, it continues the last version that was
            // read.
            NONE => match writers[begin as usize..end as usize].binary_search(&txn) {
                Ok(at) => begin + at as u32,
                Err(_) => begin - 1,
            },
            position => version_at[versions.slot(key, position + 1)],
        }
    };
    let read = |txn: u32, key: u32, length: u32| match version_at[versions.slot(key, length)] {
        version if version == INITIAL || writers[version as usize] != txn => version,
        own if own == base[key as usize] => INITIAL,
        own => own - 1,
    };

    let mut all = Vec::with_capacity(table.all_mops().len());
    let mut starts = vec![0];
    for txn in 0..table.len() as u32 {
        let mops = if versions.committed[txn as usize] { table.mops(txn) } else { &[] };
        for (at, mop) in (0..).zip(mops) {
            let key = mop.key();
            let is_write = mop.is_write();
            let version = match ListReadResult::of(mop.arg) {
                _ if is_write && versions.is_final[mop.arg as usize] => written(txn, key, mop.arg),
                ListReadResult::Length(length) if !is_write => read(txn, key, length),
                _ => continue,
            };
            all.push(Access { txn, at, key, version, is_write });
        }
        starts.push(all.len() as u32);
    }

    let committed = &versions.committed;
    let certain = Vec::new();
    Accesses { table, committed, are_lists: true, all, starts, writers, base, unordered, certain }
}
