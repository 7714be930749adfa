//! Collects the secrets of a test: from its options, its definition, files such as `.env`, its Compose files,
//! its Kubernetes manifests and the environment.

use super::lookalikes::{is_common, is_public};
use super::placeholders::{OF_DEFINITION, has_placeholder};
use super::{Kind, Secret, compose, manifests, named_file};
use crate::backends::interface::secret::{self, HIDDEN};
use crate::spec::passwords::{self, CLIENT_PREFIX, SETTING_PREFIX, variable};
use crate::spec::secret_forms::{last_word, length_of_quoted, secrets_in};
use crate::spec::{Target, TestSpec, named_files};
use linux::virtual_time::is_inside;
use std::collections::BTreeSet;
use std::env;
use std::path::Path;
use systems::{Definition, SystemSpec};
use toml::Value;

/// The size of the largest file that is searched for secrets, in bytes.
const MAX_FILE: u64 = 1 << 20;

/// The minimum length of a secret in the environment, which has many variables of other programs.
const SHORTEST_INHERITED: usize = 6;

/// The minimum length of a line of a secret with several lines, such as a private key.
const SHORTEST_LINE: usize = 16;

/// The last words of the keys whose values are the names of things.
const NAMING_WORDS: [&str; 9] =
    ["name", "user", "username", "db", "database", "image", "host", "hostname", "role"];

/// What the sources of a test have yielded so far.
#[derive(Default)]
pub struct Sources {
    /// The secrets of options, each after its variable.
    given: Vec<(String, String)>,
    /// The same for all other sources.
    found: Vec<(String, String)>,
    /// The names that the test uses for users, roles, files and so on, one on each line.
    names: String,
}

impl Sources {
    /// Reads all sources. A secret gets its variable from the first that has it.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Sources {
        let mut sources = Sources { given: passwords::variables(spec), ..Sources::default() };
        for option in spec.on.backend().secrets() {
            if let Ok(secret) = secret::reveal(option.text, option.variable) {
                sources.given.push((option.variable.to_owned(), secret));
            }
        }
        sources.add_name(&spec.system);
        sources.add_name(&spec.store.to_string_lossy());
        sources.add_name(system.name());
        if let Some(scenario) = &spec.scenario {
            sources.add_name(&scenario.file.to_string_lossy());
        }

