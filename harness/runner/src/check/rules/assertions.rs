//! Reads the assertions that processes have written with the libraries of Antithesis.
//!
//! The Antithesis SDKs write each assertion as a JSON record into a file. An `always` assertion fails if it
//! is evaluated with a false condition, and an unreachable one fails if it is reached. Each message with a
//! failure becomes one anomaly. A `sometimes` assertion that has never held is only listed in the summary.

use super::finding::{AFTERMATH, anomaly, faults_between};
use crate::backends::sim_servers::ASSERTION_TIMES;
use crate::store::files;
use checkers::Report;
use history::{History, NodeId, Phase, Time};
use linux::virtual_time::AssertionTimes;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use systems::assertions::OF_CLIENTS;
use systems::supervisor::ASSERTIONS_FOLDER;

/// The largest number of characters that are shown of the details of an assertion.
const LONGEST_DETAILS: usize = 1_000;
/// The size in bytes at which a record of many lines stops growing.
const LONGEST_RECORD: usize = 16 << 20;

#[derive(Deserialize)]
struct Line {
    antithesis_assert: Assertion,
}

#[derive(Deserialize)]
struct Assertion {
    /// Whether it was evaluated; if not, the line only says that it exists.
    hit: bool,
    /// False for code that need not, or must not, be reached.
    must_hit: bool,
    assert_type: String,
    message: String,
    condition: bool,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    details: Value,
}

impl Assertion {
    fn has_failed(&self) -> bool {
        let is_violated = if self.assert_type == "reachability" {
            !self.must_hit
        } else {
            self.assert_type == "always" && !self.condition
        };
        self.hit && is_violated
    }

    /// Returns whether it has held, or need not be reached.
    fn is_met(&self) -> bool {
        self.hit && (self.condition || self.assert_type != "sometimes") || !self.must_hit
    }

    fn explanation(&self, node: &str, time: Option<Time>) -> String {
        let time = time.map(|time| format!(" at {time}")).unwrap_or_default();
        let place = self.location["file"]
            .as_str()
            .map(|file| format!(" in {file}, line {},", self.location["begin_line"]));
        let details: String = self.details.to_string().chars().take(LONGEST_DETAILS).collect();
        format!("The assertion{} has failed on {node}{time}. Details: {details}", place.unwrap_or_default())
    }
}

/// One failure of an assertion. The order of the fields is the order in which failures are sorted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    /// Only the simulator knows when an assertion was written.
    time: Option<Time>,
    message: String,
    explanation: String,
}

impl Failure {
    /// Returns the anomaly, with the faults that were in force shortly before it.
    fn into_anomaly(self, history: &History) -> checkers::Anomaly {
        let faults = match self.time {
            Some(time) => faults_between(history, time - AFTERMATH, time),
            None => Vec::new(),
        };
        anomaly(&self.message, self.explanation, faults)
    }
}

/// Returns when the record at this offset of a file was written.
fn time_of(times: &AssertionTimes, file: &Path, offset: u64, history: &History) -> Option<Time> {
    let (_, since_main_phase) = times.get(file)?.range(..=offset).next_back()?;
    let main_phase = history.began(Phase::Main)?;
    Some(Time(main_phase.0.saturating_add_signed(*since_main_phase)))
}

