//! Reads the objects that `kubectl` prints as JSON.
//!
//! The functions here read fields leniently: a missing field counts as empty. `Pod` is the summary of a pod
//! that the rest of the platform uses. A Kubernetes node is called a *machine*, because *node* means a member
//! of the cluster under test.

use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

/// The kubelet resets the restart back-off of a container that has run for ten minutes. This adds a margin.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(610);

/// Returns the elements of a list; none for another value.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns a text; an empty one for another value.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the name of an object.
pub fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

/// Returns the API group of an object; an empty one for the core group.
pub(super) fn group(object: &Value) -> &str {
    let (group, _version) = text(&object["apiVersion"]).split_once('/').unwrap_or_default();
    group
}

/// Returns the kind and the name of an object.
pub(super) fn title(object: &Value) -> String {
    let metadata = &object["metadata"];
    format!(
        "{} {}",
        text(&object["kind"]),
        metadata["name"].as_str().unwrap_or_else(|| text(&metadata["generateName"]))
    )
}

/// Returns the reason and the message of a condition, a state or an event, as one line.
pub fn explanation(value: &Value) -> String {
    let message: Vec<&str> = text(&value["message"]).split_whitespace().collect();
    format!("{}: {}", text(&value["reason"]), message.join(" ")).trim_end_matches([':', ' ']).to_owned()
}

/// Returns whether an event of the Cluster Autoscaler or of Karpenter announces a new machine.
pub fn is_scaling(event: &Value) -> bool {
    ["TriggeredScaleUp", "Nominated"].contains(&text(&event["reason"]))
}

/// Returns whether a time of an object is less than `span` ago.
pub(super) fn is_recent(time: &Value, span: Duration) -> bool {
    let Ok(time) = text(time).parse::<jiff::Timestamp>() else { return false };
    let age_seconds = jiff::Timestamp::now().as_second() - time.as_second();
    age_seconds < span.as_secs().cast_signed()
}

/// Returns the port number in the field `key` of a port description; `None` if the protocol is not TCP.
pub(super) fn tcp_port(port: &Value, key: &str) -> Option<u16> {
    if !["", "TCP"].contains(&text(&port["protocol"])) {
        return None;
    }
    u16::try_from(port[key].as_u64()?).ok()
}

/// Returns the TCP ports that the containers of a pod declare, in their order.
pub(super) fn declared_ports(spec: &Value) -> Vec<u16> {
    let ports = list(&spec["containers"]).flat_map(|container| list(&container["ports"]));
    ports.filter_map(|port| tcp_port(port, "containerPort")).collect()
}

/// What creates a pod again when it is deleted, such as a StatefulSet. A pod without one is its own owner.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub kind: String,
    pub name: String,
}

/// The state of a pod.
#[derive(Debug, Clone, Default)]
pub(super) struct Pod {
    pub name: String,
    pub uid: String,
    pub owner: Owner,
    /// The node of Kubernetes on which it runs.
    pub machine: String,
    pub addresses: Vec<IpAddr>,
    pub ports: BTreeSet<u16>,
    /// Its containers and sidecars. The first is kubectl's default container, which runs the node.
    pub containers: Vec<Container>,
    /// How long its containers may take to exit after SIGTERM.
    pub grace: Duration,
    pub is_ready: bool,
    pub is_deleted: bool,
    /// Whether none of its containers will run again.
    pub has_ended: bool,
    pub has_succeeded: bool,
    pub uses_host_network: bool,
    /// Whether it has a volume that outlasts it.
    pub keeps_data: bool,
    /// Why it does not start.
    pub obstacle: Option<(Obstacle, String)>,
}

/// The state of a container of a pod.
#[derive(Debug, Clone, Default)]
pub(super) struct Container {
    pub name: String,
    /// The id of its latest run; empty before the first.
    pub id: String,
    pub is_running: bool,
    /// The number of its restarts, unless the kubelet has forgotten them.
    pub restarts: u64,
    /// The ids and the exit codes of its latest runs that have ended.
    pub exits: Vec<(String, i32)>,
}

