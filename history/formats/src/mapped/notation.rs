//! Relates the results of reads to the written values: words for nil, and values in another notation.
//!
//! A client may log a write of `1` and the read of it as `Some(1)`, or a missing key as `NOT_FOUND`. A
//! checker would report such results as values that were never written. So this module collects the results
//! that match no written value. A usual word for a missing object is taken as nil. A written value inside
//! brackets or quotes is unwrapped if the mapping has `unwrap=yes`.

use super::Notes;
use super::sheet::word;
use super::timeline::Operation;
use super::values::{Cell, Values, is_error};
use crate::Mapping;
use crate::mapping::quoted;
use crate::vocabulary::{self, Kind, Role};
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The number of guessed words for nil that are printed.
const SHOWN_WORDS: usize = 5;

/// Returns the text inside the brackets and quotes of a word such as `Ok(Some(1))`, `b'a'` or `[[1]]`.
fn innermost(mut word: &str) -> &str {
    let brackets = [("(", ")"), ("[", "]"), ("'", "'"), ("\"", "\""), ("\\\"", "\\\"")];
    while let Some(inside) = brackets.iter().find_map(|(open, close)| {
        word.trim_start_matches(|c: char| c.is_ascii_alphabetic()).strip_prefix(open)?.strip_suffix(close)
    }) {
        word = inside.trim_end_matches(',');
    }
    word.trim_end_matches("\\n").trim_end_matches("\\r").trim()
}

/// How the results of reads relate to the written values.
pub(super) struct Results {
    /// The words that reads returned although nothing may have written them, in the order of the history.
    unwritten: Vec<String>,
    /// Whether a read returned a written value other than nil.
    has_written: bool,
}

