//! Finds the rows of a diagram in the bytes that any servers have sent and written.
//!
//! [`traffic`] prepares the recording, [`values`] follows the values that the anomaly's operations write, and
//! [`text`] makes bytes readable. [`decisions`] finds the votes and the end of a transaction. The diagram has
//! the first message with such a value on each link, the messages that follow it between the two nodes, and
//! the first write of the value on each node. An operation without a value that can be followed gets the
//! first messages of its node, and an exit the last ones.
//!
//! A *piece* is what a node has sent or written at once, and the *trail* of a value lists the pieces with it.

mod decisions;
mod text;
mod traffic;
mod values;

pub use text::readable;
pub use traffic::Traffic;

use super::subject::{Served, Subject, written_values};
use super::{CLIENTS, Row, RowKind, rows};
use crate::report::course::Sources;
use checkers::Anomaly;
use cluster::{Activity, Traced};
use history::wording::shortened;
use history::{CallKind, Event, Op, Time};
use linux::virtual_time::MAX_RECORDED;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;
use traffic::{Medium, Piece};
use values::{CLOCK_ERROR, Encoding, Occurrence, Trail, Write};

/// The largest number of values that are followed.
const MAX_VALUES: usize = 4;
/// The largest number of characters that are quoted from a piece.
const LONGEST: usize = 80;
/// How long the next message is looked for on the same connection, and on any other.
const SLOWEST_REPLY: Duration = Duration::from_millis(200);
const SLOWEST_REACTION: Duration = Duration::from_millis(5);
/// A message that is under way for longer than this is delayed by a fault.
const USUAL_LATENCY: Duration = Duration::from_millis(1);
/// How many messages are shown of an operation without a value, and how many messages and writes before an
/// exit.
const FEW: usize = 4;
/// How many messages are shown of a write without a value, if their protocol is known.
const MAX_REQUESTS: usize = 12;

/// Returns whether an anomaly has operations or an exit, and so something to look for in the bytes of nodes.
pub fn is_about_nodes(anomaly: &Anomaly, sources: Sources<'_>) -> bool {
    exit_of(anomaly, sources).is_some() || !sources.ops_of(&anomaly.events).is_empty()
}

/// Returns the row of the exit with which an anomaly ends.
fn exit_of(anomaly: &Anomaly, sources: Sources<'_>) -> Option<Row> {
    let last = sources.history.entries().get(*anomaly.events.last()?)?;
    let Event::Died { node, how } = &last.event else { return None };
    let how = shortened(how.lines().next().unwrap_or_default(), LONGEST);
    Some(Row::new(last.time, RowKind::Down, vec![node.to_string()], format!("EXITS: {how}")))
}

/// Corrects the nodes of the operations. The history has the node that a client has tried first, but a client
/// may go on to the leader.
pub fn follow_redirects(subject: &mut Subject<'_>, traffic: &Traffic) {
    for served in &mut subject.ops {
        if served.op.outcome.is_ok()
            && let Some(answer) = answer_to(&served.period, traffic)
        {
            served.node.clone_from(&answer.node);
        }
    }
    subject.nodes = subject.ops.iter().map(|served| served.node.clone()).collect();
}

/// Returns the last message that has reached the clients as an operation with this period completed; `None`
/// if there is none, or several nodes have sent one.
fn answer_to<'t>(period: &RangeInclusive<Time>, traffic: &'t Traffic) -> Option<&'t Piece> {
    let completion = *period.end() - CLOCK_ERROR..=*period.end() + CLOCK_ERROR;
    let mut answers = Vec::new();
    for (_, piece) in traffic.between(*period.start(), *period.end()) {
        if let Some(message) = piece.message()
            && message.to == CLIENTS
            && message.arrives.is_some_and(|time| completion.contains(&time))
        {
            answers.push(piece);
        }
    }
    let last = *answers.last()?;
    if answers.iter().all(|other| other.node == last.node) { Some(last) } else { None }
}

