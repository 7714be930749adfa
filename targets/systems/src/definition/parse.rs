//! Parses the TOML text of a definition into a [`Definition`].
//!
//! The text is deserialized first. Then the parts that it need not spell out are added: a placeholder process
//! for each container, the processes of the built-in ("shipped") definitions that it names with `use`, and
//! default faults. Finally, `validate.rs` checks the result.

use super::Definition;
use super::conditions::tested_settings;
use super::sections::Process;
use crate::shipped::SHIPPED_DEFINITIONS;
use cluster::HarnessError;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

/// The faults of an application without `[guarantees]`.
const USUAL_FAULTS: [&str; 4] = ["partition", "kill", "pause", "packets"];

/// The name that the port for clients gets in a service of a Compose file, or in a pod.
const SERVICE_PORT: &str = "client";

impl Definition {
    /// Reads a definition from a file. A program stands for one whose nodes speak Maelstrom's protocol.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a valid definition. The error says where the mistake is and what
    /// is expected.
    pub fn read(path: &Path) -> Result<Definition, HarnessError> {
        if let Some(definition) = Definition::of_program(path) {
            return definition.map_err(|why| unreadable(path, why));
        }
        if path.is_dir() {
            let advice =
                "Name the TOML file that defines the system. To look at a run, use `tribunal check DIR`.";
            return Err(unreadable(path, "it is a directory".to_owned()).advise(advice));
        }

        let text = formats::read_text(path).map_err(|why| unreadable(path, why))?;
        let file = path.canonicalize().map_err(|error| unreadable(path, error.to_string()))?;
        let home = file.parent().map(Path::to_owned);

        Definition::parse(&text, home).map_err(|why| unreadable(path, with_line(why, &text)))
    }

    /// Parses and checks the text of a definition. `home` is the directory of its file; `None` if it is part
    /// of the program.
    ///
    /// # Errors
    /// If the text is not a valid definition. The error says where the mistake is and what is expected.
    pub fn parse(text: &str, home: Option<PathBuf>) -> Result<Definition, String> {
        let definition = Definition { home, ..Definition::unchecked(text)? };
        if !definition.written.contains("name") {
            return Err("there is no `name`; begin with a line such as name = \"shop\"".to_owned());
        }
        definition.checked()
    }

    /// Parses a text, and fills in the processes and defaults that it need not write.
    fn unchecked(text: &str) -> Result<Definition, String> {
        // The parser keeps the line ends of the file in texts of several lines, and a shell takes CR for part
        // of a word.
        let mut definition = deserialize(&text.replace("\r\n", "\n"))?;

        if definition.has_containers() {
            definition.add_services()?;
        }
        definition.add_shipped_processes()?;

        if !definition.has_guarantees() {
            definition.guarantees.faults = USUAL_FAULTS.map(str::to_owned).to_vec();
        }
        if definition.speaks_maelstrom() {
            definition.add_maelstrom_defaults();
        }

        let has_own_size = definition.written.contains("nodes") || definition.members.is_some();
        if !definition.roles.is_empty() && has_own_size {
            return Err(
                "[roles] excludes `nodes` and [members]: each role has a fixed number of nodes".to_owned()
            );
        }
        Ok(definition)
    }

    /// Adds a process for each service of the Compose file, or each workload. It is never started, and only
    /// has the port for clients.
    fn add_services(&mut self) -> Result<(), String> {
        let (key, roles, role) = match (&self.compose, &self.manifests) {
            (Some(_), Some(_)) => {
                return Err("`compose` excludes `manifests`; write a definition for each".to_owned());
            }
            (Some(_), None) => ("compose", "services", "a service"),
            (None, _) => ("manifests", "StatefulSets and Deployments", "a StatefulSet or Deployment"),
        };
        if self.roles.is_empty() || !self.processes.is_empty() || self.image.is_some() {
            let how = format!("`tribunal init --{key} FILE` writes such a definition");
            return Err(format!(
                "`{key}` needs [roles] with its {roles}, and excludes [[process]] and `image`; {how}"
            ));
        }

        // Services have no named ports, so `port` is a number here.
        let number = std::mem::replace(&mut self.client.port, SERVICE_PORT.to_owned()).parse::<u16>();
        let served = self.client.role.as_ref().map(|names| names.select(self)).unwrap_or_default();
        let is_complete = !served.is_empty() && number.is_ok();
        if self.written.contains("client") && !is_complete {
            return Err(format!(
                "with `{key}`, [client] needs `role`, {role}, and `port`, the number of its port in the container"
            ));
        }

        for role in self.roles.keys() {
            let mut ports = BTreeMap::new();
            if served.contains(role)
                && let Ok(number) = number
            {
                ports.insert(SERVICE_PORT.to_owned(), number);
            }
            self.processes.push(Process {
                name: role.clone(),
                role: Some(role.clone()),
                start: vec![key.to_owned()],
                ports,
                ..Process::default()
            });
        }
        Ok(())
    }

