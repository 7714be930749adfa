//! Tells whether a run with fewer faults has reached an anomaly in the same way as the recorded run.
//!
//! One bug often has several ways to one anomaly: a read is stale on an isolated old leader, and also on the
//! successor of a killed one. Any of them will do for the smallest run, but the page of the recorded run must
//! name the faults of its own way.
//!
//! Two runs have reached an anomaly in the same way if it occurs at about the same time, and on nodes with
//! the same *exposure*: each fault affects them alike, even if their numbers differ.

use super::candidate::Candidate;
use checkers::Anomaly;
use history::Fault::{Cut, Impair};
use history::{Fault, History, NodeId, Phase, Time};
use nemesis::Action;
use runner::run::Test;
use std::collections::BTreeSet;
use std::time::Duration;

/// How far other delays and election timeouts can move an anomaly.
const TOLERANCE: Duration = Duration::from_secs(1);

/// When and where an anomaly has occurred.
pub struct Occurrence {
    /// The result of [`time_of`].
    pub time: Option<Duration>,
    /// The nodes that have served its operations, or that its explanation names.
    pub nodes: Vec<NodeId>,
}

/// Returns the time of the last event of an anomaly in the main phase, since the beginning of that phase.
pub fn time_of(anomaly: &Anomaly, history: &History) -> Option<Duration> {
    let begin = history.began(Phase::Main)?;
    let end = history.began(Phase::Final).unwrap_or(Time::NEVER);
    let mut times = anomaly.events.iter().filter_map(|event| Some(history.entries().get(*event)?.time));
    Some(times.rfind(|time| *time < end)?.since(begin))
}

impl Occurrence {
    /// Locates an anomaly in a run of `test`. `is_traced` is whether the run may be repeated with a trace.
    pub fn of(anomaly: &Anomaly, history: &History, test: &Test, is_traced: bool) -> Occurrence {
        Occurrence { time: time_of(anomaly, history), nodes: test.nodes_of(anomaly, history, is_traced) }
    }

    /// Returns whether the run of a candidate, whose anomaly has this time and these nodes, repeats the
    /// occurrence. Nodes that its faults treat alike can stand for each other.
    pub fn is_repeated(
        &self,
        candidate: &Candidate,
        time: Option<Duration>,
        nodes: impl FnOnce() -> Vec<NodeId>,
    ) -> bool {
        let faults: Vec<_> = candidate
            .faults
            .iter()
            .filter_map(|step| match &step.action {
                Action::Exact(fault) if !fault.is_repair() => Some(fault),
                _ => None,
            })
            .collect();
        if faults.is_empty() {
            return true;
        }

        if let (Some(recorded), Some(now)) = (self.time, time)
            && recorded.abs_diff(now + candidate.skipped) > TOLERANCE
        {
            return false;
        }
        exposures(&faults, &self.nodes) == exposures(&faults, &nodes())
    }
}

/// Returns the distinct exposures of these nodes. Each has one number for each fault.
fn exposures(faults: &[&Fault], nodes: &[NodeId]) -> BTreeSet<Vec<usize>> {
    nodes.iter().map(|node| faults.iter().map(|fault| exposure(fault, *node)).collect()).collect()
}

/// Returns how much a fault affects a node: the number of its affected links for a network fault, which tells
/// the sides of a partition apart, and otherwise 1 for a victim and 0 for any other node.
fn exposure(fault: &Fault, node: NodeId) -> usize {
    match fault {
        Cut { links, .. } | Impair { links, .. } => {
            links.iter().filter(|link| link.ends().iter().any(|end| end.node() == Some(node))).count()
        }
        _ => fault.victims().contains(&node).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::Step;

    #[test]
    fn an_anomaly_on_a_victim_or_at_another_time_is_another_occurrence() {
        let seconds = Duration::from_secs;
        let recorded = Occurrence { time: Some(seconds(24)), nodes: vec![NodeId(2), NodeId(4)] };
        let kill = Step::exact(Time::ZERO, Fault::Kill { nodes: vec![NodeId(3)] });
        let candidate = Candidate { faults: vec![kill], skipped: seconds(20), ..Candidate::default() };
        let repeats = |time, nodes: [u16; 2]| {
            recorded.is_repeated(&candidate, Some(seconds(time)), || nodes.map(NodeId).into())
        };
        assert_eq!([repeats(4, [1, 2]), repeats(4, [3, 2]), repeats(1, [2, 4])], [true, false, false]);
    }
}
