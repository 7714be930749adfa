//! Queues: every enqueued element is dequeued once, and in order.
//!
//! The final phase dequeues the rest of each queue, one element at a time. A single call that drains a queue
//! could have an unknown outcome and leave all of its elements in doubt; a dequeue affects only one.

use crate::catalog::{SupportedSettings, WorkloadInfo};
use crate::combinators::{UntilOk, until_ok};
use crate::keys::KeyUse;
use crate::main_phase::main_phase;
use crate::mix::{Mix, WeightedCall, weighted};
use crate::{Context, Edge, Generator, GeneratorStep};
use checkers::{Checker, TotalQueue, checker_of};
use history::{Call, CallKind, Event, Key, Outcome, ProcessId, Reply};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "queue",
    about: "elements that are enqueued and dequeued",
    calls: &[CallKind::Enqueue, CallKind::Dequeue],
    edges: &[Edge::EmptyQueue],
    options: SupportedSettings::Keys,
    levels: || vec!["linearizable", "unordered", "at-least-once"],
    main: |settings, level, rng| {
        // The weaker levels only count elements. They do without new queues, which a system may be unable to
        // create during a fault.
        let keys = if level == "linearizable" { KEYS } else { KeyUse { unknowns: u32::MAX, ..KEYS } };
        main_phase(Mix(&MIX), keys, settings, rng)
    },
    finale: |_| Box::new(DrainAll::default()),
    checkers,
};

/// Checks that every element is dequeued; for the stronger levels also that it is dequeued only once, and in
/// which order.
fn checkers(level: &str) -> Vec<Box<dyn Checker>> {
    let mut checkers: Vec<Box<dyn Checker>> =
        vec![Box::new(TotalQueue { exactly_once: level != "at-least-once" })];
    if level == "linearizable" {
        checkers.push(checker_of("fifo-queue"));
    }
    checkers
}

/// Dequeues of unknown outcome are expensive to check in combination with results of empty queues.
const KEYS: KeyUse = KeyUse { calls: 64, unknowns: 1, ..KeyUse::DEFAULT };

/// Five enqueues for every four dequeues, so that queues are rarely empty.
const MIX: [WeightedCall; 2] = [
    weighted(5, |key, inputs| Call::Enqueue { key, value: inputs.value() }),
    weighted(4, |key, _| Call::Dequeue { key }),
];

/// Dequeues all elements of every queue. No queue waits for another, which may never answer.
#[derive(Default)]
struct DrainAll {
    /// The queues that the main phase has used.
    keys: BTreeSet<Key>,
    /// The queues that were empty.
    empty: BTreeSet<Key>,
    /// The queue of each dequeue that is in progress.
    open: BTreeMap<ProcessId, Key>,
    /// The dequeues of the current round; `None` until the final phase begins.
    round: Option<UntilOk>,
    /// Whether any call succeeded in this round.
    progress: bool,
}

impl DrainAll {
    /// Begins a round with a dequeue of every queue that may have elements. The round ends when each of them
    /// is empty or was given up.
    fn next_round(&mut self) -> UntilOk {
        self.progress = false;
        until_ok(self.keys.difference(&self.empty).map(|key| Call::Dequeue { key: *key }))
    }

    /// Notes that a queue is empty, or schedules the dequeue of its next element.
    fn dequeued(&mut self, key: Key, outcome: &Outcome) {
        if *outcome == Outcome::Ok(Reply::Read(None)) {
            self.empty.insert(key);
        } else if outcome.is_ok()
            && let Some(round) = &mut self.round
        {
            round.add(Call::Dequeue { key });
        }
    }
}

impl Generator for DrainAll {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        if self.round.is_none() {
            self.round = Some(self.next_round());
        }
        loop {
            let step = self.round.as_mut().map_or(GeneratorStep::Done, |round| round.next(context));
            // A round without any success is the last: the cluster is unavailable, or every queue is empty.
            if step != GeneratorStep::Done || !self.progress {
                return step;
            }
            self.round = Some(self.next_round());
        }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Invoke { process, call, .. } => match call.key() {
                Some(key) if self.round.is_none() => {
                    self.keys.insert(key);
                }
                Some(key) => {
                    self.open.insert(*process, key);
                }
                None => {}
            },
            Event::Complete { process, outcome } => {
                self.progress |= outcome.is_ok();
                if let Some(key) = self.open.remove(process) {
                    self.dequeued(key, outcome);
                }
            }
            _ => {}
        }
        if let Some(round) = &mut self.round {
            round.observe(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use checkers::Verdict::{self, Invalid, Valid};
    use history::{NodeId, Rng, Time, UnknownReason, Value};

    #[test]
    fn an_unknown_outcome_replaces_a_queue_only_if_the_order_is_checked() {
        let queues = |level| {
            let settings = Settings { keys: Some(1), rate: None, ..Settings::default() };
            let mut main = (INFO.main)(&settings, level, &Rng::new(1));

            let mut keys = BTreeSet::new();
            for process in (0..10).map(ProcessId) {
                let node = NodeId(1);
                let context =
                    Context { now: Time::ZERO, free: &[process], workers: 1, nodes: &[node], homes: &[] };
                let GeneratorStep::Call { call, .. } = main.next(&context) else { panic!("no call") };
                keys.insert(call.key());
                main.observe(&Event::Invoke { process, node, call });
                main.observe(&Event::Complete { process, outcome: Outcome::Unknown(UnknownReason::Timeout) });
            }
            keys.len()
        };
        assert_eq!(INFO.levels().into_iter().map(queues).collect::<Vec<_>>(), [10, 1, 1]);
    }

    #[test]
    fn a_queue_that_never_answers_does_not_keep_another_from_being_drained() {
        let mut drain = DrainAll::default();
        let node = NodeId(1);
        let hanging = Key(0);
        for key in [hanging, Key(1)] {
            drain.observe(&Event::Invoke { process: ProcessId(9), node, call: Call::Dequeue { key } });
        }

        let mut free = vec![ProcessId(0), ProcessId(1)];
        let mut replies = vec![None, Some(Value(8)), Some(Value(7))];
        while let GeneratorStep::Call { process, call, .. } =
            drain.next(&Context { now: Time::ZERO, free: &free, workers: 2, nodes: &[node], homes: &[] })
        {
            let hangs = call.key() == Some(hanging);
            drain.observe(&Event::Invoke { process, node, call });
            if hangs {
                free.retain(|other| *other != process);
            } else {
                let reply = replies.pop().expect("an empty queue is not asked again");
                drain.observe(&Event::Complete { process, outcome: Outcome::Ok(Reply::Read(reply)) });
            }
        }
        assert_eq!(replies, []);
    }

    #[test]
    fn only_at_least_once_allows_a_second_delivery_and_no_level_a_loss() {
        for (calls, expected) in [
            ("A:enq1; B:deq1; B:deq1; B:deqnil", [Invalid, Invalid, Valid]),
            ("A:enq1; A:enq2; B:deq2; C:deq1; C:deq2; B:deqnil", [Invalid, Invalid, Valid]),
            ("A:enq1; A:enq2; B:deq2; B:deq2; B:deqnil", [Invalid; 3]),
            ("A:enq1; A:enq2; B:deq2; B:deq1", [Invalid, Valid, Valid]),
        ] {
            let history = history::text::parse(calls).unwrap();
            let verdict =
                |level| Verdict::combine(checkers(level).iter().map(|one| one.report(&history).verdict));
            assert_eq!(INFO.levels().into_iter().map(verdict).collect::<Vec<_>>(), expected, "{calls}");
        }
    }
}
