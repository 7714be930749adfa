//! `tribunal init` for a project with a Compose file: one definition for its services and its API, and the
//! job that sweeps it in CI.

use super::definitions::{self, COMPOSED, PLACEHOLDER_PORT};
use super::{api, terminal};
use cluster::{HarnessError, Roles};
use runner::spec::command::quote_for_shell;
use runner::spec::{EngineOptions, compose};
use std::fs;
use std::path::{Path, PathBuf};

/// The names of Compose files without their endings, in the order in which Compose looks for them.
const COMPOSE_FILES: [&str; 2] = ["compose", "docker-compose"];
const DOCUMENTS: [&str; 2] = ["openapi", "swagger"];
const WORKFLOW: &str = ".github/workflows/tribunal.yml";
/// The words in the names of services that serve an API, the likeliest first.
const API_NAMES: [&str; 7] = ["api", "app", "backend", "web", "server", "gateway", "front"];
/// The ports of databases, caches, brokers and mail servers.
const OTHER_PORTS: [u16; 12] = [25, 1025, 1433, 2379, 3306, 4222, 5432, 5672, 6379, 9092, 11211, 27017];
/// The files by which a test runner is recognised, each with its command. `*` stands for any text.
const RUNNERS: [(&str, &str); 6] = [
    ("test_*.py", "pytest"),
    ("*_test.py", "pytest"),
    ("*_test.go", "go test -count=1 ./..."),
    ("*.test.js", "npm test"),
    ("*.test.ts", "npm test"),
    ("Cargo.toml", "cargo test"),
];

/// The files of a project that Tribunal uses.
pub struct Project {
    /// A Compose file, or several with colons.
    pub compose: PathBuf,
    pub document: Option<PathBuf>,
}

/// Returns a folder and the visible folders in it, down to this depth.
fn folders(folder: &Path, depth: usize) -> Vec<PathBuf> {
    let mut all = vec![folder.to_owned()];
    for entry in entries(folder).into_iter().filter(|entry| depth > 0 && entry.is_dir()) {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        if !name.starts_with('.') && !["node_modules", "vendor", "venv", "target", "store"].contains(&&*name)
        {
            all.extend(folders(&entry, depth - 1));
        }
    }
    all
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut all: Vec<PathBuf> =
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort();
    all
}

/// Returns the first file in a folder that has one of these names and endings.
fn file_among(folder: &Path, names: &[&str], endings: &[&str]) -> Option<PathBuf> {
    let mut files = names
        .iter()
        .flat_map(|name| endings.iter().map(move |ending| folder.join(format!("{name}.{ending}"))));
    files.find(|file| file.is_file())
}

/// Returns the command that runs the tests in a folder, if it seems to have any.
fn suite_in(folder: &Path) -> Option<&'static str> {
    let files: Vec<PathBuf> = folders(folder, 2).iter().flat_map(|folder| entries(folder)).collect();
    let names: Vec<&str> = files.iter().filter_map(|file| file.file_name()?.to_str()).collect();
    let is_there =
        |pattern: &str| names.iter().any(|name| history::wildcards::matches_pattern(pattern, name));
    RUNNERS.iter().find(|(pattern, _)| is_there(pattern)).map(|(_, command)| *command)
}

/// Returns the service that most likely serves an API, and its port. Numbered replicas are named together.
fn api_service(outline: &compose::Outline) -> Option<(&str, u16)> {
    let candidates = outline.services.iter().filter_map(|service| {
        let port = service.ports.iter().find(|port| !OTHER_PORTS.contains(port))?;
        Some((Roles::in_name(&service.name), *port))
    });
    candidates
        .min_by_key(|(name, _)| API_NAMES.iter().position(|word| name.contains(word)).unwrap_or(usize::MAX))
}

impl Project {
    /// Looks for the files in a folder; `None` if it has no Compose file.
    pub fn in_folder(folder: &Path) -> Option<Project> {
        let mut compose = file_among(folder, &COMPOSE_FILES, &["yaml", "yml"])?.into_os_string();
        if let Some(overriding) = file_among(folder, &COMPOSE_FILES, &["override.yaml", "override.yml"]) {
            compose.extend([":".as_ref(), overriding.as_os_str()]);
        }
        let mut documents = folders(folder, 1).into_iter();
        let document = documents.find_map(|folder| file_among(&folder, &DOCUMENTS, &["yaml", "yml", "json"]));
        Some(Project { compose: compose.into(), document })
    }

    /// Writes the definition and the workflow into a directory, and prints how to go on.
    pub fn init(&self, directory: &Path) -> Result<(), HarnessError> {
        let outline = compose::Outline::of(&self.compose, &EngineOptions::default().command)?;
        let served = api_service(&outline);
        let (role, port) = served.unwrap_or(("SERVICE", PLACEHOLDER_PORT));
        let mut text = outline.text(directory.canonicalize().ok().as_deref());
        let mut remarks = String::new();
        match &self.document {
            Some(document) => {
                let (section, counts) = api::workload_for_service(directory, document)?;
                text +=
                    &format!("\n[client]\ndriver = \"http\"\nrole = {role:?}\nport = {port}\n\n{section}");
                remarks = match served {
                    Some(_) => {
                        format!("It sends {counts} of {} to {role}, port {port}.\n", document.display())
                    }
                    None => "No service names a port for the API, so fill in [client].\n".to_owned(),
                };
            }
            None => {
                let comments = include_str!("../../../targets/systems/examples/compose.txt");
                text += &comments.replace("SERVICE", role).replace("PORT", &port.to_string());
            }
        }
        definitions::write(directory, &[(COMPOSED, &text)])?;

        let suite = match suite_in(directory).or(self.document.is_none().then_some("pytest")) {
            Some(command) => format!(" --expect recovery -- {command}"),
            None => String::new(),
        };
        let sweep = |path: &str, budget: &str| {
            format!("tribunal sweep {path} --on sim --time-budget {budget}{suite}")
        };
        let jobs = write_workflow(directory, &sweep(COMPOSED, "\"$BUDGET\""))?;
        let path = quote_for_shell(&[directory.join(COMPOSED).display().to_string()]);
        terminal::print(&format!(
            "wrote {path}; its comments show what you can add\n{remarks}{jobs}\n\n\
             Build your images, and run:\n\n  {}\n",
            sweep(&path, "5m")
        ));
        Ok(())
    }
}

/// Writes the workflow with this command, unless there is one. Returns a line that says so.
fn write_workflow(directory: &Path, command: &str) -> Result<String, HarnessError> {
    let path = directory.join(WORKFLOW);
    if path.symlink_metadata().is_ok() {
        return Ok(format!("{} exists, and stays as it is", path.display()));
    }
    let text = include_str!("../../../targets/systems/examples/workflow.yml");
    let text = text.replace("VERSION", env!("CARGO_PKG_VERSION")).replace("COMMAND", command);
    definitions::write(directory, &[(WORKFLOW, &text)])?;
    Ok(format!("wrote {}, with the job for pull requests and nights (docs/guides/ci.md)", path.display()))
}
