//! Verifies that an execution explains a history of registers. Shares no code with the search that found it.

use super::recorded::RecordedRegisters;
use crate::transactions::phenomenon::Order;
use crate::transactions::search::saturate::ExecutionKind;
use crate::transactions::search::snapshots::{self, ExecutionStep, ObjectState};
use crate::transactions::txn_table::{MicroOp, NEVER, TxnOutcome, UNREAD};
use history::Value;

/// Returns whether a serial order of the transactions explains the history: every read returns its recorded
/// result, no `ok` transaction is missing, and processes or real time are respected.
pub(crate) fn explains(
    recorded: &RecordedRegisters,
    initial: Option<Value>,
    order: &[u32],
    respects: Order,
) -> bool {
    let table = &recorded.table;
    let mut held = vec![initial; table.keys()];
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

        let ok = table.outcome_of(*txn) == TxnOutcome::Ok;
        let invoked = table.invoked(*txn);
        let end = if ok { table.completed(*txn) } else { NEVER };
        let last_call = &mut last_call[table.process(*txn) as usize];
        if (respects == Order::Realtime && end < latest_call)
            || (respects != Order::Plain && end < *last_call)
        {
            return false;
        }
        latest_call = latest_call.max(invoked);
        *last_call = (*last_call).max(invoked);

        for mop in table.mops(*txn) {
            let held = &mut held[mop.key() as usize];
            if mop.is_write() {
                *held = recorded.value_of(mop.arg);
            } else if ok && differs(recorded, *mop, *held) {
                return false;
            }
        }
    }
    (0..table.len()).all(|txn| done[txn] || table.outcome_of(txn as u32) != TxnOutcome::Ok)
}

/// Returns whether an execution, given by its beginnings and commits, explains every read. `promised` is the
/// kind of execution that must exist, and the order of transactions that it must respect.
pub(crate) fn explains_snapshots(
    recorded: &RecordedRegisters,
    initial: Option<Value>,
    steps: &[ExecutionStep],
    promised: (ExecutionKind, Order),
) -> bool {
    snapshots::explains(&recorded.table, steps, promised, Registers::new(recorded, initial)).is_ok()
}

/// Returns whether a read returned another value than `held`. The result of some reads is unknown.
fn differs(recorded: &RecordedRegisters, read: MicroOp, held: Option<Value>) -> bool {
    read.arg != UNREAD && recorded.value_of(read.arg) != held
}

/// The value of every register while an execution is verified.
pub(crate) struct Registers<'h> {
    recorded: &'h RecordedRegisters,
    held: Vec<Option<Value>>,
}

impl<'h> Registers<'h> {
    /// Creates the registers at the beginning of an execution: all have the initial value.
    pub fn new(recorded: &'h RecordedRegisters, initial: Option<Value>) -> Registers<'h> {
        Registers { recorded, held: vec![initial; recorded.table.keys()] }
    }
}

impl ObjectState for Registers<'_> {
    fn mismatch(&self, txn: u32) -> Option<usize> {
        let is_ok = self.recorded.table.outcome_of(txn) == TxnOutcome::Ok;
        let mut writes: Vec<MicroOp> = Vec::new();
        for (at, mop) in self.recorded.table.mops(txn).iter().enumerate() {
            if mop.is_write() {
                writes.push(*mop);
                continue;
            }
            // A read returns the last write of its own transaction, or else the snapshot.
            let expected = match writes.iter().rfind(|write| write.key() == mop.key()) {
                Some(write) => self.recorded.value_of(write.arg),
                None => self.held[mop.key() as usize],
            };
            if is_ok && differs(self.recorded, *mop, expected) {
                return Some(at);
            }
        }
        None
    }

    fn apply(&mut self, txn: u32) -> Option<usize> {
        for mop in self.recorded.table.mops(txn).iter().filter(|mop| mop.is_write()) {
            self.held[mop.key() as usize] = self.recorded.value_of(mop.arg);
        }
        None
    }
}
