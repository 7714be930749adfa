//! Reads events with keys that the format does not define.
//!
//! Serde skips such keys among the fields of a struct, but not beside the name of a variant, as in
//! `{"invoke": {…}, "note": "retry"}`.

use crate::{Call, Event, FailReason, Outcome, Reply, TimedEvent};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Parses a line without the keys that stand beside the names of variants. Returns `None` if it is no event
/// even so.
pub(super) fn parse(line: &[u8]) -> Option<TimedEvent> {
    let mut entry: Value = serde_json::from_slice(line).ok()?;
    keep_variant::<Reply>(&mut entry, "/event/complete/outcome/ok");
    keep_variant::<Outcome>(&mut entry, "/event/complete/outcome");
    keep_variant::<Call>(&mut entry, "/event/invoke/call");
    keep_variant::<Event>(&mut entry, "/event");
    serde_json::from_value(entry).ok()
}

/// Refuses a line in which an optional field is left out and an undefined key stands in its place, such as
/// `expect` for `expected`. Skipping that key would change what the operation means.
pub(super) fn check_optional_field(line: &[u8], event: &Event) -> Result<(), String> {
    // For each event with an optional field that is `None`: the JSON pointer to the object, the name of the
    // optional field, and the other fields that the object may have.
    let (pointer, field, others): (_, _, &[&str]) = match event {
        Event::Invoke { call: Call::Cas { expected: None, .. }, .. } => {
            ("/event/invoke/call/cas", "expected", &["key", "new"])
        }
        Event::Invoke { call: Call::Acquire { lease_ms: None, .. }, .. } => {
            ("/event/invoke/call/acquire", "lease_ms", &["key"])
        }
        Event::Complete { outcome: Outcome::Fail(FailReason::Mismatch { found: None }), .. } => {
            ("/event/complete/outcome/fail/mismatch", "found", &[])
        }
        _ => return Ok(()),
    };
    let entry: Value = serde_json::from_slice(line).unwrap_or_default();
    let fields =
        entry.pointer(pointer).and_then(Value::as_object).filter(|fields| !fields.contains_key(field));
    match fields.and_then(|fields| fields.keys().find(|key| !others.contains(&key.as_str()))) {
        Some(key) => {
            Err(format!("it has {key:?} but no {field:?}; rename that key, or add \"{field}\":null"))
        }
        None => Ok(()),
    }
}

/// Removes all keys but one from the object at `pointer`, if exactly one of them is a variant of `T`.
fn keep_variant<T: DeserializeOwned>(entry: &mut Value, pointer: &str) {
    let Some(place) = entry.pointer_mut(pointer) else { return };
    let alone = place.as_object().into_iter().flatten().map(|(key, value)| json!({ key: value }));
    let variants: Vec<Value> = alone.filter(|alone| T::deserialize(alone).is_ok()).collect();
    if let Ok([variant]) = <[Value; 1]>::try_from(variants) {
        *place = variant;
    }
}

#[cfg(test)]
mod tests {
    use crate::jsonl::entry;

    #[test]
    fn other_keys_are_skipped_at_every_level_unless_they_are_a_second_variant() {
        for line in [
            r#"{"time":1,"event":{"invoke":{"process":0,"node":1,"call":{"read":{"key":3@}@}@}@}@}"#,
            r#"{"time":2,"event":{"complete":{"process":0,"outcome":{"ok":{"read":5@}@}@}@}@}"#,
        ] {
            let plain = entry(line.replace('@', "").as_bytes()).unwrap();
            for (at, _) in line.match_indices('@') {
                let noted = format!(r#"{},"note":[1]{}"#, &line[..at], &line[at..]).replace('@', "");
                assert_eq!(entry(noted.as_bytes()).unwrap(), plain, "{noted}");
            }
        }
        let two = r#"{"time":1,"event":{"invoke":{"process":0,"node":1,"call":{"read":{"key":3},"count":{"key":3}}}}}"#;
        assert!(entry(two.as_bytes()).is_err());
    }

    #[test]
    fn a_key_in_place_of_an_optional_field_is_refused() {
        let invoke = |call: &str| {
            format!(r#"{{"time":1,"event":{{"invoke":{{"process":0,"node":1,"call":{call}}}}}}}"#)
        };
        let mismatch =
            r#"{"time":2,"event":{"complete":{"process":0,"outcome":{"fail":{"mismatch":{"was":3}}}}}}"#;
        for (line, field) in [
            (invoke(r#"{"cas":{"key":3,"old":1,"new":2}}"#), "expected"),
            (invoke(r#"{"acquire":{"key":3,"lease":100}}"#), "lease_ms"),
            (mismatch.to_owned(), "found"),
        ] {
            let error = entry(line.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(&format!("but no \"{field}\"")), "{error}");
        }
        for call in [r#"{"cas":{"key":3,"new":2}}"#, r#"{"cas":{"key":3,"expected":null,"new":2,"note":1}}"#]
        {
            assert!(entry(invoke(call).as_bytes()).is_ok(), "{call}");
        }
    }
}
