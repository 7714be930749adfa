//! # Membership changes (thesis, chapter 4)
//!
//! **One server at a time.** Raft has two ways to change its configuration at runtime: joint consensus (§6),
//! which goes from any configuration to any other through one in which majorities of both must agree, and
//! changes of a single server (thesis 4.1), which need no intermediate configuration because every majority
//! before the change shares a node with every majority after it. We use the second: all majorities are
//! counted by the same rule, and each of its four conditions is one line here, which a bug can leave out.
//! Replacing a server takes two changes.
//!
//! A configuration ([`Members`]) is an entry of the log, and a node **uses the latest one in its log**,
//! committed or not. The log keeps its configurations in a stack, and truncating the log also removes the
//! configurations in the removed entries. At the bottom of the stack is the initial configuration. A leader
//! may create a new configuration under these conditions:
//!
//! 1. *The previous one is committed*, so that there are never two uncommitted changes, with majorities that
//!    might be disjoint.
//! 2. *An entry of its own term is committed* (Ongaro to raft-dev, 10 July 2015,
//!    <https://groups.google.com/g/raft-dev/c/t4xj6dJTP6E>). Otherwise two successive leaders could each
//!    change the same configuration; each result differs from it by one server, but they differ from one
//!    another by two. A committed entry of its own term proves that the leader's configuration is the latest
//!    that can be committed, and that no other leader's change can be committed any more.
//! 3. *It differs by one voter.*
//! 4. *A new node has caught up.* It starts as a learner: it receives the log, is not counted in majorities
//!    and does not start elections. The leader makes it a voter automatically, once it has all entries that
//!    existed when it was added and lacks no more than one append can carry (thesis 4.2.1). This is for
//!    availability, not for safety. A new leader finds the learner in its configuration and continues.
//!
//! A leader that removes itself stays leader until that change is committed, without counting itself. Then it
//! steps down and lets a voter start an election at once (thesis 4.2.2). A removed node receives no more
//! messages. It will start pre-votes, but nodes with a live leader reject them, so it does not disturb the
//! cluster (thesis 4.2.3, 9.6). It may still start elections while its removal may be uncommitted, because
//! until then its vote may be needed (thesis 4.2.2, figure 4.6).
//!
//! A node votes for any candidate, whether or not that is a voter, and the candidate counts only the votes of
//! voters: a new voter may not yet have received the entry that makes it one (tikv/raft-rs #57).
//!
//! An administrator's request gets no reply: [`crate::Protocol::members`] shows whether the change was
//! committed.

use super::leader::Participants;
use super::log::{Command, LogEntry};
use super::members::Members;
use super::message::Message;
use super::role::RoleState;
use super::{Output, Raft};
use crate::{Bug, Effect};
use history::{MembershipChange, NodeId, Time};

impl Raft {
    /// Returns the configuration in use.
    pub(super) fn members(&self) -> &Members {
        // Planted bug members-when-committed: it uses the latest committed configuration.
        if self.has(Bug::MembersWhenCommitted) {
            return self.log.members_at(self.commit).1;
        }
        // Planted bug members-not-rolled-back: it continues to use the truncated configuration.
        self.truncated_members.as_ref().unwrap_or(self.log.members().1)
    }

    /// Whether the votes and acknowledgements of `node` count towards a majority.
    pub(super) fn is_counted(&self, node: NodeId) -> bool {
        let members = self.members();
        // Planted bug learners-count: learners count, too.
        members.is_voter(node) || (self.has(Bug::LearnersCount) && members.learners().contains(&node))
    }

    /// Returns the nodes that this node replicates to if it is leader, and how it counts majorities.
    pub(super) fn participants(&self) -> Participants {
        let members = self.members();
        let followers = members.all().filter(|node| *node != self.me);
        let mut followers: Vec<_> = followers.map(|node| (node, self.is_counted(node))).collect();
        // Planted bug removed-follower-counts: a removed voter still receives the log and counts.
        if self.has(Bug::RemovedFollowerCounts) {
            for &node in self.previous_members().voters() {
                if node != self.me && members.all().all(|member| member != node) {
                    followers.push((node, true));
                }
            }
        }
        // Planted bug removed-leader-counts: a leader always counts itself.
        let votes = self.is_counted(self.me) || self.has(Bug::RemovedLeaderCounts);
        Participants { followers, votes, quorum: self.quorum() }
    }

