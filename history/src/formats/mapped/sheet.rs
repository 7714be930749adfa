//! Keeps all records of a file, as rows with a column for each field.

use super::super::vocabulary::{self, Role};
use super::super::{Mapping, ReadError, Reader, forms};
use super::envelopes;
use super::etcd::Etcd;
use crate::formats::syntax::encoding::NOT_UTF8;
use crate::formats::syntax::lexer::{Node, Syntax, Tape};
use rustc_hash::FxHashMap;
use std::io;

/// The number of columns after which the fields of nested maps get none of their own.
const MAX_COLUMNS: usize = 1_000;
/// The number of names in the longest path of a nested field.
const MAX_DEPTH: usize = 4;
/// The memory that a row needs besides its cells, up to its conversion.
const ROW_BYTES: usize = 500;

/// The records of a file.
pub(in super::super) struct Sheet {
    pub(super) syntax: Syntax,
    /// The path of each column, such as `Input.Key`.
    pub(super) columns: Vec<String>,
    numbers: FxHashMap<String, usize>,
    pub(super) rows: Vec<Row>,
    /// The unit in nanoseconds of each column whose cells had units.
    pub(super) units: FxHashMap<usize, i128>,
    pub(super) etcd: Etcd,
    /// Whether the user said what registers hold in the beginning, or what nil means.
    pub(super) has_initial: bool,
    /// The fields that the user named.
    named: Vec<String>,
    digits_are_numbers: bool,
    records: usize,
    bytes_left: usize,
}

/// One record. A cell has the text of a value other than nil.
pub(super) struct Row {
    pub line: usize,
    /// The number of the record, from 0.
    pub number: usize,
    cells: Vec<(usize, Box<str>)>,
}

impl Row {
    pub fn cell(&self, column: usize) -> Option<&str> {
        self.cells.iter().find(|(other, _)| *other == column).map(|(_, cell)| &**cell)
    }

    /// Replaces the cell in a column; nil removes it.
    pub fn set(&mut self, column: usize, cell: String) {
        self.cells.retain(|(other, _)| *other != column);
        self.cells.extend((cell != "nil").then(|| (column, cell.into())));
    }
}

/// Returns a cell without the quotes of a string or the colon of a keyword.
pub(super) fn word(cell: &str) -> &str {
    let text = cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell);
    text.strip_prefix(':').unwrap_or(text)
}

impl Sheet {
    pub fn new(reader: &Reader, mapping: &Mapping) -> Sheet {
        Sheet {
            syntax: reader.syntax(),
            columns: Vec::new(),
            numbers: FxHashMap::default(),
            rows: Vec::new(),
            units: FxHashMap::default(),
            etcd: Etcd::default(),
            has_initial: reader.options.initial.is_some() || reader.options.nil_is_unknown,
            named: mapping
                .fields
                .iter()
                .filter(|(role, _)| !Role::DETAILS.contains(role))
                .flat_map(|(_, names)| names)
                .flat_map(|name| name.split('+'))
                .map(str::to_owned)
                .collect(),
            digits_are_numbers: mapping.digits_are_numbers == Some(true),
            records: 0,
            bytes_left: reader.max_bytes,
        }
    }

    /// Adds the record on a tape, or the records that it wraps.
    pub fn add(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
        for at in envelopes::records(tape) {
            match self.etcd.operations(tape, at) {
                None => self.add_row(line, tape, at)?,
                Some(operations) => {
                    let mut tape = Tape::default();
                    for operation in operations {
                        let parsed = tape.parse_form(&operation, self.syntax);
                        parsed.map_err(|why| ReadError::Garbled { line, why })?;
                        self.add_row(line, &tape, tape.root())?;
                    }
                }
            }
            self.records += 1;
        }
        Ok(())
    }

