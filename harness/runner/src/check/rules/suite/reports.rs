//! Asks test runners for their own reports, and reads these: JUnit files, and the events of `go test -json`.
//!
//! Unlike the text for a terminal, a report accounts for each test, and shows when it ran.

use super::super::clock::Period;
use super::failures::Failure;
use crate::spec::suite::Ending;
use history::Time;
use jiff::Timestamp;
use roxmltree::{Document, Node};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The files in a run directory to which a runner writes, and from which nextest learns that.
pub const JUNIT_FILE: &str = "suite/junit.xml";
pub const NEXTEST_FILE: &str = "suite/nextest.toml";
/// How far the durations in a JUnit file may be off, because they are rounded.
const ROUNDING: Duration = Duration::from_micros(500);

/// Adds the options to a command by which Go, nextest and Node write reports. `run` is the run directory.
/// Returns the text of [`NEXTEST_FILE`], if the command needs that.
pub fn ask(command: &mut Vec<String>, run: &Path) -> Option<String> {
    let junit = run.join(JUNIT_FILE).display().to_string();
    let end_of = |program: &str, next: &str| {
        let mut pairs = command.array_windows();
        Some(pairs.position(|[first, second]| Path::new(first).ends_with(program) && second == next)? + 2)
    };
    let has_reporter = command.iter().any(|word| word.starts_with("--test-reporter"));

    if let Some(end) = end_of("go", "test") {
        command.insert(end, "-json".to_owned());
    } else if let Some(end) = end_of("node", "--test").filter(|_| !has_reporter) {
        let options = [("spec", "stdout"), ("junit", &junit)].map(|(reporter, destination)| {
            [format!("--test-reporter={reporter}"), format!("--test-reporter-destination={destination}")]
        });
        command.splice(end..end, options.concat());
    } else if let Some(end) = end_of("nextest", "run") {
        command.insert(end, format!("--tool-config-file=tribunal:{}", run.join(NEXTEST_FILE).display()));
        return Some(format!("[profile.default.junit]\npath = {}\n", toml::Value::from(junit)));
    }
    None
}

/// Returns the variable by which pytest writes a report, also within a script. Only the older family of its
/// reports names files.
pub fn variable_of_pytest(run: &Path) -> Option<(String, String)> {
    const NAME: &str = "PYTEST_ADDOPTS";
    let file = format!("--junitxml={}", run.join(JUNIT_FILE).display());
    let of_user = std::env::var(NAME).unwrap_or_default();
    Some((NAME.to_owned(), format!("{} -o junit_family=xunit1 {of_user}", shlex::try_quote(&file).ok()?)))
}

/// When a pass ran.
#[derive(Clone, Copy)]
pub struct Timing {
    pub pass: Period,
    /// The time of day at its beginning.
    pub begun: Timestamp,
    /// How far the times of a runner may be from those of its requests.
    pub slack: Duration,
}

impl Timing {
    fn time_of(self, text: &str) -> Option<Time> {
        let since = text.parse::<Timestamp>().ok()?.duration_since(self.begun);
        Some(self.pass.begin + Duration::try_from(since).unwrap_or_default())
    }

    fn widened(self, begin: Time, end: Time) -> Period {
        Period { begin: begin - self.slack, end: end + self.slack }
    }
}

/// The results of the tests of a pass.
#[derive(Debug, Default)]
pub struct Results {
    /// The full names of the tests that have passed.
    pub passed: BTreeSet<String>,
    pub failures: Vec<Failure>,
    pub executed: u32,
    pub failed: u32,
}

impl Results {
    fn add_passed(&mut self, full_name: String) {
        self.executed += 1;
        self.passed.insert(full_name);
    }

    /// Adds a failed test. Its subtests and namesakes join the failure of the first.
    fn add_failed(&mut self, full_name: String, failure: Failure) {
        self.executed += 1;
        self.failed += 1;
        match self.failures.iter_mut().find(|earlier| earlier.test == failure.test) {
            Some(earlier) => {
                earlier.full_names.insert(full_name);
                earlier.period = earlier.period.zip(failure.period).map(|(one, other)| Period {
                    begin: one.begin.min(other.begin),
                    end: one.end.max(other.end),
                });
            }
            None => self.failures.push(Failure { full_names: BTreeSet::from([full_name]), ..failure }),
        }
    }
}

