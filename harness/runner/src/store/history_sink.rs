//! Writes the history of a run to its file. After a write has failed, all further bytes are kept in memory,
//! so that a full disk loses no event. [`HistorySink::rescue`] can then save the run to a temporary
//! directory.

use super::run_directory::{CHECKS_FILE, RunDirectory, TestFile};
use checkers::Report;
use cluster::HarnessError;
use history::{History, jsonl};
use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

/// The file `history.jsonl` of a run in progress. Clones share it.
///
/// The first write that fails returns its error, which ends the run. Later writes succeed, and must begin
/// with the same bytes, as those of [`jsonl::Writer`] do.
#[derive(Debug, Clone)]
pub struct HistorySink(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    file: File,
    /// What follows the contents of the file; empty unless a write has failed.
    rest: Vec<u8>,
    /// How many bytes of `rest` were reported to the writer as written. The others are from the failed write,
    /// which the writer may repeat.
    accepted: usize,
}

impl Write for HistorySink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let State { file, rest, accepted } = &mut *self.0.lock();
        if rest.is_empty() {
            let written = file.write(bytes);
            // The bytes of a failed write are kept, because the writer may never try again.
            if let Err(error) = &written
                && error.kind() != io::ErrorKind::Interrupted
            {
                rest.extend(bytes);
            }
            return written;
        }

        // A write after the failure repeats the bytes of the failed write, so the kept copy of these is
        // dropped.
        rest.truncate(*accepted);
        rest.extend(bytes);
        *accepted = rest.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl HistorySink {
    /// Creates a sink for an empty file that is open for reading and writing.
    pub fn new(file: File) -> HistorySink {
        HistorySink(Arc::new(Mutex::new(State { file, rest: Vec::new(), accepted: 0 })))
    }

    /// Returns whether the run directory lacks events: a write has failed, or the file was removed.
    pub fn is_missing_in(&self, run: &RunDirectory) -> bool {
        !self.0.lock().rest.is_empty() || !run.history_path().exists()
    }

    /// Passes all that was written to `read`. Nothing may be written afterwards.
    fn with_contents<T>(&self, read: impl FnOnce(&mut dyn Read) -> io::Result<T>) -> io::Result<T> {
        let State { file, rest, .. } = &mut *self.0.lock();
        file.rewind()?;
        read(&mut Read::chain(file, &rest[..]))
    }

    /// Returns all events.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(&self) -> Result<History, HarnessError> {
        let read = self.with_contents(|text| jsonl::read(BufReader::new(text)).map_err(io::Error::other));
        read.map(|reading| reading.history).map_err(|why| HarnessError::new("read the history", why))
    }

    /// Writes what `tribunal check` needs of a run into a new temporary directory, and returns that. `checks`
    /// are the reports of the checks of its definition.
    ///
    /// # Errors
    /// If there is no room either.
    pub fn rescue(&self, test: &TestFile, checks: &[Report]) -> Result<PathBuf, HarnessError> {
        let directory = TempDir::with_prefix("tribunal-run-").map_err(cannot_rescue)?;
        let copy = RunDirectory { path: directory.path().to_owned() };

        let mut history = copy.create_history()?;
        self.with_contents(|text| io::copy(text, &mut history)).map_err(cannot_rescue)?;
        copy.write_test_file(test)?;
        copy.write_json(CHECKS_FILE, &checks)?;
        Ok(directory.keep())
    }
}

fn cannot_rescue(why: io::Error) -> HarnessError {
    HarnessError::new("keep the history in a temporary directory", why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Event, Phase, Time};

    #[test]
    fn no_event_is_lost_or_repeated_whether_or_not_the_writer_tries_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let sink = HistorySink::new(file.reopen().unwrap());
        let mut writer = jsonl::Writer::new(sink.clone()).unwrap();
        let mut commit = |phase| writer.add(Time::ZERO, Event::Phase(phase)).and_then(|_| writer.commit());
        commit(Phase::Main).unwrap();

        sink.0.lock().file = File::open(file.path()).unwrap();
        assert!(commit(Phase::Heal).is_err());
        assert_eq!(sink.read().unwrap().len(), 2);
        commit(Phase::Final).unwrap();
        commit(Phase::Done).unwrap();
        assert_eq!(sink.read().unwrap().digest(), writer.digest());
    }
}
