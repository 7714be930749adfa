//! Hides passwords in command lines before they are stored or printed, and takes them from the environment when such a
//! command line is used again.

use super::{HostOptions, Target, TestSpec};
use cluster::HarnessError;
use serde::{Deserialize, Serialize, Serializer};
use std::env;
use std::fmt::{self, Debug, Formatter};

/// The environment variable for `--password`.
pub const SSH_PASSWORD_VARIABLE: &str = "TRIBUNAL_SSH_PASSWORD";

/// How the environment variables for passwords in `--set` and in `--client-option` begin.
const SETTING_PREFIX: &str = "TRIBUNAL_SET";
const CLIENT_PREFIX: &str = "TRIBUNAL_CLIENT";

/// Stands for a hidden password.
const HIDDEN: &str = "…";

/// The password of hosts. It is printed and serialised as `…`, which stands for the value of `TRIBUNAL_SSH_PASSWORD`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Secret(String);

impl Secret {
    /// Wraps a password.
    pub fn new(password: impl Into<String>) -> Secret {
        Secret(password.into())
    }

    pub(crate) fn reveal(&self) -> Option<String> {
        ssh_password(&self.0).ok()
    }
}

impl Debug for Secret {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(HIDDEN)
    }
}

/// A change of a definition, written as `KEY=VALUE`. If the key contains `password`, the value is printed and serialised as `…`,
/// which stands for the value of an environment variable such as `TRIBUNAL_SET_ADMIN_PASSWORD`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Setting(pub(crate) String);

impl Setting {
    /// Wraps a text of the form `KEY=VALUE`.
    pub fn new(text: impl Into<String>) -> Setting {
        Setting(text.into())
    }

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
    /// Returns the test as JSON for another process of this program. Unlike its serialisation, this has the passwords.
    pub(crate) fn to_json_with_passwords(&self) -> Result<String, HarnessError> {
        let mut json =
            serde_json::to_value(self).map_err(|why| HarnessError::new("pass on the test", why))?;
        for (field, settings) in [("set", &self.set), ("client_option", &self.client_option)] {
            json[field] = settings.iter().map(|setting| setting.0.as_str()).collect();
        }
        if let Target::Ssh(HostOptions { password: Some(password), .. }) = &self.on {
            json["on"]["ssh"]["password"] = password.0.as_str().into();
        }
        Ok(json.to_string())
    }
}

/// Returns the words of a command line with `…` in place of each password: the value of `--password`, and that of each
/// `--set` and `--client-option` whose key contains `password`.
pub fn hide(words: &[String]) -> Vec<String> {
    with_passwords_as(HIDDEN, words)
}

/// Returns the words of a command line with another word in place of each password, also of a hidden one. They can be parsed
/// without the environment variables that have the passwords.
pub fn replace(words: &[String]) -> Vec<String> {
    with_passwords_as("replaced", words)
}

fn with_passwords_as(replacement: &str, words: &[String]) -> Vec<String> {
    let (mut shown, mut previous) = (Vec::new(), "");
    for word in words.iter().map(String::as_str) {
        // A value is a word of its own, or follows its option after `=`.
        let joined = word.split_once('=').filter(|(option, _)| option.starts_with("--"));
        let (option, value) = joined.unwrap_or((previous, word));
        let password = match option {
            "--password" => value,
            "--set" | "--client-option" => {
                value.split_once('=').filter(|(key, _)| is_password(key)).map_or("", |(_, password)| password)
            }
            _ => "",
        };
        let replacement = if password.is_empty() { "" } else { replacement };
        shown.push(format!("{}{replacement}", &word[..word.len() - password.len()]));
        previous = word;
    }
    shown
}

/// Reads the value of `--password`. A hidden one is taken from the environment.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn ssh_password(text: &str) -> Result<String, String> {
    if text == HIDDEN { from_environment(SSH_PASSWORD_VARIABLE) } else { Ok(text.to_owned()) }
}

/// Reads the value of `--set`. A hidden password is taken from the environment: that of `admin_password=…` from
/// `TRIBUNAL_SET_ADMIN_PASSWORD`.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn setting(text: &str) -> Result<String, String> {
    with_password(text, SETTING_PREFIX)
}

/// Reads the value of `--client-option`. A hidden password is taken from the environment: that of `password=…` from
/// `TRIBUNAL_CLIENT_PASSWORD`.
///
/// # Errors
/// If it is hidden, and the environment does not have it.
pub fn client_option(text: &str) -> Result<String, String> {
    with_password(text, CLIENT_PREFIX)
}

fn with_password(text: &str, prefix: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((key, HIDDEN)) if is_password(key) => {
            Ok(format!("{key}={}", from_environment(&variable(prefix, key))?))
        }
        _ => Ok(text.to_owned()),
    }
}

fn variable(prefix: &str, key: &str) -> String {
    format!("{prefix}_{}", key.to_ascii_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
}

/// Returns the passwords among the settings of a test, each with the environment variable that stands for it once it is hidden.
pub fn variables(spec: &TestSpec) -> Vec<(String, String)> {
    let of = |prefix: &str, Setting(text): &Setting| {
        let (key, password) =
            text.split_once('=').filter(|(key, value)| is_password(key) && !value.is_empty())?;
        Some((variable(prefix, key), password.to_owned()))
    };
    let settings = spec.set.iter().filter_map(|setting| of(SETTING_PREFIX, setting));
    settings.chain(spec.client_option.iter().filter_map(|option| of(CLIENT_PREFIX, option))).collect()
}

fn is_password(key: &str) -> bool {
    key.to_ascii_lowercase().contains("password")
}

fn from_environment(variable: &str) -> Result<String, String> {
    let password = env::var(variable).ok().filter(|password| !password.is_empty());
    password.ok_or_else(|| {
        format!("{HIDDEN} stands for a password, which is never stored; set the environment variable {variable} to it")
    })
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
    }
}
