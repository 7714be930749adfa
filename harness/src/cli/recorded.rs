//! Opens recorded runs and scenarios, whose files may have their test only as a command line.

use super::args::TestArgs;
use super::consent::User;
use cluster::HarnessError;
use runner::recorded::run::{RecordedRun, RunFiles};
use runner::recorded::scenario_file::ScenarioFile;
use runner::spec::TestSpec;
use runner::store::run_directory::TestFile;
use std::path::{Path, PathBuf};

/// Opens a run to repeat it. `trusted` is `--trust`.
///
/// # Errors
/// If it cannot be read, is not a run of `tribunal test`, is not trusted, or lacks a secret.
pub fn open_run(path: &Path, trusted: bool) -> Result<RecordedRun, HarnessError> {
    read_run(path)?.approved(path, &User { trusted })
}

/// Reads a run without asking the user, so its programs must not be started.
///
/// # Errors
/// If it cannot be read, or is not a run of `tribunal test`.
pub fn read_run(path: &Path) -> Result<RecordedRun, HarnessError> {
    let files = RunFiles::open(path)?;
    let spec =
        spec_of(&files.test).map_err(|why| HarnessError::new(format!("repeat {}", path.display()), why))?;
    Ok(RecordedRun::new(files, spec, path))
}

/// Returns the test that repeats a run. Its arguments count if they were edited, or if it has nothing else.
fn spec_of(test: &TestFile) -> Result<TestSpec, String> {
    if let Some(spec) = test.spec() {
        return Ok(spec);
    }
    if test.reproduce.is_empty() {
        let why =
            "its test.json lacks the arguments to repeat it; if a program in Rust made it, run that again";
        return Err(why.to_owned());
    }
    TestArgs::outline_of(&test.reproduce)
        .map_err(|why| format!("its test.json has unusable arguments: {why}"))
}

/// Returns the test of the scenario at `path`, with its target chosen and its runs in `store`. `trusted` is
/// `--trust`.
///
/// # Errors
/// If the file cannot be read, names no test or an invalid one, or is not trusted.
pub fn open_scenario(path: &Path, store: PathBuf, trusted: bool) -> Result<TestSpec, HarnessError> {
    let file = ScenarioFile::read(path)?;
    let spec = TestArgs::outline_of(&file.words).map_err(|why| {
        HarnessError::new(format!("run {}", path.display()), format!("its line `test`: {why}"))
    })?;
    file.complete(TestSpec { store, ..spec }, &User { trusted })
}
