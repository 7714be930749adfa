//! The values of parameters in the notation: numbers with their units, ranges such as `3..8`, and names.

use crate::DurationRange;
use crate::parameters::{NumberRange, Parameter, Setting, Unit};
use history::typed;
use std::time::Duration;

/// The value of a flag that is set.
pub const TRUE: &str = "true";

/// What stands between the lowest and the highest value.
const RANGE: &str = "..";

/// The characters that would end a text value, each with its escape. `%` must be last: it is escaped first,
/// and unescaped last.
const ESCAPES: [(&str, &str); 5] = [(":", "%3A"), (",", "%2C"), ("@", "%40"), (" ", "%20"), ("%", "%25")];

/// Reads the value of a parameter that names no links.
pub fn parse(parameter: &Parameter, text: &str) -> Result<Setting, String> {
    let Parameter { name, unit, allowed, .. } = *parameter;
    match unit {
        Unit::Message => return text.parse().map(Setting::Message),
        Unit::File if text.is_empty() => return Err(format!("{name} is empty: name a file, or remove it")),
        Unit::Text if text.is_empty() => {
            return Err(format!("{name} is empty: give it a value, or remove it"));
        }
        Unit::File | Unit::Text => {
            let file =
                ESCAPES.iter().fold(text.to_owned(), |file, (plain, escaped)| file.replace(escaped, plain));
            return Ok(Setting::Text(file));
        }
        _ => {}
    }

    let (low, high) = low_and_high(text, |text| parse_number(unit, text))?;
    if low < allowed.low || high > allowed.high {
        let [least, most] = [allowed.low, allowed.high].map(|number| print_limit(unit, number));
        return Err(format!("{name} must be {least} to {most}, not {text}"));
    }
    Ok(Setting::Numbers(NumberRange { low, high }))
}

/// Writes a value that names no links.
pub fn print(unit: Unit, setting: &Setting) -> String {
    match setting {
        Setting::Numbers(NumberRange { low, high }) => {
            print_range(*low, *high, |number| print_number(unit, number))
        }
        Setting::Message(kind) => kind.to_string(),
        Setting::Text(file) => {
            ESCAPES.iter().rfold(file.clone(), |file, (plain, escaped)| file.replace(plain, escaped))
        }
        Setting::Links(_) => String::new(),
    }
}

pub fn parse_durations(text: &str) -> Result<DurationRange, String> {
    low_and_high(text, crate::duration).map(|(low, high)| DurationRange { low, high })
}

pub fn print_durations(DurationRange { low, high }: DurationRange) -> String {
    print_range(low, high, print_duration)
}

pub fn print_duration(span: Duration) -> String {
    match span.subsec_nanos() % 1_000_000 {
        0 => format!("{}ms", span.as_millis()),
        _ => format!("{}ns", span.as_nanos()),
    }
}

/// Reads one value, or the lowest and the highest.
fn low_and_high<T: PartialOrd>(
    text: &str,
    read: impl Fn(&str) -> Result<T, String>,
) -> Result<(T, T), String> {
    let (low, high) = text.split_once(RANGE).unwrap_or((text, text));
    let low = read(low.trim())?;
    let high = read(high.trim())?;
    if low <= high {
        Ok((low, high))
    } else {
        Err(format!("in {text}, the highest value is below the lowest"))
    }
}

fn print_range<T: PartialEq>(low: T, high: T, print: impl Fn(T) -> String) -> String {
    if low == high { print(low) } else { format!("{}{RANGE}{}", print(low), print(high)) }
}

fn parse_number(unit: Unit, text: &str) -> Result<i64, String> {
    let (number, expected) = match unit {
        Unit::Milliseconds => return milliseconds(text),
        Unit::Permille => (
            text.strip_suffix('%').and_then(|percent| scaled(percent, 10.0)),
            "a share in steps of 0.1%, such as 20%",
        ),
        Unit::Rate => {
            let rate = text.parse::<f64>().ok().filter(|rate| rate.is_finite());
            (rate.map(|rate| (rate * 1e6).round() as i64), "a rate such as 0.2 or 5")
        }
        Unit::Kibibytes => {
            let lower = text.to_lowercase();
            let kibibytes = match lower.strip_suffix("mib") {
                Some(mebibytes) => scaled(mebibytes, 1024.0),
                None => lower.strip_suffix("kib").and_then(whole),
            };
            (kibibytes, "an amount such as 512KiB or 2MiB")
        }
        Unit::Flag => (text.parse::<bool>().ok().map(i64::from), "true or false"),
        _ => (whole(text), "a whole number"),
    };
    number.ok_or_else(|| format!("{text:?} is not {expected}"))
}

fn whole(text: &str) -> Option<i64> {
    i64::try_from(typed::whole_number(text)?).ok()
}

/// Returns a decimal number times `factor`, if that is a whole number.
fn scaled(text: &str, factor: f64) -> Option<i64> {
    let product = text.trim().parse::<f64>().ok()? * factor;
    let is_whole = (product - product.round()).abs() < 1e-6;
    if is_whole { typed::whole_float(product.round()) } else { None }
}

fn milliseconds(text: &str) -> Result<i64, String> {
    let (sign, rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let span = crate::duration(rest)?;

    // A decimal number of seconds, such as 0.3, may be parsed one nanosecond off. Tolerate that either way.
    let nanoseconds = span.as_nanos() + 1;
    match i64::try_from(nanoseconds / 1_000_000) {
        Ok(milliseconds) if nanoseconds % 1_000_000 <= 2 => Ok(sign * milliseconds),
        _ => Err(format!("{text:?} is not a whole number of milliseconds")),
    }
}

fn print_number(unit: Unit, number: i64) -> String {
    match unit {
        Unit::Milliseconds => format!("{number}ms"),
        Unit::Permille => format!("{}%", number as f64 / 10.0),
        Unit::Rate => (number as f64 / 1e6).to_string(),
        Unit::Kibibytes => format!("{number}KiB"),
        Unit::Flag => (number != 0).to_string(),
        _ => number.to_string(),
    }
}

/// Writes a limit for a message, in which `10s` is easier to read than `10000ms`.
fn print_limit(unit: Unit, number: i64) -> String {
    match unit {
        Unit::Milliseconds if number % 1000 == 0 => format!("{}s", number / 1000),
        _ => print_number(unit, number),
    }
}
