//! Measures one row of `tribunal bench checkers` in a process of its own.

use super::corpus::{self, RecordedHistory};
use super::rows::{Benchmark, CheckerChoice, HistorySource};
use checkers::{Budget, Checker, Verdict, catalog};
use cluster::HarnessError;
use history::History;
use history::formats::{self, Options};
use history::jsonl::ReadError;
use nix::sys::resource::{UsageWho, getrusage};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::hint::black_box;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Limits for checking one history.
const TIME_LIMIT_SECONDS: u64 = 60;
const MEMORY_LIMIT: usize = 8 << 30;

/// Short histories are read and checked up to `MAX_REPEATS` times within this duration; the fastest time
/// counts.
const REPEAT_TIME: Duration = Duration::from_secs(1);
const MAX_REPEATS: usize = 5;

/// The measurements of one row of `tribunal bench checkers`.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckerMeasurement {
    /// The number of events in the history or histories.
    pub events: usize,
    /// The time for reading the events from disk, in seconds.
    pub reading: f64,
    /// The processor time for reading, in seconds. Reading uses one core.
    pub reading_processor: f64,
    /// The time for checking the events in memory, in seconds; `None` if they are only read.
    #[serde(rename = "judging")]
    pub checking: Option<f64>,
    /// The processor time for checking on all cores, in seconds.
    pub processor: f64,
    /// The peak memory for checking, without the history, in bytes.
    pub memory: u64,
    /// The verdict, or the number of each verdict if there are several histories; `None` if they are only
    /// read.
    pub verdict: Option<String>,
    /// Wrong verdicts, each with the name of the history.
    pub wrong: Vec<String>,
    /// The number of `unknown` verdicts where another one is expected.
    pub undecided: usize,
    /// The measurements of `tribunal check` on the same file; `None` if it was not run.
    #[serde(rename = "whole")]
    pub total: Option<Total>,
}

/// The measurements of a `tribunal check` process from start to exit, for comparison with reading and
/// checking alone.
#[derive(Debug, Serialize, Deserialize)]
pub struct Total {
    /// The run time of the process, in seconds.
    pub seconds: f64,
    /// The peak memory of the process, in bytes.
    pub memory: u64,
}

/// Reads and checks the history of a row, and returns the times, the memory and the verdicts. `path` is its
/// history or its folder of histories.
///
/// # Errors
/// If a file cannot be read or a process cannot be started.
pub fn measure(row: &Benchmark, path: &Path) -> Result<CheckerMeasurement, HarnessError> {
    let batch = match row.source {
        HistorySource::Corpus(_) => corpus::files(path)?,
        _ => vec![(path.to_owned(), row.verdict == Some(Verdict::Valid))],
    };
    // Run the other process first: its peak memory is known only as the maximum over all children, and a
    // child starts with the size of this process.
    let (total, verdicts) = match row.checker {
        CheckerChoice::Model(model, level) => {
            let (total, verdicts) = check(&batch, model, level)?;
            (Some(total), verdicts)
        }
        _ => (None, Vec::new()),
    };
    let (events, reading, reading_processor) = read(row, &batch)?;
    let blank = CheckerMeasurement {
        events,
        reading,
        reading_processor,
        checking: None,
        processor: 0.0,
        memory: 0,
        verdict: None,
        wrong: Vec::new(),
        undecided: 0,
        total,
    };
    let checker: Box<dyn Checker> = match row.checker {
        CheckerChoice::ReadOnly => return Ok(blank),
        CheckerChoice::InMemory(model) => checkers::internal::checker_of(model),
        CheckerChoice::Model(model, level) => {
            let found = catalog::lookup(model).and_then(|entry| entry.checker(level, true));
            found.map_err(|error| HarnessError::new("find the checker", error))?
        }
    };
    let histories = match row.source {
        HistorySource::Corpus(_) => recorded(&batch)?,
        _ => vec![read_history(row, path, events)?],
    };
    let checked = checked(&*checker, &histories);
    let known = |recorded: &RecordedHistory| match row.source {
        HistorySource::Corpus(_) => Some(if recorded.valid { Verdict::Valid } else { Verdict::Invalid }),
        _ => row.verdict,
    };
    let mut wrong = Vec::new();
    let mut undecided = 0;
    for (place, (recorded, verdict)) in histories.iter().zip(&checked.verdicts).enumerate() {
        let total = verdicts.get(place).cloned().unwrap_or_else(|| verdict.to_string());
        let Some(known) = known(recorded).map(|known| known.to_string()) else { continue };
        for verdict in [verdict.to_string(), total] {
            if verdict == Verdict::Unknown.to_string() {
                undecided += 1;
            } else if verdict != known {
                wrong.push(format!("{}: {verdict}", recorded.name));
            }
        }
    }
    Ok(CheckerMeasurement {
        checking: Some(checked.seconds),
        processor: checked.processor,
        memory: checked.memory,
        verdict: Some(summary(&checked.verdicts)),
        wrong,
        undecided,
        ..blank
    })
}

