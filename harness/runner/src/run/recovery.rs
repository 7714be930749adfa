//! Decides which runs are checked for whether the system has recovered from its faults.
//!
//! One sign of a missing recovery is a node that keeps logging the same failure. That alone proves little, so
//! a *control run* without faults checks whether the node logs the line anyway.

use super::context::Context;
use super::{Executor, Reporter, Test};
use crate::check::rules::recovery::{self, RecoveryCheck};
use crate::spec::faults::promise::beyond_promise;
use crate::spec::rules::Method;
use crate::spec::{Faults, TestSpec};
use crate::store::run_directory::CHECKS_FILE;
use checkers::{Report, fault_spans};
use cluster::Cluster;
use history::History;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The shortest control run.
const CONTROL_TIME: Duration = Duration::from_secs(20);

/// Returns a report if the system does not work after the complete run with this history. If another
/// check `is_violated`, waiting would add nothing.
pub(super) fn check_recovery(
    context: &Context,
    history: &History,
    cluster: &mut dyn Cluster,
    is_violated: bool,
    stop: &AtomicBool,
) -> Option<Report> {
    let resolved = &context.resolved;
    if resolved.checks.iter().any(|check| matches!(check.method, Method::Suite { .. }))
        && let Some(report) = recovery::late_exits(history, cluster)
    {
        return Some(report);
    }
    if is_violated || !resolved.checks_recovery() || fault_spans(history).iter().all(|span| span.is_skipped())
    {
        return None;
    }

    let patience = match beyond_promise(history, &resolved.system, &cluster.abilities(), resolved.nodes) {
        Some(fault) => Err(format!("the system has not promised to recover from \"{fault:.60}\"")),
        None => resolved
            .patience()
            .ok_or("only --on sim can tell a slow system from one that is stuck".to_owned()),
    };
    // A probe that writes would change the data that later commands of the user look at.
    let may_write =
        resolved.checks.iter().all(|check| check.is_live() || !matches!(check.method, Method::Output(..)));
    RecoveryCheck { history, run: &context.files.directory.path, patience, may_write }.run(cluster, stop)
}

/// Removes a report of endless retries, unless a control run without faults shows that the faults have
/// caused them. For example, a program may always keep trying to reach the internet.
pub(super) fn set_aside_usual_retries(
    context: &Context,
    reports: &mut Vec<Report>,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) {
    let Some(line) = reports.iter().find_map(recovery::retried_line) else { return };
    reporter.status("a control run checks whether the node also retries without faults");
    let spec = TestSpec {
        faults: Faults::List("none".to_owned()),
        strikes: Vec::new(),
        survey: None,
        branch: Vec::new(),
        first_start: None,
        time_limit: context.spec().time_limit.max(CONTROL_TIME),
        ..context.resolved.reproducible(&context.faults)
    };
    let control = Executor::new(stop).execute(Test { spec, ..context.resolved.test.clone() });
    reporter.status("");

    let is_new = control.is_ok_and(|run| {
        let is_usual = recovery::is_logged_late(line, &run.run_directory.path, &run.history, run.file.nodes);
        let _kept = std::fs::remove_dir_all(&run.run_directory.path);
        !is_usual && !checkers::coverage::ended_early(&run.history)
    });
    if !is_new {
        reporter.warning(&format!(
            "a node keeps logging a failure, but no control run has shown that faults cause it: {line}"
        ));
        reports.retain(|report| report.checker != recovery::NAME);
        // The next files of the run report a full disk.
        let _unwritten = context.files.directory.write_json(CHECKS_FILE, reports);
    }
}
