//! What the volumes, bound files, secrets and configs of a service become in the simulator.

use super::super::json::{fields, items, text};
use super::SimulatedProject;
use linux::virtual_time::containers::{Container, Mount};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Returns the directory name for a volume's source or path. Percent-encoding keeps that recognisable.
fn folder(name: &str) -> String {
    name.replace('%', "%25").replace('/', "%2F").replace('.', "%2E")
}

/// Parses a file mode, which Compose writes as a number or as an octal text.
fn mode(value: &Value) -> Option<u32> {
    match value.as_u64() {
        Some(number) => Some(number as u32),
        None => u32::from_str_radix(value.as_str()?, 8).ok(),
    }
}

/// Returns whether a directory is missing or empty.
fn is_unfilled(path: &str) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// Returns the mount for the key `tmpfs` of a volume.
fn in_memory(tmpfs: &Value) -> Mount {
    let mut options = Vec::new();
    if let Some(size) = tmpfs.get("size") {
        options.push(format!("size={}", text(size)));
    }
    if let Some(mode) = mode(&tmpfs["mode"]) {
        options.push(format!("mode={mode:o}"));
    }
    Mount::Memory(options.join(","))
}

/// Adds a path of the host to the sources of a container, and returns the mount that binds it.
fn bind(container: &mut Container, source: &str) -> Result<Mount, String> {
    container.sources.push(fs::canonicalize(source).map_err(|error| format!("{source}: {error}"))?);
    Ok(Mount::Bind(container.sources.len() - 1))
}

impl SimulatedProject {
    /// Sets the mounts of a container. Of several mounts at one path the last counts, so the service's mounts
    /// override the volumes of its image.
    pub(super) fn add_mounts(
        &self,
        container: &mut Container,
        image: &Value,
        notes: &mut BTreeSet<String>,
    ) -> Result<(), String> {
        let service = self.service(container);
        // Each item is the path in the container, the mount, and whether it is read-only.
        let mut mounts = Vec::new();
        for (path, _) in fields(&image["Volumes"]) {
            mounts.push((
                path.into(),
                Mount::Volume(container.directory.join("data").join(folder(path)), true),
                false,
            ));
        }
        for written in items(&service["tmpfs"]).map(text) {
            let (path, options) = written.split_once(':').unwrap_or((&written, ""));
            let options: Vec<&str> = options
                .split(',')
                .filter(|option| option.starts_with("size=") || option.starts_with("mode="))
                .collect();
            mounts.push((path.into(), Mount::Memory(options.join(",")), false));
        }
        for volume in items(&service["volumes"]) {
            mounts.push((
                text(&volume["target"]).into(),
                self.volume(container, volume, notes)?,
                volume["read_only"] == true,
            ));
        }

        for (kind, directory) in [("secrets", "/run/secrets"), ("configs", "/")] {
            for used in items(&service[kind]) {
                let object = &self.model[kind][text(&used["source"])];
                let mode = mode(&used["mode"]).unwrap_or(0o444);
                let mount = match (object["file"].as_str(), object["environment"].as_str()) {
                    (Some(file), _) => bind(container, file)?,
                    (_, Some(name)) => Mount::Text(
                        self.file
                            .variable(name)
                            .ok_or_else(|| format!("`{kind}` needs the variable {name}; export it"))?,
                        mode,
                    ),
                    _ => Mount::Text(text(&object["content"]), mode),
                };
                mounts.push((
                    Path::new(directory).join(text(used.get("target").unwrap_or(&used["source"]))),
                    mount,
                    true,
                ));
            }
        }
        container.mounts =
            mounts.into_iter().map(|(path, mount, is_read_only)| (path, (mount, is_read_only))).collect();
        Ok(())
    }

    fn volume(
        &self,
        container: &mut Container,
        volume: &Value,
        notes: &mut BTreeSet<String>,
    ) -> Result<Mount, String> {
        let source = volume["source"].as_str();
        let users = self.containers.iter().filter(|other| {
            items(&self.service(other)["volumes"]).any(|used| used["source"] == volume["source"])
        });
        let is_shared = source.is_some() && users.count() > 1;

        let name = match (volume["type"].as_str(), source) {
            (Some("tmpfs"), _) => return Ok(in_memory(&volume["tmpfs"])),
            // A missing or empty directory is meant for data. The run must not depend on its path on the
            // host, so the volume is named after the position of its first use in the file.
            (Some("bind"), Some(path)) if is_unfilled(path) => {
                notes.insert(format!("{path} is missing or empty, so an empty volume takes its place"));
                let mut all =
                    fields(&self.model["services"]).flat_map(|(_, service)| items(&service["volumes"]));
                format!("bind={}", all.position(|used| used["source"] == path).unwrap_or_default())
            }
            (Some("bind"), Some(path)) => {
                let is_changed = is_shared && volume["read_only"] != true;
                if is_changed {
                    notes.insert(format!(
                        "containers do not see each other's changes in {path}; use a volume for that"
                    ));
                }
                return bind(container, path);
            }
            _ => folder(source.unwrap_or(&text(&volume["target"]))),
        };

        if is_shared && let Some(source) = source {
            notes.insert(format!(
                "several containers have the volume {source}, so no fault of a disk affects it"
            ));
        }
        // An unshared volume lies on the node's disk. The flag is whether it begins with the image's files.
        let disk = if is_shared { "nodes/volumes".into() } else { container.directory.join("data") };
        Ok(Mount::Volume(disk.join(name), volume["type"] == "volume" && volume["volume"]["nocopy"] != true))
    }
}
