//! Finds the secrets of Kubernetes manifests: in Secrets, in ConfigMaps, and in the variables of containers.
//!
//! The files are read here, and not by `kubectl`, because its errors quote them too.

use super::named_file;
use super::placeholders::OF_DEFINITION;
use super::sources::{Sources, is_naming};
use crate::spec::passwords::variable;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use live::kubernetes::Manifests;
use std::path::PathBuf;
use yaml_rust2::{Yaml, YamlLoader};

/// Adds the secrets in these files, and in the manifests in these directories.
pub fn add(paths: &[PathBuf], sources: &mut Sources) {
    for file in paths.iter().flat_map(|path| Manifests::files(path).unwrap_or_default()) {
        // What is read from a pipe would be missing in the run.
        if file.is_file() {
            add_text(&formats::read_text(&file).unwrap_or_default(), sources);
        }
    }
}

/// Returns whether the text of a manifest has a secret.
pub fn manifest_has_secret(text: &str) -> bool {
    let mut sources = Sources::default();
    add_text(text, &mut sources);
    !sources.into_secrets().is_empty()
}

fn add_text(text: &str, sources: &mut Sources) {
    for document in YamlLoader::load_from_str(text).unwrap_or_default() {
        add_node(&document, sources);
    }
}

fn add_node(node: &Yaml, sources: &mut Sources) {
    match node["kind"].as_str() {
        Some("Secret") => add_secret(node, sources),
        Some("ConfigMap") => {
            for (key, text) in texts(&node["data"]) {
                named_file::add(key, text, sources);
            }
        }
        _ => {}
    }
    if let Some(name) = node["name"].as_str() {
        sources.add_name(name);
        named_file::add(name, node["value"].as_str().unwrap_or_default(), sources);
    }

    for element in node.as_vec().into_iter().flatten() {
        add_node(element, sources);
    }
    for (_, value) in node.as_hash().into_iter().flatten() {
        add_node(value, sources);
    }
}

/// Adds all values of a Secret, except for the names of users, hosts and the like.
fn add_secret(secret: &Yaml, sources: &mut Sources) {
    for (key, text) in texts(&secret["stringData"]) {
        if !is_naming(key) {
            sources.add_content(&variable(OF_DEFINITION, key), text);
        }
    }
    for (key, encoded) in texts(&secret["data"]) {
        add_encoded(key, encoded, sources);
    }
}

/// Adds a value in `data` of a Secret, unless it is the name of a user, a host or the like.
pub fn add_encoded(key: &str, encoded: &str, sources: &mut Sources) {
    if is_naming(key) {
        return;
    }
    // The copy of the manifest needs a placeholder for the encoded text, and pods print the other.
    let variable = variable(OF_DEFINITION, key);
    sources.add_secret(&variable, encoded.trim());
    let decoded = BASE64_STANDARD.decode(encoded.replace('\n', "")).unwrap_or_default();
    sources.add_content(&variable, &String::from_utf8(decoded).unwrap_or_default());
}

/// Returns the keys of a mapping that have texts, each with its text.
fn texts(mapping: &Yaml) -> impl Iterator<Item = (&str, &str)> {
    let entries = mapping.as_hash().into_iter().flatten();
    entries.filter_map(|(key, value)| Some((key.as_str()?, value.as_str()?)))
}
