//! The secrets of a test, and how they are found in what nodes, clients and commands have written.
//!
//! Secrets come from the options of the test, the environment and `.env`. Programs often print them encoded,
//! so each secret is searched in several *spellings*: as it is, and as it appears in JSON, in URLs and in
//! base64. The beginning of a secret also counts if the text is cut off there with `…`.

use super::TestSpec;
use super::passwords::{self, secret_in};
use crate::backends::interface::secret;
use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use cluster::HarnessError;
use memchr::memmem;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::{env, fs};
use systems::internal::SystemSpec;

/// Replaces each byte of a secret. The length stays, so that files can be masked in place, also on a full
/// disk.
pub const MASK: u8 = b'*';

/// The minimum length of a secret, and of a secret that has only digits. Shorter texts occur everywhere by
/// chance.
const SHORTEST: usize = 4;
const SHORTEST_NUMBER: usize = 8;

/// The number of leading bytes by which a secret is searched. A truncated secret is recognised if at least
/// these bytes remain.
const HEAD: usize = 6;

/// The secrets of all tests of this process. Log lines come from any thread, and do not belong to one test.
static OF_PROCESS: LazyLock<Mutex<Secrets>> = LazyLock::new(Mutex::default);

/// Returns a log line without the secrets that were [hidden](Secrets::hide_in_log_lines).
#[cfg(feature = "cli")]
pub fn masked_log_line(line: &str) -> String {
    OF_PROCESS.lock().unwrap_or_else(PoisonError::into_inner).masked(line)
}

/// The secrets that must not be stored or printed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Secrets {
    /// Each secret as it is, and as programs encode it.
    spellings: Vec<String>,
    /// The variables that stand for secrets of options which cannot be told from other text.
    #[serde(skip)]
    unmasked: Vec<String>,
}

impl Secrets {
    /// Collects the secrets in the options of a test, and those in the environment and in `.env`, which its
    /// programs may print.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Secrets {
        // The reference node and its clients get none.
        let SystemSpec::Defined(definition) = system else { return Secrets::default() };

        let mut given = passwords::variables(spec);
        for option in spec.on.backend().secrets() {
            if let Ok(secret) = secret::reveal(option.text, option.variable) {
                given.push((option.variable.to_owned(), secret));
            }
        }

        let file = definition.home.as_ref().and_then(|home| fs::read_to_string(home.join(".env")).ok());
        let lines = file.as_deref().unwrap_or_default().lines().filter_map(|line| line.split_once('='));
        let of_file = lines.map(|(name, value)| (name.trim().to_owned(), unquoted(value.trim()).to_owned()));
        let inherited = env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));

        Secrets::new(given, inherited.chain(of_file), &definition.source)
    }

    /// `given` are the secrets of options, and `variables` may have further ones. `public` is a text that is
    /// stored in any case.
    fn new(
        given: Vec<(String, String)>,
        variables: impl Iterator<Item = (String, String)>,
        public: &str,
    ) -> Secrets {
        let mut secrets = Secrets::default();
        for (name, value) in given {
            // A repeated run has only the placeholder, and the secret in this variable.
            let secret = if value == "…" { env::var(&name).unwrap_or_default() } else { value };
            match unquoted(&secret) {
                secret if can_be_masked(secret, public) => secrets.spellings.extend(spellings(secret)),
                _ => secrets.unmasked.push(name),
            }
        }
        for (name, value) in variables {
            let is_directory = ["PWD", "OLDPWD"].contains(&name.as_str());
            let Some(place) = secret_in(&name, &value) else { continue };
            let secret = &value[place];
            if !is_directory && secret.len() >= HEAD && can_be_masked(secret, public) {
                secrets.spellings.extend(spellings(secret));
            }
        }

        secrets.spellings.sort();
        secrets.spellings.dedup();
        secrets
    }

    /// Masks these secrets in the log lines of this process from now on. Log lines quote commands, such as
    /// that of a repair that has failed.
    pub fn hide_in_log_lines(&self) {
        let known = &mut OF_PROCESS.lock().unwrap_or_else(PoisonError::into_inner).spellings;
        known.extend_from_slice(&self.spellings);
        known.sort();
        known.dedup();
    }

    /// Returns whether there is nothing to mask.
    pub fn is_empty(&self) -> bool {
        self.spellings.is_empty()
    }

    /// Returns a warning if a secret of the options is not masked.
    pub fn warning(&self) -> Option<String> {
        if self.unmasked.is_empty() {
            return None;
        }
        let names = self.unmasked.join(", ");
        Some(format!(
            "the secret for {names} is very short or stands in the definition, so it is not masked in logs and in the history"
        ))
    }

    /// Returns the number of bytes that must be read together to find any secret.
    pub fn longest(&self) -> usize {
        self.spellings.iter().map(|spelling| spelling.len() + "…".len()).max().unwrap_or(0)
    }

    /// Returns the places of all secrets, which may overlap.
    pub fn find(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut places = Vec::new();
        for spelling in self.spellings.iter().map(String::as_bytes) {
            let head = memmem::Finder::new(&spelling[..spelling.len().min(HEAD)]);
            let mut from = 0;
            while let Some(start) = head.find(&bytes[from..]).map(|found| from + found) {
                let end = start + spelling.iter().zip(&bytes[start..]).take_while(|(a, b)| a == b).count();
                // Long responses and lines are quoted only in part.
                if end - start == spelling.len() || bytes[end..].starts_with("…".as_bytes()) {
                    places.push(start..end);
                }
                from = start + 1;
            }
        }
        places
    }

    /// Returns a text without secrets.
    pub fn masked(&self, text: &str) -> String {
        let mut bytes = text.as_bytes().to_vec();
        for place in self.find(text.as_bytes()) {
            bytes[place].fill(MASK);
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns an error without secrets. Errors quote commands and the logs of nodes.
    pub fn masked_error(&self, error: HarnessError) -> HarnessError {
        let advice = error.advice.map(|advice| self.masked(&advice));
        HarnessError { doing: self.masked(&error.doing), why: self.masked(&error.why), advice }
    }
}

/// Returns whether a secret can be distinguished from other text: it is long enough, and not part of
/// `public`.
fn can_be_masked(secret: &str, public: &str) -> bool {
    let is_number = secret.bytes().all(|letter| letter.is_ascii_digit());
    let shortest = if is_number { SHORTEST_NUMBER } else { SHORTEST };
    secret.len() >= shortest && !public.contains(secret)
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

/// Returns a secret as it is, and as it stands in JSON, in URLs and in base64.
fn spellings(secret: &str) -> Vec<String> {
    let json = in_json(secret);
    // Python writes JSON in ASCII.
    let ascii_json = with_unicode_escapes(&json);
    let mut all = vec![
        secret.to_owned(),
        json.clone(),
        in_json(&json),
        in_json(&ascii_json),
        ascii_json,
        in_url(secret, "-._~"),
        in_url(secret, "-._~/"),
        in_url(secret, "-._~ ").replace(' ', "+"),
        in_url(secret, systems::drivers::KEPT_IN_URLS),
    ];

    // Base64, as in `Authorization: Basic`, encodes groups of 3 bytes, so a secret has three encodings: one
    // for each number of bytes `before` it in its first group. The first `edge` characters and an incomplete
    // last character also depend on the neighbouring bytes, so they are left out.
    for (before, edge) in [(0, 0), (1, 2), (2, 3)] {
        let bytes = [&[0; 2][..before], secret.as_bytes()].concat();
        let encoded = BASE64_STANDARD_NO_PAD.encode(&bytes);
        let stable = &encoded[edge..bytes.len() * 4 / 3];
        if stable.len() > HEAD {
            all.push(stable.to_owned());
        }
    }
    all
}

/// Returns a text as it stands between the quotation marks of a string in JSON.
fn in_json(text: &str) -> String {
    unquoted(&serde_json::Value::from(text).to_string()).to_owned()
}

/// Replaces all characters beyond ASCII by escapes of JSON.
fn with_unicode_escapes(text: &str) -> String {
    let mut ascii = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(char::from(byte)),
            _ => ascii += &format!("\\u{unit:04x}"),
        }
    }
    ascii
}

