//! Reads the field that says whether a call that returned had its effect, such as `:swapped false`.
//!
//! Such a field is called a flag, and has the role `Applied`. [`outcome`] corrects the outcome of an
//! operation by its flag. [`suspect`] looks for flags among the fields that were not read, and notes the
//! mapping that would use them.

use super::super::Mapping;
use super::super::mapping::quoted;
use super::super::vocabulary::{self, Kind, Role};
use super::Notes;
use super::fields::Fields;
use super::meaning::Entry;
use super::sheet::word;
use super::timeline::Operation;
use super::values::Values;
use std::collections::{BTreeMap, BTreeSet};

/// The largest number of different values in a field that is suspected to be a flag.
const MAX_VALUES: usize = 4;
/// The number of fields that are suspected.
const MAX_FIELDS: usize = 6;

/// Returns the truth value of a cell. A count of changed rows has one, too.
fn truth(cell: &str) -> Option<bool> {
    match &*word(cell).to_lowercase() {
        "true" | "t" | "yes" | "y" | "wahr" | "vrai" => Some(true),
        "false" | "f" | "no" | "n" | "falsch" | "faux" => Some(false),
        other => other.trim_end_matches(".0").parse::<u32>().ok().map(|count| count > 0),
    }
}

/// Whether a column can have the role [`Role::Applied`].
pub(super) fn fits(column: usize, entries: &[Entry<'_>]) -> bool {
    let completions = entries.iter().filter(|entry| entry.kind != Kind::Invoke);
    let mut cells = completions.filter_map(|entry| entry.row.cell(column)).peekable();
    cells.peek().is_some() && cells.all(|cell| truth(cell).is_some())
}

fn is_change(function: &str) -> bool {
    !vocabulary::has_result(function) || matches!(function, "txn" | "send")
}

/// Returns the outcome of an operation, given the `kind` that its other fields show. `words` are the entries
/// `applied.WORD=yes` and `=no` of the mapping. A flag changes only a success. "Not applied" makes it a
/// failure if the user or the flag's name vouches for the flag, and otherwise `Kind::Refused`, which is a
/// failure only for a cas or a lock. A value that means neither makes the outcome unknown.
pub(super) fn outcome(
    fields: &Fields<'_>,
    words: &BTreeMap<String, bool>,
    operation: &Operation<'_>,
    kind: Kind,
) -> Kind {
    let flag = operation.done.and_then(|done| fields.named_cell(done.row, Role::Applied));
    let Some((path, cell)) = flag else { return kind };
    let is_applied = match words.get(word(cell)) {
        Some(said) => Some(*said),
        // If the mapping lists values that mean "not applied", all other values mean "applied".
        None if words.values().any(|said| !said) => Some(true),
        None => truth(cell).map(|truth| truth != vocabulary::is_negative_flag(path)),
    };

    let function = operation.first.function;
    let is_certain = fields.is_given(Role::Applied) || vocabulary::is_flag_of_effect(path);
    match (kind, is_applied) {
        _ if !is_change(function) && vocabulary::rank(path, Role::Type).is_none() => kind,
        (Kind::Ok, Some(false)) if is_certain => Kind::Fail,
        (Kind::Ok, Some(false)) => Kind::Refused,
        (Kind::Ok, None) => Kind::Info,
        _ => kind,
    }
}

/// Whether a word may report a failure: a negative code, an error status of HTTP, or a word such as "no".
fn may_deny(word: &str) -> bool {
    match word.parse::<i64>() {
        Ok(code) => code < 0 || (400..600).contains(&code),
        Err(_) => vocabulary::may_deny(word),
    }
}

/// Suspects the unread fields in which some successful changes have a value that may deny their success.
pub(super) fn suspect(
    values: &Values<'_>,
    operations: &[Operation<'_>],
    mapping: &Mapping,
    notes: &mut Notes,
) {
    let fields = values.fields;
    let unread: Vec<usize> =
        fields.unread().filter(|column| !vocabulary::is_incidental(&fields.sheet.columns[*column])).collect();
    if unread.is_empty() {
        return;
    }
    let successes: Vec<&Operation<'_>> =
        operations.iter().filter(|operation| values.kind(operation) == Kind::Ok).collect();

    let mut suspected = 0;
    for column in unread {
        // For each value of the column, the functions of the successes that returned it.
        let mut functions: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for operation in &successes {
            // A cell that only repeats the invocation is no part of the response.
            if let Some(cell) = operation.done.and_then(|done| done.row.cell(column))
                && (!operation.has_call() || operation.first.row.cell(column) != Some(cell))
            {
                functions.entry(word(cell)).or_default().insert(operation.first.function);
            }
        }
        let is_flag = functions
            .keys()
            .all(|word| truth(word).is_some() && !word.parse().is_ok_and(|count: u32| count > 1));
        if functions.len() > MAX_VALUES || suspected == MAX_FIELDS {
            continue;
        }

        let name = quoted(&fields.sheet.columns[column]);
        let is_of_conditions =
            functions.values().flatten().all(|function| vocabulary::is_conditional(function));
        let denials: Vec<_> = functions
            .iter()
            .filter(|(word, functions)| {
                (is_flag || may_deny(word)) && functions.iter().all(|function| is_change(function))
            })
            .collect();
        if !denials.is_empty() {
            suspected += 1;
        }
        for (word, _) in denials {
            let entries = [format!("applied={name}"), format!("applied.{}=no", quoted(word))];
            let is_likely = is_of_conditions && !(is_flag && truth(word) == Some(true));
            notes.suspect(mapping, &entries, &[format!("ignore={name}")], is_likely);
        }
    }
}
