//! `bug.tribunal`: a run as one file, for a bug report.
//!
//! The file is JSON. It has the text of the files that are needed to repeat the run, and of the user's
//! scripts that the definition names. Secrets, and options that refer to programs of this machine, are
//! removed. Such a file may come from a stranger, so only names that stay inside the target directory are
//! unpacked.

use super::files;
use super::run_directory::{CHECKS_FILE, DEFINITION_FILE, RunDirectory};
use super::scripts::{self, Scripts};
use crate::backends::interface::Words;
use crate::spec::faults::NEMESIS_FILE;
use crate::spec::{Target, operations, scenario};
use crate::stored;
use cluster::HarnessError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use tempfile::TempDir;

/// The name of the file in a run directory.
pub const FILE: &str = "bug.tribunal";

/// The files of a run that a portable file contains, apart from the definition.
const FILES: [&str; 9] = [
    "test.json",
    "plan.json",
    operations::FILE,
    scenario::FILE,
    NEMESIS_FILE,
    "history.jsonl",
    "verdict.json",
    CHECKS_FILE,
    maelstrom::ENVIRONMENT_FILE,
];

/// The prefix of the temporary directory into which a portable file is unpacked.
pub(super) const UNPACKED: &str = "tribunal-unpacked-";

/// The contents of a portable file.
#[derive(Serialize, Deserialize)]
pub struct Portable {
    /// The version of this format.
    #[serde(rename = "tribunal_run")]
    version: u32,
    /// The contents of the run's files by name.
    files: BTreeMap<String, String>,
    /// The contents of the text files that the definition names, by their path below its directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    scripts: Scripts,
}

impl Portable {
    /// Collects the files of a run, whose system has this name or path.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn of(run: &RunDirectory, system: &str) -> Result<Portable, HarnessError> {
        let mut names = FILES.to_vec();
        if is_path(system) {
            names.push(DEFINITION_FILE);
        }

        let mut files = BTreeMap::new();
        for name in names {
            let text = match files::read_text(&run.path, name) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read.map_err(|error| {
                    HarnessError::new(format!("read {}", run.path.join(name).display()), error)
                })?,
            };
            files.insert(name.to_owned(), text);
        }
        if let Some(text) = files.get_mut("test.json") {
            *text = without_own_programs(text)?;
        }

        let scripts = match files.get(DEFINITION_FILE) {
            Some(text) => scripts::without_secrets(Path::new(system), text),
            None => Scripts::new(),
        };
        Ok(Portable { version: 1, files, scripts })
    }

    /// Collects the files of a run like [`Portable::of`], and writes them as one into its directory.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub fn write(run: &RunDirectory, system: &str) -> Result<Portable, HarnessError> {
        let packed = Portable::of(run, system)?;
        run.write_json(FILE, &packed)?;
        Ok(packed)
    }

    /// Reads a portable file; `None` if it is something else.
    ///
    /// # Errors
    /// If it cannot be read, or has another version.
    pub fn read(path: &Path) -> Result<Option<Portable>, HarnessError> {
        let doing = format!("unpack {}", path.display());
        let bytes = files::open_named(path)
            .and_then(|file| files::read_all(&file))
            .map_err(|error| HarnessError::new(&doing, error))?;
        let Ok(portable) = serde_json::from_slice::<Portable>(&bytes) else { return Ok(None) };
        if portable.version != 1 {
            let why =
                format!("its format has version {}; this version of Tribunal reads 1", portable.version);
            return Err(HarnessError::new(doing, why));
        }
        Ok(Some(portable))
    }

    /// Returns whether both have the same arguments and the same definition.
    pub fn runs_the_same_as(&self, other: &Portable) -> bool {
        ["test.json", DEFINITION_FILE].into_iter().all(|name| self.files.get(name) == other.files.get(name))
    }

    /// Returns the names of the user's own files in it: the definition, and the files that this names.
    pub fn files_of_user(&self) -> Vec<&str> {
        let mut names = Vec::new();
        if self.files.contains_key(DEFINITION_FILE) {
            names.push("the definition");
        }
        names.extend(self.scripts.keys().map(String::as_str));
        names
    }

    /// Writes the files into a new temporary directory.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn unpack(&self) -> io::Result<TempDir> {
        let directory = TempDir::with_prefix(UNPACKED)?;
        // Other names could lead out of the directory.
        for (name, text) in self.files.iter().filter(|(name, _)| is_file_of_run(name)) {
            files::replace_unmasked(directory.path(), name, text)?;
        }
        scripts::write(&self.scripts, directory.path())?;
        Ok(directory)
    }
}

