//! Forbidden lines in the logs of the nodes.
//!
//! A line that matches a pattern, such as a panic, a data race or a failed assertion, is an anomaly, whatever
//! the clients saw. A missing log makes the verdict unknown (Jepsen's `log-file-pattern` ignores it).

use crate::{Anomaly, Budget, Checker, Report};
use history::{History, NodeId};
use regex::bytes::{Regex, RegexBuilder};

/// Checks that no line in the logs of the nodes matches a pattern. The caller reads the logs: checkers do no
/// input.
#[derive(Debug, Clone)]
pub struct LogPattern {
    /// The regular expression that no line may match.
    pub pattern: Regex,
    /// The text of each node's log; `None` if it could not be read. A node that is listed both with a text
    /// and with `None` has a log with a gap.
    pub logs: Vec<(NodeId, Option<String>)>,
}

/// The number of matching lines that are shown for each node; further ones are counted.
const MAX_LINES: usize = 5;
/// The number of lines that are shown before and after each matching line.
const CONTEXT: usize = 2;

impl LogPattern {
    /// Creates a checker for these logs with a regular expression. `\b`, `\d`, `\s`, `\w` and `(?i)` mean
    /// ASCII.
    ///
    /// # Errors
    /// If `pattern` is not a valid regular expression.
    pub fn new(pattern: &str, logs: Vec<(NodeId, Option<String>)>) -> Result<LogPattern, String> {
        let built = RegexBuilder::new(pattern).unicode(false).build();
        let pattern = built.map_err(|error| format!("{pattern:?} is not a regular expression: {error}"))?;
        Ok(LogPattern { pattern, logs })
    }

    /// Returns whether a line matches as it is, or as a terminal shows it: users write patterns for what they
    /// see.
    fn forbids(&self, line: &str) -> bool {
        self.pattern.is_match(line.as_bytes())
            || (line.contains('\x1b') && self.pattern.is_match(plain(line).as_bytes()))
    }
}

/// Returns a line without its colours.
fn plain(line: &str) -> String {
    anstream::adapter::strip_str(line).collect()
}

impl Checker for LogPattern {
    fn name(&self) -> &'static str {
        "log pattern"
    }

    fn check(&self, _: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut hits = 0;
        let mut read = 0;
        let mut missing = Vec::new();
        let mut shortened = Vec::new();
        for (node, log) in &self.logs {
            let Some(log) = log else {
                let has_part = self.logs.iter().any(|(other, log)| other == node && log.is_some());
                if has_part {
                    shortened.push(node.to_string());
                } else {
                    missing.push(node.to_string());
                }
                continue;
            };
            let lines: Vec<&str> = log.lines().collect();
            read += lines.len();
            let matches = (0..lines.len()).filter(|place| self.forbids(lines[*place]));
            for (count, place) in matches.enumerate() {
                hits += 1;
                if count < MAX_LINES {
                    let around =
                        &lines[place.saturating_sub(CONTEXT)..(place + CONTEXT + 1).min(lines.len())];
                    let around: Vec<_> = around.iter().copied().map(plain).collect();
                    let explanation = format!("Line {}{OF_LOG}{node}:\n  {}", place + 1, around.join("\n  "));
                    anomalies.push(Anomaly::new("forbidden line", None, explanation, []));
                }
            }
        }

        let unknown_reason = if self.logs.is_empty() {
            Some("there are no logs; give a log file, or a run with nodes/*/node.log".to_owned())
        } else if !missing.is_empty() {
            Some(format!("the log of {} is missing; restore its node.log", missing.join(", ")))
        } else if !shortened.is_empty() {
            Some(format!(
                "the log of {} was shortened or could not be read, so a forbidden line may be lost; let the \
                 node log less, or repeat the run",
                shortened.join(", ")
            ))
        } else if read == 0 {
            Some("the logs are empty; let the nodes log to their standard output".to_owned())
        } else {
            None
        };
        let summary = format!("none of {read} lines of {} logs matches {}", self.logs.len(), self.pattern);
        Report::conclude(self.name(), anomalies, unknown_reason, summary).measure("forbidden lines", hits)
    }
}

/// What follows the number of the line in an explanation.
const OF_LOG: &str = " of the log of ";

/// Returns the forbidden line from the explanation of its anomaly. Users' known findings contain it.
pub fn forbidden_line(explanation: &str) -> Option<&str> {
    let (number, _) = explanation.strip_prefix("Line ")?.split_once(OF_LOG)?;
    let number: usize = number.parse().ok()?;
    // The heading is followed by `CONTEXT` lines of context, or by fewer at the start of the log.
    explanation.lines().nth(number.min(CONTEXT + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;

    #[test]
    fn a_forbidden_line_is_shown_with_its_context() {
        let check = |logs: &[Option<&str>]| {
            let logs = logs.iter().enumerate().map(|(n, log)| (NodeId(n as u16 + 1), log.map(str::to_owned)));
            let checker = LogPattern::new(r"(?i)\bPANICKED\b|data race", logs.collect()).unwrap();
            checker.report(&History::new())
        };
        assert_eq!(check(&[Some("fine"), Some("")]).verdict, Verdict::Valid);
        assert_eq!(check(&[Some("fine"), None]).verdict, Verdict::Unknown);
        assert_eq!(check(&[]).verdict, Verdict::Unknown);
        assert_eq!(check(&[Some(""), Some("")]).verdict, Verdict::Unknown);
        let report = check(&[Some("a\nb\nc\nthread panicked at x\nd\ne\nf"), None]);
        assert_eq!(report.verdict, Verdict::Invalid);
        let explanation = "Line 4 of the log of n1:\n  b\n  c\n  thread panicked at x\n  d\n  e";
        assert_eq!(forbidden_line(explanation), Some("  thread panicked at x"));
        assert_eq!(report.anomalies[0].story, explanation);
        let gap = LogPattern::new("panic", vec![(NodeId(1), Some("fine".to_owned())), (NodeId(1), None)]);
        let report = gap.unwrap().report(&History::new());
        assert!(report.verdict == Verdict::Unknown && report.summary.contains("was shortened"), "{report:?}");
        let error = LogPattern::new("(", Vec::new()).unwrap_err();
        assert!(error.contains("is not a regular expression"), "{error}");
    }

    #[test]
    fn colours_hide_no_forbidden_line() {
        let log = vec![(NodeId(1), Some("\x1b[31mERROR\x1b[0m \x1b[2mwal\x1b[0m: torn\n".to_owned()))];
        let check = |pattern| LogPattern::new(pattern, log.clone()).unwrap().report(&History::new());
        assert!(check("^ERROR wal:").anomalies[0].story.ends_with("ERROR wal: torn"));
        assert!(check("ERROR disk").anomalies.is_empty());
    }
}
