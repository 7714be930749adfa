//! Checks Raft's five safety properties (figure 3) and the overlap of majorities over a whole cluster while
//! it runs.
//!
//! The checks read a node's memory, which may be ahead of its disk, and what is only in memory may be lost in
//! a crash without a violation. This causes no false alarms: a node's own vote and a leader's own entries
//! count only once they are durable (see the module documentation), so a leader was elected by durable votes,
//! and a committed entry is durable on a majority. If a leader loses an entry in a crash, no other entry can
//! get the same term and index: the leader's vote for itself is durable, and it never leads that term again.
//!
//! Logs are compared by a running hash: equal hashes at an index mean equal logs up to that index. The cost
//! of a check is proportional to what the step changed.

use super::log::{LogEntry, LogPosition};
use super::role::RoleState;
use super::{Command, Log, Members, Raft};
use crate::ClusterInvariants;
use history::{InvariantViolation, NodeId};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Checks Raft's safety properties in simulations, from the states of all nodes: for example, a term has one
/// leader, and committed entries stay.
#[derive(Debug, Default)]
pub struct Invariants {
    nodes: BTreeMap<NodeId, Observed>,
    /// The leader of each term.
    leaders: BTreeMap<u64, Incarnation>,
    /// The hash of the log up to each position, and the first node that had it.
    logs: BTreeMap<LogPosition, (Digest, NodeId)>,
    /// By index, from 1.
    committed: Vec<Committed>,
    /// All configurations that were in any log. When a configuration is committed, its entry may already be
    /// replaced by a snapshot.
    configurations: BTreeMap<Digest, Members>,
    /// The hash of the snapshot up to each index, and the first node that took it.
    snapshots: BTreeMap<u64, (Digest, NodeId)>,
    /// The committed configurations, each with the term of the first node that committed it, and its index.
    committed_members: Vec<(u64, u64, Members)>,
}

/// A hash of a log from its beginning up to some entry.
type Digest = u64;

/// A node between two restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Incarnation {
    node: NodeId,
    number: u64,
}

/// An entry that a node has committed.
#[derive(Debug)]
struct Committed {
    log: Digest,
    /// The term of the first node that committed it, and that node.
    term: u64,
    by: NodeId,
}

/// The last observed state of a node.
#[derive(Debug, Default)]
struct Observed {
    restarts: u64,
    term: u64,
    leads: bool,
    applied: u64,
    truncations: u64,
    /// The index up to which its latest snapshot goes.
    snapshot: u64,
    /// The configuration that it uses, if it is leader.
    members: Option<Members>,
    /// The hash of the log up to each index, from 1.
    log: Vec<Digest>,
}

type CheckResult = Result<(), Box<InvariantViolation>>;

