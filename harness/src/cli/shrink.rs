//! `tribunal shrink`: finds the smallest run that still shows the anomaly of a recorded one.
//!
//! The search itself is in `explore::shrink`. This file prints its progress and result, and packs the
//! smallest run into a portable file, which `tribunal replay` can repeat. It also writes that run as a
//! scenario, if one shows the anomaly.

use super::args::ShrinkArgs;
use super::exit::{Exit, Failure};
use super::recorded::open_run;
use super::terminal::progress::{self, Progress};
use super::terminal::{self, signals};
use cluster::HarnessError;
use explore::shrink::candidate::Candidate;
use explore::shrink::scenario::{self, ScenarioShrinker};
use explore::shrink::substitutes::Substitute;
use explore::shrink::{Limits, Shrinker, needed_faults, size_text};
use runner::recorded::run::RecordedRun;
use runner::report::count::counted;
use runner::report::results;
use runner::run::RunResult;
use runner::spec::{Target, TestSpec};
use runner::store::portable::{self, Portable};
use runner::store::run_directory::RunDirectory;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The shares of `--time-budget` in which runs begin: for the smallest run, and then for its scenario. The
/// rest is for the last of these runs, and for the results.
const SHARE_OF_RUN: f64 = 0.7;
const SHARE_OF_SCENARIO: f64 = 0.15;

/// Searches for the smallest run that still shows the anomaly of a recorded run, and prints it. Returns
/// `Exit::Invalid` for such a run, and `Exit::Unknown` if the anomaly did not occur again.
pub fn shrink(args: &ShrinkArgs) -> Result<Exit, Failure> {
    let begun = Instant::now();
    terminal::start_logging();
    // The files of an unpacked run exist only as long as `recorded`, and are needed until the end.
    let mut recorded = open_run(&args.run, args.trust).map_err(Failure::usage)?;
    if args.target.is_simulator() {
        recorded.move_to_simulator();
    }
    if let Some(warning) = recorded.warning() {
        terminal::warn(&warning);
    }
    if let Some(budget) = args.time_budget {
        signals::stop_after(budget.saturating_sub(begun.elapsed())).map_err(Failure::harness)?;
    }
    let scenario = ScenarioShrinker::of_recorded(&recorded, &args.run, args.store.clone(), &limits(args));
    if let Some(search) = scenario.map_err(Failure::usage)? {
        return shrink_scenario(search).map_err(Failure::harness);
    }
    let search = search(args, &recorded).map_err(Failure::usage)?;
    run(search, &recorded, args.time_budget).map_err(Failure::harness)
}

fn limits(args: &ShrinkArgs) -> Limits {
    let time = args.time_budget.map(|budget| budget.mul_f64(SHARE_OF_RUN));
    Limits { time, tries: args.tries, ..Limits::default() }
}

/// Leaves out steps of the scenario that a run has followed, and prints the shortest one with its run.
fn shrink_scenario(mut search: ScenarioShrinker) -> Result<Exit, HarnessError> {
    search.stop = signals::stop_flag()?;
    terminal::print(&format!("{}: {}\n", search.anomaly(), counted(search.steps.len(), "step", "steps")));
    progress::show("leaving out steps");
    let smallest = if search.minimize() { search.finish()? } else { None };
    publish_scenario(search, smallest)
}

/// Prints the shortest scenario with its run, which is `None` if that has not shown the anomaly.
fn publish_scenario(search: ScenarioShrinker, smallest: Option<RunResult>) -> Result<Exit, HarnessError> {
    progress::show("");
    let runs = counted(search.runs, "run", "runs");
    let Some(smallest) = smallest else {
        if let Some(error) = search.last_error {
            return Err(error);
        }
        terminal::warn(&format!("the scenario did not lead to the anomaly again; {runs} took place"));
        return Ok(Exit::Unknown);
    };
    let stop_note = if search.is_over() { " (stopped before the end)" } else { "" };
    let steps = counted(search.steps.len(), "step", "steps");
    let run = Candidate::recorded(&smallest.test.spec, &smallest.file, &smallest.history);
    let size = size_text((run.operations.main.len(), run.fault_count()));
    terminal::print(&format!("left after {runs}{stop_note}: {steps} ({size} before the final reads)\n"));
    if !search.is_over() {
        needed_faults::store_all(&smallest, search.runs);
    }
    if let Err(error) = smallest.run_directory.link_latest() {
        terminal::warn(&error.to_string());
    }
    Ok(publish_with(smallest, Ok(search)))
}

