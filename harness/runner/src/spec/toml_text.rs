//! Parts of the definitions that are written for Compose files and Kubernetes manifests.

use std::path::Path;

/// Returns a text as a string in TOML.
pub fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Returns a name as a key in TOML. Without quotation marks, a dot would split it into nested keys.
pub fn key(name: &str) -> String {
    if name.contains('.') { quoted(name) } else { name.to_owned() }
}

/// Returns the path of a file relative to the directory `home`, or unchanged if the file is elsewhere.
pub fn relative_to<'f>(home: Option<&Path>, file: &'f Path) -> &'f Path {
    let Some(home) = home else { return file };
    file.strip_prefix(home).unwrap_or(file)
}
