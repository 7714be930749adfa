//! The membership of a cluster, as the system reports it.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The membership of a cluster, as the system reports it to an administrator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The version of this membership; later ones have higher versions.
    pub version: u64,
    /// The voting members, ascending.
    pub voters: Vec<NodeId>,
    /// The members that receive all data but do not vote yet, ascending.
    pub learners: Vec<NodeId>,
}

/// A membership change that an administrator can request: one node more, or one less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds a node, which votes as soon as it has caught up.
    Add(NodeId),
    /// Removes a node.
    Remove(NodeId),
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "members {}", super::fault::names(&self.voters))?;
        if !self.learners.is_empty() {
            write!(f, ", learning {}", super::fault::names(&self.learners))?;
        }
        write!(f, " (version {})", self.version)
    }
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MembershipChange::Add(node) => write!(f, "add {node}"),
            MembershipChange::Remove(node) => write!(f, "remove {node}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_can_be_read() {
        let mut members = Membership { version: 7, voters: NodeId::all(2), learners: Vec::new() };
        assert_eq!(members.to_string(), "members n1 n2 (version 7)");
        members.learners.push(NodeId(4));
        assert_eq!(members.to_string(), "members n1 n2, learning n4 (version 7)");
        assert_eq!(MembershipChange::Remove(NodeId(2)).to_string(), "remove n2");
    }
}