/// Returns the rows of the nodes, and what they leave out.
pub fn rows(subject: &Subject<'_>, traffic: &Traffic, sources: Sources<'_>) -> (Vec<Row>, Vec<String>) {
    let full_at = traffic.full_at.filter(|time| *time <= subject.end);
    let mut drawing =
        Drawing { subject, traffic, texts: BTreeMap::new(), notes: Vec::new(), has_decisions: false };
    let mut omitted = Vec::new();
    let all: Vec<Write> = sources.history.ops().flat_map(|op| writes_of(&op, sources)).collect();

    let mut followed = BTreeSet::new();
    for served in &subject.ops {
        let mut is_found = false;
        let mut carriers = Vec::new();
        for write in writes_of(&served.op, sources) {
            if followed.len() == MAX_VALUES || !followed.insert(write.value) {
                continue;
            }
            let trail = values::follow(write, &all, traffic, subject.end);
            is_found |= !trail.occurrences.is_empty();
            drawing.add_trail(write, &trail);
            carriers.extend(trail.occurrences.iter().map(|occurrence| occurrence.piece));
            let value = write.value;
            if trail.occurrences.is_empty() {
                omitted.push(format!("the way of {value}, which was not found in the bytes of any node"));
            } else if !trail.is_confirmed {
                omitted.push(format!(
                    "whether {value} matches by chance or is also elsewhere, as no other writes confirm it"
                ));
            } else if full_at.is_none() {
                drawing.add_losses(write, &trail);
            }
        }
        if served.op.call.kind() == CallKind::Txn {
            drawing.add_decisions(served, &carriers, sources);
        }
        // What a node sends for a read says little beside the way of a write.
        if !is_found && !(served.op.call.kind() == CallKind::Txn && drawing.has_decisions) {
            drawing.add_first_messages(served);
        }
        if full_at.is_none() {
            drawing.add_isolation(served);
        }
    }
    if let Some(exit) = exit_of(subject.anomaly, sources) {
        drawing.add_exit(exit);
    }
    if let Some(time) = full_at {
        let limit = MAX_RECORDED >> 20;
        omitted.push(format!("the bytes after {time}, when the recording reached its limit of {limit} MiB"));
    }
    (drawing.finish(), omitted)
}

fn writes_of(op: &Op<'_>, sources: Sources<'_>) -> Vec<Write> {
    let (invoked, completed) = sources.period(op).into_inner();
    let is_ok = op.outcome.is_ok();
    let kind = op.call.kind();
    written_values(op.call)
        .into_iter()
        .map(|value| Write { value, invoked, completed, is_ok, kind })
        .collect()
}

/// A diagram in the making.
struct Drawing<'d> {
    subject: &'d Subject<'d>,
    traffic: &'d Traffic,
    /// The texts of the chosen pieces, by their indexes.
    texts: BTreeMap<usize, String>,
    /// The rows that stand for no piece.
    notes: Vec<Row>,
    /// Whether it has a message that prepares or ends a transaction.
    has_decisions: bool,
}

