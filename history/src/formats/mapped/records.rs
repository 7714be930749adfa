//! Composes a record of Jepsen for each step of a timeline.

use super::super::jepsen::RecordConverter;
use super::super::numbering::LabelUnit;
use super::super::syntax::lexer::{Field, Tape};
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
    /// The first and the last time, and their unit in nanoseconds.
    times: ([Moment; 2], i128),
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
type Shape = ([u8; 3], &'static str, &'static str);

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

/// Returns 0 for nil, 1 for a short natural number and 2 for a string; `None` for anything else.
fn class(cell: &Cell<'_>) -> Option<u8> {
    let Some(cell) = cell else { return Some(0) };
    let mut rest = cell.as_bytes();
    while let [b'0'..=b'9', after @ ..] = rest {
        rest = after;
    }
    match rest {
        [] if cell.len() < 19 => Some(1),
        [b'"', ..] => Some(2),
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
            (first, last) = (first.min(time), last.max(time));
            has_fractions = has_fractions || time % times::ONE != 0;
        }
        let bounds = if first <= last { [first, last] } else { [0, 0] };

        // Integers are nanoseconds, as in Jepsen, and fractions are seconds.
        let usual_unit = if has_fractions { times::ONE } else { 1 };
        let unit = spans::time_unit(values.fields, mapping).or(leases.time_unit).unwrap_or(usual_unit);

        let sheet = values.fields.sheet;
        let kept = KEPT_FIELDS.iter().filter_map(|name| Some((*name, sheet.column(name)?))).collect();
        Records {
            timeline,
            values,
            leases,
            label_unit: label_unit(entries, sheet),
            times: (bounds, unit),
            kept,
        }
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
                shapes.extend(shape.filter(|_| shapes.len() < MAX_SHAPES));
            }
            contents.push(content);
        }

        converter.begin_mapped(self.label_unit)?;
        if mapping.digits_are_numbers == Some(false) {
            converter.calls.names.allow_lost_types();
        }

        let nanoseconds = times::to_nanoseconds(self.times.0, self.times.1);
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
        let (key, value) = keys::place(values, operation, value);
        Content { kind, key, value }
    }

    fn shape(&self, step: &Step, content: &Content<'_>) -> Option<Shape> {
        let operation = &self.timeline.operations[step.operation];
        let classes = [class(&content.value)?, class(&content.key)?, u8::from(operation.process.is_some())];
        Some((classes, content.kind, operation.first.function))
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
        let mut error = None;
        let mut add = |name, value| {
            if let Err(why) = tape.add_field(name, value, fields.sheet.syntax) {
                error = Some(why);
            }
        };
        add("index", Field::Integer(label));
        add("type", Field::Name(content.kind));
        add("f", Field::Name(operation.first.function));
        if let Some(time) = time {
            add("time", Field::Integer(time));
        }

        let lease = self.leases.milliseconds.get(&step.operation).map(i128::to_string);
        let is_number = |token: &&str| forms::digits(token.trim_end_matches(".0")).is_some();
        let mut add = |name, cell| {
            if let Some(cell) = cell {
                add(name, Field::Form(cell));
            }
        };
        add("lease-ms", lease.as_deref());
        add("fencing-token", fields.cell(row, Role::Token).map(word).filter(is_number));
        add("process", operation.process.as_deref());
        add("key", content.key.as_deref());
        add("value", content.value.as_deref());
        add("error", fields.cell(row, Role::Error));
        add("final?", entry.is_final.then_some("true"));
        for (name, column) in &self.kept {
            add(name, row.cell(*column));
        }

        error.map_or(Ok(row.line), |why| Err(ReadError::Garbled { line: row.line, why }))
    }
}
