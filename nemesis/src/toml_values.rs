//! Values that have a notation of their own in a nemesis file, such as durations and their ranges.

use crate::DurationRange;
use serde::de::{Deserialize, Deserializer, Error as _};
use std::time::Duration;
use toml::Value;

/// A value that is read by its [`ReadNotation`].
pub struct Notation<T>(pub T);

/// A value read from a string, or from another TOML value that the file may contain.
pub trait ReadNotation: Sized {
    fn read(value: &Value) -> Result<Self, String>;
}

impl<'de, T: ReadNotation> Deserialize<'de> for Notation<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(&Value::deserialize(deserializer)?).map(Notation).map_err(D::Error::custom)
    }
}

pub fn text<'v>(value: &'v Value, what: &str) -> Result<&'v str, String> {
    value.as_str().ok_or_else(|| format!("{value} is not {what}"))
}

/// Reads one value, or a list of the lowest and the highest.
pub fn low_and_high<T: Copy + PartialOrd>(
    value: &Value,
    read: impl Fn(&Value) -> Result<T, String>,
) -> Result<(T, T), String> {
    let (low, high) = match value.as_array().map(Vec::as_slice) {
        None => (read(value)?, read(value)?),
        Some([low, high]) => (read(low)?, read(high)?),
        Some(_) => return Err("expected one value, or a list of the lowest and the highest".to_owned()),
    };
    if low <= high { Ok((low, high)) } else { Err("the highest value is below the lowest".to_owned()) }
}

impl ReadNotation for Duration {
    fn read(value: &Value) -> Result<Duration, String> {
        match value {
            Value::Integer(_) | Value::Float(_) => crate::duration(&value.to_string()),
            _ => crate::duration(text(value, "a duration such as \"30s\"")?),
        }
    }
}

impl ReadNotation for DurationRange {
    fn read(value: &Value) -> Result<DurationRange, String> {
        low_and_high(value, Duration::read).map(|(low, high)| DurationRange { low, high })
    }
}
