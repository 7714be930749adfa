//! Reads the state of a Job and its pods from what `kubectl get` prints.

use super::manifest::CONTAINER;
use cluster::HarnessError;
use live::kubernetes::objects::{explanation, is_scaling, list, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The annotation with the part of a pod.
const INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// The state of a Job.
#[derive(Debug, Default)]
pub struct Status {
    /// The id of the Job; `None` if it does not exist, or is being deleted.
    pub uid: Option<String>,
    /// Whether Kubernetes starts no more pods, because all have succeeded or the Job has failed.
    pub has_ended: bool,
    /// Why the Job has failed.
    pub failure: Option<HarnessError>,
    /// The name of the pod in which each part runs.
    pub running: BTreeMap<usize, String>,
    /// The parts with a pod that has succeeded.
    pub succeeded: BTreeSet<usize>,
    /// Why a container cannot be started.
    pub obstacle: Option<HarnessError>,
    /// Why a pod has no node.
    pub unscheduled: Option<HarnessError>,
}

impl Status {
    /// Reads a list with the Job and its pods.
    pub fn of(objects: &Value) -> Status {
        let mut status = Status::default();
        let mut last_exit = None;
        for pod in existing(objects, "Pod") {
            last_exit = status.add_pod(pod).or(last_exit);
        }
        let Some(job) = existing(objects, "Job").next() else { return status };
        status.uid = Some(text(&job["metadata"]["uid"]).to_owned());
        for condition in list(&job["status"]["conditions"]).filter(|condition| condition["status"] == "True")
        {
            let has_failed = ["Failed", "FailureTarget"].contains(&text(&condition["type"]));
            status.has_ended |= has_failed || condition["type"] == "Complete";
            if has_failed {
                status.failure = Some(failure(condition, last_exit));
            }
        }
        status
    }

    /// Adds a pod. Returns the state of its container if that has failed.
    fn add_pod<'p>(&mut self, pod: &'p Value) -> Option<&'p Value> {
        let name = text(&pod["metadata"]["name"]);
        let state = &pod["status"];
        let part: usize = text(&pod["metadata"]["annotations"][INDEX]).parse().ok()?;
        if let Some(condition) = list(&state["conditions"])
            .find(|condition| condition["type"] == "PodScheduled" && condition["status"] == "False")
        {
            let error = HarnessError::new("schedule a pod", explanation(condition));
            self.unscheduled = Some(error.advise(
                "A pod requests a CPU for each of --jobs; --pod FILE sets other requests and nodes.",
            ));
        }
        let container =
            &list(&state["containerStatuses"]).find(|container| container["name"] == CONTAINER)?["state"];
        let reason = text(&container["waiting"]["reason"]);
        if !["", "ContainerCreating", "PodInitializing"].contains(&reason) {
            let error = HarnessError::new("start a pod", explanation(&container["waiting"]));
            self.obstacle = Some(if reason.contains("Image") {
                error.advise("Check the name of the image, and push it where the nodes can pull it; --pod FILE can add imagePullSecrets.")
            } else {
                error
            });
        }
        if container["running"].is_object() && state["phase"] != "Failed" {
            self.running.insert(part, name.to_owned());
        }
        if container["terminated"]["exitCode"].as_i64()? != 0 {
            return Some(&container["terminated"]);
        }
        self.succeeded.insert(part);
        None
    }
}

/// Returns the objects of a kind in a list, unless they are being deleted.
fn existing<'o>(objects: &'o Value, kind: &'o str) -> impl Iterator<Item = &'o Value> {
    list(&objects["items"])
        .filter(move |object| object["kind"] == kind && object["metadata"]["deletionTimestamp"].is_null())
}

