//! Which parts of a run belong to an anomaly.
//!
//! [`FoundAnomaly`] locates an anomaly in one run: the operations that the checker has named, and wider sets
//! of related operations. From these, the shrinker builds its first guesses, the smallest first. One guess
//! that reproduces the anomaly saves many runs of leaving out operations step by step.

use super::candidate::Candidate;
use checkers::{Anomaly, Report};
use history::{History, Key, Op, Phase, Time};
use runner::spec::operations::Operations;
use std::collections::BTreeSet;
use std::time::Duration;
use workloads::ScheduledCall;

/// How many operations before each one of an anomaly are tried with it.
const PREDECESSORS: usize = 4;

/// The margins around an anomaly that are tried in a simulated run, in milliseconds. The last one stands for
/// the whole run.
const MARGINS: [u64; 6] = [100, 400, 1_000, 2_500, 8_000, u32::MAX as u64];

/// Where an anomaly was found in a run.
#[derive(Debug, Clone)]
pub struct FoundAnomaly {
    /// The operations of the anomaly. They are the smallest part of the run that may suffice.
    pub of_anomaly: Operations,
    /// The operations of the anomaly, and all operations without a key, such as reads of the nodes' records.
    pub with_general: Operations,
    /// The operations of `with_general`, and all operations on the keys of the anomaly.
    pub with_related: Operations,
    /// The time of its last event since the beginning of the main phase; `None` if that is in the final
    /// phase.
    pub last: Option<Time>,
    /// All calls of the final phase of the run.
    pub final_calls: Vec<ScheduledCall>,
}

impl FoundAnomaly {
    /// Finds what belongs to an anomaly in the history of a run with this number of clients.
    pub fn new(anomaly: &Anomaly, history: &History, clients: u32) -> FoundAnomaly {
        FoundAnomaly::of_events(&anomaly.events, history, clients)
    }

    /// Finds what belongs to these events, whose indices ascend.
    fn of_events(events: &[usize], history: &History, clients: u32) -> FoundAnomaly {
        let last = events.last().and_then(|event| history.entries().get(*event)).map(|entry| entry.time);
        let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
        let finale = history.began(Phase::Final).unwrap_or(Time::NEVER);
        let last = last.filter(|last| *last < finale).map(|last| Time::ZERO + last.since(begin));

        let keys: BTreeSet<Key> =
            history.ops().filter(|op| is_among(op, events)).flat_map(|op| op.call.keys()).collect();
        let final_operations =
            Operations::select(history, clients, |op| history.entries()[op.invoked].time >= finale);
        FoundAnomaly {
            of_anomaly: Operations::select(history, clients, |op| is_among(op, events)),
            with_general: Operations::select(history, clients, |op| is_among(op, events) || is_general(op)),
            with_related: Operations::select(history, clients, |op| {
                is_among(op, events) || is_general(op) || op.call.keys().any(|key| keys.contains(&key))
            }),
            last,
            final_calls: final_operations.finale,
        }
    }

    /// Returns ever longer periods of the `whole` run around the anomaly, each moved to the beginning. A
    /// period is tried with the operations of the anomaly first, so that the faults which remain are the ones
    /// that have hit these operations.
    pub fn growing_windows(&self, whole: &Candidate) -> Vec<Candidate> {
        let FoundAnomaly { of_anomaly, with_related, .. } = self;
        let end = Time::ZERO + whole.time;
        let last = self.last.or(of_anomaly.main.last().map(|call| call.time)).unwrap_or(end).min(end);
        let first = of_anomaly.main.first().map_or(last, |call| call.time);

        let mut windows = Vec::new();
        for margin in MARGINS.map(Duration::from_millis) {
            // With other delays, the anomaly may show a little later.
            let to = last + if self.last.is_some() { Duration::from_millis(MARGINS[0]) } else { margin };
            for operations in [of_anomaly, with_related, &whole.operations] {
                let part = Candidate { operations: operations.clone(), ..whole.clone() };
                let mut window = part.truncate_after(to.min(end)).beginning_at(first - margin);
                window.operations.own_final = self.last.is_none();
                if !windows.contains(&window) {
                    windows.push(window);
                }
            }
        }
        windows
    }
}

/// Returns whether one of these events, whose indices ascend, belongs to an operation.
fn is_among(op: &Op<'_>, events: &[usize]) -> bool {
    [Some(op.invoked), op.completed].into_iter().flatten().any(|event| events.binary_search(&event).is_ok())
}

/// Returns whether an operation concerns no single object.
fn is_general(op: &Op<'_>) -> bool {
    op.call.keys().next().is_none()
}

/// Returns the operations of these events. Each comes with the few operations just before it, and with the
/// few previous ones on the same key. These may have prepared the bug: a server that syncs only at intervals
/// loses a write that closely follows another.
fn with_predecessors(events: &[usize], history: &History, clients: u32) -> Operations {
    let ops: Vec<_> = history.ops().collect();
    let mut kept = BTreeSet::new();
    for (index, named) in ops.iter().enumerate().filter(|(_, op)| is_among(op, events)) {
        let backwards = ops[..=index].iter().rev();
        let related = backwards.clone().filter(|op| op.call.key() == named.call.key());
        kept.extend(backwards.take(PREDECESSORS + 1).map(|op| op.invoked));
        kept.extend(related.take(PREDECESSORS + 1).map(|op| op.invoked));
    }
    Operations::select(history, clients, |op| kept.contains(&op.invoked))
}

/// Returns parts of the `whole` run that may suffice for an anomaly with this name, the smallest first.
pub fn parts_of(whole: &Candidate, report: &Report, name: &str, history: &History) -> Vec<Candidate> {
    let anomalies: Vec<_> = report.anomalies.iter().filter(|anomaly| anomaly.name == name).collect();
    let Some(first) = anomalies.first() else { return Vec::new() };
    let found = FoundAnomaly::new(first, history, whole.clients);

    // An effect such as a lost write may hit another operation the next time, so all such anomalies are tried
    // together.
    let all_events: BTreeSet<usize> =
        anomalies.iter().flat_map(|anomaly| anomaly.events.iter().copied()).collect();
    let all_events: Vec<usize> = all_events.into_iter().collect();
    let all = FoundAnomaly::of_events(&all_events, history, whole.clients);

    let mut parts = vec![
        part(whole, found.of_anomaly, found.last),
        part(whole, all.of_anomaly, all.last),
        part(whole, found.with_general, found.last),
        part(whole, with_predecessors(&first.events, history, whole.clients), found.last),
        part(whole, found.with_related, found.last),
        whole.clone(),
    ];
    parts.dedup();
    parts
}

/// Returns the `whole` run with only these operations, up to the time `last` if there is one.
fn part(whole: &Candidate, operations: Operations, last: Option<Time>) -> Candidate {
    let part = Candidate { operations, ..whole.clone() };
    match last {
        Some(last) => part.truncate_after(last),
        None => part,
    }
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
