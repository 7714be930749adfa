//! Checks a recorded run: reads its history back, runs the checkers, and masks the secrets in its files.

use super::context::Context;
use super::engine::EndReason;
use super::masked::mask_reports;
use super::places::Explored;
use super::recording::{Observed, Recorded};
use super::stalls::set_aside_usual_retries;
use super::suite::{Controls, awaiting_control};
use super::{Reporter, RunResult, Test};
use crate::check::analyze::{self, Analysis};
use crate::check::scenario::Names;
use crate::check::{rules, stalls};
use crate::spec::rules::OF_COMMAND;
use crate::store::run_directory::TestFile;
use checkers::{Budget, Report, Verdict};
use cluster::HarnessError;
use history::History;
use std::fs;
use std::sync::atomic::AtomicBool;
use systems::SystemSpec;

const VERDICT_FILE: &str = "verdict.json";

/// Returns the result of a run. It is an error if the harness failed before there was anything to check.
pub(super) fn check(
    context: &mut Context,
    run: Recorded,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<RunResult, HarnessError> {
    let Recorded { file, end, stopped, observed } = run;
    let is_empty = fs::metadata(context.files.directory.history_path()).is_ok_and(|file| file.len() == 0);
    let (complete, failure) = match end {
        Err(error) | Ok(EndReason::Failed(error)) if is_empty => return Err(error),
        Err(error) | Ok(EndReason::Failed(error)) => {
            reporter.warning(&error.to_string());
            (false, Some(error))
        }
        Ok(end_reason) => (end_reason == EndReason::Complete, None),
    };

    // All checks see the secrets, so that masking cannot change the verdict.
    let (mut history, torn) = context.files.read_history()?;
    context.files.add_tokens(&history);
    let mut custom = check_rules(context, &observed, &history, stop);
    for (check, log) in awaiting_control(context, &custom, &history) {
        let controls = Controls { context, check, history: &history, stop };
        if controls.are_due(&log) {
            store_verdict_so_far(context, &custom, &file, &history, reporter);
        }
        controls.decide(log, &mut custom, reporter);
    }
    set_aside_usual_retries(context, &mut custom, reporter, stop);
    mask_reports(&mut custom);
    let names = Names::of(&context.files.directory.path, &file);
    let built_in = names.apply(|| context.resolved.check(&history));
    let torn = context.files.store_checks(&custom, &file, &mut history, reporter).or(torn);
    if context.files.mask_secrets(reporter) && context.files.overflow().is_none() {
        history = context.files.read_history()?.0;
    }

    let analysis = names.apply(|| {
        let mut reports = [custom, built_in?].concat();
        mask_reports(&mut reports);
        let analysis = rules::analysis(reports, &context.files.directory, &file, &history);
        Ok::<_, HarnessError>(Analysis { torn, ..analysis })
    })?;
    let is_invalid = analysis.verdict == Verdict::Invalid;
    if !is_invalid && let Some(early_violation) = &observed.early_violation {
        reporter.warning(&format!(
            "the check of the whole history did not confirm the violation {early_violation}, which was found during \
             the run; please report this bug"
        ));
    }

    let baseline = rules::SuiteLog::read(&context.files.directory.path, OF_COMMAND).map(|log| log.baseline);
    let explored = Explored { baseline, ..observed.explored }.with_history(&history);
    if !is_invalid && let Some(warning) = explored.missed(&context.resolved.strikes) {
        reporter.warning(&warning);
    }
    warn_of_settings(context, &history, reporter);

    // More clients would not help a system that is stuck.
    let has_stall = analysis.reports.iter().any(|report| report.checker == stalls::NAME);
    let ran_to_its_end = complete && observed.early_violation.is_none() && !has_stall;
    Ok(RunResult {
        test: Test { spec: context.resolved.reproducible(&context.faults), ..context.resolved.test.clone() },
        remark: if ran_to_its_end { too_slow(context, analysis.tally.calls) } else { None },
        keep_data: context.spec().keep_data || stopped.is_err(),
        failure: failure
            .or(context.files.store_error.take())
            .or(stopped.err())
            .map(|error| context.files.secrets.masked_error(error)),
        reach: context.resolved.reach(&history, &context.faults, &observed.observations),
        explored: context.spec().survey.map(|_| explored),
        system_calls: observed.system_calls,
        longest_time_in_doubt: observed.longest_time_in_doubt,
        observations: observed.observations,
        run_directory: context.files.directory.clone(),
        analysis,
        history,
        file,
    })
}

/// Stores and announces the verdict before a control run, which may outlast the time of a CI job.
fn store_verdict_so_far(
    context: &Context,
    custom: &[Report],
    file: &TestFile,
    history: &History,
    reporter: &mut dyn Reporter,
) {
    let directory = &context.files.directory;
    let mut reports = [custom.to_vec(), context.resolved.check(history).unwrap_or_default()].concat();
    mask_reports(&mut reports);
    let analysis = rules::analysis(reports, directory, file, history);
    let path = directory.path.join(VERDICT_FILE);
    reporter.warning(&match directory.write_json(VERDICT_FILE, &analysis) {
        Ok(()) => format!("the verdict so far is {}, and is stored in {}", analysis.verdict, path.display()),
        Err(error) => error.to_string(),
    });
}

/// Runs the checks of the definition that do not need the system. Returns the reports of all.
fn check_rules(context: &Context, observed: &Observed, history: &History, stop: &AtomicBool) -> Vec<Report> {
    if let Some(limits) = context.resolved.check_limits(history, observed.sent_messages) {
        return [vec![limits], rules::stored(&context.files.directory, &[], history)].concat();
    }
    let checks = &context.resolved.checks;
    let definition = match &context.resolved.system {
        SystemSpec::Defined(definition) if !checks.is_empty() => definition,
        _ => return rules::stored(&context.files.directory, &[], history),
    };

    let budget = Budget::new(context.spec().time_budget, analyze::memory_limit_of_run());
    let mut reports = rules::conclude(checks, definition, &context.files.directory, history, (&budget, stop));
    for report in &mut reports {
        if let Some(unstored) = observed.unstored_reports.iter().find(|other| other.checker == report.checker)
        {
            *report = unstored.clone();
        }
    }
    reports
}

/// Warns of settings that had no effect, and of nodes that have flooded their logs.
fn warn_of_settings(context: &Context, history: &History, reporter: &mut dyn Reporter) {
    if let Some(environment) = &context.resolved.environment {
        let unused = environment.without_effect(context.spec(), &context.resolved.system);
        let unused = unused.into_iter().chain(environment.unused_zones(context.resolved.nodes));
        for warning in unused.chain(environment.missed_shares(context.resolved.concurrency)) {
            reporter.warning(&warning);
        }
    }
    for warning in super::floods::warnings(&context.files.directory.path, history) {
        reporter.warning(&warning);
    }
    if let Some(remark) = context.spec().operations.as_ref().and_then(|given| given.remark()) {
        reporter.warning(remark);
    }
}

/// Returns a remark if the clients have reached less than three quarters of the requested rate.
fn too_slow(context: &Context, calls: u64) -> Option<String> {
    let rate = context.spec().rate;
    let reached = calls as f64 / context.spec().time_limit.as_secs_f64();
    let clients = context.resolved.concurrency;
    let has_rate =
        context.resolved.workload.name != workloads::own::NONE && !context.resolved.application.own_model;
    if reached < 0.75 * rate
        && context.spec().operations.is_none()
        && context.spec().scenario.is_none()
        && has_rate
        && !context.resolved.has_aimed_load(&context.faults)
    {
        Some(format!(
            "only {reached:.0} of {rate} operations per second were sent, because all {clients} clients waited for \
             replies; increase --concurrency or reduce --rate"
        ))
    } else {
        None
    }
}
