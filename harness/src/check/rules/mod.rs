//! The checks of a definition. A check *looks* at the system or at its history: its rule holds, is violated,
//! or the check could not look. A check that breaks down is never a violation.
//!
//! Their reports are stored in `checks.json`, because many need the running system, and all commands need the
//! user's consent.

mod answers;
mod assertions;
mod clock;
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
pub(crate) use suite::first_group;
pub use suite::log::{
    EXECUTED, FOLDER as SUITE_FOLDER, OF_SUITE, SuiteLog, earlier_messages, failed_test, is_lasting,
    is_outage,
};

use crate::check::analyze::{self, Analysis, CheckSpec};
use crate::check::claims::{self, Demands};
use crate::check::extra_input;
use crate::check::scenario;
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
use systems::Variables;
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

impl StoredReport {
    /// Converts this into a report, without the references to events that the history lacks.
    fn to_report(&self, history: &History) -> Report {
        let mut anomalies = Vec::new();
        for anomaly in &self.anomalies {
            let events = anomaly.events.iter().copied().filter(|event| *event < history.len());
            anomalies.push(finding::anomaly(&anomaly.name, anomaly.story.clone(), events));
        }
        Report {
            verdict: self.verdict,
            anomalies,
            measures: self.measures.clone(),
            ..Report::unknown(&self.checker, &self.summary)
        }
    }
}

/// Returns the stored report of each check with one of these `names`, or an unknown one if the run has none.
/// The report of [`recovery`] follows, if there is one.
pub fn stored(run: &RunDirectory, names: &[String], history: &History) -> Vec<Report> {
    let bytes = files::optional(files::read(&run.path, CHECKS_FILE)).unwrap_or_default();
    let stored: Vec<StoredReport> = serde_json::from_slice(&bytes).unwrap_or_default();

    let stored_names = stored.iter().map(|report| &report.checker);
    let implied = stored_names.filter(|name| *name == recovery::NAME && !names.contains(name));
    let mut reports = Vec::new();
    for name in names.iter().chain(implied) {
        reports.push(match stored.iter().find(|report| report.checker == *name) {
            Some(report) => report.to_report(history),
            None => Report::unknown(name, format!("{CHECKS_FILE} has no result of it; let the run finish")),
        });
    }
    reports
}

/// Returns the report of each check. Runs the checks that do not need the running system, and reads the
/// reports of the others from the run directory.
pub fn conclude(
    checks: &[Check],
    definition: &Description,
    run: &RunDirectory,
    history: &History,
    (budget, stop): (&Budget, &AtomicBool),
) -> Vec<Report> {
    let names: Vec<String> = checks.iter().map(|check| check.name.clone()).collect();
    let variables = placeholders(definition, 0).in_run(&std::path::absolute(&run.path).unwrap_or_default());
    let never = AtomicBool::new(false);
    // The signal that has ended a run does not end its check, too.
    let stop = if ended_early(history) && stop.load(Ordering::Relaxed) { &never } else { stop };
    let conclusion = Conclusion { definition, run, history, variables, budget, stop };

    let mut stored = stored(run, &names, history);
    let implied = stored.split_off(names.len());
    let has_faults = history.entries().iter().any(|entry| matches!(entry.event, history::Event::Inject(_)));
    with_nodes(&definition.application().roles.names(), || {
        let mut reports = Vec::new();
        for (check, stored) in checks.iter().zip(stored) {
            let mut report = conclusion.report(check, stored).unwrap_or_else(|why| undecided(check, &why));
            if report.verdict == Verdict::Invalid && !has_faults && !report.summary.ends_with(WITHOUT_FAULTS)
            {
                report.summary += WITHOUT_FAULTS;
            }
            reports.push(report);
        }
        reports.extend(implied);
        reports
    })
}

/// What the checks need that run when the system has stopped.
struct Conclusion<'c> {
    definition: &'c Description,
    run: &'c RunDirectory,
    history: &'c History,
    variables: Variables,
    budget: &'c Budget,
    stop: &'c AtomicBool,
}

impl Conclusion<'_> {
    /// Returns the report of a check, or why it could not look. `stored` is its report in the run directory.
    fn report(&self, check: &Check, stored: Report) -> Result<Report, String> {
        let Conclusion { definition, run, history, budget, .. } = *self;
        match &check.method {
            _ if check.is_live() => Ok(stored),
            Method::Progress(..) | Method::Replicas(_) | Method::TestCommands { .. } | Method::Scenario => {
                Ok(stored)
            }
            // The data of a valid run is deleted after its checks.
            _ if stored.verdict == Verdict::Valid && look::empty_data(check, &self.variables).is_some() => {
                Ok(stored)
            }
            Method::Log(pattern) => {
                let logs =
                    extra_input::read_logs(&run.path, budget.bytes).map_err(|error| error.to_string())?;
                Ok(renamed(LogPattern::new(pattern, logs)?.check(history, budget), &check.name))
            }
            Method::Assertions { is_requested } => {
                assertions::check(&check.name, &run.path, definition.nodes, history, *is_requested)
            }
            Method::Model { operations, ignore, partition_by } => {
                let selection =
                    model::Selection { operations, ignore, partition_by: partition_by.as_deref() };
                Ok(renamed(model::check(check, &self.variables, &selection, history, budget)?, &check.name))
            }
            Method::Output(..) if ended_early(history) && may_need_end(check, definition, history) => {
                Err("the run ended early, and the command may expect its final state".to_owned())
            }
            Method::Output(..) | Method::Suite { .. } => self.report_of_command(check),
        }
    }

    fn report_of_command(&self, check: &Check) -> Result<Report, String> {
        let output = match self.look(check, self.history)? {
            Look::Holds => {
                let summary = format!("holds for {} operations", self.history.ops().len());
                return Ok(Report::valid(&check.name, summary));
            }
            Look::Blind(why) | Look::Hollow(why) => return Err(why),
            Look::Violated(output) => output,
        };

        // An output that also comes for an empty history is no violation. That test is useless for a command
        // that reads the data of nodes, because an empty history does not take the operations out of the
        // data.
        if look::data_owners(check, &self.variables).is_empty()
            && let Look::Violated(without_operations) = self.look(check, &History::new())?
            && let Some(why) = look::is_usual(&output, &without_operations)
        {
            return Err(why);
        }
        Ok(finding::report(check, &output, None, self.history))
    }

    /// Runs the command of a check on this history.
    fn look(&self, check: &Check, history: &History) -> Result<Look, String> {
        let files = operations::write(history)
            .map_err(|error| format!("cannot write the history for it: {error}"))?;
        Ok(look::look(check, &self.variables, Some(&files.path()), self.stop))
    }
}

