//! Finds out what each record says: its type, its function and its times.
//!
//! Files have their own words for types and functions. Each distinct word is looked up once, first in the
//! user's mapping and then in the built-in vocabulary, and is translated to a [`Kind`] or to a function of
//! Jepsen. The result is an [`Entry`] for each record of a client. An unknown word is usually an error that
//! names the `--map` entry to add.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, ReadError, forms};
use super::fields::Fields;
use super::sheet::{Row, word};
use super::{Notes, spans, unclear};
use crate::syntax::times::{self, Moment};
use rustc_hash::FxHashMap;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// The number of unknown names that a message lists.
const SHOWN_NAMES: usize = 12;

/// A record of a client.
pub(super) struct Entry<'s> {
    pub row: &'s Row,
    pub kind: Kind,
    /// The process, without quotes.
    pub client: Option<&'s str>,
    /// The function of Jepsen; empty if the operation is left out.
    pub function: &'static str,
    pub is_final: bool,
    pub index: Option<i64>,
}

impl Entry<'_> {
    /// Returns the time in the field with this role.
    pub fn time(&self, fields: &Fields<'_>, role: Role) -> Option<Moment> {
        times::parse(word(fields.cell(self.row, role)?))
    }

    /// Whether this is the invocation of a read, and has a cell in this column.
    pub fn is_read_call_with(&self, column: usize) -> bool {
        self.kind == Kind::Invoke && vocabulary::has_result(self.function) && self.row.cell(column).is_some()
    }
}

/// Returns the word in the field with this role, unless it is empty.
fn word_of<'s>(fields: &Fields<'_>, row: &'s Row, role: Role) -> Option<&'s str> {
    match fields.cell(row, role)? {
        "\"\"" | ":" | "\":\"" => None,
        cell => Some(word(cell)),
    }
}

/// Whether the value or the result of a row looks like a transaction.
fn has_nested_list(fields: &Fields<'_>, row: &Row) -> bool {
    [Role::Value, Role::Result]
        .iter()
        .any(|role| fields.cell(row, *role).is_some_and(|cell| cell.contains("[[")))
}

/// Returns the records of clients, and the number of those of the nemesis.
pub(super) fn entries<'s>(
    fields: &Fields<'s>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<(Vec<Entry<'s>>, u64), ReadError> {
    let mut clients = Vec::with_capacity(fields.sheet.rows.len());
    for row in &fields.sheet.rows {
        let client = word_of(fields, row, Role::Process);
        if !client.is_some_and(|name| name.eq_ignore_ascii_case("nemesis")) {
            clients.push((row, client));
        }
    }
    let skipped = (fields.sheet.rows.len() - clients.len()) as u64;

    let types = Words::of(fields, clients.iter().map(|(row, _)| *row), Role::Type);
    let kinds = kinds(fields, &types, mapping, notes)?;
    let has_calls = kinds.contains(&Kind::Invoke);
    let mut entries = Vec::with_capacity(clients.len());
    let mut untyped = None;
    for ((row, client), number) in clients.into_iter().zip(types.of_rows) {
        let kind = number.map_or(Kind::Return, |number| kinds[number]);
        if number.is_none() && untyped.is_none() {
            untyped = Some(row.line);
        }
        if !matches!(kind, Kind::Ignore) {
            // pandas writes the integer 1 as `1.0`.
            let client = client.map(|name| name.strip_suffix(".0").unwrap_or(name));
            let index = word_of(fields, row, Role::Index).and_then(forms::digits);
            entries.push(Entry { row, kind, client, function: "txn", is_final: false, index });
        }
    }

    let names = Words::of(fields, entries.iter().map(|entry| entry.row), Role::Function);
    let functions = functions(fields, &entries, &names, mapping, notes)?;
    if has_calls && let Some(line) = untyped {
        let why = format!("the record has no :{}", fields.path(Role::Type).unwrap_or_default());
        return Err(ReadError::Garbled { line, why });
    }
    let are_all_named = names.of_rows.iter().all(Option::is_some);
    for (entry, number) in entries.iter_mut().zip(names.of_rows) {
        if let Some(number) = number {
            entry.function = functions[number].name;
            entry.is_final = functions[number].is_final;
        }
    }

    // Records that are left out need not form operations: Jepsen records a chore of a client as `:info`
    // twice. But a completion without a function is left out only by being paired with its invocation.
    if are_all_named && entries.iter().any(|entry| !entry.function.is_empty()) {
        entries.retain(|entry| !entry.function.is_empty());
    }

    if !fields.has(Role::Function) && !entries.iter().any(|entry| has_nested_list(fields, entry.row)) {
        let when: &[Role] = if has_calls { &[] } else { &[Role::Start, Role::End] };
        let roles = [&[Role::Process, Role::Function, Role::Value], when].concat();
        return Err(fields.missing("no field is known to name the function of a record", &roles));
    }
    Ok((entries, skipped))
}

