//! What a run does around the test suite of a user: it aims faults at the requests, and checks whether the
//! suite itself has caused lasting failures.
//!
//! The *baseline* is what the suite does without faults: which tests fail anyway, and when it sends its
//! requests. *Leftovers* are data that an interrupted test has not cleaned up, and on which later tests fail
//! although the system is correct. To recognise them, a control run interrupts the suite without any fault.
//! Tests that fail in the same way there are *set aside*: they do not count as anomalies. A test that has
//! failed without an outage is a *suspect*, and needs a control run too.

use super::context::Context;
use super::{Executor, Reporter, Test};
use crate::check::fault_results::{FaultAttempt, fault_attempts};
use crate::check::rules::live::LiveChecks;
use crate::check::rules::{Controlled, SuiteLog};
use crate::check::stalls;
use crate::spec::rules::Check;
use crate::spec::suite::{Baseline, Control, SuiteOptions};
use crate::spec::{Faults, TestSpec};
use checkers::Report;
use cluster::HarnessError;
use history::{Event, FaultKind, History, Rng};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use systems::SystemSpec;

/// A control run for flaky tests has twice as many passes as its run, within these limits.
const FEWEST_PASSES: usize = 6;
const MOST_PASSES: usize = 30;

/// Applies what the passes without faults have shown.
pub(super) fn follow_baseline(
    context: &mut Context,
    checks: &LiveChecks,
    reporter: &mut dyn Reporter,
) -> Result<(), HarnessError> {
    for test in checks.baselines.iter().flat_map(|baseline| &baseline.failing) {
        reporter.warning(&format!("{test} fails without faults, and is set aside"));
    }

    if context.spec().faults.is_written() {
        return Ok(());
    }
    let Some(interval) = context.spec().suite.interval else { return Ok(()) };
    let Some(baseline) = checks.baselines.last() else { return Ok(()) };

    let rng = Rng::new(context.resolved.seed).split("requests");
    context.faults.meet_requests(&baseline.requests, interval, rng);
    if context.faults.follows_requests {
        context.files.directory.write_plan(&context.faults.plan)?;
    }
    Ok(())
}

/// Returns the suites with failures about which a control run must decide, each with its log.
pub(super) fn awaiting_control<'c>(
    context: &'c Context,
    reports: &[Report],
    history: &History,
) -> Vec<(&'c Check, SuiteLog)> {
    let has_exit = history.entries().iter().any(|entry| matches!(entry.event, Event::Died { .. }));
    let has_lost_node = has_exit || reports.iter().any(|report| report.checker == stalls::NAME);
    if has_lost_node || context.spec().suite.control.is_some() {
        return Vec::new();
    }

    let mut suites = Vec::new();
    for report in reports {
        if let Some(check) = context.resolved.checks.iter().find(|check| check.name == report.checker)
            && let Some(log) = SuiteLog::read(&context.files.directory.path, &check.name)
            && log.has_decided(report)
            && (log.may_have_leftovers() || check.expects_recovery && log.suspects().next().is_some())
        {
            suites.push((check, log));
        }
    }
    suites
}

/// The control runs for the failures of one suite.
pub(super) struct Controls<'c> {
    pub context: &'c Context,
    pub check: &'c Check,
    pub history: &'c History,
    pub stop: &'c AtomicBool,
}

