//! Shows a comparison: as text, as a page, as CSV, and for JUnit.

mod answer;
mod axis;
mod chart;
mod matrix;
mod page;
mod plots;
mod table;

pub(super) use table::number;

use super::Comparison;
use super::measure::Spread;
use super::scenario::{NO_FAULT, RANDOM};
use cluster::HarnessError;
use matrix::Summary;
use runner::check::promises::Promises;
use runner::report::junit::{self, Suite};
use runner::report::promises;
use runner::store::result_folder::ResultFolder;
use std::collections::BTreeSet;

/// The width at which notes are wrapped.
const NOTE_WIDTH: usize = 130;

/// Returns the first row of a table: the text of its corner, and the names of the columns.
fn heads(comparison: &Comparison, corner: &str) -> (String, Vec<String>) {
    (corner.to_owned(), comparison.columns().iter().map(|column| column.system.clone()).collect())
}

/// Returns the median latency of writes without faults, with a row for each zone of clients, if there are
/// several.
fn zone_table(comparison: &Comparison) -> Vec<(String, Vec<String>)> {
    let cells = comparison.row(NO_FAULT).map_or(&[][..], |row| &row.cells);
    let zones: BTreeSet<&String> = cells.iter().flat_map(|cell| cell.write_ms_by_zone.keys()).collect();
    if zones.len() < 2 {
        return Vec::new();
    }
    let mut rows = vec![heads(comparison, "Median write, ms")];
    for zone in zones {
        let spreads = cells.iter().map(|cell| Spread::of(cell.write_ms_by_zone.get(zone)?));
        let medians = spreads.map(|spread| spread.map_or("–".to_owned(), |spread| number(spread.median)));
        rows.push((format!("clients in {zone}"), medians.collect()));
    }
    rows
}

/// Returns a comparison for a terminal: its answer, its tables and its notes.
pub fn text(comparison: &Comparison) -> String {
    let wrapping = textwrap::Options::new(NOTE_WIDTH).word_splitter(textwrap::WordSplitter::NoHyphenation);
    let item = wrapping.clone().initial_indent("* ").subsequent_indent("  ");
    let answer = answer::sentences(comparison);
    let mut parts = vec![answer.iter().map(|sentence| textwrap::fill(sentence, &item) + "\n").collect()];
    parts.push(table::text(zone_table(comparison)));

    let named: Vec<_> = comparison.scenarios.iter().filter(|row| row.name != RANDOM).collect();
    if comparison.axis.is_none()
        && named.is_empty()
        && !comparison.systems.is_empty()
        && let Some(row) = comparison.row(RANDOM)
    {
        parts.push(table::text([vec![heads(comparison, &row.title)], table::rows(row)].concat()));
    }

    let mut notes = vec![comparison.conditions.clone()];
    if comparison.axis.is_some() {
        parts.extend(comparison.scenarios.iter().map(|row| axis::text(row, &comparison.differences)));
        notes.push(matrix::legend(comparison));
    } else if !named.is_empty() {
        let cells = comparison
            .scenarios
            .iter()
            .map(|row| (row.name.clone(), row.cells.iter().map(|cell| Summary::of(cell).line()).collect()));
        parts.push(table::text([heads(comparison, "Failure scenario")].into_iter().chain(cells).collect()));

        let costs = matrix::costs(comparison);
        if !costs.is_empty() {
            let when =
                if comparison.row(NO_FAULT).is_some() { "without faults" } else { "in the random mix" };
            let head = heads(comparison, &format!("Cost {when}: median (range)"));
            let rows = costs
                .into_iter()
                .map(|cost| (cost.name, cost.cells.into_iter().map(|cell| cell.text).collect()));
            parts.push(table::text([head].into_iter().chain(rows).collect()));
        }
        notes.push(matrix::legend(comparison));
    }

    if comparison.axis.is_none() && comparison.differences.iter().any(|words| !words.is_empty()) {
        let columns = comparison.columns().into_iter().zip(&comparison.differences);
        let columns: Vec<_> = columns.map(|(column, words)| format!("{} ({words})", column.system)).collect();
        notes.push(format!("The columns differ: {}.", columns.join(", ").replace(" ()", "")));
    }
    notes.extend(comparison.notes.iter().filter(|note| !answer.contains(note)).cloned());
    if !named.is_empty() {
        notes.extend(comparison.scenarios.iter().flat_map(matrix::remarks));
    }
    parts.push(notes.iter().map(|note| textwrap::fill(note, &wrapping) + "\n").collect());
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

/// Writes a comparison and its promises into its folder, and makes it the latest of the store.
///
/// # Errors
/// If it cannot be written.
pub fn write(
    comparison: &Comparison,
    promised: &Promises,
    folder: &ResultFolder,
) -> Result<(), HarnessError> {
    let json = serde_json::to_string_pretty(comparison)
        .map_err(|error| HarnessError::new("write the comparison", error))?;
    let csv = csv(comparison);
    let cases = promises::cases("promises", promised);
    let junit = junit::document(&[Suite { name: "comparison".to_owned(), seconds: None, cases }]);
    folder.publish(&[json, page::html(comparison, promised, &csv), csv, junit])
}

/// Returns a text as a field of CSV.
fn quoted(text: &str) -> String {
    // A spreadsheet would take such a text for a formula.
    let guard = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

/// Returns a line for each metric of each cell. A cell without measurements has one line, for its verdict.
fn csv(comparison: &Comparison) -> String {
    let mut lines = "scenario,system,verdict,outside_guarantees,metric,runs,min,median,max\n".to_owned();
    for (row, cell) in
        comparison.scenarios.iter().flat_map(|row| row.cells.iter().map(move |cell| (row, cell)))
    {
        let measured = &cell.measured;
        let start = format!(
            "{},{},{},{}",
            quoted(&row.name),
            quoted(&measured.system),
            quoted(&measured.verdict),
            cell.outside_guarantees
        );
        for (metric, values) in &measured.values {
            let Spread { least, median, most } = measured.spread(*metric).unwrap_or_default();
            lines += &format!(
                "{start},{},{},{least:.3},{median:.3},{most:.3}\n",
                serde_json::json!(metric),
                values.len()
            );
        }
        if measured.values.is_empty() {
            lines += &format!("{start},,0,,,\n");
        }
    }
    lines
}
