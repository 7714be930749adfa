//! Decides whether a run with written steps has tested anything: one of a scenario, or of a plan with given
//! operations.
//!
//! Such a run may be as short as its author likes. So the usual demands on the numbers of operations make way
//! for the question whether each step has happened.

mod mistakes;
mod names;

pub use names::Names;

use crate::spec::scenario::{Line, Step, Strength, WrittenLine, meaning_of_failure};
use crate::store::files;
use checkers::coverage::Completion;
use checkers::{Anomaly, Budget, Checker, Report, TornCommit, Verdict};
use history::wording::listed;
use history::{CallKind, CallName, Event, History, Key, Phase, Rng, Time, TimedEvent};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use workloads::Settings;

/// The name of the report.
pub const NAME: &str = "scenario";
/// The name of the file in the run directory with the [`Course`].
pub const FILE: &str = "scenario.json";
/// How the summary of the report begins if a step has not come about.
pub const NOT_TESTED: &str = "not tested";
/// What precedes the likely mistake in the summary of the report.
const BEFORE_MISTAKE: &str = "; likely mistake: ";
/// What precedes the number of the steps of an operation there.
const BEFORE_STEPS: &str = "; the operation had ";
/// The names of the reports that count operations.
const COVERAGE: &str = "coverage";
const OPERATIONS: &str = "operations";
/// The longest search for a serial order of a scenario's transactions.
const ISOLATION_BUDGET: Duration = Duration::from_secs(60);

/// How far a run has followed its scenario.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Course {
    #[serde(default)]
    pub title: Option<String>,
    /// The lines of the file.
    #[serde(default)]
    pub lines: Vec<WrittenLine>,
    /// When each line was first reached, and what it has seen last, by its number.
    #[serde(default)]
    pub began: BTreeMap<usize, Time>,
    #[serde(default)]
    pub seen: BTreeMap<usize, String>,
    /// The line of each of the first calls, by the index of its invocation.
    #[serde(default)]
    pub calls: BTreeMap<usize, usize>,
    /// How each command in the background has ended that has failed, if no step has asked for that.
    #[serde(default)]
    pub unexamined: Vec<Remark>,
    /// The names that explanations use for keys and for nodes, by their numbers.
    #[serde(default)]
    pub keys: BTreeMap<u64, String>,
    #[serde(default)]
    pub node_names: BTreeMap<u16, String>,
    /// The number of times that a command or a condition has met its expectation.
    #[serde(default)]
    pub met: u64,
    /// Whether a step has shown something about the system since the last fault or repair began.
    #[serde(default)]
    pub is_tested_after_faults: bool,
    /// The number of lines with steps, and of those whose steps have all happened.
    pub steps: usize,
    pub taken: usize,
    /// The step that has not come about, if there is one.
    pub stuck: Option<Remark>,
    /// The calls whose outcomes contradict a `must`.
    pub violated: Vec<Remark>,
    /// The nodes that each name stood for at the end.
    pub names: BTreeMap<String, String>,
    pub failover_ms: Option<u64>,
    /// The number of steps of its operation, if it has waited for the end of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation_steps: Option<u32>,
    /// Whether these steps are ticks of a clock, because the target shows no others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ticks: bool,
    pub has_load: bool,
    pub likely_mistake: Option<String>,
    /// The isolation level that the system documents for transactions on registers, if there is one.
    #[serde(default = "crate::stored::isolation_of_scenario")]
    pub isolation: Option<String>,
}

/// What has happened at a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Remark {
    pub line: usize,
    pub step: String,
    pub what: String,
    /// The events of the call, if there is one.
    pub events: Vec<usize>,
}

impl Course {
    /// Reads the course of a run; `None` if it has none.
    pub fn read(run: &Path) -> Option<Course> {
        files::optional_json(run, FILE)
    }

    /// Returns the line that has made the call with this invocation.
    fn line_of_call(&self, invoked: usize) -> Option<usize> {
        self.calls.get(&invoked).copied()
    }