/// A kind of reason why a pod does not start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Image,
    /// A container cannot be created, as without its Secret.
    Configuration,
    Unscheduled,
    Crashing,
}

impl Owner {
    fn of(pod: &Value) -> Owner {
        let metadata = &pod["metadata"];
        let Some(owner) = list(&metadata["ownerReferences"]).find(|owner| owner["controller"] == true) else {
            return Owner { kind: "Pod".to_owned(), name: name(pod).to_owned() };
        };

        // A Deployment has a ReplicaSet for each version of its pods.
        let kind = text(&owner["kind"]);
        let name = text(&owner["name"]);
        let version = format!("-{}", text(&metadata["labels"]["pod-template-hash"]));
        if kind == "ReplicaSet"
            && let Some(name) = name.strip_suffix(&version)
        {
            return Owner { kind: "Deployment".to_owned(), name: name.to_owned() };
        }
        Owner { kind: kind.to_owned(), name: name.to_owned() }
    }

    /// Returns it as an argument of `kubectl`, if Tribunal can restart and scale it.
    pub fn resource(&self) -> Option<String> {
        let is_known = ["StatefulSet", "Deployment"].contains(&&*self.kind);
        if !is_known {
            return None;
        }
        Some(format!("{}.apps/{}", self.kind.to_lowercase(), self.name))
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

impl Pod {
    pub fn of(pod: &Value) -> Pod {
        let metadata = &pod["metadata"];
        let spec = &pod["spec"];
        let status = &pod["status"];
        let states: Vec<&Value> =
            list(&status["containerStatuses"]).chain(list(&status["initContainerStatuses"])).collect();

        let sidecars =
            list(&spec["initContainers"]).filter(|container| container["restartPolicy"] == "Always");
        let mut names: Vec<_> =
            list(&spec["containers"]).chain(sidecars).map(|container| text(&container["name"])).collect();
        // The default container moves to the front, because `false` sorts first.
        names.sort_by_key(|name| metadata["annotations"]["kubectl.kubernetes.io/default-container"] != *name);
        let mut containers = Vec::new();
        for name in names {
            let state = states.iter().copied().find(|state| state["name"] == name);
            containers.push(Container::of(name, state.unwrap_or(&Value::Null)));
        }

        let scheduled = condition(status, "PodScheduled");
        let obstacle = if scheduled["status"] == "False" {
            Some((Obstacle::Unscheduled, explanation(scheduled)))
        } else {
            states.into_iter().filter_map(obstacle).min()
        };

        Pod {
            name: name(pod).to_owned(),
            uid: text(&metadata["uid"]).to_owned(),
            owner: Owner::of(pod),
            machine: text(&spec["nodeName"]).to_owned(),
            addresses: list(&status["podIPs"])
                .filter_map(|address| text(&address["ip"]).parse().ok())
                .collect(),
            ports: declared_ports(spec).into_iter().collect(),
            containers,
            grace: Duration::from_secs(spec["terminationGracePeriodSeconds"].as_u64().unwrap_or(30)),
            is_ready: condition(status, "Ready")["status"] == "True",
            is_deleted: !metadata["deletionTimestamp"].is_null(),
            has_ended: ["Succeeded", "Failed"].contains(&text(&status["phase"])),
            has_succeeded: status["phase"] == "Succeeded",
            keeps_data: list(&spec["volumes"])
                .any(|volume| volume["persistentVolumeClaim"].is_object() || volume["hostPath"].is_object()),
            uses_host_network: spec["hostNetwork"] == true,
            obstacle,
        }
    }

    /// Returns the id of its first container, if that runs.
    pub fn running(&self) -> Option<&str> {
        self.containers.first().filter(|main| main.is_running && !self.has_ended).map(|main| &*main.id)
    }

    /// Returns whether it is neither deleted nor has ended.
    pub fn stays(&self) -> bool {
        !self.is_deleted && !self.has_ended
    }
}

impl Container {
    fn of(name: &str, status: &Value) -> Container {
        let mut exits = Vec::new();
        for key in ["lastState", "state"] {
            let end = &status[key]["terminated"];
            if let Some(Ok(code)) = end["exitCode"].as_i64().map(i32::try_from) {
                exits.push((container_id(end), code));
            }
        }

        let running = &status["state"]["running"];
        let restarts = match status["restartCount"].as_u64() {
            Some(count) if is_recent(&running["startedAt"], FORGOTTEN_AFTER) => count,
            _ => 0,
        };
        Container {
            name: name.to_owned(),
            id: container_id(status),
            is_running: running.is_object(),
            restarts,
            exits,
        }
    }
}

/// Returns the id in a state of a container, without the name of its runtime, such as `containerd://`.
fn container_id(state: &Value) -> String {
    text(&state["containerID"]).rsplit('/').next().unwrap_or_default().to_owned()
}

/// Returns the condition of this type in the status of a pod; null if there is none.
fn condition<'s>(status: &'s Value, kind: &str) -> &'s Value {
    list(&status["conditions"]).find(|condition| condition["type"] == kind).unwrap_or(&Value::Null)
}

