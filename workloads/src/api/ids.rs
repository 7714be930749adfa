//! Finds the ids for a request in earlier answers, by the names of fields and paths.
//!
//! The name of a field suggests a *kind* of object, and the field of that object to use: `label_id` suggests
//! the `id` of a `label`. The name of an operation suggests the kind that it creates: `POST /labels` creates
//! a `label`. A match is returned as a *symbol* such as `${3/id}`, the field `id` of the answer to step 3, so
//! that the request can be repeated with the ids of another space.

use super::Pattern;
use super::operation::{Field, Source};
use checkers::own_model::Answer;
use checkers::own_model::values::{self, COOKIE, LOCATION, ONLY};
use serde_json::Value as Json;
use std::collections::VecDeque;

/// A request of a space that has succeeded.
#[derive(Debug, Clone)]
pub struct Made {
    pub step: u32,
    pub operation: String,
    /// The body of the answer, as [`Answer::json`] returns it.
    pub answer: Json,
    /// The id in the header `Location`.
    pub location: Option<Json>,
    /// The names of the cookies that the answer sets.
    cookies: Vec<String>,
}

impl Made {
    pub fn new(step: u32, operation: &str, answer: &Answer, space: &str) -> Made {
        let location = answer.id_in_location().map(Json::from);
        let cookies = values::cookies([answer]).into_keys().map(str::to_owned).collect();
        Made { step, operation: operation.to_owned(), answer: answer.json(space), location, cookies }
    }

    /// Returns whether the answer has anything that can identify a new object.
    pub fn has_id(&self) -> bool {
        find_id(self, &KEY_WORDS.map(str::to_owned)).is_some()
    }
}

/// Returns whether a value is one of the UUIDs that are generated for a schema.
pub fn is_made_up_uuid(value: &Json) -> bool {
    value.as_str().is_some_and(|text| text.starts_with(MADE_UP_UUID))
}

/// How a generated UUID begins. The name of the space ends it.
pub const MADE_UP_UUID: &str = "00000000-0000-4000-8000-";

/// Returns a value as it stands in a path or a command.
pub fn plain(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the words of a name such as `labelIds`, in the singular.
pub fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut was_lower = false;
    for character in name.chars() {
        if was_lower && character.is_uppercase() {
            spaced.push(' ');
        }
        was_lower = character.is_lowercase();
        spaced.push(if character.is_alphanumeric() { character.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(singular).collect()
}

fn singular(word: &str) -> String {
    match word.strip_suffix("ies") {
        Some(stem) => format!("{stem}y"),
        None => word.trim_end_matches('s').to_owned(),
    }
}

/// Returns the kind of object that an operation may create: `label` for `POST /labels`, `POST /labels/create`
/// and `POST /labels/{name}`.
pub fn created_by(operation: &str) -> Option<String> {
    let target = operation.strip_prefix("POST ").or(operation.strip_prefix("PUT "))?;
    let path = target.split(['?', '#']).next()?;

    let mut segments = path.rsplit('/');
    let ends_with_name = operation.starts_with("POST") && path.ends_with('}');
    if ends_with_name {
        segments.next();
    }
    let last = segments.find(|segment| !["", "create", "new", "add"].contains(segment))?;
    if last.contains('{') { None } else { Some(words(last).concat()) }
}

/// The last words of names that identify an object.
const KEY_WORDS: [&str; 8] = ["id", "uuid", "uid", "pk", "name", "slug", "key", "number"];

/// What the name of a field says about its value.
pub struct Reference {
    /// The kinds of objects that it may name, the likeliest first.
    pub kinds: Vec<String>,
    /// The fields of such an object that may have the value, the likeliest first.
    keys: Vec<String>,
    /// Whether only the server can choose the value.
    pub is_id: bool,
    source: Option<Source>,
}

impl Reference {
    pub fn of(field: &Field) -> Reference {
        let mut words = words(&field.name);
        let whole = words.concat();
        let key = words.pop_if(|last| KEY_WORDS.contains(&last.as_str()));
        let is_id =
            key.as_ref().is_some_and(|key| key.ends_with("id") || key == "pk") || whole.ends_with("token");

        let mut kinds: Vec<String> =
            field.source.iter().filter_map(|source| created_by(&source.operation)).collect();
        if let Some(collection) = &field.collection {
            kinds.push(self::words(collection).concat());
        }
        // `parent_task_id` names a parent task or a task. Without a key word, only the whole name counts.
        let endings = (0..words.len()).map(|from| words[from..].concat());
        kinds.extend(endings.take(if key.is_some() { words.len() } else { 1 }));

        let usual: &[&str] = match &key {
            None if whole == "index" => &["number"],
            None => &["id", "uuid", "name"],
            Some(_) if is_id => &["id", "uuid"],
            Some(_) => &[],
        };
        let mut keys = vec![whole];
        if let Some(key) = key {
            keys.push(key);
        }
        keys.extend(usual.iter().map(|&name| name.to_owned()));
        Reference { kinds, keys, is_id, source: field.source.clone() }
    }

    /// Returns the symbols of the values that the field may mean, the oldest first. The first of these with a
    /// value counts: the field's source, the creations of each kind, any answer with a field of its name,
    /// the latest cookie of its name.
    pub fn among(&self, made: &[Made]) -> Vec<String> {
        let mut kinds = &self.kinds[..];
        if let Some(Source { operation, pointer }) = &self.source {
            let creations = made.iter().filter(|request| request.operation == *operation);
            let found = match pointer {
                Some(pointer) => {
                    creations.map(|request| format!("${{{}/{pointer}}}", request.step)).collect()
                }
                None => symbols(creations, &self.keys),
            };
            if !found.is_empty() || pointer.is_some() {
                return found;
            }
            // Another operation may create such objects too, but an object of another kind is no substitute.
            kinds = &kinds[..kinds.len().min(1)];
        }

        for kind in kinds {
            let creations =
                made.iter().filter(|request| created_by(&request.operation).as_ref() == Some(kind));
            let found = symbols(creations, &self.keys);
            if !found.is_empty() {
                return found;
            }
        }

        // Any answer may have a `run_id` or a `token`. Names as short as `id` or `uuid` are too ambiguous.
        if self.is_id && self.keys[0].len() > 4 {
            let found = made.iter().filter_map(|request| find_in_body(request, &self.keys[..1]));
            let found = distinct(found.filter(|(pointer, _)| !pointer.ends_with('/')));
            if !found.is_empty() {
                return found;
            }
        }
        let of_cookie = made.iter().rev().find_map(|Made { step, cookies, .. }| {
            let name = cookies.iter().find(|name| is_spelling_of(name, &self.keys[0]))?;
            Some(format!("${{{step}/{COOKIE}{name}}}"))
        });
        of_cookie.into_iter().collect()
    }
}

/// Returns the symbols of a field in the answers to some operations. It may be nested, or be a path such as
/// `run.info.id`.
pub fn named(made: &[Made], operations: &Pattern, field: &str) -> Vec<String> {
    let made = made.iter().filter(|request| operations.0.is_match(&request.operation));
    let path = field.trim_start_matches(['/', '.']);
    if !field.contains(['.', '/']) {
        return symbols(made, &[words(field).concat()]);
    }
    let pointer = format!("/{}", path.replace('.', "/"));
    // The only element of a list has no index in `answer`.
    let is_there = |answer: &Json| {
        [pointer.clone(), pointer.replace("/0", &format!("/{ONLY}"))]
            .iter()
            .any(|at| answer.pointer(at).is_some())
    };
    made.filter(|request| is_there(&request.answer))
        .map(|request| format!("${{{}{pointer}}}", request.step))
        .collect()
}

/// Returns a symbol for each different value that answers have in the outermost field with one of these
/// names.
fn symbols<'m>(made: impl Iterator<Item = &'m Made>, keys: &[String]) -> Vec<String> {
    distinct(made.filter_map(|request| find_id(request, keys)))
}

/// Returns a symbol for the first pointer of each value.
fn distinct<'m>(found: impl Iterator<Item = (String, &'m Json)>) -> Vec<String> {
    let mut symbols = Vec::new();
    let mut values = Vec::new();
    for (pointer, value) in found {
        if !values.contains(&value) {
            symbols.push(format!("${{{pointer}}}"));
            values.push(value);
        }
    }
    symbols
}

