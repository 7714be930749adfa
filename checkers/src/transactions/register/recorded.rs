//! Records a history of registers event by event.

use crate::transactions::recorder::TxnRecorder;
use crate::transactions::txn_table::{MicroOp, TxnTable};
use history::{Call, Key, Mop, MopResult, Reply, Value};
use rustc_hash::FxHashMap;

/// The recorded part of a history: every transaction, and every value that a register had or was to have. A
/// value of a register is called a version; its number is the argument of the micro-operations that write or
/// read it.
#[derive(Debug, Default)]
pub(crate) struct RecordedRegisters {
    /// All transactions.
    pub table: TxnTable,
    /// For each version, the number of its register and its value; `None` is nil.
    pub versions: Vec<(u32, Option<Value>)>,
    numbers: FxHashMap<(u32, Option<Value>), u32>,
    /// The initial value of every register, if the history begins with writes of it.
    pub initial: Option<Value>,
}

impl TxnRecorder for RecordedRegisters {
    const UNSUPPORTED: &'static str =
        "is not supported: rw-register checks reads and writes of registers only";

    fn table(&mut self) -> &mut TxnTable {
        &mut self.table
    }

    fn call(&mut self, call: &Call) -> Result<(), String> {
        match call {
            Call::Txn { mops } => {
                for mop in mops {
                    match mop {
                        Mop::Read { key } => self.table.push_read(*key),
                        Mop::Write { key, value } => self.write(*key, *value),
                        other => return Err(other.to_string()),
                    }
                }
            }
            Call::Write { key, value } => self.write(*key, *value),
            Call::Read { key } => self.table.push_read(*key),
            other => return Err(other.to_string()),
        }
        Ok(())
    }

    fn initialize(&mut self, call: &Call) -> bool {
        let value = match call {
            Call::Write { value, .. } => *value,
            Call::Txn { mops } => match mops.as_slice() {
                [Mop::Write { value, .. }] => *value,
                _ => return false,
            },
            _ => return false,
        };
        *self.initial.get_or_insert(value) == value
    }

    fn reply(&mut self, txn: u32, reply: &Reply) -> Result<(), String> {
        let span = self.table.span(txn);
        let one;
        let results = match reply {
            Reply::Txn(results) => results.as_slice(),
            Reply::Read(value) if span.len() == 1 => {
                one = [MopResult::Value(*value)];
                &one
            }
            Reply::Done if self.table.mops(txn).iter().all(|mop| mop.is_write()) => return Ok(()),
            other => return Err(format!("a read of a register returned {other}, not its value")),
        };
        for (at, result) in results.iter().enumerate() {
            let mop = self.table.mops(txn)[at];
            match result {
                _ if mop.is_write() => {}
                // The result of the read is unknown.
                MopResult::Done => {}
                MopResult::Value(value) => {
                    let version = self.version(mop.key(), *value);
                    self.table.mops_mut(txn)[at].arg = version;
                }
                other => return Err(format!("a read of a register returned {other}, not its value")),
            }
        }
        Ok(())
    }
}

impl RecordedRegisters {
    /// Returns the number of the register that a version belongs to.
    pub fn key_of(&self, version: u32) -> u32 {
        let (key, _) = self.versions[version as usize];
        key
    }

    /// Returns the value of a version, or `None` for nil.
    pub fn value_of(&self, version: u32) -> Option<Value> {
        let (_, value) = self.versions[version as usize];
        value
    }

    fn write(&mut self, key: Key, value: Value) {
        let key = self.table.key_number(key);
        let version = self.version(key, Some(value));
        self.table.push(MicroOp::write(key, version));
    }

    /// Returns the number of the version in which a register has this value. At its first use, the version
    /// gets the next free number.
    pub fn version(&mut self, key: u32, value: Option<Value>) -> u32 {
        let versions = &mut self.versions;
        *self.numbers.entry((key, value)).or_insert_with(|| {
            versions.push((key, value));
            versions.len() as u32 - 1
        })
    }
}
