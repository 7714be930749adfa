//! Durations as people write them.

use history::Rng;
use std::time::Duration;

/// Parses a duration such as `30s`, `500ms`, `2m` or `1m 30s`, or a number of seconds.
///
/// # Errors
/// If the text is not a duration, or is negative.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    if let Ok(seconds) = text.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds)
            .map_err(|_| format!("{text:?} is not a duration: seconds must be finite and not negative"));
    }
    // The library reads a comma as a decimal point: 1,000ms would be one millisecond.
    if text.contains(',') {
        return Err(format!(
            "{text:?} has a comma, which is ambiguous: write 1000ms for a thousand, 1.5s for a fraction"
        ));
    }
    // This also reads fractions such as 2.5s.
    let span: jiff::SignedDuration = text
        .to_lowercase()
        .parse()
        .map_err(|_| format!("{text:?} is not a duration such as 30s, 500ms or 2m"))?;
    Duration::try_from(span).map_err(|_| format!("{text:?} is negative, which a duration cannot be"))
}

/// A range of durations, from which a random one is drawn for each fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DurationRange {
    /// The shortest duration.
    pub low: Duration,
    /// The longest duration, at least `low`.
    pub high: Duration,
}

impl DurationRange {
    /// Returns a random duration from this range.
    pub fn draw(self, rng: &mut Rng) -> Duration {
        rng.span(self.low, self.high)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_in_all_common_notations() {
        for (text, millis) in [
            ("30s", 30_000),
            ("500ms", 500),
            ("2m", 120_000),
            ("1m 30s", 90_000),
            ("5", 5_000),
            ("0.25", 250),
            ("2.5s", 2_500),
        ] {
            assert_eq!(duration(text).unwrap(), Duration::from_millis(millis), "{text}");
        }
        for text in ["soon", "-3s", "-3", "", "NaN", "1,000ms", "1,5s", "1,000"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
