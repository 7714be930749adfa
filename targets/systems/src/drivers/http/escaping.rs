//! Puts the values of variables into a URL or a body so that the service receives them as the history records
//! them.
//!
//! The right escaping depends on where a value lands, which is known only after rendering. So a template is
//! first rendered with the character [`EDGE`] around each value. Then each marked value is escaped according
//! to the text around it.

use crate::variables::{RESERVED_IN_URLS, write_value};
use minijinja::{Environment, Error, Output, State, Value};
use percent_encoding::{AsciiSet, utf8_percent_encode};

/// The characters that do not mean themselves in a path or in a query. A slash is not among them, so that an
/// argument can be a part of a path.
pub const ENCODED_IN_URLS: &AsciiSet = &RESERVED_IN_URLS
    .remove(b'/')
    .remove(b':')
    .remove(b'@')
    .remove(b',')
    .remove(b'!')
    .remove(b'$')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*');

/// Stands before and after each value in a rendered template. It is a noncharacter of Unicode, which no text
/// contains.
const EDGE: char = '\u{fdd0}';

/// Makes the environment mark the values in what it renders, except those that a filter has escaped or called
/// `safe`.
pub fn mark_values(environment: &mut Environment<'_>) {
    environment.set_formatter(|output: &mut Output, state: &mut State, value: &Value| -> Result<(), Error> {
        let edge = if value.is_safe() { String::new() } else { EDGE.to_string() };
        output.write_str(&edge)?;
        write_value(output, state, value)?;
        Ok(output.write_str(&edge)?)
    });
}

/// Returns a rendered template with its values as they are.
pub fn plain(marked: &str) -> String {
    marked.replace(EDGE, "")
}

/// Returns a rendered request line, or a form, with its values percent-encoded.
pub fn in_url(marked: &str) -> String {
    with_values(marked, |before, value, after| {
        // These values bring their own URL syntax: `{{ method }} {{ path }}`, `GET /search?{{ query }}`.
        let is_whole_target = !before.contains(['/', '=']) && !after.starts_with('=');
        let is_whole_parameter =
            before.ends_with(['?', '&']) && value.contains('=') && !after.starts_with('=');
        if is_whole_target || is_whole_parameter {
            return value.to_owned();
        }
        utf8_percent_encode(value, ENCODED_IN_URLS).to_string()
    })
}

/// Returns a rendered body. If it is JSON, the values within its strings are escaped.
pub fn in_body(marked: &str) -> String {
    if !marked.trim_start().starts_with(['{', '[', '"']) {
        return plain(marked);
    }

    with_values(marked, |before, value, _| {
        // An odd number of unescaped quotes before the value means that it is inside a JSON string.
        let quotes = before.replace(r"\\", "").replace(r#"\""#, "").matches('"').count();
        if quotes.is_multiple_of(2) {
            return value.to_owned();
        }

        let quoted = serde_json::Value::from(value).to_string();
        quoted[1..quoted.len() - 1].to_owned()
    })
}

/// Replaces each marked value by what `escape` returns for the text before it, the value, and the text up to
/// the next value.
fn with_values(marked: &str, escape: impl Fn(&str, &str, &str) -> String) -> String {
    let mut pieces = marked.split(EDGE);
    let mut text = pieces.next().unwrap_or_default().to_owned();
    while let Some(value) = pieces.next() {
        let after = pieces.next().unwrap_or_default();
        text = text.clone() + &escape(&text, value, after) + after;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(template: &str, text: &str) -> String {
        let mut environment = Environment::new();
        mark_values(&mut environment);
        environment.render_str(template, minijinja::context! { text }).unwrap()
    }

    #[test]
    fn a_value_cannot_change_the_parts_of_a_url() {
        for (template, text, sent) in [
            ("GET /a?q={{ text }}&b=1", "x+y&z=1", "GET /a?q=x%2By%26z%3D1&b=1"),
            ("GET /a/{{ text }}/b", "50% ü#?", "GET /a/50%25%20%C3%BC%23%3F/b"),
            ("GET /{{ text }}", "users/ann@a.org", "GET /users/ann@a.org"),
            ("GET /a?{{ text }}=1", "a=b", "GET /a?a%3Db=1"),
            ("GET /a?{{ text }}", "a=1&b=2", "GET /a?a=1&b=2"),
            ("GET {{ text }}", "/a?b=1", "GET /a?b=1"),
            ("GET /a?q={{ text | safe }}", "a%20b", "GET /a?q=a%20b"),
            ("name={{ text }}", "a b", "name=a%20b"),
        ] {
            assert_eq!(in_url(&marked(template, text)), sent);
        }
    }

    #[test]
    fn a_value_cannot_end_a_string_of_json() {
        let text = "6\" nail\\\n";
        let body = in_body(&marked(r#"{"a\"": "{{ text }}", "b": "<{{ text }}>", "c": {{ 7 }}}"#, text));
        let expected = serde_json::json!({"a\"": text, "b": format!("<{text}>"), "c": 7});
        assert_eq!(serde_json::from_str::<serde_json::Value>(&body).unwrap(), expected);
        assert_eq!(in_body(&marked(r#"say "{{ text }}""#, text)), format!("say \"{text}\""));
    }
}
