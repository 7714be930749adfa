//! Replication to a single follower.

use super::log::Log;
use super::message::Message;
use super::snapshot::EncodedSnapshot;
use crate::Bug;
use crate::raft::log::LogPosition;
use history::{NodeId, Time};
use std::collections::VecDeque;
use std::sync::Arc;

/// The leader's view of a follower.
///
/// At first the leader *probes* for the position up to which the logs match, with one append at a time. Then
/// it sends entries without waiting for replies (thesis 10.2.1), with a limited number of appends in flight;
/// further entries are collected into one larger append. A rejection means that a message was lost: the
/// leader probes again from the last index that is known to match. If the leader's log no longer has the
/// entry that the follower needs, the leader first sends a snapshot, one chunk at a time.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) node: NodeId,
    /// Whether it is a voter.
    pub(super) votes: bool,
    /// The last index when the node was added: a learner must have at least this entry to become a voter.
    pub(super) catch_up_index: u64,
    /// The follower's log matches and is durable up to this index.
    pub(super) matched: u64,
    /// The index of the next entry to send.
    pub(super) next: u64,
    pub(super) mode: SendMode,
    /// The last index of each append in flight.
    in_flight: VecDeque<u64>,
    /// The latest heartbeat round to which it has replied.
    pub(super) round: u64,
    /// When its last reply arrived.
    pub(super) last_contact: Time,
}

/// How entries are sent to a follower.
#[derive(Debug)]
pub(super) enum SendMode {
    /// The leader searches for the position up to which the logs match. It sends one append at a time, and no
    /// other while it is `awaiting_reply`.
    Probe { awaiting_reply: bool },
    /// The logs match, so the leader sends further appends without waiting for replies.
    Replicate,
    /// The leader's log no longer has the entries that the follower needs, so the leader first sends this
    /// snapshot.
    Install {
        encoded_snapshot: Arc<EncodedSnapshot>,
        /// The number of bytes that have arrived.
        received_bytes: u64,
        /// Whether a chunk is in flight.
        awaiting_reply: bool,
    },
}

/// The leader's data from which appends and snapshot chunks are built.
#[derive(Debug)]
pub(super) struct Source<'a> {
    pub(super) log: &'a Log,
    pub(super) encoded_snapshot: Option<&'a Arc<EncodedSnapshot>>,
    /// The size of a snapshot chunk.
    pub(super) chunk: usize,
    pub(super) bug: Option<Bug>,
}

/// The fields that are the same in all appends, whatever the follower.
#[derive(Debug, Clone, Copy)]
pub(super) struct AppendHeader {
    pub(super) term: u64,
    pub(super) commit: u64,
    pub(super) round: u64,
}

impl Progress {
    /// The maximum number of appends in flight to a follower.
    const WINDOW: usize = 8;
    /// The maximum number of entries in an append. An entry takes at most about 50 bytes, so this limits the
    /// size, too.
    const BATCH: u64 = 256;

    /// Creates the state of a new follower, where the leader's log ends at `last`.
    pub(super) fn new(node: NodeId, last: u64, now: Time) -> Progress {
        Progress {
            node,
            votes: false,
            catch_up_index: last,
            matched: 0,
            next: last + 1,
            mode: SendMode::Probe { awaiting_reply: false },
            in_flight: VecDeque::new(),
            round: 0,
            last_contact: now,
        }
    }

    /// Returns the next append, with entries up to `end`, or the next snapshot chunk, if there is one that
    /// may be sent now.
    pub(super) fn next_message(
        &mut self,
        source: &Source<'_>,
        end: u64,
        append_header: AppendHeader,
    ) -> Option<Message> {
        let log = source.log;
        if self.next <= log.base().index && !matches!(self.mode, SendMode::Install { .. }) {
            // Planted bug snapshot-edge-missed: it takes the last entry of the snapshot for one of the log.
            if source.bug == Some(Bug::SnapshotEdgeMissed) && self.next == log.base().index {
                return None;
            }
            let encoded_snapshot = Arc::clone(source.encoded_snapshot?);
            self.in_flight.clear();
            self.mode = SendMode::Install { encoded_snapshot, received_bytes: 0, awaiting_reply: false };
        }
        let open = match &mut self.mode {
            SendMode::Probe { awaiting_reply } => !*awaiting_reply,
            SendMode::Replicate => self.in_flight.len() < Self::WINDOW,
            SendMode::Install { awaiting_reply: true, .. } => false,
            SendMode::Install { encoded_snapshot, received_bytes, awaiting_reply } => {
                *awaiting_reply = true;
                return Some(encoded_snapshot.chunk(*received_bytes, source.chunk, append_header));
            }
        };
        if !open || self.next > end {
            return None;
        }
        let previous = log.position(self.next - 1);
        let entries = log.slice(self.next, end.min(self.next + Self::BATCH - 1)).to_vec();
        match &mut self.mode {
            SendMode::Probe { awaiting_reply } => *awaiting_reply = true,
            SendMode::Replicate => {
                self.next += entries.len() as u64;
                self.in_flight.push_back(self.next - 1);
            }
            SendMode::Install { .. } => {}
        }
        let AppendHeader { term, commit, round } = append_header;
        Some(Message::Append { term, previous, entries, commit, round })
    }

