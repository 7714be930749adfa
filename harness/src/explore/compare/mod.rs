//! Runs the same operations at the same rate under the same faults against several systems.

pub mod baseline;
mod common_faults;
mod measure;
pub mod plan;
mod recorded_options;
pub mod table;

use super::{Conclusion, Listener};
use crate::check::fault_results::counts_by_label;
use crate::run::{Executor, RunResult};
use crate::spec::TestSpec;
use crate::store::files;
use crate::store::run_directory::TestFile;
use crate::store::runs;
use checkers::Verdict;
use cluster::HarnessError;
use history::Phase;
use measure::{Metric, count_failures, measure};
use plan::ComparePlan;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The files with the measurements and with their table, in the store.
const DATA: &str = "compare.json";
const PAGE: &str = "compare.html";

/// The result of `tribunal compare`: the measurements of all systems, as in `compare.json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The options of `tribunal test` for every run, without passwords.
    pub options: Vec<String>,
    /// The measurements of each system, in the order of the command line.
    pub systems: Vec<SystemMeasurement>,
}

/// The measurements of one system in a comparison, over all of its runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SystemMeasurement {
    /// The system's name.
    pub system: String,
    /// The workload and the consistency model that was checked, such as `register: linearizable`.
    pub level: String,
    /// The worst verdict of the system's runs, with its reason unless it is valid, such as `invalid: stale read`.
    pub verdict: String,
    /// The number of faults that took effect, by kind.
    pub faults: BTreeMap<String, usize>,
    /// The number of operations that did not succeed, by reason.
    pub reasons: BTreeMap<String, usize>,
    /// The values of each metric, one for each run in which it was measured.
    pub values: BTreeMap<Metric, Vec<f64>>,
}

impl Comparison {
    /// Executes and measures the runs of a plan until `stop` becomes true. The conclusion is valid unless the harness failed: verdicts
    /// are part of the measurements.
    pub fn run(plan: ComparePlan, stop: &AtomicBool, listener: &dyn Listener) -> (Comparison, Conclusion) {
        let run = |spec: TestSpec| Executor { measures_resources: true, ..Executor::new(stop) }.execute(spec);

        let (mut systems, mut conclusion) = (Vec::new(), Conclusion::Valid);
        for (system, runs) in plan.tests {
            let (measured, ended) = measure_system(&system, runs, stop, listener, run);
            systems.extend(measured);
            conclusion = conclusion.max(ended);
        }

        (Comparison { options: plan.options, systems }, conclusion)
    }

    /// Writes the comparison into `store`. Returns the paths of its page and of its data.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn write(&self, store: &Path) -> Result<(PathBuf, PathBuf), HarnessError> {
        let failed = |error: std::io::Error| {
            HarnessError::new(format!("write the comparison into {}", store.display()), error)
        };
        let json = serde_json::to_vec_pretty(self).map_err(|error| failed(error.into()))?;

        let (page, data) = (store.join(PAGE), store.join(DATA));
        files::create_directory(store, "")
            .and_then(|_| files::replace(store, DATA, json))
            .and_then(|()| files::replace(store, PAGE, table::html(self)))
            .map_err(failed)?;
        Ok((page, data))
    }
}

