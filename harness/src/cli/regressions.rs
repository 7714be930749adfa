//! `tribunal replay` for stored bugs: each is one promise, that today's code does not have it.
//!
//! A bug is stored as a scenario, or as a *portable file* with the extension `.tribunal`, into which
//! `tribunal shrink` packs a minimal failing run. The lines, the exit code, the JUnit file and the page all
//! come from the list of these promises.

use super::exit::{Exit, Failure};
use super::terminal::{self, Terminal, github, progress, signals};
use checkers::markup::escaped;
use cluster::HarnessError;
use explore::replay::regression::{IF_BRIEF, Regression, Status};
use runner::check::promises::{Promises, Standing};
use runner::check::scenario;
use runner::recorded::code::Code;
use runner::recorded::scenario_file::is_scenario;
use runner::report::count::counted;
use runner::report::junit::{self, Suite};
use runner::report::{markup, promises, results};
use runner::run::RunResult;
use runner::store::history_file::HistoryFile;
use runner::store::result_folder::{REGRESSIONS, ResultFolder};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The name of the JUnit suite.
const SUITE: &str = "regressions";

/// How the promise of one bug has ended.
pub struct Outcome {
    standing: Standing,
    /// Whether it was not tested because a run could not take place.
    is_error: bool,
    /// The run with an anomaly, and the explanations of its anomalies.
    failed: Option<(PathBuf, String)>,
    seconds: f64,
}

/// Returns whether a path has the extension of portable files.
pub fn is_portable(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("tribunal"))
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
            } else if is_portable(&entry.path()) || !is_run && is_scenario(&entry.path()) {
                found.push(entry.path());
            }
        }
    }
    found.sort();
    found
}

impl Outcome {
    fn new(standing: Standing) -> Outcome {
        Outcome { standing, is_error: false, failed: None, seconds: 0.0 }
    }

    fn undecided(why: String) -> Outcome {
        Outcome::new(Standing::NotTested(why))
    }

    /// Runs a regression test. `code` describes the version of the system that the test runs.
    pub fn of(regression: &Regression, code: &Code) -> Result<Outcome, HarnessError> {
        let status = regression.run(&*signals::stop_flag()?, &Terminal);
        progress::show("");

        Ok(match status? {
            Status::Fixed { .. } if code.is_outdated() => {
                Outcome::undecided("the anomaly did not occur, but today's code was not run".to_owned())
            }
            Status::Fixed { evidence, .. } => Outcome::new(Standing::Held(format!("fixed: {evidence}"))),
            Status::Undecided(why) => Outcome::undecided(format!("the anomaly did not occur, but {why}")),
            Status::Failed { mut run, longer_by } => {
                if let Err(error) = run.write() {
                    terminal::warn(&error.to_string());
                }
                Outcome::failed(regression, &run, longer_by)
            }
        })
    }

    /// Returns the outcome for a run with an anomaly, whose faults last `longer_by` longer than the stored
    /// ones.
    pub fn failed(regression: &Regression, run: &RunResult, longer_by: Duration) -> Outcome {
        let anomalies = run.analysis.reports.iter().flat_map(|report| &report.anomalies);
        let mut text = match &regression.anomaly {
            Some(name) if anomalies.clone().any(|anomaly| anomaly.name == *name) => "still there: ",
            Some(_) => "another anomaly: ",
            None => "",
        }
        .to_owned();
        text += &run.reason().unwrap_or_default();
        if !longer_by.is_zero() {
            text += &format!(", with faults that last {} s longer", longer_by.as_secs());
            let mut found = run.analysis.reports.iter().filter(|report| !report.anomalies.is_empty());
            if found.all(|report| report.checker == scenario::NAME) {
                text += &format!("; {IF_BRIEF}");
            }
        }

        let path = run.run_directory.path.clone();
        text += &format!("; see {}", path.join(results::PAGE).display());
        let explanations = scenario::Names::of(&path, &run.file).apply(|| results::explanations(anomalies));
        let failed = Some((path, explanations));
        Outcome { failed, ..Outcome::new(Standing::Violated(text)) }
    }

