//! Runs a test in the simulator without any file.

use super::engine::EndReason;
use super::parts::places::Explored;
use super::resolved::{Executed, Recording, Resolved};
use crate::check::promises::{self, Demands};
use crate::check::reach::Reach;
use crate::check::{rules, scenario};
use crate::store::observations::Observer;
use checkers::{Report, Verdict};
use cluster::HarnessError;
use history::{FaultKind, History};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The result of a simulated run that left no files.
#[derive(Debug)]
pub struct Simulated {
    /// The worst verdict of the checkers.
    pub verdict: Verdict,
    /// The report of each checker.
    pub reports: Vec<Report>,
    /// The recorded history.
    pub history: History,
    /// Why the harness failed during the run, if it did.
    pub failure: Option<HarnessError>,
    /// The number of messages that nodes have sent.
    pub messages_sent: u64,
    /// The faults as a list for `--nemesis`.
    pub nemesis: String,
    pub workload: &'static str,
    pub reach: Reach,
    pub explored: Option<Explored>,
}

impl Simulated {
    /// Returns the checker that decided a verdict other than valid, with its first anomaly or else its
    /// summary.
    pub fn reason(&self) -> Option<String> {
        super::result::reason(&self.reports, self.verdict)
    }

    /// Returns whether the verdict is valid and the harness had no error.
    pub fn has_passed(&self) -> bool {
        self.verdict == Verdict::Valid && self.failure.is_none()
    }
}

impl Resolved {
    /// Runs and checks the test in memory.
    ///
    /// # Errors
    /// If its target is not the simulator, or the run does not begin.
    pub fn simulate(mut self, stop: &AtomicBool) -> Result<Simulated, HarnessError> {
        if !self.test.spec.on.properties().runs_without_files {
            let why = format!("its target is {}, not the simulator", self.test.spec.on.name());
            return Err(HarnessError::new("run the test without files", why));
        }

        let (nodes, mut faults) = self.deploy(None)?;
        let mut cluster = nodes.into_cluster()?;
        cluster.start()?;

        let mut history = History::new();
        let mut observer = Observer::of_leaders();
        let recording = Recording {
            events: &mut history,
            directory: None,
            observer: &mut observer,
            progress_line: None,
            stop_main: None,
            copied_at: None,
            jobs: Arc::default(),
            progress: None,
            by_hand: None,
        };
        let Executed { end, course, explored } =
            self.execute(cluster.as_mut(), &mut faults, recording, stop)?;
        cluster.stop()?;
        let messages_sent = cluster.resource_usage().messages;

        let failure = if let EndReason::Failed(error) = end { Some(error) } else { None };
        let mut reports = Vec::from_iter(self.check_limits(&history, messages_sent));
        reports.extend(self.check(&history, &faults)?);
        let named_kinds = faults.required(|kind| FaultKind::OF_SERVICES.contains(kind));
        reports.extend(rules::of_service_faults(&named_kinds, &history));

        if self.scenario.is_some() {
            scenario::conclude(&mut reports, Some(&course), &history, &faults.basic_kinds());
        } else if self.test.spec.has_written_steps() && self.test.spec.operations.is_some() {
            scenario::excuse_brevity(&mut reports, &history, &faults.basic_kinds());
        }
        // Add the report on what the run has shown of the required faults and of recovery.
        let demands = Demands {
            faults: faults.required(|_| self.scenario.is_none()),
            recovery: !self.test.spec.no_heal && self.test.spec.operations.is_none(),
            has_custom_operations: self.application.operations.is_some(),
            unreachable_file: None,
        };
        reports.extend(promises::of_run(&history, &reports, &demands));
        Ok(Simulated {
            verdict: Verdict::combine(reports.iter().map(|report| report.verdict)),
            reports,
            reach: self.reach(&history, &faults, &observer.finish(Vec::new())),
            explored: self.test.spec.survey.map(|_| explored.with_history(&history)),
            history,
            failure,
            messages_sent: messages_sent.unwrap_or(0),
            nemesis: faults.nemesis,
            workload: self.workload.name,
        })
    }
}
