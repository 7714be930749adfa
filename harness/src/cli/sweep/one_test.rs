//! Executes one test of a sweep.
//!
//! A simulated test runs in this process and without files first, which takes a fraction of the time. Other tests, and those
//! that are not valid, get a process of their own, so that one that crashes or is killed does not affect others.

use crate::check::reach::Reach;
use crate::cli::terminal::{self, signals};
use crate::run::{Executor, Simulated, Test, program};
use crate::spec::{TestSpec, command, passwords};
use checkers::Verdict;
use cluster::HarnessError;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};

/// The exit code for arguments that are refused.
const USAGE: i32 = 254;

/// How a test ended: the part of the output of `tribunal test --json` that a sweep records.
#[derive(Debug, Default, Deserialize)]
pub struct Ended {
    /// `None` if the harness failed.
    pub verdict: Option<Verdict>,
    /// The checker that decided a verdict other than valid, with its first anomaly or its reason.
    pub reason: Option<String>,
    pub error: Option<String>,
    /// The run directory, if it was kept.
    pub run: Option<PathBuf>,
    /// Whether each assertion of the service has held.
    #[serde(default)]
    pub assertions: BTreeMap<String, bool>,
    #[serde(default)]
    pub reach: Reach,
}

/// Runs a test whose files are not read yet. Its store is its own, and is deleted if the verdict is valid. A simulated run leaves
/// no files if `is_known` accepts its anomaly.
///
/// # Errors
/// If its options are refused, or no process can be started.
pub fn execute(
    spec: &TestSpec,
    is_known: impl Fn(&str) -> bool,
    stop: &AtomicBool,
) -> Result<Ended, HarnessError> {
    let store = &spec.store;
    // An earlier attempt may have been killed.
    let _ = fs::remove_dir_all(store);
    let (simulated, is_stopped) = (simulate(spec), stop.load(Ordering::Relaxed));
    let valid = Ended { verdict: Some(Verdict::Valid), ..Ended::default() };
    match simulated {
        // No process repeats the test after Ctrl-C, so what it has recorded is kept.
        Some((test, run)) if is_stopped && run.verdict == Verdict::Invalid => return keep(&test, &run),
        Some((_, run)) if run.has_passed() => return Ok(Ended { reach: run.reach, ..valid }),
        _ if is_stopped => return Ok(Ended::default()),
        Some((_, run)) if run.verdict == Verdict::Invalid && run.reason().is_some_and(|it| is_known(&it)) => {
            return Ok(Ended {
                verdict: Some(run.verdict),
                reason: run.reason(),
                reach: run.reach,
                ..Ended::default()
            });
        }
        _ => {}
    }
    let ended = in_child(spec, stop)?;
    if ended.verdict != valid.verdict {
        return Ok(ended);
    }
    let _ = fs::remove_dir_all(store);
    Ok(Ended { assertions: ended.assertions, reach: ended.reach, ..valid })
}

/// Runs a test in this process, if it is a simulated one.
fn simulate(spec: &TestSpec) -> Option<(Test, Simulated)> {
    let test = Test::from(spec.on.is_sim().then(|| spec.clone().with_files_read())?.ok()?);
    Executor::new(&*signals::stop_flag().ok()?).preview(&test).map(|run| (test, run))
}

/// Writes a simulated run into a run directory.
fn keep(test: &Test, simulated: &Simulated) -> Result<Ended, HarnessError> {
    let mut result = test.prepare()?.adopt(&simulated.history)?;
    if let Err(error) = result.write() {
        terminal::warn(&error.to_string());
    }
    let (verdict, reason) = (Some(result.verdict()), result.reason());
    Ok(Ended {
        verdict,
        reason,
        run: Some(result.run_directory.path),
        reach: simulated.reach.clone(),
        ..Ended::default()
    })
}

/// Runs a test in another process, and ends it early when `stop` becomes true.
fn in_child(spec: &TestSpec, stop: &AtomicBool) -> Result<Ended, HarnessError> {
    let mut command = Command::new(program::find()?);
    let (store, spec) = (&spec.store, TestSpec { store: crate::spec::STORE.into(), ..spec.clone() });
    command.arg(program::EXECUTE).arg(store).arg(spec.to_json_with_passwords()?);
    // Groups of anomalies become annotations, not runs.
    command.env_remove("GITHUB_ACTIONS");
    let output = signals::run_until_stopped(&mut command, stop);
    let output = output.map_err(|error| HarnessError::new("start another process of Tribunal", error))?;
    let mut ended = read(output.status, &output.stdout, &output.stderr);
    if output.status.code() == Some(USAGE) {
        let doing = format!("run `tribunal {}`", passwords::hide(&command::words(&spec)).join(" "));
        return Err(HarnessError::new(doing, ended.error.unwrap_or_default()));
    }
    ended.run = ended.run.or_else(|| Some(crate::store::runs::all(store).ok()?.pop()?.run_directory.path));
    Ok(ended)
}

/// Reads the result of a process from its last line of data. One that has crashed has only its error output.
fn read(status: ExitStatus, data: &[u8], errors: &[u8]) -> Ended {
    let ended =
        data.rsplit(|byte| *byte == b'\n').find_map(|line| serde_json::from_slice::<Ended>(line).ok());
    match ended {
        Some(ended) if matches!(status.code(), Some(0..=2)) => ended,
        Some(ended) if ended.error.is_some() => Ended { verdict: None, ..ended },
        _ => {
            let errors = String::from_utf8_lossy(errors);
            let panic = errors.lines().rfind(|line| line.contains(" panicked at "));
            Ended {
                error: Some(panic.map_or_else(|| format!("it ended with {status}"), str::to_owned)),
                ..Ended::default()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn a_process_that_failed_has_an_error_and_no_verdict() {
        let panic = "thread 'main' panicked at a.rs:1:2:";
        for (status, data, errors, error) in [
            (9, "", "", "it ended with signal: 9 (SIGKILL)"),
            (101 << 8, "", &*format!("tribunal: slow\n{panic}\nno\n"), panic),
            (255 << 8, r#"{"error": "cannot start n2"}"#, "tribunal: slow", "cannot start n2"),
            (255 << 8, r#"{"verdict": "valid", "error": "cannot stop n1"}"#, "", "cannot stop n1"),
        ] {
            let ended = read(ExitStatus::from_raw(status), data.as_bytes(), errors.as_bytes());
            assert_eq!((ended.verdict, ended.error.as_deref()), (None, Some(error)));
        }
    }
}
