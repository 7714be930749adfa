//! Reads the manifests of the user, and confines them to the namespace of a run.

use super::kubectl::Kubectl;
use super::objects::{declared_ports, list, name, text};
use super::workloads::Workload;
use cluster::HarnessError;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The kinds that are left out, because they would take traffic from outside, change the number of nodes, or name another namespace.
const LEFT_OUT: [&str; 10] = [
    "Namespace",
    "Ingress",
    "IngressRoute",
    "Route",
    "Gateway",
    "HTTPRoute",
    "GRPCRoute",
    "VirtualService",
    "HorizontalPodAutoscaler",
    "ScaledObject",
];

/// The fields of a Service that claim an address or a port outside of its namespace.
const CLAIMS: [&str; 8] = [
    "externalIPs",
    "loadBalancerIP",
    "loadBalancerClass",
    "loadBalancerSourceRanges",
    "allocateLoadBalancerNodePorts",
    "externalTrafficPolicy",
    "healthCheckNodePort",
    "clusterIPs",
];

/// The kinds of volumes that name a disk or a share outside of the cluster.
const SHARED_STORAGE: &str = "nfs iscsi fc cephfs rbd glusterfs cinder awsElasticBlockStore gcePersistentDisk azureDisk azureFile portworxVolume vsphereVolume";

/// The objects of some manifests, in their order.
#[derive(Debug, Clone)]
pub struct Manifests(Vec<Value>);

impl Manifests {
    /// Lets `kubectl` parse these files, and the files in these directories. It contacts no cluster for that.
    ///
    /// # Errors
    /// If one cannot be read, or is no manifest.
    pub fn read(paths: &[PathBuf]) -> Result<Manifests, HarnessError> {
        let mut objects = Vec::new();
        for path in paths {
            let (doing, before) = (format!("read the manifests {}", path.display()), objects.len());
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
        if let Some(twice) =
            objects.iter().find(|it| !name(it).is_empty() && !seen.insert((text(&it["kind"]), name(it))))
        {
            let error =
                HarnessError::new("use the manifests", format!("they have {} twice", titles(&[twice])));
            return Err(error.advise("Name only the files of one variant of the system."));
        }
        Ok(Manifests(objects))
    }

    /// Returns the StatefulSets and Deployments that have pods.
    pub fn workloads(&self) -> Vec<Workload> {
        let workload = |object: &Value| Workload {
            name: name(object).to_owned(),
            replicas: object["spec"]["replicas"]
                .as_u64()
                .map_or(1, |count| u16::try_from(count).unwrap_or(u16::MAX)),
            ports: declared_ports(&object["spec"]["template"]["spec"]),
        };
        self.0
            .iter()
            .filter(|object| is_workload(object) && !is_left_out(object))
            .map(workload)
            .filter(|it| it.replicas > 0)
            .collect()
    }

    /// Returns the names of the Jobs that run at once.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &str> {
        let runs = |it: &&Value| {
            it["apiVersion"] == "batch/v1" && it["kind"] == "Job" && it["spec"]["suspend"] != true
        };
        self.0.iter().filter(runs).filter(|job| !is_left_out(job)).map(name).filter(|name| !name.is_empty())
    }

    /// Returns whether they may lead to a workload with this name, perhaps by an operator.
    pub fn may_create(&self, workload: &str) -> bool {
        let is_custom = |object: &Value| {
            text(&object["apiVersion"])
                .split_once('/')
                .is_some_and(|(group, _)| group.contains('.') && !group.ends_with("k8s.io"))
        };
        let has_pods = |object: &Value| object["kind"] == "Pod" || object["spec"]["template"].is_object();
        self.0.iter().any(|object| is_custom(object) || name(object) == workload && has_pods(object))
    }

    /// Returns the names of the Secrets for registries.
    pub(super) fn pull_secrets(&self) -> Vec<String> {
        let secrets = self.0.iter().filter(|object| object["type"] == "kubernetes.io/dockerconfigjson");
        secrets.map(|secret| name(secret).to_owned()).collect()
    }

