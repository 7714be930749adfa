//! Two-phase commit between groups.
//!
//! The coordinator's memory is not needed for safety: the first [`Command::Decide`] in its group's log
//! counts. If the coordinator fails before that, the transaction can no longer commit, because only it had
//! the votes; the next leader decides *abort* when a participant inquires (presumed abort).

use super::command::{Command, Group, TxnCallId};
use super::message::Message;
use super::shard::{CommandResult, key_of};
use super::{GROUPS, Output, Request, Sharded, shard_of};
use crate::{Bug, Effect, RequestId};
use history::{Call, FailReason, Mop, MopResult, NodeId, Outcome, Reply, Time, UnknownReason};
use std::collections::BTreeMap;

/// A transaction that this node coordinates as the leader of a group.
#[derive(Debug)]
pub(super) struct Coordinating {
    id: RequestId,
    /// The group that coordinates the transaction: its log gets the decision.
    pub(super) coordinator: Group,
    parts: BTreeMap<Group, GroupPart>,
    /// The number of operations in the whole transaction.
    length: usize,
    since: Time,
    /// Whether a decision was proposed to the log.
    deciding: bool,
}

/// The part of one group.
#[derive(Debug, Default)]
struct GroupPart {
    mops: Vec<Mop>,
    /// The positions of the operations in the whole transaction.
    places: Vec<usize>,
    results: Option<Vec<MopResult>>,
}

impl Sharded {
    /// Starts a client's transaction on several shards.
    pub(super) fn coordinate(
        &mut self,
        now: Time,
        (id, txn): (RequestId, TxnCallId),
        (coordinator, call): (Group, &Call),
        out: &mut Output,
    ) {
        let Call::Txn { mops } = call else { return };
        let mut parts: BTreeMap<Group, GroupPart> = BTreeMap::new();
        for (place, mop) in mops.iter().enumerate() {
            let part = parts.entry(key_of(mop).map_or(coordinator, shard_of)).or_default();
            part.mops.push(mop.clone());
            part.places.push(place);
        }
        let length = mops.len();
        let coordinating = Coordinating { id, coordinator, parts, length, since: now, deciding: false };
        self.coordinating.insert(txn, coordinating);
        self.request_votes(txn, out);
    }

    /// Sends *prepare* to the groups that have not voted.
    fn request_votes(&self, txn: TxnCallId, out: &mut Output) {
        let Some(one) = self.coordinating.get(&txn) else { return };
        for (group, part) in one.parts.iter().filter(|(_, part)| part.results.is_none()) {
            let coordinator = one.coordinator;
            let mops = part.mops.clone();
            self.send_to_leader(*group, Message::Prepare { txn, group: *group, coordinator, mops }, out);
        }
    }

    /// Handles *prepare* as the leader of a participant: proposes it to the group's log.
    pub(super) fn receive_prepare(
        &mut self,
        txn: TxnCallId,
        (group, coordinator): (Group, Group),
        mops: Vec<Mop>,
        out: &mut Output,
    ) {
        if !self.leads(group) {
            return;
        }
        // Planted bug votes-unprepared: the vote is sent before the log contains the command.
        if self.has(Bug::VotesUnprepared)
            && let Some(shard) =
                self.shards.get(usize::from(group)).filter(|shard| shard.could_prepare(txn, &mops))
        {
            let results = Some(shard.evaluate(&mops));
            self.send_to_leader(coordinator, Message::Vote { txn, group, results }, out);
        }
        self.propose(group, &Command::Prepare { txn, coordinator, mops }, out);
    }

    /// Handles the vote of a group: `results` are those of its operations for a *yes*, and `None` for a *no*.
    /// One *no* aborts the transaction; *yes* is needed from all groups.
    pub(super) fn receive_vote(
        &mut self,
        txn: TxnCallId,
        group: Group,
        results: Option<Vec<MopResult>>,
        out: &mut Output,
    ) {
        let Some(one) = self.coordinating.get_mut(&txn).filter(|one| !one.deciding) else { return };
        let Some(part) = one.parts.get_mut(&group) else { return };
        match results {
            None => self.decide(txn, false, out),
            Some(results) => {
                part.results = Some(results);
                if one.parts.values().all(|part| part.results.is_some()) {
                    self.decide(txn, true, out);
                }
            }
        }
    }

