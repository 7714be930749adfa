//! Writes the history in the form that custom checks read: one line of JSON for each operation and each
//! fault.

use crate::check::fault_results::{FaultAttempt, FaultResult, fault_attempts};
use history::{History, Op};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use systems::Variables;
use tempfile::TempDir;

/// Returns an operation with its number, client, node and times.
pub fn as_json(op: &Op<'_>, history: &History) -> Value {
    let entries = history.entries();
    let mut line = systems::operation_as_json(op.call, op.outcome);
    line["op"] = op.invoked.into();
    line["process"] = op.process.0.into();
    line["node"] = op.node.to_string().into();
    line["start"] = entries[op.invoked].time.0.into();
    line["end"] = op.completed.map(|event| entries[event].time.0).into();
    line
}

/// The files with the operations and the faults. They are removed when this is dropped.
pub struct Files(TempDir);

impl Files {
    /// Returns the path of the file with the operations.
    pub fn path(&self) -> PathBuf {
        self.0.path().join("history.jsonl")
    }
}

/// Writes all operations, and all faults that were not skipped, into temporary files.
pub fn write(history: &History) -> io::Result<Files> {
    let files = Files(TempDir::with_prefix("tribunal-history-")?);

    let mut file = BufWriter::new(File::create(files.path())?);
    for op in history.ops() {
        serde_json::to_writer(&mut file, &as_json(&op, history))?;
        file.write_all(b"\n")?;
    }
    file.flush()?;

    let mut faults = File::create(files.0.path().join(Variables::FAULTS_FILE))?;
    for attempt in fault_attempts(history).iter().filter(|attempt| attempt.result != FaultResult::Skipped) {
        let FaultAttempt { at, seen, until, victims, result, .. } = attempt;
        let nodes: Vec<String> = victims.iter().map(ToString::to_string).collect();
        let line = json!({"f": attempt.label(), "nodes": nodes, "type": result, "start": at, "seen": seen, "end": until});
        writeln!(faults, "{line}")?;
    }
    Ok(files)
}

/// Returns the argument of an operation with this name. The fields `key` and `value` of a built-in operation
/// count as arguments.
pub fn argument<'j>(operation: &'j Value, name: &str) -> Option<&'j Value> {
    match operation["value"].get(name) {
        Some(argument) => Some(argument),
        None if name == "key" || name == "value" => operation.get(name),
        None => None,
    }
}
