//! Reads the user's Kubernetes manifests, and finds their workloads, Jobs and pull secrets.
//!
//! A run does not apply the manifests as they are. It creates a *copy* in its own namespace, which leaves out
//! objects that could reach outside that namespace, unless the user allows them (`--allow`).

use super::confinement::{is_created, is_workload};
use super::kubectl::Kubectl;
use super::objects::{declared_ports, group, name, text, title};
use super::workloads::Workload;
use cluster::HarnessError;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The objects of some manifests, in their order, and what the user allows in a copy of them.
#[derive(Debug, Clone)]
pub struct Manifests {
    objects: Vec<Value>,
    allowed: Vec<String>,
}

impl Manifests {
    /// Lets `kubectl` parse these files, and the files in these directories. It contacts no cluster for that.
    ///
    /// # Errors
    /// If one cannot be read, or is no manifest.
    pub fn read(paths: &[PathBuf]) -> Result<Manifests, HarnessError> {
        let mut objects = Vec::new();
        for path in paths {
            let doing = format!("read the manifests {}", path.display());
            let before = objects.len();
            for file in files(path).map_err(|why| HarnessError::new(&doing, why))? {
                objects.extend(parse(&file)?);
            }
            if objects.len() == before {
                return Err(HarnessError::new(
                    doing,
                    "there is no object; name files of YAML or JSON, or their directory",
                ));
            }
        }

        let mut seen = BTreeSet::new();
        for object in objects.iter().filter(|object| !name(object).is_empty()) {
            if !seen.insert((group(object), text(&object["kind"]), name(object))) {
                let error =
                    HarnessError::new("use the manifests", format!("they have {} twice", title(object)));
                return Err(error.advise("Name only the files of one variant of the system."));
            }
        }
        Ok(Manifests::of(objects))
    }

    pub(super) fn of(objects: Vec<Value>) -> Manifests {
        Manifests { objects, allowed: Vec::new() }
    }

    /// Sets the kinds, fields and names that a copy keeps although they may reach outside its namespace.
    #[must_use]
    pub fn allowing(self, allowed: &[String]) -> Manifests {
        Manifests { allowed: allowed.to_vec(), ..self }
    }

    pub(super) fn allowed(&self) -> &[String] {
        &self.allowed
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = &Value> {
        self.objects.iter()
    }

    /// Returns the objects that a copy has.
    fn created(&self) -> impl Iterator<Item = &Value> {
        self.objects().filter(|object| is_created(object, &self.allowed))
    }

    /// Returns the StatefulSets and Deployments that have pods.
    pub fn workloads(&self) -> Vec<Workload> {
        // A headless Service and the API are the two ways to find the other pods of a Deployment.
        let finds_peers = self
            .created()
            .any(|object| object["spec"]["clusterIP"] == "None" || object["kind"] == "RoleBinding");

        let mut workloads = Vec::new();
        for object in self.created().filter(|object| is_workload(object)) {
            let replicas = object["spec"]["replicas"].as_u64().unwrap_or(1);
            if replicas > 0 {
                workloads.push(Workload {
                    name: name(object).to_owned(),
                    replicas: u16::try_from(replicas).unwrap_or(u16::MAX),
                    ports: declared_ports(&object["spec"]["template"]["spec"]),
                    has_peers: finds_peers || object["kind"] != "Deployment",
                });
            }
        }
        workloads
    }

    /// Returns the names of the Jobs that run at once.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &str> {
        let jobs =
            self.created().filter(|object| object["apiVersion"] == "batch/v1" && object["kind"] == "Job");
        jobs.filter(|job| job["spec"]["suspend"] != true).map(name).filter(|name| !name.is_empty())
    }

    /// Returns whether a copy may lead to a workload with this name, perhaps by an operator.
    pub fn may_create(&self, workload: &str) -> bool {
        self.created().any(|object| is_custom(object) || (name(object) == workload && has_pods(object)))
    }

