//! Runs a test in the simulator without any file.

use super::engine::EndReason;
use super::parts::places::Explored;
use super::resolved::{Executed, Recording, Resolved};
use crate::check::promises::{self, Choice, Demands};
use crate::check::reach::Reach;
use crate::check::scenario;
use crate::spec::faults::PlannedFaults;
use crate::store::observations::Observer;
use checkers::{Report, Verdict};
use cluster::HarnessError;
use history::{FaultKind, History};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The result of a simulated run that left no files.
#[derive(Debug)]
pub struct Simulated {
    /// The verdict of the run's promises.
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
    /// How far the run has followed its scenario.
    pub course: scenario::Course,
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
        let Executed { end, course, explored, watch } =
            self.execute(cluster.as_mut(), &mut faults, recording, stop)?;
        let messages_sent = cluster.resource_usage().messages;

        let mut reports = Vec::from_iter(self.check_limits(&history, messages_sent));
        reports.extend(self.check(&history)?);
        if let Some(watch) = watch
            && end == EndReason::Complete
            && reports.iter().all(|report| report.verdict != Verdict::Invalid)
            && let Some(finding) = self.inquire(watch, cluster.as_mut(), None, stop)
        {
            reports.push(self.report_stall(finding, &history, cluster.as_ref(), None));
        }
        cluster.stop()?;

        let failure = if let EndReason::Failed(error) = end { Some(error) } else { None };
        if self.scenario.is_some() {
            scenario::conclude(&mut reports, Some(&course), &history);
        } else if self.test.spec.has_written_steps() && self.test.spec.has_picked_operations() {
            scenario::excuse_brevity(&mut reports, &history);
        }
        let promises = promises::of_run(&history, &mut reports, &self.demands(&faults), Some(&course));
        Ok(Simulated {
            verdict: promises.verdict(),
            reports,
            reach: self.reach(&history, &faults, &observer.finish(Vec::new())),
            explored: self.test.spec.survey.map(|_| explored.with_history(&history)),
            history,
            course,
            failure,
            messages_sent: messages_sent.unwrap_or(0),
            nemesis: faults.nemesis,
            workload: self.workload.name,
        })
    }

    /// Returns what [`Demands::of`] would read from the files of this run.
    fn demands(&self, faults: &PlannedFaults) -> Demands {
        let choice = match (&self.scenario, faults.optional) {
            (Some(_), _) => Choice::Scenario,
            (None, false) => Choice::User,
            (None, true) => Choice::Seed,
        };
        Demands {
            faults: faults.kinds.iter().map(FaultKind::to_string).collect(),
            list: faults.nemesis.clone(),
            choice,
            left_out: faults.left_out.clone().into_iter().chain(faults.missing.clone()).collect(),
            promised: self.promised(faults),
            recovery: !self.test.spec.no_heal && !self.test.spec.has_picked_operations(),
            has_custom_operations: self.application.operations.is_some(),
            unreachable_file: None,
        }
    }
}
