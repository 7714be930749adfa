//! Checks a history with all checkers of its workload; used by `tribunal test` and `tribunal check`.
//!
//! A [`CheckSpec`] names the workload and the consistency model. General checkers run beside the workload's
//! checkers: unexpected exits, availability, coverage (whether enough operations succeeded), and protocol
//! invariants. An [`Analysis`] combines their reports with the promises, statistics and faults of the run,
//! and is stored as `verdict.json`. This file also has the memory limits for checking.

use crate::check::fault_results::{self, FaultAttempt, FaultCounts};
use crate::check::promises::{self, Promises};
use crate::check::read_history::{Unread, read_run, read_with, truncation_note};
use crate::check::statistics::Statistics;
use crate::check::statuses;
use crate::check::tally::Tally;
use crate::store::history_file::HistoryFile;
use crate::store::run_directory::{RunDirectory, TestFile};
use checkers::coverage::Completion;
use checkers::transactions::atomicity;
use checkers::{
    Availability, Budget, Checker, Coverage, Invariants, Report, UnexpectedExits, Verdict, check_all,
};
use cluster::HarnessError;
use formats::{Format, Options, Reader};
use history::{Event, FaultKind, History, Rng, TimedEvent};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;
use workloads::{Settings, Workload};

/// Selects the checkers of a history: those of a workload, and optionally general ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckSpec {
    /// The name of the workload whose checkers are run, such as `register`.
    pub workload: String,
    /// The consistency model to check, such as `sequential`; `None` for the strongest that the workload can
    /// check.
    pub expect: Option<String>,
    /// Whether the verdict is `unknown` if hardly any operation succeeded. Only for runs of `tribunal test`.
    pub check_coverage: bool,
    /// Whether to report that protocol invariants held, such as at most one leader per term. Only the
    /// simulator checks them; violations are always reported.
    pub check_invariants: bool,
    /// Whether the level `atomic-nonblocking` needs evidence that participants decide without their
    /// coordinator. A participant that blocks is an anomaly in any case.
    pub owes_nonblocking: bool,
}

/// The result of all checkers, as in `verdict.json`.
#[derive(Debug, Clone, Serialize)]
pub struct Analysis {
    /// The verdict of the promises.
    pub verdict: Verdict,
    /// How each promise has ended, and what is left out.
    #[serde(flatten)]
    pub promises: Promises,
    /// The report of each checker.
    pub reports: Vec<Report>,
    /// The number of events in the history.
    pub events: usize,
    /// The digest of the history, which is equal for equal histories; empty if it was not computed.
    pub digest: String,
    /// A note for the user if the last line of the history was cut off; `None` if the history is complete.
    pub torn: Option<String>,
    /// For each kind, how many faults were installed, skipped (not injected) and doubtful (may have taken
    /// effect).
    pub fault_counts: BTreeMap<FaultKind, FaultCounts>,
    /// Every fault of the history, with its result and the evidence.
    #[serde(serialize_with = "fault_results::serialize_with_names")]
    pub faults: Vec<FaultAttempt>,
    /// The number of operations, the durations and the latencies of the run.
    pub numbers: Statistics,
    /// The number of operations by outcome.
    #[serde(skip)]
    pub tally: Tally,
    /// The events that the anomalies refer to, in words and sorted by index.
    #[serde(rename = "exhibits")]
    pub anomaly_events: Vec<AnomalyEvent>,
}

/// An event that an anomaly refers to, as it is printed and written to `verdict.json`.
#[derive(Debug, Clone, Serialize)]
pub struct AnomalyEvent {
    /// The event's index in the history.
    pub index: usize,
    /// The event's time, in seconds since the start of the run.
    pub at: String,
    /// The event in words.
    pub event: String,
}

impl CheckSpec {
    /// Selects the checkers of a run of `tribunal test`, which follow from its `test.json`.
    pub fn of(file: &TestFile) -> CheckSpec {
        let workload = file.workload.clone();
        let expect = file.expect.clone();
        let check_invariants = file.target == "sim" && !file.black_box && !file.simulated_servers;
        let owes_nonblocking = file.promised.nonblocking;
        CheckSpec { workload, expect, check_coverage: true, check_invariants, owes_nonblocking }
    }

