//! Measures checkers (here), protocols (`protocols.rs`) and clients (`clients/`).
//!
//! A *row* is one benchmark, printed as one line of a table. Each checker row runs in a separate process, so
//! that its memory use can be measured. Its history is generated from a seed or was recorded from a real
//! system. If the expected verdict is known, a different verdict fails the benchmark.

pub mod clients;
mod corpus;
pub mod machine;
pub mod measure;
pub mod peer;
pub mod protocols;
pub mod rows;
pub mod scratch;
pub mod table;

use cluster::HarnessError;
use formats::{Edn, Format};
use history::{TimedEvent, jsonl};
use measure::CheckerMeasurement;
use peer::PeerMeasurement;
use rows::{Benchmark, HistorySource, Size};
use scratch::Scratch;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};

/// The number of events of a generated history that are written at a time.
const EVENTS_PER_COMMIT: usize = 1 << 12;

/// Which benchmarks to run.
#[derive(Debug, Clone)]
pub struct Selection {
    /// The text that the names of the benchmarks must contain; empty for all.
    pub filter: String,
    /// Whether checkers get only histories that take about a second, and clients run only once.
    pub quick: bool,
    /// Whether checkers also get histories that take minutes.
    pub large: bool,
}

impl Selection {
    /// Returns the selected benchmarks of checkers.
    pub fn checkers(&self) -> Vec<Benchmark> {
        rows::all()
            .into_iter()
            .filter(|row| self.includes_size(row.size) && self.includes(row.name))
            .collect()
    }

    fn includes_size(&self, size: Size) -> bool {
        match size {
            Size::Quick => true,
            Size::Usual => !self.quick,
            Size::Large => self.large,
        }
    }

    fn includes(&self, name: &str) -> bool {
        name.contains(&self.filter)
    }
}

/// Prepares the history of a row and measures it in a child process. `corpus` is the directory of recorded
/// histories, or `None` for the default. `peer` is another checker program, which then checks the same
/// history. Returns `None` if the row needs the corpus and the corpus is missing.
///
/// # Errors
/// If the history cannot be written, or the process fails.
pub fn measure_in_child(
    row: &Benchmark,
    corpus: Option<&Path>,
    peer: Option<&Path>,
    scratch: &Scratch,
) -> Result<Option<(CheckerMeasurement, Option<PeerMeasurement>)>, HarnessError> {
    let doing = format!("measure {}", row.name);
    let file = match row.source {
        HistorySource::Corpus(folder) => match corpus::folder(corpus, folder) {
            Some(found) => found,
            None => return Ok(None),
        },
        _ => {
            let file = scratch.path.join(format!("history.{}", row.format.name()));
            write(row, &file).map_err(|error| HarnessError::new(&doing, error))?;
            file
        }
    };

    let program = std::env::current_exe().map_err(|error| HarnessError::new(&doing, error))?;
    let mut command = Command::new(program);
    command.args(["bench", "checkers", "--measure", row.name, "--file"]).arg(&file);
    command.stderr(Stdio::inherit()).stdin(Stdio::null());

    let output = scratch.run(&mut command).map_err(|error| HarnessError::new(&doing, error))?;
    if !output.status.success() {
        return Err(HarnessError::new(doing, format!("the measuring process failed ({})", output.status)));
    }
    let ours = serde_json::from_slice(&output.stdout).map_err(|error| HarnessError::new(doing, error))?;

    let peer = peer.filter(|_| peer::applies_to(row));
    let theirs = peer.map(|program| peer::measure(program, &file, scratch)).transpose()?;
    Ok(Some((ours, theirs)))
}

/// Writes the history of a row event by event.
fn write(row: &Benchmark, path: &Path) -> std::io::Result<()> {
    // A generator cannot be stopped, so the first error is kept until it has ended.
    let mut first_error = None;
    let sink = BufWriter::with_capacity(1 << 20, File::create(path)?);

    if row.format == Format::Edn {
        let mut edn = Edn::new(sink);
        row.generate(&mut |entry: TimedEvent| {
            if let Err(error) = edn.add(&entry) {
                first_error.get_or_insert(error);
            }
        });
        edn.finish()?.flush()?;
    } else {
        let mut writer = jsonl::Writer::new(sink)?;
        let mut count = 0usize;
        row.generate(&mut |entry: TimedEvent| {
            count += 1;
            if let Err(error) = writer.add(entry.time, entry.event) {
                first_error.get_or_insert(error);
            } else if count.is_multiple_of(EVENTS_PER_COMMIT)
                && let Err(error) = writer.commit()
            {
                first_error.get_or_insert(error);
            }
        });
        writer.finish()?.flush()?;
    }
    first_error.map_or(Ok(()), Err)
}
