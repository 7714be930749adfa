//! Compose files in the simulator. Only the process outside the world runs Compose and the engine.

use crate::backends::EngineOptions;
use cluster::HarnessError;
use linux::virtual_time::containers::{COMPLETED, Container, Containers, RESTARTED, TEST_TEMPLATES};
use live::{ComposeFile, Purpose, SimulatedProject};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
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
    let file = ComposeFile::read_recent(&EngineOptions::default().command, &files).map_err(failed)?;
    let selected = file.selected(&application.services).map_err(failed)?;
    Ok(Some(SimulatedProject::new(selected, &application.roles).map_err(failed)?))
}

/// Returns the containers of a project, and warnings about them. `has_plain_disks` is true if no fault of the
/// run needs disks that can lose data.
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
    let mut known = KNOWN.lock();
    if !known.contains_key(&key) {
        known.insert(key.clone(), project.load(&EngineOptions::default().command).map_err(failed)?);
    }
    let (containers, mut notes) = known[&key].clone();

    if !has_plain_disks {
        notes.insert(OF_DISKS.to_owned());
    }

    Ok((containers, notes))
}

/// The groups of containers by the faults that they get, in the order in which they are listed.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Servers,
    Clients,
    Jobs,
    Others,
}

impl Group {
    fn of(container: &Container) -> Group {
        if !container.is_bystander {
            Group::Servers
        } else if container.is_client {
            Group::Clients
        } else if container.is_job {
            Group::Jobs
        } else {
            Group::Others
        }
    }

    fn line(&self, names: &str) -> String {
        match self {
            Group::Servers => format!("servers: {names} (all faults of the run)"),
            Group::Clients => format!("clients: {names} (only faults of their requests and connections)"),
            Group::Jobs => format!("jobs: {names} (no faults)"),
            Group::Others => {
                format!("others: {names} (no faults, by [roles] or a mark com.antithesis.exclude)")
            }
        }
    }
}

/// Returns the lines that say which services get which faults.
pub fn purposes(containers: &Containers) -> Vec<String> {
    let mut groups = BTreeMap::<Group, BTreeSet<String>>::new();
    for container in containers.machines.values() {
        let name = &container.name;
        let shown = if container.is_idle { format!("the suite in a new {name}") } else { name.clone() };
        groups.entry(Group::of(container)).or_default().insert(shown);
    }

    let mut lines = Vec::new();
    for (group, names) in groups {
        let names: Vec<String> = names.into_iter().collect();
        lines.push(group.line(&names.join(", ")));
    }
    lines
}

/// Returns a warning for each container that has exited by itself in the run with this directory, without
/// being an anomaly.
pub fn restarts(containers: &Containers, run: &Path) -> Vec<String> {
    const MARKS: [(&str, &str); 2] = [
        (RESTARTED, "has exited, and its restart policy has started it again"),
        (
            COMPLETED,
            "has ended with 0 before any fault, so it is taken for a job, and its faults hit nothing",
        ),
    ];
    let mut warnings = Vec::new();
    for Container { name, directory, .. } in containers.machines.values() {
        for (file, what) in MARKS {
            if run.join(directory).join(file).exists() {
                warnings.push(format!("{name} {what}; see {}", directory.display()));
            }
        }
    }
    warnings
}

/// Returns the machines for the nodes of a definition that run in an image.
pub fn of_image(name: &str, home: Option<&Path>, nodes: u16) -> Result<Containers, HarnessError> {
    SimulatedProject::of_definition(&EngineOptions::default().command, name, home, nodes)
        .map_err(|why| HarnessError::new(format!("use the image {name}"), why))
}

/// Returns the services that are clients, and whether any service has test commands of Antithesis.
pub fn clients(application: &Application) -> Result<(Vec<String>, bool), HarnessError> {
    let Some(project) = read(application)? else { return Ok(Default::default()) };
    let (containers, _) = load(&project, true)?;
    let clients = containers.machines.values().filter(|machine| project.purpose(machine) == Purpose::Client);
    let names = clients.map(|client| client.name.clone()).collect();
    let has_tests = containers.machines.values().any(|machine| machine.has(TEST_TEMPLATES));
    Ok((names, has_tests))
}