impl Controls<'_> {
    /// Returns whether [`Controls::decide`] will make a run.
    pub fn are_due(&self, log: &SuiteLog) -> bool {
        let properties = self.context.spec().on.properties();
        let interruptions = log.controls(&fault_attempts(self.history), properties.replays_exactly);
        let has_suspects = self.check.expects_recovery && log.suspects().next().is_some();
        !properties.has_given_nodes && (has_suspects || log.may_have_leftovers() && !interruptions.is_empty())
    }

    /// Makes the control runs, and replaces the report of the suite among `reports`.
    pub fn decide(&self, mut log: SuiteLog, reports: &mut [Report], reporter: &mut dyn Reporter) {
        let Controls { context, check, history, .. } = *self;
        let properties = context.spec().on.properties();
        let faults = fault_attempts(history);
        // The nodes of a user would still have the damage of this run.
        if !properties.has_given_nodes {
            let interruptions = log.controls(&faults, properties.replays_exactly);
            self.set_aside_leftovers(&mut log, &interruptions, reporter);
            if check.expects_recovery {
                self.confirm_suspects(&mut log, &interruptions, &faults, reporter);
            }
        }
        if !properties.replays_exactly {
            log.doubt_duplicates();
        }

        if let Some(report) = reports.iter_mut().find(|report| report.checker == check.name)
            && let Some(changed) = log.report(check, history)
        {
            *report = log.with_recovery(changed);
        }
        if let Err(error) = context.files.directory.write_json(&SuiteLog::file(&check.name), &log) {
            reporter.warning(&error.to_string());
        }
    }

    /// Sets aside the tests that still fail after the repair only because a fault has interrupted their
    /// suite.
    fn set_aside_leftovers(
        &self,
        log: &mut SuiteLog,
        controls: &[Vec<Duration>],
        reporter: &mut dyn Reporter,
    ) {
        for interruptions in controls {
            if !log.may_have_leftovers() {
                break;
            }
            let question = "the interrupted suite has left data behind";
            if let Some(of_control) = self.run(log, interruptions, 0, question, reporter) {
                log.set_aside_like(&of_control);
            }
        }
    }

    /// Decides whether the tests that have failed without an outage have found wrong results.
    fn confirm_suspects(
        &self,
        log: &mut SuiteLog,
        controls: &[Vec<Duration>],
        faults: &[FaultAttempt],
        reporter: &mut dyn Reporter,
    ) {
        if log.suspects().next().is_none() {
            return;
        }
        let passes = (2 * log.passes as usize).clamp(FEWEST_PASSES, MOST_PASSES);
        let Some(of_control) = self.run(log, &[], passes, "the test that met no outage is flaky", reporter)
        else {
            return;
        };
        log.conclude_suspects(Controlled::Flaky, |_, failure| of_control.has_failed_like(failure));

        for interruptions in controls {
            if !log.may_suspects_have_leftovers() {
                break;
            }
            let question = "it fails on what an interrupted pass has left behind";
            let Some(of_control) = self.run(log, interruptions, interruptions.len(), question, reporter)
            else {
                return;
            };
            log.conclude_suspects(Controlled::Leftover, |_, failure| of_control.has_failed_like(failure));
        }

        // The published port of a stopped container refuses connections where they are not observed.
        let hides_refusals = !self.context.spec().on.properties().replays_exactly
            && matches!(&self.context.resolved.system, SystemSpec::Defined(definition) if definition.has_containers());
        log.conclude_suspects(Controlled::WrongResult, |pass, _| {
            let mut stops =
                faults.iter().filter(|fault| matches!(fault.kind, FaultKind::Kill | FaultKind::Crash));
            !hides_refusals
                || !stops
                    .any(|fault| fault.at <= pass.end && fault.until.is_none_or(|until| pass.begin <= until))
        });
    }

    /// Announces a control run, and returns the log of its suite; `None` if it has not come to its end.
    fn run(
        &self,
        log: &SuiteLog,
        interruptions: &[Duration],
        whole_passes: usize,
        question: &str,
        reporter: &mut dyn Reporter,
    ) -> Option<SuiteLog> {
        reporter.warning(&format!("a control run without faults now checks whether {question}"));
        let control =
            Control { check: self.check.name.clone(), interruptions: interruptions.to_vec(), whole_passes };
        let of_control = run_control(self.context, control, &log.baseline, self.stop)?;
        let is_complete = of_control.recovery.is_some() || !of_control.failed.is_empty();
        (is_complete && !self.stop.load(Ordering::Relaxed)).then_some(of_control)
    }
}

/// Returns the log of the suite in a control run; `None` if that cannot take place.
fn run_control(
    context: &Context,
    control: Control,
    baseline: &Baseline,
    stop: &AtomicBool,
) -> Option<SuiteLog> {
    let check = control.check.clone();
    let spec = TestSpec {
        faults: Faults::List("none".to_owned()),
        strikes: Vec::new(),
        survey: None,
        branch: Vec::new(),
        time_limit: Duration::from_secs(1),
        suite: SuiteOptions { control: Some(control), baseline: Some(baseline.clone()), interval: None },
        ..context.resolved.reproducible(&context.faults)
    };
    let run = Executor::new(stop).execute(Test { spec, ..context.resolved.test.clone() }).ok()?;
    let log = SuiteLog::read(&run.run_directory.path, &check);
    let _kept = std::fs::remove_dir_all(&run.run_directory.path);
    log
}
