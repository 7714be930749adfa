//! Parses dates with the English name of a month, as mail, web servers, `date`, Java and JavaScript write
//! them, and those of Go.
//!
//! There is no list of formats. Each word is classified by itself as a month, a weekday, a number, a time of
//! day, an offset or a zone, and the parts are then assembled. For example, `Sat, 14 Mar 2026 09:26:53 +0100`
//! becomes `2026-03-14 09:26:53+0100`.

use crate::forms::is_digits;
use crate::syntax::times;

const MONTHS: &str = "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// A date with a time of day.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Date<'t> {
    /// The date as ISO 8601.
    pub iso: String,
    /// The abbreviation of its time zone, such as `CST`, if it has no offset. That can stand for several
    /// zones.
    pub zone: Option<&'t str>,
}

/// The parts of a date that were found so far.
#[derive(Default)]
struct Parts<'t> {
    month: Option<usize>,
    /// The year, the day and possibly the month, in the order of the text.
    numbers: Vec<&'t str>,
    /// The time of day, such as `09:26:53`.
    clock: Option<&'t str>,
    is_afternoon: Option<bool>,
    offset: Option<&'t str>,
    zone: Option<&'t str>,
}

/// Returns the number, from 1, of the name that a word of at least three letters abbreviates.
fn number_in(names: &str, word: &str) -> Option<usize> {
    if word.len() < 3 {
        return None;
    }
    let position = names
        .split(' ')
        .position(|name| name.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word)))?;
    Some(position + 1)
}

/// Parses a date; `None` if the text is something else, or lacks a year of four digits.
pub(super) fn parse(text: &str) -> Option<Date<'_>> {
    // JavaScript appends the name of the zone in brackets, and Go a reading of the monotonic clock.
    let text = text.split_once(" (").filter(|(date, _)| date.contains("GMT")).map_or(text, |(date, _)| date);
    let text = text.split(" m=").next()?.trim_matches(['[', ']']);

    let mut parts = Parts::default();
    for word in text.split_whitespace() {
        // Web servers join the date and the time by a colon.
        let (date, rest) = word.split_once(':').filter(|(date, _)| date.contains('/')).unwrap_or(("", word));
        parts.add_date(date)?;
        parts.add(rest.trim_end_matches(','))?;
    }
    parts.date()
}

impl<'t> Parts<'t> {
    /// Classifies one word; returns `None` if it cannot be a part of a date.
    fn add(&mut self, word: &'t str) -> Option<()> {
        let offset = word.trim_start_matches("GMT").trim_start_matches("UTC");
        match word {
            "" | "@" | "at" | "of" => {}
            "AM" | "am" | "a.m." => self.is_afternoon = Some(false),
            "PM" | "pm" | "p.m." => self.is_afternoon = Some(true),
            "UTC" | "GMT" | "Z" => self.offset = self.offset.or(Some("+00")),
            _ if offset.starts_with(['+', '-']) && self.clock.is_some() => self.offset = Some(offset),
            _ if word.contains(':') && self.clock.is_none() => {
                let end =
                    word.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(word.len());
                self.clock = Some(&word[..end]);
                self.add(&word[end..])?;
            }
            _ if self.clock.is_some() && self.zone.is_none() && is_zone(word) => self.zone = Some(word),
            _ => self.add_date(word)?,
        }
        Some(())
    }

    /// Adds the numbers and the month in a word such as `14/Mar/2026` or `14th`. Weekdays are skipped.
    fn add_date(&mut self, word: &'t str) -> Option<()> {
        for part in word.split(['-', '/', '.', ',']).filter(|part| !part.is_empty()) {
            let number =
                ["st", "nd", "rd", "th"].iter().find_map(|end| part.strip_suffix(end)).unwrap_or(part);
            if is_digits(number) {
                self.numbers.push(number);
            } else if self.month.is_none() && number_in(WEEKDAYS, part).is_none() {
                self.month = Some(number_in(MONTHS, part)?);
            } else {
                number_in(WEEKDAYS, part)?;
            }
        }
        Some(())
    }

    fn date(self) -> Option<Date<'t>> {
        let (year, month, day) = match (self.month, &self.numbers[..]) {
            (Some(month), [year, day] | [day, year]) if year.len() == 4 => (year, month, day),
            (None, [year, month, day]) if year.len() == 4 => (year, month.parse().ok()?, day),
            _ => return None,
        };

        let (hour, rest) = self.clock?.split_once(':')?;
        let hour = hour_of_day(hour.parse().ok()?, self.is_afternoon)?;
        let offset = self.offset.unwrap_or_default();

        let iso = format!("{year}-{month:02}-{day:0>2} {hour:02}:{rest}{offset}");
        times::parse(&iso)?;
        let zone = if self.offset.is_none() { self.zone } else { None };
        Some(Date { iso, zone })
    }
}

fn is_zone(word: &str) -> bool {
    let is_name = number_in(MONTHS, word).or(number_in(WEEKDAYS, word)).is_some();
    (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase()) && !is_name
}

/// Returns an hour from 0 to 23. `is_afternoon` is `None` unless the clock has 12 hours.
pub(super) fn hour_of_day(hour: u8, is_afternoon: Option<bool>) -> Option<u8> {
    match is_afternoon {
        None => Some(hour),
        Some(_) if hour > 12 => None,
        Some(false) => Some(hour % 12),
        Some(true) => Some(hour % 12 + 12),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use jiff::Timestamp;
    use jiff::tz::{Offset, TimeZone};

    #[test]
    fn random_moments_are_read_back_in_every_notation() {
        let mut rng = Rng::new(1);
        for _ in 0..100 {
            let moment = Timestamp::from_millisecond(rng.below(4_000_000_000_000) as i64).unwrap();
            let offset = Offset::from_seconds((rng.below(48) as i32 - 24) * 1_800).unwrap();
            for notation in [
                "%-d %b %Y %H:%M:%S%.3f",
                "%B %-d, %Y at %-I:%M:%S%.3f %p",
                "%b %-dth, %Y @ %H:%M:%S,%3f",
                "%d-%^b-%Y %I:%M:%S%.3f%P",
                "%Y-%b-%d %H:%M:%S%.3fZ",
                "%a %b %e %H:%M:%S%.3f UTC %Y",
                "%a, %d %b %Y %H:%M:%S%.3f %z",
                "[%d/%b/%Y:%H:%M:%S%.3f %z]",
                "%a %b %d %Y %H:%M:%S%.3f GMT%z (Some Standard Time)",
                "%Y-%m-%d %H:%M:%S%.3f %z CEST m=+0.25",
            ] {
                let zone = TimeZone::fixed(if notation.contains("%z") { offset } else { Offset::UTC });
                let text = moment.to_zoned_datetime(zone).strftime(notation).to_string();
                let read =
                    parse(&text).filter(|date| date.zone.is_none()).and_then(|date| times::parse(&date.iso));
                assert_eq!(read, Some(moment.as_nanosecond()), "{text}");
            }
        }
    }

    #[test]
    fn what_leaves_the_day_open_is_no_date() {
        for text in [
            "Apr 5 08:15:10",
            "05-APR-31 08:15:10",
            "5 Apr 2031",
            "31 Apr 2031 08:15:10",
            "5 Ma 2031 8:15:10",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
        assert_eq!(parse("Sat Apr 05 08:15:10 CST 2031").unwrap().zone, Some("CST"));
    }
}
