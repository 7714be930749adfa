//! Creates and reopens the directory of a sweep, which holds its plan in `sweep.json`.
//!
//! A plan names programs to run, so a directory from elsewhere is not trusted. The file `seal` ties the plan
//! to the directory in which it was created. If the seal does not match, resuming needs the consent of the
//! user, and no link may lead out of the directory.

use super::kept_runs::SMALLEST;
use super::plan::SweepPlan;
use cluster::HarnessError;
use runner::store::files;
use runner::store::run_directory::create_numbered;
use runner::store::seal::seal;
use runner::stored;
use std::io;
use std::path::{Path, PathBuf};

/// The name of the file with the plan of a sweep.
const PLAN: &str = "sweep.json";
/// The name of the file that shows that the sweep was created in its directory.
const SEAL: &str = "seal";

/// Creates the directory of a new sweep in `store`.
///
/// # Errors
/// If it cannot be written.
pub fn create(store: &Path, plan: &SweepPlan) -> Result<PathBuf, HarnessError> {
    create_at(store, &jiff::ZonedDateTime::now().strftime("%Y%m%dT%H%M%S%.3f").to_string(), plan)
}

/// Creates the directory of a sweep that began at this time.
fn create_at(store: &Path, started: &str, plan: &SweepPlan) -> Result<PathBuf, HarnessError> {
    // Machines start their parts at the same time, and their directories may be collected in one later.
    let name = match plan.shard {
        (_, 1) => format!("sweep-{started}"),
        (part, parts) => format!("sweep-{started}-{}of{parts}", part + 1),
    };

    create_with_plan(store, &name, plan)
        .map_err(|error| HarnessError::new(format!("create a sweep in {}", store.display()), error))
}

fn create_with_plan(store: &Path, name: &str, plan: &SweepPlan) -> io::Result<PathBuf> {
    files::create_directory(store, "")?;
    let directory = create_numbered(store, name)?;

    let text = serde_json::to_string_pretty(&plan.without_passwords())?;
    files::replace(&directory, SEAL, seal(&directory, &text))?;
    files::replace(&directory, PLAN, text)?;
    Ok(directory)
}

/// Returns whether the sweep was created in this directory.
pub fn was_created_here(sweep: &Path) -> bool {
    let stored_seal = files::read_text(sweep, SEAL).unwrap_or_default();
    let plan = files::read_text(sweep, PLAN).unwrap_or_default();
    stored_seal == seal(sweep, &plan)
}

/// Checks that what is written and deleted in a sweep from elsewhere stays in its directory.
///
/// # Errors
/// If it has a link that leads out of it, or a pipe.
pub fn refuse_foreign_links(sweep: &Path) -> Result<(), HarnessError> {
    // The user may have moved the runs of a local sweep to another disk.
    if was_created_here(sweep) {
        return Ok(());
    }

    let names = ["", SMALLEST].into_iter().flat_map(|folder| files::list(sweep, folder)).flatten();
    // A store has a link `latest`, which is replaced but never followed.
    for name in names.filter(|name| !name.ends_with("latest")) {
        if let Err(error) = files::vet(sweep, name) {
            let why = format!("it was created elsewhere, and {error}");
            return Err(HarnessError::new(format!("use the sweep in {}", sweep.display()), why));
        }
    }
    Ok(())
}

/// Reads the plan of the sweep in this directory.
///
/// # Errors
/// If it is not the directory of a sweep.
pub fn read_plan(sweep: &Path) -> Result<SweepPlan, HarnessError> {
    let plan = match files::read(sweep, PLAN) {
        Ok(bytes) => stored::parse(&bytes, stored::sweep_plan).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    plan.map_err(|why| {
        HarnessError::new(format!("read {}", sweep.join(PLAN).display()), why)
            .advise("Name a directory that `tribunal sweep` created.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::tests::plan;

    #[test]
    fn sweeps_that_begin_in_the_same_millisecond_have_directories_of_their_own() {
        let store = tempfile::tempdir().unwrap();
        let names = [(0, 2), (1, 2), (0, 1), (0, 1)].map(|(part, parts)| {
            let directory = create_at(store.path(), "20260314T092653.589", &plan(part, parts)).unwrap();
            assert!(directory.join(PLAN).is_file());
            directory.file_name().unwrap().to_string_lossy().into_owned()
        });
        let ends = names.each_ref().map(|name| name.trim_start_matches("sweep-20260314T092653.589"));
        assert_eq!(ends, ["-1of2", "-2of2", "", "-2"]);
    }
}
