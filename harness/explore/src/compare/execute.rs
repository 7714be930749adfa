//! Executes the runs of a comparison.
//!
//! A *cell* is one system in one scenario. Its runs are executed one after the other, and measured. The
//! worst run is kept as the example to which the page links. Runs with an anomaly or an
//! error are kept too, and the others are deleted.

use super::measure::{answers_in, count_failures, failover, measure, write_ms_by_zone};
use super::plan::ComparePlan;
use super::scenario::{self, RANDOM};
use super::timeline::Timeline;
use super::{Cell, Comparison, Row, aimed, damage};
use crate::parallel::{self, Workers};
use crate::{Conclusion, Listener};
use checkers::Verdict;
use cluster::HarnessError;
use history::{Outcome, Phase};
use runner::check::fault_results::counts_by_label;
use runner::run::{Executor, RunResult};
use runner::spec::TestSpec;
use runner::spec::command::quote_for_shell;
use runner::store::result_folder::ResultFolder;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, iter};

/// The width of the progress bar.
const BAR: usize = 30;

/// Counts the runs of a comparison that have begun.
struct Progress {
    begun: AtomicUsize,
    total: usize,
}

impl Progress {
    /// Counts a run that begins, and returns the progress bar.
    fn begin_run(&self) -> String {
        let earlier = self.begun.fetch_add(1, Ordering::Relaxed);
        let bar = "#".repeat(BAR * earlier / self.total);
        format!("[{bar:-<BAR$}] run {} of {}", earlier + 1, self.total)
    }
}

/// The worst run of a cell so far.
struct Example {
    verdict: Verdict,
    /// The share of its operations that succeeded under the fault, in percent.
    served: f64,
    directory: PathBuf,
    /// Whether it is kept in any case, because of an anomaly or an error.
    is_failed: bool,
}

impl Example {
    fn is_better_than(&self, verdict: Verdict, served: f64) -> bool {
        self.verdict < verdict || (self.verdict == verdict && !self.is_failed && served < self.served)
    }
}

impl Comparison {
    /// Executes and measures the runs of a plan until `stop` becomes true. The conclusion is valid unless the
    /// harness failed: verdicts are part of the measurements.
    ///
    /// `jobs` is the number of cells that are measured at the same time; `None` to choose it by their
    /// targets. The runs that are kept belong to `folder`.
    pub fn run(
        plan: ComparePlan,
        folder: &ResultFolder,
        jobs: Option<u16>,
        stop: &AtomicBool,
        listener: &dyn Listener,
    ) -> (Comparison, Conclusion) {
        let ComparePlan { outline: mut comparison, tests } = plan;
        let progress = Progress { begun: AtomicUsize::new(0), total: tests.iter().flatten().count() };

        // Real clusters would disturb each other's measurements.
        let are_isolated = tests.iter().flatten().all(|spec| {
            spec.on.properties().is_simulated && protocols::catalog::lookup(&spec.system).is_some()
        });
        let workers = Workers::Threads(parallel::job_count(jobs, are_isolated));

        let cells = comparison
            .scenarios
            .iter_mut()
            .flat_map(|Row { name, cells, .. }| cells.iter_mut().zip(iter::repeat(name.as_str())));
        let has_failed = AtomicBool::new(false);
        parallel::run_each(workers, cells.zip(tests), |((cell, row), tests)| {
            let conclusion = cell.measure(tests, row, folder, stop, listener, |spec| {
                listener.status(&progress.begin_run());
                Executor { measures_resources: true, ..Executor::new(stop) }.execute(spec)
            });
            if conclusion == Conclusion::Error {
                has_failed.store(true, Ordering::Relaxed);
            }
        });
        listener.status("");

        if let Some(random) = comparison.row(RANDOM) {
            let tested = random.cells.iter().filter(|cell| !cell.verdicts.is_empty());
            comparison.systems = tested.map(|cell| cell.measured.clone()).collect();
        }
        let conclusion = if has_failed.into_inner() { Conclusion::Error } else { Conclusion::Valid };
        (comparison, conclusion)
    }
}

