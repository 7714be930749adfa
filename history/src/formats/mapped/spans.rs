//! Finds the start and the end of operations that have only one record: from both times, or from one of them
//! and a duration.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Role};
use super::super::{Mapping, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::sheet::word;
use super::{dates, unclear};
use crate::formats::syntax::times::{self, Moment, ONE};
use rustc_hash::FxHashMap;

/// The number of characters of a cell that a message shows.
const SHOWN_CHARACTERS: usize = 60;

/// The start of an operation, and its end; `None` if it never returned.
pub(super) type Span = (Moment, Option<Moment>);

/// Returns whether these fields say when each operation began and ended.
pub(super) fn are_known(fields: &Fields<'_>) -> bool {
    [Role::Start, Role::End, Role::Duration].iter().filter(|role| fields.has(**role)).count() >= 2
}

/// Returns the span of each record.
///
/// # Errors
/// If a time is invalid, or its unit is unknown.
pub(super) fn of(
    entries: &[&Entry<'_>],
    fields: &Fields<'_>,
    mapping: &Mapping,
) -> Result<Vec<Span>, ReadError> {
    if fields.has(Role::Start) && fields.has(Role::End) {
        let units = named_unit(fields, Role::End).zip(named_unit(fields, Role::Start)).unwrap_or((1, 1));
        entries.iter().map(|entry| by_both_times(entry, fields, units)).collect()
    } else {
        by_durations(entries, fields, mapping)
    }
}

fn garbled(entry: &Entry<'_>, why: &str) -> ReadError {
    ReadError::Garbled { line: entry.row.line, why: why.to_owned() }
}

/// Returns the error for a record whose field of this role is no time.
fn no_time(entry: &Entry<'_>, fields: &Fields<'_>, role: Role) -> ReadError {
    match fields.named_cell(entry.row, role) {
        Some((path, cell)) => unreadable(entry, path, cell),
        None => garbled(entry, &format!("it has no {}", role.name())),
    }
}

fn unreadable(entry: &Entry<'_>, path: &str, cell: &str) -> ReadError {
    let text: String = word(cell).chars().take(SHOWN_CHARACTERS).collect();
    let why = format!(
        "{text:?} in the field {path:?} is no clear time: write all times as numbers of one unit, or as dates such as \
         2031-04-05T08:15:10.25Z"
    );
    garbled(entry, &why)
}

/// Returns the error for the first cell that is no time, in a field that is named like one but therefore has
/// no role.
pub(super) fn unreadable_field(
    entries: &[Entry<'_>],
    fields: &Fields<'_>,
    mapping: &Mapping,
) -> Option<ReadError> {
    let mut roles = vec![Role::Start, Role::End, Role::Time];
    roles.retain(|role| !fields.has(*role));
    let mut columns = dates::columns_for(fields.sheet, &roles, mapping);
    columns.retain(|column| !fields.is_used(*column));

    // A field such as `completed` may also hold a truth value.
    let is_odd =
        |cell: &&str| cell.contains(|c: char| c.is_ascii_digit()) && times::parse(word(cell)).is_none();
    entries.iter().find_map(|entry| {
        let odd =
            |column: &usize| Some((&fields.sheet.columns[*column], entry.row.cell(*column).filter(is_odd)?));
        columns.iter().find_map(odd).map(|(path, cell)| unreadable(entry, path, cell))
    })
}

/// Converts a time from the first unit to the second.
fn converted(time: Moment, (from, to): (i128, i128)) -> Moment {
    if from >= to { time.saturating_mul(from / to) } else { time / (to / from) }
}

fn by_both_times(entry: &Entry<'_>, fields: &Fields<'_>, units: (i128, i128)) -> Result<Span, ReadError> {
    let start = entry.time(fields, Role::Start).ok_or_else(|| no_time(entry, fields, Role::Start))?;
    let end = match entry.time(fields, Role::End) {
        None if fields.cell(entry.row, Role::End).is_some_and(|end| end != "\"\"") => {
            return Err(no_time(entry, fields, Role::End));
        }
        // A call that never returned has no end, or 0 or -1, or the largest integer.
        end => end.filter(|end| *end != Moment::from(i64::MAX) * ONE).map(|end| converted(end, units)),
    };
    match end {
        Some(end) if end < start && end > 0 => Err(garbled(entry, "the operation ends before it starts")),
        end => Ok((start, end.filter(|end| *end >= start))),
    }
}

/// Returns the unit of the times of a file in nanoseconds, if their field shows it or the user gave it.
pub(super) fn time_unit(fields: &Fields<'_>, mapping: &Mapping) -> Option<i128> {
    let roles = if are_known(fields) { [Role::Start, Role::End] } else { [Role::Time, Role::Start] };
    named_unit(fields, roles.into_iter().find(|role| fields.has(*role))?).or(mapping.unit)
}

/// Returns the unit at the end of the name of a role's field, such as `start_ms`, unless its values are dates
/// or had units.
fn named_unit(fields: &Fields<'_>, role: Role) -> Option<i128> {
    let path = fields.path(role)?;
    if let Some(unit) = fields.sheet.units.get(&fields.sheet.column(path)?) {
        return Some(*unit);
    }

    let name = vocabulary::plain(path);
    // The last letter of `start_ts` is no unit.
    let is_unit = !name.ends_with("ts") || name.ends_with("starts");
    vocabulary::split_unit(&name).filter(|_| is_unit && !has_dates(fields, role)).map(|(_, unit)| unit)
}

fn has_dates(fields: &Fields<'_>, role: Role) -> bool {
    fields
        .sheet
        .rows
        .iter()
        .find_map(|row| fields.cell(row, role))
        .is_some_and(|cell| times::is_date(word(cell)))
}

/// Returns the largest power of ten, up to 1, of which all these times are multiples.
fn resolution(times: impl Iterator<Item = Moment>) -> Moment {
    times.fold(ONE, |mut step, time| {
        while time % step != 0 {
            step /= 10;
        }
        step
    })
}

/// Returns spans from a duration and one time. Both were rounded, so the other time is moved outwards by
/// their resolution, but not into another operation of the same client.
fn by_durations(
    entries: &[&Entry<'_>],
    fields: &Fields<'_>,
    mapping: &Mapping,
) -> Result<Vec<Span>, ReadError> {
    // With an end, time runs backwards here.
    let (role, sign) = if fields.has(Role::Start) { (Role::Start, 1) } else { (Role::End, -1) };
    let time = |entry: &&Entry<'_>| {
        entry.time(fields, role).map(|time| sign * time).ok_or_else(|| no_time(entry, fields, role))
    };
    let known = entries.iter().map(time).collect::<Result<Vec<Moment>, _>>()?;
    let since_1970 = || times::unit_since_1970(known.iter().map(|time| sign * time));
    let time_unit = has_dates(fields, role).then_some(ONE).or(named_unit(fields, role)).or_else(since_1970);
    let field_unit = named_unit(fields, Role::Duration);
    let duration = |entry: &&Entry<'_>| duration(entry, fields, mapping, field_unit, time_unit);
    let durations = entries.iter().map(duration).collect::<Result<Vec<_>, _>>()?;
    let steps = durations.iter().flatten();
    let own = resolution(steps.clone().map(|(number, _)| *number));
    let slack = resolution(known.iter().copied())
        .max(steps.map(|(_, units)| converted(own, *units)).min().unwrap_or(0));
    let mut order: Vec<usize> = (0..entries.len()).collect();
    order.sort_by_key(|at| {
        (known[*at], durations[*at].map_or(Moment::MAX, |(number, units)| converted(number, units)))
    });
    let mut spans = vec![(0, None); entries.len()];
    let mut next = FxHashMap::default();
    for at in order.into_iter().rev() {
        let following = entries[at].client.and_then(|client| next.insert(client, known[at]));
        let other = durations[at].map(|(number, units)| {
            let exact = known[at].saturating_add(converted(number, units));
            following
                .filter(|following| *following >= exact)
                .unwrap_or(Moment::MAX)
                .min(exact.saturating_add(slack))
        });
        spans[at] = match other {
            _ if sign > 0 => (known[at], other),
            Some(other) => (-other, Some(-known[at])),
            None => return Err(garbled(entries[at], "it has neither a start nor a duration")),
        };
    }
    Ok(spans)
}

/// A number, its unit, and the unit of the times of its file.
type Duration = (Moment, (i128, i128));

/// Returns the duration of a record; `None` if it has none, or a negative one. `field_unit` is the unit in
/// its field's name.
fn duration(
    entry: &Entry<'_>,
    fields: &Fields<'_>,
    mapping: &Mapping,
    field_unit: Option<i128>,
    time_unit: Option<i128>,
) -> Result<Option<Duration>, ReadError> {
    let Some(text) = fields.cell(entry.row, Role::Duration).map(word).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let (number, unit) = match vocabulary::split_unit(text) {
        Some((number, unit)) => (number.trim_end(), Some(unit)),
        None => (text, field_unit),
    };
    let number = times::parse(number).ok_or_else(|| {
        garbled(entry, "its duration is neither a number nor one with a unit, such as 1.5ms")
    })?;
    let units = match (unit.or(mapping.unit), time_unit.or(mapping.unit)) {
        (None, None) => (1, 1),
        (Some(unit), Some(time_unit)) => (unit, time_unit),
        _ => {
            let roles = if unit.is_none() { [Role::Duration; 2] } else { [Role::Start, Role::End] };
            let name = quoted(roles.iter().find_map(|role| fields.path(*role)).unwrap_or_default());
            let option = option(&["unit=UNIT".to_owned()]);
            return Err(unclear(format!(
                "the field {name:?} does not show its unit: add {option}, where UNIT is s, ms, us or ns"
            )));
        }
    };
    Ok((number >= 0).then_some((number, units)))
}
