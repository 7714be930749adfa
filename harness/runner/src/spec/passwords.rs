//! Hides passwords in command lines before they are stored or printed, and takes them from the environment
//! when such a command line is used again.
//!
//! A secret is recognised by its name, such as `admin_password`, or by its place in a connection string. It
//! is replaced by `…`. The name also determines the variable: `--set admin_password=…` reads
//! `TRIBUNAL_SET_ADMIN_PASSWORD`. A secret from another source, such as `.env`, becomes a placeholder that
//! names its variable.

use super::secret_forms::secrets_in;
use super::{TestSpec, command, secrets};
use crate::backends::interface::secret::{self, HIDDEN};
use crate::backends::ssh::SSH_PASSWORD_VARIABLE;
use cluster::HarnessError;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt::{self, Debug, Formatter};
use std::ops::Range;

/// The prefixes of the environment variables for secrets in `--set`, in `--client-option` and in the command
/// after `--`.
pub(super) const SETTING_PREFIX: &str = "TRIBUNAL_SET";
pub(super) const CLIENT_PREFIX: &str = "TRIBUNAL_CLIENT";
const COMMAND_PREFIX: &str = "TRIBUNAL_COMMAND";

/// A change of a definition, written as `KEY=VALUE`. If the key is the name of a secret, the value is printed
/// and serialised as `…`, which stands for the value of an environment variable such as
/// `TRIBUNAL_SET_ADMIN_PASSWORD`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Setting(pub String);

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
    pub fn shown(&self) -> String {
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
    pub fn to_json_with_passwords(&self) -> Result<String, HarnessError> {
        let mut json =
            serde_json::to_value(self).map_err(|why| HarnessError::new("pass on the test", why))?;
        for (field, settings) in [("set", &self.set), ("client_option", &self.client_option)] {
            let texts = settings.iter().map(|Setting(text)| secrets::revealed(text).unwrap_or(text.clone()));
            json[field] = texts.collect();
        }
        for secret in self.on.backend().secrets() {
            json["on"][self.on.name()][secret.field] = secret.text.into();
        }
        Ok(json.to_string())
    }
}

/// Returns the words of a command line with `…` in place of each secret: the value of `--password`, and the
/// secrets in `--set`, in `--client-option`, in the variants of `compare` and in the command after `--`.
pub fn hide(words: &[String]) -> Vec<String> {
    hide_from(words, false)
}

/// Returns the words of the command after `--` with `…` in place of each secret.
pub fn hide_in_command(command: &[String]) -> Vec<String> {
    hide_from(command, true)
}

fn hide_from(words: &[String], is_command: bool) -> Vec<String> {
    let known = secrets::known();
    let mut hidden = Vec::new();
    for (word, found) in words.iter().zip(secrets_of(words, is_command)) {
        hidden.push(match found {
            Some(found) => known.hidden(&with_secrets_as(HIDDEN, word, &found)),
            None => word.clone(),
        });
    }
    hidden
}

/// Returns options for another process of this program with `…` in place of each secret, and the environment
/// variables from which that process takes them.
pub fn move_to_environment(options: &[String]) -> (Vec<String>, Vec<(String, String)>) {
    let mut hidden = Vec::new();
    let mut variables = Vec::new();
    for (word, found) in options.iter().zip(secrets_of(options, false)) {
        let mut found = found.unwrap_or_default();
        // A secret that is hidden already has its variable.
        found.retain(|secret| !secret.place.is_empty() && !word[secret.place.clone()].contains(HIDDEN));
        hidden.push(with_secrets_as(HIDDEN, word, &found));
        for Found { variable, place } in found {
            variables.push((variable, word[place].to_owned()));
        }
    }
    (hidden, variables)
}

/// Returns the text of a scenario with `…` in place of the secrets in its line `test`.
pub fn hide_in_scenario(text: &str) -> String {
    let mut hidden = String::new();
    for line in text.split_inclusive('\n') {
        let words = shlex::split(line.trim()).unwrap_or_default();
        let shown = hide(&words);
        if words.first().is_some_and(|first| first == "test") && shown != words {
            hidden += &command::quote_for_shell(&shown);
            hidden += &line[line.trim_end().len()..];
        } else {
            hidden += line;
        }
    }
    hidden
}

