//! Reads from the output of a test runner which tests have failed, how, and where. That is needed for runners
//! that write no report, and for those inside a script or a container, which cannot be asked for one.
//!
//! Each supported runner has two regexes in `RUNNERS`. One finds the lines that report a failed test. The
//! other finds the headings that split the output into a section for each test. The section of a failed test
//! is its traceback, from which the *kind* of the failure is derived, such as `KeyError at test_t.py:4`. Two
//! failures with the same test and kind count as the same failure. If no runner matches, the whole output is
//! one failure with the name [`UNNAMED`].

use super::super::clock::Period;
use super::names::{self, FullNames, Reported};
use super::outages::Met;
use super::{first_group, plain};
use crate::check::signs::masked;
use history::Time;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The name of the test if the output names none.
pub const UNNAMED: &str = "the command fails";
/// The common kind of all connection errors. They are not distinguished, because it is random which error a
/// fault causes, and in which line.
pub const CONNECTION_ERROR: &str = "a connection error";
/// How many lines of the beginning and of the end of a traceback are shown.
const FIRST_LINES: usize = 14;
const LAST_LINES: usize = 22;
/// How many characters of a line are shown.
const LONGEST_LINE: usize = 300;
const MAX_FAILURES: usize = 500;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The name under which the runner reports it. Known findings have this name.
    pub test: String,
    /// The full names of the test and of its failed subtests. There are none if the test is [`UNNAMED`].
    #[serde(default)]
    pub full_names: BTreeSet<String>,
    /// The type of the exception and the place of the assertion; or, for an unnamed test, its last line
    /// without numbers.
    pub kind: String,
    /// The part of the output that belongs to it.
    pub traceback: String,
    /// When the test ran, if the report of its runner shows that.
    #[serde(skip)]
    pub period: Option<Period>,
    #[serde(default)]
    pub met: Met,
    /// The times and descriptions of some of its requests.
    #[serde(default)]
    pub requests: Vec<(Time, String)>,
    /// The description of its first request that has met an outage.
    #[serde(default)]
    pub outage: Option<String>,
}

impl Failure {
    /// Returns the failure of a test in this file, which may be empty. It has no full names yet.
    pub fn named(test: &str, file: &str, traceback: &str) -> Failure {
        let traceback = as_shown(traceback);
        Failure {
            test: test.to_owned(),
            kind: kind(&traceback, file),
            traceback: excerpt(&traceback, FIRST_LINES, LAST_LINES),
            ..Failure::default()
        }
    }

    /// Returns the failure of a command that names no test.
    pub fn unnamed(output: &str) -> Failure {
        Failure {
            test: UNNAMED.to_owned(),
            // Numbers are masked, except for 0 and 1: a count of none, one or many points to different bugs.
            kind: masked(last_line(output), &["0", "1"]).chars().take(LONGEST_LINE).collect(),
            traceback: excerpt(output, 0, FIRST_LINES + LAST_LINES),
            ..Failure::default()
        }
    }

    /// Returns whether another failure is of the same test, and of the same kind.
    pub fn is_like(&self, other: &Failure) -> bool {
        self.test == other.test && self.kind == other.kind
    }

    /// Returns whether `full_names` includes every full name of this failure. It is false for an unnamed
    /// failure.
    pub fn is_among(&self, full_names: &BTreeSet<String>) -> bool {
        !self.full_names.is_empty() && self.full_names.is_subset(full_names)
    }

    /// Returns the words of the error message. Numbers are left out, except for HTTP error statuses.
    pub fn message_words(&self) -> BTreeSet<&str> {
        let message = exception(&self.traceback).map_or(&*self.traceback, |(_, message)| message);
        let words = message.split(|character: char| !character.is_alphanumeric());
        let telling = words.filter(|word| match word.parse::<u16>() {
            Ok(number) => matches!(number, 400..=431 | 500..=504),
            Err(_) => word.len() > 1 && word.chars().all(char::is_alphabetic),
        });
        telling.collect()
    }

