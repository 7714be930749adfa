//! Removes what killed runs have left in an engine.
//!
//! Every container, network, volume and image of a run has the label [`LABEL`], and a name that contains the
//! [`RunId`]. The label finds the objects, and the name shows to which run each one belongs.

use super::container_info::ContainerInfo;
use super::engine::Engine;
use crate::run_id::{LABEL, RunId};
use cluster::HarnessError;

/// A kind of object that an engine keeps.
struct Kind {
    /// The arguments that list such objects, one name a line.
    list: &'static [&'static str],
    /// The arguments that remove such objects, without their names.
    remove: &'static [&'static str],
}

impl Kind {
    /// Returns the names of the objects that belong to the selected runs.
    fn names(&self, engine: &Engine, is_selected: &impl Fn(RunId) -> bool) -> Result<Vec<String>, String> {
        let label = format!("label={LABEL}");
        let names = engine.run(&[self.list, &["--filter", &label]].concat())?;
        let selected =
            names.lines().map(str::trim).filter(|name| RunId::parse(name).is_some_and(is_selected));
        Ok(selected.map(str::to_owned).collect())
    }
}

/// Containers, networks, volumes and images, in the order in which they can be removed.
const KINDS: [Kind; 4] = [
    Kind { list: &["ps", "--all", "--format", "{{.Names}}"], remove: &["rm", "--force", "--volumes"] },
    Kind { list: &["network", "ls", "--format", "{{.Name}}"], remove: &["network", "rm"] },
    Kind { list: &["volume", "ls", "--format", "{{.Name}}"], remove: &["volume", "rm"] },
    Kind { list: &["images", "--format", "{{.Repository}}"], remove: &["rmi", "--force"] },
];

/// Removes the containers, networks and images that ended runs have left in a container engine, and returns
/// their names; `None` if the engine is not installed. `command` is the engine's command, such as `docker`.
///
/// # Errors
/// If the engine refuses, or is not running. Then something may be left.
pub fn clean(command: &str) -> Result<Option<Vec<String>>, HarnessError> {
    let doing = "remove what killed runs have left in the container engine";
    let engine = Engine::new(command);
    if !engine.is_installed() {
        return Ok(None);
    }
    remove(&engine, RunId::is_over).map(Some).map_err(|why| HarnessError::new(doing, why))
}

/// Thaws a container that was frozen without the engine, because the engine could not remove it otherwise. If
/// the process that the engine reports is not the container's, nothing was frozen on this machine.
fn thaw(engine: &Engine, container: &str) {
    let process = ContainerInfo::of(engine, container).and_then(|info| info.process(engine));
    if let Ok(Some(process)) = process {
        let _gone = linux::cgroup::thaw(process.identity().pid);
    }
}

/// Removes the containers, networks, volumes and images of the selected runs, and returns their names.
///
/// # Errors
/// If the engine refuses, or something is left.
pub fn remove(engine: &Engine, is_selected: impl Fn(RunId) -> bool) -> Result<Vec<String>, String> {
    let mut removed = Vec::new();
    let mut left = Vec::new();
    for kind in KINDS {
        let names = kind.names(engine, &is_selected)?;
        if names.is_empty() {
            continue;
        }
        let args: Vec<&str> = kind.remove.iter().copied().chain(names.iter().map(String::as_str)).collect();
        if kind.remove[0] == "rm" {
            for name in &names {
                thaw(engine, name);
            }
        }
        // Some engines report an error if an object is removed at the same time. Only what still exists
        // afterwards counts as an error.
        let removal = engine.run(&args);
        let remaining = kind.names(engine, &is_selected)?;
        if let Err(error) = removal
            && !remaining.is_empty()
        {
            left.push(format!("{}: {error}", remaining.join(", ")));
        }
        removed.extend(names);
    }
    if left.is_empty() { Ok(removed) } else { Err(left.join("; ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_engine_has_certainly_nothing_left() {
        assert_eq!(clean("no-such-engine"), Ok(None));
        let place = tempfile::tempdir().unwrap();
        let refusing = Engine::of_script(place.path(), "echo permission denied >&2; exit 1");
        let error = clean(refusing.command()).unwrap_err().to_string();
        assert!(error.contains("permission denied"), "{error}");
        let empty = Engine::of_script(place.path(), "");
        assert_eq!(clean(empty.command()), Ok(Some(Vec::new())));
    }
}
