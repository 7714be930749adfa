//! Measures one row of `tribunal bench checkers` in a process of its own.
//!
//! A *row* is one benchmark: a history, or a folder of histories, and a checker. Reading and checking are
//! timed separately. For a consistency model, a complete `tribunal check` process is measured, too. The
//! verdicts are compared with the known ones.

use super::corpus::{self, KnownFile, RecordedHistory};
use super::rows::{Benchmark, CheckerChoice, HistorySource};
use checkers::{Budget, Checker, Verdict, catalog};
use cluster::HarnessError;
use formats::Options;
use history::History;
use history::jsonl::ReadError;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::fs::{self, File};
use std::hint::black_box;
use std::io::BufReader;
use std::path::Path;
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
    /// The CPU time for reading, in seconds. Reading uses one core.
    pub reading_processor: f64,
    /// The time for checking the events in memory, in seconds; `None` if they are only read.
    #[serde(rename = "judging")]
    pub checking: Option<f64>,
    /// The CPU time for checking on all cores, in seconds.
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
        _ => vec![KnownFile { path: path.to_owned(), verdict: row.verdict }],
    };
    // Run the other process first: its peak memory is known only as the maximum over all children, and a
    // child starts with the size of this process.
    let (total, command_verdicts) = match row.checker {
        CheckerChoice::Model(model, level) => {
            let (total, verdicts) = check(&batch, model, level)?;
            (Some(total), verdicts)
        }
        _ => (None, Vec::new()),
    };
    let Reading { events, seconds, cpu_seconds } = read(row, &batch)?;
    let blank = CheckerMeasurement {
        events,
        reading: seconds,
        reading_processor: cpu_seconds,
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
        CheckerChoice::InMemory(model) => checkers::checker_of(model),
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

    let mut wrong = Vec::new();
    let mut undecided = 0;
    for (index, (recorded, verdict)) in histories.iter().zip(&checked.verdicts).enumerate() {
        let Some(known) = batch[index].verdict else { continue };
        let known = known.to_string();
        // The verdict of `tribunal check` counts only if the command has run and disagrees.
        let mut verdicts = vec![verdict.to_string()];
        verdicts.extend(command_verdicts.get(index).cloned());
        verdicts.dedup();
        for verdict in verdicts {
            if verdict == Verdict::Unknown.to_string() {
                undecided += 1;
            } else if verdict != known {
                wrong.push(format!("{}: {verdict}", recorded.name));
            }
        }
    }
    Ok(CheckerMeasurement {
        checking: Some(checked.seconds),
        processor: checked.cpu_seconds,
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
    let mut parts = Vec::new();
    for wanted in [Verdict::Valid, Verdict::Invalid, Verdict::Unknown] {
        let count = verdicts.iter().filter(|verdict| **verdict == wanted).count();
        if count > 0 {
            parts.push(format!("{count} {wanted}"));
        }
    }
    parts.join(", ")
}

/// Runs `tribunal check` on the files. Returns its time and memory, and the verdict on each file.
fn check(
    batch: &[KnownFile],
    model: &str,
    level: Option<&str>,
) -> Result<(Total, Vec<String>), HarnessError> {
    let program = std::env::current_exe().map_err(check_failed)?;
    let mut command = Command::new(program);
    command.args(["check", "--json", "--model", model]);
    if let Some(level) = level {
        command.args(["--expect", level]);
    }
    command.args([
        "--memory-budget",
        &MEMORY_LIMIT.to_string(),
        "--time-budget",
        &format!("{TIME_LIMIT_SECONDS}s"),
    ]);
    command.args(batch.iter().map(|file| &file.path)).stdin(Stdio::null()).stderr(Stdio::inherit());

    let began = Instant::now();
    let output = command.output().map_err(check_failed)?;
    let seconds = began.elapsed().as_secs_f64();
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).map_err(check_failed)?;
    // Linux reports `ru_maxrss` in KiB.
    let memory = u64::try_from(usage.max_rss()).unwrap_or(0) << 10;

    let verdicts: Vec<String> = String::from_utf8_lossy(&output.stdout).lines().map(verdict_in).collect();
    if verdicts.len() != batch.len() {
        let why = format!("it printed {} verdicts for {} histories", verdicts.len(), batch.len());
        return Err(check_failed(format!("{why} ({})", output.status)));
    }
    Ok((Total { seconds, memory }, verdicts))
}

fn check_failed(why: impl Display) -> HarnessError {
    HarnessError::new("run `tribunal check`", why)
}

/// Returns the verdict in a line that `tribunal check --json` has printed.
fn verdict_in(line: &str) -> String {
    let line: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    line["verdict"].as_str().unwrap_or("nothing").to_owned()
}

/// The number of events in some files, and the shortest times for reading them.
struct Reading {
    events: usize,
    seconds: f64,
    cpu_seconds: f64,
}

/// Reads the files repeatedly, at least twice.
fn read(row: &Benchmark, batch: &[KnownFile]) -> Result<Reading, HarnessError> {
    let mut best = Reading { events: 0, seconds: f64::MAX, cpu_seconds: f64::MAX };
    let begun = Instant::now();
    for round in 0..MAX_REPEATS {
        if round > 1 && begun.elapsed() > REPEAT_TIME {
            break;
        }
        let began = Instant::now();
        let used = cpu_time();
        let mut events = 0;
        for file in batch {
            scan(row, &file.path, |entry| {
                black_box(entry);
                events += 1;
                Ok(())
            })?;
        }
        best.seconds = best.seconds.min(began.elapsed().as_secs_f64());
        best.cpu_seconds = best.cpu_seconds.min(cpu_time() - used);
        best.events = events;
    }
    Ok(best)
}

/// Reads a file, and calls `visit` with each event.
fn scan(
    row: &Benchmark,
    path: &Path,
    mut visit: impl FnMut(history::TimedEvent) -> Result<(), history::Malformed>,
) -> Result<formats::Scanned, HarnessError> {
    let file = File::open(path).map_err(|why| unreadable(path, why))?;
    let format = match row.source {
        HistorySource::Corpus(_) => {
            let bytes = fs::read(path).map_err(|why| unreadable(path, why))?;
            formats::Format::detect(&bytes).ok_or_else(|| unreadable(path, "unknown format"))?
        }
        _ => row.format,
    };
    let source = BufReader::with_capacity(1 << 18, file);
    let scanned = formats::scan(format, source, &Options::default(), |line, entry| {
        visit(entry).map_err(|source| ReadError::Malformed { line, source })
    });
    scanned.map_err(|why| unreadable(path, why))
}

fn unreadable(path: &Path, why: impl Display) -> HarnessError {
    HarnessError::new(format!("read {}", path.display()), why)
}

/// Reads the history. Its memory is reserved in advance, because memory freed while a vector grows would be
/// reused by the checker and not be counted.
fn read_history(row: &Benchmark, path: &Path, events: usize) -> Result<RecordedHistory, HarnessError> {
    let mut history = History::new();
    history.reserve(events);
    let scanned = scan(row, path, |entry| history.push(entry.time, entry.event))?;
    history.set_id_info(scanned.names.id_info());
    Ok(RecordedHistory { name: row.name.to_owned(), history })
}

/// Reads the histories of the corpus.
fn recorded(batch: &[KnownFile]) -> Result<Vec<RecordedHistory>, HarnessError> {
    let mut histories = Vec::new();
    for KnownFile { path, .. } in batch {
        let bytes = fs::read(path).map_err(|why| unreadable(path, why))?;
        histories.push(corpus::read(&path.display().to_string(), &bytes)?);
    }
    Ok(histories)
}

/// The shortest times and the peak memory for checking some histories, and their verdicts.
struct Checked {
    seconds: f64,
    cpu_seconds: f64,
    memory: u64,
    verdicts: Vec<Verdict>,
}

/// Checks all histories repeatedly.
fn checked(checker: &dyn Checker, histories: &[RecordedHistory]) -> Checked {
    let mut checked = Checked { seconds: f64::MAX, cpu_seconds: f64::MAX, memory: 0, verdicts: Vec::new() };
    let begun = Instant::now();
    for _ in 0..MAX_REPEATS {
        let before = reset_peak_memory();
        let began = Instant::now();
        let used = cpu_time();
        checked.verdicts.clear();
        for recorded in histories {
            let budget = Budget::new(Duration::from_secs(TIME_LIMIT_SECONDS), MEMORY_LIMIT);
            checked.verdicts.push(checker.check(&recorded.history, &budget).verdict);
        }
        checked.seconds = checked.seconds.min(began.elapsed().as_secs_f64());
        checked.cpu_seconds = checked.cpu_seconds.min(cpu_time() - used);
        checked.memory = checked.memory.max(status_bytes("VmHWM").saturating_sub(before));
        if begun.elapsed() > REPEAT_TIME {
            break;
        }
    }
    checked
}

/// Returns the current memory of this process and resets its peak.
fn reset_peak_memory() -> u64 {
    // This value resets `VmHWM` (proc_pid_clear_refs(5)).
    let _ = fs::write("/proc/self/clear_refs", "5");
    status_bytes("VmRSS")
}

/// Returns a value of `/proc/self/status`, in bytes.
fn status_bytes(what: &str) -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with(what));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).map_or(0, |kib: u64| kib << 10)
}

/// Returns the CPU time of this process, in seconds.
fn cpu_time() -> f64 {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else { return 0.0 };
    (usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6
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
        assert_eq!(wrong.wrong.len(), 1, "{:?}", wrong.wrong);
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
