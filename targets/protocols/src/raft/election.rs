//! Leader election: pre-vote, vote, leadership (§5.2, §5.4.1; thesis 9.6).

use super::leader::Leader;
use super::log::{Command, LogEntry, LogPosition};
use super::message::Message;
use super::record::Record;
use super::role::{RoleState, VoteTally};
use super::{Output, Raft};
use crate::{Bug, Effect};
use history::{FailReason, NodeId, Outcome, Time, UnknownReason};

impl Raft {
    /// The election timeout has expired: requests pre-votes from the other nodes. A new term starts only
    /// after a majority has granted them.
    pub(super) fn start_pre_vote(&mut self, now: Time, out: &mut Output) {
        self.restart_election_timer(now);
        if self.stopping.is_some() {
            return;
        }
        if !self.may_start_election() {
            self.role = RoleState::Follower(None);
            return;
        }
        if !self.options.variant.pre_vote {
            return self.start_election(now, out);
        }
        self.role = RoleState::PreCandidate(VoteTally::default());
        let message = Message::PreVote { term: self.term, last: self.log.last() };
        self.broadcast(&message, out);
        self.count_pre_vote(now, self.me, out);
    }

    /// Replies to a pre-vote for the term after `term`. A node with a live leader rejects it, so that a node
    /// that was isolated cannot disturb the cluster when it reconnects.
    pub(super) fn handle_pre_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        last: LogPosition,
        out: &mut Output,
    ) {
        // Planted bug pre-vote-ignores-leader: only the leader itself objects.
        let ignores_leader =
            self.has(Bug::PreVoteIgnoresLeader) && !matches!(self.role, RoleState::Leader(_));
        let granted = (!self.has_live_leader(now) || ignores_leader) && self.is_up_to_date(last);
        out.push(Effect::Send { to: from, message: Message::PreVoteReply { term, granted } });
    }

    /// Whether this node is leader or has received a message from the leader within the election timeout.
    pub(super) fn has_live_leader(&self, now: Time) -> bool {
        match &self.role {
            RoleState::Leader(_) => true,
            RoleState::Follower(Some(following)) => {
                now < following.last_contact + self.options.timing.election
            }
            RoleState::Follower(None) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }

    /// Counts a granted pre-vote, and starts the election when a majority has granted one.
    pub(super) fn count_pre_vote(&mut self, now: Time, from: NodeId, out: &mut Output) {
        let repeats_count = self.has(Bug::VotesCountedTwice);
        let RoleState::PreCandidate(tally) = &mut self.role else { return };
        tally.add(from, repeats_count);
        if self.is_majority() {
            self.start_election(now, out);
        }
    }

    /// Starts an election in a new term. The node's vote for itself is a message to itself after the
    /// [`Effect::Persist`], so that it counts only once it is durable, like every other vote.
    pub(super) fn start_election(&mut self, now: Time, out: &mut Output) {
        self.term += 1;
        self.vote = Some(self.me);
        self.role = RoleState::Candidate(VoteTally::default());
        self.restart_election_timer(now);
        self.write_vote(out);
        let vote = Message::Vote { term: self.term, granted: true };
        out.push(Effect::Send { to: self.me, message: vote });
        let message = Message::RequestVote { term: self.term, last: self.log.last() };
        self.broadcast(&message, out);
    }

    /// Replies to a vote request of this node's term. `raised` means that this node has just entered the term
    /// and has not persisted it yet: one record holds term and vote.
    pub(super) fn handle_request_vote(
        &mut self,
        now: Time,
        from: NodeId,
        last: LogPosition,
        raised: bool,
        out: &mut Output,
    ) {
        // Planted bug double-vote: it ignores that it has already voted.
        let free = self.vote.is_none() || self.vote == Some(from) || self.has(Bug::DoubleVote);
        let granted = free && self.is_up_to_date(last);
        let is_new = granted && self.vote != Some(from);
        if granted {
            self.vote = Some(from);
            self.restart_election_timer(now);
        }
        if is_new || raised {
            self.write_vote(out);
        }
        out.push(Effect::Send { to: from, message: Message::Vote { term: self.term, granted } });
    }

    /// Counts a granted vote, and becomes leader when a majority has granted one.
    pub(super) fn count_vote(&mut self, now: Time, from: NodeId, out: &mut Output) {
        let repeats_count = self.has(Bug::VotesCountedTwice);
        let RoleState::Candidate(tally) = &mut self.role else { return };
        tally.add(from, repeats_count);
        if self.is_majority() {
            self.become_leader(now, out);
        }
    }

    /// Whether a majority of the voters has granted its vote. This node's own vote does not count if it is
    /// not a voter (thesis 4.2.2).
    fn is_majority(&self) -> bool {
        let (RoleState::PreCandidate(tally) | RoleState::Candidate(tally)) = &self.role else { return false };
        tally.count(|node| self.is_counted(node)) >= self.quorum()
    }

    /// Becomes leader. Appends a no-op entry, since a leader can commit earlier entries only through an entry
    /// of its own term (§5.4.2), and replicates it at once.
    fn become_leader(&mut self, now: Time, out: &mut Output) {
        let next_heartbeat = now + self.options.timing.heartbeat;
        let mut leader = Leader::new(self.log.last_index(), next_heartbeat);
        leader.set_participants(self.participants(), self.log.last_index(), now);
        self.role = RoleState::Leader(Box::new(leader));
        // Planted bug commit-old-term: it replicates old entries first and holds back its own.
        if self.has(Bug::CommitOldTerm)
            && let RoleState::Leader(leader) = &mut self.role
        {
            leader.held_back = Leader::HOLD_BACK_HEARTBEATS;
        }
        self.propose(LogEntry { term: self.term, command: Command::NoOp }, out);
        if self.has(Bug::CommitOldTerm) {
            self.begin_round(out);
        }
        self.confirm_rounds(out);
    }

    /// Enters a higher term, without a vote. The caller persists the term.
    pub(super) fn enter_term(&mut self, now: Time, term: u64, out: &mut Output) {
        self.term = term;
        self.vote = None;
        // Planted bug late-step-down: it stays leader in a term in which it was not elected.
        if self.has(Bug::LateStepDown) && matches!(self.role, RoleState::Leader(_)) {
            return;
        }
        self.step_down(now, out);
    }

    /// Becomes a follower without a leader. A deposed leader replies to its clients: the result of a write is
    /// unknown, because another leader may commit it; a read fails, because it had no effect.
    pub(super) fn step_down(&mut self, now: Time, out: &mut Output) {
        let role = std::mem::replace(&mut self.role, RoleState::Follower(None));
        let RoleState::Leader(mut leader) = role else { return };
        self.end_hand_over();
        let outcome = if self.has(Bug::DeposedReportsFailure) {
            // Planted bug deposed-reports-failure: it reports that the writes had no effect.
            Outcome::Fail(FailReason::Other("the leader has changed".to_owned()))
        } else {
            Outcome::Unknown(UnknownReason::Deposed)
        };
        for (_, id) in leader.pending.drain(..) {
            out.push(Effect::Reply { id, outcome: outcome.clone() });
        }
        leader.reads.refuse(&FailReason::NotLeader { hint: None }, out);
        self.restart_election_timer(now);
    }

    /// Draws a new election timeout and restarts the timer.
    pub(super) fn restart_election_timer(&mut self, now: Time) {
        let election = self.options.timing.election;
        self.election_timeout = self.rng.span(election, election * 2);
        self.deadline = now + self.election_timeout;
    }

    /// Persists term and vote.
    pub(super) fn write_term_and_vote(&self, out: &mut Output) {
        // Planted bug term-not-persisted: it persists nothing.
        if !self.has(Bug::TermNotPersisted) {
            out.push(Effect::Persist(Record::TermAndVote { term: self.term, vote: self.vote }));
        }
    }

    /// Persists term and vote after a vote request.
    fn write_vote(&self, out: &mut Output) {
        // Planted bug vote-not-persisted: it does not persist votes.
        if !self.has(Bug::VoteNotPersisted) {
            self.write_term_and_vote(out);
        }
    }

    /// Whether a log that ends at `last` is at least as up to date as this node's log (§5.4.1).
    fn is_up_to_date(&self, last: LogPosition) -> bool {
        let mut own = self.log.last();
        // Planted bug compacted-log-has-no-term: the term is that of the last entry, and zero if a snapshot
        // has replaced all entries.
        if self.has(Bug::CompactedLogHasNoTerm) && own == self.log.base() {
            own.term = 0;
        }
        // Planted bug vote-ignores-log: it accepts any log.
        last >= own || self.has(Bug::VoteIgnoresLog)
    }

    fn broadcast(&self, message: &Message, out: &mut Output) {
        let peers = self.members().all().filter(|node| *node != self.me && self.is_counted(*node));
        out.extend(peers.map(|to| Effect::Send { to, message: message.clone() }));
    }
}
