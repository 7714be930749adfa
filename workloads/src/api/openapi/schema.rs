//! Converts JSON schemas to [`Shape`]s, each with a tiny domain of values, so that requests collide.
//!
//! Schemas may be huge or recursive, so optional fields are left out beyond a certain depth and size.

use super::{files, scalars};
use crate::api::operation::{Field, Shape};
use crate::api::symbols::url_decoded;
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

/// The largest number of elements of a list.
const MAX_ELEMENTS: u64 = 10;

/// The estimated memory of the shape of one schema, in bytes.
const MEMORY_OF_SCHEMA: usize = 400;
/// The longest value of an `enum` that is used, and the number of values that are examined.
const LONGEST_LISTED: usize = 1_000;
const EXAMINED: usize = 100;

/// Reads the schemas of one operation.
pub struct Schemas<'d> {
    pub root: &'d Json,
    /// The number of schemas read so far.
    size: usize,
    /// The estimated memory of their shapes, in bytes.
    pub memory: usize,
}

pub fn entries(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}

pub fn elements(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

impl<'d> Schemas<'d> {
    pub fn new(root: &'d Json) -> Schemas<'d> {
        Schemas { root, size: 0, memory: 0 }
    }

    /// Follows `$ref`, but only within the document.
    pub fn resolve(&self, mut value: &'d Json) -> Result<&'d Json, String> {
        for _ in 0..MAX_DEPTH {
            let Some(target) = value["$ref"].as_str() else { return Ok(value) };
            let pointer = target.strip_prefix('#').ok_or_else(|| {
                format!("the $ref {target:?} is not fetched; only files below the folder of a local document are read")
            })?;
            let found = self.root.pointer(pointer).or_else(|| self.root.pointer(&url_decoded(pointer)));
            if let Some(why) = files::error_of(self.root, pointer) {
                return Err(why.to_owned());
            }
            value = found.ok_or_else(|| format!("the $ref {target:?} leads nowhere"))?;
        }
        Err(format!("the $ref {} leads to itself", value["$ref"]))
    }

    /// Returns the shape of the field with this name.
    pub fn shape(&mut self, schema: &'d Json, name: &str, depth: usize) -> Result<Shape, String> {
        let schema = self.count(schema, name, depth)?;
        let listed = listed_values(schema);
        if !listed.is_empty() {
            self.memory += listed.iter().filter_map(Json::as_str).map(str::len).sum::<usize>();
            return Ok(Shape::Choice(listed));
        }

        let is_object = entries(&schema["properties"]).count() > 0 || schema["allOf"].is_array();
        let variants = self.variants(schema, depth);
        match &variants[..] {
            [] if is_object => return self.object(schema, name, depth),
            [] => {}
            [(only, None)] if !is_object => return self.shape(only, name, depth + 1),
            _ => return self.one_of(schema, &variants, name, depth),
        }

        // Since version 3.1, `type` may be a list.
        let kind = elements(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Json::as_str)
            .find(|kind| *kind != "null");
        Ok(match kind {
            Some("array") if depth > OPTIONAL_DEPTH + 1 => Shape::Choice(vec![json!([])]),
            Some("array") => match schema["minItems"].as_u64().unwrap_or(1).min(MAX_ELEMENTS) {
                0 | 1 => Shape::List(Box::new(self.shape(&schema["items"], name, depth + 1)?)),
                count => {
                    let elements = (0..count)
                        .map(|_| Ok(Field::required(name, self.shape(&schema["items"], name, depth + 1)?)));
                    Shape::Sequence(elements.collect::<Result<_, String>>()?)
                }
            },
            Some("object") if depth > OPTIONAL_DEPTH || schema["additionalProperties"] == false => {
                Shape::Object(Vec::new())
            }
            Some("object") => {
                // The schema is read for each key, so that its size counts twice.
                let mut objects = Vec::new();
                for key in ["x", "y"] {
                    let value = self.shape(&schema["additionalProperties"], name, depth + 1)?;
                    objects.push(Shape::Object(vec![Field::required(key, value)]));
                }
                Shape::OneOf(objects)
            }
            Some("file") => return Err("uploads of files are not generated".to_owned()),
            Some("boolean") => Shape::Choice(vec![true.into(), false.into()]),
            Some(kind @ ("integer" | "number")) => scalars::numbers(schema, kind == "integer"),
            _ => {
                // Compiling a pattern takes far longer than the rest, and lengths can make long values.
                let is_costly = schema.get("pattern").or(schema.get("minLength")).is_some();
                self.memory += if is_costly { 20 * MEMORY_OF_SCHEMA } else { 0 };
                scalars::strings(schema, name)
            }
        })
    }

    /// Resolves a schema, and counts it towards the limits.
    fn count(&mut self, schema: &'d Json, name: &str, depth: usize) -> Result<&'d Json, String> {
        self.size += 1;
        self.memory += MEMORY_OF_SCHEMA + name.len();
        if depth > MAX_DEPTH || self.size > MAX_SIZE {
            return Err(format!(
                "the schema of the field {name:?} requires itself, or more than {MAX_SIZE} others"
            ));
        }
        self.resolve(schema)
    }

    /// Returns the alternatives of a schema, each with its value of the discriminator if there is one. A
    /// base schema may list its alternatives only in the mapping of its discriminator.
    fn variants(&self, schema: &'d Json, depth: usize) -> Vec<Variant<'d>> {
        let listed = elements(&schema["oneOf"]).chain(elements(&schema["anyOf"]));
        // Some alternatives only say which properties are required.
        let listed = listed.filter(|variant| {
            variant["type"] != "null" && entries(variant).any(|(key, _)| key != "required")
        });
        let mut variants: Vec<Variant<'d>> =
            listed.take(MAX_VARIANTS).map(|variant| (variant, tag_of(schema, variant))).collect();
        if variants.is_empty() {
            for (tag, target) in entries(&schema["discriminator"]["mapping"]).take(MAX_VARIANTS) {
                let target = target.as_str().unwrap_or_default();
                let pointer =
                    target.strip_prefix('#').map_or(format!("/components/schemas/{target}"), str::to_owned);
                let variant = self.root.pointer(&pointer).filter(|variant| !std::ptr::eq(*variant, schema));
                variants.extend(variant.map(|variant| (variant, Some(tag.clone()))));
            }
        }
        variants.truncate(if depth < OPTIONAL_DEPTH { MAX_VARIANTS } else { 1 });
        variants
    }

    /// Returns a choice among the usable variants, or the first error if none is usable. Each also has the
    /// properties of `schema` itself.
    fn one_of(
        &mut self,
        schema: &'d Json,
        variants: &[Variant<'d>],
        name: &str,
        depth: usize,
    ) -> Result<Shape, String> {
        let mut usable = Vec::new();
        let mut first_error = None;
        for (variant, tag) in variants {
            match self.shape(variant, name, depth + 1) {
                Ok(Shape::Object(of_variant)) => {
                    let Shape::Object(mut fields) = self.object(schema, name, depth)? else { continue };
                    add_fields(&mut fields, of_variant);
                    add_tag(&mut fields, schema, tag.clone());
                    usable.push(Shape::Object(fields));
                }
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
            // The alternatives of a base schema would lead back here. A lone part only wraps a reference.
            let resolved = self.count(part, name, depth + 1)?;
            let is_wrapper = elements(&schema["allOf"]).count() == 1 && schema["properties"].is_null();
            let is_base = resolved["discriminator"].is_object() && !is_wrapper;
            let shape = if is_base {
                self.object(resolved, name, depth + 1)?
            } else {
                self.shape(part, name, depth + 1)?
            };
            match shape {
                Shape::Object(more) => add_fields(&mut fields, more),
                shape => other = other.or(Some(shape)),
            }
        }

        for (key, property) in entries(&schema["properties"]) {
            if property["readOnly"] == true
                || self.resolve(property).is_ok_and(|target| target["readOnly"] == true)
            {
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

/// An alternative of a schema, and its value of the discriminator.
type Variant<'d> = (&'d Json, Option<String>);

/// Returns the value of the discriminator of `schema` for an alternative: the key that maps to its reference,
/// or else the name of its schema.
fn tag_of(schema: &Json, variant: &Json) -> Option<String> {
    let discriminator = schema.get("discriminator")?;
    let reference = variant["$ref"].as_str()?;
    let name = reference.rsplit('/').next()?;
    let mapped =
        entries(&discriminator["mapping"]).find(|(_, target)| *target == reference || *target == name);
    Some(mapped.map_or(name, |(tag, _)| tag).to_owned())
}

/// Gives the fields of an alternative the discriminator of `schema`, with this value.
fn add_tag(fields: &mut Vec<Field>, schema: &Json, tag: Option<String>) {
    let discriminator = &schema["discriminator"];
    if let Some(name) = discriminator["propertyName"].as_str().or(discriminator.as_str())
        && let Some(tag) = tag.filter(|tag| scalars::is_harmless(tag))
    {
        // The alternative may fix the value itself.
        let is_fixed = |field: &Field| matches!(&field.shape, Shape::Choice(values) if values.len() == 1);
        let own = fields
            .iter()
            .find(|field| field.name == name && is_fixed(field))
            .map(|field| field.shape.clone());
        add_fields(fields, vec![Field::required(name, own.unwrap_or(Shape::Choice(vec![tag.into()])))]);
    }
}

/// Adds fields, which replace those with their names. A field stays required.
fn add_fields(fields: &mut Vec<Field>, more: Vec<Field>) {
    for mut field in more {
        if let Some(place) = fields.iter().position(|earlier| earlier.name == field.name) {
            field.is_required |= fields.remove(place).is_required;
        }
        fields.push(field);
    }
}

/// Returns the values of an `enum` or a `const` that may be sent.
fn listed_values(schema: &Json) -> Vec<Json> {
    let listed = elements(&schema["enum"]).chain(schema.get("const")).take(EXAMINED);
    let usable = listed.filter(|value| match value {
        Json::Null => false,
        Json::String(text) => text.len() <= LONGEST_LISTED && scalars::is_harmless(text),
        Json::Array(elements) => elements.is_empty(),
        Json::Object(fields) => fields.is_empty(),
        Json::Bool(_) | Json::Number(_) => true,
    });
    usable.take(MAX_LISTED).cloned().collect()
}

/// Returns whether the schema of an object, or a part of its `allOf`, requires a field.
fn is_required(schema: &Json, key: &str) -> bool {
    let parts = elements(&schema["allOf"]).chain([schema]);
    parts.flat_map(|part| elements(&part["required"])).any(|required| required == key)
}
