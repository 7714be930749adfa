//! Rewrites the numbers of a table, which have the notation of a locale, and keeps names that look like
//! numbers apart.
//!
//! A table has no types. `1,200` is a time of 1200 or of 1.2, and `1.10` is the time 1.1, but another key
//! than `1.1`.

use super::super::Mapping;
use super::super::forms::{self, is_digits};
use super::super::vocabulary::{self, Role};
use super::Notes;
use super::fields::Columns;
use super::sheet::{Row, Sheet, word};
use crate::syntax::times::{self, Moment};
use std::collections::{BTreeMap, BTreeSet};

/// The characters that separate thousands in every locale that uses them.
const SPACERS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

const TIMES: [Role; 3] = [Role::Start, Role::End, Role::Time];
const VALUES: [Role; 4] = [Role::Value, Role::Result, Role::From, Role::To];

/// Returns a number without separators of thousands and with a decimal point; `None` if the text is no number
/// with this decimal mark.
fn plain(text: &str, mark: char) -> Option<String> {
    if !could_be_number(text) {
        return None;
    }

    let (sign, text) = text.strip_prefix(['-', '−']).map_or(("", text), |rest| ("-", rest));
    let (whole, fraction) = text.split_once(mark).map_or((text, None), |(whole, rest)| (whole, Some(rest)));
    let groups: Vec<&str> = whole.split(|c| c == other(mark) || SPACERS.contains(&c)).collect();

    // Separators of thousands must divide the digits into proper groups.
    let are_thousands = match &groups[..] {
        // In India all groups but the last have two digits.
        [first, middle @ .., last] => {
            let is_grouped = [3, 2]
                .into_iter()
                .any(|length| first.len() <= length && middle.iter().all(|group| group.len() == length));
            !first.starts_with('0') && last.len() == 3 && is_grouped
        }
        _ => true,
    };
    let fraction_text = fraction.map(|fraction| format!(".{fraction}")).unwrap_or_default();
    let is_valid = are_thousands && groups.iter().chain(&fraction).all(|part| is_digits(part));
    is_valid.then(|| format!("{sign}{}{fraction_text}", groups.concat()))
}

/// Whether a text lacks the letters and colons of names and dates.
fn could_be_number(text: &str) -> bool {
    let mut rest = text.as_bytes();
    while let [..=b'9' | 0x80.., after @ ..] = rest {
        rest = after;
    }
    rest.is_empty()
}

/// Whether a cell is a number already, and so has at most a decimal point.
fn is_bare_number(cell: &str) -> bool {
    matches!(cell.as_bytes(), [b'0'..=b'9' | b'-', ..])
}

/// Returns the other one of the two decimal marks.
fn other(mark: char) -> char {
    if mark == '.' { ',' } else { '.' }
}

/// Whether a text is a number in some locale.
pub(super) fn is_number(text: &str) -> bool {
    plain(text, '.').or_else(|| plain(text, ',')).is_some()
}

/// Returns the entry of a mapping that selects a decimal mark.
fn entry(mark: char) -> String {
    format!("decimal={}", if mark == '.' { "point" } else { "comma" })
}

/// Whether a field is named like a version, a fencing token or a lease.
fn is_measure(path: &str) -> bool {
    [Role::Version, Role::Token, Role::Lease].iter().any(|role| vocabulary::rank(path, *role).is_some())
}

/// Rewrites the cells of a table whose columns are separated by `separator`.
pub(super) fn rewrite(
    sheet: &mut Sheet,
    roles: &Columns,
    separator: char,
    mapping: &Mapping,
    notes: &mut Notes,
) {
    let measures: Vec<usize> =
        (0..sheet.columns.len()).filter(|column| is_measure(&sheet.columns[*column])).collect();
    let mut times = [roles.of(&TIMES), roles.of(&[Role::Duration])].concat();
    times.retain(|column| sheet.cells(*column).any(|cell| !times::is_date(word(cell))));
    // Spreadsheets separate cells by semicolons where the comma is the decimal mark.
    let usual = if separator == ';' { ',' } else { '.' };
    let mark =
        mapping.decimal_mark.unwrap_or_else(|| guess_mark(sheet, roles, &times, usual, mapping, notes));

    for columns in [times, roles.of(&VALUES), roles.of(&[Role::Index]), measures] {
        let fits = marks(sheet, &columns);
        let Some(mark) = fits.iter().find(|fit| **fit == mark).or(fits.first()).copied() else { continue };
        let has_exponents = !sheet.with_byte(&columns, |byte| byte == b'E').is_empty();
        let changed = sheet.with_byte(&columns, |byte| b".,-' E".contains(&byte) || !byte.is_ascii());
        sheet.rewrite(&changed, |cell| {
            let text = word(cell);
            let is_scientific = has_exponents
                && text.contains("E+")
                && text.starts_with(|first: char| first.is_ascii_digit());
            if is_scientific {
                let number: f64 = text.replace(',', ".").parse().ok()?;
                return Some(number.to_string());
            }
            if mark == '.' && is_bare_number(cell) || !could_be_number(text) {
                return None;
            }

            // Digits alone stay as they are, because leading zeros are part of a name.
            if is_digits(text) { None } else { plain(text, mark) }
        });
    }

    for column in sheet.with_byte(&roles.of(&[Role::Key, Role::Process]), |byte| byte == b'.') {
        keep_names_apart(sheet, column);
    }
    keep_values_apart(sheet, roles, mapping, notes);
}

