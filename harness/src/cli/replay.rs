//! `tribunal replay`: repeats a recorded run.
//!
//! The options select one of these modes:
//!
//! * By default, the run is repeated once and compared with the recorded history. `--times` repeats a
//!   nondeterministic run several times.
//! * `--until` with `--branches` repeats a deterministic run up to a time, and continues from there with
//!   other seeds. Each continuation is a *branch*. `--cause` branches at several times to find the cause of
//!   an anomaly.
//! * `--until` with `--shell` stops the virtual machine at that time and opens a shell in it.
//! * Shrunk runs, scenarios, and directories of them, are regression tests; see `regressions.rs`.

use super::args::ReplayArgs;
use super::exit::{Exit, Failure};
use super::regressions::{self, Outcome};
use super::terminal::progress::Progress;
use super::terminal::{self, Terminal, github, signals};
use super::{junit, recorded};
use cluster::HarnessError;
use explore::replay::difference::{HistoryMatch, Original};
use explore::replay::regression::Regression;
use explore::replay::repeated_runs::{OnEnd, RepeatedRuns, RunEnd, first_anomaly};
use explore::replay::{Replay, summary};
use history::Time;
use runner::backends::Properties;
use runner::recorded::code::Code;
use runner::recorded::run::{RecordedRun, in_simulator};
use runner::recorded::scenario_file;
use runner::report::count::counted;
use runner::report::results;
use runner::run::RunResult;
use runner::store::cause::{self, Cause, Moment};
use serde_json::json;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Repeats a recorded run once or several times. Returns the exit code of the worst repetition.
pub fn replay(args: &ReplayArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let bugs = regressions::files_in(&args.run);
    if !bugs.is_empty() {
        return replay_bugs(&bugs, args);
    }
    if runner::store::files::list(&args.run, "").is_ok_and(|names| names.is_empty()) {
        let error = HarnessError::new(format!("repeat {}", args.run.display()), "the directory is empty");
        let advice = "Put a `bug.tribunal` of `tribunal shrink` or a scenario into it, or name a run.";
        return Err(Failure::usage(error.advise(advice)));
    }

    let run =
        open(&args.run, args).and_then(|run| refuse_without_effect(args, run)).map_err(Failure::usage)?;
    if let Some(warning) = run.warning() {
        terminal::warn(&warning);
    }
    terminal::print(&format!("code:       {}\n", run.code()));
    if run.is_moved {
        terminal::warn(&format!(
            "the run was recorded on {}, so its history in the simulator is another one; \
             if the anomaly does not return, `tribunal shrink --on sim` tries more seeds",
            run.test.target
        ));
    }

    repeat(args, &run)
        .inspect_err(|error| github::publish_error(&run.test.title(), error))
        .map_err(signals::failure_of_run)
}

/// Repeats each of the files in a directory of bugs, as regression tests.
fn replay_bugs(bugs: &[PathBuf], args: &ReplayArgs) -> Result<Exit, Failure> {
    if args.times > 1 || args.until.is_some() || args.cause.is_some() {
        let error = HarnessError::new(
            "use --times, --until or --cause",
            "they apply to one run, not to a scenario or a directory of bugs",
        );
        return Err(Failure::usage(error));
    }

    let mut last_code = None;
    regressions::run_all(bugs, &args.store, |file| {
        if scenario_file::is_scenario(file) {
            let mut spec = recorded::open_scenario(file, args.store.clone(), args.trust)?;
            if args.no_bug && spec.bug.take().is_none() {
                return Err(HarnessError::new("use --no-bug", "the scenario has no planted bug"));
            }
            if args.target.is_simulator() {
                spec = in_simulator(spec);
            }
            let code = Code::of(&spec);
            print_if_new(&code, &mut last_code);
            return Outcome::of(&Regression::of_scenario(&spec)?, &code);
        }

        let run = open(file, args)?;
        let code = run.code();
        print_if_new(&code, &mut last_code);
        Outcome::of(&Replay::of(&run, args.store.clone(), false)?.regression()?, &code)
    })
}

/// Prints which code the next test runs, unless the last test has run the same.
fn print_if_new(code: &Code, last: &mut Option<Code>) {
    if last.replace(code.clone()).as_ref() != Some(code) {
        terminal::print(&format!("code:       {code}\n"));
    }
}

/// Opens a recorded run, and applies `--no-bug` and `--on`.
fn open(path: &Path, args: &ReplayArgs) -> Result<RecordedRun, HarnessError> {
    let mut run = recorded::open_run(path, args.trust)?;
    if args.no_bug {
        if run.spec.bug.is_none() {
            return Err(HarnessError::new("use --no-bug", "the run has no planted bug"));
        }
        run.spec.bug = None;
        run.digest = None;
    }
    if args.target.is_simulator() {
        run.move_to_simulator();
    }
    Ok(run)
}

