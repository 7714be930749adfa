//! Reads the requests that a definition writes out, such as `PUT /{{ space }}/{{ file }} {{ text }}`.
//!
//! A *hole* is a name in double braces. The holes in [`SYMBOLS`] become symbols such as `${space}`. Every
//! other hole becomes a required field, whose value is drawn for each request.

use super::ApiWorkload;
use super::operation::{self, Encoding, Field, Operation, Part, Shape};
use checkers::own_model::{BODY, Sent, is_header_name};
use serde_json::Value as Json;

/// The holes that are filled in when a request is sent.
const SYMBOLS: [&str; 5] = ["space", "node", "ip", "password", "csrf"];

/// The standard headers of requests whose names have no hyphen, in lower case.
const HEADERS_OF_ONE_WORD: [&str; 14] = [
    "accept",
    "authorization",
    "cookie",
    "date",
    "depth",
    "destination",
    "host",
    "if",
    "link",
    "origin",
    "overwrite",
    "prefer",
    "range",
    "referer",
];

pub struct Templates {
    pub login: Vec<Operation>,
    pub setup: Vec<Operation>,
    pub writes: Vec<Operation>,
    pub reads: Vec<Operation>,
    /// Each has the name of its header.
    pub headers: Vec<Operation>,
}

impl Templates {
    pub fn of(options: &ApiWorkload, speaks_redis: bool) -> Result<Templates, String> {
        Ok(Templates {
            login: requests("login", &options.login, speaks_redis)?,
            setup: requests("setup", &options.setup, speaks_redis)?,
            writes: requests("writes", &options.writes, speaks_redis)?,
            reads: requests("reads", &options.reads, speaks_redis)?,
            headers: options
                .headers
                .iter()
                .map(|(name, value)| header(name, value))
                .collect::<Result<_, _>>()?,
        })
    }
}

/// Reads the templates under one key of the definition. Except in `setup`, a repeated name gets a suffix such
/// as `#2`.
fn requests(key: &str, lines: &[String], speaks_redis: bool) -> Result<Vec<Operation>, String> {
    let mut operations: Vec<Operation> = Vec::new();
    for line in lines {
        let mut operation = request(line.trim(), speaks_redis)
            .map_err(|why| format!("has {line:?} in `{key}`, but {why}"))?;
        let namesakes = operations
            .iter()
            .filter(|earlier| earlier.name.split('#').next() == Some(&operation.name))
            .count();
        if namesakes > 0 && key != "setup" {
            operation.name = format!("{}#{}", operation.name, namesakes + 1);
        }
        operations.push(operation);
    }
    Ok(operations)
}

fn header(name: &str, value: &str) -> Result<Operation, String> {
    let parts = parts(value).map_err(|why| format!("has the header {name:?}, but {why}"))?;
    Ok(Operation { name: name.to_owned(), parts, ..Operation::default() })
}

/// Parses one template. The name of the operation is its request line, with holes written as `{name}`.
fn request(line: &str, speaks_redis: bool) -> Result<Operation, String> {
    let (method, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let rest = if speaks_redis { rest.trim_start().to_owned() } else { with_marked_body(rest.trim_start()) };
    let parts = parts(&format!("{} {rest}", method.to_uppercase()))?;
    let shown = parts.iter().map(|part| match part {
        Part::Text(text) => text.replace("${", "{"),
        Part::Value(field, _) => format!("{{{}}}", field.name),
    });

    let sent = Sent::of(&shown.collect::<String>());
    if !speaks_redis && sent.target().is_none() {
        return Err("a request is written as `POST /path BODY`, without a host".to_owned());
    }
    Ok(Operation { name: sent.line, parts, ..Operation::default() })
}

/// Inserts the marker `BODY` before the body in `PATH Name:value … TEXT`, unless it is empty or JSON. Without
/// the marker, a body or the value of its first hole could be taken for a header.
fn with_marked_body(text: &str) -> String {
    // The blanks within a hole separate no words.
    let mut pieces = text.split("{{");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        text += &match piece.split_once("}}") {
            Some((name, after)) => format!("{{{{{}}}}}{after}", name.trim()),
            None => format!("{{{{{piece}"),
        };
    }
    let words: Vec<&str> = text.split(' ').collect();
    let names = words[1..].iter().map_while(|word| {
        let (name, value) = word.split_once(':')?;
        let is_header = is_header_name(&capitalised(name)) && !value.contains(['\r', '\n']);
        is_header.then(|| name.to_lowercase())
    });
    let names: Vec<String> = names.collect();

    // A word such as `TODO:milk` is a header only before JSON or a hole, or in a request without a body.
    // Otherwise the headers end with the last `certain` one: a standard name, or one with a hyphen.
    let next = words.get(1 + names.len()).copied();
    let has_type = names.iter().any(|name| name == "content-type");
    let are_capitalised = words[1..].iter().all(|word| word.starts_with(char::is_uppercase));
    let are_headers = next.map_or(!has_type && are_capitalised, |word| word.starts_with(['{', '[', '$']));
    let certain =
        names.iter().rposition(|name| name.contains('-') || HEADERS_OF_ONE_WORD.contains(&name.as_str()));
    let headers = if are_headers { names.len() } else { certain.map_or(0, |last| last + 1) };

    let mut parts = vec![words[0].to_owned()];
    parts.extend(words[1..=headers].iter().map(|header| capitalised(header)));
    let body = words[1 + headers..].join(" ");
    let is_json = body.starts_with(['{', '[']) && !body.starts_with("{{");
    if is_json || body.starts_with(BODY) {
        parts.push(body);
    } else if !body.is_empty() {
        parts.push(format!("{BODY}{body}"));
    }
    parts.join(" ")
}

