//! Identifiers. Each is displayed in a short form such as `n1`.

use crate::naming::write_name;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// One node of the cluster under test; `n1` is the first. Node 0 stands for an unknown node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u16);

/// Identifies a client, which runs one operation at a time (not a process of the operating system). After an
/// operation of unknown outcome the client continues under a new ID, because that operation may still take
/// effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ProcessId(pub u32);

impl ProcessId {
    /// The process that writes the initial values of registers, if a history file does not contain them but
    /// the user knows them. It is no client: its writes precede all other operations on these registers in
    /// every order.
    pub const INITIAL_VALUES: ProcessId = ProcessId(u32::MAX);
}

/// Identifies a call of a client. It stays the same when the client repeats the call, also at another node,
/// so that the system can recognise a call that it has already executed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallId {
    /// The client that makes the call.
    pub process: ProcessId,
    /// The client's own number of the call. The numbers of a client ascend.
    pub number: u64,
}

/// The key of an object, such as a register or a queue. Objects with different keys are independent of one
/// another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Key(pub u64);

/// A value in an object. A register that was never written holds `None`, which is not a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Value(pub i64);

impl NodeId {
    /// Returns the nodes of a cluster of `count` nodes: `n1`, `n2`, ….
    pub fn all(count: u16) -> Vec<NodeId> {
        (1..=count).map(NodeId).collect()
    }

    /// Returns the words ` on n1`, which explanations append to an operation. Returns an empty string for
    /// node 0, which stands for an unknown node.
    pub fn location_suffix(self) -> String {
        if self.0 == 0 { String::new() } else { format!(" on {self}") }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, |names| names.node(*self)).unwrap_or_else(|| write!(f, "n{}", self.0))
    }
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, |names| names.process(*self)).unwrap_or_else(|| write!(f, "p{}", self.0))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, |names| names.key(*self)).unwrap_or_else(|| write!(f, "k{}", self.0))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_name(f, |names| names.value(*self)).unwrap_or_else(|| self.0.fmt(f))
    }
}

impl FromStr for NodeId {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_prefix('n').and_then(|digits| digits.parse().ok()).filter(|n| *n > 0);
        number.map(NodeId).ok_or_else(|| format!("{text:?} is not a node: nodes are n1, n2, …"))
    }
}
