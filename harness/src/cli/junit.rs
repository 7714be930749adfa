//! The JUnit files of `test` and `sweep` in the store, where a CI job finds them without knowing the name of
//! a run. The other commands have theirs from a [`result_folder`].

use super::exit::{Exit, Failure};
use super::terminal;
use runner::report::{junit, results};
use runner::store::{files, result_folder};
use std::path::Path;

/// The results of the latest `tribunal test`, or of the latest replay of a run.
pub const TEST: &str = "test.xml";
/// The results of the latest sweep, search or merge.
pub const SWEEP: &str = "sweep.xml";

/// Copies the JUnit file `from` into the store, under this name. Returns `Exit::Harness` if that fails.
pub fn publish(store: &Path, name: &str, from: &Path) -> Exit {
    let directory = from.parent().unwrap_or(from);
    // The caller has reported why the original is missing.
    let Ok(text) = files::read_text(directory, from.file_name().unwrap_or_default()) else {
        return Exit::Valid;
    };
    match result_folder::publish_copy(store, name, &text) {
        Ok(()) => Exit::Valid,
        Err(error) => terminal::fail(&error, Exit::Harness),
    }
}

/// Writes the error that has ended a command, so that a job does not show the passes of an earlier one. A
/// command that was refused creates no store for that.
pub fn publish_error(store: &Path, name: &str, failure: &Failure) {
    if store.is_dir() {
        let document = junit::document(&[results::suite_of_error("tribunal", &failure.error)]);
        // A failure to write is ignored, because the caller reports the error that came first.
        let _ignored = result_folder::publish_copy(store, name, &document);
    }
}
