//! What a history shows about the messages of each log, and the anomalies that follow from that alone.
//!
//! A log is like a Kafka partition: each message has a value and an offset. [`gather`] collects for each
//! message the operations that sent and polled it, and the offsets that they reported. From this follow
//! inconsistent offsets, duplicates, messages that were never sent, aborted reads and lost writes.
//!
//! An operation is identified by its index in `ops`, which is sorted by invocation.

use super::operations::Operation;
use crate::Anomaly;
use history::{Key, Value};
use std::collections::BTreeMap;
use std::ops::Range;

pub(super) type Logs = BTreeMap<Key, Contents>;

/// What the history shows about one log.
#[derive(Default)]
pub(super) struct Contents {
    pub messages: BTreeMap<Value, Message>,
    /// The messages at each offset, each with an operation that shows it there.
    by_offset: BTreeMap<u64, Vec<(Value, usize)>>,
    /// The offsets that successful polls returned, each with the first event at which one returned it or a
    /// higher one.
    reached: BTreeMap<u64, usize>,
}

/// What the history shows about one message.
#[derive(Default)]
pub(super) struct Message {
    /// The operations that may have sent it, once for each send.
    pub senders: Vec<usize>,
    /// The first operation that certainly failed to send it.
    failed: Option<usize>,
    /// Its offsets, each with an operation that shows it there.
    offsets: Vec<(u64, usize)>,
    /// The first operation that polled it.
    pub polled_by: Option<usize>,
    /// The first committed transaction that polled it.
    read_by: Option<usize>,
    /// The first operation of unknown outcome that polled it.
    taken_by: Option<usize>,
    /// The first successful operation that polled it.
    received_by: Option<usize>,
}

impl Message {
    /// Returns the operation that sent it, unless there may be several or none.
    pub fn sender(&self) -> Option<usize> {
        if let [only] = self.senders[..] { Some(only) } else { None }
    }

