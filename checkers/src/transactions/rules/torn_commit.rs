//! Torn commits: after a run, each transaction is visible as a whole or not at all.
//!
//! This checker uses only the results that clients received. After all faults were repaired, the writes of a
//! transaction must be present on every key or on none. Torn commits violate atomicity at any isolation
//! level; a single fractured read during the run is left to the isolation checkers.
//!
//! * For a list, the check is exact: an element is present or not.
//! * A register may have been overwritten. So a write counts as missing only if the key has a value that is
//!   certainly older: nil, or the value of a transaction that had completed before this one began. This
//!   assumes that a write replaces the writes of its key that had completed before it began.
//! * A transaction of unknown outcome may still take effect between two final reads. So it is torn only if
//!   the read that lacks one of its writes came after a read that contains another.
//!
//! The *final reads* are the reads of the final phase or, in a history without that phase, the reads after
//! the last write has ended. The check takes O(n log n) time, plus time quadratic in the writes of each
//! transaction.

use crate::explanation::hints;
use crate::transactions::atomicity::txn_id;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, Event, History, Key, Mop, MopResult, Op, Outcome, Phase, Reply, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Checks that, in the reads at the end of a run, the writes of each transaction are all present or all
/// missing. No value may be written to a key twice.
#[derive(Debug, Clone, Copy, Default)]
pub struct TornCommit;

/// The value that the last read of a key returned.
enum FinalValue {
    Value(Option<Value>, FinalRead),
    List(BTreeSet<Value>, FinalRead),
}

/// When a key was read.
#[derive(Debug, Clone, Copy)]
struct FinalRead {
    /// The events with which the transaction began and ended.
    invoked: usize,
    completed: usize,
    /// The index of the read among the micro-operations of the transaction.
    mop_index: usize,
}

impl FinalRead {
    /// Returns whether this read certainly came after the other one.
    fn is_after(self, other: FinalRead) -> bool {
        other.completed < self.invoked || (other.invoked == self.invoked && other.mop_index < self.mop_index)
    }
}

/// Returns the summary of a valid history. `visible` transactions are visible at the end, and `partly_read`
/// of them also wrote keys that have no final read.
fn summary(visible: usize, partly_read: usize) -> String {
    let summary = format!("the final reads alone show {visible} of the transactions");
    match partly_read {
        0 => format!("{summary}, each as a whole"),
        _ => format!("{summary}; {partly_read} of them wrote keys without a final read"),
    }
}

impl Checker for TornCommit {
    fn name(&self) -> &'static str {
        "torn commit"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let began = final_reads_start(history);
        let final_values = last_reads(history, began);
        // Index the transaction that wrote each value to each key.
        let mut writers = BTreeMap::new();
        let mut txns = Vec::new();
        for op in history.ops() {
            let written = written(&op);
            for (key, value) in &written {
                if writers.insert((*key, *value), op).is_some() {
                    let why = format!("{value} was written to {key} twice: this checker needs unique values");
                    return Report::unknown(self.name(), why);
                }
            }
            txns.push((op, written));
        }

