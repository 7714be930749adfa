//! Finds the history to check: in a run directory, a Jepsen store, a file or a pipe.

use crate::store::run_directory::{RunDirectory, TestFile};
use cluster::HarnessError;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use tempfile::TempPath;

/// The history files of a directory, in order of preference: first those of Tribunal, then those of Jepsen.
const HISTORIES: [&str; 5] = ["history.jsonl", "history.edn", "history.json", "history.txt", "jepsen.log"];
/// The file name extensions of supported compression formats.
const PACKED: [&str; 3] = ["", ".gz", ".zst"];

/// A history file to check, with the run directory that it belongs to, if any. It can be read several times.
#[derive(Debug)]
pub struct HistoryFile {
    /// The name of the history in messages.
    pub name: String,
    /// The file that contains the history.
    pub file: PathBuf,
    /// The run directory of Tribunal, if the history belongs to one.
    pub run: Option<RunDirectory>,
    /// The temporary copy of a pipe, deleted on drop.
    _copy: Option<TempPath>,
}

impl HistoryFile {
    /// Finds the history that `argument` names: a file or pipe, a run directory of Tribunal or Jepsen, a directory of runs (for
    /// the latest run), or `-` for standard input.
    ///
    /// # Errors
    /// If there is no history, or it cannot be read.
    pub fn find(argument: &Path) -> Result<HistoryFile, HarnessError> {
        let failed = |error: io::Error| HarnessError::new(format!("check {}", argument.display()), error);
        if argument.as_os_str() == "-" {
            return HistoryFile::copied("standard input", io::stdin().lock()).map_err(failed);
        }
        let found = argument.metadata().map_err(failed)?;
        if found.is_dir() {
            return HistoryFile::within(argument);
        }
        let kind = found.file_type();
        if kind.is_fifo() || kind.is_char_device() || kind.is_socket() {
            let copied = |pipe| HistoryFile::copied(&argument.to_string_lossy(), pipe);
            return File::open(argument).and_then(copied).map_err(failed);
        }
        Ok(HistoryFile::at(argument.to_owned()))
    }

    /// Returns `file` as the history to check, without opening it.
    pub fn at(file: PathBuf) -> HistoryFile {
        // A test.json describes only the history.jsonl beside it.
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_own_history = PACKED.iter().any(|packed| name == format!("{}{packed}", HISTORIES[0]));
        let directory = file.parent().filter(|_| is_own_history);
        let run = directory.map(|path| RunDirectory { path: path.to_owned() });
        HistoryFile { name: file.display().to_string(), file, run, _copy: None }
    }

    /// Copies a pipe, which can be read only once; checking reads two or three times.
    fn copied(name: &str, mut pipe: impl io::Read) -> io::Result<HistoryFile> {
        let mut copy = tempfile::NamedTempFile::new()?;
        io::copy(&mut pipe, &mut copy)?;
        let copy = copy.into_temp_path();
        Ok(HistoryFile { name: name.to_owned(), file: copy.to_path_buf(), run: None, _copy: Some(copy) })
    }

    /// Finds the history in a run directory of Tribunal or Jepsen, or in the latest run of a store.
    fn within(directory: &Path) -> Result<HistoryFile, HarnessError> {
        let names = HISTORIES.iter().flat_map(|name| PACKED.map(|packed| format!("{name}{packed}")));
        let mut files = names.map(|name| directory.join(name));
        if let Some(file) = files.find(|file| file.is_file()) {
            let source = HistoryFile::at(file);
            // A run of Tribunal is named by its directory; otherwise the name shows which file was read.
            let name = source.run.as_ref().map(|run| run.path.display().to_string());
            return Ok(HistoryFile { name: name.unwrap_or(source.name), ..source });
        }
        let latest = directory.join("latest");
        if latest.is_dir() && !latest.join("latest").is_dir() {
            return HistoryFile::within(&latest);
        }
        let why = format!("it contains no history: none of {}, compressed or not", HISTORIES.join(", "));
        Err(HarnessError::new(format!("check {}", directory.display()), why)
            .advise("Give the directory of one run, or the history file."))
    }

    /// Returns the configuration of the run, if there is a test.json.
    ///
    /// # Errors
    /// If test.json cannot be read or parsed.
    pub fn read_test_file(&self) -> Result<Option<TestFile>, HarnessError> {
        self.run.as_ref().map_or(Ok(None), RunDirectory::read_test_file)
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

    #[test]
    fn a_pipe_is_copied_completely() {
        let bytes: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
        let source = HistoryFile::copied("pipe", &bytes[..]).unwrap();
        assert!(fs::read(&source.file).unwrap() == bytes);
        let copy = source.file.clone();
        drop(source);
        assert!(!copy.exists());
    }
}
