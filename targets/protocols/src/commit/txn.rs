//! Transactions and their participants.

use history::{Call, CallId, Key, Mop, NodeId, Value};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies an attempt to execute a transaction. It is never reused, because a node persists how often it
/// has started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TxnId {
    /// The coordinator, which numbers the attempt.
    pub coordinator: NodeId,
    /// How often the coordinator had started when it created the attempt, that start included.
    pub incarnation: u32,
    /// The number of the attempt since that start, from 1.
    pub number: u32,
    /// The first value that the transaction writes, which names it in reports and checkers; `None` if it only
    /// reads.
    pub name: Option<Value>,
}

impl TxnId {
    /// Returns a number that is different for each attempt of one coordinator, for the ledger that checkers
    /// read.
    pub fn attempt(self) -> u64 {
        u64::from(self.incarnation) << 32 | u64::from(self.number)
    }
}

impl fmt::Debug for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name {
            Some(name) => write!(f, "t{name}"),
            None => write!(f, "reads {}.{}.{}", self.coordinator, self.incarnation, self.number),
        }
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name {
            Some(name) => write!(f, "transaction {name}"),
            None => f.write_str("a read-only transaction"),
        }
    }
}

/// A transaction as the coordinator sends it to the participants: its operations, and the nodes that take
/// part.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Txn {
    /// Identifies this attempt to execute the transaction.
    pub id: TxnId,
    /// The client and the number of its call, by which a retry is recognised.
    pub call_id: CallId,
    /// The operations, in order.
    pub mops: Vec<Mop>,
    /// The participants: the coordinator first, then the others in ascending order.
    pub nodes: Vec<NodeId>,
}

impl fmt::Debug for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} [", self.id)?;
        for (place, mop) in self.mops.iter().enumerate() {
            write!(f, "{}{mop}", if place == 0 { "" } else { ", " })?;
        }
        f.write_str("]")
    }
}

/// Returns the key of an operation; `None` if operations of this kind are not served.
pub(crate) fn key_of(mop: &Mop) -> Option<Key> {
    match mop {
        Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } => Some(*key),
        Mop::Send { .. } | Mop::Poll => None,
    }
}

/// Returns whether an operation changes its key.
pub(crate) fn is_write(mop: &Mop) -> bool {
    !matches!(mop, Mop::Read { .. })
}

/// Returns the first value that these operations write, which names their transaction in reports; `None` if
/// they only read.
pub(crate) fn name_of(mops: &[Mop]) -> Option<Value> {
    mops.iter().find_map(|mop| match mop {
        Mop::Write { value, .. } | Mop::Append { value, .. } => Some(*value),
        _ => None,
    })
}

/// Returns the node that stores a key, given all nodes of the cluster.
pub fn owner(key: Key, nodes: &[NodeId]) -> NodeId {
    nodes[(key.0 % nodes.len() as u64) as usize]
}

/// Returns the operations of a call; `None` if it is not served as a transaction.
pub(crate) fn mops_of(call: &Call) -> Option<Vec<Mop>> {
    match call {
        Call::Txn { mops } if mops.iter().all(|mop| key_of(mop).is_some()) => Some(mops.clone()),
        Call::Read { key } => Some(vec![Mop::Read { key: *key }]),
        Call::Write { key, value } => Some(vec![Mop::Write { key: *key, value: *value }]),
        _ => None,
    }
}

/// Returns the nodes that store a key of the transaction: the coordinator, which stores the first key, then
/// the others.
pub(crate) fn participants(mops: &[Mop], nodes: &[NodeId]) -> Vec<NodeId> {
    let mut owners = mops.iter().filter_map(key_of).map(|key| owner(key, nodes));
    let Some(first) = owners.next() else { return Vec::new() };
    let mut others: Vec<NodeId> = owners.filter(|node| *node != first).collect();
    others.sort_unstable();
    others.dedup();
    others.insert(0, first);
    others
}
