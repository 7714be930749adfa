//! Graceful shutdown with leadership transfer.
//!
//! When its shutdown is requested, a leader accepts no more requests, waits until all current ones are done,
//! and requests that the node that replied last starts an election at once. That node may lack the latest
//! chosen commands; it learns them in phase 1. Other nodes can stop immediately.

use super::message::Message;
use super::role::RoleState;
use super::{MultiPaxos, Output};
use crate::Effect;
use crate::paxos::Ballot;
use history::Time;

impl MultiPaxos {
    pub(super) fn stop(&mut self, now: Time, out: &mut Output) {
        self.stopping.get_or_insert(now);
        self.transfer_leadership(now, out);
    }

    /// Requests that another node takes over, once all requests are done, at most once per heartbeat
    /// interval. Steps down without a successor if there is no other node, or if none took over within two
    /// election timeouts.
    pub(super) fn transfer_leadership(&mut self, now: Time, out: &mut Output) {
        let Some(since) = self.stopping else { return };
        let RoleState::Leader(leader) = &mut self.role else { return };
        let done = leader.proposals.is_empty() && leader.queue.is_empty() && leader.reads.waiting.is_empty();
        let successor = leader.peers.iter().max_by_key(|peer| peer.last_contact).map(|peer| peer.node);
        match successor {
            Some(to) if done && !leader.transfer_requested => {
                leader.transfer_requested = true;
                out.push(Effect::Send { to, message: Message::TakeOver { ballot: leader.ballot } });
            }
            _ => {}
        }
        if (successor.is_none() && done) || now >= since + self.options.timing.election * 2 {
            self.step_down(now, out);
        }
    }

    /// Starts an election at once, without waiting for the election timeout, because the leader has requested
    /// it.
    pub(super) fn handle_take_over(&mut self, now: Time, ballot: Ballot, out: &mut Output) {
        let follows =
            matches!(&self.role, RoleState::Follower(Some(following)) if following.ballot == ballot);
        if self.stopping.is_none() && follows {
            let round = self.highest.max(self.promised).round + 1;
            self.start_election(now, Ballot { round, node: self.me }, out);
        }
    }
}
