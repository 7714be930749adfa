//! Reads CSV and TSV as spreadsheets and databases export them: titles, a header, then one record for each
//! row. Also reads tables with borders, as in Markdown, and logs in which each line consists of pairs
//! `name=value` (logfmt).
//!
//! Quotes are those of RFC 4180. A cell is nil, a number, a truth value, a collection in JSON, EDN, Python or
//! PostgreSQL notation, or else a string.

mod cells;
mod header;

use super::encoding::NOT_UTF8;
use super::lexer::{Syntax, Tape};
use crate::{ReadError, vocabulary};
use cells::{Cell, Names, record};
use header::{Header, SEARCHED_LINES};
use history::jsonl::{MAX_LINE_BYTES, TOO_LONG, Torn, read_line};
use std::io::{BufRead, Read};

/// What a table has besides its records.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The character between cells; `None` in logfmt.
    pub separator: Option<char>,
    /// The line and the first words of each row that is no operation, such as a total.
    pub remarks: Vec<(usize, String)>,
    /// The name of the last column, if the file ends in its cell without a newline.
    pub open_column: Option<String>,
    /// The incomplete last row.
    pub torn: Option<Torn>,
}

/// Receives the rows of a table.
pub(crate) trait Rows {
    /// Receives the row on a line as a record.
    fn add(&mut self, line: usize, tape: &Tape) -> Result<(), ReadError>;

    /// Receives a row without collections, as most are, which saves writing and parsing its record. Each cell
    /// other than nil has the position of its name in `names`, which are the same for all rows, and the text
    /// of its value.
    fn add_atoms(
        &mut self,
        line: usize,
        names: &[String],
        atoms: Vec<(usize, Box<str>)>,
    ) -> Result<(), ReadError>;
}

/// Whether a file with these first bytes is a table: one of its first rows names three or more columns, or it
/// begins with as many pairs.
pub fn is_table(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head);
    let lines: Vec<&str> = head.lines().take(SEARCHED_LINES).collect();
    match first_pairs(&lines) {
        Some((_, count)) => count >= 3,
        None => header::find(&lines, &[]).is_some_and(|header| header.roles > 0 || !has_records(&lines)),
    }
}

/// Whether a file is a table even if its title begins like another format.
pub(crate) fn has_usual_header(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head);
    let lines: Vec<&str> = head.lines().take(SEARCHED_LINES).collect();
    !has_records(&lines) && header::find(&lines, &[]).is_some_and(|header| header.roles > 0)
}

/// Whether one of these lines begins like a record of EDN or JSON.
fn has_records(lines: &[&str]) -> bool {
    lines
        .iter()
        .any(|line| line.trim_start_matches([' ', '\t', '[', '(']).starts_with('{') || line.contains("{:"))
}

/// Returns the index of the first logfmt line and its number of pairs; `None` if these lines are not logfmt.
fn first_pairs(lines: &[&str]) -> Option<(usize, usize)> {
    let at = lines.iter().position(|line| !is_preamble(line))?;
    let (names, _) = pairs(lines[at])?;
    // A title may be a pair, such as Excel's `sep=;`, or several.
    let is_logfmt = names.len() > 1 && header::find(lines, &[]).is_none_or(|header| header.roles == 0);
    is_logfmt.then_some((at, names.len()))
}

/// Whether a line is empty, a comment or a fence of Markdown.
fn is_preamble(line: &str) -> bool {
    line.trim().is_empty() || line.starts_with('#') || line.starts_with("```")
}

/// Splits a line of logfmt into its names and values; `None` if it is something else.
fn pairs(line: &str) -> Option<(Vec<String>, Vec<String>)> {
    let mut names = Vec::new();
    let mut values = Vec::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=')?;
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "_-.@".contains(c)) {
            return None;
        }
        let (value, length) = if after.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(after).into_iter::<String>();
            (strings.next()?.ok()?, strings.byte_offset())
        } else {
            let value = after.split([' ', '\t']).next()?;
            (value.to_owned(), value.len())
        };
        names.push(name.to_owned());
        values.push(value);
        rest = after[length..].trim_start();
    }
    Some((names, values))
}

