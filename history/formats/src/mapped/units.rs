//! Rewrites times that have a unit in each cell, such as `250ms` or `1m30.5s`, as numbers of one unit.
//!
//! The common unit is the coarsest one in which a cell ends, but at most seconds. For example, `250ms` and
//! `1.5s` become `0.250000000` and `1.500000000`. `times::parse` returns fixed-point numbers, in which `ONE`
//! stands for 1. `ONE` is also the number of nanoseconds in a second.

use super::super::vocabulary;
use super::sheet::{Sheet, word};
use crate::syntax::times::{self, ONE};

/// Parses a duration such as `1m30.5s`. Returns the duration and the size of its last unit, both in
/// nanoseconds; `None` if the text has no unit or is no duration.
fn amount(text: &str) -> Option<(i128, i128)> {
    let mut rest = text;
    let mut sum = 0_i128;
    loop {
        let (number, after) =
            rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ',')?);
        let after = after.trim_start();
        let (name, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let unit = match name {
            "h" => 3_600 * ONE,
            "m" | "min" => 60 * ONE,
            // This is the Greek letter, not the sign for micro.
            "\u{3bc}s" => 1_000,
            _ => vocabulary::split_unit(name).filter(|(before, _)| before.is_empty())?.1,
        };

        // The comma of `1,200 ms` may separate thousands.
        let is_clear = number.split_once(',').is_none_or(|(whole, rest)| rest.len() != 3 || whole == "0");
        if !is_clear {
            return None;
        }
        sum = sum.checked_add(times::parse(number)?.checked_mul(unit)? / ONE)?;

        rest = after.trim_start();
        if rest.is_empty() {
            return Some((sum, unit));
        }
    }
}

/// Rewrites columns whose times are compared with each other, unless some of these times have no unit.
pub(super) fn rewrite(sheet: &mut Sheet, columns: &[usize]) {
    let mut coarsest = None;
    for text in columns.iter().flat_map(|column| sheet.cells(*column)).map(word) {
        // These stand for a call that never returned.
        if matches!(text, "0" | "-1") {
            continue;
        }
        match amount(text) {
            Some((_, unit)) => coarsest = coarsest.max(Some(unit.min(ONE))),
            None if times::parse(text).is_some() => return,
            None => {}
        }
    }
    let Some(unit) = coarsest else { return };

    sheet.rewrite(columns, |cell| {
        let (time, _) = amount(word(cell))?;
        // With nine decimals, the point cannot be mistaken for a thousands separator.
        Some(format!("{}.{:09}", time / unit, time % unit * (ONE / unit)))
    });
    sheet.units.extend(columns.iter().map(|column| (*column, unit)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_units_and_no_doubtful_comma() {
        for (text, nanoseconds) in [
            ("250ms", Some(250_000_000)),
            ("1.5 s", Some(1_500_000_000)),
            ("0,125 seconds", Some(125_000_000)),
            ("7µs", Some(7_000)),
            ("1h2m3.5s", Some(3_723_500_000_000)),
            ("1,200 ms", None),
            ("12", None),
            ("1m30", None),
            ("3 items", None),
            ("ms", None),
        ] {
            assert_eq!(amount(text).map(|(time, _)| time), nanoseconds, "{text}");
        }
    }
}
