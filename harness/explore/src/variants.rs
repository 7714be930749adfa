//! Runs variants of a recorded run, and decides whether each shows the same anomaly.
//!
//! Repetitions, branches, the search for a cause, regression tests, known findings and shrinking all come
//! here. Each supplies its variants to [`Variants::run_each`], and says when it has seen enough of them.

use crate::work;
use checkers::{Anomaly, Report, Verdict};
use cluster::HarnessError;
use history::History;
use runner::check::scenario::{self, Course};
use runner::check::signs;
use runner::run::{Executor, RunResult, Simulated, Test};
use runner::store::files;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// An anomaly, as far as it must be the same in a variant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WantedAnomaly {
    pub checker: String,
    pub name: String,
    /// Its symptom, if that must stay too. One check can find several bugs.
    symptom: Option<String>,
    /// The step of a scenario whose `must` it violates, if that must stay too.
    pub step: Option<String>,
}

impl WantedAnomaly {
    pub fn new(report: &Report, anomaly: &Anomaly, symptom: Option<String>) -> WantedAnomaly {
        // The last line of a node that exits may be any.
        let symptom = symptom.filter(|symptom| {
            !signs::is_exit(symptom) && signs::symptoms(&report.checker, anomaly).contains(symptom)
        });
        WantedAnomaly { checker: report.checker.clone(), name: anomaly.name.clone(), symptom, step: None }
    }

    /// Returns each such anomaly of these reports.
    pub fn among<'r>(&'r self, reports: &'r [Report]) -> impl Iterator<Item = &'r Anomaly> {
        let of_checker = reports.iter().filter(|report| report.checker == self.checker);
        of_checker.flat_map(|report| &report.anomalies).filter(|anomaly| self.matches(anomaly))
    }

    /// Returns whether an anomaly of the right checker has the wanted name, symptom and step.
    fn matches(&self, anomaly: &Anomaly) -> bool {
        // The name of a check stands for any of its failures.
        let has_name = anomaly.name == self.name || self.name == self.checker;
        has_name
            && self.step.as_ref().is_none_or(|step| anomaly.story.contains(&format!("`{step}`")))
            && self
                .symptom
                .as_ref()
                .is_none_or(|symptom| signs::symptoms(&self.checker, anomaly).contains(symptom))
    }
}

/// Which variants get a run directory. A run in memory takes a fraction of the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Files {
    Always,
    /// Those whose target needs one, and those that show the anomaly or cannot run in memory.
    ForAnomaly,
    /// Only those whose target needs one.
    ForTarget,
}

/// The variants that have ended so far.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Their number, including those that could not take place.
    pub runs: u32,
    /// The indices of those that have shown the anomaly.
    pub shown: Vec<u32>,
}

/// What follows a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Then {
    Next,
    Stop,
}

/// How the variants of a run are executed, and what they should show.
pub struct Variants<'v> {
    pub executor: Executor<'v>,
    pub files: Files,
    /// The anomaly of the recorded run; `None` if any counts.
    pub wanted: Option<&'v WantedAnomaly>,
}

impl<'v> Variants<'v> {
    pub fn new(files: Files, wanted: Option<&'v WantedAnomaly>, stop: &'v AtomicBool) -> Variants<'v> {
        Variants { executor: Executor::new(stop), files, wanted }
    }

    /// Runs variants one after the other, and counts those that show the anomaly. `receive` gets the result
    /// of each, with the tally that includes it. No variant follows one that was interrupted.
    ///
    /// # Errors
    /// The first that `receive` returns.
    pub fn run_each<E>(
        &self,
        variants: impl IntoIterator<Item = Test>,
        mut receive: impl FnMut(Result<Rerun, HarnessError>, &Tally) -> Result<Then, E>,
    ) -> Result<Tally, E> {
        let mut tally = Tally::default();
        for variant in variants {
            let result = self.run(variant);
            if result.as_ref().is_ok_and(|rerun| rerun.shows_anomaly) {
                tally.shown.push(tally.runs);
            }
            tally.runs += 1;
            if receive(result, &tally)? == Then::Stop || self.is_interrupted() {
                break;
            }
        }
        Ok(tally)
    }

    /// Returns whether the runs were stopped from outside.
    pub fn is_interrupted(&self) -> bool {
        self.executor.stop.load(Ordering::Relaxed)
    }

    /// Runs one variant.
    ///
    /// # Errors
    /// If it is invalid, or the harness failed before there was anything to check.
    pub fn run(&self, variant: Test) -> Result<Rerun, HarnessError> {
        let in_memory = match self.files {
            Files::ForTarget if variant.spec.on.properties().runs_without_files => {
                Some(variant.simulate(self.executor.stop)?)
            }
            Files::ForAnomaly => self.executor.preview(&variant).filter(|run| !self.is_shown(&run.reports)),
            Files::ForTarget | Files::Always => None,
        };
        if let Some(run) = in_memory {
            return Ok(Rerun {
                shows_anomaly: self.is_shown(&run.reports),
                result: Ended::InMemory(Box::new(run)),
                scratch: Scratch(None),
            });
        }

        let run = self.executor.execute(variant)?;
        Ok(Rerun {
            shows_anomaly: self.is_shown(&run.analysis.reports),
            scratch: Scratch(Some(run.run_directory.path.clone())),
            result: Ended::WithFiles(Box::new(run)),
        })
    }

    fn is_shown(&self, reports: &[Report]) -> bool {
        match self.wanted {
            Some(wanted) => wanted.among(reports).next().is_some(),
            None => reports.iter().any(|report| report.verdict == Verdict::Invalid),
        }
    }
}

