//! The workload for any interface. Its operations come from the system's own description, and the system is
//! its own model.
//!
//! [`checkers::own_model`] explains the method. Here, `openapi`, `redis_commands` and `templates` read
//! operations, `draw` makes requests of them, `campaign` chooses the experiments, and `session` runs them.
//!
//! These modules share the following terms:
//!
//! * A *space* is a fresh namespace in the running system, such as a new user or a prefix of keys.
//! * A *trial* is an experiment that any space can repeat: setup writes, a *pair* of writes, and reads.
//! * A *subject* is a space that gets the pair concurrently. A *twin* gets it serially, for comparison.
//! * A space is *at rest* if it gets no more writes. Its reads must stay the same across faults and nodes.
//! * A *look* makes all reads of a space once, on one node.
//! * A *symbol* is a placeholder in a request: `${space}` is the name of the space, and `${3/id}` is the
//!   field `id` of the answer to step 3.

mod campaign;
mod document;
mod draw;
mod ids;
mod learning;
mod objects;
mod openapi;
mod operation;
mod redis_commands;
mod repetition;
mod script;
mod session;
mod symbols;
mod templates;
#[cfg(test)]
mod tests;

pub use document::MAX_DOCUMENT;
pub use openapi::{Summary, bundled};

use crate::{ScheduledCall, Workload};
use checkers::own_model::OwnModel;
use history::Rng;
use regex::Regex;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::time::Duration;

/// A section `[workloads.NAME]` that has no `operations`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ApiWorkload {
    /// The file of an OpenAPI document, or its path on a node.
    pub openapi: Option<String>,
    /// What precedes each path; `None` for what the document says.
    base: Option<String>,
    /// The operations of the description that are used, by their names.
    include: Option<Pattern>,
    exclude: Option<Pattern>,
    /// Templates of requests: those that are made once, and those that create a space.
    login: Vec<String>,
    setup: Vec<String>,
    /// Templates of further operations that write.
    pub writes: Vec<String>,
    /// Templates of further operations that read.
    pub reads: Vec<String>,
    /// The headers of each request, with symbols.
    pub headers: BTreeMap<String, String>,
    values: BTreeMap<String, Values>,
    ignore: Vec<String>,
    /// The role or the node whose writes are failed one by one.
    pub database: Option<String>,
    /// How long background work may take.
    pub settle: Option<Json>,
    /// The names of the headers of `[client]`, which are never generated.
    #[serde(skip)]
    client_headers: Vec<String>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

/// Where the parameters and fields of one name get their values.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "Json")]
enum Values {
    Listed(Vec<Json>),
    /// From a field of the answers to these operations.
    From {
        operations: Pattern,
        field: Option<String>,
    },
}

/// What the workload needs to know about its run.
#[derive(Debug, Clone, Default)]
pub struct Conditions {
    /// The most calls per second; `None` for no limit.
    pub rate: Option<f64>,
    /// The duration of the main phase.
    pub time_limit: Duration,
    /// How long the background work of the system may take.
    pub settle: Duration,
    /// The text of the document, unless a node serves it.
    pub document: Option<String>,
    /// Whether requests are commands of Redis instead of HTTP.
    pub speaks_redis: bool,
    /// The headers that the driver adds, for explanations.
    pub headers: BTreeMap<String, String>,
    /// When a fault begins to wait for the last writes, since the beginning of the main phase.
    pub last_writes: Option<Duration>,
    /// The calls of an earlier run, whose experiments are repeated.
    pub given: Option<Vec<ScheduledCall>>,
}

impl TryFrom<String> for Pattern {
    type Error = String;

    /// Compiles a pattern. The braces of `/issues/{id}` are literal, unless a digit follows as in `a{2}`.
    fn try_from(text: String) -> Result<Pattern, String> {
        let mut pattern = String::new();
        for (at, character) in text.char_indices() {
            if character == '{'
                && !pattern.ends_with('\\')
                && !text[at + 1..].starts_with(|next: char| next.is_ascii_digit())
            {
                pattern.push('\\');
            }
            pattern.push(character);
        }
        // Restrict these classes and the word boundary to ASCII.
        let pattern =
            pattern.replace(r"\w", "[[:word:]]").replace(r"\d", "[[:digit:]]").replace(r"\b", r"(?-u:\b)");
        Regex::new(&pattern).map(Pattern).map_err(|why| format!("{text:?} is no regular expression: {why}"))
    }
}

