//! The calls of a scenario, which the checkers of a workload understand.

use super::expectation::{Expectation, Expected, Wanted};
use super::text::first_word;
use history::{Call, Key, Mop, Value, suggest};
use serde_json::Value as Json;

/// Each built-in call with its arguments. Those in brackets may be left out.
pub const CALLS: [(&str, &str); 12] = [
    ("read", "KEY"),
    ("write", "KEY [VALUE]"),
    ("cas", "KEY OLD [NEW]"),
    ("add", "KEY [VALUE]"),
    ("remove", "KEY VALUE"),
    ("elements", "KEY"),
    ("append", "KEY [VALUE]"),
    ("increment", "KEY [AMOUNT]"),
    ("count", "KEY"),
    ("enqueue", "KEY [VALUE]"),
    ("dequeue", "KEY"),
    ("txn", "read KEY; write KEY [VALUE]; append KEY [VALUE]; …"),
];

/// Stands for a value that was left out.
const OPEN: Value = Value(i64::MIN);

/// The names of keys besides `k0`, `k1` and so on.
const LETTERS: [&str; 3] = ["x", "y", "z"];
/// The key of the first letter until [`CallTemplate::place_keys`]. No line can have such a number.
const UNPLACED: u64 = 1 << 32;
/// The key of the first letter beside a load, which never gets that far.
const BESIDE_LOAD: u64 = 1_000_000;

/// A call in which values may be left out. Each attempt gets new ones.
#[derive(Debug, Clone, PartialEq)]
pub struct CallTemplate(Call);

impl CallTemplate {
    /// Parses a built-in call such as `write x 1`, or a custom one such as `buy {"seat": 3}`.
    pub fn parse(text: &str) -> Result<CallTemplate, String> {
        let (name, rest) = first_word(text);
        if rest.starts_with('{') {
            let arguments: Json = serde_json::from_str(rest)
                .map_err(|why| format!("the arguments of {name} are no JSON: {why}"))?;
            return Ok(CallTemplate(Call::own(name, &arguments)));
        }

        let name = name.to_lowercase();
        if name == "txn" {
            let mops: Result<Vec<Mop>, String> = rest.split(';').map(micro_operation).collect();
            return Ok(CallTemplate(Call::Txn { mops: mops? }));
        }
        let words: Vec<&str> = rest.split_whitespace().collect();
        built_in_call(&name, &words).map(CallTemplate)
    }

    /// Returns whether a text has the name of a built-in call, or the arguments of a custom one.
    pub fn is_known(text: &str) -> bool {
        let (name, rest) = first_word(text);
        rest.starts_with('{') || CALLS.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))
    }

    /// Gives each key that is a letter its number, and returns these keys with their letters. They are the
    /// first keys, unless a load uses those.
    pub(super) fn place_keys(&mut self, has_load: bool) -> Vec<(u64, String)> {
        let first = if has_load { BESIDE_LOAD } else { 0 };
        let mut named = Vec::new();
        for Key(key) in keys(&mut self.0) {
            if let Some(index) = key.checked_sub(UNPLACED) {
                *key = first + index;
                named.push((*key, LETTERS[index as usize].to_owned()));
            }
        }
        named
    }

    /// Returns the call with a placeholder for each open value.
    pub fn shape(&self) -> &Call {
        &self.0
    }

    /// Returns the call, with the values after `last_value` in place of the open ones.
    pub fn fill(&self, last_value: &mut i64) -> Call {
        let mut call = self.0.clone();
        for value in written_values(&mut call) {
            if *value == OPEN {
                *last_value += 1;
                *value = Value(*last_value);
            }
        }
        call
    }

    /// Returns whether a further attempt can follow one that may have taken effect, without writing a value
    /// twice.
    pub fn is_repeatable(&self) -> bool {
        let mut call = self.0.clone();
        let values = written_values(&mut call);
        self.0.is_read() || !values.is_empty() && values.iter().all(|value| **value == OPEN)
    }

    /// Checks that the call can have the expected result. Otherwise `must be` would blame every system, and
    /// `must not be` none.
    pub fn check_result(&self, expectation: &Expectation) -> Result<(), String> {
        let result = match &expectation.expected {
            Expected::Result(Wanted::Json(result)) => result,
            Expected::Exit(_) | Expected::Status(_) | Expected::Running => {
                return Err("only a command has an exit code or a status, or keeps running".to_owned());
            }
            _ => return Ok(()),
        };
        let (fits, form) = match &self.0 {
            call if call.is_own() => return Ok(()),
            Call::Read { .. } | Call::Dequeue { .. } => {
                (result.is_i64() || result.is_null(), "a number or nil")
            }
            Call::Count { .. } => (result.is_i64(), "a number"),
            Call::Elements { .. } => (is_list_of_numbers(result), "a list such as [1, 2]"),
            Call::Txn { mops } => {
                let reads = mops.iter().filter(|mop| matches!(mop, Mop::Read { .. })).count();
                let fits = result.as_array().is_some_and(|results| {
                    results.len() == reads
                        && results
                            .iter()
                            .all(|read| read.is_i64() || read.is_null() || is_list_of_numbers(read))
                });
                (fits, "a list with one item for each of its reads, such as [1, nil]")
            }
            _ => return Err("this call has no result; expect ok, fail or unknown".to_owned()),
        };
        if fits { Ok(()) } else { Err(format!("this call cannot return {result}; its result is {form}")) }
    }

    /// Returns the largest value that it names.
    pub fn largest_value(&self) -> Option<i64> {
        written_values(&mut self.0.clone()).iter().map(|value| value.0).max()
    }
}