    /// Returns the word for the outcome in the terminal.
    fn label(&self) -> &'static str {
        match self.standing {
            Standing::Violated(_) => "INVALID",
            _ if self.is_error => "error",
            _ => self.standing.label(),
        }
    }

    /// Returns the word for the outcome in `--json`.
    fn status(&self) -> &'static str {
        match self.standing {
            Standing::Held(_) => "fixed",
            Standing::Violated(_) => "failed",
            Standing::NotTested(_) if self.is_error => "error",
            Standing::NotTested(_) => "undecided",
        }
    }

    fn exit(&self) -> Exit {
        if self.is_error { Exit::Harness } else { self.standing.verdict().into() }
    }

    /// Prints the outcome of this file.
    fn print(&self, file: &str) {
        let status = self.status();
        let text = self.standing.reason();
        terminal::print(&format!("{:12}{file}: {text}\n", self.label()));
        let run = self.failed.as_ref().map(|(run, _)| run.display().to_string());
        terminal::data(|| json!({"file": file, "regression": {"status": status, "text": text, "run": run}}));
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
    for file in bugs {
        let begun = Instant::now();
        let mut outcome = if stop.load(Ordering::Relaxed) {
            Outcome::undecided("it was not run, because the replay was interrupted".to_owned())
        } else {
            match test(file) {
                Ok(outcome) => outcome,
                // The signal may be the cause of the error.
                Err(error) if stop.load(Ordering::Relaxed) => {
                    Outcome::undecided(format!("it was interrupted: {error}"))
                }
                Err(error) => Outcome { is_error: true, ..Outcome::undecided(error.to_string()) },
            }
        };
        outcome.seconds = begun.elapsed().as_secs_f64();
        let name = file.display().to_string();
        outcome.print(&name);
        outcomes.push((name, outcome));
    }
    conclude(&outcomes, store)
}

/// Prints and writes the list of promises, and returns its exit code.
fn conclude(outcomes: &[(String, Outcome)], store: &Path) -> Result<Exit, Failure> {
    let mut list = Promises::default();
    for (file, outcome) in outcomes {
        list.add(file, outcome.standing.clone());
    }

    let [valid, invalid, untested, errors] = ["valid", "INVALID", "not tested", "error"]
        .map(|label| outcomes.iter().filter(|(_, outcome)| outcome.label() == label).count());
    let counts = format!(
        "{}: {valid} valid, {invalid} invalid, {untested} not tested, {}",
        counted(outcomes.len(), "bug", "bugs"),
        counted(errors, "error", "errors")
    );
    let summary = format!(
        "\njunit:      {}\npage:       {}\n\n{}: {counts}\n",
        store.join(REGRESSIONS.files[0]).display(),
        store.join(REGRESSIONS.files[1]).display(),
        list.verdict().to_string().to_uppercase()
    );
    terminal::print(&summary);
    let groups = outcomes
        .iter()
        .map(|(file, outcome)| (file.clone(), outcome.exit(), outcome.standing.reason().to_owned()));
    github::publish_groups(groups, &summary);

    let exit = Exit::from(list.verdict()).max(if errors > 0 { Exit::Harness } else { Exit::Valid });
    let files = [junit_file(&list, outcomes), page(&list, outcomes, &counts, store)];
    match ResultFolder::create(store, REGRESSIONS).and_then(|folder| folder.publish(&files)) {
        Ok(()) => Ok(exit),
        Err(error) => Err(Failure { error, exit: exit.max(Exit::Harness) }),
    }
}

/// Returns the test cases of the promises, with their times and the explanations of their anomalies.
fn junit_file(list: &Promises, outcomes: &[(String, Outcome)]) -> String {
    let mut cases = promises::cases(SUITE, list);
    for (case, (_, outcome)) in cases.iter_mut().zip(outcomes) {
        case.seconds = Some(outcome.seconds);
        if let (junit::Outcome::Failure { message, details }, Some((_, explanations))) =
            (&mut case.outcome, &outcome.failed)
        {
            *details = Some(format!("{message}\n\n{explanations}"));
        }
    }
    let seconds = cases.iter().map(|case| case.seconds).sum();
    junit::document(&[Suite { name: SUITE.to_owned(), seconds, cases }])
}

/// Returns the page with the promises, and with a link to each run that has an anomaly.
fn page(list: &Promises, outcomes: &[(String, Outcome)], counts: &str, store: &Path) -> String {
    let mut body = format!("<p>{counts}</p>\n{}", promises::table(list));
    for (file, outcome) in outcomes {
        let Some((run, _)) = &outcome.failed else { continue };
        let report = run.strip_prefix(store).unwrap_or(run).join(results::PAGE);
        let address = markup::address(&report.display().to_string());
        body += &format!("<p><a href=\"{address}\">The failed run of {}</a></p>\n", escaped(file));
    }
    markup::framed("Stored bugs", &body)
}
