//! The volatile state of a leader: its followers, and its clients' waiting requests and reads.

use super::message::Message;
use super::progress::{AppendHeader, Progress, Source};
use super::read::Reads;
use crate::{Effect, RequestId};
use history::{NodeId, Time};
use std::collections::VecDeque;

/// The state of a leader, from its election until it steps down.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) followers: Vec<Progress>,
    /// Whether the leader counts itself: not while it removes itself from the cluster (thesis 4.2.2).
    pub(super) votes: bool,
    /// The number of voters in a majority.
    pub(super) quorum: usize,
    /// The index up to which the leader's own log is known to be durable.
    pub(super) persisted: u64,
    /// The index in the latest [`Message::Persisted`] that it has sent to itself.
    pub(super) persisting: u64,
    /// The index of the first entry of its term.
    pub(super) first: u64,
    /// The requests that wait until their entries are applied, with the indexes of these entries.
    pub(super) pending: VecDeque<(u64, RequestId)>,
    pub(super) reads: Reads,
    /// When the next heartbeat is due.
    pub(super) next_heartbeat: Time,
    /// Whether a leadership transfer was requested since the last heartbeat.
    pub(super) transfer_requested: bool,
    /// Planted bug commit-old-term: the number of heartbeats for which entries of its own term are still held
    /// back.
    pub(super) held_back: u8,
    /// With leases: until when, by its own clock, it assumes that there is no other leader.
    pub(super) lease: Time,
    /// With leases: the start times of the heartbeat rounds that no majority has confirmed yet.
    pub(super) round_starts: VecDeque<(u64, Time)>,
}

/// The nodes that a leader replicates to, and how it counts majorities.
#[derive(Debug)]
pub(super) struct Participants {
    /// The nodes that receive the log, and whether each is a voter.
    pub(super) followers: Vec<(NodeId, bool)>,
    /// Whether the leader counts itself.
    pub(super) votes: bool,
    /// The number of voters in a majority.
    pub(super) quorum: usize,
}

impl Leader {
    /// Planted bug commit-old-term: the number of heartbeats for which only old entries are replicated. Fewer
    /// would do for the bug, but figure 8 needs two successive leaders that fail within this time; with 20, a
    /// test finds it in minutes instead of years.
    pub(super) const HOLD_BACK_HEARTBEATS: u8 = 20;

    /// Creates the state of a new leader with a log that ends at `last`.
    pub(super) fn new(last: u64, next_heartbeat: Time) -> Leader {
        Leader {
            followers: Vec::new(),
            votes: true,
            quorum: 1,
            persisted: 0,
            persisting: 0,
            first: last + 1,
            pending: VecDeque::new(),
            // Its first entry is sent to all followers and so starts the first heartbeat round.
            reads: Reads { round: 1, ..Reads::default() },
            next_heartbeat,
            transfer_requested: false,
            held_back: 0,
            lease: Time::ZERO,
            round_starts: VecDeque::new(),
        }
    }

    /// Applies a new configuration. The log ends at `last`. Followers that remain keep their progress.
    pub(super) fn set_participants(&mut self, participants: Participants, last: u64, now: Time) {
        self.votes = participants.votes;
        self.quorum = participants.quorum;
        let mut before = std::mem::take(&mut self.followers);
        for (node, votes) in participants.followers {
            let known = before.iter().position(|follower| follower.node == node);
            let known = known.map(|at| before.swap_remove(at));
            let mut follower = known.unwrap_or_else(|| Progress::new(node, last, now));
            follower.votes = votes;
            self.followers.push(follower);
        }
    }

    /// Returns the progress of follower `node`.
    pub(super) fn follower(&mut self, node: NodeId) -> Option<&mut Progress> {
        self.followers.iter_mut().find(|follower| follower.node == node)
    }

    /// Sends each follower the entries that it may be sent now.
    pub(super) fn replicate<R>(
        &mut self,
        source: &Source<'_>,
        append_header: AppendHeader,
        out: &mut Vec<Effect<Message, R>>,
    ) {
        let end = if self.held_back > 0 { self.first - 1 } else { source.log.last_index() };
        for follower in &mut self.followers {
            while let Some(message) = follower.next_message(source, end, append_header) {
                out.push(Effect::Send { to: follower.node, message });
            }
        }
    }

    /// Returns the highest index that is durable on a majority.
    pub(super) fn agreed(&self) -> u64 {
        self.majority(self.persisted, |follower| follower.matched)
    }

    /// Returns the latest heartbeat round to which a majority has replied. The leader itself always counts.
    pub(super) fn confirmed(&self) -> u64 {
        self.majority(self.reads.round, |follower| follower.round)
    }

    /// Whether a majority, including the leader, has replied since `since`.
    pub(super) fn has_quorum(&self, since: Time) -> bool {
        self.majority(Time::NEVER.0, |follower| follower.last_contact.0) >= since.0
    }

    /// Returns the highest value that a majority of the voters reaches. This is quadratic in the small number
    /// of nodes, but allocates nothing.
    fn majority(&self, own: u64, of: impl Fn(&Progress) -> u64) -> u64 {
        let voters = self.followers.iter().filter(|follower| follower.votes);
        let of_leader = if self.votes { Some(own) } else { None };
        let numbers = voters.map(&of).chain(of_leader);
        let reached = numbers
            .clone()
            .filter(|&number| numbers.clone().filter(|&other| other >= number).count() >= self.quorum);
        reached.max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(matched: &[u64], persisted: u64) -> Leader {
        let followers = (2..).map(|node| (NodeId(node), true)).take(matched.len()).collect();
        let quorum = matched.len().div_ceil(2) + 1;
        let mut leader = Leader::new(0, Time::ZERO);
        leader.set_participants(Participants { followers, votes: true, quorum }, 0, Time::ZERO);
        for (follower, &index) in leader.followers.iter_mut().zip(matched) {
            follower.matched = index;
        }
        leader.persisted = persisted;
        leader
    }

    #[test]
    fn the_agreed_index_is_durable_on_a_majority() {
        assert_eq!(leader(&[], 7).agreed(), 7);
        assert_eq!(leader(&[5, 0], 7).agreed(), 5);
        assert_eq!(leader(&[5, 6], 0).agreed(), 5);
        assert_eq!(leader(&[9, 8, 1, 0], 7).agreed(), 7);
        // With four nodes, three are a majority.
        assert_eq!(leader(&[9, 8, 1], 7).agreed(), 7);
        assert_eq!(leader(&[9, 2, 1], 7).agreed(), 2);
    }

    #[test]
    fn neither_learners_nor_a_removed_leader_count() {
        let mut learning = leader(&[9, 9, 2, 1], 9);
        let nodes: Vec<NodeId> = (2..=5).map(NodeId).collect();
        let followers = nodes.iter().map(|node| (*node, node.0 > 3)).collect();
        learning.set_participants(Participants { followers, votes: true, quorum: 2 }, 9, Time::ZERO);
        assert_eq!(learning.agreed(), 2);
        let mut going = leader(&[5, 3], 9);
        let followers = nodes[..2].iter().map(|node| (*node, true)).collect();
        going.set_participants(Participants { followers, votes: false, quorum: 2 }, 9, Time::ZERO);
        assert_eq!(going.agreed(), 3, "both of two");
    }
}
