//! Finds out what each record says: its type, its function and its times.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, ReadError, forms};
use super::fields::Fields;
use super::sheet::{Row, word};
use super::{Notes, spans, unclear};
use crate::formats::syntax::times::{self, Moment};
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
}

/// Returns the records of clients, and the number of those of the nemesis.
///
/// # Errors
/// If a type or a function is unknown.
pub(super) fn entries<'s>(
    fields: &Fields<'s>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<(Vec<Entry<'s>>, u64), ReadError> {
    let cell = |row: &'s Row, role| match fields.cell(row, role) {
        None | Some("\"\"" | ":" | "\":\"") => None,
        Some(cell) => Some(word(cell)),
    };
    let mut clients = Vec::with_capacity(fields.sheet.rows.len());
    for row in &fields.sheet.rows {
        let client = cell(row, Role::Process);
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
            let client = client.map(|name| {
                if let [.., b'.', b'0'] = name.as_bytes() { &name[..name.len() - 2] } else { name }
            });
            let index = cell(row, Role::Index).and_then(forms::digits);
            entries.push(Entry { row, kind, client, function: "txn", is_final: false, index });
        }
    }

    let names = Words::of(fields, entries.iter().map(|entry| entry.row), Role::Function);
    let functions = functions(fields, (&entries, &names), mapping, notes)?;
    if let Some(line) = untyped.filter(|_| has_calls) {
        let why = format!("the record has no :{}", fields.path(Role::Type).unwrap_or_default());
        return Err(ReadError::Garbled { line, why });
    }
    for (entry, number) in entries.iter_mut().zip(names.of_rows) {
        if let Some(number) = number {
            (entry.function, entry.is_final) = functions[number];
        }
    }

    let is_txn = |row: &Row| {
        [Role::Value, Role::Result]
            .iter()
            .any(|role| fields.cell(row, *role).is_some_and(|cell| cell.contains("[[")))
    };
    if !fields.has(Role::Function) && !entries.iter().any(|entry| is_txn(entry.row)) {
        let when: &[Role] = if has_calls { &[] } else { &[Role::Start, Role::End] };
        let roles = [&[Role::Process, Role::Function, Role::Value], when].concat();
        return Err(fields.missing("no field is known to name the function of a record", &roles));
    }
    Ok((entries, skipped))
}

/// The different words in the field of a role, which are few. Each is given its meaning once.
struct Words<'s> {
    /// Each word with its number and its first line.
    all: BTreeMap<&'s str, (usize, usize)>,
    /// The number of the word in each row.
    of_rows: Vec<Option<usize>>,
}

impl<'s> Words<'s> {
    fn of(fields: &Fields<'s>, rows: impl Iterator<Item = &'s Row>, role: Role) -> Words<'s> {
        let mut all = BTreeMap::new();
        let mut of_cells = FxHashMap::default();
        let number = |row: &'s Row| {
            let cell = fields.cell(row, role)?;
            *of_cells.entry(cell).or_insert_with(|| {
                let word = word(cell);
                let next = all.len();
                if !word.is_empty() { Some(all.entry(word).or_insert((next, row.line)).0) } else { None }
            })
        };
        let of_rows = rows.map(number).collect();
        Words { all, of_rows }
    }
}

/// Returns what the user's mapping says about a word, in any case.
fn given<T: Copy>(entries: &BTreeMap<String, T>, word: &str) -> Option<T> {
    let alike =
        || entries.iter().find(|(other, _)| other.eq_ignore_ascii_case(word)).map(|(_, meaning)| meaning);
    entries.get(word).or_else(alike).copied()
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

/// Returns the meaning of each type, by its number.
fn kinds(
    fields: &Fields<'_>,
    types: &Words<'_>,
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<Vec<Kind>, ReadError> {
    let mut kinds = vec![Kind::Ignore; types.all.len()];
    let mut others = Vec::new();
    for (&word, &(number, line)) in &types.all {
        // The status of a span is unset, ok or error.
        let of_span = || {
            ["0", "1", "2"]
                .iter()
                .position(|code| *code == word)
                .map(|code| [Kind::Return, Kind::Ok, Kind::Info][code])
        };
        let is_span =
            fields.path(Role::Type) == Some("status.code") && fields.sheet.column("spanId").is_some();
        // The kind of an event of Porcupine is false for a call, and true for a return.
        let is_event = fields.path(Role::Type).is_some_and(|path| path.eq_ignore_ascii_case("kind"))
            && !spans::are_known(fields);
        let of_event = word
            .parse()
            .ok()
            .filter(|_| is_event)
            .map(|is_return| if is_return { Kind::Return } else { Kind::Invoke });
        // PostgreSQL abbreviates truth values.
        let in_full = match word {
            "t" => "true",
            "f" => "false",
            other => other,
        };
        let guessed =
            of_event.or_else(|| vocabulary::kind(in_full)).or_else(|| of_span().filter(|_| is_span));
        match (given(&mapping.kinds, word), guessed) {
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

/// Returns the function of each name, by its number, and whether it is one of the final phase.
fn functions(
    fields: &Fields<'_>,
    (entries, names): (&[Entry<'_>], &Words<'_>),
    mapping: &Mapping,
    notes: &mut Notes,
) -> Result<Vec<(&'static str, bool)>, ReadError> {
    // Only unknown functions need these passes over the file.
    let numbers_where = |passes: &dyn Fn(&Row) -> bool| -> BTreeSet<usize> {
        entries
            .iter()
            .zip(&names.of_rows)
            .filter_map(|(entry, number)| number.filter(|_| passes(entry.row)))
            .collect()
    };
    let with_data = LazyCell::new(|| {
        let roles = [Role::Key, Role::Value, Role::Result, Role::To];
        numbers_where(&|row| roles.iter().any(|role| fields.cell(row, *role).is_some()))
    });
    let with_txn = LazyCell::new(|| {
        let is_txn = |value: &str| ["[[:", "[[\""].iter().any(|begin| value.contains(begin));
        numbers_where(&|row| fields.cell(row, Role::Value).is_some_and(is_txn))
    });
    let any_known =
        names.all.keys().any(|word| vocabulary::function(word).is_some()) || !with_data.is_empty();

    let mut functions = vec![("", false); names.all.len()];
    let mut others = Vec::new();
    for (&word, &(number, line)) in &names.all {
        let count = || names.of_rows.iter().filter(|other| **other == Some(number)).count();
        let function = match (given(&mapping.functions, word), vocabulary::function(word)) {
            (Some(Some(function)), _) => function,
            (Some(None), _) => {
                notes.warnings.push(format!("left out: {} records of the function {word:?}", count()));
                ""
            }
            (None, Some(function)) => {
                if !word.eq_ignore_ascii_case(function) {
                    notes.entries.push(format!("function.{}={function}", quoted(word)));
                }
                function
            }
            _ if with_txn.contains(&number) => "txn",
            // It shows nothing about an object, but it may have changed one.
            _ if any_known && !with_data.contains(&number) && notes.guesses.len() < SHOWN_NAMES => {
                let count = count();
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
        functions[number] =
            (function, word.get(..5).is_some_and(|first| first.eq_ignore_ascii_case("final")));
    }
    let choice =
        "read, write, cas, delete, add, append, txn, another function of docs/reference/jepsen.md, or ignore";
    if others.is_empty() { Ok(functions) } else { Err(unknown(Role::Function, others, choice)) }
}