/// The different words in the field of a role, which are few. Each is given its meaning once.
struct Words<'s> {
    all: BTreeMap<&'s str, Word>,
    /// The number of the word in each row.
    of_rows: Vec<Option<usize>>,
}

/// The number of one of the [`Words`], and the first line that has it.
#[derive(Clone, Copy)]
struct Word {
    number: usize,
    line: usize,
}

impl<'s> Words<'s> {
    fn of(fields: &Fields<'s>, rows: impl Iterator<Item = &'s Row>, role: Role) -> Words<'s> {
        let mut all = BTreeMap::new();
        let mut of_cells = FxHashMap::default();
        let of_rows = rows
            .map(|row| {
                let cell = fields.cell(row, role)?;
                *of_cells.entry(cell).or_insert_with(|| {
                    let word = word(cell);
                    if word.is_empty() {
                        return None;
                    }
                    let new = Word { number: all.len(), line: row.line };
                    Some(all.entry(word).or_insert(new).number)
                })
            })
            .collect();
        Words { all, of_rows }
    }

    /// Returns the numbers of the words in the rows that pass a test. `entries` has one for each row.
    fn numbers_where(&self, entries: &[Entry<'_>], passes: impl Fn(&Row) -> bool) -> BTreeSet<usize> {
        let mut numbers = BTreeSet::new();
        for (entry, number) in entries.iter().zip(&self.of_rows) {
            if let Some(number) = number
                && passes(entry.row)
            {
                numbers.insert(*number);
            }
        }
        numbers
    }

    /// Returns the number of rows that have the word with this number.
    fn count(&self, number: usize) -> usize {
        self.of_rows.iter().filter(|other| **other == Some(number)).count()
    }
}

/// Returns what the user's mapping says about a word, in any case.
fn given<T: Copy>(entries: &BTreeMap<String, T>, word: &str) -> Option<T> {
    if let Some(meaning) = entries.get(word) {
        return Some(*meaning);
    }
    entries.iter().find(|(other, _)| other.eq_ignore_ascii_case(word)).map(|(_, meaning)| *meaning)
}

/// Returns the error for words without a meaning, given with their lines. `choice` is what they can mean.
fn unknown(role: Role, mut words: Vec<(usize, &str)>, choice: &str) -> ReadError {
    words.sort_unstable();
    let name = role.name();
    let entries = words.iter().take(SHOWN_NAMES).map(|(_, word)| format!("{name}.{}=MEANING", quoted(word)));
    let option = option(&entries.collect::<Vec<_>>());
    let Some((line, first)) = words.first() else { return unclear(format!("a {name} is unknown")) };
    let why = format!("there is no {name} {:?}: add {option}, where MEANING is {choice}", quoted(first));
    ReadError::Garbled { line: *line, why }
}

/// Returns what a type usually means.
fn guess_kind(fields: &Fields<'_>, word: &str) -> Option<Kind> {
    // The kind of an event of Porcupine is false for a call, and true for a return.
    let is_event = fields.path(Role::Type).is_some_and(|path| path.eq_ignore_ascii_case("kind"))
        && !spans::are_known(fields);
    if is_event && let Ok(is_return) = word.parse() {
        return Some(if is_return { Kind::Return } else { Kind::Invoke });
    }

    // PostgreSQL abbreviates truth values.
    let in_full = match word {
        "t" => "true",
        "f" => "false",
        other => other,
    };
    if let Some(kind) = vocabulary::kind(in_full) {
        return Some(kind);
    }

    // The status of a span is unset, ok or error.
    let is_span = fields.path(Role::Type) == Some("status.code") && fields.sheet.column("spanId").is_some();
    match word {
        "0" if is_span => Some(Kind::Return),
        "1" if is_span => Some(Kind::Ok),
        "2" if is_span => Some(Kind::Info),
        _ => None,
    }
}