impl Drawing<'_> {
    /// Chooses the pieces with a value, without retries: on each link the first that was lost and the first
    /// that arrived, and on each node the first write and the first synced write.
    fn add_trail(&mut self, write: Write, trail: &Trail) {
        let mut seen = BTreeSet::new();
        for occurrence in &trail.occurrences {
            let piece = &self.traffic.pieces[occurrence.piece];
            let (receiver, has_succeeded) = match &piece.medium {
                Medium::Message(message) => (Some(&message.to), message.arrives.is_some()),
                Medium::File(file) => (None, file.synced.is_some()),
            };
            if seen.contains(&(&piece.node, receiver, true))
                || !seen.insert((&piece.node, receiver, has_succeeded))
            {
                continue;
            }
            self.texts.insert(occurrence.piece, with_value(piece, occurrence, write, trail.is_confirmed));
            if receiver.is_some() {
                self.add_replies(occurrence.piece, trail);
            }
        }
    }

    /// Chooses the messages that prepare, commit and roll back a transaction, and their replies. `carriers`
    /// are the pieces with its values.
    fn add_decisions(&mut self, served: &Served<'_>, carriers: &[usize], sources: Sources<'_>) {
        let pieces = &self.traffic.pieces;
        let no_trail = Trail { occurrences: Vec::new(), is_confirmed: false };
        for index in decisions::of(served, carriers, self.traffic, self.subject.end) {
            self.has_decisions = true;
            self.texts.insert(index, content(&pieces[index]));
            if let Some(line) = decisions::reason(&pieces[index], sources) {
                let text = format!("logs “{}”", shortened(&line.text, 2 * LONGEST));
                self.notes.push(Row::new(line.time, RowKind::Note, vec![pieces[index].node.clone()], text));
            }
            if let Some(reply) = self.next_message_back(index, &no_trail) {
                self.texts.entry(reply).or_insert_with(|| as_next(&pieces[reply]));
            }
        }
    }

    /// Chooses the message with which the receiver of a piece reacts, and the reaction to that if it has
    /// text.
    fn add_replies(&mut self, index: usize, trail: &Trail) {
        let pieces = &self.traffic.pieces;
        let Some(reply) = self.next_message_back(index, trail) else { return };
        self.texts.entry(reply).or_insert_with(|| as_next(&pieces[reply]));
        if let Some(next) = self.next_message_back(reply, trail)
            && !text::beginning(&pieces[next].bytes).is_empty()
        {
            self.texts.entry(next).or_insert_with(|| as_next(&pieces[next]));
        }
    }

    /// Returns the first message in the other direction after a message has arrived: on the same connection
    /// if there is one, and otherwise one that leaves at once, or as soon as the value is synced.
    fn next_message_back(&self, index: usize, trail: &Trail) -> Option<usize> {
        let piece = &self.traffic.pieces[index];
        let message = piece.message()?;
        let arrival = message.arrives?;
        let until = self.subject.end.min(arrival + SLOWEST_REPLY);
        let mut back = Vec::new();
        for (index, other) in self.traffic.between(arrival, until) {
            if let Some(reply) = other.message()
                && other.node == message.to
                && reply.to == piece.node
            {
                back.push((index, other.time, reply.flow.map(|flow| flow.connection)));
            }
        }

        let stored = trail.occurrences.iter().map(|occurrence| &self.traffic.pieces[occurrence.piece]);
        let synced =
            stored.filter(|stored| stored.node == message.to).find_map(|stored| stored.file()?.synced);
        let latest = synced.unwrap_or(arrival).max(arrival) + SLOWEST_REACTION;
        let connection = message.flow.map(|flow| flow.connection);
        let on_same = back.iter().find(|(_, _, other)| *other == connection);
        on_same.or(back.first().filter(|(_, time, _)| *time <= latest)).map(|(index, ..)| *index)
    }

    /// Notes the nodes that have removed their last file with a value, and those that it has not reached.
    fn add_losses(&mut self, Write { value, .. }: Write, trail: &Trail) {
        let end = self.subject.end;
        let mut reached = BTreeSet::new();
        let mut last_removed = BTreeMap::new();
        for piece in trail.occurrences.iter().map(|occurrence| &self.traffic.pieces[occurrence.piece]) {
            reached.insert(&piece.node);
            match &piece.medium {
                Medium::Message(message) if message.arrives.is_some_and(|time| time <= end) => {
                    reached.insert(&message.to);
                }
                Medium::Message(_) => {}
                Medium::File(file) => {
                    let removal = (file.removed.unwrap_or(Time::NEVER), &file.name);
                    let last = last_removed.entry(&piece.node).or_insert(removal);
                    *last = removal.max(*last);
                }
            }
        }

        for (node, (time, name)) in last_removed.into_iter().filter(|(_, (time, _))| *time <= end) {
            let text = format!("deletes or truncates {name}, its last file in which {value} was found");
            self.notes.push(Row::new(time, RowKind::Note, vec![node.clone()], text));
        }
        let missed: Vec<&str> =
            self.subject.nodes.iter().filter(|node| !reached.contains(node)).map(String::as_str).collect();
        if !missed.is_empty() {
            let text =
                format!("so far, no message in which {value} was found has reached {}", missed.join(", "));
            self.notes.push(Row::new(end, RowKind::Note, Vec::new(), text));
        }
    }

    /// Returns the messages that the node of an operation has sent to other nodes during it.
    fn sent_during(&self, Served { node, period, .. }: &Served<'_>) -> Vec<usize> {
        let during = self.traffic.between(*period.start(), *period.end());
        let sent = during
            .filter(|(_, piece)| piece.node == *node && piece.message().is_some() && !piece.is_of_clients());
        sent.map(|(index, _)| index).collect()
    }

    fn add_first_messages(&mut self, served: &Served<'_>) {
        let no_trail = Trail { occurrences: Vec::new(), is_confirmed: false };
        let mut sent = self.sent_during(served);
        let has_names = sent.iter().all(|index| {
            self.traffic.pieces[*index].message().is_some_and(|message| message.request.is_some())
        });
        sent.truncate(if has_names && !served.op.call.is_read() { MAX_REQUESTS } else { FEW });
        for index in sent {
            let text = format!("meanwhile: {}", content(&self.traffic.pieces[index]));
            self.texts.entry(index).or_insert(text);
            self.add_replies(index, &no_trail);
        }
    }

    /// Notes if a node has answered an operation although no other node can have learnt of it, and which
    /// delayed messages had not reached the node by then.
    fn add_isolation(&mut self, served: &Served<'_>) {
        let Served { op, node, period } = served;
        let Some(answer) = answer_to(period, self.traffic) else { return };
        if !op.outcome.is_ok() || answer.node != *node {
            return;
        }

        let sent =
            self.sent_during(served).into_iter().filter_map(|index| self.traffic.pieces[index].message());
        if sent.filter_map(|message| message.arrives).any(|arrival| arrival <= answer.time) {
            return;
        }
        let mut text =
            format!("answers {} on its own, before any message from it reaches another node", op.process);
        let delayed = self.traffic.between(Time::ZERO, answer.time - USUAL_LATENCY).find(|(_, piece)| {
            let message = piece.message().filter(|message| message.to == *node && piece.node != CLIENTS);
            message.is_some_and(|message| message.arrives > Some(answer.time))
        });
        if let Some((_, piece)) = delayed {
            text += &format!("; a message of {} from {} is still on its way to it", piece.node, piece.time);
        }
        self.notes.push(Row::new(answer.time, RowKind::Note, vec![node.clone()], text));
    }

    /// Adds the row of an exit, and chooses the last messages and writes of its node.
    fn add_exit(&mut self, exit: Row) {
        let mut messages = Vec::new();
        let mut writes = Vec::new();
        for (index, piece) in self.traffic.between(Time::ZERO, exit.time) {
            let is_own = exit.nodes.contains(&piece.node);
            match piece.message() {
                Some(message)
                    if is_own
                        || message.arrives.is_some_and(|time| time <= exit.time)
                            && exit.nodes.contains(&message.to) =>
                {
                    messages.push(index);
                }
                None if is_own => writes.push(index),
                _ => {}
            }
        }
        for index in messages.into_iter().rev().take(FEW).chain(writes.into_iter().rev().take(FEW)) {
            self.texts.entry(index).or_insert_with(|| content(&self.traffic.pieces[index]));
        }
        self.notes.push(exit);
    }

    fn finish(self) -> Vec<Row> {
        let Drawing { subject, traffic, texts, notes, .. } = self;
        let mut chosen = Vec::new();
        for (index, text) in texts {
            let Piece { time, node, medium, .. } = &traffic.pieces[index];
            let activity = match medium {
                Medium::Message(message) => {
                    Activity::Sent { to: message.to.clone(), arrives: message.arrives }
                }
                Medium::File(file) => {
                    Activity::Wrote { synced: file.synced.filter(|time| *time <= subject.end) }
                }
            };
            chosen
                .extend(rows::of_entry(&Traced { time: *time, node: node.clone(), activity, text }, subject));
        }
        chosen.extend(notes);
        chosen
    }
}