    /// Returns whether the test has judged a result, as opposed to raising an exception.
    pub fn is_of_assertion(&self) -> bool {
        exception(&self.traceback).is_none_or(|(name, _)| name.starts_with("Assertion"))
    }

    /// Returns whether the test could not reach the system, or got no answer.
    pub fn is_of_connection(&self) -> bool {
        self.kind == CONNECTION_ERROR || is_connection_error(&self.kind)
    }
}

/// The patterns of one test runner. The first group of each has the name of a test.
struct Runner {
    /// A line that reports a failure.
    failed: Regex,
    /// A line that begins the output of one test. A match without the capture group only ends the previous
    /// section.
    heading: Regex,
    full_names: FullNames,
}

/// The part of an output that belongs to one test.
struct Section<'o> {
    test: &'o str,
    text: &'o str,
}

pub(super) fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?m){text}")).expect("the patterns are constant")
}

static RUNNERS: LazyLock<Vec<Runner>> = LazyLock::new(|| {
    vec![
        // pytest
        Runner::new(
            r"^(?:FAILED|ERROR|SUBFAILED.*?) ([^ (\n\[]*(?:::|\.py)[^ (\n\[]*(?:\[.*?\])?)(?: |$)",
            r"^_+ (?:ERROR (?:at [a-z]+ of|collecting) )?([^_ ].*?) _+$|^={3,} |^-+ Captured ",
            names::of_pytest,
        ),
        // unittest
        Runner::new(
            r"^(?:FAIL|ERROR): ([^ \n]+) \(",
            r"^(?:FAIL|ERROR): ([^ \n]+) \(.*|^={20,}$|^Ran [0-9]+ test",
            names::of_unittest,
        ),
        // Go, which prints the messages after the result, or with -v before it
        Runner::new(
            r"^--- FAIL: ([^ \n]+) \(",
            r"^(?:--- [A-Z]+:|=== [A-Z]+) +([^ /\n]+).*|^(?:FAIL|ok)",
            names::of_go,
        ),
        // Cargo
        Runner::new(
            r"^test (.+?)(?: - should panic)? \.\.\. FAILED",
            r"^---- (.+) stdout ----|^failures:",
            names::of_cargo,
        ),
        // Jest, whose output of a test is under the title `Console`, and Vitest
        Runner::new(r"^  ● (.+)$", r"^  ● (.+)$|^Test Suites:", names::of_jest),
        Runner::new(r"^ FAIL  (.+ > .+)$", r"^ FAIL  (.+)$|^ Test Files", names::as_reported),
        // TAP, as Node and Bats print it
        Runner::new(
            r"^not ok [0-9]+ (?:- )?([^#\n]*[^#\n ])",
            r"^(?:not )?ok [0-9]+ (?:- )?([^#\n]*[^#\n ]).*|^1\.\.|^# Subtest",
            names::of_tap,
        ),
        // Node's own format, which lists the failed tests at its end
        Runner::new(
            r"^test at .*\n✖ (.+) \([0-9.]+ms\)$",
            r"^✖ (.+) \([0-9.]+ms\)$|^test at |^[ℹ✔▶]",
            names::of_node,
        ),
        // Maven
        Runner::new(
            r"^\[ERROR\] ([^ \n]+) +(?:-- )?Time elapsed.*<<<",
            r"^\[ERROR\] ([^ \n]+) +(?:-- )?Time elapsed.*|^\[INFO\]",
            names::as_reported,
        ),
    ]
});

/// Returns the lines of an output as a terminal shows them: without colours, and of a progress bar only its
/// last state.
pub fn as_shown(output: &str) -> String {
    let output = plain(output);
    let lines: Vec<&str> = output
        .lines()
        .map(|line| line.rsplit('\r').find(|state| !state.trim().is_empty()).unwrap_or_default())
        .collect();
    lines.join("\n")
}

pub fn last_line(output: &str) -> &str {
    output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default()
}

