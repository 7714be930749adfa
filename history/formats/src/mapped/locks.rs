//! Finds what records say about locks besides their calls: the name of the lock, its fencing token and its
//! lease.
//!
//! These are guesses from the names and the values of columns. A fencing token is a number that acquisitions
//! return and that mostly grows. A lease is a length of time, whose unit may have to be guessed from its
//! size. To suspect a column means to note another mapping that the file may mean, with the option that
//! selects it and the option that rules it out (the denial).

use super::super::mapping::quoted;
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::sheet::word;
use super::timeline::{Operation, Timeline};
use super::{Notes, spans, value_maps};
use crate::syntax::times::{self, Moment, ONE};
use rustc_hash::{FxHashMap, FxHashSet};

/// A millisecond in nanoseconds.
const MILLISECOND: i128 = 1_000_000;
/// The longest lease without a unit that may count seconds.
const MAX_SECONDS: i128 = 3_600;
/// A token that is lower than the one before it by more than this looks random.
const MAX_TOKEN_DROP: u64 = 1_000;
/// From this size on, a number without a unit is the id or the end of a lease, not its length.
const MIN_LEASE_ID: Moment = 100_000_000 * ONE;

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
    let mut tokens = Vec::new();
    for (kind, cell) in of_acquisitions(column, entries) {
        match kind {
            Kind::Invoke => return None,
            Kind::Ok | Kind::Return => tokens.push(cell.trim_end_matches(".0").parse().ok()?),
            _ => {}
        }
    }
    if tokens.is_empty() { None } else { Some(tokens) }
}

/// Whether a column has fencing tokens. The tokens of Redlock are random, and only identify the holder.
pub(super) fn has_tokens(fields: &Fields<'_>, column: usize, entries: &[Entry<'_>]) -> bool {
    let Some(tokens) = tokens(column, entries) else { return false };
    let is_named_so = vocabulary::plain(&fields.sheet.columns[column]).contains("fenc");
    let drops =
        tokens.windows(2).filter(|pair| pair[1] > 0 && pair[0].saturating_sub(pair[1]) > MAX_TOKEN_DROP);
    // Random tokens drop in about half of all steps. Fewer than a quarter counts as growing.
    is_named_so || drops.count() * 4 < tokens.len()
}

/// Whether a column has the lengths of leases, and not their ids or their ends.
pub(super) fn has_leases(fields: &Fields<'_>, column: usize, entries: &[Entry<'_>]) -> bool {
    let has_unit = unit_in_name(&fields.sheet.columns[column]).is_some();
    let mut cells = of_acquisitions(column, entries).peekable();
    cells.peek().is_some()
        && cells.all(|(_, cell)| length(cell).is_some_and(|(number, _)| has_unit || number < MIN_LEASE_ID))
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
    let calls: Vec<&Entry<'_>> = entries
        .iter()
        .filter(|entry| vocabulary::is_of_lock(entry.function) && (entry.kind == Kind::Invoke || !has_calls))
        .collect();
    let value = guessed_value_column(fields);
    let named = fields.unread().filter(|column| {
        let path = &sheet.columns[*column];
        path.starts_with(value_maps::PREFIX) || vocabulary::names_object(path) || vocabulary::names_lock(path)
    });
    let candidates: Vec<usize> = named.chain(value).collect();

    for column in candidates {
        let Some(names) = calls.iter().map(|call| call.row.cell(column)).collect::<Option<Vec<&str>>>()
        else {
            continue;
        };
        let uses = names.iter().copied().zip(&calls);
        let acquired: FxHashSet<&str> =
            uses.clone().filter(|(_, call)| is_acquisition(call.function)).map(|(name, _)| name).collect();
        let are_plain = names
            .iter()
            .all(|name| acquired.contains(name) && !name.ends_with(" nil]") && !name.starts_with('{'));
        let are_clients = uses.clone().all(|(name, call)| call.client == Some(word(name)));
        if acquired.len() < 2 || !are_plain || are_clients {
            continue;
        }

        // The name of a lock is shared: there are more pairs of a name and a client than names, and than
        // clients. The name of a holder, or the id of a request, has only one client. A release must have a
        // name too.
        let pairs: FxHashSet<_> = uses.map(|(name, call)| (name, call.client)).collect();
        let clients: FxHashSet<_> = calls.iter().map(|call| call.client).collect();
        let is_shared = pairs.len() > acquired.len().max(clients.len())
            && calls.iter().any(|call| !is_acquisition(call.function));
        let path = &sheet.columns[column];
        let entry = fields.entry(Role::Key, column);
        if is_shared || vocabulary::names_lock(path) {
            fields.assign(Role::Key, column);
            notes.details.push(entry);
            return;
        }
        let denial = if Some(column) == value { "value" } else { "ignore" };
        notes.suspect(mapping, &[entry], &[format!("{denial}={}", quoted(path))], false);
    }
}

