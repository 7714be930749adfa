//! Reads what is checked besides a history: transaction records and logs of nodes.

use crate::check::read_history::Timed;
use crate::store::files;
use checkers::transactions::atomicity::Record;
use cluster::HarnessError;
use history::NodeId;
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;
use std::time::Duration;

/// The longest line of a file of records, in bytes.
const LONGEST_LINE: u64 = 1 << 20;

/// Reads the file of `--records`: the votes and decisions that nodes logged about transactions, one JSON
/// object per line. `--model atomicity` checks them.
///
/// # Errors
/// If the file cannot be read, a line is malformed, or the records take more than this `time` or these
/// `bytes`.
pub fn read_records(path: &Path, time: Duration, bytes: usize) -> Result<Vec<Record>, HarnessError> {
    parse_records(path, time, bytes)
        .map_err(|why| HarnessError::new(format!("read the transaction records {}", path.display()), why))
}

fn parse_records(path: &Path, time: Duration, bytes: usize) -> Result<Vec<Record>, String> {
    let file = files::open_named(path).and_then(formats::open).map_err(|error| error.to_string())?;
    let mut file = Timed::new(file, time);
    let max_records = bytes / size_of::<Record>();

    let mut records = Vec::new();
    let mut line = Vec::new();
    for number in 1_u64.. {
        line.clear();
        let length = (&mut file)
            .take(LONGEST_LINE)
            .read_until(b'\n', &mut line)
            .map_err(|error| format!("line {number}: {error}"))?;
        if length == 0 {
            break;
        }
        if length as u64 == LONGEST_LINE {
            return Err(format!("line {number} is longer than {LONGEST_LINE} bytes"));
        }
        if line.trim_ascii().is_empty() {
            continue;
        }
        if records.len() >= max_records {
            return Err("they are larger than --memory-budget".to_owned());
        }
        records.push(serde_json::from_slice(&line).map_err(|error| format!("line {number}: {error}"))?);
    }
    Ok(records)
}

/// Reads the logs that `--model log-pattern` checks: those of all nodes if `path` is a run directory, with
/// `None` for a node without a log. If `path` is a file, it is read as the log of node 1. A log that was
/// shortened is followed by `None` for the same node.
///
/// # Errors
/// If `path` is neither a file nor a run directory, a log cannot be read, or all logs together are larger
/// than `bytes`.
pub fn read_logs(path: &Path, bytes: usize) -> Result<Vec<(NodeId, Option<String>)>, HarnessError> {
    let mut logs = Logs { all: Vec::new(), bytes_left: bytes as u64 };
    if path.is_file() {
        logs.add(NodeId(1), path, files::open_named(path))?;
        return Ok(logs.all);
    }

    let folders = files::list(path, "nodes").map_err(|error| {
        HarnessError::new(
            format!("read the logs of {}", path.display()),
            format!("its subdirectory nodes: {error}"),
        )
        .advise("Give the directory of a run, or the log file of one node.")
    })?;
    for folder in folders {
        let number = folder.file_name().and_then(|name| name.to_str()?.strip_prefix('n')?.parse().ok());
        if let Some(number) = number {
            let name = folder.join("node.log");
            logs.add(NodeId(number), &path.join(&name), files::open(path, &name))?;
        }
    }
    logs.all.sort_by_key(|(node, _)| *node);
    Ok(logs.all)
}

/// The logs that were read so far.
struct Logs {
    all: Vec<(NodeId, Option<String>)>,
    bytes_left: u64,
}

impl Logs {
    /// Adds the log that was opened at `path`.
    fn add(&mut self, node: NodeId, path: &Path, file: io::Result<File>) -> Result<(), HarnessError> {
        let text = self
            .read(file)
            .map_err(|why| HarnessError::new(format!("read the node's log {}", path.display()), why))?;
        let was_cut = text.as_deref().is_some_and(linux::log_file::has_gap);
        self.all.push((node, text));
        // A forbidden line may have been in the part that is missing.
        if was_cut {
            self.all.push((node, None));
        }
        Ok(())
    }

    /// Returns the text of a log; `None` if it does not exist. Invalid UTF-8 is replaced.
    fn read(&mut self, file: io::Result<File>) -> io::Result<Option<String>> {
        let file = match file {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => formats::open(file?)?,
        };

        let mut bytes = Vec::new();
        // Read one byte more than the budget allows, to detect that it is exceeded.
        let length = file.take(self.bytes_left.saturating_add(1)).read_to_end(&mut bytes)? as u64;
        if length > self.bytes_left {
            return Err(io::Error::other("the logs are larger than --memory-budget"));
        }
        self.bytes_left -= length;

        Ok(Some(match String::from_utf8(bytes) {
            Ok(log) => log,
            Err(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
        }))
    }
}
