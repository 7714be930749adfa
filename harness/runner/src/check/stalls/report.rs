//! Explains a stall: since when what has been stuck, and what the nodes were doing.

use super::logs::{self, Log, TellingLine};
use super::{Finding, NAME, Stall};
use crate::store::node_logs::{self, panics};
use checkers::progress::{Class, Suspect};
use checkers::{Anomaly, Report, Verdict, fault_spans};
use history::wording::{joined, shortened};
use history::{History, NodeId};
use linux::virtual_time::{Answer, Request, is_inside};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;

const ENDLESS_RETRIES: &str = "endless retries";
/// What precedes the repeated line of a log in an explanation.
const BEFORE_LINE: &str = " keeps logging:\n    ";
/// What precedes the doubt that remains without that line.
const BEFORE_REST: &str = "\nApart from that, ";
/// The number of nodes whose logs and threads an anomaly shows.
const SHOWN_NODES: usize = 3;

/// How the summary of a report ends if the system is not stuck, but has broken a rule.
const VIOLATED_LATE: &str = "was violated after the history";

/// Returns whether a report shows that the system is stuck, and nothing worse.
pub fn is_only_stuck(report: &Report) -> bool {
    report.checker == NAME && report.verdict == Verdict::Invalid && !report.summary.ends_with(VIOLATED_LATE)
}

impl Finding {
    /// Returns the report, while the nodes still run. `beyond_promise` is a fault of the history from which
    /// the system need not recover, and `run` is the run directory, unless the run has no files.
    pub fn report(mut self, history: &History, beyond_promise: Option<String>, run: Option<&Path>) -> Report {
        let mut what = self.description();
        if matches!(self.stall, Stall::Unshown(_)) {
            return Report::unknown(NAME, what);
        }
        if let Some(exit) = &self.exit {
            let _ = write!(what, "; {}", shortened(exit, 300));
        }

        let unpromised = beyond_promise
            .map(|fault| format!("the system has not promised to recover from \"{fault:.60}\""));
        if let Some(doubt) = unpromised.as_ref().or(self.doubt.as_ref()) {
            let evidence = run.zip(self.nodes.first()).map(|(run, node)| self.evidence(run, *node));
            let evidence = evidence.unwrap_or_default();
            let evidence = evidence.replace("\n    ", " ").replace('\n', ". ");
            return Report::unknown(NAME, format!("{what}; but {doubt}{evidence}"));
        }

        let mut story = match what.strip_prefix("all ") {
            Some(rest) => format!("All {rest}."),
            None => format!("{what}."),
        };
        story += &run.map(|run| self.doings_of_nodes(run)).unwrap_or_default();
        if let Some(rest) = self.rest.take() {
            let _ = write!(story, "{BEFORE_REST}{}", rest.report(history, None, None).summary);
        }
        let anomaly = Anomaly {
            name: self.name(),
            key: None,
            story,
            events: self.events(history),
            circles: Vec::new(),
        };
        Report::invalid(NAME, self.summary(), vec![anomaly])
    }

    fn name(&self) -> String {
        match &self.stall {
            Stall::NotReady(_) => "never ready again".to_owned(),
            Stall::Retrying(..) => ENDLESS_RETRIES.to_owned(),
            Stall::Unfinished(..) => "a change of members never completes".to_owned(),
            Stall::Violated(violation) => violation.property.clone(),
            Stall::Unshown(_) => NAME.to_owned(),
            Stall::Unread { .. } => "writes are never visible again".to_owned(),
            Stall::Failing(suspect) => match &suspect.subject.class {
                Class::Custom(_) => "operations never succeed again".to_owned(),
                class => format!("{class} never succeed again"),
            },
        }
    }

    fn summary(&self) -> String {
        match &self.stall {
            Stall::Failing(suspect) => {
                format!("{} are stuck since {}", suspect.subject, suspect.first_failure.began)
            }
            Stall::Violated(violation) => format!("{} {VIOLATED_LATE}", violation.property),
            _ => format!("not within {} s without a fault", self.calm.as_secs()),
        }
    }

    /// Says what does not work, in one line.
    fn description(&self) -> String {
        let when = format!("{} s after all faults were repaired", self.calm.as_secs());
        match &self.stall {
            Stall::NotReady(node) => format!("{when}, {node} is still not ready"),
            Stall::Retrying(node, _) => format!("{when}, {node} still retries in vain"),
            Stall::Unread { write, read, node, outcome } => format!(
                "all writes at the end of the run, such as \"{}\", were acknowledged in vain: after {} s without a \
                 fault, \"{read}\" through {node} still ends with \"{}\"",
                shortened(write, 100),
                self.calm.as_secs(),
                shortened(outcome, 300)
            ),
            Stall::Unfinished(change, why) => {
                format!("{when}, \"{change}\" was still requested in vain: {}", shortened(why, 400))
            }
            Stall::Failing(suspect) => describe_failures(suspect),
            Stall::Violated(violation) => format!("{when}, {}", violation.story.trim_end_matches('.')),
            Stall::Unshown(why) => format!("it was not seen to work at the end: {}", shortened(why, 300)),
        }
    }

