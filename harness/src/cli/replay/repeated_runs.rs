//! Runs that are repeated several times, and their results.

use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::run::RunResult;
use checkers::Verdict;
use cluster::HarnessError;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

/// If so many runs have ended, all with the same error, the others are left out.
const SAME_ERRORS: usize = 3;

/// The results of several runs.
#[derive(Debug)]
pub struct RepeatedRuns {
    /// The exit code of the worst run.
    pub exit: Exit,
    /// The verdicts of the runs that have one.
    pub verdicts: Vec<Verdict>,
    /// The errors of the harness.
    pub errors: Vec<HarnessError>,
    /// The number of runs with each anomaly, and the directory of the first one. Only the first anomaly of a run counts.
    pub anomalies: BTreeMap<String, (u32, PathBuf)>,
    /// Whether the directories of valid runs are kept.
    keep_valid: bool,
}

impl RepeatedRuns {
    /// Calls `run` with the numbers from 1 to `count`, and prints each result after the `name` of the run. An error ends only
    /// the run in which it occurs. If `stop` becomes true, the last run counts only if it has an anomaly, and the exit code is
    /// at best `Exit::Unknown`.
    pub fn of(
        count: u32,
        keep_valid: bool,
        stop: &AtomicBool,
        name: impl Fn(u32) -> String,
        run: impl Fn(u32) -> Result<RunResult, HarnessError>,
    ) -> RepeatedRuns {
        let (verdicts, errors, anomalies) = (Vec::new(), Vec::new(), BTreeMap::new());
        let mut runs = RepeatedRuns { exit: Exit::Valid, verdicts, errors, anomalies, keep_valid };
        for number in 1..=count {
            let result = run(number);
            if stop.load(Ordering::Relaxed) {
                // Others are missing.
                runs.exit = runs.exit.combine(Exit::Unknown);
                runs.add_interrupted(&name(number), result);
                break;
            }
            runs.add(&name(number), result);
            if number < count && runs.all_fail_alike() {
                let left = count - number;
                terminal::warn(&format!(
                    "{left} more runs were left out: they would end with the same error"
                ));
                break;
            }
        }
        runs
    }

    /// Adds a result and prints it.
    fn add(&mut self, name: &str, result: Result<RunResult, HarnessError>) {
        let mut result = match result {
            Ok(result) => result,
            Err(error) => {
                terminal::print(&format!("{name}: no verdict\n"));
                return self.add_error(error);
            }
        };
        let verdict = result.analysis.verdict;
        let is_kept = verdict != Verdict::Valid || result.failure.is_some() || self.keep_valid;
        let path = is_kept.then(|| result.run_directory.path.display().to_string());
        terminal::data(|| json!({"verdict": verdict, "run": path, "analysis": result.analysis}));
        self.verdicts.push(verdict);
        self.exit = self.exit.combine(verdict.into());
        if !is_kept {
            terminal::print(&format!("{name}: valid\n"));
            let _ = fs::remove_dir_all(&result.run_directory.path);
            return;
        }
        let written = result.write();
        let first = result.analysis.reports.iter().flat_map(|report| &report.anomalies).next();
        let anomaly = first.map(|anomaly| format!(", {}", anomaly.name)).unwrap_or_default();
        let path = result.run_directory.path;
        terminal::print(&format!("{name}: {verdict}{anomaly}  {}\n", path.display()));
        if let Some(first) = first {
            self.anomalies.entry(first.name.clone()).or_insert((0, path)).0 += 1;
        }
        result.failure.into_iter().chain(written.err()).for_each(|error| self.add_error(error));
    }

    /// Adds the result of a run that a signal cut short. What it has recorded can show an anomaly, but nothing else. If there is
    /// no result, the signal may be the cause. Other errors count, such as a failed cleanup.
    fn add_interrupted(&mut self, name: &str, result: Result<RunResult, HarnessError>) {
        let Ok(mut result) = result else { return };
        if result.analysis.verdict == Verdict::Invalid {
            return self.add(name, Ok(result));
        }
        let written = result.write();
        result.failure.into_iter().chain(written.err()).for_each(|error| self.add_error(error));
    }

