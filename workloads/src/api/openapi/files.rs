//! Bundles a document and the files that its `$ref`s name into one document.
//!
//! Each file becomes an entry of `x-files` in the root, and each `$ref` is rewritten to point there. Only
//! files below the folder of the document are read. A file that cannot be used is an error only for the
//! operations that need it.

use crate::api::document::{self, MAX_DOCUMENT};
use serde_json::{Map, Value as Json, json};

/// The key of the root with the files.
const FILES: &str = "x-files";
/// The key that says why a `$ref` cannot be followed.
const ERROR: &str = "x-unreadable";

const MAX_FILES: usize = 5_000;

/// Returns a document with all files that it refers to. `read` gets a path relative to the document's folder.
///
/// # Errors
/// If the text is no document, or all files together are too large.
pub fn bundled(text: String, read: &dyn Fn(&str) -> Result<String, String>) -> Result<String, String> {
    let mut root = document::parse(&text)?;
    let mut wanted = Vec::new();
    rewrite(&mut root, "", &mut wanted);
    if wanted.is_empty() || !root.is_object() {
        return Ok(text);
    }

    let mut files = Map::new();
    let mut size = text.len();
    let mut memory = 0;
    while let Some(path) = wanted.pop() {
        if files.contains_key(&path) {
            continue;
        }
        let parsed = read(&path).and_then(|text| {
            size += text.len();
            document::parse(&text)
        });
        let mut file = parsed.unwrap_or_else(|why| json!({ ERROR: format!("cannot read {path}: {why}") }));
        memory += document::memory_of_json(&file.to_string());
        if size > MAX_DOCUMENT || memory > document::MAX_MEMORY || files.len() == MAX_FILES {
            return Err(format!(
                "with the files that it refers to, it has more than {MAX_FILES} files or {} MiB, or needs more \
                 than {} MiB of memory",
                MAX_DOCUMENT >> 20,
                document::MAX_MEMORY >> 20
            ));
        }
        rewrite(&mut file, &path, &mut wanted);
        files.insert(path, file);
    }
    root[FILES] = files.into();
    Ok(root.to_string())
}

/// Rewrites the references in a value of the file `path`, which is empty for the document itself. Adds the
/// files that they name to `wanted`.
fn rewrite(value: &mut Json, path: &str, wanted: &mut Vec<String>) {
    match value {
        Json::Object(fields) => {
            if let Some(Json::String(target)) = fields.get_mut("$ref") {
                rewrite_target(target, path, wanted);
            }
            let mapping =
                fields.get_mut("discriminator").and_then(|choice| choice.get_mut("mapping")?.as_object_mut());
            for target in mapping.into_iter().flat_map(Map::values_mut) {
                // Without these characters, it is the name of a schema.
                if let Json::String(target) = target
                    && target.contains(['#', '/', '.'])
                {
                    rewrite_target(target, path, wanted);
                }
            }
            for field in fields.values_mut() {
                rewrite(field, path, wanted);
            }
        }
        Json::Array(elements) => {
            for element in elements {
                rewrite(element, path, wanted);
            }
        }
        _ => {}
    }
}

fn rewrite_target(target: &mut String, from: &str, wanted: &mut Vec<String>) {
    let (name, pointer) = target.split_once('#').unwrap_or((target, ""));
    let file = if name.is_empty() { Some(from.to_owned()) } else { below_folder(from, name) };
    if let Some(file) = file.filter(|file| !file.is_empty()) {
        *target = format!("#/{FILES}/{}{pointer}", file.replace('~', "~0").replace('/', "~1"));
        wanted.push(file);
    }
}

/// Returns the path of a file that the file `from` names; `None` if it is outside the document's folder.
fn below_folder(from: &str, name: &str) -> Option<String> {
    if name.starts_with('/') || name.contains(':') {
        return None;
    }
    let mut segments: Vec<&str> = from.split('/').collect();
    segments.pop();
    for segment in name.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop()?;
            }
            _ => segments.push(segment),
        }
    }
    Some(crate::api::symbols::url_decoded(&segments.join("/")))
}

/// Returns why the file that a rewritten reference names could not be read, if it could not.
pub fn error_of<'d>(root: &'d Json, pointer: &str) -> Option<&'d str> {
    let file = pointer.strip_prefix(&format!("/{FILES}/"))?.split('/').next()?;
    root.pointer(&format!("/{FILES}/{file}/{ERROR}"))?.as_str()
}
