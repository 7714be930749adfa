//! Finds the secrets in a file that a definition names: a configuration, a key or a script.

use super::placeholders::OF_DEFINITION;
use super::sources::Sources;
use crate::spec::passwords::variable;
use crate::spec::secret_forms::{ascii_regex, is_secret, secrets_in};
use regex::Regex;
use std::path::Path;
use std::sync::LazyLock;

/// The extensions of the files in which a value needs no quotation marks. In source code, a word without them
/// is a variable.
const CONFIGURATIONS: [&str; 10] =
    ["cfg", "cnf", "conf", "env", "ini", "properties", "sh", "txt", "yaml", "yml"];

/// The minimum length of a secret in source code, which has many short words under names such as `token`.
const SHORTEST_IN_CODE: usize = 8;

/// `name = "value"` and `"name": "value"`. A value without quotation marks is in the last group.
static FIELD: LazyLock<Regex> = LazyLock::new(|| {
    ascii_regex(r#"([\w.-]+)["']?[ \t]*[:=][ \t]*(?:"((?:[^"\\\n]|\\.)*)"|'([^'\n]*)'|([^\s"':=]+)(?:\s|$))"#)
});

static LITERAL: LazyLock<Regex> = LazyLock::new(|| ascii_regex(r#""([^"\n]*)"|'([^'\n]*)'"#));

/// Adds the secrets in the text of the file with this name.
pub fn add(name: &str, text: &str, sources: &mut Sources) {
    let path = Path::new(name);
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let of_file = variable(OF_DEFINITION, &stem);
    let whole = text.trim();
    let is_key = whole.starts_with("-----BEGIN") && whole.contains("PRIVATE KEY");
    if is_key || (!whole.contains(char::is_whitespace) && is_secret(&stem, whole)) {
        sources.add_secret(&of_file, whole);
        return;
    }

    let is_configuration = match path.extension() {
        Some(extension) => CONFIGURATIONS.iter().any(|known| extension == *known),
        None => !text.starts_with("#!") || text.lines().next().is_some_and(|first| first.ends_with("sh")),
    };
    add_fields(text, is_configuration, sources);

    let values: Vec<&str> = if is_configuration {
        text.lines().collect()
    } else {
        let literals = LITERAL.captures_iter(text);
        literals.filter_map(|literal| Some(literal.get(1).or(literal.get(2))?.as_str())).collect()
    };
    for value in values {
        for place in secrets_in("", value) {
            add_unless_computed(&of_file, &value[place], is_configuration, sources);
        }
    }
}

/// Adds the values of the fields in a text that have the name of a secret.
pub fn add_fields(text: &str, is_configuration: bool, sources: &mut Sources) {
    for field in FIELD.captures_iter(text) {
        let bare = if is_configuration { field.get(4) } else { None };
        let Some(value) = field.get(2).or(field.get(3)).or(bare) else { continue };
        if is_secret(&field[1], value.as_str()) {
            add_unless_computed(
                &variable(OF_DEFINITION, &field[1]),
                value.as_str(),
                is_configuration,
                sources,
            );
        }
    }
}

/// Adds a text, unless it is a template, a variable or a description.
fn add_unless_computed(variable: &str, text: &str, is_configuration: bool, sources: &mut Sources) {
    let is_computed =
        text.starts_with(['$', '%', '<', '[', '`']) || text.contains('{') || text.contains("$(");
    let is_ordinary = !is_configuration && (text.len() < SHORTEST_IN_CODE || text.contains(' '));
    if !is_computed && !is_ordinary {
        sources.add_secret(variable, text);
    }
}
