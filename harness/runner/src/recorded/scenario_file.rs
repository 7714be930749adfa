//! Reads the test that a scenario names in its line `test`.
//!
//! The file may come from a stranger, so that line needs the same consent as the command of a recorded run.

use super::code;
use super::trust::{self, Consent};
use crate::spec::TestSpec;
use crate::spec::scenario::{EXTENSION, Source};
use crate::store::{files, portable};
use crate::stored;
use cluster::HarnessError;
use std::path::Path;

/// The comment in each scenario that shrinking has written.
pub const SHRUNK_COMMENT: &str =
    "# `tribunal replay FILE` runs this file with several seeds, as the next line says.";

/// Returns whether a path has the extension of scenarios.
pub fn is_scenario(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case(EXTENSION)) && !path.is_dir()
}

/// A scenario that names its test.
pub struct ScenarioFile<'p> {
    path: &'p Path,
    source: Source,
    /// The words of its line `test`.
    pub words: Vec<String>,
    /// The number in its line `nodes`.
    nodes: Option<u16>,
}

impl ScenarioFile<'_> {
    /// Reads the scenario at `path`.
    ///
    /// # Errors
    /// If the file cannot be read, or names no test.
    pub fn read(path: &Path) -> Result<ScenarioFile<'_>, HarnessError> {
        let doing = format!("run {}", path.display());
        // This refuses a pipe or a device, which might never end.
        files::open_named(path).map_err(|why| HarnessError::new(&doing, why))?;
        let source = Source::read(path)?;
        let scenario = source.parse()?;
        let Some(words) = scenario.test else {
            return Err(HarnessError::new(doing, "it does not name its system").advise(
                "Add a line such as `test raft --on sim` before all steps, or use `tribunal test SYSTEM --scenario FILE`.",
            ));
        };
        Ok(ScenarioFile { path, source, words, nodes: scenario.nodes })
    }

    /// Gives the test that its words describe the steps of the scenario, and chooses its target.
    ///
    /// # Errors
    /// If the test has other steps, is not trusted, or its target is not available.
    pub fn complete(self, mut spec: TestSpec, consent: &dyn Consent) -> Result<TestSpec, HarnessError> {
        let ScenarioFile { path, source, nodes, .. } = self;
        let doing = format!("run {}", path.display());
        if spec.scenario.is_some() || !spec.files().is_empty() {
            return Err(HarnessError::new(
                doing,
                "its line `test` names a file with other steps; leave that option out",
            ));
        }
        if portable::is_path(&spec.system) {
            let beside = path.with_file_name(&spec.system);
            let found =
                if beside.exists() { Some(beside) } else { code::find(Path::new(&spec.system), path) };
            if let Some(found) = found {
                spec.system = found.display().to_string();
            }
        }
        if let Some(nodes) = nodes
            && source.text.contains(SHRUNK_COMMENT)
        {
            stored::complete_shrunk_scenario(&mut spec, nodes, path);
        }
        spec.scenario = Some(source);
        trust::confirm_written(&doing, &spec, consent)?;

        let (on, _) = spec.on.clone().resolve_for(&spec.system)?;
        Ok(TestSpec { on, ..spec })
    }
}
