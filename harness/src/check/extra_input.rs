//! Reads what is checked besides a history: transaction records and logs of nodes.

use checkers::atomicity::Record;
use cluster::HarnessError;
use history::{NodeId, formats};
use std::fs::{self, File};
use std::io::{BufRead, Read};
use std::path::Path;

/// The longest line of a file of records, in bytes.
const LINE: u64 = 1 << 20;

/// Reads the file of `--records`: the votes and decisions that nodes logged about transactions, one JSON object per line.
/// `--model atomicity` checks them.
///
/// # Errors
/// If the file cannot be read, or a line is malformed.
pub fn read_records(path: &Path) -> Result<Vec<Record>, HarnessError> {
    let doing = || format!("read the transaction records {}", path.display());
    let failed = |why: String| HarnessError::new(doing(), why);
    let file = File::open(path).and_then(formats::open);
    let mut file = file.map_err(|error| failed(error.to_string()))?;
    let mut records = Vec::new();
    let mut bytes = Vec::new();
    for number in 1.. {
        bytes.clear();
        let read = (&mut file).take(LINE).read_until(b'\n', &mut bytes);
        match read.map_err(|error| failed(format!("line {number}: {error}")))? {
            0 => break,
            read if read as u64 == LINE => {
                return Err(failed(format!("line {number} is longer than {LINE} bytes")));
            }
            _ if bytes.trim_ascii().is_empty() => continue,
            _ => {}
        }
        let record = serde_json::from_slice(&bytes);
        records.push(record.map_err(|error| failed(format!("line {number}: {error}")))?);
    }
    Ok(records)
}

/// Reads the logs that `--model log-pattern` checks: those of all nodes if `path` is a run directory, with `None` for a node
/// without a log. If `path` is a file, it is read as the log of node 1.
///
/// # Errors
/// If `path` is neither a file nor a run directory, a log cannot be read, or all logs together are larger than `bytes`.
pub fn read_logs(path: &Path, bytes: usize) -> Result<Vec<(NodeId, Option<String>)>, HarnessError> {
    if path.is_file() {
        return Ok(vec![(NodeId(1), log(path, &mut (bytes as u64))?)]);
    }
    let doing = || format!("read the logs of {}", path.display());
    let entries = fs::read_dir(path.join("nodes")).map_err(|error| {
        HarnessError::new(doing(), format!("its subdirectory nodes: {error}"))
            .advise("Give the directory of a run, or the log file of one node.")
    })?;
    let (mut logs, mut left) = (Vec::new(), bytes as u64);
    for entry in entries {
        let entry = entry.map_err(|error| HarnessError::new(doing(), error))?;
        let name = entry.file_name();
        let number =
            name.to_str().and_then(|name| name.strip_prefix('n')).and_then(|number| number.parse().ok());
        if let Some(number) = number {
            let text = log(&entry.path().join("node.log"), &mut left)?;
            // A forbidden line may have been in the part that is missing.
            let was_cut = text.as_ref().is_some_and(|text| text.contains(linux::log_file::LOG_GAP));
            logs.push((NodeId(number), text));
            logs.extend(was_cut.then_some((NodeId(number), None)));
        }
    }
    logs.sort_by_key(|(node, _)| *node);
    Ok(logs)
}

/// Reads one log; `None` if it does not exist. Invalid UTF-8 is replaced.
fn log(path: &Path, left: &mut u64) -> Result<Option<String>, HarnessError> {
    let failed = |why: String| HarnessError::new(format!("read the node's log {}", path.display()), why);
    let file = match File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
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
