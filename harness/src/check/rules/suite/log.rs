//! The failed passes of a suite in one run, and the verdict that follows from them.
//!
//! A failure either came during a fault, and the system then recovered, or it is still there after the repair. The name of its anomaly
//! has all that tells it from others: `TEST [KIND; WHEN]`. Users' known findings contain these names.

use super::super::finding::{anomaly, faults_between};
use super::failures::{self, CONNECTION_ERROR, Failure, UNNAMED};
use crate::check::fault_results::FaultAttempt;
use crate::check::signs::masked;
use crate::spec::rules::Check;
use crate::spec::suite::Baseline;
use crate::store::files;
use checkers::{Anomaly, Report};
use history::{History, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The folder of a run with the outputs of failed passes, and the file in it with the log of the command after `--`.
pub const FOLDER: &str = "suite";
pub const FILE: &str = "suite/passes.json";
/// How the explanation of each failure of a command begins, and what precedes the last line of its output there.
pub const OF_SUITE: &str = "The command ran from";
const LAST_LINE: &str = "Its last line: ";
const DURING: &str = "during a fault";
const AFTER: &str = "after the repair";
/// What a test says if the object that it wants to create is still there.
const OF_LEFTOVERS: [&str; 7] = [
    "already exist",
    "duplicate key",
    "duplicate entry",
    "uniqueviolation",
    "unique constraint",
    "409 ==",
    "conflict",
];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SuiteLog {
    pub baseline: Baseline,
    pub failed: Vec<FailedPass>,
    /// Whether the last pass of the run is the last of these.
    pub is_still_failing: bool,
    /// The tests that fail because of what an interrupted pass has left behind.
    pub leftovers: BTreeSet<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FailedPass {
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
}

impl FailedPass {
    /// Reads the status of a command in the first line of a text, and its output in the others.
    pub fn new(text: &str, (begin, end): (Time, Time)) -> FailedPass {
        let (status, output) = text.split_once('\n').unwrap_or((text, ""));
        FailedPass {
            begin,
            end,
            is_after_repair: false,
            status: status.to_owned(),
            last_line: failures::last_line(output).chars().take(1_000).collect(),
            has_successes: super::has_successes(output),
            file: None,
            failures: failures::read(output),
        }
    }

    fn anomaly(&self, failure: &Failure, when: &str, sequel: &str, faults: Vec<usize>) -> Anomaly {
        let FailedPass { begin, end, status, last_line, .. } = self;
        let file = self.file.as_ref().map(|it| format!(" Its whole output is in {it} in the run directory."));
        let story = format!(
            "{OF_SUITE} {begin} to {end}, and ended with {status}. {sequel}{}\n{}\n{LAST_LINE}{last_line}",
            file.unwrap_or_default(),
            textwrap::indent(&failure.traceback, "    ")
        );
        let kind = if failure.kind.is_empty() { status } else { &failure.kind };
        anomaly(&format!("{} [{kind}; {when}]", failure.test), story, faults)
    }
}

/// Returns the test and the rest of the name of an anomaly, if it is the failure of a suite.
fn parts(name: &str) -> Option<(&str, &str)> {
    let is_failure = [DURING, AFTER].iter().any(|when| name.ends_with(&format!("; {when}]")));
    name.split_once(" [").filter(|_| is_failure)
}

/// Returns whether a name or a symptom is that of a test which could not reach the system during a fault.
pub fn is_outage(name: &str) -> bool {
    parts(name).is_some_and(|(_, rest)| rest == format!("{CONNECTION_ERROR}; {DURING}]"))
}

/// Returns whether a name or a symptom is that of a test which still fails after the repair.
pub fn is_lasting(name: &str) -> bool {
    name.ends_with(&format!("; {AFTER}]"))
}

/// Returns the messages by which version 417a6f0d may have known the failure of a suite: its test, or else its last line. Returns
/// `None` for other anomalies.
pub fn earlier_messages(Anomaly { name, story, .. }: &Anomaly) -> Option<[String; 2]> {
    let (test, last_line) = (parts(name)?.0, story.rsplit_once(LAST_LINE)?.1);
    Some([test.split([' ', '(']).next().unwrap_or(test).to_owned(), masked(last_line, &["0", "1"])])
}

impl SuiteLog {
    pub fn read(run: &Path) -> Option<SuiteLog> {
        serde_json::from_slice(&files::optional(files::read(run, FILE))?).ok()
    }

    /// Returns the failures of the last pass, which came after the repair.
    fn lasting(&self) -> impl Iterator<Item = (&FailedPass, &Failure)> {
        let last = self.failed.last().filter(|_| self.is_still_failing).into_iter();
        last.flat_map(|pass| pass.failures.iter().map(move |it| (pass, it)))
            .filter(|(_, it)| !self.leftovers.contains(&it.test))
    }

    /// Returns whether data of an interrupted pass could explain a lasting failure. It cannot make a server unreachable.
    pub fn may_have_leftovers(&self) -> bool {
        self.lasting().any(|(_, it)| !it.is_of_connection())
    }

    /// Returns how long each pass had run when the fault came under which it failed.
    pub fn interruptions(&self, faults: &[FaultAttempt]) -> Vec<Duration> {
        let faults =
            || faults.iter().filter(|it| it.result != "skipped" && it.label() != history::internal::HOLD);
        let moment = |pass: &FailedPass| {
            let first = faults().map(|it| it.at).filter(|at| (pass.begin..pass.end).contains(at)).min();
            first.map(|at| at.since(pass.begin))
        };

        // A fault of requests is in force before it hits one, which may be any.
        let under_faults = || self.failed.iter().filter(|pass| !pass.is_after_repair);
        let has_requests = under_faults().count() > 0 && faults().any(|it| it.label() == "request");
        let middle = has_requests.then(|| Duration::from_millis(self.baseline.milliseconds / 2));
        under_faults().filter_map(moment).chain(middle).collect()
    }

    /// Sets aside the tests that go on failing in the same way in a run without faults, whose suite was interrupted.
    pub fn set_aside_like(&mut self, control: &SuiteLog) {
        let of_control = control.failed.last().filter(|_| control.is_still_failing);
        let is_alike = |own: &Failure| {
            of_control
                .iter()
                .flat_map(|it| &it.failures)
                .any(|it| (&it.test, &it.kind) == (&own.test, &own.kind))
        };
        let tests =
            Vec::from_iter(self.lasting().filter(|(_, it)| is_alike(it)).map(|(_, it)| it.test.clone()));
        self.leftovers.extend(tests);
    }

    /// Sets aside the tests that a fault has interrupted, and that now say that their data exists already.
    pub fn set_aside_duplicates(&mut self) {
        let earlier = self.failed.iter().filter(|pass| !pass.is_after_repair).flat_map(|pass| &pass.failures);
        let is_duplicate = |failure: &Failure| {
            let errors = failure
                .traceback
                .lines()
                .filter(|it| it.starts_with("E "))
                .chain([failures::last_line(&failure.traceback)]);
            errors.map(str::to_lowercase).any(|line| OF_LEFTOVERS.iter().any(|it| line.contains(it)))
        };
        let is_leftover = |own: &Failure| {
            is_duplicate(own) && earlier.clone().any(|it| it.test == own.test && !is_duplicate(it))
        };
        let tests =
            Vec::from_iter(self.lasting().filter(|(_, it)| is_leftover(it)).map(|(_, it)| it.test.clone()));
        self.leftovers.extend(tests);
    }

    /// Names the tests that are set aside, as the end of a summary.
    pub fn remarks(&self) -> String {
        let groups = [
            (&self.baseline.failing, "failing without faults"),
            (&self.leftovers, "failing on what an interrupted pass left behind"),
        ];
        let named = groups.iter().filter(|(tests, _)| !tests.is_empty()).map(|(tests, why)| {
            let names = tests.iter().map(|it| if it == UNNAMED { "the whole command" } else { it });
            format!("; set aside as {why}: {}", Vec::from_iter(names).join(", "))
        });
        named.collect()
    }

    /// Returns the failures that `--expect recovery` excuses although they could be wrong results.
    pub fn excused(&self) -> BTreeSet<String> {
        let is_lasting =
            |own: &Failure| self.lasting().any(|(_, it)| (&it.test, &it.kind) == (&own.test, &own.kind));
        let name = |it: &Failure| match (it.test == UNNAMED, it.kind.is_empty()) {
            (true, true) => "a failure without output".to_owned(),
            (true, false) => format!("the failure {:?}", it.kind),
            (false, true) => it.test.clone(),
            (false, false) => format!("{} [{}]", it.test, it.kind),
        };

        let failures = self.failed.iter().flat_map(|pass| &pass.failures);
        failures
            .filter(|it| !it.is_of_connection() && !self.leftovers.contains(&it.test) && !is_lasting(it))
            .map(name)
            .collect()
    }

    /// Names an excused failure, as the end of a summary.
    fn remark_on_excused(&self) -> String {
        let names = self.excused();
        let Some(first) = names.first() else { return String::new() };

        let others = if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { String::new() };
        format!("; --expect recovery excuses {first}{others}, so look for wrong results in {FOLDER}/")
    }

    /// Returns the report of the suite; `None` if no pass has failed.
    pub fn report(&self, check: &Check, history: &History) -> Option<Report> {
        let (last, remarks) = (self.failed.last()?, self.remarks());
        let tries = self.failed.iter().filter(|pass| pass.is_after_repair).count();
        let sequel =
            format!("All faults were repaired by then, and {tries} of {tries} passes have failed since.");
        let all_faults = faults_between(history, Time::ZERO, last.end);
        let mut anomalies = Vec::from_iter(
            self.lasting().map(|(pass, it)| pass.anomaly(it, AFTER, &sequel, all_faults.clone())),
        );
        let is_broken = !anomalies.is_empty();

        let of_last = last.failures.iter().filter(|_| self.is_still_failing);
        let mut named = BTreeSet::from_iter(of_last.map(|it| (&it.test, &it.kind)));
        for pass in self.failed.iter().filter(|_| !check.expects_recovery) {
            for failure in pass.failures.iter().filter(|it| named.insert((&it.test, &it.kind))) {
                let sequel = "If the suite need not pass during faults, use --expect recovery.";
                anomalies.push(pass.anomaly(
                    failure,
                    DURING,
                    sequel,
                    faults_between(history, pass.begin, pass.end),
                ));
            }
        }

        let first = self.failed[0].end;
        let summary = match (is_broken, self.is_still_failing) {
            (true, _) => format!("still broken after the repair; it first failed at {first}{remarks}"),
            (false, true) if !last.has_successes => {
                format!("failed at {first} during a fault, and no test is left to show a recovery{remarks}")
            }
            (false, _) => format!("first failed at {first} during a fault, then recovered{remarks}"),
        };
        Some(match anomalies.is_empty() {
            false => Report::invalid(&check.name, summary, anomalies),
            true if self.is_still_failing && !last.has_successes => {
                Report::unknown(&check.name, summary + "; let tests use new ids, or clean up first")
            }
            true => Report::valid(&check.name, summary + &self.remark_on_excused()),
        })
    }
}
