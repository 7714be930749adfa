//! Invariants of a whole cluster, checked after every step: Raft's in every group, and atomicity.

use super::command::{TxnCallId, decision_name};
use super::{GROUPS, Sharded};
use crate::{ClusterInvariants, raft};
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;

/// Checks the invariants of the sharded protocol in simulations, from the states of all nodes: Raft's in
/// every group, and that no transaction commits at one node and aborts at another.
#[derive(Debug)]
pub struct Invariants {
    groups: Vec<raft::Invariants>,
    /// The decision on each transaction, and the first node that it was observed at.
    ended: BTreeMap<TxnCallId, (bool, NodeId)>,
}

impl Default for Invariants {
    fn default() -> Invariants {
        let groups = (0..GROUPS).map(|_| raft::Invariants::default());
        Invariants { groups: groups.collect(), ended: BTreeMap::new() }
    }
}

impl ClusterInvariants<Sharded> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Sharded>) -> Result<(), Box<InvariantViolation>> {
        for (at, group) in self.groups.iter_mut().enumerate() {
            group.observe(node, state.and_then(|state| state.groups.get(at)))?;
        }
        let ended = state.map_or(&[][..], |state| &state.ended);
        for (txn, commit) in ended.iter() {
            self.one_end(node, *txn, *commit)?;
        }
        Ok(())
    }
}

impl Invariants {
    /// AC1: all processes that reach a decision reach the same one (Bernstein, Hadzilacos and Goodman,
    /// *Concurrency Control and Recovery in Database Systems*, 1987, chapter 7).
    fn one_end(&mut self, node: NodeId, txn: TxnCallId, commit: bool) -> Result<(), Box<InvariantViolation>> {
        let (first, witness) = *self.ended.entry(txn).or_insert((commit, node));
        if first == commit {
            return Ok(());
        }
        let explanation = format!(
            "the transaction of call {} of {} ended with {} at {witness}, but with {} at {node}",
            txn.number,
            txn.process,
            decision_name(first),
            decision_name(commit)
        );
        let source = "Bernstein, Hadzilacos and Goodman, chapter 7, AC1".to_owned();
        Err(Box::new(InvariantViolation {
            property: "atomic commitment".to_owned(),
            source,
            story: explanation,
        }))
    }
}
