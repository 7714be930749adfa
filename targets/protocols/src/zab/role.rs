//! The roles of a node, with the state that exists only in each role.

use super::log::Zxid;
use super::message::Vote;
use history::{CallId, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node's role and its state.
#[derive(Debug)]
pub(super) enum RoleState {
    /// The node has no leader and takes part in an election (phase 0).
    Looking(Looking),
    /// The node follows a leader, or connects to it.
    Following(Following),
    /// The node has won an election. It is the leader, or prepares to lead ([`Phase`]).
    Leading(Box<Leading>),
    /// The node has shut down on request, and sends no more messages.
    Stopped,
}

/// The state of an election on a node.
#[derive(Debug)]
pub(super) struct Looking {
    /// Its current vote.
    pub(super) vote: Vote,
    /// The latest vote of each node in this round.
    pub(super) votes: BTreeMap<NodeId, Vote>,
    /// When the election is decided, unless a better vote arrives before; `None` until a quorum has the same
    /// vote.
    pub(super) decided_at: Option<Time>,
}

/// A follower's state about its leader.
#[derive(Debug)]
pub(super) struct Following {
    pub(super) leader: NodeId,
    /// The number of the connection to the leader.
    pub(super) link: u64,
    pub(super) stage: Stage,
    /// When the last message of the leader arrived.
    pub(super) last_contact: Time,
    /// How long the leader may be silent before the follower starts an election.
    pub(super) election_timeout: Duration,
    /// The last committed zxid, according to the leader.
    pub(super) committed: Zxid,
    /// The last zxid of its own history when the last ping announced later ones; `None` if it did not.
    pub(super) behind_at: Option<Zxid>,
}

/// How far a follower has joined its leader's epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The follower connects to the leader, and waits for the number of the leader's epoch.
    Connecting,
    /// The follower has accepted the leader's epoch, and waits for the history with which that epoch begins.
    AcceptedEpoch {
        /// The epoch.
        epoch: u64,
        /// Whether it had not accepted this epoch before.
        fresh: bool,
    },
    /// The follower has the initial history of the epoch with this number, and waits until a quorum has it.
    Synchronised(u64),
    /// The follower accepts the leader's transactions in the epoch with this number, and serves clients.
    Serving(u64),
}

impl Stage {
    /// Returns the leader's epoch if the follower has the initial history of that epoch; otherwise `None`.
    pub(super) fn synchronised(self) -> Option<u64> {
        match self {
            Stage::Synchronised(epoch) | Stage::Serving(epoch) => Some(epoch),
            Stage::Connecting | Stage::AcceptedEpoch { .. } => None,
        }
    }
}

/// The state of a leader since its election.
#[derive(Debug)]
pub(super) struct Leading {
    pub(super) phase: Phase,
    /// When it was elected, or entered a later phase.
    pub(super) since: Time,
    pub(super) followers: BTreeMap<NodeId, Follower>,
    /// The number of transactions in its own history that are known to be durable.
    pub(super) persisted: usize,
    /// The nodes, including itself, that have accepted its epoch as a new one.
    pub(super) accepted_epoch: BTreeSet<NodeId>,
    /// The nodes, including itself, that have the initial history of its epoch.
    pub(super) synchronised: BTreeSet<NodeId>,
    /// Planted bug answered-before-applied: the node that forwarded each call.
    pub(super) origins: BTreeMap<CallId, NodeId>,
}

/// The phase of a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The leader waits until a quorum has connected. Each node sends the last epoch that it has accepted.
    Gathering,
    /// The leader waits until a quorum has accepted its new epoch, which has this number.
    Discovery(u64),
    /// The leader waits until a quorum has its history. The number is that of its epoch.
    Synchronisation(u64),
    /// The leader creates transactions in the epoch with this number.
    Broadcast(u64),
}

impl Phase {
    /// Returns the leader's new epoch; `None` until the leader has chosen one.
    pub(super) fn epoch(self) -> Option<u64> {
        match self {
            Phase::Gathering => None,
            Phase::Discovery(epoch) | Phase::Synchronisation(epoch) | Phase::Broadcast(epoch) => Some(epoch),
        }
    }
}

/// The leader's view of a follower.
#[derive(Debug)]
pub(super) struct Follower {
    /// The number of the follower's connection to the leader.
    pub(super) link: u64,
    /// The last epoch that it had accepted when it connected.
    pub(super) accepted: u64,
    /// When its last message arrived.
    pub(super) last_contact: Time,
    /// The last zxid of each epoch in the follower's history; `None` until the follower has accepted the new
    /// epoch.
    pub(super) ends: Option<Vec<Zxid>>,
    /// Whether it was sent the history: from then on it must be sent all proposals.
    pub(super) gets_proposals: bool,
    /// The number of transactions of the leader's history that it has on disk; `None` until it has
    /// acknowledged the initial history.
    pub(super) acked: Option<usize>,
}