/// Reads a JUnit file. `output` is what the pass has printed, and `ending` what that shows. Returns `None` if
/// the file is invalid, or is that of only one of several runs of pytest.
pub fn of_junit(text: &str, output: &str, ending: Ending, timing: Timing) -> Option<Results> {
    let document = Document::parse(text).ok()?;
    let is_pytest = document.descendants().any(|node| node.attribute("name") == Some("pytest"));
    let cases: Vec<Node<'_, '_>> =
        document.descendants().filter(|node| node.has_tag_name("testcase")).collect();

    // Unless it has workers, pytest runs one test after the other, in the order of its report.
    let is_serial = is_pytest
        && !["bringing up nodes", " workers [", " worker ["].iter().any(|sign| output.contains(sign));
    let least_time = |case: &Node<'_, '_>| duration_of(*case).saturating_sub(ROUNDING);
    let mut before = Duration::ZERO;
    let mut after = cases.iter().map(least_time).fold(Duration::ZERO, Duration::saturating_add);

    let mut results = Results::default();
    for case in cases {
        after = after.saturating_sub(least_time(&case));
        let period = match case.attribute("timestamp").and_then(|text| timing.time_of(text)) {
            Some(begin) => Some(timing.widened(begin, begin + duration_of(case))),
            None => {
                is_serial.then(|| Period { begin: timing.pass.begin + before, end: timing.pass.end - after })
            }
        };
        before = before.saturating_add(least_time(&case));
        add_case(case, is_pytest, period, &mut results);
    }
    let is_partial = is_pytest && (results.executed < ending.executed || results.failed < ending.failed);
    (results.executed > 0 && !is_partial).then_some(results)
}

fn duration_of(case: Node<'_, '_>) -> Duration {
    let seconds = case.attribute("time").and_then(|text| text.parse().ok());
    Duration::try_from_secs_f64(seconds.unwrap_or(0.0)).unwrap_or_default().min(Duration::from_hours(24))
}

fn add_case(case: Node<'_, '_>, is_pytest: bool, period: Option<Period>, results: &mut Results) {
    let file = case.attribute("file").unwrap_or_default();
    let name = case.attribute("name").unwrap_or_default();
    let (test, full_name) = if is_pytest {
        let id = id_of_pytest(file, case.attribute("classname").unwrap_or_default(), name);
        (id.clone(), id)
    } else {
        let suites = case.ancestors().filter(|node| node.has_tag_name("testsuite"));
        let mut path: Vec<&str> = suites.filter_map(|suite| suite.attribute("name")).collect();
        path.extend(case.attribute("file"));
        path.reverse();
        path.push(name);
        (name.to_owned(), path.join(" > "))
    };

    let problems = case.children().filter(|node| node.has_tag_name("failure") || node.has_tag_name("error"));
    let texts: Vec<&str> =
        problems.map(|node| node.text().or(node.attribute("message")).unwrap_or_default()).collect();
    for text in &texts {
        results.add_failed(full_name.clone(), Failure { period, ..Failure::named(&test, file, text) });
    }
    if texts.is_empty() && !case.children().any(|node| node.has_tag_name("skipped")) {
        results.add_passed(full_name);
    }
}

/// Returns the name by which pytest selects a test, such as `tests/test_a.py::TestA::test_b`.
fn id_of_pytest(file: &str, class: &str, name: &str) -> String {
    let module = file.trim_end_matches(".py").replace('/', ".");
    match class.strip_prefix(&module) {
        Some(classes) if !file.is_empty() => format!("{file}{}::{name}", classes.replace('.', "::")),
        // A file that cannot be imported has no tests.
        _ if class.is_empty() => file.to_owned(),
        _ => format!("{class}::{name}"),
    }
}

/// A line of `go test -json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct GoEvent {
    action: String,
    time: Option<String>,
    #[serde(default)]
    package: String,
    #[serde(default)]
    test: String,
    #[serde(default)]
    output: String,
}

/// What the events of a test or a package of Go have shown.
#[derive(Default)]
struct GoTest {
    /// `pass`, `fail` or `skip`. A test has none if a timeout or `log.Fatal` has ended its program.
    result: Option<String>,
    begin: Option<Time>,
    end: Option<Time>,
    /// Its output, with that of its subtests.
    output: String,
}

/// Reads the output of `go test -json`. Returns the results, and the text that Go would have printed; `None`
/// if it has no event.
pub fn of_go(output: &str, timing: Timing) -> Option<(Results, String)> {
    let mut packages: BTreeMap<String, BTreeMap<String, GoTest>> = BTreeMap::new();
    let mut other_lines = String::new();
    for line in output.lines() {
        let Ok(GoEvent { action, time, package, test, output }) = serde_json::from_str(line) else {
            other_lines.extend([line, "\n"]);
            continue;
        };
        let tests = packages.entry(package).or_default();
        tests.entry(top_level(&test).to_owned()).or_default().output += &output;
        let test = tests.entry(test).or_default();
        let time = time.and_then(|text| timing.time_of(&text));
        test.begin = test.begin.or(time);
        if ["pass", "fail", "skip"].contains(&action.as_str()) {
            test.result = Some(action);
            test.end = time;
        }
    }

    let mut results = Results::default();
    let mut text = String::new();
    for (package, tests) in &packages {
        add_package(package, tests, timing, &mut results);
        // The lines of the package itself, which have no test, come last.
        let outputs = tests.iter().skip(1).chain(tests.iter().take(1));
        text.extend(outputs.map(|(_, test)| test.output.as_str()));
    }
    results.failures.sort_by_key(|failure| failure.period.map(|period| period.begin));
    (!packages.is_empty()).then(|| (results, text + &other_lines))
}

