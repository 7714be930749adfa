//! Deploys Tribunal's built-in reference node as a StatefulSet.
//!
//! The reference node knows its peers by IP address, and a replaced pod gets a new address. So each pod has
//! its own Service, whose address stays the same.

use super::helper_pods::{HelperPods, USER, without_rights};
use super::kubectl::Kubectl;
use super::programs::{COMMAND, DATA};
use super::services::Service;
use super::volumes::{self, Storage};
use crate::platform::PORTS;
use cluster::{HarnessError, NodeConfig, System};
use history::{NodeId, Rng};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The name of the StatefulSet.
pub const WORKLOAD: &str = "node";

/// Checks that the PersistentVolumeClaims of the nodes get new volumes, unless the user allows existing ones.
/// Returns a warning if the volumes would remain after the run.
///
/// # Errors
/// Why the nodes must do without volumes.
pub fn check_volumes(pods: &HelperPods, allowed: &[String]) -> Result<Option<String>, String> {
    let storage = Storage::of(&pods.footprint.kubectl);
    let claim = Value::Null;
    if storage.as_ref().is_ok_and(|storage| !storage.has_default()) {
        return Err(
            "the cluster has no default StorageClass, so a replaced pod would lose its data".to_owned()
        );
    }

    if !volumes::are_prepared_allowed(allowed)
        && let Some(danger) = volumes::danger(&storage, &claim)
    {
        return Err(format!("a replaced pod needs a claim, which {danger} (--allow {})", volumes::ALLOWANCE));
    }
    Ok(storage.ok().and_then(|storage| storage.retention(&claim)))
}

/// Creates the Services and the StatefulSet. Returns the address of each node's Service.
///
/// # Errors
/// If the cluster refuses.
pub fn deploy(
    pods: &HelperPods,
    system: &dyn System,
    nodes: &[NodeId],
    has_volumes: bool,
    rng: &Rng,
) -> Result<BTreeMap<NodeId, IpAddr>, HarnessError> {
    let kubectl = &pods.footprint.kubectl;
    create(kubectl, (0..nodes.len()).map(service).collect())?;

    let services = Service::all(kubectl)?;
    let mut addresses = BTreeMap::new();
    for (index, node) in nodes.iter().enumerate() {
        if let Some(service) = services.iter().find(|service| service.name == format!("{WORKLOAD}-{index}")) {
            addresses.insert(*node, service.address);
        }
    }

    let commands: Vec<_> =
        nodes.iter().map(|node| system.node_command(&config(*node, &addresses, rng)).args).collect();
    create(kubectl, vec![stateful_set(pods, &commands, has_volumes)])?;
    Ok(addresses)
}

fn create(kubectl: &Kubectl, objects: Vec<Value>) -> Result<(), HarnessError> {
    let all = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    kubectl.text(
        "create the reference nodes",
        &["create", "--validate=false", "--filename=-"],
        &all.to_string(),
    )?;
    Ok(())
}

fn config(node: NodeId, addresses: &BTreeMap<NodeId, IpAddr>, rng: &Rng) -> NodeConfig {
    let peers = addresses.iter().filter(|(peer, _)| **peer != node);
    let is_ipv6 = addresses.values().any(IpAddr::is_ipv6);
    NodeConfig {
        node,
        peers: peers.map(|(peer, address)| (*peer, SocketAddr::new(*address, PORTS.peers))).collect(),
        spares: Vec::new(),
        members: addresses.keys().copied().collect(),
        joins: 0,
        is_idle: false,
        listen: if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() },
        ports: PORTS,
        // It is the first process of its container.
        parent: 0,
        data: format!("{DATA}/node").into(),
        ready: format!("{DATA}/ready").into(),
        messages: None,
        seed: rng.split(&format!("node {node}")).bits(),
    }
}

fn service(index: usize) -> Value {
    let name = format!("{WORKLOAD}-{index}");
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {
            "selector": {"statefulset.kubernetes.io/pod-name": name},
            "publishNotReadyAddresses": true,
            "ports": [{"port": PORTS.peers}],
        },
    })
}

fn stateful_set(pods: &HelperPods, commands: &[Vec<String>], has_volumes: bool) -> Value {
    let labels = json!({"app.kubernetes.io/name": "tribunal-node"});
    let mut claims = Vec::new();
    let mut volumes = Vec::new();
    if has_volumes {
        claims.push(json!({
            "metadata": {"name": "data"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        }));
    } else {
        volumes.push(json!({"name": "data", "emptyDir": {}}));
    }

    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": WORKLOAD},
        "spec": {
            "replicas": commands.len(),
            "serviceName": WORKLOAD,
            "podManagementPolicy": "Parallel",
            // A rollout leaves a node the time to recover.
            "minReadySeconds": 2,
            "selector": {"matchLabels": labels},
            "volumeClaimTemplates": claims,
            "template": {"metadata": {"labels": labels}, "spec": {
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "priorityClassName": pods.priority.class(&pods.footprint.run),
                "terminationGracePeriodSeconds": 5,
                "securityContext": {"fsGroup": USER},
                "volumes": volumes,
                "containers": [{
                    "name": WORKLOAD,
                    "image": pods.image,
                    "command": ["tribunal", COMMAND, "node", "$(POD)", json!(commands).to_string()],
                    "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
                    "securityContext": without_rights(),
                    "volumeMounts": [{"name": "data", "mountPath": DATA}],
                }],
            }},
        },
    })
}
