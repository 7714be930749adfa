//! Custom checks: the rules that a user writes in the `[[check]]` sections of a definition (the file that
//! describes a system under test), and the test suite that is given after `--`.
//!
//! One execution of a check is called a *look*. It has one of three results: the rule holds, the rule is
//! violated, or the check "could not look", for example because its command failed. The last result gives the
//! verdict unknown, and never a violation.
//!
//! Checks that need the running system are run by [`live`]. The other checks are run by [`conclude`] after
//! the system has stopped. The reports are stored in `checks.json`, and a later analysis reads them with
//! [`stored`]: the system is gone by then, and running a command again needs the user's consent.
//!
//! This file also joins these reports with the reports of the workload's checkers ([`analyze_with`]), and
//! answers the promises of the test with them ([`analysis`]).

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
mod replicas;
mod suite;
mod test_commands;

pub use assertions::held as assertions_held;
pub use finding::PRINTED;
pub use look::environment;
pub use suite::excuses::Controlled;
pub use suite::explanation::{LAST_LINE, OF_BEGINNING, OF_NODE_LOG, OF_REQUESTS, OF_SUITE};
pub use suite::first_group;
pub use suite::log::{
    EXCUSED, EXECUTED, FOLDER as SUITE_FOLDER, SuiteLog, failed_test, is_lasting, is_outage,
    test_and_last_line,
};

use crate::check::analyze::{self, Analysis, CheckSpec};
use crate::check::promises::{self, Choice, Demands};
use crate::check::{extra_input, scenario, stalls};
use crate::spec::rules::{Check, Method, Rules, placeholders};
use crate::store::files;
use crate::store::run_directory::{CHECKS_FILE, RunDirectory, TestFile};
use checkers::coverage::ended_early;
use checkers::{Anomaly, Budget, Checker, LogPattern, Report, Verdict};
use cluster::HarnessError;
use history::History;
use history::naming::with_nodes;
use look::Look;
use serde::Deserialize;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use systems::{Definition, Variables};

/// Is appended to the summary of a check that is violated in a run without faults.
const WITHOUT_FAULTS: &str = " (without any fault: make sure that the check itself is right)";

/// The fields of a [`Report`] that are read back from `checks.json`.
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
    /// The explanation of the anomaly.
    story: String,
    /// Indexes into the entries of the history.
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

/// Reads `checks.json`, and returns one report for each of `names`, in that order. A check without a stored
/// report gets the verdict unknown. If the run has a report on [`stalls`] that `names`
/// does not list, that report is appended.
pub fn stored(run: &RunDirectory, names: &[String], history: &History) -> Vec<Report> {
    let stored: Vec<StoredReport> = files::optional_json(&run.path, CHECKS_FILE).unwrap_or_default();

    let stored_names = stored.iter().map(|report| &report.checker);
    let stall_name = stored_names.filter(|name| *name == stalls::NAME && !names.contains(name));
    let mut reports = Vec::new();
    for name in names.iter().chain(stall_name) {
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
    definition: &Definition,
    run: &RunDirectory,
    history: &History,
    (budget, stop): (&Budget, &AtomicBool),
) -> Vec<Report> {
    let names: Vec<String> = checks.iter().map(|check| check.name.clone()).collect();
    let variables = placeholders(definition, 0).in_run(&std::path::absolute(&run.path).unwrap_or_default());
    let never_set = AtomicBool::new(false);
    // If a signal has ended the run early, `stop` is still set. The checks must run nevertheless, so they get
    // a flag that is never set.
    let stop = if ended_early(history) && stop.load(Ordering::Relaxed) { &never_set } else { stop };
    let conclusion = Conclusion { definition, run, history, variables, budget, stop };

    let mut stored = stored(run, &names, history);
    let stall_report = stored.split_off(names.len());
    let has_faults = history.entries().iter().any(|entry| matches!(entry.event, history::Event::Inject(_)));
    // Within `with_nodes`, nodes are printed with the names that the definition gives them.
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
        reports.extend(stall_report);
        reports
    })
}

/// The inputs of the checks that run after the system has stopped.
struct Conclusion<'c> {
    definition: &'c Definition,
    run: &'c RunDirectory,
    history: &'c History,
    /// The values of the placeholders in the commands of checks.
    variables: Variables,
    budget: &'c Budget,
    stop: &'c AtomicBool,
}

