//! The runs that sweeps have kept: those of tests that were not valid or had an excused failure, and the
//! smallest one with each anomaly.

use super::directory::{read_plan, refuse_foreign_links};
use cluster::HarnessError;
use runner::store::runs::{self, ListedRun};
use std::path::{Path, PathBuf};

/// The folder of a sweep that has a store for each test.
pub const TESTS: &str = "runs";
/// The folder of a sweep that is the store of the smallest runs.
pub const SMALLEST: &str = "smallest";

/// Returns the store of the test with this number, counted from 0.
pub fn store_of(sweep: &Path, number: usize) -> PathBuf {
    sweep.join(TESTS).join((number + 1).to_string())
}

/// Returns the directories of all sweeps in the directory `store`, the newest first.
///
/// # Errors
/// If the directory cannot be read.
pub fn sweeps(store: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let mut sweeps = runs::directories(store)?;
    sweeps.retain(|directory| read_plan(directory).is_ok());
    // Their names contain the time.
    sweeps.sort();
    sweeps.reverse();
    Ok(sweeps)
}

/// Returns the runs that the sweep in this directory has kept, the newest first.
///
/// # Errors
/// If it is not the directory of a sweep, or cannot be read.
pub fn of_sweep(sweep: &Path) -> Result<Vec<ListedRun>, HarnessError> {
    read_plan(sweep)?;
    refuse_foreign_links(sweep)?;

    let mut stores = runs::directories(&sweep.join(TESTS))?;
    stores.push(sweep.join(SMALLEST));
    let mut kept = Vec::new();
    for store in stores {
        let found = runs::all(&store)?.into_iter();
        kept.extend(found.map(|run| ListedRun { store: sweep.to_owned(), ..run }));
    }
    runs::sort(&mut kept);
    Ok(kept)
}