    /// Returns the kinds of the custom resources that a copy leaves out.
    pub fn custom_kinds_left_out(&self) -> BTreeSet<&str> {
        let left_out =
            self.objects().filter(|object| is_custom(object) && !is_created(object, &self.allowed));
        left_out.map(|object| text(&object["kind"])).collect()
    }

    /// Returns the names of the Secrets for registries.
    pub(super) fn pull_secrets(&self) -> Vec<String> {
        let secrets = self.created().filter(|object| object["type"] == "kubernetes.io/dockerconfigjson");
        secrets.map(|secret| name(secret).to_owned()).collect()
    }

    /// Returns the files that [`Manifests::read`] reads for a path.
    ///
    /// # Errors
    /// If a directory cannot be read, or must be rendered first.
    pub fn files(path: &Path) -> Result<Vec<PathBuf>, String> {
        files(path)
    }
}

/// Returns the file itself, or the manifests in a directory and below it, as `helm template --output-dir`
/// writes them.
fn files(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !fs::metadata(path).map_err(|why| why.to_string())?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    for (marker, command) in [("kustomization.yaml", "kubectl kustomize"), ("Chart.yaml", "helm template")] {
        if path.join(marker).exists() {
            return Err(format!(
                "it has a {marker}; save what `{command} {}` prints, and name that file",
                path.display()
            ));
        }
    }

    let mut entries: Vec<_> = fs::read_dir(path).map_err(|why| why.to_string())?.flatten().collect();
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    entries.sort_by_key(fs::DirEntry::file_name);

    let mut found = Vec::new();
    for entry in entries {
        let ending = entry.path().extension().unwrap_or_default().to_ascii_lowercase();
        if entry.file_type().is_ok_and(|kind| kind.is_dir())
            || ["yaml", "yml", "json"].iter().any(|known| ending == *known)
        {
            found.extend(files(&entry.path())?);
        }
    }
    Ok(found)
}

fn parse(file: &Path) -> Result<Vec<Value>, HarnessError> {
    let doing = format!("read the manifests {}", file.display());
    let source = formats::read_text(file).map_err(|why| HarnessError::new(&doing, why))?;

    // An empty local patch makes kubectl convert YAML to JSON without contacting a cluster.
    let arguments = ["patch", "--local", "--filename=-", "--type=merge", "--patch={}", "--output=json"];
    let printed = match Kubectl::default().text(&doing, &arguments, &source) {
        Err(error) if error.why.contains("no objects passed") => return Ok(Vec::new()),
        Err(error) if source.contains("{{") => {
            return Err(error.advise(
                "If it is a template of Helm, save what `helm template` prints, and name that file.",
            ));
        }
        other => other?,
    };
    let objects = serde_json::Deserializer::from_str(&printed).into_iter().collect::<Result<_, _>>();
    objects.map_err(|why| HarnessError::new(doing, format!("kubectl printed no JSON: {why}")))
}

fn has_pods(object: &Value) -> bool {
    object["kind"] == "Pod" || object["spec"]["template"].is_object()
}

/// Returns whether an object is a custom resource.
fn is_custom(object: &Value) -> bool {
    group(object).contains('.') && !group(object).ends_with("k8s.io")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_an_allowed_custom_resource_may_create_a_workload() {
        let manifests =
            Manifests::of(vec![json!({"apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster"})]);
        assert!(!manifests.may_create("db") && manifests.custom_kinds_left_out() == ["Cluster"].into());

        let manifests = manifests.allowing(&["Cluster".to_owned()]);
        assert!(manifests.may_create("db") && manifests.custom_kinds_left_out().is_empty());
    }

    #[test]
    fn the_pods_of_a_deployment_have_peers_only_if_they_can_find_them() {
        let has_peers = |kind: &str, address: &str| {
            let service = json!({"apiVersion": "v1", "kind": "Service", "spec": {"clusterIP": address}});
            Manifests::of(vec![json!({"apiVersion": "apps/v1", "kind": kind}), service]).workloads()[0]
                .has_peers
        };
        assert!(
            !has_peers("Deployment", "") && has_peers("Deployment", "None") && has_peers("StatefulSet", "")
        );
    }
}