impl Cell {
    /// Calls `run` for each test until `stop` becomes true, and measures the results. An error ends only the
    /// run in which it occurs. A run is not measured if it was cut short, or does not show the failure of its
    /// `row`. An anomaly in such a run still counts.
    fn measure(
        &mut self,
        tests: Vec<TestSpec>,
        row: &str,
        folder: &ResultFolder,
        stop: &AtomicBool,
        listener: &dyn Listener,
        run: impl Fn(TestSpec) -> Result<RunResult, HarnessError>,
    ) -> Conclusion {
        let system = self.measured.system.clone();
        let mut conclusion = Conclusion::Valid;
        let mut example: Option<Example> = None;

        for spec in tests {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let is_aimed = aimed::is_aimed(&spec);
            let mut result = match run(spec) {
                Ok(result) => result,
                // The signal may have caused the error.
                Err(_) if stop.load(Ordering::Relaxed) => break,
                Err(error) => {
                    self.report_error(&error, listener);
                    conclusion = Conclusion::Error;
                    continue;
                }
            };

            let verdict = if is_aimed { aimed::verdict(&result) } else { safety(&result) };
            let is_invalid = verdict == Verdict::Invalid;
            let failure = result.failure.take();
            let is_complete = result.history.began(Phase::Done).is_some();
            match &failure {
                Some(failure) if is_complete => listener.warning(&format!(
                    "{failure}\n  This does not affect the measurements of {system}. The run is kept in {}.",
                    result.run_directory.path.display()
                )),
                Some(failure) => {
                    self.report_error(failure, listener);
                    conclusion = Conclusion::Error;
                }
                None => {}
            }

            if is_aimed {
                self.add_aimed(&result);
            }
            let missed = if is_aimed { None } else { scenario::missed(row, &result) };
            if let Some(why) = &missed
                && is_complete
                && !is_invalid
            {
                listener.warning(&format!(
                    "seed {} of {system} is left out of a scenario, because {why}",
                    result.file.seed
                ));
                self.untested = Some(why.clone());
            }
            let is_measured = is_complete && missed.is_none() && !is_aimed;
            let mut served = 0.0;
            if is_measured {
                served = self.add_measurements(&result, row);
            }
            let mut is_example = false;
            if is_measured || is_invalid {
                self.verdicts.push(verdict);
                is_example = example.as_ref().is_none_or(|example| example.is_better_than(verdict, served));
            }
            if is_example {
                self.link_to(&result);
                let directory = result.run_directory.path.clone();
                let is_failed = is_invalid || failure.is_some();
                let worse = Example { verdict, served, directory, is_failed };
                if let Some(replaced) = example.replace(worse).filter(|replaced| !replaced.is_failed) {
                    let _ = fs::remove_dir_all(replaced.directory);
                }
            }

            // After a failed cleanup, the directory may contain a mount.
            if let Err(error) = keep_or_delete(result, folder, is_invalid || failure.is_some(), is_example) {
                listener.warning(&error.to_string());
            }
        }

        if !self.verdicts.is_empty() {
            self.untested = None;
        }
        conclusion
    }

    /// Reports an error that has ended a run, and keeps it as the reason why the cell may have no verdict.
    fn report_error(&mut self, error: &HarnessError, listener: &dyn Listener) {
        listener.error(&HarnessError::new(format!("test {}", self.measured.system), error));
        self.untested = Some(error.why.clone());
    }

    /// Notes the verdict of an aimed scenario, and the writes that it has lost.
    fn add_aimed(&mut self, result: &RunResult) {
        let source = result.test.spec.scenario.as_ref();
        let name = source.and_then(|source| source.file.file_stem()).unwrap_or_default();
        let name = name.to_string_lossy().into_owned();
        let worst = self.aimed.entry(name.clone()).or_insert(Verdict::Valid);
        let verdict = aimed::verdict(result);
        *worst = verdict.max(*worst);
        self.aimed_verdicts.entry(name).or_default().push(verdict);
        self.lost_in_aimed = self.lost_in_aimed.max(damage::lost(result));
    }

    /// Makes a run the example of the cell.
    fn link_to(&mut self, result: &RunResult) {
        let verdict = result.verdict();
        self.measured.verdict =
            result.decision().map_or(verdict.to_string(), |(_, why)| format!("{verdict}: {why}"));
        let run = result.run_directory.path.strip_prefix(&result.test.spec.store);
        self.run = run.ok().map(|run| run.display().to_string());
        self.command = Some(format!("tribunal {}", quote_for_shell(&result.file.reproduce)));
    }