    /// Returns the number of voters in a majority.
    pub(super) fn quorum(&self) -> usize {
        let members = self.members();
        // Planted bug even-majority-too-small: of an even number of voters, half are enough.
        if self.has(Bug::EvenMajorityTooSmall) {
            members.voters().len().div_ceil(2)
        } else {
            members.quorum()
        }
    }

    /// Whether this node may start elections: it is a voter, or was one before a change that may be
    /// uncommitted.
    pub(super) fn may_start_election(&self) -> bool {
        let (at, _) = self.log.members();
        self.members().is_voter(self.me) || (at > self.commit && self.previous_members().is_voter(self.me))
    }

    /// Returns the configuration before the latest one in the log.
    fn previous_members(&self) -> &Members {
        let (latest, _) = self.log.members();
        let (_, members) = self.log.members_at(latest.saturating_sub(1));
        members
    }

    /// Handles an administrator's request for a membership change. The request is ignored if this node is not
    /// leader or may not change the membership yet.
    pub(super) fn change(&mut self, now: Time, change: MembershipChange, out: &mut Output) {
        if self.may_change()
            && let Some(members) = self.log.members().1.after(change)
        {
            self.propose_members(now, members, out);
        }
    }

    /// Whether this node is leader and may create a new configuration.
    fn may_change(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        // Planted bug change-before-own-commit: it does not wait until an entry of its own term is committed.
        let own_term_committed = self.commit >= leader.first || self.has(Bug::ChangeBeforeOwnCommit);
        // Planted bug two-changes-at-once: it does not wait until the previous change is committed.
        let previous_committed = self.log.members().0 <= self.commit || self.has(Bug::TwoChangesAtOnce);
        own_term_committed && previous_committed && self.stopping.is_none()
    }

    /// Makes this learner a voter if it has caught up.
    pub(super) fn promote(&mut self, now: Time, learner: NodeId, out: &mut Output) {
        let last = self.log.last_index();
        let members = self.log.members().1;
        if !members.learners().contains(&learner) || !self.may_change() {
            return;
        }
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.follower(learner).is_some_and(|follower| follower.has_caught_up(last)) {
            let members = members.promoting(learner);
            self.propose_members(now, members, out);
        }
    }

    fn propose_members(&mut self, now: Time, members: Members, out: &mut Output) {
        let index = self.log.append(LogEntry { term: self.term, command: Command::Members(members) });
        // The new entry is the first that is sent to a new node.
        self.update_followers(now, index - 1);
        self.publish(index, out);
    }

    /// Updates a leader's list of followers after a configuration change. A new follower is sent the entries
    /// after `last`.
    fn update_followers(&mut self, now: Time, last: u64) {
        let participants = self.participants();
        if let RoleState::Leader(leader) = &mut self.role {
            leader.set_participants(participants, last, now);
        }
    }

    /// Applies a committed change to the leader's own role: a leader that was removed steps down.
    pub(super) fn finish_member_change(&mut self, now: Time, out: &mut Output) {
        if !matches!(self.role, RoleState::Leader(_)) {
            return;
        }
        if self.has(Bug::MembersWhenCommitted) {
            self.update_followers(now, self.log.last_index());
        }
        let (at, members) = self.log.members();
        // Planted bug removed-leader-counts: it never steps down.
        let removed = at <= self.commit && !members.is_voter(self.me) && !self.has(Bug::RemovedLeaderCounts);
        let RoleState::Leader(leader) = &self.role else { return };
        if removed {
            let voters = leader.followers.iter().filter(|follower| follower.votes);
            if let Some(successor) = voters.max_by_key(|follower| (follower.matched, follower.last_contact)) {
                out.push(Effect::Send {
                    to: successor.node,
                    message: Message::TimeoutNow { term: self.term },
                });
            }
            self.step_down(now, out);
        }
    }
}