    /// Selects the checkers of a history without a `test.json`: those of the workload `register`.
    pub fn for_plain_history() -> CheckSpec {
        let workload = "register".to_owned();
        CheckSpec {
            workload,
            expect: None,
            check_coverage: false,
            check_invariants: false,
            owes_nonblocking: false,
        }
    }

    /// Creates the workload, with its checkers set to the consistency model to check.
    ///
    /// # Errors
    /// If there is no such workload, or it does not support the consistency model.
    pub fn workload(&self) -> Result<Workload, HarnessError> {
        let made = workloads::lookup(&self.workload)
            .and_then(|entry| entry.workload(&Settings::default(), self.expect.as_deref(), Rng::new(0)));
        made.map_err(|why| {
            HarnessError::new(
                format!("check the run with the checkers of the workload {:?}", self.workload),
                why,
            )
        })
    }
}

impl AnomalyEvent {
    /// Describes an event in words, for the explanation of an anomaly. `index` is its position in the
    /// history.
    pub fn of(index: usize, entry: &TimedEvent) -> AnomalyEvent {
        AnomalyEvent { index, at: entry.time.to_string(), event: entry.event.to_string() }
    }
}

/// The default memory limit for checking in bytes, not counting the history.
pub const DEFAULT_MEMORY_LIMIT: usize = 2 << 30;

/// The time limit for reading the history of an earlier run, if the command has no option for it.
const READ_TIME: Duration = Duration::from_secs(600);

/// Returns the default of `check --memory-budget`: half of the memory that the machine and the cgroups have
/// left now.
pub fn memory_limit_of_machine() -> usize {
    match linux::cgroup::available_memory() {
        Some(bytes) => usize::try_from(bytes / 2).unwrap_or(usize::MAX),
        None => DEFAULT_MEMORY_LIMIT,
    }
}

/// Returns the memory limit for checking a run: [`DEFAULT_MEMORY_LIMIT`], or half of the limit of the cgroup
/// if that is less. It does not depend on what is free at the moment, so that a seed keeps its verdict.
pub fn memory_limit_of_run() -> usize {
    static LIMIT: LazyLock<Option<u64>> =
        LazyLock::new(|| linux::cgroup::MemoryLimits::of_this_process().smallest());
    LIMIT.and_then(|bytes| usize::try_from(bytes / 2).ok()).unwrap_or(usize::MAX).min(DEFAULT_MEMORY_LIMIT)
}

/// Reads a history that this process has written, or that the user has named. Also returns a note if its last
/// line is cut off.
pub fn read(path: &Path) -> Result<(History, Option<String>), HarnessError> {
    let reader = Reader::new(Format::Jsonl, Options::default());
    let read = read_with(&HistoryFile::at(path.to_owned()), &reader, Duration::MAX, usize::MAX);
    let (history, scanned) = read.map_err(|unread| unread.why)?.unwrap_or_default();
    Ok((history, truncation_note(&scanned, Format::Jsonl)))
}

/// Like [`read`], but for the history of an earlier run, which is untrusted. Reading has a time limit.
pub fn read_recorded(run: &RunDirectory) -> Result<(History, Option<String>), HarnessError> {
    let source = HistoryFile::found(run.history_path());
    match read_run(&source, &Reader::new(Format::Jsonl, Options::default()), READ_TIME) {
        Ok((history, scanned)) => Ok((history, truncation_note(&scanned, Format::Jsonl))),
        Err(Unread { kind: ErrorKind::TimedOut, .. }) => {
            let why = format!("that takes more than {} minutes", READ_TIME.as_secs() / 60);
            Err(HarnessError::new(format!("read {}", source.name), why))
        }
        Err(unread) => Err(unread.why),
    }
}

