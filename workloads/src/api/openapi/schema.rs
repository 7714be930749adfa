//! Converts JSON schemas to [`Shape`]s, each with a tiny domain of values, so that requests collide.
//!
//! Most numbers and strings get just two values. Strings contain the name of the space where they can, so
//! that experiments do not share names, and fields that look like addresses point to the node under test.
//! Schemas may be huge or recursive, so optional fields are left out beyond a certain depth and size.

use crate::api::ids::words;
use crate::api::operation::{Field, Shape, texts};
use serde_json::{Value as Json, json};

/// The depth from which optional fields are left out.
const OPTIONAL_DEPTH: usize = 4;
/// The depth at which a schema counts as endless.
const MAX_DEPTH: usize = 24;

/// The number of schemas of one operation from which optional fields are left out.
const OPTIONAL_SIZE: usize = 500;
/// The largest number of schemas of one operation.
const MAX_SIZE: usize = 5_000;

/// The largest number of values that are used of an `enum`.
const MAX_LISTED: usize = 6;
/// The largest number of schemas that are used of a `oneOf` or an `anyOf`.
const MAX_VARIANTS: usize = 8;

/// The length of a generated string, once the name of its space is filled in.
const TEXT_LENGTH: u64 = 12;

/// Reads the schemas of one operation.
pub struct Schemas<'d> {
    root: &'d Json,
    /// The number of schemas read so far.
    size: usize,
}

pub fn entries(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}

