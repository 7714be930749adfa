//! The acceptor: stores the votes, so that no failure of a leader loses them.

use super::{Message, Output, PaxosCommit, Record, Votes};
use crate::commit::TxnId;
use crate::{Bug, Effect};
use history::NodeId;
use std::collections::BTreeMap;

/// An acceptor's state for one transaction: it covers one Paxos instance for each participant.
#[derive(Debug, Clone, Default)]
pub(super) struct AcceptorState {
    /// The highest ballot that the acceptor has promised, initially 0. It accepts nothing under lower
    /// ballots.
    pub promised: u64,
    /// The last accepted vote on behalf of each participant, if any: its ballot, and `true` for *prepared*.
    pub accepted: BTreeMap<NodeId, (u64, bool)>,
}

impl AcceptorState {
    /// Records that the acceptor accepts these votes under this ballot, which also promises the ballot.
    pub(super) fn accept(&mut self, ballot: u64, votes: &Votes) {
        self.promised = self.promised.max(ballot);
        self.accepted.extend(votes.iter().map(|(node, prepared)| (*node, (ballot, *prepared))));
    }
}

impl PaxosCommit {
    /// Handles phase 2a: accepts the proposal, unless a higher ballot was promised.
    pub(super) fn receive_propose(
        &mut self,
        from: NodeId,
        id: TxnId,
        ballot: u64,
        votes: Votes,
        out: &mut Output,
    ) {
        let ballots = self.ballots.or_default(id);
        if ballot < ballots.promised {
            return;
        }
        let is_repeated =
            votes.iter().all(|(node, prepared)| ballots.accepted.get(node) == Some(&(ballot, *prepared)));
        if !is_repeated {
            ballots.accept(ballot, &votes);
            // Planted bug acceptor-forgets: the acceptance is not persisted.
            if !self.has(Bug::AcceptorForgets) {
                out.push(Effect::Persist(Record::Accepted(id, ballot, votes.clone())));
            }
        }
        // In ballot 0 a participant proposes and the coordinator counts; in other ballots the leader does
        // both.
        let counts = if ballot == 0 { id.coordinator } else { from };
        out.push(Effect::Send { to: counts, message: Message::Accepted(id, ballot, votes) });
    }

    /// Handles phase 1a: promises to accept nothing of lower ballots, and reports what was accepted.
    pub(super) fn receive_promise_request(&mut self, from: NodeId, id: TxnId, ballot: u64, out: &mut Output) {
        if let Some(committed) = self.decision(id) {
            let message = if committed { Message::Commit(id) } else { Message::Abort(id) };
            return out.push(Effect::Send { to: from, message });
        }
        let ballots = self.ballots.or_default(id);
        if ballot < ballots.promised {
            return;
        }
        if ballot > ballots.promised {
            ballots.promised = ballot;
            out.push(Effect::Persist(Record::Promised(id, ballot)));
        }
        let accepted = ballots.accepted.iter().map(|(node, (ballot, prepared))| (*node, *ballot, *prepared));
        let message = Message::Promise(id, ballot, accepted.collect());
        out.push(Effect::Send { to: from, message });
    }
}
