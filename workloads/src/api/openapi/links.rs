//! Reads the `links` of a document: which value in the answer to one operation is a parameter of another.

use super::schema::{Schemas, entries};
use crate::api::operation::{Field, Operation, Part, Shape, Source};
use crate::api::symbols::url_decoded;
use checkers::own_model::values::LOCATION;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The links between the included operations.
#[derive(Default)]
pub struct Links {
    /// The `operationId` of each operation that has one, by its name.
    ids: BTreeMap<String, String>,
    /// The source of each parameter, by the id or the name of its operation and by its own name.
    sources: BTreeMap<(String, String), Source>,
}

impl Links {
    /// Adds the links in the responses of an operation. Only those of writes are used, because the steps of
    /// an experiment are writes.
    pub fn add<'d>(&mut self, schemas: &Schemas<'d>, name: &str, operation: &'d Json) {
        if let Some(id) = operation["operationId"].as_str() {
            self.ids.insert(name.to_owned(), id.to_owned());
        }
        if name.starts_with("GET ") {
            return;
        }

        let successes = entries(&operation["responses"]).filter(|(status, _)| status.starts_with('2'));
        let responses = successes.filter_map(|(_, response)| schemas.resolve(response).ok());
        for (_, link) in responses.flat_map(|response| entries(&response["links"])) {
            let Ok(link) = schemas.resolve(link) else { continue };
            let Some(target) = target_of(link) else { continue };
            let values = entries(&link["parameters"]).chain(entries(&link["requestBody"]));
            for (parameter, expression) in values {
                let Some(pointer) = expression.as_str().and_then(pointer_of) else { continue };
                let parameter = ["path.", "query."]
                    .iter()
                    .find_map(|place| parameter.strip_prefix(place))
                    .unwrap_or(parameter);
                let source = Source { operation: name.to_owned(), pointer: Some(pointer) };
                // An update may link to its own object too, but only a creation can come first.
                let earlier =
                    self.sources.entry((target.clone(), parameter.to_owned())).or_insert(source.clone());
                if name.matches('{').count() < earlier.operation.matches('{').count() {
                    *earlier = source;
                }
            }
        }
    }

    /// Gives the fields of these operations the sources that their links name.
    pub fn apply(&self, operations: &mut [Operation]) {
        for Operation { name, parts, .. } in operations {
            let targets = [Some(&*name), self.ids.get(name)];
            for field in parts.iter_mut().flat_map(fields_of) {
                let mut sources = targets
                    .iter()
                    .flatten()
                    .filter_map(|target| self.sources.get(&((*target).clone(), field.name.clone())));
                field.source = sources.find(|source| source.operation != *name).cloned();
            }
        }
    }
}

/// Returns the fields of a part that is an object, or else the one field that it is.
fn fields_of(part: &mut Part) -> &mut [Field] {
    match part {
        Part::Text(_) => &mut [],
        Part::Value(Field { shape: Shape::Object(fields), .. }, _) => fields,
        Part::Value(field, _) => std::slice::from_mut(field),
    }
}

/// Returns the id or the name of the operation that a link leads to.
fn target_of(link: &Json) -> Option<String> {
    if let Some(id) = link["operationId"].as_str() {
        return Some(id.to_owned());
    }
    let (path, method) = link["operationRef"].as_str()?.strip_prefix("#/paths/")?.split_once('/')?;
    Some(super::operation_name(method, &url_decoded(path).replace("~1", "/").replace("~0", "~")))
}

/// Returns what selects the value of a runtime expression in an answer; `None` if no symbol can.
fn pointer_of(expression: &str) -> Option<String> {
    if expression.eq_ignore_ascii_case("$response.header.location") {
        return Some(LOCATION.to_owned());
    }
    let pointer = expression.strip_prefix("$response.body")?.trim_start_matches(['#', '/']);
    if pointer.contains(['}', ' ']) { None } else { Some(pointer.to_owned()) }
}
