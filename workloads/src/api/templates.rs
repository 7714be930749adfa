//! Reads the requests that a definition writes out, such as `PUT /{{ space }}/{{ file }} {{ text }}`.
//!
//! A *hole* is a name in double braces. The holes in [`SYMBOLS`] become symbols such as `${space}`. Every
//! other hole becomes a required field, whose value is drawn for each request.

use super::ApiWorkload;
use super::operation::{self, Encoding, Field, Operation, Part, Shape};
use checkers::own_model::Sent;
use serde_json::Value as Json;

/// The holes that are filled in when a request is sent.
const SYMBOLS: [&str; 4] = ["space", "node", "ip", "password"];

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
    let parts = parts(&format!("{} {}", method.to_uppercase(), rest.trim_start()))?;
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
