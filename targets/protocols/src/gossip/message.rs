//! The objects, messages and persisted records of the protocol.

use super::counter::{PnCounter, Slot};
use super::set::{Dot, OrSet};
use history::{Key, Value};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Identifies a replicated object by its kind and key. A counter and a set with the same key are different
/// objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectId {
    /// The counter with this key.
    Counter(Key),
    /// The set with this key.
    Set(Key),
}

/// The state of an object at one node, as it is sent to other nodes and merged there. States form a
/// semilattice: any two have a join, the least state that contains both.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectState {
    /// The state of a counter.
    Counter(PnCounter),
    /// The state of a set. Messages and records share it with the node until that changes it.
    Set(Arc<OrSet>),
}

/// A message between gossip nodes, which spreads changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Sends the objects that have changed since the receiver's last acknowledgement.
    Push {
        /// How often the sender has started. The acknowledgement repeats it.
        boot: u64,
        /// The number of the sender's latest change that is included; all earlier ones are included or were
        /// acknowledged before.
        change: u64,
        /// The objects, each with its complete state.
        states: Vec<(ObjectId, ObjectState)>,
    },
    /// Acknowledges a [`Message::Push`]: its objects are merged and durable, and need not be sent again.
    Ack {
        /// The number of starts in the push. If the pushing node has restarted since, it ignores the
        /// acknowledgement.
        boot: u64,
        /// The number of the latest change in the push.
        change: u64,
    },
}

/// A record that a gossip node writes to disk. All records together, in order, give the node's objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// The node has started. Messages include the number of starts, because the node numbers its changes from
    /// 1 again after each start.
    Boot {
        /// How often the node has started, this time included.
        number: u64,
    },
    /// The node has incremented or decremented a counter at a client's request.
    Counted {
        /// The counter.
        key: Key,
        /// The new sums of the node's own increments and decrements.
        slot: Slot,
    },
    /// The node has added an element to a set at a client's request.
    Added {
        /// The set.
        key: Key,
        /// The element.
        value: Value,
        /// Identifies this addition, so that a removal can refer to it.
        dot: Dot,
    },
    /// The node has removed an element from a set at a client's request.
    Removed {
        /// The set.
        key: Key,
        /// The element.
        value: Value,
    },
    /// The node has merged the state of an object that another node sent.
    Joined {
        /// The counter or set.
        name: ObjectId,
        /// The received state.
        state: ObjectState,
    },
}

/// `counter k0`
impl fmt::Debug for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ObjectId::Counter(key) => write!(f, "counter {key}"),
            ObjectId::Set(key) => write!(f, "set {key}"),
        }
    }
}

impl fmt::Debug for ObjectState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ObjectState::Counter(counter) => counter.fmt(f),
            ObjectState::Set(set) => set.fmt(f),
        }
    }
}
