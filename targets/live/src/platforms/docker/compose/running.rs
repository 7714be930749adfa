//! Containers that Docker Compose has started from a file. Compose marks them with labels.

use crate::platforms::docker::container_info::ContainerInfo;
use crate::platforms::docker::engine::Engine;
use history::typed::shell_word;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The label with the paths of the files, separated by commas.
const FILES: &str = "com.docker.compose.project.config_files";
/// The label with the directory to which these paths are relative.
const DIRECTORY: &str = "com.docker.compose.project.working_dir";
/// The label with the name of the project.
const PROJECT: &str = "com.docker.compose.project";
/// The label with the name of the service.
pub(super) const SERVICE: &str = "com.docker.compose.service";
/// The label of containers that run a single command (`docker compose run`).
const ONE_OFF: &str = "com.docker.compose.oneoff";

/// Returns the names of the running containers that Docker Compose has started from `file`, or from a list of
/// files with colons, ordered by service and number: `n2` comes before `n10`. If `project` is given, only its
/// containers count.
///
/// # Errors
/// If the file does not exist, a container is not running, or the file belongs to several projects: with the
/// remedy.
pub fn containers(engine: &Engine, file: &Path, project: Option<&str>) -> Result<Vec<String>, String> {
    let given = super::sources::split(file);
    let paths = given.iter().map(|file| file.canonicalize()).collect::<Result<Vec<_>, _>>();
    let paths = paths.map_err(|error| error.to_string())?;
    let filter = format!("label={FILES}");
    let ids = engine.run(&["ps", "--all", "--quiet", "--filter", &filter])?;
    let all = ContainerInfo::of_all(engine, &ids.lines().collect::<Vec<_>>())?;
    let mut matching: Vec<&ContainerInfo> =
        all.iter().filter(|container| belongs_to(container, &paths, project)).collect();
    matching.sort_by_cached_key(|container| {
        (natural_order(container.label(SERVICE)), natural_order(container.name()))
    });
    if matching.is_empty() {
        let within = project.map(|project| format!(" in the project {project}")).unwrap_or_default();
        return Err(format!(
            "there are no containers of this file{within}; {}",
            how_to_start(engine, &given, project)
        ));
    }
    if matching.iter().any(|container| files(container).count() > paths.len()) {
        return Err(format!(
            "Docker Compose started its project from several files, and some of the containers may belong to the others; name \
             each file with --compose, or those to test: --containers {}",
            names(&matching).join(",")
        ));
    }
    let projects: BTreeSet<&str> = matching.iter().map(|container| container.label(PROJECT)).collect();
    if projects.len() > 1 {
        let projects: Vec<&str> = projects.into_iter().collect();
        return Err(format!(
            "several projects were started from this file ({}); set COMPOSE_PROJECT_NAME to one of them",
            projects.join(", ")
        ));
    }
    let (running, stopped): (Vec<_>, Vec<_>) = matching.iter().partition(|container| container.is_running());
    if !stopped.is_empty() {
        let stopped = names(&stopped).join(", ");
        let running = names(&running).join(",");
        let others = if running.is_empty() {
            String::new()
        } else {
            format!("; to test only the others, use --containers {running}")
        };
        let advice = how_to_start(engine, &given, projects.first().copied());
        return Err(format!("not running: {stopped}; {advice}{others}"));
    }
    Ok(names(&matching))
}

/// Returns whether a container is a service of all these files, and of this project if one is given.
fn belongs_to(container: &ContainerInfo, paths: &[PathBuf], project: Option<&str>) -> bool {
    container.label(ONE_OFF) != "True"
        && project.is_none_or(|project| container.label(PROJECT) == project)
        && paths.iter().all(|path| files(container).any(|file| file == *path))
}

/// Returns the advice with the command that starts the containers of these files.
fn how_to_start(engine: &Engine, files: &[PathBuf], project: Option<&str>) -> String {
    let project = project.map(|project| format!(" -p {}", shell_word(project))).unwrap_or_default();
    let files: String =
        files.iter().map(|file| format!(" -f {}", shell_word(&file.display().to_string()))).collect();
    format!("`{} compose{project}{files} up -d` starts them", engine.command())
}

fn names(containers: &[&ContainerInfo]) -> Vec<String> {
    containers.iter().map(|container| container.name().to_owned()).collect()
}

/// Returns the files from which Compose has created a container.
fn files(container: &ContainerInfo) -> impl Iterator<Item = PathBuf> {
    let directory = Path::new(container.label(DIRECTORY));
    let files = container.label(FILES).split(',').map(|file| directory.join(file));
    files.map(|file| file.canonicalize().unwrap_or(file))
}

/// Splits a name into texts and the numbers that follow them, so that numbers are compared by value.
fn natural_order(name: &str) -> Vec<(&str, u64)> {
    let mut parts = Vec::new();
    let mut rest = name;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let (text, after) = rest.split_at(digits);
        let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
        let (number, after) = after.split_at(end);
        parts.push((text, number.parse().unwrap_or(u64::MAX)));
        rest = after;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_names_are_ordered_by_value() {
        let mut names = ["n10", "n2", "db-2-a", "db-10", "db", "n1"];
        names.sort_by_key(|name| natural_order(name));
        assert_eq!(names, ["db", "db-2-a", "db-10", "n1", "n2", "n10"]);
    }
}
