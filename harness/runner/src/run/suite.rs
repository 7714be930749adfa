//! What a run does around the test suite of a user: it aims faults at the requests, and checks whether the
//! suite itself has caused lasting failures.
//!
//! The *baseline* is what the suite does without faults: which tests fail anyway, and when it sends its
//! requests. *Leftovers* are data that an interrupted test has not cleaned up, and on which later tests fail
//! although the system is correct. To recognise them, a control run interrupts the suite without any fault.
//! Tests that fail in the same way there are *set aside*: they do not count as anomalies.

use super::context::Context;
use super::{Executor, Reporter, Test};
use crate::check::fault_results::fault_attempts;
use crate::check::rules::SuiteLog;
use crate::check::rules::live::LiveChecks;
use crate::check::stalls;
use crate::spec::suite::{Baseline, Control, SuiteOptions};
use crate::spec::{Faults, TestSpec};
use checkers::{Report, Verdict};
use cluster::HarnessError;
use history::{Event, History, Rng};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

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

/// Sets aside the tests that still fail after the repair only because a fault has interrupted their
/// suite.
pub(super) fn set_aside_leftovers(
    context: &Context,
    reports: &mut [Report],
    history: &History,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) {
    let has_exit = history.entries().iter().any(|entry| matches!(entry.event, Event::Died { .. }));
    let has_lost_node = has_exit || reports.iter().any(|report| report.checker == stalls::NAME);
    if has_lost_node || context.spec().suite.control.is_some() {
        return;
    }

    let properties = context.spec().on.properties();
    for report in reports.iter_mut().filter(|report| report.verdict == Verdict::Invalid) {
        let check = context.resolved.checks.iter().find(|check| check.name == report.checker);
        let log = SuiteLog::read(&context.files.directory.path, &report.checker);
        let Some(check) = check else { continue };
        let Some(mut log) = log else { continue };
        if !log.may_have_leftovers() {
            continue;
        }

        // The nodes of a user would still have the damage of this run.
        let controls = if properties.has_given_nodes {
            Vec::new()
        } else {
            log.controls(&fault_attempts(history), properties.replays_exactly)
        };
        for interruptions in controls {
            reporter.status("a control run checks whether the interrupted suite has left data behind");
            let control = Control { check: check.name.clone(), interruptions };
            if let Some(of_control) = run_control(context, control, &log.baseline, stop) {
                log.set_aside_like(&of_control);
            }
            if !log.may_have_leftovers() {
                break;
            }
        }
        reporter.status("");
        if !properties.replays_exactly {
            log.doubt_duplicates();
        }

        if let Some(changed) = log.report(check, history) {
            *report = log.with_recovery(changed);
        }
        if let Err(error) = context.files.directory.write_json(&SuiteLog::file(&check.name), &log) {
            reporter.warning(&error.to_string());
        }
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
