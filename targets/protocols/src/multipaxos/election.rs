//! Election of a distinguished proposer (*Paxos Made Simple*, PMS §2.4), and phase 1 for all slots (§3).

use super::leader::{Leader, Peer};
use super::message::{Command, Message, Pvalue};
use super::read::Reads;
use super::record::Record;
use super::role::{Found, RoleState, Scout};
use super::{MultiPaxos, Output};
use crate::paxos::{Ballot, Tally};
use crate::{Bug, Effect};
use history::{FailReason, NodeId, Outcome, Time, UnknownReason};
use std::collections::{BTreeMap, VecDeque};

impl MultiPaxos {
    /// The election timeout has expired: requests pre-votes for a higher ballot from the other nodes.
    pub(super) fn start_pre_vote(&mut self, now: Time, out: &mut Output) {
        self.restart_election_timer(now);
        if self.stopping.is_some() {
            return;
        }
        let round = self.highest.max(self.promised).round + 1;
        let ballot = Ballot { round, node: self.me };
        if !self.options.variant.pre_vote {
            return self.start_election(now, ballot, out);
        }
        self.role = RoleState::PreCandidate(ballot, Tally::default());
        self.broadcast(&Message::PreVote { ballot, after: self.prefix() }, out);
        self.count_pre_vote(now, self.me, ballot, out);
    }

    /// Replies to a pre-vote for a ballot. A node with a live leader rejects it, so that a node that was
    /// isolated cannot disturb the cluster when it reconnects.
    pub(super) fn handle_pre_vote(
        &self,
        now: Time,
        from: NodeId,
        (ballot, after): (Ballot, u64),
        out: &mut Output,
    ) {
        let far_behind = self.prefix() > after + Self::MAX_SLOTS;
        let message = if self.has_live_leader(now) || far_behind {
            Message::PreVoteReply { ballot, granted: false }
        } else if ballot <= self.lowest_ballot() {
            Message::Refuse { ballot, promised: self.lowest_ballot() }
        } else {
            Message::PreVoteReply { ballot, granted: true }
        };
        out.push(Effect::Send { to: from, message });
        if far_behind {
            self.send_chosen(from, after, out);
        }
    }

    /// Whether this node is leader or has received a message from the leader within the election timeout.
    pub(super) fn has_live_leader(&self, now: Time) -> bool {
        match &self.role {
            RoleState::Leader(_) => true,
            RoleState::Follower(Some(following)) => {
                now < following.last_contact + self.options.timing.election
            }
            RoleState::Follower(None) | RoleState::PreCandidate(..) | RoleState::Candidate(_) => false,
        }
    }

    /// Counts a granted pre-vote, and starts phase 1 when a majority has granted one.
    pub(super) fn count_pre_vote(&mut self, now: Time, from: NodeId, ballot: Ballot, out: &mut Output) {
        let quorum = self.election_quorum();
        let RoleState::PreCandidate(mine, tally) = &mut self.role else { return };
        if *mine != ballot {
            return;
        }
        tally.add(from);
        if tally.count() >= quorum {
            self.start_election(now, ballot, out);
        }
    }

    /// Starts phase 1. The node's own promise is durable before it sends the ballot to others, so that it
    /// never uses the same ballot again.
    pub(super) fn start_election(&mut self, now: Time, ballot: Ballot, out: &mut Output) {
        self.restart_election_timer(now);
        self.promised = ballot;
        self.role =
            RoleState::Candidate(Scout { ballot, promised: Tally::default(), found: BTreeMap::new() });
        // Planted bug ballot-reused: it does not persist the ballot.
        if !self.has(Bug::BallotReused) {
            out.push(Effect::Persist(Record::Promised(ballot)));
        }
        let after = self.prefix();
        out.push(Effect::Send { to: self.me, message: self.promise(ballot, after) });
        self.broadcast(&Message::Prepare { ballot, after }, out);
    }

    /// Counts a promise (phase 1b), and becomes leader when a majority has promised. For each slot the
    /// accepted command with the highest ballot is kept (PMS §2.2, phase 2a).
    pub(super) fn count_promise(
        &mut self,
        now: Time,
        (from, ballot): (NodeId, Ballot),
        (after, chosen): (u64, Vec<Command>),
        accepted: Vec<Pvalue>,
        out: &mut Output,
    ) {
        if !matches!(&self.role, RoleState::Candidate(scout) if scout.ballot == ballot) {
            return;
        }
        self.learn(after, chosen, out);
        let quorum = self.election_quorum();
        let me = self.me;
        let bug = self.options.bug;
        let RoleState::Candidate(scout) = &mut self.role else { return };
        if !scout.promised.add(from) {
            return;
        }
        for pvalue in accepted {
            // Planted bug own-value-first: it considers only what it has accepted itself.
            if bug != Some(Bug::OwnValueFirst) || from == me {
                scout.record_accepted(from, pvalue, bug);
            }
        }
        if scout.promised.count() >= quorum {
            self.become_leader(now, out);
        }
    }

