//! Gives meaning to records of any shape, by a [`Mapping`] that is completed from the whole file.
//!
//! The records are kept in a [`Sheet`]. [`fields`] decides which field has which role, [`meaning`] what each record says,
//! and [`timeline`] pairs and orders the records. The result are records of Jepsen, which are converted like any others.
//! [`unread`] accounts for the fields that remain.

mod dates;
mod envelopes;
mod etcd;
mod fields;
mod flags;
mod keys;
mod last_cell;
mod locks;
mod meaning;
mod month_names;
mod notation;
mod numbers;
mod sheet;
mod spans;
mod suspicions;
mod timeline;
mod units;
mod unread;
mod value_maps;
mod values;
mod versions;

use super::jepsen::RecordConverter;
use super::numbering::LabelUnit;
use super::syntax::lexer::Tape;
use super::syntax::table::Layout;
use super::syntax::times;
use super::vocabulary::{KEPT_FIELDS, Role};
use super::{Interpreted, Mapping, OtherReading, ReadError, Suspicion, forms, mapping};
use fields::{Columns, Fields};
use locks::Leases;
use meaning::Entry;
pub(super) use sheet::Sheet;
use std::fmt::Write;
use timeline::{Operation, Step, Timeline};
use values::Values;

/// What the user must know about how a file was read.
#[derive(Debug, Default)]
struct Notes {
    /// The entries of the mapping that were guessed.
    entries: Vec<String>,
    /// The guessed entries that add to the meaning of records, which may still be those of Jepsen.
    details: Vec<String>,
    warnings: Vec<String>,
    /// The guesses that may cause an anomaly.
    guesses: Vec<String>,
    other: Option<OtherReading>,
    is_excerpt: bool,
    /// The other mappings that single fields or cells hint at.
    suspicions: Vec<Suspicion>,
    /// The columns without a role that a guess names.
    named_columns: Vec<usize>,
}

impl Notes {
    /// Notes that the file may need these entries besides those of `mapping`. `denials` are the entries that rule it out.
    fn suspect(&mut self, mapping: &Mapping, entries: &[String], denials: &[String], is_likely: bool) {
        let mut mapping = mapping.clone();
        if mapping.add(&entries.join(",")).is_ok() {
            let is_cautious = mapping.is_last_line_cut == Some(true);
            let (option, denial) = (mapping::option(entries), mapping::option(denials));
            self.suspicions.push(Suspicion {
                mapping,
                option,
                denial,
                is_compound: false,
                is_likely,
                is_cautious,
            });
        }
    }
}

/// The number of rows without an operation that a warning names.
const SHOWN_REMARKS: usize = 5;