        // The reference node and its clients get no other secrets.
        if let SystemSpec::Defined(definition) = system {
            // The definitions that are part of the program are public.
            if definition.home.is_some() {
                sources.add_definition(definition);
            }
            // The process outside the simulator masks the run, and reading files inside could change it.
            if !is_inside() {
                sources.add_files(definition);
            }
            if let Some(source) = &spec.scenario {
                source.add_secrets(&mut sources);
            }
            if let Target::Kubernetes(options) = &spec.on {
                manifests::add(&options.manifests, &mut sources);
            }
            sources.add_environment();
        }
        sources
    }

    /// Returns the secrets, each once.
    pub fn into_secrets(self) -> Vec<Secret> {
        let mut texts = Vec::new();
        for (variable, value) in self.given {
            // A repeated run has only `…`, and the secret in this variable.
            let value = if value == HIDDEN { env::var(&variable).unwrap_or_default() } else { value };
            texts.push((variable, unquoted(&value).to_owned()));
        }
        texts.extend(self.found.into_iter().filter(|(_, text)| !is_public(text, &self.names)));

        let mut secrets: Vec<Secret> = Vec::new();
        for (name, text) in texts {
            if text.is_empty() || has_placeholder(&text) || secrets.iter().any(|other| other.text == text) {
                continue;
            }
            let kind = if is_common(&text, &self.names) { Kind::Common } else { Kind::Distinct };
            secrets.push(Secret { variable: free_variable(&name, &secrets), text, kind });
        }
        secrets
    }

    /// Notes a text that the test uses as a name.
    pub fn add_name(&mut self, name: &str) {
        self.names.push_str(name);
        self.names.push('\n');
    }

    /// Adds the secrets in a value with this key, for which `variable` will stand.
    pub fn add_value(&mut self, variable: &str, key: &str, value: &str) {
        let places = secrets_in(key, value);
        if places.is_empty() && is_naming(key) {
            self.add_name(value);
        }
        for (index, place) in places.into_iter().enumerate() {
            let variable = variable_of_part(variable, place.len() < value.len());
            self.add_secret(&passwords::numbered(&variable, index), &value[place]);
        }
    }

    /// Adds a secret, and its lines if it has several, because logs begin each line anew.
    pub fn add_secret(&mut self, variable: &str, text: &str) {
        self.found.push((variable.to_owned(), text.to_owned()));
        for line in text.lines().map(str::trim) {
            if line != text && line.len() >= SHORTEST_LINE && !line.starts_with("-----") {
                self.found.push((variable.to_owned(), line.to_owned()));
            }
        }
    }

    /// Adds a text that is secret as a whole, such as a file of the section `secrets` of Compose.
    pub fn add_content(&mut self, variable: &str, text: &str) {
        self.add_secret(variable, text.trim());
        // It may be a configuration or a connection string, of which a program prints a part.
        self.add_value(variable, "", text);
        for (key, value) in assignments(text) {
            self.add_value(variable, key.trim_matches('"'), &value);
        }
    }

    /// Adds the secrets in a file such as `.env`. Returns all its variables.
    pub fn add_env_file(&mut self, file: &Path) -> Vec<(String, String)> {
        let variables = assignments(&read(file).unwrap_or_default());
        for (name, value) in &variables {
            self.add_value(&variable("", name), name, value);
        }
        // A value that refers to another variable is no secret itself.
        self.found.retain(|(_, text)| !text.starts_with("${"));
        variables
    }

    fn add_definition(&mut self, definition: &Definition) {
        let table: toml::Table = definition.source.parse().unwrap_or_default();
        for (key, value) in &table {
            self.add_toml("", key, value);
        }
        // Templates, variables of the shell and inline code only compute a secret.
        self.found.retain(|(variable, text)| {
            let is_code = text.starts_with('$') || text.contains('(');
            !(text.contains("{{") || is_code && variable.starts_with(OF_DEFINITION))
        });
    }

    fn add_files(&mut self, definition: &Definition) {
        let Some(home) = &definition.home else { return };
        self.add_name(&home.to_string_lossy());
        compose::add(definition.application(), self);
        manifests::add(definition.application().manifests.as_deref().unwrap_or_default(), self);

        let words =
            definition.source.split(|letter: char| !letter.is_alphanumeric() && !"._-/".contains(letter));
        let named = words.filter(|word| word.ends_with(".env") || word.contains(".env."));
        let files: BTreeSet<&str> = named.map(|word| word.trim_start_matches('/')).chain([".env"]).collect();
        for file in files {
            self.add_env_file(&home.join(file));
        }
        for (name, file) in named_files::of(&definition.source, home) {
            named_file::add(&name, &file.text, self);
        }
    }

    /// Adds the secrets in the value of a key of the definition, which stands in `table`.
    fn add_toml(&mut self, table: &str, key: &str, value: &Value) {
        self.add_name(key);
        let prefix = match (table, key) {
            ("settings", _) => SETTING_PREFIX,
            ("client", "password") => CLIENT_PREFIX,
            _ => OF_DEFINITION,
        };
        // In other tables, a key such as `token` names the argument of an operation or a part of an answer.
        let has_own_keys = ["settings", "client", "env", "headers"].contains(&table);
        let name = if has_own_keys || NAMING_WORDS.contains(&key) { key } else { "" };
        let variable = variable(prefix, key);

        match value {
            Value::String(text) => {
                self.add_value(&variable, name, text);
                named_file::add_fields(text, table == "files", self);
            }
            Value::Integer(number) => self.add_value(&variable, name, &number.to_string()),
            Value::Array(elements) => {
                // In a command, an option and its value are two elements.
                let words: Vec<&str> = elements.iter().filter_map(Value::as_str).collect();
                self.add_command(&variable, &words);
                for word in words {
                    named_file::add_fields(word, false, self);
                }
                for element in elements.iter().filter(|element| !element.is_str()) {
                    self.add_toml(table, key, element);
                }
            }
            Value::Table(entries) => {
                for (inner, value) in entries {
                    self.add_toml(key, inner, value);
                }
            }
            _ => {}
        }
    }

    /// Adds the secrets in the words of a command.
    pub fn add_command(&mut self, variable: &str, words: &[&str]) {
        let command: Vec<String> = words.iter().copied().map(str::to_owned).collect();
        for (_, secret) in passwords::variables_of_command(&command) {
            self.add_secret(variable, &secret);
        }
    }

    fn add_environment(&mut self) {
        for (name, value) in env::vars_os() {
            let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
            if name.starts_with(OF_DEFINITION) {
                self.add_secret(name, value);
            } else if !["PWD", "OLDPWD", cluster::TASK_VARIABLE].contains(&name) {
                for place in
                    secrets_in(name, value).into_iter().filter(|place| place.len() >= SHORTEST_INHERITED)
                {
                    let variable = variable_of_part(&variable("", name), place.len() < value.len());
                    self.add_secret(&variable, &value[place]);
                }
            }
        }
    }
}

