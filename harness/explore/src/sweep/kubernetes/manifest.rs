//! The Job and the Secret of a sweep, as Kubernetes takes them.

use super::inputs::{Inputs, Rights};
use super::{Job, pod};
use crate::sweep::child;
use cluster::HarnessError;
use live::kubernetes::kubectl::Kubectl;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The label of everything that belongs to a sweep. Its value is the name of the Job.
pub const LABEL: &str = "tribunal-sweep";

/// The name of the container of Tribunal.
pub const CONTAINER: &str = "tribunal";

/// The user and group of pods without rights: `nobody`.
const USER: u32 = 65534;

/// After this time, Kubernetes ends a Job whatever its pods do: a week.
const DEADLINE_SECONDS: u32 = 7 * 24 * 3600;

/// How long Kubernetes keeps a Job that has ended.
const KEPT_SECONDS: u32 = 3600;

/// The exit codes that a retry would not change, so that they fail the Job at once. 126 to 128 mean that the
/// program cannot be started. `REFUSED` means wrong arguments.
const FINAL_EXIT_CODES: [u8; 4] = [126, 127, 128, child::REFUSED];

/// What network namespaces and clock faults need.
const CAPABILITIES: [&str; 3] = ["NET_ADMIN", "SYS_ADMIN", "SYS_PTRACE"];

fn metadata(job: &Job) -> Value {
    json!({"name": job.name, "labels": {LABEL: job.name, "app.kubernetes.io/managed-by": "tribunal"}})
}

/// Returns the Job.
pub fn job(job: &Job, inputs: &Inputs) -> Value {
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": metadata(job),
        "spec": {
            "completionMode": "Indexed",
            "completions": job.parts,
            "parallelism": job.parts,
            // A pod that a user deletes counts as a failure, too.
            "backoffLimit": 6 + 2 * u32::from(job.parts),
            "podFailurePolicy": {"rules": [
                {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]},
                {"action": "FailJob", "onExitCodes": {"containerName": CONTAINER, "operator": "In", "values": FINAL_EXIT_CODES}},
            ]},
            "activeDeadlineSeconds": DEADLINE_SECONDS,
            "ttlSecondsAfterFinished": KEPT_SECONDS,
            "template": {"metadata": {"labels": metadata(job)["labels"]}, "spec": pod_spec(job, inputs)},
        },
    })
}

fn pod_spec(job: &Job, inputs: &Inputs) -> Value {
    let directories = [pod::DIRECTORY, "/tmp"]
        .map(Path::new)
        .into_iter()
        .chain(inputs.directories.iter().map(AsRef::as_ref));
    let directories: Vec<(String, &Path)> =
        directories.enumerate().map(|(at, path)| (format!("files-{at}"), path)).collect();
    // The container runtime would create a missing working directory with root as its owner. Tribunal must be
    // able to write to one that lies in a volume, so the container starts in `/` and Tribunal creates it.
    let is_in_volume = directories.iter().any(|(_, path)| inputs.working_directory.starts_with(path));
    let volumes: Vec<_> = directories.iter().map(|(name, _)| json!({"name": name, "emptyDir": {}})).collect();
    let mounts: Vec<_> =
        directories.iter().map(|(name, path)| json!({"name": name, "mountPath": path})).collect();
    let secrets =
        if inputs.passwords.is_empty() { json!([]) } else { json!([{"secretRef": {"name": job.name}}]) };

    json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        // The first process of the pod then reaps the orphans of killed nodes.
        "shareProcessNamespace": true,
        "terminationGracePeriodSeconds": 10,
        "volumes": volumes,
        "containers": [{
            "name": CONTAINER,
            "image": job.image,
            "command": ["tribunal", pod::COMMAND, env!("CARGO_PKG_VERSION")],
            "workingDir": if is_in_volume { Path::new("/") } else { &inputs.working_directory },
            "env": [{"name": "HOME", "value": "/tmp"}],
            "envFrom": secrets,
            "resources": {"requests": {
                "cpu": job.threads.to_string(),
                "memory": format!("{}Mi", u64::from(job.threads) * inputs.memory_mib),
            }},
            "securityContext": security_context(inputs.rights),
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": mounts,
        }],
    })
}

fn security_context(rights: Rights) -> Value {
    if rights == Rights::Namespaces {
        // The default profiles forbid mounts.
        return json!({
            "runAsUser": 0,
            "capabilities": {"add": CAPABILITIES},
            "appArmorProfile": {"type": "Unconfined"},
        });
    }
    let mut context = json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "runAsGroup": USER,
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
    });
    // With this, the pod meets the Pod Security Standard `restricted`; without it, `baseline`.
    if rights == Rights::None {
        context["seccompProfile"] = json!({"type": "RuntimeDefault"});
    }
    context
}

/// Returns the Job with a strategic merge patch, in YAML or JSON, applied to its pods.
///
/// # Errors
/// If kubectl refuses the patch, or it has nothing that a pod has.
pub fn patched(mut job: Value, patch: &str) -> Result<Value, HarnessError> {
    let template = &mut job["spec"]["template"];
    let labels = template["metadata"]["labels"].clone();
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod"}, "spec": template["spec"]});
    let arguments = ["patch", "--local", "--filename=-", &format!("--patch={patch}")];
    let mut pod = Kubectl::default().json("use --pod", &arguments, &pod.to_string())?;
    let known = ["apiVersion", "kind", "metadata", "spec"];
    if let Some(key) = pod.as_object().and_then(|pod| pod.keys().find(|key| !known.contains(&key.as_str()))) {
        let error = HarnessError::new("use --pod", format!("a pod has no field {key:?}"));
        return Err(error.advise("Write the file like the manifest of a Pod, with `spec:` and `metadata:`."));
    }
    // Restore the labels of the sweep, which the patch must not override.
    for (label, value) in labels.as_object().into_iter().flatten() {
        pod["metadata"]["labels"][label] = value.clone();
    }
    if let Some(metadata) = pod["metadata"].as_object_mut() {
        metadata.remove("name");
    }
    *template = json!({"metadata": pod["metadata"], "spec": pod["spec"]});
    Ok(job)
}

/// Returns the Secret with these environment variables, unless there are none. Kubernetes removes it with the
/// Job that has this `uid`.
pub fn secret(job: &Job, variables: &BTreeMap<String, String>, uid: &str) -> Option<Value> {
    if variables.is_empty() {
        return None;
    }
    let mut metadata = metadata(job);
    metadata["ownerReferences"] =
        json!([{"apiVersion": "batch/v1", "kind": "Job", "name": job.name, "uid": uid}]);
    Some(
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "immutable": true, "stringData": variables}),
    )
}
