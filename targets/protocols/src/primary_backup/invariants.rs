//! Invariants of both modes, checked after every step of every node.
//!
//! They are checked on a node's memory, which may be ahead of its disk. That causes no false alarm: entries
//! count as stable only after all nodes have acknowledged them from disk, and a node leads only after its
//! epoch is on disk.
//!
//! Logs are compared by a running hash: equal hashes at one index mean equal logs up to there.

use super::{Log, PrimaryBackup, RoleState};
use crate::ClusterInvariants;
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Checks the invariants of primary-backup replication in simulations, from the states of all nodes: no epoch
/// has two primaries, and entries that a node reports as durable on every node are in all logs and stay
/// there.
#[derive(Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, Observed>,
    /// The node, and its incarnation, that led each epoch.
    primaries: BTreeMap<u64, (NodeId, u64)>,
    /// For each stable index, the hash of the log up to there, and the first node that reported it as stable.
    stable: Vec<(u64, NodeId)>,
}

/// The last observed state of a node.
#[derive(Debug, Default)]
struct Observed {
    incarnations: u64,
    up: bool,
    epoch: u64,
    /// The hash of the log up to each index.
    log: Vec<u64>,
    /// The number of records that its last boot has found.
    records: usize,
    /// The number of entries that it has kept since that boot.
    unchanged: u64,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl<const SYNC: bool> ClusterInvariants<PrimaryBackup<SYNC>> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&PrimaryBackup<SYNC>>) -> CheckResult {
        let mut observed = std::mem::take(self.nodes.entry(node).or_default());
        let Some(state) = state else {
            self.nodes.insert(node, Observed { up: false, ..observed });
            return Ok(());
        };
        let log = &state.log;
        let booted = !std::mem::replace(&mut observed.up, true);
        if booted {
            observed.incarnations += 1;
        }
        let kept = if booted {
            // The entries of the last boot are still there, unless records were lost that it had read.
            let kept = if state.recovered_records < observed.records { 0 } else { observed.unchanged };
            (observed.records, observed.unchanged) = (state.recovered_records, log.end());
            kept.min(log.end())
        } else {
            observed.unchanged = observed.unchanged.min(log.kept);
            log.kept
        };
        observed.log.truncate(kept as usize);
        for index in observed.log.len() as u64 + 1..=log.end() {
            let Some(entry) = log.get(index) else { break };
            let mut hasher = DefaultHasher::new();
            (observed.log.last(), entry).hash(&mut hasher);
            observed.log.push(hasher.finish());
        }
        let incarnation = observed.incarnations;
        let went_back = !booted && log.epoch < observed.epoch;
        observed.epoch = log.epoch;
        self.nodes.insert(node, observed);
        if went_back {
            return Err(violation(
                "epochs only grow",
                PACIFICA,
                format!("{node} went back to epoch {}", log.epoch),
            ));
        }
        if matches!(&state.role, RoleState::Primary(primary) if primary.leads()) {
            self.one_primary(node, incarnation, log.epoch)?;
        }
        self.holds_what_is_stable(node, log)?;
        self.is_everywhere(node, log)
    }
}

const PACIFICA: &str =
    "Lin and others, PacificA (2008): a configuration's version only grows, and is durable";

impl Invariants {
    fn one_primary(&mut self, node: NodeId, incarnation: u64, epoch: u64) -> CheckResult {
        let first = *self.primaries.entry(epoch).or_insert((node, incarnation));
        if first == (node, incarnation) {
            return Ok(());
        }
        Err(violation(
            "one primary",
            "Budhiraja and others (1993), Pb1: at any time there is at most one server that is the primary",
            format!(
                "{node} leads epoch {epoch}, which {} has led before{}",
                first.0,
                if first.0 == node { " a restart" } else { "" }
            ),
        ))
    }

    /// Every node has all entries that were ever reported as stable.
    fn holds_what_is_stable(&self, node: NodeId, log: &Log) -> CheckResult {
        let ours = &self.nodes[&node].log;
        let Some((there, by)) = self.stable.last() else { return Ok(()) };
        if ours.get(self.stable.len() - 1) == Some(there) {
            return Ok(());
        }
        Err(violation(
            "entries on every node are kept",
            "Lin and others, PacificA (2008), commit invariant: what is committed is in every replica's prepared list",
            format!(
                "{by} reported the log as durable on every node up to entry {}, but {node}, whose log ends at entry {}, does not have these entries",
                self.stable.len(),
                log.end()
            ),
        ))
    }

    /// Entries that a node reports as stable are in the logs of all nodes.
    fn is_everywhere(&mut self, node: NodeId, log: &Log) -> CheckResult {
        let known = self.stable.len();
        let end = log.stable as usize;
        if end <= known {
            return Ok(());
        }
        let new_entries = self.nodes[&node].log[known..end].to_vec();
        if let Some((other, _)) =
            self.nodes.iter().find(|(_, other)| other.log.get(end - 1) != new_entries.last())
        {
            return Err(violation(
                "stable entries are on every node",
                "Alsberg and Day (1976): a change is acknowledged when all hosts that it must survive on hold it",
                format!("{node} reports entry {end} as durable on every node, but {other} lacks it"),
            ));
        }
        self.stable.extend(new_entries.into_iter().map(|digest| (digest, node)));
        Ok(())
    }
}

fn violation(property: &str, source: &str, explanation: String) -> Box<InvariantViolation> {
    Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    })
}