/// Prepares the search for a smaller run.
fn search(args: &ShrinkArgs, run: &RecordedRun) -> Result<Shrinker, HarnessError> {
    let mut search = Shrinker::of_recorded(run, &args.run, args.store.clone(), limits(args))?;

    // Until here there was nothing to clean up, so Ctrl-C ended the program at once.
    search.trials.stop = signals::stop_flag()?;
    Ok(search)
}

/// Runs the search and prints its result. `budget` is `--time-budget`.
fn run(mut search: Shrinker, recorded: &RecordedRun, budget: Option<Duration>) -> Result<Exit, HarnessError> {
    let place = recorded.spec.on.backend().place();
    let begun = Instant::now();
    let place = place.map(|place| format!(", in {place}")).unwrap_or_default();
    terminal::print(&format!("{}: {}{place}\n", search.anomaly(), size_text(search.best.size())));

    let history = recorded.history()?;
    let substitute = search.minimize_or_substitute(recorded, &history, progress::show);
    progress::show("");
    // The smallest run takes over the link `latest`, by which the recorded run may be known.
    match search.store_needed_faults(recorded, &history) {
        Ok(Some(run)) => {
            let page = run.join(results::PAGE);
            terminal::print(&format!(
                "the page of the recorded run now names the faults that remain: {}\n",
                page.display()
            ));
        }
        Ok(None) => {}
        Err(error) => terminal::warn(&error.to_string()),
    }

    if let Some(Substitute { name, scenario }) = substitute
        && let Some(smallest) = scenario.finish()?
    {
        terminal::print(&format!(
            "substitute: the run did not get below {}. The classic scenario {name} also shows the anomaly \"{}\", \
             and is shrunk in its place. Its cause may differ, so replay the recorded run after the fix too.\n",
            size_text(search.best.size()),
            search.anomaly()
        ));
        search.discard();
        return publish_scenario(scenario, Some(smallest));
    }
    if !search.is_reproduced() {
        // After an error, the runs have shown nothing about the anomaly.
        if let Some(error) = &search.trials.last_error {
            return Err(error.clone());
        }
        terminal::warn(&search.why_not_reproduced());
        return Ok(Exit::Unknown);
    }

    // A strike is a fault that waits for a point in a node's code. A hold only stops a thread there.
    if search.replaced_strikes > 0 {
        let strikes = counted(search.replaced_strikes, "strike", "strikes");
        terminal::print(&format!(
            "substitute: ordinary faults replace {strikes} that could not be left out, and pauses replace holds\n"
        ));
    }
    let stop_note = if !search.trials.is_over() {
        ""
    } else if search.trials.is_interrupted() && !search.trials.is_used_up() {
        " (interrupted)"
    } else {
        " (stopped before the end)"
    };
    let seconds = begun.elapsed().as_secs_f64();
    let runs = counted(search.trials.runs, "run", "runs");
    terminal::print(&format!("left after {runs} in {seconds:.0} s{stop_note}: {}\n", search.best));

    if let Some((shown, runs)) = search.confirm() {
        progress::show("");
        let advice =
            if shown == 0 { "; it depends on timing, so keep the original run, or use --on vm" } else { "" };
        terminal::print(&format!("repeated: the anomaly in {shown} of {runs} runs{advice}\n"));
    }
    publish(search, recorded, budget)
}

