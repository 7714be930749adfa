//! Which parts of a run belong to an anomaly.

use super::candidate::Candidate;
use crate::check::signs;
use crate::spec::operations::Operations;
use checkers::{Anomaly, Report};
use history::{History, Key, Op, Phase, Time};
use std::collections::BTreeSet;
use std::time::Duration;
use workloads::ScheduledCall;

/// How many operations before each one of an anomaly are tried with it.
const PREDECESSORS: usize = 4;

/// How much of a simulated run around its anomaly is tried, in milliseconds.
const MARGINS: [u64; 6] = [100, 400, 1_000, 2_500, 8_000, u32::MAX as u64];

/// An anomaly, as far as it must be the same in a smaller run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WantedAnomaly {
    pub checker: String,
    pub name: String,
    /// Its symptom, if that must stay too. One check can find several bugs.
    symptom: Option<String>,
}

impl WantedAnomaly {
    pub fn new(report: &Report, anomaly: &Anomaly, symptom: Option<String>) -> WantedAnomaly {
        // The last line of a node that exits may be any.
        let is_its =
            |it: &String| !signs::is_exit(it) && signs::symptoms(&report.checker, anomaly).contains(it);
        WantedAnomaly {
            checker: report.checker.clone(),
            name: anomaly.name.clone(),
            symptom: symptom.filter(is_its),
        }
    }

    /// Finds the anomaly in the reports on a history with this number of clients.
    pub fn find(&self, reports: &[Report], history: &History, clients: u32) -> Option<FoundAnomaly> {
        Some(FoundAnomaly::new(self.among(reports).next()?, history, clients))
    }

    /// Returns each such anomaly of these reports.
    pub fn among<'r>(&'r self, reports: &'r [Report]) -> impl Iterator<Item = &'r Anomaly> {
        let of_checker = reports.iter().filter(|report| report.checker == self.checker);
        let has_symptom =
            |anomaly| self.symptom.iter().all(|it| signs::symptoms(&self.checker, anomaly).contains(it));
        of_checker
            .flat_map(|report| &report.anomalies)
            // Earlier versions gave each failure of a suite the name of its check.
            .filter(move |anomaly| {
                (anomaly.name == self.name || self.name == self.checker) && has_symptom(anomaly)
            })
    }
}

/// Where an anomaly was found in a run.
#[derive(Debug, Clone)]
pub struct FoundAnomaly {
    /// Parts of the operations that may suffice, the smallest first: those of the anomaly; with them all that
    /// concern no single object, such as reads of the nodes' records; and all on the same objects.
    pub parts: [Operations; 3],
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
        let is_final = |op: &Op<'_>| history.entries()[op.invoked].time >= finale;
        FoundAnomaly { parts, last, final_calls: Operations::select(history, clients, is_final).finale }
    }

    /// Returns ever longer periods of the `whole` run around the anomaly, each moved to the beginning. A
    /// period is tried with the operations of the anomaly first, so that the faults which remain are the ones
    /// that have hit these operations.
    pub fn growing_windows(&self, whole: &Candidate) -> Vec<Candidate> {
        let [own, _, related] = &self.parts;
        let end = Time::ZERO + whole.time;
        let last = self.last.or(own.main.last().map(|call| call.time)).unwrap_or(end).min(end);
        let first = own.main.first().map_or(last, |call| call.time);

        let mut windows = Vec::new();
        for margin in MARGINS.map(Duration::from_millis) {
            // With other delays, the anomaly may show a little later.
            let to = last + if self.last.is_some() { Duration::from_millis(MARGINS[0]) } else { margin };
            for operations in [own, related, &whole.operations] {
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

/// Returns the operations of these events, each with the few before it, and the few before it on its own
/// object. These may have prepared the bug: a server that syncs at intervals only loses a write that closely
/// follows another.
fn with_predecessors(events: &[usize], history: &History, clients: u32) -> Operations {
    let ops = Vec::from_iter(history.ops());
    let mut kept = BTreeSet::new();
    for (place, named) in ops.iter().enumerate().filter(|(_, op)| is_among(op, events)) {
        let earlier = || ops[..=place].iter().rev();
        let related = earlier().filter(|op| op.call.key() == named.call.key());
        kept.extend(
            earlier().take(PREDECESSORS + 1).chain(related.take(PREDECESSORS + 1)).map(|op| op.invoked),
        );
    }
    Operations::select(history, clients, |op| kept.contains(&op.invoked))
}

/// Returns parts of the `whole` run that may suffice for an anomaly with this name, the smallest first: the
/// operations of the first such anomaly; those of all of them, since an effect such as a lost write may hit
/// another operation the next time; and the larger parts of [`FoundAnomaly`]. Before the largest of those,
/// the first anomaly is tried with the operations just before it.
pub fn parts_of(whole: &Candidate, report: &Report, name: &str, history: &History) -> Vec<Candidate> {
    let same = || report.anomalies.iter().filter(|anomaly| anomaly.name == name);
    let Some(first) = same().next() else { return Vec::new() };
    let all: BTreeSet<usize> = same().flat_map(|anomaly| anomaly.events.iter().copied()).collect();
    let all = FoundAnomaly::of_events(&Vec::from_iter(all), history, whole.clients);
    let FoundAnomaly { parts: [own, general, related], last, .. } =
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
