//! Canonical names for EDN and JSON forms: equal forms have equal names.
//!
//! In Jepsen a key or a value may be any Clojure value. Values that are not integers are named by their form,
//! with maps and sets in sorted order and numbers in one notation.
//!
//! A `Tape` holds a parsed record, and a `usize` addresses one of its values by position.

use super::names::NameKind;
use super::syntax::lexer::{Node, Syntax, Tape};
use history::typed::whole_float;

/// An EDN or JSON form (any value, such as a number, a string or a map), read as a key or a value.
#[derive(Debug, PartialEq)]
pub(super) enum Form {
    Nil,
    Integer(i64),
    /// Any form other than nil and 64-bit integers, with its type and its canonical name.
    Name(NameKind, String),
}

/// Reads the form at position `at` of the tape as a key or a value.
pub(super) fn form(tape: &Tape, at: usize, syntax: Syntax) -> Result<Form, String> {
    Ok(match tape.node(at) {
        Node::Nil => Form::Nil,
        Node::Int(integer) => Form::Integer(integer),
        Node::Text { .. } => Form::Name(NameKind::Text, tape.text(at)?.into_owned()),
        Node::Word { .. } => {
            let word = tape.text(at)?;
            match fraction(&word) {
                // JSON has a single number type: 1.0 equals 1.
                Some(number) => match whole_float(number) {
                    Some(integer) if syntax == Syntax::Json => Form::Integer(integer),
                    _ => Form::Name(NameKind::Fraction, format!("{number:?}")),
                },
                None => Form::Name(NameKind::Other, plain(&word)?.to_owned()),
            }
        }
        _ => Form::Name(NameKind::Other, written(tape, at, syntax)?),
    })
}

/// Returns the number at position `at` of the tape as an integer, also if it is written as `5.0`. Returns
/// `None` if it is no 64-bit integer.
pub(super) fn integer(tape: &Tape, at: usize) -> Option<i64> {
    match tape.node(at) {
        Node::Int(integer) => Some(integer),
        Node::Word { .. } => tape.text(at).ok().and_then(|word| fraction(&word)).and_then(whole_float),
        _ => None,
    }
}

/// Returns the canonical name of the form at position `at` of the tape. A string is its own name.
pub(super) fn name(tape: &Tape, at: usize) -> Result<String, String> {
    match tape.node(at) {
        Node::Text { .. } => Ok(tape.text(at)?.into_owned()),
        _ => written(tape, at, Syntax::Edn),
    }
}

/// Returns the integer that a string contains; `None` if it contains anything else, or leading zeros.
pub(super) fn digits(text: &str) -> Option<i64> {
    match text.as_bytes() {
        [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => text.parse().ok(),
        _ => None,
    }
}

/// Parses a number with a point or an exponent. Large integers have neither and stay exact.
fn fraction(word: &str) -> Option<f64> {
    let first = word.trim_start_matches(['-', '+']).bytes().next()?;
    let written = first.is_ascii_digit() && word.contains(['.', 'e', 'E']);
    word.parse().ok().filter(|number: &f64| written && number.is_finite())
}

/// Returns the canonical name of a word. A number loses its leading `+`, and a big integer loses the suffix
/// `N` of Clojure. Ratios (`1/2`) and big decimals (`1.5M`) are valid numbers, too.
fn plain(word: &str) -> Result<&str, String> {
    let number = word.strip_prefix('+').unwrap_or(word);
    let digits = number.strip_prefix('-').unwrap_or(number);
    if !digits.starts_with(|first: char| first.is_ascii_digit()) {
        return Ok(word);
    }
    let integer = digits.strip_suffix('N').unwrap_or(digits);
    match digits.split_once('/') {
        Some((over, under)) if is_digits(over) && is_digits(under) => Ok(number),
        // A decimal of any length stays as written, to be exact.
        _ if digits.strip_suffix('M').is_some_and(|decimal| decimal.parse::<f64>().is_ok()) => Ok(number),
        _ if is_digits(integer) => Ok(number.strip_suffix('N').unwrap_or(number)),
        _ => Err(format!("{word} is no valid number: if it is a name, write it in quotes")),
    }
}

/// Whether a text consists of one or more ASCII digits.
pub(super) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the canonical text of the form at position `at` of the tape.
fn written(tape: &Tape, at: usize, syntax: Syntax) -> Result<String, String> {
    Ok(match tape.node(at) {
        Node::Items { set, .. } => {
            let mut items =
                tape.inside(at).map(|item| written(tape, item, syntax)).collect::<Result<Vec<_>, _>>()?;
            if set {
                items.sort_unstable();
            }
            let (open, close) = if set { ("#{", "}") } else { ("[", "]") };
            format!("{open}{}{close}", items.join(" "))
        }
        Node::Map { .. } => {
            let mut pairs = Vec::new();
            for (key, value) in tape.pairs(at) {
                pairs.push(format!("{} {}", written(tape, key, syntax)?, written(tape, value, syntax)?));
            }
            pairs.sort_unstable();
            format!("{{{}}}", pairs.join(", "))
        }
        Node::Bool(truth) => truth.to_string(),
        _ => match form(tape, at, syntax)? {
            Form::Nil => "nil".to_owned(),
            Form::Integer(integer) => integer.to_string(),
            Form::Name(NameKind::Text, text) => format!("{text:?}"),
            Form::Name(_, name) => name,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, syntax: Syntax) -> Form {
        let mut tape = Tape::default();
        tape.parse_form(text.as_bytes(), syntax).unwrap();
        form(&tape, 0, syntax).unwrap()
    }

    #[test]
    fn equal_forms_have_equal_names() {
        for (one, other, equal) in [
            ("#{1 2}", "#{2 1}", true),
            ("[1 2]", "(1, 2)", true),
            ("[1 2]", "[2 1]", false),
            ("[1 2]", "#{1 2}", false),
            ("{:a 1 :b #{3 4}}", "{:b #{4 3}, :a 1}", true),
            ("{:a 1}", "{:a 2}", false),
            ("[1 \"1\"]", "[1 1]", false),
            ("[:a]", "[\":a\"]", false),
            ("1.50", "1.5", true),
            ("1.0", "1", false),
            ("123456789012345678901N", "123456789012345678901", true),
            ("123456789012345678901", "123456789012345678902", false),
            ("0.1234567890123456789M", "0.1234567890123456788M", false),
            ("[nil true]", "[nil false]", false),
            ("\"\\u0041\"", "\"A\"", true),
        ] {
            assert_eq!(read(one, Syntax::Edn) == read(other, Syntax::Edn), equal, "{one} and {other}");
        }
        assert_eq!(read("1.0", Syntax::Json), Form::Integer(1));
        assert_eq!(read("1e2", Syntax::Json), Form::Integer(100));
        assert_eq!(read("0.5", Syntax::Json), Form::Name(NameKind::Fraction, "0.5".to_owned()));
    }
}
