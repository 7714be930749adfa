//! What a run with a namespace of its own creates. It is planned without changing the cluster, so that it can
//! be shown or refused as a whole.

use super::confinement::{Confined, Destination};
use super::helper_pods::HelperPods;
use super::kubectl::Kubectl;
use super::manifests::Manifests;
use super::objects::{text, title};
use super::priority::{self, Priority};
use super::volumes::{self, Storage};
use cluster::HarnessError;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

/// The objects of a run, except its helpers and its reference nodes.
pub struct Deployment {
    namespace: Value,
    /// The other objects without a namespace. The namespace of the run owns them, so Kubernetes deletes them
    /// with it.
    dependents: Vec<Value>,
    /// The Secrets with which helpers pull their image, in their namespace.
    pull_secrets: Vec<Value>,
    pub copy: Confined,
}

impl Deployment {
    /// Plans the namespaces and the PriorityClass of a run. `allowed` is what the user allows.
    pub fn new(pods: &HelperPods, is_privileged: bool, allowed: &[String]) -> Deployment {
        let footprint = &pods.footprint;
        let namespace = |name: &str, standard: Option<&str>| {
            let mut namespace =
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": footprint.metadata(name)});
            for standard in standard {
                namespace["metadata"]["labels"][ENFORCE] = standard.into();
            }
            namespace
        };

        let mut dependents = Vec::from_iter(
            is_privileged.then(|| namespace(footprint.of_helpers().namespace(), Some("privileged"))),
        );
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
            namespace: namespace(&footprint.run, standard),
            dependents,
            pull_secrets: Vec::new(),
            copy,
        }
    }

    /// Adds a copy of manifests, in which some workloads have these numbers of pods.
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
        if !copy.meets_baseline() {
            self.namespace["metadata"]["labels"].as_object_mut().map(|labels| labels.remove(ENFORCE));
        }

        if self.dependents.iter().any(|object| object["kind"] == "Namespace") {
            let is_needed = |it: &&Value| {
                it["kind"] == "Secret" && pods.pull_secrets.iter().any(|name| it["metadata"]["name"] == *name)
            };
            self.pull_secrets = copy.objects.iter().filter(is_needed).cloned().collect();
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
             (docs/guides/pods.md).",
        ))
    }

    /// Returns the titles of all objects.
    pub fn titles(&self) -> Vec<String> {
        let describe = |object: &Value| match object["metadata"]["labels"][ENFORCE].as_str() {
            Some(standard) => format!("{}, with the Pod Security Standard {standard}", title(object)),
            None => title(object),
        };
        let secrets = self.pull_secrets.iter().map(|secret| format!("{}, for the helpers", title(secret)));
        [&self.namespace]
            .into_iter()
            .chain(&self.dependents)
            .chain(&self.copy.objects)
            .map(describe)
            .chain(secrets)
            .collect()
    }

    /// Warns of all differences from the manifests, and creates the objects.
    ///
    /// # Errors
    /// If they are refused here or by the cluster.
    pub fn create(mut self, pods: &HelperPods) -> Result<(), HarnessError> {
        self.refusal().map_or(Ok(()), Err)?;
        let Confined { objects, changes, left_out, warnings, .. } = self.copy;
        for note in left_out.iter() {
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
        for object in self.dependents.iter_mut() {
            object["metadata"]["ownerReferences"] = json!([owner]);
        }
        let create =
            |kubectl: &Kubectl, doing: &str, arguments: &[&str], items: Vec<Value>| match items.is_empty() {
                true => Ok(()),
                false => kubectl
                    .text(
                        doing,
                        arguments,
                        &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
                    )
                    .map(drop),
            };

        // Separate calls, since kubectl goes on after an error: no pod may be created without its class.
        create(&footprint.kubectl, &doing, &unchecked, self.dependents)?;
        create(&footprint.of_helpers(), "apply the manifests", &unchecked, self.pull_secrets)?;
        create(&footprint.kubectl, "apply the manifests", &["create", "--filename=-"], objects)
    }
}

/// Returns the groups and the kinds of objects that have no namespace.
fn kinds_of_cluster(kubectl: &Kubectl) -> Result<BTreeSet<(String, String)>, HarnessError> {
    // With a broken extension of the API, the command fails after it has printed all other kinds.
    let table = kubectl
        .printed("list the kinds of the cluster", &["api-resources", "--namespaced=false", "--no-headers"])?;
    let kind = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [.., version, _, kind] => {
            Some((version.split_once('/').unwrap_or_default().0.to_owned(), kind.to_owned()))
        }
        _ => None,
    };
    Ok(table.lines().filter_map(kind).collect())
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
        let is_open = text(&claim["spec"]["volumeName"]).is_empty()
            && !allowed.iter().any(|it| it == volumes::ALLOWANCE);
        let danger = storage.as_ref().map_or_else(|why| Some(why.clone()), |storage| storage.danger(claim));
        refusals.extend(
            danger
                .filter(|_| is_open)
                .map(|it| format!("{object}: its claim {it} (--allow {})", volumes::ALLOWANCE)),
        );
        warnings.extend(storage.as_ref().ok().and_then(|storage| storage.retention(claim)));
    }

    refusals.dedup();
    copy.refusals.append(&mut refusals);
    copy.warnings.extend(warnings);
}
