//! Records how the logs of the nodes grow, which gives a time to lines that have none.
//!
//! During a run, [`SizeWriter`] samples the size of each log. Afterwards, [`LogSizes`] dates a line of the
//! log by the first sample in which the log was long enough to contain it. The simulator of servers also
//! records the size after each write, which gives [`WriteTimes`].

use crate::store::files;
use history::{NodeId, Time};
use linux::virtual_time::LOG_TIMES;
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
    /// Reads the sizes of the log in the [`folder`] of a node, if it has any.
    pub fn read(run: &Path, folder: &Path) -> LogSizes {
        LogSizes(read_sizes(run, &folder.join(FILE)))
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

/// The size of one log after each of its writes. Only the simulator knows these.
#[derive(Default)]
pub struct WriteTimes(Vec<Size>);

impl WriteTimes {
    /// Reads the times of the log in the [`folder`] of a node. `epoch_ns` is when the history began.
    pub fn read(run: &Path, folder: &Path, epoch_ns: i64) -> WriteTimes {
        let mut sizes = read_sizes(run, &folder.join(LOG_TIMES));
        for size in &mut sizes {
            size.time = Time(size.time.0.saturating_sub(epoch_ns.max(0).cast_unsigned()));
        }
        WriteTimes(sizes)
    }

    /// Returns whether the simulator has recorded the writes to the log of a node.
    pub fn exist(run: &Path, node: NodeId) -> bool {
        files::metadata(run, folder(node).join(LOG_TIMES)).is_ok()
    }

    /// Returns when the byte at this offset was written, if that is known.
    pub fn time_of(&self, offset: u64) -> Option<Time> {
        let first = self.0.partition_point(|size| size.bytes <= offset);
        self.0.get(first).map(|size| size.time)
    }
}

fn read_sizes(run: &Path, name: &Path) -> Vec<Size> {
    let text = files::optional(files::read_text(run, name)).unwrap_or_default();
    text.lines().filter_map(Size::parse).collect()
}
