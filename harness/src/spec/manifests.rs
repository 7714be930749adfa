//! Manifests of Kubernetes as systems: the definition that stands for them.

use super::KubernetesOptions;
use cluster::HarnessError;
use live::kubernetes::{Manifests, Workload, running_workloads};
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// Returns whether a file of YAML has objects of Kubernetes. A Compose file has no such key.
pub fn is_file(file: &Path) -> bool {
    history::formats::read_text(file)
        .is_ok_and(|text| text.lines().any(|line| line.starts_with("apiVersion:")))
}

/// Returns whether a path is a directory with manifests, or one in JSON. A chart counts too, so that its
/// error says how to render it.
pub fn are_at(path: &Path) -> bool {
    let is_json = |file: &Path| {
        file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"))
            && history::formats::read_text(file).is_ok_and(|text| text.contains("\"apiVersion\""))
    };
    match path.is_dir() {
        true => Manifests::files(path)
            .map_or(true, |files| files.iter().any(|file| is_file(file) || is_json(file))),
        false => is_json(path),
    }
}

/// What a definition needs to know about manifests, or about the pods of a namespace.
pub struct Outline {
    name: String,
    files: Vec<PathBuf>,
    /// At least one.
    pub workloads: Vec<Workload>,
}

impl Outline {
    /// Reads these files and directories.
    ///
    /// # Errors
    /// If they are invalid, or have no workload.
    pub fn of_files(files: &[PathBuf]) -> Result<Outline, HarnessError> {
        let workloads = Manifests::read(files)?.workloads();
        let doing = format!("use the manifests {}", files[0].display());
        if workloads.is_empty() {
            return Err(HarnessError::new(doing, "they have no StatefulSet or Deployment with pods").advise(
                "If an operator creates the pods, write a definition with `manifests`, and name its workloads in [roles] \
                 (docs/guides/pods.md).",
            ));
        }

        let files = files.iter().map(|file| file.canonicalize()).collect::<Result<Vec<_>, _>>();
        let files = files.map_err(|why| HarnessError::new(doing, why))?;
        Ok(Outline {
            name: files[0].file_stem().unwrap_or_default().to_string_lossy().into_owned(),
            files,
            workloads,
        })
    }

    /// Lists the workloads that run in a namespace, as far as the options select them.
    ///
    /// # Errors
    /// If there are none, or the cluster cannot be reached.
    pub fn of_namespace(options: &KubernetesOptions, namespace: &str) -> Result<Outline, HarnessError> {
        let workloads =
            running_workloads(&options.kubectl()?.in_namespace(namespace), options.selector.as_deref())?;
        Ok(Outline { name: namespace.to_owned(), files: Vec::new(), workloads })
    }

    /// Returns the text of a definition in the directory `home`, in which each workload is a role.
    pub fn text(&self, home: Option<&Path>) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let relative =
            |file: &PathBuf| match home.and_then(|home| file.strip_prefix(home).ok()).unwrap_or(file) {
                same if same.as_os_str().is_empty() => quoted("."),
                path => quoted(&path.to_string_lossy()),
            };
        let name = self.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
        let files = self.files.iter().map(relative).collect::<Vec<_>>().join(", ");

        let mut text = format!("name = {}\nmanifests = [{files}]\n", quoted(&name));
        text += "cluster.start_seconds = 120\n";
        // Faults of links would meet no traffic there, and so make each verdict unknown.
        if let [Workload { has_peers: false, replicas: 2.., .. }] = self.workloads[..] {
            text += "# Add \"partition\" and \"packets\" if the pods connect to each other.\nguarantees.faults = [\"kill\", \"pause\"]\n";
        }
        text += "\n# The workloads that get faults, with their numbers of pods. Others run, too.\n[roles]\n";
        for Workload { name, replicas, .. } in &self.workloads {
            let _ = writeln!(
                text,
                "{} = {replicas}",
                if name.contains('.') { quoted(name) } else { name.clone() }
            );
        }
        text
    }
}
