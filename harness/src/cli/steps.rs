//! `tribunal steps`: one fault at each step of a test.
//!
//! A step is a request between nodes. A way of failing is a variant of the fault `request`, such as
//! `request:lose-reply`. The command first learns which steps the test has. Then it repeats the test for each
//! step and each way of failing, and prints one row per run. With `--pairs`, each failure that broke no rule
//! is also combined with each failure of a later step.
//!
//! Runs are exact if they are simulated with a fixed seed. Only exact runs can try pairs.

use super::args::TestArgs;
use super::exit::{self, Exit};
use super::terminal::{self, signals};
use cluster::{HarnessError, Roles};
use explore::parallel::{self, Workers};
use explore::steps::{self, Failure, Finding, LeftOut, Row, Runner, Steps, WAYS, failures};
use runner::check::promises::{Promises, Standing};
use runner::report::count::counted;
use runner::spec::faults::registry;
use runner::spec::secrets::{self, Secrets};
use runner::spec::{Faults, TestSpec, setup};
use runner::store::result_folder::STEPS;
use runner::store::run_directory::RunDirectory;
use serde_json::json;
use std::path::{Path, PathBuf};

/// Prints a row for each request and way of failing. Returns `Exit::Invalid` if one breaks a rule.
pub fn steps(args: TestArgs, tries_pairs: bool) -> Result<Exit, exit::Failure> {
    terminal::start_logging();
    let Setting { ways, roles, runner, store } = setting(args, tries_pairs).map_err(exit::Failure::usage)?;
    let stop = signals::stop_flag().map_err(signals::failure_of_run)?;

    let steps = Steps { runner, roles, stop: &stop };
    let (rows, left_out) =
        explore(&steps, &ways, tries_pairs).map_err(|error| conclude_with_error(error, &store))?;
    for requests in &left_out {
        terminal::data(|| json!(requests));
    }
    let promises = steps::promises(&rows, &left_out, steps.runner.is_exact());
    Ok(conclude(&rows, &promises, &store))
}

/// What the options of `steps` request.
struct Setting {
    /// The ways in which requests are to fail.
    ways: Vec<String>,
    roles: Roles,
    runner: Runner,
    store: PathBuf,
}

fn refused(why: String) -> HarnessError {
    HarnessError::new("use these ways of failing", why)
}

fn setting(args: TestArgs, tries_pairs: bool) -> Result<Setting, HarnessError> {
    let command = args.command.clone();
    let (spec, _) = super::test::spec_of(TestArgs { command: Vec::new(), ..args })?;
    let list = match &spec.faults {
        Faults::Default => WAYS,
        Faults::List(list) => list,
        _ => return Err(refused("name them with --nemesis".to_owned())),
    };

    let system = setup::system(&spec)?;
    let is_exact = spec.on.clone().for_system(&system).properties().has_crash_points;
    let seed = is_exact.then_some(spec.seed.unwrap_or(1));
    if tries_pairs && !is_exact {
        return Err(HarnessError::new("use --pairs", "it needs --on sim"));
    }
    for way in list.split(',') {
        let requests = registry(&system).parse(way).map_err(|error| refused(error.to_string()))?;
        if requests
            .iter()
            .any(|request| request.intent.kind.name() != "request" || request.intent.variant.is_none())
        {
            return Err(refused(format!(
                "{way} is no variant of `request`; use such faults as request:lose-reply"
            )));
        }
    }

    let ways = list.split(',').map(|way| way.trim().to_owned()).collect();
    let options = options_of_runs(std::env::args().skip(2), is_exact);
    let store = spec.store.clone();
    secrets::remember(&Secrets::of(&TestSpec { command: command.clone(), ..spec }, &system));
    let runner = Runner { options, command, seed };
    Ok(Setting { ways, roles: system.application().roles.clone(), runner, store })
}

/// Returns the options for each run: the arguments before `--`, without the options that `steps` handles
/// itself.
fn options_of_runs(words: impl Iterator<Item = String>, is_exact: bool) -> Vec<String> {
    let mut words = words.take_while(|word| word != "--");
    let mut options = Vec::new();
    while let Some(word) = words.next() {
        match &*word {
            "--nemesis" => {
                let _value = words.next();
            }
            "--json" | "--pairs" => {}
            "--seed" if is_exact => {
                let _value = words.next();
            }
            _ if is_exact && word.starts_with("--seed=") => {}
            _ if word.starts_with("--nemesis=") => {}
            _ => options.push(word),
        }
    }
    // The time limit can be generous, because a run ends as soon as its command does.
    if is_exact && !options.iter().any(|option| option.replace('_', "-").starts_with("--time-limit")) {
        options.push(format!("--time-limit={}m", steps::TIME_LIMIT.as_secs() / 60));
    }
    options
}

