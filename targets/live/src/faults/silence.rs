//! What the network shows of a power cut: the node sends and answers nothing, and has forgotten its
//! connections when it is back.
//!
//! A kill alone would not do that, because the kernel closes the connections of a killed process and refuses
//! new ones.

use crate::cluster_state::ClusterState;
use crate::node::{Node, ProcessState};
use history::NodeId;
use std::sync::Once;

/// Silences those of these nodes that run; they must be killed next. Returns, for the evidence of the fault,
/// where that is not possible.
pub fn begin(cluster: &ClusterState, nodes: &[NodeId]) -> Vec<String> {
    static WARNING: Once = Once::new();

    let mut limits = Vec::new();
    for id in nodes {
        let runs = cluster.nodes.get(id).is_some_and(|node| node.state(ProcessState::runs));
        if runs && let Err(why) = cluster.hosts.silence(*id) {
            limits.push(format!(
                "the connections of {id} were closed as by a kill, which no power cut does: {why}"
            ));
        }
    }

    if let Some(limit) = limits.first() {
        WARNING.call_once(|| tracing::warn!("{limit}"));
    }
    limits
}

/// Ends the silence of a node that is about to be started, if it is silent. Returns, for the evidence of the
/// start, why its connections could not be forgotten.
pub async fn end(cluster: &ClusterState, node: &Node) -> Option<String> {
    static WARNING: Once = Once::new();

    // A power cut blocks starts until the node's process has ended.
    let _cut_is_complete = node.block_starts().await;
    let id = node.id();
    let why = cluster.hosts.end_silence(node.id()).err()?;

    let limit = format!("{id} may still close the connections that it had before the power cut: {why}");
    WARNING.call_once(|| tracing::warn!("{limit}"));
    Some(limit)
}
