//! The operations and faults that a cluster supports.

use history::{CallKind, FaultKind, MessageKind};
use std::collections::BTreeMap;

/// The operations and faults that a cluster supports. A test is refused if it needs others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Abilities {
    /// The kinds of operations that clients can request from the system.
    pub calls: Vec<CallKind>,
    /// For each kind of fault that the cluster knows, `Ok` if it can be injected; otherwise the reason and
    /// what to do instead.
    pub faults: BTreeMap<FaultKind, Result<(), String>>,
    /// The kinds of messages between nodes, if the cluster can distinguish them: faults can wait for a
    /// message or be limited to one kind.
    pub messages: Vec<MessageKind>,
}

impl Abilities {
    /// Checks that faults of a kind can be injected. A custom fault, which the definition of a system brings,
    /// is accepted unless `faults` lists an error for it.
    ///
    /// # Errors
    /// If they cannot: why, and what to do about it.
    pub fn check(&self, kind: &FaultKind) -> Result<(), String> {
        match self.faults.get(kind) {
            Some(result) => result.clone(),
            None if kind.is_custom() => Ok(()),
            None => Err("this target does not support it".to_owned()),
        }
    }
}
