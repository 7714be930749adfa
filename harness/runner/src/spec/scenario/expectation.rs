//! What a scenario expects of a call, a command or a condition.

use super::Nodes;
use super::fields;
use super::seen::{End, Seen};
use super::template::{self, Language, Lookup, has_values};
use super::text::{self, first_word};
use history::suggest;
use history::wording::shortened;
use regex::{Regex, RegexBuilder};
use serde_json::Value as Json;
use std::cmp::Ordering;

/// The signs that compare a field, with the longer ones first.
const SIGNS: [&str; 7] = ["<=", ">=", "!=", "==", "=", "<", ">"];
/// The number of characters that a message shows of a line in which a text was found.
const SHOWN: usize = 160;

#[derive(Debug, Clone, PartialEq)]
pub struct Expectation {
    pub strength: Strength,
    pub is_negated: bool,
    /// Whether it has the word `eventually`.
    pub is_eventual: bool,
    pub expected: Expected,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strength {
    /// The line has no expectation, but a command that fails has not happened.
    Implied,
    /// `->`: otherwise the scenario has not come about.
    Premise,
    /// `must`: anything else is an anomaly.
    Required,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Expected {
    Ok,
    Fail,
    Unknown,
    /// Any outcome; of the leader, any node.
    Any,
    /// A command in the background that has not ended.
    Running,
    /// A success with this result.
    Result(Wanted),
    /// A success with the elements of a set, in any order. They are sorted here.
    Elements(Vec<i64>),
    Exit(i32),
    Status(u16),
    /// An output with this text, which may have values to fill in.
    Text(String),
    /// An output that matches this regular expression.
    Pattern(String),
    /// A result with a field that compares with a value as one of the [`SIGNS`] says.
    Field {
        path: String,
        sign: &'static str,
        wanted: Wanted,
    },
    /// Exactly these nodes; of the leader, one of them.
    Nodes(Nodes),
    /// These nodes among others.
    SomeNodes(Nodes),
    /// Nodes that run and serve.
    Ready,
    /// Nodes that are as far in the log as the leader.
    Current,
}

/// An expected value.
#[derive(Debug, Clone, PartialEq)]
pub enum Wanted {
    Json(Json),
    /// JSON with values to fill in.
    Template(String),
}

/// How something that was seen relates to an expectation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// `None` if it does not decide, as the failure of a read does not decide about its result.
    pub is_met: Option<bool>,
    /// The part of the result that has decided, if the summary of the whole may not show it.
    pub detail: Option<String>,
}

/// The words of an expectation before what is expected.
pub struct Phrase<'t> {
    strength: Strength,
    is_negated: bool,
    is_eventual: bool,
    /// `be`, `have`, `contain` or `match`.
    pub verb: &'static str,
    pub rest: &'t str,
}

impl Phrase<'_> {
    /// Parses the text after `must` or `->`.
    pub fn parse(mut rest: &str, strength: Strength) -> Result<Phrase<'_>, String> {
        let mut is_negated = false;
        let mut is_eventual = false;
        loop {
            let (first, further) = first_word(rest);
            let verb = match first {
                "not" if !is_negated => None,
                // "Must not eventually" would rather mean "never".
                "eventually" if !is_eventual && !is_negated => None,
                "be" => Some("be"),
                "have" | "has" => Some("have"),
                "contain" | "contains" => Some("contain"),
                "match" | "matches" => Some("match"),
                _ if strength == Strength::Required => {
                    return Err("after `must` come `eventually` and `not`, if needed, and then `be`, `have`, `contain` or `match`"
                        .to_owned());
                }
                _ => return Ok(Phrase { strength, is_negated, is_eventual, verb: "be", rest }),
            };
            if let Some(verb) = verb {
                return Ok(Phrase { strength, is_negated, is_eventual, verb, rest: further });
            }
            is_negated |= first == "not";
            is_eventual |= first == "eventually";
            rest = further;
        }
    }

    pub fn expecting(&self, expected: Expected) -> Expectation {
        let Phrase { strength, is_negated, is_eventual, .. } = *self;
        Expectation { strength, is_negated, is_eventual, expected }
    }

    /// Returns the expectation of a call, a command or a log.
    pub fn of_result(&self) -> Result<Expectation, String> {
        let quoted = text::unquoted(self.rest).filter(|text| !text.is_empty());
        let expected = match self.verb {
            "contain" => Expected::Text(quoted.ok_or("write the text in quotation marks")?),
            "match" => {
                // In a pattern, a backslash is no escape of JSON.
                let raw = self.rest.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
                let pattern = raw.map(|raw| raw.replace("\\\"", "\"")).or(quoted);
                let pattern = pattern.ok_or("write the pattern in quotation marks")?;
                regex(&pattern)?;
                Expected::Pattern(pattern)
            }
            _ => parse_expected(self.rest)?,
        };
        if expected == Expected::Any && (self.is_negated || self.strength == Strength::Required) {
            return Err("`any` allows each outcome; write `-> any`".to_owned());
        }
        Ok(self.expecting(expected))
    }
}