/// Percent-encodes all of a text but letters, digits and the `kept` characters.
fn in_url(text: &str, kept: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || kept.as_bytes().contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::BASE64_STANDARD;

    fn secrets(given: &str, variables: &[(&str, &str)]) -> Secrets {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Secrets::new(vec![("VARIABLE".to_owned(), given.to_owned())], variables, "user = 'shop'")
    }

    #[test]
    fn a_secret_is_masked_however_it_is_encoded_or_cut() {
        let secrets = secrets("tiger \"ä\"&lily", &[]);
        for text in [
            "<tiger \"ä\"&lily>",
            r#"<tiger \"ä\"&lily>"#,
            r#"<tiger \"\u00e4\"&lily>"#,
            r#"<tiger \\\"ä\\\"&lily>"#,
            "<tiger%20%22%C3%A4%22%26lily>",
            "<tiger+%22%C3%A4%22%26lily>",
        ] {
            assert_eq!(secrets.masked(text), format!("<{}>", "*".repeat(text.len() - 2)), "{text}");
        }
        assert_eq!(secrets.masked("got tiger \"… and tiger \"x"), "got *******… and tiger \"x");

        for user in ["a", "an", "ann"] {
            let masked = secrets.masked(&BASE64_STANDARD.encode(format!("{user}:tiger \"ä\"&lily")));
            assert!(masked.matches('*').count() >= 19, "{masked}");
        }
    }

    #[test]
    fn log_lines_lack_the_secrets_of_every_test_of_the_process() {
        for given in ["first-door-key", "second-door-key"].iter() {
            secrets(given, &[]).hide_in_log_lines();
        }
        assert_eq!(
            masked_log_line("-p first-door-key, second-door-key"),
            "-p **************, ***************"
        );
    }

    #[test]
    fn only_variables_with_secrets_are_masked() {
        let variables = [
            ("PGPASSWORD", "sesame"),
            ("DB", "pg://ann:mellon@db"),
            ("HOME", "castle"),
            ("PWD", "/Users/Ann"),
        ];
        let masked = secrets("open up", &variables).masked("sesame mellon castle /Users/Ann ann");
        assert_eq!(masked, "****** ****** castle /Users/Ann ann");
    }

    #[test]
    fn a_secret_that_cannot_be_told_from_other_text_is_named_and_left() {
        for weak in ["shop", "ok", "1234567"] {
            let secrets = secrets(weak, &[]);
            assert!(secrets.is_empty() && secrets.warning().unwrap().contains("VARIABLE"), "{weak}");
        }
        assert_eq!(secrets("sesame", &[]).warning(), None);
    }
}
