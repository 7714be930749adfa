//! The results of a sweep: one line for each test that ended.

use crate::Conclusion;
use crate::search::Record;
use cluster::HarnessError;
use parking_lot::Mutex;
use runner::check::reach::Reach;
use runner::check::signs::Signs;
use runner::spec::{command, passwords, secrets};
use runner::store::{files, in_use};
use runner::stored;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

/// The result of one test of a sweep: a line of `results.jsonl`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TestLine {
    /// The arguments of the test, without passwords.
    pub test: Vec<String>,
    /// What was tested.
    #[serde(flatten)]
    pub subject: Subject,
    /// The verdict of the test: `valid`, `invalid` or `unknown`; `error` if there is none.
    pub verdict: Conclusion,
    /// The checker and the first anomaly, or why there is no verdict.
    pub what: String,
    /// The run directory, if it was kept.
    pub run: Option<PathBuf>,
    /// Whether each assertion of the service has held in this test.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub assertions: BTreeMap<String, bool>,
    /// Which faults and events the test has reached.
    #[serde(default, skip_serializing_if = "Reach::is_empty")]
    pub reach: Reach,
    /// The verdicts of its rules, and what tells its bugs from others.
    #[serde(default)]
    pub signs: Signs,
    /// How long the test took, in seconds.
    pub seconds: f64,
    /// The [work](crate::work) of a simulated test that has just ended.
    #[serde(skip)]
    pub work: Option<std::time::Duration>,
    /// The values of `--step` that would fail one of its requests, if it has listed these and has passed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
    /// The strikes that a search has added to the test, unless it is valid. Its seed is that of `subject`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strikes: Vec<String>,
    /// The `--suite-baseline` that a search has added to the test, unless it is valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<String>,
    /// Whether a search has killed a node during its first start, which the words of the test do not say.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_killed_first_start: bool,
    /// What the search has learned from it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learned: Vec<Record>,
    /// The classic scenario or its variation, if the sweep has added this run to the tests of its seeds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classic: Option<String>,
    /// Whether it is another run that the sweep has added to the tests of its seeds, such as the plain test
    /// of a guarantee.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_added: bool,
    /// Whether that run counts only if it fails, as those of a search within a sweep do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_optional: bool,
}

/// What a test has tested.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subject {
    /// The system under test.
    pub system: String,
    /// The planted bug that was enabled in it.
    pub bug: Option<String>,
    /// The seed.
    pub seed: Option<u64>,
}

impl Subject {
    /// Returns the system with its bug.
    pub fn name(&self) -> String {
        self.bug.as_ref().map_or(self.system.clone(), |bug| format!("{} with {bug}", self.system))
    }
}

impl TestLine {
    #[cfg(test)]
    pub fn of(test: Vec<String>, verdict: &str, what: &str) -> TestLine {
        let bug = command::value_of(&test, "--bug").map(str::to_owned);
        let subject = Subject { system: test[1].clone(), bug, seed: seed(&test) };
        let verdict = serde_json::from_value(verdict.into()).unwrap();
        let what = what.to_owned();
        TestLine {
            test,
            subject,
            verdict,
            what,
            run: None,
            assertions: BTreeMap::new(),
            reach: Reach::default(),
            signs: Signs::default(),
            seconds: 0.1,
            work: None,
            failures: Vec::new(),
            strikes: Vec::new(),
            learned: Vec::new(),
            baseline: None,
            has_killed_first_start: false,
            classic: None,
            is_added: false,
            is_optional: false,
        }
    }

    #[cfg(test)]
    pub fn showing(seed: u64, symptoms: &str, faults: &str) -> TestLine {
        let mut line = TestLine::of(
            ["test", "raft", "--seed", &seed.to_string()].map(str::to_owned).into(),
            "invalid",
            "",
        );
        line.signs.symptoms =
            symptoms.split(';').map(|symptom| (symptom.to_owned(), String::new())).collect();
        line.signs.faults = faults.split(' ').map(str::to_owned).collect();
        line
    }

    /// Returns at least one reason why the test is not valid. The symptom of its first anomaly comes first.
    pub fn symptoms(&self) -> impl Iterator<Item = &str> {
        let mut all = Vec::new();
        if self.verdict == Conclusion::Invalid {
            all.extend(self.signs.symptoms.keys());
        }
        all.sort_by_key(|symptom| !symptom.starts_with(&self.what));
        if all.is_empty() {
            all.push(&self.what);
        }
        all.into_iter().map(String::as_str)
    }

