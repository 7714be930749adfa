//! Times in explanations.

use history::Time;
use history::wording::joined;

/// Returns one time or the two ends of a span, after a comma. Returns nothing if even `late`, a time near the
/// end of the history, would be shown as zero, as in a file without times.
pub(crate) fn shown_times(times: &[Time], late: Time) -> String {
    if late.to_string() == Time::ZERO.to_string() {
        return String::new();
    }
    format!(", {}", joined(times.iter(), " to "))
}
