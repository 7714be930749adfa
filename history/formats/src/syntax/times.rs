//! Parses the times of records, and compares them with the order of their file.
//!
//! A file rarely states the unit of its times. So a time is kept as a [`Moment`], a fixed-point number in the
//! file's own unit, and is converted to nanoseconds only when the unit is known or guessed.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;

/// A time in billionths of the unit of its file, so that fractions are exact. The unit of a date is the
/// second.
pub(crate) type Moment = i128;

/// The [`Moment`] of the number 1.
pub(crate) const ONE: Moment = 1_000_000_000;

/// Whether a text begins like a date.
pub(crate) fn is_date(text: &str) -> bool {
    text.as_bytes().get(4) == Some(&b'-') && text.as_bytes().get(7) == Some(&b'-')
}

/// Returns the unit of these times in nanoseconds, if their size shows that they count from 1970.
pub(crate) fn unit_since_1970(times: impl Iterator<Item = Moment> + Clone) -> Option<i128> {
    let first = times.clone().min()?;
    let last = times.max()?;
    for per_second in [1, 1_000, 1_000_000, ONE] {
        // These seconds are the years from 2001 to 2286, and a file covers only a small part of them.
        let seconds = first / ONE / per_second;
        if (1_000_000_000..10_000_000_000).contains(&seconds) && last - first < first / 100 {
            return Some(ONE / per_second);
        }
    }
    None
}

/// Parses a number, or a date with a time of day. A date without an offset counts as UTC.
pub(crate) fn parse(text: &str) -> Option<Moment> {
    if let Some(moment) = usual_number(text.as_bytes()).or_else(|| usual_date(text.as_bytes())) {
        return Some(moment);
    }
    parse_any(text)
}

/// Returns the value of 1 to 19 digits.
fn natural(mut digits: &[u8]) -> Option<u64> {
    let mut number = 0;
    if !matches!(digits.len(), 1..=19) {
        return None;
    }
    while let [digit @ b'0'..=b'9', rest @ ..] = digits {
        number = number * 10 + (*digit - b'0') as u64;
        digits = rest;
    }
    if digits.is_empty() { Some(number) } else { None }
}

/// Returns the billionths in 1 to 9 digits after a decimal mark.
fn billionths(digits: &[u8]) -> Option<u64> {
    const SCALES: [u64; 10] = [0, 100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000, 100, 10, 1];
    Some(SCALES.get(digits.len())? * natural(digits)?)
}

/// Parses a number such as `12` or `12.5`. Large files have little else, and this is several times as fast as
/// [`parse_any`].
fn usual_number(text: &[u8]) -> Option<Moment> {
    let mut rest = text;
    while let [b'0'..=b'9', after @ ..] = rest {
        rest = after;
    }
    match rest {
        [] => Some(natural(text)? as Moment * ONE),
        [b'.', fraction @ ..] => {
            Some(natural(&text[..text.len() - rest.len()])? as Moment * ONE + billionths(fraction)? as Moment)
        }
        _ => None,
    }
}

/// Parses a date such as `2031-04-05T08:15:10.25Z`. Like [`usual_number`], this is a fast path.
fn usual_date(text: &[u8]) -> Option<Moment> {
    let (head, rest) = text.split_first_chunk::<{ "2031-04-05T08:15:10".len() }>()?;
    let separators = [head[4], head[7], head[10], head[13], head[16]];
    if !matches!(separators, [b'-', b'-', b'T' | b' ', b':', b':']) {
        return None;
    }
    let fraction = match rest {
        [] | [b'Z'] => 0,
        [b'.', digits @ .., b'Z'] | [b'.', digits @ ..] => billionths(digits)?,
        _ => return None,
    };

    let date =
        Date::new(natural(&head[..4])? as i16, natural(&head[5..7])? as i8, natural(&head[8..10])? as i8)
            .ok()?;
    let (hour @ 0..24, minute @ 0..60, second @ 0..60) =
        (natural(&head[11..13])?, natural(&head[14..16])?, natural(&head[17..])?)
    else {
        return None;
    };

    let midnight = date.duration_since(const { Date::constant(1970, 1, 1) }).as_secs();
    Some((midnight + (hour * 3_600 + minute * 60 + second) as i64) as Moment * ONE + fraction as Moment)
}

fn parse_any(text: &str) -> Option<Moment> {
    if is_date(text) {
        let text = text.trim_end_matches(" UTC");
        let timestamp = match text.parse::<Timestamp>() {
            Ok(timestamp) => timestamp,
            Err(_) => Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok()?,
        };
        return Some(timestamp.as_nanosecond());
    }

    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let is_plain = fraction.bytes().all(|byte| byte.is_ascii_digit()) && (1..=20).contains(&whole.len());
    // Appending exactly nine digits of the fraction gives billionths, without the rounding of an `f64`.
    if is_plain && let Ok(exact) = format!("{whole}{:0<9}", fraction.get(..9).unwrap_or(fraction)).parse() {
        return Some(exact);
    }

    let number: f64 = text.parse().ok()?;
    if number.abs() < 1e20 { Some((number * 1e9) as Moment) } else { None }
}

