//! The result of a run, as users of the library get it.

use checkers::Verdict;
use cluster::HarnessError;
use history::History;
use runner::check::analyze::Analysis;
use runner::report::text;
use runner::store::observations::Observations;
use runner::store::run_directory::{RunDirectory, TestFile};
use std::fmt::{self, Display, Formatter};

/// A run that has ended, with its verdict. It is displayed as `tribunal test` prints it.
pub struct RunResult {
    /// The recorded history.
    pub history: History,
    /// The directory with the files of the run, such as its history and its report page.
    pub run_directory: RunDirectory,
    /// Why the harness failed during the run or its cleanup, if it did; the run may be incomplete then.
    pub failure: Option<HarnessError>,
    test: runner::run::Test,
    file: TestFile,
    analysis: Analysis,
    observations: Observations,
}

impl RunResult {
    pub(crate) fn of(run: runner::run::RunResult) -> RunResult {
        RunResult {
            history: run.history,
            run_directory: run.run_directory,
            failure: run.failure,
            test: run.test,
            file: run.file,
            analysis: run.analysis,
            observations: run.observations,
        }
    }

    /// Returns the worst verdict of the checkers.
    pub fn verdict(&self) -> Verdict {
        self.analysis.verdict
    }

    /// Fails a test unless the run is valid and the harness had no error.
    ///
    /// # Panics
    /// In that case, with the explanation and the path of the report page.
    #[track_caller]
    pub fn assert_valid(&self) {
        assert!(self.verdict() == Verdict::Valid && self.failure.is_none(), "{self}");
    }

    /// Searches for the smallest run with the first anomaly of this one, with the default budget of
    /// `tribunal shrink`. The result has a directory of its own.
    ///
    /// # Errors
    /// If this run has no anomaly, or it did not occur again.
    pub fn shrink(&self) -> Result<RunResult, HarnessError> {
        let RunResult { test, file, history, analysis, run_directory, .. } = self;
        let smallest =
            explore::shrink::smallest_run(test.clone(), file, history, analysis, &run_directory.path)?;
        Ok(RunResult::of(smallest))
    }
}

impl Display for RunResult {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let RunResult { analysis, history, observations, file, run_directory, .. } = self;
        f.write_str(&text::summary(analysis, history, observations, file, &run_directory.path))?;
        if let Some(error) = &self.failure {
            writeln!(f, "error:      {error}")?;
        }
        Ok(())
    }
}