fn regex(pattern: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(pattern).multi_line(true).crlf(true).build();
    built.map_err(|why| format!("the pattern is no regular expression: {why}"))
}

fn parse_expected(text: &str) -> Result<Expected, String> {
    let lowered = text.to_lowercase();
    match lowered.split_whitespace().collect::<Vec<_>>()[..] {
        ["ok"] => return Ok(Expected::Ok),
        ["fail"] => return Ok(Expected::Fail),
        ["unknown"] => return Ok(Expected::Unknown),
        ["any"] => return Ok(Expected::Any),
        ["running"] => return Ok(Expected::Running),
        ["exit", code] | ["exit", "code", code] if let Ok(code) = code.parse() => {
            return Ok(Expected::Exit(code));
        }
        ["status", status] if let Ok(status) = status.parse() => return Ok(Expected::Status(status)),
        _ => {}
    }

    let signs = SIGNS.into_iter().filter_map(|sign| Some((*text::offsets_of(text, sign).first()?, sign)));
    if let Some((offset, sign)) = signs.min_by_key(|(offset, _)| *offset) {
        let (path, value) = text::around(text, offset, sign);
        let path = text::unquoted(path).unwrap_or_else(|| path.trim_start_matches('.').to_owned());
        let wanted =
            Wanted::parse(value).or_else(|| text::is_word(value).then(|| Wanted::Json(value.into())));
        let wanted = wanted.ok_or("compare the field with a number, a text in quotation marks, or JSON")?;
        return Ok(Expected::Field { path, sign, wanted });
    }
    Wanted::parse(text).map(Expected::Result).ok_or_else(|| {
        let hint = suggest::hint(text, ["ok", "fail", "unknown", "nil"]);
        format!(
            "{text:?} is no outcome{hint}; use ok, fail, unknown, a result such as 1, nil, \"text\" or [1, 2], or a field, \
             as in `state.messages = 3`"
        )
    })
}

impl Wanted {
    fn parse(text: &str) -> Option<Wanted> {
        if has_values(text) {
            return Some(Wanted::Template(text.to_owned()));
        }
        // Only a result without strings is sure to have `nil` as a word.
        let json = match text::unquoted(text) {
            Some(string) => return Some(Wanted::Json(string.into())),
            None if text.contains('"') => text.to_owned(),
            None => text.to_lowercase().replace("nil", "null"),
        };
        serde_json::from_str(&json).ok().map(Wanted::Json)
    }

    fn value(&self, lookup: &mut Lookup<'_>) -> Result<Json, String> {
        match self {
            Wanted::Json(value) => Ok(value.clone()),
            Wanted::Template(text) => serde_json::from_str(&template::fill(text, Language::Json, lookup)?)
                .map_err(|_| {
                    format!("{text} is no JSON with its values; put a text in double quotation marks")
                }),
        }
    }
}

impl Expectation {
    /// Returns whether it is about the way in which a command ends, and not just about its output so far.
    pub fn is_about_end(&self) -> bool {
        self.strength != Strength::Implied
            && !matches!(self.expected, Expected::Text(_) | Expected::Pattern(_))
    }

    /// Returns the expectation of a command whose line has none.
    pub fn implied() -> Expectation {
        Expectation {
            strength: Strength::Implied,
            is_negated: false,
            is_eventual: false,
            expected: Expected::Ok,
        }
    }

    /// Returns whether anything else is an anomaly.
    pub fn is_required(&self) -> bool {
        self.strength == Strength::Required
    }

    /// Makes an expected list of elements stand for a set.
    pub fn ignore_order(&mut self) {
        if let Expected::Result(Wanted::Json(items @ Json::Array(_))) = &self.expected {
            self.expected = Expected::Elements(sorted(items));
        }
    }

    /// Returns whether only a successful call can meet it.
    pub fn needs_success(&self) -> bool {
        match self.expected {
            Expected::Ok => !self.is_negated,
            Expected::Fail | Expected::Unknown | Expected::Any => false,
            _ => true,
        }
    }

    /// Checks that its values can be filled in.
    pub fn check_values(&self, lookup: &mut Lookup<'_>) -> Result<(), String> {
        match &self.expected {
            Expected::Result(wanted) | Expected::Field { wanted, .. } => wanted.value(lookup).map(drop),
            Expected::Text(text) => template::fill(text, Language::Plain, lookup).map(drop),
            _ => Ok(()),
        }
    }

