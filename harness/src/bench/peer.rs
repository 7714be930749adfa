//! Measures another checker on the history of a benchmark, so that both are compared on one machine and in
//! one run.

use super::rows::{Benchmark, CheckerChoice, HistorySource};
use super::scratch::Scratch;
use checkers::Verdict;
use cluster::HarnessError;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::process::{Command, Stdio};

/// What the program of `--peer` prints about its check of one history.
#[derive(Debug, Serialize, Deserialize)]
pub struct PeerMeasurement {
    /// The name of the checker.
    pub name: String,
    /// Its verdict; unknown if it gave up at a limit.
    pub verdict: Verdict,
    /// The time for checking the parsed history, in seconds.
    pub seconds: f64,
    /// The peak memory of its process, in bytes.
    pub memory: u64,
}

/// Returns whether a peer is measured on a row: its history is a generated one of registers, which is
/// checked.
pub fn applies_to(row: &Benchmark) -> bool {
    matches!((row.source, row.checker), (HistorySource::Registers(..), CheckerChoice::Model(..)))
}

/// Runs `program` on a history.
///
/// # Errors
/// If the program fails, or prints no measurement.
pub fn measure(program: &Path, history: &Path, scratch: &Scratch) -> Result<PeerMeasurement, HarnessError> {
    let doing = format!("run {} for --peer", program.display());

    let mut command = Command::new(program);
    command.arg(history).stdin(Stdio::null()).stderr(Stdio::inherit());
    let output = scratch.run(&mut command).map_err(|error| HarnessError::new(&doing, error))?;
    if !output.status.success() {
        return Err(HarnessError::new(doing, format!("it failed ({})", output.status)));
    }

    serde_json::from_slice(&output.stdout).map_err(|error| {
        let why = format!("it must print one JSON object with name, verdict, seconds and memory ({error})");
        HarnessError::new(doing, why)
    })
}
