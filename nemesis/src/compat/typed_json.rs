//! JSON as people write it by hand: with comments and trailing commas, names in any case, and numbers such as
//! `50.0`.

use history::typed;
use serde_json::Value;

/// The fields whose values are not names of this crate: a file, a recorded fault, and kinds of messages.
const VERBATIM: [&str; 4] = ["file", "fault", "only", "received"];

/// Replaces comments and trailing commas by blanks, so that all else keeps its line and column.
///
/// # Errors
/// If a comment is malformed.
pub(crate) fn without_comments(text: &str) -> Result<String, String> {
    let mut blanked = text.to_owned();
    json_strip_comments::strip(&mut blanked)
        .map_err(|_| "a comment must begin with //, /* or #".to_owned())?;
    // The library also blanks the line ends within comments.
    let bytes = blanked.bytes().zip(text.bytes()).map(|(new, old)| if old == b'\n' { old } else { new });
    String::from_utf8(bytes.collect()).map_err(|error| error.to_string())
}

fn snake_case(name: &str) -> String {
    typed::name(name).replace('-', "_")
}

fn normalized_field(key: &str, value: Value) -> (String, Value) {
    let key = snake_case(key);
    let value = if VERBATIM.contains(&key.as_str()) { value } else { normalized(value) };
    (key, value)
}

/// Returns a value with its names and numbers as Tribunal writes them.
pub(crate) fn normalized(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(snake_case(&text)),
        Value::Number(number) if number.is_f64() => {
            number.as_f64().and_then(typed::whole_float).map_or(Value::Number(number), Value::from)
        }
        Value::Array(items) => items.into_iter().map(normalized).collect(),
        Value::Object(fields) => {
            Value::Object(fields.into_iter().map(|(key, value)| normalized_field(&key, value)).collect())
        }
        other => other,
    }
}