    /// Proposes the decision to the coordinator's log; no other node is informed before it is committed
    /// there.
    fn decide(&mut self, txn: TxnCallId, commit: bool, out: &mut Output) {
        let Some(one) = self.coordinating.get_mut(&txn) else { return };
        one.deciding = true;
        let coordinator = one.coordinator;
        // Planted bug decision-forgotten: a commit is announced without being written to the log.
        if commit && self.has(Bug::DecisionForgotten) {
            return self.conclude(txn, true, out);
        }
        self.propose(coordinator, &Command::Decide { txn, commit }, out);
    }

    /// Informs the client and the participants of the decision.
    fn conclude(&mut self, txn: TxnCallId, commit: bool, out: &mut Output) {
        if let Some(one) = self.coordinating.remove(&txn) {
            let outcome = if commit { one.results() } else { Outcome::Fail(FailReason::Aborted) };
            out.push(Effect::Reply { id: one.id, outcome });
        }
        for to in self.nodes.clone() {
            out.push(Effect::Send { to, message: Message::Decision { txn, commit } });
        }
    }

    /// Ends a transaction in every group that this node leads and that has prepared it.
    pub(super) fn receive_decision(&mut self, txn: TxnCallId, commit: bool, out: &mut Output) {
        for group in 0..GROUPS {
            if self.leads(group) && self.shards[usize::from(group)].prepared.contains_key(&txn) {
                self.finish(group, txn, commit, out);
            }
        }
    }

    fn finish(&mut self, group: Group, txn: TxnCallId, commit: bool, out: &mut Output) {
        if self.finishing.insert((group, txn)) {
            self.propose(group, &Command::Finish { txn, commit }, out);
        }
    }

    /// Answers an inquiry about the decision on a transaction, if this node leads the group `coordinator`. If
    /// there is no decision and no coordinator is working on one, the transaction is aborted.
    pub(super) fn answer_inquiry(
        &mut self,
        from: NodeId,
        txn: TxnCallId,
        coordinator: Group,
        out: &mut Output,
    ) {
        let Some(shard) = self.shards.get(usize::from(coordinator)) else { return };
        if !self.leads(coordinator) {
            return;
        }
        match shard.decided.get(&txn) {
            Some(commit) => {
                let message = Message::Decision { txn, commit: *commit };
                out.push(Effect::Send { to: from, message });
            }
            None if self.coordinating.contains_key(&txn) => {}
            // Planted bug no-decision-means-abort: it answers before it has applied its whole log, and writes
            // nothing.
            None if self.has(Bug::NoDecisionMeansAbort) => {
                out.push(Effect::Send { to: from, message: Message::Decision { txn, commit: false } });
            }
            None => {
                self.propose(coordinator, &Command::Decide { txn, commit: false }, out);
            }
        }
    }

    /// Handles the result of the command that was applied at `index` of a group's log: replies to the client,
    /// or continues the two-phase commit.
    pub(super) fn handle_result(
        &mut self,
        group: Group,
        (index, term): (u64, u64),
        result: CommandResult,
        out: &mut Output,
    ) {
        let leads = self.leads(group);
        match result {
            CommandResult::Done(outcome) => {
                if let Some(Request { term: expected, id, .. }) = self.requests.remove(&(group, index)) {
                    let outcome = if expected == term {
                        outcome
                    } else if self.has(Bug::AnsweredByIndex) {
                        // Planted bug answered-by-index: the entry of another leader is taken for the
                        // client's.
                        Outcome::Ok(Reply::Done)
                    } else {
                        Outcome::Unknown(UnknownReason::Deposed)
                    };
                    out.push(Effect::Reply { id, outcome });
                }
            }
            CommandResult::Voted { txn, coordinator, results } if leads => {
                self.send_to_leader(coordinator, Message::Vote { txn, group, results }, out);
            }
            CommandResult::Decided { txn, commit } => {
                self.ended.push((txn, commit));
                if leads {
                    self.conclude(txn, commit, out);
                }
            }
            CommandResult::Finished { txn } => {
                self.finishing.remove(&(group, txn));
                let end = self.shards.get(usize::from(group)).and_then(|shard| shard.finished.get(&txn));
                if let Some(commit) = end {
                    self.ended.push((txn, *commit));
                }
            }
            CommandResult::Voted { .. } => {}
        }
    }

