//! Turns a step into the request of one space, by replacing its symbols with values from earlier answers.

use super::{draw, ids};
use checkers::own_model::values::{self, COOKIE, CSRF, LOCATION};
use checkers::own_model::{Sent, Write, replace_symbols};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

/// The successful answers that a space can use, the oldest first.
pub struct Answers<'a> {
    pub space: &'a str,
    pub all: Vec<&'a Write>,
}

impl Answers<'_> {
    fn cookies(&self) -> BTreeMap<&str, &str> {
        values::cookies(self.all.iter().map(|write| &write.answer))
    }

    /// Returns the value of a symbol. Of several answers to one step, the last one counts. Any other name
    /// stays as it is, for the driver or as plain text.
    fn value(&self, name: &str) -> Option<String> {
        let step = name.split_once('/').and_then(|(id, pointer)| Some((id.parse::<u32>().ok()?, pointer)));
        match step {
            Some((id, pointer)) => {
                let source = self.all.iter().rfind(|write| write.step.id == id)?;
                let value = ids::plain(&source.answer.value(pointer, self.space)?);
                let is_encoded = pointer == LOCATION || pointer.starts_with(COOKIE);
                Some(if is_encoded { url_decoded(&value) } else { value })
            }
            None if name == "space" => Some(self.space.to_owned()),
            None if name == CSRF => {
                let (_, token) = self.cookies().into_iter().find(|(name, _)| values::is_csrf(name))?;
                Some(url_decoded(token))
            }
            None => Some(format!("${{{name}}}")),
        }
    }

    /// Replaces the symbols in a text by their escaped values, or by `null` where the answers have none.
    fn filled(&self, text: &str, escape: fn(&str) -> String) -> String {
        let filled =
            replace_symbols(text, |name| Some(escape(self.value(name).as_deref().unwrap_or("null"))));
        filled.unwrap_or_default()
    }

    /// Returns the request for the text of a step, with the `common` headers. The values of headers and the
    /// cookies come from `credentials`. A header is left out while its symbols have no values.
    pub fn request(&self, text: &str, common: &BTreeMap<String, String>, credentials: &Answers<'_>) -> Sent {
        let written = Sent::of(text);
        let mut headers = BTreeMap::new();
        for (name, template) in common.iter().chain(&written.headers) {
            if let Some(value) = replace_symbols(template, |symbol| credentials.value(symbol)) {
                headers.insert(name.to_lowercase(), value);
            }
        }
        // With an empty value, a template does without a common header.
        headers.retain(|_, value| !value.is_empty());

        let line = self.filled(&written.line, draw::escaped);
        let mut cookies = credentials.cookies();
        if let Some((cookie, token)) = cookies.iter().find(|(name, _)| values::is_csrf(name))
            && !headers.keys().any(|name| values::is_csrf(name))
        {
            headers.insert(values::csrf_header(cookie).to_owned(), url_decoded(token));
        }
        let (_, path) = line.split_once(' ').unwrap_or_default();
        cookies.retain(|name, _| {
            values::is_for_path(credentials.all.iter().map(|write| &write.answer), name, path)
        });
        if !cookies.is_empty() {
            let pairs: Vec<String> = cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
            headers.entry("cookie".to_owned()).or_insert(pairs.join("; "));
        }

        Sent { line, headers, body: self.filled(&written.body, escaped_for_body) }
    }
}

/// Escapes a text for a string in JSON.
fn escaped_for_body(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// Decodes the percent signs in a part of a URL.
pub fn url_decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
