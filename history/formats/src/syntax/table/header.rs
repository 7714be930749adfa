//! Finds the header among the first rows of a table: below titles, and perhaps spread over two rows with
//! merged cells.
//!
//! Each row without data is a candidate. The best candidate has the most column names that suggest a role,
//! such as the process or the start time, and then the most distinct names. A row of units below the header,
//! such as `[ms]`, is appended to the names.

use super::cells::{self, Cell};
use super::{is_decoration, separator};
use crate::vocabulary::{self, Role};
use std::collections::BTreeSet;

/// The number of lines among which the header is searched.
pub(super) const SEARCHED_LINES: usize = 50;
/// The least number of columns of a table.
const MIN_COLUMNS: usize = 3;
/// The largest number of lines that one row may span.
const MAX_LINES_OF_ROW: usize = 8;

/// The header of a table.
#[derive(Debug)]
pub(super) struct Header {
    /// The name of each column; empty if it has none.
    pub names: Vec<String>,
    pub separator: char,
    /// The number of lines up to the end of the header.
    pub lines: usize,
    /// The number of roles that the names suggest; 0 if they are too few to tell a header from a title.
    pub roles: usize,
}

/// A row of the file, which may have line breaks in its cells.
struct Row {
    cells: Vec<String>,
    separator: char,
    /// The number of lines up to its end.
    lines: usize,
}

impl Row {
    /// Joins `count` lines, from the one at `at` on; `None` if they are too few, or end inside quotes.
    fn of_lines(lines: &[&str], at: usize, count: usize) -> Option<Row> {
        let parts = lines.get(at..at + count)?.iter().map(|line| line.trim_end()).collect::<Vec<_>>();
        let text = if count == 1 { lines[at].to_owned() } else { parts.join(" ") };
        let separator = separator(&text);
        let cells = cells::split(&text, separator)?.into_iter().map(Cell::into_owned).collect();
        Some(Row { cells, separator, lines: at + count })
    }

    fn has_data(&self) -> bool {
        self.cells.iter().any(|cell| is_data(cell))
    }

    fn is_comment(&self) -> bool {
        // `#` alone names the column that numbers the rows.
        self.cells[0].starts_with('#') && self.cells[0].len() > 1
    }

    /// Whether this row could name groups of the columns in the row below it.
    fn has_groups_for(&self, below: &Row) -> bool {
        let filled = self.cells.iter().filter(|cell| !cell.is_empty()).count();
        self.separator == below.separator && filled > 1 && !self.has_data()
    }
}

/// Returns the header of a table that begins with these lines. `named` are the fields that the user named.
pub(super) fn find(lines: &[&str], named: &[String]) -> Option<Header> {
    let rows = rows(lines);
    let mut best: Option<((usize, usize), Header)> = None;
    for (at, row) in rows.iter().enumerate().filter(|(_, row)| !row.has_data()) {
        let names = match rows[..at].last() {
            Some(above) if above.has_groups_for(row) => merged(&above.cells, &row.cells),
            _ => row.cells.clone(),
        };

        let different = names.iter().filter(|name| is_name(name)).collect::<BTreeSet<_>>().len();
        let roles = roles(&names, named);
        // Data frames have no name for the column that numbers their rows.
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let are_names =
            different >= MIN_COLUMNS && names.iter().filter(|name| is_name(name)).count() + 1 >= width;
        let is_better = best.as_ref().is_none_or(|(score, _)| *score < (roles, different));
        if (roles > 0 || are_names) && is_better && !is_units(&row.cells) {
            let mut header = Header { names, separator: row.separator, lines: row.lines, roles };
            if let Some(units) = rows.get(at + 1).filter(|below| is_units(&below.cells)) {
                header.add_units(units);
            }
            best = Some(((roles, different), header));
        }
    }

    let (_, mut header) = best?;
    header.number_repeated_names();
    Some(header)
}

/// Splits lines into rows, without rules, comments and empty rows.
fn rows(lines: &[&str]) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        let Some(row) = (1..=MAX_LINES_OF_ROW).find_map(|count| Row::of_lines(lines, at, count)) else {
            at += 1;
            continue;
        };
        at = row.lines;
        if !is_decoration(&row.cells) && !row.is_comment() {
            rows.push(row);
        }
    }
    rows
}

fn is_name(cell: &str) -> bool {
    cell.starts_with(|first: char| first.is_alphabetic() || "_@:".contains(first))
        && cell.chars().all(|c| c.is_alphanumeric() || " _-.@:?()[]/#%".contains(c))
}

/// Whether a cell shows that its row is an operation.
fn is_data(cell: &str) -> bool {
    let is_usual_call = matches!(&*vocabulary::plain(cell), "read" | "write" | "get" | "put" | "cas");
    is_usual_call || cell.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Returns the number of roles that these names suggest, if they are enough for a header.
fn roles(names: &[String], named: &[String]) -> usize {
    let mut usual = BTreeSet::new();
    let mut named_by_user = 0;
    for name in names.iter().filter(|name| is_name(name)) {
        if let Some(role) = Role::ALL.into_iter().find(|role| vocabulary::rank(name, *role).is_some()) {
            usual.insert(role);
        } else if named.contains(name) {
            named_by_user += 1;
        }
    }
    let count = usual.len() + named_by_user;
    if count >= MIN_COLUMNS { count } else { 0 }
}

/// Returns the names of a header of two rows. A merged cell has its text in its first column and its first
/// row.
fn merged(groups: &[String], names: &[String]) -> Vec<String> {
    let mut group = "";
    let mut merged = Vec::new();
    for at in 0..groups.len().max(names.len()) {
        let above = groups.get(at).map_or("", String::as_str);
        let name = names.get(at).map_or("", String::as_str);
        if !above.is_empty() {
            group = above;
        }
        let is_repeated = names.iter().filter(|other| *other == name).count() > 1;
        merged.push(match name {
            // pandas invents names for empty cells.
            _ if name.is_empty() || name.starts_with("Unnamed: ") => above.to_owned(),
            _ if is_repeated && !group.is_empty() => format!("{group}.{name}"),
            _ => name.to_owned(),
        });
    }
    merged
}

/// Returns the unit of time in a cell such as `[ms]`.
fn unit(cell: &str) -> Option<String> {
    let unit = vocabulary::plain(cell);
    if vocabulary::split_unit(&unit).is_some_and(|(rest, _)| rest.is_empty()) { Some(unit) } else { None }
}

fn is_units(cells: &[String]) -> bool {
    cells.iter().any(|cell| unit(cell).is_some())
        && cells.iter().all(|cell| unit(cell).is_some() || vocabulary::plain(cell).is_empty())
}

impl Header {
    fn add_units(&mut self, units: &Row) {
        for (name, cell) in self.names.iter_mut().zip(&units.cells) {
            if let Some(unit) = unit(cell) {
                *name = format!("{name}_{unit}");
            }
        }
        self.lines = units.lines;
    }

    /// Gives columns of the same name different ones, so that none hides another.
    fn number_repeated_names(&mut self) {
        let mut seen = BTreeSet::new();
        for (at, name) in self.names.iter_mut().enumerate() {
            if !name.is_empty() && !seen.insert(name.clone()) {
                *name = format!("{name}_{}", at + 1);
            }
        }
    }
}
