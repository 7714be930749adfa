//! The coordinator: collects votes, decides and distributes the decision.

use super::{Message, Output, TwoPhase};
use crate::commit::{MopResults, RecordKind, Txn, TxnId};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction that this node coordinates.
#[derive(Debug)]
pub(super) struct Coordination {
    pub txn: Txn,
    pub phase: Phase,
    /// When messages without a response are sent again.
    pub repeat_at: Time,
    /// When missing votes count as no.
    pub deadline: Time,
}

#[derive(Debug)]
pub(super) enum Phase {
    /// Waiting for votes; these have arrived.
    Voting(BTreeMap<NodeId, MopResults>),
    /// The commit record is being written, with the results of all participants.
    Resolving(MopResults),
    /// Committed; these participants have not acknowledged it.
    Committed(BTreeSet<NodeId>),
}

impl TwoPhase {
    /// Starts a client's transaction on keys of several nodes, as its coordinator. Nothing is persisted: if
    /// this node crashes, the transaction is aborted.
    pub(super) fn begin(&mut self, now: Time, txn: Txn, out: &mut Output) {
        out.extend(
            txn.nodes.iter().map(|to| Effect::Send { to: *to, message: Message::Prepare(txn.clone()) }),
        );
        let repeat_at = now + self.options.timing.heartbeat;
        let deadline = now + self.vote_timeout();
        let phase = Phase::Voting(BTreeMap::new());
        self.coordinating.insert(txn.id, Coordination { txn, phase, repeat_at, deadline });
    }

    /// Handles a yes vote. When all participants have voted yes, the commit record is written.
    pub(super) fn receive_yes(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        results: MopResults,
        out: &mut Output,
    ) {
        // Planted bug own-vote-late: if the coordinator's own vote is the last one missing, the transaction
        // is aborted.
        let late = self.has(Bug::OwnVoteLate);
        match self.coordinating.get_mut(&id) {
            Some(Coordination { txn, phase: Phase::Voting(yes), .. }) => {
                yes.insert(from, results);
                let missing: Vec<NodeId> =
                    txn.nodes.iter().copied().filter(|node| !yes.contains_key(node)).collect();
                match missing[..] {
                    [] => self.resolve(now, id, out),
                    [node] if late && node == self.participant.me => self.abort(id, None, out),
                    _ => {}
                }
            }
            Some(_) => {}
            // A late vote on a transaction that was decided long ago.
            None => self.send_decision(from, id, out),
        }
    }

    /// All votes are yes: writes the commit record. The transaction is committed as soon as that is durable.
    fn resolve(&mut self, now: Time, id: TxnId, out: &mut Output) {
        let Some(Coordination { phase, .. }) = self.coordinating.get_mut(&id) else { return };
        let Phase::Voting(yes) = phase else { return };
        let results: MopResults = std::mem::take(yes).into_values().flatten().collect();
        *phase = Phase::Resolving(results.clone());
        // Planted bug decision-not-logged: the commit record is not persisted.
        if self.has(Bug::DecisionNotLogged) {
            self.participant.add_unpersisted(now, RecordKind::Resolved(id, results));
        } else {
            self.participant.write(now, RecordKind::Resolved(id, results), out);
        }
        out.push(Effect::Send { to: self.participant.me, message: Message::Resolved(id) });
    }

    /// The commit record is durable: informs the client and the participants.
    pub(super) fn resolved(&mut self, now: Time, id: TxnId, out: &mut Output) {
        let repeat_at = now + self.options.timing.heartbeat;
        let Some(coordination) = self.coordinating.get_mut(&id) else { return };
        let Phase::Resolving(results) = &coordination.phase else { return };
        self.participant.respond(&coordination.txn, true, Some(results), out);
        let nodes: BTreeSet<NodeId> = coordination.txn.nodes.iter().copied().collect();
        out.extend(nodes.iter().map(|to| Effect::Send { to: *to, message: Message::Commit(id) }));
        coordination.phase = Phase::Committed(nodes);
        coordination.repeat_at = repeat_at;
    }

