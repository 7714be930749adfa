//! Linearizable reads without log entries: ReadIndex (thesis 6.4).
//!
//! A leader may serve a read from its local state if it was still leader at some moment after the read
//! arrived, and if the state includes everything that was committed before that moment. So it notes its
//! commit index when the read arrives, and waits until a majority has replied to a heartbeat round that
//! started later and until the noted index is applied. This does not depend on clocks.
//!
//! A new leader cannot determine the commit index before it has committed an entry of its own term, but its
//! log holds all committed entries, before the first entry of its term. So a read waits at least for that
//! first entry.
//!
//! All reads that arrive during one round share the next.
//!
//! With leases (thesis 6.4.1), a node that replies to a heartbeat votes for no other node for an election
//! timeout. So the leader may serve reads alone for almost that time from the start of a confirmed round. The
//! planted bug `lease-reads` uses leases although the protocol claims to tolerate any clock.

use super::role::RoleState;
use super::{Output, Raft};
use crate::{Bug, Effect, RequestId};
use history::{Call, FailReason, Outcome, Time};
use std::collections::VecDeque;

/// The reads to which a leader has not replied yet.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The number of the latest heartbeat round. Every append carries it, and every reply repeats it.
    pub(super) round: u64,
    /// The latest heartbeat round to which a majority has replied.
    pub(super) confirmed: u64,
    /// The waiting reads, in order of arrival, so that their rounds and indexes never decrease.
    pub(super) waiting: VecDeque<Read>,
}

/// A waiting read.
#[derive(Debug)]
pub(super) struct Read {
    id: RequestId,
    call: Call,
    /// The first round that started after the read arrived.
    round: u64,
    /// The index that must be applied first.
    index: u64,
}

impl Raft {
    /// Handles a read at the leader.
    pub(super) fn read(&mut self, now: Time, id: RequestId, call: Call, out: &mut Output) {
        // Planted bug transactions-read-alone: a transaction that only reads is answered without a heartbeat
        // round.
        let alone = self.has(Bug::TransactionsReadAlone) && matches!(call, Call::Txn { .. });
        if alone || self.has(Bug::ReadsWithoutQuorum) || self.holds_lease(now) {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
            return;
        }
        let skip_check = self.has(Bug::ReadsBeforeFirstCommit);
        let RoleState::Leader(leader) = &mut self.role else { return };
        let index = if skip_check { self.commit } else { self.commit.max(leader.first) };
        let reads = &mut leader.reads;
        reads.waiting.push_back(Read { id, call, round: reads.round + 1, index });
        if reads.confirmed == reads.round {
            self.begin_round(out);
        }
    }

    /// Whether a leader serves reads under a lease.
    pub(super) fn uses_leases(&self) -> bool {
        self.options.variant.lease_reads || self.has(Bug::LeaseReads)
    }

    /// Whether the leader's lease is valid by its own clock.
    fn holds_lease(&self, now: Time) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        self.uses_leases() && now < leader.lease && self.commit >= leader.first
    }

    /// Whether this node must ignore vote requests, because a leader may have a lease.
    pub(super) fn protects_lease(&self, now: Time) -> bool {
        let has_granted = self.options.variant.lease_reads && now < self.lease_granted;
        has_granted || (self.uses_leases() && self.has_live_leader(now))
    }

    /// Starts a heartbeat round.
    pub(super) fn begin_round(&mut self, out: &mut Output) {
        let mut append_header = self.append_header();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.reads.round += 1;
        append_header.round = leader.reads.round;
        for follower in &mut leader.followers {
            let message = follower.heartbeat(&self.log, append_header);
            out.push(Effect::Send { to: follower.node, message });
        }
        self.confirm_rounds(out);
    }

    /// Updates the confirmed round after a reply: serves the reads that waited for it, and starts the next
    /// round if more reads are waiting.
    pub(super) fn confirm_rounds(&mut self, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let confirmed = leader.confirmed();
        if confirmed <= leader.reads.confirmed {
            return;
        }
        leader.reads.confirmed = confirmed;
        while let Some(&(round, started)) = leader.round_starts.front()
            && round <= confirmed
        {
            leader.round_starts.pop_front();
            leader.lease = started + self.options.variant.lease(self.options.timing.election);
        }
        self.serve_reads(out);
        let RoleState::Leader(leader) = &self.role else { return };
        let reads = &leader.reads;
        let next = reads.waiting.back().is_some_and(|read| read.round > reads.round);
        if next && reads.confirmed == reads.round {
            self.begin_round(out);
        }
    }

    /// Replies to the reads that need not wait any more: a majority has replied to their heartbeat round, and
    /// their index is applied.
    pub(super) fn serve_reads(&mut self, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Reads { confirmed, waiting, .. } = &mut leader.reads;
        while waiting.front().is_some_and(|read| read.round <= *confirmed && read.index <= self.applied)
            && let Some(Read { id, call, .. }) = waiting.pop_front()
        {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
        }
    }
}

impl Reads {
    /// Fails all waiting reads when the leader is deposed. They had no effect, so *fail* is certain.
    pub(super) fn refuse(&mut self, refusal: &FailReason, out: &mut Output) {
        for read in self.waiting.drain(..) {
            out.push(Effect::Reply { id: read.id, outcome: Outcome::Fail(refusal.clone()) });
        }
    }
}
