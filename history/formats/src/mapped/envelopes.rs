//! Finds records inside a wrapper, such as `{"operations": […]}` or an export of OpenTelemetry.
//!
//! Wrappers may be nested: OpenTelemetry has `resourceSpans`, `scopeSpans` and `spans` inside each other. A
//! `Tape` holds a parsed record, and a `usize` addresses one of its values by position.

use super::super::vocabulary::plain;
use crate::syntax::lexer::{Node, Tape};

/// The fields whose elements are records, or wrap records.
const LISTS: [&str; 8] =
    ["resourcespans", "scopespans", "spans", "history", "operations", "ops", "events", "records"];

/// Returns the position of the value of a field in the map at `map`.
pub(super) fn field(tape: &Tape, map: usize, name: &str) -> Option<usize> {
    let Node::Map { .. } = tape.node(map) else { return None };
    tape.non_nil(tape.field(map, name.as_bytes()))
}

/// Returns the text of the value at `at`.
pub(super) fn text(tape: &Tape, at: usize) -> String {
    let mut text = Vec::new();
    tape.write(at, &mut text, &|_, _| None);
    String::from_utf8_lossy(&text).into_owned()
}

/// Returns the positions of the records on a tape: its root, unless that is a wrapper.
pub(super) fn records(tape: &Tape) -> Vec<usize> {
    let mut records = Vec::new();
    unwrap(tape, tape.root(), &mut records);
    records
}

/// Adds the map at position `map` to `records`. If the map is a wrapper, adds the records inside it instead.
fn unwrap(tape: &Tape, map: usize, records: &mut Vec<usize>) {
    // A span has events of its own, and a transaction may have operations.
    let is_record =
        ["type", "f", "process", "spanId", "start_time"].iter().any(|name| field(tape, map, name).is_some());
    if !is_record
        && let Some((_, list)) = tape.pairs(map).find(|&(name, value)| holds_records(tape, name, value))
    {
        for inner in tape.inside(list) {
            unwrap(tape, inner, records);
        }
    } else {
        records.push(map);
    }
}

/// Whether the field with the name and the value at these positions is one of [`LISTS`], and has only maps.
fn holds_records(tape: &Tape, name: usize, value: usize) -> bool {
    let Node::Items { .. } = tape.node(value) else { return false };
    let name = plain(&String::from_utf8_lossy(tape.word(name).unwrap_or_default()));
    LISTS.contains(&name.as_str())
        && tape.inside(value).all(|item| matches!(tape.node(item), Node::Map { .. }))
}

/// Returns the name and the value of an attribute of OpenTelemetry:
/// `{"key": name, "value": {"intValue": value}}`.
fn attribute(tape: &Tape, at: usize) -> Option<(usize, usize)> {
    let typed = field(tape, at, "value").filter(|typed| matches!(tape.node(*typed), Node::Map { .. }))?;
    let (kind, value) = tape.pairs(typed).next()?;
    if !tape.word(kind)?.ends_with(b"Value") {
        return None;
    }
    Some((field(tape, at, "key")?, value))
}

/// Whether the value at `at` has named fields.
pub(super) fn has_fields(tape: &Tape, at: usize) -> bool {
    fields(tape, at).next().is_some()
}

/// Returns the positions of the names and values in a map, or in a list of attributes.
pub(super) fn fields(tape: &Tape, at: usize) -> impl Iterator<Item = (usize, usize)> {
    let is_map = matches!(tape.node(at), Node::Map { .. });
    let attributes = tape.inside(at).take_while(move |_| !is_map).filter_map(|item| attribute(tape, item));
    tape.pairs(at).take_while(move |_| is_map).chain(attributes)
}
