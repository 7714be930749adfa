//! `tribunal bench`: measures checkers (here), protocols (`protocols.rs`) and clients (`clients/`) and prints tables.
//!
//! Every row is measured in its own process, so that its memory use can be measured separately. Its history is
//! generated from a seed or recorded from a real system. The expected verdict is known in both cases, and a different
//! one fails.

mod clients;
mod corpus;
mod machine;
mod measure;
mod protocols;
mod rows;
mod table;

use crate::cli::args::{BenchArgs, BenchTarget, CORPUS_VARIABLE};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::cli::terminal::progress;
use crate::cli::terminal::signals;
use cluster::HarnessError;
use history::formats::{Edn, Format};
use history::{TimedEvent, jsonl};
use machine::Machine;
use measure::CheckerMeasurement;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rows::{Benchmark, HistorySource, Size};
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use table::{Line, Table};

/// Runs the benchmarks that `args` selects, and prints their table. Returns `Exit::Invalid` if a verdict was wrong, and
/// `Exit::Unknown` if a checker reached none.
pub fn bench(args: &BenchArgs) -> Exit {
    warn_without_effect(args);
    let ended = match (args.what, &args.measure) {
        (BenchTarget::Protocols, _) => protocols::bench(args),
        (BenchTarget::Clients, _) => match args.answer {
            Some(address) => clients::serve(address)
                .map(|()| Exit::Valid)
                .map_err(|error| (HarnessError::new(format!("listen on {address}"), error), Exit::Harness)),
            None => clients::bench(args),
        },
        (BenchTarget::Checkers, Some(row)) => measure_here(row, args),
        (BenchTarget::Checkers, None) => all(args),
    };
    ended.unwrap_or_else(|(error, exit)| terminal::fail(&error, exit))
}

/// Warns of options that these benchmarks ignore.
fn warn_without_effect(args: &BenchArgs) {
    let (checkers, protocols) = (args.what == BenchTarget::Checkers, args.what == BenchTarget::Protocols);
    // The variable may be set for all benchmarks.
    let corpus = args.corpus.as_ref().map(|path| path.as_os_str().to_owned());
    for (ignored, flag) in [
        (args.quick && protocols, "--quick"),
        (args.large && !checkers, "--large"),
        (corpus != std::env::var_os(CORPUS_VARIABLE) && !checkers, "--corpus"),
    ] {
        if ignored {
            terminal::warn(&format!("{flag} has no effect on these benchmarks"));
        }
    }
}

/// The exit code of a benchmark, or an error with its exit code.
type BenchResult = Result<Exit, (HarnessError, Exit)>;

/// Measures one row in this process and prints the numbers for the parent process.
fn measure_here(name: &str, args: &BenchArgs) -> BenchResult {
    let row = rows::all().into_iter().find(|row| row.name == name);
    let row = row.ok_or_else(|| usage(format!("there is no benchmark {name:?}")))?;
    let file = args.file.as_deref().ok_or_else(|| usage("--measure requires --file".to_owned()))?;
    let measured = measure::measure(&row, file).map_err(|error| (error, Exit::Harness))?;
    terminal::print(&format!("{}\n", serde_json::json!(measured)));
    Ok(Exit::Valid)
}

fn usage(why: String) -> (HarnessError, Exit) {
    (HarnessError::new("run the benchmarks", why), Exit::Usage)
}

fn all(args: &BenchArgs) -> BenchResult {
    let wanted = |row: &Benchmark| {
        let size = match row.size {
            Size::Quick => true,
            Size::Usual => !args.quick,
            Size::Large => args.large,
        };
        size && args.filter.as_ref().is_none_or(|filter| row.name.contains(filter.as_str()))
    };
    let rows: Vec<Benchmark> = rows::all().into_iter().filter(wanted).collect();
    if rows.is_empty() {
        let filter = args.filter.as_deref().unwrap_or("");
        return Err(usage(format!("no benchmark has {filter:?} in its name")));
    }
    let scratch = Scratch::new().map_err(|error| (error, Exit::Harness))?;
    let mut table = Table::new(Machine::here(), args.json);
    terminal::print(&table.header());
    let mut exit = Exit::Valid;
    for (number, row) in rows.iter().enumerate() {
        progress::show(&format!("{} of {}: {}", number + 1, rows.len(), row.name));
        let measured = measured(row, args, &scratch);
        progress::show("");
        match measured {
            Ok(None) => terminal::warn(&format!(
                "{}: not measured, the corpus was not found (see --corpus)",
                row.name
            )),
            Ok(Some(measured)) => {
                let line = Line { row, measured: &measured };
                exit = exit.combine(match (line.wrong(), measured.undecided) {
                    ([], 0) => Exit::Valid,
                    ([], _) => Exit::Unknown,
                    _ => Exit::Invalid,
                });
                terminal::print(&table.line(&line));
            }
            Err(error) => exit = exit.combine(terminal::fail(&error, Exit::Harness)),
        }
    }
    terminal::print(&table.footer());
    Ok(exit)
}

