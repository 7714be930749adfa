//! Finds what records say about locks besides their calls: the name of the lock, its fencing token and its
//! lease.

use super::super::mapping::quoted;
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::sheet::word;
use super::timeline::{Operation, Timeline};
use super::{Notes, spans, value_maps};
use crate::formats::syntax::times::{self, Moment, ONE};
use rustc_hash::{FxHashMap, FxHashSet};

/// A millisecond in nanoseconds.
const MILLISECOND: i128 = 1_000_000;
/// The longest lease without a unit that may count seconds.
const MAX_SECONDS: i128 = 3_600;

fn is_acquisition(function: &str) -> bool {
    matches!(function, "acquire" | "lock")
}

/// Returns the cells of a column in the records of acquisitions.
fn of_acquisitions<'e>(column: usize, entries: &'e [Entry<'_>]) -> impl Iterator<Item = (Kind, &'e str)> {
    let acquisitions =
        entries.iter().filter(|entry| is_acquisition(entry.function) || entry.function == "txn");
    acquisitions.filter_map(move |entry| Some((entry.kind, word(entry.row.cell(column)?))))
}

/// Whether the records have calls on locks.
pub(super) fn are_used(entries: &[Entry<'_>]) -> bool {
    entries.iter().any(|entry| is_acquisition(entry.function))
}

/// Returns the numbers that acquisitions returned in a column; `None` if it has anything else, or if they
/// sent it.
fn tokens(column: usize, entries: &[Entry<'_>]) -> Option<Vec<u64>> {
    let token = |(kind, cell): (Kind, &str)| {
        cell.trim_end_matches(".0").parse().ok().filter(|_| kind != Kind::Invoke)
    };
    let successes = of_acquisitions(column, entries)
        .filter(|(kind, _)| matches!(kind, Kind::Invoke | Kind::Ok | Kind::Return));
    successes.map(token).collect::<Option<Vec<u64>>>().filter(|tokens| !tokens.is_empty())
}

/// Whether a column has fencing tokens. Those of Redlock are random, and only identify the holder.
pub(super) fn has_tokens(fields: &Fields<'_>, column: usize, entries: &[Entry<'_>]) -> bool {
    let Some(tokens) = tokens(column, entries) else { return false };
    let is_named_so = vocabulary::plain(&fields.sheet.columns[column]).contains("fenc");
    let far = |pair: &&[u64]| pair[1] > 0 && pair[0].saturating_sub(pair[1]) > 1_000;
    is_named_so || tokens.windows(2).filter(far).count() * 4 < tokens.len()
}

/// Whether a column has the lengths of leases, and not their ids or their ends.
pub(super) fn has_leases(fields: &Fields<'_>, column: usize, entries: &[Entry<'_>]) -> bool {
    let has_unit = unit_in_name(&fields.sheet.columns[column]).is_some();
    let is_length = |cell| length(cell).is_some_and(|(number, _)| has_unit || number < 100_000_000 * ONE);
    let mut cells = of_acquisitions(column, entries).peekable();
    cells.peek().is_some() && cells.all(|(_, cell)| is_length(cell))
}

fn unit_in_name(path: &str) -> Option<i128> {
    vocabulary::split_unit(&vocabulary::plain(path)).map(|(_, unit)| unit)
}

/// Parses the length of a lease, which may end in its unit.
fn length(text: &str) -> Option<(Moment, Option<i128>)> {
    let (number, unit) =
        vocabulary::split_unit(text).map_or((text, None), |(number, unit)| (number, Some(unit)));
    Some((times::parse(number.trim_end())?, unit))
}

