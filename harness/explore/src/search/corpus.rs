//! A corpus: a directory with one file of records for each search. Corpora are joined by putting their files
//! together.
//!
//! The corpus is what a search has learnt from its runs, kept for later searches. A file has the format JSON
//! Lines: a `Header`, and then one `Record` per line. The header has the number of records, so that a
//! truncated file is detected.

use super::Record;
use cluster::HarnessError;
use runner::store::files;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::path::Path;

/// The name of the corpus directory in the store, unless the user gives `--corpus`.
pub const DIRECTORY: &str = "corpus";
const ENDING: &str = ".corpus.jsonl";
const VERSION: u32 = 1;
/// The size of the largest file. Its records take several times as much memory.
const MAX_BYTES: u64 = 256 << 20;

/// The first line of a file.
#[derive(Serialize, Deserialize)]
struct Header {
    /// The version of the file format.
    tribunal_corpus: u32,
    /// The number of records that follow.
    #[serde(default)]
    records: usize,
}

/// Reads all records, the oldest first. A damaged file is left out with a warning: a cache must not end a
/// nightly job.
///
/// # Errors
/// If the directory exists and cannot be listed.
pub fn read(corpus: &Path, warn: impl Fn(&str)) -> Result<Vec<Record>, HarnessError> {
    let mut names = match files::list(corpus, "") {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| {
            HarnessError::new(format!("read the corpus {}", corpus.display()), error)
                .advise("Name a directory with --corpus.")
        })?,
    };
    names.retain(|name| name.to_string_lossy().ends_with(ENDING));
    names.sort();

    let mut records = Vec::new();
    for name in names {
        let bytes = match files::metadata(corpus, &name) {
            Ok(file) if file.len() > MAX_BYTES => Err(format!("it has more than {} MiB", MAX_BYTES >> 20)),
            _ => files::read(corpus, &name).map_err(|error| error.to_string()),
        };
        match bytes.and_then(|bytes| formats::decode_text(&bytes)).and_then(|text| parse(&text)) {
            Ok(more) => records.extend(more),
            Err(why) => warn(&format!(
                "{} is left out of the corpus: {why}; the search learns its part again, and the file can be deleted",
                corpus.join(name).display()
            )),
        }
    }
    Ok(records)
}

pub(super) fn parse(text: &str) -> Result<Vec<Record>, String> {
    let mut lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let header = lines
        .next()
        .and_then(|(line, _)| serde_json::from_str::<Header>(line).ok())
        .ok_or("it has no header")?;
    if header.tribunal_corpus != VERSION {
        return Err(format!("it has the format {}, of a later release", header.tribunal_corpus));
    }

    let records = lines
        .map(|(line, number)| serde_json::from_str(line).map_err(|_| format!("line {number} is damaged")));
    let records: Vec<Record> = records.collect::<Result<_, _>>()?;
    match records.len() {
        count if count == header.records => Ok(records),
        count => Err(format!("it has {count} of {} records", header.records)),
    }
}

/// Writes the records of the search with this name, in place of those that it has written before.
///
/// # Errors
/// If they cannot be written.
pub fn write(corpus: &Path, search: &str, records: &[&Record]) -> Result<(), HarnessError> {
    write_file(corpus, search, records)
        .map_err(|error| HarnessError::new(format!("write the corpus {}", corpus.display()), error))
}

fn write_file(corpus: &Path, search: &str, records: &[&Record]) -> io::Result<()> {
    let mut text =
        serde_json::to_string(&Header { tribunal_corpus: VERSION, records: records.len() })? + "\n";
    for record in records {
        text += &(serde_json::to_string(record)? + "\n");
    }
    files::create_directory(corpus, "")?;
    files::replace(corpus, [search, ENDING].concat(), text)
}
