//! The failed passes of a test suite in one run, and the verdict that follows from them. A *pass* is one
//! execution of the suite.
//!
//! A failure either came during a fault, and the system then recovered, or it is *lasting*: still there after
//! the repair. Two groups of tests are *set aside*, so that their failures do not count: tests that also fail
//! without faults, and *leftovers*, which fail on data that an interrupted pass has left behind. A *control
//! run*, which kills the suite but injects no fault, identifies the leftovers.
//!
//! The name of an anomaly has all that distinguishes it from other failures: `TEST [KIND; WHEN]`. Users'
//! lists of known findings contain these names.

use super::super::clock::Period;
use super::super::finding::faults_between;
use super::excuses::Controlled;
use super::explanation::{self, LAST_LINE};
use super::failures::{self, CONNECTION_ERROR, Failure, UNNAMED};
use crate::spec::rules::{Check, OF_COMMAND};
use crate::spec::suite::{Baseline, Ending};
use crate::store::files;
use checkers::own_model::{NOT_RECOVERED, RECOVERED};
use checkers::{Anomaly, Report, Verdict};
use history::{History, NodeId, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The folder of a run with the logs of its suites, and the outputs of failed passes.
pub const FOLDER: &str = "suite";
/// The output of a pass without faults, if tests are set aside.
pub const USUAL_OUTPUT: &str = "suite/without-faults.log";
/// The name of the measure with the number of tests that the suite executes without faults.
pub const EXECUTED: &str = "tests";
/// The name of the measure with a failure that an outage excuses.
pub const EXCUSED: &str = "excused";
/// The largest number of characters that are kept of the last line of an output.
const LONGEST_LAST_LINE: usize = 1_000;
/// The two values of `WHEN` in the name of an anomaly.
const DURING: &str = "during a fault";
const AFTER: &str = "after the repair";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SuiteLog {
    pub baseline: Baseline,
    pub failed: Vec<FailedPass>,
    /// Whether the last pass of the run has failed. It is then the last of `failed`.
    pub is_still_failing: bool,
    /// The full names of the tests that fail because of what an interrupted pass has left behind.
    pub leftovers: BTreeSet<String>,
    /// The tests that may also fail because of leftover data, although no control run has shown it.
    #[serde(default)]
    pub doubtful: BTreeSet<String>,
    /// What control runs have shown about the failures that met no outage, by the names of these.
    #[serde(default)]
    pub controlled: BTreeMap<String, Controlled>,
    /// The number of all passes after those without faults.
    #[serde(default)]
    pub passes: u32,
    /// The tests that the runner has named as passed in both passes without faults.
    #[serde(default)]
    pub passed_before: BTreeSet<String>,
    /// The last pass, if it came after the repair and has no failure that counts.
    #[serde(default)]
    pub recovery: Option<RecoveryPass>,
}

/// A pass after the repair that has no failure that counts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecoveryPass {
    /// The time from the repair to the beginning of this pass.
    pub delay_ms: u64,
    /// Its number among the passes after the repair, from 1.
    pub number: u32,
    pub ending: Ending,
    /// The tests that it names as passed.
    pub passed: BTreeSet<String>,
    pub hides_skipped_tests: bool,
}

