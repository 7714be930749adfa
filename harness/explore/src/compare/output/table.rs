//! The table with all measurements of a scenario, and the layout of tables in a terminal.

use crate::compare::Row;
use crate::compare::measure::{Metric, Spread};
use std::fmt::Write;

/// The largest number of characters in a line of a cell on a terminal.
const MAX_WIDTH: usize = 46;

/// The rows of the table: a name, and a cell for each system.
pub fn rows(scenario: &Row) -> Vec<(String, Vec<String>)> {
    let systems: Vec<_> = scenario.cells.iter().map(|cell| &cell.measured).collect();
    let mut rows = vec![
        ("workload and model".to_owned(), systems.iter().map(|system| system.level.clone()).collect()),
        ("verdict".to_owned(), systems.iter().map(|system| system.verdict.clone()).collect()),
    ];
    for metric in Metric::IN_TABLE {
        let cells: Vec<String> = systems.iter().map(|system| cell(system.values(metric))).collect();
        if cells.iter().any(|cell| cell != "–") {
            rows.push((metric.name().to_owned(), cells));
        }
    }
    let mut kinds: Vec<&String> = systems.iter().flat_map(|system| system.faults.keys()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    for kind in kinds {
        let cells = systems.iter().map(|system| match system.faults.get(kind) {
            None | Some(0) => "not exposed".to_owned(),
            Some(count) => count.to_string(),
        });
        rows.push((format!("faults: {kind}"), cells.collect()));
    }
    let reasons = systems.iter().map(|system| {
        let most_frequent = system.reasons.iter().min_by_key(|(_, count)| std::cmp::Reverse(**count));
        most_frequent.map_or(String::new(), |(reason, count)| format!("{count} {}", reason.trim()))
    });
    rows.push(("most frequent failures".to_owned(), reasons.collect()));
    rows
}

/// Returns the median of the values with their range.
pub fn cell(values: &[f64]) -> String {
    let Some(Spread { least, median, most }) = Spread::of(values) else { return "–".to_owned() };
    if values.len() > 1 {
        format!("{} ({}–{})", number(median), number(least), number(most))
    } else {
        number(median)
    }
}

/// Returns a number with at least three significant digits.
pub fn number(value: f64) -> String {
    let digits = match value.abs() {
        large if large >= 100.0 => 0,
        middle if middle >= 10.0 => 1,
        small if small > 0.0 && small < 1.0 => 2 + (-small.log10()).ceil() as usize,
        _ => 2,
    };
    format!("{value:.digits$}")
}

/// Aligns rows for a terminal. Each has a name, and a cell for each system.
pub fn text(rows: Vec<(String, Vec<String>)>) -> String {
    let rows: Vec<_> = rows.into_iter().flat_map(|(name, cells)| wrapped(name, &cells)).collect();

    let first = widest(rows.iter().map(|(name, _)| name));
    let widths: Vec<usize> = (0..rows.first().map_or(0, |(_, cells)| cells.len()))
        .map(|column| widest(rows.iter().map(|(_, cells)| &cells[column])))
        .collect();

    let mut page = String::new();
    for (name, cells) in &rows {
        let _ = write!(page, "{name:first$}");
        for (cell, width) in cells.iter().zip(&widths) {
            let _ = write!(page, "  {cell:width$}");
        }
        page.truncate(page.trim_end().len());
        page.push('\n');
    }
    page
}

/// Returns the number of characters of the longest cell.
fn widest<'c>(cells: impl Iterator<Item = &'c String>) -> usize {
    cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
}

/// Splits a row into several lines, so that its cells fit into their columns. Only the first line has the
/// name.
fn wrapped(mut name: String, cells: &[String]) -> Vec<(String, Vec<String>)> {
    let cells: Vec<Vec<String>> = cells.iter().map(|cell| lines(cell)).collect();
    let height = cells.iter().map(Vec::len).max().unwrap_or(0).max(1);

    let mut rows = Vec::new();
    for index in 0..height {
        let line = cells.iter().map(|lines| lines.get(index).cloned().unwrap_or_default()).collect();
        rows.push((std::mem::take(&mut name), line));
    }
    rows
}

/// Breaks a cell into lines between its words. Only a word that is longer than a line is broken itself.
fn lines(cell: &str) -> Vec<String> {
    let options = textwrap::Options::new(MAX_WIDTH).word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::wrap(cell, options).into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_cells_continue_on_the_next_line() {
        let cells = ["157 fail: not the leader, and no leader is known", "none"].map(str::to_owned);
        let rows = wrapped("failures".to_owned(), &cells);
        let rows: Vec<String> =
            rows.iter().map(|(name, cells)| format!("{name}|{}", cells.join("|"))).collect();
        assert_eq!(rows, ["failures|157 fail: not the leader, and no leader is|none", "|known|"]);

        let word = |length: usize| "ä".repeat(length);
        assert_eq!(lines(&word(MAX_WIDTH)), [word(MAX_WIDTH)]);
        assert_eq!(lines(&word(MAX_WIDTH + 1)), [word(MAX_WIDTH), word(1)]);
        assert_eq!(lines(&format!("{} b", word(MAX_WIDTH))), [word(MAX_WIDTH), "b".to_owned()]);
    }

    #[test]
    fn small_numbers_are_not_rounded_to_zero() {
        for (value, text) in [
            (0.0, "0.00"),
            (0.000_512, "0.000512"),
            (0.25, "0.250"),
            (1.5, "1.50"),
            (34.56, "34.6"),
            (1234.4, "1234"),
        ] {
            assert_eq!(number(value), text);
        }
    }
}