/// Checks the assertions of all `nodes` of the run in this directory. Each that has failed is an anomaly with
/// its message as name.
///
/// # Errors
/// If a file cannot be read, or there is no assertion although the check `is_requested`.
pub fn check(
    name: &str,
    run: &Path,
    nodes: u16,
    history: &History,
    is_requested: bool,
) -> Result<Report, String> {
    let times: AssertionTimes = files::optional_json(run, ASSERTION_TIMES).unwrap_or_default();

    let mut failed = Vec::new();
    // By message: whether the assertion has held, or need not have been reached.
    let mut is_met = BTreeMap::<String, bool>::new();
    let mut is_any_evaluated = false;
    for (node, folder) in folders(run, nodes) {
        let read = visit_assertions(run, &folder, |assertion, file, offset| {
            is_any_evaluated |= assertion.hit;
            *is_met.entry(assertion.message.clone()).or_default() |= assertion.is_met();
            if assertion.has_failed() {
                let is_of_client =
                    file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(OF_CLIENTS));
                let time = time_of(&times, file, offset, history);
                let explanation = assertion.explanation(if is_of_client { "a client" } else { &node }, time);
                failed.push(Failure { time, message: assertion.message, explanation });
            }
        });
        read.map_err(|error| format!("cannot read {}: {error}", run.join(folder).display()))?;
    }
    if is_met.is_empty() && !is_requested {
        return Ok(Report::valid(name, "the services have written none"));
    }
    if !is_any_evaluated && is_requested {
        return Err("no process has evaluated an assertion of a library of Antithesis".to_owned());
    }

    // Of each assertion, only the first failure is shown. Failures without a time come last.
    failed.sort();
    failed.sort_by_key(|failure| failure.time.is_none());
    let mut shown = BTreeSet::new();
    failed.retain(|failure| shown.insert(failure.message.clone()));

    let unmet: Vec<String> =
        is_met.iter().filter(|(_, is_met)| !**is_met).map(|(message, _)| format!("{message:?}")).collect();
    let unmet = if unmet.is_empty() { String::new() } else { format!("; never held: {}", unmet.join(", ")) };
    let summary = format!("{} of {} assertions failed{unmet}", failed.len(), is_met.len());
    let anomalies: Vec<_> = failed.into_iter().map(|failure| failure.into_anomaly(history)).collect();
    Ok(if anomalies.is_empty() {
        Report::valid(name, summary)
    } else {
        Report::invalid(name, summary, anomalies)
    })
}

/// Returns for the message of each assertion of a run whether it has ever held; nothing if the run has none.
pub fn held(run: &Path, nodes: u16) -> BTreeMap<String, bool> {
    let mut held = BTreeMap::<String, bool>::new();
    for (_, folder) in folders(run, nodes) {
        let _missing = visit_assertions(run, &folder, |assertion, _, _| {
            *held.entry(assertion.message.clone()).or_default() |= assertion.is_met();
        });
    }
    held
}

/// Returns whether a process in one of these directories has reported that the system is ready for tests.
pub fn is_set_up(run: &Path, directories: &[PathBuf]) -> bool {
    for directory in directories {
        for name in files::list(run, directory.join(ASSERTIONS_FOLDER)).unwrap_or_default() {
            let Ok(file) = files::open_large(run, name) else { continue };
            if records(files::lines(file)).map_while(Result::ok).any(|record| record.completes_setup()) {
                return true;
            }
        }
    }
    false
}

/// Returns the name of each node, and of each simulated service that is no node, with the folder of its
/// assertions in the run directory.
fn folders(run: &Path, nodes: u16) -> Vec<(String, PathBuf)> {
    let mut folders = Vec::new();
    for node in NodeId::all(nodes) {
        folders.push((node.to_string(), format!("nodes/n{}/{ASSERTIONS_FOLDER}", node.0).into()));
    }
    for directory in files::list(run, "nodes").unwrap_or_default() {
        let Some(service) = directory.to_str().and_then(|path| path.strip_prefix("nodes/service-")) else {
            continue;
        };
        let folder = directory.join(ASSERTIONS_FOLDER);
        if run.join(&folder).exists() {
            folders.push((service.to_owned(), folder));
        }
    }
    folders
}

/// Calls `visit` with each assertion in the files of a folder, its file and its offset. Other records are
/// events of other kinds, or were cut off by a kill.
fn visit_assertions(
    run: &Path,
    folder: &Path,
    mut visit: impl FnMut(Assertion, &Path, u64),
) -> io::Result<()> {
    // A node that has never started has no folder.
    if !run.join(folder).exists() {
        return Ok(());
    }
    for name in files::list(run, folder)? {
        for record in records(files::lines(files::open_large(run, &name)?)) {
            let Record { offset, json } = record?;
            if let Ok(Line { antithesis_assert }) = serde_json::from_slice(&json) {
                visit(antithesis_assert, &name, offset);
            }
        }
    }
    Ok(())
}

