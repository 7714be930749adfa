//! Keeps all records of a file, as rows with a column for each field.
//!
//! A cell holds the value of a field as text, with the quotes of a string. Rows are sparse: a missing field
//! or nil has no cell. A nested field gets its own column, named by its path, such as `Input.Key`. The sheet
//! estimates its memory as it grows, and fails when the reader's budget is used up.

use super::super::vocabulary::{self, Role};
use super::super::{Mapping, ReadError, Reader, forms};
use super::envelopes;
use super::etcd::Etcd;
use crate::syntax::encoding::NOT_UTF8;
use crate::syntax::lexer::{Node, Syntax, Tape};
use crate::syntax::table::Rows;
use rustc_hash::FxHashMap;
use std::io;

/// The number of columns after which the fields of nested maps get none of their own.
const MAX_COLUMNS: usize = 1_000;
/// The number of names in the longest path of a nested field.
const MAX_DEPTH: usize = 4;
/// The memory that a row needs besides its cells, up to its conversion.
const ROW_BYTES: usize = 500;
/// The memory that a cell needs besides its text.
const CELL_BYTES: usize = 48;

/// The records of a file.
pub(in super::super) struct Sheet {
    pub(super) syntax: Syntax,
    /// The path of each column, such as `Input.Key`.
    pub(super) columns: Vec<String>,
    /// The index of each column, by its path.
    numbers: FxHashMap<String, usize>,
    /// For each column, which bytes have occurred in its cells. A pass that looks for certain characters can
    /// skip the columns without them.
    alphabets: Vec<[bool; 256]>,
    /// The number of the column at each position of a table, once it has one.
    positions: Vec<Option<usize>>,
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
    /// What remains of the memory budget.
    bytes_left: usize,
}

/// One record. A cell has the text of a value other than nil.
pub(super) struct Row {
    pub line: usize,
    /// The number of the record, from 0.
    pub number: usize,
    /// The index of the column and the text of each cell.
    cells: Vec<(usize, Box<str>)>,
}

impl Row {
    pub fn cell(&self, column: usize) -> Option<&str> {
        let mut rest = self.cells.as_slice();
        while let [(other, cell), after @ ..] = rest {
            if *other == column {
                return Some(cell);
            }
            rest = after;
        }
        None
    }

    /// Replaces the cell in a column; nil removes it.
    fn set(&mut self, column: usize, cell: String) {
        self.cells.retain(|(other, _)| *other != column);
        if cell != "nil" {
            self.cells.push((column, cell.into()));
        }
    }
}

/// Returns a cell without the quotes of a string or the colon of a keyword.
pub(super) fn word(cell: &str) -> &str {
    match cell.as_bytes() {
        [b'"', b':', .., b'"'] => &cell[2..cell.len() - 1],
        [b'"', .., b'"'] => &cell[1..cell.len() - 1],
        [b':', ..] => &cell[1..],
        _ => cell,
    }
}

fn add_letters(alphabet: &mut [bool; 256], cell: &str) {
    let mut rest = cell.as_bytes();
    while let [byte, after @ ..] = rest {
        alphabet[*byte as usize] = true;
        rest = after;
    }
}

