//! Checks that every watcher receives every change, once and in order.
//!
//! Each change has a revision, which orders the changes of a key. The changes that a watcher received must be
//! a contiguous part of that order, from the requested revision on. Jepsen's etcd `watch` checker compares
//! whole logs by edit distance and cannot distinguish gaps, repetitions and changes out of order. Takes O(n
//! log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, Value};
use std::collections::BTreeMap;

/// Checks that each watcher receives every change of a register, once and in order.
#[derive(Debug, Clone, Copy, Default)]
pub struct Watch;

/// A change that some watcher received.
#[derive(Clone, Copy)]
struct Change {
    value: Value,
    /// The first event at which a watcher had received this revision.
    seen: usize,
}

impl Checker for Watch {
    fn name(&self) -> &'static str {
        "watch"
    }

    /// Later events cannot change what a watcher received, nor allow a value that was not yet written then.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut logs = 0;
        let mut changes = 0;
        for (key, ops) in history.by_key() {
            let mut known: BTreeMap<u64, Change> = BTreeMap::new();
            for (op, log) in ops.iter().filter_map(log) {
                logs += 1;
                changes += log.len();
                anomalies.extend(contradictions(key, op, log, &mut known));
            }
            let written = written(&ops);
            for (revision, Change { value, seen }) in &known {
                if written.get(value).is_none_or(|called| called > seen) {
                    let explanation = format!(
                        "Revision {revision} of {key} is {value}, which had not been written by then."
                    );
                    anomalies.push(Anomaly::new("unwritten value", key, explanation, [*seen]));
                }
            }
            for (op, log) in ops.iter().filter_map(log) {
                anomalies.extend(order_violations(key, op, log, &known));
            }
        }
        let unknown_reason = (changes == 0).then(|| hints::too_little("no watcher received a change"));
        let summary = format!("{logs} watchers received {changes} changes in order");
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("watchers", logs)
            .measure("changes seen", changes)
    }
}

/// Returns a successful watch with the changes that it received.
fn log<'a, 'h>(op: &'a Op<'h>) -> Option<(&'a Op<'h>, &'h [(u64, Value)])> {
    let Call::Watch { .. } = op.call else { return None };
    let outcome: &'h Outcome = op.outcome;
    Some((op, outcome.changes()?))
}

/// Returns the values that may have been written, each with the first call that wrote it.
fn written(ops: &[Op<'_>]) -> BTreeMap<Value, usize> {
    let mut written = BTreeMap::new();
    for op in ops.iter().filter(|op| !op.outcome.is_fail()) {
        if let Call::Write { value, .. } | Call::Cas { new: value, .. } | Call::Add { value, .. } = op.call {
            written.entry(*value).or_insert(op.invoked);
        }
    }
    written
}

/// Finds revisions that two watchers received with different values.
fn contradictions(
    key: Key,
    op: &Op<'_>,
    log: &[(u64, Value)],
    known: &mut BTreeMap<u64, Change>,
) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (revision, value) in log {
        let seen = op.completed.unwrap_or(op.invoked);
        let change = known.entry(*revision).or_insert(Change { value: *value, seen });
        change.seen = change.seen.min(seen);
        let Change { value: first, seen: at } = *change;
        if first != *value {
            let explanation =
                format!("Revision {revision} of {key} is {first} for one watcher and {value} for another.");
            found.push(Anomaly::new("inconsistent revision", key, explanation, [at, seen]));
        }
    }
    found
}

/// Finds repeated, reordered and missing revisions in the changes that one watch received. A revision is
/// missing if it is `known` from another watch, but was skipped in this one.
fn order_violations(
    key: Key,
    op: &Op<'_>,
    log: &[(u64, Value)],
    known: &BTreeMap<u64, Change>,
) -> Vec<Anomaly> {
    let Call::Watch { after, .. } = op.call else { return Vec::new() };
    let events = [op.invoked].into_iter().chain(op.completed);
    let mut found = Vec::new();
    let mut last = *after;
    for (revision, _) in log {
        let revision = *revision;
        if revision == last {
            let what = if last == *after { "which precedes the requested changes" } else { "twice" };
            let explanation =
                format!("A watcher of {key} after revision {after} received revision {revision}, {what}.");
            found.push(Anomaly::new("duplicate change", key, explanation, events.clone()));
        } else if revision < last {
            let explanation =
                format!("A watcher of {key} received revision {revision} after revision {last}.");
            found.push(Anomaly::new("change out of order", key, explanation, events.clone()));
        } else if let Some((missing, change)) = known.range(last + 1..revision).next() {
            let explanation = format!(
                "A watcher of {key} received revision {revision} right after revision {last}, and never {missing}."
            );
            found.push(Anomaly::new("gap", key, explanation, events.clone().chain([change.seen])));
        }
        last = last.max(revision);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::assert_checked;

    #[test]
    fn watchers_receive_every_change_once_and_in_order() {
        let writes = "W write 10 ok; W write 20 ok; W write 30 ok; W write 40 ok; ";
        for (text, verdict, name) in [
            ("A watch 0 [1:10 2:20 3:30 4:40]; B watch 2 [3:30 4:40]", Verdict::Valid, ""),
            ("A watch 0 [1:10 2:20 4:40]; B watch 0 [1:10 2:20 3:30]", Verdict::Invalid, "gap"),
            ("A watch 0 [1:10 2:20 4:40]", Verdict::Valid, ""),
            ("A watch 0 [1:10 1:10]", Verdict::Invalid, "duplicate change"),
            ("A watch 1 [1:10 2:20]", Verdict::Invalid, "duplicate change"),
            ("A watch 0 [2:20 1:10]", Verdict::Invalid, "gap,change out of order"),
            ("A watch 0 [1:10]; B watch 0 [1:20]", Verdict::Invalid, "inconsistent revision"),
            ("A watch 0 [1:99]", Verdict::Invalid, "unwritten value"),
            ("A watch 0 []", Verdict::Unknown, ""),
        ] {
            assert_checked(&Watch, &format!("{writes}{text}"), verdict, name);
        }
    }
}