    /// Aborts a transaction after a no or a missing vote, and informs all participants but `except`, which
    /// voted no. Presumed abort: it is forgotten at once, because the answer to an inquiry about an unknown
    /// transaction is that it was aborted.
    pub(super) fn abort(&mut self, id: TxnId, except: Option<NodeId>, out: &mut Output) {
        let voting = matches!(self.coordinating.get(&id), Some(Coordination { phase: Phase::Voting(_), .. }));
        if !voting {
            return;
        }
        let Some(Coordination { txn, .. }) = self.coordinating.remove(&id) else { return };
        let others = txn.nodes.iter().filter(|node| Some(**node) != except);
        out.extend(others.map(|to| Effect::Send { to: *to, message: Message::Abort(id) }));
        self.participant.respond(&txn, false, None, out);
    }

    /// Handles a participant's acknowledgement of the commit. When none is missing, the coordinator stops
    /// sending it.
    pub(super) fn receive_ack(&mut self, now: Time, from: NodeId, id: TxnId, out: &mut Output) {
        let Some(Coordination { phase: Phase::Committed(left), .. }) = self.coordinating.get_mut(&id) else {
            return;
        };
        left.remove(&from);
        // Planted bug commit-forgotten-early: one acknowledgement is enough.
        if left.is_empty() || self.options.bug == Some(Bug::CommitForgottenEarly) {
            self.coordinating.remove(&id);
            self.participant.write(now, RecordKind::Ended(id), out);
        }
    }

    /// Returns the decision on a transaction of this coordinator, if there is one.
    fn decision(&self, id: TxnId) -> Option<bool> {
        match self.coordinating.get(&id).map(|coordination| &coordination.phase) {
            Some(Phase::Voting(_) | Phase::Resolving(_)) => None,
            Some(Phase::Committed(_)) => Some(true),
            // Planted bug commit-forgotten-early: a transaction that it has forgotten counts as aborted.
            None if self.has(Bug::CommitForgottenEarly) => Some(false),
            // Planted bug presumes-commit: the answer to an inquiry about an unknown transaction is that it
            // committed.
            None if self.has(Bug::PresumesCommit) => {
                Some(self.participant.local_txn(id).and_then(|known| known.state.decision()).unwrap_or(true))
            }
            None => {
                Some(self.participant.local_txn(id).and_then(|known| known.state.decision()).unwrap_or(false))
            }
        }
    }

    /// Answers an inquiry about a transaction of this coordinator.
    pub(super) fn send_decision(&self, to: NodeId, id: TxnId, out: &mut Output) {
        if let Some(committed) = self.decision(id) {
            let message = if committed { Message::Commit(id) } else { Message::Abort(id) };
            out.push(Effect::Send { to, message });
        }
    }

    /// Repeats messages without a response, and ends the wait for votes at the deadline.
    pub(super) fn check_timeouts(&mut self, now: Time, out: &mut Output) {
        let heartbeat = self.options.timing.heartbeat;
        let mut overdue = Vec::new();
        for (id, Coordination { txn, phase, repeat_at, deadline }) in &mut self.coordinating {
            if matches!(phase, Phase::Voting(_)) && now >= *deadline {
                overdue.push(*id);
            }
            if now < *repeat_at {
                continue;
            }
            *repeat_at = now + heartbeat;
            match phase {
                Phase::Voting(yes) => {
                    let missing = txn.nodes.iter().filter(|node| !yes.contains_key(node));
                    out.extend(
                        missing.map(|to| Effect::Send { to: *to, message: Message::Prepare(txn.clone()) }),
                    );
                }
                Phase::Resolving(_) => {}
                Phase::Committed(left) => {
                    // A participant may be down for long, so the decision is repeated less often.
                    *repeat_at = now + 4 * heartbeat;
                    out.extend(left.iter().map(|to| Effect::Send { to: *to, message: Message::Commit(*id) }));
                }
            }
        }
        for id in overdue {
            // Planted bug silence-is-yes: missing votes count as yes.
            if self.has(Bug::SilenceIsYes) {
                self.resolve(now, id, out);
            } else {
                self.abort(id, None, out);
            }
        }
    }
}
