//! # Log compaction by snapshots (§7; thesis, chapter 5)
//!
//! Each time a node has applied a multiple of [`crate::Compaction::every`] entries, it takes a **snapshot**:
//! its state, the position of the last applied entry, and the configuration there. All nodes take their own
//! snapshots, of committed entries only and at the same indexes, so that snapshots of the same index can be
//! compared. The entries that the snapshot replaces are removed from the log, except the last few, so that a
//! follower that is only a little behind can still be sent entries. An [`Effect::Rewrite`] atomically
//! replaces everything on disk by term and vote, the snapshot and the rest of the log.
//!
//! If a leader no longer has the entry that a follower needs, it sends its snapshot in **chunks**, each after
//! the previous one was acknowledged; a heartbeat repeats a lost one. If the leader takes a newer snapshot
//! meanwhile, it still finishes sending the old one; otherwise a transfer might never end. A new leader
//! starts again from the first chunk, because chunks of different leaders cannot be combined.
//!
//! The follower replaces its log by the snapshot, unless its log contains the snapshot's last position: then
//! the entries after it match and stay (§7, figure 13). It ignores snapshots of entries that it has already
//! applied, so that a late message never reverts its state. As for entries, it acknowledges the snapshot once
//! it is durable.

use super::log::LogPosition;
use super::members::Members;
use super::message::Message;
use super::progress::AppendHeader;
use super::record::Record;
use super::role::RoleState;
use super::{Output, Raft};
use crate::{Bug, Effect, Store, wire};
use history::{NodeId, Time};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A snapshot of the replicated state, which replaces the entries at the beginning of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The position of the last entry that the snapshot includes.
    pub last: LogPosition,
    /// The configuration at the position `last`, with the index of the configuration's entry.
    pub members: (u64, Members),
    /// The state after applying the entry at `last`.
    pub store: Store,
}

/// A snapshot, encoded for sending. The state of a layer above Raft follows it.
#[derive(Debug)]
pub(super) struct EncodedSnapshot {
    pub(super) last: LogPosition,
    pub(super) bytes: Vec<u8>,
}

impl EncodedSnapshot {
    pub(super) fn new(snapshot: &Snapshot, opaque_state: &[u8]) -> Arc<EncodedSnapshot> {
        let mut bytes = wire::encode(snapshot);
        bytes.extend_from_slice(opaque_state);
        Arc::new(EncodedSnapshot { last: snapshot.last, bytes })
    }

    /// Returns the message with the chunk that begins at `offset` and has at most `size` bytes.
    pub(super) fn chunk(&self, offset: u64, size: usize, append_header: AppendHeader) -> Message {
        let begin = (offset as usize).min(self.bytes.len());
        let end = (begin + size).min(self.bytes.len());
        let AppendHeader { term, round, .. } = append_header;
        let data = self.bytes[begin..end].to_vec();
        let done = end == self.bytes.len();
        Message::Install { term, last: self.last, offset, data, done, round }
    }
}

/// The chunks of a snapshot received so far.
#[derive(Debug)]
pub(super) struct Incoming {
    from: NodeId,
    term: u64,
    last: LogPosition,
    bytes: Vec<u8>,
}

impl Incoming {
    /// Whether these chunks belong to the snapshot up to `last` that this leader sends in this term.
    fn is_of(&self, from: NodeId, term: u64, last: LogPosition) -> bool {
        self.from == from && self.term == term && self.last == last
    }
}

/// The contents of a [`Message::Install`] of this node's term.
pub(super) struct SnapshotChunk {
    pub(super) last: LogPosition,
    pub(super) offset: u64,
    pub(super) data: Vec<u8>,
    pub(super) done: bool,
    pub(super) round: u64,
}

impl Raft {
    /// Whether a snapshot is due after this number of applied entries.
    pub(super) fn is_snapshot_due(&self, applied: u64) -> bool {
        applied.is_multiple_of(self.options.compaction.every.max(1)) && !self.skips_records()
    }

