//! Reads CSV and TSV as spreadsheets and databases export them: a header, then one record for each row. Also reads tables
//! with borders, as in Markdown, and logs in which each line consists of pairs `name=value` (logfmt).
//!
//! Quotes are those of RFC 4180. A cell is nil, a number, a truth value, a collection in JSON, EDN, Python or PostgreSQL
//! notation, or else a string.

use super::encoding::NOT_UTF8;
use super::lexer::{Syntax, Tape};
use crate::formats::ReadError;
use crate::formats::forms::digits;
use crate::jsonl::{MAX_LINE_BYTES, TOO_LONG, Torn, read_line};
use std::io::BufRead;

/// Whether a file with these first bytes is a table: it begins with the names of three or more columns, or with as many pairs.
pub fn is_table(head: &[u8]) -> bool {
    let head = String::from_utf8_lossy(head);
    let header = head.lines().find(|line| !is_preamble(line)).unwrap_or_default();
    let is_name = |name: &&String| {
        name.starts_with(|first: char| first.is_alphabetic() || "_@:".contains(first))
            && name.chars().all(|c| c.is_alphanumeric() || " _-.@:?()/".contains(c))
    };
    let names = pairs(header)
        .map(|(names, _)| names)
        .or_else(|| cells(header, separator(header)))
        .unwrap_or_default();
    let named = names.iter().filter(is_name).count();
    // Data frames have no name for the column that numbers their rows.
    let borders = 2 * usize::from(header.starts_with('|'));
    named >= 3 && named + 1 + borders >= names.len()
}

