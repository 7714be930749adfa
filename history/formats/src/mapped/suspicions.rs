//! Finds the mappings that a file hints at without showing them, such as those with more parts of the key or
//! more words for nil.
//!
//! Only a check of the history with such a mapping can show whether the file means it.
//!
//! A [`Hint`] is one possible meaning of a field or a word. A [`Suspicion`] is the user's mapping with one or
//! more hints applied, together with the `--map` option that selects it and the option that rules it out (the
//! denial).

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, Suspicion};
use super::keys;
use super::sheet::{Row, word};
use super::timeline::Operation;
use super::values::{Values, is_error};
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;

/// The number of fields without a role that are examined.
const EXAMINED_FIELDS: usize = 20;
/// The number of these that are suspected of one meaning.
const MAX_FIELDS: usize = 6;
/// The number of words that are suspected of one meaning.
const MAX_SUSPECTS: usize = 3;

/// What a field or a word of the file may mean.
#[derive(Debug, Clone)]
enum Hint<'f> {
    PartOfKey(&'f str),
    Nil(String),
    ErrorText(&'static str),
    ErrorField(&'f str),
    /// Operations of this type have failed if they have an error.
    ErrorBeatsType(String),
    /// The field of values holds what increments returned.
    Sums,
    /// This result of a change, which is a number, reports a failure.
    Failure(&'f str),
    /// Results hold written values in brackets or quotes.
    Wrapped,
    /// This error of a read, which was taken for nil, is about something else than its object.
    NotNil(String),
}

/// Returns the suspicions about a file: each hint alone, then those of each kind together, then all.
/// `is_jepsen` says that its records are those of Jepsen, which defines what they mean.
pub(super) fn find<'f>(
    values: &Values<'f>,
    operations: &[Operation<'f>],
    mapping: &Mapping,
    is_jepsen: bool,
) -> Vec<Suspicion> {
    let file = File { values, operations, mapping, is_jepsen };
    let kinds = [
        file.words_for_nil(),
        file.parts_of_key(),
        file.error_texts(),
        file.outcomes(),
        file.sums(),
        file.notations(),
    ];
    let all = kinds.concat();
    let codes = file.codes();
    let alone = all.chunks(1).chain(codes.chunks(1));
    let choices = alone.chain(kinds.iter().map(Vec::as_slice)).chain([codes.as_slice(), all.as_slice()]);

    let mut suspicions = Vec::new();
    let mut seen = FxHashSet::default();
    for hints in choices.filter(|hints| !hints.is_empty()) {
        let suspicion = file.suspicion(hints);
        if seen.insert(suspicion.option.clone()) {
            suspicions.push(suspicion);
        }
    }
    suspicions
}

fn is_count(function: &str) -> bool {
    matches!(function.as_bytes(), b"inc" | b"increment" | b"dec" | b"decrement")
}

/// Whether a word that reads returned could stand for nil. In Jepsen, a number never does.
fn could_be_nil(word: &str, is_jepsen: bool) -> bool {
    match word.parse::<f64>() {
        Ok(number) if number.is_finite() => !is_jepsen && number <= 0.0,
        _ => !word.is_empty() && word != "nil" && (word == "{}" || !word.starts_with(['[', '{', '#'])),
    }
}

/// Whether some operations have a text in a column, and others of the same function have none. Each
/// operation is given by its function and its completion.
fn has_messages(column: usize, operations: &[(&str, &Row)]) -> bool {
    let mut has_text = FxHashMap::default();
    operations.iter().any(|(function, row)| {
        let is_text = row.cell(column).is_some_and(|cell| cell.starts_with(['"', ':']) && is_error(cell));
        *has_text.entry(function).or_insert(is_text) != is_text
    })
}

/// A file that is searched for hints.
struct File<'a, 'f> {
    values: &'a Values<'f>,
    operations: &'a [Operation<'f>],
    mapping: &'a Mapping,
    is_jepsen: bool,
}

impl<'f> File<'_, 'f> {
    fn suspicion(&self, hints: &[Hint<'f>]) -> Suspicion {
        let fields = self.values.fields;
        let mut mapping = self.mapping.clone();
        let mut entries = Vec::new();
        let mut denials = Vec::new();
        let mut parts = Vec::new();
        for hint in hints {
            let (name, text, denial) = match hint {
                Hint::PartOfKey(part) => {
                    parts.push(*part);
                    denials.push(format!("ignore={}", quoted(part)));
                    continue;
                }
                Hint::Nil(word) => {
                    mapping.absent.push(word.clone());
                    ("nil".to_owned(), word.as_str(), "nil=nil".to_owned())
                }
                Hint::ErrorText(text) => {
                    mapping.error_texts.get_or_insert_default().push((*text).to_owned());
                    ("error-text".to_owned(), *text, "error-text=none".to_owned())
                }
                Hint::ErrorField(field) => {
                    mapping.fields.entry(Role::Error).or_default().push((*field).to_owned());
                    ("error".to_owned(), *field, format!("ignore={}", quoted(field)))
                }
                Hint::ErrorBeatsType(kind) => {
                    mapping.kinds.insert(kind.clone(), Kind::Return);
                    (format!("type.{}", quoted(kind)), "return", format!("type.{}=ok", quoted(kind)))
                }
                Hint::Failure(code) => {
                    mapping.kinds.insert((*code).to_owned(), Kind::Info);
                    (format!("type.{code}"), "info", format!("type.{code}=ok"))
                }
                Hint::Wrapped => {
                    mapping.unwraps = Some(true);
                    ("unwrap".to_owned(), "yes", "unwrap=no".to_owned())
                }
                Hint::NotNil(error) => {
                    mapping.absent.push("nil".to_owned());
                    ("nil".to_owned(), "nil", format!("nil={}", quoted(error)))
                }
                Hint::Sums => {
                    let path = fields.path(Role::Value).unwrap_or_default();
                    mapping.fields.insert(Role::Result, vec![path.to_owned()]);
                    ("result".to_owned(), path, format!("value={}", quoted(path)))
                }
            };
            entries.push(format!("{name}={}", quoted(text)));
            denials.push(denial);
        }

        if !parts.is_empty() {
            let known = fields.key_parts().iter().map(|column| fields.sheet.columns[*column].as_str());
            let key_path = fields.path(Role::Key).unwrap_or_default();
            parts.retain(|part| *part != key_path);
            let joined = parts.into_iter().chain(known).collect::<Vec<_>>().join("+");
            entries.insert(0, format!("key={}", quoted(&joined)));
            mapping.fields.insert(Role::Key, vec![joined]);
        }
        denials.dedup();

        let is_compound = hints.iter().filter(|hint| !matches!(hint, Hint::ErrorBeatsType(_))).count() > 1;
        let is_likely = matches!(hints, [Hint::PartOfKey(part)] if vocabulary::names_object(part));
        Suspicion {
            mapping,
            option: option(&entries),
            denial: option(&denials),
            is_compound,
            is_likely,
            is_cautious: false,
        }
    }

    /// Returns the names of the first fields without a role that pass a test.
    fn unused(&self, passes: impl Fn(&usize) -> bool) -> impl Iterator<Item = &'f str> {
        let fields = self.values.fields;
        let columns = fields.unused().take(EXAMINED_FIELDS).filter(passes).take(MAX_FIELDS);
        columns.map(|column| fields.sheet.columns[column].as_str())
    }

    /// Suspects the fields that divide the operations on one key among several objects, such as a bucket.
    fn parts_of_key(&self) -> Vec<Hint<'f>> {
        let fields = self.values.fields;
        let mut hints = Vec::new();
        if fields.unused().next().is_some() {
            let keys: Vec<_> = self
                .operations
                .iter()
                .map(|operation| (keys::key(self.values, operation), self.values.named_object(operation)))
                .collect();
            let undivided = keys.iter().collect::<FxHashSet<_>>().len();
            let parts = self.unused(|column| self.divides(*column, &keys, undivided));
            hints.extend(parts.map(Hint::PartOfKey));
        }

        // Where values name objects, a field that was only guessed to be the key is not read.
        if self.values.name_objects
            && !fields.is_given(Role::Key)
            && let Some(path) = fields.path(Role::Key)
        {
            hints.push(Hint::PartOfKey(path));
        }
        hints
    }

    /// Whether a column divides the operations among more than `undivided` objects. `keys` has the key of
    /// each operation.
    fn divides(&self, column: usize, keys: &[impl Hash + Eq], undivided: usize) -> bool {
        // In Jepsen, a field that some successful completions lack is a remark there, and names no object.
        // Then only the cells of invocations count.
        let mut ok = self
            .operations
            .iter()
            .filter_map(|operation| operation.done)
            .filter(|done| done.kind == Kind::Ok);
        let has_remarks = self.is_jepsen && ok.any(|done| done.row.cell(column).is_none());
        let parts = self.operations.iter().map(|operation| {
            if has_remarks { operation.first.row.cell(column) } else { operation.field(column) }
        });
        let objects = parts.zip(keys).collect::<FxHashSet<_>>().len();

        // A field that differs in all operations is their id, unless its name says otherwise.
        let is_id = objects == self.operations.len()
            && !vocabulary::names_object(&self.values.fields.sheet.columns[column]);
        objects > undivided && !is_id
    }

    /// Suspects that results are wrapped, and that errors which were taken for nil mean something else.
    fn notations(&self) -> Vec<Hint<'f>> {
        let is_open = !self.is_jepsen && self.mapping.unwraps.is_none();
        let mut hints = Vec::new();
        if is_open && !self.values.wrapped(self.operations).is_empty() {
            hints.push(Hint::Wrapped);
        }
        if let Some(error) = self.values.absent_errors.first() {
            hints.push(Hint::NotNil(error.clone()));
        }
        hints
    }

    /// Suspects the numbers that changes return, if they look like codes or counts: they differ, and one is
    /// not positive.
    fn codes(&self) -> Vec<Hint<'f>> {
        if !self.values.fields.has(Role::Result) {
            return Vec::new();
        }

        let mut codes: BTreeMap<&str, BTreeSet<(i64, &str)>> = BTreeMap::new();
        for operation in self.operations.iter().filter(|operation| self.values.kind(operation) == Kind::Ok) {
            let function = operation.first.function;
            let Some(result) = operation.completion_cell(self.values.fields, Role::Result) else { continue };
            let code = word(result);
            if vocabulary::has_result(function) || self.values.said(code).is_some() {
                continue;
            }
            // A result that repeats the argument is no sign of a failure.
            if self.values.verdict(operation).is_none() && code.starts_with(['0', '-']) {
                continue;
            }
            if let Ok(number) = code.parse() {
                codes.entry(function).or_default().insert((number, code));
            }
        }
        codes.retain(|function, codes| {
            !is_count(function)
                && codes.first().is_some_and(|(least, _)| *least < 0 || *least == 0 && codes.len() > 1)
        });

        let mut hints = Vec::new();
        for codes in codes.values() {
            for &(number, code) in codes {
                if number <= 0 || codes.len() <= MAX_SUSPECTS {
                    hints.push(Hint::Failure(code));
                }
            }
        }
        hints.truncate(MAX_FIELDS);
        hints
    }

    /// Suspects the results of reads that nothing wrote. In Jepsen, a number before the first write is an
    /// initial value.
    fn words_for_nil(&self) -> Vec<Hint<'f>> {
        if !self.mapping.absent.is_empty() || self.values.fields.sheet.has_initial {
            return Vec::new();
        }
        let words = self.values.unwritten(self.operations, |word| could_be_nil(word, self.is_jepsen));
        // Many such words suggest that reads combine written values, such as appended texts. Then only the
        // first word can be from before all writes, and so stand for nil.
        let count = if words.len() > MAX_SUSPECTS { 1 } else { MAX_SUSPECTS };
        words.into_iter().take(count).map(Hint::Nil).collect()
    }

    /// Suspects the results of reads that nothing wrote, and that read like errors.
    fn error_texts(&self) -> Vec<Hint<'f>> {
        if self.mapping.error_texts.is_some() || self.is_jepsen {
            return Vec::new();
        }
        let words = self.values.unwritten(self.operations, |word| {
            !vocabulary::means_absent(word) && vocabulary::error_text(word).is_some()
        });
        let mut texts: Vec<_> = words.iter().filter_map(|word| vocabulary::error_text(word)).collect();
        texts.sort_unstable();
        texts.dedup();
        texts.into_iter().map(Hint::ErrorText).collect()
    }

    /// Suspects that operations which count as ok are not: those with an error, and those with a text in a
    /// field that other calls of their function lack.
    fn outcomes(&self) -> Vec<Hint<'f>> {
        let values = self.values;
        let fields = self.values.fields;
        let has_candidates =
            fields.has(Role::Error) || fields.has(Role::Result) || fields.unused().next().is_some();
        if self.is_jepsen || !has_candidates {
            return Vec::new();
        }
        let ok = self.operations.iter().filter(|operation| values.kind(operation) == Kind::Ok);
        let ok: Vec<_> =
            ok.filter_map(|operation| Some((operation.first.function, operation.done?.row))).collect();
        let mut hints = Vec::new();
        if !fields.has(Role::Error) {
            hints.extend(self.unused(|column| has_messages(*column, &ok)).map(Hint::ErrorField));
        }

        let has_message = !hints.is_empty() || self.has_unclear_results();
        let mut doubtful =
            ok.iter().filter(|(_, row)| has_message || fields.cell(row, Role::Error).is_some_and(is_error));
        if let Some(kind) = doubtful.find_map(|(_, row)| fields.cell(row, Role::Type).map(word))
            && !self.mapping.kinds.contains_key(kind)
            && vocabulary::kind(kind) == Some(Kind::Ok)
        {
            hints.push(Hint::ErrorBeatsType(kind.to_owned()));
        }
        hints
    }

    /// Whether changes that count as ok have results that could deny it: a `cas` any unknown one, others
    /// different words.
    fn has_unclear_results(&self) -> bool {
        let mut first = FxHashMap::default();
        self.operations.iter().filter(|operation| self.values.kind(operation) == Kind::Ok).any(|operation| {
            let function = operation.first.function;
            let result = self.values.unclear_result(operation);
            result.is_some() && function == "cas" || *first.entry(function).or_insert(result) != result
        })
    }

    /// Suspects the value of an increment that has only one record.
    fn sums(&self) -> Vec<Hint<'f>> {
        let fields = self.values.fields;
        let is_open = !fields.has(Role::Result)
            && !fields.is_given(Role::Value)
            && fields.path(Role::Value).is_some_and(|path| path.starts_with(['v', 'V']));
        if !is_open {
            return Vec::new();
        }
        let has_sum = self.operations.iter().any(|operation| {
            is_count(operation.first.function)
                && !operation.has_call()
                && operation.cell(fields, Role::Value).is_some()
        });
        if has_sum { vec![Hint::Sums] } else { Vec::new() }
    }
}
