//! Parses a file of operations, whose times can be durations, seconds or nanoseconds.
//!
//! Tribunal writes nanoseconds, and people write seconds, as in a plan. The unit of whole numbers is decided
//! for the whole file, because a recorded call can come a few nanoseconds after its phase has begun.

use super::Operations;
use serde_json::Value;
use std::time::Duration;

/// Whole numbers are seconds if all of a file are below this.
const FEWEST_NANOSECONDS: u64 = 1_000;
/// A plan takes numbers below this as seconds.
const FEWEST_NANOSECONDS_OF_PLAN: u64 = 1_000_000;

/// The contents of a file.
pub struct Parsed {
    pub operations: Operations,
    /// Which unit its whole numbers were given, if its author may have meant the other.
    pub remark: Option<&'static str>,
}

pub fn parse(text: &str) -> Result<Parsed, String> {
    let in_nanoseconds = match serde_json::from_str::<Operations>(text) {
        Ok(operations) if is_recorded(&operations, text) => return Ok(Parsed { operations, remark: None }),
        other => other,
    };

    let mut file: Value = serde_json::from_str(text).map_err(|why| why.to_string())?;
    let phases = file.as_object_mut().into_iter().flat_map(|phases| phases.values_mut());
    let calls = phases.filter_map(Value::as_array_mut).flatten();
    let times: Vec<&mut Value> = calls.filter_map(|call| call.get_mut("time")).collect();
    // If all times are whole numbers, they have not caused the error. Report it now, because an error from
    // parsing a `Value` has no line and column.
    if let Err(why) = in_nanoseconds
        && times.iter().all(|time| time.is_u64())
    {
        return Err(why.to_string());
    }

    let largest = times.iter().filter_map(|time| time.as_u64()).max().unwrap_or(0);
    for time in times {
        if !time.is_u64() || largest < FEWEST_NANOSECONDS {
            *time = nanoseconds(time)?.into();
        }
    }
    let remark = match largest {
        0 | FEWEST_NANOSECONDS_OF_PLAN.. => None,
        FEWEST_NANOSECONDS.. => Some(
            "the times of the operations count as nanoseconds, because one is 1000 or more; write a duration such as \"1200s\" for seconds",
        ),
        _ => Some(
            "the times of the operations count as seconds, because all are below 1000; write a duration such as \"2s\" or \"2ns\" to name the unit",
        ),
    };
    Ok(Parsed { operations: serde_json::from_value(file).map_err(|why| why.to_string())?, remark })
}

/// Returns whether a file is plainly in nanoseconds: it has a large time, or is as Tribunal writes it.
fn is_recorded(operations: &Operations, text: &str) -> bool {
    operations.main.iter().chain(&operations.finale).any(|call| call.time.0 >= FEWEST_NANOSECONDS_OF_PLAN)
        || serde_json::to_string(operations).is_ok_and(|written| written == text)
}

/// Converts a duration or a number of seconds.
fn nanoseconds(time: &Value) -> Result<u64, String> {
    let duration = match time.as_str() {
        Some(text) => Some(nemesis::duration(text)?),
        None => time.as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
    };
    let nanoseconds = duration.and_then(|duration| u64::try_from(duration.as_nanos()).ok());
    nanoseconds.ok_or_else(|| format!("{time} is no time; write a duration such as \"2s\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(times: &[&str]) -> String {
        let call = r#""client": 0, "node": 1, "call": {"read": {"key": 0}}"#;
        let calls: Vec<String> = times.iter().map(|time| format!(r#"{{"time": {time}, {call}}}"#)).collect();
        format!(r#"{{"main": [{}], "final": []}}"#, calls.join(", "))
    }

    /// Returns the times of a file in nanoseconds, and whether it gets a remark.
    fn read(text: &str) -> (Vec<u64>, bool) {
        let parsed = parse(text).unwrap();
        (parsed.operations.main.iter().map(|call| call.time.0).collect(), parsed.remark.is_some())
    }

    #[test]
    fn whole_numbers_are_seconds_only_if_all_are_small() {
        assert_eq!(read(&file(&["0", "2"])), (vec![0, 2_000_000_000], true));
        assert_eq!(read(&file(&["2", "2000"])), (vec![2, 2_000], true));
        assert_eq!(read(&file(&["2", "3000000"])), (vec![2, 3_000_000], false));
        assert_eq!(read(&file(&["0.5", "\"20ms\"", "\"2ns\""])), (vec![500_000_000, 20_000_000, 2], false));
        for time in ["-1", "\"soon\"", "null", "1e30"] {
            assert!(parse(&file(&[time])).is_err(), "{time}");
        }
    }

    #[test]
    fn a_file_that_tribunal_has_written_keeps_its_nanoseconds() {
        let operations = parse(&file(&["\"2ns\""])).unwrap().operations;
        assert_eq!(read(&serde_json::to_string(&operations).unwrap()), (vec![2], false));
    }
}
