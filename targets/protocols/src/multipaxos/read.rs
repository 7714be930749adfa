//! Linearizable reads without slots, confirmed by a quorum.
//!
//! A leader may serve a read from its local state if that includes everything that was chosen before the read
//! arrived. Commands chosen under lower ballots are not beyond the barrier, the last slot for which phase 1
//! found a command, because a majority reported its accepted commands. Commands that this leader has chosen
//! *and announced* are applied. And no higher ballot can have chosen anything yet if a majority replies, to a
//! heartbeat sent after the read arrived, that it has promised none: any higher ballot needs a promise from
//! one of these nodes first. So a read waits for such a heartbeat round, and until the state includes the
//! barrier. This does not depend on clocks.
//!
//! The alternative, a slot for every read, is simpler but needs a disk write for every read.
//!
//! With master leases (*Paxos Made Live*, §5.2), a node that replies to a heartbeat promises no other ballot
//! for an election timeout. So the leader may serve reads alone for almost that time from the start of a
//! confirmed round. That is safe only if the drift of clocks is bounded.
//!
//! All reads that arrive during one round share the next.

use super::message::Message;
use super::role::RoleState;
use super::{MultiPaxos, Output};
use crate::paxos::Ballot;
use crate::{Bug, Effect, RequestId};
use history::{Call, FailReason, NodeId, Outcome, Time};
use std::collections::VecDeque;

/// The reads to which a leader has not replied yet.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The number of the latest heartbeat round.
    pub(super) round: u64,
    /// The latest round to which a majority has replied.
    confirmed: u64,
    /// The waiting reads, in order of arrival, so that their rounds and slots never decrease.
    pub(super) waiting: VecDeque<Read>,
    /// The end of the lease, by the leader's clock.
    lease: Time,
    /// The rounds that no quorum has confirmed yet, each with the end of the lease that it would give.
    pub(super) requested_leases: VecDeque<(u64, Time)>,
}

/// A waiting read.
#[derive(Debug)]
pub(super) struct Read {
    id: RequestId,
    call: Call,
    /// The first round that started after the read arrived.
    round: u64,
    /// The slot that must be applied first.
    slot: u64,
}

impl MultiPaxos {
    /// Handles a read at the leader.
    pub(super) fn read(&mut self, now: Time, id: RequestId, call: Call, out: &mut Output) {
        // Planted bug reads-alone: it replies without confirming its leadership.
        if self.has(Bug::ReadsAlone) || self.holds_lease(now) {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
            return;
        }
        let known = self.prefix();
        let no_barrier = self.has(Bug::ReadsBeforeBarrier);
        let RoleState::Leader(leader) = &mut self.role else { return };
        // Planted bug reads-before-barrier: it does not wait for commands that earlier leaders may have
        // chosen.
        let slot = if no_barrier { known } else { known.max(leader.barrier) };
        let reads = &mut leader.reads;
        reads.waiting.push_back(Read { id, call, round: reads.round + 1, slot });
        if reads.confirmed == reads.round {
            self.begin_round(out);
        }
    }

    /// Whether the leader's lease is valid by its own clock, and its state includes the barrier.
    fn holds_lease(&self, now: Time) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        now < leader.reads.lease && self.prefix() >= leader.barrier
    }

    /// Whether this node must ignore requests for promises, because a leader may have a lease.
    pub(super) fn protects_lease(&self, now: Time) -> bool {
        self.options.variant.lease_reads && (now < self.lease_granted || self.has_live_leader(now))
    }

    /// Starts a heartbeat round.
    pub(super) fn begin_round(&mut self, out: &mut Output) {
        let chosen = self.prefix();
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.reads.round += 1;
        let message = Message::Heartbeat { ballot: leader.ballot, chosen, round: leader.reads.round };
        self.broadcast(&message, out);
        self.confirm_rounds(out);
    }

    /// Handles the reply to a heartbeat: `from` has promised no higher ballot.
    pub(super) fn handle_heartbeat_reply(
        &mut self,
        now: Time,
        (from, ballot): (NodeId, Ballot),
        round: u64,
        out: &mut Output,
    ) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.ballot != ballot {
            return;
        }
        let Some(peer) = leader.record_reply(from, now) else { return };
        peer.round = peer.round.max(round);
        self.confirm_rounds(out);
        self.transfer_leadership(now, out);
    }

    /// Updates the confirmed round after a reply: serves the reads that waited for it, and starts the next
    /// round if more reads are waiting.
    fn confirm_rounds(&mut self, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let confirmed = leader.confirmed();
        if confirmed <= leader.reads.confirmed {
            return;
        }
        leader.reads.confirmed = confirmed;
        while let Some(&(round, lease)) = leader.reads.requested_leases.front()
            && round <= confirmed
        {
            leader.reads.requested_leases.pop_front();
            leader.reads.lease = lease;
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
    /// their slot is applied.
    pub(super) fn serve_reads(&mut self, out: &mut Output) {
        let applied = self.prefix();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Reads { confirmed, waiting, .. } = &mut leader.reads;
        while waiting.front().is_some_and(|read| read.round <= *confirmed && read.slot <= applied)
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
