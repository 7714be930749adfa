//! Reads the operations of an OpenAPI document of version 2, 3.0 or 3.1.
//!
//! Real documents often break the specification, so this reads only the keys that it needs, and only for
//! included operations.

mod schema;
#[cfg(test)]
mod tests;

use super::operation::{self, Described, Encoding, Field, Operation, Part, Shape};
use super::{ApiWorkload, document};
use schema::{Schemas, elements, entries};
use serde_json::Value as Json;
use std::collections::BTreeMap;

const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];
const FORM: &str = "application/x-www-form-urlencoded";

/// What a first definition needs to know about a document.
pub struct Summary {
    pub title: String,
    /// The names of its writes and its reads.
    pub writes: Vec<String>,
    pub reads: Vec<String>,
    /// The operations that cannot be generated, with the reasons.
    pub skipped: BTreeMap<String, String>,
    pub has_security: bool,
}

impl Summary {
    /// # Errors
    /// If the text is no such document: why, and where.
    pub fn of(text: &str) -> Result<Summary, String> {
        let root = document::parse(text)?;
        let include = Some(String::new().try_into()?);
        let Described { writes, reads, skipped, .. } =
            operations(&root, &ApiWorkload { include, ..ApiWorkload::default() })?;
        let [writes, reads] = [writes, reads].map(|all| all.into_iter().map(|it| it.name).collect());
        let has_security =
            root["securityDefinitions"].is_object() || root["components"]["securitySchemes"].is_object();
        Ok(Summary {
            title: root["info"]["title"].as_str().unwrap_or("api").to_owned(),
            writes,
            reads,
            skipped,
            has_security,
        })
    }
}

pub fn read(text: &str, options: &ApiWorkload) -> Result<Described, String> {
    let read = document::parse(text).and_then(|root| operations(&root, options));
    read.map_err(|why| {
        format!("cannot use the document {}: {why}", options.openapi.as_deref().unwrap_or_default())
    })
}

fn operations(root: &Json, options: &ApiWorkload) -> Result<Described, String> {
    if root["openapi"].is_null() && root["swagger"].is_null() {
        return Err("it has neither the key `openapi` nor `swagger`".to_owned());
    }

    let mut described = Described { base: base(root), ..Described::default() };
    let mut first = None;
    for (path, item) in entries(&root["paths"]).filter(|(path, _)| path.starts_with('/')) {
        let name = |method: &str| format!("{} {path}", method.to_uppercase());
        let item = match Schemas::new(root).resolve(item) {
            Ok(item) => item,
            Err(why) => {
                if METHODS.iter().any(|it| options.includes(&name(it))) {
                    described.skipped.insert(path.clone(), why);
                }
                continue;
            }
        };
        for method in METHODS.into_iter().filter(|it| item[it].is_object()) {
            first.get_or_insert_with(|| name(method));
            if options.includes(&name(method)) {
                let list = if method == "get" { &mut described.reads } else { &mut described.writes };
                match parts(&mut Schemas::new(root), &name(method), (item, &item[method]), options) {
                    Ok(parts) => list.push(Operation { name: name(method), parts, ..Operation::default() }),
                    Err(why) => drop(described.skipped.insert(name(method), why)),
                }
            }
        }
    }

    match (described.skipped.first_key_value(), first) {
        _ if described.writes.len() + described.reads.len() > 0 => Ok(described),
        (Some((name, why)), _) => Err(format!("{name}: {why}")),
        (None, Some(first)) => Err(format!(
            "`include` and `exclude` leave none of its operations, which have names such as {first:?}"
        )),
        (None, None) => Err("it has no operation in `paths`".to_owned()),
    }
}

/// Returns the path of the first server. Its host is never used.
fn base(root: &Json) -> String {
    let server = &root["servers"][0];
    let mut url = root["basePath"].as_str().or(server["url"].as_str()).unwrap_or_default().to_owned();
    for (name, variable) in entries(&server["variables"]) {
        url = url.replace(&format!("{{{name}}}"), &super::ids::plain(&variable["default"]));
    }
    let after_scheme = url.split_once("//").map_or(&*url, |it| it.1);
    after_scheme.find('/').map_or("", |at| &after_scheme[at..]).to_owned()
}