/// Returns a single verdict, or the number of each.
fn summary(verdicts: &[Verdict]) -> String {
    if let [verdict] = verdicts {
        return verdict.to_string();
    }
    let count = |wanted: Verdict| verdicts.iter().filter(|verdict| **verdict == wanted).count();
    let all = [Verdict::Valid, Verdict::Invalid, Verdict::Unknown].map(|verdict| (count(verdict), verdict));
    let counted =
        all.iter().filter(|(count, _)| *count > 0).map(|(count, verdict)| format!("{count} {verdict}"));
    counted.collect::<Vec<_>>().join(", ")
}

/// Runs `tribunal check` on the files. Returns its time and memory, and the verdict on each file.
fn check(
    batch: &[(PathBuf, bool)],
    model: &str,
    level: Option<&str>,
) -> Result<(Total, Vec<String>), HarnessError> {
    let wrong = |why: String| HarnessError::new("run `tribunal check`", why);
    let program = std::env::current_exe().map_err(|error| wrong(error.to_string()))?;
    let mut command = Command::new(program);
    command.args(["check", "--json", "--model", model]);
    command.args(level.iter().flat_map(|level| ["--expect", level]));
    command.args([
        "--memory-budget",
        &MEMORY_LIMIT.to_string(),
        "--time-budget",
        &format!("{TIME_LIMIT_SECONDS}s"),
    ]);
    command.args(batch.iter().map(|(path, _)| path)).stdin(Stdio::null()).stderr(Stdio::inherit());
    let began = Instant::now();
    let output = command.output().map_err(|error| wrong(error.to_string()))?;
    let seconds = began.elapsed().as_secs_f64();
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).map_err(|error| wrong(error.to_string()))?;
    let memory = u64::try_from(usage.max_rss()).unwrap_or(0) << 10;
    let verdict = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        line["verdict"].as_str().unwrap_or("nothing").to_owned()
    };
    let verdicts: Vec<String> = String::from_utf8_lossy(&output.stdout).lines().map(verdict).collect();
    match verdicts.len() == batch.len() {
        true => Ok((Total { seconds, memory }, verdicts)),
        false => {
            let count = verdicts.len();
            let files = batch.len();
            Err(wrong(format!("it printed {count} verdicts for {files} histories ({})", output.status)))
        }
    }
}

/// Reads the files repeatedly. Returns the number of events, the shortest time and the least processor time,
/// in seconds.
fn read(row: &Benchmark, batch: &[(PathBuf, bool)]) -> Result<(usize, f64, f64), HarnessError> {
    let mut events = 0;
    let mut best = f64::MAX;
    let mut least = f64::MAX;
    let begun = Instant::now();
    for time in 0..MAX_REPEATS {
        if time > 1 && begun.elapsed() > REPEAT_TIME {
            break;
        }
        let began = Instant::now();
        let used = processor();
        events = 0;
        for (path, _) in batch {
            scan(row, path, |entry| {
                black_box(entry);
                events += 1;
                Ok(())
            })?;
        }
        best = best.min(began.elapsed().as_secs_f64());
        least = least.min(processor() - used);
    }
    Ok((events, best, least))
}

fn scan(
    row: &Benchmark,
    path: &Path,
    mut visit: impl FnMut(history::TimedEvent) -> Result<(), history::Malformed>,
) -> Result<formats::Scanned, HarnessError> {
    let wrong = |why: String| HarnessError::new(format!("read {}", path.display()), why);
    let file = File::open(path).map_err(|error| wrong(error.to_string()))?;
    let format = match row.source {
        HistorySource::Corpus(_) => {
            let bytes = fs::read(path).map_err(|error| wrong(error.to_string()))?;
            formats::Format::detect(&bytes).ok_or_else(|| wrong("unknown format".to_owned()))?
        }
        _ => row.format,
    };
    let source = BufReader::with_capacity(1 << 18, file);
    let scanned = formats::scan(format, source, &Options::default(), |line, entry| {
        visit(entry).map_err(|source| ReadError::Malformed { line, source })
    });
    scanned.map_err(|error| wrong(error.to_string()))
}