impl Conclusion<'_> {
    /// Returns the report of a check, or the reason why the check could not be evaluated. `stored` is the
    /// report that `checks.json` has for the check.
    fn report(&self, check: &Check, stored: Report) -> Result<Report, String> {
        let Conclusion { definition, run, history, budget, .. } = *self;
        match &check.method {
            // These checks need the running system, so only their stored reports are available.
            _ if check.is_live() => Ok(stored),
            Method::Progress(..) | Method::Replicas(_) | Method::TestCommands { .. } | Method::Scenario => {
                Ok(stored)
            }
            // The data directories of a valid run are deleted after its checks. A check that reads them
            // cannot be repeated, so its stored report stands.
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

    /// Runs the command of a check on the history of the run, and turns its output into a report.
    fn report_of_command(&self, check: &Check) -> Result<Report, String> {
        let output = match self.look(check, self.history)? {
            Look::Holds => {
                let summary = format!("holds for {} operations", self.history.ops().len());
                return Ok(Report::valid(&check.name, summary));
            }
            Look::Blind(why) | Look::Hollow(why) => return Err(why),
            Look::Violated(output) => output,
        };

        // The output may be only a table header or a message of success. To find out, the command runs again
        // on an empty history: if it prints the same apart from numbers, the output shows no violation. This
        // is skipped for a command that reads the data directory of a node, because the data still has the
        // effects of the operations.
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
fn names_run_directory(check: &Check, definition: &Definition) -> bool {
    // The command is rendered for two made-up run directories. The results differ only if it uses the
    // directory.
    let [in_one_run, in_another] = ["/a", "/b"].map(|run| {
        let variables = placeholders(definition, 0).in_run(Path::new(run));
        variables.render_check(&check.command, Some(Path::new("history")))
    });
    in_one_run != in_another
}

/// Returns whether the command of a check may assume that the run has ended normally: that the final reads
/// were made, the faults were repaired, or the nodes have finished writing their files. Such a command cannot
/// check a run that ended early. To any other command, that run looks like one with a shorter time limit.
fn may_need_end(check: &Check, definition: &Definition, history: &History) -> bool {
    let command = check.command.concat();
    // The words "history" and "faults" are searched to find the placeholders for these two files.
    let reads_only_operations =
        command.contains("history") && !command.contains("faults") && !names_run_directory(check, definition);

    // All built-in workloads have final reads. `is_own` is true for a custom operation.
    let workloads = Rules::of(definition).unwrap_or_default().workloads;
    let has_final_reads = history.ops().any(|op| !op.call.is_own())
        || workloads.iter().any(|(name, workload)| check.applies_to(name) && workload.has_final_operations());
    has_final_reads || !reads_only_operations
}

/// Completes the `reports` of a run, and answers the promises of its test with them.
pub fn analysis(
    mut reports: Vec<Report>,
    run: &RunDirectory,
    test: &TestFile,
    history: &History,
) -> Analysis {
    for anomaly in reports.iter_mut().flat_map(|report| &mut report.anomalies) {
        checkers::blame_old_data(&mut anomaly.story);
    }
    super::panic_places::add(&mut reports, &run.path, history);
    super::unseen_syncs::withhold_blame(&mut reports, history);
    // Wrong data says more about a bug than the stall that may follow it, so its anomaly comes first.
    reports.sort_by_key(|report| report.checker == stalls::NAME);
    reports.extend(few_successes(test, history));

    let demands = Demands::of(run, test);
    let course = scenario::Course::read(&run.path);
    if demands.choice == Choice::Scenario {
        scenario::conclude(&mut reports, course.as_ref(), history);
    } else if test.spec().is_some_and(|spec| spec.has_written_steps() && spec.has_picked_operations()) {
        scenario::excuse_brevity(&mut reports, history);
    }
    let promises = promises::of_run(history, &mut reports, &demands, course.as_ref());
    let mut analysis = Analysis::new(history, reports);
    analysis.set_promises(promises);
    analysis
}

/// Returns a report if almost all operations of a real system have failed. Simulated runs are exempt, because
/// they are harsh on purpose and there are thousands of them. Custom operations have a separate checker.
fn few_successes(test: &TestFile, history: &History) -> Option<Report> {
    let is_simulated = test.target == "sim" && !test.simulated_servers
        || test.workload.starts_with(workloads::maelstrom::PREFIX);
    if is_simulated || test.application.operations.is_some() {
        return None;
    }
    Some(Report::unknown("operations", checkers::coverage::hardly_succeeded(history)?))
}

/// Returns the report, with the verdict unknown, of a check that could not be evaluated.
fn undecided(check: &Check, why: &str) -> Report {
    Report::unknown(&check.name, format!("could not look: {why} (the check is in {})", check.place))
}

/// Gives a report and its anomalies the name of the check. `shrink` and `sweep` distinguish anomalies by
/// name.
fn renamed(report: Report, name: &str) -> Report {
    let anomalies =
        report.anomalies.into_iter().map(|anomaly| Anomaly { name: name.to_owned(), ..anomaly }).collect();
    Report { checker: name.to_owned(), anomalies, ..report }
}

/// Checks the history of a recorded run with the checkers that `spec` selects. The analysis also includes
/// `check_reports`, the reports of the custom checks.
///
/// # Errors
/// If there is no such workload, or it does not support the consistency model.
pub fn analyze_with(
    check_reports: Vec<Report>,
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
    Ok(scenario::Names::of(&run.path, test).apply(|| {
        let reports = [check_reports, analyze::reports(history, &workload, spec, budget)].concat();
        analysis(reports, run, test, history)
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
