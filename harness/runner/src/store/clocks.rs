//! Records the clock readings of the nodes in `clocks.jsonl`.
//!
//! They are not part of the history: no checker uses them, and their number does not affect its digest.

use super::files;
use cluster::{ClockReading, HarnessError};
use history::{NodeId, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, LineWriter, Write};
use std::path::{Path, PathBuf};

/// The name of the file with the clock readings, in the run directory.
pub const FILE: &str = "clocks.jsonl";

/// One clock reading of a node, which is a line of `clocks.jsonl`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockRecord {
    /// When the node's clock was read, in nanoseconds since the start of the run.
    pub time: Time,
    /// The node whose clock was read.
    pub node: NodeId,
    /// The offset of the node's wall clock from the controller's, in nanoseconds; positive if the node's
    /// clock is ahead.
    pub ahead_ns: i64,
    /// The maximum error of the offset, in nanoseconds.
    pub within_ns: u64,
}

/// Writes the clock readings of a run to `clocks.jsonl`. The file is created when the first reading is
/// written.
#[derive(Debug)]
pub struct ClockWriter {
    run: PathBuf,
    file: Option<LineWriter<File>>,
    /// The time of the last reading of each node.
    last: BTreeMap<NodeId, Time>,
}

impl ClockWriter {
    /// Creates a writer for the run in the directory `run`.
    pub fn of(run: &Path) -> ClockWriter {
        ClockWriter { run: run.to_owned(), file: None, last: BTreeMap::new() }
    }

    /// Writes these readings. One with the same time as the node's previous reading is that reading again,
    /// and is skipped.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn record(&mut self, readings: &[ClockReading]) -> Result<(), HarnessError> {
        for reading in readings {
            let ClockReading { time, node, ahead_ns, within_ns } = *reading;
            if self.last.insert(node, time) == Some(time) {
                continue;
            }
            self.write(&ClockRecord { time, node, ahead_ns, within_ns })
                .map_err(|why| HarnessError::new(format!("write {}", self.run.join(FILE).display()), why))?;
        }
        Ok(())
    }

    fn write(&mut self, record: &ClockRecord) -> io::Result<()> {
        let row = serde_json::to_string(record).map_err(io::Error::other)?;
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(LineWriter::new(files::create(&self.run, FILE)?)),
        };
        writeln!(file, "{row}")
    }
}

/// Reads the clock readings in the run directory `run`; there are none if the file does not exist. Lines that
/// cannot be parsed are skipped, such as an incomplete last one.
pub fn read(run: &Path) -> Vec<ClockRecord> {
    let text = files::optional(files::read_text(run, FILE)).unwrap_or_default();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reading_is_written_once() {
        let run = tempfile::tempdir().unwrap();
        assert_eq!(read(run.path()), []);
        let mut clocks = ClockWriter::of(run.path());
        let reading =
            |time, node| ClockReading { time: Time(time), node: NodeId(node), ahead_ns: -7, within_ns: 3 };
        clocks.record(&[]).unwrap();
        assert!(!run.path().join(FILE).exists());
        clocks.record(&[reading(1, 1), reading(2, 2)]).unwrap();
        clocks.record(&[reading(1, 1), reading(5, 2)]).unwrap();
        let rows = read(run.path());
        assert_eq!(
            rows.iter().map(|row| (row.time.0, row.node.0)).collect::<Vec<_>>(),
            [(1, 1), (2, 2), (5, 2)]
        );
        assert_eq!((rows[0].ahead_ns, rows[0].within_ns), (-7, 3));
        assert!(ClockWriter::of(Path::new("/no/such/run")).record(&[reading(1, 1)]).is_err());
    }
}
