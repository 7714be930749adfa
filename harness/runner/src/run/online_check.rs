//! Checks the history while a run is in progress, so that the main phase can end at the first violation.
//!
//! A thread follows the history file and checks repeatedly what has been written, using only a small share of
//! one core. It runs only checkers with violations that no later event can remove. It does not decide the
//! verdict: after the main phase, faults are repaired and final reads made as always, and the whole history
//! is checked from disk.

use checkers::{Budget, Checker, OnlineChecker, online};
use history::{Sequence, TimedEvent, jsonl};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// A check of the history in a second thread while the run is in progress. It ends with
/// [`OnlineCheck::finish`].
pub struct OnlineCheck {
    /// Becomes true when a violation is found, so that the run can end its main phase.
    pub violation_found: Arc<AtomicBool>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Option<String>>,
}

/// The shortest pause between two checks.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a check, as a multiple of its duration.
const REST_FACTOR: u32 = 9;
/// Limits of one check.
const MEMORY_BUDGET: usize = 512 << 20;
const TIME_BUDGET: Duration = Duration::from_secs(10);

impl OnlineCheck {
    /// Starts to check the history file at `path`, which must exist, while it is written. Only those of
    /// `checkers` are run that can check an unfinished history.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn start(path: &Path, mut checkers: Vec<Box<dyn Checker>>) -> io::Result<OnlineCheck> {
        let tail = Tail { file: BufReader::new(File::open(path)?), line: Vec::new(), header: true };
        checkers.retain(|checker| checker.supports_online());
        let violation_found = Arc::new(AtomicBool::new(false));
        let stop = Arc::new(AtomicBool::new(false));

        let found = Arc::clone(&violation_found);
        let is_stopped = Arc::clone(&stop);
        let thread = thread::Builder::new().name("online check".to_owned()).spawn(move || {
            let violation = await_violation(tail, &checkers, &is_stopped);
            found.store(violation.is_some(), Ordering::Relaxed);
            violation
        })?;
        Ok(OnlineCheck { violation_found, stop, thread })
    }

    /// Ends the check. Returns the violation that it found, in words. `None` does not mean that the history
    /// is valid: its last events may not have been checked.
    pub fn finish(self) -> Option<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.thread().unpark();
        // After a panic there is no result; the final check from disk decides the verdict anyway.
        self.thread.join().ok().flatten()
    }
}

/// Checks the history whenever it has grown. Returns the first violation; `None` if `stop` is set before, or
/// if the history has an error, which the final check from disk reports.
fn await_violation(mut tail: Tail, checkers: &[Box<dyn Checker>], stop: &AtomicBool) -> Option<String> {
    let mut online_checkers: Vec<Box<dyn OnlineChecker + '_>> =
        checkers.iter().map(|checker| online(&**checker)).collect();
    let mut sequence = Sequence::default();
    let mut interval = MIN_INTERVAL;
    while !stop.load(Ordering::Relaxed) && !online_checkers.is_empty() {
        thread::park_timeout(interval);
        let checked_events = sequence.len();
        while let Some(entry) = tail.next().ok()? {
            let index = sequence.len();
            sequence.admit(entry.time, &entry.event).ok()?;
            for online in &mut online_checkers {
                online.observe(index, &entry);
            }
        }
        if sequence.len() == checked_events {
            continue;
        }

        let begin = Instant::now();
        let budget = Budget::new(TIME_BUDGET, MEMORY_BUDGET);
        if let Some(violation) = online_checkers.iter_mut().find_map(|online| online.violation(&budget)) {
            return Some(violation);
        }
        interval = MIN_INTERVAL.max(begin.elapsed() * REST_FACTOR);
    }
    None
}

/// Reads the complete lines of a file that is being written.
struct Tail {
    file: BufReader<File>,
    line: Vec<u8>,
    /// Whether the header line of the file is still to be skipped.
    header: bool,
}

impl Tail {
    fn next(&mut self) -> io::Result<Option<TimedEvent>> {
        loop {
            self.file.read_until(b'\n', &mut self.line)?;
            if self.line.last() != Some(&b'\n') {
                // The line is incomplete; wait for the rest.
                return Ok(None);
            }
            let line = std::mem::take(&mut self.line);
            if std::mem::take(&mut self.header) {
                continue;
            }
            return jsonl::entry(&line).map(Some);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{FinalSet, Linearizable, ListAppend};
    use history::jsonl::Writer;

    /// Writes `text` event by event during an online check, and returns the violation.
    fn check_online(text: &str, checkers: Vec<Box<dyn Checker>>) -> Option<String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.jsonl");
        let mut writer = Writer::new(File::create(&path).unwrap()).unwrap();
        let online_check = OnlineCheck::start(&path, checkers).unwrap();
        for entry in history::text::parse(text).unwrap().entries() {
            writer.add(entry.time, entry.event.clone()).unwrap();
            writer.commit().unwrap();
        }
        let begin = Instant::now();
        while !online_check.violation_found.load(Ordering::Relaxed) && begin.elapsed() < 3 * MIN_INTERVAL {
            thread::sleep(Duration::from_millis(10));
        }
        online_check.finish()
    }

    #[test]
    fn a_violation_that_later_events_cannot_remove_is_reported() {
        let violation = check_online("A:w1[0,1]; B:rnil[2,3]", vec![Box::new(Linearizable::default())]);
        assert!(violation.as_deref().is_some_and(|why| why.contains("stale read")), "{violation:?}");
        assert_eq!(check_online("A:w1[0,?]; B:rnil[2,3]", vec![Box::new(Linearizable::default())]), None);
        let violation = check_online("A:[ax1]!; B:[rx1]; C:[ax2 ry]", vec![Box::new(ListAppend::default())]);
        assert_eq!(violation.as_deref(), Some("list-append: G1a on k0"));
    }

    #[test]
    fn checkers_that_need_the_whole_history_are_not_run() {
        assert_eq!(check_online("A:w1[0,1]; B:rnil[2,3]", vec![Box::new(FinalSet)]), None);
    }
}
