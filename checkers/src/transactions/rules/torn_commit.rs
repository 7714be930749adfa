//! Torn commits: each transaction becomes visible as a whole or not at all.
//!
//! This checker uses only the results that clients received, and assumes no isolation. A participant may
//! learn a decision late, and return the old value until then. So of all reads that contain a write or lack
//! it (`reads.rs`), the last one decides. If that read lacks the write, and began after the transaction had
//! certainly taken effect, it is an anomaly in three cases:
//!
//! * It is a *final read*: a read of the final phase or, in a history without that phase, a read after the
//!   last write has ended.
//! * The participant has had [`TornCommit::PATIENCE`] to apply the write, with no fault in its way.
//! * The same read-only transaction returned another write of the transaction, no fault was in the way, and
//!   no client has ever read the missing write. All that clients saw is then a part of the transaction.
//!
//! A transaction of unknown outcome has certainly taken effect once a read has returned one of its writes.
//! The check takes O(n log n) time, plus time quadratic in the writes of each transaction.

mod reads;
#[cfg(test)]
mod tests;

use crate::explanation::hints;
use crate::transactions::atomicity::txn_id;
use crate::unwritten::{GARBAGE_READ, unwritten_reads};
use crate::{Anomaly, Budget, Checker, FaultSpan, Report, fault_spans};
use history::{Call, CallKind, Event, EventNumber, Fault, History, Key, Mop, NodeId, Op, Phase, Time, Value};
use reads::{Read, Reads, Sighting, Visibility, Writers, has_read};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Checks that the writes of each transaction become visible on all keys or on none. No value may be written
/// to a key twice.
#[derive(Debug, Clone, Copy, Default)]
pub struct TornCommit;

impl TornCommit {
    /// The time for which a read may lack a write of a committed transaction, although no fault is in force.
    pub const PATIENCE: Duration = Duration::from_secs(60);

    /// Returns the keys of the transactions that the latest reads of a run show in part, if the rest may
    /// still arrive now. Each comes with the node that has served its last read. A client must read them
    /// again before it overwrites them, because only that tells a late write from a lost one.
    pub fn keys_to_read_again(history: &History) -> BTreeMap<Key, NodeId> {
        let mut keys = BTreeMap::new();
        let Ok(evidence) = Evidence::of(history) else { return keys };
        if evidence.has_unrepaired_obstacle() {
            return keys;
        }
        for txn in evidence.transactions() {
            if txn.missing.iter().any(|write| evidence.may_arrive(&txn, write)) {
                for (key, _) in written(&txn.op) {
                    keys.extend(evidence.reads.last.get(&key).map(|read| (key, read.op.node)));
                }
            }
        }
        keys
    }
}

impl Checker for TornCommit {
    fn name(&self) -> &'static str {
        "torn commit"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let evidence = match Evidence::of(history) {
            Ok(evidence) => evidence,
            Err(why) => return Report::unknown(self.name(), why),
        };
        let finally_read: BTreeSet<Key> = evidence
            .reads
            .last
            .iter()
            .filter(|(_, read)| evidence.is_final(read))
            .map(|(key, _)| *key)
            .collect();

        let mut anomalies = Vec::new();
        let mut complete = 0;
        let mut partly_read = 0;
        for txn in evidence.transactions() {
            anomalies.extend(evidence.anomaly(&txn));
            if !txn.op.outcome.is_fail()
                && txn.present.iter().any(|write| evidence.is_final(&write.sighting.last))
                && !txn.missing.iter().any(|write| evidence.is_final(&write.read))
            {
                complete += 1;
                if written(&txn.op).iter().any(|(key, _)| !finally_read.contains(key)) {
                    partly_read += 1;
                }
            }
        }
        // A read of a failed write may only have been early, which `Evidence::aborted_read` considers.
        let unwritten = unwritten_reads(history, &[CallKind::Txn]);
        anomalies.extend(unwritten.into_iter().filter(|anomaly| anomaly.name == GARBAGE_READ));

        let unknown_reason =
            (complete == 0).then(|| hints::ends_early("no final read contains a write of a transaction"));
        Report::conclude(self.name(), anomalies, unknown_reason, summary(complete, partly_read))
            .measure("keys with a final read", finally_read.len())
            .measure("transactions visible at the end", complete)
            .with_results(history)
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

/// A history, with the indexes that the check needs.
struct Evidence<'h> {
    history: &'h History,
    writers: Writers<'h>,
    reads: Reads<'h>,
    /// The faults that may keep a participant from learning a decision.
    obstacles: Vec<FaultSpan<'h>>,
    /// The event from which on reads are final.
    final_start: usize,
}

