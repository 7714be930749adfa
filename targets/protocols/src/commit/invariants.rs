//! Invariants of every node, checked after every step.

use super::participant::Participant;
use super::txn::TxnId;
use crate::{ClusterInvariants, Protocol};
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;

/// A protocol that contains a [`Participant`], the part that all atomic commitment protocols share.
pub trait HasParticipant {
    /// Returns the shared part, so that its invariants can be checked.
    fn participant(&self) -> &Participant;
}

/// Checks the invariants of each node of an atomic commitment protocol in simulations. It does not check that
/// all nodes decide alike, which some protocols violate by design. A checker decides that from the nodes'
/// ledgers, their lists of votes and decisions.
///
/// * **Decisions stand** (Bernstein, Hadzilacos and Goodman 1987, §7.3, rule AC2): a node reverses no
///   decision while it is up.
/// * **Strict two-phase locking** (the same, §3.5): the transactions that hold locks are exactly those for
///   which the node has voted yes and has no decision.
#[derive(Debug, Default)]
pub struct Invariants {
    /// For each node, its decisions since it booted and how many of them have been checked.
    decided: BTreeMap<NodeId, (BTreeMap<TxnId, bool>, usize)>,
}

impl<P: Protocol + HasParticipant> ClusterInvariants<P> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&P>) -> Result<(), Box<InvariantViolation>> {
        let Some(participant) = state.map(HasParticipant::participant) else {
            // Its last decisions may not have reached its disk.
            self.decided.remove(&node);
            return Ok(());
        };
        let (decided, checked) = self.decided.entry(node).or_default();
        for (id, decision) in &participant.decided()[*checked..] {
            if *decided.entry(*id).or_insert(*decision) != *decision {
                return violated(
                    "a decision stands",
                    "Bernstein, Hadzilacos and Goodman 1987, §7.3, AC2",
                    format!("{node} reversed its decision on {id}"),
                );
            }
        }
        *checked = participant.decided().len();
        if !participant.shard.holders().eq(participant.in_doubt()) {
            let held = participant.shard.holders().len();
            let doubt = participant.in_doubt().len();
            return violated(
                "locks are held until the decision, and no longer",
                "Bernstein, Hadzilacos and Goodman 1987, §3.5",
                format!("{node} is in doubt about {doubt} transactions, but {held} transactions hold locks"),
            );
        }
        Ok(())
    }
}

fn violated(property: &str, source: &str, explanation: String) -> Result<(), Box<InvariantViolation>> {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}
