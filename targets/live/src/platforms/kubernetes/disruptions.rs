//! The faults that Kubernetes itself offers: deleting or evicting a pod, and restarting or scaling down a
//! workload. A fault counts as installed when the watch of the pods shows that an affected pod is terminating
//! or gone.
//!
//! A request whose answer is lost may still have been executed, so the watch decides in that case, too. Each
//! fault records which pods are to be replaced. The repair ([`Disruptions::settle`]) restores the number of
//! replicas, and waits until each affected node has a ready pod that is not among them.

use super::footprint::{Footprint, REPLICAS, scaling};
use super::kubectl::{RawPods, is_refusal, until_no_conflict};
use super::objects::{Owner, Pod};
use super::roster::Roster;
use super::watch::Watch;
use crate::run_id::LABEL;
use cluster::HarnessError;
use history::{Evidence, Injection, NodeId, PodFault, fact};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

/// How long the watch may take to show the effect of a request that has got no answer.
const LATE_EFFECT: Duration = Duration::from_secs(10);

/// The disruptions of a run.
pub struct Disruptions {
    footprint: Footprint,
    pods: RawPods,
    watch: Arc<Watch>,
    /// How long a pod may take to start.
    patience: Duration,
    state: Mutex<Unsettled>,
    warning: Once,
}

/// What has happened since the last repair.
#[derive(Default)]
struct Unsettled {
    /// The pods that the nodes of the affected workloads had.
    before: BTreeMap<NodeId, Pod>,
    /// The UIDs of the pods in `before` that are to be replaced.
    going: BTreeSet<String>,
    /// Whether a workload may have been scaled down.
    is_scaled: bool,
}

/// Returns the nodes of `before` that have no ready pod yet. A pod whose UID is in `going` does not count.
fn not_back(roster: &Roster, before: &BTreeMap<NodeId, Pod>, going: &BTreeSet<String>) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = before.keys().copied().collect();
    nodes.retain(|node| {
        !roster.pod(*node).is_some_and(|pod| pod.stays() && pod.is_ready && !going.contains(&pod.uid))
    });
    nodes
}

/// A request that the cluster has executed, or may have.
struct Sent {
    /// Its effect, in words.
    what: String,
    /// Why the cluster has not confirmed it.
    doubt: Option<String>,
}

impl Disruptions {
    pub fn new(footprint: Footprint, watch: Arc<Watch>, patience: Duration) -> Disruptions {
        let pods = footprint.kubectl.raw_pods();
        Disruptions { footprint, pods, watch, patience, state: Mutex::default(), warning: Once::new() }
    }

    /// Disrupts the pods of these nodes or their workloads, and waits until that shows.
    pub fn inject(&self, kind: PodFault, nodes: &[NodeId]) -> Injection {
        let mut skipped = Vec::new();
        let mut targets = Vec::<(NodeId, Pod)>::new();
        for node in nodes {
            let is_of_workload = matches!(kind, PodFault::Rollout | PodFault::Scale);
            match self.watch.roster().pod(*node).filter(|pod| pod.stays()) {
                None => skipped.push(format!("{node} had no pod")),
                Some(pod) if is_of_workload && targets.iter().any(|(_, other)| other.owner == pod.owner) => {}
                Some(pod) => targets.push((*node, pod.clone())),
            }
        }

        let results = thread::scope(|scope| {
            let threads: Vec<_> =
                targets.iter().map(|(node, pod)| scope.spawn(|| self.disrupt(kind, *node, pod))).collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect::<Vec<_>>()
        });
        let mut seen = Vec::new();
        let mut doubts = Vec::new();
        for result in results {
            match result {
                Injection::Installed(evidence) => seen.push(evidence),
                Injection::Skipped(why) => skipped.push(why),
                Injection::Doubtful(why) => doubts.push(why),
            }
        }

        if seen.is_empty() && doubts.is_empty() {
            return Injection::skipped(&skipped);
        }
        seen.extend(skipped.into_iter().map(Evidence::note));
        Injection::conclude(seen, doubts, "; ")
    }