/// Looks for the name of the lock in the values of calls, and in fields that have another meaning elsewhere.
pub(super) fn find_names(
    fields: &mut Fields<'_>,
    entries: &[Entry<'_>],
    mapping: &Mapping,
    notes: &mut Notes,
) {
    let only_locks = entries
        .iter()
        .all(|entry| vocabulary::is_of_lock(entry.function) || matches!(entry.function, "" | "txn"));
    if fields.has(Role::Key) || !only_locks {
        return;
    }
    let sheet = fields.sheet;
    let has_calls = entries.iter().any(|entry| entry.kind == Kind::Invoke);
    let calls = || {
        entries.iter().filter(|entry| {
            vocabulary::is_of_lock(entry.function) && (entry.kind == Kind::Invoke || !has_calls)
        })
    };
    let is_candidate = |column: &usize| {
        let path = &sheet.columns[*column];
        path.starts_with(value_maps::PREFIX) || vocabulary::names_object(path) || vocabulary::names_lock(path)
    };
    let value = fields
        .path(Role::Value)
        .filter(|_| !fields.is_given(Role::Value))
        .and_then(|path| sheet.column(path));
    let candidates: Vec<usize> = fields.unread().filter(is_candidate).chain(value).collect();

    for column in candidates {
        let Some(names) = calls().map(|call| call.row.cell(column)).collect::<Option<Vec<&str>>>() else {
            continue;
        };
        let uses = || names.iter().copied().zip(calls());
        let acquired: FxHashSet<&str> =
            uses().filter(|(_, call)| is_acquisition(call.function)).map(|(name, _)| name).collect();
        let is_plain =
            |name: &&str| acquired.contains(name) && !name.ends_with(" nil]") && !name.starts_with('{');
        let is_own_name = uses().all(|(name, call)| call.client == Some(word(name)));
        if acquired.len() < 2 || !names.iter().all(is_plain) || is_own_name {
            continue;
        }

        // The name of a holder belongs to one client, and the id of a request to one call.
        let pairs: FxHashSet<_> = uses().map(|(name, call)| (name, call.client)).collect();
        let clients: FxHashSet<_> = calls().map(|call| call.client).collect();
        let is_shared = pairs.len() > acquired.len().max(clients.len())
            && calls().any(|call| !is_acquisition(call.function));
        let path = &sheet.columns[column];
        let entry = fields.entry(Role::Key, column);
        if is_shared || vocabulary::names_lock(path) {
            fields.assign(Role::Key, column);
            return notes.details.push(entry);
        }
        let denial = if Some(column) == value { "value" } else { "ignore" };
        notes.suspect(mapping, &[entry], &[format!("{denial}={}", quoted(path))], false);
    }
}

/// Suspects the unread numbers of acquisitions that may be fencing tokens.
pub(super) fn suspect_tokens(
    fields: &Fields<'_>,
    entries: &[Entry<'_>],
    mapping: &Mapping,
    notes: &mut Notes,
) {
    let has_calls = entries.iter().any(|entry| entry.kind == Kind::Invoke);
    // With one record for each call, the converter takes its value for an argument.
    let value = fields
        .path(Role::Value)
        .filter(|path| !has_calls && !fields.is_given(Role::Value) && Some(*path) != fields.path(Role::Key));
    let value = value.and_then(|path| fields.sheet.column(path));
    let counters = fields.unread().filter(|column| vocabulary::is_counter(&fields.sheet.columns[*column]));
    for column in counters.chain(value).filter(|_| !fields.has(Role::Token)) {
        let is_token = |tokens: Vec<u64>| tokens.iter().any(|token| *token != tokens[0]);
        if tokens(column, entries).is_some_and(is_token) {
            let name = quoted(&fields.sheet.columns[column]);
            let denial = if Some(column) == value { "value" } else { "ignore" };
            notes.suspect(mapping, &[format!("token={name}")], &[format!("{denial}={name}")], true);
        }
    }
}

/// The leases of a file, and the unit of time that they imply.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The lease of each operation that has one, in milliseconds, by its place in the timeline.
    pub milliseconds: FxHashMap<usize, i128>,
    /// The unit that was guessed for times that do not show theirs, in nanoseconds.
    pub time_unit: Option<i128>,
}

impl Leases {
    /// Reads the leases of all acquisitions.
    ///
    /// # Errors
    /// If a lease is no length of time.
    pub fn of(
        fields: &Fields<'_>,
        timeline: &Timeline<'_>,
        mapping: &Mapping,
        notes: &mut Notes,
    ) -> Result<Leases, ReadError> {
        let Some(path) = fields.path(Role::Lease) else { return Ok(Leases::default()) };
        let mut lengths = Vec::new();
        for (at, operation) in
            timeline.operations.iter().enumerate().filter(|(_, one)| is_acquisition(one.first.function))
        {
            let Some(cell) = granted(fields, operation) else { continue };
            let why = || "its lease is neither a number nor one with a unit, such as 1.5s".to_owned();
            let (number, unit) = length(word(cell))
                .ok_or_else(|| ReadError::Garbled { line: operation.first.row.line, why: why() })?;
            lengths.extend((number > 0).then_some((
                at,
                number,
                unit.or(unit_in_name(path)).or(mapping.lease_unit),
            )));
        }
        let Some((_, first, shown)) = lengths.first().copied() else { return Ok(Leases::default()) };

        let times = || timeline.steps.iter().filter_map(|step| step.time);
        let has_fractions = times().any(|time| time % ONE != 0);
        // In Jepsen, times are nanoseconds, so they are far apart.
        let is_jepsen = fields.path(Role::Time) == Some("time")
            && times().zip(times().skip(1)).any(|(one, next)| next - one >= 100_000 * ONE);
        let has_unit = is_jepsen
            || times().next().is_none()
            || spans::time_unit(fields, mapping).or(times::unit_since_1970(times())).is_some();

        let is_short = first < 100 * ONE && (has_unit || has_fractions);
        let (guessed, name, other) = if is_short { (ONE, "s", "ms") } else { (MILLISECOND, "ms", "s") };
        if shown.is_none() {
            let [entry, other] = [name, other].map(|unit| format!("lease-unit={unit}"));
            notes.details.push(entry.clone());
            if has_unit && first <= MAX_SECONDS * ONE {
                notes.suspect(mapping, &[other], &[entry], true);
            }
        }
        let time_unit = if !has_unit {
            Some(if has_fractions && shown.is_some() { ONE } else { shown.unwrap_or(guessed) })
        } else {
            None
        };
        if let Some(unit) = time_unit {
            let names = [(1, "ns"), (1_000, "us"), (MILLISECOND, "ms"), (ONE, "s")];
            notes.details.extend(
                names.iter().find(|(other, _)| *other == unit).map(|(_, name)| format!("unit={name}")),
            );
        }

        let milliseconds = |(at, number, unit): (usize, Moment, Option<i128>)| {
            (
                at,
                (number.saturating_mul(unit.unwrap_or(guessed)) / ONE / MILLISECOND)
                    .min(i128::from(u32::MAX)),
            )
        };
        Ok(Leases { milliseconds: lengths.into_iter().map(milliseconds).collect(), time_unit })
    }
}

/// Returns the lease that the server granted, or else the one that the client requested.
fn granted<'e>(fields: &Fields<'_>, operation: &Operation<'e>) -> Option<&'e str> {
    operation.done.and_then(|done| fields.cell(done.row, Role::Lease)).or(operation.cell(fields, Role::Lease))
}