/// A transaction that writes, with what the reads show of it.
struct Transaction<'h> {
    op: Op<'h>,
    id: Value,
    present: Vec<PresentWrite<'h>>,
    missing: Vec<MissingWrite<'h>>,
}

struct PresentWrite<'h> {
    key: Key,
    value: Value,
    sighting: Sighting<'h>,
}

struct MissingWrite<'h> {
    key: Key,
    value: Value,
    /// The last read that lacks it.
    read: Read<'h>,
}

impl<'h> Transaction<'h> {
    fn acknowledged_at(&self) -> Option<usize> {
        if self.op.outcome.is_ok() { self.op.completed } else { None }
    }

    /// Returns the first event that shows that it had taken effect before this read, if there is one.
    fn effect_before(&self, read: &Read<'_>) -> Option<usize> {
        let acknowledged = self.acknowledged_at().filter(|event| *event < read.op.invoked);
        let sightings = self.present.iter().map(|write| write.sighting.first);
        let earlier = sightings.filter(|first| read.is_after(first)).map(|first| first.op.invoked);
        earlier.chain(acknowledged).min()
    }

    /// Returns a write of it that the transaction of this read has returned.
    fn present_beside(&self, read: &Read<'_>) -> Option<&PresentWrite<'h>> {
        self.present.iter().find(|write| has_read(&read.op, write.key, write.value))
    }
}

impl<'h> Evidence<'h> {
    /// # Errors
    /// If a value was written to a key twice.
    fn of(history: &'h History) -> Result<Evidence<'h>, String> {
        let mut writers = Writers::new();
        // A client may try a failed transaction again with the same values.
        for op in history.ops().filter(|op| !op.outcome.is_fail()) {
            for (key, value) in written(&op) {
                if writers.insert((key, value), op).is_some() {
                    return Err(format!(
                        "{value} was written to {key} twice: this checker needs unique values"
                    ));
                }
            }
        }
        let mut obstacles = fault_spans(history);
        obstacles.retain(|span| !span.is_skipped() && !only_delays(span.fault));
        let reads = Reads::of(history, &writers);
        Ok(Evidence { history, writers, reads, obstacles, final_start: final_reads_start(history) })
    }

    fn transactions(&self) -> impl Iterator<Item = Transaction<'h>> {
        self.history.ops().filter_map(|op| {
            let mut txn = Transaction { op, id: txn_id(op.call)?, present: Vec::new(), missing: Vec::new() };
            for (key, value) in written(&op) {
                match self.reads.visibility(key, value, &op) {
                    Visibility::Present(sighting) => txn.present.push(PresentWrite { key, value, sighting }),
                    Visibility::Missing(read) => txn.missing.push(MissingWrite { key, value, read }),
                    Visibility::Unread => {}
                }
            }
            Some(txn)
        })
    }

    fn is_final(&self, read: &Read<'_>) -> bool {
        read.op.invoked >= self.final_start
    }

    fn time_of(&self, event: usize) -> Time {
        self.history.entries()[event].time
    }

    /// Returns when the last of the obstacles that began before this event ended; [`Time::NEVER`] if one has
    /// not.
    fn undisturbed_since(&self, event: usize) -> Time {
        let begun = self.obstacles.iter().filter(|span| span.requested_at < event);
        begun.map(|span| span.effects_end(self.history)).fold(Time::ZERO, Time::max)
    }

    /// Returns whether an obstacle is in force at the end, and its repair was not even requested. A repair of
    /// links has its result only when they have carried traffic again.
    fn has_unrepaired_obstacle(&self) -> bool {
        self.obstacles.iter().filter(|span| span.ended.is_none()).any(|span| {
            let repair = Event::Inject(Box::new(span.fault.repair()));
            self.history.entries()[span.requested_at..].iter().all(|entry| entry.event != repair)
        })
    }

    /// Returns whether a read began when the patience with a commit was over. The event `effect` has shown
    /// that commit.
    fn is_overdue(&self, read: &Read<'_>, effect: usize) -> bool {
        let since = self.undisturbed_since(read.completed).max(self.time_of(effect));
        self.time_of(read.op.invoked) >= since + TornCommit::PATIENCE
    }

