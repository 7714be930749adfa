//! Progress checks: each node of a role must work again after the faults, which a line in its log must show.
//! Other checks miss a worker that is running but takes no jobs, as long as another worker does its work.
//!
//! When all faults are repaired, a *wait* begins, during which the load goes on and the logs are read. A node
//! that logs a matching line has worked. A node that is silent for the time `within` is *stuck* if the load
//! must have given it work, and otherwise *idle*; the module `load` decides that. A stuck node is an anomaly,
//! and an idle node leaves the check undecided. The wait is extended if more load can still settle the
//! question.

use super::load::{Load, LoadMeter, Silence, SuiteRuns};
use super::{finding, undecided};
use crate::spec::rules::{Check, Method};
use checkers::Report;
use history::{CallName, History, NodeId, Time};
use regex::bytes::{Regex, RegexBuilder};
use std::fs::File;
use std::io::{BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How many times `within` a wait may last, if more load can still show that a node had work to do.
const PATIENCE: u32 = 4;
/// The pause between two readings of the logs while given operations are sent.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// All progress checks of a run.
#[derive(Default)]
pub struct ProgressChecks {
    rules: Vec<Rule>,
    load: LoadMeter,
    /// Whether the run repeats a fixed list of operations, so that none is left for a wait after the time
    /// limit.
    has_given_operations: bool,
    has_had_fault: bool,
    /// The wait since the last fault, if it has begun.
    wait: Option<Wait>,
}

/// One progress check, with the logs of the nodes that it concerns.
struct Rule {
    check: Check,
    /// Matches the lines that show work.
    pattern: Regex,
    logs: Vec<Log>,
}

impl Rule {
    /// Returns `None` for another kind of check.
    fn of(check: &Check, run: &Path) -> Option<Rule> {
        let Method::Progress(pattern, nodes) = &check.method else { return None };
        // `LogPattern` has built the pattern in the same way when the definition was read, so it is valid.
        let pattern = RegexBuilder::new(pattern).unicode(false).build().ok()?;
        let logs = nodes.iter().map(|node| Log::new(*node, run)).collect();
        Some(Rule { check: check.clone(), pattern, logs })
    }
}

/// A time without faults, in which each node must show its work.
struct Wait {
    begin: Time,
    /// The load at its beginning.
    load: Load,
    /// When the logs were last read.
    end: Time,
    /// Whether each node has already worked in an earlier wait since the last fault.
    is_repeated: bool,
}

/// The log of one node.
struct Log {
    node: NodeId,
    path: PathBuf,
    /// How much of it was read.
    offset: u64,
    /// The number of its matching lines, and the load when the last of them was found.
    lines: u64,
    load: Load,
    state: State,
}

/// What a node has shown in a wait.
#[derive(PartialEq)]
enum State {
    Waiting,
    Worked,
    /// It has logged no work, but may have had none, for this reason.
    Idle(String),
    /// It has logged no work under the load that this text describes.
    Stuck(String),
}

impl Log {
    fn new(node: NodeId, run: &Path) -> Log {
        let path = run.join("nodes").join(node.to_string()).join("node.log");
        Log { node, path, offset: 0, lines: 0, load: Load::default(), state: State::Waiting }
    }

    /// Returns the number of matching lines since the last call.
    fn read(&mut self, pattern: &Regex) -> u64 {
        let Ok(mut file) = File::open(&self.path).map(BufReader::new) else { return 0 };
        // A log that is too long is shortened.
        let length = file.get_ref().metadata().map_or(0, |metadata| metadata.len());
        self.offset = file.seek(SeekFrom::Start(self.offset.min(length))).unwrap_or(0);

        let mut line = Vec::new();
        let mut count = 0;
        while file.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
            self.offset += line.len() as u64;
            if pattern.is_match(line.trim_ascii_end()) {
                count += 1;
            }
            line.clear();
        }
        count
    }

    /// Reads the new lines, which are due to this load. Returns whether one matches.
    fn update(&mut self, pattern: &Regex, load: &Load) -> bool {
        let count = self.read(pattern);
        if count > 0 {
            self.lines += count;
            self.load = load.clone();
        }
        count > 0
    }
}

