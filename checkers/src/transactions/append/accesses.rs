//! The versions of lists that committed transactions read and wrote, for the rules of visibility.
//!
//! A version is what one transaction appended to one list. The versions that some read returned have a known
//! order, that of the list. The others have none. [`Accesses`] says how versions are numbered.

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
    let mut first_version = vec![0];
    let mut first_unordered = Vec::new();
    // The version of each list at each length.
    let mut version_at = vec![INITIAL; versions.slots()];
    // Number the versions of each list. Adjacent appends of one transaction share a version.
    for key in 0..table.keys() as u32 {
        let mut last = NONE;
        let mut slot = versions.slot(key, 0);
        for append in versions.writers(key) {
            let txn = recorded.txn_of_append[*append as usize];
            if txn != last {
                writers.push(txn);
            }
            last = txn;
            slot += 1;
            version_at[slot] = writers.len() as u32 - 1;
        }
        first_unordered.push(writers.len() as u32);
        writers.extend(versions.unseen(key).iter().filter(|txn| **txn != last));
        first_version.push(writers.len() as u32);
    }

    // Translate the micro-operations of committed transactions to accesses of these versions. The accesses of
    // the transaction `txn` begin at `all[starts[txn]]`.
    let mut all = Vec::with_capacity(table.all_mops().len());
    let mut starts = vec![0];
    for txn in 0..table.len() as u32 {
        let mops = if versions.committed[txn as usize] { table.mops(txn) } else { &[] };
        for (at, mop) in (0..).zip(mops) {
            let key = mop.key();
            let is_write = mop.is_write();
            let version = if is_write {
                if !versions.is_final[mop.arg as usize] {
                    continue;
                }
                match versions.position[mop.arg as usize] {
                    NONE => unseen_version(
                        &writers,
                        first_unordered[key as usize]..first_version[key as usize + 1],
                        txn,
                    ),
                    position => version_at[versions.slot(key, position + 1)],
                }
            } else {
                let ListReadResult::Length(length) = ListReadResult::of(mop.arg) else { continue };
                match version_at[versions.slot(key, length)] {
                    version if version == INITIAL || writers[version as usize] != txn => version,
                    // A read of the transaction's own version counts as one of the version before.
                    version if version == first_version[key as usize] => INITIAL,
                    version => version - 1,
                }
            };
            all.push(Access { txn, at, key, version, is_write });
        }
        starts.push(all.len() as u32);
    }

    let committed = &versions.committed;
    let certain = Vec::new();
    Accesses {
        table,
        committed,
        are_lists: true,
        all,
        starts,
        writers,
        first_version,
        first_unordered,
        certain,
    }
}

/// Returns the version of an append of `txn` that no read returned. `unordered` are the versions of its list
/// that have no known order.
fn unseen_version(writers: &[u32], unordered: std::ops::Range<u32>, txn: u32) -> u32 {
    match writers[unordered.start as usize..unordered.end as usize].binary_search(&txn) {
        Ok(at) => unordered.start + at as u32,
        // The transaction continues the last version that was read.
        Err(_) => unordered.start - 1,
    }
}