/// Returns the words of a command line with another word in place of each password, also of a hidden one.
/// They can be parsed without the environment variables that have the passwords.
pub fn replace(words: &[String]) -> Vec<String> {
    let mut replaced = Vec::new();
    for (word, found) in words.iter().zip(secrets_of(words, false)) {
        let word = with_secrets_as("replaced", word, &found.unwrap_or_default());
        replaced.push(secrets::with_placeholders_as("replaced", &word));
    }
    replaced
}

/// Returns the command after `--` with the secrets that were hidden in it, which are taken from the
/// environment: that of `--api-token=…` from `TRIBUNAL_COMMAND_API_TOKEN`.
///
/// # Errors
/// If the environment lacks one.
pub fn reveal_in_command(command: &[String]) -> Result<Vec<String>, String> {
    let words = command.iter().zip(secrets_of(command, true));
    words.map(|(word, found)| reveal(word, &found.unwrap_or_default())).collect()
}

/// A secret in a word of a command line.
struct Found {
    /// The environment variable that stands for it once it is hidden.
    variable: String,
    /// Where it is in the word.
    place: Range<usize>,
}

impl Found {
    /// Looks for secrets in `value`, which is the end of `word` and has this `name`.
    fn in_value(word: &str, prefix: &str, name: &str, value: &str) -> Vec<Found> {
        let offset = word.len() - value.len();
        let mut found = Vec::new();
        for (index, place) in secrets_in(name, value).into_iter().enumerate() {
            let variable = numbered(&variable(prefix, name), index);
            found.push(Found { variable, place: offset + place.start..offset + place.end });
        }
        found
    }

    /// Looks for secrets in `KEY=VALUE`, which is the end of `word`.
    fn in_setting(word: &str, prefix: &str, setting: &str) -> Vec<Found> {
        let Some((key, value)) = setting.split_once('=') else { return Vec::new() };
        if key.to_ascii_lowercase().contains("password") && !value.is_empty() {
            return vec![Found {
                variable: variable(prefix, key),
                place: word.len() - value.len()..word.len(),
            }];
        }
        Found::in_value(word, prefix, key, value)
    }

    /// Looks for secrets in a column of `compare`, such as `kv.toml:nodes=3,password=sesame`.
    fn in_column(word: &str) -> Vec<Found> {
        let Some((system, variant)) = word.split_once(':') else { return Vec::new() };
        let mut found = Vec::new();
        let mut end = system.len();
        for setting in variant.split(',') {
            end += 1 + setting.len();
            found.extend(Found::in_setting(&word[..end], SETTING_PREFIX, setting.trim_start()));
        }
        found
    }

    /// Looks for secrets in a word of the user's command: in `NAME=VALUE`, in the value of the option
    /// `previous`, or in a connection string.
    fn in_command(word: &str, previous: &str) -> Vec<Found> {
        let takes_value = previous.starts_with('-') && !previous.starts_with("--no-") && is_name(previous);
        if takes_value && !word.starts_with('-') {
            return Found::in_value(word, COMMAND_PREFIX, previous.trim_start_matches('-'), word);
        }
        match word.split_once('=') {
            Some((name, value)) if is_name(name) => {
                Found::in_value(word, COMMAND_PREFIX, name.trim_start_matches('-'), value)
            }
            _ => Found::in_value(word, COMMAND_PREFIX, "url", word),
        }
    }
}

/// Returns a word with `replacement` in place of its secrets.
fn with_secrets_as(replacement: &str, word: &str, found: &[Found]) -> String {
    let mut word = word.to_owned();
    for secret in found.iter().rev() {
        word.replace_range(secret.place.clone(), replacement);
    }
    word
}

/// Returns a word with the secrets from the environment, as far as they are hidden.
fn reveal(word: &str, found: &[Found]) -> Result<String, String> {
    let mut revealed = word.to_owned();
    for Found { variable, place } in found.iter().rev() {
        revealed.replace_range(place.clone(), &secret::reveal(&word[place.clone()], variable)?);
    }
    secrets::revealed(&revealed)
}

