//! Composes the name of an operation's object, which may have parts in several fields and in its value.

use super::super::vocabulary::Role;
use super::sheet::word;
use super::timeline::Operation;
use super::values::{Cell, Values};

/// Returns one quoted string for the parts of a name, such as `"bucket+name"`.
fn join<'p>(parts: impl Iterator<Item = Option<&'p str>>) -> String {
    let parts: Vec<String> = parts.map(|part| part.map_or("nil", word).replace('+', "%2B")).collect();
    serde_json::Value::from(parts.join("+")).to_string()
}

/// Returns the key that the fields of an operation give.
pub(super) fn key<'c>(values: &Values<'_>, operation: &Operation<'c>) -> Cell<'c> {
    match values.fields.key_parts() {
        [] | [_] => operation.cell(values.fields, Role::Key).map(Into::into),
        parts => Some(join(parts.iter().map(|part| operation.field(*part))).into()),
    }
}

/// Returns the key and the value of a record. If the user named a key field although values name objects
/// themselves, the key moves into the value: the key `b` and the value `[k 5]` become no key and `["b+k" 5]`.
pub(super) fn key_and_value<'c>(
    values: &Values<'_>,
    operation: &Operation<'c>,
    value: Cell<'c>,
) -> (Cell<'c>, Cell<'c>) {
    let key = key(values, operation);
    if !values.is_inside_key() {
        return (key, value);
    }
    let Some(value) = value else { return (None, None) };
    match with_key_inside(values, key.as_deref(), &value) {
        Some(renamed) => (None, Some(renamed.into())),
        None => (None, Some(value)),
    }
}

/// Returns a value with `key` as a part of the name of its object; `None` if the value names no object.
fn with_key_inside(values: &Values<'_>, key: Option<&str>, value: &str) -> Option<String> {
    // A transaction becomes `[key transaction]`, so that each key has registers of its own.
    if value.starts_with("[[") {
        return Some(format!("[{} {value}]", key.unwrap_or("nil")));
    }
    let mut items = values.items(value)?;
    let name = items.first_mut()?;
    *name = join([key, Some(name.as_str())].into_iter());
    Some(format!("[{}]", items.join(" ")))
}