    fn add_error(&mut self, error: HarnessError) {
        self.exit = self.exit.combine(terminal::fail(&error, Exit::Harness));
        self.errors.push(error);
    }

    /// Returns whether there is nothing but one error, several times. Then it concerns all runs, as that of a missing program.
    fn all_fail_alike(&self) -> bool {
        let is_same = self.errors.windows(2).all(|pair| pair[0] == pair[1]);
        self.verdicts.is_empty() && self.errors.len() >= SAME_ERRORS && is_same
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Executor;
    use std::path::Path;

    /// The options of a valid run.
    const VALID: &str = "--seed 1 --time-limit 3s";
    /// The options of a run in which a read is stale.
    const STALE: &str = "--seed 1 --time-limit 3s --nemesis none --bug stale-local-reads";

    fn simulate(options: &str, store: &Path) -> Result<RunResult, HarnessError> {
        let words = ["raft", "--on", "sim", "--store", store.to_str().unwrap()];
        let words: Vec<_> = words.into_iter().chain(options.split_whitespace()).collect();
        Executor::new(&AtomicBool::new(false)).execute(crate::cli::spec_of_words(&words))
    }

    #[test]
    fn an_error_ends_only_its_own_run() {
        let store = tempfile::tempdir().unwrap();
        let name = |number: u32| format!("branch {number}");
        let runs = RepeatedRuns::of(4, false, &AtomicBool::new(false), name, |number| match number {
            1 => Err(HarnessError::new("start the virtual machine", "there is no memory left")),
            3 => simulate(STALE, store.path()),
            _ => simulate(VALID, store.path()),
        });
        assert_eq!(runs.verdicts, [Verdict::Valid, Verdict::Invalid, Verdict::Valid]);
        assert_eq!((runs.exit, runs.errors.len()), (Exit::Invalid, 1), "the error does not hide the anomaly");
        let (count, directory) = &runs.anomalies["stale read"];
        assert!(*count == 1 && directory.join("verdict.json").exists());
        assert_eq!(fs::read_dir(store.path().join("raft-register")).unwrap().count(), 1);
    }

    #[test]
    fn an_anomaly_in_an_interrupted_run_counts() {
        let store = tempfile::tempdir().unwrap();
        for (options, verdicts, exit) in [
            (Some(STALE), &[Verdict::Invalid][..], Exit::Invalid),
            (Some(VALID), &[], Exit::Unknown),
            (None, &[], Exit::Unknown),
        ] {
            let stop = AtomicBool::new(false);
            let run = |_| {
                stop.store(true, Ordering::Relaxed);
                match options {
                    Some(options) => simulate(options, store.path()),
                    None => Err(HarnessError::new("start node n1", "the program was interrupted")),
                }
            };
            let runs = RepeatedRuns::of(9, true, &stop, |number| format!("{number} of 9"), run);
            assert_eq!((&runs.verdicts[..], runs.exit, runs.errors.len()), (verdicts, exit, 0));
        }
    }

    #[test]
    fn a_failed_cleanup_after_a_signal_is_an_error() {
        let store = tempfile::tempdir().unwrap();
        let (stop, name) = (AtomicBool::new(true), |number: u32| format!("{number} of 9"));
        let runs = RepeatedRuns::of(9, true, &stop, name, |_| {
            let mut result = simulate(VALID, store.path())?;
            result.failure = Some(HarnessError::new("stop all nodes and clean up", "a mount is busy"));
            Ok(result)
        });
        assert_eq!((runs.verdicts.len(), runs.exit, runs.errors.len()), (0, Exit::Harness, 1));
    }

    #[test]
    fn an_error_that_concerns_all_runs_is_not_repeated_for_each() {
        let errors = |why: fn(u32) -> String| {
            let run = |number| Err(HarnessError::new("start node n1", why(number)));
            let runs = RepeatedRuns::of(5, true, &AtomicBool::new(false), |number| number.to_string(), run);
            assert_eq!(runs.exit, Exit::Harness);
            runs.errors.len()
        };
        assert_eq!(errors(|_| "there is no such program".to_owned()), SAME_ERRORS);
        assert_eq!(errors(|number| format!("port {number} is in use")), 5);
    }
}
