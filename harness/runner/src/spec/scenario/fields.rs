//! Reads the fields of a result, and compares it with an expected one.

use super::template::plain;
use history::wording::{first_few, shortened};
use serde_json::Value as Json;
use std::cmp::Ordering;

/// The number of characters of a value that a message shows.
const SHOWN: usize = 80;
/// The field that a list has besides its items.
const LENGTH: &str = "length";

/// Returns a text as JSON if it is that, and otherwise as a string. An id such as `12e4` stays a string.
pub fn value_of(text: &str) -> Json {
    let text = text.trim();
    match serde_json::from_str::<Json>(text) {
        Ok(Json::Number(number)) if number.to_string() != text => text.into(),
        Ok(value) => value,
        Err(_) => text.into(),
    }
}

/// Returns the field with a path such as `members.0.name`.
pub fn field(result: &Json, path: &str) -> Option<Json> {
    let mut value = result.clone();
    let mut rest = path;
    while !rest.is_empty() {
        // A name may contain dots.
        if let Some(found) = child(&value, rest) {
            return Some(found);
        }
        let (name, further) = rest.split_once('.')?;
        value = child(&value, name)?;
        rest = further;
    }
    Some(value)
}

fn child(value: &Json, name: &str) -> Option<Json> {
    match value {
        Json::Object(fields) => fields.get(name).cloned(),
        Json::Array(items) => match (name.parse::<usize>(), &items[..]) {
            (Ok(index), _) => items.get(index).cloned(),
            _ if name == LENGTH => Some(items.len().into()),
            (_, [only]) => child(only, name),
            // Redis returns the names and the values of fields in turn.
            _ => items.as_chunks().0.iter().find(|[key, _]| key == name).map(|[_, value]| value.clone()),
        },
        Json::String(text) => match value_of(text) {
            Json::String(_) => field_in_lines(text, name),
            parsed => child(&parsed, name),
        },
        _ => None,
    }
}

/// Returns the rest of the line that begins with a name and `:` or `=`.
fn field_in_lines(text: &str, name: &str) -> Option<Json> {
    let mut rests = text.lines().filter_map(|line| line.trim_start().strip_prefix(name));
    rests.find_map(|rest| rest.trim_start().strip_prefix([':', '='])).map(value_of)
}

/// Returns the only value of a result with one row and one column, and any other result unchanged.
pub fn single(result: &Json) -> &Json {
    match result.as_array().map(Vec::as_slice) {
        Some([Json::Object(row)]) if row.len() == 1 => row.values().next().unwrap_or(result),
        _ => result,
    }
}

/// Compares two numbers, each of which may be a string, as in SQL and in the JSON of etcd.
pub fn order(left: &Json, right: &Json) -> Option<Ordering> {
    let (left, right) = (plain(left), plain(right));
    match (left.parse::<i128>(), right.parse::<i128>()) {
        (Ok(left), Ok(right)) => Some(left.cmp(&right)),
        _ => left.parse::<f64>().ok()?.partial_cmp(&right.parse().ok()?),
    }
}

/// Describes the first place at which a result differs from the expected one; `None` if there is none. Fields
/// that are not expected do not count. `path` is the name of the result.
pub fn difference(path: &str, result: &Json, expected: &Json) -> Option<String> {
    let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    let is_equal = match (result, expected) {
        (Json::Object(_) | Json::Array(_) | Json::String(_), Json::Object(wanted)) if !wanted.is_empty() => {
            return wanted.iter().find_map(|(name, value)| match child(result, name) {
                Some(found) => difference(&below(name), &found, value),
                None => Some(missing(&below(name), result)),
            });
        }
        (Json::Object(_), Json::Object(_)) => true,
        (Json::Array(items), Json::Array(wanted)) if items.len() == wanted.len() => {
            let mut pairs = items.iter().zip(wanted).enumerate();
            return pairs
                .find_map(|(index, (item, value))| difference(&below(&index.to_string()), item, value));
        }
        (Json::Array(_), _) if single(result) != result && !expected.is_array() => {
            return difference(path, single(result), expected);
        }
        (Json::Object(row), _) if row.len() == 1 && !path.is_empty() && !expected.is_array() => {
            return row.values().find_map(|value| difference(path, value, expected));
        }
        (Json::Number(_), _) | (_, Json::Number(_)) => order(result, expected) == Some(Ordering::Equal),
        (Json::Bool(_), Json::String(_)) | (Json::String(_), Json::Bool(_)) => {
            plain(result) == plain(expected)
        }
        _ => result == expected,
    };
    if is_equal { None } else { Some(format!("{}, and not {}", described(path, result), brief(expected))) }
}

/// Says which value a result or one of its fields had.
pub fn described(path: &str, value: &Json) -> String {
    let name = if path.is_empty() { "the result" } else { path };
    format!("{name} was {}", brief(value))
}

/// Says that a result lacks a field.
pub fn missing(path: &str, result: &Json) -> String {
    match result {
        Json::Object(fields) => format!("there was no field {path}, but {}", first_few(fields.keys(), 8)),
        _ => format!("there was no field {path} in {}", brief(result)),
    }
}

pub fn brief(value: &Json) -> String {
    if value.is_null() { "nil".to_owned() } else { shortened(value, SHOWN) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_field_is_found_in_json_rows_pairs_and_lines() {
        for (result, path, expected) in [
            (r#"{"a": [{"b.c": 7}]}"#, "a.0.b.c", Some(json!(7))),
            (r#"{"a": [1, 2, 3]}"#, "a.length", Some(json!(3))),
            (r#"[{"state": "up"}]"#, "state", Some(json!("up"))),
            (r#"[{"state": "up"}, {"state": "down"}]"#, "state", None),
            (r#"["name", "s", "entries", 4]"#, "entries", Some(json!(4))),
            ("# Replication\r\nrole_of:x\r\nrole:master\r\n", "role", Some(json!("master"))),
            ("Mode = 12e4", "Mode", Some(json!("12e4"))),
            (r#"{"a": 1}"#, "a.b", None),
        ] {
            assert_eq!(field(&value_of(result), path), expected, "{path} in {result}");
        }
    }

    #[test]
    fn a_difference_names_its_field() {
        let result =
            json!({"config": {"a": 1}, "state": {"messages": "42", "peers": [{"id": 1}, {"id": 2}]}});
        for (expected, words) in [
            (json!({"state": {"messages": 42}}), None),
            (json!({"state": {"messages": 3}}), Some(r#"state.messages was "42", and not 3"#)),
            (json!({"state": {"peers": [{}, {"id": 3}]}}), Some("state.peers.1.id was 2, and not 3")),
            (json!({"config": {"b": null}}), Some("there was no field config.b, but a")),
        ] {
            assert_eq!(difference("", &result, &expected).as_deref(), words);
        }
        assert_eq!(difference("", &json!([{"count": "3"}]), &json!(3)), None);
        assert_eq!(difference("", &json!([{"n": "1"}, {"n": "2"}]), &json!([1, 2])), None);
        assert!(difference("", &json!([1]), &json!(1)).is_some());
        assert!(difference("", &json!(9_007_199_254_740_993_u64), &json!("9007199254740992")).is_some());
    }
}
