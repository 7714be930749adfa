//! Lets a Docker Compose file be tested without a definition (the TOML file that describes a system).
//!
//! The container engine reads the Compose file. An [`Outline`] keeps the services that get faults, and
//! generates the text of a definition in which each of these services is a role. That text is then parsed
//! like any other definition. [`of_test`] also finds all other kinds of systems by their name or path.

use super::suite::InService;
use super::toml_text::{key, quoted, relative_to};
use super::{EngineOptions, Target, TestSpec, manifests, secrets};
use crate::backends::Form;
use crate::backends::sim_servers::compose as simulated;
use cluster::HarnessError;
use linux::virtual_time::containers::Restart;
use linux::virtual_time::{PROJECT, is_inside};
use live::{ComposeFile, ComposeService, Purpose};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use systems::{Definition, SystemSpec};

/// Returns whether the name of a system is that of a Compose file, or a list of them with colons.
fn is_file(system: &str) -> bool {
    is_yaml(system) && !manifests::is_file(Path::new(system))
}

fn is_yaml(system: &str) -> bool {
    let Some(ending) = Path::new(system).extension() else { return false };
    ending.eq_ignore_ascii_case("yml") || ending.eq_ignore_ascii_case("yaml")
}

/// Returns whether a system is a Compose file, or a definition that names one.
pub fn is_project(system: &str) -> bool {
    if is_file(system) {
        return true;
    }
    systems::names_file(system)
        && systems::find(system).is_ok_and(|found| found.application().compose.is_some())
}

/// Like [`systems::find`], but also accepts Kubernetes manifests, and a Compose file, which the
/// engine of the target reads.
///
/// # Errors
/// If there is no such system, or its file is invalid.
pub fn find(system: &str, on: &Target) -> Result<SystemSpec, HarnessError> {
    of_test(&TestSpec { on: on.clone(), ..TestSpec::new(system) })
}

/// Like [`find`], with the services that a test needs.
///
/// # Errors
/// Those of [`find`].
pub fn of_test(spec: &TestSpec) -> Result<SystemSpec, HarnessError> {
    // An error quotes the faulty line, before the secrets in its file are known.
    read_system(spec).map_err(|error| HarnessError { why: secrets::masked_by_form(&error.why), ..error })
}

fn read_system(spec: &TestSpec) -> Result<SystemSpec, HarnessError> {
    let system = &*spec.system;
    let on = &spec.on;
    // Inside the simulator, the generated definition is taken from the environment.
    if let Ok(text) = std::env::var(simulated::DEFINITION)
        && is_inside()
    {
        return parse(system, &text, Some(PROJECT.into()));
    }
    if !spec.services.is_empty() && !is_file(system) {
        return Err(HarnessError::new(
            "use --services",
            "it needs a Compose file; a definition lists them in `services`",
        ));
    }
    if !is_yaml(system) {
        // A directory with the name of a known system does not hide the system.
        let found = systems::find(system);
        if found.is_ok() || !manifests::are_at(Path::new(system)) {
            return found;
        }
    }
    let needs_manifests = on.backend().forms() == [Form::Manifests];
    if (needs_manifests && !Path::new(system).exists()) || !is_file(system) {
        return of_manifests(system);
    }
    // Reading a Compose file can pull its images, which even a dry run would do before it is refused.
    if needs_manifests {
        Form::Compose.require_of(on.backend())?;
    }
    of_file(spec)
}

/// Returns the definition that stands for the Kubernetes manifests at the path `system`.
fn of_manifests(system: &str) -> Result<SystemSpec, HarnessError> {
    let text = manifests::Outline::of_files(&[system.into()])?.text(None);
    let path = Path::new(system).canonicalize().ok();
    let home = path.as_deref().and_then(Path::parent).map(Path::to_owned);
    let definition = Definition::parse(&text, home)
        .map_err(|why| HarnessError::new(format!("use the manifests {system}"), why))?;
    Ok(SystemSpec::Defined(Arc::new(definition)))
}

