//! What the nodes were doing during an anomaly: their roles, terms, faults and last log lines.

use crate::check::fault_results::{FaultAttempt, FaultResult};
use crate::report::fault_words;
use crate::store::node_logs::LogLine;
use crate::store::observations::Observations;
use checkers::Anomaly;
use history::{Event, History, NodeId, Op, Time};
use serde::Serialize;
use std::collections::BTreeSet;

/// The largest number of periods as leader, and of faults, that are listed for a node.
const MAX_LISTED: usize = 4;

/// The period of an anomaly, and the nodes that took part in it.
#[derive(Debug)]
pub struct Involved {
    /// The time of its first event.
    pub from: Time,
    /// The time of its last event.
    pub to: Time,
    /// The nodes of its operations and exits, and the leaders of that time, to which other nodes may have
    /// passed operations.
    pub nodes: BTreeSet<NodeId>,
}

/// The state of one node during an anomaly, in words.
#[derive(Debug, Serialize)]
pub struct NodeState {
    node: NodeId,
    /// When it was the leader; empty if no leaders were observed.
    role: Vec<String>,
    /// Its terms at the beginning and at the end; empty if none was observed.
    term: String,
    faults: Vec<String>,
    log: Vec<String>,
}

impl Involved {
    /// Returns `None` for an anomaly without events. `ops` are its operations.
    pub fn of(anomaly: &Anomaly, ops: &[Op<'_>], history: &History, seen: &Observations) -> Option<Involved> {
        let entries = anomaly.events.iter().filter_map(|event| history.entries().get(*event));
        let times = entries.clone().map(|entry| entry.time);
        let mut involved = Involved { from: times.clone().min()?, to: times.max()?, nodes: BTreeSet::new() };

        let exited = entries.filter_map(|entry| match entry.event {
            Event::Died { node, .. } => Some(node),
            _ => None,
        });
        let leaders = involved.leaders(seen).iter().flat_map(|(_, nodes)| nodes).copied();
        let nodes = ops.iter().map(|op| op.node).chain(exited).chain(leaders);
        involved.nodes = nodes.filter(|node| *node != NodeId(0)).collect();
        Some(involved)
    }

    /// Returns the state of each node. `leader` is the system's word for its leader, and `log` returns the
    /// last log lines of a node.
    pub fn states(
        &self,
        seen: &Observations,
        leader: &str,
        faults: &[FaultAttempt],
        log: impl Fn(NodeId) -> Vec<LogLine>,
    ) -> Vec<NodeState> {
        let mut states = Vec::new();
        for &node in &self.nodes {
            states.push(NodeState {
                node,
                role: self.role(node, seen, leader),
                term: self.term(node, seen),
                faults: self.faults(node, faults),
                log: log(node).into_iter().map(|line| line.text).collect(),
            });
        }
        states
    }

    /// Returns the leaders at the beginning, and their changes until the end.
    fn leaders<'o>(&self, seen: &'o Observations) -> &'o [(Time, Vec<NodeId>)] {
        let until_beginning = seen.leaders.partition_point(|(time, _)| *time <= self.from);
        let until_end = seen.leaders.partition_point(|(time, _)| *time <= self.to);
        seen.leaders.get(until_beginning.saturating_sub(1)..until_end).unwrap_or_default()
    }

    fn role(&self, node: NodeId, seen: &Observations, leader: &str) -> Vec<String> {
        if seen.leaders.iter().all(|(_, nodes)| nodes.is_empty()) {
            return Vec::new();
        }
        let mut periods = Vec::new();
        let mut since = None;
        for (time, nodes) in self.leaders(seen) {
            if nodes.contains(&node) {
                since = since.or(Some(*time));
            } else if let Some(since) = since.take() {
                periods.push(self.during(leader, since, Some(*time)));
            }
        }
        if let Some(since) = since {
            periods.push(self.during(leader, since, None));
        }
        if periods.is_empty() { vec![format!("not {leader}")] } else { last_few(periods) }
    }

    fn term(&self, node: NodeId, seen: &Observations) -> String {
        match (term_at(self.from, node, seen), term_at(self.to, node, seen)) {
            (Some(first), Some(last)) if first != last => format!("{first} → {last}"),
            (_, Some(last)) => last.to_string(),
            (_, None) => String::new(),
        }
    }

    fn faults(&self, node: NodeId, faults: &[FaultAttempt]) -> Vec<String> {
        let mut lines = Vec::new();
        for fault in faults {
            let overlaps = fault.at <= self.to && fault.until.is_none_or(|until| until >= self.from);
            if overlaps && fault.result != FaultResult::Skipped && fault.victims.contains(&node) {
                let doubt = if fault.result == FaultResult::Doubtful { " (doubtful)" } else { "" };
                let words = fault_words::of_fault(&fault.fault);
                lines.push(self.during(&format!("{words}{doubt}"), fault.at, fault.until));
            }
        }
        last_few(lines)
    }

    /// Adds to `what` when it began and ended, as far as that was during the anomaly.
    fn during(&self, what: &str, from: Time, until: Option<Time>) -> String {
        let mut text = what.to_owned();
        if from > self.from {
            text += &format!(" from {from}");
        }
        if let Some(until) = until
            && until <= self.to
        {
            text += &format!(" until {until}");
        }
        text
    }
}