    /// Returns whether it is the test of a seed, and no run that the sweep has added.
    pub fn is_of_seed(&self) -> bool {
        self.classic.is_none() && !self.is_added
    }

    /// Returns whether its sweep needs it to pass. A run of a scenario need not come about, because another
    /// seed may make up for it.
    pub fn counts(&self) -> bool {
        self.classic.is_none() && !self.is_optional || self.verdict > Conclusion::Unknown
    }

    /// Returns whether the harness failed, so that the test has no verdict.
    pub fn is_error(&self) -> bool {
        self.verdict == Conclusion::Error
    }
}

/// The file `results.jsonl` in the directory of a sweep, opened to append the result of each test. It is
/// locked, so that only one process continues a sweep.
pub struct ResultsFile {
    file: File,
    /// The results that the file has not taken, for example because the disk is full.
    unwritten: Mutex<Vec<TestLine>>,
}

/// The name of the file.
pub const FILE: &str = "results.jsonl";
/// The number of components by which the path of a kept run lies below its sweep.
const DEPTH_OF_RUN: usize = 4;

impl ResultsFile {
    /// Opens or creates the file in the directory `sweep`.
    ///
    /// # Errors
    /// If it cannot be written, or another process has opened it.
    pub fn open(sweep: &Path) -> Result<ResultsFile, HarnessError> {
        let path = sweep.join(FILE);
        let mut file = files::append(sweep, FILE).map_err(|error| unwritable(path.display(), error))?;
        // Other errors mean that the file system has no locks.
        if let Err(TryLockError::WouldBlock) = file.try_lock() {
            let doing = format!("continue the sweep in {}", sweep.display());
            let error = HarnessError::new(doing, "it is in progress in another process");
            return Err(error.advise("Wait until that process has ended, or end it."));
        }
        in_use::hold(sweep);
        // The last line is incomplete if the sweep was killed while writing it.
        let written = files::read(sweep, FILE).map_err(|error| unreadable(&path, &error))?;
        if written.last().is_some_and(|last| *last != b'\n') {
            file.write_all(b"\n").map_err(|error| unwritable(path.display(), error))?;
        }
        Ok(ResultsFile { file, unwritten: Mutex::default() })
    }

    /// Appends the result of a test.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn add(&self, line: &TestLine) -> Result<(), HarnessError> {
        let name = format!("{FILE} of the sweep");
        let mut text = serde_json::to_vec(line).map_err(|error| unwritable(&name, error.into()))?;
        text.push(b'\n');

        // After an error the file may end inside a line, which a further one would damage.
        let mut unwritten = self.unwritten.lock();
        let written = if unwritten.is_empty() {
            (&self.file).write_all(&secrets::known().masked_bytes(&text))
        } else {
            Err(std::io::Error::other("an earlier result could not be written"))
        };
        if written.is_err() {
            unwritten.push(line.clone());
        }
        written.map_err(|error| unwritable(&name, error))
    }

    /// Returns the results that were added, but are not in the file.
    pub fn unwritten(&self) -> Vec<TestLine> {
        self.unwritten.lock().clone()
    }
}

impl Drop for ResultsFile {
    fn drop(&mut self) {
        // A process that is just being started would otherwise hold the lock a little longer.
        let _unlocked = self.file.unlock();
    }
}

/// Reads the results in the directory `sweep`; there are none before its first test has ended. Incomplete
/// lines, which killed sweeps leave, are skipped: their tests run again. So do tests that ended with an
/// error, whose later result replaces it.
///
/// # Errors
/// If the file cannot be read, or a line is damaged.
pub fn read(sweep: &Path) -> Result<Vec<TestLine>, HarnessError> {
    let path = sweep.join(FILE);
    let bytes = match files::read(sweep, FILE) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| unreadable(&path, &error))?,
    };
    let mut lines = Vec::new();
    for (line, number) in bytes.split(|byte| *byte == b'\n').zip(1..) {
        match stored::parse(line, stored::test_line) {
            Ok(line) => lines.push(line),
            Err(error) if error.is_eof() => {}
            Err(error) => {
                // The error also has a position, in which each line is the first one.
                let text = error.to_string();
                let why = text.split(" at line ").next().unwrap_or_default();
                let advice = "Restore the file, or delete this line to run its test again with --resume.";
                let why = match error.column() {
                    0 => format!("line {number}: {why}"),
                    column => format!("line {number}, column {column}: {why}"),
                };
                return Err(HarnessError::new(format!("read {}", path.display()), why).advise(advice));
            }
        }
    }
    let mut results = without_repeated_errors(lines);
    for line in &mut results {
        line.run = line.run.take().map(|run| found_in(sweep, run, DEPTH_OF_RUN));
    }
    Ok(results)
}

