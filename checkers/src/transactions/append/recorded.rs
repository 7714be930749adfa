//! Records a history of lists event by event.

use super::lists::ListReads;
use crate::transactions::recorder::TxnRecorder;
use crate::transactions::txn_table::{MicroOp, TxnOutcome, TxnTable};
use history::{Call, Key, Mop, MopResult, Reply, Value};

/// The recorded part of a history: every transaction, every appended value, and the longest read of each
/// list.
#[derive(Debug, Default)]
pub(crate) struct RecordedLists {
    /// All transactions.
    pub table: TxnTable,
    /// The results of all reads.
    pub lists: ListReads,
    /// The value of each append. Appends are numbered in the order of their invocations.
    pub values: Vec<Value>,
    /// The number of the transaction that made each append.
    pub txn_of_append: Vec<u32>,
}

impl TxnRecorder for RecordedLists {
    const UNSUPPORTED: &'static str = "is not supported: list-append checks reads and appends of lists only";

    fn table(&mut self) -> &mut TxnTable {
        &mut self.table
    }

    fn call(&mut self, call: &Call) -> Result<(), String> {
        match call {
            Call::Txn { mops } => {
                for mop in mops {
                    match mop {
                        Mop::Read { key } => self.table.push_read(*key),
                        Mop::Append { key, value } => self.append(*key, *value),
                        other => return Err(other.to_string()),
                    }
                }
            }
            Call::Append { key, value } => self.append(*key, *value),
            Call::Elements { key } => self.table.push_read(*key),
            other => return Err(other.to_string()),
        }
        Ok(())
    }

    fn reply(&mut self, txn: u32, reply: &Reply) -> Result<(), String> {
        let mops = self.table.mops_mut(txn);
        match reply {
            Reply::Txn(results) => {
                for (mop, result) in mops.iter_mut().zip(results) {
                    match result {
                        MopResult::List(list) if !mop.is_write() => {
                            mop.arg = self.lists.record_read(mop.key(), txn, list);
                        }
                        MopResult::Value(None) if !mop.is_write() => {
                            mop.arg = self.lists.record_read(mop.key(), txn, &[]);
                        }
                        _ if mop.is_write() => {}
                        // The result of the read is unknown.
                        MopResult::Done => {}
                        other => return Err(format!("{other} is not a result of reading a list")),
                    }
                }
            }
            Reply::List(list) if mops.len() == 1 && !mops[0].is_write() => {
                mops[0].arg = self.lists.record_read(mops[0].key(), txn, list);
            }
            other => {
                if mops.iter().any(|mop| !mop.is_write()) {
                    return Err(format!("a read of lists returned {other}, not their elements"));
                }
            }
        }
        Ok(())
    }
}

impl RecordedLists {
    fn append(&mut self, key: Key, value: Value) {
        let key = self.table.key_number(key);
        self.table.push(MicroOp::write(key, self.values.len() as u32));
        self.values.push(value);
        self.txn_of_append.push(self.table.len() as u32 - 1);
    }

    /// Returns the outcome of the transaction that made the append with this number.
    pub fn outcome_of_append(&self, append: u32) -> TxnOutcome {
        self.table.outcome_of(self.txn_of_append[append as usize])
    }
}
