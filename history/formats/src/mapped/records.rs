//! Composes a record of Jepsen for each step of a timeline.
//!
//! The converter for Jepsen files gets the records in two passes. In the survey, it infers the dialect: what
//! the functions and values of the file mean. In the second pass, it converts the records into events.
//! Records with the same [`Shape`] show the same about the dialect, so the survey skips repeated shapes.

use super::super::jepsen::RecordConverter;
use super::super::numbering::LabelUnit;
use super::super::syntax::lexer::{Field, Syntax, Tape};
use super::super::syntax::times::{self, Moment};
use super::super::vocabulary::{KEPT_FIELDS, Role};
use super::super::{Mapping, ReadError, forms};
use super::locks::Leases;
use super::meaning::Entry;
use super::sheet::{Sheet, word};
use super::timeline::{Step, Timeline};
use super::values::{Cell, Values};
use super::{keys, spans};

/// The number of different shapes of records that are remembered.
const MAX_SHAPES: usize = 32;

/// What the records of a file are made of.
pub(super) struct Records<'r> {
    timeline: &'r Timeline<'r>,
    values: &'r Values<'r>,
    leases: &'r Leases,
    label_unit: LabelUnit,
    /// The first and the last time.
    bounds: [Moment; 2],
    /// The unit of times in nanoseconds.
    unit: i128,
    /// The fields that keep their meaning, with their columns.
    kept: Vec<(&'static str, usize)>,
}

/// The type, the key and the value of a record.
struct Content<'r> {
    kind: &'static str,
    key: Cell<'r>,
    value: Cell<'r>,
}

/// All that a record without collections can show about the dialect: its type and function, and what its
/// other fields are like.
#[derive(PartialEq)]
struct Shape {
    kind: &'static str,
    function: &'static str,
    value: Class,
    key: Class,
    has_process: bool,
}

/// What a cell without a collection is like.
#[derive(PartialEq)]
enum Class {
    Nil,
    ShortNumber,
    String,
}

/// Writes the fields of one record to a tape, and keeps the last error.
struct RecordWriter<'t> {
    tape: &'t mut Tape,
    syntax: Syntax,
    error: Option<String>,
}

impl RecordWriter<'_> {
    fn add(&mut self, name: &str, value: Field<'_>) {
        if let Err(why) = self.tape.add_field(name, value, self.syntax) {
            self.error = Some(why);
        }
    }

    /// Adds a field unless its cell is nil.
    fn add_cell(&mut self, name: &str, cell: Option<&str>) {
        if let Some(cell) = cell {
            self.add(name, Field::Form(cell));
        }
    }
}

