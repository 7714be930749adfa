//! Checks the safety properties of Viewstamped Replication over a whole cluster while it runs.
//!
//! All state is in memory, so the checks see all of it.

use super::Viewstamped;
use super::message::LogEntry;
use super::status::ReplicaStatus;
use crate::ClusterInvariants;
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Checks the invariants of Viewstamped Replication in simulations, from the states of all nodes: a view has
/// one primary, and committed operations stay.
#[derive(Debug, Default)]
pub struct Invariants {
    replicas: BTreeMap<NodeId, Observed>,
    /// The primary of each view, and after how many restarts.
    primaries: BTreeMap<u64, (NodeId, u64)>,
    /// The executed operations: the hash of the log up to each, the first replica that executed it, and its
    /// view.
    committed: Vec<(Digest, NodeId, u64)>,
}

/// A hash of a log from its beginning.
type Digest = u64;

/// The last observed state of a replica.
#[derive(Debug, Clone, Copy, Default)]
struct Observed {
    restarts: u64,
    /// Whether its status has been normal since its last start.
    normal: bool,
    /// The highest view in which its status was normal, including before restarts.
    last_normal: u64,
    leads: Option<u64>,
    committed: usize,
    digest: Option<Digest>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<Viewstamped> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Viewstamped>) -> CheckResult {
        let observed = self.replicas.entry(node).or_default();
        let Some(replica) = state else {
            *observed = Observed {
                restarts: observed.restarts + 1,
                last_normal: observed.last_normal,
                ..Observed::default()
            };
            return Ok(());
        };
        let mut observed = *observed;
        let checked = self.step(node, &mut observed, replica);
        self.replicas.insert(node, observed);
        checked
    }
}

impl Invariants {
    fn step(&mut self, node: NodeId, observed: &mut Observed, replica: &Viewstamped) -> CheckResult {
        if replica.leader().is_some() {
            if replica.view < observed.last_normal {
                let explanation = format!(
                    "{node} has normal status in view {}, but had it in the later view {} before",
                    replica.view, observed.last_normal
                );
                return violated("views ascend", "Viewstamped Replication (2012), §8.2", explanation);
            }
            observed.normal = true;
            observed.last_normal = replica.view;
        }
        self.check_primary(node, observed, replica)?;
        if replica.committed < observed.committed {
            let explanation = format!(
                "{node} had executed {} operations, but now only {}",
                observed.committed, replica.committed
            );
            return violated("committed prefixes agree", "Viewstamped Replication (2012), §8.1", explanation);
        }
        // The replica has got a checkpoint in place of these operations.
        if observed.committed < replica.log.dropped {
            observed.committed = replica.log.dropped;
            observed.digest = self.digest_of_dropped(replica);
        }
        while observed.committed < replica.committed {
            let Some(entry) = replica.log.get(observed.committed) else { break };
            let digest = digest(observed.digest, entry);
            observed.committed += 1;
            observed.digest = Some(digest);
            self.check_execution((node, replica.view), observed.committed, digest, entry)?;
        }
        Ok(())
    }

    /// Each view has a single primary, which does not restart within the view, and its log contains
    /// everything that was committed in earlier views (§8.1). (A later view may have started before: then
    /// this primary can no longer commit anything.)
    fn check_primary(&mut self, node: NodeId, observed: &mut Observed, replica: &Viewstamped) -> CheckResult {
        let leads =
            if matches!(replica.status, ReplicaStatus::Primary(_)) { Some(replica.view) } else { None };
        if leads == observed.leads {
            return Ok(());
        }
        observed.leads = leads;
        let Some(view) = leads else { return Ok(()) };
        let starts = (node, observed.restarts);
        let first = *self.primaries.entry(view).or_insert(starts);
        if first != starts {
            let explanation = format!("{node} is the primary of view {view} again after a restart");
            return violated("one primary per view", "Viewstamped Replication (2012), §4.3", explanation);
        }
        let Some(index) = self.committed.iter().rposition(|(_, _, earlier)| *earlier < view) else {
            return Ok(());
        };
        let (last, witness, _) = self.committed[index];
        let mut all = self.digest_of_dropped(replica);
        for entry in (replica.log.dropped..=index).map_while(|index| replica.log.get(index)) {
            all = Some(digest(all, entry));
        }
        if index >= replica.log.dropped && all != Some(last) {
            let explanation = format!(
                "{node} starts view {view} with {} operations, which differ from the {} that {witness} had committed",
                replica.log.len(),
                index + 1
            );
            return violated(
                "what was committed survives into the next view",
                "Viewstamped Replication (2012), §8.1",
                explanation,
            );
        }
        Ok(())
    }

    /// Returns the hash of the operations that a replica has dropped, all of which some replica has executed.
    fn digest_of_dropped(&self, replica: &Viewstamped) -> Option<Digest> {
        let (digest, ..) = self.committed.get(replica.log.dropped.checked_sub(1)?)?;
        Some(*digest)
    }

    fn check_execution(
        &mut self,
        (node, view): (NodeId, u64),
        count: usize,
        digest: Digest,
        entry: &LogEntry,
    ) -> CheckResult {
        let Some((first, witness, _)) = self.committed.get(count - 1) else {
            self.committed.push((digest, node, view));
            return Ok(());
        };
        if *first == digest {
            return Ok(());
        }
        let explanation = format!(
            "operation {count} of {node} is {}, but {witness} executed a different one, or different ones before it",
            entry.call
        );
        violated("committed prefixes agree", "Viewstamped Replication (2012), §8.1", explanation)
    }
}

fn digest(before: Option<Digest>, entry: &LogEntry) -> Digest {
    let mut hasher = DefaultHasher::new();
    before.hash(&mut hasher);
    entry.hash(&mut hasher);
    hasher.finish()
}

fn violated(property: &str, source: &str, explanation: String) -> CheckResult {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}