impl RecoveryPass {
    fn delay_in_seconds(&self) -> f64 {
        self.delay_ms as f64 / 1e3
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailedPass {
    /// The number of passes before it.
    #[serde(default)]
    pub number: u32,
    pub begin: Time,
    pub end: Time,
    pub is_after_repair: bool,
    /// How the command has ended.
    pub status: String,
    pub last_line: String,
    /// Whether some of its tests have passed.
    pub has_successes: bool,
    /// The file with its whole output.
    pub file: Option<String>,
    pub failures: Vec<Failure>,
    #[serde(default)]
    pub ending: Ending,
    /// The last error that each node has logged during the pass.
    #[serde(default)]
    pub node_errors: Vec<(NodeId, String)>,
}

impl FailedPass {
    /// Reads the status of a command in the first line of a text, and its output in the others.
    pub fn new(text: &str, ending: Ending, Period { begin, end }: Period) -> FailedPass {
        let (status, output) = text.split_once('\n').unwrap_or((text, ""));
        FailedPass {
            number: 0,
            begin,
            end,
            is_after_repair: false,
            status: status.to_owned(),
            last_line: failures::last_line(output).chars().take(LONGEST_LAST_LINE).collect(),
            has_successes: super::has_successes(output),
            file: None,
            failures: failures::read(output),
            ending,
            node_errors: Vec::new(),
        }
    }

    /// Leaves out the tests that also fail without faults. `output` is that of this pass.
    pub fn set_aside(&mut self, baseline: &Baseline, output: &str) {
        let Some(usual) = baseline.ending else {
            // A baseline without an ending has only short names.
            self.failures.retain(|failure| !baseline.failing.contains(&failure.test));
            return;
        };
        self.failures.retain(|failure| !failure.is_among(&baseline.failing));
        if self.failures.is_empty() && self.ending.has_more_failures(usual) {
            self.failures.push(Failure::unnamed(output));
        }
    }
}

/// Returns the test and the rest of the name of an anomaly, if it is the failure of a suite.
fn parts(name: &str) -> Option<(&str, &str)> {
    let is_failure = [DURING, AFTER].iter().any(|when| name.ends_with(&format!("; {when}]")));
    if is_failure { name.split_once(" [") } else { None }
}

/// Returns the test that the name of an anomaly reports as failed, unless that has no name.
pub fn failed_test(name: &str) -> Option<&str> {
    parts(name).map(|(test, _)| test).filter(|test| *test != UNNAMED)
}

/// Returns whether a name or a symptom is that of a test which could not reach the system during a fault.
pub fn is_outage(name: &str) -> bool {
    parts(name).is_some_and(|(_, rest)| rest == format!("{CONNECTION_ERROR}; {DURING}]"))
}

/// Returns whether a name or a symptom is that of a test which still fails after the repair.
pub fn is_lasting(name: &str) -> bool {
    name.ends_with(&format!("; {AFTER}]"))
}

/// Returns the failed test of a suite and the last line of its output; `None` for other anomalies.
pub fn test_and_last_line(Anomaly { name, story, .. }: &Anomaly) -> Option<(&str, &str)> {
    let (test, _) = parts(name)?;
    let (_, last_line) = story.rsplit_once(LAST_LINE)?;
    Some((test, last_line))
}

/// Returns whether a text contains a name that is not just a part of a longer identifier.
fn contains_name(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(start, _)| {
        !text[..start].ends_with(is_of_identifier)
            && !text[start + name.len()..].starts_with(is_of_identifier)
    })
}

fn is_of_identifier(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

impl SuiteLog {
    /// Returns the name of the file with the log of the check with this name.
    pub fn file(check: &str) -> String {
        if check == OF_COMMAND {
            format!("{FOLDER}/passes.json")
        } else {
            format!("{FOLDER}/passes-{:08x}.json", xxhash_rust::xxh3::xxh3_64(check.as_bytes()) as u32)
        }
    }

    pub fn read(run: &Path, check: &str) -> Option<SuiteLog> {
        files::optional_json(run, SuiteLog::file(check))
    }

    /// Returns the last pass of the run, if it has failed.
    pub(super) fn last_if_failing(&self) -> Option<&FailedPass> {
        if self.is_still_failing { self.failed.last() } else { None }
    }

    /// Returns the failures of the last pass that are no leftovers.
    pub(super) fn unexplained(&self) -> impl Iterator<Item = (&FailedPass, &Failure)> {
        let last = self.last_if_failing().into_iter();
        let failures = last.flat_map(|pass| pass.failures.iter().map(move |failure| (pass, failure)));
        failures.filter(|(_, failure)| !failure.is_among(&self.leftovers))
    }

    /// Returns the unexplained failures for which the system is to blame.
    fn lasting(&self) -> impl Iterator<Item = (&FailedPass, &Failure)> {
        self.unexplained().filter(|(_, failure)| !self.doubtful.contains(&failure.test))
    }

    /// Returns whether the test with this short name is set aside, or one of its namesakes or subtests.
    pub fn has_set_aside(&self, test: &str) -> bool {
        self.baseline.failing.iter().chain(&self.leftovers).any(|full_name| contains_name(full_name, test))
    }

    /// Returns a message if a pass with this `ending` does not prove a recovery although it names no new
    /// failure, for example because it has executed fewer tests than the passes without faults.
    pub fn shortfall(&self, ending: Ending) -> Option<String> {
        let usual = self.baseline.ending?;
        if ending.executed < usual.executed {
            return Some(format!(
                "it ran {} tests without faults, but only {} after the repair; let tests fail instead of being skipped",
                usual.executed, ending.executed
            ));
        }
        if ending.code == 0 && ending.failed > usual.failed {
            return Some(
                "after the repair it exits with 0, but reports failed tests; pass on the exit code of the tests".to_owned(),
            );
        }
        if let Some(pass) = &self.recovery
            && let Some(test) = self.passed_before.difference(&pass.passed).next()
        {
            return Some(format!(
                "{test} passed without faults, but not after the repair; let it fail instead of being skipped"
            ));
        }
        if ending.code != 0 && ending.failed == 0 {
            return Some(
                "the tests that are set aside may hide another failure, because their runner has written no report \
                 and counts no failures; use `go test -json`, or fix or deselect these tests"
                    .to_owned(),
            );
        }
        if ending.code != 0 && !self.is_still_failing && ending.has_other_lines(usual) {
            return Some(format!(
                "the tests that are set aside may hide another failure, because the output differs from {USUAL_OUTPUT}; fix or \
                 deselect these tests"
            ));
        }
        None
    }

    /// Returns the evidence that each test that passed before the faults passes again, or what is missing.
    fn recovery_evidence(&self) -> Result<String, String> {
        const REMEDY: &str = "let tests use new ids, or clean up first";
        if let Some((pass, failure)) = self.unexplained().next() {
            let file = pass.file.as_deref().unwrap_or(FOLDER);
            let what = if failure.test == UNNAMED { "it" } else { &failure.test };
            return Err(format!(
                "{what} fails after the repair, and an interrupted pass may be to blame or not; see {file}, and {REMEDY}"
            ));
        }
        if let Some(last) = self.last_if_failing() {
            if !last.has_successes {
                return Err(format!("no test is left to show a recovery; {REMEDY}"));
            }
            return match self.shortfall(last.ending) {
                Some(why) => Err(why),
                None => Ok("all but those that are set aside".to_owned()),
            };
        }

        let pass = self.recovery.as_ref().ok_or("no pass has ended after the repair")?;
        if let Some(why) = self.shortfall(pass.ending) {
            return Err(why);
        }
        let mut evidence = match pass.number {
            1 => "in the first pass after the repair".to_owned(),
            number => {
                format!("only after {:.1} s, in pass {number} after the repair", pass.delay_in_seconds())
            }
        };
        if pass.hides_skipped_tests {
            evidence += "; without -v, Go does not report skipped tests";
        }
        if pass.ending.code != 0 {
            evidence +=
                "; while tests are set aside, a further failure shows only by its output or its exit code";
        }
        Ok(evidence)
    }

    /// Adds to the report of the suite whether it has shown a recovery. Without that, it is not valid.
    pub fn with_recovery(&self, mut report: Report) -> Report {
        if let Some(usual) = self.baseline.ending
            && usual.executed > 0
        {
            report = report.measure(EXECUTED, usual.executed);
        }
        if self.lasting().next().is_some() {
            return report;
        }
        match self.recovery_evidence() {
            Ok(evidence) => report.measure(RECOVERED, evidence),
            Err(why) => {
                if report.verdict == Verdict::Valid {
                    report.verdict = Verdict::Unknown;
                    report.summary = format!("{why}{}", self.remarks());
                }
                report.measure(NOT_RECOVERED, why)
            }
        }
    }

    /// Names the tests that are set aside, as the end of a summary.
    pub fn remarks(&self) -> String {
        let groups = [
            (&self.baseline.failing, "failing without faults"),
            (&self.leftovers, "failing on what an interrupted pass left behind"),
        ];
        let named = groups.iter().filter(|(tests, _)| !tests.is_empty()).map(|(tests, why)| {
            let names: Vec<&str> = tests.iter().map(String::as_str).collect();
            format!("; set aside as {why}: {}", names.join(", "))
        });
        named.collect()
    }

    /// Names an excused failure, as the end of a summary.
    fn remark_on_excused(&self) -> String {
        let names = self.excused();
        let Some(first) = names.first() else { return String::new() };

        let others = if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
        format!("; --expect recovery excuses {first}{others} by a likely outage; see {FOLDER}/")
    }

    /// Returns one anomaly for each distinct failure (by test and kind) that no longer occurs in the last
    /// pass.
    fn anomalies_during_faults(&self, history: &History) -> Vec<Anomaly> {
        let mut named = BTreeSet::new();
        if let Some(last) = self.last_if_failing() {
            named.extend(last.failures.iter().map(|failure| (&failure.test, &failure.kind)));
        }

        let sequel = "If the suite need not pass during faults, use --expect recovery.";
        let mut anomalies = Vec::new();
        for pass in &self.failed {
            for failure in &pass.failures {
                if named.insert((&failure.test, &failure.kind)) {
                    let faults = faults_between(history, pass.begin, pass.end);
                    anomalies.push(pass.anomaly(failure, DURING, [sequel, ""], faults, history));
                }
            }
        }
        anomalies
    }

    /// Returns an anomaly for each test that has failed without an outage.
    fn anomalies_of_wrong_results(&self, history: &History) -> Vec<Anomaly> {
        let sequel = "The test met no outage: each of its requests was answered without an error. It passes without \
                      faults, so it has seen a wrong result, or does not wait for background work.";
        let anomalies = self.wrong_results().into_iter().map(|(pass, failure)| {
            pass.anomaly(
                failure,
                DURING,
                [sequel, ""],
                faults_between(history, pass.begin, pass.end),
                history,
            )
        });
        anomalies.collect()
    }

    /// Returns the line that says since when a test fails in this way, unless no fault has come after that.
    fn beginning_of(&self, failure: &Failure, history: &History) -> Option<String> {
        let mut latest_first = self.failed.iter().rev();
        let last = latest_first.next()?;
        let streak = latest_first.zip(1..).take_while(|(pass, distance)| {
            pass.number + distance == last.number && pass.failures.iter().any(|other| other.is_like(failure))
        });
        let (first, _) = streak.last()?;
        let [until_then, all] = [first, last].map(|pass| faults_between(history, Time::ZERO, pass.end));
        (until_then != all).then(|| explanation::beginning(first, history))
    }

    /// Returns the report of the suite; `None` if no pass has failed.
    pub fn report(&self, check: &Check, history: &History) -> Option<Report> {
        let last = self.failed.last()?;
        let remarks = self.remarks();
        let tries = self.failed.iter().filter(|pass| pass.is_after_repair).count();
        let sequel =
            format!("All faults were repaired by then, and {tries} of {tries} passes have failed since.");
        let all_faults = faults_between(history, Time::ZERO, last.end);

        let mut anomalies = Vec::new();
        for (pass, failure) in self.lasting() {
            let beginning = self.beginning_of(failure, history).unwrap_or_default();
            anomalies.push(pass.anomaly(failure, AFTER, [&sequel, &beginning], all_faults.clone(), history));
        }
        let is_broken = !anomalies.is_empty();
        if check.expects_recovery {
            anomalies.extend(self.anomalies_of_wrong_results(history));
        } else {
            anomalies.extend(self.anomalies_during_faults(history));
        }

        let first = self.failed[0].end;
        let summary = if is_broken {
            format!("still broken after the repair; it first failed at {first}{remarks}")
        } else if check.expects_recovery && !anomalies.is_empty() {
            format!("a test has failed although it met no outage{remarks}")
        } else if self.recovery_evidence().is_err() {
            format!("first failed at {first} during a fault, and its recovery is unknown{remarks}")
        } else {
            let delay = match &self.recovery {
                Some(pass) if pass.number > 1 => {
                    format!(" {:.1} s after the repair", pass.delay_in_seconds())
                }
                _ => String::new(),
            };
            format!("first failed at {first} during a fault, then recovered{delay}{remarks}")
        };
        if !anomalies.is_empty() {
            return Some(Report::invalid(&check.name, summary, anomalies));
        }
        if let Some(why) = self.why_undecided() {
            return Some(Report::unknown(&check.name, why + &remarks));
        }
        let report = Report::valid(&check.name, summary + &self.remark_on_excused());
        let outage = self.failed[0].failures.first().and_then(|failure| failure.outage.as_deref());
        Some(report.measure(EXCUSED, outage.unwrap_or("no answer")))
    }
}
