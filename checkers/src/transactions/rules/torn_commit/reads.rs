//! Finds the reads that contain a write, and those that lack it.
//!
//! * For a list, that is exact: an element is present or not. Lists only grow, so the last read decides.
//! * A register may have been overwritten. So a read lacks a write only if it returns a value that is
//!   certainly older: nil, or the value of a transaction that had completed before this one began. This
//!   assumes that a write replaces the writes of its key that had completed before it began.

use history::{Call, History, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use std::collections::BTreeMap;

/// The transaction that wrote each value to each key, or may have.
pub type Writers<'h> = BTreeMap<(Key, Value), Op<'h>>;

/// A read of one key by a successful transaction.
#[derive(Clone, Copy)]
pub struct Read<'h> {
    pub op: Op<'h>,
    pub completed: usize,
    /// The index of the read among the micro-operations of the transaction.
    mop_index: usize,
    result: &'h MopResult,
}

impl Read<'_> {
    /// Returns whether this read certainly came after the other one.
    pub fn is_after(&self, other: &Read<'_>) -> bool {
        other.completed < self.op.invoked
            || (other.op.invoked == self.op.invoked && other.mop_index < self.mop_index)
    }

    /// Returns the place of this read in the order of invocations.
    pub fn position(&self) -> (usize, usize) {
        (self.op.invoked, self.mop_index)
    }
}

/// The first and the last read that contain a value.
#[derive(Clone, Copy)]
pub struct Sighting<'h> {
    pub first: Read<'h>,
    pub last: Read<'h>,
}

/// What the last read that tells anything about a write shows.
pub enum Visibility<'h> {
    Present(Sighting<'h>),
    Missing(Read<'h>),
    Unread,
}

/// The reads of a history, by key and by value.
pub struct Reads<'h> {
    /// The last read of each key.
    pub last: BTreeMap<Key, Read<'h>>,
    pub sightings: BTreeMap<(Key, Value), Sighting<'h>>,
    /// The reads of each register that returned an older value than all later reads did, in their order. Each
    /// lacks the writes of the transactions that began at the given event or later.
    oldest: BTreeMap<Key, Vec<(usize, Read<'h>)>>,
}

impl<'h> Reads<'h> {
    pub fn of(history: &'h History, writers: &Writers<'h>) -> Reads<'h> {
        let mut reads = Reads { last: BTreeMap::new(), sightings: BTreeMap::new(), oldest: BTreeMap::new() };
        for op in history.ops() {
            let (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) = (op.call, op.outcome) else {
                continue;
            };
            for (mop_index, (mop, result)) in mops.iter().zip(results).enumerate() {
                let Mop::Read { key } = mop else { continue };
                let read = Read { op, completed: op.completed.unwrap_or(usize::MAX), mop_index, result };
                match result {
                    MopResult::Value(value) => reads.add_register(*key, *value, read, writers),
                    MopResult::List(_) => {}
                    _ => continue,
                }
                reads.last.insert(*key, read);
            }
        }
        for (key, read) in &reads.last {
            let MopResult::List(list) = read.result else { continue };
            for value in list {
                reads.sightings.insert((*key, *value), Sighting { first: *read, last: *read });
            }
        }
        reads
    }

    fn add_register(&mut self, key: Key, value: Option<Value>, read: Read<'h>, writers: &Writers<'h>) {
        let mut lacks_from = Some(0);
        if let Some(value) = value {
            self.sightings.entry((key, value)).or_insert(Sighting { first: read, last: read }).last = read;
            let acknowledged = writers.get(&(key, value)).filter(|writer| writer.outcome.is_ok());
            lacks_from = acknowledged.and_then(|writer| writer.completed);
        }
        if let Some(lacks_from) = lacks_from {
            let oldest = self.oldest.entry(key).or_default();
            oldest.truncate(oldest.partition_point(|(earlier, _)| *earlier < lacks_from));
            oldest.push((lacks_from, read));
        }
    }

    /// Returns what the reads show of the write of `value` to `key` by `writer`.
    pub fn visibility(&self, key: Key, value: Value, writer: &Op<'_>) -> Visibility<'h> {
        let sighting = self.sightings.get(&(key, value)).copied();
        let lacking = match self.last.get(&key) {
            Some(read) if matches!(read.result, MopResult::List(_)) => Some(*read),
            _ => self.oldest.get(&key).and_then(|oldest| {
                let lacking = oldest.partition_point(|(lacks_from, _)| *lacks_from <= writer.invoked);
                oldest[..lacking].last().map(|(_, read)| *read)
            }),
        };
        match (sighting, lacking) {
            (Some(sighting), Some(read)) if read.position() > sighting.last.position() => {
                Visibility::Missing(read)
            }
            (Some(sighting), _) => Visibility::Present(sighting),
            (None, Some(read)) => Visibility::Missing(read),
            (None, None) => Visibility::Unread,
        }
    }
}

/// Returns whether the transaction `reader` has read this value from this key.
pub fn has_read(reader: &Op<'_>, key: Key, value: Value) -> bool {
    let (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) = (reader.call, reader.outcome) else {
        return false;
    };
    mops.iter().zip(results).any(|(mop, result)| match result {
        _ if *mop != (Mop::Read { key }) => false,
        MopResult::Value(found) => *found == Some(value),
        MopResult::List(list) => list.contains(&value),
        _ => false,
    })
}
