//! Log replication (§5.3).

use super::log::{Command, LogEntry, LogPosition};
use super::message::Message;
use super::progress::{AppendHeader, Source};
use super::record::Record;
use super::role::{Following, RoleState};
use super::{Output, Raft};
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl Raft {
    /// Appends an entry to the leader's log and returns its index.
    pub(super) fn propose(&mut self, entry: LogEntry, out: &mut Output) -> u64 {
        let index = self.log.append(entry);
        self.publish(index, out);
        index
    }

    /// Replicates and persists the leader's newest entry. It may be sent to followers before it is durable
    /// here (thesis 10.2.1); the leader counts itself only when its message to itself arrives, after the
    /// Persist.
    pub(super) fn publish(&mut self, index: u64, out: &mut Output) {
        self.replicate(out);
        if let Some(entry) = self.log.get(index) {
            // Planted bug no-op-not-persisted: it does not write the no-op entry with which its term begins.
            let skips = self.has(Bug::NoOpNotPersisted) && entry.command == Command::NoOp;
            if !skips {
                out.push(Effect::Persist(Record::Append { index, entry: entry.clone() }));
            }
        }
        self.request_persisted(out);
    }

    /// Requests a message when the log, as it is now, is durable. Only one such message is in flight at a
    /// time: later entries share the next one.
    pub(super) fn request_persisted(&mut self, out: &mut Output) {
        let term = self.term;
        let index = self.log.last_index();
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.persisting <= leader.persisted && index > leader.persisted {
            leader.persisting = index;
            out.push(Effect::Send { to: self.me, message: Message::Persisted { term, index } });
        }
    }

    /// Handles the message that the leader's own log is durable up to `index`.
    pub(super) fn handle_persisted(&mut self, now: Time, index: u64, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if index > leader.persisted {
            leader.persisted = index;
            self.advance_commit(now, out);
            self.request_persisted(out);
            self.transfer_leadership(out);
        }
    }

    /// Sends each follower the entries that it may be sent now.
    pub(super) fn replicate(&mut self, out: &mut Output) {
        let append_header = self.append_header();
        let chunk = self.options.compaction.chunk.max(1);
        let encoded_snapshot = self.encoded_snapshot.as_ref();
        let source = Source { log: &self.log, encoded_snapshot, chunk, bug: self.options.bug };
        if let RoleState::Leader(leader) = &mut self.role {
            leader.replicate(&source, append_header, out);
        }
    }

    /// Returns the fields that all appends of this leader share.
    pub(super) fn append_header(&self) -> AppendHeader {
        let round = if let RoleState::Leader(leader) = &self.role { leader.reads.round } else { 0 };
        AppendHeader { term: self.term, commit: self.commit, round }
    }

    /// Handles entries or a heartbeat from the leader of this term.
    pub(super) fn handle_append(&mut self, now: Time, from: NodeId, append: Append, out: &mut Output) {
        // Planted bug late-step-down: it ignores other leaders.
        if self.has(Bug::LateStepDown) && matches!(self.role, RoleState::Leader(_)) {
            return;
        }
        self.follow(now, from, out);
        let Append { previous, entries, commit, round } = append.after(self.log.base());
        let term = self.term;
        if !self.holds(previous) {
            let conflict = self.conflict(previous.index);
            let message = Message::Reject { term, rejected: previous.index, conflict, round };
            out.push(Effect::Send { to: from, message });
            return;
        }
        let matched = previous.index + entries.len() as u64;
        for (index, entry) in (previous.index + 1..).zip(entries) {
            self.store_entry(index, entry, out);
        }
        // Planted bug late-append-truncates: it removes all entries after those of the append, conflicting or
        // not.
        if self.has(Bug::LateAppendTruncates) && matched < self.log.last_index() {
            self.log.truncate(matched + 1);
            self.write_log(Record::Truncate { from: matched + 1 }, out);
        }
        // Planted bug commit-beyond-match: it also commits entries that were not compared with the leader's.
        let compared = if self.has(Bug::CommitBeyondMatch) { self.log.last_index() } else { matched };
        self.commit_up_to(now, commit.min(compared), out);
        // Planted bug ack-claims-whole-log: it also acknowledges entries that were not compared with the
        // leader's.
        let matched = if self.has(Bug::AckClaimsWholeLog) { self.log.last_index() } else { matched };
        out.push(Effect::Send { to: from, message: Message::Ack { term, matched, round } });
    }

    /// Follows `from` as the leader of this term.
    pub(super) fn follow(&mut self, now: Time, from: NodeId, out: &mut Output) {
        self.step_down(now, out);
        self.role = RoleState::Follower(Some(Following { leader: from, last_contact: now }));
        self.deadline = now + self.election_timeout;
        self.lease_granted = now + self.options.timing.election;
    }

    /// Whether the log has an entry with this term and index.
    fn holds(&self, position: LogPosition) -> bool {
        let term = self.log.term_at(position.index);
        // Planted bug no-log-matching-check: it accepts an entry of any term.
        term == Some(position.term) || (term.is_some() && self.has(Bug::NoLogMatchingCheck))
    }

    /// Returns where the leader should probe next after a mismatch at `index`: at the first entry of the
    /// conflicting term (§5.3, the last paragraphs).
    fn conflict(&self, index: u64) -> LogPosition {
        match self.log.term_at(index) {
            Some(term) => LogPosition { term, index: self.log.first_since(term) },
            None => LogPosition { term: 0, index: self.log.last_index() + 1 },
        }
    }

    /// Stores an entry from the leader. An entry that is already in the log is skipped, so that a late or
    /// duplicated append never truncates newer entries.
    fn store_entry(&mut self, index: u64, entry: LogEntry, out: &mut Output) {
        match self.log.term_at(index) {
            Some(term) if term == entry.term => return,
            // Planted bug no-truncation: it keeps its own conflicting entries.
            Some(_) if self.has(Bug::NoTruncation) => return,
            Some(_) => {
                // Planted bug members-not-rolled-back: it continues to use the truncated configuration.
                if self.has(Bug::MembersNotRolledBack) && self.log.members().0 >= index {
                    self.truncated_members = Some(self.log.members().1.clone());
                }
                self.log.truncate(index);
                // Planted bug truncation-not-persisted: the removed entries stay on disk.
                if !self.has(Bug::TruncationNotPersisted) {
                    self.write_log(Record::Truncate { from: index }, out);
                }
            }
            None => {}
        }
        self.log.append(entry.clone());
        self.write_log(Record::Append { index, entry }, out);
    }

    /// Persists a change of a follower's log.
    fn write_log(&mut self, record: Record, out: &mut Output) {
        match self.options.bug {
            // Planted bug log-not-persisted: it persists nothing.
            Some(Bug::LogNotPersisted) => {}
            // Planted bug ack-before-persist: the record is written with the next input.
            Some(Bug::AckBeforePersist) => self.delayed_records.push(record),
            _ => out.push(Effect::Persist(record)),
        }
    }

    /// Handles an acknowledgement: a follower's log matches up to `matched`.
    pub(super) fn handle_ack(&mut self, now: Time, from: NodeId, matched: u64, round: u64, out: &mut Output) {
        let any_reply = self.has(Bug::LateReplyConfirmsRead);
        let RoleState::Leader(leader) = &mut self.role else { return };
        // Planted bug late-reply-confirms-read: a reply to an earlier heartbeat counts for the latest round.
        let round = if any_reply { leader.reads.round } else { round };
        let Some(follower) = leader.follower(from) else { return };
        follower.record_reply(round, now);
        if follower.accept(matched) {
            self.advance_commit(now, out);
        }
        self.promote(now, from, out);
        self.replicate(out);
        self.confirm_rounds(out);
        self.transfer_leadership(out);
    }

    /// Handles a rejection: a follower's log does not match at the probed position.
    pub(super) fn handle_reject(
        &mut self,
        now: Time,
        from: NodeId,
        (rejected, conflict): (u64, LogPosition),
        round: u64,
        out: &mut Output,
    ) {
        // Planted bug long-conflict-stays: it looks for a match only among the last 50 entries.
        if self.has(Bug::LongConflictStays) && conflict.term > 0 && rejected > conflict.index + 50 {
            return;
        }
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(follower) = leader.follower(from) else { return };
        follower.record_reply(round, now);
        follower.reject(rejected, conflict, &self.log);
        self.replicate(out);
        self.confirm_rounds(out);
    }

    /// Sends heartbeats. A leader that has received no replies from a majority within an election timeout
    /// steps down instead, so that its clients try another node (check-quorum, thesis 6.2).
    pub(super) fn send_heartbeats(&mut self, now: Time, out: &mut Output) {
        let timing = self.options.timing;
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.next_heartbeat = now + timing.heartbeat;
        leader.transfer_requested = false;
        // Planted bug reads-without-quorum, late-step-down: it does not check its quorum.
        let never_checks = matches!(self.options.bug, Some(Bug::ReadsWithoutQuorum | Bug::LateStepDown));
        if self.options.variant.check_quorum && !never_checks && !leader.has_quorum(now - timing.election) {
            self.step_down(now, out);
            return;
        }
        leader.held_back = leader.held_back.saturating_sub(1);
        self.begin_round(out);
        // A follower that replies to this round elects no other leader for an election timeout.
        if self.uses_leases()
            && let RoleState::Leader(leader) = &mut self.role
        {
            leader.round_starts.push_back((leader.reads.round, now));
        }
        self.replicate(out);
        self.successor.take_if(|(_, deadline)| now >= *deadline);
        self.transfer_leadership(out);
        self.step_down_without_successor(now, out);
    }
}

/// The contents of a [`Message::Append`] of this node's term.
pub(super) struct Append {
    pub(super) previous: LogPosition,
    pub(super) entries: Vec<LogEntry>,
    pub(super) commit: u64,
    pub(super) round: u64,
}

impl Append {
    /// Removes the entries up to `base`, which a snapshot replaces. They are committed, so they match the
    /// leader's.
    fn after(mut self, base: LogPosition) -> Append {
        if self.previous.index < base.index {
            let known = (base.index - self.previous.index).min(self.entries.len() as u64);
            self.entries.drain(..known as usize);
            self.previous = base;
        }
        self
    }
}
