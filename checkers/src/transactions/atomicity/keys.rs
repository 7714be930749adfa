//! The behaviour of keys, which shows what a participant has done where its records do not.
//!
//! A participant that is in doubt keeps its keys locked. So a later write shows that it has decided, and a
//! read shows how.

use super::attempt::Attempt;
use super::logs::Logs;
use super::{PATIENCE, Step, txn_id};
use crate::Anomaly;
use crate::faults::settled;
use history::{Call, Event, Key, Mop, MopResult, NodeId, Op, Outcome, Phase, Reply, Time, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The calls on each key of a run, with the records of its nodes.
pub(super) struct Keys<'l, 'h> {
    logs: &'l Logs<'h>,
    pub calls: BTreeMap<Key, KeyCalls<'h>>,
    /// The index of the event with which the final phase began, or the length of the history.
    final_phase: usize,
}

/// The transactions that used one key. Each list is in the order of the invocations.
#[derive(Default)]
pub(super) struct KeyCalls<'h> {
    pub writes: Vec<Op<'h>>,
    /// The transactions that only read the key.
    reads: Vec<Op<'h>>,
    /// The values that reads returned, each with its transaction. `None` is a register without a value.
    results: Vec<(Op<'h>, Option<Value>)>,
    /// The nodes that may store the key, because they took part in each transaction that wrote it; `None` if
    /// no record names the participants of one.
    pub holders: Option<BTreeSet<NodeId>>,
}

/// The votes without a record of a decision, for which the keys do not show a decision either.
pub(super) struct OpenVotes {
    pub count: usize,
    /// The violations of AC5 among them.
    pub anomalies: Vec<Anomaly>,
}

impl<'l, 'h> Keys<'l, 'h> {
    pub fn collect(logs: &'l Logs<'h>) -> Keys<'l, 'h> {
        let mut calls: BTreeMap<Key, KeyCalls<'h>> = BTreeMap::new();
        for op in logs.history.ops() {
            let written = written_keys(op.call);
            for key in &written {
                calls.entry(*key).or_default().writes.push(op);
            }
            for key in op.call.keys().filter(|key| !written.contains(key)) {
                calls.entry(key).or_default().reads.push(op);
            }
            for (key, value) in read_values(op) {
                calls.entry(key).or_default().results.push((op, value));
            }
        }

        for attempt in logs.attempts.values().filter(|attempt| !attempt.participants.is_empty()) {
            for key in attempt.op.iter().flat_map(|op| written_keys(op.call)) {
                let holders = &mut calls.entry(key).or_default().holders;
                let holders = holders.get_or_insert_with(|| attempt.participants.clone());
                holders.retain(|node| attempt.participants.contains(node));
            }
        }

        let entries = logs.history.entries();
        let final_phase = entries.iter().position(|entry| entry.event == Event::Phase(Phase::Final));
        Keys { logs, calls, final_phase: final_phase.unwrap_or(entries.len()) }
    }

    /// Returns the acknowledged transactions that a participant has not applied.
    ///
    /// The evidence is a read that began after the acknowledgement and returned an older value. A node that
    /// is still in doubt may return such a value, and records only serve to rule that out.
    pub fn lost_writes(&self) -> Vec<Anomaly> {
        let mut anomalies = BTreeMap::new();
        for (key, calls) in &self.calls {
            let mut acknowledged: Vec<Op<'_>> =
                calls.writes.iter().copied().filter(|op| op.outcome.is_ok()).collect();
            acknowledged.sort_by_key(|op| op.completed);
            let writers: BTreeMap<Value, Op<'_>> =
                acknowledged.iter().filter_map(|op| Some((value_of(op.call, *key)?, *op))).collect();
            let visible = calls.visible_values();

            for (read, found) in &calls.results {
                let earlier = acknowledged.partition_point(|op| op.completed < Some(read.invoked));
                if let Some(write) = acknowledged[..earlier].last()
                    && let Some(older) = found.and_then(|value| writers.get(&value))
                    && older.completed < Some(write.invoked)
                    && value_of(write.call, *key).is_some_and(|value| !visible.contains(&value))
                    && let Some(anomaly) = self.lost_write(*key, *write, *older, *read)
                {
                    anomalies.entry(write.invoked).or_insert(anomaly);
                }
            }
        }
        anomalies.into_values().collect()
    }

    /// Returns an anomaly if a `read` of `key` returned the value of `older` instead of the one of `write`,
    /// and a participant has neither been in doubt about `write` then nor committed it later. The ledger of
    /// that participant must still have the record of `older`, or else it may have been pruned.
    fn lost_write(&self, key: Key, write: Op<'_>, older: Op<'_>, read: Op<'_>) -> Option<Anomaly> {
        let calls = self.calls.get(&key)?;
        let attempt = self.committed_attempt(write)?;
        let earlier = self.committed_attempt(older)?;
        let is_unlocked = calls.writes.iter().any(|op| {
            op.outcome.is_ok() && Some(op.invoked) > read.completed && op.invoked < self.final_phase
        });

        for node in calls.holders.iter().flatten().copied() {
            if !self.logs.is_read(node) || attempt.decision_of(node).is_some() {
                continue;
            }
            // Under presumed commit, only the coordinator may have a record of a commit.
            let logs_commits = earlier.nodes(&Step::Committed).contains(&node)
                && earlier.coordinator().is_some_and(|coordinator| coordinator != node);
            let (name, step) = if attempt.vote_of(node).is_none() && earlier.vote_of(node).is_some() {
                ("AC3", "vote")
            } else if logs_commits && is_unlocked {
                ("AC1", "commit")
            } else {
                continue;
            };
            let what = format!(
                "its client got the result committed, but a later read of {key} returned the write of the \
                 older transaction {}, and no read returned its own. {node} has a record of its {step} for \
                 that transaction, and none for this one.",
                earlier.txn
            );
            return Some(attempt.anomaly_with(name, &what, [read.invoked]));
        }
        None
    }

    /// Returns the attempt with which an acknowledged transaction has committed, if it has records.
    fn committed_attempt(&self, op: Op<'_>) -> Option<&'l Attempt<'h>> {
        let attempts = self.logs.attempts_at(txn_id(op.call)?).filter(|attempt| attempt.is_committed());
        attempts.max_by_key(|attempt| attempt.has(&Step::Committed))
    }

    /// Checks AC5: every participant has decided in the end.
    pub fn open_votes(&self) -> OpenVotes {
        // Only the last vote on a key can still hold its lock.
        let mut last_votes: BTreeMap<Key, (Op<'_>, &Attempt<'_>, NodeId)> = BTreeMap::new();
        let mut without_call = 0;
        for attempt in self.logs.attempts.values() {
            for node in attempt.undecided() {
                let Some(op) = attempt.op else {
                    without_call += 1;
                    continue;
                };
                // The writes of the final phase only test locks, and the run does not wait for them.
                if op.invoked > self.final_phase {
                    continue;
                }
                for key in written_keys(op.call) {
                    let is_last = last_votes.get(&key).is_none_or(|(last, ..)| last.invoked < op.invoked);
                    if is_last && self.calls[&key].may_be_on(node) {
                        last_votes.insert(key, (op, attempt, node));
                    }
                }
            }
        }

        let history = self.logs.history;
        let is_repaired = settled(history, Duration::ZERO).is_some_and(|time| time < Time::NEVER);
        let mut open = BTreeSet::new();
        let mut anomalies = BTreeMap::new();
        for (key, (op, attempt, node)) in last_votes {
            let calls = &self.calls[&key];
            let failures = calls.final_failures(self.final_phase);
            if failures.is_none() && calls.shows_decision(key, op) {
                continue;
            }
            open.insert((op.invoked, node));

            let Some([first, last]) = failures else { continue };
            let waited = history.entries()[last].time.since(history.entries()[first].time);
            if is_repaired && waited >= PATIENCE {
                let what = format!(
                    "{node} voted yes and never decided. It has no record of a decision, and calls on {key} \
                     still failed {} s after all faults were repaired.",
                    waited.as_secs()
                );
                anomalies.insert((op.invoked, node), attempt.anomaly_with("AC5", &what, [last]));
            }
        }
        OpenVotes { count: open.len() + without_call, anomalies: anomalies.into_values().collect() }
    }
}

impl KeyCalls<'_> {
    /// Returns whether the key may be stored on this node. If it has moved between nodes, each may store it.
    pub fn may_be_on(&self, node: NodeId) -> bool {
        self.holders.as_ref().is_none_or(|holders| holders.is_empty() || holders.contains(&node))
    }

    /// Returns the values that any read returned.
    fn visible_values(&self) -> BTreeSet<Value> {
        self.results.iter().filter_map(|(_, value)| *value).collect()
    }

    /// Returns whether `key` was written again after the call `write`, or a read returned that write.
    fn shows_decision(&self, key: Key, write: Op<'_>) -> bool {
        let ended = write.completed.unwrap_or(write.invoked);
        self.writes.iter().any(|op| op.outcome.is_ok() && op.invoked > ended)
            || value_of(write.call, key).is_some_and(|value| self.visible_values().contains(&value))
    }

    /// Returns the first and the last invocation on the key after the event `final_phase`, if all writes
    /// since then have failed, or all reads in a final phase without writes.
    fn final_failures(&self, final_phase: usize) -> Option<[usize; 2]> {
        let reads = &self.reads[self.reads.partition_point(|op| op.invoked < final_phase)..];
        let writes = &self.writes[self.writes.partition_point(|op| op.invoked < final_phase)..];
        let deciding = if writes.is_empty() { reads } else { writes };
        if deciding.iter().any(|op| op.outcome.is_ok()) {
            return None;
        }
        let first = reads.iter().chain(writes).map(|op| op.invoked).min()?;
        Some([first, deciding.last()?.invoked])
    }
}

/// Returns the keys that a transaction writes.
pub(super) fn written_keys(call: &Call) -> BTreeSet<Key> {
    call.keys().filter(|key| value_of(call, *key).is_some()).collect()
}

/// Returns the last value that a transaction writes to a key.
fn value_of(call: &Call, of: Key) -> Option<Value> {
    let Call::Txn { mops } = call else { return None };
    mops.iter().rev().find_map(|mop| match mop {
        Mop::Write { key, value } | Mop::Append { key, value } if *key == of => Some(*value),
        _ => None,
    })
}

/// Returns the registers that a successful transaction has read, with their values.
fn read_values(op: Op<'_>) -> Vec<(Key, Option<Value>)> {
    let (Call::Txn { mops }, Outcome::Ok(Reply::Txn(results))) = (op.call, op.outcome) else {
        return Vec::new();
    };
    let mut values = Vec::new();
    for (mop, result) in mops.iter().zip(results) {
        if let (Mop::Read { key }, MopResult::Value(value)) = (mop, result) {
            values.push((*key, *value));
        }
    }
    values
}
