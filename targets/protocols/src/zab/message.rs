//! The messages between Zab nodes.

use super::log::{Command, Txn, Zxid};
use super::snapshot::Snapshot;
use history::wording::joined;
use history::{CallId, NodeId, Outcome};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A vote in a leader election, and the reasons for it: candidates are compared by their current epoch, then
/// by their last zxid.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Vote {
    /// The epoch to which the candidate's history belongs.
    pub current: u64,
    /// The last zxid of the candidate's history.
    pub last: Zxid,
    /// The candidate that gets the vote.
    pub leader: NodeId,
}

/// What the sender of a vote ([`Message::Notify`]) is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerState {
    /// The sender takes part in an election.
    Looking,
    /// The sender's election is over, and it follows the node for which it voted.
    Following,
    /// The sender is leader, or about to be.
    Leading,
}

/// A message between Zab nodes. `link` is the number of a follower's connection to its leader, drawn at
/// random by the follower: messages of earlier connections are ignored, as if their socket had been closed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Phase 0, the election: sends the vote that the sender currently holds.
    Notify {
        /// The election round; votes of different rounds are not counted together.
        round: u64,
        /// The candidate, and why it is preferred.
        vote: Vote,
        /// Whether the sender is still in the election.
        state: ServerState,
    },
    /// Phase 1, CEPOCH: the follower connects, with the last epoch that it has accepted.
    FollowerInfo {
        /// The number of the follower's connection.
        link: u64,
        /// The last epoch that the follower has accepted.
        accepted: u64,
    },
    /// Phase 1, NEWEPOCH: the leader proposes a new epoch, later than all epochs that a quorum had accepted.
    NewEpoch {
        /// The number of the follower's connection.
        link: u64,
        /// The number of the new epoch.
        epoch: u64,
    },
    /// Phase 1, ACK-E: the follower accepts the new epoch and describes its history. It no longer takes part
    /// in earlier epochs.
    AckEpoch {
        /// The number of the follower's connection.
        link: u64,
        /// The accepted epoch.
        epoch: u64,
        /// Whether the follower has accepted this epoch now. If it had accepted it before, it does not count
        /// towards the quorum.
        fresh: bool,
        /// The epoch to which the follower's history belongs.
        current: u64,
        /// The last zxid of each epoch in its history.
        ends: Vec<Zxid>,
    },
    /// Phase 2, NEWLEADER: the leader sends what the follower needs to have the same history, with which the
    /// epoch begins.
    NewLeader {
        /// The number of the follower's connection.
        link: u64,
        /// The leader's new epoch.
        epoch: u64,
        /// The state up to `keep`, if the leader has dropped transactions that the follower lacks.
        snapshot: Option<Box<Snapshot>>,
        /// The last transaction of its own history that the follower keeps.
        keep: Zxid,
        /// The transactions that come after `keep` in the leader's history.
        txns: Vec<Txn>,
    },
    /// Phase 2, ACK-LD: the follower has the epoch's initial history on disk.
    AckLeader {
        /// The number of the follower's connection.
        link: u64,
        /// The epoch that starts with this history.
        epoch: u64,
        /// The last zxid of its history.
        last: Zxid,
    },
    /// Phase 2, COMMIT-LD: a quorum has the history. The follower may serve once it has delivered it.
    UpToDate {
        /// The number of the follower's connection.
        link: u64,
        /// The leader's epoch.
        epoch: u64,
        /// The last committed zxid.
        committed: Zxid,
    },
    /// Phase 3: proposes transactions, which the follower appends to its history.
    Propose {
        /// The leader's epoch.
        epoch: u64,
        /// The transactions, in order.
        txns: Vec<Txn>,
    },
    /// Phase 3: acknowledges that the follower's history is durable.
    Ack {
        /// The leader's epoch.
        epoch: u64,
        /// The last zxid of the follower's history.
        last: Zxid,
    },
    /// Phase 3: a quorum has the transactions up to `zxid`, so they are committed.
    Commit {
        /// The leader's epoch.
        epoch: u64,
        /// The last committed zxid.
        zxid: Zxid,
    },
    /// The leader's heartbeat, which prevents elections. By `last`, a follower detects that it misses
    /// transactions. The reply is an [`Message::Ack`].
    Ping {
        /// The leader's epoch.
        epoch: u64,
        /// The last zxid of the leader's history.
        last: Zxid,
        /// The last committed zxid.
        committed: Zxid,
    },
    /// The follower requests transactions again that were lost on the way to it. It has detected this by a
    /// [`Message::Ping`].
    Missing {
        /// The leader's epoch.
        epoch: u64,
        /// The last zxid that the follower has.
        after: Zxid,
    },
    /// Forwards a client's request to the leader.
    Forward {
        /// The leader's epoch.
        epoch: u64,
        /// The client's call, or a sync before a read.
        command: Command,
    },
    /// The leader stops, so its followers should start an election.
    Stopping {
        /// The leader's epoch.
        epoch: u64,
    },
    /// The result of a forwarded call. Only the bug `answered-before-applied` uses it: normally the node that
    /// forwarded a call delivers it itself.
    Done {
        /// The client and the number of its call.
        call_id: CallId,
        /// Its result.
        outcome: Outcome,
    },
    /// The leader's reply to a sync. Only the bug `sync-without-quorum` uses it: normally a sync is
    /// broadcast.
    Synced {
        /// The random number that identifies the sync.
        token: u64,
        /// The last zxid that the leader has committed.
        committed: Zxid,
    },
}

