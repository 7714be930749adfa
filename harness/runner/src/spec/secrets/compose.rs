//! Finds the secrets of Compose files: in `environment`, `env_file` and `secrets`, and in commands.
//!
//! The files are read here, and not by the container engine, because its errors quote them too, and because
//! it leaves out the services of other profiles.

use super::placeholders::OF_DEFINITION;
use super::sources::{Sources, read};
use crate::spec::passwords::variable;
use crate::spec::secret_forms::ascii_regex;
use regex::{Captures, Regex};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use systems::Application;
use yaml_rust2::{Yaml, YamlLoader};

/// `$$`, `$NAME`, `${NAME}`, and `${NAME:-default}` with its relatives.
static REFERENCE: LazyLock<Regex> =
    LazyLock::new(|| ascii_regex(r"\$\$|\$(\w+)|\$\{(\w+)(?::?-([^}]*)|[^}]*)\}"));

/// Adds the secrets in the Compose files of an application, and in the files that these name.
pub fn add(application: &Application, sources: &mut Sources) {
    let Some(first) = &application.compose else { return };
    let variables = sources.add_env_file(&first.with_file_name(".env")).into_iter().collect();
    let mut reader = Reader { sources, variables, read: BTreeSet::new() };
    for file in [first].into_iter().chain(&application.compose_overrides) {
        // The paths in all these files are relative to the first.
        reader.add_file(file, &first.with_file_name(""));
    }
}

struct Reader<'s> {
    sources: &'s mut Sources,
    /// The variables of the project's `.env`.
    variables: BTreeMap<String, String>,
    /// The files that were read, which may include each other.
    read: BTreeSet<PathBuf>,
}

impl Reader<'_> {
    fn add_file(&mut self, file: &Path, directory: &Path) {
        if !file.canonicalize().is_ok_and(|real| self.read.insert(real)) {
            return;
        }
        for document in YamlLoader::load_from_str(&read(file).unwrap_or_default()).unwrap_or_default() {
            self.add_node("", &document, directory);
            for (name, secret) in document["secrets"].as_hash().into_iter().flatten() {
                self.add_secret(name.as_str().unwrap_or_default(), secret, directory);
            }
        }
    }

    /// Adds the secrets in the value of a key.
    fn add_node(&mut self, key: &str, node: &Yaml, directory: &Path) {
        match (key, node) {
            ("command" | "entrypoint" | "test", Yaml::Array(elements)) => {
                let words: Vec<String> = elements.iter().filter_map(|word| self.text(word)).collect();
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                self.sources.add_command(&variable(OF_DEFINITION, key), &words);
            }
            (_, Yaml::Array(elements)) => {
                for element in elements {
                    self.add_node(key, element, directory);
                }
            }
            ("env_file" | "include", Yaml::Hash(_)) => {
                self.add_node(key, &node["path"], directory);
                self.add_node("env_file", &node["env_file"], directory);
            }
            ("extends", Yaml::Hash(_)) => self.add_node("include", &node["file"], directory),
            (_, Yaml::Hash(entries)) => {
                for (inner, value) in entries {
                    let inner = inner.as_str().unwrap_or_default();
                    self.sources.add_name(inner);
                    self.add_node(inner, value, directory);
                }
            }
            _ => {
                if let Some(text) = self.text(node) {
                    self.add_text(key, &text, directory);
                }
            }
        }
    }

    fn add_text(&mut self, key: &str, text: &str, directory: &Path) {
        match (key, text.split_once('=')) {
            ("env_file", _) => {
                self.sources.add_env_file(&directory.join(text));
            }
            ("include", _) => {
                let file = directory.join(text);
                self.sources.add_env_file(&file.with_file_name(".env"));
                self.add_file(&file, &file.with_file_name(""));
            }
            ("environment" | "args", Some((name, value))) => {
                self.sources.add_value(&variable("", name), name, value);
            }
            ("command" | "entrypoint" | "test", _) => {
                let words: Vec<&str> =
                    text.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
                self.sources.add_command(&variable(OF_DEFINITION, key), &words);
            }
            _ => self.sources.add_value(&variable("", key), key, text),
        }
    }

    /// Adds an entry of the section `secrets`, all of whose content is secret.
    fn add_secret(&mut self, name: &str, secret: &Yaml, directory: &Path) {
        if let Some(from) = self.text(&secret["environment"])
            && let Some(text) = self.value_of(&from)
        {
            self.sources.add_secret(&variable("", &from), &text);
        }
        if let Some(text) = self.text(&secret["file"]).and_then(|file| read(&directory.join(file))) {
            self.sources.add_content(&variable(OF_DEFINITION, name), &text);
        }
    }

    /// Returns the text of a scalar, with the values of the variables that it refers to.
    fn text(&self, node: &Yaml) -> Option<String> {
        let text = match node {
            Yaml::String(text) | Yaml::Real(text) => text,
            Yaml::Integer(number) => return Some(number.to_string()),
            _ => return None,
        };
        let filled = REFERENCE.replace_all(text, |reference: &Captures<'_>| {
            let Some(name) = reference.get(1).or(reference.get(2)) else { return "$".to_owned() };
            let default = reference.get(3).map_or("", |default| default.as_str());
            self.value_of(name.as_str()).unwrap_or_else(|| default.to_owned())
        });
        Some(filled.into_owned())
    }

    fn value_of(&self, name: &str) -> Option<String> {
        env::var(name).ok().or_else(|| self.variables.get(name).cloned()).filter(|value| !value.is_empty())
    }
}
