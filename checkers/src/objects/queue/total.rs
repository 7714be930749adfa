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
    acked: usize,
    unknown: usize,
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
            unknown_reasons.extend(self.check_key(key, &ops, &mut anomalies, &mut counts));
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
    fn check_key(
        &self,
        key: Key,
        ops: &[Op<'_>],
        anomalies: &mut Vec<Anomaly>,
        counts: &mut Counts,
    ) -> Option<String> {
        let (values, drained, unknown_dequeues) = follow(ops);
        let mut missing = Vec::new();
        for (value, copies) in &values {
            let mut report = |name: &str, explanation: String| {
                anomalies.push(Anomaly::new(
                    name,
                    key,
                    explanation,
                    copies.out.iter().copied().chain(copies.put),
                ));
            };
            let possible = copies.acked + copies.unknown;
            let out = copies.out.len();
            counts.acked += copies.acked;
            counts.out += out;
            counts.recovered += out.min(possible).saturating_sub(copies.acked);
            if out > 0 && possible == 0 {
                match copies.failed {
                    0 => report(
                        "unexpected value",
                        format!("{value} was dequeued from {key}, but never enqueued."),
                    ),
                    _ => report(
                        "aborted read",
                        format!(
                            "{value} was dequeued from {key}, although enqueuing it had failed.{}",
                            hints::misrecorded(copies.ambiguous_failure)
                        ),
                    ),
                }
            } else if out > possible {
                counts.duplicated += out - possible;
                if self.exactly_once {
                    let explanation = format!(
                        "{value} was dequeued from {key} {out} times, but enqueued {possible} times."
                    );
                    report("duplicate value", explanation);
                }
            } else if out < copies.acked {
                missing.push((value, copies, copies.acked - out));
            }
        }
        let total: usize = missing.iter().map(|(_, _, count)| count).sum();
        match (drained, unknown_dequeues) {
            _ if total == 0 => None,
            (None, _) => {
                counts.unaccounted += total;
                Some(hints::ends_early(format!(
                    "{key} was not drained at the end, so {total} values may still be in it"
                )))
            }
            (Some(_), UnknownDequeues { drains, .. }) if drains > 0 => {
                counts.unaccounted += total;
                let why = format!("a drain of {key} of unknown outcome may have taken {total} values");
                Some(why + "; dequeue them one at a time")
            }
            (Some([began, ended]), UnknownDequeues { single_dequeues: ones, .. }) => {
                // What was enqueued later may still be in the queue.
                missing.retain(|(_, copies, _)| copies.last < began);
                let lost: usize = missing.iter().map(|(_, _, count)| count).sum();
                counts.unaccounted += total - lost + lost.min(ones);
                if lost <= ones {
                    return None;
                }
                let lost = missing.into_iter();
                anomalies.extend(lost.map(|(value, copies, count)| {
                    lost_value(key, *value, copies, [began, ended], count, ones)
                }));
                None
            }
        }
    }
}

/// Explains that `count` copies of an acknowledged value never came out. `drained` has the events of the call
/// that found the queue empty, and `ones` is the number of dequeues of unknown outcome.
fn lost_value(
    key: Key,
    value: Value,
    copies: &Copies<'_>,
    drained: [usize; 2],
    count: usize,
    ones: usize,
) -> Anomaly {
    let maybe = if ones == 0 {
        String::new()
    } else {
        format!(" (dequeues of unknown outcome took at most {ones} of these values)")
    };
    let explanation = match copies.acked {
        1 => format!("The enqueue of {value} was acknowledged, but {key} was drained without it{maybe}."),
        all => format!(
            "{all} enqueues of {value} were acknowledged, but {key} was drained without {count} of them{maybe}."
        ),
    };
    Anomaly::new("lost value", key, explanation, copies.put.into_iter().chain([copies.last]).chain(drained))
}

/// The number of calls of unknown outcome that may have dequeued values.
#[derive(Default)]
struct UnknownDequeues {
    single_dequeues: usize,
    drains: usize,
}

/// Returns the copies of each value, the events of the last call that found the queue empty, and the number
/// of calls of unknown outcome.
fn follow<'h>(ops: &[Op<'h>]) -> (BTreeMap<Value, Copies<'h>>, Option<[usize; 2]>, UnknownDequeues) {
    let mut values: BTreeMap<Value, Copies<'h>> = BTreeMap::new();
    let mut drained = None;
    let mut unknown_dequeues = UnknownDequeues::default();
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
                for value in all.iter() {
                    values.entry(*value).or_default().out.push(op.invoked);
                }
            }
            (Call::Dequeue { .. }, Outcome::Unknown(_)) => unknown_dequeues.single_dequeues += 1,
            (Call::Drain { .. }, Outcome::Unknown(_)) => unknown_dequeues.drains += 1,
            _ => {}
        }
    }
    (values, drained, unknown_dequeues)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn a_loss_has_the_events_of_its_enqueue_and_of_the_empty_queue() {
        let history = script("A enq 1 ok; A enq 2 ok; B deq 2; B deq nil");
        assert_eq!(
            TotalQueue::default().check(&history, &Budget::default()).anomalies[0].events,
            [0, 1, 6, 7]
        );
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
            let report = TotalQueue { exactly_once: once }.check(&script(text), &Budget::default());
            let names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
            assert_eq!(
                (report.verdict, names.join(",").as_str()),
                (verdict, name),
                "{text}: {}",
                report.summary
            );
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
            let report = TotalQueue::default().check(&script(text), &Budget::default());
            let measure = report.measures.iter().find(|(name, _)| name == "values unaccounted for");
            assert_eq!(measure.map(|(_, count)| count.as_str()), Some(unaccounted), "{text}");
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