/// Returns the last term that a node has reported until this time.
fn term_at(end: Time, node: NodeId, seen: &Observations) -> Option<u64> {
    let (_, _, term) = seen.terms.iter().rfind(|(time, reporter, _)| *reporter == node && *time <= end)?;
    Some(*term)
}

fn last_few(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > MAX_LISTED {
        let earlier = lines.len() - MAX_LISTED;
        lines.splice(..earlier, [format!("{earlier} earlier, then:")]);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::FaultKind;

    const AT: fn(u64) -> Time = Time::from_secs;

    fn involved() -> Involved {
        Involved { from: AT(10), to: AT(20), nodes: BTreeSet::new() }
    }

    #[test]
    fn roles_and_terms_are_those_during_the_anomaly() {
        let leaders = [(1, vec![4]), (5, vec![1]), (12, vec![1, 2]), (15, vec![2]), (25, vec![3])];
        let terms = [(1, 1, 6), (5, 1, 7), (5, 2, 7), (12, 2, 8), (25, 2, 9), (25, 3, 9)];
        let seen = Observations {
            leaders: leaders.map(|(at, nodes)| (AT(at), nodes.into_iter().map(NodeId).collect())).to_vec(),
            terms: terms.map(|(at, node, term)| (AT(at), NodeId(node), term)).to_vec(),
            ..Observations::default()
        };
        let roles = [1, 2, 3, 4].map(|node| involved().role(NodeId(node), &seen, "leader").join(", "));
        assert_eq!(roles, ["leader until 15.000s", "leader from 12.000s", "not leader", "not leader"]);
        assert_eq!([1, 2, 3].map(|node| involved().term(NodeId(node), &seen)), ["7", "7 → 8", ""]);
    }

    #[test]
    fn a_node_has_no_role_if_no_leader_was_observed() {
        let seen = Observations { leaders: vec![(AT(0), Vec::new())], ..Observations::default() };
        assert!(involved().role(NodeId(1), &seen, "leader").is_empty());
    }

    #[test]
    fn only_faults_of_the_node_that_overlap_the_anomaly_are_listed() {
        let fault = |name: &str, node, at, until: Option<u64>, result| FaultAttempt {
            index: 0,
            at: AT(at),
            seen: AT(at),
            until: until.map(AT),
            kind: FaultKind::Pause,
            fault: name.to_owned(),
            victims: vec![NodeId(node)],
            moment: None,
            result,
            evidence: String::new(),
        };
        let faults = [
            fault("before", 1, 2, Some(9), FaultResult::Installed),
            fault("throughout", 1, 3, None, FaultResult::Installed),
            fault("elsewhere", 2, 11, None, FaultResult::Installed),
            fault("skipped", 1, 12, Some(12), FaultResult::Skipped),
            fault("within", 1, 13, Some(14), FaultResult::Doubtful),
            fault("after", 1, 21, None, FaultResult::Installed),
        ];
        let listed = involved().faults(NodeId(1), &faults);
        assert_eq!(listed, ["throughout", "within (doubtful) from 13.000s until 14.000s"]);
        let many = vec![faults[1].clone(); MAX_LISTED + 2];
        assert_eq!(involved().faults(NodeId(1), &many)[..2], ["2 earlier, then:", "throughout"]);
    }
}
