//! Compose files in the simulator. Only the process outside the world runs Compose and the engine.

use crate::backends::EngineOptions;
use cluster::HarnessError;
use linux::virtual_time::containers::{Containers, RESTARTED};
use live::ComposeFile;
use live::internal::SimulatedProject;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use systems::Application;
use systems::supervisor::ASSERTIONS_FOLDER;

/// The variable from which the controller gets the definition that stands for a Compose file.
pub const DEFINITION: &str = "TRIBUNAL_COMPOSE_DEFINITION";

fn failed(why: String) -> HarnessError {
    HarnessError::new("run the Compose file in the simulator", why)
}

/// Reads the Compose files of an application, if it has any.
///
/// # Errors
/// If they are invalid, or need what the simulator lacks.
pub fn read(application: &Application) -> Result<Option<SimulatedProject>, HarnessError> {
    let Some(first) = application.compose.clone() else { return Ok(None) };
    if application.own.faults().keys().any(|name| application.own.reconfigures(name)) {
        return Err(failed(
            "its services cannot get other settings or `restore`: use `restart_with = {}`".to_owned(),
        ));
    }

    let files = [vec![first], application.compose_overrides.clone()].concat();
    let file = ComposeFile::read_recent(&EngineOptions::default().command, &files);
    file.and_then(|file| SimulatedProject::new(file, &application.roles)).map(Some).map_err(failed)
}

/// Returns the containers of a project, and the warnings for a run in which disks may fail or not.
///
/// # Errors
/// If an image cannot be unpacked.
pub fn load(
    project: &SimulatedProject,
    has_plain_disks: bool,
) -> Result<(Containers, BTreeSet<String>), HarnessError> {
    const OF_DISKS: &str =
        "power cuts and faults of disks affect only volumes; a container keeps all that it writes elsewhere";
    let (containers, mut notes) = project.load(&EngineOptions::default().command).map_err(failed)?;
    notes.extend((!has_plain_disks).then(|| OF_DISKS.to_owned()));
    Ok((containers, notes))
}

/// Returns a warning for each container that has exited by itself in the run with this directory, and was started again.
pub fn restarts(containers: &Containers, run: &Path) -> impl Iterator<Item = String> {
    let restarted =
        containers.machines.values().filter(|it| run.join(&it.directory).join(RESTARTED).exists());
    restarted.map(|it| {
        format!(
            "{} has exited, and its restart policy has started it again; see {}",
            it.name,
            it.directory.display()
        )
    })
}

/// Returns the warning for a run without a check of assertions, if a container has written some.
pub fn unchecked_assertions(containers: &Containers, run: &Path) -> Option<&'static str> {
    let folders = containers.machines.values().map(|it| run.join(&it.directory).join(ASSERTIONS_FOLDER));
    let mut files = folders.flat_map(fs::read_dir).flatten().flatten();
    files.any(|file| file.metadata().is_ok_and(|it| it.len() > 0)).then_some(
        "the assertions of the services were not checked; add a [[check]] with `assertions = true` (`tribunal init --compose`)",
    )
}