/// Returns the run, unless an option does not apply to it.
fn refuse_without_effect(args: &ReplayArgs, run: RecordedRun) -> Result<RecordedRun, HarnessError> {
    let Properties { has_copies, replays_exactly, .. } = run.spec.on.properties();

    if args.inexact && !has_copies {
        return Err(HarnessError::new("use --inexact", "it applies only to runs with --on vm"));
    }
    if args.shell && !has_copies {
        return Err(HarnessError::new("use --shell", "it applies only to runs with --on vm"));
    }
    if args.branches.is_some() && !replays_exactly {
        return Err(HarnessError::new("use --branches", "it applies only to runs with --on sim or --on vm"));
    }
    if args.cause.is_some() && (!replays_exactly || (has_copies && !run.spec.branch.is_empty())) {
        let why = "it applies only to runs with --on sim, and to runs with --on vm that are no branches";
        return Err(HarnessError::new("use --cause", why));
    }

    if args.until.is_some() && !args.shell && args.branches.is_none() {
        return Err(HarnessError::new("use --until", "it requires --shell or --branches"));
    }
    // `has_copies` stands for `--on vm`. A virtual machine can be copied for only one branch.
    if args.until.is_some() && !run.spec.branch.is_empty() && has_copies {
        let why = "this run is a branch already";
        return Err(
            HarnessError::new("use --until", why).advise("Use it for the run from which it branched.")
        );
    }

    if args.times > 1 && replays_exactly {
        let why = format!("a run on {} is the same every time", run.spec.on.name());
        return Err(HarnessError::new("use --times", why).advise("Use `tribunal test` with other seeds."));
    }
    Ok(run)
}

/// Repeats a run in the way that the options select.
fn repeat(args: &ReplayArgs, run: &RecordedRun) -> Result<Exit, HarnessError> {
    let until = args.until.map(|until| until.in_run(run, args.branches.is_some(), &Terminal)).transpose()?;
    let replay = Replay::of(run, args.store.clone(), !args.inexact)?;

    match (until, args.branches, args.times) {
        (Some(at), Some(count), _) => branches(&replay, at, count),
        (Some(at), None, _) => look_inside(&replay, at),
        (None, _, 1) => {
            // The regression test is prepared first, because the repetition takes over the link `latest`.
            let is_stored_bug = run.spec.operations.is_some() || regressions::is_portable(&args.run);
            if is_stored_bug
                && args.cause.is_none()
                && let Ok(regression) = replay.regression()
            {
                once_or_neighbours(&replay, run, &regression, args)
            } else {
                once(&replay, run, args.cause)
            }
        }
        (None, _, count) => {
            if let Some(place) = run.spec.on.backend().place() {
                terminal::print(&format!("{count} runs in {place}\n"));
            }
            several(&replay, count)
        }
    }
}

/// Repeats a stored bug. A shrunk run is too short to pass by itself. So if it shows no anomaly, the result
/// comes from its *neighbours*: runs with the same faults and other seeds and timings.
fn once_or_neighbours(
    replay: &Replay<'_>,
    run: &RecordedRun,
    regression: &Regression,
    args: &ReplayArgs,
) -> Result<Exit, HarnessError> {
    let original = Original::of(run);
    let code = run.code();
    let mut result = super::test::run(replay.prepare()?, None, false)?;
    let mut failed = None;
    if result.verdict() == checkers::Verdict::Invalid {
        failed = Some(Outcome::failed(regression, &result, Duration::ZERO));
        publish(replay, original, result, None)?;
    } else if result.failure.is_some() {
        return publish(replay, original, result, None);
    } else {
        result.write()?;
    }

    let concluded = regressions::run_all(std::slice::from_ref(&args.run), &args.store, |_| {
        failed.take().map_or_else(|| Outcome::of(regression, &code), Ok)
    });
    Ok(concluded.unwrap_or_else(|Failure { error, exit }| {
        terminal::warn(&error.to_string());
        exit
    }))
}

/// Repeats a run, and prints its result and whether it matches the recorded run. If `branches` is given, also
/// searches for the cause of the anomaly, with that many branches at each examined time.
fn once(replay: &Replay<'_>, run: &RecordedRun, branches: Option<u32>) -> Result<Exit, HarnessError> {
    let original = Original::of(run);
    publish(replay, original, super::test::run(replay.prepare()?, None, false)?, branches)
}