/// Calls `measure` for each row and prints the text that it returns. An error does not prevent the other rows. Returns the
/// worst exit code.
fn measure_each<R>(
    rows: &[R],
    name: impl Fn(&R) -> &'static str,
    measure: impl Fn(&R) -> Result<(Exit, String), HarnessError>,
) -> Exit {
    let mut exit = Exit::Valid;
    for (number, row) in rows.iter().enumerate() {
        progress::show(&format!("{} of {}: {}", number + 1, rows.len(), name(row)));
        let measured = measure(row);
        progress::show("");
        exit = exit.combine(match measured {
            Ok((exit, text)) => {
                terminal::print(&text);
                exit
            }
            Err(error) => terminal::fail(&error, Exit::Harness),
        });
    }
    exit
}

/// Prepares the history of a row and measures it in a process of its own. Returns `None` if its corpus is missing.
fn measured(
    row: &Benchmark,
    args: &BenchArgs,
    scratch: &Scratch,
) -> Result<Option<CheckerMeasurement>, HarnessError> {
    let doing = || format!("measure {}", row.name);
    let file = match row.source {
        HistorySource::Corpus(folder) => match corpus::folder(args.corpus.as_deref(), folder) {
            Some(found) => found,
            None => return Ok(None),
        },
        _ => {
            let file = scratch.path.join(format!("history.{}", row.format.name()));
            write(row, &file).map_err(|error| HarnessError::new(doing(), error))?;
            file
        }
    };
    let program = std::env::current_exe().map_err(|error| HarnessError::new(doing(), error))?;
    let mut command = Command::new(program);
    command.args(["bench", "checkers", "--measure", row.name, "--file"]).arg(&file);
    command.stderr(Stdio::inherit()).stdin(Stdio::null());
    let output = scratch.run(&mut command).map_err(|error| HarnessError::new(doing(), error))?;
    if !output.status.success() {
        return Err(HarnessError::new(doing(), format!("the measuring process failed ({})", output.status)));
    }
    serde_json::from_slice(&output.stdout).map(Some).map_err(|error| HarnessError::new(doing(), error))
}

/// Writes the history of a row event by event.
fn write(row: &Benchmark, path: &Path) -> std::io::Result<()> {
    let mut failed = None;
    let sink = BufWriter::with_capacity(1 << 20, File::create(path)?);
    let mut keep = |written: std::io::Result<()>| failed = failed.take().or(written.err());
    if row.format == Format::Edn {
        let mut edn = Edn::new(sink);
        row.generate(&mut |entry: TimedEvent| keep(edn.add(&entry)));
        edn.finish()?.flush()?;
    } else {
        let mut writer = jsonl::Writer::new(sink)?;
        let mut count = 0usize;
        row.generate(&mut |entry: TimedEvent| {
            count += 1;
            let added = writer.add(entry.time, entry.event).map(drop);
            keep(if count.is_multiple_of(1 << 12) { added.and_then(|()| writer.commit()) } else { added });
        });
        writer.finish()?.flush()?;
    }
    failed.map_or(Ok(()), Err)
}

/// A temporary directory. On drop or on a signal it is removed, and the measuring process is killed.
struct Scratch {
    path: PathBuf,
    /// The process group of the measuring process.
    measuring: Arc<Mutex<Option<Pid>>>,
}

impl Scratch {
    fn new() -> Result<Scratch, HarnessError> {
        let path = std::env::temp_dir().join(format!("tribunal-bench-{}", std::process::id()));
        let wrong = |error| HarnessError::new(format!("create {}", path.display()), error);
        let measuring: Arc<Mutex<Option<Pid>>> = Arc::default();
        let scratch = Scratch { path: path.clone(), measuring: Arc::clone(&measuring) };
        let made = path.clone();
        signals::on_signal(move || {
            let measuring = measuring.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(group) = *measuring {
                let _ = killpg(group, Signal::SIGKILL);
            }
            // Another thread may still be creating a file there.
            let gone = || fs::remove_dir_all(&made).is_ok() || !made.exists();
            let _ = (0..100).any(|_| gone());
            // Keep the lock, so that other threads wait for the exit instead of reporting errors.
            std::mem::forget(measuring);
        })
        .map_err(wrong)?;
        fs::create_dir(&path).map_err(wrong)?;
        Ok(scratch)
    }

    /// Runs a process that is killed together with this one.
    fn run(&self, command: &mut Command) -> std::io::Result<Output> {
        let mut measuring = self.measuring.lock().unwrap_or_else(PoisonError::into_inner);
        let child = command.process_group(0).stdout(Stdio::piped()).spawn()?;
        *measuring = i32::try_from(child.id()).ok().map(Pid::from_raw);
        drop(measuring);
        let output = child.wait_with_output();
        *self.measuring.lock().unwrap_or_else(PoisonError::into_inner) = None;
        output
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ending = self.measuring.lock();
        let _ = fs::remove_dir_all(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_in_one_row_does_not_prevent_the_others() {
        let measured = |rows: &[&'static str]| {
            let measure = |row: &&'static str| match *row {
                "missing" => Err(HarnessError::new("measure it", "it is missing")),
                "wrong" => Ok((Exit::Invalid, String::new())),
                _ => Ok((Exit::Valid, String::new())),
            };
            measure_each(rows, |row| *row, measure)
        };
        assert_eq!(measured(&["fast", "slow"]), Exit::Valid);
        assert_eq!(measured(&["missing", "fast"]), Exit::Harness);
        assert_eq!(measured(&["missing", "wrong", "fast"]), Exit::Invalid);
    }
}
