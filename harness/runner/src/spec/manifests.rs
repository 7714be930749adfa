//! Generates a system definition from Kubernetes manifests, or from the pods that run in a namespace.
//!
//! A definition is the TOML file that describes a system under test. In this file, a workload is a
//! StatefulSet or a Deployment, not a generator of operations. Each workload becomes a role of the
//! definition: a named group of nodes, with one node for each pod.

use super::KubernetesOptions;
use super::toml_text::{key, quoted, relative_to};
use cluster::HarnessError;
use live::kubernetes::{Manifests, Workload, running_workloads};
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// Returns whether a YAML file contains Kubernetes objects. They have the key `apiVersion`, which a Compose
/// file lacks.
pub fn is_file(file: &Path) -> bool {
    formats::read_text(file).is_ok_and(|text| text.lines().any(|line| line.starts_with("apiVersion:")))
}

/// Returns whether a path is a directory of manifests, or a single manifest in JSON. A Helm chart counts too,
/// so that the user gets the error that explains how to render it.
pub fn are_at(path: &Path) -> bool {
    if !path.is_dir() {
        return is_json_manifest(path);
    }
    match Manifests::files(path) {
        Ok(files) => files.iter().any(|file| is_file(file) || is_json_manifest(file)),
        Err(_) => true,
    }
}

fn is_json_manifest(file: &Path) -> bool {
    file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"))
        && formats::read_text(file).is_ok_and(|text| text.contains("\"apiVersion\""))
}

/// What a definition needs to know about manifests, or about the pods of a namespace.
pub struct Outline {
    name: String,
    files: Vec<PathBuf>,
    /// The StatefulSets and Deployments. There is at least one.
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
                 (docs/reference/kubernetes.md).",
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
        let name = self.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
        let mut files = Vec::new();
        for file in &self.files {
            let path = relative_to(home, file).to_string_lossy();
            files.push(quoted(if path.is_empty() { "." } else { &path }));
        }
        let files = files.join(", ");

        let mut text = format!("name = {}\nmanifests = [{files}]\n", quoted(&name));
        text += "cluster.start_seconds = 120\n";
        // The pods of the only workload have no peers. Network faults would affect no traffic, and so make
        // every verdict unknown.
        if let [Workload { has_peers: false, replicas: 2.., .. }] = self.workloads[..] {
            text += "# Add \"partition\" and \"packets\" if the pods connect to each other.\nguarantees.faults = [\"kill\", \"pause\"]\n";
        }
        text += "\n# The workloads that get faults, with their numbers of pods. Others run, too.\n[roles]\n";
        for Workload { name, replicas, .. } in &self.workloads {
            let _ = writeln!(text, "{} = {replicas}", key(name));
        }
        text
    }
}
