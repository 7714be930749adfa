//! Checks that a queue loses no acknowledged value and, if it guarantees that, dequeues none twice.
//!
//! The semantics are those of Jepsen's `total-queue` checker: it compares multisets and ignores the order,
//! which is a matter of linearizability. An acknowledged value that was never dequeued is lost only if the
//! queue was drained afterwards and no call that may have dequeued a value has an unknown outcome. Otherwise
//! it is *unaccounted for*, which is no anomaly. Takes O(n log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, Reply, Value};
use std::collections::BTreeMap;

/// Checks that a queue loses no acknowledged value and, if `exactly_once` is set, dequeues none twice.
#[derive(Debug, Clone, Copy, Default)]
pub struct TotalQueue {
    /// Whether the queue guarantees that no value is dequeued twice.
    pub exactly_once: bool,
}

/// How often one value was enqueued and dequeued.
#[derive(Default)]
struct Copies<'h> {
    /// The number of acknowledged enqueues.
    acked: usize,
    /// The number of enqueues of unknown outcome.
    unknown: usize,
    /// The number of enqueues that certainly failed.
    failed: usize,
    /// The invocations that dequeued it.
    out: Vec<usize>,
    /// The first invocation that enqueued it.
    put: Option<usize>,
    /// The end of the last acknowledged enqueue.
    last: usize,
    /// The failure reason, if an enqueue may have taken effect all the same.
    ambiguous_failure: Option<&'h str>,
}

impl Copies<'_> {
    /// Creates an anomaly about the dequeues and the first enqueue of the value.
    fn anomaly(&self, name: &str, key: Key, explanation: String) -> Anomaly {
        Anomaly::new(name, key, explanation, self.out.iter().copied().chain(self.put))
    }
}

/// An acknowledged value of which some copies were never dequeued.
struct Missing<'c> {
    value: Value,
    copies: &'c Copies<'c>,
    count: usize,
}

#[derive(Default)]
struct Counts {
    acked: usize,
    out: usize,
    recovered: usize,
    duplicated: usize,
    unaccounted: usize,
}

impl Checker for TotalQueue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn supports_online(&self) -> bool {
        true
    }

    /// A value that is enqueued once and dequeued twice is a violation whatever follows. A value that was
    /// never enqueued may be enqueued later, and one that seems lost may be dequeued.
    fn is_final(&self, anomaly: &str) -> bool {
        matches!(anomaly, "aborted read" | "duplicate value")
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut unknown_reasons = Vec::new();
        let mut counts = Counts::default();
        for (key, ops) in history.by_key() {
            if let Some(reason) = self.check_key(key, &ops, &mut anomalies, &mut counts) {
                unknown_reasons.push(reason);
            }
        }
        if counts.out == 0 {
            unknown_reasons.push(hints::too_little("no value was dequeued"));
        }
        let mut summary = format!("{} acknowledged values, {} dequeued", counts.acked, counts.out);
        if counts.unaccounted > 0 {
            summary += &format!(", {} missing but not provably lost", counts.unaccounted);
        }
        Report::conclude(self.name(), anomalies, unknown_reasons.into_iter().next(), summary)
            .measure("acknowledged values", counts.acked)
            .measure("dequeued values", counts.out)
            .measure("recovered values (unknown, but dequeued)", counts.recovered)
            .measure("duplicate dequeues", counts.duplicated)
            .measure("values unaccounted for", counts.unaccounted)
    }
}

