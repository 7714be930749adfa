//! The section of a definition for one kind of operation, and the requests that it describes.

use super::escaping;
use crate::drivers::excerpt;
use crate::drivers::http_connection::{Request, Response};
use crate::{json_lines, typed};
use history::{Call, CallId, Mop, Value};
use hyper::Uri;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use minijinja::value::Serde;
use minijinja::{Environment, context};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// The variables of conditions.
const CONDITION_VARIABLES: [&str; 7] = ["status", "body", "json", "headers", "key", "value", "expected"];

/// The HTTP request for one kind of operation, such as `[client.read]`, and how to interpret the response.
/// `request`, `body` and `headers` are templates with the variables of [`TemplateValues`].
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Operation {
    /// The method and the path, such as `GET /kv/{{ key }}`.
    request: String,
    /// The body of the request.
    #[serde(default)]
    body: String,
    /// The headers of the request, by name.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// Where the result is in the JSON of the response, such as `/data/value`, or a template that renders
    /// the result as JSON. By default it is the whole response.
    #[serde(default)]
    pub result: String,
    /// Statuses which mean that the object does not exist yet; for `contains`, that the value is not in the
    /// set. Then an empty response with another successful status means that the value is in the set.
    #[serde(default, deserialize_with = "typed::statuses")]
    pub missing: Vec<u16>,
    /// Statuses which mean that the operation was certainly not executed.
    #[serde(default, deserialize_with = "typed::statuses")]
    pub fail: Vec<u16>,
    /// The condition under which the operation was executed.
    pub ok_if: Option<Condition>,
    /// The condition under which the operation was certainly not executed.
    pub fail_if: Option<Condition>,
    /// The condition that means the same as the statuses in `missing`.
    pub missing_if: Option<Condition>,
    /// Whether a compare-and-set first reads the register, for services that compare versions instead of
    /// values.
    #[serde(default)]
    pub read_first: bool,
}

/// An expression of Jinja about a response, such as `json.rows == 1`.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct Condition {
    expression: String,
    variables: BTreeSet<String>,
}

impl TryFrom<String> for Condition {
    type Error = String;

    fn try_from(text: String) -> Result<Condition, String> {
        let within_braces = text.trim().strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
        let expression = within_braces.unwrap_or(&text).to_owned();
        let variables: BTreeSet<String> = match Environment::new().compile_expression(&expression) {
            Ok(compiled) => compiled.undeclared_variables(false).into_iter().collect(),
            Err(error) => return Err(format!("{text:?} is not like \"json.rows == 1\": {error}")),
        };
        match variables.iter().find(|name| !CONDITION_VARIABLES.contains(&name.as_str())) {
            Some(name) => Err(format!("{text:?}: {name} is none of {}", CONDITION_VARIABLES.join(", "))),
            None => Ok(Condition { expression, variables }),
        }
    }
}

impl Condition {
    /// Returns whether the condition has this variable.
    pub fn uses(&self, variable: &str) -> bool {
        self.variables.contains(variable)
    }
}

/// The values of the variables in the templates of an [`Operation`].
#[derive(Clone, Default)]
pub struct TemplateValues<'a> {
    key: u64,
    /// The value to write, add or look for; for a transaction, the first value that it writes.
    pub value: i64,
    expected: Option<i64>,
    /// The micro-operations of a transaction; `None` for other calls.
    mops: Option<Vec<Mop>>,
    /// The number of the client.
    client: u32,
    /// The client's number of the call, which stays the same after a redirect.
    request: u64,
    /// The option `password` of the driver.
    password: Option<&'a str>,
    /// The response to the read before a compare-and-set.
    read: Option<&'a Response>,
    /// The arguments of a custom operation. Each is a variable, and `arguments` is the JSON of all.
    arguments: Option<serde_json::Value>,
}

fn environment() -> Environment<'static> {
    let mut environment = crate::variables::environment();
    // What these filters return is not escaped a second time.
    for name in ["tojson", "urlencode"] {
        environment.add_filter(name, move |value: minijinja::Value| {
            let escaped = crate::variables::environment()
                .render_str(&format!("{{{{ value | {name} }}}}"), context! { value });
            escaped.map(minijinja::Value::from_safe_string)
        });
    }
    escaping::mark_values(&mut environment);
    environment
}

fn variables_of(response: &Response) -> minijinja::Value {
    let Response { status, headers, text, json, .. } = response;
    context! { status, headers, body => text, json => Serde(json) }
}