/// Prints the result of a repetition, how it differs from the original, and the cause if `branches` is given.
fn publish(
    replay: &Replay<'_>,
    original: Original<'_>,
    result: RunResult,
    branches: Option<u32>,
) -> Result<Exit, HarnessError> {
    let difference = original.compare(&result);
    // An error in the search for the cause is returned only after the result has been printed.
    let cause = branches.map(|count| find_cause(replay, &result, count));
    let exit = super::test::publish_as_latest(result, false);

    match difference.history {
        Some(HistoryMatch::Same) => terminal::print("replay:     the history is the same, event for event\n"),
        Some(HistoryMatch::OtherResult(what)) => {
            terminal::print(&format!("replay:     the result differs: {what}\n"))
        }
        Some(HistoryMatch::Different { reason, first_event }) => {
            terminal::warn(&format!("the history differs from the recorded one{reason}"));
            if let Some(lines) = &first_event {
                terminal::continue_warning(lines);
            }
        }
        None => {}
    }
    if let Some(changes) = difference.environment {
        terminal::warn(&format!(
            "the nodes inherit other environment variables than in the recorded run; {changes}"
        ));
    }

    if let Some(cause) = cause {
        let cause = cause?;
        terminal::data(|| json!({"cause": cause}));
        for Moment { time, branches, failed } in &cause.moments {
            terminal::print(&format!(
                "{:>10}  {failed} of {branches} branches: {}\n",
                time.to_string(),
                cause.anomaly
            ));
        }
        terminal::print(&format!("cause:      {}\n", cause.conclusion()));
    }
    Ok(exit)
}

/// Searches for the cause of a run's anomaly, with `branches` branches at each examined time. Stores the
/// result with the run.
fn find_cause(replay: &Replay<'_>, result: &RunResult, branches: u32) -> Result<Cause, HarnessError> {
    let cause = replay.find_cause(result, branches, &*signals::stop_flag()?, &Terminal)?;
    result.run_directory.write_json(cause::FILE, &cause)?;
    Ok(cause)
}

/// Repeats a run on real processes, and prints how often it failed again.
fn several(replay: &Replay<'_>, count: u32) -> Result<Exit, HarnessError> {
    let stop = signals::stop_flag()?;
    let (runs, exit) = reported(
        &replay.spec.store,
        |number| format!("{number} of {count}"),
        |on_end| replay.several(count, &stop, &Terminal, on_end),
    );

    let Some(share) = summary::share_of_anomalies(&runs.verdicts) else {
        let undecided = counted(runs.verdicts.len(), "run, which is", "runs, all of them");
        terminal::print(&format!("no anomaly in {undecided} undecided\n"));
        return Ok(exit.max(Exit::Unknown));
    };
    terminal::print(&format!("{share}\n"));
    Ok(exit)
}

/// Continues a run from the time `at` with `count` other seeds, and prints the verdict of each.
fn branches(replay: &Replay<'_>, at: Time, count: u32) -> Result<Exit, HarnessError> {
    let stop = signals::stop_flag()?;
    let (branches, exit) = reported(
        &replay.spec.store,
        |number| format!("branch {number}"),
        |on_end| replay.branches(at, count, &stop, &Terminal, on_end),
    );

    terminal::print(&summary::of_branches(&branches));
    Ok(exit)
}

/// Returns the runs that `repeat` makes, and their exit code. Each gets a line, and a suite in the JUnit file
/// of the store, under the `name` for its number.
fn reported(
    store: &Path,
    name: impl Fn(u32) -> String,
    repeat: impl FnOnce(OnEnd<'_>) -> RepeatedRuns,
) -> (RepeatedRuns, Exit) {
    let suites = RefCell::new(Vec::new());
    let runs = repeat(&|number, end| {
        print_end(&name(number), end);
        if let RunEnd::Deleted(analysis) | RunEnd::Kept(analysis, _) = end {
            suites.borrow_mut().push(results::suite_of_promises(&name(number), analysis));
        }
    });

    let mut suites = suites.into_inner();
    suites.extend(runs.errors.iter().map(|error| results::suite_of_error("tribunal", error)));
    let exit = Exit::of(runs.conclusion).max(junit::publish_suites(store, junit::TEST, &suites));
    (runs, exit)
}

/// Repeats a run up to the time `until`, and opens a shell in its virtual machine.
fn look_inside(replay: &Replay<'_>, until: Time) -> Result<Exit, HarnessError> {
    let mut progress = Progress::new(replay.spec.time_limit, true);
    replay.open_shell(until, &mut progress, &*signals::stop_flag_at_terminal()?, |same_events| {
        terminal::warn(&match same_events {
            Some(events) => {
                format!("stopped at {until}; the {events} events until then are the recorded ones")
            }
            None => format!("stopped at {until}; the history differs from the recorded one"),
        });
        terminal::continue_warning("  All processes are stopped (state T). `exit` ends the machine.");
    })?;
    Ok(Exit::Valid)
}

/// Prints the line for one of several runs, which begins with its `name`.
fn print_end(name: &str, end: RunEnd<'_>) {
    let (analysis, path) = match end {
        RunEnd::Failed => return terminal::print(&format!("{name}: no verdict\n")),
        RunEnd::Deleted(analysis) => (analysis, None),
        RunEnd::Kept(analysis, path) => (analysis, Some(path.display().to_string())),
    };

    let verdict = analysis.verdict;
    terminal::data(|| json!({"verdict": verdict, "run": path, "analysis": analysis}));

    let anomaly = first_anomaly(analysis).map(|name| format!(", {name}")).unwrap_or_default();
    terminal::print(&match path {
        Some(path) => format!("{name}: {verdict}{anomaly}  {path}\n"),
        None => format!("{name}: {verdict}\n"),
    });
}