/// Checks a history in memory. A checker that needs more than this `time` or these `bytes` of memory returns
/// the verdict `unknown`.
///
/// # Errors
/// If there is no such workload, or it does not support the consistency model.
pub fn analyze_history(
    history: &History,
    spec: &CheckSpec,
    time: Duration,
    bytes: usize,
) -> Result<Analysis, HarnessError> {
    Ok(Analysis::new(history, reports(history, &spec.workload()?, spec, &Budget::new(time, bytes))))
}

/// Runs the checkers of a workload, and the general ones that `spec` selects.
pub fn reports(history: &History, workload: &Workload, spec: &CheckSpec, budget: &Budget) -> Vec<Report> {
    let coverage = Coverage { calls: workload.calls.clone() };
    let mut checkers: Vec<&dyn Checker> = workload.checkers.iter().map(AsRef::as_ref).collect();
    if spec.check_invariants
        || history.entries().iter().any(|entry| matches!(entry.event, Event::Violated(_)))
    {
        checkers.push(&Invariants);
    }
    checkers.push(&UnexpectedExits);

    // These checkers count successes. For an API, they get a history in which error statuses are failures.
    let mut counting: Vec<&dyn Checker> = Vec::new();
    if workload.name == workloads::own::NONE {
        counting.push(&Completion);
    } else if spec.check_coverage {
        counting.extend([&coverage as &dyn Checker, &Availability]);
    } else {
        counting.push(&Availability);
    }

    if workloads::api::is_api(workload) {
        let mut reports = check_all(&checkers, history, budget);
        reports.extend(check_all(&counting, &statuses::as_outcomes(history), budget));
        return reports;
    }
    checkers.extend(counting);
    let mut reports = check_all(&checkers, history, budget);
    if !spec.owes_nonblocking {
        for report in &mut reports {
            atomicity::leave_out_blocking(report);
        }
    }
    reports
}

impl Analysis {
    /// Returns the anomaly that reports begin with, and that `shrink` keeps.
    pub fn first_anomaly(&self) -> Option<&checkers::Anomaly> {
        self.reports
            .iter()
            .filter(|report| report.verdict == Verdict::Invalid)
            .find_map(|report| report.anomalies.first())
    }

    /// Keeps a history without a run from passing if its file was cut off. The events of a run show by
    /// themselves whether it has ended.
    pub fn require_whole_file(&mut self) {
        if self.torn.is_some() {
            let why = "the end of the history is missing, and may have an anomaly; check a complete copy, or \
                       end the file after its last whole record";
            self.reports.push(Report::unknown("whole file", why));
            self.set_promises(promises::of_reports(&self.reports));
        }
    }

    /// Replaces the promises, and with them the verdict.
    pub fn set_promises(&mut self, promises: Promises) {
        self.verdict = promises.verdict();
        self.promises = promises;
    }

    /// Combines the reports of the checkers with the statistics and the faults of the history. Each report is
    /// one promise.
    pub fn new(history: &History, reports: Vec<Report>) -> Analysis {
        let is_of_api = reports.iter().any(|report| report.checker == checkers::own_model::NAME);
        let counted = if is_of_api { &statuses::as_outcomes(history) } else { history };
        let mut tally = Tally::default();
        for entry in counted.entries() {
            tally.count(&entry.event);
        }
        let faults = fault_results::fault_attempts(history);
        let promises = promises::of_reports(&reports);
        Analysis {
            fault_counts: fault_results::counts(&faults),
            faults,
            verdict: promises.verdict(),
            promises,
            anomaly_events: anomaly_events(&reports, history),
            reports,
            events: history.len(),
            digest: history.digest().to_string(),
            torn: None,
            numbers: Statistics::of(counted, &tally),
            tally,
        }
    }
}

fn anomaly_events(reports: &[Report], history: &History) -> Vec<AnomalyEvent> {
    let anomalies = reports.iter().flat_map(|report| &report.anomalies);
    let mut indexes: Vec<usize> = anomalies.flat_map(|anomaly| anomaly.events.iter().copied()).collect();
    indexes.sort_unstable();
    indexes.dedup();
    let entries = history.entries();
    indexes.into_iter().filter_map(|index| Some(AnomalyEvent::of(index, entries.get(index)?))).collect()
}