fn parts<'d>(
    schemas: &mut Schemas<'d>,
    name: &str,
    (item, own): (&'d Json, &'d Json),
    options: &ApiWorkload,
) -> Result<Vec<Part>, String> {
    // By their places and names. Those of the operation replace those of its path.
    let mut parameters = BTreeMap::new();
    let own = schemas.resolve(own)?;
    for parameter in elements(&item["parameters"]).chain(elements(&own["parameters"])) {
        let parameter = schemas.resolve(parameter)?;
        let [place, key] = ["in", "name"].map(|it| parameter[it].as_str().unwrap_or_default());
        let is_required = parameter["required"] == true || place == "path";
        // The optional parameters of a read mostly filter.
        let is_wanted =
            is_required || options.values.contains_key(key) || !name.starts_with("GET ") && place != "header";
        if is_wanted && place != "cookie" {
            let shape = schemas.shape(parameter.get("schema").unwrap_or(parameter), key, 0)?;
            parameters.insert((place, key), Field { is_required, ..Field::required(key, shape) });
        }
    }
    let at = |wanted: &str| {
        parameters
            .iter()
            .filter(|((place, _), _)| *place == wanted)
            .map(|it| it.1.clone())
            .collect::<Vec<_>>()
    };

    let mut parts = Vec::new();
    let mut rest = name.split('#').next().unwrap_or(name);
    while let Some((before, hole)) = rest.split_once('{')
        && let Some((key, after)) = hole.split_once('}')
    {
        let usual = || Field::required(key, Shape::Scalar(operation::texts("", "")));
        let field = Field {
            collection: operation::collection(before),
            ..parameters.get(&("path", key)).cloned().unwrap_or_else(usual)
        };
        parts.extend([Part::Text(before.to_owned()), Part::Value(field, Encoding::Segment)]);
        rest = after;
    }
    let query = Encoding::Form(if name.contains('?') { "&" } else { "?" });
    parts.extend([
        Part::Text(rest.to_owned()),
        Part::Value(Field::required("", Shape::Object(at("query"))), query),
    ]);

    let is_given = |field: &Field| {
        options
            .headers
            .keys()
            .map(String::as_str)
            .chain(["authorization"])
            .any(|it| it.eq_ignore_ascii_case(&field.name))
    };
    for field in at("header").into_iter().filter(|it| !is_given(it)) {
        parts.extend([
            Part::Text(format!(" {}:", field.name.to_uppercase())),
            Part::Value(field, Encoding::Segment),
        ]);
    }

    let body = match (at("body").pop(), at("formData")) {
        (Some(field), _) => Some(("application/json", field.shape)),
        (None, fields) if !fields.is_empty() => Some((FORM, Shape::Object(fields))),
        _ => body(schemas, &own["requestBody"])?,
    };
    if let Some((kind, shape)) = body {
        let encoding = match kind {
            FORM => Encoding::Form(""),
            _ if kind.contains("json") => Encoding::Json,
            _ => Encoding::Hole,
        };
        let before =
            if kind == "application/json" { " ".to_owned() } else { format!(" Content-Type:{kind} ") };
        parts.extend([Part::Text(before), Part::Value(Field::required("", shape), encoding)]);
    }
    Ok(parts)
}

/// Returns the media type and the shape of a `requestBody`.
fn body<'d>(schemas: &mut Schemas<'d>, body: &'d Json) -> Result<Option<(&'d str, Shape)>, String> {
    let content = &schemas.resolve(body)?["content"];
    let mut usable = ["application/json", "json", "*/*", FORM, "text/plain", "octet-stream"].into_iter();
    match usable.find_map(|part| entries(content).find(|(kind, _)| kind.contains(part))) {
        Some((kind, media)) => {
            let kind = if kind.contains('*') {
                "application/json"
            } else {
                kind.split([';', ' ']).next().unwrap_or(kind)
            };
            Ok(Some((kind, schemas.shape(&media["schema"], "", 0)?)))
        }
        None => entries(content).next().map_or(Ok(None), |(kind, _)| {
            Err(format!("a body of the type {kind} is not generated; add the request to `writes`"))
        }),
    }
}
