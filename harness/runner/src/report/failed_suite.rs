//! The failures of a test suite in a few lines: one test, its error, and the errors of the nodes.
//!
//! One outage fails many tests with nearly the same traceback. So the terminal gets the first failure in
//! brief, and the names of the others. The page and `verdict.json` have all of them in full.

use crate::check::rules::{LAST_LINE, OF_BEGINNING, OF_NODE_LOG, OF_REQUESTS, OF_SUITE};
use crate::report::count::counted;
use checkers::Anomaly;
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// How many lines of a traceback are shown: from its beginning, and in all.
const FIRST_LINES: usize = 2;
const TRACEBACK_LINES: usize = 6;
/// How many further failures are named.
const NAMED_FAILURES: usize = 3;
/// How many of the last requests and faults of a test are shown.
const REQUEST_LINES: usize = 4;

/// The parts of the explanation of a failure that the terminal shows.
pub(super) struct Failure<'a> {
    /// When the suite ran, and where its whole output is.
    pub heading: &'a str,
    pub traceback: Vec<String>,
    /// The last requests of the test, and the faults between them.
    pub requests: Vec<&'a str>,
    /// A line for each node that has logged an error, and one that says since when the test fails.
    pub logs: Vec<&'a str>,
}

impl Failure<'_> {
    /// Returns `None` if the anomaly is no failure of a suite.
    pub fn of(anomaly: &Anomaly) -> Option<Failure<'_>> {
        let mut lines = anomaly.story.lines();
        let heading = lines.next().filter(|heading| heading.starts_with(OF_SUITE))?;
        let (logs, mut traceback): (Vec<&str>, Vec<&str>) = lines
            .filter(|line| !line.starts_with(LAST_LINE))
            .partition(|line| line.starts_with(OF_NODE_LOG) || line.starts_with(OF_BEGINNING));
        let end = traceback.iter().position(|line| *line == OF_REQUESTS).unwrap_or(traceback.len());
        let mut requests = traceback.split_off(end);
        requests.drain(..requests.len().saturating_sub(REQUEST_LINES).max(1).min(requests.len()));
        Some(Failure { heading, traceback: abridged(&traceback), requests, logs })
    }
}

/// Returns the line that names further failures; `None` if there are none.
pub(super) fn others(anomalies: &[Anomaly]) -> Option<String> {
    if anomalies.is_empty() {
        return None;
    }
    let (named, rest) = anomalies.split_at(anomalies.len().min(NAMED_FAILURES));
    let names: Vec<&str> = named.iter().map(|anomaly| anomaly.name.as_str()).collect();
    let mut line = format!("Also failed: {}", names.join(", "));
    if !rest.is_empty() {
        line += &format!(", and {} in the report", counted(rest.len(), "more test", "more tests"));
    }
    Some(line)
}

/// Keeps the beginning of a traceback, its last line, and the last lines that state an error. Test runners
/// put the message at either end. A line that follows a gap begins with `…`.
fn abridged(traceback: &[&str]) -> Vec<String> {
    static ERROR: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?-u)^\s*[E>] |(?i:error|exception|expected|received|actual)\w*:|panicked";
        Regex::new(pattern).expect("the pattern is constant")
    });
    let mut lines = traceback.to_vec();
    lines.retain(|line| line.contains(char::is_alphanumeric) && !line.contains("(most recent call last)"));

    let first = 0..lines.len().min(FIRST_LINES);
    let mut kept: BTreeSet<usize> = first.chain(lines.len().checked_sub(1)).collect();
    let errors = (0..lines.len()).rev().filter(|index| ERROR.is_match(lines[*index]));
    for index in errors.chain((0..lines.len()).rev()) {
        if kept.len() < TRACEBACK_LINES {
            kept.insert(index);
        }
    }

    let mut shown = Vec::new();
    for index in &kept {
        let follows_gap = *index > 0 && !kept.contains(&(index - 1));
        let line = lines[*index];
        shown.push(if follows_gap { format!("    … {}", line.trim_start()) } else { line.to_owned() });
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_in_the_middle_of_a_long_traceback_is_kept() {
        let frames = ["  at run (node:test:1)"; 9];
        let traceback = [&["-----", "a", "b"][..], &frames, &["error: 500 != 200"], &frames, &["z"]].concat();
        let shown = abridged(&traceback);
        assert_eq!(shown[..3], ["a", "b", "    … error: 500 != 200"]);
        assert_eq!((shown.len(), shown[5].as_str()), (TRACEBACK_LINES, "z"));
        assert!(abridged(&[]).is_empty());
    }
}