/// A variant that has run. Its directory is deleted with it, unless it is kept.
pub struct Rerun {
    /// Whether it has the wanted anomaly.
    pub shows_anomaly: bool,
    result: Ended,
    scratch: Scratch,
}

enum Ended {
    InMemory(Box<Simulated>),
    WithFiles(Box<RunResult>),
}

/// A run directory that is deleted when this is dropped.
struct Scratch(Option<PathBuf>);

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(directory) = &self.0 {
            let _kept = fs::remove_dir_all(directory);
        }
    }
}

impl Rerun {
    pub fn reports(&self) -> &[Report] {
        match &self.result {
            Ended::InMemory(run) => &run.reports,
            Ended::WithFiles(run) => &run.analysis.reports,
        }
    }

    pub fn history(&self) -> &History {
        match &self.result {
            Ended::InMemory(run) => &run.history,
            Ended::WithFiles(run) => &run.history,
        }
    }

    /// Returns why the harness failed during the run, if it did.
    pub fn failure(&self) -> Option<&HarnessError> {
        match &self.result {
            Ended::InMemory(run) => run.failure.as_ref(),
            Ended::WithFiles(run) => run.failure.as_ref(),
        }
    }

    /// Returns how far it has followed its scenario.
    pub fn course(&self) -> Course {
        match &self.result {
            Ended::InMemory(run) => run.course.clone(),
            Ended::WithFiles(run) => {
                files::optional_json(&run.run_directory.path, scenario::FILE).unwrap_or_default()
            }
        }
    }

    /// Returns its whole result, if it has run with files.
    pub fn with_files(&self) -> Option<&RunResult> {
        match &self.result {
            Ended::InMemory(_) => None,
            Ended::WithFiles(run) => Some(run),
        }
    }

    /// Returns its run directory, if it has one.
    pub fn directory(&self) -> Option<&Path> {
        self.with_files().map(|run| run.run_directory.path.as_path())
    }

    /// Returns its history and its reports.
    pub fn into_checked(self) -> (History, Vec<Report>) {
        match self.result {
            Ended::InMemory(run) => (run.history, run.reports),
            Ended::WithFiles(run) => (run.history, run.analysis.reports),
        }
    }

    /// Returns the work that it has taken.
    pub fn work(&self) -> Duration {
        match &self.result {
            Ended::InMemory(run) => work::of_history(&run.history, run.workload),
            Ended::WithFiles(run) => work::of_run(run),
        }
    }

    #[cfg(test)]
    pub fn failed_with(mut self, failure: HarnessError) -> Rerun {
        if let Ended::WithFiles(run) = &mut self.result {
            run.failure = Some(failure);
        }
        self
    }

    /// Keeps its directory, if it has one.
    pub fn keep_directory(&mut self) {
        self.scratch.0 = None;
    }

    /// Keeps its directory, and returns its result, which is not yet written.
    ///
    /// # Panics
    /// If it has run in memory, which [`Files`] decides.
    pub fn keep(mut self) -> RunResult {
        self.keep_directory();
        match self.result {
            Ended::InMemory(_) => unreachable!("only variants with files are kept"),
            Ended::WithFiles(run) => *run,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runner::spec::Target;

    #[test]
    fn only_the_wanted_anomaly_counts_and_only_a_kept_variant_leaves_files() {
        let store = tempfile::tempdir().unwrap();
        let stop = AtomicBool::new(false);
        let sound = Test::new("raft").on(Target::sim()).nemesis("none").seed(1);
        let sound = sound.time_limit(Duration::from_secs(3)).with(|spec| spec.store = store.path().into());
        let stale = sound.clone().with(|spec| spec.bug = Some("stale-local-reads".to_owned()));

        let any = Variants::new(Files::ForAnomaly, None, &stop);
        let variants = [sound.clone(), stale.clone(), stale.clone()];
        let tally = any.run_each(variants, |result, _| {
            result.map(|rerun| if rerun.shows_anomaly { Then::Stop } else { Then::Next })
        });
        let Tally { runs, shown } = tally.unwrap();
        assert_eq!((runs, shown), (2, vec![1]));

        let passed = any.run(sound).unwrap();
        assert!(!passed.shows_anomaly && passed.directory().is_none());
        let recorded = any.run(stale.clone()).unwrap().keep();
        assert!(recorded.run_directory.path.is_dir());

        let report = recorded.analysis.reports.iter().find(|report| !report.anomalies.is_empty()).unwrap();
        let same = WantedAnomaly::new(report, &report.anomalies[0], None);
        let other = WantedAnomaly { name: "another anomaly".to_owned(), ..same.clone() };
        for (wanted, is_shown) in [(same, true), (other, false)] {
            let rerun = Variants::new(Files::Always, Some(&wanted), &stop).run(stale.clone()).unwrap();
            assert_eq!(rerun.shows_anomaly, is_shown);
            let directory = rerun.directory().unwrap().to_owned();
            drop(rerun);
            assert!(!directory.exists());
        }
    }
}
