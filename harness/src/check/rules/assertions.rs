//! Reads the assertions that processes have written with the libraries of Antithesis.

use super::finding::{AFTERMATH, anomaly, faults_between};
use crate::backends::sim_servers::ASSERTION_TIMES;
use crate::store::files;
use checkers::Report;
use history::{History, NodeId, Phase, Time};
use linux::virtual_time::internal::AssertionTimes;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use systems::assertions::OF_CLIENTS;
use systems::supervisor::ASSERTIONS_FOLDER;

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
        self.hit
            && if self.assert_type == "reachability" {
                !self.must_hit
            } else {
                self.assert_type == "always" && !self.condition
            }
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
        let details: String = self.details.to_string().chars().take(1_000).collect();
        format!("The assertion{} has failed on {node}{time}. Details: {details}", place.unwrap_or_default())
    }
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
    let times = files::optional(files::read(run, ASSERTION_TIMES))
        .and_then(|it| serde_json::from_slice::<AssertionTimes>(&it).ok());
    let time_of = |file: &Path, offset| {
        let (_, since) = times.as_ref()?.get(file)?.range(..=offset).next_back()?;
        Some(Time(history.began(Phase::Main)?.0.saturating_add_signed(*since)))
    };

    // By message: whether the assertion has held, or need not have been reached.
    let mut failed = Vec::new();
    let mut is_met = BTreeMap::<String, bool>::new();
    let mut evaluated = 0;
    for (node, folder) in folders(run, nodes) {
        let read = for_each(run, &folder, |assertion, file, offset| {
            evaluated += usize::from(assertion.hit);
            *is_met.entry(assertion.message.clone()).or_default() |= assertion.is_met();
            if assertion.has_failed() {
                let is_of_client =
                    file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(OF_CLIENTS));
                let time = time_of(file, offset);
                failed.push((
                    time,
                    assertion.message.clone(),
                    assertion.explanation(if is_of_client { "a client" } else { &node }, time),
                ));
            }
        });
        read.map_err(|error| format!("cannot read {}: {error}", run.join(folder).display()))?;
    }
    if is_met.is_empty() && !is_requested {
        return Ok(Report::valid(name, "the services have written none"));
    }
    if evaluated == 0 && is_requested {
        return Err("no process has evaluated an assertion of a library of Antithesis".to_owned());
    }

    // Of each assertion, only the first failure is shown.
    let mut shown = std::collections::BTreeSet::new();
    failed.sort();
    failed.sort_by_key(|(time, ..)| time.is_none());
    failed.retain(|(_, message, _)| shown.insert(message.clone()));
    let faults = |time: Time| faults_between(history, Time::ZERO + time.since(Time::ZERO + AFTERMATH), time);

    let unmet: Vec<String> =
        is_met.iter().filter(|(_, is_met)| !**is_met).map(|(message, _)| format!("{message:?}")).collect();
    let unmet = if unmet.is_empty() { String::new() } else { format!("; never held: {}", unmet.join(", ")) };
    let summary = format!("{} of {} assertions failed{unmet}", failed.len(), is_met.len());
    let anomalies: Vec<_> = failed
        .into_iter()
        .map(|(time, message, story)| anomaly(&message, story, time.into_iter().flat_map(faults)))
        .collect();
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
        let _missing =
            for_each(run, &folder, |it, _, _| *held.entry(it.message.clone()).or_default() |= it.is_met());
    }
    held
}

/// Returns whether a process in one of these directories has reported that the system is ready for tests.
pub fn is_set_up(run: &Path, directories: &[PathBuf]) -> bool {
    let names = directories.iter().flat_map(|it| files::list(run, it.join(ASSERTIONS_FOLDER))).flatten();
    let mut lines = names
        .flat_map(|name| files::open_large(run, name))
        .flat_map(|file| records(files::lines(file)).map_while(Result::ok));
    lines.any(|(_, line)| {
        serde_json::from_slice::<Value>(&line).is_ok_and(|it| it["antithesis_setup"]["status"] == "complete")
    })
}

/// Returns the folders with assertions, from the run directory: that of each node, and of each simulated
/// service that is none.
fn folders(run: &Path, nodes: u16) -> Vec<(String, PathBuf)> {
    let of_node = |node: NodeId| (node.to_string(), format!("nodes/n{}/{ASSERTIONS_FOLDER}", node.0).into());
    let of_service = |directory: PathBuf| {
        let name = directory.to_str()?.strip_prefix("nodes/service-")?;
        let folder = directory.join(ASSERTIONS_FOLDER);
        if run.join(&folder).exists() { Some((name.to_owned(), folder)) } else { None }
    };
    let services = files::list(run, "nodes").into_iter().flatten().filter_map(of_service);
    NodeId::all(nodes).into_iter().map(of_node).chain(services).collect()
}

/// Passes on the assertions in all files of a node, each with its file and offset. Other lines are events of
/// other kinds, or were cut off by a kill.
fn for_each(run: &Path, folder: &Path, mut visit: impl FnMut(Assertion, &Path, u64)) -> io::Result<()> {
    // A node that has never started has no folder.
    for name in if run.join(folder).exists() { files::list(run, folder)? } else { Vec::new() } {
        for record in records(files::lines(files::open_large(run, &name)?)) {
            let (offset, text) = record?;
            if let Ok(Line { antithesis_assert }) = serde_json::from_slice(&text) {
                visit(antithesis_assert, &name, offset);
            }
        }
    }
    Ok(())
}

/// Returns the records of a file, each with the offset of its last line. Old versions of the library for
/// Python write each record on many lines, of which only the first and the last are not indented.
fn records(
    lines: impl Iterator<Item = io::Result<Vec<u8>>>,
) -> impl Iterator<Item = io::Result<(u64, Vec<u8>)>> {
    const LONGEST: usize = 16 << 20;
    let mut end = 0;
    let mut begun = Vec::new();
    let mut add = move |line: Vec<u8>| {
        let offset = end;
        end += line.len() as u64 + u64::from(!line.ends_with(b"\n"));
        match line.trim_ascii_end() {
            b"{" => begun = line,
            b"}" => return Some((offset, [std::mem::take(&mut begun), line].concat())),
            [b' ' | b'\t', ..] if (1..LONGEST).contains(&begun.len()) => begun.extend(line),
            _ => return Some((offset, line)),
        }
        None
    };
    lines.filter_map(move |line| line.map(&mut add).transpose())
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
