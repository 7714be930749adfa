//! Hides passwords in command lines before they are stored or printed, and takes them from the environment
//! when such a command line is used again.
//!
//! A secret is recognised by its name, such as `admin_password`, or as the password in a URL. It is replaced
//! by `…`. The name also determines the variable: `--set admin_password=…` reads
//! `TRIBUNAL_SET_ADMIN_PASSWORD`.

use super::TestSpec;
use crate::backends::interface::secret::{self, HIDDEN};
use crate::backends::ssh::SSH_PASSWORD_VARIABLE;
use cluster::HarnessError;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt::{self, Debug, Formatter};
use std::ops::Range;

/// The prefixes of the environment variables for secrets in `--set`, in `--client-option` and in the command
/// after `--`.
const SETTING_PREFIX: &str = "TRIBUNAL_SET";
const CLIENT_PREFIX: &str = "TRIBUNAL_CLIENT";
const COMMAND_PREFIX: &str = "TRIBUNAL_COMMAND";

/// How the names of secrets end, without separators. `tokens` and `token_ttl` are not among them.
const SECRET_ENDINGS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "requirepass",
    "masterauth",
    "secret",
    "token",
    "credential",
    "credentials",
    "apikey",
    "accesskey",
    "secretkey",
    "privatekey",
    "authkey",
    "licensekey",
    "encryptionkey",
    "signingkey",
];

/// A change of a definition, written as `KEY=VALUE`. If the key is the name of a secret, the value is printed
/// and serialised as `…`, which stands for the value of an environment variable such as
/// `TRIBUNAL_SET_ADMIN_PASSWORD`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Setting(pub(crate) String);

impl Setting {
    /// Wraps a text of the form `KEY=VALUE`.
    pub fn new(text: impl Into<String>) -> Setting {
        Setting(text.into())
    }

    /// Returns the text before `=`.
    pub(super) fn key(&self) -> &str {
        self.0.split('=').next().unwrap_or_default()
    }

    /// Returns the text with a secret hidden.
    fn shown(&self) -> String {
        hide(&["--set".to_owned(), self.0.clone()]).swap_remove(1)
    }
}

impl Debug for Setting {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.shown().fmt(f)
    }
}

impl Serialize for Setting {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.shown())
    }
}

impl TestSpec {
    /// Returns the test as JSON for another process of this program. Unlike its serialisation, this has the
    /// passwords.
    pub(crate) fn to_json_with_passwords(&self) -> Result<String, HarnessError> {
        let mut json =
            serde_json::to_value(self).map_err(|why| HarnessError::new("pass on the test", why))?;
        for (field, settings) in [("set", &self.set), ("client_option", &self.client_option)] {
            json[field] = settings.iter().map(|setting| setting.0.as_str()).collect();
        }
        for secret in self.on.backend().secrets() {
            json["on"][self.on.name()][secret.field] = secret.text.into();
        }
        Ok(json.to_string())
    }
}

/// Returns the words of a command line with `…` in place of each secret: the value of `--password`, and the
/// secrets in `--set`, in `--client-option` and in the command after `--`.
pub fn hide(words: &[String]) -> Vec<String> {
    with_secrets_as(HIDDEN, words, false)
}

/// Returns the words of the command after `--` with `…` in place of each secret.
pub fn hide_in_command(command: &[String]) -> Vec<String> {
    with_secrets_as(HIDDEN, command, true)
}

/// Returns the words of a command line with another word in place of each password, also of a hidden one.
/// They can be parsed without the environment variables that have the passwords.
pub fn replace(words: &[String]) -> Vec<String> {
    with_secrets_as("replaced", words, false)
}

/// Returns the command after `--` with the secrets that were hidden in it, which are taken from the
/// environment: that of `--api-token=…` from `TRIBUNAL_COMMAND_API_TOKEN`.
///
/// # Errors
/// If the environment lacks one.
pub fn reveal_in_command(command: &[String]) -> Result<Vec<String>, String> {
    let mut revealed = Vec::new();
    for (word, found) in command.iter().zip(secrets_of(command, true)) {
        revealed.push(match found {
            Some(found) => found.reveal(word)?,
            None => word.clone(),
        });
    }
    Ok(revealed)
}

/// A secret in a word of a command line.
struct Found {
    /// The environment variable that stands for it once it is hidden.
    variable: String,
    /// Where it is in the word.
    place: Range<usize>,
}

