//! Finds the start and the end of operations that have only one record: from both times, or from one of them
//! and a duration.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Role};
use super::super::{Mapping, ReadError};
use super::fields::Fields;
use super::meaning::Entry;
use super::sheet::word;
use super::{dates, unclear};
use crate::syntax::times::{self, Moment, ONE};
use rustc_hash::FxHashMap;

/// The number of characters of a cell that a message shows.
const SHOWN_CHARACTERS: usize = 60;

/// When an operation ran.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub start: Moment,
    /// The end; `None` if the operation never returned.
    pub end: Option<Moment>,
}

/// A change from one unit of time to another. Both are given in nanoseconds.
#[derive(Clone, Copy)]
struct Conversion {
    from: i128,
    to: i128,
}

impl Conversion {
    const NONE: Conversion = Conversion { from: 1, to: 1 };

    fn apply(self, time: Moment) -> Moment {
        let Conversion { from, to } = self;
        if from >= to { time.saturating_mul(from / to) } else { time / (to / from) }
    }
}

/// A duration as the file has it.
#[derive(Clone, Copy)]
struct Duration {
    number: Moment,
    /// Converts the number to the unit of the file's times.
    conversion: Conversion,
}

impl Duration {
    fn in_unit_of_times(self) -> Moment {
        self.conversion.apply(self.number)
    }
}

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
        let conversion = match (named_unit(fields, Role::End), named_unit(fields, Role::Start)) {
            (Some(from), Some(to)) => Conversion { from, to },
            _ => Conversion::NONE,
        };
        entries.iter().map(|entry| by_both_times(entry, fields, conversion)).collect()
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

    for entry in entries {
        for &column in &columns {
            // A field such as `completed` may also hold a truth value, which has no digits.
            if let Some(cell) = entry.row.cell(column)
                && cell.contains(|c: char| c.is_ascii_digit())
                && times::parse(word(cell)).is_none()
            {
                return Some(unreadable(entry, &fields.sheet.columns[column], cell));
            }
        }
    }
    None
}

/// Returns the span of a record with a start and an end. `conversion` gives the end the unit of the start.
fn by_both_times(entry: &Entry<'_>, fields: &Fields<'_>, conversion: Conversion) -> Result<Span, ReadError> {
    let start = entry.time(fields, Role::Start).ok_or_else(|| no_time(entry, fields, Role::Start))?;
    let end = match entry.time(fields, Role::End) {
        None if fields.cell(entry.row, Role::End).is_some_and(|end| end != "\"\"") => {
            return Err(no_time(entry, fields, Role::End));
        }
        // A call that never returned has no end, or 0 or -1, or the largest integer.
        end => end.filter(|end| *end != Moment::from(i64::MAX) * ONE).map(|end| conversion.apply(end)),
    };
    match end {
        Some(end) if end < start && end > 0 => Err(garbled(entry, "the operation ends before it starts")),
        end => Ok(Span { start, end: end.filter(|end| *end >= start) }),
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
    let (_, unit) = vocabulary::split_unit(&name)?;
    if is_unit && !has_dates(fields, role) { Some(unit) } else { None }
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
    let mut step = ONE;
    for time in times {
        while time % step != 0 {
            step /= 10;
        }
    }
    step
}

/// Returns spans from a duration and one time, the start or the end. Both numbers were rounded, and a span
/// that is too short could cause a false anomaly. So each span is widened by the resolution of the numbers,
/// but not into another operation of the same client.
fn by_durations(
    entries: &[&Entry<'_>],
    fields: &Fields<'_>,
    mapping: &Mapping,
) -> Result<Vec<Span>, ReadError> {
    // If the end is the known time, all times are negated. Then the same code can add the durations.
    let (role, sign) = if fields.has(Role::Start) { (Role::Start, 1) } else { (Role::End, -1) };
    let mut known = Vec::with_capacity(entries.len());
    for entry in entries {
        let time = entry.time(fields, role).ok_or_else(|| no_time(entry, fields, role))?;
        known.push(sign * time);
    }

    let time_unit = if has_dates(fields, role) {
        Some(ONE)
    } else {
        named_unit(fields, role).or_else(|| times::unit_since_1970(known.iter().map(|time| sign * time)))
    };
    let field_unit = named_unit(fields, Role::Duration);
    let mut durations = Vec::with_capacity(entries.len());
    for entry in entries {
        durations.push(duration(entry, fields, mapping, field_unit, time_unit)?);
    }

    // The slack is the coarser one of the resolutions of times and of durations.
    let given = durations.iter().flatten();
    let step = resolution(given.clone().map(|duration| duration.number));
    let duration_step = given.map(|duration| duration.conversion.apply(step)).min().unwrap_or(0);
    let slack = resolution(known.iter().copied()).max(duration_step);

    let mut order: Vec<usize> = (0..entries.len()).collect();
    order.sort_by_key(|at| (known[*at], durations[*at].map_or(Moment::MAX, Duration::in_unit_of_times)));

    let mut spans = vec![Span { start: 0, end: None }; entries.len()];
    // The known time of each client's next operation.
    let mut next = FxHashMap::default();
    for at in order.into_iter().rev() {
        let following = entries[at].client.and_then(|client| next.insert(client, known[at]));
        let other = durations[at].map(|duration| {
            let exact = known[at].saturating_add(duration.in_unit_of_times());
            let limit = following.filter(|following| *following >= exact).unwrap_or(Moment::MAX);
            limit.min(exact.saturating_add(slack))
        });
        spans[at] = match other {
            _ if sign > 0 => Span { start: known[at], end: other },
            Some(other) => Span { start: -other, end: Some(-known[at]) },
            None => return Err(garbled(entries[at], "it has neither a start nor a duration")),
        };
    }
    Ok(spans)
}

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
    let conversion = match (unit.or(mapping.unit), time_unit.or(mapping.unit)) {
        (None, None) => Conversion::NONE,
        (Some(from), Some(to)) => Conversion { from, to },
        _ => {
            let roles = if unit.is_none() { [Role::Duration; 2] } else { [Role::Start, Role::End] };
            let name = quoted(roles.iter().find_map(|role| fields.path(*role)).unwrap_or_default());
            let option = option(&["unit=UNIT".to_owned()]);
            return Err(unclear(format!(
                "the field {name:?} does not show its unit: add {option}, where UNIT is s, ms, us or ns"
            )));
        }
    };
    if number < 0 {
        return Ok(None);
    }
    Ok(Some(Duration { number, conversion }))
}
