//! Compose files as systems: the definition that stands for one, and the target that it needs.

use super::{EngineOptions, Target};
use cluster::HarnessError;
use live::{ComposeFile, ComposeService};
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;
use systems::{Definition, SystemSpec};

/// Returns whether the name of a system is that of a Compose file.
fn is_file(system: &str) -> bool {
    Path::new(system)
        .extension()
        .is_some_and(|ending| ["yml", "yaml"].iter().any(|it| ending.eq_ignore_ascii_case(it)))
}

/// Returns whether a system is a Compose file, or a definition that names one.
pub fn is_project(system: &str) -> bool {
    is_file(system)
        || systems::names_file(system)
            && systems::find(system).is_ok_and(|it| it.application().compose.is_some())
}

/// Like [`systems::find`], but also accepts a Compose file, which the engine of the target reads.
///
/// # Errors
/// If there is no such system, or its file is invalid.
pub fn find(system: &str, on: &Target) -> Result<SystemSpec, HarnessError> {
    if !is_file(system) {
        return systems::find(system);
    }
    let engine = if let Target::Docker(engine) = on { engine.clone() } else { EngineOptions::default() };
    let outline = Outline::of(Path::new(system), &engine.command)?;
    let home = outline.file.parent().map(Path::to_owned);
    let definition = Definition::parse(&outline.text(home.as_deref()), home);
    Ok(SystemSpec::Defined(Arc::new(definition.map_err(|why| unreadable(Path::new(system), why))?)))
}

/// Refuses a target that cannot run the Compose file of a system.
///
/// # Errors
/// If the system has one, and the target is not a container engine, or the definition needs Tribunal's process beside each node.
pub fn check_target(system: &SystemSpec, on: &Target) -> Result<(), HarnessError> {
    let application = system.application();
    let why = match on {
        _ if application.compose.is_none() => return Ok(()),
        Target::Docker(engine) if engine.image.is_some() => "its services name their images: remove --image",
        Target::Docker(_) if application.has_assertions() => {
            "the assertions of its services are not collected: remove that [[check]]"
        }
        Target::Docker(_)
            if application.own.faults().keys().any(|name| application.own.reconfigures(name)) =>
        {
            "its services cannot get other settings or `restore`: use `restart_with = {}`, or describe them as [[process]]"
        }
        Target::Docker(_) => return Ok(()),
        _ => {
            "it needs --on docker; for other targets, describe its services as [[process]] (docs/reference/roles.md)"
        }
    };
    Err(HarnessError::new(format!("run a Compose file on {}", on.name()), why))
}

fn unreadable(file: &Path, why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new(format!("read the Compose file {}", file.display()), why)
}

/// What a definition needs to know about a Compose file.
pub struct Outline {
    file: std::path::PathBuf,
    /// The services that keep running.
    pub services: Vec<ComposeService>,
}

impl Outline {
    /// Lets the engine with this command read a file.
    ///
    /// # Errors
    /// If it is invalid, or Compose is missing.
    pub fn of(file: &Path, command: &str) -> Result<Outline, HarnessError> {
        let mut services = ComposeFile::read(command, file).map_err(|why| unreadable(file, why))?.services();
        services.retain(|service| !service.is_job && service.replicas > 0);
        // Paths in the file are relative to the directory of a link, not to that of its target.
        let directory = file.with_file_name(".").canonicalize().map_err(|why| unreadable(file, why))?;
        Ok(Outline { file: directory.join(file.file_name().unwrap_or_default()), services })
    }

    /// Returns the name of the system: that of the file's directory.
    pub fn name(&self) -> String {
        let directory =
            self.file.parent().and_then(Path::file_name).unwrap_or("compose".as_ref()).to_string_lossy();
        directory.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-")
    }

    /// Returns the text of a definition in the directory `home`, in which each service is a role.
    pub fn text(&self, home: Option<&Path>) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let file = home.and_then(|home| self.file.strip_prefix(home).ok()).unwrap_or(&self.file);
        let mut text =
            format!("name = {}\ncompose = {}\n", quoted(&self.name()), quoted(&file.to_string_lossy()));
        text += "cluster.start_seconds = 120\n\n# The services that get faults, with their numbers of containers. Others run, too.\n[roles]\n";
        for ComposeService { name, replicas, .. } in &self.services {
            let _ = writeln!(
                text,
                "{} = {replicas}",
                if name.contains('.') { quoted(name) } else { name.clone() }
            );
        }
        text
    }
}
