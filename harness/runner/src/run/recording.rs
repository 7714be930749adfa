//! Records a run on a cluster of this process: starts the cluster, runs the engine and the checks that need
//! the running system, and stops the cluster. `enclosed.rs` does the same for an enclosure.

use super::Reporter;
use super::by_hand::{ByHand, Session};
use super::context::Context;
use super::description::test_file;
use super::engine::{EndReason, history_write_error};
use super::online_check::OnlineCheck;
use super::parts::observation::ProgressLine;
use super::places::Explored;
use super::resolved::Recording;
use super::stalls::check_progress;
use super::suite::follow_baseline;
use crate::check::rules::live::LiveChecks;
use crate::check::stalls::{self, Watch};
use crate::check::tally::Tally;
use crate::spec::rules::Method;
use crate::spec::{Faults, faults};
use crate::store::history_sink::HistorySink;
use crate::store::observations::{Observations, Observer};
use crate::store::run_directory::{CHECKS_FILE, TestFile};
use crate::store::traffic;
use checkers::{Report, Verdict};
use cluster::{Cluster, HarnessError};
use history::naming::with_nodes;
use history::{Time, jsonl};
use nemesis::Plan;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use systems::SystemSpec;

/// A run whose history is in its directory, and not yet checked.
pub(super) struct Recorded {
    /// The configuration.
    pub file: TestFile,
    /// Why it ended; an error if it did not begin.
    pub end: Result<EndReason, HarnessError>,
    /// Whether everything was cleaned up.
    pub stopped: Result<(), HarnessError>,
    pub observed: Observed,
}

/// What a run has seen besides its history, as far as it has come.
#[derive(Default)]
pub(super) struct Observed {
    pub observations: Observations,
    pub explored: Explored,
    /// The violation that ended the main phase early, if any.
    pub early_violation: Option<String>,
    /// How many messages the nodes have sent, if the cluster counts them.
    pub sent_messages: Option<u64>,
    /// The number of system calls that simulated servers have made.
    pub system_calls: u64,
    /// How long a transaction has held locks at most, if the cluster has measured that.
    pub longest_time_in_doubt: Option<Duration>,
    /// The reports of the checks that needed the running system, if the store has not taken them.
    pub unstored_reports: Vec<Report>,
}