    /// Returns the lines whose calls are part of an anomaly, in the order of these calls.
    pub fn lines_of(&self, anomaly: &Anomaly) -> Vec<usize> {
        let mut lines: Vec<usize> =
            anomaly.events.iter().filter_map(|event| self.line_of_call(*event)).collect();
        lines.dedup();
        lines
    }

    /// Notes what a call, a command or a condition has seen when it met its expectation.
    pub fn note_success(&mut self, line: &Line, seen: String) {
        self.seen.insert(line.number, seen);
        let Some(expectation) = line.expectation() else { return };
        // A command in the background may have ended in any way.
        let is_lenient = expectation.strength == Strength::Implied && line.in_background;
        if !is_lenient && (expectation.is_required() || expectation.needs_success()) {
            self.is_tested_after_faults = true;
            self.met += u64::from(!matches!(line.step, Step::Call { .. }));
        }
    }
}

impl Remark {
    fn text(&self) -> String {
        format!("line {}, `{}`: {}", self.line, self.step, self.what)
    }
}

/// Adds the report on a scenario. `course` is `None` if the run has not stored it.
pub fn conclude(reports: &mut Vec<Report>, course: Option<&Course>, history: &History) {
    let Some(course) = course else {
        reports.push(Report::unknown(NAME, format!("the run has no {FILE}; let it finish")));
        return;
    };
    if !course.has_load
        && let Some(level) = &course.isolation
        && reports.iter().any(|report| report.checker == TornCommit.name())
    {
        let read_of_log = history.ops().find(|op| op.call.kind() == CallKind::Ledger);
        let end = read_of_log.map_or(history.len(), |op| op.invoked);
        reports.extend(isolation(&history.entries()[..end], level));
    }
    if !course.has_load {
        add_torn_commits(reports, history);
    }
    for anomaly in reports.iter_mut().flat_map(|report| &mut report.anomalies) {
        match &course.lines_of(anomaly)[..] {
            [] => {}
            [line] => anomaly.story += &format!("\nThis involves line {line} of the scenario."),
            lines => anomaly.story += &format!("\nThis involves lines {} of the scenario.", listed(lines)),
        }
    }
    if course.stuck.is_some() {
        // These would only list what the missing steps have not done. A stall may explain the stuck step.
        reports.retain(|report| report.verdict != Verdict::Unknown || report.checker == super::stalls::NAME);
    } else if !course.has_load {
        reports.retain(|report| report.checker != COVERAGE && report.checker != OPERATIONS);
        reports.push(coverage(history, missing_in_scenario(course, history)));
    }

    let has_anomaly = reports.iter().any(|report| report.verdict == Verdict::Invalid);
    let mut own = report(course, has_anomaly, history);
    let first = reports.iter().chain([&own]).find_map(|report| report.anomalies.first());
    if let Some(mistake) = first.and_then(|anomaly| mistakes::borne_out(course, anomaly, history)) {
        own.summary += &format!("{BEFORE_MISTAKE}{mistake}");
    }
    reports.push(own);
}

/// Lets a torn commit lead the reports, if it is behind an anomaly of isolation. A checker of isolation would
/// only tell it as a cycle of transactions.
fn add_torn_commits(reports: &mut Vec<Report>, history: &History) {
    let is_of_transactions = |anomaly: &Anomaly| {
        let mut ops = anomaly.events.iter().filter_map(|event| history.invoked_by(*event));
        ops.any(|op| op.call.kind() == CallKind::Txn)
    };
    if reports.iter().any(|report| report.checker == TornCommit.name())
        || !reports.iter().flat_map(|report| &report.anomalies).any(is_of_transactions)
    {
        return;
    }
    let mut torn = TornCommit.check(history, &Budget::new(ISOLATION_BUDGET, usize::MAX));
    torn.anomalies.retain(|anomaly| anomaly.name == TornCommit.name());
    if !torn.anomalies.is_empty() {
        reports.insert(0, torn);
    }
}

