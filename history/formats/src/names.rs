//! Maps keys and values that are not small integers to numbers, and back to their names.
//!
//! Keys and values each have a `Table` that interns names. The name with index `i` gets the number `i` if the
//! file has had no integer yet, and `NAMES_FROM + i` otherwise. An integer keeps its own number, unless a
//! name has or may get that number. Then the integer is interned like a name.
//!
//! A file with both `1` and `"1"` is ambiguous: a program may have lost the type of a value. That is an
//! error, unless the mapping allows it or the system under test returned the value.

use super::processes::Processes;
use history::{IdInfo, Key, ProcessId, Value};
use rustc_hash::FxHashMap;
use std::ops::Range;

/// The names that a history file uses for keys, values and processes. The history itself identifies them by
/// numbers.
#[derive(Debug, Default)]
pub struct Names {
    keys: Table,
    values: Table,
    /// The processes of the file, with their names and their numbers in the history.
    pub(super) processes: Processes,
}

/// The type of a named key or value, as far as it shows which numbers the name could be confused with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameKind {
    /// A string.
    Text,
    /// A number with a fraction.
    Fraction,
    /// Anything else: a keyword, a collection, a large integer.
    Other,
}

/// Integers keep their own number. Names are numbered from 0 until the first integer appears, and from this
/// number on afterwards.
const NAMES_FROM: u64 = 1 << 63;

/// The range of numbers from [`NAMES_FROM`] on that is reserved for names.
const MAX_NAMES: u64 = 1 << 40;

/// What to do about a string of digits beside integers.
const ALIKE: &str =
    "write both alike, or add --map digits=numbers if they are equal, --map digits=strings if not";

#[derive(Debug, Default)]
struct Table {
    numbers: FxHashMap<Box<str>, u64>,
    names: Vec<Box<str>>,
    /// The first integer, and the number of names before it.
    integer: Option<(i64, u64)>,
    /// Whether the first integer is the initial value that the user gave, and not one in the file.
    is_initial: bool,
    /// The first string or fraction that could be an integer with a lost type.
    digits: Option<(NameKind, String)>,
    /// Whether the current value is a result of the system, which may have any type.
    is_result: bool,
    /// Whether `digits` is such a result.
    digits_are_result: bool,
    /// Whether results had another type than the values that were written.
    lost_types: bool,
    scratch: String,
}

impl Names {
    /// Returns the name of a key in the file; `None` if the file uses the same number as the history.
    pub fn key(&self, key: Key) -> Option<&str> {
        self.keys.name(key.0)
    }

    /// Returns the name of a value in the file; `None` if the file uses the same number as the history.
    pub fn value(&self, value: Value) -> Option<&str> {
        self.values.name(value.0 as u64)
    }

    /// Returns the name of a process in the file; `None` if the file uses the same number as the history.
    pub fn process(&self, process: ProcessId) -> Option<&str> {
        self.processes.name(process)
    }

    /// Returns what the file shows about the processes and values of the history besides its events: which
    /// processes belong to one client, by their numbers or by names of the clients, and which values have a
    /// name. Pass it to [`History::set_id_info`](history::History::set_id_info) before the history is
    /// checked.
    pub fn id_info(&self) -> IdInfo {
        let named_values =
            self.values.named_numbers().map(|named| Value(named.start as i64)..Value(named.end as i64));
        IdInfo { clients: self.processes.clients(), named_values: named_values.into() }
    }

    /// Whether the file uses the same numbers as the history for all keys, values and processes.
    pub fn is_empty(&self) -> bool {
        self.keys.names.is_empty() && self.values.names.is_empty() && self.processes.is_empty()
    }

    /// Returns the key that the file writes as this integer.
    pub(super) fn number_key(&mut self, key: i64) -> Result<Key, String> {
        if key < 0 {
            self.keys.admit(key, "key")?;
            return self.keys.intern(NameKind::Other, &key.to_string(), "key").map(Key);
        }
        self.keys.integer(key, "key").map(Key)
    }

    /// Returns the value that the file writes as this integer.
    #[inline]
    pub(super) fn number_value(&mut self, value: i64) -> Result<Value, String> {
        self.values.integer(value, "value").map(|number| Value(number as i64))
    }

    /// Returns the value of every register in the beginning, which the user gave as this integer.
    ///
    /// # Errors
    /// If the file has strings or fractions that could be integers with a lost type.
    pub(super) fn initial_value(&mut self, initial: i64) -> Result<Value, String> {
        if let Some((kind, digits)) = &self.values.digits {
            return Err(initial_mismatch(initial, *kind, digits));
        }
        self.values.is_initial |= self.values.integer.is_none();
        self.number_value(initial)
    }

