//! Plans and creates the objects of a run that has its own namespace.
//!
//! The objects are the namespace, a second namespace for privileged helper pods, a PriorityClass if one is
//! needed, and the *copy*: the user's manifests, rewritten so that they stay within the namespace of the run.
//! Planning only reads the cluster, so the plan can be shown or refused as a whole.

use super::confinement::{Confined, Destination};
use super::footprint::Footprint;
use super::helper_pods::HelperPods;
use super::kubectl::Kubectl;
use super::manifests::Manifests;
use super::objects::{text, title};
use super::priority::{self, Priority};
use super::volumes::{self, Storage};
use cluster::HarnessError;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The label by which a namespace enforces a Pod Security Standard.
const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

/// The objects of a run, except its helpers and its reference nodes.
pub struct Deployment {
    namespace: Value,
    /// The other objects without a namespace. The namespace of the run owns them, so Kubernetes deletes them
    /// with it.
    dependents: Vec<Value>,
    /// The Secrets with which helpers pull their image, in their namespace.
    pull_secrets: Vec<Value>,
    /// The copy of the user's manifests, with the changes, warnings and refusals to report.
    pub copy: Confined,
}

impl Deployment {
    /// Plans the namespaces and the PriorityClass of a run. `allowed` is what the user allows.
    pub fn new(pods: &HelperPods, is_privileged: bool, allowed: &[String]) -> Deployment {
        let footprint = &pods.footprint;
        let mut dependents = Vec::new();
        if is_privileged {
            dependents.push(namespace(footprint, footprint.of_helpers().namespace(), Some("privileged")));
        }

        let mut copy = Confined::default();
        match pods.priority {
            Priority::Own(value) => dependents.push(json!({
                "apiVersion": "scheduling.k8s.io/v1",
                "kind": "PriorityClass",
                "metadata": footprint.metadata(&footprint.run),
                "value": value,
                "preemptionPolicy": "Never",
            })),
            Priority::Missing => copy.refusals.push(format!(
                "the pods could preempt others, because you may not list and create priorityclasses (--allow {})",
                priority::ALLOWANCE
            )),
            Priority::Default | Priority::Existing(_) => {}
        }

        // Without the label, the default of the cluster holds. A cluster that forbids helpers may also forbid
        // the label.
        let standard = if is_privileged && allowed.is_empty() { Some("baseline") } else { None };
        Deployment {
            namespace: namespace(footprint, &footprint.run, standard),
            dependents,
            pull_secrets: Vec::new(),
            copy,
        }
    }

    /// Adds a copy of the manifests. `replicas` overrides the number of pods of the workloads that it names.
    ///
    /// # Errors
    /// If the cluster does not list its kinds or its Services.
    pub fn add(
        &mut self,
        pods: &HelperPods,
        manifests: &Manifests,
        replicas: BTreeMap<String, usize>,
    ) -> Result<(), HarnessError> {
        let kubectl = &pods.footprint.kubectl;
        let run = &pods.footprint.run;
        let destination = Destination {
            namespace: run.clone(),
            of_cluster: kinds_of_cluster(kubectl)?,
            services: services(kubectl)?,
            replicas,
        };
        let mut copy = Confined::of(manifests, &destination);
        copy.refusals.append(&mut self.copy.refusals);
        check_claims(&mut copy, kubectl, manifests.allowed());

        if let Some(class) = pods.priority.class(run) {
            copy.set_priority_class(class);
            copy.changes
                .push(format!("the pods get the PriorityClass {class}, with which they preempt no others"));
        }
        if !copy.meets_baseline()
            && let Some(labels) = self.namespace["metadata"]["labels"].as_object_mut()
        {
            labels.remove(ENFORCE);
        }

        // Helpers in the second namespace need their own copies of the pull secrets.
        if self.dependents.iter().any(|object| object["kind"] == "Namespace") {
            let secrets = copy.objects.iter().filter(|object| object["kind"] == "Secret");
            let needed = secrets
                .filter(|secret| pods.pull_secrets.iter().any(|name| secret["metadata"]["name"] == *name));
            self.pull_secrets = needed.cloned().collect();
            for secret in &mut self.pull_secrets {
                secret["metadata"]["namespace"] = pods.footprint.of_helpers().namespace().into();
            }
        }
        self.copy = copy;
        Ok(())
    }

    /// Returns the error if the objects must not be created.
    pub fn refusal(&self) -> Option<HarnessError> {
        let why = match &self.copy.refusals[..] {
            [] => return None,
            [one] => one.clone(),
            all => format!("there are {} reasons\n  * {}", all.len(), all.join("\n  * ")),
        };
        Some(HarnessError::new("deploy the system without touching what others own", why).advise(
            "Change that, accept it with the option in parentheses, or deploy the system yourself and test it with --namespace NAME \
             (docs/reference/kubernetes.md).",
        ))
    }