/// Returns the failures in an output without colours. There is at least one.
pub fn read(output: &str) -> Vec<Failure> {
    let mut failures: Vec<Failure> = Vec::new();
    for runner in RUNNERS.iter() {
        let reports = runner.reports(output);
        if reports.is_empty() {
            continue;
        }
        let sections = runner.sections(output);
        for (index, reported) in reports.iter().enumerate() {
            let full_names = (runner.full_names)(reported);
            if let Some(same) = failures.iter_mut().find(|failure| failure.test == reported.test) {
                same.full_names.extend(full_names);
                continue;
            }

            // pytest has `Class.test` in a heading, and `file::Class::test` in its summary.
            let (file, short) = match reported.test.split_once("::") {
                Some((file, rest)) => (file, rest.replace("::", ".")),
                None => ("", reported.test.to_owned()),
            };
            let traceback = match traceback(&sections, reported, file, &short) {
                Some(traceback) => traceback,
                None => without_section(output, reported.line, index, reports.len()),
            };
            let failure = Failure::named(reported.test, file, &traceback);
            failures.push(Failure { full_names: full_names.into_iter().collect(), ..failure });
        }
    }

    if failures.is_empty() {
        failures.push(Failure::unnamed(output));
    }
    failures
}

/// Returns where the first failure is reported, or its output begins.
pub fn start_of_first(output: &str) -> Option<usize> {
    let runner = RUNNERS.iter().find(|runner| runner.failed.is_match(output))?;
    let reported = runner.failed.find(output)?.start();
    let heading = runner.heading.captures_iter(output).find(|heading| heading.get(1).is_some());
    match heading.and_then(|heading| heading.get(0)) {
        Some(heading) => Some(heading.start().min(reported)),
        None => Some(reported),
    }
}

/// Returns the joined sections of a test and of its subtests; `None` if it has none. `short` is the name of
/// the test without its `file`.
fn traceback(sections: &[Section<'_>], reported: &Reported<'_>, file: &str, short: &str) -> Option<String> {
    let has_subtests = reported.line.starts_with("SUBFAILED");
    let mut texts = Vec::new();
    for &Section { test, text } in sections {
        let is_of_subtest =
            has_subtests && test.strip_prefix(short).is_some_and(|rest| rest.starts_with(' '));
        if test == reported.test || test == short || is_of_subtest {
            texts.push(text);
        }
    }

    // Tests in different files may have the same name.
    if texts.iter().any(|text| text.contains(file)) {
        texts.retain(|text| text.contains(file));
    }
    if texts.is_empty() { None } else { Some(texts.concat()) }
}

/// Builds a traceback for a failure that has no section in the output. `line` is the line that reports the
/// failure, and `index` is its position among all `count` failures.
fn without_section(output: &str, line: &str, index: usize, count: usize) -> String {
    // `pytest --tb=line` has one such line for each failure, in their order.
    static ONE_LINE: LazyLock<Regex> = LazyLock::new(|| pattern(r"^[^ \n]+\.py:[0-9]+: .*$"));
    let places: Vec<&str> = ONE_LINE.find_iter(output).map(|found| found.as_str()).collect();
    let mut lines: Vec<&str> = output.lines().filter(|line| line.starts_with("E   ")).collect();
    if places.len() == count {
        lines.push(places[index]);
    }
    lines.push(line);
    lines.join("\n")
}

impl Runner {
    fn new(failed: &str, heading: &str, full_names: FullNames) -> Runner {
        Runner { failed: pattern(failed), heading: pattern(heading), full_names }
    }

    /// Returns the lines that report failures.
    fn reports<'o>(&self, output: &'o str) -> Vec<Reported<'o>> {
        let mut reports = Vec::new();
        for name in
            self.failed.captures_iter(output).filter_map(|captures| captures.get(1)).take(MAX_FAILURES)
        {
            let start = output[..name.start()].rfind('\n').map_or(0, |end| end + 1);
            let (before, rest) = output.split_at(start);
            let line = rest.lines().next().unwrap_or_default();
            if line != "  ● Console" {
                reports.push(Reported { test: name.as_str(), before, line, after: &rest[line.len()..] });
            }
        }
        reports
    }

    /// Returns the output of each test that has a heading. It ends at the next heading.
    fn sections<'o>(&self, output: &'o str) -> Vec<Section<'o>> {
        let mut sections = Vec::new();
        let mut headings = self.heading.captures_iter(output).peekable();
        while let Some(heading) = headings.next() {
            let (Some(line), Some(test)) = (heading.get(0), heading.get(1)) else { continue };
            let next_line = headings.peek().and_then(|next| next.get(0));
            let end = next_line.map_or(output.len(), |next| next.start());
            sections.push(Section { test: test.as_str(), text: &output[line.end()..end] });
        }
        sections
    }
}