/// Parses the text of the definition that stands for the Compose file `system`.
fn parse(system: &str, text: &str, home: Option<PathBuf>) -> Result<SystemSpec, HarnessError> {
    let definition = Definition::parse(text, home).map_err(|why| unreadable(Path::new(system), why))?;
    Ok(SystemSpec::Defined(Arc::new(definition)))
}

/// Returns the definition that stands for the Compose file of a test.
fn of_file(spec: &TestSpec) -> Result<SystemSpec, HarnessError> {
    let system = &*spec.system;
    let on = &spec.on;
    let suite =
        InService::of(&spec.command).map_err(|why| HarnessError::new("use the command after --", why))?;
    let engine = on.engine().cloned().unwrap_or_default();
    let mut outline = Outline::selecting(Path::new(system), &engine.command, &spec.services, suite.as_ref())?;
    let home = outline.files[0].parent().map(Path::to_owned);

    // The target depends on the definition, so a first version is parsed to learn whether the run is
    // simulated.
    let plain = parse(system, &outline.text(home.as_deref()), home.clone())?;
    let is_simulated = on.clone().for_system(&plain).properties().has_crash_points;
    let (clients, has_tests) =
        if is_simulated { simulated::clients(plain.application())? } else { Default::default() };

    // Services that are clients get no faults. But if a suite provides the load, a service that is called
    // `client` is probably a front end, and stays.
    let has_servers = outline.services.iter().any(|service| !clients.contains(&service.name));
    if has_servers && (has_tests || spec.command.is_empty()) {
        outline.services.retain(|service| !clients.contains(&service.name));
    }

    let mut text = outline.text(home.as_deref());
    if has_tests {
        text += "\n[[check]]\nname = \"the test commands succeed\"\ntest_commands = true\n";
    }
    parse(system, &text, home)
}

/// Warns of what the runs of a system can change outside of their projects, for runs whose own warnings are
/// not shown.
///
/// # Errors
/// If the system has a Compose file that would change what is not its own.
pub fn announce(spec: &TestSpec) -> Result<(), HarnessError> {
    let system = of_test(spec)?;
    let is_simulated = spec.on.clone().for_system(&system).properties().has_crash_points;
    let application = system.application();
    if is_simulated && let Some(project) = simulated::read(application)? {
        let (containers, mut notes) = simulated::load(&project, false)?;
        for machine in containers.machines.values() {
            if machine.restart != Restart::Never {
                notes.insert(format!("{} has a restart policy, so its exits are no anomalies", machine.name));
            }
        }
        for note in simulated::purposes(&containers).iter().chain(&notes) {
            tracing::warn!("{note}");
        }
        return Ok(());
    }
    if application.manifests.as_ref().is_some_and(|files| !files.is_empty()) {
        tracing::warn!(
            "the runs may change or leave out parts of the manifests; `tribunal test --dry-run` lists these"
        );
    }

    let Some(first) = application.compose.clone() else { return Ok(()) };
    let files = [vec![first], application.compose_overrides.clone()].concat();
    let command = EngineOptions::default().command;

    // The runs may use another engine, and report it if they cannot read the files.
    let Ok(file) = ComposeFile::read(&command, &files) else { return Ok(()) };
    let selected = file.selected(&application.services).map_err(|why| unreadable(&files[0], why))?;
    selected.isolated(&command).map_err(|why| unreadable(&files[0], why))?;
    Ok(())
}

/// Returns the services of a Compose file that run stock images: the user neither builds them nor mounts code
/// into them. Returns none if all services are of that kind.
pub fn stock_services(system: &SystemSpec) -> Vec<String> {
    let Ok(Some(project)) = simulated::read(system.application()) else { return Vec::new() };
    let custom_services = project.own_services();
    let roles = system.application().roles.iter().map(|(role, _)| role.to_owned());
    let (custom, stock): (Vec<_>, Vec<_>) = roles.partition(|role| custom_services.contains(role));
    if custom.is_empty() { Vec::new() } else { stock }
}

