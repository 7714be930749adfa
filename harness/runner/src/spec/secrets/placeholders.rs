//! Takes secrets out of a text that a later run needs whole, such as a definition or a script.
//!
//! A *placeholder* such as `…DB_PASSWORD…` names the environment variable that supplies the secret again. It
//! ends in `:escaped…` if the secret stood in a string of JSON or TOML with escapes.

use super::spellings::in_json;
use super::{Found, MASK, Secrets, known};
use crate::spec::secret_forms::ascii_regex;
use regex::{Captures, Regex};
use std::collections::BTreeSet;
use std::env;
use std::sync::LazyLock;

/// The prefix of the variables for those secrets of a definition that are neither a setting nor an option of
/// its client.
pub const OF_DEFINITION: &str = "TRIBUNAL_SECRET";
/// The same for a secret in a scenario.
pub const OF_SCENARIO: &str = "TRIBUNAL_SECRET_SCENARIO";

static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| ascii_regex("…([A-Z_][A-Z0-9_]+)(:escaped)?…"));

impl Secrets {
    /// Returns a text with placeholders for its secrets. [`revealed`] reverses that.
    pub fn hidden(&self, text: &str) -> String {
        self.replaced(text, |found| placeholder(found, found.variable))
    }

    /// Returns the text of a definition as a run directory keeps it.
    pub fn hidden_in_definition(&self, source: &str) -> String {
        self.replaced(source, |found| {
            // The simulator passes only Tribunal's own variables on to the process that reads the definition.
            let hidden = if found.variable.starts_with("TRIBUNAL_") {
                placeholder(found, found.variable)
            } else {
                placeholder(found, &format!("{OF_DEFINITION}_{}", found.variable))
            };
            // A number in TOML has no quotation marks, but its placeholder needs them.
            let is_number = source[found.place.clone()].parse::<u64>().is_ok();
            let is_bare = is_number && source[..found.place.start].ends_with("= ");
            if is_bare { format!("\"{hidden}\"") } else { hidden }
        })
    }

    /// Returns the text of a scenario as a run directory keeps it. Only the secrets that no other file has
    /// need a placeholder: the others get their pseudonyms.
    pub fn hidden_in_scenario(&self, text: &str) -> String {
        self.replaced(text, |found| match found.variable.starts_with(OF_SCENARIO) {
            true => placeholder(found, found.variable),
            false => text[found.place.clone()].to_owned(),
        })
    }

    fn replaced(&self, text: &str, replacement: impl Fn(&Found<'_>) -> String) -> String {
        let mut replaced = text.to_owned();
        for found in self.find_named(text.as_bytes()).iter().rev() {
            replaced.replace_range(found.place.clone(), &replacement(found));
        }
        replaced
    }
}

/// Returns the placeholder for a secret, or stars if a variable could not supply it in this spelling.
fn placeholder(found: &Found<'_>, variable: &str) -> String {
    if found.is_verbatim {
        format!("…{variable}…")
    } else if found.is_escaped {
        format!("…{variable}:escaped…")
    } else {
        char::from(MASK).to_string().repeat(found.place.len())
    }
}

/// Returns a text with the secrets for its placeholders. They come from the environment, or else from the
/// files in which this process has met them.
///
/// # Errors
/// If a secret is in neither. The error names all variables that are missing.
pub fn revealed(text: &str) -> Result<String, String> {
    if !text.contains('…') {
        return Ok(text.to_owned());
    }

    let mut missing = BTreeSet::new();
    let revealed = PLACEHOLDER.replace_all(text, |placeholder: &Captures<'_>| {
        let variable = &placeholder[1];
        let secret = value_of(variable).unwrap_or_else(|| {
            missing.insert(variable.to_owned());
            String::new()
        });
        if placeholder.get(2).is_some() { in_json(&secret) } else { secret }
    });

    let names = missing.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    match missing.len() {
        0 => Ok(revealed.into_owned()),
        1 => Err(format!(
            "it needs a secret, which is never stored; set the environment variable {names} to it"
        )),
        _ => Err(format!(
            "it needs secrets, which are never stored; set the environment variables {names} to them"
        )),
    }
}

fn value_of(variable: &str) -> Option<String> {
    if let Ok(secret) = env::var(variable)
        && !secret.is_empty()
    {
        return Some(secret);
    }
    // The names of options are not unique among the tests of a process.
    if variable.starts_with("TRIBUNAL_") && !variable.starts_with(OF_DEFINITION) {
        return None;
    }
    known().all.iter().find(|secret| secret.variable == variable).map(|secret| secret.text.clone())
}

/// Returns whether a text has a placeholder.
pub fn has_placeholder(text: &str) -> bool {
    text.contains('…') && PLACEHOLDER.is_match(text)
}

/// Returns a text with one word for all its placeholders.
pub fn with_placeholders_as(word: &str, text: &str) -> String {
    if has_placeholder(text) { PLACEHOLDER.replace_all(text, word).into_owned() } else { text.to_owned() }
}