    /// Runs at regular intervals. As coordinator, it repeats requests for votes, and aborts after a timeout.
    /// As participant, it inquires about each transaction that was already prepared at the last tick.
    pub(super) fn tick(&mut self, now: Time, out: &mut Output) {
        self.next_tick = now + self.options.timing.heartbeat * 2;
        let timeout = self.options.timing.election * 2;
        let undecided = self.coordinating.iter().filter(|(_, one)| !one.deciding);
        let undecided: Vec<(TxnCallId, Time)> = undecided.map(|(txn, one)| (*txn, one.since)).collect();
        for (txn, since) in undecided {
            if now >= since + timeout { self.decide(txn, false, out) } else { self.request_votes(txn, out) }
        }
        let mut prepared_ticks = std::mem::take(&mut self.prepared_ticks);
        let mut waiting = BTreeMap::new();
        let led: Vec<Group> = (0..GROUPS).filter(|group| self.leads(*group)).collect();
        for group in led {
            let prepared = &self.shards[usize::from(group)].prepared;
            let prepared: Vec<(TxnCallId, Group)> =
                prepared.iter().map(|(txn, one)| (*txn, one.coordinator)).collect();
            for (txn, coordinator) in prepared {
                let ticks = prepared_ticks.remove(&(group, txn)).unwrap_or(0) + 1;
                waiting.insert((group, txn), ticks);
                // Planted bug aborts-alone: a participant aborts unilaterally after a timeout.
                if self.has(Bug::AbortsAlone) && ticks > 5 {
                    self.finish(group, txn, false, out);
                } else if ticks > 1 {
                    self.send_to_leader(coordinator, Message::Inquire { txn, coordinator }, out);
                }
            }
        }
        self.prepared_ticks = waiting;
    }

    /// Discards the state that this node had as leader of a group, after it was deposed.
    pub(super) fn discard_leader_state(&mut self, group: Group, out: &mut Output) {
        let by_index = self.has(Bug::AnsweredByIndex);
        let reports_abort = self.has(Bug::UndecidedReportedAborted);
        self.finishing.retain(|(of, _)| *of != group);
        self.requests.retain(|(of, _), request| {
            // Planted bug answered-by-index: writes wait until any entry with their index is committed.
            let kept = *of != group || (by_index && request.is_write);
            if !kept {
                out.push(Effect::Reply { id: request.id, outcome: Outcome::Unknown(UnknownReason::Deposed) });
            }
            kept
        });
        self.coordinating.retain(|_, one| {
            if one.coordinator == group {
                // If no decision was proposed, only an abort can follow: the votes were in this node's memory
                // alone. Planted bug undecided-reported-aborted: it reports an abort although a commit may be
                // in the log.
                let outcome = if one.deciding && !reports_abort {
                    Outcome::Unknown(UnknownReason::Deposed)
                } else {
                    Outcome::Fail(FailReason::Aborted)
                };
                out.push(Effect::Reply { id: one.id, outcome });
            }
            one.coordinator != group
        });
    }
}

impl Coordinating {
    /// Returns the results of all groups in the order of the operations.
    fn results(&self) -> Outcome {
        let mut results = vec![MopResult::Done; self.length];
        for part in self.parts.values() {
            for (place, result) in part.places.iter().zip(part.results.iter().flatten()) {
                if let Some(at) = results.get_mut(*place) {
                    *at = result.clone();
                }
            }
        }
        Outcome::Ok(Reply::Txn(results))
    }
}