    /// Returns them for this namespace, and a sentence for each change that is not obvious. `of_cluster` are the kinds that have no
    /// namespace, and `replicas` returns the number of pods that a workload must have.
    ///
    /// # Errors
    /// If they would affect more than that namespace.
    pub(super) fn confined(
        &self,
        namespace: &str,
        of_cluster: &BTreeSet<&str>,
        replicas: impl Fn(&str) -> Option<usize>,
    ) -> Result<(Value, Vec<String>), String> {
        let (left_out, kept): (Vec<&Value>, Vec<&Value>) =
            self.0.iter().partition(|object| is_left_out(object));
        let global =
            Vec::from_iter(kept.iter().copied().filter(|object| of_cluster.contains(text(&object["kind"]))));
        if !global.is_empty() {
            return Err(format!("{} would be installed for the whole cluster", titles(&global)));
        }
        let bound = Vec::from_iter(kept.iter().copied().filter(|object| names_volume(object)));
        if !bound.is_empty() {
            return Err(format!(
                "{} would take an existing volume, whose data the run might change or delete",
                titles(&bound)
            ));
        }
        let namespaces =
            BTreeSet::from_iter(kept.iter().filter_map(|object| object["metadata"]["namespace"].as_str()));
        if namespaces.len() > 1 {
            return Err(format!(
                "they are for several namespaces ({}), and a run has one",
                Vec::from_iter(namespaces).join(", ")
            ));
        }

        let of_kind = |kind: &str| {
            Vec::from_iter(kept.iter().filter(|object| object["kind"] == kind).map(|it| name(it)))
        };
        let (services, accounts) = (of_kind("Service"), of_kind("ServiceAccount"));
        let mut notes = BTreeSet::from_iter(
            (!left_out.is_empty()).then(|| format!("the run leaves out {}", titles(&left_out))),
        );
        let mut objects = Vec::from_iter(kept.iter().copied().cloned());
        for object in &mut objects {
            let title = titles(&[object]);
            let old = object["metadata"]["namespace"].as_str().unwrap_or("default").to_owned();
            move_to(object, namespace, &accounts);
            notes.extend(
                keep_inside(object).map(|kind| format!("{title} gets the type ClusterIP in place of {kind}")),
            );
            redirect(object, &services, (&old, namespace), &mut notes);

            let written = object["spec"]["replicas"].as_u64().unwrap_or(1);
            if let Some(count) =
                replicas(name(object)).filter(|count| is_workload(object) && *count as u64 != written)
            {
                notes.insert(format!("{title} gets the {count} replicas of its role in place of {written}"));
                object["spec"]["replicas"] = count.into();
            }
            if volumes(object).any(|volume| volume["hostPath"].is_object()) {
                notes.insert(format!(
                    "{title} mounts a directory of its machine (hostPath), whose files outlast the run"
                ));
            }
        }
        Ok((json!({"apiVersion": "v1", "kind": "List", "items": objects}), Vec::from_iter(notes)))
    }
}

/// Returns the file itself, or the manifests in a directory and below it, as `helm template --output-dir` writes them.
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

    let mut entries = Vec::from_iter(fs::read_dir(path).map_err(|why| why.to_string())?.flatten());
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    entries.sort_by_key(fs::DirEntry::file_name);

    let mut found = Vec::new();
    for entry in entries {
        let ending = entry.path().extension().unwrap_or_default().to_ascii_lowercase();
        if entry.file_type().is_ok_and(|kind| kind.is_dir())
            || ["yaml", "yml", "json"].iter().any(|it| ending == *it)
        {
            found.extend(files(&entry.path())?);
        }
    }
    Ok(found)
}

