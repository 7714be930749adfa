//! The secrets of a test, and how they are found in what nodes, clients and Tribunal itself write.
//!
//! `sources.rs` collects them, and `gate.rs` keeps those of the whole process. Programs often print a secret
//! encoded, so it is searched in several *spellings*. Its beginning also counts if the text is cut off there
//! with `…`. A secret that is found is replaced in one of three ways:
//!
//! * by stars, in what people read;
//! * by a *pseudonym* such as `*******k3x`, in what checkers compare. Different secrets get different
//!   pseudonyms, which follow from the name of the secret and say nothing about its text;
//! * by a placeholder that names a variable, in what a later run needs (see `placeholders.rs`).

mod compose;
mod gate;
mod lookalikes;
mod manifests;
mod named_file;
mod placeholders;
mod pods;
mod sources;
mod spellings;
#[cfg(test)]
mod tests;
pub mod tokens;

pub use gate::{known, remember};
pub use manifests::manifest_has_secret;
pub(super) use named_file::add_fields;
pub use placeholders::{OF_SCENARIO, has_placeholder, revealed, with_placeholders_as};
pub(super) use sources::Sources;

use super::TestSpec;
use super::secret_forms::secrets_in;
use cluster::HarnessError;
use history::History;
use live::kubernetes::PodSecrets;
use lookalikes::{CONTEXT, SHORTEST};
use memchr::memmem;
use regex::bytes::Regex;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};
use systems::SystemSpec;
use xxhash_rust::xxh3::xxh3_64;

/// Replaces each byte of a secret. The length stays, so that files can be masked in place, also on a full
/// disk.
pub const MASK: u8 = b'*';

/// The number of leading bytes by which a secret is searched. A truncated secret is recognised if at least
/// these bytes remain.
const HEAD: usize = 6;

/// The characters of the tag at the end of a pseudonym.
const TAG_LETTERS: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// The number of characters in a tag, and the number of different tags.
const TAG_LENGTH: usize = 3;
const TAGS: usize = 62 * 62 * 62;

/// The secrets that must not be stored or printed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Secrets {
    all: Vec<Secret>,
    /// The spellings of all secrets, by their first bytes.
    #[serde(skip)]
    by_head: OnceLock<BTreeMap<Vec<u8>, Vec<Spelling>>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Secret {
    /// The environment variable that stands for it once it is hidden.
    variable: String,
    pub(super) text: String,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    /// The secret is searched everywhere.
    Distinct,
    /// Other things have the same text, so the secret is searched only where passwords stand.
    Common,
    /// A login has returned the secret.
    Token,
}

#[derive(Clone)]
struct Spelling {
    text: String,
    /// The index of its secret.
    secret: usize,
    /// The number for the end of its pseudonym.
    tag: usize,
}

/// A secret in a text.
pub struct Found<'s> {
    pub place: Range<usize>,
    /// The environment variable that stands for the secret.
    pub variable: &'s str,
    /// Whether the text has the secret as it is.
    pub is_verbatim: bool,
    /// Whether the text has the secret with the escapes of JSON.
    is_escaped: bool,
    /// The tag of its pseudonym; `None` if the place has more or less than one secret.
    tag: Option<usize>,
}

impl Found<'_> {
    /// Returns what replaces the secret where checkers compare it; `None` if it is too short for a pseudonym.
    pub fn pseudonym(&self) -> Option<Vec<u8>> {
        match self.tag {
            Some(tag) => pseudonym(self.place.len(), tag),
            None => Some(vec![MASK; self.place.len()]),
        }
    }
}

fn pseudonym(length: usize, mut tag: usize) -> Option<Vec<u8>> {
    if length < SHORTEST {
        return None;
    }
    let mut bytes = vec![MASK; length];
    for byte in &mut bytes[length - TAG_LENGTH..] {
        *byte = TAG_LETTERS[tag % TAG_LETTERS.len()];
        tag /= TAG_LETTERS.len();
    }
    Some(bytes)
}