/// Returns the pointer and the value of an id in the body of an answer, or else in its `Location`.
fn find_id<'m>(made: &'m Made, keys: &[String]) -> Option<(String, &'m Json)> {
    find_in_body(made, keys).or_else(|| Some((format!("{}/{LOCATION}", made.step), made.location.as_ref()?)))
}

/// Searches an answer breadth first for an id with one of these names. Returns its pointer, which begins with
/// the step, and its value. An answer may also be an id itself.
fn find_in_body<'m>(Made { step, answer, .. }: &'m Made, keys: &[String]) -> Option<(String, &'m Json)> {
    if can_be_id(answer) {
        return Some((format!("{step}/"), answer));
    }

    let mut objects = VecDeque::from([(step.to_string(), answer)]);
    while let Some((pointer, object)) = objects.pop_front() {
        let Some(fields) = object.as_object() else { continue };
        // A symbol cannot express a name with these characters, and the order of a list may vary.
        let fields = fields
            .iter()
            .filter(|(name, _)| !name.contains(['/', '}', '~']) && name.parse::<usize>().is_err());
        if let Some(id) = object.get(ONLY).filter(|id| can_be_id(id) && pointer == step.to_string()) {
            return Some((format!("{pointer}/{ONLY}"), id));
        }

        for key in keys {
            for (name, value) in fields.clone() {
                if can_be_id(value) && is_spelling_of(name, key) {
                    return Some((format!("{pointer}/{name}"), value));
                }
            }
        }
        for (name, value) in fields {
            if value.is_object() {
                objects.push_back((format!("{pointer}/{name}"), value));
            }
        }
    }
    None
}

fn can_be_id(value: &Json) -> bool {
    value.is_number() || value.as_str().is_some_and(|text| !text.is_empty())
}

/// Returns whether a name such as `run_id` or `runId` spells a key such as `runid`.
fn is_spelling_of(name: &str, key: &str) -> bool {
    // The lengths are a cheap first test. They allow for three separators or plural endings.
    name.len() >= key.len() && name.len() <= key.len() + 3 && words(name).concat() == key
}