/// Calls `run` for each run of a system until `stop` becomes true, and measures the results. An error ends only the run in
/// which it occurs. A run that was cut short is not measured, but an anomaly in it counts. Returns the measurements, if there
/// are any, and `Conclusion::Error` if there was an error.
fn measure_system(
    system: &str,
    runs: Vec<TestSpec>,
    stop: &AtomicBool,
    listener: &dyn Listener,
    run: impl Fn(TestSpec) -> Result<RunResult, HarnessError>,
) -> (Option<SystemMeasurement>, Conclusion) {
    let (mut measured, mut worst, mut conclusion) = (None, Verdict::Valid, Conclusion::Valid);
    let mut fail = |error: &HarnessError| {
        listener.error(&HarnessError::new(format!("test {system}"), error));
        conclusion = Conclusion::Error;
    };

    for spec in runs {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let mut result = match run(spec) {
            Ok(result) => result,
            // The signal may have caused it.
            Err(_) if stop.load(Ordering::Relaxed) => break,
            Err(error) => {
                fail(&error);
                continue;
            }
        };

        let (verdict, failure) = (result.analysis.verdict, result.failure.take());
        let may_be_cut_short = failure.is_some() || stop.load(Ordering::Relaxed);
        let is_complete = !may_be_cut_short || result.history.began(Phase::Done).is_some();
        match &failure {
            Some(failure) if is_complete => listener.warning(&format!(
                "{failure}\n  This does not affect the measurements of {system}. The run is kept in {}.",
                result.run_directory.path.display()
            )),
            Some(failure) => fail(failure),
            None => {}
        }

        if is_complete || verdict == Verdict::Invalid {
            let measured = measured.get_or_insert_with(|| SystemMeasurement::new(system, &result.file));
            if is_complete {
                measured.add(&result);
            }
            if verdict > worst {
                worst = verdict;
                measured.verdict = format!("{verdict}: {}", result.decision().unwrap_or_default().1);
            }
        }

        // Other runs are measured and not kept. After a failed cleanup, the directory may contain a mount.
        if verdict == Verdict::Invalid || failure.is_some() {
            let kept = result.write().and(result.run_directory.link_latest());
            kept.unwrap_or_else(|error| listener.warning(&error.to_string()));
        } else {
            let _ = fs::remove_dir_all(&result.run_directory.path);
            result.run_directory.path.parent().into_iter().for_each(runs::remove_if_empty);
        }
    }
    (measured, conclusion)
}

impl SystemMeasurement {
    /// Creates the measurements of a system without any run. `test` is the configuration of one of its runs.
    fn new(system: &str, test: &TestFile) -> SystemMeasurement {
        SystemMeasurement {
            system: system.to_owned(),
            level: test.level(),
            verdict: Verdict::Valid.to_string(),
            faults: BTreeMap::new(),
            reasons: BTreeMap::new(),
            values: BTreeMap::new(),
        }
    }

    /// Adds the measurements of a run.
    fn add(&mut self, result: &RunResult) {
        // With --swarm, runs can have different workloads, and the last one is recorded.
        self.level = result.file.level();
        for (metric, value) in measure(result) {
            self.values.entry(metric).or_default().push(value);
        }
        for (kind, counts) in counts_by_label(&result.analysis.faults) {
            *self.faults.entry(kind.to_owned()).or_default() += counts.installed;
        }
        for (reason, count) in count_failures(&result.history) {
            *self.reasons.entry(reason).or_default() += count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Silent;
    use history::History;

    #[test]
    fn an_error_ends_only_its_own_run_and_complete_runs_are_measured() {
        let store = tempfile::tempdir().unwrap();
        let spec = crate::cli::spec_of_words(&["raft", "--on", "sim", "--time-limit", "3s"]);
        let runs = |seeds: &[u64]| {
            let run =
                |seed: &u64| TestSpec { seed: Some(*seed), store: store.path().to_owned(), ..spec.clone() };
            seeds.iter().map(run).collect::<Vec<_>>()
        };
        let run = |args: TestSpec| -> Result<RunResult, HarnessError> {
            let (seed, failure) = (args.seed, HarnessError::new("stop the cluster", "a mount is busy"));
            if seed == Some(1) {
                return Err(failure);
            }
            let mut result = Executor::new(&AtomicBool::new(false)).execute(args)?;
            result.failure = Some(failure).filter(|_| seed != Some(4));
            if seed == Some(2) {
                // The last event is the end of the run.
                let (recorded, mut cut_short) = (result.history.entries(), History::new());
                for entry in &recorded[..recorded.len() - 1] {
                    cut_short.push(entry.time, entry.event.clone()).unwrap();
                }
                result.history = cut_short;
            }
            Ok(result)
        };
        let stop = AtomicBool::new(false);
        for (seeds, measured, conclusion) in [
            (&[1, 2, 3, 4][..], 2, Conclusion::Error),
            (&[1, 2], 0, Conclusion::Error),
            (&[3, 4], 2, Conclusion::Valid),
        ] {
            let (system, ended) = measure_system("raft", runs(seeds), &stop, &Silent, run);
            let values = system.and_then(|mut system| system.values.remove(&Metric::OkPerSecond));
            assert_eq!((values.unwrap_or_default().len(), ended), (measured, conclusion), "{seeds:?}");
        }
    }
}