impl Found {
    /// Looks for a secret in `value`, which is the end of `word` and has this `name`.
    fn in_value(word: &str, prefix: &str, name: &str, value: &str) -> Option<Found> {
        let place = secret_in(name, value)?;
        let offset = word.len() - value.len();
        Some(Found { variable: variable(prefix, name), place: offset + place.start..offset + place.end })
    }

    /// Looks for a secret in `KEY=VALUE`, which is the end of `word`.
    fn in_setting(word: &str, prefix: &str, setting: &str) -> Option<Found> {
        let (key, value) = setting.split_once('=')?;
        if key.to_ascii_lowercase().contains("password") && !value.is_empty() {
            return Some(Found {
                variable: variable(prefix, key),
                place: word.len() - value.len()..word.len(),
            });
        }
        Found::in_value(word, prefix, key, value)
    }

    /// Looks for a secret in a word of the user's command: in `NAME=VALUE`, in the value of the option
    /// `previous`, or in a URL.
    fn in_command(word: &str, previous: &str) -> Option<Found> {
        let takes_value = previous.starts_with('-') && !previous.starts_with("--no-") && is_name(previous);
        if takes_value
            && !word.starts_with('-')
            && let Some(found) = Found::in_value(word, COMMAND_PREFIX, previous.trim_start_matches('-'), word)
        {
            return Some(found);
        }
        if let Some((name, value)) = word.split_once('=')
            && is_name(name)
            && let Some(found) = Found::in_value(word, COMMAND_PREFIX, name.trim_start_matches('-'), value)
        {
            return Some(found);
        }
        Found::in_value(word, COMMAND_PREFIX, "url", word)
    }

    /// Returns the word with `replacement` in place of the secret.
    fn with(&self, word: &str, replacement: &str) -> String {
        format!("{}{replacement}{}", &word[..self.place.start], &word[self.place.end..])
    }

    /// Returns the word with the secret from the environment, if it is hidden.
    fn reveal(&self, word: &str) -> Result<String, String> {
        Ok(self.with(word, &secret::reveal(&word[self.place.clone()], &self.variable)?))
    }
}

/// Returns whether a text could be the name of an option or of a variable.
fn is_name(text: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

/// Returns the secret of each word, if it has one. `is_command` means that all words are the user's command.
/// Otherwise that command begins after `--`.
fn secrets_of(words: &[String], mut is_command: bool) -> Vec<Option<Found>> {
    let mut secrets = Vec::new();
    let mut previous = "";
    for word in words.iter().map(String::as_str) {
        // A value is a word of its own, or follows its option after `=`.
        let joined = word.split_once('=').filter(|(option, _)| option.starts_with("--"));
        let (option, value) = joined.unwrap_or((previous, word));
        secrets.push(match option {
            "--password" if !value.is_empty() => {
                let name = if is_command {
                    variable(COMMAND_PREFIX, "password")
                } else {
                    SSH_PASSWORD_VARIABLE.into()
                };
                Some(Found { variable: name, place: word.len() - value.len()..word.len() })
            }
            "--set" => Found::in_setting(word, SETTING_PREFIX, value),
            "--client-option" => Found::in_setting(word, CLIENT_PREFIX, value),
            _ if is_command => Found::in_command(word, previous),
            _ => None,
        });

        is_command |= word == "--";
        previous = word;
    }
    secrets
}

fn with_secrets_as(replacement: &str, words: &[String], is_command: bool) -> Vec<String> {
    let shown = words.iter().zip(secrets_of(words, is_command));
    shown
        .map(|(word, found)| match found {
            Some(found) => found.with(word, replacement),
            None => word.clone(),
        })
        .collect()
}

/// Returns where a value with this name has a secret: all of it if the name is that of a secret, or else the
/// password of a URL.
pub fn secret_in(name: &str, value: &str) -> Option<Range<usize>> {
    // `fencing_token=true` and `private_key=/etc/key.pem` are settings, which a repeated run needs.
    let is_switch = ["", "true", "false", "yes", "no", "on", "off", "none"].contains(&value);
    let is_count = value.len() < 4 && value.bytes().all(|letter| letter.is_ascii_digit());
    let is_path = ["/", "./", "../"].iter().any(|start| value.starts_with(start))
        && !value.contains(|letter: char| letter.is_ascii_uppercase() || "+=".contains(letter));
    if names_secret(name) && !(is_switch || is_count || is_path) {
        return Some(0..value.len());
    }

    // In `scheme://user:password@host/`, the password lies between the first `:` and the last `@`.
    let login = value.find("://")? + "://".len();
    let authority = value[login..].split(['/', ' ']).next()?;
    let start = authority.find(':')? + 1;
    let end = authority.rfind('@')?;
    if start < end { Some(login + start..login + end) } else { None }
}

fn names_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '.'], "_");
    let last_word = name.rsplit('_').next().unwrap_or_default();
    let joined = name.replace('_', "");
    ["pass", "pwd"].contains(&last_word) || SECRET_ENDINGS.iter().any(|ending| joined.ends_with(ending))
}

