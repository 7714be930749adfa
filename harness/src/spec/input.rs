//! The parts of a test that users can write into files.

use cluster::HarnessError;
use history::formats::decode_text;
use nemesis::Plan;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The largest plan or nemesis file, in bytes.
const MAX_FAULT_BYTES: u64 = 64 << 20;

/// A value, or the text of a file that has it. A text is parsed when the test begins, because what it may contain depends on the
/// numbers of nodes and clients.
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
    /// Returns the file that it was read from.
    pub fn file(&self) -> Option<&Path> {
        if let Input::Text { file, .. } = self { Some(file) } else { None }
    }

    /// Returns it as the contents of a file.
    pub(crate) fn text(&self) -> Cow<'_, str> {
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
    /// Those of partition, kill, pause and packets that the system documents to tolerate and the target supports.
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

    pub(crate) fn list(&self) -> Option<&str> {
        if let Faults::List(list) = self { Some(list) } else { None }
    }

    pub(crate) fn is_plan(&self) -> bool {
        matches!(self, Faults::Plan(_))
    }

    /// Whether they come from a nemesis file or a plan.
    pub(crate) fn is_written(&self) -> bool {
        matches!(self, Faults::File { .. } | Faults::Plan(_))
    }
}

fn read(path: &Path) -> Result<String, HarnessError> {
    let failed = |why: String| HarnessError::new(format!("read {}", path.display()), why);
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FAULT_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| failed(error.to_string()))? as u64 > MAX_FAULT_BYTES {
        return Err(failed(format!("it is larger than {} MiB", MAX_FAULT_BYTES >> 20)));
    }
    decode_text(&bytes).map_err(failed)
}
