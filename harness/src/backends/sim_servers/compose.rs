//! Compose files in the simulator. Only the process outside the world runs Compose and the engine.

use crate::backends::EngineOptions;
use cluster::HarnessError;
use linux::virtual_time::containers::{COMPLETED, Container};
use linux::virtual_time::containers::{Containers, RESTARTED, TEST_TEMPLATES};
use live::ComposeFile;
use live::internal::Purpose;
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
    file.and_then(|file| SimulatedProject::new(file.selected(&application.services)?, &application.roles))
        .map(Some)
        .map_err(failed)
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
    // A test looks up its system many times, and each time would start the engine once for each image.
    static KNOWN: Mutex<BTreeMap<String, (Containers, BTreeSet<String>)>> = Mutex::new(BTreeMap::new());
    let key = format!("{project:?}");
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if !known.contains_key(&key) {
        known.insert(key.clone(), project.load(&EngineOptions::default().command).map_err(failed)?);
    }
    let (containers, mut notes) = known[&key].clone();

    if !has_plain_disks {
        notes.insert(OF_DISKS.to_owned());
    }

    Ok((containers, notes))
}

/// Returns the lines that say which services get which faults.
pub fn purposes(containers: &Containers) -> Vec<String> {
    let mut groups = BTreeMap::<_, BTreeSet<String>>::new();
    for Container { name, is_bystander, is_client, is_job, is_idle, .. } in containers.machines.values() {
        let group = match (is_bystander, is_client, is_job) {
            (false, ..) => (0, "servers", "all faults of the run"),
            (_, true, _) => (1, "clients", "only faults of their requests and connections"),
            (.., true) => (2, "jobs", "no faults"),
            _ => (3, "others", "no faults, by [roles] or a mark com.antithesis.exclude"),
        };
        groups.entry(group).or_default().insert(if *is_idle {
            format!("the suite in a new {name}")
        } else {
            name.clone()
        });
    }
    let lines = groups.into_iter().map(|((_, label, faults), names)| {
        format!("{label}: {} ({faults})", Vec::from_iter(names).join(", "))
    });
    lines.collect()
}

/// Returns a warning for each container that has exited by itself in the run with this directory, without
/// being an anomaly.
pub fn restarts(containers: &Containers, run: &Path) -> impl Iterator<Item = String> {
    const MARKS: [(&str, &str); 2] = [
        (RESTARTED, "has exited, and its restart policy has started it again"),
        (
            COMPLETED,
            "has ended with 0 before any fault, so it is taken for a job, and its faults hit nothing",
        ),
    ];
    containers.machines.values().flat_map(move |it| {
        let marks = MARKS.into_iter().filter(move |(file, _)| run.join(&it.directory).join(file).exists());
        marks.map(|(_, what)| format!("{} {what}; see {}", it.name, it.directory.display()))
    })
}

/// Returns the machines for the nodes of a definition that run in an image.
pub fn of_image(name: &str, home: Option<&Path>, nodes: u16) -> Result<Containers, HarnessError> {
    SimulatedProject::of_definition(&EngineOptions::default().command, name, home, nodes)
        .map_err(|why| HarnessError::new(format!("use the image {name}"), why))
}

/// Returns the services that are clients, and whether any service has test commands of Antithesis.
pub fn clients(application: &Application) -> Result<(Vec<String>, bool), HarnessError> {
    let Some(project) = read(application)? else { return Ok(Default::default()) };
    let machines = load(&project, true)?.0.machines;
    let clients = machines.values().filter(|it| project.purpose(it) == Purpose::Client);
    Ok((clients.map(|it| it.name.clone()).collect(), machines.values().any(|it| it.has(TEST_TEMPLATES))))
}