/// Returns the decimal marks with which all numbers in these columns can be read.
fn marks(sheet: &Sheet, columns: &[usize]) -> Vec<char> {
    let columns = sheet.with_byte(columns, |byte| matches!(byte, b'.' | b','));
    let mut marks = Vec::new();
    for mark in ['.', ','] {
        let fits = columns
            .iter()
            .flat_map(|column| sheet.cells(*column))
            .filter(|cell| mark != '.' || !is_bare_number(cell))
            .map(word)
            .filter(|text| is_number_with_mark(text))
            .all(|text| plain(text, mark).is_some());
        if fits {
            marks.push(mark);
        }
    }
    marks
}

/// Whether a text has a point or a comma, and only the characters of numbers.
fn is_number_with_mark(text: &str) -> bool {
    could_be_number(text)
        && text.contains(['.', ','])
        && text.chars().all(|c| c.is_ascii_digit() || ".,-".contains(c) || SPACERS.contains(&c))
}

/// Returns the numbers in these columns.
fn numbers_in<'s>(sheet: &'s Sheet, columns: &'s [usize]) -> impl Iterator<Item = &'s str> {
    columns.iter().flat_map(|column| sheet.cells(*column)).map(word).filter(|text| is_number(text))
}

/// Returns the decimal mark of the times. Where both fit, as in `1,200`, the order of the times decides, and
/// then the `usual` mark.
fn guess_mark(
    sheet: &Sheet,
    roles: &Columns,
    columns: &[usize],
    usual: char,
    mapping: &Mapping,
    notes: &mut Notes,
) -> char {
    if let [mark] = marks(sheet, columns)[..] {
        return mark;
    }
    let mut instants = roles.of(&TIMES);
    instants.retain(|column| columns.contains(column));
    if sheet.with_byte(&instants, |byte| matches!(byte, b'.' | b',')).is_empty() {
        return usual;
    }
    let Some(sample) = numbers_in(sheet, &instants).find(|text| text.contains(['.', ','])) else {
        return usual;
    };
    // If every time has the separator, both readings give the same order.
    if numbers_in(sheet, &instants).all(|text| text.contains(['.', ',']) || text == "0") {
        return usual;
    }

    // The decimal mark under which the separator in `sample` separates thousands.
    let for_thousands = if sample.contains(',') { '.' } else { ',' };
    let as_thousands = disorder(sheet, roles, for_thousands);
    let as_fraction = disorder(sheet, roles, other(for_thousands));
    // A program that writes 2 for 2.000 also writes 1.2 for 1.200.
    let has_final_zero =
        numbers_in(sheet, &instants).any(|text| text.contains(['.', ',']) && text.ends_with('0'));
    let are_thousands = match as_thousands.cmp(&as_fraction) {
        std::cmp::Ordering::Equal => for_thousands == usual || has_final_zero,
        order => order.is_lt(),
    };
    let mark = if are_thousands { for_thousands } else { other(for_thousands) };

    notes.details.push(entry(mark));
    let meaning = plain(sample, mark).unwrap_or_default();
    let kind = if are_thousands { "a separator of thousands" } else { "a decimal mark" };
    notes.warnings.push(format!("the time {sample} has {kind}, and is read as {meaning}"));
    // The choice is certain if only one reading lets an operation end before it starts. Thousands are also
    // certain if the usual mark or the order of the times supports them. Otherwise both marks are checked.
    let is_settled = as_thousands.ends_early != as_fraction.ends_early
        || are_thousands && (mark == usual || as_thousands != as_fraction);
    if !is_settled {
        notes.suspect(mapping, &[entry(other(mark))], &[entry(mark)], true);
    }
    mark
}

