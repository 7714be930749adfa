//! Splits the rows of a table into cells, and gives each cell the notation of its value.
//!
//! Cells are quoted as in CSV. The notation of a value is its text in a record: `NULL` becomes nil, `True`
//! becomes `true`, a number stays, and other text becomes a quoted string. An atom is a value that is no
//! collection. A row of atoms takes the fast path [`atoms`]. Any other row is written out as a whole
//! [`record`], which is then parsed.

use crate::forms::digits;
use crate::syntax::lexer::{Syntax, Tape};
use std::borrow::Cow;

/// The text of a cell, without its quotes.
pub(super) type Cell<'r> = Cow<'r, str>;

/// Splits a row into its cells; `None` if it ends inside quotes.
pub(super) fn split(row: &str, separator: char) -> Option<Vec<Cell<'_>>> {
    let mut cells = Vec::with_capacity(16);
    let mut rest = row.trim_end_matches(['\r', '\n']);
    if matches!(separator, '|' | '│') {
        let inside = rest.trim().strip_prefix(separator);
        rest = inside.map_or(rest, |inside| inside.strip_suffix(separator).unwrap_or(inside));
    }

    loop {
        let (cell, after) = match simple_cell(rest, separator) {
            Some(simple) => simple,
            None => any_cell(rest, separator)?,
        };
        cells.push(cell);
        let Some(after) = after else { return Some(cells) };
        rest = after;
    }
}

/// Returns the first cell of a text, and what follows its separator; `None` if it ends inside quotes.
fn any_cell(text: &str, separator: char) -> Option<(Cell<'_>, Option<&str>)> {
    let mut cell = String::new();
    let mut rest = text.trim_start_matches(' ');
    // `="007"` keeps a spreadsheet from taking a text for a number.
    rest = rest.strip_prefix('=').filter(|text| text.starts_with('"')).unwrap_or(rest);
    while let Some(inside) = rest.strip_prefix('"') {
        let (text, after) = inside.split_once('"')?;
        cell.push_str(text);
        if after.starts_with('"') {
            cell.push('"');
        }
        rest = after;
    }

    let (text, after) = rest.split_once(separator).map_or((rest, None), |(text, after)| (text, Some(after)));
    Some(((cell + text.trim_end()).into(), after))
}

/// Returns the same as [`any_cell`] without copying; `None` if the cell has padding, or quotes other than
/// around it.
fn simple_cell(text: &str, separator: char) -> Option<(Cell<'_>, Option<&str>)> {
    if !separator.is_ascii() {
        return None;
    }
    let bytes = text.as_bytes();
    let (start, stop) = match bytes {
        [b' ' | b'=', ..] => return None,
        [b'"', ..] => (1, b'"'),
        _ => (0, separator as u8),
    };

    let mut end = start;
    let length = bytes.len();
    while end < length && bytes[end] != stop {
        end += 1;
    }

    // The closing quote is as long as the opening one.
    let next = end + start;
    let is_padded = start == 0 && end > 0 && !matches!(bytes[end - 1], b'!'..=b'~');
    if is_padded || next > length || next < length && bytes[next] != separator as u8 {
        return None;
    }
    Some((Cow::Borrowed(&text[start..end]), if next < length { Some(&text[next + 1..]) } else { None }))
}

/// The names of the fields that the columns of a table become.
pub(super) struct Names {
    /// The name of each field, with the escapes of JSON.
    pub fields: Vec<String>,
    is_unnamed: Vec<bool>,
}

impl Names {
    pub fn of(header: &[String]) -> Names {
        let mut names = Names { fields: Vec::new(), is_unnamed: Vec::new() };
        for (name, number) in header.iter().zip(1..) {
            let is_unnamed = name.is_empty() || name == "#" || name.starts_with("Unnamed: ");
            let field = if is_unnamed {
                format!("column_{number}")
            } else {
                let quoted = string(name.trim_start_matches(':'));
                quoted[1..quoted.len() - 1].to_owned()
            };
            names.fields.push(field);
            names.is_unnamed.push(is_unnamed);
        }
        names
    }

    /// Whether a cell is left out. Data frames number their rows in the first column.
    fn skips(&self, at: usize, cell: &str) -> bool {
        self.is_unnamed[at] && (cell.is_empty() || at == 0 && digits(cell).is_some())
    }
}

