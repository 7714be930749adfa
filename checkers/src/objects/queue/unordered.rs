//! Decides linearizability of a queue without an order, like Knossos' `unordered-queue`.
//!
//! A value is dequeued at most as often as it was enqueued, and not before; and a dequeue finds the queue
//! empty only at an instant at which no value is certainly inside. Values that remain inside are ignored
//! here; [`TotalQueue`](crate::TotalQueue) finds lost ones.
//!
//! A drain takes all values at one instant, after the enqueues of these values began, and leaves the queue
//! empty.
//!
//! Exact if each value is enqueued once, no dequeue has an unknown outcome, and no drain overlaps another
//! dequeue. Otherwise an empty queue is accepted if a dequeue of unknown outcome may have taken the value, or
//! if the value was enqueued several times. Takes O(n log n), plus O(log n) for each event during a call that
//! found the queue empty.

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, Reply, Value};
use std::collections::BTreeMap;

/// Checks queues without an order for linearizability.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UnorderedQueue;

/// A call that may have enqueued a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Enqueue {
    invoked: usize,
    /// The completion, if the call succeeded.
    acknowledged: Option<usize>,
}

/// A successful dequeue or drain. These calls are ordered by their completions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Dequeue {
    completed: usize,
    invoked: usize,
}

/// The events between which a value was certainly in the queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Stay {
    from: usize,
    until: usize,
    value: Value,
}

/// The calls on one value. The queue may hold several copies of it, if it was enqueued several times.
#[derive(Default)]
struct Copies<'h> {
    enqueues: Vec<Enqueue>,
    dequeues: Vec<Dequeue>,
    /// The first enqueue that failed.
    failed: Option<Op<'h>>,
}

impl Copies<'_> {
    /// Returns an anomaly if the value was dequeued too often or too early.
    fn surplus(&mut self, key: Key, value: Value) -> Option<Anomaly> {
        self.enqueues.sort_unstable();
        self.dequeues.sort_unstable();
        // The first dequeue needs the first enqueue, and so on.
        let (index, dequeue) = self.dequeues.iter().enumerate().find(|(index, dequeue)| {
            self.enqueues.get(*index).is_none_or(|enqueue| enqueue.invoked > dequeue.completed)
        })?;

        let enqueued = self.enqueues.len();
        let (name, explanation) = if index < enqueued {
            ("future read", format!("{value} was dequeued from {key} before it was enqueued."))
        } else if enqueued > 0 {
            let dequeued = self.dequeues.len();
            let explanation =
                format!("{value} was dequeued from {key} {dequeued} times, but enqueued {enqueued} times.");
            ("duplicate value", explanation)
        } else if let Some(failed) = self.failed {
            let hint = hints::misrecorded(hints::ambiguous_failure(failed.outcome));
            (
                "aborted read",
                format!("{value} was dequeued from {key}, although enqueuing it had failed.{hint}"),
            )
        } else {
            ("unexpected value", format!("{value} was dequeued from {key}, but never enqueued."))
        };
        let first_enqueue = self.enqueues.first().map(|enqueue| enqueue.invoked);
        let events = [dequeue.invoked, dequeue.completed].into_iter().chain(first_enqueue);
        Some(Anomaly::new(name, key, explanation, events))
    }
}

/// The calls on one queue.
#[derive(Default)]
struct QueueHistory<'h> {
    values: BTreeMap<Value, Copies<'h>>,
    /// The calls that found the queue empty, or emptied it.
    empty: Vec<Dequeue>,
    /// The invocations of the dequeues of unknown outcome.
    unknown_dequeues: Vec<usize>,
    /// The invocations of the drains of unknown outcome.
    unknown_drains: Vec<usize>,
    /// The successful drains: invocation and values.
    drained: Vec<(usize, &'h [Value])>,
}

