//! The volatile state of a leader: its proposals, and its clients' waiting requests and reads.

use super::message::Command;
use super::read::Reads;
use crate::RequestId;
use crate::paxos::{Ballot, Tally};
use history::{NodeId, Time};
use std::collections::{BTreeMap, VecDeque};

/// The state of a leader, from its election until it steps down.
#[derive(Debug)]
pub(super) struct Leader {
    pub(super) ballot: Ballot,
    /// The nodes that have promised its ballot.
    pub(super) promised: Tally,
    /// The last slot for which phase 1 found a command: nothing beyond it was chosen under lower ballots.
    pub(super) barrier: u64,
    /// The first slot without a proposal.
    pub(super) next: u64,
    /// The proposals for slots after the last applied one.
    pub(super) proposals: BTreeMap<u64, Proposal>,
    /// The last slot of each batch in flight.
    pub(super) in_flight: VecDeque<u64>,
    /// Requests that wait for the next batch.
    pub(super) queue: VecDeque<(RequestId, Command)>,
    pub(super) reads: Reads,
    /// The other nodes.
    pub(super) peers: Vec<Peer>,
    /// The number of nodes in a quorum of phase 2.
    pub(super) quorum: usize,
    /// When the next heartbeat is due.
    pub(super) next_heartbeat: Time,
    /// Whether a leadership transfer was requested since the last heartbeat.
    pub(super) transfer_requested: bool,
}

/// Phase 2 of a slot (a *commander*, PMMC §2.2).
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) command: Command,
    /// The nodes that have durably accepted it under this ballot.
    pub(super) accepted: Tally,
    /// The client's request, if there is one.
    pub(super) client: Option<RequestId>,
    /// Whether it was proposed since the last heartbeat, so that it is not sent again yet.
    pub(super) fresh: bool,
}

/// The leader's view of another node.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    /// When its last reply arrived.
    pub(super) last_contact: Time,
    /// The latest heartbeat round to which it has replied.
    pub(super) round: u64,
}

impl Leader {
    /// The maximum number of batches in flight; further requests are collected for the next one.
    pub(super) const WINDOW: usize = 8;

    /// Records that a message from `node` has arrived, and returns the leader's view of that node; `None` if
    /// it is not a peer.
    pub(super) fn record_reply(&mut self, node: NodeId, now: Time) -> Option<&mut Peer> {
        let peer = self.peers.iter_mut().find(|peer| peer.node == node)?;
        peer.last_contact = peer.last_contact.max(now);
        Some(peer)
    }

    /// Whether a majority, including the leader, has replied since `since`.
    pub(super) fn has_quorum(&self, since: Time) -> bool {
        1 + self.peers.iter().filter(|peer| peer.last_contact >= since).count() >= self.quorum
    }

    /// Returns the latest heartbeat round to which a majority has replied. The leader itself always counts.
    pub(super) fn confirmed(&self) -> u64 {
        let mut rounds: Vec<u64> = self.peers.iter().map(|peer| peer.round).collect();
        rounds.push(self.reads.round);
        rounds.sort_unstable_by(|a, b| b.cmp(a));
        rounds.get(self.quorum.max(1) - 1).copied().unwrap_or(0)
    }
}
