//! The faults that Kubernetes itself offers. One counts as installed when the watch shows that a pod is going.

use super::footprint::{Footprint, REPLICAS};
use super::lock::locked;
use super::objects::{Owner, Pod};
use super::roster::Roster;
use super::watch::Watch;
use crate::platform::Disruption;
use crate::run_id::LABEL;
use history::internal::{Evidence, FaultResult};
use history::{NodeId, fact};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Once};
use std::thread;
use std::time::Duration;

/// The disruptions of a run.
pub struct Disruptions {
    footprint: Footprint,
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
    /// The ids of those that are to be replaced.
    going: BTreeSet<String>,
    is_scaled: bool,
}

impl Disruptions {
    pub fn new(footprint: Footprint, watch: Arc<Watch>, patience: Duration) -> Disruptions {
        Disruptions { footprint, watch, patience, state: Mutex::default(), warning: Once::new() }
    }

    /// Disrupts the pods of these nodes or their workloads, and waits until that shows.
    pub fn inject(&self, kind: Disruption, nodes: &[NodeId]) -> FaultResult {
        let mut skipped = Vec::new();
        let mut targets = Vec::<(NodeId, Pod)>::new();
        for node in nodes {
            let is_of_workload = matches!(kind, Disruption::Rollout | Disruption::Scale);
            match self.watch.roster().pod(*node).filter(|pod| pod.stays()) {
                None => skipped.push(format!("{node} had no pod")),
                Some(pod) if is_of_workload && targets.iter().any(|(_, other)| other.owner == pod.owner) => {}
                Some(pod) => targets.push((*node, pod.clone())),
            }
        }

        let results = thread::scope(|scope| {
            let threads = Vec::from_iter(
                targets.iter().map(|(node, pod)| scope.spawn(|| self.disrupt(kind, *node, pod))),
            );
            Vec::from_iter(threads.into_iter().filter_map(|thread| thread.join().ok()))
        });
        let (mut seen, mut doubts) = (Vec::new(), Vec::new());
        for result in results {
            match result {
                FaultResult::Installed(evidence) => seen.push(evidence),
                FaultResult::Skipped(why) => skipped.push(why),
                FaultResult::Doubtful(why) => doubts.push(why),
            }
        }

        if seen.is_empty() && doubts.is_empty() {
            return FaultResult::skipped(&skipped);
        }
        seen.extend(skipped.into_iter().map(Evidence::note));
        FaultResult::conclude(seen, doubts, "; ")
    }

    /// Restores the replicas, and waits until all pods are replaced and ready. Returns the new pods.
    ///
    /// # Errors
    /// If no pod has become ready for too long.
    pub fn settle(&self) -> Result<Vec<Evidence>, String> {
        let Unsettled { before, going, is_scaled } = std::mem::take(&mut *locked(&self.state));
        if is_scaled && let Err(error) = self.footprint.restore_replicas() {
            *locked(&self.state) = Unsettled { before, going, is_scaled };
            return Err(error.to_string());
        }

        let is_back = |roster: &Roster, node| {
            roster.pod(node).is_some_and(|pod| pod.stays() && pod.is_ready && !going.contains(&pod.uid))
        };
        let open =
            |roster: &Roster| Vec::from_iter(before.keys().copied().filter(|node| !is_back(roster, *node)));
        let limit = self.patience + before.values().map(|pod| pod.grace).max().unwrap_or_default();
        let mut waiting = open(&self.watch.roster());
        while let Some(node) = waiting.first().copied() {
            let fewer =
                self.watch.wait(limit, |roster| Some(open(roster)).filter(|now| now.len() < waiting.len()));
            waiting = fewer
                .ok_or_else(|| format!("{node} has no new pod that is ready after {} s", limit.as_secs()))?;
        }

        let roster = self.watch.roster();
        let replacement = |(node, old): (&NodeId, &Pod)| {
            let new = roster.pod(*node).filter(|new| new.uid != old.uid)?;
            let (pod, address) = (&new.name, new.addresses.first()?);
            Some(fact!("replaced", "{node} is the new pod {pod} at {address}", node, pod, address))
        };
        Ok(before.iter().filter_map(replacement).collect())
    }

