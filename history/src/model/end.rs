//! The ends of links.

use crate::NodeId;

/// The sending or the receiving end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// One node.
    Node(NodeId),
    /// All clients together.
    Clients,
}

impl End {
    /// What users call [`End::Clients`].
    pub const CLIENTS: &str = "clients";

    /// Returns the node, if this end is one.
    pub fn node(self) -> Option<NodeId> {
        if let End::Node(node) = self { Some(node) } else { None }
    }
}
