//! Reads the requests that a definition writes out, such as `PUT /{{ space }}/{{ file }} {{ text }}`.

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
        let list = |key: &str, lines: &[String]| {
            let mut all: Vec<Operation> = Vec::new();
            for line in lines {
                let mut operation = request(line.trim(), speaks_redis)
                    .map_err(|why| format!("has {line:?} in `{key}`, but {why}"))?;
                let equal =
                    all.iter().filter(|it| it.name.split('#').next() == Some(&operation.name)).count();
                if equal > 0 && key != "setup" {
                    operation.name = format!("{}#{}", operation.name, equal + 1);
                }
                all.push(operation);
            }
            Ok::<_, String>(all)
        };
        let header = |(name, value): (&String, &String)| {
            let parts = parts(value).map_err(|why| format!("has the header {name:?}, but {why}"))?;
            Ok::<_, String>(Operation { name: name.clone(), parts, ..Operation::default() })
        };
        Ok(Templates {
            login: list("login", &options.login)?,
            setup: list("setup", &options.setup)?,
            writes: list("writes", &options.writes)?,
            reads: list("reads", &options.reads)?,
            headers: options.headers.iter().map(header).collect::<Result<_, _>>()?,
        })
    }
}

fn request(line: &str, speaks_redis: bool) -> Result<Operation, String> {
    let (method, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let parts = parts(&format!("{} {}", method.to_uppercase(), rest.trim_start()))?;
    let shown = parts.iter().map(|part| match part {
        Part::Text(text) => text.replace("${", "{"),
        Part::Value(field, _) => format!("{{{}}}", field.name),
    });

    let sent = Sent::of(&String::from_iter(shown));
    if !speaks_redis && sent.target().is_none() {
        return Err("a request is written as `POST /path BODY`, without a host".to_owned());
    }
    Ok(Operation { name: sent.line, parts, ..Operation::default() })
}

fn parts(text: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, hole)) = rest.split_once("{{") {
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || "_-".contains(it));
        let hole =
            hole.split_once("}}").map(|(name, after)| (name.trim(), after)).filter(|(name, _)| is_name(name));
        let (name, after) = hole.ok_or("only a name can stand between {{ and }}")?;

        let field = Field::required(name, Shape::Scalar(operation::texts("", "")));
        parts.push(Part::Text(before.to_owned()));
        parts.push(match SYMBOLS.contains(&name) {
            true => Part::Text(format!("${{{name}}}")),
            false => {
                Part::Value(Field { collection: operation::collection(before), ..field }, Encoding::Hole)
            }
        });
        rest = after;
    }
    parts.push(Part::Text(rest.to_owned()));
    Ok(parts)
}

/// Turns the holes in a value of `values` into symbols.
pub fn with_symbols(value: &Json) -> Result<Json, String> {
    let text = |part| match part {
        Part::Text(text) => Ok(text),
        Part::Value(field, _) => {
            Err(format!("a value cannot have {{{{ {} }}}}, only {}", field.name, SYMBOLS.join(", ")))
        }
    };
    let json: String = parts(&value.to_string())?.into_iter().map(text).collect::<Result<_, _>>()?;
    serde_json::from_str(&json).map_err(|why| why.to_string())
}
