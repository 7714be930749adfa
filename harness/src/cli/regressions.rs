//! `tribunal replay` for shrunk runs: reports for each run whether its bug is fixed.
//!
//! A *shrunk run* is a minimal failing run, which `tribunal shrink` packs into a *portable file* with the
//! extension `.tribunal`. Its regression test repeats its faults with other seeds and timings. A scenario
//! is such a test too. The outcomes are printed, and written as JUnit XML for CI systems.

use super::exit::{Exit, Failure};
use super::terminal::{self, Terminal, github, progress, signals};
use cluster::HarnessError;
use explore::replay::regression::{self, Regression, Status};
use runner::recorded::code::Code;
use runner::recorded::scenario_file::is_scenario;
use runner::report::count::counted;
use runner::report::junit::{self, Case, Suite};
use runner::report::results;
use runner::run::RunResult;
use runner::spec::TestSpec;
use runner::store::history_file::HistoryFile;
use runner::store::result_folder::{REGRESSIONS, ResultFolder};
use serde::Serialize;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Why runs of the old scripts in a portable file decide nothing.
const OUTDATED: &str = "the anomaly did not occur, but today's code was not run";

/// The result of the regression test for one bug.
#[derive(Serialize)]
pub struct Outcome {
    /// `fixed`, `failed`, `undecided` or `error`.
    status: &'static str,
    text: String,
    /// The run with an anomaly.
    run: Option<String>,
    /// The explanations of its anomalies.
    #[serde(skip)]
    details: Option<String>,
    #[serde(skip)]
    pub exit: Exit,
}

/// Returns the portable files and the scenarios in a directory and below it, unless it is a run or a store of
/// runs. For a scenario, it returns that file.
pub fn files_in(directory: &Path) -> Vec<PathBuf> {
    if is_scenario(directory) {
        return vec![directory.to_owned()];
    }
    let mut found = Vec::new();
    let mut directories = Vec::new();
    if directory.is_dir() && HistoryFile::find(directory).is_err() {
        directories.push(directory.to_owned());
    }
    while let Some(directory) = directories.pop() {
        // What cannot be read is listed, so that it becomes an error.
        let Ok(entries) = fs::read_dir(&directory) else {
            found.push(directory);
            continue;
        };
        // The scenarios in a run directory are copies.
        let is_run = directory.join("test.json").exists();
        for entry in entries.flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                directories.push(entry.path());
            } else if entry
                .path()
                .extension()
                .is_some_and(|extension| extension.eq_ignore_ascii_case("tribunal"))
                || !is_run && is_scenario(&entry.path())
            {
                found.push(entry.path());
            }
        }
    }
    found.sort();
    found
}

impl Outcome {
    fn undecided(text: String) -> Outcome {
        Outcome { status: "undecided", text, run: None, details: None, exit: Exit::Unknown }
    }

    fn error(error: &HarnessError) -> Outcome {
        Outcome { status: "error", text: error.to_string(), run: None, details: None, exit: Exit::Harness }
    }

    /// Runs a regression test. `code` describes the version of the system that the test runs.
    pub fn of(regression: &Regression, code: &Code) -> Result<Outcome, HarnessError> {
        let status = regression.run(&*signals::stop_flag()?, &Terminal);
        progress::show("");

        Ok(match status? {
            Status::Fixed { .. } if code.is_outdated() => Outcome::undecided(OUTDATED.to_owned()),
            Status::Fixed { runs, longer_by } => {
                let runs = counted(runs, "run", "runs");
                let mut text = format!("no anomaly in {runs} with its faults and other seeds and timings");
                if !longer_by.is_zero() {
                    text += &format!(", also with faults that last {:.0} s longer", longer_by.as_secs_f64());
                }
                Outcome::fixed(text)
            }
            Status::Undecided(why) => Outcome::undecided(format!("the anomaly did not occur, but {why}")),
            Status::Failed(run) => {
                let mut anomalies = run.analysis.reports.iter().flat_map(|report| &report.anomalies);
                let is_same = anomalies.any(|anomaly| anomaly.name == regression.anomaly);
                Outcome::failed(*run, if is_same { "still there: " } else { "another anomaly: " })
            }
        })
    }

    /// Like [`Outcome::of`], for a test that follows a scenario.
    pub fn of_scenario(spec: &TestSpec, code: &Code) -> Result<Outcome, HarnessError> {
        let status = regression::scenario::run(spec, &*signals::stop_flag()?, &Terminal);
        progress::show("");

        Ok(match status? {
            Status::Fixed { .. } if code.is_outdated() => Outcome::undecided(OUTDATED.to_owned()),
            Status::Fixed { runs, .. } => Outcome::fixed(format!(
                "no anomaly, and every step happened with {}",
                counted(runs, "seed", "seeds")
            )),
            Status::Undecided(why) => Outcome::undecided(format!("no anomaly occurred, but {why}")),
            Status::Failed(run) => Outcome::failed(*run, ""),
        })
    }

