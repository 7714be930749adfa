//! The history as checks get it: one line of JSON for each operation.

use history::{History, Op};
use serde_json::Value;
use std::io::{self, BufWriter, Write};
use tempfile::NamedTempFile;

/// Returns an operation with its number, client, node and times.
pub fn as_json(op: &Op<'_>, history: &History) -> Value {
    let time = |event: usize| history.entries()[event].time.0;
    let mut line = systems::operation_as_json(op.call, op.outcome);
    line["op"] = op.invoked.into();
    line["process"] = op.process.0.into();
    line["node"] = op.node.to_string().into();
    line["start"] = time(op.invoked).into();
    line["end"] = op.completed.map(time).into();
    line
}

/// Writes all operations into a temporary file.
pub fn write(history: &History) -> io::Result<NamedTempFile> {
    let mut file =
        BufWriter::new(tempfile::Builder::new().prefix("tribunal-history-").suffix(".jsonl").tempfile()?);
    for op in history.ops() {
        serde_json::to_writer(&mut file, &as_json(&op, history))?;
        file.write_all(b"\n")?;
    }
    file.into_inner().map_err(io::IntoInnerError::into_error)
}

/// Returns the argument with this name. The key of a built-in operation counts as one.
pub fn argument<'j>(operation: &'j Value, name: &str) -> Option<&'j Value> {
    operation["value"].get(name).or_else(|| ["key", "value"].contains(&name).then(|| operation.get(name))?)
}