fn is_list_of_numbers(result: &Json) -> bool {
    result.as_array().is_some_and(|items| items.iter().all(Json::is_i64))
}

fn keys(call: &mut Call) -> Vec<&mut Key> {
    match call {
        Call::Read { key }
        | Call::Write { key, .. }
        | Call::Cas { key, .. }
        | Call::Add { key, .. }
        | Call::Remove { key, .. }
        | Call::Elements { key }
        | Call::Append { key, .. }
        | Call::Increment { key, .. }
        | Call::Count { key }
        | Call::Enqueue { key, .. }
        | Call::Dequeue { key } => vec![key],
        Call::Txn { mops } => mops.iter_mut().filter_map(key_of).collect(),
        _ => Vec::new(),
    }
}

fn key_of(mop: &mut Mop) -> Option<&mut Key> {
    match mop {
        Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } => Some(key),
        _ => None,
    }
}

fn written_values(call: &mut Call) -> Vec<&mut Value> {
    match call {
        Call::Write { value, .. }
        | Call::Add { value, .. }
        | Call::Append { value, .. }
        | Call::Enqueue { value, .. }
        | Call::Cas { new: value, .. } => vec![value],
        Call::Txn { mops } => mops.iter_mut().filter_map(written_value).collect(),
        _ => Vec::new(),
    }
}

fn written_value(mop: &mut Mop) -> Option<&mut Value> {
    match mop {
        Mop::Write { value, .. } | Mop::Append { value, .. } => Some(value),
        _ => None,
    }
}

fn built_in_call(name: &str, words: &[&str]) -> Result<Call, String> {
    let Some((_, usage)) = CALLS.iter().find(|(known, _)| *known == name) else {
        let hint = suggest::hint(name, CALLS.map(|(known, _)| known));
        return Err(format!(
            "unknown call {name:?}{hint}; begin a command line with `$`, write a request or a statement in capitals, as in \
             `DELETE /a`, and give a custom operation its arguments, as in `{name} {{}}`"
        ));
    };
    let Some((key, rest)) = words.split_first() else { return Err(format!("write `{name} {usage}`")) };
    let key = parse_key(key)?;

    Ok(match (name, rest) {
        ("read", []) => Call::Read { key },
        ("write", [] | [_]) => Call::Write { key, value: value_or_open(rest)? },
        ("cas", [old, new @ ..]) if new.len() <= 1 => {
            let expected = if *old == "nil" { None } else { Some(parse_value(old)?) };
            Call::Cas { key, expected, new: value_or_open(new)? }
        }
        ("add", [] | [_]) => Call::Add { key, value: value_or_open(rest)? },
        ("remove", [value]) => Call::Remove { key, value: parse_value(value)? },
        ("elements", []) => Call::Elements { key },
        ("append", [] | [_]) => Call::Append { key, value: value_or_open(rest)? },
        ("increment", []) => Call::Increment { key, by: 1 },
        ("increment", [amount]) => Call::Increment { key, by: parse_value(amount)?.0 },
        ("count", []) => Call::Count { key },
        ("enqueue", [] | [_]) => Call::Enqueue { key, value: value_or_open(rest)? },
        ("dequeue", []) => Call::Dequeue { key },
        _ => return Err(format!("write `{name} {usage}`")),
    })
}

fn micro_operation(text: &str) -> Result<Mop, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    match words[..] {
        ["read", key] => Ok(Mop::Read { key: parse_key(key)? }),
        ["write", key] | ["write", key, _] => {
            Ok(Mop::Write { key: parse_key(key)?, value: value_or_open(&words[2..])? })
        }
        ["append", key] | ["append", key, _] => {
            Ok(Mop::Append { key: parse_key(key)?, value: value_or_open(&words[2..])? })
        }
        _ => Err(format!(
            "{:?} is no part of a transaction; write parts such as `read x; write y 1`",
            text.trim()
        )),
    }
}

fn parse_key(word: &str) -> Result<Key, String> {
    if let Some(index) = LETTERS.iter().position(|letter| *letter == word) {
        return Ok(Key(UNPLACED + index as u64));
    }
    match word.strip_prefix('k').and_then(|digits| digits.parse::<u32>().ok()) {
        Some(number) => Ok(Key(number.into())),
        None => Err(format!(
            "{word:?} is no key; use x, y, z, or k0, k1 and so on, or else a command of the system, as in \
             `n1: $ kvctl put {word} 1`"
        )),
    }
}

fn parse_value(word: &str) -> Result<Value, String> {
    match word.parse::<i32>() {
        Ok(number) => Ok(Value(number.into())),
        Err(_) => Err(format!("{word:?} is no value; use a whole number of at most nine digits")),
    }
}

fn value_or_open(words: &[&str]) -> Result<Value, String> {
    words.first().map_or(Ok(OPEN), |word| parse_value(word))
}
