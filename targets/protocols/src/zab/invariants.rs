//! Checks the properties of primary order atomic broadcast (DSN 2011) over a whole cluster while it runs.
//!
//! The checks read a node's memory, which may be ahead of its disk. This causes no false alarms: a node
//! counts only for what is durable (see the module documentation), a quorum has durably accepted every
//! primary, and a primary that loses transactions in a crash never leads the same epoch again, so their zxids
//! are not reused.
//!
//! Histories are compared by a running hash: equal hashes after a number of transactions mean equal
//! transactions. The cost of a check is proportional to what the step changed.

use super::Zab;
use super::log::{Txn, Zxid};
use crate::ClusterInvariants;
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Checks the properties of Zab in simulations, from the states of all nodes: all nodes deliver the same
/// transactions in the same order.
#[derive(Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, Observed>,
    /// The primary of each epoch, and after how many restarts.
    primaries: BTreeMap<u64, (NodeId, u64)>,
    /// The hash of the history up to each zxid, and the first node that had it.
    histories: BTreeMap<Zxid, (Digest, NodeId)>,
    /// The delivered transactions: the hash of the history up to each, its zxid, the first node that
    /// delivered it, and that node's epoch.
    delivered: Vec<(Digest, Zxid, NodeId, u64)>,
}

/// A hash of a history from its beginning.
type Digest = u64;

/// The last observed state of a node.
#[derive(Debug, Default)]
struct Observed {
    restarts: u64,
    /// The epoch of which it is the primary.
    led: Option<u64>,
    applied: usize,
    truncations: u64,
    log: Vec<Digest>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl<const SYNC: bool> ClusterInvariants<Zab<SYNC>> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Zab<SYNC>>) -> CheckResult {
        let mut observed = std::mem::take(self.nodes.entry(node).or_default());
        let checked = match state {
            Some(zab) => self.step(node, &mut observed, zab),
            None => {
                observed = Observed { restarts: observed.restarts + 1, ..Observed::default() };
                Ok(())
            }
        };
        self.nodes.insert(node, observed);
        checked
    }
}

impl Invariants {
    fn step<const SYNC: bool>(
        &mut self,
        node: NodeId,
        observed: &mut Observed,
        zab: &Zab<SYNC>,
    ) -> CheckResult {
        let (truncations, left) = zab.log.truncations();
        if truncations != observed.truncations {
            observed.truncations = truncations;
            if left < observed.applied {
                let explanation = format!(
                    "{node} has delivered {} transactions, but truncated its history to {left}",
                    observed.applied
                );
                return violated("agreement", "Zab (2011): what was delivered stays", explanation);
            }
            observed.log.truncate(left);
        }
        // The node has got a snapshot in place of these transactions, which some node has delivered.
        if observed.applied < zab.log.dropped() {
            observed.applied = zab.log.dropped();
            observed.log = self.delivered.iter().take(observed.applied).map(|(digest, ..)| *digest).collect();
        }
        for index in observed.log.len()..zab.log.len() {
            let Some(txn) = zab.log.get(index) else { break };
            let digest = digest(observed.log.last().copied(), txn);
            observed.log.push(digest);
            let &mut (first, witness) = self.histories.entry(txn.zxid).or_insert((digest, node));
            if first != digest {
                let zxid = txn.zxid;
                let explanation = format!("the histories of {node} and {witness} up to {zxid} differ");
                return violated("integrity", "Zab (2011): a zxid is one transaction", explanation);
            }
        }
        self.check_primary(node, observed, zab)?;
        while observed.applied < zab.applied {
            let Some(txn) = zab.log.get(observed.applied) else { break };
            self.check_delivery((node, zab.current), observed.applied, observed.log[observed.applied], txn)?;
            observed.applied += 1;
        }
        Ok(())
    }

    /// Each epoch has a single primary, and its initial history contains everything that was delivered in
    /// earlier epochs (primary integrity). (A later epoch may have started before: then this primary can no
    /// longer commit anything.)
    fn check_primary<const SYNC: bool>(
        &mut self,
        node: NodeId,
        observed: &mut Observed,
        zab: &Zab<SYNC>,
    ) -> CheckResult {
        let led = zab.primary().filter(|(_, leader)| *leader == node).map(|(epoch, _)| epoch);
        if led == observed.led {
            return Ok(());
        }
        observed.led = led;
        let Some(epoch) = led else { return Ok(()) };
        let restart = (node, observed.restarts);
        let first = *self.primaries.entry(epoch).or_insert(restart);
        if first != restart {
            let again = if first.0 == node { " again, after a restart" } else { "" };
            let explanation =
                format!("{} was the primary of epoch {epoch}, and now {node} is{again}", first.0);
            return violated("one primary per epoch", "Zab (2011): epochs are unique", explanation);
        }
        if let Some(index) = self.delivered.iter().rposition(|(.., earlier)| *earlier < epoch)
            && let (last, zxid, witness, _) = &self.delivered[index]
            && observed.log.get(index) != Some(last)
        {
            let explanation = format!(
                "{node} is the primary of epoch {epoch}, but its history differs from the one that {witness} has delivered \
                                 up to {zxid}"
            );
            return violated("primary integrity", "Zab (2011)", explanation);
        }
        Ok(())
    }

    /// All nodes deliver the same transactions in the same order, without gaps within an epoch.
    fn check_delivery(
        &mut self,
        (node, epoch): (NodeId, u64),
        index: usize,
        digest: Digest,
        txn: &Txn,
    ) -> CheckResult {
        let zxid = txn.zxid;
        let Some((first, other, witness, _)) = self.delivered.get(index) else {
            let last = self.delivered.last().map_or_else(Zxid::default, |(_, zxid, ..)| *zxid);
            if !zxid.follows(last) {
                let explanation = format!("{node} delivers {zxid}, which does not follow {last}");
                return violated("primary order", "Zab (2011): local and global primary order", explanation);
            }
            self.delivered.push((digest, zxid, node, epoch));
            return Ok(());
        };
        if *first == digest {
            return Ok(());
        }
        let explanation = format!(
            "after {index} transactions {node} delivers {zxid}, but {witness} delivered {other}, or different \
                         transactions before it"
        );
        violated("total order", "Zab (2011): agreement and total order", explanation)
    }
}

fn digest(before: Option<Digest>, txn: &Txn) -> Digest {
    let mut hasher = DefaultHasher::new();
    before.hash(&mut hasher);
    txn.hash(&mut hasher);
    hasher.finish()
}

fn violated(property: &str, source: &str, explanation: String) -> CheckResult {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}
