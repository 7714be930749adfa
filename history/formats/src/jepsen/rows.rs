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
use crate::ReadError;
use crate::forms;
use crate::processes::ADDER;
use crate::syntax::lexer::{Node, Tape};
use history::{Call, Key, Reply, Value};
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};

/// What identifies a row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RowName {
    /// The client that added the row, if the row names it.
    client: Option<i64>,
    value: i64,
}

/// A row with the timestamp of its transaction.
struct Row {
    name: RowName,
    stamp: u128,
}

/// A read of all rows.
struct Read {
    /// How many rows of [`Rows::returned`] the read must contain.
    required: usize,
    rows: Vec<Row>,
}

/// The rows that the calls of a file returned.
#[derive(Default)]
pub(crate) struct Rows {
    /// The rows that additions returned. They were in the table by then.
    returned: Vec<RowName>,
    /// The number of rows in `returned` when the open call of each process began.
    before: FxHashMap<u32, usize>,
    /// The last read.
    read: Option<Read>,
}

/// Whether the value at position `at` of the tape is a row with a timestamp.
pub(crate) fn is_row(tape: &Tape, at: usize) -> bool {
    matches!(tape.node(at), Node::Map { .. })
        && tape.field(at, b"val").is_some()
        && tape.field(at, b"sts").is_some()
}

fn number(tape: &Tape, at: usize, name: &[u8]) -> Option<i64> {
    forms::integer(tape, tape.field(at, name)?)
}

fn row(tape: &Tape, at: usize) -> Result<Row, String> {
    let stamp = tape.field(at, b"sts").and_then(|stamp| match tape.node(stamp) {
        Node::Int(stamp) => u128::try_from(stamp).ok(),
        // Timestamps have up to 96 bits.
        _ => tape.text(stamp).ok()?.trim_end_matches('N').parse().ok(),
    });
    let (Some(value), Some(stamp)) = (number(tape, at, b"val"), stamp) else {
        return Err("a row needs an integer :val, and a :sts that is an integer from 0 on".to_owned());
    };
    Ok(Row { name: RowName { client: number(tape, at, b"proc"), value }, stamp })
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
        let (RecordType::Ok, Some(value)) = (kind, record.value) else { return Ok(()) };
        match tape.node(value) {
            Node::Map { .. } => self.rows.returned.push(row(tape, value)?.name),
            Node::Items { .. } => {
                let rows = tape.inside(value).map(|at| row(tape, at)).collect::<Result<_, _>>()?;
                self.rows.read = Some(Read { required: before, rows });
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds the operations that the rows show, at the end of the file.
    pub(crate) fn add_rows(&mut self) -> Result<(), ReadError> {
        let Rows { mut returned, read, .. } = std::mem::take(&mut self.rows);
        // Collect the rows that certainly existed at the last read: the rows that it returned, and the rows
        // that were added before it began. Without a read, all added rows count.
        let mut names = BTreeSet::new();
        if let Some(read) = &read {
            returned.truncate(read.required);
            names.extend(read.rows.iter().map(|row| row.name));
        }
        names.extend(returned);

        // Record one addition for each row, ordered by client and value.
        let mut reads: BTreeMap<Key, Vec<(u64, Value)>> = BTreeMap::new();
        for name in names {
            let (key, value) = self.row_name(name)?;
            reads.entry(key).or_default();
            self.add_operation(0, ADDER, Call::Add { key, value }, Reply::Done)?;
        }

        let Some(Read { rows, .. }) = read else { return Ok(()) };
        // The rank of a timestamp serves as the revision of its row.
        let stamps: BTreeSet<u128> = rows.iter().map(|row| row.stamp).collect();
        let ranks: BTreeMap<u128, u64> = stamps.into_iter().zip(1..).collect();
        for Row { name, stamp } in rows {
            let (key, value) = self.row_name(name)?;
            reads.entry(key).or_default().push((ranks[&stamp], value));
        }
        for (key, rows) in reads {
            self.add_operation(0, ADDER, Call::Watch { key, after: 0 }, Reply::Changes(rows))?;
        }
        Ok(())
    }

    /// Returns the table and the value that stand for a row in the history. Each known client has a table of
    /// its own.
    fn row_name(&mut self, name: RowName) -> Result<(Key, Value), ReadError> {
        let names = &mut self.calls.names;
        let key = match name.client {
            Some(client) => names.number_key(client).map_err(ReadError::garbled_at(0))?,
            None => Key(0),
        };
        let value = names.number_value(name.value).map_err(ReadError::garbled_at(0))?;
        Ok((key, value))
    }
}
