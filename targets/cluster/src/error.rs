//! Errors of the harness itself.

use std::fmt;

/// An error of the harness itself. It is never counted against the system under test: it is no outcome, no
/// fault result and no verdict.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct HarnessError {
    /// What was being done, in words that complete "cannot …": "start node n3".
    pub doing: String,
    /// Why it failed.
    pub why: String,
    /// What the user can do about it; `None` if that is not known.
    pub advice: Option<String>,
}

impl HarnessError {
    /// Creates the error `cannot {doing}: {why}`, where `doing` is what the harness failed to do, such as
    /// "start node n3".
    pub fn new(doing: impl Into<String>, why: impl fmt::Display) -> HarnessError {
        HarnessError { doing: doing.into(), why: why.to_string(), advice: None }
    }

    /// Adds a sentence that says what the user can do about the error. It is printed on a line of its own.
    #[must_use]
    pub fn advise(mut self, advice: impl Into<String>) -> HarnessError {
        self.advice = Some(advice.into());
        self
    }
}

impl fmt::Display for HarnessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {}: {}", self.doing, self.why)?;
        for advice in self.advice.iter() {
            write!(f, "\n  {advice}")?;
        }
        Ok(())
    }
}
