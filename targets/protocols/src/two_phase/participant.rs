//! The participant: votes, and learns the decision.

use super::{Message, Output, TwoPhase};
use crate::commit::{RecordKind, Txn, TxnId, TxnState};
use crate::{Bug, Effect};
use history::{NodeId, Time};

impl TwoPhase {
    /// Votes on a transaction at the request of the coordinator, `from`.
    pub(super) fn vote(&mut self, now: Time, from: NodeId, txn: &Txn, out: &mut Output) {
        if !txn.nodes.contains(&self.participant.me) {
            return;
        }
        let id = txn.id;
        let before = out.len();
        let message = match self.participant.vote(now, txn, out) {
            Some(results) => Message::Yes(id, results),
            None => Message::No(id),
        };
        // Planted bug prepare-not-persisted: the vote is sent without being persisted.
        if self.has(Bug::PrepareNotPersisted) {
            let mut place = 0;
            out.retain(|effect| {
                place += 1;
                place <= before || !matches!(effect, Effect::Persist(_))
            });
        }
        if self.participant.in_doubt().contains(&id) {
            self.inquire_at.entry(id).or_insert(now + self.options.timing.election);
        }
        out.push(Effect::Send { to: from, message });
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
        self.participant.decide(now, id, commit, None, out);
        self.inquire_at.remove(&id);
        if commit {
            out.push(Effect::Send { to: id.coordinator, message: Message::Ack(id) });
        }
    }

    /// Answers an inquiry. The coordinator has the decision; another participant may have it (cooperative
    /// termination, BHG §7.4): if it has applied the decision, or if it has not voted, because then it never
    /// will, and so the transaction is aborted.
    pub(super) fn answer_inquiry(&mut self, now: Time, from: NodeId, id: TxnId, out: &mut Output) {
        if id.coordinator == self.participant.me {
            return self.send_decision(from, id, out);
        }
        // Planted bug refusal-forgotten: it answers that the transaction is aborted, but may still vote yes.
        if self.has(Bug::RefusalForgotten) && self.participant.local_txn(id).is_none() {
            return out.push(Effect::Send { to: from, message: Message::Abort(id) });
        }
        self.participant.refuse_to_vote(now, id, out);
        let decision = self.participant.local_txn(id).and_then(|known| known.state.decision());
        if let Some(committed) = decision {
            let message = if committed { Message::Commit(id) } else { Message::Abort(id) };
            out.push(Effect::Send { to: from, message });
        }
    }

    /// Inquires about transactions that have been in doubt for too long. If only a coordinator that is down
    /// has the decision, this continues until it is back: two-phase commit blocks.
    pub(super) fn inquire(&mut self, now: Time, out: &mut Output) {
        let soon = now + 4 * self.options.timing.heartbeat;
        let due = self.inquire_at.iter().filter(|(_, due)| **due <= now);
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.inquire_at.insert(id, soon);
            if id.coordinator == self.participant.me {
                if !self.coordinating.contains_key(&id) {
                    // This node is the coordinator and has no commit record: the transaction was not
                    // committed.
                    self.apply_decision(now, id, false, out);
                }
                continue;
            }
            // Planted bug aborts-after-yes: the participant aborts unilaterally after a timeout.
            if self.has(Bug::AbortsAfterYes) {
                self.apply_decision(now, id, false, out);
                continue;
            }
            let nodes = self
                .participant
                .local_txn(id)
                .and_then(|known| known.txn.as_ref())
                .map(|txn| txn.nodes.clone());
            let others = nodes.into_iter().flatten().filter(|node| *node != self.participant.me);
            out.extend(others.map(|to| Effect::Send { to, message: Message::Inquire(id) }));
        }
    }
}
