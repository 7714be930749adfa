//! Runs that are repeated several times, and their results.

use crate::variants::{Rerun, Then, Variants};
use crate::{Conclusion, Listener};
use checkers::Verdict;
use cluster::HarnessError;
use runner::check::analyze::Analysis;
use runner::report::count::counted;
use runner::run::Test;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};

/// If so many runs have ended, all with the same error, the others are left out.
const SAME_ERRORS: usize = 3;

/// Receives the end of each run with its number, counted from 1, before the [`Listener`] gets its errors.
pub type OnEnd<'f> = &'f dyn Fn(u32, RunEnd<'_>);

/// How one of several runs has ended.
#[derive(Debug, Clone, Copy)]
pub enum RunEnd<'r> {
    /// An error has left it without a verdict.
    Failed,
    /// It is valid, and its directory is deleted.
    Deleted(&'r Analysis),
    /// Its results are in this directory.
    Kept(&'r Analysis, &'r Path),
}

/// The runs with one anomaly.
#[derive(Debug)]
pub struct Occurrences {
    pub count: u32,
    /// The directory of the first run.
    pub first: PathBuf,
}

/// The results of several runs.
#[derive(Debug)]
pub struct RepeatedRuns {
    /// The conclusion of the worst run.
    pub conclusion: Conclusion,
    /// The verdicts of the runs that have one.
    pub verdicts: Vec<Verdict>,
    /// The errors of the harness.
    pub errors: Vec<HarnessError>,
    /// The runs with each anomaly. Only the first anomaly of a run counts.
    pub anomalies: BTreeMap<String, Occurrences>,
    /// Whether the directories of valid runs are kept.
    keep_valid: bool,
}

impl RepeatedRuns {
    fn new(keep_valid: bool) -> RepeatedRuns {
        RepeatedRuns {
            conclusion: Conclusion::Valid,
            verdicts: Vec::new(),
            errors: Vec::new(),
            anomalies: BTreeMap::new(),
            keep_valid,
        }
    }

    /// Runs the `variant` of each number from 1 to `count`. An error ends only the run in which it occurs. An
    /// interrupted run counts only if it has an anomaly, and the conclusion is then at best unknown.
    pub(super) fn of(
        variants: &Variants<'_>,
        count: u32,
        keep_valid: bool,
        listener: &dyn Listener,
        on_end: OnEnd<'_>,
        variant: impl Fn(u32) -> Test,
    ) -> RepeatedRuns {
        let mut runs = RepeatedRuns::new(keep_valid);
        let Ok(_) = variants.run_each::<Infallible>((1..=count).map(variant), |result, tally| {
            if variants.is_interrupted() {
                runs.add_interrupted(tally.runs, result, listener, on_end);
                return Ok(Then::Stop);
            }

            runs.add(tally.runs, result, listener, on_end);
            let left = count - tally.runs;
            if left > 0 && runs.all_fail_alike() {
                let left = counted(left, "more run was left out: it", "more runs were left out: they");
                listener.warning(&format!("{left} would end with the same error"));
                return Ok(Then::Stop);
            }
            Ok(Then::Next)
        });
        // A signal leaves out the later runs.
        if variants.is_interrupted() {
            runs.conclusion = runs.conclusion.max(Conclusion::Unknown);
        }
        runs
    }

    /// Adds a result and reports it.
    fn add(
        &mut self,
        number: u32,
        result: Result<Rerun, HarnessError>,
        listener: &dyn Listener,
        on_end: OnEnd<'_>,
    ) {
        let rerun = match result {
            Ok(rerun) => rerun,
            Err(error) => {
                on_end(number, RunEnd::Failed);
                return self.add_errors([error], listener);
            }
        };

        let verdict = Verdict::combine(rerun.reports().iter().map(|report| report.verdict));
        self.verdicts.push(verdict);
        self.conclusion = self.conclusion.max(verdict.into());

        let is_kept = verdict != Verdict::Valid || rerun.failure().is_some() || self.keep_valid;
        if !is_kept && let Some(result) = rerun.with_files() {
            return on_end(number, RunEnd::Deleted(&result.analysis));
        }

        let mut result = rerun.keep();
        let written = result.write();
        on_end(number, RunEnd::Kept(&result.analysis, &result.run_directory.path));
        if let Some(name) = first_anomaly(&result.analysis) {
            let first = result.run_directory.path;
            self.anomalies.entry(name.to_owned()).or_insert(Occurrences { count: 0, first }).count += 1;
        }
        self.add_errors(result.failure.into_iter().chain(written.err()), listener);
    }

    /// Adds the result of a run that a signal cut short. What it has recorded can show an anomaly, but
    /// nothing else. If there is no result, the signal may be the cause. Other errors count, such as a failed
    /// cleanup.
    fn add_interrupted(
        &mut self,
        number: u32,
        result: Result<Rerun, HarnessError>,
        listener: &dyn Listener,
        on_end: OnEnd<'_>,
    ) {
        let Ok(rerun) = result else { return };
        if rerun.shows_anomaly {
            return self.add(number, Ok(rerun), listener, on_end);
        }

        let mut result = rerun.keep();
        let written = result.write();
        self.add_errors(result.failure.into_iter().chain(written.err()), listener);
    }

    fn add_errors(&mut self, errors: impl IntoIterator<Item = HarnessError>, listener: &dyn Listener) {
        for error in errors {
            listener.error(&error);
            self.conclusion = self.conclusion.max(Conclusion::Error);
            self.errors.push(error);
        }
    }

    /// Returns whether several runs have ended, all with the same error and none with a verdict. Such an
    /// error, for example a missing program, would end the other runs too.
    fn all_fail_alike(&self) -> bool {
        let is_same = self.errors.windows(2).all(|pair| pair[0] == pair[1]);
        self.verdicts.is_empty() && self.errors.len() >= SAME_ERRORS && is_same
    }
}

/// Returns the name of the anomaly under which a run is counted.
pub fn first_anomaly(analysis: &Analysis) -> Option<&str> {
    analysis.reports.iter().flat_map(|report| &report.anomalies).next().map(|anomaly| anomaly.name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::variants::Files;
    use runner::run::Silent;
    use runner::spec::Target;
    use std::fs;
    use std::sync::atomic::AtomicBool;
    use std::time::Duration;

    static NEVER: AtomicBool = AtomicBool::new(false);

    fn variants(stop: &AtomicBool) -> Variants<'_> {
        Variants::new(Files::Always, None, stop)
    }

    fn short(system: &str, store: &Path) -> Test {
        let test = Test::new(system).on(Target::sim()).nemesis("none").seed(1);
        test.time_limit(Duration::from_secs(3)).with(|spec| spec.store = store.into())
    }

    fn stale(store: &Path) -> Test {
        short("raft", store).with(|spec| spec.bug = Some("stale-local-reads".to_owned()))
    }

    #[test]
    fn an_error_ends_only_its_own_run() {
        let store = tempfile::tempdir().unwrap();
        let runs =
            RepeatedRuns::of(&variants(&NEVER), 4, false, &Silent, &|_, _| {}, |number| match number {
                1 => short("no-such-system", store.path()),
                3 => stale(store.path()),
                _ => short("raft", store.path()),
            });
        assert_eq!(runs.verdicts, [Verdict::Valid, Verdict::Invalid, Verdict::Valid]);
        assert_eq!(
            (runs.conclusion, runs.errors.len()),
            (Conclusion::Invalid, 1),
            "the error does not hide the anomaly"
        );
        let Occurrences { count, first: directory } = &runs.anomalies["stale read"];
        assert!(*count == 1 && directory.join("verdict.json").exists());
        assert_eq!(fs::read_dir(store.path().join("raft-register")).unwrap().count(), 1);
    }

    #[test]
    fn only_an_anomaly_counts_in_an_interrupted_run() {
        let store = tempfile::tempdir().unwrap();
        let mut runs = RepeatedRuns::new(true);
        for test in [stale(store.path()), short("raft", store.path())] {
            runs.add_interrupted(1, variants(&NEVER).run(test), &Silent, &|_, _| {});
        }
        assert_eq!((runs.verdicts, runs.conclusion), (vec![Verdict::Invalid], Conclusion::Invalid));
    }

    #[test]
    fn a_signal_leaves_out_the_later_runs_and_excuses_an_error() {
        let store = tempfile::tempdir().unwrap();
        let runs =
            RepeatedRuns::of(&variants(&AtomicBool::new(true)), 9, true, &Silent, &|_, _| {}, |number| {
                assert_eq!(number, 1);
                short("no-such-system", store.path())
            });
        assert_eq!((runs.verdicts.len(), runs.conclusion, runs.errors.len()), (0, Conclusion::Unknown, 0));
    }

    #[test]
    fn a_failed_cleanup_after_a_signal_is_an_error() {
        let store = tempfile::tempdir().unwrap();
        let failure = HarnessError::new("stop all nodes and clean up", "a mount is busy");
        let rerun = variants(&NEVER).run(short("raft", store.path())).unwrap().failed_with(failure);
        let mut runs = RepeatedRuns::new(true);
        runs.add_interrupted(1, Ok(rerun), &Silent, &|_, _| {});
        assert_eq!((runs.verdicts.len(), runs.conclusion, runs.errors.len()), (0, Conclusion::Error, 1));
    }

    #[test]
    fn an_error_that_concerns_all_runs_is_not_repeated_for_each() {
        let store = tempfile::tempdir().unwrap();
        let errors = |system: fn(u32) -> String| {
            let variant = |number| short(&system(number), store.path());
            let runs = RepeatedRuns::of(&variants(&NEVER), 5, true, &Silent, &|_, _| {}, variant);
            assert_eq!(runs.conclusion, Conclusion::Error);
            runs.errors.len()
        };
        assert_eq!(errors(|_| "no-such-system".to_owned()), SAME_ERRORS);
        assert_eq!(errors(|number| format!("no-such-system-{number}")), 5);
    }
}