/// Returns what identifies a record for the user.
fn label_unit(entries: &[Entry<'_>], sheet: &Sheet) -> LabelUnit {
    if entries.iter().all(|entry| entry.index >= Some(0)) && entries.is_sorted_by(|a, b| a.index < b.index) {
        LabelUnit::Index
    } else if sheet.rows.is_sorted_by(|a, b| a.line < b.line || a.number == b.number) {
        LabelUnit::Line
    } else {
        LabelUnit::Record
    }
}

/// Returns the class of a cell; `None` for others, such as a collection. A record with such a cell has no
/// `Shape`, so the survey never skips it.
fn class(cell: &Cell<'_>) -> Option<Class> {
    let Some(cell) = cell else { return Some(Class::Nil) };
    let mut rest = cell.as_bytes();
    while let [b'0'..=b'9', after @ ..] = rest {
        rest = after;
    }
    match rest {
        // Up to 18 digits always fit into an `i64`.
        [] if cell.len() < 19 => Some(Class::ShortNumber),
        [b'"', ..] => Some(Class::String),
        _ => None,
    }
}

impl<'r> Records<'r> {
    pub fn new(
        entries: &[Entry<'_>],
        timeline: &'r Timeline<'r>,
        values: &'r Values<'r>,
        leases: &'r Leases,
        mapping: &Mapping,
    ) -> Records<'r> {
        let mut first = Moment::MAX;
        let mut last = Moment::MIN;
        let mut has_fractions = false;
        for step in &timeline.steps {
            let Some(time) = step.time else { continue };
            first = first.min(time);
            last = last.max(time);
            has_fractions = has_fractions || time % times::ONE != 0;
        }
        let bounds = if first <= last { [first, last] } else { [0, 0] };

        // Integers are nanoseconds, as in Jepsen, and fractions are seconds.
        let usual_unit = if has_fractions { times::ONE } else { 1 };
        let unit = spans::time_unit(values.fields, mapping).or(leases.time_unit).unwrap_or(usual_unit);

        let sheet = values.fields.sheet;
        let kept = KEPT_FIELDS.iter().filter_map(|name| Some((*name, sheet.column(name)?))).collect();
        Records { timeline, values, leases, label_unit: label_unit(entries, sheet), bounds, unit, kept }
    }

    /// Shows the records to the survey of `converter`, and then lets it read them.
    pub fn pass_to(&self, converter: &mut RecordConverter<'_>, mapping: &Mapping) -> Result<(), ReadError> {
        let steps = &self.timeline.steps;
        let mut tape = Tape::default();
        let mut contents = Vec::with_capacity(steps.len());
        let mut shapes = Vec::new();
        for step in steps {
            let content = self.content(step);
            let shape = self.shape(step, &content);
            if shape.as_ref().is_none_or(|shape| !shapes.contains(shape)) {
                self.write(step, &content, None, &mut tape)?;
                converter.survey(&tape);
                if let Some(shape) = shape
                    && shapes.len() < MAX_SHAPES
                {
                    shapes.push(shape);
                }
            }
            contents.push(content);
        }

        converter.begin_mapped(self.label_unit)?;
        if mapping.digits_are_numbers == Some(false) {
            converter.calls.names.allow_lost_types();
        }

        let nanoseconds = times::to_nanoseconds(self.bounds, self.unit);
        for (step, content) in steps.iter().zip(&contents) {
            let line = self.write(step, content, step.time.map(&nanoseconds), &mut tape)?;
            converter.read(line, &tape)?;
        }
        Ok(())
    }

    fn content(&self, step: &Step) -> Content<'r> {
        let values = self.values;
        let operation = &self.timeline.operations[step.operation];
        let (kind, value) =
            if step.is_call { ("invoke", values.argument(operation)) } else { values.outcome(operation) };
        let (key, value) = keys::key_and_value(values, operation, value);
        Content { kind, key, value }
    }

    fn shape(&self, step: &Step, content: &Content<'_>) -> Option<Shape> {
        let operation = &self.timeline.operations[step.operation];
        Some(Shape {
            kind: content.kind,
            function: operation.first.function,
            value: class(&content.value)?,
            key: class(&content.key)?,
            has_process: operation.process.is_some(),
        })
    }

    /// Puts the record of a step on a tape, and returns its line.
    fn write(
        &self,
        step: &Step,
        content: &Content<'_>,
        time: Option<i64>,
        tape: &mut Tape,
    ) -> Result<usize, ReadError> {
        let operation = &self.timeline.operations[step.operation];
        let entry = if step.is_call { operation.first } else { operation.done.unwrap_or(operation.first) };
        let row = entry.row;
        let fields = self.values.fields;
        let label = match self.label_unit {
            LabelUnit::Index => entry.index.unwrap_or_default(),
            LabelUnit::Line => row.line as i64,
            _ => row.number as i64,
        };

        tape.begin_map();
        let mut record = RecordWriter { tape, syntax: fields.sheet.syntax, error: None };
        record.add("index", Field::Integer(label));
        record.add("type", Field::Name(content.kind));
        record.add("f", Field::Name(operation.first.function));
        if let Some(time) = time {
            record.add("time", Field::Integer(time));
        }

        let lease = self.leases.milliseconds.get(&step.operation).map(i128::to_string);
        let token = fields.cell(row, Role::Token).map(word);
        record.add_cell("lease-ms", lease.as_deref());
        record.add_cell(
            "fencing-token",
            token.filter(|token| forms::digits(token.trim_end_matches(".0")).is_some()),
        );
        record.add_cell("process", operation.process.as_deref());
        record.add_cell("key", content.key.as_deref());
        record.add_cell("value", content.value.as_deref());
        record.add_cell("error", fields.cell(row, Role::Error));
        if entry.is_final {
            record.add("final?", Field::Form("true"));
        }
        for (name, column) in &self.kept {
            record.add_cell(name, row.cell(*column));
        }

        match record.error {
            Some(why) => Err(ReadError::Garbled { line: row.line, why }),
            None => Ok(row.line),
        }
    }
}