    /// Restores the replicas, and waits until all pods are replaced and ready. Returns the new pods.
    ///
    /// # Errors
    /// If no pod has become ready for too long.
    pub fn settle(&self) -> Result<Vec<Evidence>, String> {
        let Unsettled { before, going, is_scaled } = std::mem::take(&mut *self.state.lock());
        if is_scaled && let Err(error) = self.footprint.restore_replicas() {
            *self.state.lock() = Unsettled { before, going, is_scaled };
            return Err(error.to_string());
        }

        // The time limit begins anew whenever a node is back.
        let limit = self.patience + before.values().map(|pod| pod.grace).max().unwrap_or_default();
        let mut waiting = not_back(&self.watch.roster(), &before, &going);
        while let Some(node) = waiting.first().copied() {
            let fewer = self.watch.wait(limit, |roster| {
                let now = not_back(roster, &before, &going);
                if now.len() < waiting.len() { Some(now) } else { None }
            });
            waiting = fewer
                .ok_or_else(|| format!("{node} has no new pod that is ready after {} s", limit.as_secs()))?;
        }

        let roster = self.watch.roster();
        let mut replacements = Vec::new();
        for (node, old) in &before {
            if let Some(new) = roster.pod(*node)
                && new.uid != old.uid
                && let Some(address) = new.addresses.first()
            {
                let pod = &new.name;
                replacements.push(fact!(
                    "replaced",
                    "{node} is the new pod {pod} at {address}",
                    node,
                    pod,
                    address
                ));
            }
        }
        Ok(replacements)
    }

    /// Sends the request for one pod or its workload, and waits until the watch shows its effect.
    fn disrupt(&self, kind: PodFault, node: NodeId, pod: &Pod) -> Injection {
        let peers = {
            let roster = self.watch.roster();
            let nodes = roster.owners().filter(|(_, owner)| **owner == pod.owner);
            nodes.filter_map(|(node, _)| Some((node, roster.pod(node)?.clone()))).collect::<BTreeMap<_, _>>()
        };
        let requested = match kind {
            PodFault::Rollout => self.restart(&pod.owner),
            PodFault::Scale => until_no_conflict(|| self.scale_down(&pod.owner)),
            PodFault::Delete | PodFault::Force | PodFault::Evict => self.delete(kind, pod),
        };
        let Sent { what, doubt } = match requested {
            Ok(sent) => sent,
            Err(error) => return Injection::Skipped(format!("{node} was skipped: {}", error.why)),
        };

        if pod.owner.kind == "StatefulSet" && !pod.keeps_data {
            self.warning.call_once(|| {
                tracing::warn!(
                    "the pods of {} have no persistent volume, so each loses its data when it is replaced",
                    pod.owner
                );
            });
        }

        // Kubernetes chooses the pod that a workload loses first.
        let is_of_workload = matches!(kind, PodFault::Rollout | PodFault::Scale);
        let affected: BTreeMap<_, _> =
            peers.into_iter().filter(|(other, _)| is_of_workload || *other == node).collect();
        self.state.lock().before.extend(affected.clone());

        let limit = if doubt.is_some() { LATE_EFFECT.min(self.patience) } else { self.patience };
        let first = self.watch.wait(limit, |roster| affected.iter().find(|(_, pod)| !roster.stays(&pod.uid)));

        // Record which pods the repair expects to be replaced: all affected ones, but for a scale-down only
        // the pod that was seen to go. The repair must not wait for the effect of a request that may never
        // have arrived.
        let all_go = kind != PodFault::Scale && (first.is_some() || doubt.is_none());
        if all_go {
            self.state.lock().going.extend(affected.values().map(|pod| pod.uid.clone()));
        } else if let Some((_, pod)) = first {
            self.state.lock().going.insert(pod.uid.clone());
        }

        let Some((node, Pod { name: pod, uid, .. })) = first else {
            let what = match doubt {
                Some(why) => format!("the request for {node} may have been executed ({why})"),
                None => what,
            };
            return Injection::Doubtful(format!(
                "{what}, but no pod was terminated within {} s",
                limit.as_secs()
            ));
        };
        let state = if kind == PodFault::Force { "is gone" } else { "is terminating" };
        Injection::Installed(fact!("terminating", "{what}: {node}, pod {pod}, {state}", node, pod, uid))
    }

