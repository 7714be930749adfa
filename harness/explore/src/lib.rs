//! Runs a test many times: as it was recorded, with other seeds or systems, or with fewer operations and
//! faults.

#![expect(missing_docs, reason = "items are public for the other crates of the harness, and not for users")]

mod child_process;
pub mod classics;
pub mod compare;
pub mod deadline;
pub mod parallel;
pub mod replay;
pub mod search;
pub mod seeds;
pub mod shrink;
pub mod steps;
pub mod sweep;
pub mod variants;
pub mod work;

use checkers::Verdict;
use cluster::HarnessError;
use runner::check::promises::{LEFT_OUT, Promises};
use runner::run::Silent;

/// Follows many runs, which may be in several threads. By default each method does nothing.
pub trait Listener: Sync {
    /// Receives the progress as a line that replaces the previous one. An empty line ends it.
    fn status(&self, _line: &str) {}

    /// Receives an anomaly of a new kind with its run, long before the result. A status follows.
    fn found(&self, _text: &str) {}

    /// Receives a warning, which does not affect the result.
    fn warning(&self, _text: &str) {}

    /// Receives an error that has ended one run, but not the others.
    fn error(&self, _error: &HarnessError) {}
}

impl Listener for Silent {}

/// Returns the verdict of a list of promises, and how many have ended in each way.
pub fn verdict_line(promises: &Promises) -> String {
    let lines = promises.lines();
    let mut counts = Vec::new();
    for label in ["valid", "invalid", "not tested", LEFT_OUT] {
        let count = lines.iter().filter(|(other, _)| *other == label).count();
        if count > 0 {
            counts.push(format!("{count} {label}"));
        }
    }
    format!("{}: {}", promises.verdict().to_string().to_uppercase(), counts.join(", "))
}

/// How one of many runs has ended, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Conclusion {
    Valid,
    /// The checkers could not decide.
    Unknown,
    /// The harness failed.
    Error,
    /// There is an anomaly, which no error of another run may hide.
    Invalid,
}

impl std::fmt::Display for Conclusion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl From<Verdict> for Conclusion {
    fn from(verdict: Verdict) -> Conclusion {
        match verdict {
            Verdict::Valid => Conclusion::Valid,
            Verdict::Unknown => Conclusion::Unknown,
            Verdict::Invalid => Conclusion::Invalid,
        }
    }
}