/// Returns whether a definition was unpacked from a portable file, and will therefore be removed.
pub fn is_unpacked(definition: &Path) -> bool {
    let directory = definition.parent().and_then(Path::file_name).unwrap_or_default();
    definition.ends_with(DEFINITION_FILE) && directory.to_string_lossy().starts_with(UNPACKED)
}

/// Returns why no other machine could repeat a run on this target; `None` if one could.
pub fn obstacle(on: &Target) -> Option<&'static str> {
    if !on.properties().has_given_nodes {
        return None;
    }
    Some("the run uses your own hosts or containers")
}

/// Returns whether the name of a system can only be the path of a definition, because no system of Tribunal
/// has it.
pub fn is_path(system: &str) -> bool {
    let name = history::typed::name(system);
    systems::names().all(|known| known != name)
}

/// Returns whether a portable file has a file of this name among those of its run.
pub(super) fn is_file_of_run(name: &str) -> bool {
    FILES.contains(&name) || name == DEFINITION_FILE
}

fn cannot_write_configuration(error: serde_json::Error) -> HarnessError {
    HarnessError::new("write the configuration of the run", error)
}

/// Removes the programs and files of this machine from the arguments in the text of a `test.json`.
fn without_own_programs(text: &str) -> Result<String, HarnessError> {
    let mut test: Value = serde_json::from_str(text).map_err(cannot_write_configuration)?;

    let mut dropped = Vec::from(stored::OWN_PROGRAMS.map(str::to_owned));
    if let Some(on) = test.pointer_mut("/spec/on")
        && let Ok(mut target) = Target::deserialize(&*on)
    {
        dropped.extend(make_portable(&mut target));
        *on = serde_json::to_value(target).map_err(cannot_write_configuration)?;
    }

    // `again` is the command line that repeats the run. Each option is removed together with its value.
    for option in &dropped {
        if let Some(words) = test["again"].as_array_mut()
            && let Some(at) = words.iter().position(|word| word == option)
        {
            words.drain(at..(at + 2).min(words.len()));
        }
    }
    serde_json::to_string_pretty(&test).map_err(cannot_write_configuration)
}

/// Drops the options of a target for which another machine uses its own values. Returns their names on the
/// command line.
fn make_portable(target: &mut Target) -> Vec<String> {
    let Some(backend) = target.options_mut() else { return Vec::new() };

    let mut before = Words::default();
    let mut after = Words::default();
    backend.add_words(&mut before);
    backend.make_portable();
    backend.add_words(&mut after);

    before.0.into_iter().filter(|word| word.starts_with("--") && !after.0.contains(word)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{EngineOptions, VmOptions};

    #[test]
    fn a_target_keeps_the_options_that_another_machine_can_use() {
        let engine = EngineOptions {
            command: "podman".to_owned(),
            program: Some("t".into()),
            image: Some("etcd:3".to_owned()),
            ..EngineOptions::default()
        };
        let mut target = Target::Vm(VmOptions { kernel: Some("linux".into()), engine });
        assert_eq!(make_portable(&mut target), ["--docker-command", "--static-binary", "--kernel"]);

        let engine = target.engine().unwrap();
        assert_eq!((engine.command.as_str(), engine.image.as_deref()), ("docker", Some("etcd:3")));
    }

    #[test]
    fn only_programs_of_this_machine_are_removed_from_the_arguments() {
        let text = r#"{"seed": 7, "again": ["test", "raft", "--kernel", "/boot/vmlinuz", "--nodes", "3",
                       "--docker-command", "podman", "--static-binary", "/opt/tribunal"]}"#;
        let expected = r#"{"seed": 7, "again": ["test", "raft", "--nodes", "3"]}"#;
        let value = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        assert_eq!(value(&without_own_programs(text).unwrap()), value(expected));
        assert_eq!(value(&without_own_programs(expected).unwrap()), value(expected));
    }
}
