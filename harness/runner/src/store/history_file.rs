//! Finds the history to check: in a run directory, a Jepsen store or a file.

use crate::store::files;
use crate::store::run_directory::{HISTORY_FILE, RunDirectory, TestFile};
use cluster::HarnessError;
use std::fmt::Display;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// The history files of a directory, in order of preference: first those of Tribunal, then those of Jepsen.
const HISTORIES: [&str; 5] = [HISTORY_FILE, "history.edn", "history.json", "history.txt", "jepsen.log"];
/// The file name suffixes of a history: none, or the extension of a supported compression format.
const SUFFIXES: [&str; 3] = ["", ".gz", ".zst"];

/// A history file to check, with the run directory that it belongs to, if any. It can be read several times.
#[derive(Debug)]
pub struct HistoryFile {
    /// The name of the history in messages.
    pub name: String,
    /// The file that contains the history.
    pub file: PathBuf,
    /// The run directory of Tribunal, if the history belongs to one.
    pub run: Option<RunDirectory>,
    origin: Origin,
}

/// Where a history file comes from, which decides whether symbolic links are followed.
#[derive(Debug)]
enum Origin {
    /// The user has named the file itself, which may be a link.
    Named,
    /// The file was found in a directory. If it is a link, it must not lead out of that directory.
    Found,
    /// The file is a temporary copy of a pipe, and exists as long as this handle is open.
    Copy { _open: File },
}

impl HistoryFile {
    /// Finds the history that `argument` names: a file, a run directory of Tribunal or Jepsen, or a directory
    /// of runs (for the latest run).
    ///
    /// # Errors
    /// If there is no history, or it cannot be read.
    pub fn find(argument: &Path) -> Result<HistoryFile, HarnessError> {
        let metadata = argument.metadata().map_err(|error| cannot_check(argument, error))?;
        if metadata.is_dir() {
            HistoryFile::within(argument)
        } else {
            Ok(HistoryFile::at(argument.to_owned()))
        }
    }

    /// Returns a file that the user has named, without opening it.
    pub fn at(file: PathBuf) -> HistoryFile {
        // A test.json describes only the history.jsonl beside it.
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_of_tribunal = SUFFIXES.iter().any(|suffix| name == format!("{HISTORY_FILE}{suffix}"));
        let run = match file.parent() {
            Some(directory) if is_of_tribunal => Some(RunDirectory { path: directory.to_owned() }),
            _ => None,
        };
        HistoryFile { name: file.display().to_string(), file, run, origin: Origin::Named }
    }

    /// Returns a history that was found in its directory, without opening it.
    pub fn found(file: PathBuf) -> HistoryFile {
        HistoryFile { origin: Origin::Found, ..HistoryFile::at(file) }
    }

    /// Returns the history in a temporary file that has no name.
    pub fn of_copy(name: &str, copy: File) -> HistoryFile {
        // Opening this path gives each reader a position of its own.
        let file = format!("/proc/self/fd/{}", copy.as_raw_fd()).into();
        HistoryFile { name: name.to_owned(), file, run: None, origin: Origin::Copy { _open: copy } }
    }

    /// Opens the file at its beginning.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn open(&self) -> io::Result<File> {
        match (&self.origin, self.file.parent(), self.file.file_name()) {
            (Origin::Found, Some(directory), Some(name)) => files::open_large(directory, name),
            _ => files::open_named(&self.file),
        }
    }

    /// Finds the history in a run directory of Tribunal or Jepsen, or in the latest run of a store.
    fn within(directory: &Path) -> Result<HistoryFile, HarnessError> {
        for name in HISTORIES.iter().flat_map(|name| SUFFIXES.map(|suffix| format!("{name}{suffix}"))) {
            if look_up(directory, &name)?.is_none_or(|found| found.is_dir()) {
                continue;
            }
            let source = HistoryFile::found(directory.join(name));
            source.open().map_err(|error| cannot_check(directory, error))?;

            // A run of Tribunal is named by its directory; otherwise the name shows which file was read.
            let name = source.run.as_ref().map(|run| run.path.display().to_string());
            return Ok(HistoryFile { name: name.unwrap_or(source.name), ..source });
        }

        let latest = directory.join("latest");
        if look_up(directory, "latest")?.is_some_and(|found| found.is_dir())
            && !latest.join("latest").is_dir()
        {
            return HistoryFile::within(&latest);
        }
        let why = format!("it contains no history: none of {}, compressed or not", HISTORIES.join(", "));
        Err(cannot_check(directory, why).advise("Give the directory of one run, or the history file."))
    }

    /// Returns the configuration of the run, if there is a test.json.
    ///
    /// # Errors
    /// If test.json cannot be read or parsed.
    pub fn read_test_file(&self) -> Result<Option<TestFile>, HarnessError> {
        match &self.run {
            Some(run) => run.read_test_file(),
            None => Ok(None),
        }
    }
}

fn cannot_check(path: &Path, why: impl Display) -> HarnessError {
    HarnessError::new(format!("check {}", path.display()), why)
}

/// Returns the metadata of an entry of a directory; `None` if there is no such entry. A link that leads
/// out of the directory is an error.
fn look_up(directory: &Path, name: &str) -> Result<Option<Metadata>, HarnessError> {
    match files::metadata(directory, name) {
        Err(error) if files::is_refusal(&error) => {
            let advice = format!("If you trust it, name {} itself.", directory.join(name).display());
            Err(cannot_check(directory, error).advise(advice))
        }
        found => Ok(found.ok()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_best_history_of_a_directory_is_found() {
        let store = tempfile::tempdir().unwrap();
        let path = store.path();
        assert!(HistoryFile::find(path).unwrap_err().to_string().contains("history.edn"));
        let found = |path: &Path| {
            let source = HistoryFile::find(path).unwrap();
            (source.file.strip_prefix(store.path()).unwrap().to_owned(), source.run.is_some())
        };
        fs::create_dir_all(path.join("latest")).unwrap();
        fs::write(path.join("latest/jepsen.log"), "").unwrap();
        assert_eq!(found(path), ("latest/jepsen.log".into(), false));
        fs::write(path.join("latest/history.edn.gz"), "").unwrap();
        assert_eq!(found(&path.join("latest")), ("latest/history.edn.gz".into(), false));
        fs::write(path.join("latest/history.jsonl.zst"), "").unwrap();
        assert_eq!(found(path), ("latest/history.jsonl.zst".into(), true));
        assert!(HistoryFile::find(&path.join("gone")).unwrap_err().to_string().contains("No such file"));
    }
}
