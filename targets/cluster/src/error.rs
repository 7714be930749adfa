//! Errors of the harness itself.

use std::fmt;

/// How the errors of a full disk and of an exceeded quota end.
const FULL_DISK_ERRORS: [&str; 2] = ["(os error 28)", "(os error 122)"];
const FULL_DISK: &str = "The disk is full. Make room on it. If it has the store, delete runs with `tribunal runs --delete`, \
    or choose a larger disk with --store.";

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
    /// "start node n3". An error of a full disk gets its advice.
    pub fn new(doing: impl Into<String>, why: impl fmt::Display) -> HarnessError {
        let why = why.to_string();
        let is_full = FULL_DISK_ERRORS.iter().any(|error| why.ends_with(error));
        let advice = if is_full { Some(FULL_DISK.to_owned()) } else { None };
        HarnessError { doing: doing.into(), why, advice }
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