/// Returns why the container with this status does not run, unless it is only being started.
fn obstacle(status: &Value) -> Option<(Obstacle, String)> {
    let name = text(&status["name"]);
    let state = &status["state"];
    let mut ends = [state, &status["lastState"]].into_iter().map(|state| &state["terminated"]);
    if let Some(end) = ends.find(|end| end["exitCode"].as_i64().is_some_and(|code| code != 0)) {
        let kind = if end["reason"] == "StartError" { Obstacle::Configuration } else { Obstacle::Crashing };
        let why = format!("its container {name} has exited with {} ({})", end["exitCode"], explanation(end));
        return if state["running"].is_object() { None } else { Some((kind, why)) };
    }

    let kind = match text(&state["waiting"]["reason"]) {
        "" | "ContainerCreating" | "PodInitializing" => return None,
        "CrashLoopBackOff" => Obstacle::Crashing,
        reason if reason.contains("Image") => Obstacle::Image,
        _ => Obstacle::Configuration,
    };
    Some((kind, explanation(&state["waiting"])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_owner_of_a_pod_is_what_the_user_has_written() {
        for (kind, name, hash, expected) in [
            ("ReplicaSet", "web-7f9-5d8", "5d8", "Deployment web-7f9"),
            ("ReplicaSet", "web-5d8", "", "ReplicaSet web-5d8"),
            ("StatefulSet", "db-1", "1", "StatefulSet db-1"),
        ] {
            let owners =
                json!([{"kind": "Other", "name": "a"}, {"kind": kind, "name": name, "controller": true}]);
            let pod = json!({"metadata": {"ownerReferences": owners, "labels": {"pod-template-hash": hash}}});
            assert_eq!(Pod::of(&pod).owner.to_string(), expected);
        }
        assert_eq!(Pod::of(&json!({"metadata": {"name": "a"}})).owner.to_string(), "Pod a");
    }

    #[test]
    fn the_default_container_is_the_process_of_the_node() {
        let status = |name, id| json!({"name": name, "containerID": id, "state": {"running": {}}});
        let pod = Pod::of(&json!({
            "metadata": {"annotations": {"kubectl.kubernetes.io/default-container": "app"}},
            "spec": {
                "containers": [{"name": "proxy"}, {"name": "app"}],
                "initContainers": [{"name": "migrate"}, {"name": "agent", "restartPolicy": "Always"}],
            },
            "status": {"containerStatuses": [status("app", "cri-o://7"), status("proxy", "cri-o://8")]},
        }));
        assert_eq!(Vec::from_iter(pod.containers.iter().map(|it| &it.name)), ["app", "proxy", "agent"]);
        assert_eq!(pod.running(), Some("7"));
    }
}