    /// Compares what was seen with the expectation.
    ///
    /// # Errors
    /// If a value cannot be filled in.
    pub fn compare(&self, seen: &Seen, lookup: &mut Lookup<'_>) -> Result<Finding, String> {
        let is_outcome = match &self.expected {
            Expected::Any => true,
            Expected::Ok => seen.end == End::Success,
            Expected::Fail => matches!(seen.end, End::Refusal | End::NoEffect),
            Expected::Unknown => seen.end == End::Unknown,
            Expected::Running => seen.end == End::Running,
            _ => return self.compare_content(seen, lookup),
        };
        let is_open = seen.end == End::Running && !is_outcome && !self.is_negated;
        Ok(Finding { is_met: if is_open { None } else { Some(is_outcome != self.is_negated) }, detail: None })
    }

    fn compare_content(&self, seen: &Seen, lookup: &mut Lookup<'_>) -> Result<Finding, String> {
        let has_result = seen.has_result();
        let (matches, detail) = match &self.expected {
            Expected::Exit(code) => (seen.exit == Some(*code), None),
            Expected::Status(status) => (seen.status == Some(*status), None),
            Expected::Text(text) => {
                found_at(&seen.text, seen.text.find(&template::fill(text, Language::Plain, lookup)?))
            }
            Expected::Pattern(pattern) => {
                found_at(&seen.text, regex(pattern)?.find(&seen.text).map(|found| found.start()))
            }
            Expected::Elements(elements) => (has_result && sorted(&seen.value) == *elements, None),
            Expected::Result(_) if !has_result => (false, None),
            Expected::Result(wanted) => {
                let difference = fields::difference("", &seen.value, &wanted.value(lookup)?);
                (
                    difference.is_none(),
                    difference.filter(|_| seen.value.is_object() || seen.summary.ends_with('…')),
                )
            }
            Expected::Field { path, sign, wanted } if has_result || seen.end == End::Refusal => {
                let wanted = wanted.value(lookup)?;
                let Some(found) = fields::field(&seen.value, path) else {
                    // A field that is misspelt must not meet `must not have`.
                    let is_met = if self.is_negated || seen.end == End::Running { None } else { Some(false) };
                    return Ok(Finding {
                        is_met,
                        detail: has_result.then(|| fields::missing(path, &seen.value)),
                    });
                };
                (compares(&found, sign, &wanted), Some(fields::described(path, &found)))
            }
            _ => (false, None),
        };

        let is_text = matches!(self.expected, Expected::Text(_) | Expected::Pattern(_));
        let is_silent = is_text && has_result && seen.text.trim().is_empty();
        let detail = if is_silent { Some("there was no output".to_owned()) } else { detail };
        let is_code = matches!(self.expected, Expected::Exit(_) | Expected::Status(_));
        let is_decided = match seen.end {
            _ if matches => true,
            End::Success => true,
            // A command that has failed does not show that something is absent.
            End::Refusal => is_code || !self.is_negated,
            End::Running => self.is_negated,
            End::NoEffect | End::Unknown => false,
        };
        Ok(Finding { is_met: is_decided.then_some(matches != self.is_negated), detail })
    }

    /// Returns what the first group of its pattern matches in an output.
    pub fn captured(&self, seen: &Seen) -> Option<Json> {
        let Expected::Pattern(pattern) = &self.expected else { return None };
        let group = regex(pattern).ok()?.captures(&seen.text)?.get(1)?;
        Some(fields::value_of(group.as_str()))
    }
}

/// Returns whether something was found in a text, and quotes its line if the text has several.
fn found_at(text: &str, offset: Option<usize>) -> (bool, Option<String>) {
    let Some(offset) = offset else { return (false, None) };
    let begin = text[..offset].rfind('\n').map_or(0, |end| end + 1);
    let begin = begin.max(text.ceil_char_boundary(offset.saturating_sub(SHOWN / 2)));
    let line = shortened(text[begin..].lines().next().unwrap_or_default(), SHOWN);
    (true, (line != text.trim()).then(|| format!("it had the line `{line}`")))
}

fn compares(found: &Json, sign: &str, wanted: &Json) -> bool {
    let order = fields::order(found, wanted);
    match sign {
        "<" => order.is_some_and(Ordering::is_lt),
        "<=" => order.is_some_and(Ordering::is_le),
        ">" => order.is_some_and(Ordering::is_gt),
        ">=" => order.is_some_and(Ordering::is_ge),
        _ => fields::difference("", found, wanted).is_some() == (sign == "!="),
    }
}

fn sorted(elements: &Json) -> Vec<i64> {
    let mut sorted: Vec<i64> = elements.as_array().into_iter().flatten().filter_map(Json::as_i64).collect();
    sorted.sort_unstable();
    sorted
}
