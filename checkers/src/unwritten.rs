//! Finds the reads of values that nobody wrote, or whose writes have all failed.
//!
//! A checker that compares only the order of values needs this too, or it would pass such reads. The order of
//! the events does not matter here, so a later write of the value clears the anomaly.

use crate::Anomaly;
use history::{Call, CallKind, FailReason, History, Key, Mop, MopResult, Op, Outcome, Reply, Value};
use std::collections::BTreeMap;

/// The name of the anomaly for a value that no call has tried to write.
pub(crate) const GARBAGE_READ: &str = "garbage-read";
/// The name of the anomaly for a value whose writes have all failed.
pub(crate) const ABORTED_READ: &str = "aborted read";

/// Returns an anomaly for the first read of each such value, among the calls of these kinds.
pub(crate) fn unwritten_reads(history: &History, kinds: &[CallKind]) -> Vec<Anomaly> {
    // The invocation of the first read of each value, and that of a write of it that has failed.
    let mut suspects: BTreeMap<(Key, Value), (usize, Option<usize>)> = BTreeMap::new();
    for op in history.ops().filter(|op| kinds.contains(&op.call.kind())) {
        for read in read_values(&op) {
            suspects.entry(read).or_insert((op.invoked, None));
        }
    }
    for op in history.ops() {
        for write in written_values(op.call) {
            if !op.outcome.is_fail() {
                suspects.remove(&write);
            } else if let Some((_, failed)) = suspects.get_mut(&write) {
                *failed = Some(op.invoked);
            }
        }
    }

    let mut anomalies = Vec::new();
    for ((key, value), (read, failed)) in suspects {
        let (name, why) = match failed {
            Some(_) => (ABORTED_READ, "although its write certainly failed"),
            None => (GARBAGE_READ, "which no call has written to it"),
        };
        let explanation = format!("A read of {key} returned {value}, {why}.");
        anomalies.push(Anomaly::new(name, key, explanation, failed.into_iter().chain([read])));
    }
    anomalies
}

fn read_values(op: &Op<'_>) -> Vec<(Key, Value)> {
    let mut values = Vec::new();
    match (op.call, op.outcome) {
        (Call::Read { key }, Outcome::Ok(Reply::Read(Some(value)))) => values.push((*key, *value)),
        (Call::Cas { key, .. }, Outcome::Fail(FailReason::Mismatch { found: Some(value) })) => {
            values.push((*key, *value));
        }
        (Call::Elements { key }, Outcome::Ok(Reply::List(list))) => {
            values.extend(list.iter().map(|value| (*key, *value)));
        }
        (Call::Watch { key, .. }, outcome) => {
            values.extend(outcome.changes().unwrap_or_default().iter().map(|(_, value)| (*key, *value)));
        }
        (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) => {
            for (mop, result) in mops.iter().zip(results) {
                let Mop::Read { key } = mop else { continue };
                match result {
                    MopResult::Value(Some(value)) => values.push((*key, *value)),
                    MopResult::List(list) => values.extend(list.iter().map(|value| (*key, *value))),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    values
}

fn written_values(call: &Call) -> Vec<(Key, Value)> {
    match call {
        Call::Write { key, value }
        | Call::Cas { key, new: value, .. }
        | Call::Guarded { key, value, .. }
        | Call::Append { key, value }
        | Call::Add { key, value }
        | Call::Enqueue { key, value } => vec![(*key, *value)],
        Call::Txn { mops } => mops
            .iter()
            .filter_map(|mop| match mop {
                Mop::Write { key, value } | Mop::Append { key, value } => Some((*key, *value)),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}