/// Returns the [`word`] of a cell, which is copied only if the cell was.
fn into_word(cell: Cow<'_, str>) -> Cow<'_, str> {
    match cell {
        Cow::Borrowed(cell) => Cow::Borrowed(word(cell)),
        Cow::Owned(cell) => Cow::Owned(word(&cell).to_owned()),
    }
}

/// Whether two sets have words that look alike: as numbers, lists, maps or other texts.
fn look_alike(some: &BTreeSet<String>, others: &BTreeSet<String>) -> bool {
    let shapes: BTreeSet<_> = some.iter().map(|word| shape(word)).collect();
    others.iter().any(|word| shapes.contains(&shape(word)))
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    Number,
    List,
    Map,
    Text,
}

fn shape(word: &str) -> Shape {
    match word.as_bytes() {
        [b'[', ..] => Shape::List,
        [b'{', ..] => Shape::Map,
        _ if word.parse::<f64>().is_ok() => Shape::Number,
        _ => Shape::Text,
    }
}

/// Whether an operation reads or writes one plain value.
fn has_plain_value(operation: &Operation<'_>) -> bool {
    matches!(
        operation.first.function,
        "read" | "get" | "write" | "put" | "cas" | "delete" | "enqueue" | "dequeue"
    )
}

impl Values<'_> {
    /// Returns the word for a value, without the key that it may name.
    pub fn bare(&self, cell: &str) -> String {
        let pair = if self.is_keyed { self.pair(cell) } else { None };
        word(pair.as_ref().map_or(cell, |[_, value]| value)).to_owned()
    }

    /// Returns the suitable words that reads returned although nothing may have written them, in the order of
    /// the history.
    pub fn unwritten(&self, operations: &[Operation<'_>], suits: impl Fn(&String) -> bool) -> Vec<String> {
        self.results(operations).unwritten.iter().filter(|word| suits(word)).cloned().collect()
    }

    fn results(&self, operations: &[Operation<'_>]) -> &Results {
        self.results.get_or_init(|| {
            let mut written = FxHashSet::with_capacity_and_hasher(operations.len(), FxBuildHasher);
            written.extend(self.written(operations).map(into_word));

            let mut results = Results { unwritten: Vec::new(), has_written: false };
            let mut seen = FxHashSet::default();
            for read in operations {
                let is_read = matches!(read.first.function.as_bytes(), b"read" | b"get" | b"dequeue");
                if !is_read || self.kind(read) != Kind::Ok {
                    continue;
                }
                let Some(result) = self.result(read) else { continue };
                let word = if self.is_keyed { self.bare(&result).into() } else { into_word(result) };
                if written.contains(&word) {
                    results.has_written = results.has_written || self.is_value(&word);
                } else if seen.insert(word.clone()) {
                    results.unwritten.push(word.into_owned());
                }
            }
            results
        })
    }

    /// Whether a word stands for something other than nil.
    fn is_value(&self, word: &str) -> bool {
        !word.is_empty() && word != "nil" && !self.absent.contains(word)
    }

    /// Returns the values that changes may have written.
    fn written<'c>(&self, operations: &[Operation<'c>]) -> impl Iterator<Item = Cow<'c, str>> {
        let changes = operations.iter().filter(|operation| !vocabulary::has_result(operation.first.function));
        changes.filter_map(|change| self.written_cell(change))
    }

    fn written_cell<'c>(&self, change: &Operation<'c>) -> Cell<'c> {
        let mut cell = self.argument(change)?;
        if self.is_keyed
            && let Some([_key, value]) = self.pair(&cell)
        {
            cell = value.into();
        }
        if change.first.function == "cas"
            && let Some([_expected, new]) = self.pair(&cell)
        {
            cell = new.into();
        }
        Some(cell)
    }

    /// Returns the value that a change writes.
    pub fn written_value(&self, change: &Operation<'_>) -> Option<String> {
        self.written_cell(change).map(Cow::into_owned)
    }

    /// Returns the results that nothing wrote, but that hold a written value in brackets or quotes, each with
    /// that value.
    pub fn wrapped(&self, operations: &[Operation<'_>]) -> FxHashMap<String, String> {
        let words = self.unwritten(operations, |word| innermost(word) != word);
        if words.is_empty()
            || operations
                .iter()
                .any(|operation| matches!(operation.first.function, "add" | "append" | "broadcast"))
        {
            return FxHashMap::default();
        }
        let written: FxHashMap<String, String> =
            self.written(operations).map(|value| (word(&value).to_owned(), value.into_owned())).collect();
        words
            .into_iter()
            .filter_map(|word| Some((word.clone(), written.get(innermost(&word))?.clone())))
            .collect()
    }

    /// Returns the error of a read whose type leaves its outcome to the error.
    fn error_of_read<'c>(&self, operation: &Operation<'c>) -> Option<&'c str> {
        let done = operation.done.filter(|done| matches!(done.kind, Kind::Return | Kind::Refused))?;
        let error = self.fields.cell(done.row, Role::Error).filter(|error| is_error(error))?;
        if !matches!(operation.first.function, "read" | "get" | "dequeue") {
            return None;
        }
        Some(word(error))
    }

    /// Whether this is a read whose error says that the object does not exist.
    pub fn found_nothing(&self, operation: &Operation<'_>) -> bool {
        self.error_of_read(operation).is_some_and(|error| self.absent.contains(error))
    }

    /// Takes words such as `null` and `NOT_FOUND` for nil, unless they are also written.
    pub fn guess_absent(&mut self, operations: &[Operation<'_>], mapping: &Mapping, notes: &mut Notes) {
        let new_words = self.unwritten(operations, |word| {
            vocabulary::means_absent(word) && !self.absent.contains(word) && !(self.is_keyed && word == "nil")
        });
        let mut words: BTreeSet<String> = new_words.into_iter().collect();
        if mapping.absent.is_empty() && self.fields.has(Role::Error) {
            let errors: BTreeSet<&str> =
                operations.iter().filter_map(|read| self.error_of_read(read)).collect();
            self.absent_errors = errors
                .into_iter()
                .filter(|error| vocabulary::means_absent(error))
                .map(str::to_owned)
                .collect();
            words.extend(self.absent_errors.clone());
        }
        notes.entries.extend(words.iter().take(SHOWN_WORDS).map(|word| format!("nil={}", quoted(word))));
        if !words.is_empty() {
            self.absent.extend(words);
            self.results.take();
        }
    }

    /// Returns a result in the notation of writes, and with nil in place of a word for it.
    pub fn as_written<'c>(&self, result: Cow<'c, str>) -> Cell<'c> {
        if self.absent.is_empty() && self.unwrapped.is_empty() {
            return Some(result);
        }
        let word = self.bare(&result);
        let value = self.unwrapped.get(&word);
        if value.is_none() && !self.absent.contains(&word) {
            return Some(result);
        }
        if self.is_keyed
            && let Some([key, _]) = self.pair(&result)
        {
            return Some(format!("[{key} {}]", value.map_or("nil", String::as_str)).into());
        }
        value.cloned().map(Cow::Owned)
    }

    /// Notes if no read returns a value that was written, and the results are several or look unlike the
    /// written values.
    pub fn note_other_notation(&self, operations: &[Operation<'_>], notes: &mut Notes) {
        if self.results(operations).has_written {
            return;
        }

        let reads = operations
            .iter()
            .filter(|read| vocabulary::has_result(read.first.function) && self.kind(read) == Kind::Ok);
        let read = reads.filter_map(|read| Some(self.bare(&self.result(read)?)));
        let read: BTreeSet<String> = read.filter(|word| self.is_value(word)).collect();
        let written: BTreeSet<String> =
            self.written(operations).map(|value| word(&value).to_owned()).collect();
        if let (Some(result), Some(value)) = (read.first(), written.first())
            && operations.iter().all(has_plain_value)
            && read.is_disjoint(&written)
            && (read.len() > 1 || !look_alike(&read, &written))
        {
            notes.guesses.push(format!(
                "no read returns a value that was written, as with {} for {}: write both alike, name the part of the result with \
                 --map result=FIELD, or add --map unwrap=no if they differ indeed",
                quoted(result),
                quoted(value)
            ));
        }
    }
}
