//! Gives columns to the fields of a `:value` that describes its operation, such as `{:acquired false}`.
//!
//! In Jepsen a value is data, whatever it looks like. The exceptions are the value of a lock or a transfer,
//! and a map such as `{:value 7 :version 3}` in a file that writes only plain values.

use super::super::Mapping;
use super::super::jepsen::replies::is_read_in_value;
use super::super::vocabulary::{self, Kind, Role};
use super::envelopes::text;
use super::fields::Columns;
use super::sheet::{Row, Sheet, word};
use crate::syntax::lexer::{Node, Tape};

/// The beginning of the paths of the new columns.
pub(super) const PREFIX: &str = "value.";

/// Whether a cell is a map, or a pair of a key and a map.
fn has_map(cell: &str) -> bool {
    cell.ends_with('}') || cell.ends_with("}]")
}

fn is_call(row: &Row, roles: &Columns) -> bool {
    roles.cell(row, Role::Type).and_then(|kind| vocabulary::kind(word(kind))) == Some(Kind::Invoke)
}

/// Adds the columns, and replaces maps around the value of a register by that value.
pub(super) fn open(sheet: &mut Sheet, roles: &Columns, mapping: &Mapping) {
    let Some(column) = sheet.column("value").filter(|column| roles.of(&[Role::Value]).contains(column))
    else {
        return;
    };
    if sheet.with_byte(&[column], |byte| byte == b'}').is_empty() || !sheet.cells(column).any(has_map) {
        return;
    }

    // If any operation writes a map, then the maps in this file are data, and are not unwrapped.
    let has_calls = sheet.rows.iter().any(|row| is_call(row, roles));
    let are_data = sheet.rows.iter().any(|row| {
        row.cell(column).is_some_and(has_map)
            && (is_call(row, roles) || !has_calls)
            && roles.is_change(row, mapping)
    });

    let mut tape = Tape::default();
    for at in 0..sheet.rows.len() {
        let row = &sheet.rows[at];
        let Some(cell) = row.cell(column).filter(|cell| has_map(cell)) else { continue };
        let function = roles.function(row, mapping).unwrap_or_default();
        if tape.parse_form(cell.as_bytes(), sheet.syntax).is_err() {
            continue;
        }
        let pair = tape.pair(tape.root());
        let map = pair.map_or(tape.root(), |(_, map)| map);

        let is_register = !are_data && matches!(function, "read" | "get" | "write" | "put" | "cas");
        let inner = tape
            .pairs(map)
            .find(|(name, _)| is_register && matches!(tape.word(*name), Some(b"value" | b"val")));
        // Replace the map of a register by the value inside it, and keep the key of a `[key map]` pair.
        match (inner, pair) {
            (Some((_, inner)), Some((key, _))) => {
                sheet.set(at, "value".to_owned(), format!("[{} {}]", text(&tape, key), text(&tape, inner)))
            }
            (Some((_, inner)), None) => sheet.set(at, "value".to_owned(), text(&tape, inner)),
            (None, _) if vocabulary::is_of_lock(function) || function == "transfer" => {}
            (None, _) => continue,
        }

        // The other fields of the map become columns such as `value.version`.
        for (name, value) in tape.pairs(map) {
            if Some((name, value)) == inner || tape.node(value) == Node::Nil {
                continue;
            }
            if let Some(name) = tape.word(name)
                && (inner.is_some() || !is_read_in_value(name))
            {
                sheet.set(at, format!("{PREFIX}{}", String::from_utf8_lossy(name)), text(&tape, value));
            }
        }
    }
}
