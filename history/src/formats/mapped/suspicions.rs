//! Finds the mappings that a file hints at without showing them, such as those with more parts of the key or more words for nil.
//!
//! Whether one of them is meant can be told only by checking the history with it.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, Suspicion};
use super::sheet::word;
use super::timeline::Operation;
use super::values::{Values, is_error};
use rustc_hash::{FxHashMap, FxHashSet};

/// The number of fields without a role that are examined.
const EXAMINED_FIELDS: usize = 20;
/// The number of fields or words that are suspected of one meaning.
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
}

/// Returns the suspicions about a file: each hint alone, then those of each kind together, then all. `is_jepsen` says that
/// its records are those of Jepsen, which defines what they mean.
pub(super) fn find(
    values: &Values<'_>,
    operations: &[Operation<'_>],
    mapping: &Mapping,
    is_jepsen: bool,
) -> Vec<Suspicion> {
    let file = File { values, operations, mapping, is_jepsen };
    let kinds = [file.words_for_nil(), file.parts_of_key(), file.error_texts(), file.outcomes(), file.sums()];
    let all = kinds.concat();
    let choices = all.chunks(1).chain(kinds.iter().map(Vec::as_slice)).chain([all.as_slice()]);
    let suspicions = choices.filter(|hints| !hints.is_empty()).map(|hints| file.suspicion(hints));
    let mut seen = FxHashSet::default();
    suspicions.filter(|suspicion| seen.insert(suspicion.option.clone())).collect()
}

struct File<'a, 'f> {
    values: &'a Values<'f>,
    operations: &'a [Operation<'a>],
    mapping: &'a Mapping,
    is_jepsen: bool,
}

impl<'f> File<'_, 'f> {
    fn suspicion(&self, hints: &[Hint<'f>]) -> Suspicion {
        let path = |role| self.values.fields.path(role).unwrap_or_default();
        let (mut mapping, mut entries, mut denials) = (self.mapping.clone(), Vec::new(), Vec::new());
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
                Hint::Sums => {
                    mapping.fields.insert(Role::Result, vec![path(Role::Value).to_owned()]);
                    ("result".to_owned(), path(Role::Value), format!("value={}", quoted(path(Role::Value))))
                }
            };
            entries.push(format!("{name}={}", quoted(text)));
            denials.push(denial);
        }
        if !parts.is_empty() {
            let joined = format!("{}+{}", parts.join("+"), path(Role::Key));
            entries.insert(0, format!("key={}", quoted(&joined)));
            mapping.fields.insert(Role::Key, vec![joined]);
        }
        denials.dedup();
        Suspicion { mapping, option: option(&entries), denial: option(&denials) }
    }

    /// Returns the names of the first fields without a role that pass a test.
    fn unused(&self, passes: impl Fn(&usize) -> bool) -> impl Iterator<Item = &'f str> {
        let fields = self.values.fields;
        let columns = fields.unused().take(EXAMINED_FIELDS).filter(passes).take(MAX_SUSPECTS);
        columns.map(|column| fields.sheet.columns[column].as_str())
    }

    /// Suspects the fields that divide the operations on one key among several objects, such as a bucket.
    fn parts_of_key(&self) -> Vec<Hint<'f>> {
        let (fields, operations) = (self.values.fields, self.operations);
        if !fields.has(Role::Key) || fields.unused().next().is_none() {
            return Vec::new();
        }
        let keys = || operations.iter().map(|operation| operation.cell(fields, Role::Key));
        let undivided = keys().collect::<FxHashSet<_>>().len();
        let is_part = |column: &usize| {
            let parts = || operations.iter().map(|operation| operation.first.row.cell(*column));
            let objects = || parts().zip(keys()).collect::<FxHashSet<_>>().len();
            parts().all(|part| part.is_some()) && (undivided + 1..operations.len()).contains(&objects())
        };
        self.unused(is_part).map(Hint::PartOfKey).collect()
    }

    /// Suspects the results of reads that nothing wrote. In Jepsen, a number before the first write is an initial value.
    fn words_for_nil(&self) -> Vec<Hint<'f>> {
        if !self.mapping.absent.is_empty() || self.values.fields.sheet.has_initial {
            return Vec::new();
        }
        let could_be_nil = |word: &String| match word.parse::<f64>() {
            Ok(number) if number.is_finite() => !self.is_jepsen && number <= 0.0,
            _ => !word.is_empty() && word != "nil" && (word == "{}" || !word.starts_with(['[', '{', '#'])),
        };
        let words = self.values.unwritten(self.operations, could_be_nil);
        // Where there are many, reads compose what was written, and only the first can precede all writes.
        let count = if words.len() > MAX_SUSPECTS { 1 } else { MAX_SUSPECTS };
        words.into_iter().take(count).map(Hint::Nil).collect()
    }

    /// Suspects the results of reads that nothing wrote, and that read like errors.
    fn error_texts(&self) -> Vec<Hint<'f>> {
        if self.mapping.error_texts.is_some() || self.is_jepsen {
            return Vec::new();
        }
        let is_error =
            |word: &String| !vocabulary::means_absent(word) && vocabulary::error_text(word).is_some();
        let words = self.values.unwritten(self.operations, is_error);
        let mut texts: Vec<_> = words.iter().filter_map(|word| vocabulary::error_text(word)).collect();
        texts.sort_unstable();
        texts.dedup();
        texts.into_iter().map(Hint::ErrorText).collect()
    }

    /// Suspects that operations which count as ok are not: those with an error, and those with a text in a field that other
    /// calls of their function lack.
    fn outcomes(&self) -> Vec<Hint<'f>> {
        let (values, fields) = (self.values, self.values.fields);
        if self.is_jepsen {
            return Vec::new();
        }
        let ok = self.operations.iter().filter(|operation| values.kind(operation) == Kind::Ok);
        let ok: Vec<_> =
            ok.filter_map(|operation| Some((operation.first.function, operation.done?.row))).collect();
        let is_message = |column: &usize| {
            let mut has_text = FxHashMap::default();
            ok.iter().any(|(function, row)| {
                let is_text =
                    row.cell(*column).is_some_and(|cell| cell.starts_with(['"', ':']) && is_error(cell));
                *has_text.entry(function).or_insert(is_text) != is_text
            })
        };
        let mut hints: Vec<_> =
            self.unused(is_message).filter(|_| !fields.has(Role::Error)).map(Hint::ErrorField).collect();
        let has_message = !hints.is_empty();
        let doubtful =
            ok.iter().filter(|(_, row)| has_message || fields.cell(row, Role::Error).is_some_and(is_error));
        let kind = doubtful.filter_map(|(_, row)| fields.cell(row, Role::Type).map(word)).next();
        let is_open =
            |kind: &&str| !self.mapping.kinds.contains_key(*kind) && vocabulary::kind(kind) == Some(Kind::Ok);
        hints.extend(kind.filter(is_open).map(|kind| Hint::ErrorBeatsType(kind.to_owned())));
        hints
    }

    /// Suspects the value of an increment that has only one record.
    fn sums(&self) -> Vec<Hint<'f>> {
        let fields = self.values.fields;
        let is_open = !fields.has(Role::Result)
            && !fields.is_given(Role::Value)
            && fields.path(Role::Value).is_some_and(|path| path.starts_with(['v', 'V']));
        let has_sum = |operation: &Operation<'_>| {
            matches!(operation.first.function, "inc" | "increment" | "dec" | "decrement")
                && !operation.has_call()
                && operation.cell(fields, Role::Value).is_some()
        };
        Vec::from_iter((is_open && self.operations.iter().any(has_sum)).then_some(Hint::Sums))
    }
}
