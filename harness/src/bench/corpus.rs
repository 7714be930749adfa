//! Reads recorded histories of real systems with known verdicts.

use cluster::HarnessError;
use history::formats::{self, Format, Options};
use history::jsonl::ReadError;
use history::{History, formats::Scanned};
use std::fs;
use std::path::{Path, PathBuf};

/// A recorded history of a real system with its known verdict, from the corpus for benchmarks.
pub struct RecordedHistory {
    /// The name of the history in messages.
    pub name: String,
    /// The events of the history.
    pub history: History,
    /// Whether the corpus lists the history as valid; otherwise it is invalid.
    pub valid: bool,
}

/// Returns the path of a folder of the corpus of recorded histories; `None` if it does not exist. The corpus
/// is in the directory `given`, or by default in `shared/corpus` in the current directory or above it. The
/// program does not contain the directory in which it was built, so that each build of a version repeats the
/// runs of others in virtual machines.
pub fn folder(given: Option<&Path>, folder: &str) -> Option<PathBuf> {
    let nearest = || {
        let here = std::env::current_dir().ok()?;
        here.ancestors().map(|directory| directory.join("shared/corpus")).find(|path| path.is_dir())
    };
    let corpus = given.map(Path::to_owned).or_else(nearest)?;
    Some(corpus.join(folder)).filter(|found| found.is_dir() && corpus.join("MANIFEST.tsv").is_file())
}

/// Returns the recorded histories in a folder whose verdict is known, each with whether it is valid.
///
/// # Errors
/// If the manifest is missing or malformed.
pub fn files(folder: &Path) -> Result<Vec<(PathBuf, bool)>, HarnessError> {
    let wrong = |why: &str| HarnessError::new(format!("read MANIFEST.tsv above {}", folder.display()), why);
    let manifest = folder.ancestors().map(|above| above.join("MANIFEST.tsv")).find(|path| path.is_file());
    let manifest = manifest.ok_or_else(|| wrong("there is no MANIFEST.tsv"))?;
    let corpus = manifest.parent().ok_or_else(|| wrong("it has no directory"))?;
    let text = fs::read_to_string(&manifest).map_err(|error| wrong(&error.to_string()))?;
    let file = |line: &str| {
        let fields: Vec<&str> = line.split('\t').collect();
        let name = fields.first()?;
        let verdict = fields.get(3)?;
        let known = ["valid", "invalid"].contains(verdict);
        Some((corpus.join(name), *verdict == "valid")).filter(|(path, _)| known && path.starts_with(folder))
    };
    Ok(text.lines().skip(1).filter_map(file).collect())
}

/// Parses the content of a recorded history. `name` is its name in messages, and `valid` its known verdict.
///
/// # Errors
/// If it is malformed.
pub fn read(name: &str, bytes: &[u8], valid: bool) -> Result<RecordedHistory, HarnessError> {
    let wrong = |why: String| HarnessError::new(format!("read {name}"), why);
    let format = Format::detect(bytes).ok_or_else(|| wrong("unknown format".to_owned()))?;
    let mut history = History::new();
    let scanned: Result<Scanned, ReadError> =
        formats::scan(format, bytes, &Options::default(), |line, entry| {
            let pushed = history.push(entry.time, entry.event);
            pushed.map_err(|source| ReadError::Malformed { line, source })
        });
    let scanned = scanned.map_err(|error| wrong(error.to_string()))?;
    history.set_id_info(scanned.names.id_info());
    Ok(RecordedHistory { name: name.to_owned(), history, valid })
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Value;

    #[test]
    fn checkers_get_what_the_file_shows_about_its_values() {
        let file = b"{:process 0, :type :invoke, :f :enqueue, :value 2.5}\n\
                     {:process 0, :type :ok, :f :enqueue, :value 2.5}\n";
        let recorded = read("h.edn", file, true).unwrap();
        assert!(recorded.history.id_info().has_name(Value(0)));
    }
}
