//! Verifies that an execution explains a history of lists. Shares no code with the search that found it.

use super::lists::ListReadResult;
use super::recorded::RecordedLists;
use crate::transactions::phenomenon::Order;
use crate::transactions::search::snapshots::ObjectState;
use crate::transactions::serial_replay;
use crate::transactions::txn_table::{MicroOp, TxnOutcome, UNREAD};

/// Returns whether a serial order of the transactions explains the history: every read returns its recorded
/// result, every append ends at the position where it was read, no `ok` transaction is missing, and processes
/// or real time are respected.
pub(crate) fn explains(recorded: &RecordedLists, order: &[u32], respects: Order) -> bool {
    let mut lists = ListLengths::new(recorded);
    serial_replay::explains(&recorded.table, order, respects, |mop| {
        if mop.is_write() {
            return lists.append(mop);
        }
        ListReadResult::of(mop.arg) == ListReadResult::Length(lists.lengths[mop.key() as usize] as u32)
    })
}

/// The contents of all lists while an execution is verified. Only their lengths are stored: each list
/// consists of the elements of its longest read, followed by appends that were never read.
pub(crate) struct ListLengths<'h> {
    recorded: &'h RecordedLists,
    lengths: Vec<usize>,
}

impl<'h> ListLengths<'h> {
    /// Creates the lists at the beginning of an execution: all are empty.
    pub fn new(recorded: &'h RecordedLists) -> ListLengths<'h> {
        ListLengths { recorded, lengths: vec![0; recorded.table.keys()] }
    }

    /// Executes an append. Returns whether it ends at the position where it was read, if it was.
    fn append(&mut self, mop: MicroOp) -> bool {
        let place = self.lengths[mop.key() as usize];
        self.lengths[mop.key() as usize] += 1;
        self.fits_at(mop, place)
    }

    /// Whether an append may end at this position.
    fn fits_at(&self, mop: MicroOp, place: usize) -> bool {
        let value = self.recorded.values[mop.arg as usize];
        self.recorded.lists.longest(mop.key()).get(place).is_none_or(|seen| *seen == value)
    }
}

impl ObjectState for ListLengths<'_> {
    fn mismatch(&self, txn: u32) -> Option<usize> {
        let is_ok = self.recorded.table.outcome_of(txn) == TxnOutcome::Ok;
        let mut appends: Vec<MicroOp> = Vec::new();
        for (at, mop) in self.recorded.table.mops(txn).iter().enumerate() {
            if mop.is_write() {
                appends.push(*mop);
                continue;
            }
            // A read returns the snapshot, followed by the earlier appends of its own transaction.
            let mut length = self.lengths[mop.key() as usize];
            let mut fits = true;
            for append in appends.iter().filter(|append| append.key() == mop.key()) {
                fits &= self.fits_at(*append, length);
                length += 1;
            }
            let seen = fits && ListReadResult::of(mop.arg) == ListReadResult::Length(length as u32);
            if is_ok && mop.arg != UNREAD && !seen {
                return Some(at);
            }
        }
        None
    }

    fn apply(&mut self, txn: u32) -> Option<usize> {
        let mops = self.recorded.table.mops(txn);
        mops.iter().position(|mop| mop.is_write() && !self.append(*mop))
    }
}
