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

/// The calls on one value.
#[derive(Default)]
struct Copies<'h> {
    /// The calls that may have enqueued it: invocation, and completion if it succeeded.
    put: Vec<(usize, Option<usize>)>,
    /// The calls that dequeued it: completion and invocation.
    out: Vec<(usize, usize)>,
    failed: Option<Op<'h>>,
}

/// The calls on one queue.
#[derive(Default)]
struct QueueHistory<'h> {
    values: BTreeMap<Value, Copies<'h>>,
    /// The calls that found the queue empty, or emptied it.
    empty: Vec<(usize, usize)>,
    /// The dequeues of unknown outcome.
    unknown_dequeues: Vec<usize>,
    drains: Vec<usize>,
    /// The successful drains: invocation and values.
    drained: Vec<(usize, &'h [Value])>,
}

impl<'h> QueueHistory<'h> {
    fn of(ops: &[Op<'h>]) -> QueueHistory<'h> {
        let mut queue = QueueHistory::default();
        for op in ops {
            let end = op.completed.unwrap_or(usize::MAX);
            match (op.call, op.outcome) {
                (Call::Enqueue { value, .. }, outcome) => {
                    let copies = queue.values.entry(*value).or_default();
                    match outcome {
                        Outcome::Fail(_) => copies.failed = copies.failed.or(Some(*op)),
                        _ => copies.put.push((op.invoked, op.completed.filter(|_| outcome.is_ok()))),
                    }
                }
                (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(None))) => queue.empty.push((op.invoked, end)),
                (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(Some(value)))) => {
                    queue.values.entry(*value).or_default().out.push((end, op.invoked));
                }
                (Call::Drain { .. }, Outcome::Ok(Reply::List(all))) => {
                    queue.empty.push((op.invoked, end));
                    queue.drained.push((op.invoked, all));
                    for value in all {
                        queue.values.entry(*value).or_default().out.push((end, op.invoked));
                    }
                }
                (Call::Dequeue { .. }, Outcome::Unknown(_)) => queue.unknown_dequeues.push(op.invoked),
                (Call::Drain { .. }, Outcome::Unknown(_)) => queue.drains.push(op.invoked),
                _ => {}
            }
        }
        queue
    }

    /// Finds values that were dequeued too often or too early.
    fn surplus(&mut self, key: Key) -> Vec<Anomaly> {
        let check = |(value, copies): (&Value, &mut Copies<'_>)| {
            copies.put.sort_unstable();
            copies.out.sort_unstable();
            // The first dequeue needs the first enqueue, and so on.
            let needs =
                copies.out.iter().enumerate().find(|(place, (end, _))| {
                    copies.put.get(*place).is_none_or(|(invoked, _)| invoked > end)
                });
            let (place, (end, invoked)) = needs?;
            let events = [*invoked, *end].into_iter().chain(copies.put.first().map(|(invoked, _)| *invoked));
            let (name, explanation) = match (copies.put.get(place), copies.put.len(), copies.failed) {
                (Some(_), ..) => {
                    ("future read", format!("{value} was dequeued from {key} before it was enqueued."))
                }
                (None, 0, Some(failed)) => {
                    let hint = hints::misrecorded(hints::ambiguous_failure(failed.outcome));
                    (
                        "aborted read",
                        format!("{value} was dequeued from {key}, although enqueuing it had failed.{hint}"),
                    )
                }
                (None, 0, None) => {
                    ("unexpected value", format!("{value} was dequeued from {key}, but never enqueued."))
                }
                (None, times, _) => {
                    let out = copies.out.len();
                    let explanation =
                        format!("{value} was dequeued from {key} {out} times, but enqueued {times} times.");
                    ("duplicate value", explanation)
                }
            };
            Some(Anomaly::new(name, key, explanation, events))
        };
        self.values.iter_mut().filter_map(check).collect()
    }

