//! Phase 2: the leader proposes commands and a majority accepts them (PMS §2.2 and §3; PMMC calls phase 2 of
//! one slot a *commander*).
//!
//! A client's request takes the next free slot at once, without waiting for earlier slots to be chosen. When
//! a few batches are in flight, further requests are collected and proposed together as soon as one of them
//! is done. Proposals that a node has not accepted are sent to it again with the heartbeat after the next.

use super::leader::{Leader, Proposal};
use super::message::{Command, Message};
use super::role::RoleState;
use super::{MultiPaxos, Output};
use crate::paxos::{Ballot, Tally};
use crate::{Bug, ClockReading, Effect, RequestId};
use history::{Call, CallId, NodeId, Outcome, Reply, Time};

impl MultiPaxos {
    /// Handles a write at the leader.
    pub(super) fn write(
        &mut self,
        now: Time,
        id: RequestId,
        (call_id, call): (CallId, Call),
        out: &mut Output,
    ) {
        // Planted bug answered-early: it replies as soon as the command is proposed.
        if self.has(Bug::AnsweredEarly) && has_empty_reply(&call) {
            out.push(Effect::Reply { id, outcome: Outcome::Ok(Reply::Done) });
            return self.propose(vec![(Command::Call { call_id, call, at: None }, None)], out);
        }
        if let RoleState::Leader(leader) = &mut self.role {
            let at = ClockReading::of(&call, leader.ballot.number(), now);
            leader.queue.push_back((id, Command::Call { call_id, call, at }));
            self.propose_queued(out);
        }
    }

    /// Proposes the collected requests, unless too many batches are in flight.
    fn propose_queued(&mut self, out: &mut Output) {
        let known = self.prefix();
        let RoleState::Leader(leader) = &mut self.role else { return };
        while leader.in_flight.front().is_some_and(|last| *last <= known) {
            leader.in_flight.pop_front();
        }
        if leader.queue.is_empty() || leader.in_flight.len() >= Leader::WINDOW {
            return;
        }
        let batch: Vec<_> = leader.queue.drain(..).map(|(id, command)| (command, Some(id))).collect();
        self.propose(batch, out);
    }

    /// Proposes commands for the next free slots (phase 2a), each with the client's request to reply to, if
    /// there is one. They are sent before they are durable on the leader's own disk; the leader counts itself
    /// only afterwards.
    pub(super) fn propose(&mut self, batch: Vec<(Command, Option<RequestId>)>, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let ballot = leader.ballot;
        let mut entries = Vec::with_capacity(batch.len());
        for (command, client) in batch {
            let slot = leader.next;
            leader.next += 1;
            entries.push((slot, command.clone()));
            let proposal = Proposal { command, accepted: Tally::default(), client, fresh: true };
            leader.proposals.insert(slot, proposal);
        }
        let Some((last, _)) = entries.last() else { return };
        leader.in_flight.push_back(*last);
        for entries in entries.chunks(Self::MAX_SLOTS as usize) {
            let entries = entries.to_vec();
            self.broadcast(&Message::Accept { ballot, entries, chosen: self.prefix() }, out);
        }
        self.accept(self.me, ballot, entries, out);
    }

    /// Handles an acceptance (phase 2b) by `from` for these slots.
    pub(super) fn count_accepted(
        &mut self,
        now: Time,
        (from, ballot): (NodeId, Ballot),
        slots: &[u64],
        out: &mut Output,
    ) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.ballot != ballot {
            return;
        }
        leader.record_reply(from, now);
        for slot in slots {
            if let Some(proposal) = leader.proposals.get_mut(slot) {
                proposal.accepted.add(from);
            }
        }
        self.make_progress(now, out);
    }

    /// Chooses the proposals that a majority has accepted, in the order of their slots.
    pub(super) fn choose_accepted(&mut self, out: &mut Output) {
        loop {
            let next = self.prefix() + 1;
            let RoleState::Leader(leader) = &self.role else { return };
            let Some(proposal) = leader.proposals.get(&next) else { return };
            if proposal.accepted.count() < leader.quorum {
                return;
            }
            self.choose(proposal.command.clone(), out);
        }
    }

    /// Does what may have become possible: chooses slots, proposes requests, serves reads, transfers
    /// leadership.
    pub(super) fn make_progress(&mut self, now: Time, out: &mut Output) {
        self.choose_accepted(out);
        self.propose_queued(out);
        self.serve_reads(out);
        self.transfer_leadership(now, out);
    }

    /// Sends heartbeats. A leader that has received no replies from a majority within an election timeout
    /// steps down instead, so that its clients try another node.
    pub(super) fn send_heartbeats(&mut self, now: Time, out: &mut Output) {
        let timing = self.options.timing;
        // Planted bug reads-alone: it does not check its quorum.
        let never_checks = self.has(Bug::ReadsAlone);
        let RoleState::Leader(leader) = &mut self.role else { return };
        leader.next_heartbeat = now + timing.heartbeat;
        leader.transfer_requested = false;
        if self.options.variant.check_quorum && !never_checks && !leader.has_quorum(now - timing.election) {
            return self.step_down(now, out);
        }
        if self.options.variant.lease_reads {
            let lease = now + self.options.variant.lease(timing.election);
            leader.reads.requested_leases.push_back((leader.reads.round + 1, lease));
        }
        self.propose_again(out);
        self.begin_round(out);
        self.transfer_leadership(now, out);
    }

    /// Sends proposals from before the last heartbeat again, to the nodes that have not accepted them.
    fn propose_again(&mut self, out: &mut Output) {
        let chosen = self.prefix();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let ballot = leader.ballot;
        for peer in &leader.peers {
            let lacking = leader
                .proposals
                .iter()
                .filter(|(_, proposal)| !proposal.fresh && !proposal.accepted.has(peer.node));
            let again = lacking.map(|(slot, proposal)| (*slot, proposal.command.clone()));
            let entries: Vec<_> = again.take(Self::MAX_SLOTS as usize).collect();
            if !entries.is_empty() {
                out.push(Effect::Send {
                    to: peer.node,
                    message: Message::Accept { ballot, entries, chosen },
                });
            }
        }
        for proposal in leader.proposals.values_mut() {
            proposal.fresh = false;
        }
    }
}

/// Whether the reply to this call carries no result.
fn has_empty_reply(call: &Call) -> bool {
    matches!(call, Call::Write { .. } | Call::Append { .. } | Call::Add { .. } | Call::Enqueue { .. })
}
