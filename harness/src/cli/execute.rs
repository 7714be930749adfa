//! Runs a test for another process of this program: for a sweep, or for the host of this virtual machine.

use super::exit::Exit;
use super::terminal::{self, signals};
use super::test;
use crate::run::{Test, program};
use crate::spec::TestSpec;
use cluster::HarnessError;
use std::ffi::OsString;

/// Runs the test that these arguments of the program carry, if they do.
pub fn execute(arguments: &[OsString]) -> Option<Exit> {
    let [_, command, store, json] = arguments else { return None };
    let is_inside = command == program::EXECUTE_INSIDE;
    if !is_inside && command != program::EXECUTE {
        return None;
    }
    terminal::start_logging();
    let spec = serde_json::from_slice::<TestSpec>(json.as_encoded_bytes());
    let spec =
        spec.map_err(|why| HarnessError::new("read the test", why)).and_then(TestSpec::with_files_read);
    let spec = spec.map(|spec| TestSpec { store: store.into(), ..spec });
    if is_inside {
        return Some(test::record(spec));
    }
    terminal::use_json();
    let prepared = spec.and_then(|spec| {
        Test::from(TestSpec { on: spec.on.clone().resolve_for(&spec.system)?.0, ..spec }).prepare()
    });
    Some(match prepared.map(|prepared| test::run(prepared, None, true)) {
        Err(error) => terminal::fail(&error, Exit::Usage),
        Ok(Err(error)) => terminal::fail(&error, signals::exit_after_error()),
        Ok(Ok(result)) => test::publish(result, true),
    })
}