/// What speaks against a decimal mark. The first field weighs more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Disorder {
    /// Whether an operation ends before it starts.
    ends_early: bool,
    /// Whether no column of times is sorted.
    is_unsorted: bool,
}

fn disorder(sheet: &Sheet, roles: &Columns, mark: char) -> Disorder {
    let ends_early = sheet.rows.iter().any(|row| {
        match (time(row, roles, Role::Start, mark), time(row, roles, Role::End, mark)) {
            (Some(start), Some(end)) => 0 < end && end < start,
            _ => false,
        }
    });
    let is_sorted = TIMES.into_iter().any(|role| {
        !roles.of(&[role]).is_empty()
            && sheet.rows.iter().filter_map(|row| time(row, roles, role, mark)).is_sorted()
    });
    Disorder { ends_early, is_unsorted: !is_sorted }
}

/// Returns the time with this role in a row, read with this decimal mark.
fn time(row: &Row, roles: &Columns, role: Role, mark: char) -> Option<Moment> {
    times::parse(&plain(word(roles.cell(row, role)?), mark)?)
}

/// Whether a cell is a number with a decimal point.
fn is_fraction(cell: &str) -> bool {
    cell.contains('.') && cell.parse::<f64>().is_ok()
}

/// Makes strings of the names in a column that look like fractions, so that `1.1` and `1.10` differ. If all
/// numbers of the column end in `.0`, they stay numbers: pandas writes integers like that.
fn keep_names_apart(sheet: &mut Sheet, column: usize) {
    let is_from_pandas = sheet
        .cells(column)
        .filter(|cell| cell.parse::<f64>().is_ok())
        .all(|cell| cell.strip_suffix(".0").and_then(forms::digits).is_some());
    if !is_from_pandas {
        sheet.rewrite(&[column], |cell| if is_fraction(cell) { Some(format!("\"{cell}\"")) } else { None });
    }
}

/// Makes strings of values such as `1.1` and `1.10` if both are written. If one is only read, they are one
/// number.
fn keep_values_apart(sheet: &mut Sheet, roles: &Columns, mapping: &Mapping, notes: &mut Notes) {
    let columns = sheet.with_byte(&roles.of(&VALUES), |byte| byte == b'.');
    if columns.is_empty() {
        return;
    }

    let mut spellings: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut written = BTreeSet::new();
    let mut changes = BTreeMap::new();
    for row in &sheet.rows {
        let cells = columns.iter().filter_map(|column| row.cell(*column));
        for cell in cells.filter(|cell| is_fraction(cell) && !cell.ends_with(".0")) {
            spellings.entry(cell.trim_end_matches('0')).or_default().insert(cell);
            let function = roles.cell(row, Role::Function);
            let is_change = *changes.entry(function).or_insert_with(|| roles.is_change(row, mapping));
            if is_change {
                written.insert(cell);
            }
        }
    }

    spellings.retain(|_, spellings| spellings.len() > 1);
    let both_written = spellings.values().find(|spellings| spellings.intersection(&written).count() > 1);
    let Some(example) = both_written.or(spellings.values().next()) else { return };
    let example = example.iter().take(2).copied().collect::<Vec<_>>().join(" and ");
    if both_written.is_none() {
        return notes.warnings.push(format!("the values {example} count as one number"));
    }
    notes.warnings.push(format!("the values {example} are both written, so they count as different texts"));
    sheet.rewrite(&columns, |cell| {
        (is_fraction(cell) && !cell.ends_with(".0")).then(|| format!("\"{cell}\""))
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_groups_of_three_digits_or_none() {
        for (text, with_point, with_comma) in [
            ("1,200", Some("1200"), Some("1.200")),
            ("1.234.567,5", None, Some("1234567.5")),
            ("-1'200.25", Some("-1200.25"), None),
            ("12\u{202f}000", Some("12000"), Some("12000")),
            ("12,34,567", Some("1234567"), None),
            ("0,250", None, Some("0.250")),
            ("1234,567", None, Some("1234.567")),
            ("1,2,3", None, None),
            ("1 2", None, None),
            ("", None, None),
        ] {
            assert_eq!(
                (plain(text, '.').as_deref(), plain(text, ',').as_deref()),
                (with_point, with_comma),
                "{text}"
            );
        }
    }
}
