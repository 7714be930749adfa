//! Chooses the values of numbers and strings.
//!
//! Most get just two values, so that requests collide. Strings contain the name of the space where they can,
//! so that experiments do not share names, and fields that look like addresses point to the node under test.
//! *Spare* values are used only for an operation that keeps failing, since a schema may omit a rule.

use super::pattern::Pattern;
use crate::api::ids::{MADE_UP_UUID, words};
use crate::api::operation::{Shape, texts};
use checkers::own_model::SPACE;
use serde_json::Value as Json;

/// The length of the name of a space.
const SPACE_LENGTH: usize = 11;

/// Texts with the formats that schemas most often leave out.
const SPARE_TEXTS: [&str; 7] = ["1", "a", "2020-01-01", "10:00:00", "#ff0000", "en", "EUR"];
const SPARE_NUMBERS: [f64; 4] = [0.0, 10.0, 100.0, 2020.0];

/// Returns whether a text of a document may be sent. It must be no address, which would lead outside the
/// test, and have nothing that would be replaced as a symbol.
pub fn is_harmless(text: &str) -> bool {
    const SYMBOLS: [&str; 8] =
        ["node}", "ip}", "password}", "csrf}", "etag}", "body}", "blank}", "credentials}"];
    let mut symbols = text.split("${").skip(1);
    !text.contains("//")
        && !symbols.any(|rest| {
            rest.starts_with(|first: char| first.is_ascii_digit())
                || SYMBOLS.iter().any(|name| rest.starts_with(name))
        })
}

/// Returns whether the bounds of a schema allow a number.
fn is_within_bounds(schema: &Json, number: f64) -> bool {
    // The exclusive bounds are numbers since version 3.1. Before, they were flags for the others.
    let is_above = |key: &str, is_strict: bool| {
        schema[key].as_f64().is_none_or(|bound| number > bound || (number == bound && !is_strict))
    };
    let is_below = |key: &str, is_strict: bool| {
        schema[key].as_f64().is_none_or(|bound| number < bound || (number == bound && !is_strict))
    };
    is_above("minimum", schema["exclusiveMinimum"] == true)
        && is_above("exclusiveMinimum", true)
        && is_below("maximum", schema["exclusiveMaximum"] == true)
        && is_below("exclusiveMaximum", true)
}

fn json_number(number: f64) -> Json {
    if number.fract() == 0.0 && number.abs() < 9e15 { (number as i64).into() } else { number.into() }
}

/// Returns the two smallest positive whole numbers that a schema allows, or else two others.
pub fn numbers(schema: &Json, is_integer: bool) -> Shape {
    let low = schema["minimum"].as_f64().or(schema["exclusiveMinimum"].as_f64());
    let high = schema["maximum"].as_f64().or(schema["exclusiveMaximum"].as_f64());
    // A `multipleOf` that divides 1, such as 0.25, allows all whole numbers, so the step stays 1.
    let step = schema["multipleOf"]
        .as_f64()
        .filter(|step| *step > 0.0 && (1.0 / step).fract() != 0.0)
        .unwrap_or(1.0);

    // Whole steps upwards from 1, then downwards from the maximum, then fractions between the bounds.
    let first = (low.unwrap_or(1.0).max(1.0) / step).ceil();
    let last = (high.unwrap_or(0.0) / step).floor();
    let mut candidates: Vec<f64> =
        [first, first + 1.0, first + 2.0, last, last - 1.0, last - 2.0].map(|count| count * step).into();
    if let (Some(low), Some(high), false) = (low, high, is_integer) {
        candidates.extend([low.midpoint(high), low.midpoint(low.midpoint(high))]);
    }

    let mut values: Vec<Json> = Vec::new();
    for number in candidates.into_iter().filter(|number| is_within_bounds(schema, *number)) {
        if values.len() < 2 && !values.contains(&json_number(number)) {
            values.push(json_number(number));
        }
    }
    if values.is_empty() {
        values.push(json_number(low.unwrap_or(1.0)));
    }
    let spares =
        SPARE_NUMBERS.into_iter().filter(|number| is_within_bounds(schema, *number) && number % step == 0.0);
    with_spares(Shape::Scalar(values), spares.map(json_number).collect())
}

fn with_spares(usual: Shape, spares: Vec<Json>) -> Shape {
    if spares.is_empty() { usual } else { Shape::WithSpares(Box::new(usual), spares) }
}

fn either(one: &str, other: &str) -> Shape {
    Shape::Choice(vec![one.into(), other.into()])
}

