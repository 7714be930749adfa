//! The common form of operations from OpenAPI documents, Redis command tables and templates.
//!
//! An [`Operation`] is a sequence of literal texts and fields. The [`Shape`] of a field says which values it
//! can take, and the [`Encoding`] says how a value is written into the request.

use serde_json::Value as Json;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default)]
pub struct Operation {
    /// Such as `PATCH /issues/{id}` or `XADD`.
    pub name: String,
    pub parts: Vec<Part>,
    /// The Redis data type to which the operation applies, such as `list`; empty if it applies to all.
    pub group: String,
    /// What precedes its path, if it has a server of its own.
    pub base: Option<String>,
}

/// A piece of the text of a request.
#[derive(Debug, Clone)]
pub enum Part {
    Text(String),
    Value(Field, Encoding),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// A parameter in a path, which is escaped.
    Segment,
    /// A hole of a template, which is not.
    Hole,
    /// The fields of an object as `a=1&b=2`, after this text.
    Form(&'static str),
    Json,
    /// The fields of an object as ` Name:value`.
    Headers,
    /// Each value as a word of a command.
    Words,
}

#[derive(Debug, Clone)]
pub struct Field {
    pub name: String,
    pub shape: Shape,
    pub is_required: bool,
    /// For a parameter in a path, the segment before it: `issues` for `/issues/{id}`.
    pub collection: Option<String>,
    /// Where its value comes from, if more than its name shows that.
    pub source: Option<Source>,
}

/// The operation whose answers have the values of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub operation: String,
    /// What selects the value in an answer, if a link of the document says that.
    pub pointer: Option<String>,
}

/// Stands for the current `ETag` of the object that a write changes, until a step has read that tag.
pub const CURRENT_TAG: &str = "${etag}";

#[derive(Debug, Clone)]
pub enum Shape {
    /// One of these values, unless the field names an object that an earlier request has created.
    Scalar(Vec<Json>),
    /// One of these values.
    Choice(Vec<Json>),
    Object(Vec<Field>),
    /// Fields whose order matters.
    Sequence(Vec<Field>),
    List(Box<Shape>),
    OneOf(Vec<Shape>),
    /// The first shape, or else these values if an operation keeps failing.
    WithSpares(Box<Shape>, Vec<Json>),
}

/// The included operations of a description.
#[derive(Debug, Clone, Default)]
pub struct Described {
    pub writes: Vec<Operation>,
    pub reads: Vec<Operation>,
    /// The operations that cannot be generated, with the reasons.
    pub skipped: BTreeMap<String, String>,
    /// What precedes each path.
    pub base: String,
}

impl Operation {
    /// Returns its parameters, and the outermost fields of its body.
    pub fn fields(&self) -> impl Iterator<Item = &Field> {
        self.parts.iter().flat_map(|part| match part {
            Part::Text(_) => &[],
            Part::Value(Field { shape: Shape::Object(fields), .. }, _) => &fields[..],
            Part::Value(field, _) => std::slice::from_ref(field),
        })
    }

    /// Returns its required fields, also within objects and lists, and with `with_optional` the optional ones
    /// of its outermost objects.
    pub fn fields_at_any_depth(&self, with_optional: bool) -> Vec<&Field> {
        let mut all: Vec<&Field> = self.fields().filter(|field| with_optional || field.is_required).collect();
        let mut open: Vec<&Shape> =
            all.iter().filter(|field| field.is_required).map(|field| &field.shape).collect();
        while let Some(shape) = open.pop() {
            match shape {
                Shape::Object(fields) => {
                    for field in fields.iter().filter(|field| field.is_required) {
                        all.push(field);
                        open.push(&field.shape);
                    }
                }
                Shape::List(element) => open.push(element),
                Shape::OneOf(shapes) => open.extend(shapes.first()),
                _ => {}
            }
        }
        all
    }

    /// Returns the number of optional fields in its body. Those of a query mostly filter.
    pub fn optional_fields(&self) -> usize {
        let bodies = self.parts.iter().filter_map(|part| match part {
            Part::Value(field, Encoding::Json | Encoding::Form("")) => Some(&field.shape),
            _ => None,
        });
        bodies.map(Shape::optional_fields).sum()
    }

    /// Returns its path without a query, and with `{}` for each parameter.
    pub fn path(&self) -> String {
        path_pattern(&self.name)
    }

    /// Returns the number of decisions that make one of its requests. An operation with more of them needs
    /// more tries.
    pub fn decisions(&self) -> usize {
        self.fields().map(|field| field.shape.decisions()).sum()
    }
}

impl Shape {
    fn optional_fields(&self) -> usize {
        match self {
            Shape::Object(fields) => fields.iter().filter(|field| !field.is_required).count(),
            Shape::OneOf(shapes) => shapes.iter().map(Shape::optional_fields).max().unwrap_or(0),
            _ => 0,
        }
    }

    fn decisions(&self) -> usize {
        match self {
            Shape::Scalar(values) | Shape::Choice(values) => (values.len() > 1).into(),
            Shape::Object(fields) | Shape::Sequence(fields) => {
                fields.iter().map(|field| usize::from(!field.is_required) + field.shape.decisions()).sum()
            }
            Shape::List(element) | Shape::WithSpares(element, _) => element.decisions(),
            Shape::OneOf(shapes) => 1 + shapes.iter().map(Shape::decisions).sum::<usize>(),
        }
    }
}

impl Field {
    pub fn required(name: &str, shape: Shape) -> Field {
        Field { name: name.to_owned(), shape, is_required: true, collection: None, source: None }
    }
}

/// Returns the path in the name of an operation without a query, and with `{}` for each parameter.
pub fn path_pattern(operation: &str) -> String {
    let path = operation.split([' ', '?', '#']).nth(1).unwrap_or_default().trim_end_matches('/');
    let segments = path.split('/').map(|segment| if segment.contains('{') { "{}" } else { segment });
    segments.collect::<Vec<_>>().join("/")
}

/// Returns whether a server executes only one of the requests that have the same value in this header.
pub fn is_idempotency_key(header: &str) -> bool {
    let name = header.to_lowercase();
    name.contains("idempoten") || name.ends_with("request-id")
}

/// Returns two texts that occur only in their space, so that they can be unique names.
pub fn texts(before: &str, after: &str) -> Vec<Json> {
    ["a", "b"].map(|letter| format!("{before}{}{letter}{after}", checkers::own_model::SPACE).into()).into()
}

/// Returns the last segment of a path that ends before a parameter.
pub fn collection(before: &str) -> Option<String> {
    let segment = before.strip_suffix('/')?.rsplit('/').next()?;
    if segment.is_empty() || segment.contains([' ', '}']) {
        return None;
    }
    Some(segment.to_owned())
}
