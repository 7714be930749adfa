//! The rules that the records of one attempt can violate by themselves. None relies on a missing record.

use super::{Record, Step};
use crate::Anomaly;
use history::wording::listed;
use history::{History, NodeId, Op, Time, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Everything recorded about one attempt to commit a transaction: the records of the nodes, and the call of
/// the client.
pub(super) struct Attempt<'h> {
    /// The value that identifies the transaction.
    pub txn: Value,
    /// The nodes that the coordinator named when it began the attempt.
    pub participants: BTreeSet<NodeId>,
    /// The records of all nodes. The records of each node are in the order of its log.
    pub steps: Vec<&'h Record>,
    /// The call of the client; `None` if the history lacks it.
    pub op: Option<Op<'h>>,
    /// The event that completed the last ledger read with a record of the transaction. The history shows an
    /// anomaly only from that read on.
    pub last_read: Option<usize>,
}

impl<'h> Attempt<'h> {
    pub fn new(txn: Value) -> Attempt<'h> {
        Attempt { txn, participants: BTreeSet::new(), steps: Vec::new(), op: None, last_read: None }
    }

    /// Returns whether any node logged this step.
    pub fn has(&self, step: &Step) -> bool {
        self.steps.iter().any(|record| record.step == *step)
    }

    /// Returns the nodes that logged this step.
    pub fn nodes(&self, step: &Step) -> BTreeSet<NodeId> {
        self.steps.iter().filter(|record| record.step == *step).map(|record| record.node).collect()
    }

    /// Returns the node that logged the beginning of the attempt.
    pub fn coordinator(&self) -> Option<NodeId> {
        self.steps.iter().find(|record| matches!(record.step, Step::Began(_))).map(|record| record.node)
    }

    /// Returns whether a node logged the commit, or the client received it and no node logged an abort.
    pub fn is_committed(&self) -> bool {
        self.has(&Step::Committed) || (self.is_acknowledged() && !self.has(&Step::Aborted))
    }

    fn is_acknowledged(&self) -> bool {
        self.op.is_some_and(|op| op.outcome.is_ok())
    }

    fn has_failed(&self) -> bool {
        self.op.is_some_and(|op| op.outcome.is_fail())
    }

    /// Returns the index of the first record in which a node logged this step.
    fn position(&self, node: NodeId, step: &Step) -> Option<usize> {
        self.steps.iter().position(|record| record.node == node && record.step == *step)
    }

    /// Returns the first record in which a node voted yes.
    pub fn vote_of(&self, node: NodeId) -> Option<&'h Record> {
        Some(self.steps[self.position(node, &Step::VotedYes)?])
    }

    /// Returns the first record in which a node committed or aborted.
    pub fn decision_of(&self, node: NodeId) -> Option<&'h Record> {
        let mut of_node = self.steps.iter().copied().filter(|record| record.node == node);
        of_node.find(|record| matches!(record.step, Step::Committed | Step::Aborted))
    }

    /// Returns the nodes that have a record of their yes vote, and none of a decision.
    pub fn undecided(&self) -> impl Iterator<Item = NodeId> {
        let votes = self.steps.iter().filter(|record| record.step == Step::VotedYes);
        votes.map(|vote| vote.node).filter(|node| self.decision_of(*node).is_none())
    }

    /// Returns an anomaly of this attempt. `what` is one or more sentences.
    pub fn anomaly(&self, name: &str, what: &str) -> Anomaly {
        self.anomaly_with(name, what, [])
    }

    /// Returns an anomaly of this attempt that cites further `events`.
    pub fn anomaly_with(&self, name: &str, what: &str, events: impl IntoIterator<Item = usize>) -> Anomaly {
        let cited = self.op.map(|op| op.invoked).into_iter().chain(self.last_read).chain(events);
        Anomaly::new(name, None, format!("Transaction {}: {what}", self.txn), cited)
    }

    /// Returns an anomaly in which decisions contradict one another. Its explanation lists the steps of each
    /// node.
    fn contradiction(&self, name: &str, what: &str) -> Anomaly {
        let mut parts: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
        for record in &self.steps {
            let step = match &record.step {
                Step::Began(nodes) => {
                    format!("began it as coordinator of {}", listed(nodes.iter().collect::<BTreeSet<_>>()))
                }
                Step::VotedYes => "voted yes".to_owned(),
                Step::VotedNo => "voted no".to_owned(),
                Step::HeardYes(_) | Step::Applied => continue,
                Step::PreCommitted => "pre-committed".to_owned(),
                Step::Committed => "committed".to_owned(),
                Step::Aborted => "aborted".to_owned(),
            };
            // The times are left out: they come from the nodes' clocks, which restarts and clock faults
            // change.
            parts.entry(record.node).or_default().push(step);
        }
        let steps: String =
            parts.iter().map(|(node, steps)| format!(" {node}: {}.", steps.join(", "))).collect();
        self.anomaly(name, &format!("{what}{steps}"))
    }

    /// Checks AC1: all decisions are equal, including the result that the client got. `is_rejected` says
    /// whether each attempt at the transaction has a record of its abort.
    pub fn agreement(&self, is_rejected: bool) -> Vec<Anomaly> {
        let committed = self.nodes(&Step::Committed);
        let aborted = self.nodes(&Step::Aborted);
        let mut found = Vec::new();
        if let (Some(yes), Some(no)) = (committed.first(), aborted.difference(&committed).next()) {
            found.push(format!("{yes} committed and {no} aborted."));
        }
        if self.is_acknowledged() && committed.is_empty() && is_rejected {
            found.push(format!("its client got the result committed, but {} aborted.", listed(&aborted)));
        }
        if self.has_failed() && !committed.is_empty() {
            found.push(format!("its client got the result aborted, but {} committed.", listed(&committed)));
        }
        found.iter().map(|what| self.contradiction("AC1", what)).collect()
    }

    /// Checks AC2: no node reverses its decision.
    pub fn stability(&self) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        for node in self.nodes(&Step::Committed).intersection(&self.nodes(&Step::Aborted)) {
            let (was, is) = match self.decision_of(*node).map(|record| &record.step) {
                Some(Step::Committed) => ("committed", "aborted"),
                _ => ("aborted", "committed"),
            };
            anomalies.push(self.contradiction("AC2", &format!("{node} {was} and then {is}.")));
        }
        anomalies
    }

    /// Checks AC3: if the attempt committed, no participant voted no, and none voted after its own commit.
    pub fn validity(&self) -> Vec<Anomaly> {
        let committed = self.nodes(&Step::Committed);
        let voted = self.nodes(&Step::VotedYes);
        let mut anomalies = Vec::new();

        // A node may refuse a late copy of a request that it has accepted before.
        let refused = &self.nodes(&Step::VotedNo) - &voted;
        if !committed.is_empty() && !refused.is_empty() {
            let what = format!("{} committed, although {} voted no.", listed(&committed), listed(&refused));
            anomalies.push(self.anomaly("AC3", &what));
        }
        for node in committed.intersection(&voted) {
            if self.position(*node, &Step::Committed) < self.position(*node, &Step::VotedYes) {
                anomalies.push(self.anomaly("AC3", &format!("{node} committed before it voted.")));
            }
        }
        anomalies
    }

    /// Returns whether none of these time spans overlaps the client's call.
    pub fn is_undisturbed(&self, history: &History, disturbances: &[(Time, Time)]) -> bool {
        let Some(Op { invoked, completed: Some(completed), .. }) = self.op else { return false };
        let began = history.entries()[invoked].time;
        let ended = history.entries()[completed].time;
        disturbances.iter().all(|(from, to)| *from > ended || *to < began)
    }

    /// Checks AC4 for a transaction without faults: if all participants voted yes, it commits.
    pub fn nontriviality(&self) -> Option<Anomaly> {
        let all_yes = !self.participants.is_empty()
            && self.participants.iter().all(|node| self.vote_of(*node).is_some());
        if !all_yes || self.has(&Step::Committed) {
            return None;
        }
        let result = if self.has(&Step::Aborted) {
            format!("{} aborted", listed(self.nodes(&Step::Aborted)))
        } else if self.has_failed() {
            "its client got the result aborted".to_owned()
        } else {
            return None;
        };
        Some(self.anomaly("AC4", &format!("every participant voted yes and nothing failed, but {result}.")))
    }

    /// Checks that no node applied the transaction twice.
    pub fn repeated_effects(&self) -> Vec<Anomaly> {
        let mut anomalies = Vec::new();
        for node in self.nodes(&Step::Applied) {
            let of_node = self.steps.iter().filter(|record| record.node == node);
            let times = of_node.filter(|record| record.step == Step::Applied).count();
            if times > 1 {
                anomalies
                    .push(self.anomaly("duplicate effect", &format!("{node} applied it {times} times.")));
            }
        }
        anomalies
    }

    /// Returns how long each node that `counts` and has decided was in doubt, in milliseconds.
    pub fn times_in_doubt(&self, counts: impl Fn(NodeId) -> bool) -> Vec<u64> {
        let voters = self.nodes(&Step::VotedYes).into_iter().filter(|node| counts(*node));
        voters.filter_map(|node| self.time_in_doubt(node)).collect()
    }

    /// Returns the milliseconds from the yes vote of a node to its decision.
    fn time_in_doubt(&self, node: NodeId) -> Option<u64> {
        let voted = self.vote_of(node)?.time?;
        let decided = self.decision_of(node)?.time?;
        Some(decided.0.saturating_sub(voted.0) / 1_000_000)
    }
}
