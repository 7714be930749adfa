//! The commands of a scenario: command lines, HTTP requests, and statements for Redis, NATS and SQL
//! databases.

use super::calls::CALLS;
use super::template::{Language, Lookup, fill};
use super::text::{self, Quotes, first_word};
use cluster::{AdminRequest, Command, Content, Request, Session};
use history::NodeId;
use systems::SystemSpec;

const METHODS: [&str; 7] = ["GET", "PUT", "POST", "DELETE", "PATCH", "HEAD", "OPTIONS"];
/// The letters outside quotation marks that only a shell understands.
const OF_SHELL: &str = "|&;<>()`$~";

/// A driver that executes statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Driver {
    Redis,
    Nats,
    Postgres,
    MySql,
}

impl Driver {
    /// Returns the driver that has this name in `[client]`.
    pub fn named(name: &str) -> Option<Driver> {
        match name {
            "redis" => Some(Driver::Redis),
            "nats" => Some(Driver::Nats),
            "postgres" => Some(Driver::Postgres),
            "mysql" => Some(Driver::MySql),
            _ => None,
        }
    }

    /// Returns the driver of a system's clients, if it executes statements.
    pub fn of(system: &SystemSpec) -> Option<Driver> {
        let SystemSpec::Defined(definition) = system else { return None };
        Driver::named(definition.client.driver.as_deref()?)
    }
}

/// A command whose values are not filled in yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandTemplate {
    pub kind: CommandKind,
    /// The name or the number of the port for a request or a statement, if the line has one.
    pub port: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandKind {
    Line(String),
    /// The operations of the life cycle. A hand-over has the name of the next leader.
    Snapshot,
    HandOver(String),
    Http {
        method: String,
        path: String,
        body: Body,
        /// Each is a name, a colon and a value.
        headers: Vec<String>,
    },
    Statement {
        /// `None` for the driver of its session, or of `[client]`.
        driver: Option<Driver>,
        text: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    Text(String),
    Json(String),
}

/// Where a command goes, and what a statement needs there.
pub struct Destination {
    /// `None` for the place where clients run.
    pub node: Option<NodeId>,
    /// The node that the command is about.
    pub subject: Option<NodeId>,
    /// The driver for a statement that names none.
    pub driver: Option<Driver>,
    pub session: Session,
}

impl CommandTemplate {
    /// Returns whether the text after the nodes of a step is a command, and no call of a workload.
    pub fn is_command(text: &str) -> bool {
        let (first, rest) = first_word(text);
        let is_in_capitals = first.contains(char::is_uppercase) && !first.contains(char::is_lowercase);
        let is_call = rest.starts_with('{') || CALLS.iter().any(|(name, _)| name.eq_ignore_ascii_case(first));
        let names_driver = Driver::named(first).is_some() && !rest.is_empty();
        text.starts_with('$')
            || parse_operation(text).is_some()
            || is_request(first, rest)
            || (is_in_capitals || names_driver) && !is_call
    }

    /// Parses a command. A text that is neither a command line nor a request is a statement.
    pub fn parse(text: &str) -> Result<CommandTemplate, String> {
        let (first, rest) = first_word(text);
        let kind = if let Some(line) = text.strip_prefix('$') {
            CommandKind::Line(line.trim().to_owned())
        } else if let Some(operation) = parse_operation(text) {
            operation
        } else if is_request(first, rest) {
            let (path, body) = split_body(rest)?;
            CommandKind::Http { method: first.to_owned(), path: path.to_owned(), body, headers: Vec::new() }
        } else if let Some(driver) = Driver::named(first) {
            CommandKind::Statement { driver: Some(driver), text: rest.to_owned() }
        } else if METHODS.contains(&first) && rest.starts_with("http") && rest.contains("://") {
            return Err(
                "write only the path, as in `n1: GET /status`; add `, port NAME` for another port".to_owned()
            );
        } else {
            CommandKind::Statement { driver: None, text: text.to_owned() }
        };

        if matches!(&kind, CommandKind::Line(text) | CommandKind::Statement { text, .. } if text.is_empty()) {
            return Err("the command is empty".to_owned());
        }
        Ok(CommandTemplate { kind, port: None })
    }

    /// Returns its request if it is an operation of the life cycle. `subject` is the node that it is about.
    pub fn operation(&self, subject: Option<NodeId>) -> Option<AdminRequest> {
        match self.kind {
            CommandKind::Snapshot => Some(AdminRequest::Snapshot),
            CommandKind::HandOver(_) => Some(AdminRequest::HandOver(subject.unwrap_or(NodeId(1)))),
            _ => None,
        }
    }

    /// Returns the command with its values, and its text for people.
    pub fn fill(&self, to: Destination, lookup: &mut Lookup<'_>) -> Result<(Command, String), String> {
        let (content, shown) = match &self.kind {
            CommandKind::Line(template) => {
                let line = fill(template, Language::Shell, lookup)?;
                let words = match needs_shell(template)? {
                    true => ["sh", "-c", &line].map(str::to_owned).to_vec(),
                    false => words(&line)?,
                };
                let command = match to.node {
                    Some(node) => Command::OnNode(node, words),
                    None => Command::BesideClients(words),
                };
                return Ok((command, format!("$ {line}")));
            }
            CommandKind::Snapshot | CommandKind::HandOver(_) => {
                let (node, request) = to.node.zip(self.operation(to.subject)).ok_or("that needs a node")?;
                return Ok((Command::Administer(node, request), request.to_string()));
            }
            CommandKind::Http { method, path, body, headers } => {
                fill_request(method, path, body, headers, lookup)?
            }
            CommandKind::Statement { driver, text } => {
                fill_statement(driver.or(to.driver), text, to.session, lookup)?
            }
        };
        let node = to.node.ok_or("`clients` can only run a command line, as in `clients: $ ./check.sh`")?;
        Ok((Command::Request(node, Request { port: self.port.clone(), content }), shown))
    }
}

fn parse_operation(text: &str) -> Option<CommandKind> {
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["snapshot"] => Some(CommandKind::Snapshot),
        ["hand", "over", "to", next] => Some(CommandKind::HandOver(next.to_owned())),
        _ => None,
    }
}

