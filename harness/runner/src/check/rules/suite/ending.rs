//! Summarises one execution of a test suite (a *pass*) as an [`Ending`]: its exit code, the numbers of
//! executed and failed tests, and hashes of the lines before and after the report of the test runner.
//!
//! Comparing an ending with the ending of a pass without faults reveals problems that name no failed test.
//! For example, tests may have been skipped, or another step of a script may have failed.

use super::failures::{self, last_line};
use super::{any_of, first_group};
use crate::check::signs::masked;
use crate::spec::suite::Ending;
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The lines with which runners count their tests.
static SUMMARY: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        // pytest, Cargo, Jest and Vitest, Mocha
        r"^=* ?\d+ [ ,a-z0-9]+ in [\d.]+s[ -~]*",
        r"^test result: [ -~]+",
        r"^ *Tests:? +\d+ [ -~]+",
        r"^ *\d+ (passing|failing)\b",
        // unittest, Maven, RSpec
        r"^Ran \d+ tests? in |^(OK|FAILED)( \([ ,=a-z0-9]+\))?$",
        r"Tests run: \d+, Failures: \d+, Errors: \d+, Skipped: \d+",
        r"^\d+ examples?, \d+ failures?[ -~]*",
        // Node, and the packages of Go
        r"^(#|(?u:ℹ)) (pass|fail|cancelled) \d+$",
        r"^(ok|FAIL) *\t[ -~\t]+",
    ])
});

/// A count in a summary: either the number comes first (`3 passed`), or the word (`failures=1`, `Errors: 1`).
static COUNT: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[r"(\d+) (?:subtests? )?([a-z]+)", r"((?:expected )?[A-Za-z]+)(?:=|: | )(\d+)"])
});

/// The results of single tests, of runners that have no summary: Go with `-v`, and TAP.
static GO_RESULT: LazyLock<Regex> = LazyLock::new(|| any_of(&[r"^ *--- (PASS|FAIL): "]));
static TAP_RESULT: LazyLock<Regex> = LazyLock::new(|| any_of(&[r"^(not )?ok \d+[ -~]*"]));

/// The line of pytest and unittest with one character for each test.
static PROGRESS: LazyLock<Regex> =
    LazyLock::new(|| any_of(&[r"^(?:[!-~]+\.py )?([.sxXuFE]+)(?: +\[ *\d+%\])?$"]));

/// The lines with which runners name a test that has passed.
static PASSED: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"^([!-~]+::[ -~]+?) PASSED|^PASSED ([!-~]+::[ -~]+)",
        r"^([!-~]+) \([!-~]+\)(?:\n[ -~]*)? \.\.\. ok$",
        r"^--- PASS: ([!-~]+) ",
        r"^test ([ -~]+) \.\.\. ok$",
        r"^ok \d+ (?:- )?((?u:[^#\n])+)$",
        r"^ *(?u:✔) ((?u:.)+) \([\d.]+ms\)$",
    ])
});

/// Returns the ending of a pass with this exit code and this output without colours.
pub fn read(code: u32, output: &str) -> Ending {
    let mut ending = Ending { code, ..Ending::default() };
    let mut skipped = 0_u32;
    let mut end_of_summary = None;
    for summary in SUMMARY.find_iter(output) {
        end_of_summary = Some(summary.end());
        let line = summary.as_str();
        // Go has one such line for each package, and no count of its tests.
        if line.contains('\t') {
            ending.executed = ending.executed.saturating_add(1);
            continue;
        }

        // unittest, Maven and RSpec print a total that includes the failed and the skipped tests.
        let has_total = ["Ran ", "OK", "FAILED", "Tests run"].iter().any(|start| line.starts_with(start))
            || line.contains(" example");
        for (word, count) in counts(line) {
            let is_failure = ["fail", "error", "cancelled"].iter().any(|start| word.starts_with(start));
            let is_success = ["pass", "ran", "run", "example"].iter().any(|start| word.starts_with(start));
            if is_failure {
                ending.failed = ending.failed.saturating_add(count);
            }
            if is_success || is_failure && !has_total {
                ending.executed = ending.executed.saturating_add(count);
            }
            if has_total && ["skipped", "pending"].contains(&word.as_str()) {
                skipped = skipped.saturating_add(count);
            }
        }
    }
    ending.executed = ending.executed.saturating_sub(skipped).saturating_add(single_results(output));

    // `pytest -qq` has no summary, and that of unittest counts a skipped class as a skipped test.
    if ending.executed == 0 && (end_of_summary.is_some() || output.contains("%]")) {
        ending.executed = marks_of_executed_tests(output);
    }

    let trailing = end_of_summary.map_or(last_line(output), |end| &output[end..]);
    ending.trailing = hash_of_lines(trailing);
    ending.leading = hash_of_lines(&output[..failures::start_of_first(output).unwrap_or(0)]);
    ending
}

