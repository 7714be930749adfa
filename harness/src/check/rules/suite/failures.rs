//! Reads from the output of a test runner which tests have failed, how, and where.

use super::plain;
use crate::check::signs::masked;
use regex::Regex;
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;

/// The name of the test if the output names none.
pub const UNNAMED: &str = "the command fails";
/// What all errors of connections are called. Which of them a fault causes, and where, is chance.
pub const CONNECTION_ERROR: &str = "a connection error";
/// How many lines of the beginning and of the end of a traceback are shown, and how many characters of each.
const SHOWN: [usize; 2] = [14, 22];
const LONGEST_LINE: usize = 300;
const MAX_FAILURES: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub test: String,
    /// The type of the exception and the place of the assertion; or, for an unnamed test, its last line without numbers.
    pub kind: String,
    /// The part of the output that belongs to it.
    pub traceback: String,
}

impl Failure {
    /// Returns whether the test could not reach the system, or got no answer.
    pub fn is_of_connection(&self) -> bool {
        self.kind == CONNECTION_ERROR || is_connection_error(&self.kind)
    }
}

/// The patterns of one test runner. The first group of each has the name of a test.
struct Runner {
    /// A line that reports a failure.
    failed: Regex,
    /// A line after which the output of one test follows. Without the group, it only ends such an output.
    heading: Regex,
}

fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?m){text}")).expect("the patterns are constant")
}

static RUNNERS: LazyLock<Vec<Runner>> = LazyLock::new(|| {
    let runners = [
        // pytest
        (
            r"^(?:FAILED|ERROR) ([^ (\n\[]*(?:::|\.py)[^ (\n\[]*(?:\[.*?\])?)(?: |$)",
            r"^_+ (?:ERROR (?:at [a-z]+ of|collecting) )?([^_ ].*?) _+$|^={3,} |^-+ Captured ",
        ),
        // unittest
        (r"^(?:FAIL|ERROR): ([^ \n]+) \(", r"^(?:FAIL|ERROR): ([^ \n]+) \(.*|^={20,}$|^Ran [0-9]+ test"),
        // Go, which prints the messages after the result, or with -v before it
        (r"^--- FAIL: ([^ \n]+) \(", r"^(?:--- [A-Z]+:|=== [A-Z]+) +([^ /\n]+).*|^(?:FAIL|ok)"),
        // Cargo
        (r"^test ([^ \n]+) \.\.\. FAILED", r"^---- ([^ \n]+) stdout ----|^failures:"),
        // Jest and Vitest
        (r"^  ● (.+ .+)$", r"^  ● (.+)$|^Test Suites:"),
        (r"^ FAIL  (.+ > .+)$", r"^ FAIL  (.+)$|^ Test Files"),
        // TAP, as Node and Bats print it
        (
            r"^not ok [0-9]+ (?:- )?([^#\n]*[^#\n ])",
            r"^(?:not )?ok [0-9]+ (?:- )?([^#\n]*[^#\n ]).*|^1\.\.|^# Subtest",
        ),
        // Maven
        (
            r"^\[ERROR\] ([^ \n]+) +(?:-- )?Time elapsed.*<<<",
            r"^\[ERROR\] ([^ \n]+) +(?:-- )?Time elapsed.*|^\[INFO\]",
        ),
    ];
    runners.map(|(failed, heading)| Runner { failed: pattern(failed), heading: pattern(heading) }).into()
});

/// Returns the lines of an output as a terminal shows them: without colours, and of a progress bar only its last state.
pub fn as_shown(output: &str) -> String {
    let output = plain(output);
    let lines = output
        .lines()
        .map(|line| line.rsplit('\r').find(|state| !state.trim().is_empty()).unwrap_or_default());
    Vec::from_iter(lines).join("\n")
}

pub fn last_line(output: &str) -> &str {
    output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default()
}

/// Returns the failures in an output without colours. There is at least one.
pub fn read(output: &str) -> Vec<Failure> {
    let mut failures: Vec<Failure> = Vec::new();
    for runner in RUNNERS.iter() {
        let found = Vec::from_iter(runner.failed.captures_iter(output).take(MAX_FAILURES));
        let sections = if found.is_empty() { Vec::new() } else { runner.sections(output) };
        for captures in found {
            let test = &captures[1];
            let line =
                output[captures.get(0).map_or(0, |it| it.start())..].lines().next().unwrap_or_default();

            // pytest has `Class.test` in a heading, and `file::Class::test` in its summary.
            let (file, short) = test
                .split_once("::")
                .map_or(("", test.to_owned()), |(file, rest)| (file, rest.replace("::", ".")));
            let mut own = Vec::from_iter(
                sections.iter().filter(|(name, _)| *name == test || *name == short).map(|it| it.1),
            );
            if own.iter().any(|it| it.contains(file)) {
                own.retain(|it| it.contains(file));
            }
            let traceback = if own.is_empty() { line.to_owned() } else { own.concat() };

            if failures.iter().all(|it| it.test != test) {
                let errors = Vec::from_iter(
                    output.lines().filter(|it| own.is_empty() && it.starts_with("E   ")).chain([&*traceback]),
                );
                let traceback = errors.join("\n");
                failures.push(Failure {
                    test: test.to_owned(),
                    kind: kind(&traceback, file),
                    traceback: excerpt(&traceback, SHOWN),
                });
            }
        }
    }

    if failures.is_empty() {
        // None, one and many are different mistakes.
        let kind = masked(last_line(output), &["0", "1"]).chars().take(LONGEST_LINE).collect();
        failures.push(Failure {
            test: UNNAMED.to_owned(),
            kind,
            traceback: excerpt(output, [0, SHOWN[0] + SHOWN[1]]),
        });
    }
    failures
}