/// Runs the test on a cluster that has not started, and records its history.
pub(super) fn record(
    context: &mut Context,
    mut cluster: Box<dyn Cluster>,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<Recorded, HarnessError> {
    let file = test_file(context);
    let sink = context.files.begin(&file, &context.resolved, &context.faults)?;
    let mut observed = Observed::default();
    let end = run_workload(context, cluster.as_mut(), sink, &mut observed, reporter, stop);

    let ended = context.purpose.session.as_ref().map_or(Ok(()), Session::end_processes);
    let stopped = tracing::debug_span!("stop").in_scope(|| cluster.stop()).and(ended);
    match &stopped {
        Ok(()) => context.files.release_warden(&context.resolved.system),
        Err(error) => reporter.warning(&format!("{error}\n  This does not affect the verdict.")),
    }

    let file = if context.purpose.session.is_some() && end.is_ok() { record_session(context)? } else { file };
    Ok(Recorded { file, end, stopped, observed })
}

/// Starts the cluster and runs the test. The caller stops the cluster, also after an error.
fn run_workload(
    context: &mut Context,
    cluster: &mut dyn Cluster,
    sink: HistorySink,
    observed: &mut Observed,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<EndReason, HarnessError> {
    reporter.progress(Time::ZERO, &Tally::default());
    tracing::debug_span!("start").in_scope(|| cluster.start()).inspect_err(|_| reporter.status(""))?;

    let online_check = online_check(context, reporter);
    let planned_stop = context.purpose.planned_stop;
    // Without a load that goes on, further faults would meet nothing once a suite has failed.
    let has_only_suites =
        context.resolved.workload.name == workloads::own::NONE && context.purpose.session.is_none();
    let stop_main = match &online_check {
        Some(check) => Some(Arc::clone(&check.violation_found)),
        None if has_only_suites => Some(Arc::default()),
        None => None,
    };
    let mut checks = start_checks(context, cluster, &stop_main.clone().unwrap_or_default(), stop)
        .inspect_err(|_| reporter.status(""))?;

    context.link_latest(reporter);
    follow_baseline(context, &checks, reporter)?;
    let by_hand = listen_for_faults(context, cluster, reporter)?;

    let mut observer =
        Observer::of(&context.files.directory.path, !context.spec().on.properties().is_simulated);
    let writer = jsonl::Writer::new(sink).map_err(history_write_error);
    let executed = writer.and_then(|mut writer| {
        let recording = Recording {
            events: &mut writer,
            directory: Some(&context.files.directory),
            observer: &mut observer,
            progress_line: Some(ProgressLine(&mut |now, tally| {
                reporter.progress(now, tally);
                if planned_stop.is_some_and(|stop| stop.shell <= now) {
                    vm::stop_for_shell();
                }
            })),
            stop_main: stop_main.clone(),
            copied_at: planned_stop.map(|stop| stop.branch),
            jobs: checks.jobs(),
            progress: Some(&mut checks.progress),
            by_hand,
        };
        context.resolved.execute(cluster, &mut context.faults, recording, stop)
    });
    reporter.status("");

    // The checks may have seen a violation before the error.
    let (end, watch) = match executed {
        Ok(executed) => {
            observed.explored = executed.explored;
            (executed.end, executed.watch)
        }
        Err(error) => (EndReason::Failed(error), None),
    };
    // The calls after the history do not count.
    observed.sent_messages = cluster.resource_usage().messages;
    let records = cluster.take_records();
    for remark in &records.remarks {
        reporter.warning(remark);
    }
    observed.observations = observer.finish(records.messages);
    observed.longest_time_in_doubt = records.longest_time_in_doubt;
    observed.observations.epoch_ns = cluster.facts().log_epoch_ns.or(observed.observations.epoch_ns);
    if let Err(error) = traffic::write(&context.files.directory.path, &records.traffic) {
        reporter.warning(&format!("cannot write {}: {error}", traffic::FILE));
    }

    let is_stopped = stop_main.is_some_and(|flag| flag.load(Ordering::Relaxed));
    observed.early_violation = online_check.and_then(OnlineCheck::finish);
    // A check also ends the main phase with a failure that is no violation, such as one before any fault.
    let is_violated = finish_checks(context, checks, watch, cluster, &end, observed, stop)?;
    if is_stopped && is_violated {
        observed.early_violation.get_or_insert_with(|| "a check is violated".to_owned());
    }

    if let Some(early_violation) = &observed.early_violation {
        reporter.warning(&format!(
            "main phase ended early, the verdict is already certain to be invalid: {early_violation}"
        ));
    }
    match &end {
        // The caller prints errors.
        EndReason::Complete | EndReason::Failed(_) => {}
        EndReason::Interrupted => reporter.warning("interrupted: checking the operations recorded so far"),
        EndReason::Violated => reporter.warning("run ended early: a protocol invariant was violated"),
    }
    Ok(end)
}

/// Tries and starts the checks that need the running system. They set `violated` at a violation.
fn start_checks(
    context: &Context,
    cluster: &dyn Cluster,
    violated: &Arc<AtomicBool>,
    stop: &AtomicBool,
) -> Result<LiveChecks, HarnessError> {
    let SystemSpec::Defined(definition) = &context.resolved.system else { return Ok(LiveChecks::default()) };
    LiveChecks::start(
        &context.resolved.checks,
        definition,
        cluster,
        &context.files.directory.path,
        (violated, stop),
    )
}

/// Ends these checks, tries whether the system still works, and stores the reports. Returns whether one of
/// the checks is violated.
fn finish_checks(
    context: &Context,
    checks: LiveChecks,
    watch: Option<Watch>,
    cluster: &mut dyn Cluster,
    end: &EndReason,
    observed: &mut Observed,
    stop: &AtomicBool,
) -> Result<bool, HarnessError> {
    let obstacle = match end {
        EndReason::Complete if context.spec().no_heal => Some("--no-heal left the faults in force"),
        EndReason::Complete => None,
        _ => Some("the run ended early"),
    };
    let names = &context.resolved.application.nodes;
    let mut reports = Vec::new();
    let mut stall = None;
    if !checks.is_empty() {
        let (history, _) = context.files.read_history()?;
        reports = with_nodes(names, || checks.finish(&history, obstacle, cluster, stop));
        let has_suite =
            context.resolved.checks.iter().any(|check| matches!(check.method, Method::Suite { .. }));
        if has_suite && obstacle.is_none() {
            stall = with_nodes(names, || stalls::late_exits(&history, cluster));
        }
    }

    // After a violation, waiting would add nothing.
    let is_violated = reports.iter().any(|report| report.verdict == Verdict::Invalid);
    if let Some(watch) = watch
        && *end == EndReason::Complete
        && !is_violated
        && stall.is_none()
    {
        // The history is complete, so a later check would pass a run that is killed while it waits for a
        // stuck system. The write below reports a full disk.
        let open =
            Report::unknown(stalls::NAME, "the run ended while it waited for the system; let it finish");
        let _unwritten = context.files.directory.write_json(CHECKS_FILE, &[&reports[..], &[open]].concat());
        stall = with_nodes(names, || check_progress(context, watch, cluster, stop))?;
        let _absent = std::fs::remove_file(context.files.directory.path.join(CHECKS_FILE));
    }
    reports.extend(stall);
    if !reports.is_empty() && context.files.directory.write_json(CHECKS_FILE, &reports).is_err() {
        observed.unstored_reports = reports;
    }
    Ok(is_violated)
}

/// Starts to listen for the faults of the user, if they are given by hand.
fn listen_for_faults(
    context: &Context,
    cluster: &dyn Cluster,
    reporter: &mut dyn Reporter,
) -> Result<Option<ByHand>, HarnessError> {
    let Some(session) = context.purpose.session.clone() else { return Ok(None) };
    let run = &context.files.directory.path;
    let by_hand = ByHand::start(
        session,
        context.spec(),
        &context.resolved.system,
        cluster,
        run,
        |variables, namespace| {
            if let Some(orchestration) = cluster.facts().orchestration {
                reporter.services(&orchestration.environment);
            }
            reporter.nodes(&variables.nodes, namespace.as_deref());
        },
    )?;
    Ok(Some(by_hand))
}

/// Stores the faults that were given by hand as the plan of the run, and the time that it took. Returns
/// its new description.
fn record_session(context: &mut Context) -> Result<TestFile, HarnessError> {
    let (history, _) = context.files.read_history()?;
    let plan = Plan(faults::recorded_steps(&history));
    let written = context.files.directory.write_plan(&plan);
    let spec = &mut context.resolved.test.spec;
    spec.time_limit = super::extension::recorded_time_limit(Duration::ZERO, &history);
    spec.faults = Faults::of_steps(plan.0);
    let file = test_file(context);
    context.files.store_error = written.and_then(|()| context.files.directory.write_test_file(&file)).err();
    Ok(file)
}

/// Starts the check that can end the run early. The simulator does without: it is faster than the check,
/// and must repeat exactly.
fn online_check(context: &Context, reporter: &mut dyn Reporter) -> Option<OnlineCheck> {
    if !context.spec().fail_fast.unwrap_or_else(in_ci) || context.spec().on.properties().is_simulated {
        return None;
    }
    let workload = context.resolved.checked_workload().ok()?;
    match OnlineCheck::start(&context.files.directory.history_path(), workload.checkers) {
        Ok(check) => Some(check),
        Err(error) => {
            reporter.warning(&format!("--fail-fast has no effect: cannot check during the run: {error}"));
            None
        }
    }
}

/// Returns whether this runs in a CI pipeline. CI systems set `CI`; users disable it with `CI=false`.
fn in_ci() -> bool {
    let ci = std::env::var("CI").unwrap_or_default();
    !matches!(ci.trim().to_ascii_lowercase().as_str(), "" | "0" | "false" | "no")
}