    /// Returns a committed transaction that sent it.
    pub fn committed_by(&self, ops: &[Operation<'_>]) -> Option<usize> {
        self.senders.iter().copied().find(|sender| ops[*sender].has_committed())
    }

    /// Returns whether a successful operation polled it.
    pub fn is_received(&self) -> bool {
        self.received_by.is_some()
    }

    pub fn lowest_offset(&self) -> Option<u64> {
        self.offsets.iter().map(|(offset, _)| *offset).min()
    }

    /// Returns whether it was acknowledged, but no successful poll returned it.
    pub fn is_unseen(&self, ops: &[Operation<'_>]) -> bool {
        !self.is_received() && self.senders.iter().any(|sender| ops[*sender].op.outcome.is_ok())
    }
}

/// Collects the messages of all logs, and marks the transactions of unknown outcome that have committed.
pub(super) fn gather(ops: &mut [Operation<'_>]) -> Logs {
    let mut logs = Logs::new();
    for (index, operation) in ops.iter().enumerate() {
        for (key, _, value) in operation.sends() {
            let message = logs.entry(key).or_default().messages.entry(value).or_default();
            if operation.op.outcome.is_fail() {
                message.failed.get_or_insert(index);
            } else {
                message.senders.push(index);
            }
        }
        for (key, offset, value) in operation.polled() {
            logs.entry(key).or_default().add_polled(offset, value, index, operation);
        }
    }

    // A transaction of unknown outcome has committed if a successful poll returned one of its messages.
    for message in logs.values().flat_map(|log| log.messages.values()) {
        if let Some(sender) = message.sender().filter(|sender| ops[*sender].op.outcome.is_unknown()) {
            ops[sender].proved_by = ops[sender].proved_by.or(message.received_by);
        }
    }

    // The offsets that a send reported count only if its transaction has committed.
    for (index, operation) in ops.iter().enumerate().filter(|(_, operation)| operation.has_committed()) {
        for (key, offset, value) in operation.sends() {
            if let Some(offset) = offset {
                logs.entry(key).or_default().put(offset, value, index);
            }
        }
        for (key, _, value) in operation.polled() {
            logs.entry(key).or_default().messages.entry(value).or_default().read_by.get_or_insert(index);
        }
    }

    // So far `reached` has the first poll of exactly each offset. Include the polls of higher offsets.
    for log in logs.values_mut() {
        let mut first = usize::MAX;
        for event in log.reached.values_mut().rev() {
            first = first.min(*event);
            *event = first;
        }
    }
    logs
}

impl Contents {
    /// Records that an operation shows a message at an offset.
    fn put(&mut self, offset: u64, value: Value, by: usize) -> &mut Message {
        let values = self.by_offset.entry(offset).or_default();
        let message = self.messages.entry(value).or_default();
        // A broken log may have many messages at one offset, or one message at many, so the shorter list is
        // searched.
        let is_known = if values.len() < message.offsets.len() {
            values.iter().any(|(other, _)| *other == value)
        } else {
            message.offsets.iter().any(|(other, _)| *other == offset)
        };
        if !is_known {
            values.push((value, by));
            message.offsets.push((offset, by));
        }
        message
    }

    fn add_polled(&mut self, offset: u64, value: Value, index: usize, by: &Operation<'_>) {
        let message = self.put(offset, value, index);
        message.polled_by.get_or_insert(index);
        if by.op.outcome.is_unknown() {
            message.taken_by.get_or_insert(index);
        }
        if by.op.outcome.is_ok()
            && let Some(completed) = by.op.completed
        {
            message.received_by.get_or_insert(index);
            let first = self.reached.entry(offset).or_insert(completed);
            *first = completed.min(*first);
        }
    }

    /// Returns the number of offsets that have a message.
    pub fn offsets(&self) -> usize {
        self.by_offset.len()
    }

    /// Returns the first of these offsets that has a message.
    pub fn first_in(&self, offsets: Range<u64>) -> Option<u64> {
        self.by_offset.range(offsets).next().map(|(offset, _)| *offset)
    }

    /// Returns the first event at which a successful poll returned a higher offset than this one.
    fn first_poll_beyond(&self, offset: u64) -> Option<usize> {
        let (_, event) = self.reached.range(offset.checked_add(1)?..).next()?;
        Some(*event)
    }

    /// Finds offsets with several messages, and messages with several offsets.
    pub fn contradictions(&self, key: Key, ops: &[Operation<'_>]) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for (offset, values) in self.by_offset.iter().filter(|(_, values)| values.len() > 1) {
            let (all, mut events) = evidence(values, ops);
            let mut explanation = format!("Offset {offset} of {key} holds {all}.");
            if let Some((why, poll)) = self.proof(values, ops) {
                explanation += &why;
                events.push(poll);
            }
            found.push(Anomaly::new("inconsistent offset", key, explanation, events));
        }

        // A message that was sent twice may be there twice.
        for (value, message) in
            self.messages.iter().filter(|(_, message)| message.offsets.len() > message.senders.len().max(1))
        {
            let (all, events) = evidence(&message.offsets, ops);
            found.push(Anomaly::new(
                "duplicate",
                key,
                format!("{value} is in {key} at the offsets {all}."),
                events,
            ));
        }
        found
    }

    /// Says why the offset of a message counts if only a send of unknown outcome shows it, and returns the
    /// poll that proves it.
    fn proof(&self, values: &[(Value, usize)], ops: &[Operation<'_>]) -> Option<(String, usize)> {
        let mut unpolled = values
            .iter()
            .filter(|(value, _)| self.messages.get(value).is_some_and(|message| message.polled_by.is_none()));
        let (value, poll) = unpolled.find_map(|(value, by)| Some((value, ops[*by].proved_by?)))?;
        let why = format!(
            " The transaction that sent {value} has committed, because another of its messages was polled."
        );
        Some((why, ops[poll].op.invoked))
    }

    /// Finds messages that were polled although no send can have taken effect.
    pub fn unwritten(&self, key: Key, ops: &[Operation<'_>]) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for (value, message) in self.messages.iter().filter(|(_, message)| message.senders.is_empty()) {
            match (message.failed, message.polled_by, message.read_by) {
                (None, Some(poller), _) => {
                    let explanation = format!("{value} was polled from {key}, but never sent.");
                    found.push(Anomaly::new("unsent message", key, explanation, [ops[poller].op.invoked]));
                }
                (Some(sender), _, Some(reader)) => {
                    let hint = ops[sender].failure_hint();
                    let explanation = format!(
                        "{value} was polled from {key}, although sending it had certainly failed.{hint}"
                    );
                    let events = [ops[sender].op.invoked, ops[reader].op.invoked];
                    found.push(Anomaly::new("aborted read", key, explanation, events));
                }
                _ => {}
            }
        }
        found
    }
}

/// Returns messages or offsets as text, and the invocations of the operations that show them.
fn evidence<T: Copy + Ord + ToString>(shown: &[(T, usize)], ops: &[Operation<'_>]) -> (String, Vec<usize>) {
    let mut shown = shown.to_vec();
    shown.sort_unstable();
    let names: Vec<String> = shown.iter().map(|(what, _)| what.to_string()).collect();
    (names.join(" and "), shown.iter().map(|(_, by)| ops[*by].op.invoked).collect())
}

/// The offsets of each log that a consumer has passed without receiving their messages.
pub(super) struct Passed {
    /// Sorted by their starts. Each range has the farthest end so far, so that one search finds an offset.
    ranges: Vec<Range<LogOffset>>,
}

/// An offset in one log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LogOffset {
    key: Key,
    offset: u64,
}

impl Passed {
    pub fn new(ranges: Vec<(Key, Range<u64>)>) -> Passed {
        let mut ranges: Vec<Range<LogOffset>> = ranges
            .into_iter()
            .map(|(key, range)| LogOffset { key, offset: range.start }..LogOffset { key, offset: range.end })
            .collect();
        ranges.sort_unstable_by_key(|range| (range.start, range.end));
        for index in 1..ranges.len() {
            ranges[index].end = ranges[index].end.max(ranges[index - 1].end);
        }
        Passed { ranges }
    }

    fn contains(&self, offset: LogOffset) -> bool {
        let before = &self.ranges[..self.ranges.partition_point(|range| range.start <= offset)];
        before.last().is_some_and(|range| offset < range.end)
    }
}

/// Finds the committed messages that no successful poll returned, although one returned a higher offset.
pub(super) fn losses(ops: &[Operation<'_>], logs: &Logs, passed: &Passed) -> Vec<Anomaly> {
    let hiding = ops.iter().position(Operation::may_hide_messages);
    let mut found = Vec::new();
    for (&key, log) in logs {
        let Some((highest, _)) = log.reached.last_key_value() else { continue };
        for (value, message) in log.messages.iter().filter(|(_, message)| !message.is_received()) {
            let Some(sender) = message.committed_by(ops) else { continue };
            let Some(offset) = message.lowest_offset() else { continue };
            let Some(reached) = log.first_poll_beyond(offset) else { continue };

            // A consumer that crashed may have committed its offsets, so that the next one began behind the
            // message.
            let may_be_taken =
                [hiding, message.taken_by].into_iter().flatten().any(|by| ops[by].op.invoked < reached);
            if may_be_taken && !passed.contains(LogOffset { key, offset }) {
                continue;
            }

            let sender = &ops[sender].op;
            let how = if sender.outcome.is_ok() { "acknowledged" } else { "committed" };
            let polled =
                if message.polled_by.is_some() { "polled by no successful call" } else { "never polled" };
            let explanation = format!(
                "The message {value}, {how} at offset {offset} of {key}, was {polled}, although polls \
                 reached offset {highest}."
            );
            let poll = message.polled_by.map(|by| ops[by].op.invoked);
            let events = poll.into_iter().chain([sender.invoked, reached]);
            found.push(Anomaly::new("lost write", key, explanation, events));
        }
    }
    found
}
