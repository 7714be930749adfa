//! Which parts of a run belong to an anomaly.

use super::candidate::Candidate;
use crate::spec::operations::Operations;
use checkers::{Anomaly, Report};
use history::{History, Key, Op, Phase, Time};
use std::collections::BTreeSet;

/// How many operations before each one of an anomaly are tried with it.
const PREDECESSORS: usize = 4;

/// Where an anomaly was found in a run.
#[derive(Debug, Clone)]
pub struct FoundAnomaly {
    /// Parts of the operations that may suffice, the smallest first: those of the anomaly; with them all that concern no
    /// single object, such as reads of the nodes' records; and all on the same objects.
    pub parts: [Operations; 3],
    /// The time of its last event since the beginning of the main phase; `None` if that is in the final phase.
    pub last: Option<Time>,
}

impl FoundAnomaly {
    /// Finds what belongs to an anomaly in the history of a run with this number of clients.
    pub fn new(anomaly: &Anomaly, history: &History, clients: u32) -> FoundAnomaly {
        FoundAnomaly::of_events(&anomaly.events, history, clients)
    }

    /// Finds what belongs to these events, whose indices ascend.
    fn of_events(events: &[usize], history: &History, clients: u32) -> FoundAnomaly {
        let time = |event: &usize| Some(history.entries().get(*event)?.time);
        let last = events.last().and_then(time);
        let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
        let finale = history.began(Phase::Final).unwrap_or(Time::NEVER);
        let last = last.filter(|last| *last < finale).map(|last| Time::ZERO + last.since(begin));
        let is_named = |op: &Op<'_>| is_among(op, events);
        let keys: BTreeSet<Key> = history.ops().filter(is_named).flat_map(|op| op.call.keys()).collect();
        let is_general = |op: &Op<'_>| is_named(op) || op.call.keys().next().is_none();
        let is_related = |op: &Op<'_>| is_general(op) || op.call.keys().any(|key| keys.contains(&key));
        let parts = [
            Operations::select(history, clients, is_named),
            Operations::select(history, clients, is_general),
            Operations::select(history, clients, is_related),
        ];
        FoundAnomaly { parts, last }
    }
}

/// Returns whether one of these events, whose indices ascend, belongs to an operation.
fn is_among(op: &Op<'_>, events: &[usize]) -> bool {
    [Some(op.invoked), op.completed].into_iter().flatten().any(|event| events.binary_search(&event).is_ok())
}

/// Returns the operations of these events, each with the few before it, and the few before it on its own object. These may have
/// prepared the bug: a server that syncs at intervals only loses a write that closely follows another.
fn with_predecessors(events: &[usize], history: &History, clients: u32) -> Operations {
    let (ops, mut kept) = (Vec::from_iter(history.ops()), BTreeSet::new());
    for (place, named) in ops.iter().enumerate().filter(|(_, op)| is_among(op, events)) {
        let earlier = || ops[..=place].iter().rev();
        let related = earlier().filter(|op| op.call.key() == named.call.key());
        kept.extend(
            earlier().take(PREDECESSORS + 1).chain(related.take(PREDECESSORS + 1)).map(|op| op.invoked),
        );
    }
    Operations::select(history, clients, |op| kept.contains(&op.invoked))
}

/// Returns parts of the `whole` run that may suffice for an anomaly with this name, the smallest first: the operations of the
/// first such anomaly; those of all of them, since an effect such as a lost write may hit another operation the next time; and
/// the larger parts of [`FoundAnomaly`]. Before the largest of those, the first anomaly is tried with the operations just before it.
pub fn parts_of(whole: &Candidate, report: &Report, name: &str, history: &History) -> Vec<Candidate> {
    let same = || report.anomalies.iter().filter(|anomaly| anomaly.name == name);
    let Some(first) = same().next() else { return Vec::new() };
    let all: BTreeSet<usize> = same().flat_map(|anomaly| anomaly.events.iter().copied()).collect();
    let all = FoundAnomaly::of_events(&Vec::from_iter(all), history, whole.clients);
    let FoundAnomaly { parts: [own, general, related], last } =
        FoundAnomaly::new(first, history, whole.clients);
    let part = |operations: Operations, last: Option<Time>| {
        let part = Candidate { operations, ..whole.clone() };
        last.map_or(part.clone(), |last| part.truncate_after(last))
    };
    let [all_own, ..] = all.parts;
    let mut parts = vec![
        part(own, last),
        part(all_own, all.last),
        part(general, last),
        part(with_predecessors(&first.events, history, whole.clients), last),
        part(related, last),
        whole.clone(),
    ];
    parts.dedup();
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_tried_with_the_last_ones_before_it_and_those_on_its_object() {
        let calls = ["A:wx1; ".repeat(9), "A:wy1; ".repeat(9), "A:wx2; A:wx3".to_owned()].concat();
        let history = history::text::parse(&calls).unwrap();
        let all = Operations::of(&history, 1).main;
        let named = history.ops().nth(18).unwrap().completed.unwrap();
        assert_eq!(with_predecessors(&[named], &history, 1).main, [&all[5..9], &all[14..19]].concat());
    }
}
