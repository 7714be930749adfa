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
}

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

    pub fn optional_fields(&self) -> usize {
        self.fields().filter(|field| !field.is_required).count()
    }

    /// Returns the number of decisions that make one of its requests. An operation with more of them needs
    /// more tries.
    pub fn decisions(&self) -> usize {
        self.fields().map(|field| field.shape.decisions()).sum()
    }
}

impl Shape {
    fn decisions(&self) -> usize {
        match self {
            Shape::Scalar(values) | Shape::Choice(values) => (values.len() > 1).into(),
            Shape::Object(fields) | Shape::Sequence(fields) => {
                fields.iter().map(|field| usize::from(!field.is_required) + field.shape.decisions()).sum()
            }
            Shape::List(element) => element.decisions(),
            Shape::OneOf(shapes) => 1 + shapes.iter().map(Shape::decisions).sum::<usize>(),
        }
    }
}

impl Field {
    pub fn required(name: &str, shape: Shape) -> Field {
        Field { name: name.to_owned(), shape, is_required: true, collection: None }
    }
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
