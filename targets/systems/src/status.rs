//! The section `[status]` of a definition, which maps a status page or a line of a log to the numbers of a
//! node.

use crate::probe::{NodeProbe, Probe};
use crate::variables::{Variables, environment};
use cluster::{Numbers, StatusLines};
use history::suggest;
use history::wording::shortened;
use minijinja::value::Serde;
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The section `[status]`. It has exactly one of `http`, `tcp`, `command` and `log`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StatusDefinition {
    /// As in a [`Probe`].
    http: Option<String>,
    tcp: Option<String>,
    send: Option<String>,
    command: Option<Vec<String>>,
    /// A pattern with named groups for the lines of the node's log.
    log: Option<String>,
    /// A pattern with named groups for an answer that is no JSON.
    pattern: Option<String>,
    /// An expression for each of [`Numbers::FIELDS`] that the node reports.
    fields: BTreeMap<String, String>,
    /// The fields whose rules are turned off.
    #[serde(default)]
    pub(crate) except: Vec<String>,
}

/// What the probes of a node have got.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub leads: bool,
    /// Why the probe `leader` has failed, or the status could not be read.
    pub refusal: Option<String>,
    pub numbers: Numbers,
}

/// The probes that tell the role and the numbers of a node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Probes {
    pub(crate) leader: Option<Probe>,
    pub(crate) status: Option<StatusDefinition>,
}

/// Turns a text into numbers.
struct Mapping {
    pattern: Option<Regex>,
    fields: Vec<Field>,
}

struct Field {
    name: String,
    text: String,
    expression: minijinja::Expression<'static, 'static>,
}

impl StatusDefinition {
    /// Returns the probe that gets the status; `None` if that is in the log.
    pub(crate) fn probe(&self) -> Option<Probe> {
        let StatusDefinition { http, tcp, send, command, log, .. } = self.clone();
        log.is_none().then(|| Probe { http, tcp, send, command, ..Probe::default() })
    }

    /// Returns whether it tells which node leads.
    pub fn has_leader(&self) -> bool {
        self.fields.contains_key("leader")
    }

    /// Returns whether it tells how far a node is in the log.
    pub fn has_progress(&self) -> bool {
        self.fields.contains_key("applied") || self.fields.contains_key("commit")
    }

    /// Returns what finds the numbers in a line of a log, if they are there.
    pub(crate) fn lines(&self) -> Option<StatusLines> {
        self.log.as_ref()?;
        let mapping = self.mapping().ok()?;
        Some(Box::new(move |line| mapping.pattern.as_ref()?.is_match(line).then(|| mapping.apply(line))))
    }

    fn mapping(&self) -> Result<Mapping, String> {
        static ENVIRONMENT: LazyLock<minijinja::Environment<'static>> = LazyLock::new(environment);
        let pattern = self.log.as_ref().or(self.pattern.as_ref()).map(|pattern| Regex::new(pattern));
        let pattern = pattern.transpose().map_err(|error| error.to_string())?;
        let mut fields = Vec::new();
        for (name, text) in self.fields.clone() {
            let expression = ENVIRONMENT.compile_expression_owned(text.clone());
            let expression = expression.map_err(|error| format!("{name}: {error}"))?;
            fields.push(Field { name, text, expression });
        }
        Ok(Mapping { pattern, fields })
    }

    /// Checks that it is complete, and that its templates can be rendered with these variables.
    pub(crate) fn check(&self, variables: &Variables) -> Result<(), String> {
        let sources = [self.http.is_some(), self.tcp.is_some(), self.command.is_some(), self.log.is_some()];
        if sources.into_iter().filter(|is_there| *is_there).count() != 1 || self.fields.is_empty() {
            return Err("needs `fields`, and one of `http`, `tcp`, `command` and `log`".to_owned());
        }
        if self.log.is_some() && self.pattern.is_some() {
            return Err("`log` is a pattern already; remove `pattern`".to_owned());
        }
        if let Some(probe) = self.probe() {
            probe.validate(variables)?;
        }

        for field in self.fields.keys().chain(&self.except) {
            if !Numbers::FIELDS.contains(&field.as_str()) {
                let hint = suggest::hint(field, Numbers::FIELDS);
                return Err(format!(
                    "there is no field {field:?}{hint}; fields: {}",
                    Numbers::FIELDS.join(", ")
                ));
            }
        }
        let has = |field: &str| self.fields.contains_key(field);
        if (has("digest") || has("members")) && !has("applied") {
            return Err(
                "`digest` and `members` are compared at equal indexes, so they need `applied`".to_owned()
            );
        }
        self.mapping().map(drop)
    }
}

