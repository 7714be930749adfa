//! The roles of a node besides that of an acceptor, which it always has.

use super::leader::Leader;
use super::message::{Command, Pvalue};
use crate::Bug;
use crate::paxos::{Ballot, Tally};
use history::{NodeId, Time};
use std::collections::BTreeMap;

/// A node's role, with the state that exists only in this role.
#[derive(Debug)]
pub(super) enum RoleState {
    /// Learns from a leader what is chosen; `None` while it waits for a leader.
    Follower(Option<Following>),
    /// Requests pre-votes for this ballot, without changing any state. The tally has the nodes that granted
    /// one.
    PreCandidate(Ballot, Tally),
    /// Requests promises (phase 1).
    Candidate(Scout),
    /// Has promises from a majority and proposes commands (phase 2).
    Leader(Box<Leader>),
}

/// A follower's state about its leader.
#[derive(Debug, Clone, Copy)]
pub(super) struct Following {
    pub(super) ballot: Ballot,
    /// When the last message of the leader arrived.
    pub(super) last_contact: Time,
    /// The slot up to which everything is chosen, according to the leader.
    pub(super) chosen: u64,
}

/// Phase 1 of a ballot, for all slots at once (a *scout*, PMMC §2.2).
#[derive(Debug)]
pub(super) struct Scout {
    pub(super) ballot: Ballot,
    /// The nodes that have promised the ballot.
    pub(super) promised: Tally,
    /// The accepted command with the highest ballot for each slot for which the candidate lacks the chosen
    /// command.
    pub(super) found: BTreeMap<u64, Found>,
}

/// The command that must be proposed for a slot.
#[derive(Debug)]
pub(super) struct Found {
    ballot: Ballot,
    pub(super) command: Command,
    /// Planted bug acks-of-any-ballot: the nodes that have accepted it, under any ballot.
    pub(super) by: Tally,
}

impl Scout {
    /// Records what `node` has accepted. For each slot the command with the highest ballot is kept (PMS §2.2,
    /// phase 2a).
    pub(super) fn record_accepted(&mut self, node: NodeId, pvalue: Pvalue, bug: Option<Bug>) {
        let Pvalue { slot, ballot, command } = pvalue;
        let best = self.found.entry(slot).or_insert_with(|| Found {
            ballot,
            command: command.clone(),
            by: Tally::default(),
        });
        if best.command == command {
            best.ballot = best.ballot.max(ballot);
        // Planted bug first-value-found: it keeps the first command that it found.
        } else if ballot > best.ballot && bug != Some(Bug::FirstValueFound) {
            *best = Found { ballot, command, by: Tally::default() };
        } else {
            return;
        }
        best.by.add(node);
    }
}