impl TotalQueue {
    /// Checks one queue. Returns why its verdict is unknown, if it is.
    fn check_key(
        &self,
        key: Key,
        ops: &[Op<'_>],
        anomalies: &mut Vec<Anomaly>,
        counts: &mut Counts,
    ) -> Option<String> {
        let QueueCalls { values, drained, unknown_dequeues, has_unknown_drain } = follow(ops);
        let mut missing = Vec::new();
        for (value, copies) in &values {
            let possible = copies.acked + copies.unknown;
            let out = copies.out.len();
            counts.acked += copies.acked;
            counts.out += out;
            counts.recovered += out.min(possible).saturating_sub(copies.acked);
            if out > 0 && possible == 0 && copies.failed == 0 {
                let explanation = format!("{value} was dequeued from {key}, but never enqueued.");
                anomalies.push(copies.anomaly("unexpected value", key, explanation));
            } else if out > 0 && possible == 0 {
                let hint = hints::misrecorded(copies.ambiguous_failure);
                let explanation =
                    format!("{value} was dequeued from {key}, although enqueuing it had failed.{hint}");
                anomalies.push(copies.anomaly("aborted read", key, explanation));
            } else if out > possible {
                counts.duplicated += out - possible;
                if self.exactly_once {
                    let explanation = format!(
                        "{value} was dequeued from {key} {out} times, but enqueued {possible} times."
                    );
                    anomalies.push(copies.anomaly("duplicate value", key, explanation));
                }
            } else if out < copies.acked {
                missing.push(Missing { value: *value, copies, count: copies.acked - out });
            }
        }

        let total: usize = missing.iter().map(|missing| missing.count).sum();
        if total == 0 {
            return None;
        }
        let Some([began, ended]) = drained else {
            counts.unaccounted += total;
            let why = format!("{key} was not drained at the end, so {total} values may still be in it");
            return Some(hints::ends_early(why));
        };
        if has_unknown_drain {
            counts.unaccounted += total;
            let why = format!("a drain of {key} of unknown outcome may have taken {total} values");
            return Some(why + "; dequeue them one at a time");
        }

        // What was enqueued later may still be in the queue.
        missing.retain(|missing| missing.copies.last < began);
        let lost: usize = missing.iter().map(|missing| missing.count).sum();
        counts.unaccounted += total - lost + lost.min(unknown_dequeues);
        if lost > unknown_dequeues {
            anomalies.extend(
                missing.iter().map(|missing| lost_value(key, missing, [began, ended], unknown_dequeues)),
            );
        }
        None
    }
}

/// Explains that copies of an acknowledged value never came out. `drained` has the events of the call that
/// found the queue empty, and `unknown` is the number of dequeues of unknown outcome.
fn lost_value(key: Key, missing: &Missing<'_>, drained: [usize; 2], unknown: usize) -> Anomaly {
    let Missing { value, copies, count } = missing;
    let maybe = if unknown == 0 {
        String::new()
    } else {
        format!(" (dequeues of unknown outcome took at most {unknown} of these values)")
    };
    let explanation = match copies.acked {
        1 => format!("The enqueue of {value} was acknowledged, but {key} was drained without it{maybe}."),
        all => format!(
            "{all} enqueues of {value} were acknowledged, but {key} was drained without {count} of them{maybe}."
        ),
    };
    Anomaly::new("lost value", key, explanation, copies.put.into_iter().chain([copies.last]).chain(drained))
}

/// What the calls on one queue show.
struct QueueCalls<'h> {
    values: BTreeMap<Value, Copies<'h>>,
    /// The invocation and the completion of the last call that found the queue empty.
    drained: Option<[usize; 2]>,
    /// The number of dequeues of unknown outcome.
    unknown_dequeues: usize,
    has_unknown_drain: bool,
}

