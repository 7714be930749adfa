//! Finds records inside a wrapper, such as `{"operations": […]}` or an export of OpenTelemetry.

use super::super::vocabulary::plain;
use crate::formats::syntax::lexer::{Node, Tape};

/// The fields whose elements are records, or wrap records.
const LISTS: [&str; 8] =
    ["resourcespans", "scopespans", "spans", "history", "operations", "ops", "events", "records"];

/// Returns the position of the value of a field in the map at `map`.
pub(super) fn field(tape: &Tape, map: usize, name: &str) -> Option<usize> {
    let Node::Map { .. } = tape.node(map) else { return None };
    let found = tape.pairs(map).find(|(field, _)| tape.word(*field) == Some(name.as_bytes()));
    found.map(|(_, value)| value).filter(|value| tape.node(*value) != Node::Nil)
}

/// Returns the positions of the records on a tape: its root, unless that is a wrapper.
pub(super) fn records(tape: &Tape) -> Vec<usize> {
    let mut records = Vec::new();
    unwrap(tape, tape.root(), &mut records);
    records
}

fn unwrap(tape: &Tape, map: usize, records: &mut Vec<usize>) {
    let is_map = |at| matches!(tape.node(at), Node::Map { .. });
    let is_list = |(name, value): &(usize, usize)| {
        let name = || plain(&String::from_utf8_lossy(tape.word(*name).unwrap_or_default()));
        matches!(tape.node(*value), Node::Items { .. })
            && LISTS.contains(&&*name())
            && tape.inside(*value).all(is_map)
    };
    // A span has events of its own, and a transaction may have operations.
    let is_record =
        ["type", "f", "process", "spanId", "start_time"].iter().any(|name| field(tape, map, name).is_some());
    match tape.pairs(map).find(is_list).filter(|_| !is_record) {
        Some((_, list)) => {
            for inner in tape.inside(list) {
                unwrap(tape, inner, records);
            }
        }
        None => records.push(map),
    }
}

/// Returns the name and the value of an attribute of OpenTelemetry:
/// `{"key": name, "value": {"intValue": value}}`.
fn attribute(tape: &Tape, at: usize) -> Option<(usize, usize)> {
    let typed = field(tape, at, "value").filter(|typed| matches!(tape.node(*typed), Node::Map { .. }))?;
    let (kind, value) = tape.pairs(typed).next()?;
    tape.word(kind)?.ends_with(b"Value").then_some((field(tape, at, "key")?, value))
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
