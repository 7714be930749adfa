//! Runs a test for another process of this program: for a sweep, or for the host of this virtual machine.

use super::exit::{Exit, Failure};
use super::terminal::{self, signals};
use super::test;
use checkers::Verdict;
use cluster::HarnessError;
use runner::run::{Deployed, Test, program};
use runner::spec::TestSpec;
use std::ffi::{OsStr, OsString};

/// Runs the test that another process has passed as JSON. Returns `None` if the arguments ask for none.
pub fn execute(arguments: &[OsString]) -> Option<Exit> {
    let [_, command, store, rest @ ..] = arguments else { return None };
    let is_inside = command == program::EXECUTE_INSIDE;
    if !is_inside && command != program::EXECUTE {
        return None;
    }
    terminal::start_logging();
    let json = rest.first().cloned().or_else(|| std::env::var_os(cluster::TASK_VARIABLE));
    let spec = read_spec(&json.unwrap_or_default(), store);
    Some(terminal::conclude(if is_inside { test::record(spec) } else { run(spec) }))
}

fn run(spec: Result<TestSpec, HarnessError>) -> Result<Exit, Failure> {
    terminal::use_json();
    let prepared = spec.and_then(prepare).map_err(Failure::usage)?;
    let result = test::run(prepared, None, true).map_err(signals::failure_of_run)?;

    // The other process deletes such a run at once, so it needs no page.
    if result.verdict() == Verdict::Valid && result.failure.is_none() && result.signs().excused.is_empty() {
        terminal::data(|| test::json_line(&result, None));
        return Ok(Exit::Valid);
    }
    Ok(test::publish(result, true))
}

fn read_spec(json: &OsStr, store: &OsStr) -> Result<TestSpec, HarnessError> {
    let spec: TestSpec = serde_json::from_slice(json.as_encoded_bytes())
        .map_err(|why| HarnessError::new("read the test", why))?;
    Ok(TestSpec { store: store.into(), ..spec.with_files_read()? })
}

fn prepare(spec: TestSpec) -> Result<Deployed, HarnessError> {
    let (on, _) = spec.on.clone().resolve_for(&spec.system)?;
    let is_simulated = on.name() == "sim";
    let prepared = Test::from(TestSpec { on, ..spec }).prepare()?;
    // A simulation that is interrupted then ends at once, and its history so far is checked.
    Ok(if is_simulated { prepared.one_of_many() } else { prepared })
}
