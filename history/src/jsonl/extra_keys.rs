//! Reads events with keys that the format does not define.
//!
//! Serde skips such keys among the fields of a struct, but not beside the name of a variant, as in
//! `{"invoke": {…}, "note": "retry"}`.

use crate::{Call, Event, Outcome, Reply, TimedEvent};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Parses a line without the keys that stand beside the names of variants. Returns `None` if it is no event even so.
pub(super) fn parse(line: &[u8]) -> Option<TimedEvent> {
    let mut entry: Value = serde_json::from_slice(line).ok()?;
    keep_variant::<Reply>(&mut entry, "/event/complete/outcome/ok");
    keep_variant::<Outcome>(&mut entry, "/event/complete/outcome");
    keep_variant::<Call>(&mut entry, "/event/invoke/call");
    keep_variant::<Event>(&mut entry, "/event");
    serde_json::from_value(entry).ok()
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
}