/// Returns the column of values, unless the user named it.
fn guessed_value_column(fields: &Fields<'_>) -> Option<usize> {
    if fields.is_given(Role::Value) {
        return None;
    }
    fields.sheet.column(fields.path(Role::Value)?)
}

/// Suspects the unread numbers of acquisitions that may be fencing tokens.
pub(super) fn suspect_tokens(
    fields: &Fields<'_>,
    entries: &[Entry<'_>],
    mapping: &Mapping,
    notes: &mut Notes,
) {
    if fields.has(Role::Token) {
        return;
    }

    let has_calls = entries.iter().any(|entry| entry.kind == Kind::Invoke);
    // With one record for each call, the converter takes its value for an argument.
    let value = if has_calls || fields.path(Role::Value) == fields.path(Role::Key) {
        None
    } else {
        guessed_value_column(fields)
    };
    let counters = fields.unread().filter(|column| vocabulary::is_counter(&fields.sheet.columns[*column]));
    for column in counters.chain(value) {
        let Some(tokens) = tokens(column, entries) else { continue };
        if tokens.iter().any(|token| *token != tokens[0]) {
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

/// The length of one lease, as the file has it.
#[derive(Clone, Copy)]
struct Length {
    /// The place of the acquisition in the timeline.
    operation: usize,
    number: Moment,
    /// The unit in nanoseconds, if the file or the mapping shows it.
    unit: Option<i128>,
}

impl Leases {
    /// Reads the leases of all acquisitions.
    pub fn of(
        fields: &Fields<'_>,
        timeline: &Timeline<'_>,
        mapping: &Mapping,
        notes: &mut Notes,
    ) -> Result<Leases, ReadError> {
        let Some(path) = fields.path(Role::Lease) else { return Ok(Leases::default()) };
        let mut lengths = Vec::new();
        for (at, operation) in timeline.operations.iter().enumerate() {
            if !is_acquisition(operation.first.function) {
                continue;
            }
            let Some(cell) = granted(fields, operation) else { continue };
            let Some((number, unit)) = length(word(cell)) else {
                let why = "its lease is neither a number nor one with a unit, such as 1.5s".to_owned();
                return Err(ReadError::Garbled { line: operation.first.row.line, why });
            };
            if number > 0 {
                let unit = unit.or(unit_in_name(path)).or(mapping.lease_unit);
                lengths.push(Length { operation: at, number, unit });
            }
        }
        let Some(&Length { number: first, unit: shown, .. }) = lengths.first() else {
            return Ok(Leases::default());
        };

        let moments = timeline.steps.iter().filter_map(|step| step.time);
        let has_fractions = moments.clone().any(|time| time % ONE != 0);
        // In Jepsen, times are nanoseconds, so they are far apart.
        let is_jepsen = fields.path(Role::Time) == Some("time")
            && moments.clone().zip(moments.clone().skip(1)).any(|(one, next)| next - one >= 100_000 * ONE);
        let has_unit = is_jepsen
            || moments.clone().next().is_none()
            || spans::time_unit(fields, mapping).or(times::unit_since_1970(moments)).is_some();

        // A lease below 100 is taken as seconds, if the times have a known unit or fractions. Any other lease
        // is taken as milliseconds.
        let is_short = first < 100 * ONE && (has_unit || has_fractions);
        let (guessed, name, other) = if is_short { (ONE, "s", "ms") } else { (MILLISECOND, "ms", "s") };
        if shown.is_none() {
            let [entry, other] = [name, other].map(|unit| format!("lease-unit={unit}"));
            notes.details.push(entry.clone());
            if has_unit && first <= MAX_SECONDS * ONE {
                notes.suspect(mapping, &[other], &[entry], true);
            }
        }

        // Times that do not show their unit are taken to have the unit of the leases.
        let time_unit = match shown {
            _ if has_unit => None,
            Some(_) if has_fractions => Some(ONE),
            Some(unit) => Some(unit),
            None => Some(guessed),
        };
        let names = [(1, "ns"), (1_000, "us"), (MILLISECOND, "ms"), (ONE, "s")];
        if let Some((_, name)) = names.iter().find(|(unit, _)| Some(*unit) == time_unit) {
            notes.details.push(format!("unit={name}"));
        }

        let mut milliseconds = FxHashMap::default();
        for Length { operation, number, unit } in lengths {
            let length = number.saturating_mul(unit.unwrap_or(guessed)) / ONE / MILLISECOND;
            milliseconds.insert(operation, length.min(i128::from(u32::MAX)));
        }
        Ok(Leases { milliseconds, time_unit })
    }
}

/// Returns the lease that the server granted, or else the one that the client requested.
fn granted<'e>(fields: &Fields<'_>, operation: &Operation<'e>) -> Option<&'e str> {
    operation.completion_cell(fields, Role::Lease).or(operation.cell(fields, Role::Lease))
}