/// Returns the path of a run in the directory `sweep`, which may have been moved since it was recorded, for
/// example from the machine of a CI job. If the run is not there, this is the recorded path.
pub(super) fn found_in(sweep: &Path, run: PathBuf, depth: usize) -> PathBuf {
    // Such as runs/17/raft-register/20260314T092653.589.
    let below = run.iter().skip(run.iter().count().saturating_sub(depth));
    let below: PathBuf = below.collect();
    if files::metadata(sweep, &below).is_ok_and(|found| found.is_dir()) { sweep.join(below) } else { run }
}

fn unwritable(file: impl std::fmt::Display, error: std::io::Error) -> HarnessError {
    HarnessError::new(format!("write {file}"), error)
}

fn unreadable(path: &Path, error: &std::io::Error) -> HarnessError {
    let error = HarnessError::new(format!("read {}", path.display()), error);
    error.advise("Make the file readable, or delete it to run all tests of the sweep again.")
}

/// Leaves out the errors of tests that have a later result.
fn without_repeated_errors(lines: Vec<TestLine>) -> Vec<TestLine> {
    let mut results = Vec::new();
    let mut errors: BTreeMap<Vec<String>, TestLine> = BTreeMap::new();
    for line in lines {
        errors.remove(&line.test);
        if line.is_error() {
            errors.insert(line.test.clone(), line);
        } else {
            results.push(line);
        }
    }
    results.extend(errors.into_values());
    results
}

/// Returns the arguments of a test without the last two, which are `--seed` and its value.
pub fn combination(test: &[String]) -> &[String] {
    &test[..test.len().saturating_sub(2)]
}

/// Returns the arguments of a test as its result has them: without passwords and other secrets.
pub(super) fn as_recorded(test: &[String]) -> Vec<String> {
    let secrets = secrets::known();
    passwords::hide(test).iter().map(|word| secrets.masked(word)).collect()
}

/// Returns the seed of a test.
pub fn seed(test: &[String]) -> Option<u64> {
    test.last()?.parse().ok()
}

/// Returns the command that repeats the first of these runs. If a search has added more to the test than a
/// short list of strikes, that is a `tribunal replay` of the stored run.
pub fn reproduce_command(runs: &[&TestLine]) -> String {
    const SHORT_LIST: usize = 3;
    let TestLine { test, strikes, subject, run, baseline, has_killed_first_start, .. } = runs[0];
    let needs_replay = strikes.len() > SHORT_LIST || baseline.is_some() || *has_killed_first_start;
    let mut words = match (run, subject.seed) {
        (Some(run), _) if needs_replay => vec!["replay".to_owned(), run.display().to_string()],
        (_, Some(seed)) if !strikes.is_empty() => [
            combination(test),
            &["--seed".to_owned(), seed.to_string(), "--strike".to_owned(), strikes.join(",")],
        ]
        .concat(),
        _ => test.clone(),
    };

    // Move the options that a sweep has appended in front of `--`, so that they do not become arguments of
    // the test suite.
    if let Some(at) = words.iter().position(|word| word == "--") {
        words[at..].rotate_left(combination(test).len().saturating_sub(at));
    }
    format!("tribunal {}", command::quote_for_shell(&words))
}

/// Returns what the tests of each system have reached together. Tests with a planted bug do not count.
fn reach_of_systems(results: &[TestLine]) -> BTreeMap<&str, Reach> {
    let mut systems: BTreeMap<&str, Reach> = BTreeMap::new();
    let of_seeds = results.iter().filter(|line| line.classic.is_none());
    for line in of_seeds.filter(|line| line.subject.bug.is_none() && !line.reach.is_empty()) {
        systems.entry(&line.subject.system).or_default().add(&line.reach);
    }
    systems
}