    /// Returns the events of the faults, of the last success, and of the first failure.
    fn events(&self, history: &History) -> Vec<usize> {
        let spans = fault_spans(history);
        let mut events: BTreeSet<usize> =
            spans.iter().filter(|span| !span.is_skipped()).map(|span| span.requested_at).collect();
        if let Stall::Failing(suspect) = &self.stall {
            events.extend(suspect.last_success.iter().flat_map(|success| success.events));
            events.extend(suspect.first_failure.events);
        }
        // The calls of the inquiry have no events.
        events.into_iter().filter(|event| *event < history.len()).collect()
    }

    fn doings_of_nodes(&self, run: &Path) -> String {
        let mut text = traceback(run, &self.nodes).unwrap_or_default();
        let (shown, others) = self.nodes.split_at(self.nodes.len().min(SHOWN_NODES));
        for node in shown {
            text += &self.evidence(run, *node);
        }
        if !others.is_empty() && !text.is_empty() {
            let _ = write!(text, "\nNot shown: {}. See the logs in the run directory.", joined(others, ", "));
        }
        text
    }

    /// Describes what a node logs, and where its threads wait.
    fn evidence(&self, run: &Path, node: NodeId) -> String {
        let preferred = if let Stall::Retrying(_, patterns) = &self.stall { &patterns[..] } else { &[] };
        let mut text = match Log::of(run, node).telling_line(preferred) {
            Some(TellingLine::RepeatedFailure(line)) => format!("\n{node}{BEFORE_LINE}{line}"),
            Some(TellingLine::Last(line)) => format!("\nThe log of {node} ends with:\n    {line}"),
            None => String::new(),
        };
        if is_inside()
            && let Ok(Answer::Waits(threads)) = Request::Waits(node.0).send()
            && !threads.is_empty()
        {
            let _ = write!(text, "\nThe threads of {node} wait here:\n    {}", threads.join("\n    "));
        }
        text
    }
}

fn describe_failures(suspect: &Suspect) -> String {
    let Suspect { subject, first_failure, last_failure, .. } = suspect;
    let calm = match suspect.repaired {
        Some(repaired) => format!("no fault was in force from {repaired} on"),
        None => "there was no fault".to_owned(),
    };
    let outcome = last_failure.failure.as_ref().map(|outcome| shortened(outcome, 300)).unwrap_or_default();
    format!(
        "all {subject} have failed since {}, although {calm}: at {}, \"{}\" through {} still ended with \"{outcome}\"",
        first_failure.began,
        last_failure.ended,
        shortened(&last_failure.call, 100),
        last_failure.node
    )
}

/// Quotes the traceback of a thread that has ended. The `stalled` nodes come first, but they may only be
/// waiting for another node.
fn traceback(run: &Path, stalled: &[NodeId]) -> Option<String> {
    let mut nodes = node_logs::nodes(run);
    nodes.sort_by_key(|node| !stalled.contains(node));
    let found = nodes.into_iter().filter_map(|node| panics::of_dead_thread(run, node));
    let panic = found.min_by_key(|panic| !panic.has_ended_thread())?;
    Some(format!("\n{} has logged this {}:\n    {}", panic.node, panic.kind, panic.lines.join("\n    ")))
}

/// Returns the repeated line of a log, if that is the only evidence of a report.
pub fn retried_line(report: &Report) -> Option<&str> {
    let anomaly = report.anomalies.first()?;
    if report.checker != NAME || anomaly.name != ENDLESS_RETRIES {
        return None;
    }
    let (_, rest) = anomaly.story.split_once(BEFORE_LINE)?;
    rest.lines().next()
}

/// Returns what remains of a report of endless retries if these are usual.
pub fn without_retries(report: &Report) -> Option<Report> {
    let (_, rest) = report.anomalies.first()?.story.rsplit_once(BEFORE_REST)?;
    Some(Report::unknown(NAME, rest.to_owned()))
}

/// Returns whether any of the `nodes` nodes has logged a line like `line` in the second half of a run, when
/// its start was long over.
pub fn is_logged_late(line: &str, run: &Path, history: &History, nodes: u16) -> bool {
    let (Some(first), Some(last)) = (history.entries().first(), history.entries().last()) else {
        return false;
    };
    let middle = first.time + last.time.since(first.time) / 2;
    NodeId::all(nodes)
        .into_iter()
        .any(|node| Log::of(run, node).after(middle).patterns().contains(&logs::pattern(line)))
}
