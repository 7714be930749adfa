//! The participant: votes, follows the leader, and replaces it if it fails.

use super::{Message, Output, ThreePhase, UndecidedState};
use crate::commit::{RecordKind, Txn, TxnId, TxnState};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::BTreeMap;

/// The leader that this node follows in a transaction that is in doubt.
#[derive(Debug)]
pub(super) struct Following {
    /// The leader's rank: 0 for the coordinator. A participant that replaces a failed leader has a higher
    /// rank than that leader.
    pub rank: u16,
    /// When the leader's last message arrived.
    pub last_message: Time,
    /// When this node inquires about the decision again.
    pub repeat_at: Time,
    /// The other participants that have restarted since they voted, with their recovered states. Used only if
    /// this node has restarted, too: if all participants have, these states determine the decision.
    pub lost: BTreeMap<NodeId, UndecidedState>,
}

impl ThreePhase {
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
            self.follow(now, id);
        }
        out.push(Effect::Send { to: from, message });
    }

    /// Returns the leader that this node follows, initially the coordinator.
    fn follow(&mut self, now: Time, id: TxnId) -> &mut Following {
        let repeat_at = now + self.options.timing.election;
        self.follows.entry(id).or_insert_with(|| Following {
            rank: 0,
            last_message: now,
            repeat_at,
            lost: BTreeMap::new(),
        })
    }

    /// Returns the state of an undecided transaction, and whether this node has restarted since it voted.
    fn undecided_state(&self, id: TxnId) -> Option<(UndecidedState, bool)> {
        let known = self.participant.local_txn(id)?;
        match known.state {
            TxnState::Uncertain => Some((UndecidedState::Uncertain, known.recovered)),
            TxnState::PreCommitted => Some((UndecidedState::PreCommitted, known.recovered)),
            TxnState::Committed | TxnState::Aborted => None,
        }
    }

    /// Accepts a leader of this rank, unless this node follows a higher one or has restarted since it voted;
    /// returns its state then.
    fn accept_leader(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        rank: u16,
        out: &mut Output,
    ) -> Option<UndecidedState> {
        let Some((report, recovered)) = self.undecided_state(id) else {
            self.answer_inquiry(now, from, id, out);
            return None;
        };
        // Planted bug recovered-takes-part: a restarted participant takes part with its recovered state.
        if recovered && !self.has(Bug::RecoveredTakesPart) {
            out.push(Effect::Send { to: from, message: Message::Restarted(id, report) });
            return None;
        }
        let follow = self.follow(now, id);
        if rank < follow.rank {
            return None;
        }
        follow.rank = rank;
        follow.last_message = now;
        // This node led with a lower rank, and another considers it failed: it stops leading.
        if self.leading.get(&id).is_some_and(|leading| leading.rank < rank) {
            self.leading.remove(&id);
        }
        Some(report)
    }

    /// Handles a pre-commit, the leader's message that all participants voted yes: persists and acknowledges
    /// it.
    pub(super) fn receive_pre_commit(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        rank: u16,
        out: &mut Output,
    ) {
        if self.accept_leader(now, from, id, rank, out).is_some() {
            self.participant.pre_commit(now, id, out);
            out.push(Effect::Send { to: from, message: Message::Ack(id, rank) });
        }
    }

    /// Reports this node's state to a new leader. If this node has not voted it never will, so the
    /// transaction is aborted.
    pub(super) fn receive_state_request(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        rank: u16,
        out: &mut Output,
    ) {
        self.participant.refuse_to_vote(now, id, out);
        if let Some(report) = self.accept_leader(now, from, id, rank, out) {
            out.push(Effect::Send { to: from, message: Message::StateReply(id, rank, report) });
        }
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
        if self.leading.contains_key(&id) {
            // This node leads the termination protocol, and another participant has sent the decision.
            self.conclude(now, id, commit, out);
        }
        self.participant.decide(now, id, commit, None, out);
        self.follows.remove(&id);
    }

    /// Answers an inquiry with the decision, or that there is none yet. If this node has not voted it never
    /// will.
    pub(super) fn answer_inquiry(&mut self, now: Time, to: NodeId, id: TxnId, out: &mut Output) {
        if !self.leading.contains_key(&id) {
            self.participant.refuse_to_vote(now, id, out);
        }
        let message =
            match (self.participant.local_txn(id).map(|known| known.state), self.undecided_state(id)) {
                (Some(TxnState::Committed), _) => Message::Commit(id),
                (Some(TxnState::Aborted), _) if !self.leading.contains_key(&id) => Message::Abort(id),
                (_, Some((report, true))) if !self.has(Bug::RecoveredTakesPart) => {
                    Message::Restarted(id, report)
                }
                _ => Message::Undecided(id),
            };
        out.push(Effect::Send { to, message });
    }

    /// Handles the response that there is no decision yet. If it is from the leader, the leader has not
    /// failed.
    pub(super) fn receive_undecided(&mut self, now: Time, from: NodeId, id: TxnId) {
        let Some(nodes) =
            self.participant.local_txn(id).and_then(|known| known.txn.as_ref()).map(|txn| &txn.nodes)
        else {
            return;
        };
        if let Some(follow) = self.follows.get_mut(&id)
            && nodes.get(usize::from(follow.rank)) == Some(&from)
        {
            follow.last_message = now;
        }
    }

    /// Handles the report of a participant that has restarted: it cannot lead, and lacks the decision.
    pub(super) fn receive_restarted(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        report: UndecidedState,
        out: &mut Output,
    ) {
        self.count_as_failed(now, from, id, out);
        let Some((mine, recovered)) = self.undecided_state(id) else { return };
        let Some(nodes) =
            self.participant.local_txn(id).and_then(|known| known.txn.as_ref()).map(|txn| txn.nodes.clone())
        else {
            return;
        };
        let me = self.participant.me;
        let follow = self.follow(now, id);
        if !recovered {
            if nodes.get(usize::from(follow.rank)) == Some(&from) {
                follow.rank += 1;
                follow.last_message = now;
                follow.repeat_at = now;
            }
            return;
        }
        follow.lost.insert(from, report);
        // Total failure: all participants have restarted, so none has led since, and their recovered states
        // are complete. A participant that had decided before it went down would have reported the decision.
        if nodes.iter().all(|node| *node == me || follow.lost.contains_key(node)) {
            let pre_committed = mine == UndecidedState::PreCommitted
                || follow.lost.values().any(|report| *report == UndecidedState::PreCommitted);
            self.apply_decision(now, id, pre_committed, out);
        }
    }

    /// Inquires about transactions in doubt, and replaces a leader that has failed.
    pub(super) fn inquire(&mut self, now: Time, out: &mut Output) {
        let interval = self.interval();
        let timeout = self.failure_timeout();
        for id in self.participant.in_doubt().clone() {
            if self.leading.contains_key(&id) {
                continue;
            }
            let Some(known) = self.participant.local_txn(id) else { continue };
            let (Some(txn), recovered) = (known.txn.clone(), known.recovered) else { continue };
            let me = self.participant.me;
            if recovered {
                // Planted bug recovers-alone: a restarted participant that was uncertain aborts unilaterally.
                if self.has(Bug::RecoversAlone) {
                    self.apply_decision(now, id, false, out);
                    continue;
                }
                if !self.has(Bug::RecoveredTakesPart) {
                    let follow = self.follows.entry(id).or_insert_with(|| Following {
                        rank: 0,
                        last_message: now,
                        repeat_at: now,
                        lost: BTreeMap::new(),
                    });
                    if now >= follow.repeat_at {
                        follow.repeat_at = now + 4 * interval;
                        let others = txn.nodes.iter().filter(|node| **node != me);
                        out.extend(others.map(|to| Effect::Send { to: *to, message: Message::Inquire(id) }));
                    }
                    continue;
                }
            }
            let follow = self.follow(now, id);
            if now < follow.repeat_at {
                continue;
            }
            follow.repeat_at = now + 2 * interval;
            if now.since(follow.last_message) >= timeout {
                follow.rank += 1;
                follow.last_message = now;
            }
            let rank = follow.rank;
            // A rank is a position in `txn.nodes`. This node leads at its own rank, and past the end.
            match txn.nodes.get(usize::from(rank)) {
                Some(leader) if *leader != me => {
                    out.push(Effect::Send { to: *leader, message: Message::Inquire(id) });
                }
                _ => self.start_termination(now, txn, rank, out),
            }
        }
    }
}
