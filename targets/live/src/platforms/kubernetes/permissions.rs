//! Finds out, without changing anything, what a run may do in a cluster.
//!
//! Rights are checked with `kubectl auth can-i`. A missing required right is an error, and a missing optional
//! right disables one feature. In an existing namespace, a server-side dry run shows whether the cluster
//! admits a privileged helper pod.

use super::helper_pods::{HelperPods, LIMITS_REQUIRED};
use super::kubectl::may_not;
use cluster::HarnessError;

/// What every run does, as arguments of `kubectl auth can-i`.
const ALWAYS: [&str; 7] = [
    "list pods",
    "watch pods",
    "get pods",
    "create pods",
    "delete pods",
    "create pods --subresource=exec",
    "list services",
];
/// The further rights of a run that creates its own namespace.
const FOR_OWN_NAMESPACE: [&str; 2] = ["create namespaces", "delete namespaces"];

/// The optional features of a run, each with the rights that it needs.
const OPTIONAL: [(&str, &[&str]); 5] = [
    ("logs", &["get pods --subresource=log"]),
    ("events", &["list events"]),
    ("pod:evict", &["create pods --subresource=eviction"]),
    ("pod:rollout", &["patch statefulsets.apps", "patch deployments.apps"]),
    (
        "pod:scale",
        &[
            "patch statefulsets.apps",
            "patch deployments.apps",
            "list statefulsets.apps",
            "list deployments.apps",
        ],
    ),
];

/// What a run cannot do.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Why it has no privileged helpers.
    pub helpers: Option<String>,
    /// What else it lacks, each with the reason.
    pub others: Vec<(&'static str, String)>,
}

/// Asks the cluster what the user may do. With `is_unprivileged`, the user wants no helpers.
///
/// # Errors
/// If the cluster cannot be reached, or no run is possible.
pub fn examine(pods: &HelperPods, is_unprivileged: bool) -> Result<Limits, HarnessError> {
    let kubectl = &pods.footprint.kubectl;
    let owns_namespace = pods.footprint.owns_namespace();
    let required = [&ALWAYS[..], if owns_namespace { &FOR_OWN_NAMESPACE } else { &[] }].concat();

    // An administrator has the right `* *`, which saves the check of each single right.
    let mut rights =
        [required.clone(), OPTIONAL.iter().flat_map(|(_, rights)| rights.iter().copied()).collect()].concat();
    rights.sort_unstable();
    rights.dedup();
    let missing = if kubectl.missing_rights(&["* *"])?.is_empty() {
        Vec::new()
    } else {
        kubectl.missing_rights(&rights)?
    };

    if let Some(why) = lacks(&required, &missing) {
        if owns_namespace {
            let context = kubectl.context().unwrap_or("of this pod");
            let error = HarnessError::new(format!("use a new namespace in the context {context}"), why);
            return Err(error.advise(
                "Get the ClusterRole in docs/reference/kubernetes.md, or test pods that run already with \
                 --namespace NAME.",
            ));
        }
        return Err(HarnessError::new(format!("use {}", kubectl.place()), why)
            .advise("Get the Role in docs/reference/kubernetes.md."));
    }

    let helpers = if is_unprivileged {
        Some("it needs a privileged helper pod, which --unprivileged rules out".to_owned())
    } else if owns_namespace {
        // The second namespace of the run permits them by its label.
        None
    } else {
        refusal_of_helper(pods)
    };
    Ok(Limits {
        helpers,
        others: OPTIONAL
            .iter()
            .filter_map(|(what, rights)| Some((*what, lacks(rights, &missing)?)))
            .collect(),
    })
}

/// Returns the sentence that the user lacks some of the `needed` rights, if any of them is `missing`.
fn lacks(needed: &[&str], missing: &[&str]) -> Option<String> {
    let lacking: Vec<_> = needed.iter().copied().filter(|right| missing.contains(right)).collect();
    if lacking.is_empty() { None } else { Some(may_not(&lacking)) }
}

/// Returns why the cluster refuses a privileged helper pod in a dry run; `None` if it admits the pod.
fn refusal_of_helper(pods: &HelperPods) -> Option<String> {
    let arguments = ["create", "--dry-run=server", "--validate=false", "--filename=-"];
    let error = pods
        .footprint
        .kubectl
        .text("try a helper", &arguments, &pods.manifest(Some("any")).to_string())
        .err();
    let error = error.filter(|error| !error.why.contains(LIMITS_REQUIRED))?;

    let standard = error.why.split_once("violates PodSecurity ").and_then(|(_, rest)| rest.split('"').nth(1));
    Some(match standard {
        Some(standard) => format!(
            "it needs a pod with `privileged` and `hostPID`, but the namespace enforces the Pod Security Standard {standard}; \
             give it the label pod-security.kubernetes.io/enforce=privileged"
        ),
        None => format!(
            "it needs a pod with `privileged` and `hostPID`, which the cluster refuses: {}",
            error.why
        ),
    })
}