fn parse(file: &Path) -> Result<Vec<Value>, HarnessError> {
    let doing = format!("read the manifests {}", file.display());
    let source = history::formats::read_text(file).map_err(|why| HarnessError::new(&doing, why))?;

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

fn is_workload(object: &Value) -> bool {
    object["apiVersion"] == "apps/v1" && ["StatefulSet", "Deployment"].contains(&text(&object["kind"]))
}

/// `helm template` also prints the hooks for tests, upgrades and deletions.
fn is_left_out(object: &Value) -> bool {
    let hook = object["metadata"]["annotations"]["helm.sh/hook"].as_str();
    LEFT_OUT.contains(&text(&object["kind"])) || hook.is_some_and(|hook| !hook.contains("install"))
}

/// Returns the volumes of a Pod, or of the pods of a workload, a Job or a CronJob.
fn volumes(object: &Value) -> impl Iterator<Item = &Value> {
    let places =
        ["/spec/volumes", "/spec/template/spec/volumes", "/spec/jobTemplate/spec/template/spec/volumes"];
    places.into_iter().filter_map(|place| object.pointer(place)).flat_map(list)
}

/// Returns whether an object would write to storage that exists before the run.
fn names_volume(object: &Value) -> bool {
    let own = Some(object).filter(|object| object["kind"] == "PersistentVolumeClaim");
    let mut claims = list(&object["spec"]["volumeClaimTemplates"]).chain(own).map(|claim| &claim["spec"]);
    let is_shared = |volume: &Value| {
        SHARED_STORAGE.split(' ').any(|kind| volume[kind].is_object() && volume[kind]["readOnly"] != true)
    };
    claims.any(|claim| !text(&claim["volumeName"]).is_empty() || claim["selector"].is_object())
        || volumes(object).any(is_shared)
}

fn titles(objects: &[&Value]) -> String {
    Vec::from_iter(objects.iter().map(|object| format!("{} {}", text(&object["kind"]), name(object))))
        .join(", ")
}

/// Moves an object into a namespace, and the references of a RoleBinding to these service accounts too.
fn move_to(object: &mut Value, namespace: &str, accounts: &[&str]) {
    object["metadata"]["namespace"] = namespace.into();

    for subject in object.get_mut("subjects").and_then(Value::as_array_mut).into_iter().flatten() {
        let name = text(&subject["name"]);
        if subject["kind"] == "ServiceAccount" && (name == "default" || accounts.contains(&name)) {
            subject["namespace"] = namespace.into();
        }
    }
}

/// Removes from a Service what would expose it, or collide with a deployed copy. Returns its old type if that has changed.
fn keep_inside(object: &mut Value) -> Option<String> {
    let is_service = object["kind"] == "Service" && object["apiVersion"] == "v1";
    if let Some(annotations) = object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        annotations.retain(|key, _| !key.starts_with("external-dns."));
    }
    let spec = object.get_mut("spec").filter(|_| is_service)?.as_object_mut()?;

    spec.retain(|key, value| !CLAIMS.contains(&&**key) && (key != "clusterIP" || value == "None"));
    let ports = spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten();
    ports.filter_map(Value::as_object_mut).for_each(|port| drop(port.remove("nodePort")));

    let kind = spec.get_mut("type").filter(|kind| ["NodePort", "LoadBalancer"].contains(&text(kind)))?;
    Some(text(&std::mem::replace(kind, "ClusterIP".into())).to_owned())
}