    /// Deletes or evicts exactly this pod, and no later one with its name.
    fn delete(&self, kind: PodFault, pod: &Pod) -> Result<Sent, HarnessError> {
        if ["Pod", "Node"].contains(&&*pod.owner.kind) {
            return Err(skipped(format!("nothing would create its pod {} again", pod.name)));
        }

        let mut options =
            json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid}});
        let grace = pod.grace.as_secs();
        if kind == PodFault::Evict {
            let metadata = json!({"name": pod.name});
            let eviction = json!({
                "apiVersion": "policy/v1",
                "kind": "Eviction",
                "metadata": metadata,
                "deleteOptions": options,
            });
            let path = format!("/{}/eviction", pod.name);
            return self.send_raw("create", &path, &eviction, format!("evicted with {grace} s of grace"));
        }

        let grace = if kind == PodFault::Force { 0 } else { grace };
        options["gracePeriodSeconds"] = grace.into();
        self.send_raw(
            "delete",
            &format!("/{}", pod.name),
            &options,
            format!("deleted with {grace} s of grace"),
        )
    }

    /// Like [`Disruptions::send`], for a request to a path below that of the pods in the API.
    fn send_raw(&self, verb: &str, path: &str, body: &Value, what: String) -> Result<Sent, HarnessError> {
        let raw = self.pods.arguments(verb, path);
        let arguments: Vec<&str> = raw.iter().map(String::as_str).chain(["--filename=-"]).collect();
        self.send(&arguments, body, what)
    }

    fn restart(&self, owner: &Owner) -> Result<Sent, HarnessError> {
        let (resource, workload) = self.workload(owner)?;
        let strategy = &workload["spec"]["updateStrategy"];
        if strategy["type"] == "OnDelete" || strategy["rollingUpdate"]["partition"].as_u64() > Some(0) {
            return Err(skipped(format!("the updateStrategy of {owner} does not replace all its pods")));
        }

        self.send(&["rollout", "restart", &resource], &Value::Null, format!("a rollout of {owner} has begun"))
    }

    fn scale_down(&self, owner: &Owner) -> Result<Sent, HarnessError> {
        let (resource, workload) = self.workload(owner)?;
        let metadata = &workload["metadata"];
        let spec = &workload["spec"];
        if spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete" {
            return Err(skipped(format!("{owner} deletes the volumes of the pods that it scales away")));
        }
        if !metadata["labels"][LABEL].is_null() {
            return Err(skipped(format!(
                "{owner} has the label `{LABEL}`, so a run has scaled it down already"
            )));
        }
        // The repair finds the workload by listing the scaled ones, so check first that such a listing works.
        self.footprint.scaled(&format!("{}s.apps", owner.kind.to_lowercase()))?;

        let before = spec["replicas"].as_u64().unwrap_or(1);
        let after = before.checked_sub(1).ok_or_else(|| skipped(format!("{owner} has no replicas")))?;

        // One request changes the number and notes the old one, so that it can be restored whenever the run
        // is killed.
        let patch =
            scaling(&workload, after, &json!({LABEL: self.footprint.run, REPLICAS: before.to_string()}));
        self.state.lock().is_scaled = true;
        let what = format!("{owner} was scaled from {before} to {after}");
        self.send(&["patch", &resource, "--type=merge", &patch], &Value::Null, what)
    }

    /// Returns a workload as an argument of `kubectl`, and as it is now.
    fn workload(&self, owner: &Owner) -> Result<(String, Value), HarnessError> {
        let resource = owner
            .resource()
            .ok_or_else(|| skipped(format!("{owner} is neither a StatefulSet nor a Deployment")))?;
        let workload = self.footprint.kubectl.json("read a workload", &["get", &resource], "")?;
        Ok((resource, workload))
    }

    /// Sends a request with the effect `what`. It fails only if the request has certainly changed nothing.
    fn send(&self, arguments: &[&str], input: &Value, what: String) -> Result<Sent, HarnessError> {
        // The run may be removing its footprint already.
        if self.watch.is_over() {
            return Err(skipped("the run is ending".to_owned()));
        }
        match self.footprint.kubectl.text("disrupt a pod", arguments, &input.to_string()) {
            Err(error) if is_refusal(&error.why) => Err(error),
            result => Ok(Sent { what, doubt: result.err().map(|error| error.why) }),
        }
    }
}