impl TryFrom<Json> for Values {
    type Error = String;

    fn try_from(written: Json) -> Result<Values, String> {
        const KINDS: &str = r#"use a list of values, or { from = "POST /users", field = "id" }"#;
        match written {
            Json::Array(all) if all.is_empty() => Err(KINDS.to_owned()),
            Json::Array(all) => {
                Ok(Values::Listed(all.iter().map(templates::with_symbols).collect::<Result<_, _>>()?))
            }
            Json::Object(fields) => {
                let from = fields.get("from").and_then(Json::as_str).ok_or(KINDS)?;
                let field = fields.get("field").and_then(Json::as_str).map(str::to_owned);
                let known_keys = if field.is_some() { 2 } else { 1 };
                if fields.len() != known_keys {
                    return Err(KINDS.to_owned());
                }
                Ok(Values::From { operations: from.to_owned().try_into()?, field })
            }
            one => Values::try_from(Json::Array(vec![one])),
        }
    }
}

impl ApiWorkload {
    /// Checks all that does not depend on the description.
    ///
    /// # Errors
    /// What to change.
    pub fn check(&self, speaks_redis: bool) -> Result<(), String> {
        templates::Templates::of(self, speaks_redis)?;
        let has_description = self.openapi.is_some() || (speaks_redis && self.include.is_some());
        let problem = if speaks_redis && self.openapi.is_some() {
            "has `openapi`, which needs driver = \"http\""
        } else if self.openapi.as_ref().is_some_and(|path| path.contains("://")) {
            "has a URL in `openapi`; name a file, or only the path at which the nodes serve the document"
        } else if has_description && self.include.is_none() {
            "needs `include`, a pattern for the endpoints to call. Leave out those that make the server contact other hosts"
        } else if !has_description && (self.writes.is_empty() || self.reads.is_empty()) {
            "needs `operations`, or `openapi`, or `writes` and `reads` (docs/guides/any-api.md)"
        } else if !has_description && (self.include.is_some() || self.exclude.is_some()) {
            "has `include` or `exclude`, which need `openapi`"
        } else {
            return Ok(());
        };
        Err(problem.to_owned())
    }

    fn includes(&self, operation: &str) -> bool {
        let is_included = self.include.as_ref().is_some_and(|Pattern(regex)| regex.is_match(operation));
        let is_excluded = self.exclude.as_ref().is_some_and(|Pattern(regex)| regex.is_match(operation));
        is_included && !is_excluded
    }

    /// Creates the workload with this name.
    ///
    /// # Errors
    /// If its document is invalid.
    pub fn workload(&self, name: &str, conditions: Conditions, rng: Rng) -> Result<Workload, String> {
        let options =
            ApiWorkload { client_headers: conditions.headers.keys().cloned().collect(), ..self.clone() };
        let described = conditions.document.as_ref().map(|text| openapi::read(text, &options)).transpose()?;
        let templates = templates::Templates::of(self, conditions.speaks_redis)?;
        let [main, finale] = script::generators(conditions.rate, |clients| async move {
            let mut session = session::Session::new(clients, conditions, &rng);
            session.setup_steps = templates.setup.len();
            let ended = match session.conditions.given.take() {
                Some(calls) => repetition::run(&mut session, &calls, &options).await,
                None => campaign::run(&mut session, options, templates, described, rng).await,
            };
            session.finish(ended.err()).await;
        });
        Ok(Workload { main, finale, ..for_checking(name) })
    }
}

/// Returns a workload that makes no calls, and has the checker of one with this name.
pub fn for_checking(name: &str) -> Workload {
    Workload { checkers: vec![Box::new(OwnModel)], ..crate::own::for_checking(name, Vec::new()) }
}

/// Returns whether a workload is of this kind.
pub fn is_api(workload: &Workload) -> bool {
    workload.checkers.iter().any(|checker| checker.name() == checkers::own_model::NAME)
}
