//! Compose files in the simulator. Only the process outside the world runs Compose and the engine.

use crate::backends::EngineOptions;
use cluster::HarnessError;
use linux::virtual_time::containers::{Containers, RESTARTED, TEST_TEMPLATES};
use live::ComposeFile;
use live::internal::SimulatedProject;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use systems::Application;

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
    const OF_DISKS: &str = "outside volumes, a power cut loses only the contents of files, and none of those that were renamed or mapped";
    let (containers, mut notes) = project.load(&EngineOptions::default().command).map_err(failed)?;
    notes.extend((!has_plain_disks).then(|| OF_DISKS.to_owned()));
    let instrumented = containers.machines.values().filter(|it| it.has("/usr/lib/libvoidstar.so"));
    notes.extend(instrumented.map(|it| {
        format!(
            "the assertions of {} go to its /usr/lib/libvoidstar.so and may not be checked; remove that file",
            it.name
        )
    }));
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

/// Returns the machines for the nodes of a definition that run in an image.
pub fn of_image(name: &str, home: Option<&Path>, nodes: u16) -> Result<Containers, HarnessError> {
    SimulatedProject::of_definition(&EngineOptions::default().command, name, home, nodes)
        .map_err(|why| HarnessError::new(format!("use the image {name}"), why))
}

/// Returns the services that have test commands of Antithesis, each with whether it has a port.
pub fn with_test_commands(application: &Application) -> Result<BTreeMap<String, bool>, HarnessError> {
    // A test looks up its system many times.
    static KNOWN: Mutex<BTreeMap<String, BTreeMap<String, bool>>> = Mutex::new(BTreeMap::new());
    let Some(project) = read(application)? else { return Ok(BTreeMap::new()) };
    let (key, mut known) = (format!("{project:?}"), KNOWN.lock().unwrap_or_else(PoisonError::into_inner));

    if !known.contains_key(&key) {
        let testers = load(&project, true)?.0.machines.into_values().filter(|it| it.has(TEST_TEMPLATES));
        known.insert(
            key.clone(),
            testers.map(|it| (it.name, !it.ports.is_empty() || !it.ports_of_image.is_empty())).collect(),
        );
    }
    Ok(known[&key].clone())
}
