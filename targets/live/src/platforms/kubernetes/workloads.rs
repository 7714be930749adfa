//! Workloads, such as StatefulSets and Deployments. Each is a role.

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
    let services = kubectl.items("services");
    let is_headless = services.map_or(true, |all| all.iter().any(|it| it["spec"]["clusterIP"] == "None"));
    let workloads = |selector: &str| {
        let pods = kubectl.json(&doing, &["get", "pods", &format!("--selector={selector}")], "")?;
        let mut found = BTreeMap::<Owner, Workload>::new();
        for object in list(&pods["items"]).filter(|pod| pod["metadata"]["labels"][LABEL].is_null()) {
            let pod = Pod::of(object);
            if pod.stays() && pod.owner.kind != "Job" {
                let name = pod.owner.name.clone();
                let ports = declared_ports(&object["spec"]);
                let has_peers = is_headless || pod.owner.kind != "Deployment";
                found
                    .entry(pod.owner)
                    .or_insert(Workload { name, replicas: 0, ports, has_peers })
                    .replicas += 1;
            }
        }
        Ok::<_, HarnessError>(found)
    };

    let all = workloads("")?;
    let selected = selector.map_or_else(|| Ok(all.clone()), workloads)?;
    let refused = |why: String, advice: &str| Err(HarnessError::new(&doing, why).advise(advice));
    for (owner, Workload { replicas, .. }) in &selected {
        if let Some(other) = all.keys().find(|other| other.name == owner.name && *other != owner) {
            return refused(format!("{owner} and {other} would be the same role"), "Rename one of them.");
        }
        // Replacements and rollouts concern all pods of a workload.
        if let Some(whole) = all.get(owner).filter(|whole| whole.replicas > *replicas) {
            let why =
                format!("the selector matches only {replicas} of the {} pods of {owner}", whole.replicas);
            return refused(why, "Use labels that all its pods have.");
        }
    }

    if selected.is_empty() {
        let why = selector.map_or("there are none".to_owned(), |it| format!("none has the labels {it}"));
        return refused(
            why,
            "Check the context and the namespace; `kubectl get pods --show-labels` lists the pods.",
        );
    }
    Ok(selected.into_values().collect())
}