fn is_request(first: &str, rest: &str) -> bool {
    METHODS.contains(&first) && rest.starts_with('/')
}

/// Splits a text into a path or a subject, and the body after it.
fn split_body(rest: &str) -> Result<(&str, Body), String> {
    // A value in the path may have spaces between its braces.
    let end = text::offsets_of(rest, "")
        .into_iter()
        .find(|offset| rest[*offset..].starts_with(char::is_whitespace));
    let (path, body) = text::around(rest, end.unwrap_or(rest.len()), "");
    let body = match text::unquoted(body) {
        Some(text) => Body::Text(text),
        None if body.starts_with(['{', '[']) => Body::Json(body.to_owned()),
        None if body.is_empty() || body.parse::<f64>().is_ok() => Body::Text(body.to_owned()),
        None => return Err("write the body as JSON, or as a text in quotation marks".to_owned()),
    };
    Ok((path, body))
}

impl Body {
    fn fill(&self, lookup: &mut Lookup<'_>) -> Result<String, String> {
        match self {
            Body::Text(text) => fill(text, Language::Plain, lookup),
            Body::Json(template) => {
                let json = fill(template, Language::Json, lookup)?;
                let checked = serde_json::from_str::<serde::de::IgnoredAny>(&json);
                checked.map_err(|why| {
                    format!("the body is no JSON ({why}); put other text in quotation marks")
                })?;
                Ok(json)
            }
        }
    }
}

fn fill_request(
    method: &str,
    path: &str,
    body: &Body,
    header_lines: &[String],
    lookup: &mut Lookup<'_>,
) -> Result<(Content, String), String> {
    let path = fill(path, Language::Url, lookup)?;
    let body = body.fill(lookup)?;

    let mut headers = Vec::new();
    for line in header_lines {
        let (name, value) = line.split_once(':').ok_or("write a header as in `, header \"Name: value\"`")?;
        headers.push((name.trim().to_owned(), fill(value.trim(), Language::Plain, lookup)?));
    }
    let shown = format!("{method} {path} {body}").trim_end().to_owned();
    Ok((Content::Http { method: method.to_owned(), path, headers, body }, shown))
}

fn fill_statement(
    driver: Option<Driver>,
    template: &str,
    session: Session,
    lookup: &mut Lookup<'_>,
) -> Result<(Content, String), String> {
    let (first, _) = first_word(template);
    let language = match driver {
        Some(Driver::Nats) => {
            let (subject, payload) = split_body(template)?;
            let subject = fill(subject, Language::Plain, lookup)?;
            if subject.contains(char::is_whitespace) {
                return Err(format!("the subject {subject:?} has white space"));
            }
            let payload = payload.fill(lookup)?;
            let shown = format!("{subject} {payload}");
            return Ok((Content::Nats(subject, payload, session), shown));
        }
        Some(Driver::Redis) => Language::Shell,
        Some(Driver::Postgres) => Language::Postgres,
        Some(Driver::MySql) => Language::MySql,
        None => {
            return Err(format!(
                "{first} is no call, and [client] has no driver for it; put `redis`, `postgres`, `mysql` or `nats` \
                 before it, or `$` before a command line"
            ));
        }
    };
    let text = fill(template, language, lookup)?;
    let content = match language {
        Language::Postgres => Content::Postgres(text.clone(), session),
        Language::MySql => Content::MySql(text.clone(), session),
        _ => Content::Redis(words(&text)?, session),
    };
    Ok((content, text))
}

fn words(line: &str) -> Result<Vec<String>, String> {
    let words = shlex::split(line).filter(|words| !words.is_empty());
    words.ok_or_else(|| "the command is empty, or a quotation mark is not closed".to_owned())
}

/// Returns whether a command line has a pipe, a variable, a pattern of files, or the like. Other lines run
/// without a shell, which many images lack.
fn needs_shell(template: &str) -> Result<bool, String> {
    let line = fill(template, Language::Plain, &mut |_| Ok("value".into()))?;
    let mut quotes = Quotes::default();
    let mut unquoted = String::new();
    for letter in line.chars() {
        let is_expanded = quotes.open == Some('"') && "$`".contains(letter);
        unquoted.push(if quotes.take(letter) || is_expanded { letter } else { '_' });
    }

    // A star alone is rather an argument, as in `XADD stream * field value`.
    let has_pattern = unquoted.split_whitespace().any(|word| word.contains('*') && word != "*");
    let sets_variable = first_word(&unquoted).0.contains('=');
    Ok(has_pattern || sets_variable || unquoted.contains(|letter| OF_SHELL.contains(letter)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_that_needs_a_shell_gets_one() {
        for line in ["a | b", "a > f", "A=1 a", "rm {{ data }}/*.wal", "a \"$HOME\"", "a; b", "a $(b)"] {
            assert_eq!(needs_shell(line), Ok(true), "{line}");
        }
        for line in ["a XADD s * f v", "a '|' \\; --b=c", "a {{ b | c }}", "a '$HOME *.wal'"] {
            assert_eq!(needs_shell(line), Ok(false), "{line}");
        }
    }
}
