//! Accounts for the fields that were not read: names each, and says which of them could overturn a verdict.
//!
//! A field is unread if the mapping gives it no role, such as key or result. Most unread fields are only
//! listed in a warning. A field that could explain an anomaly is reported as a guess instead: a TTL, a
//! requested version, or a consistency level that is not strict.

use super::super::Mapping;
use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::meaning::Entry;
use super::sheet::word;
use super::timeline::Operation;
use super::values::Values;
use super::{Notes, versions};

/// The number of fields that are examined and named.
const MAX_FIELDS: usize = 20;

/// Returns the cells of a column in invocations and successes.
fn cells<'e>(column: usize, entries: &'e [Entry<'_>]) -> impl Iterator<Item = &'e str> {
    let counted = entries.iter().filter(|entry| matches!(entry.kind, Kind::Invoke | Kind::Ok | Kind::Return));
    counted.filter_map(move |entry| entry.row.cell(column))
}

/// Notes all fields of invocations and successes that have no role and are not known to be harmless.
pub(super) fn note(
    values: &Values<'_>,
    entries: &[Entry<'_>],
    operations: &[Operation<'_>],
    mapping: &Mapping,
    notes: &mut Notes,
) {
    let fields = values.fields;
    let mut others = Vec::new();
    for column in fields.unread().filter(|column| cells(*column, entries).next().is_some()).take(MAX_FIELDS) {
        let path = &fields.sheet.columns[column];
        let name = quoted(path);
        let ignore = [format!("ignore={name}")];
        // A register that honours fencing tokens accepts no write with a lower one.
        let is_token = vocabulary::rank(path, Role::Token).is_some();
        if is_token && !fields.has(Role::Version) && versions::fits(column, entries) {
            notes.suspect(mapping, &[format!("version={name}")], &ignore, true);
        }

        let is_weakened = cells(column, entries).any(|cell| !vocabulary::is_strict(word(cell)));
        let effect = if vocabulary::limits_lifetime(path) {
            let may_expire = is_weakened && may_have_expired(values, operations);
            may_expire.then_some("may let a value or a lock expire")
        } else if vocabulary::rank(path, Role::Version).is_some() {
            let is_requested = entries.iter().any(|entry| entry.is_read_call_with(column));
            is_requested.then_some("may request an old version")
        } else if vocabulary::qualifies_call(path) && is_weakened {
            Some("may change what a call promises")
        } else {
            None
        };
        match effect {
            Some(effect) => notes.guesses.push(format!(
                "the field {name:?} {effect}, which is not checked: leave out the operations that it affects, or add {}",
                option(&ignore)
            )),
            None if notes.named_columns.contains(&column) => {}
            None => others.push(name),
        }
    }

    if !others.is_empty() {
        notes.warnings.push(vocabulary::unread_warning(&others));
    }
}

/// Whether expiry can explain an anomaly. In registers it shows only as a missing value.
fn may_have_expired(values: &Values<'_>, operations: &[Operation<'_>]) -> bool {
    operations.iter().any(|operation| match operation.first.function {
        "read" | "get" => {
            let result = values.result(operation).and_then(|result| values.as_written(result));
            values.kind(operation) == Kind::Ok
                && result.is_none_or(|result| {
                    matches!(&*values.bare(&result), "" | "nil" | "0") || result.starts_with(['[', '#'])
                })
        }
        "cas" => values.argument(operation).is_some_and(|argument| argument.contains("[nil ")),
        function => !vocabulary::is_of_register(function),
    })
}
