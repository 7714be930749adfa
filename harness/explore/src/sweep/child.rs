//! Runs one test of a sweep in another process of this program, and reads its result.

use crate::child_process::run_until_stopped;
use checkers::Verdict;
use cluster::HarnessError;
use runner::check::reach::Reach;
use runner::run::places::Explored;
use runner::run::program;
use runner::spec::{TestSpec, command, passwords};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The status with which the program ends if it refuses its arguments. Another attempt would end the same
/// way.
pub const REFUSED: u8 = 254;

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
    #[serde(default)]
    pub signs: runner::check::signs::Signs,
    pub explored: Option<Explored>,
    /// The [work](crate::work) of a simulated run, unless it has left no result.
    pub work: Option<Duration>,
    /// See [`single_failures`](crate::steps::single_failures).
    #[serde(default)]
    pub failures: Vec<String>,
}

/// Runs a test in another process, and ends it early when `stop` becomes true.
pub fn execute(spec: &TestSpec, stop: &AtomicBool) -> Result<Ended, HarnessError> {
    let mut command = Command::new(program::find()?);
    let store = &spec.store;
    let spec = TestSpec { store: runner::spec::STORE.into(), ..spec.clone() };
    command.arg(program::EXECUTE).arg(store).env(cluster::TASK_VARIABLE, spec.to_json_with_passwords()?);
    // Groups of anomalies become annotations, not runs.
    command.env_remove("GITHUB_ACTIONS");
    // Only the first run of a finding is worth the search for the faults that its anomaly needs.
    command.env(crate::shrink::NEARBY_FAULTS, "1");
    // Of a finding of servers, only the shrunk run is worth the repetition for a sequence diagram.
    command.env(runner::run::NO_RECORDING, "1");

    let output = run_until_stopped(&mut command, stop);
    let output = output.map_err(|error| HarnessError::new("start another process of Tribunal", error))?;
    let mut ended = read(output.status, &output.stdout, &output.stderr);

    if output.status.code() == Some(REFUSED.into()) {
        let doing = format!("run `tribunal {}`", passwords::hide(&command::words(&spec)).join(" "));
        return Err(HarnessError::new(doing, ended.error.unwrap_or_default()));
    }

    // A process that crashed has not named its run.
    ended.run = ended.run.or_else(|| Some(runner::store::runs::all(store).ok()?.pop()?.run_directory.path));
    Ok(ended)
}

/// Reads the result of a child from its last line of JSON. If the child has crashed, the error is the line
/// about its panic, or its exit status.
fn read(status: ExitStatus, data: &[u8], errors: &[u8]) -> Ended {
    let ended =
        data.rsplit(|byte| *byte == b'\n').find_map(|line| serde_json::from_slice::<Ended>(line).ok());
    match ended {
        // The exit codes 0 to 2 stand for verdicts.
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