/// Returns whether a text reports that a server could not be reached, or has not answered.
fn is_connection_error(text: &str) -> bool {
    const SIGNS: [&str; 16] = [
        "connectionerror",
        "connecterror",
        "connectexception",
        "connectionre",
        "connection refused",
        "connection reset",
        "econnre",
        "brokenpipe",
        "broken pipe",
        "closed the connection",
        "disconnected",
        "timed out",
        "readtimeout",
        "connection failed",
        "could not connect",
        "failed to connect",
    ];
    let text = text.to_lowercase();
    SIGNS.iter().any(|sign| text.contains(sign))
}

/// Returns the type of the last exception in a traceback, and the rest of its line.
fn exception(traceback: &str) -> Option<(&str, &str)> {
    static EXCEPTION: LazyLock<Regex> = LazyLock::new(|| {
        // `name` matches any class name, and `usual` one that ends in `Error` or `Exception`. pytest begins
        // the lines of an exception with `E`.
        let name = r"(?:[a-z_0-9]+\.)*([A-Z][A-Za-z0-9]*)";
        let usual = r"(?:[a-z_0-9]+\.)*((?:[A-Z][A-Za-z0-9]*)?(?:Error|Exception))";
        pattern(&format!(
            r"^E +(assert) |^E +{name}:|(?:^|^E +|^    | - |name: '){usual}(?:[:']|$)| - (assert) "
        ))
    });
    // Names without a lower-case letter are skipped: Python's database drivers add lines such as `DETAIL:` to
    // their messages.
    let names = EXCEPTION.captures_iter(traceback).filter_map(first_group);
    let last = names.filter(|name| name.as_str().contains(char::is_lowercase)).last()?;
    let name = if last.as_str() == "assert" { "AssertionError" } else { last.as_str() };
    Some((name, traceback[last.start()..].lines().next().unwrap_or_default()))
}

/// Returns the type of the last exception in a traceback, and the place in the test from which it came.
fn kind(traceback: &str, file_of_test: &str) -> String {
    static PLACE: LazyLock<Regex> = LazyLock::new(|| {
        pattern(r#"([-A-Za-z0-9_./]+\.(?:py|go|rs|[cm]?js|tsx?|java|kt|bats))(?::|", line |, line )([0-9]+)"#)
    });
    let (name, message) = exception(traceback).unwrap_or(("a failure", traceback));
    if name == "URLError" || name != "AssertionError" && is_connection_error(message) {
        return CONNECTION_ERROR.to_owned();
    }

    let mut locations = Vec::new();
    for captures in PLACE.captures_iter(traceback) {
        let (_, [path, line]) = captures.extract();
        let location = Location { path, line };
        if !location.is_in_library() {
            locations.push(location);
        }
    }
    if locations.iter().any(|location| location.is_in_tests(file_of_test)) {
        locations.retain(|location| location.is_in_tests(file_of_test));
    }

    // The first and the last location both count: an assertion in a helper is a different failure for each
    // line of the test that calls the helper.
    let (Some(first), Some(last)) = (locations.first(), locations.last()) else { return name.to_owned() };
    let first = first.short();
    let last = last.short();
    if first == last { format!("{name} at {first}") } else { format!("{name} at {first}, {last}") }
}

/// A line of source code that a traceback names.
struct Location<'t> {
    path: &'t str,
    line: &'t str,
}