pub fn elements(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

impl<'d> Schemas<'d> {
    pub fn new(root: &'d Json) -> Schemas<'d> {
        Schemas { root, size: 0 }
    }

    /// Follows `$ref`, but only within the document.
    pub fn resolve(&self, mut value: &'d Json) -> Result<&'d Json, String> {
        for _ in 0..MAX_DEPTH {
            let Some(target) = value["$ref"].as_str() else { return Ok(value) };
            let pointer = target.strip_prefix('#').ok_or_else(|| {
                format!("the $ref {target:?} is not fetched; bundle the document into one file")
            })?;
            let found = self.root.pointer(pointer).or_else(|| self.root.pointer(&url_decoded(pointer)));
            value = found.ok_or_else(|| format!("the $ref {target:?} leads nowhere"))?;
        }
        Err(format!("the $ref {} leads to itself", value["$ref"]))
    }

    /// Returns the shape of the field with this name.
    pub fn shape(&mut self, schema: &'d Json, name: &str, depth: usize) -> Result<Shape, String> {
        let schema = self.resolve(schema)?;
        self.size += 1;
        if depth > MAX_DEPTH || self.size > MAX_SIZE {
            return Err(format!(
                "the schema of the field {name:?} requires itself, or more than {MAX_SIZE} others"
            ));
        }

        let listed = listed_values(schema);
        if !listed.is_empty() {
            return Ok(Shape::Choice(listed));
        }
        if entries(&schema["properties"]).count() > 0 || schema["allOf"].is_array() {
            return self.object(schema, name, depth);
        }

        let variants: Vec<_> = elements(&schema["oneOf"])
            .chain(elements(&schema["anyOf"]))
            .filter(|variant| variant["type"] != "null")
            .take(if depth < OPTIONAL_DEPTH { MAX_VARIANTS } else { 1 })
            .collect();
        if let [only] = variants[..] {
            return self.shape(only, name, depth + 1);
        }
        if !variants.is_empty() {
            return self.one_of(&variants, name, depth);
        }

        // Since version 3.1, `type` may be a list.
        let kind = elements(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Json::as_str)
            .find(|kind| *kind != "null");
        Ok(match kind {
            Some("array") if depth > OPTIONAL_DEPTH + 1 => Shape::Choice(vec![json!([])]),
            Some("array") => Shape::List(Box::new(self.shape(&schema["items"], name, depth + 1)?)),
            Some("object") if depth > OPTIONAL_DEPTH || schema["additionalProperties"] == false => {
                Shape::Object(Vec::new())
            }
            Some("object") => {
                let value = self.shape(&schema["additionalProperties"], name, depth + 1)?;
                Shape::OneOf(
                    ["x", "y"].map(|key| Shape::Object(vec![Field::required(key, value.clone())])).into(),
                )
            }
            Some("file") => return Err("uploads of files are not generated".to_owned()),
            Some("boolean") => Shape::Choice(vec![true.into(), false.into()]),
            Some("integer" | "number") => numbers(schema),
            _ => strings(schema, name),
        })
    }

    /// Returns a choice among the usable variants, or the first error if none is usable.
    fn one_of(&mut self, variants: &[&'d Json], name: &str, depth: usize) -> Result<Shape, String> {
        let mut usable = Vec::new();
        let mut first_error = None;
        for variant in variants {
            match self.shape(variant, name, depth + 1) {
                Ok(shape) => usable.push(shape),
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        match first_error {
            Some(why) if usable.is_empty() => Err(why),
            _ => Ok(Shape::OneOf(usable)),
        }
    }

    /// Returns the shape of a schema with `properties` or `allOf`. Read-only properties are left out.
    fn object(&mut self, schema: &'d Json, name: &str, depth: usize) -> Result<Shape, String> {
        let mut fields = Vec::<Field>::new();
        // The first part of an `allOf` that is no object.
        let mut other = None;
        for part in elements(&schema["allOf"]) {
            match self.shape(part, name, depth + 1)? {
                Shape::Object(more) => fields.extend(more),
                shape => other = other.or(Some(shape)),
            }
        }

        for (key, property) in entries(&schema["properties"]) {
            if property["readOnly"] == true {
                continue;
            }
            let allows_optional = depth < OPTIONAL_DEPTH && self.size < OPTIONAL_SIZE;
            if is_required(schema, key) || allows_optional {
                let shape = self.shape(property, key, depth + 1)?;
                fields.retain(|field| field.name != *key);
                fields.push(Field { is_required: false, ..Field::required(key, shape) });
            }
        }
        for field in &mut fields {
            field.is_required |= is_required(schema, &field.name);
        }

        match other {
            Some(shape) if fields.is_empty() => Ok(shape),
            _ => Ok(Shape::Object(fields)),
        }
    }
}

fn url_decoded(pointer: &str) -> String {
    form_urlencoded::parse(pointer.as_bytes()).map(|(text, _)| text).collect()
}

/// Returns the values of an `enum` or a `const`. Addresses are left out, since they would lead outside the
/// test.
fn listed_values(schema: &Json) -> Vec<Json> {
    let listed = elements(&schema["enum"]).chain(schema.get("const"));
    listed
        .filter(|value| !value.is_null() && !value.to_string().contains("//"))
        .take(MAX_LISTED)
        .cloned()
        .collect()
}

/// Returns whether the schema of an object, or a part of its `allOf`, requires a field.
fn is_required(schema: &Json, key: &str) -> bool {
    let parts = elements(&schema["allOf"]).chain([schema]);
    parts.flat_map(|part| elements(&part["required"])).any(|required| required == key)
}

fn bound(schema: &Json, key: &str) -> Option<i64> {
    schema[key].as_f64().map(|number| number as i64)
}

/// Returns the two smallest positive integers that a schema allows, but none above its maximum.
fn numbers(schema: &Json) -> Shape {
    // `exclusiveMinimum` is a number since version 3.1. Before, it was a flag for `minimum`.
    let minimum = match (bound(schema, "exclusiveMinimum"), bound(schema, "minimum")) {
        (Some(excluded), _) => excluded.saturating_add(1),
        (None, Some(excluded)) if schema["exclusiveMinimum"] == true => excluded.saturating_add(1),
        (None, Some(minimum)) => minimum,
        (None, None) => 1,
    };
    let maximum = bound(schema, "maximum").unwrap_or(i64::MAX);

    let first = minimum.max(1);
    let second = first.saturating_add(1);
    Shape::Scalar(vec![first.min(maximum).into(), second.min(maximum).into()])
}

fn either(one: &str, other: &str) -> Shape {
    Shape::Choice(vec![one.into(), other.into()])
}

/// Returns the values of a string field, chosen by its format and by the last word of its name.
fn strings(schema: &Json, name: &str) -> Shape {
    let format = schema["format"].as_str().unwrap_or_default();
    let last = words(name).pop().unwrap_or_default();
    match (format, &*last) {
        // The checker leaves out the times before 2090.
        ("date-time", _) => return either("2098-01-01T00:00:00Z", "2099-01-01T00:00:00Z"),
        ("date", _) => return either("2098-01-01", "2099-01-01"),
        ("byte", _) => return either("YQ==", "Yg=="),
        ("uuid" | "uuid4", _) => return Shape::Scalar(texts("00000000-0000-4000-8000-", "")),
        // This domain accepts no mail (RFC 2606), and validators refuse the other reserved ones.
        ("email", _) | (_, "email") => return Shape::Choice(texts("", "@example.com")),
        ("uri" | "url" | "iri", _)
        | (_, "url" | "uri" | "endpoint" | "webhook" | "website" | "callback" | "addr") => {
            return Shape::Choice(texts("http://${node}/", ""));
        }
        ("hostname" | "ipv4" | "ipv6", _) | (_, "host" | "hostname" | "ip") => {
            return Shape::Choice(vec!["${ip}".into()]);
        }
        _ => {}
    }

    let min_length = schema["minLength"].as_u64().unwrap_or(0).min(999);
    let padding = "x".repeat(min_length.saturating_sub(TEXT_LENGTH) as usize);
    let mut values = if schema["maxLength"].as_u64().is_some_and(|length| length < TEXT_LENGTH) {
        vec!["a".into(), "b".into()]
    } else {
        texts("", &padding)
    };
    // An example may have a format that the schema omits. But it must be no address, and no name that other
    // spaces use too.
    let example =
        [&schema["example"], &schema["examples"][0], &schema["default"]].into_iter().find_map(Json::as_str);
    let is_name = ["name", "username", "id", "key", "slug", "title"].contains(&&*last);
    if let Some(example) = example
        && !is_name
        && example.chars().all(|c| c.is_ascii_alphanumeric() || "#+-_* ".contains(c))
    {
        values.push(example.into());
    }
    Shape::Scalar(values)
}
