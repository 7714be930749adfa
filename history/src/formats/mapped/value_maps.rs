//! Gives columns to the fields of a `:value` that describes its operation, such as `{:acquired false}`.
//!
//! In Jepsen a value is data, whatever it looks like. But that of a lock or a transfer is not, nor is a map
//! such as `{:value 7 :version 3}` if only plain values are written.

use super::super::Mapping;
use super::super::jepsen::replies::is_read_in_value;
use super::super::vocabulary::{self, Kind, Role};
use super::fields::Columns;
use super::sheet::{Row, Sheet, word};
use crate::formats::syntax::lexer::{Node, Tape};

/// The beginning of the paths of the new columns.
pub(super) const PREFIX: &str = "value.";

/// Adds the columns, and replaces maps around the value of a register by that value.
pub(super) fn open(sheet: &mut Sheet, roles: &Columns, mapping: &Mapping) {
    let Some(column) = sheet.column("value").filter(|column| roles.of(&[Role::Value]).contains(column))
    else {
        return;
    };
    let has_map =
        |row: &Row| row.cell(column).is_some_and(|cell| cell.ends_with('}') || cell.ends_with("}]"));
    let is_call = |row: &Row| {
        roles.cell(row, Role::Type).and_then(|kind| vocabulary::kind(word(kind))) == Some(Kind::Invoke)
    };
    if sheet.with_byte(&[column], |byte| byte == b'}').is_empty() || !sheet.rows.iter().any(has_map) {
        return;
    }
    let has_calls = sheet.rows.iter().any(is_call);
    let writes_map = |row: &Row| {
        let is_change =
            || roles.function(row, mapping).is_some_and(|function| !vocabulary::has_result(function));
        has_map(row) && (is_call(row) || !has_calls) && is_change()
    };
    let are_data = sheet.rows.iter().any(writes_map);

    let mut tape = Tape::default();
    for at in 0..sheet.rows.len() {
        let row = &sheet.rows[at];
        let Some(cell) = row.cell(column).filter(|_| has_map(row)) else { continue };
        let function = roles.function(row, mapping).unwrap_or_default();
        if tape.parse_form(cell.as_bytes(), sheet.syntax).is_err() {
            continue;
        }
        let pair = tape.pair(tape.root());
        let map = pair.map_or(tape.root(), |(_, map)| map);
        let text = |at| {
            let mut text = Vec::new();
            tape.write(at, &mut text, &|_, _| None);
            String::from_utf8_lossy(&text).into_owned()
        };

        let is_inner = |(name, _): &(usize, usize)| matches!(tape.word(*name), Some(b"value" | b"val"));
        let is_register = !are_data && matches!(function, "read" | "get" | "write" | "put" | "cas");
        let inner = tape.pairs(map).find(is_inner).filter(|_| is_register);
        match (inner, pair) {
            (Some((_, inner)), Some((key, _))) => {
                sheet.set(at, "value".to_owned(), format!("[{} {}]", text(key), text(inner)))
            }
            (Some((_, inner)), None) => sheet.set(at, "value".to_owned(), text(inner)),
            (None, _) if vocabulary::is_of_lock(function) || function == "transfer" => {}
            (None, _) => continue,
        }
        for (name, value) in
            tape.pairs(map).filter(|field| Some(*field) != inner && tape.node(field.1) != Node::Nil)
        {
            if let Some(name) = tape.word(name).filter(|name| inner.is_some() || !is_read_in_value(name)) {
                sheet.set(at, format!("{PREFIX}{}", String::from_utf8_lossy(name)), text(value));
            }
        }
    }
}