/// Returns what converts the times of a file to nanoseconds, given its first and its last time. The size of a
/// time since 1970 shows its unit, and it counts from the first. Other times have `unit`, in nanoseconds.
pub(crate) fn to_nanoseconds([first, last]: [Moment; 2], unit: i128) -> impl Fn(Moment) -> i64 {
    let (zero, unit) = match unit_since_1970([first, last].into_iter()) {
        Some(unit) => (first, unit),
        None => (0, unit),
    };
    let divisor = ONE / unit;
    move |time| i64::try_from((time - zero) / divisor).unwrap_or(i64::MAX)
}

/// Returns the date and time near the beginning of a line of a log, in nanoseconds since 1970.
pub(crate) fn in_log_prefix(line: &[u8]) -> Option<i64> {
    const DATE_LENGTH: usize = "2031-04-05T".len();
    let start =
        line.windows(8).take(24).position(|date| matches!(date, [b'1' | b'2', _, _, _, b'-', _, _, b'-']))?;
    let rest = &line[start..];
    let clock =
        rest.get(DATE_LENGTH..)?.iter().take_while(|byte| byte.is_ascii_digit() || b":,.".contains(byte));
    let length = DATE_LENGTH + clock.count();
    let civil = jiff::fmt::temporal::DateTimeParser::new().parse_datetime(&rest[..length]).ok()?;
    Offset::UTC.to_timestamp(civil).ok()?.as_nanosecond().try_into().ok()
}

/// Finds the first record whose time contradicts the order of the file.
///
/// Only the order between invocations and completions matters. If `:index` states the order, small
/// differences are normal, because Jepsen takes the time of a record before it appends it. Then only an
/// operation that ended before an earlier one began is a contradiction.
#[derive(Debug)]
pub(crate) struct TimeOrder {
    /// The latest time of an invocation.
    invoked: i128,
    /// The latest time of a completion.
    completed: i128,
    /// The latest start of an operation that has completed.
    finished: i128,
    /// The line of the first contradiction.
    pub contradiction: Option<usize>,
}

impl Default for TimeOrder {
    fn default() -> TimeOrder {
        TimeOrder { invoked: i128::MIN, completed: i128::MIN, finished: i128::MIN, contradiction: None }
    }
}

impl TimeOrder {
    /// Adds the next record, an invocation. `is_stated` is whether `:index` states the order.
    pub fn invocation(&mut self, line: usize, time: i128, is_stated: bool) {
        if !is_stated && time < self.completed {
            self.contradiction.get_or_insert(line);
        }
        self.invoked = self.invoked.max(time);
    }

    /// Adds the next record, the completion of a call that began at `start`.
    pub fn completion(&mut self, line: usize, start: i128, time: i128, is_stated: bool) {
        let earliest = if is_stated { self.finished } else { self.invoked };
        if time < earliest {
            self.contradiction.get_or_insert(line);
        }
        self.completed = self.completed.max(time);
        self.finished = self.finished.max(start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcuts_agree_with_the_general_parser_on_damaged_times() {
        let mut rng = history::Rng::new(1);
        for sample in
            ["2032-02-29T23:59:59.125Z", "1969-12-31 10:00:00", "1700000000.250", "9999999999999999999"]
        {
            for _ in 0..2_000 {
                let mut text = sample.as_bytes().to_vec();
                text[rng.below(sample.len() as u64) as usize] = b"0123456789.:-TZ "[rng.below(16) as usize];
                text.truncate(sample.len() - rng.below(3) as usize);
                let text = str::from_utf8(&text).unwrap();
                assert_eq!(parse(text), parse_any(text), "{text}");
            }
        }
    }

    #[test]
    fn times_are_exact_in_every_notation() {
        for text in [
            "1700000000.25",
            "1700000000,250",
            "2023-11-14T22:13:20.25Z",
            "2023-11-14 22:13:20,250",
            "2023-11-14 23:13:20.25+01",
            "2023-11-14 22:13:20.250 UTC",
        ] {
            assert_eq!(parse(text), Some(1_700_000_000_250_000_000), "{text}");
        }
        assert_eq!(parse("1700000000000000001"), Some(1_700_000_000_000_000_001 * ONE));
        assert_eq!((parse("1.5e3"), parse("soon"), parse("")), (Some(1_500 * ONE), None, None));
        let millis = 1_700_000_000_000 * ONE;
        assert_eq!(to_nanoseconds([millis; 2], 1)(millis + 3 * ONE), 3_000_000);
        assert_eq!(to_nanoseconds([ONE * ONE, 2 * ONE * ONE], 1)(ONE * ONE), 1_000_000_000);
        let logged = in_log_prefix(b"INFO [2023-11-14 22:13:20,250] jepsen worker 0");
        assert_eq!(logged, Some(1_700_000_000_250_000_000));
    }
}
