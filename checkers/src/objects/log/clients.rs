//! The order in which each process sends and polls.
//!
//! A consumer continues after the last message of its last successful transaction, also across an assignment
//! that keeps its positions. A subscribed log may move to another client at any time, so a subscriber's polls
//! must follow each other only within one transaction. Logs may also move while a transaction runs. A history
//! shows that by a subscription of the same process directly after the transaction, without an event in
//! between.

use super::contents::{Logs, Passed};
use super::operations::Operation;
use crate::Anomaly;
use history::internal::Resume;
use history::{Call, Key, Outcome, ProcessId};
use std::collections::BTreeMap;
use std::ops::Range;

/// What the calls of all processes show besides anomalies.
pub(super) struct Followed {
    pub passed: Passed,
    /// Whether a process received messages while it had a subscription.
    pub has_subscribers: bool,
}

/// Adds the anomalies in the calls of each process.
pub(super) fn follow(ops: &[Operation<'_>], logs: &Logs, anomalies: &mut Vec<Anomaly>) -> Followed {
    let mut processes: BTreeMap<ProcessId, Vec<&Operation<'_>>> = BTreeMap::new();
    for it in ops.iter() {
        processes.entry(it.op.process).or_default().push(it);
    }

    let mut passed = Vec::new();
    let mut has_subscribers = false;
    for own in processes.values() {
        let mut consumer = Consumer::default();
        let mut sent = BTreeMap::new();
        for (place, it) in own.iter().enumerate() {
            if let (Call::Assign { keys, shared }, Outcome::Ok(reply)) = (it.op.call, it.op.outcome) {
                consumer.assign(keys, *shared, Resume::of(reply));
            }
            anomalies.extend(sends(it, ops, logs, &mut sent));
            anomalies.extend(consumer.polls(it, own.get(place + 1).copied(), logs));
            has_subscribers |= consumer.is_subscriber && it.polled().next().is_some();
        }
        passed.append(&mut consumer.passed);
    }
    Followed { passed: Passed::new(passed), has_subscribers }
}

/// Finds messages that are not behind the last one of their process. `sent` has its offset and invocation for
/// each log.
fn sends(
    it: &Operation<'_>,
    ops: &[Operation<'_>],
    logs: &Logs,
    sent: &mut BTreeMap<Key, (u64, usize)>,
) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (key, reported, value) in it.sends().filter(|_| !it.op.outcome.is_fail()) {
        // If no other call sent the message, a poll shows its offset as well.
        let message = logs.get(&key).and_then(|log| log.messages.get(&value));
        let polled = || message.filter(|message| message.sender().is_some())?.lowest_offset();
        let Some(offset) = reported.filter(|_| it.has_committed()).or_else(polled) else { continue };

        if let Some((last, at)) =
            sent.insert(key, (offset, it.op.invoked)).filter(|(last, _)| *last >= offset)
        {
            let explanation =
                format!("{} sent {value} to offset {offset} of {key} after offset {last}.", it.op.process);
            let polled_by = message.and_then(|message| message.polled_by).filter(|_| reported.is_none());
            let polled_by = polled_by.map(|place| ops[place].op.invoked);
            let events = [at, it.op.invoked].into_iter().chain(polled_by);
            found.push(Anomaly::new("sends out of order", key, explanation, events));
        }
    }
    found
}

/// Where a consumer is in a log.
#[derive(Clone, Copy)]
enum Position {
    Beginning,
    /// After the message at this offset, which the call with this invocation polled.
    After(u64, usize),
}

#[derive(Default)]
struct Consumer {
    /// The positions that the history shows.
    positions: BTreeMap<Key, Position>,
    is_subscriber: bool,
    /// The offsets between its positions and the next messages that it received.
    passed: Vec<(Key, Range<u64>)>,
}

impl Consumer {
    fn assign(&mut self, keys: &[Key], shared: bool, resume: Resume) {
        let position = |key: &Key| match resume {
            Resume::Kept => Some((*key, *self.positions.get(key)?)),
            Resume::Beginning => Some((*key, Position::Beginning)),
            Resume::Committed | Resume::Rebalanced => None,
        };
        self.positions = keys.iter().filter(|_| !shared).filter_map(position).collect();
        self.is_subscriber = shared;
    }

    /// Returns the logs that moved during a transaction. `next` is the next operation of its process.
    fn moved<'o>(&self, it: &'o Operation<'_>, next: Option<&'o Operation<'_>>) -> &'o [Key] {
        let Some(next) = next.map(|next| &next.op) else { return &it.rebalanced };
        let Call::Assign { keys, shared: true } = next.call else { return &it.rebalanced };
        let is_rebalance =
            match if let Outcome::Ok(reply) = next.outcome { Resume::of(reply) } else { Resume::Committed } {
                Resume::Rebalanced => true,
                Resume::Committed => {
                    self.is_subscriber && it.op.completed.is_some_and(|end| end + 1 == next.invoked)
                }
                Resume::Kept | Resume::Beginning => false,
            };
        if is_rebalance && it.rebalanced.is_empty() { keys } else { &it.rebalanced }
    }

    /// Finds the messages of a transaction that do not follow the position in their log.
    fn polls(&mut self, it: &Operation<'_>, next: Option<&Operation<'_>>, logs: &Logs) -> Vec<Anomaly> {
        let moved = self.moved(it, next);
        let process = it.op.process;
        let mut reached = BTreeMap::new();
        let mut found = Vec::new();
        for (key, offset, _) in it.polled().filter(|(key, ..)| !moved.contains(key)) {
            let before = reached.insert(key, Position::After(offset, it.op.invoked));
            let (name, explanation, at) = match before.or_else(|| self.positions.get(&key).copied()) {
                None => continue,
                // The system may have removed old messages, so this is no skip. But one that was never polled
                // is lost.
                Some(Position::Beginning) => {
                    self.passed.push((key, 0..offset));
                    continue;
                }
                Some(Position::After(last, at)) if offset <= last => (
                    "went back",
                    format!("{process} polled offset {offset} of {key} after offset {last}."),
                    at,
                ),
                Some(Position::After(last, at)) => {
                    let Some(missed) = logs.get(&key).and_then(|log| log.first_in(last + 1..offset)) else {
                        continue;
                    };
                    self.passed.push((key, missed..offset));
                    let polled = format!("{process} polled offset {last} of {key} and then {offset}.");
                    ("skipped", format!("{polled} It skipped the message at {missed}."), at)
                }
            };
            let name = if self.is_subscriber { format!("{name} in a transaction") } else { name.to_owned() };
            found.push(Anomaly::new(&name, key, explanation, [at, it.op.invoked]));
        }

        if !it.rebalanced.is_empty() {
            self.assign(&[], true, Resume::Rebalanced);
        }
        // What an aborted transaction has polled must be delivered again.
        if it.op.outcome.is_ok() && !self.is_subscriber {
            self.positions.extend(reached);
        }
        found
    }
}
