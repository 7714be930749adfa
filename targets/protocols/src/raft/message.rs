//! The messages between Raft nodes.

use super::log::{LogEntry, LogPosition};
use serde::{Deserialize, Serialize};

/// A message between Raft nodes. `term` is the sender's term, or in a pre-vote reply the term of the request.
/// § refers to the Raft paper ([`crate::raft`]).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Requests a pre-vote: whether the receiver would vote for the sender in the term after `term`. It
    /// changes no state on either node (Ongaro's thesis, 9.6).
    PreVote {
        /// The sender's current term.
        term: u64,
        /// The last position of the sender's log.
        last: LogPosition,
    },
    /// The reply to a [`Message::PreVote`]: whether the sender would vote for the receiver.
    PreVoteReply {
        /// The term of the request.
        term: u64,
        /// Whether the sender of the reply would grant its vote.
        granted: bool,
    },
    /// Requests a vote for the sender (RequestVote, §5.2).
    RequestVote {
        /// The term of the election.
        term: u64,
        /// The last position of the candidate's log.
        last: LogPosition,
    },
    /// The reply to a [`Message::RequestVote`], which grants or refuses the vote. A candidate also sends it
    /// to itself, after the [`crate::Effect::Persist`] of its own vote.
    Vote {
        /// The term of the election.
        term: u64,
        /// Whether the sender votes for the candidate.
        granted: bool,
    },
    /// Replicates entries (AppendEntries, §5.3); without entries it is a heartbeat. In both cases the
    /// receiver checks that its log has the entry at `previous`, and so detects that it lacks entries.
    Append {
        /// The leader's term.
        term: u64,
        /// The position just before the entries.
        previous: LogPosition,
        /// The entries, in order.
        entries: Vec<LogEntry>,
        /// The leader's commit index.
        commit: u64,
        /// The leader's latest heartbeat round. The leader serves a read once a majority has replied to a
        /// round that started after the read arrived.
        round: u64,
    },
    /// The reply to a [`Message::Append`] or a complete snapshot: the sender's log matches the leader's up to
    /// `matched` and is durable up to there.
    Ack {
        /// The leader's term.
        term: u64,
        /// The index up to which the logs match.
        matched: u64,
        /// The heartbeat round of the message to which this replies.
        round: u64,
    },
    /// The reply to a [`Message::Append`] that does not fit: the sender's log has no matching entry at the
    /// position before the new entries.
    Reject {
        /// The leader's term.
        term: u64,
        /// The index of the position that does not match, by which the leader recognises late replies.
        rejected: u64,
        /// Where to continue: the first entry of the conflicting term, or the position after the log's end,
        /// with term zero.
        conflict: LogPosition,
        /// The heartbeat round of the message to which this replies.
        round: u64,
    },
    /// Sends a chunk of a snapshot (InstallSnapshot, §7).
    Install {
        /// The leader's term.
        term: u64,
        /// The last position that the snapshot includes.
        last: LogPosition,
        /// The offset of the chunk in the encoded snapshot.
        offset: u64,
        /// The bytes of the chunk.
        data: Vec<u8>,
        /// Whether this is the last chunk.
        done: bool,
        /// The leader's latest heartbeat round.
        round: u64,
    },
    /// Reports how much of a snapshot has arrived, so that the leader sends the next chunk. The reply to the
    /// last chunk is an [`Message::Ack`] instead.
    Received {
        /// The leader's term.
        term: u64,
        /// The last position that the snapshot includes.
        last: LogPosition,
        /// The number of bytes received.
        bytes: u64,
        /// The heartbeat round of the message to which this replies.
        round: u64,
    },
    /// Rejects a message of an old term, so that its sender adopts the current one.
    Stale {
        /// The term of the node that rejects it.
        term: u64,
    },
    /// From a leader that shuts down or was removed: requests that the receiver starts an election at once
    /// (TimeoutNow, Ongaro's thesis, 3.10).
    TimeoutNow {
        /// The term of the leader that steps down.
        term: u64,
    },
    /// From a leader to itself, after the [`crate::Effect::Persist`] of its entries: they are durable, so the
    /// leader now counts as one of the nodes that store them.
    Persisted {
        /// The leader's term.
        term: u64,
        /// The index up to which the log is durable.
        index: u64,
    },
}

impl Message {
    /// Returns the message's term.
    pub(super) fn term(&self) -> u64 {
        match *self {
            Message::PreVote { term, .. }
            | Message::PreVoteReply { term, .. }
            | Message::RequestVote { term, .. }
            | Message::Vote { term, .. }
            | Message::Append { term, .. }
            | Message::Ack { term, .. }
            | Message::Reject { term, .. }
            | Message::Install { term, .. }
            | Message::Received { term, .. }
            | Message::Stale { term }
            | Message::TimeoutNow { term }
            | Message::Persisted { term, .. } => term,
        }
    }

    /// Whether a receiver with a lower term must adopt this term. A pre-vote must not change terms, and its
    /// reply only repeats the term of the request.
    pub(super) fn raises_term(&self) -> bool {
        !matches!(self, Message::PreVote { .. } | Message::PreVoteReply { .. })
    }

    /// Whether a sender with an old term gets a [`Message::Stale`] in reply.
    pub(super) fn needs_reply(&self) -> bool {
        matches!(
            self,
            Message::PreVote { .. }
                | Message::RequestVote { .. }
                | Message::Append { .. }
                | Message::Install { .. }
        )
    }
}