/// Returns the values of a string with a known format, or with a name whose last word suggests an address.
fn of_format(format: &str, last_word: &str) -> Option<Shape> {
    Some(match (format, last_word) {
        // The checker leaves out the times before 2090, unless a request has supplied them.
        ("date-time", _) => with_spares(
            either("2098-01-01T00:00:00Z", "2099-01-01T00:00:00Z"),
            vec!["2020-01-01T00:00:00Z".into(), "2020-01-02T00:00:00Z".into()],
        ),
        ("date", _) => {
            with_spares(either("2098-01-01", "2099-01-01"), vec!["2020-01-01".into(), "2020-01-02".into()])
        }
        ("time", _) => either("10:00:00", "11:00:00"),
        ("duration", _) => either("PT1H", "PT2H"),
        ("byte", _) => either("YQ==", "Yg=="),
        ("uuid" | "uuid4", _) => Shape::Scalar(texts(MADE_UP_UUID, "")),
        // This domain accepts no mail (RFC 2606), and validators refuse the other reserved ones.
        ("email", _) | (_, "email") => Shape::Choice(texts("", "@example.com")),
        ("uri" | "url" | "iri", _)
        | (_, "url" | "uri" | "endpoint" | "webhook" | "website" | "callback" | "addr") => {
            Shape::Choice(texts("http://${node}/", ""))
        }
        ("hostname" | "ipv4" | "ipv6", _) | (_, "host" | "hostname" | "ip") => {
            Shape::Choice(vec!["${ip}".into()])
        }
        _ => return None,
    })
}

/// Returns what gives a text of this length the smallest allowed one.
fn padding(length: usize, min_length: usize) -> String {
    "x".repeat(min_length.saturating_sub(length))
}

/// Returns the values of a string field.
pub fn strings(schema: &Json, name: &str) -> Shape {
    let format = schema["format"].as_str().unwrap_or_default();
    let last_word = words(name).pop().unwrap_or_default();
    if let Some(shape) = of_format(format, &last_word) {
        return shape;
    }

    let min_length = schema["minLength"].as_u64().unwrap_or(0).min(999) as usize;
    let max_length = schema["maxLength"].as_u64().map_or(usize::MAX, |length| length as usize);
    let pattern = schema["pattern"].as_str().and_then(Pattern::new);
    let fits = |text: &String| {
        let length = text.len() + text.matches(SPACE).count() * (SPACE_LENGTH - SPACE.len());
        (min_length..=max_length).contains(&length)
            && pattern.as_ref().is_none_or(|pattern| pattern.allows(text))
    };

    // The candidates, in the order of preference. A name with the space is unique.
    let mut candidates: Vec<String> = Vec::new();
    if !["decimal", "int32", "int64", "integer", "number", "double", "float"].contains(&format) {
        candidates.extend(
            ["a", "b"].map(|letter| format!("{SPACE}{letter}") + &padding(SPACE_LENGTH + 1, min_length)),
        );
    }
    let generated = pattern.as_ref().map(|pattern| pattern.texts(min_length)).unwrap_or_default();
    let generated = generated.into_iter().filter(|text| is_harmless(text) && !text.contains('@'));
    let (unique, common): (Vec<_>, Vec<_>) = generated.partition(|text| text.contains(SPACE));
    let is_numeric = candidates.is_empty();
    candidates.extend(unique);
    if !is_numeric {
        candidates.extend(["a", "b"].map(|letter| letter.to_owned() + &padding(1, min_length)));
    }
    candidates.extend(["1", "2"].map(str::to_owned).into_iter().chain(common));

    let mut values: Vec<Json> = Vec::new();
    for text in candidates.iter().filter(|text| fits(text)) {
        if values.len() < 2 && !values.contains(&text.as_str().into()) {
            values.push(text.as_str().into());
        }
    }
    values.extend(example(schema, &last_word).map(Json::from));
    if values.is_empty() {
        values = texts("", "");
    }
    let spares = SPARE_TEXTS.map(str::to_owned).into_iter().filter(fits);
    with_spares(Shape::Scalar(values), spares.map(Json::from).collect())
}

/// Returns the example of a schema, which may have a format that the schema omits. It must be no address, and
/// no name that other spaces use too.
fn example<'d>(schema: &'d Json, last_word: &str) -> Option<&'d str> {
    if ["name", "username", "id", "key", "slug", "title"].contains(&last_word) {
        return None;
    }
    let example = [&schema["example"], &schema["examples"][0], &schema["default"]]
        .into_iter()
        .find_map(Json::as_str)?;
    let is_plain = example.chars().all(|letter| letter.is_ascii_alphanumeric() || "#+-_* ".contains(letter));
    if is_plain && example.len() < 200 { Some(example) } else { None }
}