/// Returns a header as the text of a step has it.
fn capitalised(header: &str) -> String {
    let mut header = header.to_owned();
    if let Some(first) = header.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    header
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
}

/// Splits a template into literal texts and fields.
fn parts(text: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, hole)) = rest.split_once("{{") {
        let (name, after) = match hole.split_once("}}") {
            Some((name, after)) if is_name(name.trim()) => (name.trim(), after),
            _ => return Err("only a name can stand between {{ and }}".to_owned()),
        };

        parts.push(Part::Text(before.to_owned()));
        if SYMBOLS.contains(&name) {
            parts.push(Part::Text(format!("${{{name}}}")));
        } else {
            let mut field = Field::required(name, Shape::Scalar(operation::texts("", "")));
            field.collection = operation::collection(before);
            parts.push(Part::Value(field, Encoding::Hole));
        }
        rest = after;
    }
    parts.push(Part::Text(rest.to_owned()));
    Ok(parts)
}

/// Turns the holes in a value of `values` into symbols.
pub fn with_symbols(value: &Json) -> Result<Json, String> {
    let mut json = String::new();
    for part in parts(&value.to_string())? {
        match part {
            Part::Text(text) => json += &text,
            Part::Value(field, _) => {
                return Err(format!(
                    "a value cannot have {{{{ {} }}}}, only {}",
                    field.name,
                    SYMBOLS.join(", ")
                ));
            }
        }
    }
    serde_json::from_str(&json).map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_never_taken_for_a_header() {
        for (template, headers, body) in [
            (
                "PUT /a Content-Type:text/vcard BEGIN:VCARD\nEND:VCARD",
                "Content-Type",
                "BEGIN:VCARD\nEND:VCARD",
            ),
            ("PUT /a Content-Type:text/plain TODO:buy milk", "Content-Type", "TODO:buy milk"),
            ("PUT /a Content-Type:text/plain TODO:milk", "Content-Type", "TODO:milk"),
            ("PUT /a {{ text }}", "", "Note:hole"),
            ("PUT /{{ a }} Token:x X-Key:{{ b }} a=1", "Token X-Key", "a=1"),
            (r#"PUT /a Token:x {"a": {"b": 1 }}"#, "Token", r#"{"a": {"b": 1 }}"#),
            ("DELETE /a Token:x", "Token", ""),
            ("PUT /a content-type:text/plain todo:milk", "Content-type", "todo:milk"),
            ("PUT /a token:x {}", "Token", "{}"),
            ("GET /a accept:text/csv", "Accept", ""),
            ("PUT /a http://b", "", "http://b"),
        ] {
            let parts = request(template, false).unwrap().parts;
            let texts = parts.iter().map(|part| if let Part::Text(text) = part { text } else { "Note:hole" });
            let sent = Sent::of(&texts.collect::<String>());
            assert_eq!(
                (&*sent.headers.into_keys().collect::<Vec<_>>().join(" "), &*sent.body),
                (headers, body)
            );
        }
    }
}
