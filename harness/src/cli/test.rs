//! `tribunal test`: runs one test and prints its result.

use super::args::{TestArgs, without_effect};
use super::exit::{Exit, Failure};
use super::terminal::progress::{self, Progress};
use super::terminal::{self, github, signals};
use super::{classics, junit};
use checkers::Verdict;
use cluster::HarnessError;
use explore::shrink::needed_faults;
use runner::check::rules;
use runner::report::{results, text};
use runner::run::{Deployed, RunResult, Test};
use runner::spec::{TestSpec, command, setup};
use serde_json::{Value, json};

/// Runs `tribunal test`. Returns the exit code for the verdict, or for the error that prevented one.
pub fn test(args: TestArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    if args.dry_run {
        let scenario = if classics::are_requested(&args) { None } else { args.scenario.clone() };
        return preview(TestArgs { dry_run: false, scenario, ..args });
    }

    let system = args.system.clone();
    let store = args.store.clone();
    let ended = if classics::are_requested(&args) {
        classics::run(args).map_err(Failure::usage)
    } else {
        run_one(args)
    };
    ended.inspect_err(|failure| {
        github::publish_error(&system, &failure.error);
        junit::publish_error(&store, junit::TEST, failure);
    })
}

fn run_one(args: TestArgs) -> Result<Exit, Failure> {
    let quiet = args.quiet;
    // `steps` runs its rows in this way, and has a JUnit file of its own.
    let is_row_of_steps = args.output.json && !args.steps.is_empty();
    let (test, auto_reason) = prepare(args).map_err(Failure::usage)?;
    let result = run(test, auto_reason.as_deref(), quiet).map_err(signals::failure_of_run)?;
    Ok(if is_row_of_steps { publish(result, quiet) } else { publish_as_latest(result, quiet) })
}

/// Returns the prepared test, and the reason if `--on auto` chose local processes.
fn prepare(args: TestArgs) -> Result<(Deployed, Option<String>), HarnessError> {
    let (spec, auto_reason) = spec_of(args)?;
    let prepared = Test::from(spec).prepare();
    // Without a run there is no banner that gives the reason.
    if prepared.is_err()
        && let Some(why) = &auto_reason
    {
        terminal::warn(&format!("--on auto chose local: {why}"));
    }
    Ok((prepared?, auto_reason))
}

/// Prints what a test would do to its cluster. Returns the exit code of the test if that would be refused.
fn preview(args: TestArgs) -> Result<Exit, Failure> {
    let preview = spec_of(args).and_then(|(spec, _)| spec.on.backend().preview(&|| setup::system(&spec)));
    let (text, refusal) = preview.map_err(Failure::usage)?;
    let printed = terminal::print_result(&text);
    match refusal {
        Some(error) => Err(Failure::harness(error)),
        None => Ok(printed),
    }
}

/// Returns the test that the arguments describe, with its target chosen, and the reason if `--on auto` chose
/// local processes.
///
/// # Errors
/// If the arguments are invalid.
pub fn spec_of(args: TestArgs) -> Result<(TestSpec, Option<String>), HarnessError> {
    let (args, auto_reason) = args.resolved()?;
    without_effect::warn_without_effect(&args);
    Ok((args.spec()?, auto_reason))
}

/// Runs a test inside a virtual machine. The host checks the history, so the exit code only says whether it
/// was recorded.
pub fn record(spec: Result<TestSpec, HarnessError>) -> Result<Exit, Failure> {
    let recorded = spec.and_then(|spec| {
        let mut progress = Progress::new(spec.time_limit, vm::is_guest());
        Test::from(spec).prepare()?.record_inside(&mut progress, &*signals::stop_flag()?)
    });
    recorded.map_err(Failure::harness)?;
    Ok(Exit::Valid)
}

/// Runs a test until it ends or is interrupted. Prints its configuration and progress, unless it is `quiet`.
/// `auto_reason` is why `--on auto` chose local processes.
///
/// # Errors
/// If the harness failed before there was anything to check.
pub fn run(test: Deployed, auto_reason: Option<&str>, quiet: bool) -> Result<RunResult, HarnessError> {
    if !quiet {
        terminal::print(&text::banner(&test.test_file(), auto_reason, test.directory()));
    }
    let mut progress = Progress::new(test.spec().time_limit, !quiet);
    let run = test.run(&mut progress, &*signals::stop_flag()?)?;
    needed_faults::find(&run, signals::stop_flag()?, if quiet { |_| {} } else { progress::show });
    Ok(run)
}

/// Writes and prints the results. With `quiet`, prints nothing if the verdict is valid. Returns the exit code
/// of the test.
pub fn publish(mut run: RunResult, quiet: bool) -> Exit {
    // An anomaly decides the exit code even if the results cannot be written.
    let stop = signals::stop_flag().unwrap_or_default();
    let status: fn(&str) = if quiet { |_| {} } else { progress::show };
    let written = run.write_with(&stop, status).inspect_err(|error| terminal::warn(&error.to_string()));
    if !quiet || run.verdict() != Verdict::Valid {
        terminal::print(&run.summary());
    }
    let error = run.failure.as_ref().or(written.as_ref().err()).map(ToString::to_string);
    terminal::data(|| json_line(&run, error));

    let reproduce = format!("tribunal {}", command::quote_for_shell(&run.file.reproduce));
    github::publish(&run.file.title(), &run.analysis, Some(&reproduce));
    if let Some(error) = &run.failure {
        github::publish_error(&run.file.title(), error);
    }
    if let Some(remark) = &run.remark {
        terminal::warn(remark);
    }

    match run.verdict() {
        Verdict::Invalid => Exit::Invalid,
        _ if run.failure.is_some() || written.is_err() => Exit::Harness,
        verdict => verdict.into(),
    }
}

/// Like [`publish`], for a run that is the whole result of its command.
pub fn publish_as_latest(run: RunResult, quiet: bool) -> Exit {
    let store = run.test.spec.store.clone();
    let file = run.run_directory.path.join(results::JUNIT);
    publish(run, quiet).max(junit::publish(&store, junit::TEST, &file))
}

/// Returns the result of a run for `--json`.
pub fn json_line(run: &RunResult, error: Option<String>) -> Value {
    let mut line = json!({
        "verdict": run.analysis.verdict,
        "reason": run.reason(),
        "run": run.run_directory.path.display().to_string(),
        "reproduce": run.file.reproduce,
        "error": error,
        "analysis": run.analysis,
        "reach": run.reach,
    });
    let assertions = rules::assertions_held(&run.run_directory.path, run.file.nodes);
    if !assertions.is_empty() {
        line["assertions"] = json!(assertions);
    }
    line["signs"] = json!(run.signs());
    if let Some(failures) = explore::steps::single_failures(run) {
        line["failures"] = json!(failures);
    }
    if let Some(explored) = &run.explored {
        line["explored"] = json!(explored);
    }
    if run.test.spec.on.name() == "sim" {
        line["work"] = json!(explore::work::of_run(run));
    }
    line
}