/// The failures of one run.
struct Trial<'t> {
    /// The first failure of a pair.
    earlier: Option<Failure<'t>>,
    failure: Failure<'t>,
}

fn explore(
    steps: &Steps<'_>,
    ways: &[String],
    tries_pairs: bool,
) -> Result<(Vec<Row>, Vec<LeftOut>), HarnessError> {
    let (requests, mut left_out) = steps.learn()?;
    let more: usize = left_out.iter().map(|requests| requests.count).sum();
    let more = if more > 0 { format!(", and {more} more that are left out") } else { String::new() };
    let single = failures(&requests, ways, steps.runner.is_exact(), &mut left_out);
    let count = counted(requests.len(), "request", "requests");
    let runs = counted(single.len(), "run", "runs");
    terminal::print(&format!("{count} between nodes{more}; {runs}\n\n"));

    let trials: Vec<_> = single.iter().map(|&failure| Trial { earlier: None, failure }).collect();
    let mut rows = try_all(steps, &trials)?;
    if tries_pairs {
        let mut pairs = Vec::new();
        let mut further = Vec::new();
        for (first, row) in single.iter().zip(&rows).filter(|(_, row)| row.result == Finding::Holds) {
            for second in failures(&row.later_steps, ways, true, &mut further) {
                pairs.push(Trial { earlier: Some(*first), failure: second });
            }
            further.extend(row.later_left_out.iter().cloned());
        }
        left_out.extend(further.into_iter().filter(|requests| !requests.is_repetition));
        terminal::print(&format!("\n{}\n\n", counted(pairs.len(), "pair", "pairs")));
        rows.extend(try_all(steps, &pairs)?);
    }
    Ok((rows, left_out))
}

/// Runs the trials, and prints their rows in order. Exact runs use all CPUs.
fn try_all(steps: &Steps<'_>, trials: &[Trial<'_>]) -> Result<Vec<Row>, HarnessError> {
    let request_width = trials.iter().map(|trial| trial.failure.step.name.chars().count()).max().unwrap_or(0);
    let way_width = trials.iter().map(|trial| trial.failure.short_way().len()).max().unwrap_or(0);
    let workers = if steps.runner.is_exact() { Workers::Pool } else { Workers::Threads(1) };

    parallel::try_map(
        workers,
        trials,
        |trial| steps.try_out(trial.earlier, trial.failure),
        |row| print_row(row, request_width, way_width),
    )
}

fn print_row(row: &Row, request_width: usize, way_width: usize) {
    let result = row.result.text();
    terminal::print(&format!("{:request_width$}  {:way_width$}  {result}\n", row.request, row.way));
    terminal::data(|| json!(row));
}

/// Prints how to repeat each failure, and then prints and writes the list of promises.
fn conclude(rows: &[Row], promises: &Promises, store: &Path) -> Exit {
    let broken = rows.iter().filter(|row| matches!(row.result, Finding::Breaks(_)));
    // The run that has ended last may have been deleted.
    if let Some(path) = broken.clone().find_map(|row| row.run.clone())
        && let Err(error) = (RunDirectory { path }).link_latest()
    {
        terminal::warn(&error.to_string());
    }
    for Row { request, way, reproduce, run, .. } in broken {
        let stored = run.as_ref().map(|run| format!("  stored in:  {}\n", run.display())).unwrap_or_default();
        terminal::print(&format!("\n{request}, {way}\n  reproduce:  {reproduce}\n{stored}"));
    }

    terminal::print("\n");
    terminal::print(&runner::report::promises::text(promises));
    let mut exit = Exit::from(promises.verdict());
    match steps::publish(promises, rows, store) {
        Ok(()) => terminal::print(&format!(
            "junit:      {}\npage:       {}\n",
            store.join(STEPS.files[0]).display(),
            store.join(STEPS.files[1]).display()
        )),
        // An anomaly decides the exit code even if the results cannot be written.
        Err(error) => exit = exit.max(terminal::fail(&error, Exit::Harness)),
    }
    terminal::print(&format!("\n{}\n", promises.verdict().to_string().to_uppercase()));
    exit
}

/// Writes that the promise is not tested, so that the store does not show the results of an earlier command.
fn conclude_with_error(error: HarnessError, store: &Path) -> exit::Failure {
    let mut promises = Promises::default();
    promises.add(steps::PROMISE, Standing::NotTested(error.to_string()));
    // A failure to write is ignored, because `error` came first.
    let _ignored = steps::publish(&promises, &[], store);
    signals::failure_of_run(error)
}