/// Describes a piece by the value in it.
fn with_value(
    piece: &Piece,
    occurrence: &Occurrence,
    Write { value, .. }: Write,
    is_confirmed: bool,
) -> String {
    let binary = format!("‹{value}›");
    let shown = if occurrence.encoding == Encoding::Decimal { None } else { Some(binary.as_str()) };
    let quoted = text::around(&piece.bytes, &occurrence.bytes, shown);
    let doubt = if is_confirmed { "" } else { "possibly " };
    let what = if quoted == binary { "binary data".to_owned() } else { format!("“{quoted}”") };
    format!("{doubt}value {value} in {}", named(piece, what))
}

fn as_next(piece: &Piece) -> String {
    format!("next message: {}", content(piece))
}

/// Describes a piece by its beginning.
fn content(piece: &Piece) -> String {
    let quoted = text::beginning(&piece.bytes);
    named(
        piece,
        if quoted.is_empty() {
            format!("{} bytes", piece.bytes.len())
        } else {
            format!("“{}”", shortened(quoted, LONGEST))
        },
    )
}

/// Adds the name of its file or its request to the description of a piece.
fn named(piece: &Piece, what: String) -> String {
    let message = match &piece.medium {
        Medium::File(file) => return format!("{what} (file {})", shortened(&file.name, LONGEST / 2)),
        Medium::Message(message) => message,
    };
    match &message.request {
        Some(request) if message.flow.is_some_and(|flow| !flow.is_of_caller) => {
            format!("reply to {}: {what}", shortened(request, LONGEST / 2))
        }
        Some(request) if !what.contains(&request.to_string()) => {
            format!("{}: {what}", shortened(request, LONGEST / 2))
        }
        _ => what,
    }
}
