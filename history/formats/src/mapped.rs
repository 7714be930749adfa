//! Gives meaning to records of any shape, by a [`Mapping`] that is completed from the whole file.
//!
//! The records are kept in a [`Sheet`]. [`fields`] decides which field has which role, [`meaning`] what each
//! record says, and [`timeline`] pairs and orders the records. The result are [`records`] of Jepsen, which
//! are converted like any others. [`unread`] accounts for the fields that remain.
//!
//! A *role* is what a field says about an operation, such as its process, key or result. A mapping consists
//! of *entries* such as `process=ClientId`. Entries that the user did not give are guessed, and reported in a
//! warning. A [`Suspicion`] is an alternative mapping that the file hints at.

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
mod records;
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
use super::syntax::table::Layout;
use super::{Interpreted, Mapping, OtherReading, ReadError, Suspicion, mapping};
use fields::{Columns, Fields};
use locks::Leases;
use records::Records;
pub(super) use sheet::Sheet;
use timeline::{Operation, Timeline};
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
    /// Another order of events that the file allows.
    other: Option<OtherReading>,
    /// Whether the file begins in the middle of a history.
    is_excerpt: bool,
    /// The other mappings that single fields or cells hint at.
    suspicions: Vec<Suspicion>,
    /// The columns without a role that a guess names.
    named_columns: Vec<usize>,
}

impl Notes {
    /// Records a suspicion: the file may need `entries` in addition to `mapping`. `denials` are the entries
    /// by which the user can rule the suspicion out.
    fn suspect(&mut self, mapping: &Mapping, entries: &[String], denials: &[String], is_likely: bool) {
        let mut mapping = mapping.clone();
        if mapping.add(&entries.join(",")).is_ok() {
            let is_cautious = mapping.is_last_line_cut == Some(true);
            self.suspicions.push(Suspicion {
                mapping,
                option: mapping::option(entries),
                denial: mapping::option(denials),
                is_compound: false,
                is_likely,
                is_cautious,
            });
        }
    }
}

/// The number of rows without an operation that a warning names.
const SHOWN_REMARKS: usize = 5;

/// Brings the cells of a sheet into the notation of Jepsen, as far as that depends on the roles of their
/// columns.
fn prepare(
    sheet: &mut Sheet,
    layout: &Layout,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<(), ReadError> {
    if !layout.remarks.is_empty() {
        let shown =
            layout.remarks.iter().take(SHOWN_REMARKS).map(|(line, text)| format!("line {line} ({text:?})"));
        let shown = shown.collect::<Vec<_>>().join(", ");
        let count = layout.remarks.len();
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
    ReadError::Alien { found: format!("{why} (see docs/guides/check.md)") }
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

    // Interpret the sheet: the roles of the fields, the meaning of each record, and the order of operations.
    let mut fields = Fields::choose(sheet, mapping, &mut notes)?;
    let (entries, skipped) = meaning::entries(&fields, mapping, &mut notes)?;
    fields.choose_details(&entries, mapping, &mut notes);
    let timeline = Timeline::of(&entries, &fields, mapping, &mut notes)?;
    let values = Values::new(&fields, &timeline.operations, mapping, &mut notes)?;
    let leases = Leases::of(&fields, &timeline, mapping, &mut notes)?;
    let versions = versions::check(&values, &timeline, mapping, &mut notes);

    // Look for other plausible interpretations, and for unread fields that may matter.
    let is_jepsen = notes.entries.is_empty() && timeline.operations.iter().all(Operation::has_call);
    if !is_jepsen && mapping.unwraps.is_none() && !sheet.has_initial {
        values.note_other_notation(&timeline.operations, &mut notes);
    }
    let mut suspicions = suspicions::find(&values, &timeline.operations, mapping, is_jepsen);
    flags::suspect(&values, &timeline.operations, mapping, &mut notes);
    unread::note(&values, &entries, &timeline.operations, mapping, &mut notes);
    suspicions.append(&mut notes.suspicions);
    notes.entries.append(&mut notes.details);

    Records::new(&entries, &timeline, &values, &leases, mapping).pass_to(&mut converter, mapping)?;

    // The warnings about the mapping come before the warnings of the converter.
    let mut warnings = Vec::new();
    if !notes.entries.is_empty() {
        warnings.push(format!("guessed: {}", mapping::option(&notes.entries)));
    }
    warnings.append(&mut notes.warnings);
    warnings.extend_from_slice(&notes.guesses);

    let mut read = converter.finish(torn)?;
    read.scanned.warnings.splice(0..0, warnings);
    read.scanned.skipped += skipped;
    let Notes { guesses, other, is_excerpt, .. } = notes;
    Ok(Interpreted { guesses, other, suspicions, is_excerpt, versions, ..read })
}

#[cfg(test)]
mod tests;