    /// Adds the values of a run, and returns the percentage of operations that it served under its faults.
    fn add_measurements(&mut self, result: &RunResult, row: &str) -> f64 {
        let measured = &mut self.measured;
        let failover = if row == RANDOM { None } else { failover(result) };
        let timeline = Timeline::of(&result.history, &result.analysis.faults, failover, result.file.rate);
        // With --swarm, runs can have different workloads, and the last one is recorded.
        measured.level = result.file.level();

        let damage = damage::metrics(result, row == scenario::LEADER_IN_MINORITY);
        for (metric, value) in
            measure(result, answers_in(&result.history)).into_iter().chain(timeline.metrics()).chain(damage)
        {
            measured.values.entry(metric).or_default().push(value);
        }
        for (metric, value) in measure(result, Outcome::is_ok) {
            self.values_of_ok.entry(metric).or_default().push(value);
        }

        for (kind, counts) in counts_by_label(&result.analysis.faults) {
            *measured.faults.entry(kind.to_owned()).or_default() += counts.installed;
        }
        for (reason, count) in count_failures(&result.history) {
            *measured.reasons.entry(reason).or_default() += count;
        }
        for (zone, latency) in write_ms_by_zone(result) {
            self.write_ms_by_zone.entry(zone).or_default().push(latency);
        }
        self.recoveries_ms.extend(&timeline.recoveries_ms);
        self.failovers_ms.extend(failover.map(|time| time.as_secs_f64() * 1e3));

        let served = timeline.served_percent.unwrap_or_default();
        self.timelines.push(timeline);
        served
    }
}

/// Writes the results of a run that has failed or that its cell links to, and deletes any other run.
fn keep_or_delete(
    mut result: RunResult,
    folder: &ResultFolder,
    has_failed: bool,
    is_example: bool,
) -> Result<(), HarnessError> {
    if has_failed {
        return result
            .write()
            .and(folder.claim(&result.run_directory))
            .and(result.run_directory.link_latest());
    }
    if is_example {
        return result.write().and(folder.claim(&result.run_directory));
    }
    let _ = fs::remove_dir_all(&result.run_directory.path);
    Ok(())
}

/// Returns the verdict of a run with load on the safety of its system. One that is only stuck is down, and
/// not unsafe.
fn safety(result: &RunResult) -> Verdict {
    match result.verdict() {
        Verdict::Invalid => aimed::verdict(result).max(Verdict::Unknown),
        verdict => verdict,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::measure::Metric;
    use history::History;
    use runner::run::Silent;
    use runner::spec::Target;
    use runner::store::result_folder::COMPARISON;
    use std::time::Duration;

    #[test]
    fn an_error_ends_only_its_own_run_and_complete_runs_are_measured() {
        let store = tempfile::tempdir().unwrap();
        let spec =
            TestSpec { on: Target::sim(), time_limit: Duration::from_secs(3), ..TestSpec::new("raft") };
        let runs = |seeds: &[u64]| {
            let run =
                |seed: &u64| TestSpec { seed: Some(*seed), store: store.path().to_owned(), ..spec.clone() };
            seeds.iter().map(run).collect::<Vec<_>>()
        };
        let run = |args: TestSpec| -> Result<RunResult, HarnessError> {
            let seed = args.seed;
            let failure = HarnessError::new("stop the cluster", "a mount is busy");
            if seed == Some(1) {
                return Err(failure);
            }
            let mut result = Executor::new(&AtomicBool::new(false)).execute(args)?;
            result.failure = (seed != Some(4)).then_some(failure);
            if seed == Some(2) {
                // The last event is the end of the run.
                let recorded = result.history.entries();
                let mut cut_short = History::new();
                for entry in &recorded[..recorded.len() - 1] {
                    cut_short.push(entry.time, entry.event.clone()).unwrap();
                }
                result.history = cut_short;
            }
            Ok(result)
        };
        let stop = AtomicBool::new(false);
        let folder = ResultFolder::create(store.path(), COMPARISON).unwrap();
        for (seeds, measured, conclusion) in [
            (&[1, 2, 3, 4][..], 2, Conclusion::Error),
            (&[1, 2], 0, Conclusion::Error),
            (&[3, 4], 2, Conclusion::Valid),
        ] {
            let mut cell = Cell::default();
            let ended = cell.measure(runs(seeds), RANDOM, &folder, &stop, &Silent, run);
            assert_eq!(
                (cell.measured.values(Metric::OkPerSecond).len(), ended),
                (measured, conclusion),
                "{seeds:?}"
            );
        }
    }
}