impl<'a> TemplateValues<'a> {
    /// Returns the values of a call.
    pub fn of(call: &Call) -> Self {
        let key = call.key().map_or(0, |key| key.0);
        let (value, expected) = match call {
            Call::Write { value, .. }
            | Call::Add { value, .. }
            | Call::Remove { value, .. }
            | Call::Contains { value, .. }
            | Call::Append { value, .. }
            | Call::Enqueue { value, .. } => (value.0, None),
            Call::Increment { by, .. } => (*by, None),
            Call::Cas { expected, new, .. } => (new.0, expected.map(|Value(value)| value)),
            Call::Txn { mops } => (mops.iter().find_map(written_value).unwrap_or(0), None),
            _ => (0, None),
        };
        TemplateValues {
            key,
            value,
            expected,
            mops: if let Call::Txn { mops } = call { Some(mops.clone()) } else { None },
            arguments: call.as_own().map(|own| own.arguments.to_value()),
            ..TemplateValues::default()
        }
    }

    /// Adds the numbers of the client and of its call.
    pub fn numbered(self, id: CallId) -> Self {
        TemplateValues { client: id.process.0, request: id.number, ..self }
    }

    /// Adds the password, and the response to the read before a compare-and-set.
    pub fn with(self, password: Option<&'a str>, read: Option<&'a Response>) -> Self {
        TemplateValues { password, read, ..self }
    }

    /// Returns whether a response to the call meets a condition. It does not if the condition uses what the
    /// response lacks.
    pub fn meet(&self, condition: &Condition, response: &Response) -> bool {
        if (condition.uses("json") && response.json.is_none())
            || (!response.is_whole && (condition.uses("json") || condition.uses("body")))
        {
            return false;
        }
        let TemplateValues { key, value, expected, arguments, .. } = self;
        let value = arguments.clone().unwrap_or_else(|| (*value).into());
        let environment = environment();
        let values = context! { key, value => Serde(value), expected, ..variables_of(response) };
        let result =
            environment.compile_expression(&condition.expression).and_then(|compiled| compiled.eval(values));
        result.is_ok_and(|result| result.is_true())
    }

    /// Renders a template. Its values are marked for the functions of [`escaping`].
    fn render(&self, template: &str) -> Result<String, String> {
        let TemplateValues { key, value, client, request, .. } = self;
        let expected = self.expected.map_or_else(|| "null".to_owned(), |value| value.to_string());
        let password = self.password.map_or(minijinja::Value::UNDEFINED, minijinja::Value::from);
        if let Some(arguments) = &self.arguments {
            // An argument may be called `client` or `request` too.
            let mut variables = arguments.as_object().cloned().unwrap_or_default();
            variables.entry("client").or_insert(json!(client));
            variables.entry("request").or_insert(json!(request));
            let variables = minijinja::Value::from(Serde(variables));
            let values = context! { password, arguments => arguments.to_string(), ..variables };
            return environment().render_str(template, values).map_err(|error| {
                format!("{template:?}: {error}; variables are the arguments of the operation, and `arguments`, their JSON")
            });
        }
        if let Some(mops) = &self.mops {
            let writes: Vec<Json> = mops.iter().filter_map(write_as_json).collect();
            let mops: Vec<Json> = mops.iter().filter_map(json_lines::mop).collect();
            let values =
                context! { mops => Serde(mops), writes => Serde(writes), value, client, request, password };
            return environment().render_str(template, values).map_err(|error| {
                format!("{template:?}: {error}; variables are mops, writes, value, client and request")
            });
        }

        let read = self.read.map_or(minijinja::Value::UNDEFINED, variables_of);
        let values = context! { key, value, expected, client, request, password, read };
        environment().render_str(template, values).map_err(|error| {
            let others = "client and request; password, if [client] has one; read, with `read_first`";
            format!("{template:?}: {error}; variables are key, value and expected; {others}")
        })
    }
}

fn written_value(mop: &Mop) -> Option<i64> {
    match mop {
        Mop::Write { value, .. } | Mop::Append { value, .. } => Some(value.0),
        _ => None,
    }
}

fn write_as_json(mop: &Mop) -> Option<Json> {
    let Mop::Write { key, value } = mop else { return None };
    Some(json!({"key": key, "value": value}))
}

/// Returns the environment for a template in `result`. It writes each value as JSON.
fn result_environment() -> Environment<'static> {
    let mut environment = environment();
    environment.set_formatter(|output, _, value| {
        if value.is_undefined() {
            return Err(minijinja::ErrorKind::UndefinedError.into());
        }
        let text = if value.is_safe() {
            value.to_string()
        } else {
            serde_json::to_string(value).unwrap_or_default()
        };
        Ok(output.write_str(&text)?)
    });
    environment
}