/// Returns the words of a summary in lower case, each with its number.
fn counts(line: &str) -> Vec<(String, u32)> {
    let begins_with_word =
        ["Ran ", "OK", "FAILED", "Tests run", "#", "ℹ"].iter().any(|start| line.starts_with(start));
    // Otherwise `ok. 3 passed` or `Tests: 3 passed` would be read as a word with its number.
    let line =
        if begins_with_word { line } else { line.trim_start_matches(|first: char| !first.is_ascii_digit()) };

    let mut counts = Vec::new();
    for captures in COUNT.captures_iter(line) {
        let (count, word) = match (captures.get(1), captures.get(2), captures.get(3), captures.get(4)) {
            (Some(count), Some(word), ..) | (.., Some(word), Some(count)) => (count, word),
            _ => continue,
        };
        counts.push((word.as_str().to_lowercase(), count.as_str().parse().unwrap_or(0)));
    }
    counts
}

/// Counts the executed tests in progress lines such as `..s.F`: `.` is a pass, `F` a failure, and `E` an
/// error.
pub fn marks_of_executed_tests(output: &str) -> u32 {
    let marks = PROGRESS.captures_iter(output).filter_map(|line| line.get(1));
    let executed = marks.flat_map(|marks| marks.as_str().chars()).filter(|mark| ".FE".contains(*mark));
    u32::try_from(executed.count()).unwrap_or(u32::MAX)
}

/// Returns the number of executed tests that Go or TAP have named one by one.
fn single_results(output: &str) -> u32 {
    let of_go = if output.contains("=== RUN") { GO_RESULT.find_iter(output).count() } else { 0 };
    let has_summary = output.contains("\n# pass ");
    let of_tap = TAP_RESULT.find_iter(output).filter(|line| !line.as_str().to_lowercase().contains("# skip"));
    let of_tap = if has_summary { 0 } else { of_tap.count() };
    u32::try_from(of_go + of_tap).unwrap_or(u32::MAX)
}

/// Returns a hash that depends neither on the numbers in these lines nor on their order. It is never 0, which
/// [`Ending`] reserves for lines that vary without faults.
fn hash_of_lines(text: &str) -> u32 {
    let lines: BTreeSet<String> = text.lines().map(|line| masked(line, &[])).collect();
    let lines: Vec<String> = lines.into_iter().filter(|line| !line.is_empty()).collect();
    (xxhash_rust::xxh3::xxh3_64(lines.join("\n").as_bytes()) as u32).max(1)
}

/// Returns the tests that an output names as passed. Many runners do that only with `-v`.
pub fn passed_tests(output: &str) -> BTreeSet<String> {
    let names = PASSED.captures_iter(output).filter_map(first_group);
    names.map(|name| name.as_str().trim().to_owned()).collect()
}

/// Returns whether a runner has printed nothing from which skipped tests could be counted.
pub fn hides_skipped_tests(output: &str) -> bool {
    let has_packages = SUMMARY.find_iter(output).any(|line| line.as_str().contains('\t'));
    has_packages && !output.contains("=== RUN")
}

impl Ending {
    /// Returns what two passes without faults have in common.
    pub fn common(self, other: Ending) -> Ending {
        Ending {
            code: self.code.max(other.code),
            executed: self.executed.min(other.executed),
            failed: self.failed.max(other.failed),
            leading: if self.leading == other.leading { self.leading } else { 0 },
            trailing: if self.trailing == other.trailing { self.trailing } else { 0 },
        }
    }

    /// Returns whether more has failed than in the `usual` pass, although the same tests are named.
    pub fn has_more_failures(self, usual: Ending) -> bool {
        self.code != usual.code || self.failed > usual.failed
    }

    /// Returns whether other lines than usual surround the runner's report. Another step of a script may have
    /// failed.
    pub fn has_other_lines(self, usual: Ending) -> bool {
        // A usual hash of 0 means that these lines vary even without faults.
        let has_other_leading = usual.leading != 0 && self.leading != usual.leading;
        let has_other_trailing = usual.trailing != 0 && self.trailing != usual.trailing;
        has_other_leading || has_other_trailing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_tests_are_not_counted_as_executed() {
        for (summary, executed, failed) in [
            ("= 8 failed, 2 passed, 1 skipped, 3 subtests passed, 1 error in 0.05s =", 14, 9),
            ("Ran 5 tests in 0.002s\n\nFAILED (failures=1, errors=1, skipped=1, expected failures=1)", 4, 2),
            ("test result: FAILED. 3 passed; 1 failed; 2 ignored; 0 measured; finished in 0.00s", 4, 1),
            ("Test Suites: 1 failed, 1 total\nTests:       1 failed, 2 skipped, 3 passed, 6 total", 4, 1),
            ("[ERROR] Tests run: 7, Failures: 1, Errors: 1, Skipped: 2", 5, 2),
            ("ok 1 - a\n# tests 5\n# pass 2\n# fail 2\n# skipped 1", 4, 2),
            ("ok 1 a\nok 2 b # skip\nnot ok 3 c", 2, 0),
            ("3 examples, 1 failure, 1 pending", 2, 1),
            ("=== RUN   TestA\n--- SKIP: TestA (0s)\n--- PASS: TestB (0s)\nok  \tshop\t0.1s", 2, 0),
            ("..s.F      [100%]", 4, 0),
            ("s.\nRan 1 test in 0.1s\n\nOK (skipped=1)", 1, 0),
            ("...\nthe server said: 3 passed", 0, 0),
        ] {
            let ending = read(1, summary);
            assert_eq!((ending.executed, ending.failed), (executed, failed), "{summary}");
        }
    }
}
