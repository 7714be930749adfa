//! Detects operations that were logged twice, and logs that contain several runs.
//!
//! Copies have two causes. Jepsen may print the whole history again after the run, and two log appenders may
//! write every line twice. A client alternates between invocations and completions, so the first client with
//! two lines decides the second case: if the lines are equal, the whole log is doubled.

use super::line::{Origin, find};
use rustc_hash::FxHashMap;

/// Messages that Jepsen logs after the operations of a run, or before those of the next.
const BOUNDARIES: [&[u8]; 5] =
    [b"Run complete", b"Analyzing", b"Analysis complete", b"Running test", b"Relative time begins"];

/// Whether an operation is a copy of an earlier one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Occurrence {
    New,
    Repeated,
}

/// Whether two appenders logged every operation, as on the console in August 2016.
#[derive(Debug, Default, PartialEq, Eq)]
enum Doubled {
    #[default]
    Undecided,
    No,
    Yes,
}

/// Distinguishes copies from new operations.
#[derive(Debug, Default)]
pub(super) struct CopyDetector {
    /// The format of the first operation.
    origin: Option<Origin>,
    doubled: Doubled,
    /// The last operation of each process, until its copy is seen.
    last: FxHashMap<Vec<u8>, Vec<u8>>,
    /// Whether the log prints the whole history again after the run.
    printed: bool,
    /// The line that ended the run, after which no operation belongs to it.
    ended_at: Option<usize>,
}

impl CopyDetector {
    /// Inspects line `number`, which has no operation: it may show that the run is over, or that its history
    /// is printed again.
    pub fn note(&mut self, number: usize, text: &[u8]) {
        if self.origin != Some(Origin::Logger) || find(text, b"jepsen.").is_none() {
            return;
        }
        if find(text, b"history was").is_some() {
            self.printed = true;
        } else if BOUNDARIES.iter().any(|phrase| find(text, phrase).is_some()) {
            self.printed = false;
            self.ended_at = self.ended_at.or(Some(number));
        }
    }

    /// Returns whether the operation on line `number` is new or a copy of an earlier one. `origin` is where
    /// on its line the operation is, `operation` its text.
    ///
    /// # Errors
    /// If the file contains several runs or several logs, or lines are missing.
    pub fn classify(
        &mut self,
        number: usize,
        origin: Origin,
        operation: &[u8],
    ) -> Result<Occurrence, String> {
        let first = *self.origin.get_or_insert(origin);
        if first != origin {
            return match first {
                // The history was printed after it had been logged.
                Origin::Logger => Ok(Occurrence::Repeated),
                Origin::Bare => Err("the file has a history.txt and a log: check one of them".to_owned()),
            };
        }
        if self.printed {
            return Ok(Occurrence::Repeated);
        }
        if let Some(over) = self.ended_at {
            return Err(format!(
                "another run begins here, since line {over} ended the first: check each in a file of its own"
            ));
        }
        self.detect_doubling(number, operation)
    }

    fn detect_doubling(&mut self, number: usize, operation: &[u8]) -> Result<Occurrence, String> {
        let process = operation.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        // The nemesis may repeat an operation.
        if self.doubled == Doubled::No || self.doubled == Doubled::Undecided && process.starts_with(b":") {
            return Ok(Occurrence::New);
        }
        match self.last.remove(process) {
            Some(before) if before == operation => {
                // A client never invokes or completes twice in a row, so this is a copy.
                self.doubled = Doubled::Yes;
                Ok(Occurrence::Repeated)
            }
            Some(_) if self.doubled == Doubled::Yes => Err(format!(
                "every operation before line {number} was logged twice, except the previous one: lines \
                     are missing, so check the test's history.edn instead"
            )),
            Some(_) => {
                self.doubled = Doubled::No;
                Ok(Occurrence::New)
            }
            None => {
                self.last.insert(process.to_vec(), operation.to_vec());
                Ok(Occurrence::New)
            }
        }
    }
}
