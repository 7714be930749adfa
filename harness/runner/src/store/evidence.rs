//! Records the evidence of faults as data, in `evidence.jsonl`.
//!
//! The history has the same evidence as sentences. No checker reads this file, and it does not affect the
//! digest.

use super::files;
use history::{Fact, Fault};
use serde::Serialize;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The name of the file in the run directory.
pub const FILE: &str = "evidence.jsonl";

/// A line of the file.
#[derive(Serialize)]
struct Line<'a> {
    /// The index of the history event with the result of the fault or repair.
    index: u64,
    kind: &'a str,
    repair: bool,
    facts: &'a [Fact],
}

/// Returns the facts with this name in the evidence of all repairs of a run, each with the `index` of its
/// event.
pub fn read_repairs(run: &Path, name: &str) -> Vec<serde_json::Value> {
    let text = files::optional(files::read_text(run, FILE)).unwrap_or_default();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let mut found = Vec::new();
    for line in lines.filter(|line| line["repair"] == true) {
        for fact in line["facts"].as_array().into_iter().flatten().filter(|fact| fact["fact"] == name) {
            let mut fact = fact.clone();
            fact["index"] = line["index"].clone();
            found.push(fact);
        }
    }
    found
}

/// Writes `evidence.jsonl`. The file is created with its first line.
pub struct EvidenceWriter {
    run: PathBuf,
    file: Option<File>,
    has_failed: bool,
}

impl EvidenceWriter {
    /// Creates a writer for the run in the directory `run`.
    pub fn of(run: &Path) -> EvidenceWriter {
        EvidenceWriter { run: run.to_owned(), file: None, has_failed: false }
    }

    /// Records what shows the effect of a fault or a repair, whose result is the event `index`.
    pub fn record(&mut self, index: u64, fault: &Fault, facts: &[Fact]) {
        if facts.is_empty() || self.has_failed {
            return;
        }

        // An error must not end the run: a repair may be waiting, and the verdict does not need this file.
        let kind = fault.kind();
        if let Err(error) = self.write(&Line { index, kind: kind.name(), repair: fault.is_repair(), facts }) {
            tracing::warn!("{} is incomplete: {error}", self.run.join(FILE).display());
            self.has_failed = true;
        }
    }

    fn write(&mut self, line: &Line<'_>) -> io::Result<()> {
        let mut bytes = serde_json::to_vec(line)?;
        bytes.push(b'\n');

        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(files::create(&self.run, FILE)?),
        };
        file.write_all(&bytes)
    }
}