    fn fixed(text: String) -> Outcome {
        Outcome { status: "fixed", text, run: None, details: None, exit: Exit::Valid }
    }

    /// Writes the results of a run with an anomaly. The text of the outcome begins with `prefix`.
    fn failed(mut run: RunResult, prefix: &str) -> Outcome {
        if let Err(error) = run.write() {
            terminal::warn(&error.to_string());
        }
        let anomalies = run.analysis.reports.iter().flat_map(|report| &report.anomalies);
        let path = &run.run_directory.path;
        let reason = run.reason().unwrap_or_default();
        let text = format!("{prefix}{reason}; see {}", path.join(results::PAGE).display());
        let details = Some(format!("{text}\n\n{}", results::explanations(anomalies)));
        Outcome {
            status: "failed",
            text,
            run: Some(path.display().to_string()),
            details,
            exit: Exit::Invalid,
        }
    }

    /// Returns the test case for the file with this name, whose test has taken so many seconds.
    fn junit_case(&self, file: &str, seconds: f64) -> Case {
        let message = self.text.clone();
        let details = Some(self.details.clone().unwrap_or_else(|| message.clone()));
        let outcome = match self.exit {
            Exit::Valid => junit::Outcome::Passed,
            Exit::Invalid => junit::Outcome::Failure { message, details },
            _ => junit::Outcome::Error { message, details },
        };
        Case { seconds: Some(seconds), ..Case::new("regressions", file, outcome) }
    }

    /// Prints the outcome of this file.
    pub fn print(&self, file: &Path) {
        terminal::print(&format!("{:12}{}: {}\n", self.status.to_uppercase(), file.display(), self.text));
        terminal::data(|| json!({"file": file.display().to_string(), "regression": self}));
    }
}

/// Runs `test` for each file, and writes the results for CI systems into `store`. Returns the exit code of
/// the worst. After Ctrl-C or SIGTERM, the remaining files are undecided.
pub fn run_all(
    bugs: &[PathBuf],
    store: &Path,
    mut test: impl FnMut(&Path) -> Result<Outcome, HarnessError>,
) -> Result<Exit, Failure> {
    let stop = signals::stop_flag().map_err(Failure::harness)?;
    let mut outcomes = Vec::new();
    let mut cases = Vec::new();
    for file in bugs {
        let begun = Instant::now();
        let outcome = if stop.load(Ordering::Relaxed) {
            Outcome::undecided("it was not run, because the replay was interrupted".to_owned())
        } else {
            match test(file) {
                Ok(outcome) => outcome,
                // The signal may be the cause of the error.
                Err(error) if stop.load(Ordering::Relaxed) => {
                    Outcome::undecided(format!("it was interrupted: {error}"))
                }
                Err(error) => Outcome::error(&error),
            }
        };
        outcome.print(file);
        cases.push(outcome.junit_case(&file.display().to_string(), begun.elapsed().as_secs_f64()));
        outcomes.push((file.display().to_string(), outcome));
    }

    let [fixed, failed, undecided, errors] = ["fixed", "failed", "undecided", "error"]
        .map(|status| outcomes.iter().filter(|(_, outcome)| outcome.status == status).count());
    let summary = format!(
        "\n{}: {fixed} fixed, {failed} failed, {undecided} undecided, {}\njunit:      {}\n",
        counted(bugs.len(), "bug", "bugs"),
        counted(errors, "error", "errors"),
        store.join(REGRESSIONS.files[0]).display()
    );
    terminal::print(&summary);
    github::publish_groups(
        outcomes.iter().map(|(file, outcome)| (file.clone(), outcome.exit, outcome.text.clone())),
        &summary,
    );

    let exit = outcomes.iter().fold(Exit::Valid, |exit, (_, outcome)| exit.max(outcome.exit));
    let seconds = cases.iter().map(|case| case.seconds).sum();
    let suite = Suite { name: "regressions".to_owned(), seconds, cases };
    let document = junit::document(&[suite]);
    match ResultFolder::create(store, REGRESSIONS).and_then(|folder| folder.publish(&[document])) {
        Ok(()) => Ok(exit),
        Err(error) => Err(Failure { error, exit: exit.max(Exit::Harness) }),
    }
}