impl Runner {
    /// Returns the name and the output of each test that has a heading.
    fn sections<'o>(&self, output: &'o str) -> Vec<(&'o str, &'o str)> {
        let headings =
            Vec::from_iter(self.heading.captures_iter(output).filter_map(|it| Some((it.get(0)?, it.get(1)))));
        let ends = headings.iter().skip(1).map(|(line, _)| line.start()).chain([output.len()]);
        let sections = headings.iter().zip(ends);
        sections
            .filter_map(|((line, name), end)| Some((name.as_ref()?.as_str(), &output[line.end()..end])))
            .collect()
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

/// Returns the type of the last exception in a traceback, and the place in the test from which it came.
fn kind(traceback: &str, file_of_test: &str) -> String {
    static EXCEPTION: LazyLock<Regex> = LazyLock::new(|| {
        let name = r"(?:[a-z_0-9]+\.)*([A-Z][A-Za-z0-9]*)";
        let usual = r"(?:[a-z_0-9]+\.)*((?:[A-Z][A-Za-z0-9]*)?(?:Error|Exception))";
        pattern(&format!(
            r"^E +(assert) |^E +{name}:|(?:^|^E +|^    | - |name: '){usual}(?:[:']|$)| - (assert) "
        ))
    });
    static PLACE: LazyLock<Regex> = LazyLock::new(|| {
        pattern(r#"([-A-Za-z0-9_./]+\.(?:py|go|rs|[cm]?js|tsx?|java|kt|bats))(?::|", line |, line )([0-9]+)"#)
    });
    // The databases of Python add lines such as `DETAIL:` to their messages.
    let names = EXCEPTION.captures_iter(traceback).filter_map(|it| it.iter().skip(1).flatten().next());
    let exception = names.filter(|it| it.as_str().contains(char::is_lowercase)).last();
    let name = exception
        .map_or("a failure", |it| if it.as_str() == "assert" { "AssertionError" } else { it.as_str() });
    let message =
        exception.map_or(traceback, |it| traceback[it.start()..].lines().next().unwrap_or_default());
    if name == "URLError" || name != "AssertionError" && is_connection_error(message) {
        return CONNECTION_ERROR.to_owned();
    }

    let is_library = |path: &str| {
        ["-packages/", "node_modules/", "/lib/", "/rustc/", "Assert"].iter().any(|it| path.contains(it))
    };
    let places = PLACE.captures_iter(traceback).map(|it| it.extract::<2>().1);
    let mut places = Vec::from_iter(places.filter(|[path, _]| !is_library(path)));
    let is_of_tests = |path: &str| {
        !file_of_test.is_empty() && path.ends_with(file_of_test) || path.to_lowercase().contains("test")
    };
    if places.iter().any(|[path, _]| is_of_tests(path)) {
        places.retain(|[path, _]| is_of_tests(path));
    }

    // An assertion in a helper is another one for each line of the test that calls it.
    let short = |[path, line]: &[&str; 2]| format!("{}:{line}", path.rsplit('/').next().unwrap_or(path));
    let mut ends = Vec::from_iter(places.first().into_iter().chain(places.last()).map(short));
    ends.dedup();
    if ends.is_empty() { name.to_owned() } else { format!("{name} at {}", ends.join(", ")) }
}

/// Returns so many of the first and of the last lines of a text that are not empty.
fn excerpt(text: &str, [first, last]: [usize; 2]) -> String {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let mut lines =
        Vec::from_iter(lines.map(|line| String::from_iter(line.trim_end().chars().take(LONGEST_LINE))));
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
        Vec::from_iter(read(&as_shown(output)).iter().map(|it| format!("{}: {}", it.test, it.kind)))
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
            let output = String::from_iter((0..30).map(|_| *rng.pick(&parts).unwrap()));
            assert!(!read(&as_shown(&output)).is_empty());
        }
    }
}
