//! The checks of a definition. Each holds, is violated, or could not look; a check that fails is never a
//! violation.
//!
//! Their reports are stored in `checks.json`, because many need the running system, and all commands need the
//! user's consent.

mod answers;
mod assertions;
mod failed_start;
mod finding;
mod hidden_failures;
pub mod live;
mod load;
mod look;
mod model;
mod operations;
pub mod progress;
pub mod recovery;
mod replicas;
mod suite;
mod test_commands;

pub use assertions::held as assertions_held;
pub use finding::PRINTED;
pub use look::environment;
pub use suite::log::{
    EXECUTED, FOLDER as SUITE_FOLDER, OF_SUITE, SuiteLog, earlier_messages, failed_test, is_lasting,
    is_outage,
};

use crate::check::analyze::{self, Analysis, CheckSpec};
use crate::check::claims::{self, Demands};
use crate::check::extra_input;
use crate::spec::rules::{Check, Method, Rules, placeholders};
use crate::store::files;
use crate::store::run_directory::{CHECKS_FILE, RunDirectory, TestFile};
use checkers::coverage::ended_early;
use checkers::{Anomaly, Budget, Checker, LogPattern, OwnFaultCoverage, Report, Verdict};
use cluster::HarnessError;
use history::History;
use history::naming::with_nodes;
use look::Look;
use serde::Deserialize;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use systems::internal::Description;

const WITHOUT_FAULTS: &str = " (without any fault: make sure that the check itself is right)";

