//! Phase 0: leader election (ZooKeeper's fast leader election; Medeiros 2012).
//!
//! Each node first votes for itself and sends its vote to all others. A node that receives a vote for a
//! better candidate adopts that vote and sends it to all. The better candidate is the one with the later
//! current epoch, then with the later zxid: every quorum contains all committed transactions, so the best
//! node of a quorum has them all. The election is decided when a quorum has the same vote and no better one
//! arrives for a moment. Votes belong to rounds; a node that receives a vote of a later round joins that
//! round.
//!
//! The result need not be right. Nothing of it is persisted, and only liveness depends on it: the leader
//! compares the histories of a quorum again (phase 1) before it does anything.

use super::message::{Message, ServerState, Vote};
use super::role::{Leading, Looking, Phase, RoleState};
use super::{Output, Zab};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

impl<const SYNC: bool> Zab<SYNC> {
    /// Starts an election in a new round.
    pub(super) fn start_election(&mut self, now: Time, out: &mut Output) {
        self.fail_waiting(out);
        self.discard_early();
        self.round += 1;
        self.role = RoleState::Looking(self.initial_votes());
        self.next_tick = now + self.options.timing.heartbeat;
        self.broadcast_vote(out);
        self.count_votes(now, out);
    }

    /// Returns the initial state of an election: the node votes for itself and has received no other vote.
    pub(super) fn initial_votes(&self) -> Looking {
        let vote = Vote { current: self.current, last: self.log.last(), leader: self.me };
        Looking { vote, votes: BTreeMap::from([(self.me, vote)]), decided_at: None }
    }

    /// Runs the timer during an election: sends the vote again, since messages may have been lost.
    pub(super) fn tick_looking(&mut self, now: Time, out: &mut Output) {
        self.broadcast_vote(out);
        self.count_votes(now, out);
    }

    fn broadcast_vote(&self, out: &mut Output) {
        let RoleState::Looking(looking) = &self.role else { return };
        let message = Message::Notify { round: self.round, vote: looking.vote, state: ServerState::Looking };
        self.broadcast(&message, out);
    }

    /// Handles a vote.
    pub(super) fn handle_notify(
        &mut self,
        now: Time,
        from: NodeId,
        (round, vote, state): (u64, Vote, ServerState),
        out: &mut Output,
    ) {
        let RoleState::Looking(looking) = &mut self.role else {
            if state == ServerState::Looking {
                self.send_leader(from, out);
            }
            return;
        };
        if state == ServerState::Leading {
            // The sender is leader already, or about to be: the election is over.
            return self.follow(now, from, out);
        }
        if round > self.round && state == ServerState::Looking {
            self.round = round;
            self.role = RoleState::Looking(self.initial_votes());
            let RoleState::Looking(looking) = &mut self.role else { return };
            looking.votes.insert(from, vote);
            if self.is_better(vote) {
                self.adopt_vote(vote);
            }
            self.broadcast_vote(out);
        } else if round == self.round {
            looking.votes.insert(from, vote);
            if self.is_better(vote) {
                self.adopt_vote(vote);
                self.broadcast_vote(out);
            }
        } else if state == ServerState::Looking {
            // The sender is in an earlier round: sends it the current one.
            let message =
                Message::Notify { round: self.round, vote: looking.vote, state: ServerState::Looking };
            out.push(Effect::Send { to: from, message });
        }
        self.count_votes(now, out);
    }

    /// Sends this node's leader to a node that is still in an election.
    fn send_leader(&self, to: NodeId, out: &mut Output) {
        let (leader, state) = match &self.role {
            RoleState::Leading(_) => (self.me, ServerState::Leading),
            RoleState::Following(following) => (following.leader, ServerState::Following),
            RoleState::Looking(_) | RoleState::Stopped => return,
        };
        let vote = self.final_vote.filter(|vote| vote.leader == leader);
        if let Some(vote) = vote {
            out.push(Effect::Send { to, message: Message::Notify { round: self.round, vote, state } });
        }
    }

    fn is_better(&self, vote: Vote) -> bool {
        let RoleState::Looking(looking) = &self.role else { return false };
        // Planted bug elected-by-epoch: it compares only the epochs.
        if self.has(Bug::ElectedByEpoch) {
            return (vote.current, vote.leader) > (looking.vote.current, looking.vote.leader);
        }
        vote > looking.vote
    }

    fn adopt_vote(&mut self, vote: Vote) {
        let RoleState::Looking(looking) = &mut self.role else { return };
        looking.vote = vote;
        looking.decided_at = None;
        looking.votes.insert(self.me, vote);
    }

    /// Ends the election if a quorum has the same vote as this node, and either all nodes agree or no better
    /// vote has arrived for a moment.
    fn count_votes(&mut self, now: Time, out: &mut Output) {
        let quorum = self.quorum();
        let all = self.peers.len();
        let RoleState::Looking(looking) = &mut self.role else { return };
        let agreeing = looking.votes.values().filter(|vote| **vote == looking.vote).count();
        if agreeing < quorum {
            looking.decided_at = None;
            return;
        }
        let decided_at = *looking.decided_at.get_or_insert(now + self.options.timing.heartbeat);
        if agreeing < all && now < decided_at {
            self.next_tick = self.next_tick.min(decided_at);
            return;
        }
        let vote = looking.vote;
        self.final_vote = Some(vote);
        if vote.leader == self.me { self.lead(now, out) } else { self.follow(now, vote.leader, out) }
    }

    /// Starts to lead: waits for followers.
    fn lead(&mut self, now: Time, out: &mut Output) {
        let leading = Leading {
            phase: Phase::Gathering,
            since: now,
            followers: BTreeMap::new(),
            persisted: 0,
            accepted_epoch: BTreeSet::new(),
            synchronised: BTreeSet::new(),
            origins: BTreeMap::new(),
        };
        self.role = RoleState::Leading(Box::new(leading));
        self.next_tick = now + self.options.timing.heartbeat;
        self.choose_epoch(now, out);
    }
}