/// Splits a line of logfmt into its names and values; `None` if it is something else.
fn pairs(line: &str) -> Option<(Vec<String>, Vec<String>)> {
    let (mut names, mut values, mut rest) = (Vec::new(), Vec::new(), line.trim());
    while !rest.is_empty() {
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_-.@".contains(c));
        let (name, after) = rest.split_once('=').filter(|(name, _)| is_name(name))?;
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

/// Passes each line of logfmt after the line `last` to `receive` as a record. `bytes` has the first of them.
fn each_of_pairs(
    source: &mut impl BufRead,
    mut last: usize,
    mut bytes: Vec<u8>,
    receive: &mut dyn FnMut(usize, &Tape) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let mut tape = Tape::default();
    loop {
        last += 1;
        let garbled = |why: String| ReadError::Garbled { line: last, why };
        let text = str::from_utf8(&bytes).map_err(|_| garbled(NOT_UTF8.to_owned()))?;
        // Nothing shows whether a last line without its end is complete.
        if !text.ends_with('\n') && !text.trim().is_empty() {
            return Ok(Some(Torn { line: last, bytes: bytes.len() }));
        }
        let (names, values) = pairs(text).ok_or_else(|| {
            garbled("it does not consist of pairs name=value, as the first line does".to_owned())
        })?;
        if !names.is_empty() {
            let record = record(&names, &values, &mut tape).map_err(garbled)?;
            tape.parse_form(&record, Syntax::Json).map_err(garbled)?;
            receive(last, &tape)?;
        }
        if read_line(source, last, &mut bytes)? == 0 {
            return Ok(None);
        }
    }
}

/// Whether a line before the header is to be skipped. Excel writes `sep=;`.
fn is_preamble(line: &str) -> bool {
    line.trim().is_empty() || line.starts_with('#') || line.starts_with("sep=") || line.starts_with("+-")
}

fn separator(header: &str) -> char {
    ['|', ',', ';', '\t']
        .into_iter()
        .max_by_key(|separator| header.matches(*separator).count())
        .unwrap_or(',')
}

/// Splits a row into its cells; `None` if it ends inside quotes.
fn cells(row: &str, separator: char) -> Option<Vec<String>> {
    let (mut cells, mut rest) = (Vec::new(), row.trim_end_matches(['\r', '\n']));
    loop {
        let mut cell = String::new();
        rest = rest.trim_start_matches(' ');
        while let Some(inside) = rest.strip_prefix('"') {
            let (text, after) = inside.split_once('"')?;
            cell.push_str(text);
            cell.extend(after.starts_with('"').then_some('"'));
            rest = after;
        }
        let (text, after) =
            rest.split_once(separator).map_or((rest, None), |(text, after)| (text, Some(after)));
        cells.push(cell + text.trim_end());
        let Some(after) = after else { return Some(cells) };
        rest = after;
    }
}

/// Passes each row to `receive` as a record, with its line. Returns the incomplete last row, if there is one.
pub(crate) fn each(
    source: &mut impl BufRead,
    receive: &mut dyn FnMut(usize, &Tape) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let (mut last, mut bytes, mut tape) = (0, Vec::new(), Tape::default());
    let (mut header, mut between) = (Vec::new(), ',');
    // The current row, and the line on which it begins.
    let (mut row, mut line) = (String::new(), 0);
    while read_line(source, last, &mut bytes)? > 0 {
        last += 1;
        let text = str::from_utf8(&bytes)
            .map_err(|_| ReadError::Garbled { line: last, why: NOT_UTF8.to_owned() })?;
        let continues = !row.is_empty();
        if !continues && header.is_empty() && is_preamble(text) {
            continue;
        }
        if !continues && header.is_empty() && pairs(text).is_some() {
            return each_of_pairs(source, last - 1, bytes, receive);
        }
        line = if continues { line } else { last };
        let garbled = |why: String| ReadError::Garbled { line, why };
        row.push_str(text);
        if row.len() as u64 >= MAX_LINE_BYTES {
            return Err(garbled(TOO_LONG.to_owned()));
        }
        between = if header.is_empty() { separator(&row) } else { between };
        // Only an odd number of quotes can end a quoted cell.
        let is_open = continues && text.matches('"').count() % 2 == 0;
        let Some(cells) = (!is_open).then(|| cells(&row, between)).flatten() else { continue };
        if header.is_empty() {
            header = cells;
        } else if cells.len() < header.len() && !row.ends_with('\n') && !is_decoration(&cells) {
            return Ok(Some(Torn { line, bytes: row.len() }));
        } else if cells != header && !is_decoration(&cells) {
            let record = record(&header, &cells, &mut tape).map_err(garbled)?;
            tape.parse_form(&record, Syntax::Json).map_err(garbled)?;
            receive(line, &tape)?;
        }
        row.clear();
    }
    match row.is_empty() {
        true => Ok(None),
        false => Err(ReadError::Garbled { line, why: "a quote is not closed".to_owned() }),
    }
}

/// Whether a row is empty, a rule, or the count of rows that `psql` prints.
fn is_decoration(cells: &[String]) -> bool {
    let is_count =
        matches!(cells, [only] if only.starts_with('(') && (only.ends_with(" rows)") || only == "(1 row)"));
    is_count || cells.iter().all(|cell| cell.chars().all(|c| "-+:".contains(c)))
}

/// Returns the text of the record for a row.
fn record(header: &[String], cells: &[String], tape: &mut Tape) -> Result<Vec<u8>, String> {
    if cells.iter().skip(header.len()).any(|cell| !cell.is_empty()) {
        let (cells, columns) = (cells.len(), header.len());
        return Err(format!(
            "the row has {cells} cells, but the header {columns}: quote cells that contain the separator"
        ));
    }
    let mut record = vec![b'{'];
    for (name, cell) in header.iter().zip(cells).filter(|(name, _)| !name.is_empty()) {
        record.extend(string(name.trim_start_matches(':')));
        record.push(b' ');
        record.extend(collection(cell, tape).unwrap_or_else(|| atom(cell)));
        record.push(b' ');
    }
    record.push(b'}');
    Ok(record)
}

fn collection(cell: &str, tape: &mut Tape) -> Option<Vec<u8>> {
    let array =
        cell.strip_prefix('#').unwrap_or(cell).strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    match array.filter(|items| !items.contains(':')) {
        Some(items) => tape.parse_form_of(&[b"[", items.as_bytes(), b"]"], Syntax::Json).ok()?,
        None if cell == "(nil)" => return None,
        None if cell.starts_with(['[', '(', '{']) => tape.parse_form(cell.as_bytes(), Syntax::Json).ok()?,
        None => return None,
    }
    let mut text = Vec::new();
    let word = |word: &[u8], is_string: bool| {
        (!is_string).then(|| atom(String::from_utf8_lossy(word).trim_matches('\'')))
    };
    tape.write(tape.root(), &mut text, &word);
    Some(text)
}

fn atom(cell: &str) -> Vec<u8> {
    let is_fraction = cell.split_once('.').is_some_and(|(whole, fraction)| {
        digits(whole).is_some() && !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit())
    });
    match cell {
        "" | "nil" | "null" | "NULL" | "None" | "NaN" | "\\N" | "<nil>" | "(nil)" => b"nil".to_vec(),
        "true" | "True" | "TRUE" => b"true".to_vec(),
        "false" | "False" | "FALSE" => b"false".to_vec(),
        _ if digits(cell).is_some() || is_fraction => cell.as_bytes().to_vec(),
        _ => string(cell.strip_prefix(':').unwrap_or(cell)),
    }
}

fn string(text: &str) -> Vec<u8> {
    serde_json::Value::from(text).to_string().into_bytes()
}
