//! Rewrites the times of a file that are neither plain numbers nor ISO 8601.
//!
//! There are three passes: numeric dates of locales, such as `05.04.2031 08:15:10` (only in tables), dates
//! with the name of a month, and numbers with a unit. Whether the day or the month comes first is decided
//! once for the whole file, by which order makes all dates valid.

use super::super::vocabulary::{self, Role};
use super::super::{Mapping, ReadError};
use super::sheet::{Sheet, word};
use super::{month_names, unclear, units};
use crate::syntax::times;
use std::collections::BTreeSet;

/// Returns a date with a time of day as ISO 8601; `None` if the text is something else.
fn iso(text: &str, is_day_first: bool) -> Option<String> {
    let (date, time) = text.split_once(' ')?;
    let parts: Vec<&str> = date.trim_end_matches(',').split(['/', '.']).collect();
    let (year, month, day) = match parts[..] {
        [year, month, day] if year.len() == 4 => (year, month, day),
        [day, month, year] if is_day_first || date.contains('.') => (year, month, day),
        [month, day, year] => (year, month, day),
        _ => return None,
    };

    let (clock, half) = time.split_once([' ', '\u{202f}']).unwrap_or((time, ""));
    let (hour, rest) = clock.split_once(':')?;
    let is_afternoon = match &*half.to_lowercase() {
        "" => None,
        "am" => Some(false),
        "pm" => Some(true),
        _ => return None,
    };
    let hour = month_names::hour_of_day(hour.parse().ok()?, is_afternoon)?;

    let text = format!("{year}-{month:0>2}-{day:0>2} {hour:02}:{rest}");
    times::parse(&text)?;
    Some(text)
}

/// Returns the columns that the user has given one of these roles, or that are named like it.
pub(super) fn columns_for(sheet: &Sheet, roles: &[Role], mapping: &Mapping) -> Vec<usize> {
    (0..sheet.columns.len())
        .filter(|column| roles.iter().any(|role| suits(sheet, &sheet.columns[*column], *role, mapping)))
        .collect()
}

fn suits(sheet: &Sheet, path: &str, role: Role, mapping: &Mapping) -> bool {
    match mapping.fields.get(&role) {
        Some(names) => names.iter().any(|name| vocabulary::plain(name) == vocabulary::plain(path)),
        // `return` is a time only beside `call`, and else a result.
        None if vocabulary::rank(path, Role::Result).is_some() && !sheet.has_call_column() => false,
        None => vocabulary::rank(path, role).is_some(),
    }
}

/// Whether a text looks like a number or a date of ISO 8601, which need no rewriting. Most times do.
fn is_plain(text: &str) -> bool {
    let mut rest = text.as_bytes();
    let mut spaces = 0;
    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'0'..=b'9' | b'.' | b',' | b'-' | b'+' | b':' | b'T' | b'Z' => {}
            b' ' => spaces += 1,
            _ => return false,
        }
    }
    spaces == 0 || spaces == 1 && times::is_date(text)
}

/// Rewrites the columns of times, as far as their meaning is certain. Only tables have the dates of locales.
///
/// # Errors
/// If the dates are on several days, and do not show whether the day or the month comes first.
pub(super) fn rewrite(sheet: &mut Sheet, is_table: bool, mapping: &Mapping) -> Result<(), ReadError> {
    let columns = columns_for(sheet, &[Role::Start, Role::End, Role::Time], mapping);
    let unusual = sheet.with_byte(&columns, |byte| !byte.is_ascii_digit() && !b"\".,-+:TZ".contains(&byte));
    if unusual.iter().all(|column| sheet.cells(*column).all(|cell| is_plain(word(cell)))) {
        return Ok(());
    }

    if is_table {
        rewrite_locales(sheet, &columns)?;
    }
    rewrite_month_names(sheet, &columns);
    for roles in [&[Role::Start, Role::End][..], &[Role::Time]] {
        units::rewrite(sheet, &columns_for(sheet, roles, mapping));
    }
    Ok(())
}

fn rewrite_month_names(sheet: &mut Sheet, columns: &[usize]) {
    // The offset of a zone such as CST does not matter if all times are in it.
    let mut zones = BTreeSet::new();
    for text in columns.iter().flat_map(|column| sheet.cells(*column)).map(word) {
        if let Some(date) = month_names::parse(text) {
            zones.insert(date.zone);
        } else if times::parse(text).is_some() {
            zones.insert(None);
        }
    }
    let is_one_zone = zones.len() == 1;

    sheet.rewrite(columns, |cell| {
        let date = month_names::parse(word(cell)).filter(|date| date.zone.is_none() || is_one_zone)?;
        Some(format!("\"{}\"", date.iso))
    });
}

fn rewrite_locales(sheet: &mut Sheet, columns: &[usize]) -> Result<(), ReadError> {
    let cells = columns.iter().flat_map(|column| sheet.cells(*column)).map(word);
    let dates: Vec<&str> =
        cells.filter(|text| iso(text, true).or_else(|| iso(text, false)).is_some()).collect();

    let [day_first, month_first] =
        [true, false].map(|order| dates.iter().map(|text| iso(text, order)).collect::<Option<Vec<String>>>());
    // Within one day, both readings give the same intervals.
    let days: BTreeSet<_> = day_first.iter().flatten().map(|date| date.split(' ').next()).collect();
    let is_ambiguous = month_first.is_some() && day_first != month_first && days.len() > 1;
    if is_ambiguous || day_first.is_none() && month_first.is_none() {
        return Err(unclear(format!(
            "dates such as {:?} do not show whether the day or the month comes first: save them as YYYY-MM-DD",
            dates[0]
        )));
    }

    let is_day_first = day_first.is_some();
    sheet.rewrite(columns, |cell| iso(word(cell), is_day_first).map(|date| format!("\"{date}\"")));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_of_locales_become_iso_dates() {
        for (text, expected) in [
            ("1/2/2031 9:00:05", Some("2031-01-02 09:00:05")),
            ("01.02.2031 09:00:05,5", Some("2031-02-01 09:00:05,5")),
            ("1/13/2031 12:00:05 AM", Some("2031-01-13 00:00:05")),
            ("2031/02/01 1:00:05 PM", Some("2031-02-01 13:00:05")),
            ("13/1/2031 9:00:05", None),
            ("1 200", None),
        ] {
            assert_eq!(iso(text, false).as_deref(), expected, "{text}");
        }
    }
}
