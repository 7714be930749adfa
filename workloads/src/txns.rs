//! Transactions that read and change a few keys.

use crate::Settings;
use crate::main_phase::{CallInputs, MainCalls};
use checkers::Isolation;
use history::{Call, Key, Mop, ProcessId, Value};

/// Transactions in which half of the micro-operations are reads. One in a hundred is empty.
pub(crate) struct Transactions {
    /// Creates a micro-operation that is no read.
    change: fn(Key, Value) -> Mop,
    /// The bounds of the number of micro-operations.
    min_length: u32,
    max_length: u32,
}

impl Transactions {
    /// Creates transactions that append to lists.
    pub(crate) fn appends(settings: &Settings) -> Transactions {
        Transactions::new(|key, value| Mop::Append { key, value }, settings)
    }

    /// Creates transactions that write registers.
    pub(crate) fn writes(settings: &Settings) -> Transactions {
        Transactions::new(|key, value| Mop::Write { key, value }, settings)
    }

    /// Transactions have one to four micro-operations, unless the settings say otherwise.
    fn new(change: fn(Key, Value) -> Mop, settings: &Settings) -> Transactions {
        let (least, most) = settings.txn_length.unwrap_or((1, 4));
        Transactions { change, min_length: least.max(1), max_length: most.max(least).max(1) }
    }
}

impl MainCalls for Transactions {
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let length = if inputs.edge(10) {
            0
        } else {
            inputs.rng.between(self.min_length.into(), self.max_length.into())
        };
        let mut mops = Vec::with_capacity(length as usize);
        for index in 0..length {
            let key = inputs.key();
            let is_read = match inputs.wants_read {
                Some(true) => true,
                Some(false) if index + 1 == length => false,
                _ => inputs.rng.coin(0.5),
            };
            if is_read {
                mops.push(Mop::Read { key: inputs.key_to_read(key) });
            } else {
                mops.push((self.change)(key, inputs.value()));
            }
        }
        Some((inputs.free_process(), Call::Txn { mops }))
    }
}

/// Returns the names of all isolation levels, the strongest first.
pub(crate) fn levels() -> Vec<&'static str> {
    Isolation::ALL.iter().rev().map(|level| level.name()).collect()
}

/// Returns the isolation level with this name, one of [`levels`].
pub(crate) fn isolation(level: &str) -> Isolation {
    level.parse().unwrap_or(Isolation::StrictSerializable)
}

/// Returns a transaction that reads these keys.
pub(crate) fn read_txn(keys: &[Key]) -> Call {
    Call::Txn { mops: keys.iter().map(|key| Mop::Read { key: *key }).collect() }
}

/// Returns transactions that read all keys, eight at a time.
pub(crate) fn read_in_batches(keys: &std::collections::BTreeSet<Key>) -> Vec<Call> {
    let keys: Vec<Key> = keys.iter().copied().collect();
    keys.chunks(8).map(read_txn).collect()
}
