//! Leadership transfer, on request or for a graceful shutdown (thesis 3.10).
//!
//! When its shutdown is requested, a leader accepts no more requests, waits until the current ones are done
//! and a follower's log is complete, and requests that this follower starts an election at once. Other nodes
//! can stop immediately. A transfer to a named follower is given up after an election timeout.

use super::message::Message;
use super::role::RoleState;
use super::{Output, Raft};
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl Raft {
    pub(super) fn stop(&mut self, now: Time, out: &mut Output) {
        self.stopping.get_or_insert(now);
        self.transfer_leadership(out);
        self.step_down_without_successor(now, out);
    }

    /// Refuses writes until this voter has taken over. Returns false unless this node leads.
    pub(super) fn begin_hand_over(&mut self, now: Time, to: NodeId, out: &mut Output) -> bool {
        let is_possible = matches!(self.role, RoleState::Leader(_)) && self.members().is_voter(to);
        if is_possible && to != self.me && self.successor.is_none() {
            // Planted bug hand-over-without-timeout: it never gives up.
            let waits_for_ever = self.has(Bug::HandOverWithoutTimeout);
            let deadline = if waits_for_ever { Time::NEVER } else { now + self.options.timing.election };
            self.successor = Some((to, deadline));
            self.transfer_leadership(out);
        }
        is_possible
    }

    /// Ends a transfer, because this node no longer leads.
    pub(super) fn end_hand_over(&mut self) {
        // Planted bug hand-over-never-ends: only its timer is stopped.
        let stays = self.successor.is_some() && self.has(Bug::HandOverNeverEnds);
        self.successor = stays.then_some((self.me, Time::NEVER));
    }

    /// Starts an election at once, without waiting for the election timeout, because the leader has requested
    /// it.
    pub(super) fn handle_timeout_now(&mut self, now: Time, out: &mut Output) {
        if self.stopping.is_none() && matches!(self.role, RoleState::Follower(_)) && self.may_start_election()
        {
            self.start_election(now, out);
        }
    }

    /// Requests that a follower takes over, once all requests are done, at most once per heartbeat interval.
    pub(super) fn transfer_leadership(&mut self, out: &mut Output) {
        let last = self.log.last_index();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let done = self.commit >= last && leader.reads.waiting.is_empty();
        let successor = self.successor.map(|(node, _)| node);
        if self.stopping.is_none() && successor.is_none() || !done || leader.transfer_requested {
            return;
        }
        let ready = leader.followers.iter().filter(|follower| follower.votes && follower.matched == last);
        let ready = ready.filter(|follower| successor.is_none_or(|named| named == follower.node));
        if let Some(successor) = ready.max_by_key(|follower| follower.last_contact) {
            leader.transfer_requested = true;
            out.push(Effect::Send { to: successor.node, message: Message::TimeoutNow { term: self.term } });
        }
    }

    /// Steps down without a successor if none took over within two election timeouts, or if there is no other
    /// voter and nothing left to do.
    pub(super) fn step_down_without_successor(&mut self, now: Time, out: &mut Output) {
        let Some(since) = self.stopping else { return };
        let others = self.members().voters().iter().any(|node| *node != self.me);
        let alone = !others && self.commit >= self.log.last_index();
        if alone || now >= since + self.options.timing.election * 2 {
            self.step_down(now, out);
        }
    }
}