/// One JSON value in a file of assertions.
struct Record {
    /// The offset of its last line.
    offset: u64,
    json: Vec<u8>,
}

impl Record {
    fn completes_setup(&self) -> bool {
        serde_json::from_slice::<Value>(&self.json)
            .is_ok_and(|event| event["antithesis_setup"]["status"] == "complete")
    }
}

/// Joins lines into records. Old versions of the library for Python write each record on many lines, of which
/// only the first and the last are not indented.
#[derive(Default)]
struct RecordJoiner {
    next_offset: u64,
    /// The lines so far of a record that has many.
    begun: Vec<u8>,
}

impl RecordJoiner {
    /// Returns the record that this line completes.
    fn add(&mut self, line: Vec<u8>) -> Option<Record> {
        let offset = self.next_offset;
        self.next_offset += line.len() as u64;
        if !line.ends_with(b"\n") {
            self.next_offset += 1;
        }

        match line.trim_ascii_end() {
            b"{" => self.begun = line,
            b"}" => return Some(Record { offset, json: [std::mem::take(&mut self.begun), line].concat() }),
            [b' ' | b'\t', ..] if (1..LONGEST_RECORD).contains(&self.begun.len()) => self.begun.extend(line),
            _ => return Some(Record { offset, json: line }),
        }
        None
    }
}

fn records(lines: impl Iterator<Item = io::Result<Vec<u8>>>) -> impl Iterator<Item = io::Result<Record>> {
    let mut joiner = RecordJoiner::default();
    lines.filter_map(move |line| match line {
        Ok(line) => joiner.add(line).map(Ok),
        Err(error) => Some(Err(error)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::Verdict;
    use serde_json::json;
    use std::fs;

    fn report(assertions: &[(&str, bool, bool, bool)], is_indented: bool) -> Result<Report, String> {
        let run = tempfile::tempdir().unwrap();
        let folder = run.path().join("nodes/n1").join(ASSERTIONS_FOLDER);
        fs::create_dir_all(&folder).unwrap();
        let line = |(kind, hit, must_hit, condition): &(&str, bool, bool, bool)| {
            let fields = json!({"assert_type": kind, "message": kind, "hit": hit, "must_hit": must_hit, "condition": condition});
            let record = json!({"antithesis_assert": fields});
            if is_indented { format!("{record:#}\n") } else { format!("{record}\n") }
        };
        let lines: String = assertions.iter().map(line).collect();
        fs::write(folder.join("1.jsonl"), format!("{{\"antithesis_sdk\":{{}}}}\n{lines}{{\"antithesis_ass"))
            .unwrap();
        check("assertions", run.path(), 1, &History::new(), true)
    }

    #[test]
    fn only_an_evaluated_assertion_that_must_always_hold_can_fail() {
        let held = ("always", true, true, true);
        for (other, verdict, summary) in [
            (("always", true, true, false), Verdict::Invalid, "1 of 1 assertions failed"),
            (("reachability", true, false, false), Verdict::Invalid, "1 of 2 assertions failed"),
            (("reachability", false, false, false), Verdict::Valid, "0 of 2 assertions failed"),
            (("reachability", true, true, true), Verdict::Valid, "0 of 2 assertions failed"),
            (("always", false, true, false), Verdict::Valid, "0 of 1 assertions failed"),
            (
                ("sometimes", true, true, false),
                Verdict::Valid,
                "0 of 2 assertions failed; never held: \"sometimes\"",
            ),
        ] {
            assert_eq!(report(&[other, held], true), report(&[other, held], false));
            let report = report(&[other, held], false).unwrap();
            assert_eq!((report.verdict, &*report.summary), (verdict, summary), "{other:?}");
        }
        assert!(
            report(&[("always", false, true, false)], false)
                .unwrap_err()
                .contains("no process has evaluated")
        );
    }
}