impl Location<'_> {
    fn is_in_library(&self) -> bool {
        ["-packages/", "node_modules/", "/lib/", "/rustc/", "Assert"]
            .iter()
            .any(|part| self.path.contains(part))
    }

    fn is_in_tests(&self, file_of_test: &str) -> bool {
        !file_of_test.is_empty() && self.path.ends_with(file_of_test)
            || self.path.to_lowercase().contains("test")
    }

    /// Returns `FILE:LINE` without the directory.
    fn short(&self) -> String {
        let file = self.path.rsplit('/').next().unwrap_or(self.path);
        format!("{file}:{}", self.line)
    }
}

/// Returns the `first` and the `last` non-empty lines of a text, with a note on how many are left out.
fn excerpt(text: &str, first: usize, last: usize) -> String {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let mut lines: Vec<String> =
        lines.map(|line| line.trim_end().chars().take(LONGEST_LINE).collect()).collect();
    if lines.len() > first + last + 1 {
        let gap = first..lines.len() - last;
        lines.splice(gap.clone(), [format!("… {} more lines …", gap.len())]);
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(output: &str) -> String {
        read(&as_shown(output))
            .iter()
            .map(|it| format!("{}: {}", it.test, it.kind))
            .collect::<Vec<_>>()
            .join("; ")
    }

    #[test]
    fn each_test_has_its_own_exception_and_place() {
        let pytest = "___ TestA.test_sum[1 2] ___\ntest_a.py:7: in test_sum\n    assert total == 3\n\x1b[31mE   assert 0 == 3\x1b[0m\n\
            ___ test_get ___\ntest_a.py:12: in test_get\n/usr/lib/x.py:5: in get\nE   requests.exceptions.ConnectionError: no\n\
            === short test summary info ===\nFAILED test_a.py::TestA::test_sum[1 2] - assert 0 == 3\nFAILED test_a.py::test_get\n";
        assert_eq!(
            kinds(pytest),
            "test_a.py::TestA::test_sum[1 2]: AssertionError at test_a.py:7; test_a.py::test_get: a connection error"
        );
        assert_eq!(
            read(&as_shown(pytest))[0].traceback,
            "test_a.py:7: in test_sum\n    assert total == 3\nE   assert 0 == 3"
        );

        for (output, expected) in [
            (
                "ERROR: test_b (t.T.test_b)\n  File \"/a/test_t.py\", line 4, in test_b\nKeyError: 'x'\nRan 1 test",
                "test_b: KeyError at test_t.py:4",
            ),
            (
                "=== RUN   TestB\n    b_test.go:9: got 0\n--- FAIL: TestB (0.00s)\nFAIL",
                "TestB: a failure at b_test.go:9",
            ),
            (
                "test a::b ... FAILED\n---- a::b stdout ----\npanicked at src/a.rs:3:5:\nfailures:",
                "a::b: a failure at a.rs:3",
            ),
            (
                "not ok 1 - it adds\n  location: '/a/b.test.js:3:1'\n  name: 'TypeError'\n1..1",
                "it adds: TypeError at b.test.js:3",
            ),
            ("ERROR something\ncharges=7 jobs=0\n", "the command fails: charges=* jobs=0"),
        ] {
            assert_eq!(kinds(output), expected);
        }
    }

    #[test]
    fn any_mixture_of_lines_has_a_failure() {
        let parts = [
            "FAILED a.py::b",
            "___ b ___",
            "E   É: ü",
            "\n",
            "\r",
            "not ok 1 x",
            "--- FAIL: T (",
            "x.py:1",
            " - ",
            "  ● a b",
        ];
        let mut rng = history::Rng::new(1);
        for _ in 0..300 {
            let output: String = (0..30).map(|_| *rng.pick(&parts).unwrap()).collect();
            assert!(!read(&as_shown(&output)).is_empty());
        }
    }
}
