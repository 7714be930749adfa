//! The files of a Compose project: those that the user names, and those that `docker compose up` would add.

use crate::platforms::docker::engine::Engine;
use std::env;
use std::path::{Path, PathBuf};

/// The files that Compose finds by itself.
const DEFAULT_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The override files. Compose applies the first one that exists to a file with a default name.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Splits a list of files with colons, as in `COMPOSE_FILE`. The name of a file that exists may contain
/// colons.
pub fn split(list: &Path) -> Vec<PathBuf> {
    if list.exists() { vec![list.to_owned()] } else { env::split_paths(list).collect() }
}

/// Returns the files to read for those that the user has given, and a note if that is not obvious.
pub(super) fn complete(engine: &Engine, given: &[PathBuf]) -> (Vec<PathBuf>, Option<String>) {
    let [file] = given else { return (given.to_vec(), None) };
    if let Some(listed) = listed_in_variable(engine, file) {
        let names: Vec<String> = listed.iter().map(|file| file.display().to_string()).collect();
        let note =
            if listed.len() > 1 { Some(format!("COMPOSE_FILE selects {}", names.join(", "))) } else { None };
        return ([given, &listed[1..]].concat(), note);
    }

    let found = OVERRIDE_NAMES.iter().map(|name| file.with_file_name(name)).find(|file| file.is_file());
    let Some(found) = found else { return (given.to_vec(), None) };
    let name = found.display().to_string();
    if DEFAULT_NAMES.iter().any(|name| file.ends_with(name)) {
        (vec![file.clone(), found], Some(format!("{name} is applied, as by `docker compose up`")))
    } else {
        (given.to_vec(), Some(format!("{name} is not applied; to apply it, name it with a second --compose")))
    }
}

/// Returns the files in `COMPOSE_FILE`, of the environment or of `.env`, if they begin with this one.
fn listed_in_variable(engine: &Engine, file: &Path) -> Option<Vec<PathBuf>> {
    let directory = file.with_file_name(".");
    let list = env::var("COMPOSE_FILE").ok().or_else(|| variable_in_env_file(engine, file))?;

    let wanted = file.canonicalize().ok()?;
    for base in [directory, env::current_dir().ok()?] {
        let files: Vec<PathBuf> = env::split_paths(&list).map(|file| base.join(file)).collect();
        if files[0].canonicalize().is_ok_and(|first| first == wanted) {
            return Some(files);
        }
    }
    None
}

/// Returns `COMPOSE_FILE` as Compose reads it from the `.env` beside a file.
fn variable_in_env_file(engine: &Engine, file: &Path) -> Option<String> {
    let contents = std::fs::read_to_string(file.with_file_name(".").join(".env")).ok()?;
    if !contents.contains("COMPOSE_FILE") {
        return None;
    }
    let all = engine.run(&["compose", "--file", file.to_str()?, "config", "--environment"]).ok()?;
    all.lines().find_map(|line| Some(line.strip_prefix("COMPOSE_FILE=")?.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn an_override_file_is_applied_as_by_compose_or_named() {
        let place = tempfile::tempdir().unwrap();
        let engine = Engine::of_script(place.path(), "echo COMPOSE_FILE=compose.yaml:ci.yaml");
        let path = |name: &str| place.path().join(name);
        let files =
            |given: &[&str]| complete(&engine, &given.iter().map(|name| path(name)).collect::<Vec<_>>());
        fs::write(path("compose.yaml"), "").unwrap();
        assert_eq!(files(&["compose.yaml"]), (vec![path("compose.yaml")], None));

        fs::write(path("docker-compose.override.yml"), "").unwrap();
        assert_eq!(files(&["compose.yaml"]).0, [path("compose.yaml"), path("docker-compose.override.yml")]);
        assert_eq!(files(&["compose.yaml", "ci.yaml"]).0, [path("compose.yaml"), path("ci.yaml")]);
        let (other, note) = files(&["production.yaml"]);
        assert!(other.len() == 1 && note.unwrap().contains("docker-compose.override.yml is not applied"));

        fs::write(path(".env"), "COMPOSE_FILE=compose.yaml:ci.yaml").unwrap();
        assert_eq!(files(&["compose.yaml"]).0, [path("compose.yaml"), path("ci.yaml")]);
    }
}
