//! Removes the elements of failed transactions from the reads of lists.
//!
//! Under read uncommitted, such an element may appear in a list and vanish again. The reads are then no
//! prefixes of one another, and show the order of the versions only without these elements.

use super::lists::ListReads;
use super::recorded::RecordedLists;
use crate::transactions::txn_table::{TxnOutcome, UNREAD};
use history::Value;
use rustc_hash::FxHashMap;

/// Returns the history without the elements that only failed transactions appended. Returns `None` if the
/// reads agree with one another as they are, if none has such an element, or if the result of a read was not
/// kept.
pub(super) fn without_failed(recorded: &RecordedLists) -> Option<RecordedLists> {
    if recorded.lists.divergent_reads().is_empty() {
        return None;
    }

    let mut only_failed: FxHashMap<(u32, Value), bool> = FxHashMap::default();
    for append in recorded.table.all_mops().iter().filter(|mop| mop.is_write()) {
        let failed = recorded.outcome_of_append(append.arg) == TxnOutcome::Fail;
        *only_failed.entry((append.key(), recorded.values[append.arg as usize])).or_insert(true) &= failed;
    }

    let mut table = recorded.table.clone();
    let mut lists = ListReads::default();
    let mut is_changed = false;
    for txn in recorded.table.completions() {
        for read in table.mops_mut(*txn).iter_mut().filter(|mop| !mop.is_write() && mop.arg != UNREAD) {
            let key = read.key();
            let list = recorded.lists.elements(*read)?;
            let left: Vec<Value> =
                list.iter().copied().filter(|value| only_failed.get(&(key, *value)) != Some(&true)).collect();
            is_changed |= left.len() < list.len();
            read.arg = lists.record_read(key, *txn, &left);
        }
    }

    if !is_changed {
        return None;
    }
    let values = recorded.values.clone();
    let txn_of_append = recorded.txn_of_append.clone();
    Some(RecordedLists { table, lists, values, txn_of_append })
}
