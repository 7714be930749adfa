//! Finds the lines that a node logs again and again.

use crate::store::files;
use crate::store::node_logs::sizes::{LogSizes, folder};
use history::{NodeId, Time};
use std::io::{Seek, SeekFrom};
use std::path::Path;

/// How many bytes at the end of a log are read, and how many characters of a line.
const TAIL: u64 = 64 << 10;
const LONGEST_LINE: usize = 400;
/// A loop has made two rounds within so many lines.
const LAST_LINES: usize = 24;
/// Parts of the words with which programs report a failed attempt.
const OF_FAILURES: [&str; 9] =
    ["fail", "error", "refused", "cannot", "could not", "unable", "retry", "reconnect", "rejected"];

/// The log of a node, from some byte on.
pub struct Log<'r> {
    run: &'r Path,
    node: NodeId,
    from: u64,
}

/// Returns what stays the same when a line is logged again: its words without digits.
pub fn pattern(line: &str) -> String {
    let words = line.split(|it: char| !it.is_alphanumeric());
    Vec::from_iter(words.filter(|it| !it.is_empty() && !it.contains(char::is_numeric)).take(20)).join(" ")
}

/// Returns whether a line reports a failure. Statistics such as `errors=0` and `0 failed` do not.
fn is_failure(line: &str) -> bool {
    let line = line.to_lowercase();
    let words: Vec<_> =
        line.split([' ', '\t', '=', ':', '"', ',', '(', ')', '}']).filter(|it| !it.is_empty()).collect();
    let is_count = |at: usize| {
        words
            .get(at + 1)
            .is_some_and(|it| it.parse::<u32>().is_ok() || ["null", "false", "none", "<nil>"].contains(it))
            || at > 0 && ["0", "no"].contains(&words[at - 1])
            || words[at].ends_with('s')
    };
    let others =
        (0..words.len()).filter(|at| !is_count(*at)).map(|at| words[at]).collect::<Vec<_>>().join(" ");
    OF_FAILURES.iter().any(|it| others.contains(it))
}

impl<'r> Log<'r> {
    pub fn of(run: &'r Path, node: NodeId) -> Log<'r> {
        Log { run, node, from: 0 }
    }

    /// Returns the part that is not written yet.
    pub fn at_end(self) -> Log<'r> {
        Log { from: self.open().map_or(0, |(_, size)| size), ..self }
    }

    /// Returns the part that was written after a time of the history.
    pub fn after(self, time: Time) -> Log<'r> {
        Log { from: LogSizes::read(self.run, &folder(self.node)).at(time), ..self }
    }

    fn open(&self) -> Option<(std::fs::File, u64)> {
        let mut file = files::optional(files::open(self.run, folder(self.node).join("node.log")))?;
        let size = file.seek(SeekFrom::End(0)).ok()?;
        Some((file, size))
    }

    /// Returns its last lines, the newest first.
    fn lines(&self) -> Vec<String> {
        let Some((mut file, size)) = self.open() else { return Vec::new() };
        let _stays_at_end = file.seek(SeekFrom::Start(self.from.max(size.saturating_sub(TAIL))));
        let text = |line: Vec<u8>| {
            String::from_utf8_lossy(&line).trim().chars().take(LONGEST_LINE).collect::<String>()
        };
        let mut lines =
            Vec::from_iter(files::lines(file).map_while(Result::ok).map(text).filter(|it| !it.is_empty()));
        // The supervisor of the node writes these.
        lines.retain(|it| !it.contains(" is not ready: "));
        lines.reverse();
        lines
    }

    pub fn patterns(&self) -> Vec<String> {
        self.lines().iter().map(|it| pattern(it)).collect()
    }

    /// Returns those of its last lines that repeat an earlier one of them.
    fn repeated(&self) -> Vec<String> {
        let lines: Vec<_> = self.lines().into_iter().take(LAST_LINES).collect();
        let patterns: Vec<_> = lines.iter().map(|it| pattern(it)).collect();
        let repeated =
            lines.into_iter().enumerate().filter(|(at, _)| patterns[at + 1..].contains(&patterns[*at]));
        repeated.map(|(_, line)| line).collect()
    }

    /// Returns the patterns of the failures that its last lines repeat.
    pub fn last_retries(&self) -> Vec<String> {
        self.repeated().iter().filter(|it| is_failure(it)).map(|it| pattern(it)).collect()
    }

    /// Returns the line that says most about a node that is stuck, and whether it is a repeated failure.
    pub fn telling_line(&self, preferred: &[String]) -> Option<(String, bool)> {
        let failure = self.lines().into_iter().find(|it| preferred.contains(&pattern(it)));
        match failure.or_else(|| self.repeated().into_iter().find(|it| is_failure(it))) {
            Some(line) => Some((line, true)),
            None => Some((self.lines().into_iter().next()?, false)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_about_failures_are_no_failures() {
        for line in [
            "7:S 10:00:01.5 # Failed trying to load the MASTER DB",
            "FATAL:  could not connect",
            "retrying in 2s",
        ] {
            assert!(is_failure(line), "{line}");
        }
        for line in [
            "served=9 failed=2",
            "12 jobs, 0 failed",
            r#"{"msg":"tick","error":null}"#,
            "3 errors so far",
            "no error",
        ] {
            assert!(!is_failure(line), "{line}");
        }
    }
}
