//! Writes the journal of a run, which has one JSON line for each message, and the log of each node.

use history::{NodeId, Time};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::btree_map::{BTreeMap, Entry};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

/// The name of the file with all messages, in the run directory.
pub const JOURNAL: &str = "messages.jsonl";

/// The time of day at which every run begins, in nanoseconds since 1970: 2030-01-01 in UTC. The timestamps in
/// node logs count from this time.
pub const EPOCH_NS: i64 = 1_893_456_000_000_000_000;

/// Nothing is added to a file once it has reached this size in bytes.
const MAX_SIZE: u64 = 1 << 30;

/// A line of the journal.
#[derive(Debug, Serialize, Deserialize)]
pub struct Record<'r> {
    /// When the message was sent.
    pub sent: Time,
    /// When it arrives; `None` if it is lost or held back.
    pub arrives: Option<Time>,
    /// The name of its sender.
    pub src: &'r str,
    /// The name of its receiver.
    pub dest: &'r str,
    /// Its body.
    #[serde(borrow)]
    pub body: &'r RawValue,
}

/// Writes the files, if there is a run directory. They only illustrate the history, so an error does not end
/// the run.
#[derive(Debug, Default)]
pub struct Journal {
    /// The run directory; `None` if no files are written.
    home: Option<PathBuf>,
    /// The log of each node, and the journal under `None`.
    files: BTreeMap<Option<NodeId>, OpenFile>,
    /// Why a file is incomplete.
    pub error: Option<String>,
}

#[derive(Debug)]
struct OpenFile {
    writer: BufWriter<File>,
    /// The number of bytes that were written.
    size: u64,
}

/// Returns the directory of a node in the run directory `home`.
pub fn directory_of(home: &Path, node: NodeId) -> PathBuf {
    home.join(format!("nodes/n{}", node.0))
}

/// Returns the path of the log of a node, or the path of the journal if `node` is `None`.
fn path_of(home: &Path, node: Option<NodeId>) -> PathBuf {
    match node {
        Some(node) => directory_of(home, node).join("node.log"),
        None => home.join(JOURNAL),
    }
}

impl Journal {
    pub fn new(home: Option<PathBuf>) -> Journal {
        Journal { home, ..Journal::default() }
    }

    pub fn is_kept(&self) -> bool {
        self.home.is_some()
    }

    pub fn record(&mut self, record: &Record<'_>) {
        self.append(None, || serde_json::to_vec(record).unwrap_or_default());
    }

    /// Adds a line to the log of a node. The line is prefixed with `now` as a timestamp, counted from
    /// [`EPOCH_NS`].
    pub fn log(&mut self, node: NodeId, now: Time, line: &[u8]) {
        let seconds = now.0 / 1_000_000_000;
        let micros = now.0 % 1_000_000_000 / 1_000;
        let day = 1 + seconds / 86_400;
        let hour = seconds / 3600 % 24;
        let minute = seconds / 60 % 60;
        let second = seconds % 60;
        self.append(Some(node), || {
            [format!("2030-01-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}Z ").as_bytes(), line]
                .concat()
        });
    }

    /// Adds a line to the log of a node, or to the journal if `node` is `None`. The closure `line` is called
    /// only if its result will be written.
    fn append(&mut self, node: Option<NodeId>, line: impl FnOnce() -> Vec<u8>) {
        let Some(home) = &self.home else { return };
        let written = match self.files.entry(node) {
            Entry::Occupied(open) => open.into_mut().append(line),
            Entry::Vacant(place) => {
                OpenFile::create(&path_of(home, node)).and_then(|file| place.insert(file).append(line))
            }
        };
        if let Err(error) = written {
            self.error
                .get_or_insert_with(|| format!("{} is incomplete: {error}", path_of(home, node).display()));
        }
    }

    pub fn flush(&mut self) {
        for file in self.files.values_mut() {
            if let Err(error) = file.writer.flush() {
                self.error.get_or_insert_with(|| format!("the logs and the journal are incomplete: {error}"));
                return;
            }
        }
    }
}

impl OpenFile {
    fn create(path: &Path) -> io::Result<OpenFile> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        Ok(OpenFile { writer: BufWriter::new(File::create(path)?), size: 0 })
    }

    fn append(&mut self, line: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
        if self.size >= MAX_SIZE {
            return Err(io::Error::other("it has reached 1 GiB"));
        }
        let line = line();
        self.size += line.len() as u64 + 1;
        self.writer.write_all(&line)?;
        self.writer.write_all(b"\n")
    }
}
