//! Records how the logs of the nodes grow, which gives a time to lines that have none.
//!
//! During a run, [`SizeWriter`] samples the size of each log. Afterwards, [`LogSizes`] dates a line of the
//! log by the first sample in which the log was long enough to contain it.

use crate::store::files;
use history::{NodeId, Time};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

/// The name of the file beside a log. Each line has a time in nanoseconds, and the size of the log in bytes.
const FILE: &str = "log.sizes";

/// Returns the directory of a node, relative to the run directory.
pub fn folder(node: NodeId) -> PathBuf {
    format!("nodes/n{}", node.0).into()
}

/// Writes the sizes of the logs of a run.
pub struct SizeWriter {
    run: PathBuf,
    last: BTreeMap<NodeId, u64>,
}

impl SizeWriter {
    pub fn of(run: &Path) -> SizeWriter {
        SizeWriter { run: run.to_owned(), last: BTreeMap::new() }
    }

    /// Records the size of each log that has changed.
    pub fn record(&mut self, now: Time, nodes: &[NodeId]) {
        for node in nodes {
            let folder = folder(*node);
            let Ok(size) = fs::metadata(self.run.join(&folder).join("node.log")).map(|log| log.len()) else {
                continue;
            };
            if self.last.insert(*node, size) != Some(size) {
                let file = files::append(&self.run, folder.join(FILE));
                // The sizes only illustrate a run, so it goes on without them.
                let _lost =
                    file.and_then(|mut file| file.write_all(format!("{} {size}\n", now.0).as_bytes()));
            }
        }
    }
}

/// The recorded sizes of one log.
#[derive(Default)]
pub struct LogSizes(Vec<Size>);

/// The size of a log at one time.
struct Size {
    time: Time,
    bytes: u64,
}

impl Size {
    fn parse(line: &str) -> Option<Size> {
        let (time, bytes) = line.split_once(' ')?;
        Some(Size { time: Time(time.parse().ok()?), bytes: bytes.parse().ok()? })
    }
}

impl LogSizes {
    /// Reads the sizes of the log in the [`folder`] of a node; older runs have none.
    pub fn read(run: &Path, folder: &Path) -> LogSizes {
        let text = files::optional(files::read_text(run, folder.join(FILE))).unwrap_or_default();
        LogSizes(text.lines().filter_map(Size::parse).collect())
    }

    /// Returns the last size that was recorded until a time.
    pub fn at(&self, time: Time) -> u64 {
        self.0.iter().rfind(|size| size.time <= time).map_or(0, |size| size.bytes)
    }

    /// Returns when the byte at this offset was first seen. Bytes beyond the last size get the time of that
    /// size.
    pub fn time_of(&self, offset: u64) -> Option<Time> {
        let first = self.0.partition_point(|size| size.bytes <= offset);
        self.0.get(first).or(self.0.last()).map(|size| size.time)
    }
}