/// Explains a Job that has failed with this condition, after a container has ended in this state.
fn failure(condition: &Value, exit: Option<&Value>) -> HarnessError {
    let is_final = condition["reason"] == "PodFailurePolicy";
    let why = match exit {
        Some(exit) if text(&exit["message"]).contains("unrecognized subcommand") => {
            "the image has an older version of Tribunal".to_owned()
        }
        Some(exit) if is_final => {
            explanation(exit).trim_start_matches("Error: tribunal: cannot run this part: ").to_owned()
        }
        Some(exit) => format!(
            "{}; a pod ended with {} ({})",
            explanation(condition),
            exit["exitCode"],
            explanation(exit)
        ),
        None => explanation(condition),
    };
    let error = HarnessError::new("run the pods", why);
    if is_final {
        error.advise(format!(
            "The image needs Tribunal {} in its PATH (docs/guides/sweeps.md).",
            env!("CARGO_PKG_VERSION")
        ))
    } else {
        error
    }
}

/// What the events of a Job and its pods show while none of them runs.
#[derive(Debug, Default)]
pub struct Events {
    /// Whether an autoscaler is adding a node.
    pub is_scaling: bool,
    /// The last warning that is not about scheduling.
    pub warning: Option<HarnessError>,
}

impl Events {
    /// Reads a list of events for the Job with this name.
    pub fn of(events: &Value, job: &str) -> Events {
        let mut found = Events::default();
        for event in
            list(&events["items"]).filter(|event| text(&event["involvedObject"]["name"]).starts_with(job))
        {
            found.is_scaling |= is_scaling(event);
            if event["type"] == "Warning" && event["reason"] != "FailedScheduling" {
                let error = HarnessError::new("start a pod", explanation(event));
                found.warning = Some(if error.why.contains("PodSecurity") {
                    error.advise("Use a namespace that permits the rights of this target, or another target (docs/guides/sweeps.md).")
                } else {
                    error
                });
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(part: u32, name: &str, state: Value) -> Value {
        let metadata = json!({"name": name, "annotations": {INDEX: part.to_string()}});
        json!({"kind": "Pod", "metadata": metadata, "status": {"containerStatuses": [{"name": CONTAINER, "state": state}]}})
    }

    #[test]
    fn a_pod_that_is_deleted_or_has_failed_does_not_run_its_part() {
        let mut deleted = pod(0, "deleted", json!({"running": {}}));
        deleted["metadata"]["deletionTimestamp"] = "2026-03-14T09:26:53Z".into();
        let status = Status::of(&json!({"items": [
            {"kind": "Job", "metadata": {"uid": "7"}},
            deleted,
            pod(1, "second", json!({"running": {}})),
            pod(1, "killed", json!({"terminated": {"exitCode": 137}})),
            pod(2, "done", json!({"terminated": {"exitCode": 0}})),
            pod(3, "new", json!({"waiting": {"reason": "ContainerCreating"}})),
        ]}));
        assert_eq!((status.running, status.succeeded), ([(1, "second".to_owned())].into(), [2].into()));
        assert_eq!((status.uid.as_deref(), status.has_ended, status.obstacle), (Some("7"), false, None));
    }

    #[test]
    fn a_job_that_failed_names_the_end_of_a_pod() {
        let condition = json!({"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded", "message": "too often"});
        let job = json!({"kind": "Job", "status": {"conditions": [condition]}});
        let killed = pod(0, "a", json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}}));
        let why = Status::of(&json!({"items": [job, killed]})).failure.unwrap().why;
        assert_eq!(why, "BackoffLimitExceeded: too often; a pod ended with 137 (OOMKilled)");
    }

    #[test]
    fn only_the_events_of_the_job_count() {
        let event =
            |name, kind, reason| json!({"involvedObject": {"name": name}, "type": kind, "reason": reason});
        let events = json!({"items": [event("a-0-x", "Normal", "TriggeredScaleUp"), event("b", "Warning", "FailedCreate")]});
        let [a, b] = ["a", "b"].map(|job| Events::of(&events, job));
        assert!(a.is_scaling && a.warning.is_none());
        assert!(!b.is_scaling && b.warning.unwrap().why == "FailedCreate");
    }
}