    /// Returns the key that the file writes as this name, or gives it a new number.
    pub(super) fn named_key(&mut self, kind: NameKind, name: &str) -> Result<Key, String> {
        self.keys.intern(kind, name, "key").map(Key)
    }

    /// Returns the value that the file writes as this name, or gives it a new number.
    pub(super) fn named_value(&mut self, kind: NameKind, name: &str) -> Result<Value, String> {
        self.values.intern(kind, name, "value").map(|number| Value(number as i64))
    }

    /// Sets whether the following values are results of the system, among which `"1"` beside `1` is no error
    /// of the file.
    pub(super) fn expect_any_type(&mut self, is_result: bool) {
        self.values.is_result = is_result;
    }

    /// Makes strings of digits differ from integers, wherever they are.
    pub(super) fn allow_lost_types(&mut self) {
        self.keys.lost_types = true;
        self.values.lost_types = true;
    }

    /// Whether the system returned strings of digits for integers, or the reverse. It is false after
    /// `allow_lost_types`, which alone sets the flag of the keys.
    pub(super) fn has_lost_types(&self) -> bool {
        self.values.lost_types && !self.keys.lost_types
    }

    /// Whether some keys are strings of digits.
    pub(super) fn has_digit_keys(&self) -> bool {
        matches!(self.keys.digits, Some((NameKind::Text, _)))
    }

    /// Whether this keyword is the name of a key or a value.
    pub(super) fn has_word(&mut self, word: &str) -> bool {
        self.keys.known(NameKind::Other, word).is_some() || self.values.known(NameKind::Other, word).is_some()
    }

    /// Returns the value with this name, if there is one already.
    pub(super) fn known_value(&mut self, kind: NameKind, name: &str) -> Option<Value> {
        self.values.known(kind, name).map(|number| Value(number as i64))
    }
}

impl Table {
    fn name(&self, number: u64) -> Option<&str> {
        // `low` is the number of names before the first integer. Only these names have small numbers.
        let low = self.integer.map_or(u64::MAX, |(_, low)| low);
        let place = if number < low.min(NAMES_FROM) { number } else { number.checked_sub(NAMES_FROM)? };
        self.names.get(usize::try_from(place).ok()?).map(Box::as_ref)
    }

    /// Returns the numbers of the names before the first integer, and of those after it.
    fn named_numbers(&self) -> [Range<u64>; 2] {
        let count = self.names.len() as u64;
        let low = self.integer.map_or(count, |(_, low)| low);
        [0..low, NAMES_FROM + low..NAMES_FROM + count]
    }

    #[inline]
    fn integer(&mut self, integer: i64, what: &str) -> Result<u64, String> {
        let low = match self.integer {
            Some((_, low)) => low,
            None => self.admit(integer, what)?,
        };
        let number = integer as u64;
        if number >= low && !(NAMES_FROM..NAMES_FROM + MAX_NAMES).contains(&number) {
            return Ok(number);
        }
        // The integer's own number is taken, so it becomes a name.
        self.intern(NameKind::Other, &integer.to_string(), what)
    }

    /// Records the first integer, and returns the number of names before it. If a history contains both `1`
    /// and `"1"`, a driver may have lost types, and it is unknown whether they are the same.
    fn admit(&mut self, integer: i64, what: &str) -> Result<u64, String> {
        self.lost_types |= self.digits.is_some() && (self.is_result || self.digits_are_result);
        if !self.lost_types
            && let Some((kind, digits)) = &self.digits
        {
            return Err(format!(
                "{what} {integer} is an integer, but {what} {digits} before it is {}: {ALIKE}",
                kind.article()
            ));
        }
        let (_, names_before) = self.integer.get_or_insert((integer, self.names.len() as u64));
        Ok(*names_before)
    }

    /// Returns a unique string for a name: only strings begin with a quote.
    fn identity(&mut self, kind: NameKind, name: &str) -> &str {
        self.scratch.clear();
        if kind == NameKind::Text {
            self.scratch.push('"');
        }
        self.scratch.push_str(name);
        &self.scratch
    }

    fn known(&mut self, kind: NameKind, name: &str) -> Option<u64> {
        self.identity(kind, name);
        self.numbers.get(self.scratch.as_str()).copied()
    }

