//! The leader of a transaction: the coordinator, and after its failure the participant that leads the
//! termination protocol.

use super::{Message, Output, ThreePhase, UndecidedState};
use crate::commit::{MopResults, Txn, TxnId, TxnState};
use crate::{Bug, Effect};
use history::{NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction that this node leads.
#[derive(Debug)]
pub(super) struct Leading {
    pub txn: Txn,
    /// This node's rank as leader: 0 for the coordinator. A participant that replaces a failed leader has a
    /// higher rank than that leader.
    pub rank: u16,
    pub phase: Phase,
    /// The results of all participants, if this node has received them.
    pub results: Option<MopResults>,
    /// When messages without a response are sent again.
    pub repeat_at: Time,
    /// When participants that have not responded are considered failed.
    pub deadline: Time,
}

#[derive(Debug)]
pub(super) enum Phase {
    /// The coordinator waits for votes; these have arrived.
    Voting(BTreeMap<NodeId, MopResults>),
    /// Waiting until all operational participants are pre-committed; these have not acknowledged it.
    PreCommitting(BTreeSet<NodeId>),
    /// A new leader waits for the participants' states; `None` stands for one that has restarted.
    CollectingStates(BTreeMap<NodeId, Option<UndecidedState>>),
}

impl ThreePhase {
    /// Starts a client's transaction on keys of several nodes, as its coordinator.
    pub(super) fn begin(&mut self, now: Time, txn: Txn, out: &mut Output) {
        out.extend(
            txn.nodes.iter().map(|to| Effect::Send { to: *to, message: Message::Prepare(txn.clone()) }),
        );
        let repeat_at = now + self.interval();
        let deadline = now + 2 * self.options.timing.election;
        let phase = Phase::Voting(BTreeMap::new());
        self.leading.insert(txn.id, Leading { txn, rank: 0, phase, results: None, repeat_at, deadline });
    }

    /// Handles a yes vote. When all participants have voted yes, the pre-commit phase starts.
    pub(super) fn receive_yes(
        &mut self,
        now: Time,
        from: NodeId,
        id: TxnId,
        results: MopResults,
        out: &mut Output,
    ) {
        let Some(leading) = self.leading.get_mut(&id) else {
            return self.answer_inquiry(now, from, id, out);
        };
        let Phase::Voting(yes) = &mut leading.phase else { return };
        yes.insert(from, results);
        if leading.txn.nodes.iter().all(|node| yes.contains_key(node)) {
            leading.results = Some(std::mem::take(yes).into_values().flatten().collect());
            self.pre_commit(now, id, None, out);
        }
    }

    /// Sends pre-commit to all participants that are not pre-committed; all operational ones must have
    /// received it before any commits.
    fn pre_commit(&mut self, now: Time, id: TxnId, nodes: Option<BTreeSet<NodeId>>, out: &mut Output) {
        let repeat_at = now + self.interval();
        let deadline = now + self.failure_timeout();
        // Planted bug skips-pre-commit: commits as soon as all votes are yes.
        if self.has(Bug::SkipsPreCommit) {
            return self.conclude(now, id, true, out);
        }
        let Some(leading) = self.leading.get_mut(&id) else { return };
        let nodes = nodes.unwrap_or_else(|| leading.txn.nodes.iter().copied().collect());
        let message = Message::PreCommit(id, leading.rank);
        out.extend(nodes.iter().map(|to| Effect::Send { to: *to, message: message.clone() }));
        leading.repeat_at = repeat_at;
        leading.deadline = deadline;
        leading.phase = Phase::PreCommitting(nodes);
    }

    /// Handles the acknowledgement of a pre-commit. When none is missing, the transaction commits.
    pub(super) fn receive_ack(&mut self, now: Time, from: NodeId, id: TxnId, rank: u16, out: &mut Output) {
        let Some(leading) = self.leading.get_mut(&id).filter(|leading| leading.rank == rank) else { return };
        let Phase::PreCommitting(left) = &mut leading.phase else { return };
        left.remove(&from);
        if left.is_empty() {
            self.conclude(now, id, true, out);
        }
    }

    /// Counts a participant that has restarted as failed, for this transaction.
    pub(super) fn count_as_failed(&mut self, now: Time, from: NodeId, id: TxnId, out: &mut Output) {
        match self.leading.get_mut(&id).map(|leading| &mut leading.phase) {
            Some(Phase::PreCommitting(left)) => {
                left.remove(&from);
                if left.is_empty() {
                    self.conclude(now, id, true, out);
                }
            }
            Some(Phase::CollectingStates(reports)) => {
                reports.insert(from, None);
                self.apply_termination_rules(now, id, false, out);
            }
            Some(Phase::Voting(_)) | None => {}
        }
    }

    /// Persists the decision to commit, or to abort if `commit` is false, then informs the client and the
    /// participants.
    pub(super) fn conclude(&mut self, now: Time, id: TxnId, commit: bool, out: &mut Output) {
        let Some(Leading { txn, results, .. }) = self.leading.remove(&id) else { return };
        self.participant.refuse_to_vote(now, id, out);
        self.participant.decide(now, id, commit, results.as_ref(), out);
        self.participant.respond(&txn, commit, results.as_ref(), out);
        self.follows.remove(&id);
        let message = if commit { Message::Commit(id) } else { Message::Abort(id) };
        let others = txn.nodes.iter().filter(|node| **node != self.participant.me);
        out.extend(others.map(|to| Effect::Send { to: *to, message: message.clone() }));
    }

    /// Starts the termination protocol as the next leader, after all earlier ones have failed.
    pub(super) fn start_termination(&mut self, now: Time, txn: Txn, rank: u16, out: &mut Output) {
        let id = txn.id;
        let others = txn.nodes.iter().filter(|node| **node != self.participant.me);
        out.extend(others.map(|to| Effect::Send { to: *to, message: Message::StateRequest(id, rank) }));
        let repeat_at = now + self.interval();
        let deadline = now + self.failure_timeout();
        let phase = Phase::CollectingStates(BTreeMap::new());
        self.leading.insert(id, Leading { txn, rank, phase, results: None, repeat_at, deadline });
    }

    /// Handles the state of a participant, which this node has requested as leader of the termination
    /// protocol.
    pub(super) fn receive_state_reply(
        &mut self,
        now: Time,
        from: NodeId,
        (id, rank, report): (TxnId, u16, UndecidedState),
        out: &mut Output,
    ) {
        let Some(leading) = self.leading.get_mut(&id).filter(|leading| leading.rank == rank) else { return };
        if let Phase::CollectingStates(reports) = &mut leading.phase {
            reports.insert(from, Some(report));
            self.apply_termination_rules(now, id, false, out);
        }
    }

    /// Applies the termination rules (BHG §7.5) once every participant has reported its state or is
    /// considered failed: if none is pre-committed, none has committed, and all abort; otherwise the
    /// uncertain ones are pre-committed first, and then all commit. A participant that had decided would have
    /// reported the decision.
    fn apply_termination_rules(&mut self, now: Time, id: TxnId, overdue: bool, out: &mut Output) {
        let mine = self.participant.local_txn(id).map(|known| known.state);
        let Some(Leading { txn, phase: Phase::CollectingStates(reports), .. }) = self.leading.get(&id) else {
            return;
        };
        let complete =
            txn.nodes.iter().all(|node| *node == self.participant.me || reports.contains_key(node));
        if !complete && !overdue {
            return;
        }
        let is_any_pre_committed = mine == Some(TxnState::PreCommitted)
            || reports.values().any(|report| *report == Some(UndecidedState::PreCommitted));
        if !is_any_pre_committed {
            return self.conclude(now, id, false, out);
        }
        let uncertain = reports.iter().filter(|(_, report)| **report == Some(UndecidedState::Uncertain));
        let mut nodes: BTreeSet<NodeId> = uncertain.map(|(node, _)| *node).collect();
        nodes.insert(self.participant.me);
        self.pre_commit(now, id, Some(nodes), out);
    }

    /// Repeats messages without a response, and ends the wait for failed participants at the deadline.
    pub(super) fn check_timeouts(&mut self, now: Time, out: &mut Output) {
        let interval = self.interval();
        let mut overdue = Vec::new();
        for (id, Leading { txn, rank, phase, repeat_at, deadline, .. }) in &mut self.leading {
            if now >= *deadline {
                overdue.push(*id);
                continue;
            }
            if now < *repeat_at {
                continue;
            }
            *repeat_at = now + interval;
            match phase {
                Phase::Voting(yes) => {
                    let missing = txn.nodes.iter().filter(|node| !yes.contains_key(node));
                    for node in missing {
                        out.push(Effect::Send { to: *node, message: Message::Prepare(txn.clone()) });
                    }
                }
                Phase::PreCommitting(left) => {
                    for node in left.iter() {
                        out.push(Effect::Send { to: *node, message: Message::PreCommit(*id, *rank) });
                    }
                }
                Phase::CollectingStates(reports) => {
                    let me = self.participant.me;
                    let missing = txn.nodes.iter().filter(|node| **node != me && !reports.contains_key(node));
                    for node in missing {
                        out.push(Effect::Send { to: *node, message: Message::StateRequest(*id, *rank) });
                    }
                }
            }
        }
        for id in overdue {
            match self.leading.get(&id).map(|leading| &leading.phase) {
                Some(Phase::Voting(_)) => self.conclude(now, id, false, out),
                // Participants that have not acknowledged are considered failed; all operational ones are
                // pre-committed.
                Some(Phase::PreCommitting(_)) => self.conclude(now, id, true, out),
                Some(Phase::CollectingStates(_)) => self.apply_termination_rules(now, id, true, out),
                None => {}
            }
        }
    }
}
