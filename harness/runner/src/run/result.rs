//! What a run reports while it goes on, and when it has ended.

use super::Test;
use crate::check::analyze::Analysis;
use crate::check::reach::Reach;
use crate::check::tally::Tally;
use crate::report::course::{Course, Sources};
use crate::report::{results, text};
use crate::store::observations::{self, Observations};
use crate::store::run_directory::{RunDirectory, TestFile};
use checkers::{Report, Verdict};
use cluster::HarnessError;
use history::{History, Time};
use std::sync::atomic::AtomicBool;

/// Follows a run. By default each method does nothing.
pub trait Reporter {
    /// Receives the time since the start and the counts so far, very often.
    fn progress(&mut self, _now: Time, _tally: &Tally) {}

    /// Receives the progress of a virtual machine as text. An empty text says that no more progress follows,
    /// of either kind.
    fn status(&mut self, _text: &str) {}

    /// Receives a warning, which does not affect the verdict.
    fn warning(&mut self, _text: &str) {}

    /// Receives a line of a message about or from a virtual machine.
    fn output(&mut self, _line: &str) {}

    /// Receives the environment variables with the addresses of Services, just before the nodes.
    fn services(&mut self, _environment: &[(String, String)]) {}

    /// Receives the nodes of `tribunal up` when they are ready, and the network namespace from which they can
    /// be reached, unless it is that of this process.
    fn nodes(&mut self, _nodes: &[systems::NodeVariables], _namespace: Option<&std::path::Path>) {}
}

/// The reporter that ignores everything.
#[derive(Debug, Clone, Copy)]
pub struct Silent;

impl Reporter for Silent {}

/// A run that has ended, with its verdict.
pub struct RunResult {
    /// The test, with all that its seed has chosen filled in.
    pub test: Test,
    /// The verdict and the reports of the checkers.
    pub analysis: Analysis,
    /// The recorded history.
    pub history: History,
    /// The configuration of the run, as in `test.json`.
    pub file: TestFile,
    /// The directory with the files of the run, such as its history and its report page.
    pub run_directory: RunDirectory,
    /// Why the harness failed during the run or its cleanup, if it did; the run may be incomplete then.
    pub failure: Option<HarnessError>,
    /// The leaders, terms and messages that were observed.
    pub observations: Observations,
    /// A remark on the configuration.
    pub remark: Option<String>,
    pub reach: Reach,
    /// How long a transaction has held locks at most, if the cluster has measured that.
    pub longest_time_in_doubt: Option<std::time::Duration>,
    pub explored: Option<super::places::Explored>,
    /// The number of system calls that simulated servers have made, which is equal in each repetition.
    pub system_calls: u64,
    pub(super) keep_data: bool,
}

impl RunResult {
    /// Returns the worst verdict of the checkers.
    pub fn verdict(&self) -> Verdict {
        self.analysis.verdict
    }

    /// Returns the checker that decided a verdict other than valid, with its first anomaly or else its
    /// summary.
    pub fn reason(&self) -> Option<String> {
        reason(&self.analysis.reports, self.verdict())
    }

    /// Returns the course of the first anomaly: an account of the faults and events that led to it.
    pub fn course(&self) -> Option<Course> {
        let RunResult { analysis, history, observations, .. } = self;
        let sources = Sources { analysis, history, observations, run: Some(&self.run_directory.path) };
        let first = analysis.first_anomaly()?;
        Some(
            crate::check::scenario::Names::of(&self.run_directory.path, &self.file)
                .apply(|| sources.course(first)),
        )
    }

    /// Returns the result as `tribunal test` prints it.
    pub fn summary(&self) -> String {
        text::summary(&self.analysis, &self.history, &self.observations, &self.file, &self.run_directory.path)
    }

    pub fn decision(&self) -> Option<(&str, &str)> {
        decision(&self.analysis.reports, self.verdict())
    }

    /// Writes the results into the run directory.
    pub fn write(&mut self) -> Result<(), HarnessError> {
        self.write_with(&AtomicBool::new(false), |_| {})
    }

    /// Like [`RunResult::write`]. If the sequence diagram needs a repetition of the run, that reports its
    /// `status`, and ends once `stop` is true.
    pub fn write_with(&mut self, stop: &AtomicBool, status: fn(&str)) -> Result<(), HarnessError> {
        let valid = self.analysis.verdict == Verdict::Valid;
        // The messages of a valid run explain nothing, and are larger than the history. But the author of a
        // Maelstrom node wants to see what it does.
        if valid && !self.file.workload.starts_with(workloads::maelstrom::PREFIX) {
            self.observations.messages.clear();
        }
        // Every step is attempted even if an earlier one fails. The first error is returned.
        let observed = if self.observations == Observations::default() {
            Ok(())
        } else {
            self.run_directory.write_json(observations::FILE, &self.observations)
        };
        let deleted =
            if valid && !self.keep_data { results::delete_node_data(&self.run_directory) } else { Ok(()) };
        let drawn = self.write_sequence(stop, status);
        let written = results::write(&self.run_directory, &self.file, &self.analysis, &self.history);
        if let Some(error) = &self.failure {
            results::write_error(&self.run_directory, Some(&self.analysis), error);
        }
        observed.and(deleted).and(drawn).and(written)
    }
}

/// Returns the first checker with this verdict, and the name of its first anomaly or else its summary.
/// Returns `None` for a valid verdict.
fn decision(reports: &[Report], verdict: Verdict) -> Option<(&str, &str)> {
    if verdict == Verdict::Valid {
        return None;
    }
    let report = reports.iter().find(|report| report.verdict == verdict)?;
    Some((&report.checker, report.anomalies.first().map_or(&report.summary, |anomaly| &anomaly.name)))
}

/// Returns what [`RunResult::reason`] returns for a run with these reports.
pub(super) fn reason(reports: &[Report], verdict: Verdict) -> Option<String> {
    let (checker, what) = decision(reports, verdict)?;
    Some(crate::check::signs::title(checker, what))
}