fn unreadable(file: &Path, why: impl std::fmt::Display) -> HarnessError {
    HarnessError::new(format!("read the Compose file {}", file.display()), why)
}

/// What a definition needs to know about a Compose file.
pub struct Outline {
    /// At least one.
    files: Vec<PathBuf>,
    /// The value of `services`.
    selected: Vec<String>,
    /// The services that get faults.
    pub services: Vec<ComposeService>,
}

impl Outline {
    /// Lets the engine with this command read a file, or a list of files with colons.
    ///
    /// # Errors
    /// If it is invalid, or Compose is missing.
    pub fn of(list: &Path, command: &str) -> Result<Outline, HarnessError> {
        Outline::selecting(list, command, &[], None)
    }

    /// Like [`Outline::of`], for a test of some services whose suite may run in one.
    fn selecting(
        list: &Path,
        command: &str,
        names: &[String],
        suite: Option<&InService>,
    ) -> Result<Outline, HarnessError> {
        let given = live::compose_files(list);
        let whole = ComposeFile::read_recent(command, &given).map_err(|why| unreadable(list, why))?;

        let mut selected = names.to_vec();
        if let Some(InService { service, has_own_container, command, .. }) = suite {
            let named = whole.clone().selected(names).map_err(|why| unreadable(list, why))?;
            selected = named.services().into_iter().map(|named| named.name).collect();
            // A service that exists for the tests is not started with the others: `NAME=0` keeps it stopped.
            let is_for_tests = !selected.contains(service)
                || command.words.is_empty()
                || whole.purpose(service, false) == Purpose::Client;
            selected.retain(|name| name != service);
            selected.push(if *has_own_container && is_for_tests {
                format!("{service}=0")
            } else {
                service.clone()
            });
        }

        let file = whole.selected(&selected).map_err(|why| unreadable(list, why))?;
        let mut services = file.services();
        services.retain(|service| !service.is_job && service.replicas > 0);
        if services.iter().any(|service| gets_faults(&file, service)) {
            services.retain(|service| gets_faults(&file, service));
        }

        let files = given.iter().map(|file| in_absolute_directory(file)).collect::<Result<_, _>>()?;
        Ok(Outline { files, services, selected })
    }

    /// Returns the name of the system: that of the file's directory.
    pub fn name(&self) -> String {
        let directory =
            self.files[0].parent().and_then(Path::file_name).unwrap_or("compose".as_ref()).to_string_lossy();
        directory.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-")
    }

    /// Returns the text of a definition in the directory `home`, in which each service is a role.
    pub fn text(&self, home: Option<&Path>) -> String {
        let files: Vec<String> =
            self.files.iter().map(|file| quoted(&relative_to(home, file).to_string_lossy())).collect();
        let files = if files.len() > 1 { format!("[{}]", files.join(", ")) } else { files.concat() };

        let mut text = format!("name = {}\ncompose = {files}\n", quoted(&self.name()));
        if !self.selected.is_empty() {
            let _ = writeln!(text, "services = {}", toml::Value::from(self.selected.clone()));
        }
        text += "cluster.start_seconds = 120\n\n# The services that get faults, with their numbers of containers. Others run, too.\n[roles]\n";
        for ComposeService { name, replicas, .. } in &self.services {
            let _ = writeln!(text, "{} = {replicas}", key(name));
        }
        text
    }
}

fn gets_faults(file: &ComposeFile, service: &ComposeService) -> bool {
    ![Purpose::Job, Purpose::Excluded].contains(&file.purpose(&service.name, false))
}

/// Makes the directory of a Compose file absolute. A file that is a link is not resolved, because the paths
/// in it are relative to the directory of the link.
fn in_absolute_directory(file: &Path) -> Result<PathBuf, HarnessError> {
    let directory = file.with_file_name(".").canonicalize().map_err(|why| unreadable(file, why))?;
    Ok(directory.join(file.file_name().unwrap_or_default()))
}
