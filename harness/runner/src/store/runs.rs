//! Finds and deletes the recorded runs of a store.

use super::run_directory::{HISTORY_FILE, RunDirectory, TestFile, is_link_to_run};
use super::{files, in_use};
use crate::stored;
use checkers::Verdict;
use cluster::HarnessError;
use serde::Deserialize;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long after its last event a run without a verdict counts as possibly still in progress.
const UNFINISHED: Duration = Duration::from_secs(24 * 3600);

/// A recorded run, as `tribunal runs` and `tribunal serve` list it.
pub struct ListedRun {
    /// The directory that the run belongs to: that of all runs (see `--store`), or that of a sweep.
    pub store: PathBuf,
    /// The run directory.
    pub run_directory: RunDirectory,
    /// The configuration of the run.
    pub test: TestFile,
    /// The verdict of the run; `None` if the run has not ended, or was killed.
    pub verdict: Option<Verdict>,
    /// The name of its first anomaly; empty if it has none.
    pub anomaly: String,
    /// Its promises, if its verdict lists them.
    pub promises: Vec<ListedPromise>,
    /// The time since the last event of the run.
    pub age: Duration,
    /// The size of all files of the run, in bytes.
    pub bytes: u64,
}

/// A promise of a run, as `verdict.json` has it.
#[derive(Deserialize)]
pub struct ListedPromise {
    pub statement: String,
    standing: String,
}

impl ListedPromise {
    /// Returns the verdict on this promise alone.
    pub fn verdict(&self) -> Verdict {
        match self.standing.as_str() {
            "held" => Verdict::Valid,
            "violated" => Verdict::Invalid,
            _ => Verdict::Unknown,
        }
    }
}

/// The part of `verdict.json` that is listed.
#[derive(Deserialize)]
struct VerdictOnly {
    verdict: Verdict,
    #[serde(default)]
    reports: serde_json::Value,
    #[serde(default)]
    promises: Vec<ListedPromise>,
}

impl VerdictOnly {
    fn first_anomaly(&self) -> Option<&str> {
        self.reports.as_array()?.iter().find_map(|report| report["anomalies"][0]["name"].as_str())
    }
}

/// Returns all recorded runs in the directory `store` (see `--store`), the newest first. There are none if it
/// does not exist.
///
/// # Errors
/// If a directory cannot be read.
pub fn all(store: &Path) -> Result<Vec<ListedRun>, HarnessError> {
    let mut runs = Vec::new();
    for group in directories(store)? {
        runs.extend(directories(&group)?.into_iter().filter_map(|path| read(store, path)));
    }
    sort(&mut runs);
    Ok(runs)
}

/// Sorts runs by their start, the newest first.
pub fn sort(runs: &mut [ListedRun]) {
    runs.sort_by(|a, b| b.test.started.cmp(&a.test.started));
}

/// Returns the directories in a directory, but not the links to the latest run. There are none if it does not
/// exist, because it may be deleted at any time.
///
/// # Errors
/// If it cannot be read.
pub fn directories(path: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let names = match files::list(path, "") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names.map_err(|error| unreadable(path, error))?,
    };
    let paths = names.into_iter().map(|name| path.join(name));
    Ok(paths.filter(|path| path.symlink_metadata().is_ok_and(|found| found.is_dir())).collect())
}

/// Returns the error for a directory of runs that cannot be read.
pub fn unreadable(directory: &Path, error: io::Error) -> HarnessError {
    HarnessError::new(format!("list the runs in {}", directory.display()), error)
        .advise("Name the directory of the runs with --store DIR.")
}

/// Reads a run in the directory `store`; `None` if `path` is not a run directory.
fn read(store: &Path, path: PathBuf) -> Option<ListedRun> {
    let run = RunDirectory { path };
    let test = stored::test_file(&files::optional(files::read(&run.path, "test.json"))?).ok()?;
    let verdict: Option<VerdictOnly> = files::optional_json(&run.path, "verdict.json");
    let anomaly = verdict.as_ref().and_then(VerdictOnly::first_anomaly).unwrap_or_default().to_owned();
    let metadata = files::metadata(&run.path, HISTORY_FILE).or_else(|_| fs::metadata(&run.path)).ok()?;
    let changed = metadata.modified().ok()?;
    Some(ListedRun {
        anomaly,
        store: store.to_owned(),
        test,
        verdict: verdict.as_ref().map(|only| only.verdict),
        promises: verdict.map(|only| only.promises).unwrap_or_default(),
        age: changed.elapsed().unwrap_or_default(),
        bytes: size(&run.path),
        run_directory: run,
    })
}

/// Returns the size of all files in a directory. Those that disappear meanwhile count nothing.
fn size(directory: &Path) -> u64 {
    let paths = files::list(directory, "").into_iter().flatten().map(|name| directory.join(name));
    let bytes = paths.map(|path| match path.symlink_metadata() {
        Ok(data) if data.is_dir() => size(&path),
        Ok(data) => data.len(),
        Err(_) => 0,
    });
    bytes.fold(0, u64::saturating_add)
}

impl ListedRun {
    /// Returns the run's verdict as text, or `unfinished` if it has none.
    pub fn state(&self) -> String {
        match self.verdict {
            Some(verdict) => verdict.to_string(),
            None => "unfinished".to_owned(),
        }
    }

    /// Deletes the run directory, and directories above it that are empty then.
    ///
    /// # Errors
    /// If its command is in progress or may be (the run has no verdict and is less than a day old), or a file
    /// cannot be deleted.
    pub fn delete(&self) -> Result<(), HarnessError> {
        let path = &self.run_directory.path;
        let doing = format!("delete {}", path.display());
        refuse_if_held(path)?;
        if self.verdict.is_none() && self.age < UNFINISHED && !self.run_directory.has_ended_without_events() {
            let why = "it has no verdict yet and may still be running";
            let advice = "If it was killed, `tribunal check` gives it a verdict.";
            return Err(HarnessError::new(doing, why).advise(advice));
        }

        fs::remove_dir_all(path).map_err(|error| HarnessError::new(doing, error))?;
        for directory in path.ancestors().skip(1).take_while(|directory| directory.starts_with(&self.store)) {
            remove_if_empty(directory);
        }
        Ok(())
    }
}

/// Checks that a directory may be deleted.
///
/// # Errors
/// If it belongs to a command in progress.
pub(super) fn refuse_if_held(directory: &Path) -> Result<(), HarnessError> {
    if in_use::is_held(directory) {
        let error =
            HarnessError::new(format!("delete {}", directory.display()), "its command is still running");
        return Err(error.advise("Wait until that command has ended, or end it."));
    }
    Ok(())
}

/// Cleans up a directory from which runs were deleted: removes the link `latest` if it points to one of them,
/// and then the directory if it is empty.
pub fn remove_if_empty(directory: &Path) {
    let latest = directory.join("latest");
    if is_link_to_run(&latest) && !latest.exists() {
        // The next run creates it again.
        let _gone = fs::remove_file(latest);
    }
    // Only an empty directory can be removed this way.
    let _in_use = fs::remove_dir(directory);
}