/// Returns whether the command of a check names a path in the run directory.
fn names_run_directory(check: &Check, definition: &Description) -> bool {
    let [in_one_run, in_another] = ["/a", "/b"].map(|run| {
        let variables = placeholders(definition, 0).in_run(Path::new(run));
        variables.render_check(&check.command, Some(Path::new("history")))
    });
    in_one_run != in_another
}

/// Returns whether a command may rely on the end of a run: on final reads, on repairs, or on files that the
/// nodes were still writing. Otherwise it gets only what a run with a shorter time limit could have given it.
fn may_need_end(check: &Check, definition: &Description, history: &History) -> bool {
    let command = check.command.concat();
    let reads_only_operations =
        command.contains("history") && !command.contains("faults") && !names_run_directory(check, definition);

    // All built-in workloads have final reads.
    let workloads = Rules::of(definition).unwrap_or_default().workloads;
    let has_final_reads = history.ops().any(|op| !op.call.is_own())
        || workloads.iter().any(|(name, workload)| check.applies_to(name) && workload.has_final_operations());
    has_final_reads || !reads_only_operations
}

/// Adds to the `reports` of a run those that say whether it has tested enough.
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
    match test.spec() {
        Some(spec) if spec.scenario.is_some() => {
            let stored = files::optional(files::read(&run.path, scenario::FILE)).unwrap_or_default();
            let course = serde_json::from_slice(&stored).ok();
            scenario::conclude(&mut reports, course.as_ref(), history, &test.nemesis);
        }
        Some(spec) if spec.has_written_steps() && spec.operations.is_some() => {
            scenario::excuse_brevity(&mut reports, history, &test.nemesis)
        }
        _ => {}
    }
    if let Some(report) = claims::of_run(history, &reports, &Demands::of(run, test)) {
        reports.push(report);
    }
    reports
}

/// Returns the reports that only some runs have: whether the faults took effect, and whether hardly any
/// operation of a real system has succeeded under them.
fn of_faults(test: &TestFile, history: &History) -> Vec<Report> {
    let mut reports = Vec::new();
    if !test.application.faults.is_empty() {
        reports.push(fault_coverage(&test.application.faults, history));
    }

    // Of the default faults, any may find nothing to hit, but not all.
    let has_default_faults = test.nemesis_optional
        && test.spec().is_some_and(|spec| spec.allow_missing && spec.operations.is_none())
        && !test.swarm;
    let spans = checkers::fault_spans(history);
    if has_default_faults && !spans.is_empty() && !spans.iter().any(checkers::FaultSpan::is_installed) {
        let why = "no fault has taken effect; raise --time-limit, or choose others with --nemesis";
        reports.push(Report::unknown("faults", why));
    }

    if !test.nemesis_optional
        && let Some(report) = of_named_faults(&test.named_faults.planned, history)
    {
        reports.push(report);
    }

    // Simulated runs are harsh on purpose and count by the thousand. Custom operations have their own
    // checker.
    let is_simulated = test.target == "sim" && !test.simulated_servers
        || test.workload.starts_with(workloads::maelstrom::PREFIX);
    if !is_simulated
        && test.application.operations.is_none()
        && let Some(why) = checkers::coverage::hardly_succeeded(history)
    {
        reports.push(Report::unknown("operations", why));
    }
    reports
}

/// Reports whether each of these kinds of faults took effect. The checker `coverage` knows only the basic
/// kinds.
pub fn of_named_faults(names: &[String], history: &History) -> Option<Report> {
    if names.is_empty() {
        return None;
    }
    Some(Report { checker: "faults".into(), ..fault_coverage(names, history) })
}

fn fault_coverage(names: &[String], history: &History) -> Report {
    let unlimited = Budget::new(std::time::Duration::MAX, usize::MAX);
    OwnFaultCoverage(names.to_vec()).check(history, &unlimited)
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

/// Checks the history of a recorded run with the checkers that `spec` selects. `of_checks` are the reports
/// of the checks of its definition.
///
/// # Errors
/// If there is no such workload, or it does not support the consistency model.
pub fn analyze_with(
    of_checks: Vec<Report>,
    run: &RunDirectory,
    test: &TestFile,
    spec: &CheckSpec,
    history: &History,
    budget: &Budget,
) -> Result<Analysis, HarnessError> {
    let workload = match test.application.checked_workload(&test.workload) {
        Some(custom) if spec.workload == test.workload && spec.expect == test.expect => custom,
        _ => spec.workload()?,
    };
    Ok(with_nodes(&test.application.nodes, || {
        let reports = [of_checks, analyze::reports(history, &workload, spec, budget)].concat();
        Analysis::new(history, with_coverage(reports, run, test, history))
    }))
}

/// Checks the history of a recorded run as the run did, with the stored reports of its checks.
///
/// # Errors
/// The errors of [`analyze_with`].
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
