//! Explains the failure of a test: its traceback, its requests beside the faults, and what the nodes logged.

use super::super::finding::{anomaly, faults_between};
use super::failures::Failure;
use super::log::FailedPass;
use checkers::Anomaly;
use history::wording::{joined, shortened};
use history::{History, Time};
use std::fmt::Write as _;

/// How the explanation of each failure of a command begins.
pub const OF_SUITE: &str = "The command ran from";
/// What precedes the last line of the command's output in such an explanation.
pub const LAST_LINE: &str = "Its last line: ";
/// How each line of such an explanation begins that quotes the log of a node.
pub const OF_NODE_LOG: &str = "Meanwhile, ";
/// The line after the traceback with which the requests begin.
pub const OF_REQUESTS: &str = "Its requests, beside the faults:";
/// How the line begins that says since when a test fails.
pub const OF_BEGINNING: &str = "It has failed since ";
/// The largest number of nodes whose logs are quoted.
const QUOTED_NODES: usize = 3;
/// How many injections and repairs are named before a failure, and how many characters of each.
const NAMED_FAULTS: usize = 4;
const LONGEST_FAULT: usize = 120;

impl FailedPass {
    /// Returns the anomaly for one of its failures. `sequel` is the second sentence of the explanation,
    /// `remark` a further line or nothing, and `faults` are the events that it cites.
    pub(super) fn anomaly(
        &self,
        failure: &Failure,
        when: &str,
        [sequel, remark]: [&str; 2],
        faults: Vec<usize>,
        history: &History,
    ) -> Anomaly {
        let FailedPass { begin, end, status, last_line, .. } = self;
        let mut story = format!("{OF_SUITE} {begin} to {end}, and ended with {status}. {sequel}");
        if let Some(file) = &self.file {
            let _ = write!(story, " Its whole output is in {file} in the run directory.");
        }
        let _ = writeln!(story, "\n{}", textwrap::indent(&failure.traceback, "    "));
        story += &requests_beside_faults(failure, *end, history);
        story += remark;
        for (node, line) in self.node_errors.iter().take(QUOTED_NODES) {
            let _ = writeln!(story, "{OF_NODE_LOG}{node} logged: {line}");
        }
        story.extend([LAST_LINE, last_line]);

        let kind = if failure.kind.is_empty() { status } else { &failure.kind };
        anomaly(&format!("{} [{kind}; {when}]", failure.test), story, faults)
    }
}

/// Returns the last injections and repairs between two times.
fn last_faults(history: &History, begin: Time, end: Time) -> Vec<(Time, String)> {
    let mut events = faults_between(history, begin, end);
    events.sort_unstable();
    events.dedup();
    let mut entries: Vec<_> = events.iter().filter_map(|event| history.entries().get(*event)).collect();
    entries.retain(|entry| entry.time <= end);
    let last = &entries[entries.len().saturating_sub(NAMED_FAULTS)..];
    last.iter().map(|entry| (entry.time, shortened(&entry.event, LONGEST_FAULT))).collect()
}

fn requests_beside_faults(failure: &Failure, end: Time, history: &History) -> String {
    let Some((begin, _)) = failure.requests.first() else { return String::new() };
    let mut lines = [last_faults(history, *begin, end), failure.requests.clone()].concat();
    lines.sort_by_key(|(time, _)| *time);
    let lines = lines.iter().map(|(time, text)| format!("    {:>9}  {text}\n", time.to_string()));
    format!("{OF_REQUESTS}\n{}", lines.collect::<String>())
}

/// Returns the line that names the faults before the `first` of the passes in which a test keeps failing.
pub(super) fn beginning(first: &FailedPass, history: &History) -> String {
    let faults = last_faults(history, Time::ZERO, first.end);
    let faults = joined(faults.iter().map(|(time, text)| format!("{time} {text}")), "; ");
    format!("{OF_BEGINNING}the pass that began at {}. The last faults until then: {faults}\n", first.begin)
}