/// Returns whether two texts are equal except where one of them has stars or a pseudonym. Which secrets are
/// masked, and how, depends on the version of Tribunal and on the environment.
pub fn are_equal_but_for_masks(one: &[u8], other: &[u8]) -> bool {
    static MASKED: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\*+[0-9a-zA-Z]{3}|\*{4,}").expect("the pattern is a constant"));

    if one.len() != other.len() {
        return false;
    }
    let mut aligned = one.to_vec();
    for masked in MASKED.find_iter(one).chain(MASKED.find_iter(other)) {
        aligned[masked.range()].copy_from_slice(&other[masked.range()]);
    }
    aligned == other
}

impl Secrets {
    /// Collects the secrets of a test from all sources but its history and pods that run already.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Secrets {
        Secrets::new(Sources::of(spec, system).into_secrets())
    }

    /// Like [`Secrets::of`], with the secrets of the pods that run already.
    pub fn with_pods(spec: &TestSpec, system: &SystemSpec, running: &PodSecrets) -> Secrets {
        let mut sources = Sources::of(spec, system);
        pods::add(running, &mut sources);
        Secrets::new(sources.into_secrets())
    }

    fn new(all: Vec<Secret>) -> Secrets {
        Secrets { all, by_head: OnceLock::new() }
    }

    /// Returns these secrets and the tokens that logins have returned in a history.
    pub fn with_tokens(&self, history: &History) -> Secrets {
        let mut all = self.all.clone();
        for (number, text) in tokens::of(history).into_iter().enumerate() {
            if !lookalikes::is_common(&text, "") && self.all.iter().all(|secret| secret.text != text) {
                all.push(Secret { variable: format!("TOKEN_{number}"), text, kind: Kind::Token });
            }
        }
        Secrets::new(all)
    }

    /// Returns whether there is nothing to mask.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the number of bytes that must be read around a place to find any secret that begins there.
    pub fn reach(&self) -> usize {
        let lengths = self.by_head().values().flatten().map(|spelling| spelling.text.len());
        lengths.max().unwrap_or(0) + CONTEXT
    }

    fn by_head(&self) -> &BTreeMap<Vec<u8>, Vec<Spelling>> {
        self.by_head.get_or_init(|| {
            let mut by_head: BTreeMap<Vec<u8>, Vec<Spelling>> = BTreeMap::new();
            let mut texts = BTreeSet::new();
            let mut tags = BTreeSet::new();
            for (index, secret) in self.all.iter().enumerate() {
                for (number, text) in secret.spellings().into_iter().enumerate() {
                    if !texts.insert(text.clone()) {
                        continue;
                    }
                    // The tag follows from the variable, and never from the text. If a spelling of the same
                    // length has it already, the next free one is taken, so that pseudonyms differ.
                    let mut tag = xxh3_64(format!("{} {number}", secret.variable).as_bytes()) as usize % TAGS;
                    while tags.len() < TAGS && !tags.insert((text.len(), tag)) {
                        tag = (tag + 1) % TAGS;
                    }
                    let head = text.as_bytes()[..text.len().min(HEAD)].to_vec();
                    by_head.entry(head).or_default().push(Spelling { text, secret: index, tag });
                }
            }
            by_head
        })
    }

    /// Returns the secrets in some bytes, in order and without overlaps.
    pub fn find_named(&self, bytes: &[u8]) -> Vec<Found<'_>> {
        let mut all = Vec::new();
        for (head, spellings) in self.by_head() {
            let finder = memmem::Finder::new(head);
            let mut from = 0;
            while let Some(start) = finder.find(&bytes[from..]).map(|found| from + found) {
                all.extend(spellings.iter().filter_map(|spelling| self.found_at(bytes, start, spelling)));
                from = start + 1;
            }
        }

        // At each start, the longest match comes first. A match within another is dropped, and two that
        // overlap in part become one that has neither a pseudonym nor a placeholder.
        all.sort_by_key(|found| (found.place.start, usize::MAX - found.place.end, found.tag.is_none()));
        let mut separate: Vec<Found<'_>> = Vec::new();
        for found in all {
            match separate.last_mut() {
                Some(last) if found.place.end <= last.place.end => {}
                Some(last) if found.place.start < last.place.end => {
                    let place = last.place.start..found.place.end;
                    *last = Found { place, is_verbatim: false, is_escaped: false, tag: None, ..found };
                }
                _ => separate.push(found),
            }
        }
        separate
    }

    /// Returns the secret that begins at `start` in this spelling, if it does.
    fn found_at(&self, bytes: &[u8], start: usize, spelling: &Spelling) -> Option<Found<'_>> {
        let secret = &self.all[spelling.secret];
        let length = spelling.text.bytes().zip(&bytes[start..]).take_while(|(a, b)| a == *b).count();
        let place = start..start + length;
        let is_whole = length == spelling.text.len();
        // Long responses and lines are quoted only in part.
        let is_cut = bytes[place.end..].starts_with("…".as_bytes());
        if !(is_whole || is_cut)
            || !lookalikes::is_secret_at(bytes, place.clone(), secret.kind == Kind::Common)
        {
            return None;
        }

        let is_verbatim = is_whole && spelling.text == secret.text;
        Some(Found {
            place,
            variable: &secret.variable,
            is_verbatim,
            is_escaped: is_whole && !is_verbatim && spelling.text == spellings::in_json(&secret.text),
            tag: if is_whole { Some(spelling.tag) } else { None },
        })
    }

    /// Returns the places of the secrets in some bytes, in order and without overlaps.
    pub fn find(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        self.find_named(bytes).into_iter().map(|found| found.place).collect()
    }

    /// Returns bytes with stars for their secrets.
    pub fn masked_bytes<'b>(&self, bytes: &'b [u8]) -> Cow<'b, [u8]> {
        let mut masked = Cow::Borrowed(bytes);
        for place in self.find(bytes) {
            masked.to_mut()[place].fill(MASK);
        }
        masked
    }

    /// Returns a text with stars for its secrets.
    pub fn masked(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.masked_bytes(text.as_bytes())).into_owned()
    }

    /// Returns an error without secrets. Errors quote commands and the logs of nodes.
    pub fn masked_error(&self, error: HarnessError) -> HarnessError {
        let advice = error.advice.map(|advice| self.masked(&advice));
        HarnessError { doing: self.masked(&error.doing), why: self.masked(&error.why), advice }
    }

    /// Returns a text with the secrets for their pseudonyms, so that recorded calls can be sent again. Tokens
    /// keep theirs, because each run gets new ones.
    pub fn without_pseudonyms(&self, text: &str) -> String {
        let mut text = text.to_owned();
        if !text.contains(char::from(MASK)) {
            return text;
        }
        let mut spellings: Vec<&Spelling> = self.by_head().values().flatten().collect();
        spellings.retain(|spelling| self.all[spelling.secret].kind != Kind::Token);
        // A short pseudonym may be the end of a longer one.
        spellings.sort_by_key(|spelling| usize::MAX - spelling.text.len());
        for spelling in spellings {
            if let Some(pseudonym) = pseudonym(spelling.text.len(), spelling.tag) {
                text = text.replace(&*String::from_utf8_lossy(&pseudonym), &spelling.text);
            }
        }
        text
    }
}

impl Secret {
    fn spellings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for reading in spellings::readings(&self.text) {
            if reading != self.text && lookalikes::is_common(&reading, "") {
                continue;
            }
            all.extend(spellings::in_text(&reading));
            if self.kind != Kind::Common {
                all.extend(spellings::in_base64(&reading));
            }
        }
        all
    }
}

/// Returns a text with stars for all that has the form of a secret. It serves for errors that quote a file
/// or a command line which is too faulty to collect its secrets.
pub fn masked_by_form(text: &str) -> String {
    let mut masked = text.to_owned();
    for place in secrets_in("", text).into_iter().rev() {
        masked.replace_range(place.clone(), &char::from(MASK).to_string().repeat(place.len()));
    }
    masked
}

#[cfg(test)]
impl Secrets {
    /// Returns the secrets of a test with these passwords as options.
    pub fn of_passwords(passwords: &[&str]) -> Secrets {
        let mut spec = TestSpec::new("raft");
        for (number, password) in passwords.iter().enumerate() {
            spec.set.push(super::Setting(format!("password_{number}={password}")));
        }
        Secrets::of(&spec, &systems::find("raft").unwrap())
    }
}
