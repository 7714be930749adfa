//! Finds the workloads, such as StatefulSets and Deployments, that run in a namespace. Each workload becomes
//! a role: a group of nodes that run the same program.

use super::kubectl::Kubectl;
use super::objects::{Owner, Pod, declared_ports, list};
use crate::run_id::LABEL;
use cluster::HarnessError;
use std::collections::BTreeMap;

/// What a definition needs to know about a workload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Workload {
    /// Its name.
    pub name: String,
    /// The number of its pods.
    pub replicas: u16,
    /// The TCP ports that they declare.
    pub ports: Vec<u16>,
    /// Whether they may connect to each other. Those of a stateless tier do not.
    pub has_peers: bool,
}

/// Returns the workloads that have pods in a namespace: all, or those whose pods have these labels.
///
/// # Errors
/// If there are none, two have the same name, or the selector leaves out some pods of one.
pub fn running_workloads(kubectl: &Kubectl, selector: Option<&str>) -> Result<Vec<Workload>, HarnessError> {
    let doing = format!("find the pods in {}", kubectl.place());
    // A headless Service lets the pods of a Deployment find each other.
    let may_have_headless = match kubectl.items("services") {
        Ok(services) => services.iter().any(|service| service["spec"]["clusterIP"] == "None"),
        Err(_) => true,
    };

    let all = find(kubectl, &doing, "", may_have_headless)?;
    let selected = match selector {
        Some(selector) => find(kubectl, &doing, selector, may_have_headless)?,
        None => all.clone(),
    };
    for (owner, Workload { replicas, .. }) in &selected {
        if let Some(other) = all.keys().find(|other| other.name == owner.name && *other != owner) {
            let why = format!("{owner} and {other} would be the same role");
            return Err(HarnessError::new(doing, why).advise("Rename one of them."));
        }
        // Replacements and rollouts concern all pods of a workload.
        if let Some(whole) = all.get(owner).filter(|whole| whole.replicas > *replicas) {
            let why =
                format!("the selector matches only {replicas} of the {} pods of {owner}", whole.replicas);
            return Err(HarnessError::new(doing, why).advise("Use labels that all its pods have."));
        }
    }

    if selected.is_empty() {
        let why = match selector {
            Some(labels) => format!("none has the labels {labels}"),
            None => "there are none".to_owned(),
        };
        return Err(HarnessError::new(doing, why).advise(
            "Check the context and the namespace; `kubectl get pods --show-labels` lists the pods.",
        ));
    }
    Ok(selected.into_values().collect())
}

/// Returns the workloads of the pods that a selector matches, apart from Jobs and the pods of runs.
fn find(
    kubectl: &Kubectl,
    doing: &str,
    selector: &str,
    may_have_headless: bool,
) -> Result<BTreeMap<Owner, Workload>, HarnessError> {
    let pods = kubectl.json(doing, &["get", "pods", &format!("--selector={selector}")], "")?;
    let mut found = BTreeMap::new();
    for object in list(&pods["items"]).filter(|pod| pod["metadata"]["labels"][LABEL].is_null()) {
        let pod = Pod::of(object);
        if !pod.stays() || pod.owner.kind == "Job" {
            continue;
        }

        let name = pod.owner.name.clone();
        let ports = declared_ports(&object["spec"]);
        let has_peers = may_have_headless || pod.owner.kind != "Deployment";
        let workload = found.entry(pod.owner).or_insert(Workload { name, replicas: 0, ports, has_peers });
        workload.replicas += 1;
    }
    Ok(found)
}
