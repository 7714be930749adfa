//! The parts of a test that users can write into files.

use super::faults::{NEMESIS_FILE, PLAN_FILE};
use super::{TestSpec, environment, operations, scenario};
use cluster::HarnessError;
use formats::decode_text;
use nemesis::{Plan, Step};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The largest plan or nemesis file, in bytes.
const MAX_FAULT_BYTES: u64 = 64 << 20;

/// A value, or the text of a file that has it. A text is parsed when the test begins, because what it may
/// contain depends on the numbers of nodes and clients.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Input<T> {
    /// The value.
    Value(T),
    /// A file that was read.
    Text {
        /// Its path, for messages.
        file: PathBuf,
        /// Its contents.
        text: String,
    },
}

impl<T: Serialize> Input<T> {
    /// Names a file that is yet to be read.
    pub fn unread(file: PathBuf) -> Input<T> {
        Input::Text { file, text: String::new() }
    }

    /// Returns the file that it was read from.
    pub fn file(&self) -> Option<&Path> {
        if let Input::Text { file, .. } = self { Some(file) } else { None }
    }

    /// Returns it as the contents of a file.
    pub fn text(&self) -> Cow<'_, str> {
        match self {
            Input::Value(value) => serde_json::to_string(value).unwrap_or_default().into(),
            Input::Text { text, .. } => text.into(),
        }
    }
}

/// The faults of a test.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Faults {
    /// The faults that a definition lists. A built-in protocol gets partition, kill, crash, pause, clock and
    /// packets, as far as it tolerates them and the target supports them.
    #[default]
    Default,
    /// A list such as `partition:ring,kill@new-leader`, or `all` or `none`.
    List(String),
    /// A nemesis file, with weights, times and limits.
    File {
        /// Its path, for messages.
        file: PathBuf,
        /// Its contents.
        text: String,
    },
    /// A plan, which has the time of each fault.
    Plan(Input<Plan>),
}

impl Faults {
    /// Reads a nemesis file.
    ///
    /// # Errors
    /// If it cannot be read, or is too large.
    pub fn read_file(file: &Path) -> Result<Faults, HarnessError> {
        Ok(Faults::File { file: file.to_owned(), text: read(file)? })
    }

    /// Reads a plan, such as the `plan.json` of a run.
    ///
    /// # Errors
    /// If it cannot be read, or is too large.
    pub fn read_plan(file: &Path) -> Result<Faults, HarnessError> {
        Ok(Faults::Plan(Input::Text { file: file.to_owned(), text: read(file)? }))
    }

    /// Returns a plan whose steps were taken from a history.
    pub fn of_steps(steps: Vec<Step>) -> Faults {
        Faults::Plan(Input::Value(Plan(steps)))
    }

    pub fn list(&self) -> Option<&str> {
        if let Faults::List(list) = self { Some(list) } else { None }
    }

    pub fn is_plan(&self) -> bool {
        matches!(self, Faults::Plan(_))
    }

    /// Returns whether the faults come from a nemesis file or a plan.
    pub fn is_written(&self) -> bool {
        matches!(self, Faults::File { .. } | Faults::Plan(_))
    }
}

impl TestSpec {
    /// Returns the paths of the files that the test names, each with the name of its copy in a run directory.
    pub fn files(&mut self) -> Vec<(&mut PathBuf, &'static str)> {
        let mut files = Vec::new();
        match &mut self.faults {
            Faults::File { file, .. } => files.push((file, NEMESIS_FILE)),
            Faults::Plan(Input::Text { file, .. }) => files.push((file, PLAN_FILE)),
            _ => {}
        }
        if let Some(Input::Text { file, .. }) = &mut self.operations {
            files.push((file, operations::FILE));
        }
        if let Some(source) = &mut self.scenario {
            files.push((&mut source.file, scenario::FILE));
        }
        files
    }

    /// Returns the test with its operations, scenario and fault files replaced by the paths of their copies
    /// in the directory `run`. Their contents are left out.
    pub fn naming_copies(mut self, run: &Path) -> TestSpec {
        if self.operations.is_some() {
            self.operations = Some(Input::unread(run.join(operations::FILE)));
        }
        if self.scenario.is_some() {
            self.scenario = Some(scenario::Source { file: run.join(scenario::FILE), text: String::new() });
        }
        self.faults = match self.faults {
            Faults::File { .. } => Faults::File { file: run.join(NEMESIS_FILE), text: String::new() },
            Faults::Plan(_) => Faults::Plan(Input::unread(run.join(PLAN_FILE))),
            other => other,
        };
        self
    }

    /// Returns the test with the contents of the files that it names.
    pub fn with_files_read(mut self) -> Result<TestSpec, HarnessError> {
        if let Some(Input::Text { file, .. }) = &self.operations {
            self.operations = Some(Input::read(file)?);
        }
        if let Faults::File { file, text } | Faults::Plan(Input::Text { file, text }) = &mut self.faults {
            *text = read(file)?;
        }
        if let Some(source) = &mut self.scenario {
            *source = scenario::Source::read(&source.file)?;
        }
        if let Some(items) = &mut self.environment {
            *items = environment::with_files_read(items)?;
        }
        Ok(self)
    }
}

/// Reads the text of a plan or a nemesis file.
pub fn read(path: &Path) -> Result<String, HarnessError> {
    if path.is_dir() {
        let advice = format!("Name the file itself. The faults of a stored run are in its {PLAN_FILE}.");
        return Err(unreadable(path, "it is a directory").advise(advice));
    }

    read_text(path, MAX_FAULT_BYTES).map_err(|why| unreadable(path, why))
}

/// Reads a text that a user has written, unless it has more than `max_bytes`.
pub(super) fn read_text(path: &Path, max_bytes: u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|why| why.to_string())?;
    file.take(max_bytes + 1).read_to_end(&mut bytes).map_err(|why| why.to_string())?;
    if bytes.len() as u64 > max_bytes {
        let (limit, unit) =
            if max_bytes < 1 << 20 { (max_bytes >> 10, "KiB") } else { (max_bytes >> 20, "MiB") };
        return Err(format!("it is larger than {limit} {unit}"));
    }
    decode_text(&bytes)
}

fn unreadable(path: &Path, why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new(format!("read {}", path.display()), why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_place_of_faults_is_refused_with_the_name_of_the_file_in_it() {
        let run = tempfile::tempdir().unwrap();
        for read in [Faults::read_plan, Faults::read_file] {
            let error = read(run.path()).unwrap_err().to_string();
            assert!(error.contains("it is a directory") && error.contains("plan.json"), "{error}");
        }
    }
}
