//! Executes one test of a sweep.
//!
//! A simulated test runs in this process and without files first, which takes a fraction of the time. Other
//! tests, and those that are not valid, get a process of their own, so that one that crashes or is killed
//! does not affect others.

use super::child::{self, Ended};
use crate::{Listener, work};
use checkers::Verdict;
use cluster::HarnessError;
use runner::check::signs::Signs;
use runner::run::{Executor, Simulated, Test};
use runner::spec::TestSpec;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

/// How the refusal of a test begins whose target lacks one of its faults.
pub const MISSING_FAULT: &str = "cannot inject ";

/// Runs a test in this process and without a run directory. Returns `None` if its target does not support
/// that. The input files that `spec` names are read here.
pub fn preview(spec: &TestSpec, stop: &AtomicBool) -> Option<(Test, Simulated)> {
    if !spec.on.properties().runs_without_files {
        return None;
    }
    let test = Test::from(spec.clone().with_files_read().ok()?);
    Executor::new(stop).preview(&test).map(|run| (test, run))
}

/// Returns how a test ends. The test runs in another process unless its [`preview`] suffices.
///
/// `spec.store` belongs to this test alone. It is deleted if the verdict is valid and no failure was excused.
/// A simulated run leaves no files if `is_known` accepts its anomaly.
///
/// # Errors
/// If its options are refused, or no process can be started.
pub fn complete(
    spec: &TestSpec,
    preview: Option<(Test, Simulated)>,
    is_known: impl Fn(&str) -> bool,
    stop: &AtomicBool,
    listener: &dyn Listener,
) -> Result<Ended, HarnessError> {
    // An earlier attempt may have been killed.
    let _ = fs::remove_dir_all(&spec.store);

    let is_stopped = stop.load(Ordering::Relaxed);
    let valid = Ended { verdict: Some(Verdict::Valid), ..Ended::default() };
    match preview {
        // No process repeats the test after Ctrl-C, so what it has recorded is kept.
        Some((test, run)) if is_stopped && run.verdict == Verdict::Invalid => {
            return keep(&test, &run, listener);
        }
        Some((_, run)) if run.has_passed() => {
            return Ok(Ended {
                signs: signs_of(&run),
                reach: run.reach,
                explored: run.explored,
                work: Some(work::of_history(&run.history, run.workload)),
                ..valid
            });
        }
        _ if is_stopped => return Ok(Ended::default()),
        Some((test, run))
            if run.verdict == Verdict::Invalid && run.reason().is_some_and(|anomaly| is_known(&anomaly)) =>
        {
            return Ok(Ended {
                verdict: Some(run.verdict),
                reason: run.reason(),
                signs: Signs { steps: run.steps(&test).unwrap_or_default(), ..signs_of(&run) },
                reach: run.reach,
                explored: run.explored,
                work: Some(work::of_history(&run.history, run.workload)),
                ..Ended::default()
            });
        }
        _ => {}
    }

    let ended = child::execute(spec, stop)?;
    // Only the output of an excused failure shows whether it was a wrong result.
    if ended.verdict != valid.verdict || !ended.signs.excused.is_empty() {
        return Ok(ended);
    }

    let _ = fs::remove_dir_all(&spec.store);
    Ok(Ended { run: None, ..ended })
}

fn signs_of(run: &Simulated) -> Signs {
    Signs { workload: Some(run.workload.to_owned()), ..Signs::of(&run.reports, &run.history) }
}

/// Returns which fault the target lacks, if [`complete`] has refused a test for that reason.
pub fn missing_fault(refusal: &HarnessError) -> Option<String> {
    let first_line = refusal.why.lines().next()?;
    if first_line.starts_with(MISSING_FAULT) { Some(first_line.to_owned()) } else { None }
}

/// Writes a simulated run into a run directory.
fn keep(test: &Test, simulated: &Simulated, listener: &dyn Listener) -> Result<Ended, HarnessError> {
    let mut result = test.prepare()?.adopt(&simulated.history)?;
    if let Err(error) = result.write() {
        listener.warning(&error.to_string());
    }

    Ok(Ended {
        verdict: Some(result.verdict()),
        reason: result.reason(),
        run: Some(result.run_directory.path),
        signs: signs_of(simulated),
        reach: simulated.reach.clone(),
        ..Ended::default()
    })
}
