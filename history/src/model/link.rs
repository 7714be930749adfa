//! Links and their ends.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// One direction of the path between two ends. A network that connects only nodes has `Link<NodeId>`s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Link<E = End> {
    /// The sending end.
    pub from: E,
    /// The receiving end.
    pub to: E,
}

/// The sending or the receiving end of a link. The clients are sorted after all nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum End {
    /// One node.
    Node(NodeId),
    /// All clients together.
    Clients,
}

impl Link {
    /// Creates the link from one end or node to another.
    pub fn between(from: impl Into<End>, to: impl Into<End>) -> Link {
        Link { from: from.into(), to: to.into() }
    }

    /// Returns the sending and the receiving end.
    pub fn ends(&self) -> [End; 2] {
        [self.from, self.to]
    }

    /// Returns the sending and the receiving node; `None` for a link of the clients.
    pub fn nodes(&self) -> Option<Link<NodeId>> {
        Some(Link { from: self.from.node()?, to: self.to.node()? })
    }
}

impl From<Link<NodeId>> for Link {
    fn from(link: Link<NodeId>) -> Link {
        Link::between(link.from, link.to)
    }
}

impl<E: fmt::Display> fmt::Display for Link<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}→{}", self.from, self.to)
    }
}

impl End {
    /// What users call [`End::Clients`].
    pub const CLIENTS: &str = "clients";

    /// Returns the node, if this end is one.
    pub fn node(self) -> Option<NodeId> {
        if let End::Node(node) = self { Some(node) } else { None }
    }
}

impl From<NodeId> for End {
    fn from(node: NodeId) -> End {
        End::Node(node)
    }
}

impl FromStr for End {
    type Err = String;

    fn from_str(text: &str) -> Result<End, String> {
        if text == End::CLIENTS { Ok(End::Clients) } else { text.parse().map(End::Node) }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::Node(node) => node.fmt(f),
            End::Clients => f.write_str(End::CLIENTS),
        }
    }
}
