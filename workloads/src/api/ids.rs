//! Finds the ids for a request in earlier answers, by the names of fields and paths.

use super::Pattern;
use super::operation::Field;
use serde_json::Value as Json;
use std::collections::VecDeque;

/// A request of a space that has succeeded.
#[derive(Debug, Clone)]
pub struct Made {
    pub step: u32,
    pub operation: String,
    pub answer: Json,
}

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
    let singular = |word: &str| {
        word.strip_suffix("ies").map_or(word.trim_end_matches('s').to_owned(), |it| format!("{it}y"))
    };
    spaced.split_whitespace().map(singular).collect()
}

/// Returns the kind of object that an operation may create: `label` for `POST /labels`, `POST /labels/create`
/// and `POST /labels/{name}`.
pub fn created_by(operation: &str) -> Option<String> {
    let path =
        operation.strip_prefix("POST ").or(operation.strip_prefix("PUT "))?.split(['?', '#']).next()?;
    let has_name = operation.starts_with("POST") && path.ends_with('}');
    let last =
        path.rsplit('/').skip(has_name.into()).find(|it| !["", "create", "new", "add"].contains(it))?;
    if !last.contains('{') { Some(words(last).concat()) } else { None }
}

/// What the name of a field says about its value.
pub struct Reference {
    /// The kinds of objects that it may name, the likeliest first.
    pub kinds: Vec<String>,
    /// The fields of such an object that may have the value, the likeliest first.
    keys: Vec<String>,
    /// Whether only the server can choose the value.
    pub is_id: bool,
}

impl Reference {
    pub fn of(field: &Field) -> Reference {
        let mut words = words(&field.name);
        let whole = words.concat();
        let key =
            words.pop_if(|it| ["id", "uuid", "uid", "pk", "name", "slug", "key", "number"].contains(&&**it));
        let is_id =
            key.as_ref().is_some_and(|it| it.ends_with("id") || it == "pk") || whole.ends_with("token");

        // `parent_task_id` names a task.
        let endings = (0..words.len()).map(|from| words[from..].concat()).take(if key.is_some() {
            words.len()
        } else {
            1
        });
        let kinds = field.collection.iter().map(|it| self::words(it).concat()).chain(endings).collect();
        let usual: &[&str] = match &key {
            None if whole == "index" => &["number"],
            None => &["id", "uuid", "name"],
            Some(_) if is_id => &["id", "uuid"],
            Some(_) => &[],
        };
        Reference {
            kinds,
            is_id,
            keys: [whole].into_iter().chain(key).chain(usual.iter().map(|it| (*it).to_owned())).collect(),
        }
    }

    /// Returns the symbols of the values that it may mean, the oldest first.
    pub fn among(&self, made: &[Made]) -> Vec<String> {
        let of_kind = |kind: &String| {
            symbols(made.iter().filter(|it| created_by(&it.operation).as_ref() == Some(kind)), &self.keys)
        };
        match self.kinds.iter().map(of_kind).find(|it| !it.is_empty()) {
            // Any answer may have a `run_id` or a `token`.
            None if self.is_id && self.keys[0].len() > 4 => {
                symbols(made.iter().filter(|it| it.answer.is_object()), &self.keys[..1])
            }
            found => found.unwrap_or_default(),
        }
    }
}

/// Returns the symbols of a field in the answers to some operations. It may be nested, or be a path such as
/// `run.info.id`.
pub fn named(made: &[Made], operations: &Pattern, field: &str) -> Vec<String> {
    let made = made.iter().filter(|it| operations.0.is_match(&it.operation));
    let path = field.trim_start_matches(['/', '.']);
    if !field.contains(['.', '/']) {
        return symbols(made, &[words(field).concat()]);
    }
    let pointer = format!("/{}", path.replace('.', "/"));
    made.filter(|it| it.answer.pointer(&pointer).is_some())
        .map(|it| format!("${{{}{pointer}}}", it.step))
        .collect()
}

/// Returns a symbol for each different value that answers have in the outermost field with one of these
/// names.
fn symbols<'m>(made: impl Iterator<Item = &'m Made>, keys: &[String]) -> Vec<String> {
    let mut symbols = Vec::new();
    let mut values = Vec::new();
    let is_id = |value: &Json| value.is_number() || value.as_str().is_some_and(|it| !it.is_empty());
    for Made { step, answer, .. } in made {
        let mut found = if is_id(answer) { Some((format!("{step}/"), answer)) } else { None };
        let mut objects = VecDeque::from([(step.to_string(), answer)]);
        while let Some((pointer, object)) = objects.pop_front().filter(|_| found.is_none()) {
            let fields =
                object.as_object().into_iter().flatten().filter(|(name, _)| !name.contains(['/', '}', '~']));
            let is_like = |name: &str, key: &str| {
                name.len() >= key.len() && name.len() <= key.len() + 3 && words(name).concat() == key
            };
            let own =
                keys.iter().find_map(|key| fields.clone().find(|(name, it)| is_id(it) && is_like(name, key)));
            found = own.map(|(name, value)| (format!("{pointer}/{name}"), value));
            objects.extend(
                fields.filter(|it| it.1.is_object()).map(|(name, it)| (format!("{pointer}/{name}"), it)),
            );
        }
        if let Some((pointer, value)) = found.filter(|(_, value)| !values.contains(value)) {
            symbols.push(format!("${{{pointer}}}"));
            values.push(value);
        }
    }
    symbols
}
