//! Finds the full names of failed tests. A runner reports a failure under a short name, which may also belong
//! to a test of another class or package, or to several subtests.

use super::failures::pattern;
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The `line` with which a runner reports that `test` has failed, and the output `before` and `after` that
/// line.
pub struct Reported<'o> {
    pub test: &'o str,
    pub before: &'o str,
    pub line: &'o str,
    pub after: &'o str,
}

/// Returns the full names of a failed test and of its failed subtests, in the format of one runner.
pub type FullNames = fn(&Reported<'_>) -> Vec<String>;

/// Returns the name of a test, after its file or location if that is known.
fn qualified(place: Option<&str>, test: &str) -> String {
    match place {
        Some(place) => format!("{place}: {test}"),
        None => test.to_owned(),
    }
}

pub fn as_reported(reported: &Reported<'_>) -> Vec<String> {
    vec![reported.test.to_owned()]
}

/// pytest writes the parameters of a subtest before the name: `SUBFAILED(size=1) test_a.py::test_b`.
pub fn of_pytest(Reported { test, line, .. }: &Reported<'_>) -> Vec<String> {
    let subtest = line.strip_prefix("SUBFAILED").and_then(|rest| rest.split_once(test));
    match subtest {
        Some((parameters, _)) => vec![format!("{test} {}", parameters.trim())],
        None => vec![(*test).to_owned()],
    }
}

/// unittest writes `FAIL: test_b (module.Class.test_b) (size=1)`. Before Python 3.11, the name is not
/// repeated.
pub fn of_unittest(Reported { test, line, .. }: &Reported<'_>) -> Vec<String> {
    let Some((class, subtest)) = line.split_once(" (").and_then(|(_, rest)| rest.split_once(')')) else {
        return vec![(*test).to_owned()];
    };
    let class = class.strip_suffix(&format!(".{test}")).unwrap_or(class);
    vec![format!("{class}.{test}{subtest}")]
}

/// Go lists the subtests below their test, and names the package at the end of its output.
pub fn of_go(Reported { test, after, .. }: &Reported<'_>) -> Vec<String> {
    let package = after.lines().find_map(|line| line.strip_prefix("FAIL\t")?.split_whitespace().next());
    let below = after.lines().skip(1).take_while(|line| line.starts_with(' '));
    let subtests = below.filter_map(|line| line.trim_start().strip_prefix("--- FAIL: ")?.split(' ').next());

    let names = std::iter::once(*test).chain(subtests);
    names.map(|name| package.map_or(name.to_owned(), |package| format!("{package}.{name}"))).collect()
}

/// Cargo prints the names of test binaries to stderr, apart from their output, so the binaries are numbered
/// instead. The output of each begins with a line such as `running 3 tests`.
pub fn of_cargo(Reported { test, before, .. }: &Reported<'_>) -> Vec<String> {
    static RUNNING: LazyLock<Regex> = LazyLock::new(|| pattern(r"^running [0-9]+ tests?$"));
    match RUNNING.find_iter(before).count() {
        0 | 1 => vec![(*test).to_owned()],
        program => vec![format!("{test} (program {program})")],
    }
}

/// Jest names the file before its failures.
pub fn of_jest(Reported { test, before, .. }: &Reported<'_>) -> Vec<String> {
    let file = before
        .lines()
        .rev()
        .find_map(|line| line.trim_start().strip_prefix("FAIL ")?.split_whitespace().next());
    vec![qualified(file, test)]
}

/// TAP has the subtests before their test, further indented.
pub fn of_tap(Reported { test, before, after, .. }: &Reported<'_>) -> Vec<String> {
    static FAILED: LazyLock<Regex> = LazyLock::new(|| pattern(r"^( +)not ok [0-9]+ (?:- )?([^#]*[^# ]) *$"));
    let mut details = after.lines().skip(1).take_while(|line| line.starts_with(' '));
    let location = details.find_map(|line| line.trim_start().strip_prefix("location: '"));
    let file = location.and_then(|location| location.rsplit('/').next()?.split(':').next());
    let top = qualified(file, test);

    let mut names = BTreeSet::from([top.clone()]);
    // Read backwards, each test comes before its subtests.
    let mut path: Vec<(usize, &str)> = Vec::new();
    for line in before.lines().rev().take_while(|line| line.starts_with(' ')) {
        let Some((_, [indentation, name])) = FAILED.captures(line).map(|captures| captures.extract()) else {
            continue;
        };
        path.retain(|(depth, _)| *depth < indentation.len());
        path.push((indentation.len(), name));
        let parts: Vec<&str> = path.iter().map(|(_, name)| *name).collect();
        names.insert(format!("{top} > {}", parts.join(" > ")));
    }
    names.into_iter().collect()
}

/// Node's own format has the place of a test in the line before its name.
pub fn of_node(Reported { test, before, .. }: &Reported<'_>) -> Vec<String> {
    let place = before.lines().next_back().and_then(|line| line.strip_prefix("test at "));
    vec![qualified(place, test)]
}
