//! Gives each schema a tiny domain of values, so that requests collide.

use crate::api::ids::words;
use crate::api::operation::{Field, Shape, texts};
use serde_json::{Value as Json, json};

/// The depth from which optional fields are left out, and the one at which a schema counts as endless.
const OPTIONAL_DEPTH: usize = 4;
const MAX_DEPTH: usize = 24;

/// The number of schemas of one operation from which optional fields are left out, and the largest one.
const OPTIONAL_SIZE: usize = 500;
const MAX_SIZE: usize = 5_000;

/// Reads the schemas of one operation.
pub struct Schemas<'d> {
    root: &'d Json,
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
            let decoded = || String::from_iter(form_urlencoded::parse(pointer.as_bytes()).map(|it| it.0));
            let found = self.root.pointer(pointer).or_else(|| self.root.pointer(&decoded()));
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

        // A listed address would lead outside the test.
        let listed = elements(&schema["enum"]).chain(schema.get("const"));
        let listed = Vec::from_iter(
            listed.filter(|it| !it.is_null() && !it.to_string().contains("//")).take(6).cloned(),
        );
        let kind = elements(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Json::as_str)
            .find(|it| *it != "null");
        let variants =
            elements(&schema["oneOf"]).chain(elements(&schema["anyOf"])).filter(|it| it["type"] != "null");
        let variants = Vec::from_iter(variants.take(if depth < OPTIONAL_DEPTH { 8 } else { 1 }));

        Ok(match kind {
            _ if !listed.is_empty() => Shape::Choice(listed),
            _ if entries(&schema["properties"]).count() > 0 || schema["allOf"].is_array() => {
                self.object(schema, name, depth)?
            }
            _ if variants.len() == 1 => self.shape(variants[0], name, depth + 1)?,
            _ if !variants.is_empty() => {
                let (usable, others): (Vec<_>, Vec<_>) =
                    variants.iter().map(|it| self.shape(it, name, depth + 1)).partition(Result::is_ok);
                Shape::OneOf(
                    if usable.is_empty() { others } else { usable }.into_iter().collect::<Result<_, _>>()?,
                )
            }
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

    fn object(&mut self, schema: &'d Json, name: &str, depth: usize) -> Result<Shape, String> {
        let mut fields = Vec::<Field>::new();
        let mut other = None;
        for part in elements(&schema["allOf"]) {
            match self.shape(part, name, depth + 1)? {
                Shape::Object(more) => fields.extend(more),
                shape => other = other.or(Some(shape)),
            }
        }

        let parts = || elements(&schema["allOf"]).chain([schema]);
        let is_required = |key: &str| parts().flat_map(|it| elements(&it["required"])).any(|it| it == key);
        for (key, property) in entries(&schema["properties"]).filter(|(_, it)| it["readOnly"] != true) {
            if is_required(key) || depth < OPTIONAL_DEPTH && self.size < OPTIONAL_SIZE {
                let shape = self.shape(property, key, depth + 1)?;
                fields.retain(|it| it.name != *key);
                fields.push(Field { is_required: false, ..Field::required(key, shape) });
            }
        }
        for field in &mut fields {
            field.is_required |= is_required(&field.name);
        }
        Ok(other.filter(|_| fields.is_empty()).unwrap_or(Shape::Object(fields)))
    }
}

fn numbers(schema: &Json) -> Shape {
    let bound = |key: &str| schema[key].as_f64().map(|it| it as i64);
    let above = bound("exclusiveMinimum").or(bound("minimum").filter(|_| schema["exclusiveMinimum"] == true));
    let least = above.map(|it| it.saturating_add(1)).or(bound("minimum")).unwrap_or(1).max(1);
    Shape::Scalar(
        [least, least.saturating_add(1)].map(|it| it.min(bound("maximum").unwrap_or(i64::MAX)).into()).into(),
    )
}

fn strings(schema: &Json, name: &str) -> Shape {
    let both = |one: &str, other: &str| Shape::Choice(vec![one.into(), other.into()]);
    let format = schema["format"].as_str().unwrap_or_default();
    let last = words(name).pop().unwrap_or_default();
    match (format, &*last) {
        // The checker leaves out the times before 2090.
        ("date-time", _) => return both("2098-01-01T00:00:00Z", "2099-01-01T00:00:00Z"),
        ("date", _) => return both("2098-01-01", "2099-01-01"),
        ("byte", _) => return both("YQ==", "Yg=="),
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

    let padding = "x".repeat(schema["minLength"].as_u64().unwrap_or(0).min(999).saturating_sub(12) as usize);
    let mut values = if schema["maxLength"].as_u64().is_some_and(|it| it < 12) {
        vec!["a".into(), "b".into()]
    } else {
        texts("", &padding)
    };
    // An example may have a format that the schema omits. But it must be no address, and no name that other
    // spaces use too.
    let is_harmless =
        |text: &&str| text.chars().all(|it| it.is_ascii_alphanumeric() || "#+-_* ".contains(it));
    let example =
        [&schema["example"], &schema["examples"][0], &schema["default"]].into_iter().find_map(Json::as_str);
    let is_name = ["name", "username", "id", "key", "slug", "title"].contains(&&*last);
    values.extend(example.filter(|it| is_harmless(it) && !is_name).map(Json::from));
    Shape::Scalar(values)
}