fn top_level(test: &str) -> &str {
    test.split('/').next().unwrap_or(test)
}

fn add_package(package: &str, tests: &BTreeMap<String, GoTest>, timing: Timing, results: &mut Results) {
    let failed_before = results.failed;
    for (name, test) in tests.iter().filter(|(name, _)| !name.is_empty()) {
        let full_name = format!("{package}.{name}");
        match test.result.as_deref() {
            Some("pass") => results.add_passed(full_name),
            Some("skip") => {}
            _ => {
                let period =
                    test.begin.map(|begin| timing.widened(begin, test.end.unwrap_or(timing.pass.end)));
                let top = top_level(name);
                results
                    .add_failed(full_name, Failure { period, ..Failure::named(top, "", &tests[top].output) });
            }
        }
    }
    if let Some(whole) = tests.get("").filter(|whole| whole.result.as_deref() == Some("fail"))
        && results.failed == failed_before
    {
        results.add_failed(package.to_owned(), Failure::named(package, "", &whole.output));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timing() -> Timing {
        let pass = Period { begin: Time::from_secs(10), end: Time::from_secs(16) };
        Timing { pass, begun: "2026-01-01T00:00:00Z".parse().unwrap(), slack: Duration::ZERO }
    }

    /// Returns the full name, the kind and the seconds of each failure.
    fn failures(results: &Results) -> Vec<String> {
        let described = results.failures.iter().map(|Failure { full_names, kind, period, .. }| {
            let seconds = period
                .map(|period| [period.begin, period.end].map(|time| (time.0 + 5e8 as u64) / 1e9 as u64));
            format!("{full_names:?} {kind} {seconds:?}")
        });
        described.collect()
    }

    #[test]
    fn the_tests_of_pytest_get_their_usual_names_and_their_times() {
        let junit = r#"<testsuites><testsuite name="pytest">
            <testcase classname="tests.test_a" name="test_b" file="tests/test_a.py" time="1.000"/>
            <testcase classname="tests.test_a.TestA" name="test_c[1.5]" file="tests/test_a.py" time="2.000">
                <failure>E   assert 2 == 1&#10;tests/test_a.py:7: AssertionError</failure></testcase>
            <testcase classname="tests.test_a" name="test_d" file="tests/test_a.py" time="3.000"><skipped/></testcase>
            </testsuite></testsuites>"#;
        let results = of_junit(junit, "", Ending::default(), timing()).unwrap();
        let name = r#"{"tests/test_a.py::TestA::test_c[1.5]"} AssertionError at test_a.py:7"#;
        assert_eq!(failures(&results), [format!("{name} Some([11, 13])")]);
        assert_eq!((results.executed, results.failed, results.passed.len()), (2, 1, 1));

        let parallel = of_junit(junit, "2 workers [3 items]", Ending::default(), timing()).unwrap();
        assert_eq!(failures(&parallel), [format!("{name} None")]);
        assert!(of_junit(junit, "", Ending { executed: 9, ..Ending::default() }, timing()).is_none());
        assert!(
            (0..junit.len()).all(|end| of_junit(&junit[..end], "", Ending::default(), timing()).is_none())
        );
    }

    #[test]
    fn a_test_of_go_that_never_ends_has_failed() {
        let event = |second: u8, action: &str, test: &str, output: &str| {
            let time = format!("2026-01-01T01:00:0{second}+01:00");
            let event = serde_json::json!({"Time": time, "Action": action, "Package": "shop", "Test": test, "Output": output});
            format!("{event}\n")
        };
        let output = [
            event(0, "run", "TestKnown", ""),
            event(1, "fail", "TestKnown", ""),
            event(2, "run", "TestData", ""),
            event(4, "output", "TestData", "data_test.go:9: lost\n"),
            event(4, "fail", "", "FAIL\tshop\n"),
        ];
        let (results, text) = of_go(&output.concat(), timing()).unwrap();
        let expected = [
            r#"{"shop.TestKnown"} a failure Some([10, 11])"#,
            r#"{"shop.TestData"} a failure at data_test.go:9 Some([12, 16])"#,
        ];
        assert_eq!(failures(&results), expected);
        assert_eq!(text, "data_test.go:9: lost\nFAIL\tshop\n");
        assert!(of_go("ok  \tshop\n{\"level\": \"info\"}\n", timing()).is_none());
    }
}
