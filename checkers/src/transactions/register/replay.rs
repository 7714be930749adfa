//! Verifies that an execution explains a history of registers. Shares no code with the search that found it.

use super::recorded::RecordedRegisters;
use crate::transactions::phenomenon::Order;
use crate::transactions::search::saturate::ExecutionKind;
use crate::transactions::search::snapshots::{self, ExecutionStep, ObjectState};
use crate::transactions::serial_replay;
use crate::transactions::txn_table::{MicroOp, TxnOutcome, UNREAD};
use history::Value;

/// Returns whether a serial order of the transactions explains the history: every read returns its recorded
/// result, no `ok` transaction is missing, and processes or real time are respected.
pub(crate) fn explains(recorded: &RecordedRegisters, order: &[u32], respects: Order) -> bool {
    let mut held = vec![recorded.initial; recorded.table.keys()];
    serial_replay::explains(&recorded.table, order, respects, |mop| {
        let held = &mut held[mop.key() as usize];
        let value = recorded.value_of(mop.arg);
        if mop.is_write() {
            *held = value;
        }
        *held == value
    })
}

/// Returns whether an execution, given by its beginnings and commits, explains every read. `promised` is the
/// kind of execution that must exist, and the order of transactions that it must respect.
pub(crate) fn explains_snapshots(
    recorded: &RecordedRegisters,
    steps: &[ExecutionStep],
    promised: (ExecutionKind, Order),
) -> bool {
    snapshots::explains(&recorded.table, steps, promised, Registers::new(recorded)).is_ok()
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
    pub fn new(recorded: &'h RecordedRegisters) -> Registers<'h> {
        Registers { recorded, held: vec![recorded.initial; recorded.table.keys()] }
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