    /// Returns for each drain, by its invocation, the event before which it cannot have taken effect: the
    /// last enqueue of a value that it returned began then.
    fn drains_from(&self) -> BTreeMap<usize, usize> {
        let enqueued = |value: &Value| match self.values.get(value).map(|copies| &copies.put[..]) {
            Some([(invoked, _)]) => Some(*invoked),
            _ => None,
        };
        let from = |(invoked, all): &(usize, &[Value])| {
            (*invoked, all.iter().filter_map(enqueued).fold(*invoked, usize::max))
        };
        self.drained.iter().map(from).collect()
    }

    /// Finds calls that found the queue empty although some value was certainly inside all the time.
    fn not_empty(&self, key: Key) -> Vec<Anomaly> {
        let drains = self.drains_from();
        let begin = |invoked: &usize| drains.get(invoked).copied().unwrap_or(*invoked);
        // The time in which each value was certainly inside, if it was enqueued as late and dequeued as early
        // as possible.
        let inside = |(value, copies): (&Value, &Copies<'_>)| match (&copies.put[..], &copies.out[..]) {
            ([(_, Some(from))], []) => Some((*from, usize::MAX, *value)),
            ([(_, Some(from))], [(_, taken)]) if *from < begin(taken) => Some((*from, begin(taken), *value)),
            _ => None,
        };
        let mut inside: Vec<(usize, usize, Value)> = self.values.iter().filter_map(inside).collect();
        inside.sort_unstable();
        let mut until: Vec<usize> = inside.iter().map(|(_, until, _)| *until).collect();
        until.sort_unstable();
        let enqueued = |at: usize| inside.partition_point(|(from, ..)| *from <= at);
        // For each value, which one stayed the longest of it and of those that were enqueued before.
        let mut longest = inside.clone();
        for place in 1..longest.len() {
            if longest[place - 1].1 >= longest[place].1 {
                longest[place] = longest[place - 1];
            }
        }
        let check = |(invoked, end): &(usize, usize)| {
            let before = |calls: &[usize]| calls.partition_point(|at| at < end);
            if before(&self.drains) > 0 {
                return None;
            }
            // The count changes only at events, so it is enough to check right after each.
            let count = |at: usize| enqueued(at) - until.partition_point(|until| *until <= at);
            let start = begin(invoked);
            let least = (start..*end).map(count).min().unwrap_or(0);
            if least <= before(&self.unknown_dequeues) {
                return None;
            }
            let there = enqueued(start).checked_sub(1).map(|last| longest[last]);
            let there = there.filter(|(_, until, _)| until > end);
            let reason = there.map_or_else(
                || format!("{key} was found empty, but was not empty at any time during the call"),
                |(_, _, value)| {
                    format!("{key} was found empty, but {value} had been enqueued and not dequeued")
                },
            );
            let events = [Some(*invoked), Some(*end), there.map(|(from, ..)| from)];
            Some(Anomaly::new("not empty", key, format!("{reason}."), events.into_iter().flatten()))
        };
        self.empty.iter().filter_map(check).collect()
    }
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
            out += queue.values.values().map(|copies| copies.out.len()).sum::<usize>();
            empty += queue.empty.len();
            anomalies.extend(queue.surplus(key));
            anomalies.extend(queue.not_empty(key));
        }
        let unknown_reason =
            if out + empty == 0 { Some(hints::too_little("no dequeue succeeded")) } else { None };
        Report::conclude(
            self.name(),
            anomalies,
            unknown_reason,
            format!("{out} values dequeued, each at most as often as it was enqueued"),
        )
        .measure("dequeued values", out)
        .measure("dequeues from an empty queue", empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;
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
            let report = UnorderedQueue.check(&script(text), &Budget::default());
            let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
            assert_eq!((report.verdict, names.join(",").as_str()), (verdict, name), "{text}");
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
            let report = UnorderedQueue.check(&script(text), &Budget::default());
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
            let valid = UnorderedQueue.check(&history, &Budget::default()).verdict != Verdict::Invalid;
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
