//! Reads what is checked besides a history: transaction records and logs of nodes.

use crate::check::read_history::Timed;
use crate::store::files;
use checkers::atomicity::Record;
use cluster::HarnessError;
use history::{NodeId, formats};
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;
use std::time::Duration;

/// The longest line of a file of records, in bytes.
const LINE: u64 = 1 << 20;

/// Reads the file of `--records`: the votes and decisions that nodes logged about transactions, one JSON
/// object per line. `--model atomicity` checks them.
///
/// # Errors
/// If the file cannot be read, a line is malformed, or the records take more than this `time` or these
/// `bytes`.
pub fn read_records(path: &Path, time: Duration, bytes: usize) -> Result<Vec<Record>, HarnessError> {
    let doing = || format!("read the transaction records {}", path.display());
    let failed = |why: String| HarnessError::new(doing(), why);
    let file = files::open_named(path).and_then(formats::open);
    let mut file = Timed::new(file.map_err(|error| failed(error.to_string()))?, time);
    let mut records = Vec::new();
    let most = bytes / size_of::<Record>();
    let mut bytes = Vec::new();
    for number in 1_u64.. {
        bytes.clear();
        let read = (&mut file).take(LINE).read_until(b'\n', &mut bytes);
        match read.map_err(|error| failed(format!("line {number}: {error}")))? {
            0 => break,
            read if read as u64 == LINE => {
                return Err(failed(format!("line {number} is longer than {LINE} bytes")));
            }
            _ if bytes.trim_ascii().is_empty() => continue,
            _ if records.len() >= most => {
                return Err(failed("they are larger than --memory-budget".to_owned()));
            }
            _ => {}
        }
        let record = serde_json::from_slice(&bytes);
        records.push(record.map_err(|error| failed(format!("line {number}: {error}")))?);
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
    let mut logs = Vec::new();
    let mut left = bytes as u64;
    let mut add = |node, path: &Path, file| {
        let text = log(path, file, &mut left)?;
        // A forbidden line may have been in the part that is missing.
        let was_cut = text.as_ref().is_some_and(|text| text.contains(linux::log_file::LOG_GAP));
        logs.push((node, text));
        if was_cut {
            logs.push((node, None));
        }
        Ok::<_, HarnessError>(())
    };

    if path.is_file() {
        add(NodeId(1), path, files::open_named(path))?;
        return Ok(logs);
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
            add(NodeId(number), &path.join(&name), files::open(path, &name))?;
        }
    }
    logs.sort_by_key(|(node, _)| *node);
    Ok(logs)
}

/// Reads the log that was opened at `path`; `None` if it does not exist. Invalid UTF-8 is replaced.
fn log(path: &Path, file: io::Result<File>, left: &mut u64) -> Result<Option<String>, HarnessError> {
    let failed = |why: String| HarnessError::new(format!("read the node's log {}", path.display()), why);
    let file = match file {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file.map_err(|error| failed(error.to_string()))?,
    };
    let mut bytes = Vec::new();
    let file = formats::open(file).map_err(|error| failed(error.to_string()))?;
    let read = file.take(left.saturating_add(1)).read_to_end(&mut bytes);
    let read = read.map_err(|error| failed(error.to_string()))? as u64;
    *left = left
        .checked_sub(read)
        .ok_or_else(|| failed("the logs are larger than --memory-budget".to_owned()))?;
    Ok(Some(match String::from_utf8(bytes) {
        Ok(log) => log,
        Err(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
    }))
}