        let mut anomalies = Vec::new();
        let mut complete = 0;
        let mut partly_read = 0;
        // Compare the writes of each transaction with the final reads.
        for (op, written) in txns.iter().filter(|(op, _)| op.invoked < began) {
            let Some(txn) = txn_id(op.call) else { continue };
            let present = written
                .iter()
                .filter(|(key, value)| final_values.get(key).is_some_and(|found| found.has_value(*value)));
            let present: Vec<&(Key, Value)> = present.collect();
            let lacking = written.iter().filter(|(key, value)| {
                final_values.get(key).is_some_and(|found| found.lacks(*key, *value, op, &writers))
            });
            let mut lacking: Vec<&(Key, Value)> = lacking.collect();
            if !present.is_empty() && lacking.is_empty() {
                complete += 1;
                if written.iter().any(|(key, _)| !final_values.contains_key(key)) {
                    partly_read += 1;
                }
            }

            // A missing write counts only if its key was read after the transaction had taken effect.
            lacking.retain(|(key, _)| came_after_commit(op, key, &present, &final_values));
            let (name, explanation) = match (present.first(), lacking.first()) {
                (Some((x, _)), _) if op.outcome.is_fail() => (
                    "aborted read",
                    format!(
                        "Transaction {txn} certainly failed, but the final read of {x} contains its write."
                    ),
                ),
                (Some((x, value)), Some((y, missing))) => (
                    "torn commit",
                    format!(
                        "Transaction {txn} took effect only in part: the final read of {x} contains its {value}, \
                         but that of {y} lacks its {missing}."
                    ),
                ),
                (None, Some((y, missing))) if op.outcome.is_ok() => (
                    "lost commit",
                    format!(
                        "Transaction {txn} was acknowledged, but the final read of {y} lacks its {missing}."
                    ),
                ),
                _ => continue,
            };
            let found = present.iter().chain(&lacking).filter_map(|(key, _)| final_values.get(key));
            let events = found.map(|found| found.read().invoked).chain([op.invoked]);
            anomalies.push(Anomaly::new(name, None, explanation, events));
        }
        let unknown_reason =
            (complete == 0).then(|| hints::ends_early("no final read contains a write of a transaction"));
        Report::conclude(self.name(), anomalies, unknown_reason, summary(complete, partly_read))
            .measure("keys with a final read", final_values.len())
            .measure("transactions visible at the end", complete)
            .with_results(history)
    }
}

/// Returns whether the transaction `op` had certainly taken effect when `key` was read last: it was
/// acknowledged, or an earlier read contains one of its writes, which are in `present`.
fn came_after_commit(
    op: &Op<'_>,
    key: &Key,
    present: &[&(Key, Value)],
    final_values: &BTreeMap<Key, FinalValue>,
) -> bool {
    let Some(last) = final_values.get(key).map(FinalValue::read) else { return false };
    if op.outcome.is_ok() && op.completed.is_some_and(|acked| acked < last.invoked) {
        return true;
    }
    present.iter().filter_map(|(key, _)| final_values.get(key)).any(|found| last.is_after(found.read()))
}

/// Returns where the final reads begin: at the final phase, or without phases after the last write.
fn final_reads_start(history: &History) -> usize {
    if let Some(start) = history.entries().iter().position(|entry| entry.event == Event::Phase(Phase::Final))
    {
        return start;
    }
    let writers = history.ops().filter(|op| !written(op).is_empty());
    writers.map(|op| op.completed.unwrap_or(op.invoked) + 1).max().unwrap_or(0)
}

/// Returns the writes of a transaction that can be visible at the end.
fn written(op: &Op<'_>) -> Vec<(Key, Value)> {
    let Call::Txn { mops } = op.call else { return Vec::new() };
    let mut last: BTreeMap<Key, Value> = BTreeMap::new();
    let mut all = Vec::new();
    for mop in mops {
        match mop {
            // Of several writes to one register only the last can be visible at the end.
            Mop::Write { key, value } => {
                last.insert(*key, *value);
            }
            Mop::Append { key, value } => all.push((*key, *value)),
            _ => {}
        }
    }
    all.extend(last);
    all
}

/// Returns the last complete read of each key from the final phase.
fn last_reads(history: &History, began: usize) -> BTreeMap<Key, FinalValue> {
    let mut final_values = BTreeMap::new();
    for op in history.ops().filter(|op| op.invoked >= began) {
        let (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) = (op.call, op.outcome) else { continue };
        for (mop_index, (mop, result)) in mops.iter().zip(results).enumerate() {
            let Mop::Read { key } = mop else { continue };
            let completed = op.completed.unwrap_or(usize::MAX);
            let read = FinalRead { invoked: op.invoked, completed, mop_index };
            let value = match result {
                MopResult::Value(value) => FinalValue::Value(*value, read),
                MopResult::List(list) => FinalValue::List(list.iter().copied().collect(), read),
                _ => continue,
            };
            final_values.insert(*key, value);
        }
    }
    final_values
}

