//! `tribunal runs`: lists the recorded runs of a store, and deletes old ones.

use crate::cli::args::RunsArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::terminal;
use cluster::HarnessError;
use explore::sweep::kept_runs;
use runner::report::count::counted;
use runner::store::result_folder::ResultFolder;
use runner::store::run_directory::TestFile;
use runner::store::runs::{ListedRun, all, unreadable};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;

/// Prints the runs that `args` selects, the newest first, or deletes them. Returns `Exit::Usage` if the runs
/// cannot be read, `Exit::Harness` if they cannot be printed or one cannot be deleted, and otherwise
/// `Exit::Valid`.
pub fn runs(args: &RunsArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let runs = find(args).map_err(Failure::usage)?;
    let folders = find_folders(args).map_err(Failure::usage)?;
    if args.delete {
        return Ok(delete(&runs).max(delete_folders(&folders)));
    }
    for run in &runs {
        print_data(run);
    }
    let sweeps =
        if args.sweeps.is_empty() { sweep_table(args).map_err(Failure::usage)? } else { String::new() };
    Ok(terminal::print_result(&(table(&runs) + &sweeps + &folder_table(&folders))))
}

/// Returns the runs that `args` selects: those of the given sweeps and comparisons, or else those in the
/// store that belong to no sweep.
fn find(args: &RunsArgs) -> Result<Vec<ListedRun>, HarnessError> {
    let mut runs = Vec::new();
    if args.sweeps.is_empty() {
        // A store that does not exist may be misspelt.
        fs::metadata(&args.store).map_err(|error| unreadable(&args.store, error))?;
        runs = all(&args.store)?;
    }
    for directory in &args.sweeps {
        if let Some(folder) = ResultFolder::at(directory) {
            let of_store = all(folder.store())?.into_iter();
            runs.extend(of_store.filter(|run| folder.has_claimed(&run.run_directory.path)));
        } else {
            runs.extend(kept_runs::of_sweep(directory)?);
        }
    }
    runs.retain(|run| is_selected(run, args));
    Ok(runs)
}

/// Returns the results of comparisons, regression tests and `steps` that `args` selects.
fn find_folders(args: &RunsArgs) -> Result<Vec<ResultFolder>, HarnessError> {
    // They have no single verdict or system.
    if args.verdict.is_some() || args.system.is_some() {
        return Ok(Vec::new());
    }
    let mut folders = if args.sweeps.is_empty() {
        ResultFolder::all(&args.store)?
    } else {
        args.sweeps.iter().filter_map(|directory| ResultFolder::at(directory)).collect()
    };
    folders.retain(|folder| args.older_than.is_none_or(|age| folder.age() > age));
    Ok(folders)
}

fn is_selected(run: &ListedRun, args: &RunsArgs) -> bool {
    args.older_than.is_none_or(|age| run.age > age)
        && args.verdict.is_none_or(|verdict| run.verdict == Some(verdict))
        && args.system.as_ref().is_none_or(|system| run.test.system == *system)
}

fn print_data(ListedRun { run_directory, test, verdict, bytes, .. }: &ListedRun) {
    let path = run_directory.path.display().to_string();
    let TestFile { system, workload, target, seed, started, .. } = test;
    terminal::data(|| {
        json!({"run": path, "verdict": verdict, "system": system, "workload": workload, "target": target, "seed": seed,
            "started": started, "bytes": bytes})
    });
}

fn table(runs: &[ListedRun]) -> String {
    let mut page = String::new();
    for run in runs {
        let verdict = run.state();
        let size = megabytes(run.bytes);
        let path = run.run_directory.path.display();
        let TestFile { system, workload, .. } = &run.test;
        let _ = writeln!(page, "{verdict:10}  {size:>10}  {system:12}  {workload:12}  {path}");
    }
    let total = runs.iter().map(|run| run.bytes).sum();
    let _ = writeln!(page, "{}, {}", counted(runs.len(), "run", "runs"), megabytes(total));
    page
}

/// Returns a line for each sweep in the store that has selected runs. A sweep may have thousands of runs, so
/// they are only counted.
fn sweep_table(args: &RunsArgs) -> Result<String, HarnessError> {
    let mut page = String::new();
    for sweep in kept_runs::sweeps(&args.store)? {
        let mut runs = kept_runs::of_sweep(&sweep)?;
        runs.retain(|run| is_selected(run, args));
        if !runs.is_empty() {
            let size = megabytes(runs.iter().map(|run| run.bytes).sum());
            let _ = writeln!(page, "{size:>22}  {}  {}", sweep.display(), count_states(&runs));
        }
    }
    let title = "\nRuns of sweeps, which `tribunal runs DIR` lists:\n";
    Ok(if page.is_empty() { page } else { format!("{title}{page}") })
}

fn folder_table(folders: &[ResultFolder]) -> String {
    let mut page = String::new();
    for folder in folders {
        let _ = writeln!(page, "  {}", folder.path.display());
    }
    if page.is_empty() {
        page
    } else {
        format!("\nResults of comparisons, regression tests and steps:\n{page}")
    }
}

/// Returns the number of runs by verdict as text, such as `17 invalid, 2 unknown`.
pub fn count_states(runs: &[ListedRun]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for run in runs {
        *counts.entry(run.state()).or_default() += 1;
    }
    let counts: Vec<String> = counts.iter().map(|(state, count)| format!("{count} {state}")).collect();
    counts.join(", ")
}

/// Returns a size in megabytes of 1,000,000 bytes as text, such as `1.5 MB`.
pub fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

/// Deletes these runs, except those that may still be going on.
fn delete(runs: &[ListedRun]) -> Exit {
    let mut exit = Exit::Valid;
    let mut bytes = 0;
    let mut deleted = 0_usize;
    for run in runs {
        match run.delete() {
            Ok(()) => {
                print_data(run);
                bytes += run.bytes;
                deleted += 1;
            }
            Err(error) => exit = terminal::fail(&error, Exit::Harness),
        }
    }
    terminal::print(&format!("deleted {}, {}\n", counted(deleted, "run", "runs"), megabytes(bytes)));
    exit
}

/// Deletes these results, except those of commands in progress.
fn delete_folders(folders: &[ResultFolder]) -> Exit {
    let mut exit = Exit::Valid;
    for folder in folders {
        match folder.delete() {
            Ok(()) => terminal::print(&format!("deleted {}\n", folder.path.display())),
            Err(error) => exit = terminal::fail(&error, Exit::Harness),
        }
    }
    exit
}
