//! Verifies that an execution explains a history of lists. Shares no code with the search that found it.

use super::lists::ListReadResult;
use super::recorded::RecordedLists;
use crate::transactions::phenomenon::Order;
use crate::transactions::search::saturate::ExecutionKind;
use crate::transactions::search::snapshots::{self, ExecutionStep, ObjectState};
use crate::transactions::txn_table::{MicroOp, NEVER, TxnOutcome, UNREAD};
use history::Value;

/// Returns whether a serial order of the transactions explains the history: every read returns its recorded
/// result, every append ends at the position where it was read, no `ok` transaction is missing, and processes
/// or real time are respected.
pub(crate) fn explains(recorded: &RecordedLists, order: &[u32], respects: Order) -> bool {
    let table = &recorded.table;
    let keys = recorded.table.keys();
    // The length of each list. Beyond its longest read this counts appends that were never read.
    let mut lengths = vec![0usize; keys];
    let mut done = vec![false; table.len()];
    // The latest invocation among the transactions that have run, overall and in each process. A transaction
    // that completed before that invocation runs too late.
    let mut latest_call = 0;
    let mut last_call = vec![0; table.processes()];
    for txn in order {
        if done[*txn as usize] || table.outcome_of(*txn) == TxnOutcome::Fail {
            return false;
        }
        done[*txn as usize] = true;

        let invoked = table.invoked(*txn);
        let completed = table.completed(*txn);
        let end = if table.outcome_of(*txn) == TxnOutcome::Ok { completed } else { NEVER };
        let last_call = &mut last_call[table.process(*txn) as usize];
        if (respects == Order::Realtime && end < latest_call)
            || (respects != Order::Plain && end < *last_call)
        {
            return false;
        }
        latest_call = latest_call.max(invoked);
        *last_call = (*last_call).max(invoked);

        for mop in table.mops(*txn) {
            let length = &mut lengths[mop.key() as usize];
            let longest = recorded.lists.longest(mop.key());
            let fits = if mop.is_write() {
                let value: Value = recorded.values[mop.arg as usize];
                *length += 1;
                longest.get(*length - 1).is_none_or(|seen| *seen == value)
            } else {
                table.outcome_of(*txn) != TxnOutcome::Ok
                    || mop.arg == UNREAD
                    || ListReadResult::of(mop.arg) == ListReadResult::Length(*length as u32)
            };
            if !fits {
                return false;
            }
        }
    }
    (0..table.len()).all(|txn| done[txn] || table.outcome_of(txn as u32) != TxnOutcome::Ok)
}

/// Returns whether an execution with snapshots, given by its beginnings and commits, explains every read and
/// respects the order `respects`.
pub(crate) fn explains_snapshots(recorded: &RecordedLists, steps: &[ExecutionStep], respects: Order) -> bool {
    snapshots::explains(
        &recorded.table,
        steps,
        (ExecutionKind::Snapshots, respects),
        ListLengths::new(recorded),
    )
    .is_ok()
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
        for (at, mop) in self.recorded.table.mops(txn).iter().enumerate() {
            if mop.is_write() {
                let place = self.lengths[mop.key() as usize];
                self.lengths[mop.key() as usize] += 1;
                if !self.fits_at(*mop, place) {
                    return Some(at);
                }
            }
        }
        None
    }
}
