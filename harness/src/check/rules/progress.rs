//! Checks that each node of a role works again after the faults: its log must get a certain line while the load goes on.
//!
//! A worker that lives but takes no jobs breaks no rule about data as long as another one does its work.

use super::{finding, undecided};
use crate::spec::rules::{Check, Method};
use checkers::{Report, fault_spans};
use history::{History, NodeId, Time};
use regex::bytes::{Regex, RegexBuilder};
use std::fs::File;
use std::io::{BufRead, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// So many operations must have succeeded for each node before one that has done none is accused.
const OPERATIONS_PER_NODE: usize = 10;

/// All such checks of a run.
#[derive(Default)]
pub struct ProgressChecks {
    rules: Vec<(Check, Regex, Vec<Log>)>,
    /// Whether a test suite keeps the system busy, whose requests are not in the history.
    has_suite: bool,
    /// When the last repair was complete, and when the logs were last read.
    quiet: Option<(Time, Time)>,
}

/// The log of one node.
struct Log {
    node: NodeId,
    path: PathBuf,
    /// How much of it was read.
    offset: u64,
    /// The number of its matching lines before the last repair was complete, and since.
    before: u64,
    since: u64,
}

impl Log {
    /// Returns the number of matching lines since the last call.
    fn read(&mut self, pattern: &Regex) -> u64 {
        let Ok(mut file) = File::open(&self.path).map(BufReader::new) else { return 0 };
        // A log that is too long is shortened.
        let length = file.get_ref().metadata().map_or(0, |metadata| metadata.len());
        self.offset = file.seek(SeekFrom::Start(self.offset.min(length))).unwrap_or(0);

        let (mut line, mut count) = (Vec::new(), 0);
        while file.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
            self.offset += line.len() as u64;
            count += u64::from(pattern.is_match(line.trim_ascii_end()));
            line.clear();
        }
        count
    }
}

impl ProgressChecks {
    /// Prepares those of the checks that are of this kind, for the run in this directory.
    pub fn new(checks: &[Check], run: &Path) -> ProgressChecks {
        let log = |node: &NodeId| {
            let path = run.join("nodes").join(node.to_string()).join("node.log");
            Log { node: *node, path, offset: 0, before: 0, since: 0 }
        };
        let rule = |check: &Check| {
            let Method::Progress(pattern, nodes) = &check.method else { return None };
            // As `LogPattern` has built it when the definition was read.
            let pattern = RegexBuilder::new(pattern).unicode(false).build().ok()?;
            Some((check.clone(), pattern, nodes.iter().map(log).collect()))
        };
        let has_suite = checks.iter().any(|check| matches!(check.method, Method::Suite { .. }));
        ProgressChecks { rules: checks.iter().filter_map(rule).collect(), has_suite, quiet: None }
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Reads the logs, and returns whether a node still has time to show its work. The first call must come when all faults are repaired.
    pub fn is_waiting(&mut self, now: Time) -> bool {
        let is_first = self.quiet.is_none();
        let begin = self.quiet.map_or(now, |(begin, _)| begin);
        self.quiet = Some((begin, now));

        let mut is_waiting = false;
        for (check, pattern, logs) in &mut self.rules {
            for log in logs.iter_mut().filter(|log| log.since == 0) {
                let count = log.read(pattern);
                *if is_first { &mut log.before } else { &mut log.since } += count;
                is_waiting |= log.since == 0 && now.since(begin) < check.within;
            }
        }
        is_waiting
    }

    /// Returns whether a node that has worked before has let its time pass without any work.
    pub fn is_stuck(&self) -> bool {
        let has_idle = |(check, _, logs): &(Check, Regex, Vec<Log>)| {
            self.quiet.is_some_and(|(begin, end)| end.since(begin) >= check.within)
                && logs.iter().any(|log| log.since == 0 && log.before > 0)
        };
        self.rules.iter().any(has_idle)
    }

    /// Records that a fault begins. After its repair, each node must show its work anew.
    pub fn record_fault(&mut self) {
        self.quiet = None;
        for log in self.rules.iter_mut().flat_map(|(.., logs)| logs) {
            log.before += std::mem::take(&mut log.since);
        }
    }

    /// Returns the report of each check. `serving` are the nodes that run now.
    pub fn finish(self, history: &History, serving: &[NodeId]) -> Vec<Report> {
        let report = |(check, _, logs): &(Check, Regex, Vec<Log>)| {
            self.report(check, logs, history, serving).unwrap_or_else(|why| undecided(check, &why))
        };
        self.rules.iter().map(report).collect()
    }

    fn report(
        &self,
        check: &Check,
        logs: &[Log],
        history: &History,
        serving: &[NodeId],
    ) -> Result<Report, String> {
        let (begin, end) = self.quiet.ok_or("the faults were not repaired while the load went on")?;
        let (idle, waited) = (Vec::from_iter(logs.iter().filter(|log| log.since == 0)), end.since(begin));
        if idle.is_empty() {
            let summary = format!("each node worked within {:.1} s of the last repair", waited.as_secs_f64());
            return Ok(Report::valid(&check.name, summary));
        }

        // If the service in front of a worker is down, the worker gets no jobs.
        let successes = history
            .ops()
            .filter(|op| op.outcome.is_ok() && (begin..end).contains(&history.entries()[op.invoked].time))
            .count();
        if waited < check.within {
            return Err("the run ended early".to_owned());
        }
        let has_load = successes >= OPERATIONS_PER_NODE * logs.len();
        if !has_load && !self.has_suite {
            return Err(format!(
                "only {successes} operations succeeded after the last repair; raise --rate or `within`"
            ));
        }

        let stuck = Vec::from_iter(idle.iter().filter(|log| log.before > 0 && serving.contains(&log.node)));
        match (&stuck[..], idle[0]) {
            ([], Log { node, before: 0, .. }) => {
                Err(format!("no line in the log of {node} has ever matched"))
            }
            ([], Log { node, .. }) => Err(format!("{node} was not running after the repairs")),
            _ => {
                let anomalies = stuck
                    .iter()
                    .map(|log| {
                        anomaly(check, log, (begin, waited), Some(successes).filter(|_| has_load), history)
                    })
                    .collect();
                let names = Vec::from_iter(stuck.iter().map(|log| log.node.to_string())).join(", ");
                Ok(Report::invalid(&check.name, format!("no work after the last repair: {names}"), anomalies))
            }
        }
    }
}

fn anomaly(
    check: &Check,
    log: &Log,
    (begin, waited): (Time, Duration),
    successes: Option<usize>,
    history: &History,
) -> checkers::Anomaly {
    let load = match successes {
        Some(successes) => format!(", in which {successes} operations succeeded."),
        None => ". Tribunal cannot see whether the test suite gave it any work in that time.".to_owned(),
    };
    let story = format!(
        "{} is running, but has stopped working. Its log has {} matching lines up to the last repair at {begin}, and none in the \
         {:.0} s after it{load}",
        log.node,
        log.before,
        waited.as_secs_f64()
    );
    let faults = fault_spans(history).into_iter().filter(|fault| !fault.is_skipped());
    finding::anomaly(&check.name, story, faults.map(|fault| fault.requested_at))
}