    /// Replaces each process with `use` by the processes of that shipped definition, and adds their settings.
    fn add_shipped_processes(&mut self) -> Result<(), String> {
        for process in std::mem::take(&mut self.processes) {
            let Some(name) = &process.shipped else {
                self.processes.push(process);
                continue;
            };

            let part = shipped_part(name)?;
            self.processes.extend(part.processes.into_iter().map(|used| used.placed_like(&process)));
            self.cluster.start_seconds = self.cluster.start_seconds.max(part.cluster.start_seconds);
            self.tested_settings.extend(part.tested_settings);
            for (name, default) in part.settings {
                self.settings.entry(name).or_insert(default);
            }
        }
        Ok(())
    }
}

fn unreadable(path: &Path, why: String) -> HarnessError {
    let advice = "docs/reference/definitions.md describes definitions.";
    HarnessError::new(format!("read the definition {}", path.display()), why).advise(advice)
}

/// Returns what a text says literally.
fn deserialize(text: &str) -> Result<Definition, String> {
    let mut table = DeTable::parse(text).map_err(|error| error.to_string())?;
    let written = table.get_ref().keys().map(|key| key.get_ref().to_string()).collect();
    let tested_settings =
        table.get_ref().values().flat_map(|value| tested_settings(value.get_ref())).collect();

    if let Some(DeValue::Array(processes)) = table.get_mut().get_mut("process").map(Spanned::get_mut) {
        for process in processes.iter_mut() {
            if let DeValue::Table(keys) = process.get_mut() {
                name_after_use(keys)?;
            }
        }
    }

    let definition = Definition::deserialize(Deserializer::from(table)).map_err(|mut error| {
        error.set_input(Some(text));
        error.to_string()
    })?;
    Ok(Definition { source: text.to_owned(), written, tested_settings, ..definition })
}

/// Gives a process with `use` the `name` that all processes need, after checking that it says only where and
/// when it runs.
fn name_after_use(process: &mut DeTable<'_>) -> Result<(), String> {
    let Some(used) = process.get("use").cloned() else { return Ok(()) };

    if let Some(key) = process.keys().find(|key| !matches!(&**key.get_ref(), "use" | "role" | "after")) {
        return Err(format!(
            "a [[process]] with `use` cannot have `{key}`; to change it, copy it from `tribunal show`"
        ));
    }

    process.insert(Spanned::new(used.span(), "name".into()), used);
    Ok(())
}

/// Returns the shipped definition that a process names with `use`.
fn shipped_part(name: &str) -> Result<Definition, String> {
    let Some((_, text)) = SHIPPED_DEFINITIONS.iter().find(|(shipped, _)| *shipped == name) else {
        let known: Vec<&str> = SHIPPED_DEFINITIONS.iter().map(|(name, _)| *name).collect();
        return Err(format!("use = {name:?}: use one of {}", known.join(", ")));
    };

    let part = Definition::unchecked(text)?;
    if !part.roles.is_empty() {
        return Err(format!(
            "use = {name:?}: it has roles of its own; copy them from `tribunal show {name}`"
        ));
    }
    Ok(part)
}

/// Adds the line to an error that lacks it, if only one line of the file has the first text that the error
/// quotes.
fn with_line(why: String, text: &str) -> String {
    let Some(quoted) = why.split('"').nth(1) else { return why };
    // The error may have shortened or escaped the rest of the text.
    let quoted = quoted.split(['…', '\\']).next().unwrap_or_default();
    if quoted.is_empty() || why.contains("line ") {
        return why;
    }

    let mut numbers = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if line.contains(quoted) && !line.trim_start().starts_with('#') {
            numbers.push(number);
        }
    }
    match numbers[..] {
        [number] => format!("line {number}: {why}"),
        _ => why,
    }
}
