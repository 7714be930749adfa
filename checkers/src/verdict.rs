//! Verdicts, and the reports that explain them.

use crate::CycleStep;
use history::{History, Key};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The result of a check. Verdicts combine to the worst one, in the order invalid, unknown, valid: an unknown
/// result never passes, and a violation is never masked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The history is allowed, and contains enough to conclude that.
    Valid,
    /// The checker could not decide; the report says why.
    Unknown,
    /// The history is not allowed; the report contains the evidence.
    Invalid,
}

/// The result of one checker, with its reasons.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// The name of the checker that returned the report, such as `linearizable`.
    pub checker: String,
    /// Whether the history is allowed, or `unknown` if the checker could not decide.
    pub verdict: Verdict,
    /// The reason for the verdict, in one line.
    pub summary: String,
    /// The violations found: at least one if the verdict is invalid.
    pub anomalies: Vec<Anomaly>,
    /// Measured values, the most important first: the name of each, and the value with its unit.
    pub measures: Vec<(String, String)>,
}

/// A violation that a checker found.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Anomaly {
    /// The usual name of such a violation: `stale read`, `lost update`.
    pub name: String,
    /// The key of the object that the anomaly is about, or `None` if it is not about a single object.
    pub key: Option<Key>,
    /// What happened and why it is not allowed, in sentences.
    pub story: String,
    /// The events that are the evidence, as positions in the history from 0, ascending.
    pub events: Vec<usize>,
    /// The cycles of dependent transactions, if the anomaly consists of such cycles; else empty. If there are
    /// several, every possible order of the writes leads to at least one of them.
    #[serde(skip)]
    pub circles: Vec<Vec<CycleStep>>,
}

impl Verdict {
    /// Returns the worst of the verdicts, or valid if there are none.
    pub fn combine(verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
        verdicts.into_iter().max().unwrap_or(Verdict::Valid)
    }
}

impl Report {
    /// Creates a report with the verdict valid. `checker` is the name of the checker, `summary` says in one
    /// line what was checked.
    pub fn valid(checker: &str, summary: impl Into<String>) -> Report {
        Report::new(checker, Verdict::Valid, summary)
    }

    /// Creates a report with the verdict unknown. `checker` is the name of the checker, `summary` says in one
    /// line why it could not decide.
    pub fn unknown(checker: &str, summary: impl Into<String>) -> Report {
        Report::new(checker, Verdict::Unknown, summary)
    }

    /// Creates a report with the verdict invalid. `checker` is the name of the checker, `summary` names the
    /// violations in one line, and `anomalies` explains each.
    ///
    /// # Panics
    /// If `anomalies` is empty: a violation needs evidence.
    pub fn invalid(checker: &str, summary: impl Into<String>, anomalies: Vec<Anomaly>) -> Report {
        assert!(!anomalies.is_empty(), "{checker} reported a violation without an anomaly");
        Report { anomalies, ..Report::new(checker, Verdict::Invalid, summary) }
    }

    /// Returns an invalid report if there are anomalies, else an unknown one if there is an `unknown_reason`,
    /// else a valid one with the argument `valid` as its summary.
    pub(crate) fn conclude(
        checker: &str,
        anomalies: Vec<Anomaly>,
        unknown_reason: Option<String>,
        valid: impl Into<String>,
    ) -> Report {
        if anomalies.is_empty() {
            return match unknown_reason {
                Some(reason) => Report::unknown(checker, reason),
                None => Report::valid(checker, valid),
            };
        }

        let mut kinds: Vec<(&str, usize)> = Vec::new();
        for anomaly in &anomalies {
            match kinds.iter_mut().find(|(name, _)| *name == anomaly.name) {
                Some((_, count)) => *count += 1,
                None => kinds.push((&anomaly.name, 1)),
            }
        }
        let summary: Vec<String> = kinds.iter().map(|(name, count)| format!("{count} × {name}")).collect();
        Report::invalid(checker, summary.join(", "), anomalies)
    }

    /// Adds to each anomaly the completions of the invocations that it lists as events. This is for checkers
    /// that list only invocations.
    #[must_use]
    pub(crate) fn with_results(mut self, history: &History) -> Report {
        for events in self.anomalies.iter_mut().map(|anomaly| &mut anomaly.events) {
            let results = events.iter().filter_map(|event| history.invoked_by(*event)?.completed);
            let results: Vec<usize> = results.collect();
            events.extend(results);
            events.sort_unstable();
            events.dedup();
        }
        self
    }

    /// Adds a measured value to the report, such as `operations` with 5499. `value` is shown as it is, so it
    /// must contain its unit.
    #[must_use]
    pub fn measure(mut self, name: &str, value: impl fmt::Display) -> Report {
        self.measures.push((name.to_owned(), value.to_string()));
        self
    }

    fn new(checker: &str, verdict: Verdict, summary: impl Into<String>) -> Report {
        let checker = checker.to_owned();
        let summary = summary.into();
        Report { checker, verdict, summary, anomalies: Vec::new(), measures: Vec::new() }
    }
}

impl Anomaly {
    /// Creates an anomaly without cycles. `events` may be in any order and contain duplicates. In unit tests
    /// this panics if no rule is known for the name, so that none is forgotten.
    pub(crate) fn new(
        name: &str,
        key: impl Into<Option<Key>>,
        story: String,
        events: impl IntoIterator<Item = usize>,
    ) -> Anomaly {
        let mut events: Vec<usize> = events.into_iter().collect();
        events.sort_unstable();
        events.dedup();
        #[cfg(test)]
        assert!(crate::explanation::rules::rule_of(name).is_some(), "{name:?} has no rule in rules.rs");
        Anomaly { name: name.to_owned(), key: key.into(), story, events, circles: Vec::new() }
    }
}

impl fmt::Display for Report {
    /// Writes the verdict with its reason, and then the explanation of each anomaly on a line of its own.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.verdict, self.summary)?;
        for anomaly in &self.anomalies {
            write!(f, "\n{}: {}", anomaly.name, anomaly.story)?;
        }
        Ok(())
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Valid => "valid",
            Verdict::Unknown => "unknown",
            Verdict::Invalid => "invalid",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_as_text_contains_its_explanations() {
        let anomaly = Anomaly::new("stale read", None, "It read 1.".to_owned(), [0]);
        let report = Report::invalid("linearizable", "1 × stale read", vec![anomaly]);
        assert_eq!(report.to_string(), "invalid: 1 × stale read\nstale read: It read 1.");
        assert_eq!(Report::valid("linearizable", "all 2 calls").to_string(), "valid: all 2 calls");
    }

    #[test]
    fn the_worst_verdict_counts() {
        use Verdict::{Invalid, Unknown, Valid};
        assert_eq!(Verdict::combine([Valid, Unknown, Invalid, Valid]), Invalid);
        assert_eq!(Verdict::combine([Valid, Unknown]), Unknown);
        assert_eq!(Verdict::combine([]), Valid);
    }
}