/// Turns the smallest run into a scenario, and prints both.
fn publish(search: Shrinker, recorded: &RecordedRun, budget: Option<Duration>) -> Result<Exit, HarnessError> {
    let wanted = search.trials.wanted.clone();
    let stop = Arc::clone(&search.trials.stop);
    let mut progress = Progress::new(search.best.time, true);
    let runs = search.trials.runs;
    let is_minimal = !search.trials.is_over();
    let smallest = search.finish(&mut progress)?;
    if is_minimal {
        needed_faults::store_all(&smallest, runs);
    }

    let time = budget.map(|budget| budget.mul_f64(SHARE_OF_SCENARIO).min(scenario::BUDGET_OF_TRANSCRIPT));
    let limits = Limits { time, usual: Some(scenario::BUDGET_OF_TRANSCRIPT), stop, ..Limits::default() };
    progress::show("writing the run as a scenario");
    let scenario = ScenarioShrinker::of_smallest(&smallest, wanted, recorded, &limits);
    progress::show("");
    Ok(publish_with(smallest, scenario))
}

/// Prints the smallest run, packs it into one file, and writes its scenario or prints why it has none.
fn publish_with(smallest: RunResult, scenario: Result<ScenarioShrinker, String>) -> Exit {
    let directory = smallest.run_directory.clone();
    let TestSpec { system, on, .. } = smallest.test.spec.clone();
    let exit = super::test::publish(smallest, false);
    match pack(&directory, &system, &on).and_then(|()| write_scenario(&directory, scenario)) {
        Ok(()) => exit,
        Err(error) => exit.max(terminal::fail(&error, Exit::Harness)),
    }
}

fn write_scenario(run: &RunDirectory, found: Result<ScenarioShrinker, String>) -> Result<(), HarnessError> {
    match found {
        Ok(found) => {
            run.write(scenario::FILE, found.text().as_bytes())?;
            let steps = counted(found.steps.len(), "step", "steps");
            terminal::print(&format!("scenario:   {} ({steps})\n", run.path.join(scenario::FILE).display()));
        }
        Err(why) => terminal::print(&format!("scenario:   none; {why}\n")),
    }
    Ok(())
}

/// Writes a run into one file, or prints why that would be of no use.
fn pack(run: &RunDirectory, system: &str, on: &Target) -> Result<(), HarnessError> {
    if let Some(why) = portable::obstacle(on) {
        terminal::warn(&format!("no {} was written: {why}; share the run directory instead", portable::FILE));
        return Ok(());
    }
    let user_files = Portable::write(run, system)?.files_of_user().join(", ");
    terminal::print(&format!(
        "portable:   {} (tribunal replay FILE)\n",
        run.path.join(portable::FILE).display()
    ));
    if !user_files.is_empty() {
        terminal::print(&format!(
            "            (contains {user_files}; other programs of the system must be installed)\n"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;
    use std::sync::atomic::AtomicBool;

    /// Prepares the search for the smallest run with a stale read that was recorded in the simulator.
    fn prepared(store: &Path) -> (Shrinker, RecordedRun) {
        let run = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/version-0.1/invalid");
        let args = ShrinkArgs {
            run,
            time_budget: None,
            tries: None,
            store: store.to_owned(),
            trust: false,
            target: Default::default(),
            output: Default::default(),
        };
        let recorded = open_run(&args.run, false).unwrap();
        (search(&args, &recorded).unwrap(), recorded)
    }

    #[test]
    fn an_interrupted_search_does_not_say_that_the_anomaly_is_gone() {
        let store = tempfile::tempdir().unwrap();
        let (mut search, recorded) = prepared(store.path());
        assert!(search.why_not_reproduced().contains("did not lead to the anomaly again in 0 runs"));
        search.trials.stop = Arc::new(AtomicBool::new(true));
        assert!(search.why_not_reproduced().starts_with("interrupted before"));
        assert_eq!(run(search, &recorded, None).unwrap(), Exit::Unknown);
    }

    #[test]
    fn the_smallest_run_is_printed_and_packed_even_if_no_link_can_point_to_it() {
        let store = tempfile::tempdir().unwrap();
        fs::create_dir(store.path().join("latest")).unwrap();
        let (search, recorded) = prepared(store.path());
        // The run is not shrunk, so the search for its scenario would be long.
        publish(search, &recorded, Some(Duration::ZERO)).unwrap();
        let runs = runner::store::runs::all(store.path()).unwrap();
        assert!(runs[0].run_directory.path.join("bug.tribunal").is_file());
    }
}