/// Returns the values of a row other than nil, each with its position; `None` if the row needs a [`record`].
pub(super) fn atoms(names: &Names, cells: &[Cell<'_>]) -> Option<Vec<(usize, Box<str>)>> {
    let mut atoms = Vec::with_capacity(cells.len());
    let columns = names.fields.len();
    for (at, cell) in cells.iter().enumerate() {
        let cell: &str = cell;
        match cell.as_bytes() {
            [] => {}
            // A keyword of digits is a string that the mapping may turn into a number.
            [b'[' | b'(' | b'{' | b'#', ..] | [b':', b'-' | b'0'..=b'9', ..] => return None,
            _ if at >= columns => return None,
            _ if names.skips(at, cell) => {}
            _ => {
                if let Some(atom) = atom(cell) {
                    atoms.push((at, atom));
                }
            }
        }
    }
    Some(atoms)
}

/// Returns the text of the record for a row.
pub(super) fn record(names: &Names, cells: &[Cell<'_>], tape: &mut Tape) -> Result<Vec<u8>, String> {
    if cells.iter().skip(names.fields.len()).any(|cell| !cell.is_empty()) {
        let cells = cells.len();
        let columns = names.fields.len();
        return Err(format!(
            "the row has {cells} cells, but the header {columns}: quote cells that contain the separator"
        ));
    }

    let mut record = vec![b'{'];
    for (at, (name, cell)) in names.fields.iter().zip(cells).enumerate() {
        if !names.skips(at, cell) {
            let value = collection(cell, tape).unwrap_or_else(|| atom_or_nil(cell));
            for part in [b"\"", name.as_bytes(), b"\" ", &value, b" "] {
                record.extend_from_slice(part);
            }
        }
    }
    record.push(b'}');
    Ok(record)
}

/// Returns the notation of a cell that is a collection; `None` for any other cell. Braces without a colon
/// inside, as in PostgreSQL's `{1,2}` or EDN's `#{1 2}`, become a list. `tape` is scratch space.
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
    tape.write(tape.root(), &mut text, &|word, is_string| {
        if is_string { None } else { Some(atom_or_nil(String::from_utf8_lossy(word).trim_matches('\''))) }
    });
    Some(text)
}

fn atom_or_nil(cell: &str) -> Vec<u8> {
    atom(cell).as_deref().unwrap_or("nil").into()
}

/// Returns the notation of a cell that is no collection; `None` for nil.
fn atom(cell: &str) -> Option<Box<str>> {
    Some(match cell.as_bytes() {
        b"" | b"nil" | b"null" | b"NULL" | b"None" | b"NaN" | b"\\N" | b"<nil>" | b"(nil)" | b"<NA>"
        | b"NaT" => {
            return None;
        }
        b"true" | b"True" | b"TRUE" => "true".into(),
        b"false" | b"False" | b"FALSE" => "false".into(),
        [b':', ..] => string(&cell[1..]),
        _ if is_number(cell) => cell.into(),
        _ => string(cell),
    })
}

/// Whether a cell is an integer of 64 bits without leading zeros, perhaps with a fraction.
fn is_number(cell: &str) -> bool {
    let bytes = cell.as_bytes();
    let mut whole = 0;
    let mut rest = bytes;
    while let [b'0'..=b'9' | b'-', after @ ..] = rest {
        rest = after;
        whole += 1;
    }

    match rest {
        [] => digits(cell).is_some(),
        [b'.', fraction @ ..] => {
            !fraction.is_empty()
                && fraction.iter().all(u8::is_ascii_digit)
                && digits(&cell[..whole]).is_some()
        }
        _ => false,
    }
}

fn string(text: &str) -> Box<str> {
    let mut rest = text.as_bytes();
    // Skip the bytes that need no escape in JSON: all except control characters, quotes and backslashes.
    while let [b' '..=b'!' | b'#'..=b'[' | b']'.., after @ ..] = rest {
        rest = after;
    }
    if !rest.is_empty() {
        return serde_json::Value::from(text).to_string().into();
    }

    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    quoted.push_str(text);
    quoted.push('"');
    quoted.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn the_shortcuts_agree_with_the_general_way_on_random_rows() {
        let parts = [
            "a", "7", "0", "-", ".", ",", ",", "\"", " ", "=", ":", "é", "\u{a0}", "\\", "\t", "nil", "TRUE",
        ];
        let mut rng = Rng::new(1);
        let mut tape = Tape::default();
        let names = Names::of(&["", "b", "c"].map(str::to_owned));
        for _ in 0..5_000 {
            let row: String =
                (0..rng.below(8)).map(|_| parts[rng.below(parts.len() as u64) as usize]).collect();
            assert!(simple_cell(&row, ',').is_none_or(|cell| Some(cell) == any_cell(&row, ',')), "{row:?}");
            assert_eq!(*string(&row), serde_json::Value::from(&*row).to_string());

            let cells = split(&row, ',').unwrap_or_default();
            let Some(atoms) = atoms(&names, &cells) else { continue };
            let text = record(&names, &cells, &mut tape).unwrap();
            tape.parse_form(&text, Syntax::Json).unwrap();
            let field = |(name, value)| {
                let mut text = Vec::new();
                tape.write(value, &mut text, &|_, _| None);
                let at = names.fields.iter().position(|field| Some(field.as_bytes()) == tape.word(name))?;
                if text != b"nil" { Some((at, String::from_utf8(text).unwrap().into())) } else { None }
            };
            assert_eq!(atoms, Vec::from_iter(tape.pairs(0).filter_map(field)), "{row:?}");
        }
    }
}
