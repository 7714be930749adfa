//! Reads and changes a resolved Compose file, in which almost every key is optional.

use serde_json::Value;

pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> + Clone {
    value.as_object().into_iter().flatten()
}

/// Returns the fields of the object at `key`. Unlike indexing, it does not create that key.
pub(super) fn fields_mut<'v>(
    value: &'v mut Value,
    key: &str,
) -> impl Iterator<Item = (&'v String, &'v mut Value)> + use<'v> {
    value.get_mut(key).and_then(Value::as_object_mut).into_iter().flatten()
}

pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns a string without its quotes, and any other value as JSON.
pub(super) fn text(value: &Value) -> String {
    match value.as_str() {
        Some(string) => string.to_owned(),
        None => value.to_string(),
    }
}

pub(super) fn remove(object: &mut Value, key: &str) -> Option<Value> {
    object.as_object_mut()?.remove(key)
}
