//! The messages between nodes. 1a, 1b, 2a and 2b are the names in Lamport's papers.

use crate::ClockReading;
use crate::paxos::Ballot;
use history::{Call, CallId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A command that the nodes choose for a slot of the log, and then execute in the order of the slots.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// No operation: a new leader proposes this for a slot that would otherwise remain a gap (*Paxos Made
    /// Simple* §3).
    NoOp,
    /// A client's call.
    Call {
        /// The client and the number of its call.
        call_id: CallId,
        /// The requested operation.
        call: Call,
        /// The reading of the first proposer's clock, if the call depends on time.
        at: Option<ClockReading>,
    },
}

/// A command that an acceptor has accepted for a slot under a ballot (*Paxos Made Moderately Complex* §2.2).
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pvalue {
    /// The slot, from 1.
    pub slot: u64,
    /// The ballot of the leader that proposed the command.
    pub ballot: Ballot,
    /// The accepted command.
    pub command: Command,
}

/// A message between Multi-Paxos nodes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Requests a pre-vote: whether the receiver would promise this ballot. It changes no state on either
    /// node.
    PreVote {
        /// The ballot that the sender would use in an election.
        ballot: Ballot,
        /// The slot up to which the sender has the chosen commands.
        after: u64,
    },
    /// The reply to a [`Message::PreVote`]: whether the sender would promise the ballot.
    PreVoteReply {
        /// The ballot of the request.
        ballot: Ballot,
        /// Whether the sender of the reply would promise the ballot.
        granted: bool,
    },
    /// Phase 1a, for all slots at once: requests a promise to accept nothing under lower ballots.
    Prepare {
        /// The candidate's ballot.
        ballot: Ballot,
        /// The slot up to which the candidate has the chosen commands. The promise covers the slots after it.
        after: u64,
    },
    /// Phase 1b: promises the ballot and returns what the sender has accepted. A candidate also sends it to
    /// itself, after the [`crate::Effect::Persist`] of its own promise.
    Promise {
        /// The promised ballot.
        ballot: Ballot,
        /// The slot from the request: the sender reports only later ones.
        after: u64,
        /// The chosen commands of the slots after `after`, as far as the sender has them.
        chosen: Vec<Command>,
        /// The commands that the sender has accepted for later slots.
        accepted: Vec<Pvalue>,
    },
    /// Phase 2a: requests that the receiver accepts the leader's proposals.
    Accept {
        /// The leader's ballot.
        ballot: Ballot,
        /// The proposed commands, with their slots.
        entries: Vec<(u64, Command)>,
        /// The slot up to which everything is chosen.
        chosen: u64,
    },
    /// Phase 2b: the sender has durably accepted the proposals. A leader also sends it to itself, after the
    /// [`crate::Effect::Persist`].
    Accepted {
        /// The leader's ballot.
        ballot: Ballot,
        /// The accepted slots.
        slots: Vec<u64>,
    },
    /// Refuses a request, because the sender has promised a higher ballot.
    Refuse {
        /// The ballot of the refused request.
        ballot: Ballot,
        /// The ballot that the sender has promised.
        promised: Ballot,
    },
    /// The leader's heartbeat, which prevents elections, announces chosen slots and confirms that the leader
    /// may serve reads.
    Heartbeat {
        /// The leader's ballot.
        ballot: Ballot,
        /// The slot up to which everything is chosen.
        chosen: u64,
        /// The number of this heartbeat round. The leader serves a read once a majority has replied to a
        /// round that started after the read arrived.
        round: u64,
    },
    /// The reply to a heartbeat: the sender has promised no higher ballot.
    HeartbeatReply {
        /// The leader's ballot.
        ballot: Ballot,
        /// The heartbeat round to which this replies.
        round: u64,
    },
    /// Requests the chosen commands that the sender lacks.
    Learn {
        /// The last slot for which the sender has the chosen command.
        after: u64,
    },
    /// Sends chosen commands to a node that lacks them.
    Chosen {
        /// The slot after which the commands begin.
        after: u64,
        /// The commands, in the order of their slots.
        commands: Vec<Command>,
    },
    /// From a leader that shuts down: requests that the receiver starts an election at once.
    TakeOver {
        /// The ballot of that leader.
        ballot: Ballot,
    },
    /// Sends the state to a node that lacks commands which the sender has dropped.
    Snapshot {
        /// The last slot whose command was applied.
        last: u64,
        /// The state after that command.
        store: Box<crate::Store>,
    },
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::NoOp => f.write_str("no-op"),
            Command::Call { call, .. } => write!(f, "{call}"),
        }
    }
}

impl fmt::Debug for Pvalue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?} by {}", self.slot, self.command, self.ballot)
    }
}

/// Formats proposals as `1: write k0 5, 2: no-op`.
pub(super) struct Slots<'a, I>(pub(super) &'a I);

impl<'a, I> fmt::Debug for Slots<'a, I>
where
    &'a I: IntoIterator<Item = &'a (u64, Command)>,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (slot, command)) in self.0.into_iter().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            write!(f, "{comma}{slot}: {command:?}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::PreVote { ballot, after } => write!(f, "PreVote {ballot} after {after}"),
            Message::PreVoteReply { ballot, granted: true } => write!(f, "PreVoteReply {ballot}: yes"),
            Message::PreVoteReply { ballot, granted: false } => write!(f, "PreVoteReply {ballot}: no"),
            Message::Prepare { ballot, after } => write!(f, "Prepare {ballot} after {after}"),
            Message::Promise { ballot, after, chosen, accepted } => {
                write!(f, "Promise {ballot} after {after}")?;
                if !chosen.is_empty() {
                    write!(f, ", chosen {chosen:?}")?;
                }
                write!(f, ", accepted {accepted:?}")
            }
            Message::Accept { ballot, entries, chosen } => {
                write!(f, "Accept {ballot} [{:?}], chosen up to {chosen}", Slots(entries))
            }
            Message::Accepted { ballot, slots } => write!(f, "Accepted {ballot} {slots:?}"),
            Message::Refuse { ballot, promised } => write!(f, "Refuse {ballot}, promised {promised}"),
            Message::Heartbeat { ballot, chosen, round } => {
                write!(f, "Heartbeat {ballot}, chosen up to {chosen}, round {round}")
            }
            Message::HeartbeatReply { ballot, round } => write!(f, "HeartbeatReply {ballot}, round {round}"),
            Message::Learn { after } => write!(f, "Learn after {after}"),
            Message::Chosen { after, commands } => write!(f, "Chosen after {after} {commands:?}"),
            Message::TakeOver { ballot } => write!(f, "Takeover from {ballot}"),
            Message::Snapshot { last, .. } => write!(f, "Snapshot up to {last}"),
        }
    }
}