impl fmt::Debug for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Vote { current, last, leader } = self;
        write!(f, "{leader} (epoch {current}, last {last})")
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Notify { round, vote, state: ServerState::Looking } => {
                write!(f, "Notify round {round}: {vote:?}")
            }
            Message::Notify { round, vote, state } => {
                write!(f, "Notify round {round}: {vote:?}, {state:?}")
            }
            Message::FollowerInfo { accepted, .. } => write!(f, "FollowerInfo accepted {accepted}"),
            Message::NewEpoch { epoch, .. } => write!(f, "NewEpoch {epoch}"),
            Message::AckEpoch { epoch, fresh, current, ends, .. } => {
                let again = if *fresh { "" } else { " (again)" };
                write!(f, "AckEpoch {epoch}{again}: epoch {current}, history {}", Zxids(ends))
            }
            Message::NewLeader { epoch, snapshot, keep, txns, .. } => {
                let base = if snapshot.is_some() { "the snapshot of " } else { "" };
                write!(f, "NewLeader {epoch}: after {base}{keep} comes {}", Numbers(txns))
            }
            Message::AckLeader { epoch, last, .. } => write!(f, "AckLeader {epoch}: up to {last}"),
            Message::UpToDate { epoch, committed, .. } => {
                write!(f, "UpToDate {epoch}: committed {committed}")
            }
            Message::Propose { txns, .. } => write!(f, "Propose {}", Numbers(txns)),
            Message::Ack { last, .. } => write!(f, "Ack {last}"),
            Message::Commit { zxid, .. } => write!(f, "Commit {zxid}"),
            Message::Ping { epoch, last, committed } => {
                write!(f, "Ping epoch {epoch}: last {last}, committed {committed}")
            }
            Message::Missing { after, .. } => write!(f, "Missing after {after}"),
            Message::Forward { epoch, command: Command::Sync { .. } } => {
                write!(f, "Forward to epoch {epoch}: sync")
            }
            Message::Forward { epoch, command: Command::Call { call, .. } } => {
                write!(f, "Forward to epoch {epoch}: {call}")
            }
            Message::Stopping { epoch } => write!(f, "Stopping epoch {epoch}"),
            Message::Done { outcome, .. } => write!(f, "Done {outcome:?}"),
            Message::Synced { committed, .. } => write!(f, "Synced {committed}"),
        }
    }
}

struct Zxids<'a>(&'a [Zxid]);

impl fmt::Display for Zxids<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("empty");
        }
        write!(f, "up to {}", joined(self.0, " "))
    }
}

struct Numbers<'a>(&'a [Txn]);

impl fmt::Display for Numbers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => f.write_str("nothing"),
            [one] => write!(f, "{one}"),
            [first, .., last] => write!(f, "{} to {}", first.zxid, last.zxid),
        }
    }
}
