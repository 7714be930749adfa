//! Tags, which order the versions of a register.

use history::{NodeId, Value};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies one execution of a client's call among all those of the same node: by how often the node has
/// started, and the number of the call since the last start.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExecutionId {
    /// How often the node had started when it began the call, that start included.
    pub boot: u64,
    /// The number of the call since that start, from 1.
    pub call: u64,
}

/// The tag of a write, which orders the versions of a register. Tags are compared by number, then writer,
/// then the writer's call, so no two writes have the same tag.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tag {
    /// One more than the largest number among the versions that a majority returned to the writer; 0 if the
    /// register was never written.
    pub number: u64,
    /// The node that wrote; `None` if the register was never written.
    pub writer: Option<NodeId>,
    /// The call that wrote. It is needed because a node may execute two writes at a time, or crash during one
    /// and lose all memory of it.
    pub execution: ExecutionId,
}

/// A version of a register: a value, and the tag that orders it. The initial version has no value and the
/// smallest tag.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The tag of the write, which is greater than those of all earlier versions.
    pub tag: Tag,
    /// The value; `None` if the register was never written.
    pub value: Option<Value>,
}

/// `2.7`: the seventh call of the second incarnation.
impl fmt::Debug for ExecutionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.boot, self.call)
    }
}

/// `5·n1`
impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.writer {
            Some(writer) => write!(f, "{}·{writer}", self.number),
            None => f.write_str("0"),
        }
    }
}

/// `5·n1·2.7`
impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.writer {
            Some(_) => write!(f, "{self}·{:?}", self.execution),
            None => f.write_str("0"),
        }
    }
}

/// `8 of 5·n1·2.7`
impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.value {
            Some(value) => write!(f, "{value} of {:?}", self.tag),
            None => f.write_str("nothing"),
        }
    }
}
