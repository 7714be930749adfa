//! The secrets of a test, and how they are found in what nodes, clients and commands have written.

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

/// The shortest text that counts as a secret, and the shortest number. Shorter ones occur everywhere by
/// chance.
const SHORTEST: usize = 4;
const SHORTEST_NUMBER: usize = 8;

/// The number of bytes by which the beginning of a secret is recognised if a quotation ends within it.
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
            given.extend(
                secret::reveal(option.text, option.variable).ok().map(|it| (option.variable.to_owned(), it)),
            );
        }

        let file = definition.home.as_ref().and_then(|home| fs::read_to_string(home.join(".env")).ok());
        let lines = file.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once('='));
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
        let can_be_told = |secret: &str| {
            let is_number = secret.bytes().all(|letter| letter.is_ascii_digit());
            secret.len() >= if is_number { SHORTEST_NUMBER } else { SHORTEST } && !public.contains(secret)
        };

        let mut secrets = Secrets::default();
        for (name, value) in given {
            // A repeated run has only the placeholder, and the secret in this variable.
            let secret = if value == "…" { env::var(&name).unwrap_or_default() } else { value };
            match unquoted(&secret) {
                secret if can_be_told(secret) => secrets.spellings.extend(spellings(secret)),
                _ => secrets.unmasked.push(name),
            }
        }
        for (name, value) in variables {
            let is_directory = ["PWD", "OLDPWD"].contains(&name.as_str());
            let secret = secret_in(&name, &value).map(|place| &value[place]);
            let secret = secret.filter(|it| !is_directory && it.len() >= HEAD && can_be_told(it));
            secrets.spellings.extend(secret.into_iter().flat_map(spellings));
        }

        secrets.spellings.sort();
        secrets.spellings.dedup();
        secrets
    }

    /// Masks these secrets in the log lines of this process from now on. Those quote commands, as of a repair
    /// that has failed.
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
        let names = Some(self.unmasked.join(", ")).filter(|names| !names.is_empty())?;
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

fn unquoted(value: &str) -> &str {
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

/// Returns a secret as it is, and as it stands in JSON, in URLs and in base64.
fn spellings(secret: &str) -> Vec<String> {
    let in_json = |text: &str| unquoted(&serde_json::Value::from(text).to_string()).to_owned();
    // Python writes JSON in ASCII.
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let in_ascii: String = in_json(secret).encode_utf16().map(unit).collect();
    let in_url = |kept: &str| -> String {
        let is_kept = |byte: u8| byte.is_ascii_alphanumeric() || kept.as_bytes().contains(&byte);
        let code = |byte| if is_kept(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") };
        secret.bytes().map(code).collect()
    };

    let mut all =
        vec![secret.to_owned(), in_json(secret), in_json(&in_json(secret)), in_json(&in_ascii), in_ascii];
    all.extend([in_url("-._~"), in_url("-._~/"), in_url("-._~ ").replace(' ', "+")]);
    all.push(in_url(systems::drivers::KEPT_IN_URLS));

    // As in `Authorization: Basic`. The encoding depends on how many bytes come before, and its edges on
    // their values.
    for (before, edge) in [(0, 0), (1, 2), (2, 3)] {
        let bytes = [&[0; 2][..before], secret.as_bytes()].concat();
        let encoded = BASE64_STANDARD_NO_PAD.encode(&bytes);
        all.extend(Some(&encoded[edge..bytes.len() * 4 / 3]).filter(|it| it.len() > HEAD).map(str::to_owned));
    }
    all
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
