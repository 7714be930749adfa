//! The JUnit files of `test` and `sweep` in the store, where a CI job finds them without knowing the name of
//! a run. The other commands have theirs from a [`result_folder`].

use super::exit::{Exit, Failure};
use super::terminal;
use cluster::HarnessError;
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
    publish_text(store, name, &text)
}

/// Writes a JUnit file with these suites into the store. Returns `Exit::Harness` if that fails.
pub fn publish_suites(store: &Path, name: &str, suites: &[junit::Suite]) -> Exit {
    publish_text(store, name, &junit::document(suites))
}

fn publish_text(store: &Path, name: &str, text: &str) -> Exit {
    match replace(store, name, text) {
        Ok(()) => Exit::Valid,
        Err(error) => terminal::fail(&error, Exit::Harness),
    }
}

/// Writes the error that has ended a command, so that a job does not show the passes of an earlier one. A
/// store that is missing or empty stays so.
pub fn publish_error(store: &Path, name: &str, failure: &Failure) {
    if files::list(store, "").is_ok_and(|names| !names.is_empty()) {
        let document = junit::document(&[results::suite_of_error("tribunal", &failure.error)]);
        // A failure to write is ignored, because the caller reports the error that came first.
        let _ignored = replace(store, name, &document);
    }
}

/// Replaces the file, unless another program has written it: any folder can be given as a store.
fn replace(store: &Path, name: &str, text: &str) -> Result<(), HarnessError> {
    if files::read(store, name).is_ok_and(|earlier| !earlier.starts_with(junit::BEGINNING.as_bytes())) {
        let file = store.join(name);
        terminal::warn(&format!("{} is not Tribunal's, so it stays; choose another --store", file.display()));
        return Ok(());
    }
    result_folder::publish_copy(store, name, text)
}
