//! Reads the operations of an OpenAPI document of version 2, 3.0 or 3.1.
//!
//! Real documents often break the specification, so this reads only the keys that it needs, and only for
//! included operations.

mod files;
mod links;
mod pattern;
mod scalars;
mod schema;
#[cfg(test)]
mod tests;

pub use files::bundled;

use super::ids::MADE_UP_UUID;
use super::operation::{self, CURRENT_TAG, Described, Encoding, Field, Operation, Part, Shape};
use super::{ApiWorkload, document};
use checkers::own_model::{BODY, SPACE, is_header_name, values};
use schema::{Schemas, elements, entries};
use serde_json::Value as Json;
use std::collections::BTreeMap;

const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];
const FORM: &str = "application/x-www-form-urlencoded";

/// The most memory that the shapes of all included operations may need, in bytes.
const MAX_MEMORY: usize = 128 << 20;

/// The headers that are never generated: those that OpenAPI says to ignore, those of the connection, and
/// conditions on times.
const RESERVED_HEADERS: [&str; 10] = [
    "accept",
    "authorization",
    "content-type",
    "connection",
    "content-length",
    "content-encoding",
    "host",
    "transfer-encoding",
    "if-modified-since",
    "if-unmodified-since",
];

/// What a first definition needs to know about a document.
pub struct Summary {
    /// The title of the API.
    pub title: String,
    /// The names of its writes.
    pub writes: Vec<String>,
    /// The names of its reads.
    pub reads: Vec<String>,
    /// The operations that cannot be generated, with the reasons.
    pub skipped: BTreeMap<String, String>,
    /// Whether it names a way to authenticate.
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
        let writes = writes.into_iter().map(|write| write.name).collect();
        let reads = reads.into_iter().map(|read| read.name).collect();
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

    let mut described = Described { base: base(root, root), ..Described::default() };
    let mut links = links::Links::default();
    let mut memory = 0;
    let mut first = None;
    for (path, item) in entries(&root["paths"]).filter(|(path, _)| path.starts_with('/')) {
        let item = match Schemas::new(root).resolve(item) {
            Ok(item) => item,
            Err(why) => {
                if METHODS.iter().any(|method| options.includes(&operation_name(method, path))) {
                    described.skipped.insert(path.clone(), why);
                }
                continue;
            }
        };
        for method in METHODS.into_iter().filter(|method| item[method].is_object()) {
            let name = operation_name(method, path);
            first.get_or_insert_with(|| name.clone());
            if !options.includes(&name) {
                continue;
            }

            let list = if method == "get" { &mut described.reads } else { &mut described.writes };
            let mut schemas = Schemas::new(root);
            let parts = parts(&mut schemas, &name, item, &item[method], options);
            memory += schemas.memory;
            if memory > MAX_MEMORY {
                let limit = MAX_MEMORY >> 20;
                return Err(format!(
                    "its schemas expand to more than {limit} MiB at {name}; include fewer operations"
                ));
            }
            links.add(&schemas, &name, &item[method]);

            // A path or an operation may have its own server.
            let server = [&item[method], item].into_iter().find(|owner| owner["servers"][0].is_object());
            let base = server.map(|owner| base(root, owner));
            match parts {
                Ok(parts) => list.push(Operation { name, parts, base, ..Operation::default() }),
                Err(why) => {
                    described.skipped.insert(name, why);
                }
            }
        }
    }

    links.apply(&mut described.writes);
    links.apply(&mut described.reads);
    if !described.writes.is_empty() || !described.reads.is_empty() {
        return Ok(described);
    }
    match (described.skipped.first_key_value(), first) {
        (Some((name, why)), _) => Err(format!("{name}: {why}")),
        (None, Some(first)) => Err(format!(
            "`include` and `exclude` leave none of its operations, which have names such as {first:?}"
        )),
        (None, None) => Err("it has no operation in `paths`".to_owned()),
    }
}

fn operation_name(method: &str, path: &str) -> String {
    format!("{} {path}", method.to_uppercase())
}

/// Returns the path of the first server of the root, a path or an operation. Its host is never used.
fn base(root: &Json, owner: &Json) -> String {
    const LONGEST: usize = 2_000;
    let server = &owner["servers"][0];
    let template = root["basePath"].as_str().or(server["url"].as_str()).unwrap_or_default();

    // One pass, because a variable may name others.
    let mut url = String::new();
    for (index, piece) in template.split('{').enumerate() {
        match piece.split_once('}') {
            _ if url.len() > LONGEST => break,
            Some((name, after)) if index > 0 => {
                url += &super::ids::plain(&server["variables"][name]["default"]);
                url += after;
            }
            _ => url += piece,
        }
    }
    let after_scheme = url.split_once("//").map_or(&*url, |(_, rest)| rest);
    after_scheme.find('/').map_or("", |at| &after_scheme[at..]).to_owned()
}

/// The parameters of an operation, by their locations (such as `query`) and their names.
type Parameters<'d> = BTreeMap<(&'d str, &'d str), Field>;

fn parameters_in(parameters: &Parameters<'_>, wanted: &str) -> Vec<Field> {
    parameters
        .iter()
        .filter(|((location, _), _)| *location == wanted)
        .map(|(_, field)| field.clone())
        .collect()
}

