//! Learns which choices of a request the system accepts. `draw.rs` defines *choice* and *place*.
//!
//! Each choice at each place has a score, and choices that were accepted more often become more likely. If a
//! refusal names fields, only their choices are blamed.

use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// The number of refusals after which an operation without any success gets spare values.
const REFUSALS_BEFORE_SPARES: u32 = 3;

/// How many refusals it counts as if an answer names the field of a choice.
const WEIGHT_OF_BLAME: f64 = 3.0;

/// The keys of error messages that are no fields of a request. Below `input`, FastAPI repeats the request.
const KEYS_OF_ERRORS: [&str; 7] = ["type", "msg", "loc", "ctx", "detail", "message", "input"];

/// What the answers of a whole run have shown.
#[derive(Default)]
pub struct Scores {
    /// For each place in a request: the score of each choice.
    by_place: BTreeMap<String, Vec<Score>>,
    by_operation: BTreeMap<String, Beginning>,
}

/// How often the system has accepted a choice.
#[derive(Clone, Copy, Default)]
struct Score {
    successes: f64,
    tries: f64,
}

/// The refusals of an operation before its first success.
#[derive(Clone, Copy, Default)]
struct Beginning {
    refusals: u32,
    has_succeeded: bool,
}

impl Scores {
    /// Counts the choices of a request. `refusal` is the body of the answer, unless it has succeeded.
    pub fn learn(&mut self, operation: &str, choices: &BTreeMap<String, usize>, refusal: Option<&str>) {
        let beginning = self.by_operation.entry(operation.to_owned()).or_default();
        beginning.has_succeeded |= refusal.is_none();
        beginning.refusals += u32::from(!beginning.has_succeeded);

        let words = refusal.map(words_of).unwrap_or_default();
        let is_named = |place: &str| field_of(place).is_some_and(|field| words.contains(field));
        let names_fields = choices.keys().any(|place| is_named(place));
        for (place, choice) in choices.iter().filter(|(place, _)| !names_fields || is_named(place)) {
            let scores = self.by_place.entry(place.clone()).or_default();
            scores.resize(scores.len().max(choice + 1), Score::default());
            scores[*choice].tries += if names_fields { WEIGHT_OF_BLAME } else { 1.0 };
            if refusal.is_none() {
                scores[*choice].successes += 1.0;
            }
        }
    }

    /// Returns the factor for the weight of a choice.
    pub fn factor(&self, place: &str, choice: usize) -> f64 {
        let score =
            self.by_place.get(place).and_then(|scores| scores.get(choice)).copied().unwrap_or_default();
        // The success rate is smoothed so that an untried choice has 0.5, and cubed so that refused choices
        // soon become rare.
        let rate = (score.successes + 0.5) / (score.tries + 1.0);
        rate * rate * rate
    }

    /// Returns whether the usual values of an operation have not worked at first.
    pub fn needs_spares(&self, operation: &str) -> bool {
        self.by_operation.get(operation).is_some_and(|beginning| beginning.refusals >= REFUSALS_BEFORE_SPARES)
    }

    /// Returns whether the next request of an operation should have no optional field. That is every second
    /// one until an operation succeeds.
    pub fn wants_minimum(&self, operation: &str) -> bool {
        let beginning = self.by_operation.get(operation).copied().unwrap_or_default();
        !beginning.has_succeeded && beginning.refusals % 2 == 1
    }
}

/// Returns the name of the innermost field of a place.
fn field_of(place: &str) -> Option<&str> {
    let (_, fields) = place.rsplit_once(' ')?;
    let (_, field) = fields.rsplit_once('.')?;
    field.split(['?', '&', '|', '!']).next()
}

/// Returns the words in a refusal that may name fields.
fn words_of(refusal: &str) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    let mut open = vec![serde_json::from_str(refusal).unwrap_or_else(|_| Json::from(refusal))];
    while let Some(value) = open.pop() {
        match value {
            Json::Object(fields) => {
                for (key, field) in fields {
                    // The type of an error has words such as `value`.
                    if key != "input" && !(key == "type" && field.is_string()) {
                        open.push(field);
                    }
                    if !KEYS_OF_ERRORS.contains(&key.as_str()) {
                        words.insert(key);
                    }
                }
            }
            Json::Array(elements) => open.extend(elements),
            Json::String(text) => {
                let parts = text.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter));
                words.extend(parts.map(str::to_owned));
            }
            _ => {}
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fields_that_a_refusal_names_are_blamed() {
        let choices = BTreeMap::from([("POST /a 1.name".to_owned(), 0), ("POST /a 1.price!".to_owned(), 0)]);
        for (refusal, is_name_blamed) in [
            (r#"{"price": ["A valid number is required."]}"#, false),
            (r#"{"detail": [{"loc": ["body", "price"], "input": {"name": "a"}}]}"#, false),
            ("Internal Server Error", true),
        ] {
            let mut scores = Scores::default();
            let untried = scores.factor("POST /a 1.name", 0);
            scores.learn("POST /a", &choices, Some(refusal));
            assert!(scores.factor("POST /a 1.price!", 0) < untried, "{refusal}");
            assert_eq!(scores.factor("POST /a 1.name", 0) < untried, is_name_blamed, "{refusal}");
        }
    }
}
