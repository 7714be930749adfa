//! The clients as an end of a [`Link`], which has only ids of nodes: they get an id that no node has.

use crate::{End, Link, NodeId};

impl NodeId {
    /// All clients together, as one end of a [`Link`] that is cut. It is no node.
    pub const CLIENTS: NodeId = NodeId(u16::MAX);
}

impl From<NodeId> for End {
    fn from(id: NodeId) -> End {
        if id == NodeId::CLIENTS { End::Clients } else { End::Node(id) }
    }
}

impl From<End> for NodeId {
    fn from(end: End) -> NodeId {
        end.node().unwrap_or(NodeId::CLIENTS)
    }
}

impl Link {
    /// Creates the link from one end to another.
    pub fn between(from: End, to: End) -> Link {
        Link { from: from.into(), to: to.into() }
    }

    /// Returns the sending and the receiving end.
    pub fn ends(&self) -> [End; 2] {
        [self.from.into(), self.to.into()]
    }
}