/// Returns whether a header is drawn. The headers of the user always win.
fn is_drawn_header(name: &str, options: &ApiWorkload) -> bool {
    let mut given = options.headers.keys().chain(&options.client_headers);
    is_header_name(&name.to_uppercase())
        && !RESERVED_HEADERS.contains(&name.to_lowercase().as_str())
        && !given.any(|given| given.eq_ignore_ascii_case(name))
}

/// Returns the values of a header whose meaning is known, in place of those of its schema.
fn known_header(name: &str, schema: &Json) -> Option<Shape> {
    let value = match name.to_lowercase().as_str() {
        "if-match" => CURRENT_TAG.to_owned(),
        "if-none-match" => "*".to_owned(),
        name if values::is_csrf(name) => format!("${{{}}}", values::CSRF),
        // Only the two requests of a pair should share a key.
        name if operation::is_idempotency_key(name) && schema["pattern"].is_null() => {
            let keys = (10..50).map(|number| format!("{}{number}-{SPACE}a", &MADE_UP_UUID[..21]).into());
            return Some(Shape::Choice(keys.collect()));
        }
        _ => return None,
    };
    Some(Shape::Choice(vec![value.into()]))
}

/// Returns the pieces of the requests of an operation. `item` describes its path, and `method` the operation
/// itself.
fn parts<'d>(
    schemas: &mut Schemas<'d>,
    name: &str,
    item: &'d Json,
    method: &'d Json,
    options: &ApiWorkload,
) -> Result<Vec<Part>, String> {
    // The parameters of the operation replace those of its path.
    let mut parameters = Parameters::new();
    let method = schemas.resolve(method)?;
    for parameter in elements(&item["parameters"]).chain(elements(&method["parameters"])) {
        let parameter = schemas.resolve(parameter)?;
        let location = parameter["in"].as_str().unwrap_or_default();
        let key = parameter["name"].as_str().unwrap_or_default();
        let is_required = parameter["required"] == true || location == "path";
        // The optional parameters of a read mostly filter, and `If-None-Match: *` fails if an object exists.
        let needs_object = name.starts_with("PATCH ") || name.starts_with("DELETE ");
        let is_useless =
            name.starts_with("GET ") || (needs_object && key.eq_ignore_ascii_case("if-none-match"));
        let is_wanted = is_required || options.values.contains_key(key) || !is_useless;
        if !is_wanted || location == "cookie" || (location == "header" && !is_drawn_header(key, options)) {
            continue;
        }
        let schema = parameter.get("schema").unwrap_or(parameter);
        let known = if location == "header" { known_header(key, schema) } else { None };
        let shape = match known {
            Some(shape) => shape,
            None => schemas.shape(schema, key, 0)?,
        };
        let is_required = is_required || (location == "header" && values::is_csrf(key));
        parameters.insert((location, key), Field { is_required, ..Field::required(key, shape) });
    }

    // The request is assembled in the order of its text: path, query, headers, body.
    let mut parts = Vec::new();
    let mut rest = name.split('#').next().unwrap_or(name);
    while let Some((before, hole)) = rest.split_once('{')
        && let Some((key, after)) = hole.split_once('}')
    {
        let mut field = match parameters.get(&("path", key)) {
            Some(declared) => declared.clone(),
            None => Field::required(key, Shape::Scalar(operation::texts("", ""))),
        };
        field.collection = operation::collection(before);
        parts.extend([Part::Text(before.to_owned()), Part::Value(field, Encoding::Segment)]);
        rest = after;
    }
    let query = Encoding::Form(if name.contains('?') { "&" } else { "?" });
    parts.extend([
        Part::Text(rest.to_owned()),
        Part::Value(Field::required("", Shape::Object(parameters_in(&parameters, "query"))), query),
    ]);

    let headers = parameters_in(&parameters, "header");
    if !headers.is_empty() {
        parts.push(Part::Value(Field::required("", Shape::Object(headers)), Encoding::Headers));
    }

    // Version 2 describes the body as parameters.
    let form = parameters_in(&parameters, "formData");
    let body = if let Some(field) = parameters_in(&parameters, "body").pop() {
        let mut kinds =
            elements(&method["consumes"]).chain(elements(&schemas.root["consumes"])).filter_map(Json::as_str);
        let kind = kinds.find(|kind| kind.contains("json") && !kind.contains([' ', '*']));
        Some((kind.unwrap_or("application/json"), field.shape))
    } else if !form.is_empty() {
        Some((FORM, Shape::Object(form)))
    } else {
        body(schemas, &method["requestBody"])?
    };
    if let Some((kind, shape)) = body {
        let encoding = match kind {
            FORM => Encoding::Form(""),
            _ if kind.contains("json") => Encoding::Json,
            _ => Encoding::Hole,
        };
        let before =
            if kind == "application/json" { " ".to_owned() } else { format!(" Content-Type:{kind} ") };
        let before = if encoding == Encoding::Hole { before + BODY } else { before };
        parts.extend([Part::Text(before), Part::Value(Field::required("", shape), encoding)]);
    }
    Ok(parts)
}

/// Returns the media type and the shape of a `requestBody`.
fn body<'d>(schemas: &mut Schemas<'d>, body: &'d Json) -> Result<Option<(&'d str, Shape)>, String> {
    let content = &schemas.resolve(body)?["content"];
    // The media types that can be generated, in the order of preference.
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
        None => match entries(content).next() {
            Some((kind, _)) => {
                Err(format!("a body of the type {kind} is not generated; add the request to `writes`"))
            }
            None => Ok(None),
        },
    }
}