impl ProgressChecks {
    /// Prepares the progress checks among `checks`, for the run in this directory.
    pub fn new(checks: &[Check], run: &Path) -> ProgressChecks {
        let rules = checks.iter().filter_map(|check| Rule::of(check, run)).collect();
        ProgressChecks { rules, ..ProgressChecks::default() }
    }

    /// Sets whether the operations of the run are given, as in a replay or a shrunk run.
    pub fn with_given_operations(&mut self, are_given: bool) -> &mut ProgressChecks {
        self.has_given_operations = are_given;
        self
    }

    /// Returns the counter for the runs of one more suite.
    pub(super) fn add_suite(&mut self) -> Arc<SuiteRuns> {
        let runs = Arc::default();
        self.load.suites.push(Arc::clone(&runs));
        runs
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Records that an operation has succeeded.
    pub fn record_success(&mut self, name: &CallName) {
        *self.load.successes.entry(name.clone()).or_default() += 1;
    }

    /// Records that a fault begins. After its repair, each node must show its work anew.
    pub fn record_fault(&mut self) {
        self.reset();
        self.wait = None;
        self.has_had_fault = true;
    }

    /// Reads the logs up to now, and forgets what they have shown in a wait. Returns the load so far.
    fn reset(&mut self) -> Load {
        let load = self.load.read();
        for Rule { pattern, logs, .. } in &mut self.rules {
            for log in logs {
                log.update(pattern, &load);
                log.state = State::Waiting;
            }
        }
        load
    }

    /// Follows the logs while no fault is in force, if the operations are given. The recorded run may have
    /// begun its wait at any time, so a new one begins whenever all nodes have worked.
    pub fn watch(&mut self, now: Time) {
        if !self.has_given_operations
            || self.wait.as_ref().is_some_and(|wait| now < wait.end + WATCH_INTERVAL)
        {
            return;
        }

        self.is_waiting(now);
        if self.logs().all(|log| log.state == State::Worked) {
            self.wait = Some(Wait { begin: now, load: self.reset(), end: now, is_repeated: true });
        }
    }

    /// Reads the logs, and returns whether a node still has time to show its work. The first call must come
    /// when all faults are repaired.
    pub fn is_waiting(&mut self, now: Time) -> bool {
        let mut wait = match self.wait.take() {
            Some(wait) => wait,
            None => Wait { begin: now, load: self.reset(), end: now, is_repeated: false },
        };
        wait.end = now;

        let load = self.load.read();
        for Rule { check, pattern, logs } in &mut self.rules {
            let nodes = logs.len();
            for log in logs.iter_mut().filter(|log| log.state != State::Worked) {
                log.state = if log.update(pattern, &load) {
                    State::Worked
                } else {
                    let silence =
                        Silence { lines: log.lines, before: &log.load, begin: &wait.load, end: &load, nodes };
                    assess(log.node, &silence, now.since(wait.begin), check.within, self.has_had_fault)
                };
            }
        }

        self.wait = Some(wait);
        self.logs().any(|log| log.state == State::Waiting)
    }

    /// Returns whether the wait is over, and a node that has worked before has let it pass without any work.
    pub fn is_stuck(&self) -> bool {
        let has_any_stopped = self.logs().any(|log| match log.state {
            State::Stuck(_) => true,
            // Given operations may go on after a pause.
            State::Idle(_) => log.lines > 0 && !self.has_given_operations,
            State::Waiting | State::Worked => false,
        });
        has_any_stopped && self.logs().all(|log| log.state != State::Waiting)
    }

    fn logs(&self) -> impl Iterator<Item = &Log> {
        self.rules.iter().flat_map(|rule| &rule.logs)
    }

    /// Returns the report of each check. `serving` are the nodes that run now.
    pub fn finish(self, history: &History, serving: &[NodeId]) -> Vec<Report> {
        let mut reports = Vec::new();
        for rule in &self.rules {
            let report = self.report(rule, history, serving);
            reports.push(report.unwrap_or_else(|why| undecided(&rule.check, &why)));
        }
        reports
    }

    /// Returns the report of one check, or why it could not look.
    fn report(&self, rule: &Rule, history: &History, serving: &[NodeId]) -> Result<Report, String> {
        let Rule { check, logs, .. } = rule;
        let wait = self.wait.as_ref().ok_or("the faults were not repaired while the load went on")?;

        let mut stuck = Vec::new();
        let mut anomalies = Vec::new();
        for log in logs {
            if let State::Stuck(load) = &log.state
                && serving.contains(&log.node)
            {
                stuck.push(log.node.to_string());
                anomalies.push(anomaly(check, log, wait, load, history));
            }
        }
        if !stuck.is_empty() {
            let summary = format!("no work after the last repair: {}", stuck.join(", "));
            return Ok(Report::invalid(&check.name, summary, anomalies));
        }

        for log in logs {
            match &log.state {
                State::Waiting => return Err("the run ended early".to_owned()),
                State::Stuck(_) => return Err(format!("{} was not running after the repairs", log.node)),
                State::Idle(why) if !wait.is_repeated => return Err(why.clone()),
                State::Idle(_) | State::Worked => {}
            }
        }
        let when = if wait.is_repeated {
            "after".to_owned()
        } else {
            format!("within {:.1} s of", wait.end.since(wait.begin).as_secs_f64())
        };
        Ok(Report::valid(&check.name, format!("each node worked {when} the last repair")))
    }
}

/// Returns the state of a node that has been silent for the time `waited`, and must work `within` the given
/// time.
fn assess(
    node: NodeId,
    silence: &Silence<'_>,
    waited: Duration,
    within: Duration,
    has_had_fault: bool,
) -> State {
    if waited < within {
        return State::Waiting;
    }
    if silence.lines == 0 {
        return State::Idle(format!("no line in the log of {node} has ever matched"));
    }

    // If the load was too small so far, keep waiting as long as it may become large enough within `limit`.
    let limit = within.saturating_mul(PATIENCE);
    let of_operations = silence.doubt_of_operations(1.0);
    let of_suites = silence.doubt_of_suites();
    let operations_may_help = of_operations.is_some()
        && waited < limit
        && silence.doubt_of_operations(limit.div_duration_f64(waited)).is_none();
    let suites_may_help = of_suites.is_some() && silence.awaits_suites(waited < limit);
    if operations_may_help || suites_may_help {
        return State::Waiting;
    }

    match (of_operations.or(of_suites), silence.suite_runs().min()) {
        (Some(why), _) => State::Idle(format!("{node} may have had no work: {why}")),
        // A suite may find its work done when it runs again.
        (None, Some(_)) if !has_had_fault => {
            State::Idle(format!("{node} stopped before any fault; let each run of the suite give it work"))
        }
        (None, Some(runs)) => State::Stuck(format!("the suite passed {runs} times")),
        (None, None) => State::Stuck(format!("{} operations succeeded", silence.successes())),
    }
}

fn anomaly(check: &Check, log: &Log, wait: &Wait, load: &str, history: &History) -> checkers::Anomaly {
    let story = format!(
        "{} is running, but has stopped working. Its log has {} matching lines up to {}, when no fault was in force, and none in the \
         {:.0} s after that, in which {load}.",
        log.node,
        log.lines,
        wait.begin,
        wait.end.since(wait.begin).as_secs_f64()
    );
    finding::anomaly(&check.name, story, finding::fault_requests(history))
}

#[cfg(test)]
mod tests;