impl Mapping {
    /// Returns the names that expressions can use: the groups of the pattern, or the fields of the JSON.
    fn names(&self, text: &str) -> Result<Map<String, Json>, String> {
        let Some(pattern) = &self.pattern else {
            let json: Json =
                serde_json::from_str(text).map_err(|_| "it is no JSON, so add a `pattern`".to_owned())?;
            let mut names = json.as_object().cloned().unwrap_or_default();
            names.insert("json".to_owned(), json);
            return Ok(names);
        };
        let groups = pattern.captures(text).ok_or("it does not match `pattern`")?;
        let value = |name: &str| match groups.name(name).map(|group| group.as_str()) {
            Some(group) => group.parse::<u64>().map_or_else(|_| group.into(), Json::from),
            None => Json::Null,
        };
        Ok(pattern.capture_names().flatten().map(|name| (name.to_owned(), value(name))).collect())
    }

    fn evaluate(&self, text: &str) -> Result<Numbers, String> {
        let names = minijinja::Value::from(Serde(self.names(text)?));
        let mut numbers = Numbers::default();
        for Field { name, text, expression } in &self.fields {
            let value = expression.eval(names.clone()).ok().filter(|value| !value.is_undefined());
            let value = value.ok_or_else(|| format!("it has no `{text}` for `{name}`"))?;
            if !value.is_none() {
                numbers.set(name, &serde_json::to_value(value).map_err(|error| error.to_string())?)?;
            }
        }
        Ok(numbers)
    }

    fn apply(&self, text: &str) -> Result<Numbers, String> {
        self.evaluate(text).map_err(|why| format!("{why}; the status is {:?}", shortened(text.trim(), 200)))
    }
}

fn answer_of(probe: &Result<NodeProbe, String>) -> Result<String, String> {
    probe.as_ref().map_err(String::clone)?.answer()
}

impl Probes {
    fn all(&self) -> impl Iterator<Item = Probe> {
        self.leader.clone().into_iter().chain(self.status.as_ref().and_then(StatusDefinition::probe))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all().next().is_none()
    }

    /// Returns the commands among the probes.
    pub(crate) fn commands(&self) -> Vec<Vec<String>> {
        self.all().filter_map(|probe| probe.command).collect()
    }

    /// Returns a function that runs the probes on the node with these variables.
    pub(crate) fn reader(self, variables: Variables) -> impl Fn() -> Reading + Send {
        let status = self
            .status
            .and_then(|status| Some((status.probe()?.for_node(&variables), status.mapping().ok()?)));
        let leader = self.leader.map(|probe| probe.for_node(&variables));
        move || {
            let mut reading = Reading::default();
            if let Some((probe, mapping)) = &status {
                match answer_of(probe).and_then(|answer| mapping.apply(&answer)) {
                    Ok(numbers) => reading.numbers = numbers,
                    Err(why) => reading.refusal = Some(why),
                }
                reading.leads = reading.numbers.leader == Some(true);
            }
            if let Some(probe) = &leader {
                let checked = answer_of(probe);
                reading.leads = checked.is_ok();
                reading.refusal = reading.refusal.or(checked.err());
            }
            reading
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(section: &str, text: &str) -> Result<Numbers, String> {
        toml::from_str::<StatusDefinition>(section).unwrap().mapping().unwrap().apply(text)
    }

    #[test]
    fn json_and_lines_of_text_give_the_same_numbers() {
        let expected = Ok(Numbers { leader: Some(true), term: Some(26), ..Numbers::default() });
        let fields =
            "fields = { leader = \"role == 'L'\", term = 'term', commit = 'commit | default(none)' }";
        assert_eq!(numbers(fields, r#"{"role": "L", "term": "26"}"#), expected);
        let pattern = format!("{fields}\nlog = '(?<role>\\w) in (?<term>\\w+)( at (?<commit>\\d+))?'");
        assert_eq!(numbers(&pattern, "12:00 L in 0x1a"), expected);
    }

    #[test]
    fn an_answer_without_a_field_is_an_error_that_quotes_it() {
        for (text, why) in
            [("{}", "no `term` for `term`"), ("up", "no JSON"), (r#"{"term": -1}"#, "no whole number")]
        {
            let error = numbers("fields.term = 'term'", text).unwrap_err();
            assert!(error.contains(why) && error.ends_with(&format!("{text:?}")), "{error}");
        }
    }
}
