//! What a run does around the test suite of a user: it aims faults at the requests, and checks who is to blame for lasting failures.

use super::{Executor, PreparedTest, Reporter, Test};
use crate::check::fault_results::fault_attempts;
use crate::check::rules::SuiteLog;
use crate::check::rules::live::LiveChecks;
use crate::spec::rules::OF_COMMAND;
use crate::spec::suite::SuiteOptions;
use crate::spec::{Faults, TestSpec};
use checkers::{Report, Verdict};
use cluster::HarnessError;
use history::{History, Rng};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The largest number of control runs.
const CONTROLS: usize = 2;

impl PreparedTest {
    /// Applies what the passes without faults have shown.
    pub(super) fn follow_baseline(
        &mut self,
        checks: &LiveChecks,
        reporter: &mut dyn Reporter,
    ) -> Result<(), HarnessError> {
        for test in checks.baselines.iter().flat_map(|it| &it.failing) {
            reporter.warning(&format!("{test} fails without faults, and is set aside"));
        }

        let interval = self.spec().suite.interval.filter(|_| !self.spec().faults.is_written());
        let Some((baseline, interval)) = checks.baselines.last().zip(interval) else { return Ok(()) };
        self.faults.meet_requests(
            &baseline.requests,
            interval,
            Rng::new(self.assembly.seed).split("requests"),
        );
        if self.faults.follows_requests { self.run_directory.write_plan(&self.faults.plan) } else { Ok(()) }
    }

    /// Sets aside the tests that still fail after the repair only because a fault has interrupted the suite, for example between
    /// creating a row and deleting it. A control run shows that: it has no faults, but kills the suite at the same moment.
    pub(super) fn set_aside_leftovers(
        &self,
        reports: &mut [Report],
        history: &History,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) {
        let has_lost_node =
            history.entries().iter().any(|it| matches!(it.event, history::Event::Died { .. }))
                || reports.iter().any(|it| it.checker == crate::check::rules::recovery::NAME);
        let report = reports.iter_mut().find(|it| it.checker == OF_COMMAND && it.verdict == Verdict::Invalid);
        let check =
            self.assembly.checks.iter().find(|it| it.name == OF_COMMAND && it.suite.interrupt.is_none());
        // The nodes of a user would still have the damage of this run.
        let log =
            SuiteLog::read(&self.run_directory.path).filter(|_| !self.spec().on.properties().has_given_nodes);
        let (Some(report), Some(check), Some(mut log)) = (report, check, log) else { return };

        for moment in log.interruptions(&fault_attempts(history)).into_iter().take(CONTROLS) {
            if !log.may_have_leftovers() || has_lost_node {
                break;
            }
            reporter.status("a control run checks whether the interrupted suite has left data behind");
            let spec = TestSpec {
                faults: Faults::List("none".to_owned()),
                strikes: Vec::new(),
                survey: None,
                branch: Vec::new(),
                time_limit: Duration::from_secs(1),
                suite: SuiteOptions {
                    interrupt: Some(moment),
                    baseline: Some(log.baseline.clone()),
                    interval: None,
                },
                ..self.assembly.reproducible(&self.faults)
            };
            let Ok(control) = Executor::new(stop).execute(Test { spec, ..self.assembly.test.clone() }) else {
                break;
            };
            log.set_aside_like(&SuiteLog::read(&control.run_directory.path).unwrap_or_default());
            let _kept = std::fs::remove_dir_all(&control.run_directory.path);
        }
        reporter.status("");
        *report = log.report(check, history).unwrap_or_else(|| report.clone());
    }
}
