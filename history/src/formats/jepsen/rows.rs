//! Reads the rows of CockroachDB's test `monotonic`: each has a value (`:val`) and the timestamp of its
//! transaction (`:sts`).
//!
//! The argument of an `:add` does not matter: its transaction reads the row with the largest value, and adds
//! one with the next value. So rows were added in the order of their values, also by calls that ran at the
//! same time, and their timestamps must be in this order. A variant of the test counts the values itself, and
//! names the client of each row (`:proc`); there, only the order of each client is known. The history gets
//! the additions one after the other, in the known order, and then the last read of all rows.

use super::RecordConverter;
use super::record::{Record, RecordType};
use crate::formats::ReadError;
use crate::formats::forms;
use crate::formats::processes::ADDER;
use crate::formats::syntax::lexer::{Node, Tape};
use crate::{Call, Key, Reply, Value};
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};

/// The client that added a row, if the row names it, and the value of the row.
type RowName = (Option<i64>, i64);

/// The rows that the calls of a file returned.
#[derive(Default)]
pub(crate) struct Rows {
    /// The rows that additions returned. They were in the table by then.
    returned: Vec<RowName>,
    /// The number of rows in `returned` when the open call of each process began.
    before: FxHashMap<u32, usize>,
    /// The last read: how many rows in `returned` it must contain, and its rows with their timestamps.
    read: Option<(usize, Vec<(RowName, u128)>)>,
}

/// Whether the value at this place of the tape is a row with a timestamp.
pub(crate) fn is_row(tape: &Tape, place: usize) -> bool {
    let has = |name: &[u8]| field(tape, place, name).is_some();
    matches!(tape.node(place), Node::Map { .. }) && has(b"val") && has(b"sts")
}

fn field(tape: &Tape, place: usize, name: &[u8]) -> Option<usize> {
    tape.pairs(place).find(|(field, _)| tape.word(*field) == Some(name)).map(|(_, value)| value)
}

fn row(tape: &Tape, place: usize) -> Result<(RowName, u128), String> {
    let number = |name: &[u8]| field(tape, place, name).and_then(|value| forms::integer(tape, value));
    let stamp = field(tape, place, b"sts").and_then(|stamp| match tape.node(stamp) {
        Node::Int(stamp) => u128::try_from(stamp).ok(),
        // Timestamps have up to 96 bits.
        _ => tape.text(stamp).ok()?.trim_end_matches('N').parse().ok(),
    });
    let (Some(value), Some(stamp)) = (number(b"val"), stamp) else {
        return Err("a row needs an integer :val, and a :sts that is an integer from 0 on".to_owned());
    };
    Ok(((number(b"proc"), value), stamp))
}

impl RecordConverter<'_> {
    /// Records that a process adds or reads rows.
    pub(crate) fn begin_rows(&mut self, process: u32) {
        self.rows.before.insert(process, self.rows.returned.len());
    }

    /// Records the rows that a call returned.
    pub(crate) fn collect_rows(
        &mut self,
        process: u32,
        kind: RecordType,
        tape: &Tape,
        record: &Record,
    ) -> Result<(), String> {
        let before = self.rows.before.remove(&process).unwrap_or(0);
        let Some(value) = record.value.filter(|_| kind == RecordType::Ok) else { return Ok(()) };
        match tape.node(value) {
            Node::Map { .. } => self.rows.returned.push(row(tape, value)?.0),
            Node::Items { .. } => {
                let rows = tape.inside(value).map(|place| row(tape, place)).collect::<Result<_, _>>()?;
                self.rows.read = Some((before, rows));
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds the operations that the rows show, at the end of the file.
    pub(crate) fn add_rows(&mut self) -> Result<(), ReadError> {
        let Rows { mut returned, read, .. } = std::mem::take(&mut self.rows);
        let (before, read) = read.map_or((returned.len(), None), |(before, read)| (before, Some(read)));
        returned.truncate(before);
        let rows = read.iter().flatten();
        let names: BTreeSet<RowName> =
            returned.into_iter().chain(rows.clone().map(|(name, _)| *name)).collect();
        let stamps: BTreeSet<u128> = rows.map(|(_, stamp)| *stamp).collect();
        let places: BTreeMap<u128, u64> = stamps.into_iter().zip(1..).collect();
        let mut reads: BTreeMap<Key, Vec<(u64, Value)>> = BTreeMap::new();
        for name in names {
            let (key, value) = self.row_name(name)?;
            reads.entry(key).or_default();
            self.add_operation(0, ADDER, Call::Add { key, value }, Reply::Done)?;
        }
        let Some(read) = read else { return Ok(()) };
        for (name, stamp) in read {
            let (key, value) = self.row_name(name)?;
            reads.entry(key).or_default().push((places[&stamp], value));
        }
        for (key, rows) in reads {
            self.add_operation(0, ADDER, Call::Watch { key, after: 0 }, Reply::Changes(rows))?;
        }
        Ok(())
    }

    /// Returns the table and the value that stand for a row in the history. Each known client has a table of
    /// its own.
    fn row_name(&mut self, (client, value): RowName) -> Result<(Key, Value), ReadError> {
        let names = &mut self.calls.names;
        let key = client.map_or(Ok(Key(0)), |client| names.number_key(client));
        let name = key.and_then(|key| Ok((key, names.number_value(value)?)));
        name.map_err(|why| ReadError::Garbled { line: 0, why })
    }
}
