//! The messages and the persisted records of ABD.

use super::tag::{ExecutionId, Version};
use history::Key;
use serde::{Deserialize, Serialize};

/// A message between ABD nodes. Every response repeats the `execution` of its request, which identifies the
/// sender's execution of a client's call, so that late or duplicated responses are not counted for another
/// request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// First phase of a read or write: requests the version of a register that the receiver stores.
    Query {
        /// Identifies the client's call that the sender executes.
        execution: ExecutionId,
        /// The register to read.
        key: Key,
    },
    /// The response to a [`Message::Query`]: the version that the sender stores durably.
    QueryReply {
        /// Identifies the call, as in the [`Message::Query`].
        execution: ExecutionId,
        /// The newest version that the sender has received, or the initial one.
        version: Version,
    },
    /// Second phase of a read or write: requests that the receiver stores a version, unless it has a newer
    /// one.
    Store {
        /// Identifies the client's call that the sender executes.
        execution: ExecutionId,
        /// The register to write.
        key: Key,
        /// The value to store, with the tag that orders it.
        version: Version,
    },
    /// The response to a [`Message::Store`]: the sender stores that version or a newer one durably.
    StoreReply {
        /// Identifies the call, as in the [`Message::Store`].
        execution: ExecutionId,
    },
}

/// A record that an ABD node writes to disk. All records together, in order, give the node's registers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node has started. Each [`ExecutionId`] includes the number of starts, so none is used again after
    /// a crash.
    Boot {
        /// How often the node has started, this time included.
        number: u64,
    },
    /// The node stores a new version of a register, which replaces the earlier ones.
    Version {
        /// The register.
        key: Key,
        /// The value and its tag.
        version: Version,
    },
}
