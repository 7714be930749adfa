//! Fills the templates of small pages.

use checkers::markup::escaped;
use minijinja::{Environment, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Returns a page with this title, whose body is a template of minijinja filled with `values`. These are
/// escaped, unless they were made by `Value::from_safe_string`.
pub fn page(title: &str, template: &str, values: Value) -> String {
    framed(title, &filled(template, values))
}

/// Returns only the body of a [`page`].
pub fn filled(template: &str, values: Value) -> String {
    let mut templates = Environment::new();
    templates.set_formatter(|page, _, value| {
        let text = if value.is_safe() { value.to_string() } else { escaped(&value.to_string()) };
        Ok(page.write_str(&text)?)
    });
    templates.render_str(template, values).unwrap_or_else(|error| escaped(&error.to_string()))
}

/// Returns a page with this title and this body of HTML.
pub fn framed(title: &str, body: &str) -> String {
    let title = escaped(title);
    let style = include_str!("page/page.css");
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>{title}</title>\
         <meta name=\"viewport\" content=\"width=device-width\"><style>{style}</style></head><body><main>\
         <h1>{title}</h1>\n{body}</main></body></html>\n"
    )
}

/// Returns a path as a part of an address.
pub fn address(path: &str) -> String {
    const ENCODED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'*').remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(path, ENCODED).to_string()
}
