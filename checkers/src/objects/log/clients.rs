//! Checks the order in which each process sends and polls: the offsets of its sends must ascend, and its
//! polls must neither go back nor skip a message.
//!
//! A consumer continues after the last message of its last successful transaction, also across an assignment
//! that keeps its positions. A subscribed log may move to another client at any time, so a subscriber's polls
//! must follow each other only within one transaction. Logs may also move while a transaction runs. A history
//! shows that by a subscription of the same process directly after the transaction, without an event in
//! between.

use super::contents::{Logs, Passed};
use super::operations::Operation;
use crate::Anomaly;
use history::{Call, Key, Outcome, ProcessId, Resume};
use std::collections::BTreeMap;
use std::ops::Range;

/// What the calls of all processes show besides anomalies.
pub(super) struct Followed {
    /// The offsets that consumers have moved past without receiving their messages.
    pub passed: Passed,
    /// Whether a process received messages while it had a subscription.
    pub has_subscribers: bool,
}

/// Adds the anomalies in the calls of each process.
pub(super) fn follow(ops: &[Operation<'_>], logs: &Logs, anomalies: &mut Vec<Anomaly>) -> Followed {
    let mut processes: BTreeMap<ProcessId, Vec<&Operation<'_>>> = BTreeMap::new();
    for operation in ops {
        processes.entry(operation.op.process).or_default().push(operation);
    }

    let mut passed = Vec::new();
    let mut has_subscribers = false;
    for of_process in processes.values() {
        let mut consumer = Consumer::default();
        let mut sent = BTreeMap::new();
        for (index, operation) in of_process.iter().enumerate() {
            if let Call::Assign { keys, shared } = operation.op.call
                && let Outcome::Ok(reply) = operation.op.outcome
            {
                consumer.assign(keys, *shared, Resume::of(reply));
            }
            anomalies.extend(sends(operation, ops, logs, &mut sent));
            anomalies.extend(consumer.polls(operation, of_process.get(index + 1).copied(), logs));
            has_subscribers |= consumer.is_subscriber && operation.polled().next().is_some();
        }
        passed.append(&mut consumer.passed);
    }
    Followed { passed: Passed::new(passed), has_subscribers }
}

/// Finds messages that are not behind the last message of their process. `sent` has the offset and the
/// invocation of that last message for each log.
fn sends(
    operation: &Operation<'_>,
    ops: &[Operation<'_>],
    logs: &Logs,
    sent: &mut BTreeMap<Key, (u64, usize)>,
) -> Vec<Anomaly> {
    let op = &operation.op;
    let mut found = Vec::new();
    if op.outcome.is_fail() {
        return found;
    }
    for (key, reported, value) in operation.sends() {
        let message = logs.get(&key).and_then(|log| log.messages.get(&value));
        let offset = match (reported, message) {
            (Some(offset), _) if operation.has_committed() => Some(offset),
            // If no other call sent the message, a poll shows its offset as well.
            (_, Some(message)) if message.sender().is_some() => message.lowest_offset(),
            _ => None,
        };
        let Some(offset) = offset else { continue };

        if let Some((last, at)) = sent.insert(key, (offset, op.invoked))
            && last >= offset
        {
            let explanation =
                format!("{} sent {value} to offset {offset} of {key} after offset {last}.", op.process);
            let mut events = vec![at, op.invoked];
            if reported.is_none()
                && let Some(poller) = message.and_then(|message| message.polled_by)
            {
                events.push(ops[poller].op.invoked);
            }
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
    /// Applies an assignment of logs, or a subscription if `shared`. `resume` says where the consumer
    /// continues.
    fn assign(&mut self, keys: &[Key], shared: bool, resume: Resume) {
        self.is_subscriber = shared;
        match resume {
            Resume::Kept if !shared => {
                self.positions =
                    keys.iter().filter_map(|key| Some((*key, *self.positions.get(key)?))).collect()
            }
            Resume::Beginning if !shared => {
                self.positions = keys.iter().map(|key| (*key, Position::Beginning)).collect()
            }
            _ => self.positions.clear(),
        }
    }

    /// Returns the logs that the system reassigned during a transaction, so that their polls may jump. Either
    /// its outcome names them, or `next`, the next operation of its process, is a subscription that only
    /// records the reassignment.
    fn moved<'o>(&self, operation: &'o Operation<'_>, next: Option<&'o Operation<'_>>) -> &'o [Key] {
        let Some(next) = next.map(|next| &next.op) else { return operation.rebalanced };
        let Call::Assign { keys, shared: true } = next.call else { return operation.rebalanced };
        let resume = match next.outcome {
            Outcome::Ok(reply) => Resume::of(reply),
            _ => Resume::Committed,
        };
        let is_rebalance = match resume {
            Resume::Rebalanced => true,
            Resume::Committed => {
                self.is_subscriber && operation.op.completed.is_some_and(|end| end + 1 == next.invoked)
            }
            Resume::Kept | Resume::Beginning => false,
        };
        if is_rebalance && operation.rebalanced.is_empty() { keys } else { operation.rebalanced }
    }

    /// Finds the messages of a transaction that do not follow the position in their log.
    fn polls(
        &mut self,
        operation: &Operation<'_>,
        next: Option<&Operation<'_>>,
        logs: &Logs,
    ) -> Vec<Anomaly> {
        let moved = self.moved(operation, next);
        let process = operation.op.process;
        let mut reached = BTreeMap::new();
        let mut found = Vec::new();
        for (key, offset, _) in operation.polled().filter(|(key, ..)| !moved.contains(key)) {
            let before = reached.insert(key, Position::After(offset, operation.op.invoked));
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
            found.push(Anomaly::new(&name, key, explanation, [at, operation.op.invoked]));
        }

        if !operation.rebalanced.is_empty() {
            self.assign(&[], true, Resume::Rebalanced);
        }
        // What an aborted transaction has polled must be delivered again.
        if operation.op.outcome.is_ok() && !self.is_subscriber {
            self.positions.extend(reached);
        }
        found
    }
}
