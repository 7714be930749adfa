//! Packs operations and messages into columns of numbers, which a browser reads without parsing.
//!
//! A column is an array of little-endian `u32`, with one number for each operation or message. Times are
//! counted in *ticks*, whose length is chosen so that the whole [`Window`] fits into 32 bits. A start time is
//! stored as the difference to the previous one. The layout must match the code in `page.js`.

use crate::store::observations::Message;
use checkers::{Anomaly, Report};
use history::wording::shortened;
use history::{EventNumber, History, MessageKind, NodeId, Op, Outcome, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, Write};
use std::ops::Range;

/// The largest numbers of operations and messages on a page.
const MAX_OPERATIONS: usize = 2_000_000;
const MAX_MESSAGES: usize = 300_000;
/// The largest number of characters of a call or result.
const MAX_CHARACTERS: usize = 300;
/// Stands for a missing number.
const NONE: u32 = u32::MAX;

/// The part of a history that the report page shows: all of it, unless there are too many operations.
#[derive(Debug)]
pub struct Window {
    /// The operations, by their position.
    operations: Range<usize>,
    /// The time at which the shown part begins, in nanoseconds since the start of the run.
    pub begin: Time,
    /// The time at which the shown part ends, in nanoseconds since the start of the run.
    pub end: Time,
    /// The length of a tick in nanoseconds. Ticks are the unit of all times and durations in the packed
    /// columns.
    pub tick: u64,
    /// Whether the history has no times. Then `begin` and `end` are numbers of events instead.
    pub is_timeless: bool,
    /// A remark for the reader of the page, if it does not show the whole history.
    pub note: Option<String>,
}

/// The operations of a history and the messages between nodes, packed as columns of numbers for the report
/// page.
#[derive(Debug, Default)]
pub struct Columns {
    /// The columns of operations:
    ///
    /// * the ticks since the previous operation began;
    /// * the duration in ticks;
    /// * the process;
    /// * the number of the invocation event;
    /// * the number of the completion event;
    /// * the key;
    /// * `node << 2 | status`, where the status is 0 for ok, 1 for fail and 2 for unknown.
    operations: [Vec<u32>; 7],
    /// The columns of messages: the ticks since the previous message was sent, the duration, and `sender |
    /// receiver << 8 | kind << 16`.
    messages: [Vec<u32>; 3],
    /// Per operation: process, node, call and result.
    text: String,
    /// For each event of an anomaly, the index of its operation in the columns.
    indexes: BTreeMap<usize, u32>,
    /// The numbers of the packed messages among all messages.
    pub shown_messages: Range<usize>,
    /// The number of the message at the time of the first anomaly.
    pub message_at_anomaly: usize,
    /// The names of the kinds of messages. Messages refer to them by index.
    pub kinds: Vec<String>,
    /// The nodes that occur in the operations and messages.
    pub nodes: BTreeSet<NodeId>,
}

impl Window {
    /// Selects the whole history. If it has more than 2,000,000 operations, selects that many around the
    /// first anomaly in `reports`.
    pub fn of(history: &History, reports: &[Report]) -> Window {
        let count = history.ops().len();
        let first =
            reports.iter().flat_map(|report| &report.anomalies).find_map(|found| found.events.first());
        let mut operations = 0..count;
        if count > MAX_OPERATIONS {
            let index = first.map_or(0, |event| operations_before(history, *event));
            let begin = index.saturating_sub(MAX_OPERATIONS / 2).min(count - MAX_OPERATIONS);
            operations = begin..begin + MAX_OPERATIONS;
        }

        let mut begin = Time::ZERO;
        let mut note = None;
        if operations.len() < count {
            begin = invocation_time(history, operations.start).unwrap_or(Time::ZERO);
            let from = operations.start + 1;
            let to = operations.end;
            note = Some(format!("The timeline shows the operations {from} to {to} of {count}."));
        }
        let last = history.entries().last().map_or(Time::ZERO, |entry| entry.time);
        let end = invocation_time(history, operations.end).unwrap_or(last).max(begin);

        // The longest time must fit into a `u32`. A tick is a nanosecond if that is possible, and a
        // microsecond for up to 71 minutes. Beyond that, it is as long as necessary.
        let length = end.0 - begin.0;
        let tick = if length < u64::from(NONE) { 1 } else { (length / u64::from(NONE - 1) + 1).max(1_000) };
        // A format without times uses the numbers of its events as nanoseconds, so its history is this short.
        let is_timeless = length <= 2 * history.len() as u64;
        Window { operations, begin, end, tick, is_timeless, note }
    }