    fn disrupt(&self, kind: Disruption, node: NodeId, pod: &Pod) -> FaultResult {
        let peers = {
            let roster = self.watch.roster();
            let nodes = roster.owners().filter(|(_, owner)| **owner == pod.owner);
            BTreeMap::from_iter(nodes.filter_map(|(node, _)| Some((node, roster.pod(node)?.clone()))))
        };
        let requested = match kind {
            Disruption::Rollout => self.restart(&pod.owner),
            Disruption::Scale => self.scale_down(&pod.owner),
            _ => self.delete(kind, pod),
        };
        let what = match requested {
            Ok(what) => what,
            Err(why) => return FaultResult::Skipped(format!("{node} was skipped: {why}")),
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
        let is_of_workload = matches!(kind, Disruption::Rollout | Disruption::Scale);
        let affected =
            BTreeMap::from_iter(peers.into_iter().filter(|(other, _)| is_of_workload || *other == node));
        let mut state = locked(&self.state);
        state
            .going
            .extend(affected.values().filter(|_| kind != Disruption::Scale).map(|pod| pod.uid.clone()));
        state.before.extend(affected.clone());
        drop(state);

        let first = |roster: &Roster| affected.iter().find(|(_, pod)| !roster.stays(&pod.uid));
        let Some((node, Pod { name: pod, uid, .. })) = self.watch.wait(self.patience, first) else {
            return FaultResult::Doubtful(format!(
                "{what}, but no pod was terminated within {} s",
                self.patience.as_secs()
            ));
        };
        locked(&self.state).going.insert(uid.clone());
        let state = if kind == Disruption::Force { "is gone" } else { "is terminating" };
        FaultResult::Installed(fact!("terminating", "{what}: {node}, pod {pod}, {state}", node, pod, uid))
    }

    /// Deletes or evicts exactly this pod, and no later one with its name.
    fn delete(&self, kind: Disruption, pod: &Pod) -> Result<String, String> {
        if ["Pod", "Node"].contains(&&*pod.owner.kind) {
            return Err(format!("nothing would create its pod {} again", pod.name));
        }

        let path = format!("/api/v1/namespaces/{}/pods/{}", self.footprint.kubectl.namespace(), pod.name);
        let mut options =
            json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": pod.uid}});
        let grace = pod.grace.as_secs();
        match kind {
            Disruption::Evict => {
                let metadata = json!({"name": pod.name});
                let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata, "deleteOptions": options});
                self.call(&["create", &format!("--raw={path}/eviction"), "--filename=-"], &eviction)?;
                Ok(format!("evicted with {grace} s of grace"))
            }
            _ => {
                let grace = if kind == Disruption::Force { 0 } else { grace };
                options["gracePeriodSeconds"] = grace.into();
                self.call(&["delete", &format!("--raw={path}"), "--filename=-"], &options)?;
                Ok(format!("deleted with {grace} s of grace"))
            }
        }
    }

    fn restart(&self, owner: &Owner) -> Result<String, String> {
        let (resource, workload) = self.workload(owner)?;
        let strategy = &workload["spec"]["updateStrategy"];
        if strategy["type"] == "OnDelete" || strategy["rollingUpdate"]["partition"].as_u64() > Some(0) {
            return Err(format!("the updateStrategy of {owner} does not replace all its pods"));
        }

        self.call(&["rollout", "restart", &resource], &Value::Null)?;
        Ok(format!("a rollout of {owner} has begun"))
    }

    fn scale_down(&self, owner: &Owner) -> Result<String, String> {
        let (resource, workload) = self.workload(owner)?;
        let (metadata, spec) = (&workload["metadata"], &workload["spec"]);
        if spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"] == "Delete" {
            return Err(format!("{owner} deletes the volumes of the pods that it scales away"));
        }
        if !metadata["labels"][LABEL].is_null() {
            return Err(format!("{owner} has the label `{LABEL}`, so a run has scaled it down already"));
        }
        // The repair finds the workload in such a list.
        let listed = self.footprint.scaled(&format!("{}s.apps", owner.kind.to_lowercase()));
        listed.map_err(|error| error.why)?;

        let before = spec["replicas"].as_u64().unwrap_or(1);
        let after = before.checked_sub(1).ok_or_else(|| format!("{owner} has no replicas"))?;

        // One request changes the number and notes the old one, so that it can be restored whenever the run is killed.
        let labels = json!({LABEL: self.footprint.run, REPLICAS: before.to_string()});
        let patch =
            json!({"metadata": {"uid": metadata["uid"], "labels": labels}, "spec": {"replicas": after}});
        locked(&self.state).is_scaled = true;
        self.call(&["patch", &resource, "--type=merge", &format!("--patch={patch}")], &Value::Null)?;
        Ok(format!("{owner} was scaled from {before} to {after}"))
    }

    /// Returns a workload as an argument of `kubectl`, and as it is now.
    fn workload(&self, owner: &Owner) -> Result<(String, Value), String> {
        let resource =
            owner.resource().ok_or_else(|| format!("{owner} is neither a StatefulSet nor a Deployment"))?;
        let workload = self
            .footprint
            .kubectl
            .json("read a workload", &["get", &resource], "")
            .map_err(|error| error.why)?;
        Ok((resource, workload))
    }

    fn call(&self, arguments: &[&str], input: &Value) -> Result<(), String> {
        // The run may be removing its footprint already.
        if self.watch.is_over() {
            return Err("the run is ending".to_owned());
        }
        self.footprint
            .kubectl
            .text("disrupt a pod", arguments, &input.to_string())
            .map(drop)
            .map_err(|error| error.why)
    }
}
