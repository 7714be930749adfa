//! # Two-phase commit, presumed abort
//!
//! After Gray (*Notes on Data Base Operating Systems*, 1978) and Mohan, Lindsay and Obermarck (*Transaction
//! Management in the R\* Distributed Database Management System*, TODS 11:4, 1986: "R\*"). The part that all
//! atomic commitment protocols share is described in [`crate::commit`].
//!
//! ## The two phases
//!
//! The coordinator sends *prepare* to every participant, including itself. A participant that can commit
//! locks its keys, persists its vote with the transaction's operations, and votes yes; from then on it is
//! uncertain. If all vote yes, the coordinator persists that the transaction is committed
//! ([`crate::commit::RecordKind::Resolved`]): **this record is the decision**. As soon as it is durable, and
//! not before, the client and the participants are informed. Each participant persists the decision, applies
//! it and acknowledges it; when all have, the coordinator stops sending it
//! ([`crate::commit::RecordKind::Ended`]). A single no, or a missing vote at the deadline, aborts the
//! transaction.
//!
//! ## Presumed abort
//!
//! The coordinator persists nothing before the decision, and nothing at all if the decision is to abort
//! (R\*). It can forget an aborted transaction at once, because the answer to an inquiry about an unknown
//! transaction is that it was aborted. That is correct: the coordinator never forgets a committed
//! transaction, and after a crash it recovers every one with a durable record; about the others no node was
//! informed.
//!
//! ## Transactions in doubt
//!
//! A participant that voted yes and receives no decision inquires at the coordinator and at the other
//! participants (cooperative termination: Bernstein, Hadzilacos and Goodman 1987, §7.4, "BHG"). A participant
//! that has the decision returns it. One that has not voted durably refuses to vote yes from then on, so that
//! the decision is certain, too. If all of them are uncertain, they wait until the coordinator is back, and
//! their keys stay locked. **The protocol blocks**, which no protocol with one coordinator and no more
//! messages can avoid (Skeen 1981). Clients that access such a key receive an error.
//!
//! ## What is persisted, and when
//!
//! Votes, before they are sent; the commit record, before any node is informed; decisions, before they are
//! acknowledged; the end. At boot the coordinator continues to send the decisions that it persisted and did
//! not end, and participants in doubt inquire. A coordinator that finds its own vote but no commit record
//! aborts.
//!
//! ## Where to look
//!
//! `coordinator.rs` · `participant.rs` · `message.rs`; `crate::commit` for votes, locks, call ids and the
//! ledger. Comments that begin with `Planted bug` mark every branch where a [`Bug`] can be planted.
//! `testscripts/two-phase/` has examples of all this.

mod coordinator;
mod message;
mod participant;

pub use message::Message;

use crate::catalog::ProtocolInfo;
use crate::commit::{GUARANTEES, HasParticipant, Invariants, Participant, Record, RecordKind, SERVES, TxnId};
use crate::{Bug, Effect, Input, Journal, Options, Protocol, Role, Status};
use coordinator::{Coordination, Phase};
use history::{NodeId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs two-phase commit. It takes part in a transaction if it stores one of the keys, and
/// coordinates it if it stores the first key.
#[derive(Debug)]
pub struct TwoPhase {
    participant: Participant,
    options: Options,
    coordinating: BTreeMap<TxnId, Coordination>,
    /// When it inquires about each transaction in doubt.
    inquire_at: BTreeMap<TxnId, Time>,
    /// The time of the boot, until the first step: something may have to be done at once.
    boot_alarm: Option<Time>,
}

impl Protocol for TwoPhase {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "two-phase",
        about: "two-phase commit, presumed abort: transactions over keys that are partitioned among the nodes",
        serves: &SERVES,
        guarantees: &GUARANTEES,
        tolerates: &["partition", "kill", "crash", "pause", "packets", "clock", "disk", "pressure"],
        detects_retries: true,
    };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Self {
        Self::boot_from(me, founders, &mut disk.into(), options, now, rng)
    }

    fn boot_from(
        me: NodeId,
        founders: &[NodeId],
        journal: &mut Journal<Record>,
        options: Options,
        now: Time,
        _: Rng,
    ) -> Self {
        let initial = (Participant::new((me, founders), &options), BTreeSet::new());
        let (participant, unended) = journal.replay(initial, |(participant, unended), record| {
            participant.replay(record);
            match record.kind {
                RecordKind::Resolved(id, _) => unended.insert(id),
                RecordKind::Ended(id) => unended.remove(&id),
                _ => false,
            };
        });
        let mut core = TwoPhase {
            inquire_at: participant.in_doubt().iter().map(|id| (*id, now)).collect(),
            participant: participant.started(now),
            options,
            coordinating: BTreeMap::new(),
            boot_alarm: Some(now),
        };
        for id in unended {
            core.resume_commit(now, id);
        }
        core
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.boot_alarm = None;
        self.participant.persist_boot(now, out);
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => {
                if let Some(txn) = self.participant.request(now, id, (call_id, call), out) {
                    self.begin(now, txn, out);
                }
            }
            Input::Wake => {}
            Input::Stop => self.participant.stopping = true,
            Input::Change(_) => {}
        }
        self.check_timeouts(now, out);
        self.inquire(now, out);
    }

    fn alarm(&self) -> Option<Time> {
        let repeats = self.coordinating.values().map(|coordination| match coordination.phase {
            Phase::Voting(_) => coordination.repeat_at.min(coordination.deadline),
            Phase::Resolving(_) => Time::NEVER,
            Phase::Committed(_) => coordination.repeat_at,
        });
        repeats
            .chain(self.inquire_at.values().copied())
            .chain(self.boot_alarm)
            .min()
            .filter(|time| *time < Time::NEVER)
    }

    fn status(&self) -> Status {
        let stopped = self.participant.stopping && self.coordinating.is_empty();
        // Every node coordinates the transactions of its own keys, so each counts as a leader.
        Status { role: Role::Leader, term: 0, leader: None, committed: self.participant.committed(), stopped }
    }
}

impl TwoPhase {
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns how long a coordinator waits for votes.
    fn vote_timeout(&self) -> Duration {
        2 * self.options.timing.election
    }

    /// Resumes sending the decision of a transaction that an earlier incarnation committed and did not end.
    fn resume_commit(&mut self, now: Time, id: TxnId) {
        if let Some(txn) = self.participant.local_txn(id).and_then(|known| known.txn.clone()) {
            let phase = Phase::Committed(txn.nodes.iter().copied().collect());
            self.coordinating.insert(id, Coordination { txn, phase, repeat_at: now, deadline: now });
        }
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::Prepare(txn) => self.vote(now, from, &txn, out),
            Message::Yes(id, results) => self.receive_yes(now, from, id, results, out),
            Message::No(id) => self.abort(id, Some(from), out),
            Message::Resolved(id) if from == self.participant.me => self.resolved(now, id, out),
            Message::Resolved(_) => {}
            Message::Commit(id) => self.apply_decision(now, id, true, out),
            Message::Abort(id) => self.apply_decision(now, id, false, out),
            Message::Ack(id) => self.receive_ack(now, from, id, out),
            Message::Inquire(id) => self.answer_inquiry(now, from, id, out),
        }
    }
}

impl HasParticipant for TwoPhase {
    fn participant(&self) -> &Participant {
        &self.participant
    }
}
