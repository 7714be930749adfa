//! Infers the kind of each object from how the history uses it.
//!
//! The compact notation is ambiguous in two places. `add` and `r` may use a counter: they do if the key is
//! incremented or counted, or if it is both added to and read, and never used as a set. And `rx1` in a
//! transaction may return a register's value or a list of one element. The first pass collects how each key
//! is used, and the second rewrites these calls and results.

use super::parser::Parsed;
use crate::{Call, Key, Mop, MopResult, Reply};
use std::collections::BTreeSet;

/// The keys that the history uses in each way.
#[derive(Default)]
struct Uses {
    sets: BTreeSet<Key>,
    counters: BTreeSet<Key>,
    added: BTreeSet<Key>,
    read: BTreeSet<Key>,
    /// Keys that transactions write as registers, or read with `=`.
    registers: BTreeSet<Key>,
    /// Keys that transactions append to, or read as lists.
    lists: BTreeSet<Key>,
}

/// Replaces ambiguous calls and results by those of the inferred kind.
pub(super) fn resolve(ops: &mut [Parsed]) {
    let mut uses = Uses::default();
    for op in ops.iter() {
        uses.note(op);
    }
    for op in ops {
        uses.decide(op);
    }
}

impl Uses {
    fn note(&mut self, op: &Parsed) {
        match &op.call {
            Call::Elements { key } | Call::Remove { key, .. } | Call::Contains { key, .. } => {
                self.sets.insert(*key);
            }
            Call::Increment { key, .. } | Call::Count { key } => {
                self.counters.insert(*key);
            }
            Call::Add { key, .. } => {
                self.added.insert(*key);
            }
            Call::Read { key } => {
                self.read.insert(*key);
            }
            Call::Txn { mops } => self.note_txn(op, mops),
            _ => {}
        }
    }

    fn note_txn(&mut self, op: &Parsed, mops: &[Mop]) {
        let Reply::Txn(results) = &op.reply else { return };
        for (place, (mop, result)) in mops.iter().zip(results).enumerate() {
            match (mop, result) {
                (Mop::Write { key, .. }, _) | (Mop::Read { key }, MopResult::Value(_)) => {
                    self.registers.insert(*key)
                }
                (Mop::Append { key, .. }, _) => self.lists.insert(*key),
                (Mop::Read { key }, _) if !op.single.contains(&place) => self.lists.insert(*key),
                _ => continue,
            };
        }
    }

    fn is_counter(&self, key: Key) -> bool {
        let both = self.added.contains(&key) && self.read.contains(&key);
        self.counters.contains(&key) || (both && !self.sets.contains(&key))
    }

    fn is_register(&self, key: Key) -> bool {
        let neither = !self.registers.contains(&key) && !self.lists.contains(&key);
        self.registers.contains(&key) || (neither && !self.registers.is_empty())
    }

    fn decide(&self, op: &mut Parsed) {
        match (&op.call, &mut op.reply) {
            (Call::Add { key, value }, _) if self.is_counter(*key) => {
                op.call = Call::Increment { key: *key, by: value.0 };
            }
            (Call::Read { key }, Reply::Read(count)) if self.is_counter(*key) => {
                op.reply = Reply::Count(count.map_or(0, |count| count.0));
                op.call = Call::Count { key: *key };
            }
            (Call::Txn { mops }, Reply::Txn(results)) => {
                for place in &op.single {
                    let (Mop::Read { key }, MopResult::List(values)) = (&mops[*place], &results[*place])
                    else {
                        continue;
                    };
                    if self.is_register(*key) {
                        results[*place] = MopResult::Value(values.first().copied());
                    }
                }
            }
            _ => {}
        }
    }
}