/// Returns whether the value of this key is the name of a thing.
pub fn is_naming(key: &str) -> bool {
    NAMING_WORDS.contains(&last_word(key).as_str())
}

/// Returns the variable for a secret in the value of the variable `name`. If the secret is only a part of
/// that value, programs must not get it in place of the whole.
fn variable_of_part(name: &str, is_part: bool) -> String {
    if is_part && !name.starts_with("TRIBUNAL_") { variable(OF_DEFINITION, name) } else { name.to_owned() }
}

/// Returns `name`, with a number if it stands for another secret already. The default of a setting keeps the
/// variable of the option that overrides it, so that a repeated run needs only one.
fn free_variable(name: &str, secrets: &[Secret]) -> String {
    if name.starts_with(SETTING_PREFIX) || name.starts_with(CLIENT_PREFIX) {
        return name.to_owned();
    }
    let mut names = (0..=secrets.len()).map(|index| passwords::numbered(name, index));
    names.find(|name| secrets.iter().all(|secret| secret.variable != *name)).unwrap_or_default()
}

/// Reads a small regular file. `.env` may also be a named pipe, which would block.
pub fn read(file: &Path) -> Option<String> {
    let found = file.metadata().ok()?;
    if found.is_file() && found.len() <= MAX_FILE { formats::read_text(file).ok() } else { None }
}

/// Returns the names and values in the text of a file such as `.env`.
fn assignments(text: &str) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    let mut start = 0;
    for line in text.split_inclusive('\n') {
        let rest = &text[start..];
        start += line.len();
        let Some((name, value)) = line.split_once(['=', ':']) else { continue };

        // A quoted value may have several lines.
        let from_value = rest[name.len() + 1..].trim_start_matches([' ', '\t']);
        let quoted = ['"', '\''].into_iter().find_map(|quote| {
            let inside = from_value.strip_prefix(quote)?;
            Some(&inside[..length_of_quoted(inside, quote)?])
        });
        let value = quoted.unwrap_or_else(|| value.split(" #").next().unwrap_or_default().trim());

        // The last word is the name, also after `export` and in a line that is commented out.
        let name = name.trim_end().rsplit([' ', '\t', '#']).next().unwrap_or_default();
        variables.push((name.to_owned(), value.to_owned()));
    }
    variables
}

/// Removes one pair of quotation marks around a value.
fn unquoted(value: &str) -> &str {
    for quote in ['"', '\''] {
        if let Some(inside) = value.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return inside;
        }
    }
    value
}