impl ClusterInvariants<Raft> for Invariants {
    fn observe(&mut self, node: NodeId, state: Option<&Raft>) -> CheckResult {
        // The default state that remains in the map meanwhile is no leader, so it takes part in no check.
        let mut observed = std::mem::take(self.nodes.entry(node).or_default());
        let checked = match state {
            Some(raft) => self.step(node, &mut observed, raft),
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
    fn step(&mut self, node: NodeId, observed: &mut Observed, raft: &Raft) -> CheckResult {
        let leads = matches!(raft.role, RoleState::Leader(_));
        if leads && observed.leads && observed.term == raft.term {
            leader_append_only(node, observed, raft)?;
        }
        let mut known = observed.forget_truncated(&raft.log);
        if known < raft.log.base().index {
            self.snapshot_stands_for_committed(node, observed, raft.log.base())?;
            known = raft.log.base().index;
        }
        self.snapshots_agree(node, observed, raft)?;
        for index in known + 1..=raft.log.last_index() {
            let Some(entry) = raft.log.get(index) else { break };
            let log = digest(observed.log.last().copied(), entry);
            observed.log.push(log);
            if let Command::Members(members) = &entry.command {
                self.configurations.insert(log, members.clone());
            }
            self.log_matching(node, LogPosition { term: entry.term, index }, log)?;
        }
        let elected = leads && !(observed.leads && observed.term == raft.term);
        observed.leads = leads;
        observed.term = raft.term;
        if elected {
            self.quorum_overlap_of_leader(node, observed, raft)?;
            self.election_safety(Incarnation { node, number: observed.restarts }, raft.term)?;
            self.leader_completeness_of_new_leader(node, observed)?;
        }
        while observed.applied < raft.applied {
            observed.applied += 1;
            self.state_machine_safety(node, observed)?;
        }
        // For a leader that is not new, this check comes after those of the applied entries, because it may
        // commit one configuration and append the next in one step.
        self.quorum_overlap_of_leader(node, observed, raft)
    }

    /// Handles a log that begins at a position that was not observed on this node: it has installed a
    /// snapshot or started from one. A snapshot may contain only committed entries (§7), so the hashes of the
    /// entries that it replaces are known.
    fn snapshot_stands_for_committed(
        &mut self,
        node: NodeId,
        observed: &mut Observed,
        base: LogPosition,
    ) -> CheckResult {
        let Some(committed) = self.committed.get(..base.index as usize) else {
            let explanation =
                format!("{node} has a snapshot up to index {}, which no node had committed", base.index);
            return violated("state machine safety", "Raft §7", explanation);
        };
        observed.log.clear();
        observed.log.extend(committed.iter().map(|entry| entry.log));
        match observed.log.last() {
            Some(&log) => self.log_matching(node, base, log),
            None => Ok(()),
        }
    }

    /// State Machine Safety again (§5.4.3): snapshots up to the same index are equal.
    fn snapshots_agree(&mut self, node: NodeId, observed: &mut Observed, raft: &Raft) -> CheckResult {
        let Some(encoded_snapshot) = raft
            .encoded_snapshot
            .as_ref()
            .filter(|encoded_snapshot| encoded_snapshot.last.index != observed.snapshot)
        else {
            return Ok(());
        };
        observed.snapshot = encoded_snapshot.last.index;
        let mut hasher = DefaultHasher::new();
        encoded_snapshot.bytes.hash(&mut hasher);
        let state = hasher.finish();
        let &mut (first, witness) =
            self.snapshots.entry(encoded_snapshot.last.index).or_insert((state, node));
        if first == state {
            return Ok(());
        }
        let explanation = format!(
            "the snapshots of {node} and {witness} up to index {} differ",
            encoded_snapshot.last.index
        );
        violated("state machine safety", "Raft §5.4.3", explanation)
    }

    /// Quorum Overlap (thesis 4.1, figure 4.3): the majorities of a leader's configuration and of the latest
    /// committed configuration share a node, so that neither can decide without the other. This check runs
    /// when a leader is new or changes its configuration.
    fn quorum_overlap_of_leader(&self, node: NodeId, observed: &mut Observed, raft: &Raft) -> CheckResult {
        let leads = if observed.leads { Some(raft.members()) } else { None };
        if observed.members.as_ref() == leads {
            return Ok(());
        }
        observed.members = leads.cloned();
        // A leader that was paused may commit a configuration after its successor has done so. So it is
        // compared only with one that was committed in its term or before, or that it has applied.
        let known = self
            .committed_members
            .iter()
            .rev()
            .find(|(term, index, _)| *term <= observed.term || *index <= observed.applied);
        match known {
            Some((.., committed_members)) => quorum_overlap(node, observed, committed_members),
            None => Ok(()),
        }
    }

    /// Checks Quorum Overlap when a configuration is committed: it must overlap that of every leader of this
    /// or a later term.
    fn members_committed(&mut self, term: u64, members: Members) -> CheckResult {
        for (&leader, observed) in self.nodes.iter().filter(|(_, other)| other.leads && other.term >= term) {
            quorum_overlap(leader, observed, &members)?;
        }
        self.committed_members.push((term, self.committed.len() as u64, members));
        Ok(())
    }

    /// Election Safety: at most one leader can be elected in a given term (§5.2).
    fn election_safety(&mut self, incarnation: Incarnation, term: u64) -> CheckResult {
        let before = *self.leaders.entry(term).or_insert(incarnation);
        if before == incarnation {
            return Ok(());
        }
        let explanation = if before.node == incarnation.node {
            format!("{} leads term {term} again after a restart, so some nodes voted twice", incarnation.node)
        } else {
            format!("{} and {} both lead term {term}", before.node, incarnation.node)
        };
        violated("election safety", "Raft §5.2", explanation)
    }

    /// Log Matching: if two logs contain an entry with the same index and term, then the logs are identical
    /// in all entries up through the given index (§5.3).
    fn log_matching(&mut self, node: NodeId, position: LogPosition, log: Digest) -> CheckResult {
        let &mut (first, witness) = self.logs.entry(position).or_insert((log, node));
        if first == log {
            return Ok(());
        }
        let LogPosition { term, index } = position;
        let explanation = format!(
            "{node} and {witness} both have an entry of term {term} at index {index}, but their logs differ up to there"
        );
        violated("log matching", "Raft §5.3", explanation)
    }

    /// Leader Completeness: if a log entry is committed in a given term, then that entry will be present in
    /// the logs of the leaders of all higher-numbered terms (§5.4). Here: a leader is elected after the
    /// commit.
    fn leader_completeness_of_new_leader(&self, node: NodeId, observed: &Observed) -> CheckResult {
        let Some(last) = self.committed.iter().rposition(|entry| entry.term < observed.term) else {
            return Ok(());
        };
        leader_completeness(node, observed, last, &self.committed[last])
    }

    /// State Machine Safety: if a server has applied a log entry at a given index to its state machine, no
    /// other server will ever apply a different log entry for the same index (§5.4.3).
    fn state_machine_safety(&mut self, node: NodeId, observed: &Observed) -> CheckResult {
        let offset = observed.applied as usize - 1;
        let Some(&log) = observed.log.get(offset) else { return Ok(()) };
        match self.committed.get(offset) {
            Some(first) if first.log == log => Ok(()),
            Some(first) => {
                let explanation = format!(
                    "{node} applied a different entry at index {} than {}, or different entries before it",
                    observed.applied, first.by
                );
                violated("state machine safety", "Raft §5.4.3", explanation)
            }
            None => {
                let committed = Committed { log, term: observed.term, by: node };
                for (&leader, other) in &self.nodes {
                    if other.leads && other.term > observed.term {
                        leader_completeness(leader, other, offset, &committed)?;
                    }
                }
                self.committed.push(committed);
                match self.configurations.get(&log).cloned() {
                    Some(members) => self.members_committed(observed.term, members),
                    None => Ok(()),
                }
            }
        }
    }
}

/// Leader Append-Only: a leader never overwrites or deletes entries in its log; it only appends new entries
/// (§5.3).
fn leader_append_only(node: NodeId, observed: &Observed, raft: &Raft) -> CheckResult {
    let (truncations, at) = raft.log.truncations();
    if truncations == observed.truncations && raft.log.last_index() >= observed.log.len() as u64 {
        return Ok(());
    }
    let explanation = format!("{node} leads term {} and truncated its log at index {at}", raft.term);
    violated("leader append-only", "Raft §5.3", explanation)
}

/// Leader Completeness (§5.4): the leader of a later term has the committed entry and all entries before it.
fn leader_completeness(
    node: NodeId,
    observed: &Observed,
    offset: usize,
    committed: &Committed,
) -> CheckResult {
    if observed.log.get(offset) == Some(&committed.log) {
        return Ok(());
    }
    let Committed { term, by, .. } = committed;
    let explanation = format!(
        "{node} leads term {} without all entries up to index {}, which {by} had committed in term {term}",
        observed.term,
        offset + 1
    );
    violated("leader completeness", "Raft §5.4", explanation)
}

/// Quorum Overlap (thesis 4.1): the majorities of a leader's configuration overlap those of a committed one.
fn quorum_overlap(node: NodeId, observed: &Observed, committed_members: &Members) -> CheckResult {
    let Some(members) = observed.members.as_ref().filter(|members| !members.overlaps(committed_members))
    else {
        return Ok(());
    };
    let explanation = format!(
        "{node} leads term {} with members {members}, but the committed members are {committed_members}: their majorities may be disjoint",
        observed.term
    );
    violated("quorum overlap", "Raft thesis 4.1", explanation)
}

fn violated(property: &str, source: &str, explanation: String) -> CheckResult {
    Err(Box::new(InvariantViolation {
        property: property.to_owned(),
        source: source.to_owned(),
        story: explanation,
    }))
}

/// Returns the hash of a log that ends with `entry`, given the hash of the log before it.
fn digest(before: Option<Digest>, entry: &LogEntry) -> Digest {
    let mut hasher = DefaultHasher::new();
    (before, entry).hash(&mut hasher);
    hasher.finish()
}

impl Observed {
    /// Removes the hashes of truncated entries and returns how many entries are known.
    fn forget_truncated(&mut self, log: &Log) -> u64 {
        let (truncations, at) = log.truncations();
        if truncations != self.truncations {
            // A step truncates the log at most once. If there were more, no entry counts as known.
            let kept = if truncations == self.truncations + 1 { at - 1 } else { 0 };
            self.log.truncate(kept as usize);
            self.truncations = truncations;
        }
        self.log.truncate(log.last_index() as usize);
        self.log.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Effect, Input, Options, Protocol, RequestId};
    use history::{Call, CallId, Key, ProcessId, Rng, Time, Value};

    const ME: NodeId = NodeId(1);

    /// Returns the leader of a cluster of one, with two entries, and the invariants that observed it.
    fn observed_leader() -> (Raft, Invariants) {
        let mut raft = boot();
        let mut invariants = Invariants::default();
        let write = Call::Write { key: Key(0), value: Value(1) };
        let call_id = CallId { process: ProcessId(0), number: 1 };
        let mut inputs = vec![Input::Request { id: RequestId(1), call_id, call: write }, Input::Wake];
        let now = Time::from_secs(1);
        while let Some(input) = inputs.pop() {
            let mut out = Vec::new();
            raft.handle(now, input, &mut out);
            invariants.observe(ME, Some(&raft)).unwrap();
            for effect in out {
                if let Effect::Send { message, .. } = effect {
                    inputs.push(Input::Message { from: ME, message });
                }
            }
        }
        assert_eq!((raft.log.last_index(), raft.applied()), (2, 2));
        (raft, invariants)
    }

    fn boot() -> Raft {
        Raft::boot(ME, &[ME], Vec::new(), Options::default(), Time::ZERO, Rng::new(1))
    }

    #[test]
    fn a_leader_that_truncates_its_log_is_a_violation() {
        let (mut raft, mut invariants) = observed_leader();
        raft.log.truncate(2);
        let violation = invariants.observe(ME, Some(&raft)).unwrap_err();
        assert_eq!(violation.property, "leader append-only");
    }

    #[test]
    fn a_leader_that_replaces_an_entry_is_a_violation() {
        let (mut raft, mut invariants) = observed_leader();
        raft.log.truncate(2);
        raft.log.append(LogEntry { term: 1, command: crate::raft::Command::NoOp });
        let violation = invariants.observe(ME, Some(&raft)).unwrap_err();
        assert_eq!(violation.property, "leader append-only");
    }

    #[test]
    fn a_node_that_lost_its_disk_is_a_violation_only_once_it_leads() {
        let (_, mut invariants) = observed_leader();
        invariants.observe(ME, None).unwrap();
        let mut raft = boot();
        invariants.observe(ME, Some(&raft)).unwrap();
        // With an empty disk it starts again at term 1, which it has already led.
        for _ in 0..2 {
            let mut out = Vec::new();
            raft.handle(Time::from_secs(1), Input::Wake, &mut out);
            invariants.observe(ME, Some(&raft)).unwrap();
        }
        let message = crate::raft::Message::Vote { term: 1, granted: true };
        raft.handle(Time::from_secs(1), Input::Message { from: ME, message }, &mut Vec::new());
        let violation = invariants.observe(ME, Some(&raft)).unwrap_err();
        assert_eq!(violation.property, "election safety");
    }
}