impl<'h> QueueHistory<'h> {
    fn of(ops: &[Op<'h>]) -> QueueHistory<'h> {
        let mut queue = QueueHistory::default();
        for op in ops {
            let dequeue = Dequeue { invoked: op.invoked, completed: op.completed.unwrap_or(usize::MAX) };
            match (op.call, op.outcome) {
                (Call::Enqueue { value, .. }, outcome) => {
                    let copies = queue.values.entry(*value).or_default();
                    match outcome {
                        Outcome::Fail(_) => copies.failed = copies.failed.or(Some(*op)),
                        Outcome::Ok(_) => {
                            copies.enqueues.push(Enqueue { invoked: op.invoked, acknowledged: op.completed })
                        }
                        Outcome::Unknown(_) => {
                            copies.enqueues.push(Enqueue { invoked: op.invoked, acknowledged: None })
                        }
                    }
                }
                (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(None))) => queue.empty.push(dequeue),
                (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(Some(value)))) => {
                    queue.values.entry(*value).or_default().dequeues.push(dequeue);
                }
                (Call::Drain { .. }, Outcome::Ok(Reply::List(all))) => {
                    queue.empty.push(dequeue);
                    queue.drained.push((op.invoked, all));
                    for value in all {
                        queue.values.entry(*value).or_default().dequeues.push(dequeue);
                    }
                }
                (Call::Dequeue { .. }, Outcome::Unknown(_)) => queue.unknown_dequeues.push(op.invoked),
                (Call::Drain { .. }, Outcome::Unknown(_)) => queue.unknown_drains.push(op.invoked),
                _ => {}
            }
        }
        queue
    }

    /// Finds values that were dequeued too often or too early.
    fn surplus(&mut self, key: Key) -> Vec<Anomaly> {
        self.values.iter_mut().filter_map(|(value, copies)| copies.surplus(key, *value)).collect()
    }

    /// Maps the invocation of each drain to the earliest event at which the drain can have taken effect: the
    /// last invocation of the drain itself or of the only enqueue of a value that it returned.
    fn drains_from(&self) -> BTreeMap<usize, usize> {
        let mut drains = BTreeMap::new();
        for &(invoked, values) in &self.drained {
            let mut from = invoked;
            for copies in values.iter().filter_map(|value| self.values.get(value)) {
                if let [enqueue] = copies.enqueues[..] {
                    from = from.max(enqueue.invoked);
                }
            }
            drains.insert(invoked, from);
        }
        drains
    }

    /// Returns when each value was certainly inside, even if it was enqueued as late and dequeued as early as
    /// possible. The result is sorted. `drains` is the result of [`Self::drains_from`].
    fn stays(&self, drains: &BTreeMap<usize, usize>) -> Vec<Stay> {
        let mut stays = Vec::new();
        for (&value, copies) in &self.values {
            let [Enqueue { acknowledged: Some(from), .. }] = copies.enqueues[..] else { continue };
            let until = match copies.dequeues[..] {
                [] => usize::MAX,
                [dequeue] => dequeue.earliest_effect(drains),
                _ => continue,
            };
            if from < until {
                stays.push(Stay { from, until, value });
            }
        }
        stays.sort_unstable();
        stays
    }

    /// Finds calls that found the queue empty although some value was certainly inside all the time.
    fn not_empty(&self, key: Key) -> Vec<Anomaly> {
        let drains = self.drains_from();
        let stays = self.stays(&drains);
        let mut ends: Vec<usize> = stays.iter().map(|stay| stay.until).collect();
        ends.sort_unstable();
        // For each prefix of `stays`, the stay that ends last.
        let mut longest = stays.clone();
        for index in 1..longest.len() {
            if longest[index - 1].until >= longest[index].until {
                longest[index] = longest[index - 1];
            }
        }

        let mut anomalies = Vec::new();
        for call in &self.empty {
            let end = call.completed;
            // A drain of unknown outcome may have emptied the queue.
            if self.unknown_drains.first().is_some_and(|invoked| *invoked < end) {
                continue;
            }
            // The number of values changes only at events, so it is enough to check right after each.
            let start = call.earliest_effect(&drains);
            let counts =
                (start..end).map(|at| begun_by(&stays, at) - ends.partition_point(|until| *until <= at));
            let least = counts.min().unwrap_or(0);
            // `least` values were inside at every instant of the call. Each dequeue of unknown outcome may
            // have taken one of them.
            if least <= self.unknown_dequeues.partition_point(|invoked| *invoked < end) {
                continue;
            }

            // If a single value was inside during the whole call, name it.
            let mut events = vec![call.invoked, end];
            let explanation = match longest[..begun_by(&stays, start)].last() {
                Some(&Stay { from, until, value }) if until > end => {
                    events.push(from);
                    format!("{key} was found empty, but {value} had been enqueued and not dequeued.")
                }
                _ => format!("{key} was found empty, but was not empty at any time during the call."),
            };
            anomalies.push(Anomaly::new("not empty", key, explanation, events));
        }
        anomalies
    }
}