/// Checks what the transactions of a commit protocol have read against the documented isolation level. The
/// checkers of the workload `commit` assume no isolation.
fn isolation(events: &[TimedEvent], level: &str) -> Vec<Report> {
    let mut history = History::new();
    for entry in events {
        history.push(entry.time, entry.event.clone()).expect("the beginning of a history is a history");
    }
    let workload =
        workloads::lookup("rw").and_then(|rw| rw.workload(&Settings::default(), Some(level), Rng::new(0)));
    let checkers = match workload {
        Ok(workload) => workload.checkers,
        Err(why) => return vec![Report::unknown("isolation", why)],
    };
    let budget = Budget::new(ISOLATION_BUDGET, usize::MAX);
    checkers.iter().map(|checker| checker.check(&history, &budget)).collect()
}

fn report(course: &Course, has_anomaly: bool, history: &History) -> Report {
    let mut summary = match &course.stuck {
        Some(stuck) if has_anomaly => format!("stopped at {}", stuck.text()),
        Some(stuck) => format!("{NOT_TESTED}: {}", stuck.text()),
        None if course.taken < course.steps => {
            format!("the run ended after {} of {} steps", course.taken, course.steps)
        }
        None if course.steps == 1 => "the only step happened".to_owned(),
        None => format!("all {} steps happened", course.steps),
    };
    let names: Vec<String> = course.names.iter().map(|(name, nodes)| format!("{name} = {nodes}")).collect();
    if !names.is_empty() {
        summary.push_str(&format!(" ({})", names.join(", ")));
    }
    if let Some(steps) = course.operation_steps {
        let unit = if course.has_ticks { "moments, 20 ms apart" } else { "sends, syncs and renames" };
        summary += &format!("{BEFORE_STEPS}{steps} {unit}");
    }
    if let Some(first) = course.violated.first() {
        summary = format!("line {} is violated; {summary}", first.line);
    }
    if let Some(first) = course.unexamined.first() {
        summary +=
            &format!("; no step has asked how the command of line {} ended: {}", first.line, first.what);
    }

    let mut anomalies = Vec::new();
    for remark in &course.violated {
        let mut events = remark.events.clone();
        events.retain(|event| *event < history.entries().len());
        anomalies.push(Anomaly {
            name: meaning_of_failure(&remark.what).unwrap_or("unexpected outcome").to_owned(),
            key: None,
            story: format!("The scenario is violated at {}.", remark.text()),
            events,
            circles: Vec::new(),
        });
    }
    if !anomalies.is_empty() {
        Report::invalid(NAME, summary, anomalies)
    } else if course.stuck.is_some() || course.taken < course.steps {
        Report::unknown(NAME, summary)
    } else {
        Report::valid(NAME, summary)
    }
}

/// Splits the summary of a report into its result and the likely mistake, which explains the anomalies of all
/// reports. Returns `None` if the report names no such mistake.
pub fn split_likely_mistake(report: &Report) -> Option<(&str, &str)> {
    if report.checker == NAME { report.summary.split_once(BEFORE_MISTAKE) } else { None }
}

/// Returns the number of steps of the operation of a run, if it has counted them to its end.
pub fn operation_steps(reports: &[Report]) -> Option<u32> {
    let (_, rest) = reports.iter().find(|report| report.checker == NAME)?.summary.split_once(BEFORE_STEPS)?;
    rest.split(' ').next()?.parse().ok()
}

/// Returns the likely mistake that a run has borne out.
pub fn likely_mistake(reports: &[Report]) -> Option<&str> {
    reports.iter().find_map(split_likely_mistake).map(|(_, mistake)| mistake)
}

