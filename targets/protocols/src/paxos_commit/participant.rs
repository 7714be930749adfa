//! The participant: votes with a proposal, and learns the decision.

use super::{Message, Output, PaxosCommit};
use crate::commit::{RecordKind, Txn, TxnId, TxnState};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::BTreeMap;
use std::time::Duration;

impl PaxosCommit {
    /// Votes on a transaction at the request of `from`. A yes is a proposal of *prepared* to all acceptors,
    /// in ballot 0 of the participant's own instance. A no needs no proposal: only the participant itself can
    /// propose *prepared* where nothing was accepted, so the transaction is aborted in any case.
    pub(super) fn vote(&mut self, now: Time, from: NodeId, txn: &Txn, out: &mut Output) {
        if !txn.nodes.contains(&self.participant.me) {
            return;
        }
        let id = txn.id;
        let before = out.len();
        let vote = self.participant.vote(now, txn, out);
        // Planted bug prepare-not-persisted: the vote is sent without being persisted.
        if self.has(Bug::PrepareNotPersisted) {
            let mut place = 0;
            out.retain(|effect| {
                place += 1;
                place <= before || !matches!(effect, Effect::Persist(_))
            });
        }
        if let Some(committed) = self.decision(id) {
            let message = if committed { Message::Commit(id) } else { Message::Abort(id) };
            return out.push(Effect::Send { to: from, message });
        }
        let Some(results) = vote else { return };
        self.inquire_at.entry(id).or_insert((now + self.options.timing.election, false));
        let votes = vec![(self.participant.me, true)];
        for to in &self.participant.nodes {
            out.push(Effect::Send { to: *to, message: Message::Propose(id, 0, votes.clone()) });
        }
        out.push(Effect::Send { to: from, message: Message::Prepared(id, results) });
    }

    /// Returns the decision on a transaction: `true` for commit, `false` for abort, `None` if this node has
    /// none.
    pub(super) fn decision(&self, id: TxnId) -> Option<bool> {
        self.participant.local_txn(id)?.state.decision()
    }

    /// Applies the decision to commit, or to abort if `commit` is false. It may come from any node that has
    /// it.
    pub(super) fn apply_decision(&mut self, now: Time, id: TxnId, commit: bool, out: &mut Output) {
        // Planted bug commit-applied-twice: a repeated decision is applied again.
        let committed =
            self.participant.local_txn(id).is_some_and(|known| known.state == TxnState::Committed);
        if self.has(Bug::CommitAppliedTwice) && commit && committed {
            self.participant.apply_again(id);
            self.participant.write(now, RecordKind::AppliedAgain(id), out);
        }
        self.conclude(now, id, commit, out);
        self.participant.decide(now, id, commit, None, out);
        self.inquire_at.remove(&id);
    }

    /// Answers an inquiry. If this node has not voted it never will, and so the transaction is aborted.
    pub(super) fn answer_inquiry(&mut self, now: Time, from: NodeId, id: TxnId, out: &mut Output) {
        // Planted bug refusal-forgotten: it answers that the transaction is aborted, but may still vote yes.
        if self.has(Bug::RefusalForgotten) && self.participant.local_txn(id).is_none() {
            return out.push(Effect::Send { to: from, message: Message::Abort(id) });
        }
        self.participant.refuse_to_vote(now, id, out);
        if let Some(committed) = self.decision(id) {
            let message = if committed { Message::Commit(id) } else { Message::Abort(id) };
            out.push(Effect::Send { to: from, message });
        }
    }

    /// Inquires about transactions that have been in doubt for too long; if no participant has the decision,
    /// starts a ballot.
    pub(super) fn inquire(&mut self, now: Time, out: &mut Output) {
        let wait = self.options.timing.election / 2;
        for id in self.participant.in_doubt().clone() {
            if self.leading.contains_key(&id) {
                continue;
            }
            let soon = now + wait + self.rng.span(Duration::ZERO, wait);
            let (due, inquired) = self.inquire_at.entry(id).or_insert((now, false));
            if now < *due {
                continue;
            }
            // Inquiries and ballots alternate.
            let has_inquired = *inquired;
            *inquired = !has_inquired;
            *due = soon;
            let Some(txn) = self.participant.local_txn(id).and_then(|known| known.txn.clone()) else {
                continue;
            };
            if has_inquired {
                self.start_ballot(now, txn, BTreeMap::new(), out);
            } else {
                let others = txn.nodes.iter().filter(|node| **node != self.participant.me);
                out.extend(others.map(|to| Effect::Send { to: *to, message: Message::Inquire(id) }));
            }
        }
    }
}