    fn add_row(&mut self, line: usize, tape: &Tape, at: usize) -> Result<(), ReadError> {
        let mut row = Row { line, number: self.records, cells: Vec::new() };
        self.add_fields(&mut row, tape, at, "", 1).map_err(|why| ReadError::Garbled { line, why })?;
        let bytes = ROW_BYTES + row.cells.iter().map(|(_, cell)| 48 + cell.len()).sum::<usize>();
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| {
            let why = "its records need a mapping, and so must fit into memory: raise --memory-budget";
            ReadError::Io { line, source: io::Error::new(io::ErrorKind::OutOfMemory, why) }
        })?;
        self.rows.push(row);
        Ok(())
    }

    /// Returns the number of the column with this path, which may be a new one.
    fn add_column(&mut self, path: String) -> usize {
        *self.numbers.entry(path).or_insert_with_key(|path| {
            self.columns.push(path.clone());
            self.columns.len() - 1
        })
    }

    fn add_fields(
        &mut self,
        row: &mut Row,
        tape: &Tape,
        map: usize,
        prefix: &str,
        depth: usize,
    ) -> Result<(), String> {
        for (name, value) in envelopes::fields(tape, map) {
            let Some(name) = tape.word(name).filter(|_| tape.node(value) != Node::Nil) else { continue };
            if name.starts_with(b"'") {
                return Err("it is a dictionary of Python, not JSON: write it with json.dumps".to_owned());
            }
            let path = format!("{prefix}{}", String::from_utf8_lossy(name));
            if self.columns.len() >= MAX_COLUMNS && !self.numbers.contains_key(&path) {
                if depth > 1 {
                    continue;
                }
                return Err(format!("the records have more than {MAX_COLUMNS} different fields"));
            }
            let mut text = Vec::new();
            let number = |text: &[u8], is_string: bool| {
                let is_digits = || str::from_utf8(text).ok().and_then(forms::digits).is_some();
                (self.digits_are_numbers && is_string && is_digits()).then(|| text.to_vec())
            };
            tape.write(value, &mut text, &number);
            let text = String::from_utf8(text).map_err(|_| NOT_UTF8)?;
            if depth < MAX_DEPTH && self.is_nested(&path, tape, value) {
                self.add_fields(row, tape, value, &format!("{path}."), depth + 1)?;
            }
            row.cells.push((self.add_column(path), text.into()));
        }
        Ok(())
    }

    /// Whether the fields inside this one get columns. In Jepsen, a value or an error is a whole.
    fn is_nested(&self, path: &str, tape: &Tape, value: usize) -> bool {
        let is_whole = matches!(path, "value" | "error" | "exception" | "key" | "process");
        envelopes::has_fields(tape, value) && (!is_whole || self.is_named_inside(path))
    }

    /// Whether the user named a field inside this one.
    pub(super) fn is_named_inside(&self, path: &str) -> bool {
        self.named.iter().any(|name| name.strip_prefix(path).is_some_and(|rest| rest.starts_with('.')))
    }

    /// Whether a column is named like the time of a call in Porcupine.
    pub(super) fn has_call_column(&self) -> bool {
        self.columns.iter().any(|path| matches!(&*vocabulary::plain(path), "call" | "invoke" | "invocation"))
    }

    /// Returns the number of the column with this path.
    pub(super) fn column(&self, path: &str) -> Option<usize> {
        self.numbers.get(path).copied()
    }

    /// Sets a cell of the row at `at`, unless that needs one column too many.
    pub(super) fn set(&mut self, at: usize, path: String, cell: String) {
        if self.columns.len() < MAX_COLUMNS || self.numbers.contains_key(&path) {
            let column = self.add_column(path);
            self.rows[at].set(column, cell);
        }
    }

    /// Replaces the cells of these columns for which `new` returns a text.
    pub(super) fn rewrite(&mut self, columns: &[usize], new: impl Fn(&str) -> Option<String>) {
        let cells = self.rows.iter_mut().flat_map(|row| &mut row.cells);
        for (_, cell) in cells.filter(|(column, _)| columns.contains(column)) {
            if let Some(text) = new(cell) {
                *cell = text.into();
            }
        }
    }

    /// Returns the cells of a column, without nil.
    pub(super) fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().filter_map(move |row| row.cell(column))
    }
}