impl Operation {
    /// Checks that requests can be created and are sent as they are written, and that the result can be
    /// found.
    pub fn check(&self, values: &TemplateValues<'_>) -> Result<(), String> {
        // The response to the first read is not known yet. So templates that use `read` are only checked for
        // syntax, and are replaced by a text that is valid as a request, a body and a header.
        let mut known = self.clone();
        if self.read_first {
            for text in self.templates() {
                if let Err(error) = environment().template_from_str(text) {
                    return Err(format!("{text:?}: {error}"));
                }
            }
            let texts = [&mut known.request, &mut known.body].into_iter().chain(known.headers.values_mut());
            for text in texts.filter(|text| uses(text, "read")) {
                "PUT /".clone_into(text);
            }
        }
        let path = known.request(values)?.path;
        // What follows a `#` would not be sent, so that different keys could be the same object.
        if path.contains('#') || path.parse::<Uri>().is_err() {
            return Err(format!(
                "request = {:?} has a character that URLs cannot contain: write it as a code, such as %23 for #",
                self.request
            ));
        }
        if self.has_result_template() {
            if let Err(error) = result_environment().template_from_str(&self.result) {
                return Err(format!("result = {:?}: {error}", self.result));
            }
        } else if !self.result.is_empty() && !self.result.starts_with('/') {
            return Err(format!("result = {0:?}: write it with a slash as \"/{0}\"", self.result));
        }
        Ok(())
    }

    fn has_result_template(&self) -> bool {
        !self.result.starts_with('/') && (self.result.contains("{{") || self.result.contains("{%"))
    }

    /// Returns the part of a response that `result` selects or renders. `body` is the JSON or the text of the
    /// response.
    ///
    /// # Errors
    /// If the response lacks that part, so that a misspelt path is not taken for a missing object.
    pub fn result_in(&self, response: &Response, body: &Json) -> Result<Json, String> {
        if !self.has_result_template() {
            return body.pointer(&self.result).cloned().ok_or_else(|| format!("it has no {}", self.result));
        }
        let text = result_environment().render_str(&self.result, variables_of(response));
        let text = text.map_err(|error| format!("`result` does not fit it: {error}"))?;
        serde_json::from_str(&text)
            .map_err(|_| format!("`result` renders {}, which is no JSON", excerpt(&text)))
    }

    /// Returns whether the definition says how the service reports an object that does not exist.
    pub fn knows_absence(&self) -> bool {
        !self.missing.is_empty() || self.missing_if.is_some()
    }

    /// Returns whether the body is the value and nothing else.
    pub fn sends_only_value(&self) -> bool {
        self.body.replace(' ', "") == "{{value}}"
    }

    /// Returns whether one of the templates has this variable.
    pub fn uses(&self, variable: &str) -> bool {
        self.templates().any(|text| uses(text, variable))
    }

    fn templates(&self) -> impl Iterator<Item = &String> {
        [&self.request, &self.body].into_iter().chain(self.headers.values())
    }

    /// Returns the request for a call.
    pub fn request(&self, values: &TemplateValues) -> Result<Request, String> {
        let request = escaping::in_url(&values.render(&self.request)?);
        let words = request.split_once(' ').filter(|(_, path)| path.starts_with('/') && !path.contains(' '));
        let (method, path) = words
            .ok_or_else(|| format!("request = {:?} is not like \"GET /kv/{{{{ key }}}}\"", self.request))?;
        let method = method.to_ascii_uppercase().parse();
        let method =
            method.map_err(|_| format!("{:?} begins with no HTTP method such as GET", self.request))?;

        let mut headers = HeaderMap::new();
        for (name, template) in &self.headers {
            let value = escaping::plain(&values.render(template)?);
            let (Ok(header), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) else {
                // The error leaves out the value, which may be a password.
                return Err(format!("the header {name:?} has a character that HTTP does not allow there"));
            };
            headers.insert(header, value);
        }

        let is_form = headers
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-www-form-urlencoded"));
        let body = values.render(&self.body)?;
        let body = if is_form { escaping::in_url(&body) } else { escaping::in_body(&body) };
        Ok(Request { method, path: path.to_owned(), headers, body: body.into() })
    }
}

fn uses(template: &str, variable: &str) -> bool {
    environment()
        .template_from_str(template)
        .is_ok_and(|parsed| parsed.undeclared_variables(false).contains(variable))
}