impl FinalValue {
    fn read(&self) -> FinalRead {
        match self {
            FinalValue::Value(_, read) | FinalValue::List(_, read) => *read,
        }
    }

    fn has_value(&self, value: Value) -> bool {
        match self {
            FinalValue::Value(found, _) => *found == Some(value),
            FinalValue::List(list, _) => list.contains(&value),
        }
    }

    /// Returns whether this final value certainly lacks the write of `value` to `key` by `op`. A register
    /// lacks the write only if it is nil or has the value of a transaction that was acknowledged before `op`
    /// began.
    fn lacks(&self, key: Key, value: Value, op: &Op<'_>, writers: &BTreeMap<(Key, Value), Op<'_>>) -> bool {
        match self {
            FinalValue::List(list, _) => !list.contains(&value),
            FinalValue::Value(None, _) => true,
            FinalValue::Value(Some(found), _) if *found == value => false,
            FinalValue::Value(Some(found), _) => writers.get(&(key, *found)).is_some_and(|writer| {
                writer.outcome.is_ok() && writer.completed.is_some_and(|completed| completed < op.invoked)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{anomaly_names, script::script};

    #[test]
    fn the_summary_calls_no_transaction_whole_that_was_only_partly_read() {
        for (read, ending) in [("r1=7 r2=7", "each as a whole"), ("r1=7", "keys without a final read")] {
            let report = TornCommit.report(&script(&format!("A txn w1=7 w2=7; B txn {read}")));
            assert!(report.summary.ends_with(ending), "{report}");
        }
    }

    #[test]
    fn a_transaction_is_visible_as_a_whole() {
        for (text, verdict, name) in [
            ("A txn w1=7 w2=7; B txn r1=7 r2=7", Verdict::Valid, ""),
            // D8
            ("A txn w1=7 w2=7 ?; B txn r1=7 r2=nil", Verdict::Invalid, "torn commit"),
            ("A txn w1=5 w2=5; A txn w1=7 w2=7 ?; B txn r1=7 r2=5", Verdict::Invalid, "torn commit"),
            ("A txn w1=7 w2=7; A txn w2=8; B txn r1=7 r2=8", Verdict::Valid, ""),
            ("C txn w2=8 (; A txn w1=7 w2=7; C ); B txn r1=7 r2=8", Verdict::Valid, ""),
            ("A txn w1=7 w2=7; B txn r1=nil r2=nil", Verdict::Invalid, "lost commit"),
            // The transaction of unknown outcome may take effect after the first read, but not before it and
            // after it.
            ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=nil r3=1; C txn r2=7", Verdict::Valid, ""),
            ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=nil r2=7 r3=1", Verdict::Valid, ""),
            ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=7 r3=1; C txn r2=nil", Verdict::Invalid, "torn commit"),
            ("D txn w3=1; A txn w1=7 w2=7; B txn r1=nil r3=1; C txn r2=7", Verdict::Invalid, "torn commit"),
            ("A txn w1=7 w2=7 ?; C txn w3=1; B txn r1=nil r2=nil r3=1", Verdict::Valid, ""),
            ("A txn w1=7 w2=7 !; B txn r1=7 r2=7", Verdict::Invalid, "aborted read"),
            ("A txn w1=7 w1=8; B txn r1=8", Verdict::Valid, ""),
            ("A txn w1=7; A txn w1=7; B txn r1=7", Verdict::Unknown, ""),
            ("A txn w1=7", Verdict::Unknown, ""),
        ] {
            let text = text.replace("; B", "; F final; B");
            let (before, after) = text.split_once("F final;").unwrap_or((&text, ""));
            let mut history = script(before.trim().trim_end_matches(';'));
            let mut time = history.len() as u64 * 1_000_000;
            history.push(history::Time(time), Event::Phase(Phase::Final)).unwrap();
            for entry in script(after).entries() {
                time += 1;
                history.push(history::Time(time), entry.event.clone()).unwrap();
            }
            let report = TornCommit.report(&history);
            assert_eq!(
                (report.verdict, anomaly_names(&report).as_str()),
                (verdict, name),
                "{text}: {report}"
            );
        }
    }
}
