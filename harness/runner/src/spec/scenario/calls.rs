//! The calls of a scenario, and what it expects of their outcomes.

use history::suggest;
use history::{Call, Key, Mop, MopResult, Outcome, Reply, Value};
use serde_json::{Value as Json, json};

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

/// A call in which values may be left out. Each attempt gets new ones.
#[derive(Debug, Clone, PartialEq)]
pub struct CallTemplate(Call);

impl CallTemplate {
    /// Parses a built-in call such as `write x 1`, or a custom one such as `buy {"seat": 3}`.
    pub fn parse(text: &str) -> Result<CallTemplate, String> {
        let (name, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let rest = rest.trim();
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
        let Expected::Result(result) = &expectation.expected else { return Ok(()) };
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
            "unknown call {name:?}{hint}; a custom operation needs its arguments, as in `{name} {{}}`"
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
    let number = match word {
        "x" => Some(0),
        "y" => Some(1),
        "z" => Some(2),
        _ => word.strip_prefix('k').and_then(|digits| digits.parse::<u32>().ok()),
    };
    let number = number.ok_or_else(|| format!("{word:?} is no key; use x, y, z, or k0, k1 and so on"))?;
    Ok(Key(number.into()))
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

/// What a scenario expects of the outcome of a call.
#[derive(Debug, Clone, PartialEq)]
pub struct Expectation {
    /// Whether another outcome is an anomaly (`must be`). Otherwise the scenario has not come about (`->`).
    pub is_required: bool,
    pub is_negated: bool,
    pub expected: Expected,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Expected {
    Ok,
    Fail,
    Unknown,
    /// A success with this result.
    Result(Json),
    /// A success with the elements of a set, in any order. They are sorted here.
    Elements(Vec<Value>),
}

impl Expectation {
    /// Parses `ok`, `fail`, `unknown` or a result.
    pub fn parse(text: &str, is_required: bool, is_negated: bool) -> Result<Expectation, String> {
        // Only a result without strings is sure to have `nil` as a word.
        let json =
            if text.contains('"') { text.to_owned() } else { text.to_lowercase().replace("nil", "null") };
        let expected = match &*text.to_lowercase() {
            "ok" => Expected::Ok,
            "fail" => Expected::Fail,
            "unknown" => Expected::Unknown,
            _ => Expected::Result(serde_json::from_str(&json).map_err(|_| {
                let hint = suggest::hint(text, ["ok", "fail", "unknown", "nil"]);
                format!("{text:?} is no outcome{hint}; use ok, fail, unknown, or a result such as 1, nil or [1, 2]")
            })?),
        };
        Ok(Expectation { is_required, is_negated, expected })
    }

    /// Makes an expected list of elements stand for a set.
    pub fn ignore_order(&mut self) {
        if let Expected::Result(Json::Array(items)) = &self.expected {
            let elements: Vec<Value> = items.iter().filter_map(Json::as_i64).map(Value).collect();
            self.expected = Expected::Elements(sorted(&elements));
        }
    }

    /// Returns whether an outcome meets it; `None` if it is about a result, and the call has none.
    pub fn is_met_by(&self, outcome: &Outcome) -> Option<bool> {
        let matches = match (&self.expected, outcome) {
            (Expected::Ok, _) => outcome.is_ok(),
            (Expected::Fail, _) => outcome.is_fail(),
            (Expected::Unknown, _) => outcome.is_unknown(),
            (Expected::Result(expected), Outcome::Ok(reply)) => contains(&result_of(reply), expected),
            (Expected::Elements(expected), Outcome::Ok(reply)) => {
                matches!(reply, Reply::List(elements) if sorted(elements) == *expected)
            }
            (Expected::Result(_) | Expected::Elements(_), _) => return None,
        };
        Some(matches != self.is_negated)
    }

    /// Returns whether only a successful call can meet it.
    pub fn needs_success(&self) -> bool {
        match self.expected {
            Expected::Result(_) | Expected::Elements(_) => true,
            Expected::Ok => !self.is_negated,
            Expected::Fail | Expected::Unknown => false,
        }
    }
}

fn sorted(elements: &[Value]) -> Vec<Value> {
    let mut sorted = elements.to_vec();
    sorted.sort_unstable();
    sorted
}

/// Returns a result as scenarios write it. That of a transaction lists the results of its reads.
fn result_of(reply: &Reply) -> Json {
    match reply {
        Reply::Read(value) => json!(value),
        Reply::List(values) => json!(values),
        Reply::Count(count) => json!(count),
        Reply::Txn(results) => results.iter().filter_map(result_of_read).collect(),
        other => other.as_own().unwrap_or_default(),
    }
}

fn result_of_read(result: &MopResult) -> Option<Json> {
    match result {
        MopResult::Value(value) => Some(json!(value)),
        MopResult::List(values) => Some(json!(values)),
        _ => None,
    }
}

/// Returns whether a result equals the expected one, apart from fields that are not expected.
fn contains(result: &Json, expected: &Json) -> bool {
    match (result, expected) {
        (Json::Object(fields), Json::Object(expected)) => {
            expected.iter().all(|(name, value)| fields.get(name).is_some_and(|field| contains(field, value)))
        }
        _ => result == expected,
    }
}
