//! Verifies a serial order of transactions, of lists and registers alike. Shares no code with the search that
//! found it.

use super::phenomenon::Order;
use super::txn_table::{MicroOp, NEVER, TxnOutcome, TxnTable, UNREAD};

/// Returns whether a serial order explains the history: no `ok` transaction is missing, processes or real
/// time are respected, and every micro-operation fits. `execute` gets the writes and the reads with a known
/// result in this order, and returns whether each fits the state of its object.
pub(super) fn explains(
    table: &TxnTable,
    order: &[u32],
    respects: Order,
    mut execute: impl FnMut(MicroOp) -> bool,
) -> bool {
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

        let is_ok = table.outcome_of(*txn) == TxnOutcome::Ok;
        let invoked = table.invoked(*txn);
        let end = if is_ok { table.completed(*txn) } else { NEVER };
        let last_call = &mut last_call[table.process(*txn) as usize];
        if (respects == Order::Realtime && end < latest_call)
            || (respects != Order::Plain && end < *last_call)
        {
            return false;
        }
        latest_call = latest_call.max(invoked);
        *last_call = (*last_call).max(invoked);

        for mop in table.mops(*txn) {
            let is_known = mop.is_write() || (is_ok && mop.arg != UNREAD);
            if is_known && !execute(*mop) {
                return false;
            }
        }
    }
    (0..table.len()).all(|txn| done[txn] || table.outcome_of(txn as u32) != TxnOutcome::Ok)
}
