//! Definitions of Maelstrom nodes: programs that speak Maelstrom's protocol on their standard streams.
//!
//! The user may name such a program in place of a definition file. Then a definition is generated for it. All
//! Maelstrom definitions, generated or written, get the same default settings and may use only a few keys.

use super::Definition;
use super::sections::{ClientDefinition, Process};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The value of `[client] driver` that marks a Maelstrom definition.
const DRIVER: &str = "maelstrom";

/// The settings of all Maelstrom definitions, with their defaults. docs/reference/maelstrom.md explains them.
const SETTINGS: &str = r#"
args = []
availability = "none"
env = {}
latency = 0
latency_dist = "constant"
max_latency = "none"
max_median_latency = "none"
max_messages_per_op = "none"
names = []
requests = []
topology = "grid"
"#;

/// Returns whether a file is a program: an executable for Linux, or a script that is no TOML. A script
/// without `#!` must be executable.
fn is_program(path: &Path) -> bool {
    let mut head = Vec::new();
    let is_read =
        path.is_file() && File::open(path).and_then(|file| file.take(256).read_to_end(&mut head)).is_ok();
    let is_executable = path.metadata().is_ok_and(|file| file.permissions().mode() & 0o111 != 0);
    let is_script = head.starts_with(b"#!") || (is_executable && !head.is_empty() && !head.contains(&0));
    let has_toml_extension = path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
    if !is_read || has_toml_extension {
        return false;
    }
    head.starts_with(b"\x7fELF") || (is_script && !is_toml(path))
}

/// Returns whether a file is TOML with at least one key.
fn is_toml(path: &Path) -> bool {
    let Ok(text) = std::fs::read_to_string(path) else { return false };
    text.parse::<toml::Table>().is_ok_and(|table| !table.is_empty())
}

/// Returns whether a process has only the keys that a Maelstrom node can have.
fn is_plain(process: &Process) -> bool {
    let has_commands = !process.setup.is_empty() || !process.restart.is_empty() || process.unit.is_some();
    let has_options = process.stop.is_some() || process.user.is_some() || process.ready.is_some();
    !has_commands
        && !has_options
        && process.directory.is_none()
        && process.ports.is_empty()
        && process.files.is_empty()
}

impl ClientDefinition {
    pub(crate) fn speaks_maelstrom(&self) -> bool {
        self.driver.as_deref() == Some(DRIVER)
    }
}

impl Definition {
    /// Returns whether its process speaks Maelstrom's protocol on its standard streams.
    pub fn speaks_maelstrom(&self) -> bool {
        self.client.speaks_maelstrom()
    }

    /// Returns whether it is a Maelstrom node whose setting `requests` has this type of message.
    pub(super) fn takes_request(&self, name: &str) -> bool {
        let requests = self.settings.get("requests").and_then(Value::as_array);
        self.speaks_maelstrom() && requests.is_some_and(|requests| requests.iter().any(|known| known == name))
    }

    /// Generates the definition for a program; `None` if the file is not a program.
    pub(super) fn of_program(path: &Path) -> Option<Result<Definition, String>> {
        let file = path.file_name()?.to_string_lossy();
        if !is_program(path) {
            return None;
        }

        // Only the directory is canonicalised. A symbolic link keeps its name, because a program may choose
        // what to do by the name under which it is run.
        let home = path.with_file_name(".").canonicalize().ok()?;
        let name = file.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "-");
        let [start, directory] = [format!("./{file}"), home.display().to_string()].map(toml::Value::from);
        let text = format!(
            "name = {name:?}\nnodes = 5\nclient = {{ driver = {DRIVER:?}, directory = {directory} }}\n\n[[process]]\nname = \"node\"\nstart = [{start}]\n"
        );
        Some(Definition::parse(&text, Some(home)))
    }

    /// Adds the settings and faults that a Maelstrom definition has by default.
    pub(super) fn add_maelstrom_defaults(&mut self) {
        let defaults: BTreeMap<String, Value> = toml::from_str(SETTINGS).unwrap_or_default();
        self.settings = defaults.into_iter().chain(std::mem::take(&mut self.settings)).collect();
        if !self.has_guarantees() {
            self.guarantees.faults = vec!["partition".to_owned()];
        }
    }

    /// Refuses the sections and keys that a Maelstrom definition cannot have.
    pub(super) fn check_for_maelstrom(&self) -> Result<(), String> {
        let known = ["name", "about", "nodes", "settings", "process", "client", "guarantees"];
        let sections = self.written.iter().filter(|key| !known.contains(&key.as_str()));
        let options = self.client.options.keys().filter(|key| *key != "directory");
        if let Some(key) = sections.chain(options).chain(self.guarantees.workloads.keys()).next() {
            return Err(format!(
                "with driver = {DRIVER:?}, a definition cannot have {key:?} (docs/reference/maelstrom.md)"
            ));
        }

        match &self.processes[..] {
            [process] if is_plain(process) => Ok(()),
            _ => Err(format!(
                "with driver = {DRIVER:?}, a definition has one [[process]], with `name`, `start` and `env`"
            )),
        }
    }
}