fn garbled(line: usize, why: &str) -> ReadError {
    ReadError::Garbled { line, why: why.to_owned() }
}

/// Passes the cells on a line to `rows` as a record.
fn add_record(
    line: usize,
    names: &Names,
    cells: &[Cell<'_>],
    tape: &mut Tape,
    rows: &mut dyn Rows,
) -> Result<(), ReadError> {
    let record = record(names, cells, tape).map_err(|why| garbled(line, &why))?;
    tape.parse_form(&record, Syntax::Json).map_err(|why| garbled(line, &why))?;
    rows.add(line, tape)
}

/// Passes each logfmt line to `rows` as a record. `bytes` holds the first such line, which was already read,
/// and `last` is the number of the line before it.
fn each_of_pairs(
    source: &mut impl BufRead,
    mut last: usize,
    mut bytes: Vec<u8>,
    rows: &mut dyn Rows,
) -> Result<Option<Torn>, ReadError> {
    let mut tape = Tape::default();
    loop {
        last += 1;
        let text = str::from_utf8(&bytes).map_err(|_| garbled(last, NOT_UTF8))?;
        // Nothing shows whether a last line without its end is complete.
        if !text.ends_with('\n') && !text.trim().is_empty() {
            return Ok(Some(Torn { line: last, bytes: bytes.len() }));
        }
        let (names, values) = pairs(text).ok_or_else(|| {
            garbled(last, "it does not consist of pairs name=value, as the first line does")
        })?;
        if !names.is_empty() {
            let values: Vec<Cell<'_>> = values.into_iter().map(Cell::Owned).collect();
            add_record(last, &Names::of(&names), &values, &mut tape, rows)?;
        }
        if read_line(source, last, &mut bytes)? == 0 {
            return Ok(None);
        }
    }
}

/// The characters that may separate cells.
const SEPARATORS: [char; 5] = ['│', '|', ',', ';', '\t'];

/// Returns the separator that occurs most often in a header line.
fn separator(header: &str) -> char {
    SEPARATORS.into_iter().max_by_key(|separator| header.matches(*separator).count()).unwrap_or(',')
}

/// Passes each row to `rows`. `named` are the fields and words that the user named.
pub(crate) fn each(
    source: &mut impl BufRead,
    named: &[String],
    rows: &mut dyn Rows,
) -> Result<Layout, ReadError> {
    let mut head = Vec::new();
    let mut bytes = Vec::new();
    while head.len() < SEARCHED_LINES && read_line(source, head.len(), &mut bytes)? > 0 {
        head.push(bytes.clone());
    }
    let texts: Vec<_> = head.iter().map(|line| String::from_utf8_lossy(line)).collect();
    let lines: Vec<&str> = texts.iter().map(|line| &**line).collect();

    if let Some((at, _)) = first_pairs(&lines) {
        let rest = head[at + 1..].concat();
        let torn = each_of_pairs(&mut rest.as_slice().chain(source), at, head[at].clone(), rows)?;
        return Ok(Layout { torn, ..Layout::default() });
    }
    let header = header::find(&lines, named).ok_or_else(|| ReadError::Alien {
        found: format!("none of the first {SEARCHED_LINES} lines names three or more columns"),
    })?;
    // Exports that were joined repeat their titles and headers.
    let titles: Vec<&str> = lines[..header.lines].iter().map(|line| line.trim()).collect();
    let rest = head[header.lines..].concat();
    each_row(&mut rest.as_slice().chain(source), &header, &titles, named, rows)
}

/// Passes each row below the header to `rows`, unless it is one of `titles`.
fn each_row(
    source: &mut impl BufRead,
    header: &Header,
    titles: &[&str],
    named: &[String],
    rows: &mut dyn Rows,
) -> Result<Layout, ReadError> {
    let mut last = header.lines;
    let mut bytes = Vec::new();
    let mut tape = Tape::default();
    let mut layout = Layout { separator: Some(header.separator), ..Layout::default() };
    let names = Names::of(&header.names);
    // The current row, and the line on which it begins.
    let mut row = String::new();
    let mut line = 0;
    while read_line(source, last, &mut bytes)? > 0 {
        last += 1;
        let text = str::from_utf8(&bytes).map_err(|_| garbled(last, NOT_UTF8))?;
        let continues = !row.is_empty();
        if !continues {
            line = last;
        }
        row.push_str(text);
        if row.len() as u64 >= MAX_LINE_BYTES {
            return Err(garbled(line, TOO_LONG));
        }
        // A quoted cell may span several lines. Only a line with an odd number of quotes can end it.
        let is_open = continues && text.matches('"').count() % 2 == 0;
        if is_open {
            continue;
        }
        let Some(cells) = cells::split(&row, header.separator) else { continue };

        let is_ended = matches!(row.as_bytes(), [.., b'\n' | b'\r']);
        if is_decoration(&cells) || titles.contains(&row.trim().trim_start_matches('\u{feff}')) {
            // Skip the row: it is a decoration, or a repeated title or header.
        } else if cells.len() < header.names.len() && !is_ended {
            return Ok(Layout { torn: Some(Torn { line, bytes: row.len() }), ..layout });
        } else if let Some(remark) = remark(&cells, header.names.len(), named) {
            layout.remarks.push((line, remark.chars().take(30).collect()));
        } else {
            if let Some(atoms) = cells::atoms(&names, &cells) {
                rows.add_atoms(line, &names.fields, atoms)?;
            } else {
                add_record(line, &names, &cells, &mut tape, rows)?;
            }
            let is_closed = is_ended || row.trim_end().ends_with(['"', '|', '│']);
            layout.open_column = if is_closed { None } else { header.names.get(cells.len() - 1).cloned() };
        }
        row.clear();
    }

    if row.contains('\n') {
        return Err(garbled(line, "a quote is not closed"));
    }
    if !row.is_empty() {
        layout.torn = Some(Torn { line, bytes: row.len() });
    }
    Ok(layout)
}

/// Whether a row is empty, a rule, a fence of Markdown, or the count of rows that `psql` prints.
fn is_decoration(cells: &[impl AsRef<str>]) -> bool {
    if let [first, ..] = cells
        && let [b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z', ..] = first.as_ref().as_bytes()
    {
        return false;
    }

    if let [only] = cells {
        let only = only.as_ref();
        let is_count = only.starts_with('(') && (only.ends_with(" rows)") || only == "(1 row)");
        if is_count || only.starts_with("```") {
            return true;
        }
    }
    cells.iter().all(|cell| is_rule(cell.as_ref()))
}

/// Whether a cell is empty or a part of a horizontal line, drawn with ASCII or box-drawing characters.
fn is_rule(cell: &str) -> bool {
    cell.chars().all(|c| "-+:=".contains(c) || ('─'..='╿').contains(&c))
}

/// Returns the first text of a row that cannot be an operation: a note, a comment or a total.
fn remark<'c>(cells: &'c [Cell<'_>], columns: usize, named: &[String]) -> Option<&'c str> {
    let mut filled = cells.iter().map(|cell| &**cell).filter(|cell| !cell.is_empty());
    let first = filled.next()?;
    let count = 1 + filled.clone().count();
    let is_total = count < columns
        && filled.all(|cell| matches!(cell.as_bytes(), [b'0'..=b'9' | b'-', ..]))
        && vocabulary::is_total(first);
    if first.starts_with("# ") || first == "#" && count == 1 {
        return Some(first);
    }

    let is_note = (count <= 2 || is_total) && !cells.iter().any(|cell| has_meaning(cell, columns, named));
    is_note.then_some(first)
}

/// Whether a cell could belong to an operation, or is a whole row with another separator.
fn has_meaning(cell: &str, columns: usize, named: &[String]) -> bool {
    let is_row = SEPARATORS.iter().any(|other| cell.matches(*other).count() + 1 >= columns);
    is_row
        || named.iter().any(|name| name == cell)
        || vocabulary::function(cell).is_some()
        || vocabulary::kind(cell).is_some()
}