impl Rows for Sheet {
    /// Adds the record on a tape, or the records that it wraps.
    fn add(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError> {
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

    fn add_atoms(
        &mut self,
        line: usize,
        names: &[String],
        mut cells: Vec<(usize, Box<str>)>,
    ) -> Result<(), ReadError> {
        self.positions.resize(names.len(), None);
        for (at, _) in &mut cells {
            *at = match self.positions[*at] {
                Some(column) => column,
                None => {
                    self.admit(&names[*at], &names[*at]).map_err(|why| ReadError::Garbled { line, why })?;
                    let column = self.add_column(names[*at].clone());
                    *self.positions[*at].insert(column)
                }
            };
        }

        self.push(Row { line, number: self.records, cells })?;
        self.records += 1;
        Ok(())
    }
}

impl Sheet {
    pub fn new(reader: &Reader, mapping: &Mapping) -> Sheet {
        Sheet {
            syntax: reader.syntax(),
            columns: Vec::new(),
            numbers: FxHashMap::default(),
            alphabets: Vec::new(),
            positions: Vec::new(),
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

    fn add_row(&mut self, line: usize, tape: &Tape, at: usize) -> Result<(), ReadError> {
        let mut row = Row { line, number: self.records, cells: Vec::new() };
        self.add_fields(&mut row, tape, at, "", 1).map_err(|why| ReadError::Garbled { line, why })?;
        self.push(row)
    }

    fn push(&mut self, row: Row) -> Result<(), ReadError> {
        let line = row.line;
        let mut bytes = ROW_BYTES;
        let alphabets = self.alphabets.as_mut_slice();
        for (column, cell) in &row.cells {
            add_letters(&mut alphabets[*column], cell);
            bytes += CELL_BYTES + cell.len();
        }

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
            self.alphabets.push([false; 256]);
            self.columns.len() - 1
        })
    }

    fn has_room_for(&self, path: &str) -> bool {
        self.columns.len() < MAX_COLUMNS || self.numbers.contains_key(path)
    }

    /// Checks that the field with this name and this path can have a column.
    fn admit(&self, name: &str, path: &str) -> Result<(), String> {
        if name.starts_with('\'') {
            return Err("it is a dictionary of Python, not JSON: write it with json.dumps".to_owned());
        }
        if !self.has_room_for(path) {
            return Err(format!("the records have more than {MAX_COLUMNS} different fields"));
        }
        Ok(())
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
            if tape.node(value) == Node::Nil {
                continue;
            }
            let Some(name) = tape.word(name) else { continue };
            let name = String::from_utf8_lossy(name);
            let path = format!("{prefix}{name}");
            if depth > 1 && !self.has_room_for(&path) {
                continue;
            }
            self.admit(&name, &path)?;

            let mut text = Vec::new();
            tape.write(value, &mut text, &|word, is_string| self.as_number(word, is_string));
            let text = String::from_utf8(text).map_err(|_| NOT_UTF8)?;
            if depth < MAX_DEPTH && self.is_nested(&path, tape, value) {
                self.add_fields(row, tape, value, &format!("{path}."), depth + 1)?;
            }
            row.cells.push((self.add_column(path), text.into()));
        }
        Ok(())
    }

    /// Returns a string of digits without its quotes, if the mapping says that such strings are numbers.
    fn as_number(&self, word: &[u8], is_string: bool) -> Option<Vec<u8>> {
        if !self.digits_are_numbers || !is_string {
            return None;
        }
        forms::digits(str::from_utf8(word).ok()?)?;
        Some(word.to_vec())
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
        if self.has_room_for(&path) {
            let column = self.add_column(path);
            add_letters(&mut self.alphabets[column], &cell);
            self.rows[at].set(column, cell);
        }
    }

    /// Replaces the cells of these columns for which `new` returns a text.
    pub(super) fn rewrite(&mut self, columns: &[usize], new: impl Fn(&str) -> Option<String>) {
        if columns.is_empty() {
            return;
        }
        let is_chosen: Vec<bool> = (0..self.columns.len()).map(|column| columns.contains(&column)).collect();
        let is_chosen = is_chosen.as_slice();
        for row in &mut self.rows {
            for (column, cell) in &mut row.cells {
                if is_chosen[*column]
                    && let Some(text) = new(cell)
                {
                    add_letters(&mut self.alphabets[*column], &text);
                    *cell = text.into();
                }
            }
        }
    }

    /// Returns the given columns in which some cell may contain a byte for which `passes` is true.
    pub(super) fn with_byte(&self, columns: &[usize], passes: impl Fn(u8) -> bool) -> Vec<usize> {
        let mut found = columns.to_vec();
        found.retain(|column| {
            (0..=u8::MAX).any(|byte| self.alphabets[*column][usize::from(byte)] && passes(byte))
        });
        found
    }

    /// Returns the cells of a column, without nil.
    pub(super) fn cells(&self, column: usize) -> impl Iterator<Item = &str> {
        self.rows.iter().filter_map(move |row| row.cell(column))
    }
}