/// Replaces the usual coverage of a run whose plan and operations are given, if each of them has done its
/// part.
pub fn excuse_brevity(reports: &mut [Report], history: &History) {
    let usual =
        reports.iter_mut().find(|report| report.checker == COVERAGE && report.verdict == Verdict::Unknown);
    let Some(usual) = usual else { return };
    let written = coverage(history, missing_in_operations(history));
    if written.verdict == Verdict::Valid {
        *usual = written;
    }
}

/// Returns the coverage of written steps: the run is complete, and nothing is `missing`.
fn coverage(history: &History, missing: Option<String>) -> Report {
    let report = Completion.check(history, &Budget::new(Duration::MAX, usize::MAX));
    if report.verdict != Verdict::Valid {
        return report;
    }
    match missing.or_else(|| unread_key(history)) {
        Some(why) => Report::unknown(COVERAGE, why),
        None if history.ops().len() == 0 => {
            Report::valid(COVERAGE, "the steps have tried the system after its faults")
        }
        None => {
            let successes = history.ops().filter(|op| op.outcome.is_ok()).count();
            Report::valid(
                COVERAGE,
                format!(
                    "{successes} of {} calls of the scenario and final reads succeeded, {}",
                    history.ops().len(),
                    report.summary
                ),
            )
        }
    }
}

/// Returns the index of the first event of the final phase, or the length of a history without one.
fn final_phase(history: &History) -> usize {
    let entries = history.entries();
    entries.iter().position(|entry| entry.event == Event::Phase(Phase::Final)).unwrap_or(entries.len())
}

fn missing_in_scenario(course: &Course, history: &History) -> Option<String> {
    let final_phase = final_phase(history);
    let has_success = history.ops().any(|op| op.outcome.is_ok() && op.invoked < final_phase);
    if !has_success && course.met == 0 && course.violated.is_empty() {
        let remedy = "add one such as `n1: write x -> ok`, or a `must`";
        return Some(format!("no call or command of the scenario succeeded; {remedy}"));
    }
    // Without calls that the final phase reads back, only the steps can show that the system works.
    if history.ops().all(|op| op.invoked < final_phase) {
        let remedy = "end the scenario with a step that must succeed, or with a `must`";
        let is_tested = course.is_tested_after_faults || !course.violated.is_empty();
        return if is_tested {
            None
        } else {
            Some(format!("nothing was tried after the last fault; {remedy}"))
        };
    }
    if !history.ops().any(|op| op.outcome.is_ok() && op.invoked > final_phase) {
        return Some("nothing succeeded after the last repair; see the nodes' logs".to_owned());
    }
    None
}

/// Given operations have no expectations, so each kind must succeed, and a read must do so after the last
/// fault has begun.
fn missing_in_operations(history: &History) -> Option<String> {
    let made: BTreeSet<CallName> = history.ops().map(|op| CallName::of(op.call)).collect();
    let succeeded: BTreeSet<CallName> =
        history.ops().filter(|op| op.outcome.is_ok()).map(|op| CallName::of(op.call)).collect();
    if made != succeeded {
        return Some("a kind of operation never succeeded".to_owned());
    }

    let last_fault = history
        .entries()
        .iter()
        .rposition(|entry| matches!(&entry.event, Event::Inject(fault) if !fault.is_repair()));
    let has_late_read =
        history.ops().any(|op| op.outcome.is_ok() && op.call.is_read() && Some(op.invoked) > last_fault);
    if has_late_read { None } else { Some("no read succeeded after the last fault".to_owned()) }
}

/// Names a key on which no operation of the final phase has succeeded.
fn unread_key(history: &History) -> Option<String> {
    let final_phase = final_phase(history);
    let mut is_read: BTreeMap<Key, bool> = BTreeMap::new();
    for op in history.ops().filter(|op| op.invoked > final_phase) {
        for key in op.call.keys() {
            *is_read.entry(key).or_default() |= op.outcome.is_ok();
        }
    }
    let (key, _) = is_read.into_iter().find(|(_, is_read)| !is_read)?;
    Some(format!("{key} could not be read after the last repair; see the nodes' logs"))
}