impl Dequeue {
    /// Returns the event before which the call cannot have taken effect.
    fn earliest_effect(self, drains: &BTreeMap<usize, usize>) -> usize {
        drains.get(&self.invoked).copied().unwrap_or(self.invoked)
    }
}

/// Returns how many of the sorted stays have begun by the event `at`.
fn begun_by(stays: &[Stay], at: usize) -> usize {
    stays.partition_point(|stay| stay.from <= at)
}

impl Checker for UnorderedQueue {
    fn name(&self) -> &'static str {
        "unordered-queue"
    }

    /// Linearizability is closed under prefixes (Herlihy and Wing 1990, §3.3).
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut out = 0;
        let mut empty = 0;
        for (key, ops) in history.by_key() {
            let mut queue = QueueHistory::of(&ops);
            out += queue.values.values().map(|copies| copies.dequeues.len()).sum::<usize>();
            empty += queue.empty.len();
            anomalies.extend(queue.surplus(key));
            anomalies.extend(queue.not_empty(key));
        }
        let unknown_reason = (out + empty == 0).then(|| hints::too_little("no dequeue succeeded"));
        let summary = format!("{out} values dequeued, each at most as often as it was enqueued");
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("dequeued values", out)
            .measure("dequeues from an empty queue", empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{assert_checked, script::script};
    use history::Rng;

    #[test]
    fn values_are_dequeued_in_any_order_but_only_once() {
        use Verdict::{Invalid, Unknown, Valid};
        for (text, verdict, name) in [
            ("A enq 1 ok; A enq 2 ok; B deq 2", Valid, ""),
            ("A enq 1 ok; A enq 2 ok; B deq 2; B deq 1; B deq nil", Valid, ""),
            ("A enq 1 ok; B deq 1; C deq 1", Invalid, "duplicate value"),
            ("A enq 1 ok; A enq 1 ok; B deq 1; C deq 1", Valid, ""),
            ("B deq 1; A enq 1 ok", Invalid, "future read"),
            ("B deq 7", Invalid, "unexpected value"),
            ("A enq 1 fail; B deq 1", Invalid, "aborted read"),
            ("A enq 1 ?; B deq 1", Valid, ""),
            ("A enq 1 ok; B deq nil", Invalid, "not empty"),
            ("A enq 1 ok; C deq ?; B deq nil", Valid, ""),
            ("A enq 1 ok; B drain [1]", Valid, ""),
            ("A enq 1 ok; A enq 2 ok; B drain [1]", Invalid, "not empty"),
            // When 1 was enqueued, 2 was in the queue, too.
            ("B drain [1] (; A enq 2 ok; A enq 1 ok; B ); C deq 2", Invalid, "not empty"),
            ("B drain [1] (; A enq 1 ok; A enq 2 ok; B ); C deq 2", Valid, ""),
            ("B drain [1] (; A enq 2 ok; C deq 2; A enq 1 ok; B )", Valid, ""),
            ("A enq 1 ok", Unknown, ""),
        ] {
            assert_checked(&UnorderedQueue, text, verdict, name);
        }
    }

    #[test]
    fn a_value_is_named_that_was_inside_during_the_whole_call() {
        for (text, reason) in [
            ("A enq 1 ok; A enq 2 ok; B deq nil (; C deq 1; B )", "2 had been enqueued and not dequeued"),
            (
                "A enq 1 ok; B deq nil (; A enq 2 ok; C deq 1; B )",
                "was not empty at any time during the call",
            ),
        ] {
            let report = UnorderedQueue.report(&script(text));
            assert_eq!(report.anomalies[0].story, format!("k0 was found empty, but {reason}."), "{text}");
        }
    }

    /// Returns whether a bag allows some order of the operations, with or without those of unknown outcome.
    fn explained(ops: &[Op<'_>], done: &mut Vec<usize>, bag: &[Value]) -> bool {
        let end = |op: &Op<'_>| op.completed.filter(|_| op.outcome.is_ok());
        let rest: Vec<usize> = (0..ops.len()).filter(|i| !done.contains(i)).collect();
        if rest.iter().all(|i| end(&ops[*i]).is_none()) {
            return true;
        }
        let first = |i: &usize| !rest.iter().any(|j| end(&ops[*j]).is_some_and(|end| end < ops[*i].invoked));
        rest.iter().copied().filter(first).collect::<Vec<_>>().into_iter().any(|i| {
            let without = |place: usize| {
                let mut bag = bag.to_vec();
                bag.remove(place);
                bag
            };
            let after: Vec<Vec<Value>> = match (ops[i].call, ops[i].outcome) {
                (Call::Enqueue { value, .. }, _) => vec![[bag, &[*value]].concat()],
                (_, Outcome::Ok(Reply::Read(None))) if bag.is_empty() => vec![Vec::new()],
                (_, Outcome::Ok(Reply::Read(Some(value)))) => {
                    bag.iter().position(|other| other == value).map(without).into_iter().collect()
                }
                (_, Outcome::Unknown(_)) => (0..bag.len()).map(without).collect(),
                _ => Vec::new(),
            };
            done.push(i);
            let explained = after.iter().any(|bag| explained(ops, done, bag));
            done.pop();
            explained
        })
    }

    #[test]
    fn the_verdict_agrees_with_brute_force() {
        let mut rng = Rng::new(3);
        let mut counts = [0, 0];
        for round in 0..crate::testing::cases::cases(6_000) {
            let mut lines = Vec::new();
            let mut open = [false; 3];
            let mut stopped = [false; 3];
            let mut value = 0;
            for _ in 0..rng.between(2, 11) {
                let place = rng.below(3) as usize;
                let process = ["A", "B", "C"][place];
                if stopped[place] {
                    continue;
                }
                if std::mem::take(&mut open[place]) {
                    lines.push(format!("{process} )"));
                    continue;
                }
                open[place] = rng.below(2) == 0;
                let what = match rng.below(8) {
                    0..3 => {
                        value += 1;
                        format!("enq {value} ok")
                    }
                    3 => "deq nil".to_owned(),
                    4 => {
                        (stopped[place], open[place]) = (true, false);
                        "deq ?".to_owned()
                    }
                    _ => format!("deq {}", rng.between(1, 3)),
                };
                lines.push(format!("{process} {what}{}", if open[place] { " (" } else { "" }));
            }
            let history = script(&lines.join("; "));
            let ops: Vec<Op<'_>> = history.ops().filter(|op| !op.outcome.is_fail()).collect();
            let expected = explained(&ops, &mut Vec::new(), &[]);
            let valid = UnorderedQueue.report(&history).verdict != Verdict::Invalid;
            let takes = |op: &Op<'_>| matches!(op.call, Call::Dequeue { .. }) && op.outcome.is_unknown();
            let unknown = history.ops().any(|op| takes(&op));
            // With dequeues of unknown outcome the checker may miss a violation, but never reports a false
            // one.
            assert!(valid == expected || unknown && valid, "round {round}: {lines:?}: {expected}");
            counts[usize::from(valid)] += 1;
        }
        let some = crate::testing::cases::cases(6_000) / 12;
        assert!(counts.iter().all(|count| *count > some), "{counts:?}");
    }
}
