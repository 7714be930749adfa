//! Reads recorded histories of real systems with known verdicts.
//!
//! The corpus is a directory with a file `MANIFEST.tsv`. After a header, each line of the manifest describes
//! one history: the first column is its path in the corpus, and the fourth is its verdict. Lines with a
//! verdict other than `valid` or `invalid` are ignored.

use checkers::Verdict;
use cluster::HarnessError;
use formats::{Format, Options, Scanned};
use history::History;
use history::jsonl::ReadError;
use std::fs;
use std::path::{Path, PathBuf};

/// A history that has been read for a benchmark.
pub struct RecordedHistory {
    /// The name of the history in messages.
    pub name: String,
    /// The events of the history.
    pub history: History,
}

/// The file of a history, with its known verdict.
pub struct KnownFile {
    pub path: PathBuf,
    /// `None` for a generated history that may have any verdict.
    pub verdict: Option<Verdict>,
}

/// Returns the path of a folder of the corpus of recorded histories; `None` if it does not exist. The corpus
/// is in the directory `given`, or by default in `shared/corpus` in the current directory or above it. The
/// program does not contain the directory in which it was built, so that each build of a version repeats the
/// runs of others in virtual machines.
pub fn folder(given: Option<&Path>, folder: &str) -> Option<PathBuf> {
    let corpus = given.map(Path::to_owned).or_else(nearest)?;
    let found = corpus.join(folder);
    (found.is_dir() && corpus.join("MANIFEST.tsv").is_file()).then_some(found)
}

/// Looks for the default corpus in the current directory and above it.
fn nearest() -> Option<PathBuf> {
    let here = std::env::current_dir().ok()?;
    here.ancestors().map(|directory| directory.join("shared/corpus")).find(|path| path.is_dir())
}

/// Returns the recorded histories in a folder whose verdict is known.
///
/// # Errors
/// If the manifest is missing or malformed.
pub fn files(folder: &Path) -> Result<Vec<KnownFile>, HarnessError> {
    let doing = format!("read MANIFEST.tsv above {}", folder.display());
    let Some(corpus) = folder.ancestors().find(|above| above.join("MANIFEST.tsv").is_file()) else {
        return Err(HarnessError::new(doing, "there is no MANIFEST.tsv"));
    };
    let text =
        fs::read_to_string(corpus.join("MANIFEST.tsv")).map_err(|why| HarnessError::new(doing, why))?;

    let mut files = Vec::new();
    for line in text.lines().skip(1) {
        let fields: Vec<&str> = line.split('\t').collect();
        let (name, verdict) = match fields[..] {
            [name, _, _, "valid", ..] => (name, Verdict::Valid),
            [name, _, _, "invalid", ..] => (name, Verdict::Invalid),
            _ => continue,
        };
        let path = corpus.join(name);
        if path.starts_with(folder) {
            files.push(KnownFile { path, verdict: Some(verdict) });
        }
    }
    Ok(files)
}

/// Parses the content of a recorded history. `name` is its name in messages.
///
/// # Errors
/// If it is malformed.
pub fn read(name: &str, bytes: &[u8]) -> Result<RecordedHistory, HarnessError> {
    let doing = format!("read {name}");
    let format = Format::detect(bytes).ok_or_else(|| HarnessError::new(&doing, "unknown format"))?;
    let mut history = History::new();
    let scanned: Result<Scanned, ReadError> =
        formats::scan(format, bytes, &Options::default(), |line, entry| {
            let pushed = history.push(entry.time, entry.event);
            pushed.map_err(|source| ReadError::Malformed { line, source })
        });
    let scanned = scanned.map_err(|why| HarnessError::new(doing, why))?;
    history.set_id_info(scanned.names.id_info());
    Ok(RecordedHistory { name: name.to_owned(), history })
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Value;

    #[test]
    fn checkers_get_what_the_file_shows_about_its_values() {
        let file = b"{:process 0, :type :invoke, :f :enqueue, :value 2.5}\n\
                     {:process 0, :type :ok, :f :enqueue, :value 2.5}\n";
        let recorded = read("h.edn", file).unwrap();
        assert!(recorded.history.id_info().has_name(Value(0)));
    }
}
