//! Decides which objects the operations of an interface name, by their paths.
//!
//! `POST /lists` creates the objects at `/lists/{}`. So the parameter of `PUT /lists/{item_id}` is the id of
//! a list, whatever its name. Two writes of one object can race, which makes them a pair that a run must try.

use super::ids::{self, Reference};
use super::operation::{Encoding, Field, Operation, Part, Shape, Source, path_pattern};
use std::collections::{BTreeMap, BTreeSet};

/// The shortest name of a field that is compared with the endings of the names of collections.
const MIN_ENDING: usize = 4;

/// An operation that may create objects.
struct Creator {
    name: String,
    path: String,
    kind: String,
}

/// Gives each field of these operations the creator that its path or its name suggests, unless a link has
/// given it one. `writes` are the names of all writes.
pub fn find_sources(operations: &mut [Operation], writes: &[String]) {
    let posts = writes.iter().filter(|name| name.starts_with("POST "));
    let creators: Vec<Creator> = posts
        .filter_map(|name| {
            Some(Creator { name: name.clone(), path: path_pattern(name), kind: ids::created_by(name)? })
        })
        .filter(|creator| !creator.path.ends_with("{}"))
        .collect();

    for operation in operations {
        let path = operation.path();
        let mut before = String::new();
        let mut of_path = None;
        for part in &mut operation.parts {
            match part {
                Part::Text(text) => before += text,
                Part::Value(field, Encoding::Segment | Encoding::Hole) if field.collection.is_some() => {
                    let collection = path_pattern(&before);
                    let creator = creators.iter().find(|creator| creator.path == collection);
                    field.source = field.source.take().or(creator.map(Creator::source));
                    of_path.clone_from(&field.source);
                    before += "{}";
                }
                Part::Value(field, _) => {
                    find_by_name(field, &path, &creators);
                    // The `id` in the body of an update is that of the object in its path.
                    if let Shape::Object(fields) = &mut field.shape
                        && path.ends_with("{}")
                        && let Some(id) = fields.iter_mut().find(|field| field.name == "id")
                    {
                        id.source = id.source.take().or(of_path.clone());
                    }
                    before += "{}";
                }
            }
        }
    }
}

impl Creator {
    fn source(&self) -> Source {
        Source { operation: self.name.clone(), pointer: None }
    }
}

/// Gives a field of an operation at `path`, and the fields within it, the creator with the nearest path among
/// those that have its name. So `category` in `POST /measurement` names a `/measurement-category`.
fn find_by_name(field: &mut Field, path: &str, creators: &[Creator]) {
    let reference = Reference::of(field);
    let resource = path.rsplit('/').find(|segment| *segment != "{}").map(|name| ids::words(name).concat());
    let mut kinds = reference.kinds.clone();
    if reference.is_id || may_be_id(&field.shape) {
        // `resource` is the last literal segment of the path. It is tried first as a prefix of the kind.
        let compound = kinds.first().map(|kind| resource.unwrap_or_default() + kind);
        kinds.splice(0..0, compound);
    }

    // Failing that, `plan` names a `/nutritionplan`.
    if may_be_id(&field.shape)
        && let Some(name) = reference.kinds.first().filter(|name| name.len() >= MIN_ENDING)
    {
        let longer = creators.iter().filter(|creator| creator.kind.ends_with(name));
        kinds.extend(longer.map(|creator| creator.kind.clone()));
    }

    if field.source.is_none() {
        let common =
            |creator: &&Creator| creator.path.bytes().zip(path.bytes()).take_while(|(a, b)| a == b).count();
        let nearest = kinds.iter().find_map(|kind| {
            let mut of_kind: Vec<&Creator> =
                creators.iter().filter(|creator| creator.kind == *kind).collect();
            // A creator below another object, such as `POST /issues/{}/labels`, often only attaches one.
            of_kind.sort_by_key(|creator| (creator.path.matches("{}").count(), usize::MAX - common(creator)));
            of_kind.first().copied()
        });
        field.source = nearest.map(Creator::source);
    }
    find_within(&mut field.shape, path, creators);
}

fn find_within(shape: &mut Shape, path: &str, creators: &[Creator]) {
    match shape {
        Shape::Object(fields) | Shape::Sequence(fields) => {
            for field in fields {
                find_by_name(field, path, creators);
            }
        }
        Shape::OneOf(shapes) => {
            for shape in shapes {
                find_within(shape, path, creators);
            }
        }
        Shape::List(shape) | Shape::WithSpares(shape, _) => find_within(shape, path, creators),
        Shape::Scalar(_) | Shape::Choice(_) => {}
    }
}

/// Returns whether the values of a shape are numbers or UUIDs.
fn may_be_id(shape: &Shape) -> bool {
    match shape {
        Shape::Scalar(values) => {
            values.first().is_some_and(|value| value.is_number() || ids::is_made_up_uuid(value))
        }
        Shape::List(shape) | Shape::WithSpares(shape, _) => may_be_id(shape),
        _ => false,
    }
}

/// Returns the paths of the objects that a write changes or needs: that of the last parameter in its path,
/// and those of its required fields.
fn objects_of(write: &Operation) -> BTreeSet<String> {
    let path = write.path();
    let mut objects = BTreeSet::new();
    objects.extend(path.rfind("{}").map(|start| path[..start + 2].to_owned()));
    for part in &write.parts {
        if let Part::Value(Field { shape: Shape::Object(fields), .. }, Encoding::Json | Encoding::Form("")) =
            part
        {
            let sources =
                fields.iter().filter(|field| field.is_required).filter_map(|field| field.source.as_ref());
            objects.extend(sources.map(|source| path_pattern(&source.operation) + "/{}"));
        }
    }
    objects
}

/// Returns the indexes of each two different writes that can meet in one object.
pub fn pairs(writes: &[Operation]) -> Vec<[usize; 2]> {
    // Two creations of different kinds only share their parent, which neither changes.
    let paths: BTreeSet<String> = writes.iter().map(Operation::path).collect();
    let is_creation =
        |write: &Operation| write.name.starts_with("POST ") && paths.contains(&(write.path() + "/{}"));
    let creations: Vec<bool> = writes.iter().map(is_creation).collect();

    let mut by_object = BTreeMap::<String, Vec<usize>>::new();
    let mut pairs = Vec::new();
    for (other, write) in writes.iter().enumerate() {
        let mut earlier = BTreeSet::new();
        for object in objects_of(write) {
            let of_object = by_object.entry(object).or_default();
            earlier.extend(of_object.iter().copied());
            of_object.push(other);
        }
        earlier.retain(|one| !creations[*one] || !creations[other]);
        pairs.extend(earlier.into_iter().map(|one| [one, other]));
    }
    pairs
}