    fn intern(&mut self, kind: NameKind, name: &str, what: &str) -> Result<u64, String> {
        if let Some(number) = self.known(kind, name) {
            return Ok(number);
        }
        let shown = kind.show(name);
        // No program turns the key 7 into "007".
        let is_other_key = what == "key" && kind == NameKind::Text && super::forms::digits(name).is_none();
        if kind != NameKind::Other && is_integer(name) && !is_other_key {
            if let Some((integer, _)) = self.integer {
                if self.is_initial {
                    return Err(initial_mismatch(integer, kind, &shown));
                }
                self.lost_types |= self.is_result;
                if !self.lost_types {
                    let kind = kind.article();
                    return Err(format!(
                        "{what} {shown} is {kind}, but {what} {integer} before it is an integer: {ALIKE}"
                    ));
                }
            }
            self.digits_are_result |= self.digits.is_none() && self.is_result;
            self.digits.get_or_insert_with(|| (kind, shown.clone()));
        }
        let number = self.names.len() as u64 + if self.integer.is_some() { NAMES_FROM } else { 0 };
        self.numbers.insert(self.scratch.as_str().into(), number);
        self.names.push(shown.into());
        Ok(number)
    }
}

/// Returns the error for a value of the file that may be equal to the integer in `--initial` or not.
fn initial_mismatch(initial: i64, kind: NameKind, shown: &str) -> String {
    let kind = kind.article();
    format!(
        "--initial {initial} is an integer, but value {shown} is {kind}: write the values in the file as integers"
    )
}

/// Whether this could be an integer that was converted to a string or a fraction.
fn is_integer(name: &str) -> bool {
    let name = name.strip_suffix(".0").unwrap_or(name);
    super::forms::is_digits(name.strip_prefix('-').unwrap_or(name))
}

impl NameKind {
    /// Returns the displayed name: a string without quotes, unless it is ambiguous.
    fn show(self, name: &str) -> String {
        let is_plain = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
        let special = matches!(name, "nil" | "null" | "true" | "false");
        match self {
            NameKind::Text if special || !is_plain => format!("{name:?}"),
            _ => name.to_owned(),
        }
    }

    fn article(self) -> &'static str {
        match self {
            NameKind::Text => "a string",
            NameKind::Fraction => "a fraction",
            NameKind::Other => "a name",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_names_never_share_a_number() {
        let mut names = Names::default();
        let a = names.named_value(NameKind::Text, "a").unwrap();
        let b = names.named_value(NameKind::Other, "a").unwrap();
        let integers: Vec<_> = [0, 1, 2, -1, i64::MIN, i64::MAX]
            .into_iter()
            .map(|value| names.number_value(value).unwrap())
            .collect();
        let c = names.named_value(NameKind::Text, "c").unwrap();
        let mut all = [&[a, b, c], &integers[..]].concat();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 9);
        for value in all {
            assert_eq!(names.id_info().has_name(value), names.value(value).is_some(), "{value:?}");
        }
        assert_eq!([a, b], [Value(0), Value(1)]);
        assert_eq!(integers[2..4], [Value(2), Value(-1)]);
        let shown = |value: &Value| names.value(*value).map(str::to_owned);
        assert_eq!([a, b, c].iter().filter_map(shown).collect::<Vec<_>>(), ["a", "a", "c"]);
        let shown: Vec<_> = integers.iter().map(shown).collect();
        let min = i64::MIN.to_string();
        assert_eq!(shown[..2], [Some("0".to_owned()), Some("1".to_owned())]);
        assert_eq!(shown[2..], [None, None, Some(min), None]);
    }

    #[test]
    fn integers_are_refused_beside_strings_of_digits_in_either_order() {
        for (kind, name, shown) in [(NameKind::Text, "-7", "\"-7\""), (NameKind::Fraction, "7.0", "7.0")] {
            let mut names = Names::default();
            names.number_key(3).unwrap();
            let error = names.named_key(kind, name).unwrap_err();
            assert!(error.contains(shown) && error.contains("key 3 before it is an integer"), "{error}");
            let mut names = Names::default();
            names.named_key(kind, name).unwrap();
            let error = names.number_key(-3).unwrap_err();
            assert!(error.contains("key -3 is an integer") && error.contains(shown), "{error}");
        }
        let mut names = Names::default();
        names.named_key(NameKind::Text, "x7").unwrap();
        assert_eq!(names.number_key(-3).map(|key| names.key(key).map(str::to_owned)), Ok(Some("-3".into())));
    }
}
