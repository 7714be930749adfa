//! The operations in the life of a cluster that an administrator can request, besides changes of members.

use history::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A request to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminRequest {
    /// The node takes a snapshot, and shortens its log.
    Snapshot,
    /// The leader hands its role over to this node.
    HandOver(NodeId),
    /// The leader adds this node as a member that does not vote.
    AddLearner(NodeId),
    /// The leader lets this learner vote.
    Promote(NodeId),
}

impl AdminRequest {
    /// Returns its key in a definition.
    pub fn name(self) -> &'static str {
        match self {
            AdminRequest::Snapshot => "snapshot",
            AdminRequest::HandOver(_) => "hand_over",
            AdminRequest::AddLearner(_) => "add_learner",
            AdminRequest::Promote(_) => "promote",
        }
    }

    /// Returns the node that it is about, if that is not its receiver.
    pub fn subject(self) -> Option<NodeId> {
        match self {
            AdminRequest::Snapshot => None,
            AdminRequest::HandOver(node) | AdminRequest::AddLearner(node) | AdminRequest::Promote(node) => {
                Some(node)
            }
        }
    }
}

impl fmt::Display for AdminRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminRequest::Snapshot => write!(f, "take a snapshot"),
            AdminRequest::HandOver(node) => write!(f, "hand over to {node}"),
            AdminRequest::AddLearner(node) => write!(f, "add {node} as a learner"),
            AdminRequest::Promote(node) => write!(f, "promote {node}"),
        }
    }
}

/// How a node enters or leaves the cluster, where that differs from the usual way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Manner {
    /// It may exit by itself. It is then no member until it is started again.
    MayExit,
    /// It joins as a learner, and is then promoted.
    JoinsAsLearner,
    /// It is not stopped when it has been removed.
    RunsOn,
}