    /// With these bugs some records are never written, and a rewrite would write them.
    fn skips_records(&self) -> bool {
        matches!(self.options.bug, Some(Bug::LogNotPersisted | Bug::TermNotPersisted | Bug::VoteNotPersisted))
    }

    /// Replaces all applied entries by a snapshot, as an administrator has requested.
    pub(super) fn compact_all(&mut self, out: &mut Output) {
        if self.applied > self.log.base().index && !self.skips_records() {
            let snapshot = self.take_snapshot(self.store.clone());
            self.log.compact(self.applied);
            self.keep_snapshot(snapshot, out);
        }
    }

    /// Creates a snapshot of `store`, which includes all applied entries.
    pub(super) fn take_snapshot(&self, store: Store) -> Snapshot {
        let (at, members) = self.log.members_at(self.applied);
        let store = store.for_snapshot(self.options.bug);
        Snapshot { last: self.log.position(self.applied), members: (at, members.clone()), store }
    }

    /// Replaces the beginning of the log by this snapshot.
    pub(super) fn compact(&mut self, snapshot: Snapshot, out: &mut Output) {
        let keep = self.options.compaction.keep.min(self.options.compaction.every.saturating_sub(1));
        self.log.compact(snapshot.last.index.saturating_sub(keep).max(self.log.base().index));
        self.keep_snapshot(snapshot, out);
    }

    /// Stores the snapshot and rewrites the disk with it, term and vote, and the rest of the log.
    fn keep_snapshot(&mut self, snapshot: Snapshot, out: &mut Output) {
        self.encoded_snapshot = Some(EncodedSnapshot::new(&snapshot, &self.opaque_state));
        out.push(Effect::Rewrite(self.records_with(Some(snapshot))));
        self.delayed_records.clear();
    }

    /// Returns records that give the node's durable state: term and vote, its snapshot, and its log.
    fn records_with(&self, snapshot: Option<Snapshot>) -> Vec<Record> {
        let base = self.log.base();
        // Planted bug snapshot-forgets-term: it stores the term of its last entry.
        let forgets = self.has(Bug::SnapshotForgetsTerm);
        let (term, vote) = if forgets { (self.log.last().term, None) } else { (self.term, self.vote) };
        let mut records = vec![Record::TermAndVote { term, vote }];
        if let Some(snapshot) = snapshot {
            let (at, members) = self.log.members_at(base.index);
            records.push(Record::Snapshot {
                snapshot: Box::new(snapshot),
                base,
                members: (at, members.clone()),
            });
        }
        if !self.opaque_state.is_empty() {
            records.push(Record::OpaqueState(self.opaque_state.clone()));
        }
        let entries = self.log.slice(base.index + 1, self.log.last_index()).iter().cloned();
        records.extend((base.index + 1..).zip(entries).map(|(index, entry)| Record::Append { index, entry }));
        records
    }

    /// Returns records that can replace all that this node has written.
    pub(crate) fn records(&self) -> Vec<Record> {
        let decoded =
            self.encoded_snapshot.as_ref().and_then(|encoded| wire::decode_first(&encoded.bytes).ok());
        self.records_with(decoded.map(|(snapshot, _)| snapshot))
    }

    /// Takes a snapshot for a layer above Raft, whose state after all applied entries is `state`.
    pub(crate) fn snapshot_opaque(&mut self, state: Vec<u8>, out: &mut Output) {
        self.opaque_state = state;
        self.compact(self.take_snapshot(self.store.clone()), out);
    }

    /// Returns the index of the latest snapshot, and the state of a layer above Raft there.
    pub(crate) fn opaque_snapshot(&self) -> (u64, &[u8]) {
        (self.encoded_snapshot.as_ref().map_or(0, |encoded| encoded.last.index), &self.opaque_state)
    }