    /// Returns a heartbeat. It checks the position before the next entry, so that a lost append is detected.
    /// While probing it serves as a probe, and during a snapshot transfer the next missing chunk is sent
    /// again.
    pub(super) fn heartbeat(&mut self, log: &Log, append_header: AppendHeader) -> Message {
        match &mut self.mode {
            SendMode::Probe { awaiting_reply } => *awaiting_reply = true,
            SendMode::Install { awaiting_reply, .. } => *awaiting_reply = false,
            SendMode::Replicate => {}
        }
        let AppendHeader { term, commit, round } = append_header;
        let previous = log.position((self.next - 1).max(log.base().index));
        Message::Append { term, previous, entries: Vec::new(), commit, round }
    }

    /// Handles the report that `bytes` of the snapshot that ends at `last` have arrived.
    pub(super) fn received(&mut self, last: LogPosition, bytes: u64) {
        if let SendMode::Install { encoded_snapshot, received_bytes, awaiting_reply } = &mut self.mode
            && encoded_snapshot.last == last
            && (bytes > *received_bytes || bytes == 0)
        {
            // Zero bytes: the follower has started again, so the transfer does, too.
            *received_bytes = bytes;
            *awaiting_reply = false;
        }
    }

    /// Whether a learner has the entries that existed when it was added, and lacks no more than one append
    /// can carry. The log ends at `last` (thesis 4.2.1).
    pub(super) fn has_caught_up(&self, last: u64) -> bool {
        self.matched >= self.catch_up_index.max(1) && self.matched + Self::BATCH > last
    }

    /// Records a reply to heartbeat round `round`.
    pub(super) fn record_reply(&mut self, round: u64, now: Time) {
        self.round = self.round.max(round);
        self.last_contact = self.last_contact.max(now);
    }

    /// Records that the log matches up to `matched`. Returns whether that is further than before.
    pub(super) fn accept(&mut self, matched: u64) -> bool {
        let is_new = matched > self.matched;
        self.matched = self.matched.max(matched);
        while self.in_flight.front().is_some_and(|&last| last <= self.matched) {
            self.in_flight.pop_front();
        }
        match &self.mode {
            SendMode::Replicate => self.next = self.next.max(self.matched + 1),
            // A late reply to an earlier append.
            SendMode::Install { encoded_snapshot, .. } if self.matched < encoded_snapshot.last.index => {}
            SendMode::Probe { .. } | SendMode::Install { .. } => {
                self.mode = SendMode::Replicate;
                self.next = self.matched + 1;
            }
        }
        is_new
    }

    /// Handles a rejection: looks for a matching position, one term at a time (§5.3, the last paragraphs).
    /// Rejections of outdated probes are ignored. So are those of a position that the follower has
    /// acknowledged before: they mean that it has lost durable data, and retrying at once would only flood
    /// the network.
    pub(super) fn reject(&mut self, rejected: u64, conflict: LogPosition, log: &Log) {
        match self.mode {
            SendMode::Replicate if rejected > self.matched => {
                self.in_flight.clear();
                self.next = self.matched + 1;
                self.mode = SendMode::Probe { awaiting_reply: false };
            }
            SendMode::Probe { .. } if rejected > self.matched && rejected + 1 == self.next => {
                // If the leader has entries of the conflicting term, the last of them may match; otherwise no
                // entry of that term does.
                let past = log.first_since(conflict.term + 1);
                let shares = conflict.term > 0 && log.term_at(past - 1) == Some(conflict.term);
                let next = if shares { past } else { conflict.index };
                self.next = next.clamp(self.matched + 1, rejected);
                self.mode = SendMode::Probe { awaiting_reply: false };
            }
            SendMode::Replicate | SendMode::Probe { .. } | SendMode::Install { .. } => {}
        }
    }
}