/// Returns a sentence for each system in which faults have missed some kinds of nodes.
pub fn gaps(results: &[TestLine]) -> Vec<String> {
    let systems = reach_of_systems(results);
    systems.iter().filter_map(|(system, reach)| Some(format!("in {system}, {}", reach.gaps()?))).collect()
}

/// Returns the table of what the tests of each system have reached.
pub fn reached(results: &[TestLine]) -> String {
    let mut page = String::new();
    for (system, reach) in reach_of_systems(results) {
        let _ = writeln!(page, "\nreached in {system}:");
        for (label, text) in reach.rows() {
            let _ = writeln!(page, "  {:11} {text}", label + ":");
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::findings::known::Known;
    use crate::sweep::promises::Evidence;
    use crate::sweep::report::Report;
    use crate::sweep::tests::plan;
    use runner::check::promises::Promises;
    use std::fs;

    /// Returns the promises of a sweep that lists no guarantees.
    fn promises(results: &[TestLine]) -> Promises {
        Evidence::new(&plan(0, 1), results, &Known::default()).promises(None)
    }

    fn summary(results: &[TestLine]) -> String {
        Report::new(results, &Default::default(), promises(results)).text()
    }

    fn conclusion(results: &[TestLine]) -> Conclusion {
        promises(results).verdict().into()
    }

    fn line(seed: u32, verdict: &str, what: &str) -> TestLine {
        let test = ["test", "raft", "--bug", "b", "--seed", &seed.to_string()].map(str::to_owned).to_vec();
        TestLine::of(test, verdict, what)
    }

    #[test]
    fn the_seed_comes_before_a_test_suite() {
        let words = "test a.yaml -- pytest -x --seed 7".split(' ').map(str::to_owned).collect();
        let line = TestLine::of(words, "invalid", "");
        assert_eq!(reproduce_command(&[&line]), "tribunal test a.yaml --seed 7 -- pytest -x");
    }

    #[test]
    fn results_are_grouped_by_anomaly() {
        let results = [
            line(1, "valid", ""),
            line(2, "unknown", "coverage: no call succeeded"),
            line(7, "invalid", "linearizable: stale read"),
            line(3, "invalid", "linearizable: stale read"),
        ];
        let page = summary(&results);
        assert!(
            page.starts_with(
                "4 runs: 1 valid, 2 invalid, 1 not tested, 0 errors\n\n2 × invalid  raft with b"
            ),
            "{page}"
        );
        assert!(page.contains("--seed 3\n") && !page.contains("--seed 7"), "the first seed is named: {page}");
        assert_eq!(conclusion(&results), Conclusion::Invalid);
    }

    #[test]
    fn anomalies_with_a_bug_have_a_group_of_their_own_also_in_files_of_older_versions() {
        let sweep = tempfile::tempdir().unwrap();
        for bug in [&["--bug", "b"][..], &["--bug=b"], &["--flaw", "b"], &["--flaw=b"]] {
            let words = [&["test", "raft"][..], bug, &["--seed", "1"]].concat();
            let line = serde_json::json!({"test": words, "verdict": "invalid", "what": "linearizable: stale read", "run": null, "seconds": 1});
            fs::write(sweep.path().join(FILE), line.to_string()).unwrap();
            let results = read(sweep.path()).unwrap();
            assert!(summary(&results).contains("invalid  raft with b: linearizable: stale read"));
        }
    }

    #[test]
    fn the_rarest_excused_failure_is_named_and_the_others_are_counted() {
        let results = ["a b c d e rare", "a b c d e", ""].map(|failures| {
            let mut line = line(1, "valid", "");
            line.signs.excused = failures.split_whitespace().map(str::to_owned).collect();
            line
        });
        let page = summary(&results);
        let named: Vec<_> = page.lines().filter_map(|line| Some(line.split_once(" excuses ")?.1)).collect();
        assert_eq!(named, ["rare in 1 run, and 5 more failures in the report"]);
        assert_eq!(conclusion(&results), Conclusion::Valid);
    }

    #[test]
    fn many_systems_share_few_lines_and_the_page_has_all() {
        let results = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|system| {
            let mut line =
                TestLine::of(["test", system, "--seed", "1"].map(str::to_owned).into(), "valid", "");
            line.signs.tested = [("kill".to_owned(), true), ("crash".to_owned(), false)].into();
            line.reach.faults.insert("kill".to_owned(), [("leader".to_owned(), 0)].into());
            line
        });
        let text = summary(&results);
        assert!(text.contains("not tested: a survives crash: ") && !text.contains("h survives"), "{text}");
        assert!(text.contains("reach:      in a, kill never hit a leader\n"), "{text}");
        let page = Report::new(&results, &Default::default(), promises(&results)).html(&|_| None, "");
        assert!(
            page.contains("in h, kill never hit a leader") && page.contains("h survives crash"),
            "{page}"
        );
    }

    #[test]
    fn an_assertion_must_hold_in_some_run() {
        let with =
            |held| TestLine { assertions: [("sold out".to_owned(), held)].into(), ..line(1, "valid", "") };
        let never = [with(false), line(2, "valid", "")];
        assert_eq!(
            [conclusion(&never), conclusion(&[with(false), with(true)])],
            [Conclusion::Unknown, Conclusion::Valid]
        );
        assert!(summary(&never).contains("\"sold out\" of raft has held in no run"));
    }

    #[test]
    fn an_incomplete_line_is_skipped_and_later_ones_are_read() {
        let sweep = tempfile::tempdir().unwrap();
        let results = [line(1, "valid", ""), line(2, "valid", "")];
        ResultsFile::open(sweep.path()).unwrap().add(&results[0]).unwrap();
        let mut text = fs::read_to_string(sweep.path().join(FILE)).unwrap();
        text.push_str("{\"test\": [\"te");
        fs::write(sweep.path().join(FILE), text).unwrap();
        ResultsFile::open(sweep.path()).unwrap().add(&results[1]).unwrap();
        assert_eq!(read(sweep.path()).unwrap(), results);
    }

    #[test]
    fn a_file_that_is_unreadable_or_damaged_is_an_error_and_not_empty() {
        let sweep = tempfile::tempdir().unwrap();
        assert!(read(sweep.path()).unwrap().is_empty(), "no test has ended yet");
        let path = sweep.path().join(FILE);
        ResultsFile::open(sweep.path()).unwrap().add(&line(1, "invalid", "stale read")).unwrap();
        let written = fs::read(&path).unwrap();
        let utf16: Vec<u8> = written.iter().flat_map(|byte| [*byte, 0]).collect();
        let latin1 = [&written[..], &written[..20], b"\xe9", &written[20..]].concat();
        for (bytes, place) in [(utf16, "results.jsonl: line 1, "), (latin1, "results.jsonl: line 2, ")] {
            fs::write(&path, bytes).unwrap();
            let error = read(sweep.path()).unwrap_err().to_string();
            assert!(error.contains(place) && error.contains("delete this line"), "{error}");
        }
        // The first half of a character is an incomplete line.
        fs::write(&path, [&written[..], b"{\"test\":[\"--password\",\"\xe2"].concat()).unwrap();
        assert_eq!(read(sweep.path()).unwrap().len(), 1);
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        let error = read(sweep.path()).unwrap_err().to_string();
        assert!(error.contains("results.jsonl is no regular file"), "{error}");
    }

    #[test]
    fn a_sweep_in_progress_cannot_be_continued_by_another_process() {
        let sweep = tempfile::tempdir().unwrap();
        let first = ResultsFile::open(sweep.path()).unwrap();
        let refused = ResultsFile::open(sweep.path()).err().unwrap().to_string();
        assert!(refused.contains("it is in progress in another process"), "{refused}");
        drop(first);
        assert!(ResultsFile::open(sweep.path()).is_ok());
    }

    #[test]
    fn runs_are_found_after_their_sweep_was_moved() {
        let sweep = tempfile::tempdir().unwrap();
        let runs = [1, 2].map(|test| format!("runs/{test}/raft-register/20260314T092653.589"));
        for (run, seed) in runs.iter().zip(1..) {
            let run = Some(Path::new("results/sweep-20260314T092653").join(run));
            let line = TestLine { run, ..line(seed, "invalid", "linearizable: stale read") };
            ResultsFile::open(sweep.path()).unwrap().add(&line).unwrap();
        }
        fs::create_dir_all(sweep.path().join(&runs[0])).unwrap();
        let found = read(sweep.path()).unwrap().into_iter().filter_map(|line| line.run);
        let recorded = Path::new("results/sweep-20260314T092653").join(&runs[1]);
        assert_eq!(found.collect::<Vec<_>>(), [sweep.path().join(&runs[0]), recorded]);
    }
}