    /// Handles a snapshot chunk from the leader of this term.
    pub(super) fn handle_install(&mut self, now: Time, from: NodeId, chunk: SnapshotChunk, out: &mut Output) {
        // Planted bug late-step-down: it ignores other leaders.
        if self.has(Bug::LateStepDown) && matches!(self.role, RoleState::Leader(_)) {
            return;
        }
        self.follow(now, from, out);
        let SnapshotChunk { last, offset, data, done, round } = chunk;
        let term = self.term;
        // Planted bug snapshot-sets-back: it accepts snapshots that are older than its state.
        if last.index <= self.commit && !self.has(Bug::SnapshotSetsBack) {
            out.push(Effect::Send { to: from, message: Message::Ack { term, matched: last.index, round } });
            return;
        }
        if offset == 0 && !self.incoming.as_ref().is_some_and(|incoming| incoming.is_of(from, term, last)) {
            self.incoming = Some(Incoming { from, term, last, bytes: Vec::new() });
        }
        let Some(incoming) = self.incoming.as_mut().filter(|incoming| incoming.is_of(from, term, last))
        else {
            out.push(Effect::Send { to: from, message: Message::Received { term, last, bytes: 0, round } });
            return;
        };
        let next = offset == incoming.bytes.len() as u64;
        if next {
            incoming.bytes.extend_from_slice(&data);
        }
        if next && done {
            let whole = self.incoming.take().map(|incoming| incoming.bytes).unwrap_or_default();
            // Chunks from a leader of the current term always decode; if not, they are requested again.
            if let Ok((snapshot, opaque_state)) = wire::decode_first::<Snapshot>(&whole) {
                self.opaque_state = opaque_state.to_vec();
                self.install(snapshot, out);
                out.push(Effect::Send {
                    to: from,
                    message: Message::Ack { term, matched: last.index, round },
                });
            }
            return;
        }
        let bytes = incoming.bytes.len() as u64;
        out.push(Effect::Send { to: from, message: Message::Received { term, last, bytes, round } });
    }

    /// Installs a snapshot. The entries after it are kept only if the log matches at the snapshot's end.
    fn install(&mut self, snapshot: Snapshot, out: &mut Output) {
        let Snapshot { last, members, store } = snapshot.clone();
        // Planted bug snapshot-sets-back: the newer entries are removed.
        let reverts = last.index <= self.commit;
        // Planted bug snapshot-keeps-conflicts: it keeps the entries after the snapshot even if they
        // conflict.
        let kept = self.has(Bug::SnapshotKeepsConflicts) && self.log.last_index() > last.index;
        if (self.log.term_at(last.index) == Some(last.term) && !reverts) || kept {
            self.log.compact(last.index);
        } else {
            // Planted bug snapshot-forgets-members: it keeps its previous configuration.
            let members = if self.has(Bug::SnapshotForgetsMembers) { self.known_members() } else { members };
            self.log.replace(last, members);
        }
        self.store = store.with_bug(self.options.bug);
        self.commit = last.index;
        self.applied = last.index;
        // Planted bug snapshot-not-persisted: the snapshot is only in memory.
        if self.has(Bug::SnapshotNotPersisted) {
            self.encoded_snapshot = Some(EncodedSnapshot::new(&snapshot, &self.opaque_state));
        } else {
            self.keep_snapshot(snapshot, out);
        }
    }

    fn known_members(&self) -> (u64, Members) {
        let (at, members) = self.log.members();
        (at, members.clone())
    }

    /// Handles a follower's report of how much of a snapshot has arrived.
    pub(super) fn handle_received(
        &mut self,
        now: Time,
        from: NodeId,
        (last, bytes): (LogPosition, u64),
        round: u64,
        out: &mut Output,
    ) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(follower) = leader.follower(from) else { return };
        follower.record_reply(round, now);
        follower.received(last, bytes);
        self.replicate(out);
        self.confirm_rounds(out);
    }
}
