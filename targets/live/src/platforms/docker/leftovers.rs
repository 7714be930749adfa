//! Removes what killed runs have left in an engine.
//!
//! Every container, network, volume and image of a run has the label [`LABEL`], and a name that contains the
//! [`RunId`]. The label finds the objects, and the name shows to which run each one belongs.

use super::container_info::ContainerInfo;
use super::engine::Engine;
use crate::run_id::{LABEL, RunId};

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