    /// Returns whether another read can tell if this write is late or lost.
    fn may_arrive(&self, txn: &Transaction<'_>, write: &MissingWrite<'_>) -> bool {
        let read = &write.read;
        let is_latest =
            self.reads.last.get(&write.key).is_some_and(|last| last.position() == read.position());
        let is_due = match txn.effect_before(read) {
            Some(effect) => !self.is_overdue(read, effect),
            None => txn.present_beside(read).is_some(),
        };
        is_latest && is_due && !txn.op.outcome.is_fail()
    }

    /// Returns whether the lack of this write is an anomaly, by the rules at the top of this file.
    fn is_lost(&self, txn: &Transaction<'_>, write: &MissingWrite<'_>) -> bool {
        let read = &write.read;
        let Some(effect) = txn.effect_before(read) else { return false };
        if (self.is_final(read) && txn.op.invoked < self.final_start) || self.is_overdue(read, effect) {
            return true;
        }
        let overlaps_commit = txn.acknowledged_at().is_some_and(|event| read.op.invoked < event);
        !overlaps_commit
            && read.op.call.is_read()
            && txn.present_beside(read).is_some()
            && self.undisturbed_since(read.completed) <= self.time_of(read.op.invoked)
            && !self.reads.sightings.contains_key(&(write.key, write.value))
    }

    fn name_of(&self, read: &Read<'_>) -> &'static str {
        if self.is_final(read) { "the final read" } else { "a read" }
    }

    fn anomaly(&self, txn: &Transaction<'h>) -> Option<Anomaly> {
        if txn.op.outcome.is_fail() {
            return self.aborted_read(txn);
        }
        let id = txn.id;
        let lost: Vec<&MissingWrite<'_>> =
            txn.missing.iter().filter(|write| self.is_lost(txn, write)).collect();
        let MissingWrite { key: y, value: missing, read } = lost.first()?;
        let mut events: Vec<usize> = lost.iter().map(|write| write.read.op.invoked).collect();
        events.push(txn.op.invoked);

        let lacking = self.name_of(read);
        let Some(present) = txn.present_beside(read).or(txn.present.first()) else {
            let explanation =
                format!("Transaction {id} was acknowledged, but {lacking} of {y} lacks its {missing}.");
            return Some(Anomaly::new("lost commit", None, explanation, events));
        };
        events.extend(txn.present.iter().map(|write| write.sighting.last.op.invoked));
        let PresentWrite { key: x, value, sighting } = present;
        let containing = self.name_of(&sighting.last);
        let start =
            format!("Transaction {id} took effect only in part: {containing} of {x} contains its {value}");
        let explanation = if self.is_final(read) && self.is_final(&sighting.last) {
            format!("{start}, but that of {y} lacks its {missing}.")
        } else {
            format!("{start}, but {lacking} of {y} lacks its {missing}, and no later read has it.")
        };
        let began = self.time_of(txn.op.invoked);
        let explanation = format!(
            "{explanation} It is {}'s {:.200}{}, from event {} ({began}), and its outcome was {:.80}.",
            txn.op.process,
            txn.op.call.to_string(),
            txn.op.node.location_suffix(),
            EventNumber(txn.op.invoked),
            txn.op.outcome.to_string()
        );
        Some(Anomaly::new("torn commit", None, explanation, events))
    }

    /// Finds a read of a write of this failed transaction. One that overlaps the transaction has only read
    /// uncommitted data.
    fn aborted_read(&self, txn: &Transaction<'_>) -> Option<Anomaly> {
        written(&txn.op).into_iter().find_map(|(key, value)| {
            let read = self.reads.sightings.get(&(key, value))?.last;
            let overlaps = Some(read.op.invoked) < txn.op.completed && !self.is_final(&read);
            if overlaps || self.writers.contains_key(&(key, value)) {
                return None;
            }
            let name = self.name_of(&read);
            let explanation =
                format!("Transaction {} certainly failed, but {name} of {key} contains its write.", txn.id);
            Some(Anomaly::new("aborted read", None, explanation, [read.op.invoked, txn.op.invoked]))
        })
    }
}

/// Returns whether a fault lets each message and each sync complete.
fn only_delays(fault: &Fault) -> bool {
    match fault {
        Fault::Impair { trouble, .. } => {
            trouble.loss == 0 && trouble.corrupt == 0 && trouble.bytes_per_second == 0 && !trouble.hold
        }
        Fault::Sicken { illness, .. } => !illness.is_failure(),
        _ => false,
    }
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