/// Returns the meaning of each type, by its number.
fn kinds(
    fields: &Fields<'_>,
    types: &Words<'_>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<Vec<Kind>, ReadError> {
    let mut kinds = vec![Kind::Ignore; types.all.len()];
    let mut others = Vec::new();
    for (&word, &Word { number, line }) in &types.all {
        match (given(&mapping.kinds, word), guess_kind(fields, word)) {
            (Some(kind), _) => kinds[number] = kind,
            (None, Some(kind)) => {
                if matches!(kind, Kind::Info | Kind::Refused) && !word.eq_ignore_ascii_case("info") {
                    let unless = if kind == Kind::Refused { " unless it is a cas or of a lock" } else { "" };
                    let fail = option(&[format!("type.{}=fail", quoted(word))]);
                    notes.warnings.push(format!(
                        "an operation of the type {word:?} may have taken effect{unless}; if not, add {fail}"
                    ));
                }
                kinds[number] = kind;
            }
            (None, None) => others.push((line, word)),
        }
    }
    let choice = "invoke, ok, fail (certainly no effect), info (unknown effect) or ignore";
    if others.is_empty() { Ok(kinds) } else { Err(unknown(Role::Type, others, choice)) }
}

/// What the name of a function means.
#[derive(Clone, Copy, Default)]
struct Function {
    /// The function of Jepsen; empty if its operations are left out.
    name: &'static str,
    /// Whether the function belongs to the final phase.
    is_final: bool,
}

/// Returns the meaning of each name, by its number.
fn functions(
    fields: &Fields<'_>,
    entries: &[Entry<'_>],
    names: &Words<'_>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<Vec<Function>, ReadError> {
    // Only unknown functions need these passes over the file.
    let with_data = LazyCell::new(|| {
        let roles = [Role::Key, Role::Value, Role::Result, Role::To];
        names.numbers_where(entries, |row| roles.iter().any(|role| fields.cell(row, *role).is_some()))
    });
    let with_txn = LazyCell::new(|| {
        names.numbers_where(entries, |row| {
            fields.cell(row, Role::Value).is_some_and(|value| value.contains("[[:") || value.contains("[[\""))
        })
    });
    let any_known =
        names.all.keys().any(|word| vocabulary::function(word).is_some()) || !with_data.is_empty();

    let mut functions = vec![Function::default(); names.all.len()];
    let mut others = Vec::new();
    for (&word, &Word { number, line }) in &names.all {
        let function = match (given(&mapping.functions, word), vocabulary::function(word)) {
            (Some(Some(function)), _) => function,
            (Some(None), _) => {
                notes
                    .warnings
                    .push(format!("left out: {} records of the function {word:?}", names.count(number)));
                ""
            }
            (None, Some(function)) => {
                if !word.eq_ignore_ascii_case(function) {
                    notes.entries.push(format!("function.{}={function}", quoted(word)));
                }
                function
            }
            _ if with_txn.contains(&number) => "txn",
            // A function without data shows nothing about an object, but it may have changed one.
            _ if any_known && !with_data.contains(&number) && notes.guesses.len() < SHOWN_NAMES => {
                let count = names.count(number);
                let word = quoted(word);
                let ignore = option(&[format!("function.{word}=ignore")]);
                notes.guesses.push(format!("left out: {count} records of the unknown function {word:?}; if it changes no object, add {ignore}"));
                ""
            }
            _ => {
                others.push((line, word));
                continue;
            }
        };
        let is_final = word.get(..5).is_some_and(|first| first.eq_ignore_ascii_case("final"));
        functions[number] = Function { name: function, is_final };
    }
    let choice =
        "read, write, cas, delete, add, append, txn, another function of docs/guides/check.md, or ignore";
    if others.is_empty() { Ok(functions) } else { Err(unknown(Role::Function, others, choice)) }
}