/// Counts the enqueues and dequeues of each value.
fn follow<'h>(ops: &[Op<'h>]) -> QueueCalls<'h> {
    let mut values: BTreeMap<Value, Copies<'h>> = BTreeMap::new();
    let mut drained = None;
    let mut unknown_dequeues = 0;
    let mut has_unknown_drain = false;
    for op in ops {
        let events = [op.invoked, op.completed.unwrap_or(op.invoked)];
        match (op.call, op.outcome) {
            (Call::Enqueue { value, .. }, outcome) => {
                let copies = values.entry(*value).or_default();
                copies.put = copies.put.or(Some(op.invoked));
                match outcome {
                    Outcome::Ok(_) => {
                        copies.acked += 1;
                        copies.last = copies.last.max(events[1]);
                    }
                    Outcome::Unknown(_) => copies.unknown += 1,
                    Outcome::Fail(_) => {
                        copies.failed += 1;
                        copies.ambiguous_failure =
                            copies.ambiguous_failure.or(hints::ambiguous_failure(outcome));
                    }
                }
            }
            (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(None))) => drained = Some(events),
            (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(Some(value)))) => {
                values.entry(*value).or_default().out.push(op.invoked);
            }
            (Call::Drain { .. }, Outcome::Ok(Reply::List(all))) => {
                drained = Some(events);
                for value in all {
                    values.entry(*value).or_default().out.push(op.invoked);
                }
            }
            (Call::Dequeue { .. }, Outcome::Unknown(_)) => unknown_dequeues += 1,
            (Call::Drain { .. }, Outcome::Unknown(_)) => has_unknown_drain = true,
            _ => {}
        }
    }
    QueueCalls { values, drained, unknown_dequeues, has_unknown_drain }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{assert_checked, measure, script::script};

    #[test]
    fn a_loss_has_the_events_of_its_enqueue_and_of_the_empty_queue() {
        let history = script("A enq 1 ok; A enq 2 ok; B deq 2; B deq nil");
        assert_eq!(TotalQueue::default().report(&history).anomalies[0].events, [0, 1, 6, 7]);
    }

    #[test]
    fn enqueued_values_are_dequeued_once() {
        for (text, once, verdict, name) in [
            ("A enq 1 ok; B deq 1", true, Verdict::Valid, ""),
            ("A enq 1 ok; A enq 2 ok; B deq 2; B drain [1]", true, Verdict::Valid, ""),
            ("A enq 1 ok; A enq 2 ok; B deq 2; B drain []", true, Verdict::Invalid, "lost value"),
            ("A enq 1 ok; A enq 2 ok; B deq 2; B deq nil", true, Verdict::Invalid, "lost value"),
            ("A enq 1 ok; A enq 2 ok; B deq 2", true, Verdict::Unknown, ""),
            ("A enq 1 ok; A enq 2 ok; C deq ?; B deq 2; B drain []", true, Verdict::Valid, ""),
            ("A enq 1 ok; A enq 2 ok; C drain ?; B deq 2; B drain []", true, Verdict::Unknown, ""),
            ("A enq 1 ok; B deq 7; B drain [1]", true, Verdict::Invalid, "unexpected value"),
            ("A enq 1 fail; A enq 2 ok; B drain [1 2]", true, Verdict::Invalid, "aborted read"),
            ("A enq 1 ok; B deq 1; B deq 1; B drain []", true, Verdict::Invalid, "duplicate value"),
            ("A enq 1 ok; B deq 1; B deq 1; B drain []", false, Verdict::Valid, ""),
            // Recovered: the enqueue had an unknown outcome, but the value was dequeued.
            ("A enq 1 ?; B deq 1; B drain []", true, Verdict::Valid, ""),
            ("B deq 1; B drain [2]; A enq 3 ok", true, Verdict::Invalid, "unexpected value,unexpected value"),
            // Enqueued after the queue was drained, so it may still be inside.
            ("A enq 1 ok; B drain [1]; A enq 2 ok", true, Verdict::Valid, ""),
            ("A enq 1 ok", true, Verdict::Unknown, ""),
        ] {
            assert_checked(&TotalQueue { exactly_once: once }, text, verdict, name);
        }
    }

    #[test]
    fn a_value_that_was_not_dequeued_is_lost_or_unaccounted_for() {
        for (text, unaccounted) in [
            ("A enq 1 ok; B drain [1]", "0"),
            ("A enq 1 ok; B drain [1]; A enq 2 ok; A enq 3 ok", "2"),
            ("A enq 1 ok; A enq 2 ok; B drain [1]", "0"),
            ("A enq 1 ok; A enq 2 ok; B drain [1]; A enq 3 ok", "1"),
            ("A enq 1 ok; A enq 2 ok; C deq ?; B drain [1]; A enq 3 ok", "2"),
            ("A enq 1 ok; A enq 2 ok; A enq 3 ok; C deq ?; B drain [1]", "1"),
            ("A enq 1 ok; A enq 2 ok; B deq 1", "1"),
        ] {
            let report = TotalQueue::default().report(&script(text));
            assert_eq!(measure(&report, "values unaccounted for"), Some(unaccounted), "{text}");
            let told = report.summary.contains(&format!(", {unaccounted} missing but not provably lost"));
            assert_eq!(
                told,
                report.verdict == Verdict::Valid && unaccounted != "0",
                "{text}: {}",
                report.summary
            );
        }
    }
}