/// Returns whether a text could be the name of an option or of a variable.
fn is_name(text: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

/// Returns the secrets of each word; `None` for a word that cannot have any. `is_command` means that all
/// words are the user's command. Otherwise that command begins after `--`.
fn secrets_of(words: &[String], mut is_command: bool) -> Vec<Option<Vec<Found>>> {
    let is_comparison = words.iter().take(2).any(|word| word == "compare");
    let mut secrets = Vec::new();
    let mut previous = "";
    for word in words.iter().map(String::as_str) {
        // A value is a word of its own, or follows its option after `=`.
        let joined = word.split_once('=').filter(|(option, _)| option.starts_with("--"));
        let (option, value) = joined.unwrap_or((previous, word));
        secrets.push(match option.replace('_', "-").as_str() {
            "--password" if !value.is_empty() => {
                let name = if is_command {
                    variable(COMMAND_PREFIX, "password")
                } else {
                    SSH_PASSWORD_VARIABLE.into()
                };
                Some(vec![Found { variable: name, place: word.len() - value.len()..word.len() }])
            }
            "--set" => Some(Found::in_setting(word, SETTING_PREFIX, value)),
            "--client-option" => Some(Found::in_setting(word, CLIENT_PREFIX, value)),
            _ if is_command => Some(Found::in_command(word, previous)),
            _ if is_comparison => Some(Found::in_column(word)),
            _ => None,
        });

        is_command |= word == "--";
        previous = word;
    }
    secrets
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
    reveal(text, &Found::in_setting(text, prefix, text))
}

/// Returns the name of the environment variable for a key, with a prefix unless that is empty.
pub fn variable(prefix: &str, key: &str) -> String {
    let name = key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    if prefix.is_empty() { name } else { format!("{prefix}_{name}") }
}

/// Returns the variable for one of several secrets with the same name: `NAME`, `NAME_2` and so on.
pub(super) fn numbered(variable: &str, index: usize) -> String {
    if index == 0 { variable.to_owned() } else { format!("{variable}_{}", index + 1) }
}

/// Returns the secrets in the settings and in the command of a test, each with the environment variable that
/// stands for it once it is hidden.
pub fn variables(spec: &TestSpec) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (prefix, settings) in [(SETTING_PREFIX, &spec.set), (CLIENT_PREFIX, &spec.client_option)] {
        for Setting(text) in settings {
            for found in Found::in_setting(text, prefix, text) {
                variables.push((found.variable, text[found.place].to_owned()));
            }
        }
    }
    variables.extend(variables_of_command(&spec.command));
    variables
}

/// Like [`variables`], for the words of a command.
pub(super) fn variables_of_command(command: &[String]) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (word, secrets) in command.iter().zip(secrets_of(command, true)) {
        for found in secrets.unwrap_or_default() {
            variables.push((found.variable, word[found.place].to_owned()));
        }
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_of_options_move_to_their_variables() {
        let typed =
            "kv.toml --password open --set db=pg://ann:sesame@db --client-option password=… --set a=b";
        let (hidden, variables) =
            move_to_environment(&typed.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(
            hidden.join(" "),
            "kv.toml --password … --set db=pg://ann:…@db --client-option password=… --set a=b"
        );
        let variables: Vec<_> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(variables, ["TRIBUNAL_SSH_PASSWORD=open", "TRIBUNAL_SET_DB=sesame"]);
    }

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
            (
                "test a --set db=pg://a:b@c/?sslpassword=d&e=f",
                "test a --set db=pg://a:…@c/?sslpassword=…&e=f",
            ),
            ("compare a:nodes=3,db_pass=open b:db=u:open@/x", "compare a:nodes=3,db_pass=… b:db=u:…@/x"),
            ("test password=1/kv.toml --store=password=2", "test password=1/kv.toml --store=password=2"),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(hide(&words).join(" "), shown);
            assert_eq!(hide(&hide(&words)), hide(&words), "{typed}");
        }
    }

    #[test]
    fn a_scenario_changes_only_in_the_secrets_of_its_test() {
        let text = "# test  a\r\ntest kv.toml --set password=1 --seed 1\r\nn1:  read x";
        let hidden = hide_in_scenario(text);
        let lines: Vec<&str> = hidden.split("\r\n").collect();
        assert_eq!([lines[0], lines[2]], ["# test  a", "n1:  read x"]);
        assert_eq!(shlex::split(lines[1]).unwrap().join(" "), "test kv.toml --set password=… --seed 1");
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