/// Brings the cells of a sheet into the notation of Jepsen, as far as that depends on the roles of their columns.
fn prepare(
    sheet: &mut Sheet,
    layout: &Layout,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<(), ReadError> {
    if !layout.remarks.is_empty() {
        let shown =
            layout.remarks.iter().take(SHOWN_REMARKS).map(|(line, text)| format!("line {line} ({text:?})"));
        let (shown, count) = (shown.collect::<Vec<_>>().join(", "), layout.remarks.len());
        let more = if count > SHOWN_REMARKS { format!(", {count} in all") } else { String::new() };
        notes.warnings.push(format!("left out: rows that are no operations: {shown}{more}"));
    }

    dates::rewrite(sheet, layout.separator.is_some(), mapping)?;
    let roles = Columns::choose(sheet, mapping)?;
    if let Some(separator) = layout.separator {
        numbers::rewrite(sheet, &roles, separator, mapping, notes);
    }
    if let Some(name) = &layout.open_column {
        last_cell::examine(sheet, &roles, name, mapping, notes);
    }
    value_maps::open(sheet, &roles, mapping);
    Ok(())
}

/// Returns the error for a file that needs more entries in its mapping.
fn unclear(why: String) -> ReadError {
    ReadError::Alien { found: format!("{why} (see docs/reference/mapping.md)") }
}

/// Passes the operations of a sheet to `converter`.
pub(super) fn convert(
    mut sheet: Sheet,
    layout: &Layout,
    mapping: &Mapping,
    mut converter: RecordConverter<'_>,
) -> Result<Interpreted, ReadError> {
    let torn = layout.torn;
    if sheet.rows.is_empty() && torn.is_some() {
        return converter.finish(torn);
    }
    let mut notes = Notes::default();
    prepare(&mut sheet, layout, mapping, &mut notes)?;
    let sheet = &sheet;
    sheet.etcd.report(&mut notes);

    let mut fields = Fields::choose(sheet, mapping, &mut notes)?;
    let (entries, skipped) = meaning::entries(&fields, mapping, &mut notes)?;
    fields.choose_details(&entries, mapping, &mut notes);
    let timeline = Timeline::of(&entries, &fields, mapping, &mut notes)?;
    let values = Values::new(&fields, &timeline.operations, mapping, &mut notes)?;
    let leases = Leases::of(&fields, &timeline, mapping, &mut notes)?;
    let versions = versions::check(&values, &timeline, mapping, &mut notes);

    let is_jepsen = notes.entries.is_empty() && timeline.operations.iter().all(Operation::has_call);
    if !is_jepsen && mapping.unwraps.is_none() && !sheet.has_initial {
        values.note_other_notation(&timeline.operations, &mut notes);
    }
    let mut suspicions = suspicions::find(&values, &timeline.operations, mapping, is_jepsen);
    flags::suspect(&values, &timeline.operations, mapping, &mut notes);
    unread::note(&values, &entries, &timeline.operations, mapping, &mut notes);
    suspicions.append(&mut notes.suspicions);
    notes.entries.append(&mut notes.details);

    let unit = label_unit(&entries, sheet);
    let all_times = || timeline.steps.iter().filter_map(|step| step.time);
    let bounds = [all_times().min(), all_times().max()].map(Option::unwrap_or_default);
    let has_fractions = all_times().any(|time| time % times::ONE != 0);
    // Integers are nanoseconds, as in Jepsen, and fractions are seconds.
    let usual_unit = if has_fractions { times::ONE } else { 1 };
    let time_unit = spans::time_unit(&fields, mapping).or(leases.time_unit).unwrap_or(usual_unit);
    let time = |step: &Step| step.time.map(|time| times::nanoseconds(time, bounds, time_unit));
    let mut tape = Tape::default();
    for is_survey in [true, false] {
        for step in &timeline.steps {
            let (line, text) = record(step, &timeline, &values, &leases, unit, time(step));
            tape.parse_form(text.as_bytes(), sheet.syntax).map_err(|why| ReadError::Garbled { line, why })?;
            if is_survey { converter.survey(&tape) } else { converter.read(line, &tape)? }
        }
        if is_survey {
            converter.begin_mapped(unit)?;
        }
        if mapping.digits_are_numbers == Some(false) {
            converter.calls.names.allow_lost_types();
        }
    }

    let mut read = converter.finish(torn)?;
    let guessed =
        (!notes.entries.is_empty()).then(|| format!("guessed: {}", mapping::option(&notes.entries)));
    read.scanned
        .warnings
        .splice(0..0, guessed.into_iter().chain(notes.warnings).chain(notes.guesses.clone()));
    read.scanned.skipped += skipped;
    let Notes { guesses, other, is_excerpt, .. } = notes;
    Ok(Interpreted { guesses, other, suspicions, is_excerpt, versions, ..read })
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

/// Returns the line of a step, and the text of its record of Jepsen. With quoted names it is both EDN and JSON for the lexer.
fn record(
    step: &Step,
    timeline: &Timeline<'_>,
    values: &Values<'_>,
    leases: &Leases,
    unit: LabelUnit,
    time: Option<i64>,
) -> (usize, String) {
    let operation = &timeline.operations[step.operation];
    let entry = if step.is_call { operation.first } else { operation.done.unwrap_or(operation.first) };
    let (row, fields) = (entry.row, values.fields);
    let label = match unit {
        LabelUnit::Index => entry.index.unwrap_or_default() as usize,
        LabelUnit::Line => row.line,
        _ => row.number,
    };
    let (kind, value) =
        if step.is_call { ("invoke", values.argument(operation)) } else { values.outcome(operation) };
    let (key, value) = keys::place(values, operation, value);
    let mut text = format!(r#"{{"index" {label} "type" "{kind}" "f" "{}""#, operation.first.function);
    let time = time.map(|time| time.to_string());
    let lease = leases.milliseconds.get(&step.operation).map(i128::to_string);
    let named = [
        ("lease-ms", lease.as_deref()),
        (
            "fencing-token",
            fields
                .cell(row, Role::Token)
                .map(sheet::word)
                .filter(|token| forms::digits(token.trim_end_matches(".0")).is_some()),
        ),
        ("process", operation.process.as_deref()),
        ("key", key.as_deref()),
        ("value", value.as_deref()),
        ("error", fields.cell(row, Role::Error)),
        ("time", time.as_deref()),
        ("final?", entry.is_final.then_some("true")),
    ];
    let kept =
        KEPT_FIELDS.iter().map(|name| (*name, fields.sheet.column(name).and_then(|column| row.cell(column))));
    for (name, cell) in named.into_iter().chain(kept) {
        if let Some(cell) = cell {
            let _ = write!(text, " \"{name}\" {cell}");
        }
    }
    (row.line, text + "}")
}

#[cfg(test)]
mod tests;