    /// Returns the number of ticks between two times, as a column can hold it.
    fn ticks(&self, from: Time, to: Time) -> u32 {
        let ticks = (to.0 / self.tick).saturating_sub(from.0 / self.tick);
        u32::try_from(ticks).unwrap_or(NONE - 1).min(NONE - 1)
    }
}

/// Returns when the operation with this index was invoked.
fn invocation_time(history: &History, index: usize) -> Option<Time> {
    let op = history.nth_op(index)?;
    Some(history.entries().get(op.invoked)?.time)
}

/// Returns the number of an event, as a column can hold it.
fn event_number(event: usize) -> u32 {
    u32::try_from(EventNumber(event).number()).unwrap_or(NONE)
}

/// Returns the number of operations that were invoked before this event.
fn operations_before(history: &History, event: usize) -> usize {
    let mut low = 0;
    let mut high = history.ops().len();
    while low < high {
        let middle = (low + high) / 2;
        match history.nth_op(middle) {
            Some(op) if op.invoked < event => low = middle + 1,
            _ => high = middle,
        }
    }
    low
}

impl Columns {
    /// Packs the operations in `window`, and at most 300,000 of the messages: those nearest to the first
    /// anomaly in `reports`.
    pub fn new(history: &History, window: &Window, reports: &[Report], messages: &[Message]) -> Columns {
        let mut named: Vec<usize> = reports
            .iter()
            .flat_map(|report| &report.anomalies)
            .flat_map(|anomaly| anomaly.events.iter().copied())
            .collect();
        named.sort_unstable();
        named.dedup();

        let mut columns = Columns::default();
        let mut before = window.begin;
        for index in window.operations.clone() {
            let Some(op) = history.nth_op(index) else { break };
            for event in [Some(op.invoked), op.completed].into_iter().flatten() {
                if named.binary_search(&event).is_ok() {
                    columns.indexes.insert(event, (index - window.operations.start) as u32);
                }
            }
            before = columns.add(history, &op, window, before);
        }
        let first = named.first().and_then(|event| history.entries().get(*event)).map(|entry| entry.time);
        columns.add_messages(messages, window, first);
        columns
    }

    /// Adds an operation, and returns when it began. `before` is when the previous one began.
    fn add(&mut self, history: &History, op: &Op<'_>, window: &Window, before: Time) -> Time {
        let entries = history.entries();
        let begin = entries[op.invoked].time;
        let status = match op.outcome {
            Outcome::Ok(_) => 0,
            Outcome::Fail(_) => 1,
            Outcome::Unknown(_) => 2,
        };
        let row = [
            window.ticks(before, begin),
            op.completed.map_or(NONE, |event| window.ticks(begin, entries[event].time)),
            op.process.0,
            event_number(op.invoked),
            op.completed.map_or(NONE, event_number),
            op.call.key().map_or(NONE, |key| u32::try_from(key.0).unwrap_or(NONE)),
            u32::from(op.node.0) << 2 | status,
        ];
        for (column, value) in self.operations.iter_mut().zip(row) {
            column.push(value);
        }

        // The node 0 stands for an operation without a node.
        if op.node != NodeId(0) {
            self.nodes.insert(op.node);
        }
        let node = if op.node == NodeId(0) { String::new() } else { op.node.to_string() };
        let call = one_line(&op.call.to_string());
        let result = one_line(&op.outcome.to_string());
        let _ = writeln!(self.text, "{}\t{node}\t{call}\t{result}", one_line(&op.process.to_string()));
        begin
    }