#[derive(Deserialize)]
struct StoredReport {
    checker: String,
    verdict: Verdict,
    summary: String,
    anomalies: Vec<StoredAnomaly>,
    #[serde(default)]
    measures: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct StoredAnomaly {
    name: String,
    story: String,
    events: Vec<usize>,
}

/// Returns the stored report of each check with one of these `names`. It is unknown if the run has none. The
/// report of [`recovery`] follows, if there is one.
pub fn stored(run: &RunDirectory, names: &[String], history: &History) -> Vec<Report> {
    let read = || serde_json::from_slice(&files::optional(files::read(&run.path, CHECKS_FILE))?).ok();
    let stored: Vec<StoredReport> = read().unwrap_or_default();
    let report = |name: &String| {
        let Some(StoredReport { verdict, summary, anomalies, measures, .. }) =
            stored.iter().find(|it| it.checker == *name)
        else {
            return Report::unknown(name, format!("{CHECKS_FILE} has no result of it; let the run finish"));
        };
        let anomaly = |it: &StoredAnomaly| {
            finding::anomaly(
                &it.name,
                it.story.clone(),
                it.events.iter().copied().filter(|event| *event < history.len()),
            )
        };
        Report {
            verdict: *verdict,
            anomalies: anomalies.iter().map(anomaly).collect(),
            measures: measures.clone(),
            ..Report::unknown(name, summary)
        }
    };
    let implied =
        stored.iter().map(|it| &it.checker).filter(|it| *it == recovery::NAME && !names.contains(it));
    names.iter().chain(implied).map(report).collect()
}

/// Returns the report of each check: runs those that do not need the system, and reads the others from the
/// run directory.
pub fn conclude(
    checks: &[Check],
    definition: &Description,
    run: &RunDirectory,
    history: &History,
    (budget, stop): (&Budget, &AtomicBool),
) -> Vec<Report> {
    let names: Vec<String> = checks.iter().map(|check| check.name.clone()).collect();
    let variables = placeholders(definition, 0).in_run(&std::path::absolute(&run.path).unwrap_or_default());
    let nothing = History::new();
    let never = AtomicBool::new(false);
    // The signal that has ended a run does not end its check, too.
    let stop = if ended_early(history) && stop.load(Ordering::Relaxed) { &never } else { stop };

    let report = |(check, stored): (&Check, Report)| match &check.method {
        _ if check.is_live() => Ok(stored),
        Method::Progress(..) | Method::Replicas(_) | Method::TestCommands { .. } | Method::Scenario => {
            Ok(stored)
        }
        // The data of a valid run is deleted after its checks.
        _ if stored.verdict == Verdict::Valid && look::empty_data(check, &variables).is_some() => Ok(stored),
        Method::Log(pattern) => {
            let logs = extra_input::read_logs(&run.path, budget.bytes).map_err(|error| error.to_string())?;
            Ok(renamed(LogPattern::new(pattern, logs)?.check(history, budget), &check.name))
        }
        Method::Assertions { is_requested } => {
            assertions::check(&check.name, &run.path, definition.nodes, history, *is_requested)
        }
        Method::Model { operations, ignore, partition_by } => {
            let part = model::Selection { operations, ignore, partition_by: partition_by.as_deref() };
            Ok(renamed(model::check(check, &variables, &part, history, budget)?, &check.name))
        }
        Method::Output(..) if ended_early(history) && may_need_end(check, definition, history) => {
            Err("the run ended early, and the command may expect its final state".to_owned())
        }
        Method::Output(..) | Method::Suite { .. } => {
            let look = |history| {
                let file = operations::write(history)
                    .map_err(|error| format!("cannot write the history for it: {error}"))?;
                Ok::<_, String>(look::look(check, &variables, Some(&file.path()), stop))
            };
            match look(history)? {
                Look::Holds => {
                    Ok(Report::valid(&check.name, format!("holds for {} operations", history.ops().len())))
                }
                // An empty history would not take the operations out of the data.
                Look::Violated(output) if !look::data_owners(check, &variables).is_empty() => {
                    Ok(finding::report(check, &output, None, history))
                }
                Look::Violated(output) => {
                    let at_first = if let Look::Violated(it) = look(&nothing)? {
                        look::is_usual(&output, &it)
                    } else {
                        None
                    };
                    at_first.map_or_else(|| Ok(finding::report(check, &output, None, history)), Err)
                }
                Look::Blind(why) | Look::Hollow(why) => Err(why),
            }
        }
    };
    let mut stored = stored(run, &names, history);
    let implied = stored.split_off(names.len());
    let reports = checks.iter().zip(stored);
    let has_faults = history.entries().iter().any(|entry| matches!(entry.event, history::Event::Inject(_)));
    let reports = reports.map(|(check, stored)| {
        let mut report = report((check, stored)).unwrap_or_else(|why| undecided(check, &why));
        if report.verdict == Verdict::Invalid && !has_faults && !report.summary.ends_with(WITHOUT_FAULTS) {
            report.summary += WITHOUT_FAULTS;
        }
        report
    });
    with_nodes(&definition.application().roles.names(), || reports.chain(implied).collect())
}

/// Returns whether a command may rely on the end of a run: on final reads, on repairs, or on files that the
/// nodes were still writing. Otherwise it gets only what a run with a shorter time limit could have given it.
fn may_need_end(check: &Check, definition: &Description, history: &History) -> bool {
    let words = |run: &str| {
        let variables = placeholders(definition, 0).in_run(Path::new(run));
        variables.render_check(&check.command, Some(Path::new("history")))
    };
    let command = check.command.concat();
    let reads_only_operations =
        command.contains("history") && !command.contains("faults") && words("/a") == words("/b");

    // All of Tribunal's own workloads have final reads.
    let workloads = Rules::of(definition).unwrap_or_default().workloads;
    let has_final_reads = history.ops().any(|op| !op.call.is_own())
        || workloads.iter().any(|(name, workload)| check.applies_to(name) && workload.has_final_operations());
    has_final_reads || !reads_only_operations
}

/// Adds to the reports of the checks and checkers of a run whether it has tested enough.
pub fn with_coverage(
    mut reports: Vec<Report>,
    run: &RunDirectory,
    test: &TestFile,
    history: &History,
) -> Vec<Report> {
    for anomaly in reports.iter_mut().flat_map(|report| &mut report.anomalies) {
        checkers::internal::blame_old_data(&mut anomaly.story);
    }
    reports.extend(of_faults(test, history));
    reports.extend(claims::of_run(history, &reports, &Demands::of(run, test)));
    reports
}

/// Returns the reports that only some runs have: whether the faults of the definition took effect, and
/// whether faults left a real system hardly a success.
fn of_faults(test: &TestFile, history: &History) -> Vec<Report> {
    let names = &test.application.faults;
    let unlimited = Budget::new(std::time::Duration::MAX, usize::MAX);
    let own = if !names.is_empty() {
        Some(OwnFaultCoverage(names.clone()).check(history, &unlimited))
    } else {
        None
    };

    // Simulated runs are harsh on purpose and count by the thousand. Operations of the user have their own
    // checker.
    let is_simulated = test.target == "sim" && !test.simulated_servers
        || test.workload.starts_with(workloads::maelstrom::PREFIX);
    let is_judged = !is_simulated && test.application.operations.is_none();
    let few = if is_judged { checkers::coverage::hardly_succeeded(history) } else { None };
    let required = if test.nemesis_optional { &[] } else { &test.named_faults.planned[..] };
    // Of the default faults, any may find nothing to hit, but not all.
    let is_default = test.nemesis_optional
        && test.spec().is_some_and(|it| it.allow_missing && it.operations.is_none())
        && !test.swarm;
    let spans = checkers::fault_spans(history);
    let idle = if is_default && !spans.is_empty() && !spans.iter().any(checkers::FaultSpan::is_installed) {
        Some(Report::unknown(
            "faults",
            "no fault has taken effect; raise --time-limit, or choose others with --nemesis",
        ))
    } else {
        None
    };
    own.into_iter()
        .chain(idle)
        .chain(of_named_faults(required, history))
        .chain(few.map(|why| Report::unknown("operations", why)))
        .collect()
}

/// Returns whether each of these kinds of faults took effect. The checker `coverage` knows only the basic
/// kinds.
pub fn of_named_faults(names: &[String], history: &History) -> Option<Report> {
    let unlimited = Budget::new(std::time::Duration::MAX, usize::MAX);
    let report = (!names.is_empty()).then(|| OwnFaultCoverage(names.to_vec()).check(history, &unlimited))?;
    Some(Report { checker: "faults".into(), ..report })
}

/// Returns the report of a check that could not look.
fn undecided(check: &Check, why: &str) -> Report {
    Report::unknown(&check.name, format!("could not look: {why} (the check is in {})", check.place))
}

/// Gives a report and its anomalies the name of the rule, by which `shrink` and `sweep` tell anomalies apart.
fn renamed(report: Report, name: &str) -> Report {
    let anomalies =
        report.anomalies.into_iter().map(|anomaly| Anomaly { name: name.to_owned(), ..anomaly }).collect();
    Report { checker: name.to_owned(), anomalies, ..report }
}

/// Checks the history of a recorded run with the checkers that `spec` selects. `own` are the reports of its
/// checks.
///
/// # Errors
/// If there is no such workload, or it does not support the consistency model.
pub fn analyze_with(
    own: Vec<Report>,
    run: &RunDirectory,
    test: &TestFile,
    spec: &CheckSpec,
    history: &History,
    budget: &Budget,
) -> Result<Analysis, HarnessError> {
    let workload = match test.application.checked_workload(&test.workload) {
        Some(own) if spec.workload == test.workload && spec.expect == test.expect => own,
        _ => spec.workload()?,
    };
    Ok(with_nodes(&test.application.nodes, || {
        let reports = [own, analyze::reports(history, &workload, spec, budget)].concat();
        Analysis::new(history, with_coverage(reports, run, test, history))
    }))
}

/// Checks the history of a recorded run as the run did, with the stored reports of its checks.
///
/// # Errors
/// Those of [`analyze_with`].
pub fn analyze_run(
    run: &RunDirectory,
    test: &TestFile,
    history: &History,
    time: std::time::Duration,
) -> Result<Analysis, HarnessError> {
    let budget = Budget::new(time, analyze::memory_limit_of_run());
    analyze_with(
        stored(run, &test.application.checks, history),
        run,
        test,
        &CheckSpec::of(test),
        history,
        &budget,
    )
}
