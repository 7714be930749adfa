//! Finds the failures that a node logs again and again, which show that it is stuck in a retry loop. Only the
//! end of the log is read. Lines are compared by their *pattern*, which leaves out all words with digits,
//! such as times and ids.

use crate::store::node_logs::sizes::{LogSizes, folder};
use crate::store::{files, node_logs};
use history::{NodeId, Time};
use regex::Regex;
use std::io::{Seek, SeekFrom};
use std::path::Path;
use std::sync::LazyLock;

/// How many bytes at the end of a log are read.
const TAIL: u64 = 64 << 10;
/// How many characters of a line are kept.
const LONGEST_LINE: usize = 400;
/// How many words of a line its pattern has.
const PATTERN_WORDS: usize = 20;
/// A line counts as repeated if its pattern occurs twice among this many last lines.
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

/// The line of a log that says most about a node that is stuck.
pub enum TellingLine {
    RepeatedFailure(String),
    Last(String),
}

/// Returns what stays the same when a line is logged again: its words without digits.
pub fn pattern(line: &str) -> String {
    let words: Vec<&str> = line
        .split(|character: char| !character.is_alphanumeric())
        .filter(|word| !word.is_empty() && !word.contains(char::is_numeric))
        .take(PATTERN_WORDS)
        .collect();
    words.join(" ")
}

/// Returns whether a line reports a failure. Statistics such as `errors=0` and `0 failed` do not.
fn is_failure(line: &str) -> bool {
    let line = line.to_lowercase();
    let words: Vec<_> =
        line.split([' ', '\t', '=', ':', '"', ',', '(', ')', '}']).filter(|word| !word.is_empty()).collect();
    let others: Vec<_> =
        (0..words.len()).filter(|at| !names_count(&words, *at)).map(|at| words[at]).collect();
    let others = others.join(" ");
    OF_FAILURES.iter().any(|sign| others.contains(sign))
}

/// Returns whether the word at this index names a statistic: it has a value or a zero beside it, or is a
/// plural.
fn names_count(words: &[&str], at: usize) -> bool {
    let has_value = words
        .get(at + 1)
        .is_some_and(|next| next.parse::<u32>().is_ok() || ["null", "false", "none", "<nil>"].contains(next));
    let follows_zero = at > 0 && ["0", "no"].contains(&words[at - 1]);
    has_value || follows_zero || words[at].ends_with('s')
}

impl<'r> Log<'r> {
    pub fn of(run: &'r Path, node: NodeId) -> Log<'r> {
        Log { run, node, from: 0 }
    }

    /// Returns the log of each node of a run.
    pub fn all(run: &'r Path) -> Vec<Log<'r>> {
        node_logs::nodes(run).into_iter().map(|node| Log::of(run, node)).collect()
    }

    /// Returns its node with its last error. An exception or a line with the level of an error comes before
    /// a line that only mentions a failure, as the source lines of a traceback and access logs do.
    pub fn last_error(&self) -> Option<(NodeId, String)> {
        static ERROR: LazyLock<Regex> = LazyLock::new(|| {
            let pattern = r"(?-u)(Error|Exception): |\b(ERROR|FATAL|PANIC|CRITICAL|panic|panicked)\b";
            Regex::new(pattern).expect("the pattern is constant")
        });
        let lines = self.lines();
        let stated = lines.iter().find(|line| ERROR.is_match(line));
        let line = stated.or_else(|| lines.iter().find(|line| is_failure(line)))?;
        Some((self.node, line.clone()))
    }

    /// Returns the part of the log that will be written from now on.
    pub fn at_end(self) -> Log<'r> {
        Log { from: self.open().map_or(0, |(_, size)| size), ..self }
    }

    /// Returns the part that was written after a time of the history.
    pub fn after(self, time: Time) -> Log<'r> {
        Log { from: LogSizes::read(self.run, &folder(self.node)).at(time), ..self }
    }

    /// Returns the file and its size.
    fn open(&self) -> Option<(std::fs::File, u64)> {
        let mut file = files::optional(files::open(self.run, folder(self.node).join("node.log")))?;
        let size = file.seek(SeekFrom::End(0)).ok()?;
        Some((file, size))
    }

    /// Returns its last lines, the newest first.
    fn lines(&self) -> Vec<String> {
        let Some((mut file, size)) = self.open() else { return Vec::new() };
        let _stays_at_end = file.seek(SeekFrom::Start(self.from.max(size.saturating_sub(TAIL))));

        let mut lines = Vec::new();
        for bytes in files::lines(file).map_while(Result::ok) {
            let line: String = String::from_utf8_lossy(&bytes).trim().chars().take(LONGEST_LINE).collect();
            let is_of_supervisor = line.contains(" is not ready: ");
            if !line.is_empty() && !is_of_supervisor {
                lines.push(line);
            }
        }
        lines.reverse();
        lines
    }

    pub fn patterns(&self) -> Vec<String> {
        self.lines().iter().map(|line| pattern(line)).collect()
    }

    /// Returns each of the last lines that repeats an earlier one among them.
    fn repeated(&self) -> Vec<String> {
        let lines: Vec<_> = self.lines().into_iter().take(LAST_LINES).collect();
        let patterns: Vec<_> = lines.iter().map(|line| pattern(line)).collect();
        let repeated =
            lines.into_iter().enumerate().filter(|(at, _)| patterns[at + 1..].contains(&patterns[*at]));
        repeated.map(|(_, line)| line).collect()
    }

    /// Returns the patterns of the failures that its last lines repeat.
    pub fn last_retries(&self) -> Vec<String> {
        self.repeated().iter().filter(|line| is_failure(line)).map(|line| pattern(line)).collect()
    }

    /// Returns the line that says most about a node that is stuck. Lines with a `preferred` pattern come
    /// first.
    pub fn telling_line(&self, preferred: &[String]) -> Option<TellingLine> {
        if let Some(line) = self.lines().into_iter().find(|line| preferred.contains(&pattern(line))) {
            return Some(TellingLine::RepeatedFailure(line));
        }
        if let Some(line) = self.repeated().into_iter().find(|line| is_failure(line)) {
            return Some(TellingLine::RepeatedFailure(line));
        }
        self.lines().into_iter().next().map(TellingLine::Last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_error_is_the_exception_since_the_log_was_at_its_end() {
        let run = tempfile::tempdir().unwrap();
        let path = run.path().join("nodes/n1/node.log");
        std::fs::create_dir_all(run.path().join("nodes/n1")).unwrap();
        std::fs::write(&path, "ERROR old\n").unwrap();
        let log = Log::all(run.path()).remove(0).at_end();
        assert_eq!(log.last_error(), None);

        std::fs::write(&path, "ERROR old\nKeyError: 'ann'\nGET / 500 Internal Server Error\nok\n").unwrap();
        assert_eq!(log.last_error(), Some((NodeId(1), "KeyError: 'ann'".to_owned())));
    }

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