/// Reads the value of `--set`. A hidden password is taken from the environment: that of `admin_password=…`
/// from `TRIBUNAL_SET_ADMIN_PASSWORD`.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn setting(text: &str) -> Result<String, String> {
    with_password(text, SETTING_PREFIX)
}

/// Reads the value of `--client-option`. A hidden password is taken from the environment: that of
/// `password=…` from `TRIBUNAL_CLIENT_PASSWORD`.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn client_option(text: &str) -> Result<String, String> {
    with_password(text, CLIENT_PREFIX)
}

fn with_password(text: &str, prefix: &str) -> Result<String, String> {
    match Found::in_setting(text, prefix, text) {
        Some(found) => found.reveal(text),
        None => Ok(text.to_owned()),
    }
}

fn variable(prefix: &str, key: &str) -> String {
    format!("{prefix}_{}", key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
}

/// Returns the secrets in the settings and in the command of a test, each with the environment variable that
/// stands for it once it is hidden.
pub fn variables(spec: &TestSpec) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (prefix, settings) in [(SETTING_PREFIX, &spec.set), (CLIENT_PREFIX, &spec.client_option)] {
        for Setting(text) in settings {
            if let Some(found) = Found::in_setting(text, prefix, text) {
                variables.push((found.variable, text[found.place].to_owned()));
            }
        }
    }
    for (word, found) in spec.command.iter().zip(secrets_of(&spec.command, true)) {
        if let Some(found) = found {
            variables.push((found.variable, word[found.place].to_owned()));
        }
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passwords_are_hidden() {
        for (typed, shown) in [
            ("sweep raft -- --password open --key k", "sweep raft -- --password … --key k"),
            ("test raft --password=a=b --seed 1", "test raft --password=… --seed 1"),
            ("test postgres --client-option password=a=b", "test postgres --client-option password=…"),
            ("test kv.toml --set=Admin_Password=open", "test kv.toml --set=Admin_Password=…"),
            ("test kv.toml --set mode=password --set a=b", "test kv.toml --set mode=password --set a=b"),
            (
                "test kv.toml --set api_token=t0p --set S3-Secret-Key=a/b",
                "test kv.toml --set api_token=… --set S3-Secret-Key=…",
            ),
            ("test a --set db=pg://ann:a:b@db:5432/x@y", "test a --set db=pg://ann:…@db:5432/x@y"),
            (
                "test a --set db=http://db:80/a@b --set tokens=9000",
                "test a --set db=http://db:80/a@b --set tokens=9000",
            ),
            (
                "test a --set token=true --set private_key=/k.pem",
                "test a --set token=true --set private_key=/k.pem",
            ),
            (
                "test a -- env PGPASSWORD=open t --api-key open x",
                "test a -- env PGPASSWORD=… t --api-key … x",
            ),
            ("test a -- t --db-pass=open amqp://a:open@b", "test a -- t --db-pass=… amqp://a:…@b"),
            (
                "test a -- t --no-token a --token -v --bypass b",
                "test a -- t --no-token a --token -v --bypass b",
            ),
            ("test password=1/kv.toml --store=password=2", "test password=1/kv.toml --store=password=2"),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(hide(&words).join(" "), shown);
            assert_eq!(hide(&hide(&words)), hide(&words), "{typed}");
        }
    }

    #[test]
    fn a_hidden_password_is_looked_up_in_a_variable_with_the_name_of_its_key() {
        assert_eq!(client_option("isolation=…").as_deref(), Ok("isolation=…"), "it is no password");
        assert_eq!(client_option("password=open").as_deref(), Ok("password=open"));
        let missing = setting("unheard-of.password=…").unwrap_err();
        assert!(missing.contains("variable TRIBUNAL_SET_UNHEARD_OF_PASSWORD"), "{missing}");
        let missing = reveal_in_command(&["t", "--unheard-of-token", "…"].map(str::to_owned)).unwrap_err();
        assert!(missing.contains("variable TRIBUNAL_COMMAND_UNHEARD_OF_TOKEN"), "{missing}");
    }
}