/// Reads the history. Its memory is reserved in advance, because memory freed while a vector grows would be
/// reused by the checker and not be counted.
fn read_history(row: &Benchmark, path: &Path, events: usize) -> Result<RecordedHistory, HarnessError> {
    let mut history = History::new();
    history.reserve(events);
    let scanned = scan(row, path, |entry| history.push(entry.time, entry.event))?;
    history.set_id_info(scanned.names.id_info());
    Ok(RecordedHistory { name: row.name.to_owned(), history, valid: row.verdict == Some(Verdict::Valid) })
}

fn recorded(batch: &[(PathBuf, bool)]) -> Result<Vec<RecordedHistory>, HarnessError> {
    let one = |(path, valid): &(PathBuf, bool)| {
        let name = path.display().to_string();
        let bytes = fs::read(path).map_err(|error| HarnessError::new(format!("read {name}"), error))?;
        corpus::read(&name, &bytes, *valid)
    };
    batch.iter().map(one).collect()
}

struct Checked {
    seconds: f64,
    processor: f64,
    memory: u64,
    verdicts: Vec<Verdict>,
}

/// Checks all histories repeatedly.
fn checked(checker: &dyn Checker, histories: &[RecordedHistory]) -> Checked {
    let mut checked = Checked { seconds: f64::MAX, processor: f64::MAX, memory: 0, verdicts: Vec::new() };
    let begun = Instant::now();
    for _ in 0..MAX_REPEATS {
        let before = reset_peak_memory();
        let began = Instant::now();
        let used = processor();
        let budget = || Budget::new(Duration::from_secs(TIME_LIMIT_SECONDS), MEMORY_LIMIT);
        checked.verdicts =
            histories.iter().map(|recorded| checker.check(&recorded.history, &budget()).verdict).collect();
        checked.seconds = checked.seconds.min(began.elapsed().as_secs_f64());
        checked.processor = checked.processor.min(processor() - used);
        checked.memory = checked.memory.max(status("VmHWM").saturating_sub(before));
        if begun.elapsed() > REPEAT_TIME {
            break;
        }
    }
    checked
}

/// Returns the current memory of this process and resets its peak.
fn reset_peak_memory() -> u64 {
    let _ = fs::write("/proc/self/clear_refs", "5");
    status("VmRSS")
}

/// Returns a value of `/proc/self/status`, in bytes.
fn status(what: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with(what));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).map_or(0, |kib: u64| kib << 10)
}

/// Returns the processor time of this process, in seconds.
fn processor() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
    let seconds = |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
    usage.map_or(0.0, |usage| seconds(usage.user_time()) + seconds(usage.system_time()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{rows, write};

    /// Measures the row with `word` in its name, as if `verdict` were the expected one.
    fn of(word: &str, verdict: Option<Verdict>) -> CheckerMeasurement {
        let row = rows::all().into_iter().find(|row| row.name.contains(word)).expect("there is such a row");
        let checker = CheckerChoice::InMemory("register");
        let row = Benchmark { checker, verdict, ..row };
        let directory = tempfile::TempDir::new().expect("a directory");
        let file = directory.path().join("history.jsonl");
        write(&row, &file).expect("the disk takes it");
        measure(&row, &file).expect("it can be read")
    }

    #[test]
    fn a_wrong_verdict_is_reported() {
        let right = of("862", Some(Verdict::Invalid));
        assert_eq!((right.verdict.as_deref(), right.wrong.len(), right.events), (Some("invalid"), 0, 1730));
        assert!(right.checking.is_some_and(|seconds| seconds > 0.0) && right.reading > 0.0);
        let wrong = of("862", Some(Verdict::Valid));
        assert!(wrong.wrong[0].ends_with(": invalid"), "{:?}", wrong.wrong);
        assert_eq!(of("862", None).wrong, [""; 0], "no verdict is expected");
    }

    #[test]
    fn names_are_unique_and_models_exist() {
        let rows = rows::all();
        let mut names: Vec<&str> = rows.iter().map(|row| row.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), rows.len());
        for row in &rows {
            if let CheckerChoice::InMemory(model) = row.checker {
                assert!(catalog::lookup(model).is_ok(), "{model}");
            }
            if let CheckerChoice::Model(model, level) = row.checker {
                let found = catalog::lookup(model).and_then(|entry| entry.checker(level, true));
                assert!(found.is_ok(), "{}", row.name);
            }
        }
    }
}