    /// Returns the titles of all objects.
    pub fn titles(&self) -> Vec<String> {
        let secrets = self.pull_secrets.iter().map(|secret| format!("{}, for the helpers", title(secret)));
        [&self.namespace]
            .into_iter()
            .chain(&self.dependents)
            .chain(&self.copy.objects)
            .map(title_with_standard)
            .chain(secrets)
            .collect()
    }

    /// Warns of all differences from the manifests, and creates the objects.
    ///
    /// # Errors
    /// If they are refused here or by the cluster.
    pub fn create(mut self, pods: &HelperPods) -> Result<(), HarnessError> {
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }

        let Confined { objects, changes, left_out, warnings, .. } = self.copy;
        for note in &left_out {
            tracing::warn!("the run leaves out {note}");
        }
        for note in changes.iter().chain(&warnings) {
            tracing::warn!("{note}");
        }

        let footprint = &pods.footprint;
        let unchecked = ["create", "--validate=false", "--filename=-"];
        let doing = format!("create the {}", footprint.kubectl.place());
        let created = footprint.kubectl.json(&doing, &unchecked, &self.namespace.to_string())?;

        let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": footprint.run, "uid": created["metadata"]["uid"]});
        for object in &mut self.dependents {
            object["metadata"]["ownerReferences"] = json!([owner]);
        }

        // Separate calls, since kubectl goes on after an error: no pod may be created without its class.
        create_all(&footprint.kubectl, &doing, &unchecked, self.dependents)?;
        create_all(&footprint.of_helpers(), "apply the manifests", &unchecked, self.pull_secrets)?;
        create_all(&footprint.kubectl, "apply the manifests", &["create", "--filename=-"], objects)
    }
}

/// Returns a namespace of a run, which may enforce a Pod Security Standard.
fn namespace(footprint: &Footprint, name: &str, standard: Option<&str>) -> Value {
    let mut namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": footprint.metadata(name)});
    if let Some(standard) = standard {
        namespace["metadata"]["labels"][ENFORCE] = standard.into();
    }
    namespace
}

fn title_with_standard(object: &Value) -> String {
    match object["metadata"]["labels"][ENFORCE].as_str() {
        Some(standard) => format!("{}, with the Pod Security Standard {standard}", title(object)),
        None => title(object),
    }
}

/// Passes these objects to one call of kubectl, unless there are none.
fn create_all(
    kubectl: &Kubectl,
    doing: &str,
    arguments: &[&str],
    items: Vec<Value>,
) -> Result<(), HarnessError> {
    if !items.is_empty() {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        kubectl.text(doing, arguments, &list.to_string())?;
    }
    Ok(())
}

/// Returns the groups and the kinds of objects that have no namespace.
fn kinds_of_cluster(kubectl: &Kubectl) -> Result<BTreeSet<(String, String)>, HarnessError> {
    // With a broken extension of the API, the command fails after it has printed all other kinds.
    let table = kubectl
        .printed("list the kinds of the cluster", &["api-resources", "--namespaced=false", "--no-headers"])?;

    let mut kinds = BTreeSet::new();
    for line in table.lines() {
        if let [.., version, _namespaced, kind] = line.split_whitespace().collect::<Vec<_>>()[..] {
            let (group, _) = version.split_once('/').unwrap_or_default();
            kinds.insert((group.to_owned(), kind.to_owned()));
        }
    }
    Ok(kinds)
}

/// Returns the Services of all namespaces, as `name.namespace`.
fn services(kubectl: &Kubectl) -> Result<BTreeSet<String>, HarnessError> {
    let names = "--output=jsonpath={range .items[*]}{.metadata.name}.{.metadata.namespace} {end}";
    let all = kubectl.text(
        "list the Services of the cluster",
        &["get", "services", "--all-namespaces", names],
        "",
    )?;
    Ok(all.split_whitespace().map(str::to_owned).collect())
}

/// Refuses the claims that could bind an existing volume, and warns of volumes that would stay.
fn check_claims(copy: &mut Confined, kubectl: &Kubectl, allowed: &[String]) {
    if copy.claims().next().is_none() {
        return;
    }
    let storage = Storage::of(kubectl);
    let mut refusals = Vec::new();
    let mut warnings = BTreeSet::new();

    for (object, claim) in copy.claims() {
        // The rules have refused a claim that names its volume, or the user has allowed it.
        let may_bind_existing =
            text(&claim["spec"]["volumeName"]).is_empty() && !volumes::are_prepared_allowed(allowed);
        if may_bind_existing && let Some(danger) = volumes::danger(&storage, claim) {
            refusals.push(format!("{object}: its claim {danger} (--allow {})", volumes::ALLOWANCE));
        }
        if let Ok(storage) = &storage
            && let Some(warning) = storage.retention(claim)
        {
            warnings.insert(warning);
        }
    }

    refusals.dedup();
    copy.refusals.append(&mut refusals);
    copy.warnings.extend(warnings);
}