/// Makes names such as `db.prod.svc` those of the run's own Services, and gives variables with the old namespace the new one. Otherwise
/// its pods would join or change the deployed system.
fn redirect(
    value: &mut Value,
    services: &[&str],
    (old, namespace): (&str, &str),
    notes: &mut BTreeSet<String>,
) {
    if text(&value["name"]).to_ascii_uppercase().contains("NAMESPACE") && value["value"] == old {
        notes.insert(format!(
            "the variable {} gets the namespace of the run in place of {old}",
            text(&value["name"])
        ));
        value["value"] = namespace.into();
    }

    match value {
        Value::Array(parts) => {
            parts.iter_mut().for_each(|part| redirect(part, services, (old, namespace), notes))
        }
        Value::Object(parts) => {
            parts.values_mut().for_each(|part| redirect(part, services, (old, namespace), notes))
        }
        Value::String(whole) if whole.contains(".svc") => {
            let is_of_label = |c: char| c.is_ascii_alphanumeric() || c == '-';
            let mut labels = Vec::from_iter(whole.split('.'));
            for at in 1..labels.len() - 1 {
                let service = labels[at - 1].rsplit(|c| !is_of_label(c)).next().unwrap_or_default();
                let is_name = labels[at].chars().all(is_of_label)
                    && labels[at + 1].split(|c| !is_of_label(c)).next() == Some("svc");
                if is_name && services.contains(&service) {
                    notes.insert(format!(
                        "the name {service}.{}.svc is changed to that of the run's own Service",
                        labels[at]
                    ));
                    labels[at] = namespace;
                } else if is_name && labels[at] == old && service != "kubernetes" {
                    notes.insert(format!("{service}.{old}.svc is no Service of the manifests, so the run may use the deployed one"));
                }
            }
            *whole = labels.join(".");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(kind: &str, name: &str, spec: &Value) -> Value {
        let version = if kind == "Deployment" { "apps/v1" } else { "v1" };
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "prod"}, "spec": spec})
    }

    fn confined(objects: Vec<Value>) -> Result<(Value, Vec<String>), String> {
        Manifests(objects)
            .confined("own", &["ClusterRole", "Namespace"].into(), |name| (name == "web").then_some(3))
    }

    #[test]
    fn nothing_of_a_copy_leads_to_the_deployed_system_or_from_outside() {
        let peers = "a=http://db-0.db.prod.svc.cluster.local:1,db.prod.svc my-db.prod.svc db.$(NS).svc db.prod.svcs kubernetes.default.svc";
        let exposed = json!({"type": "NodePort", "clusterIP": "10.0.0.1", "externalIPs": ["192.0.2.1"], "ports": [{"port": 1, "nodePort": 2}]});
        let (all, notes) = confined(vec![
            object("Namespace", "prod", &json!({})),
            object("Ingress", "shop", &json!({})),
            object("Service", "db", &json!({"clusterIP": "None"})),
            object("Service", "web", &exposed),
            object(
                "Deployment",
                "web",
                &json!({"args": [peers], "env": [{"name": "POD_NAMESPACE", "value": "prod"}]}),
            ),
        ])
        .unwrap();

        let specs = Vec::from_iter(list(&all["items"]).map(|object| &object["spec"]));
        let peers = "a=http://db-0.db.own.svc.cluster.local:1,db.own.svc my-db.prod.svc db.$(NS).svc db.prod.svcs kubernetes.default.svc";
        assert_eq!(
            json!(specs),
            json!([{"clusterIP": "None"}, {"type": "ClusterIP", "ports": [{"port": 1}]}, {"args": [peers], "env": [{"name": "POD_NAMESPACE", "value": "own"}], "replicas": 3}])
        );
        assert!(list(&all["items"]).all(|object| object["metadata"]["namespace"] == "own"));
        assert_eq!(notes.len(), 6, "{notes:?}");
    }

    #[test]
    fn what_does_not_fit_into_one_namespace_is_refused() {
        let why = confined(vec![object("ClusterRole", "reader", &json!({}))]).unwrap_err();
        assert_eq!(why, "ClusterRole reader would be installed for the whole cluster");

        for (kind, spec) in [
            ("PersistentVolumeClaim", json!({"volumeName": "of-prod"})),
            ("PersistentVolumeClaim", json!({"selector": {"matchLabels": {"app": "db"}}})),
            ("Pod", json!({"volumes": [{"nfs": {"server": "files", "path": "/db"}}]})),
        ] {
            assert!(
                confined(vec![object(kind, "data", &spec)])
                    .unwrap_err()
                    .contains("data would take an existing volume")
            );
        }

        let mut other = object("Service", "a", &json!({}));
        other["metadata"]["namespace"] = "kube-system".into();
        assert!(
            confined(vec![other, object("Service", "b", &json!({}))])
                .unwrap_err()
                .contains("kube-system, prod")
        );
    }

    #[test]
    fn any_text_is_redirected_without_other_changes() {
        let (mut rng, parts) = (history::Rng::new(1), ["db", ".", "svc", ".svc", "é", "-", "own", " "]);
        for _ in 0..2000 {
            let whole: String = (0..rng.below(8)).map(|_| *rng.pick(&parts).unwrap()).collect();
            let (mut value, mut notes) = (json!(whole), BTreeSet::new());
            redirect(&mut value, &["db"], ("prod", "own"), &mut notes);
            assert!(
                if notes.is_empty() { value == whole } else { text(&value).contains("db.own.svc") },
                "{whole}"
            );
        }
    }
}