    /// Adds the messages that are nearest to the time of the `first` anomaly.
    fn add_messages(&mut self, messages: &[Message], window: &Window, first: Option<Time>) {
        let near = first.map_or(0, |time| messages.partition_point(|(sent, ..)| *sent < time));
        let begin = near.saturating_sub(MAX_MESSAGES / 2).min(messages.len().saturating_sub(MAX_MESSAGES));
        self.shown_messages = begin..messages.len().min(begin + MAX_MESSAGES);
        self.message_at_anomaly = near;

        let mut kinds: Vec<MessageKind> = Vec::new();
        let mut before = window.begin.0 / window.tick;
        for (sent, arrives, from, to, kind) in messages.iter().skip(begin).take(MAX_MESSAGES) {
            let number = kinds.iter().position(|known| known == kind).unwrap_or(kinds.len());
            if number == kinds.len() {
                kinds.push(*kind);
            }
            let at = sent.0 / window.tick;
            let took = arrives.map_or(NONE, |time| (time.0 / window.tick).saturating_sub(at) as u32);
            let route = u32::from(from.0) | u32::from(to.0) << 8 | (number as u32) << 16;
            let row = [at.saturating_sub(before) as u32, took, route];
            for (column, value) in self.messages.iter_mut().zip(row) {
                column.push(value);
            }
            before = at.max(before);
            self.nodes.extend([from, to]);
        }
        self.kinds = kinds.iter().map(MessageKind::to_string).collect();
    }

    /// Returns the number of packed operations.
    pub fn operations(&self) -> usize {
        self.operations[0].len()
    }

    /// Returns the number of packed messages.
    pub fn messages(&self) -> usize {
        self.messages[0].len()
    }

    /// Returns the indexes of the anomaly's operations in the columns, ascending.
    pub fn indexes_of(&self, anomaly: &Anomaly) -> Vec<u32> {
        let mut indexes: Vec<u32> =
            anomaly.events.iter().filter_map(|event| self.indexes.get(event)).copied().collect();
        indexes.sort_unstable();
        indexes.dedup();
        indexes
    }

    /// Returns the operations that the anomaly refers to, as far as the page shows them.
    pub fn ops_of<'h>(&self, anomaly: &Anomaly, history: &'h History, window: &Window) -> Vec<Op<'h>> {
        let indexes = self.indexes_of(anomaly).into_iter();
        indexes.filter_map(|index| history.nth_op(window.operations.start + index as usize)).collect()
    }

    /// Writes the columns to `to` as the script of the page reads them, and then a line of text for each
    /// operation.
    ///
    /// # Errors
    /// Those of `to`.
    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        for column in self.operations.iter().chain(&self.messages) {
            let bytes: Vec<u8> = column.iter().flat_map(|value| value.to_le_bytes()).collect();
            to.write_all(&bytes)?;
        }
        to.write_all(&crate::spec::secrets::known().masked_bytes(self.text.as_bytes()))
    }
}

/// Returns the beginning of the text, with spaces instead of line breaks and tabs.
fn one_line(text: &str) -> String {
    shortened(text, MAX_CHARACTERS).replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, Event, Key, ProcessId};
    use std::time::Duration;

    #[test]
    fn times_of_a_run_of_many_hours_fit_into_the_columns() {
        let mut history = History::new();
        let late = Time::from_secs(100_000);
        let call = Call::Read { key: Key(0) };
        history.push(late, Event::Invoke { process: ProcessId(0), node: NodeId(1), call }).unwrap();
        let kind: MessageKind = "append".parse().unwrap();
        let messages = [(late, None, NodeId(1), NodeId(2), kind)];
        let window = Window::of(&history, &[]);
        let columns = Columns::new(&history, &window, &[], &messages);
        for ticks in [columns.operations[0][0], columns.messages[0][0]] {
            let time = Time(u64::from(ticks) * window.tick);
            assert!(late.since(time) < Duration::from_millis(1), "{time} instead of {late}");
        }
    }
}
