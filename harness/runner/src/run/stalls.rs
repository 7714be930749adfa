//! Makes the report on a stall of a run with files.
//!
//! One sign of a stall is a node that keeps logging the same failure. That alone proves little, so
//! a *control run* without faults checks whether the node logs the line anyway.

use super::context::Context;
use super::{Executor, Reporter, Test};
use crate::check::stalls::{self, Watch};
use crate::spec::{Faults, TestSpec};
use crate::store::run_directory::CHECKS_FILE;
use checkers::Report;
use cluster::{Cluster, HarnessError};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The shortest control run.
const CONTROL_TIME: Duration = Duration::from_secs(20);

/// Returns a report if the system does not work after a complete run.
pub(super) fn check_progress(
    context: &Context,
    watch: Watch,
    cluster: &mut dyn Cluster,
    stop: &AtomicBool,
) -> Result<Option<Report>, HarnessError> {
    let resolved = &context.resolved;
    let run = context.files.directory.path.as_path();
    // Only virtual time can afford to watch a log for the whole patience, and then to make a control run.
    let watches_logs = linux::virtual_time::is_inside()
        && !watch.monitor.fault_kinds().is_empty()
        && resolved.beyond_promise(&context.files.read_history()?.0, cluster).is_none();

    let Some(finding) = resolved.inquire(watch, cluster, watches_logs.then_some(run), stop) else {
        return Ok(None);
    };
    let (history, _) = context.files.read_history()?;
    Ok(Some(resolved.report_stall(finding, &history, cluster, Some(run))))
}

/// Removes a report of endless retries, unless a control run without faults shows that the faults have
/// caused them. For example, a program may always keep trying to reach the internet.
pub(super) fn set_aside_usual_retries(
    context: &Context,
    reports: &mut Vec<Report>,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) {
    let Some(line) = reports.iter().find_map(stalls::retried_line) else { return };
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
        let is_usual = stalls::is_logged_late(line, &run.run_directory.path, &run.history, run.file.nodes);
        let _kept = std::fs::remove_dir_all(&run.run_directory.path);
        !is_usual && !checkers::coverage::ended_early(&run.history)
    });
    if !is_new {
        reporter.warning(&format!(
            "a node keeps logging a failure, but no control run has shown that faults cause it: {line}"
        ));
        let rest =
            reports.iter().find(|report| report.checker == stalls::NAME).and_then(stalls::without_retries);
        reports.retain(|report| report.checker != stalls::NAME);
        reports.extend(rest);
        // The next files of the run report a full disk.
        let _unwritten = context.files.directory.write_json(CHECKS_FILE, reports);
    }
}