fn skipped(why: String) -> HarnessError {
    HarnessError::new("disrupt a pod", why)
}

#[cfg(test)]
mod tests {
    use super::super::kubectl::Kubectl;
    use super::*;

    /// Injects a fault into the only pod of a Deployment. `server` are further branches of the script that
    /// stands for kubectl.
    fn inject(directory: &tempfile::TempDir, kind: PodFault, server: &str) -> (Injection, Disruptions) {
        let owner = json!({"kind": "Deployment", "name": "web", "controller": true});
        let pod = json!({"metadata": {"name": "web-1", "uid": "1", "ownerReferences": [owner]},
                         "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        let script = format!(
            "case $* in\n*watch=*) sleep 0.2;;\n*/pods) echo '{}';;\n{server}\nesac",
            json!({"items": [pod]})
        );
        let kubectl = Kubectl::scripted(directory.path(), &script);
        let watch = Watch::start(&kubectl).unwrap();
        watch.roster().seat(NodeId(1), &Pod::of(&pod));

        let disruptions =
            Disruptions::new(Footprint::new(kubectl, "run".to_owned()), Arc::clone(&watch), Duration::ZERO);
        let result = disruptions.inject(kind, &[NodeId(1)]);
        watch.end();
        (result, disruptions)
    }

    #[test]
    fn a_fault_is_skipped_only_if_the_cluster_has_refused_it() {
        let directory = tempfile::tempdir().unwrap();
        for (error, is_skipped) in [
            ("Error from server (TooManyRequests): Cannot evict pod", true),
            ("The connection to the server a:1 was refused", true),
            ("Error from server (Timeout): request did not complete", false),
            ("Error from server: etcdserver: request timed out", false),
            ("Unable to connect to the server: unexpected EOF", false),
        ] {
            let (result, disruptions) =
                inject(&directory, PodFault::Evict, &format!("create*) echo '{error}' >&2; exit 1;;"));
            match result {
                Injection::Skipped(why) => assert!(is_skipped && why.contains(error), "{why}"),
                Injection::Doubtful(why) => assert!(!is_skipped && why.contains(error), "{why}"),
                Injection::Installed(_) => panic!("the pod stays"),
            }
            assert!(disruptions.settle().is_ok());
        }
    }

    #[test]
    fn scaling_starts_from_the_number_that_another_user_has_just_set() {
        // The workload has 3 replicas at the first reading, and 7 from then on.
        let server = r#"
            *--selector*) echo '{}';;
            get*) n=3; [ ! -e read ] || n=7; touch read
                echo "{\"metadata\": {\"resourceVersion\": \"v$n\"}, \"spec\": {\"replicas\": $n}}";;
            *v3*) echo 'Error from server (Conflict): the object has been modified' >&2; exit 1;;
            patch*) echo "$4" >>patches;;"#;
        let directory = tempfile::tempdir().unwrap();
        inject(&directory, PodFault::Scale, server);

        let patches = std::fs::read_to_string(directory.path().join("patches")).unwrap();
        let patch: Value = serde_json::from_str(patches.trim_start_matches("--patch=")).unwrap();
        assert_eq!(
            (&patch["spec"]["replicas"], &patch["metadata"]["labels"][REPLICAS]),
            (&json!(6), &json!("7"))
        );
    }
}