    /// Becomes leader after a majority has promised. For each open slot it proposes the command that it
    /// found, and a no-op for each gap, so that later slots can be applied (PMS §3).
    fn become_leader(&mut self, now: Time, out: &mut Output) {
        let known = self.prefix();
        let RoleState::Candidate(scout) = &mut self.role else { return };
        let Scout { ballot, promised, found } = scout;
        let ballot = *ballot;
        let promised = promised.clone();
        let found = std::mem::take(found);
        let barrier = found.keys().next_back().map_or(known, |last| known.max(*last));
        let open = (known + 1..=barrier).map(|slot| {
            let command = found.get(&slot).map_or(Command::NoOp, |best| best.command.clone());
            (command, None)
        });
        let open: Vec<_> = open.collect();
        let others = self.nodes.iter().filter(|node| **node != self.me);
        let peers = others.map(|node| Peer { node: *node, last_contact: now, round: 0 }).collect();
        self.role = RoleState::Leader(Box::new(Leader {
            ballot,
            promised,
            barrier,
            next: known + 1,
            proposals: BTreeMap::new(),
            in_flight: VecDeque::new(),
            queue: VecDeque::new(),
            reads: Reads::default(),
            peers,
            quorum: self.write_quorum(),
            next_heartbeat: now + self.options.timing.heartbeat,
            transfer_requested: false,
        }));
        self.propose(open, out);
        self.assume_accepted(&found, out);
        self.begin_round(out);
    }

    /// Planted bug gap-filled-alone, acks-of-any-ballot: counts acceptances that its ballot does not have.
    fn assume_accepted(&mut self, found: &BTreeMap<u64, Found>, out: &mut Output) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        for (slot, proposal) in &mut leader.proposals {
            let assumed = match (self.options.bug, found.get(slot)) {
                // Planted bug gap-filled-alone: it counts the no-op as accepted by all nodes.
                (Some(Bug::GapFilledAlone), None) => &self.nodes[..],
                // Planted bug acks-of-any-ballot: it counts the nodes that have accepted the same command
                // under earlier ballots.
                (Some(Bug::AcksOfAnyBallot), Some(best)) => best.by.nodes(),
                _ => continue,
            };
            for node in assumed.iter() {
                proposal.accepted.add(*node);
            }
        }
        self.choose_accepted(out);
    }

    /// Handles a refusal: the sender has promised a higher ballot.
    pub(super) fn handle_refuse(&mut self, now: Time, ballot: Ballot, promised: Ballot, out: &mut Output) {
        self.highest = self.highest.max(promised);
        let over = match &self.role {
            RoleState::PreCandidate(mine, _) => *mine == ballot,
            RoleState::Candidate(scout) => scout.ballot == ballot,
            RoleState::Leader(leader) => leader.ballot == ballot && promised > ballot,
            RoleState::Follower(_) => false,
        };
        if over {
            self.step_down(now, out);
        }
    }

    /// Becomes a follower without a leader. A deposed leader replies to its clients: the result of a proposed
    /// command is unknown, because another leader may still choose it; commands that were not yet proposed,
    /// and reads, fail, because they had no effect.
    pub(super) fn step_down(&mut self, now: Time, out: &mut Output) {
        let role = std::mem::replace(&mut self.role, RoleState::Follower(None));
        let RoleState::Leader(mut leader) = role else { return };
        for id in leader.proposals.into_values().filter_map(|proposal| proposal.client) {
            out.push(Effect::Reply { id, outcome: Outcome::Unknown(UnknownReason::Deposed) });
        }
        let refusal = FailReason::NotLeader { hint: None };
        for (id, _) in leader.queue.drain(..) {
            out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal.clone()) });
        }
        leader.reads.refuse(&refusal, out);
        self.restart_election_timer(now);
    }

    /// Draws a new election timeout and restarts the timer.
    pub(super) fn restart_election_timer(&mut self, now: Time) {
        let election = self.options.timing.election;
        self.election_timeout = self.rng.span(election, election * 2);
        self.deadline = now + self.election_timeout;
    }

    pub(super) fn broadcast(&self, message: &Message, out: &mut Output) {
        let others = self.nodes.iter().filter(|node| **node != self.me);
        out.extend(others.map(|to| Effect::Send { to: *to, message: message.clone() }));
    }
}
