//! # Three-phase commit
//!
//! After Skeen (*Nonblocking Commit Protocols*, SIGMOD 1981), as described by Bernstein, Hadzilacos and
//! Goodman (*Concurrency Control and Recovery in Database Systems*, 1987, §7.5: "BHG"). The part that all
//! atomic commitment protocols share is described in [`crate::commit`].
//!
//! ## The additional phase
//!
//! Two-phase commit blocks because some node may have committed while all operational ones are uncertain.
//! Therefore, after all have voted yes, the coordinator first sends them *this fact* (pre-commit), and
//! commits only when all operational nodes have acknowledged it. Then no operational node is uncertain when
//! any node commits, and the remaining nodes can derive from their own states what the failed ones may have
//! done.
//!
//! ## Termination
//!
//! A participant in doubt inquires at its leader, initially the coordinator; every response restarts its
//! timeout. If no response arrives for long, the leader is considered failed, and the next participant in the
//! list replaces it (a rank is a place in that list, and a node that has followed a higher rank ignores lower
//! ones). The new leader requests the states of all participants (`leader.rs`):
//!
//! 1. if a participant has decided, that decision holds;
//! 2. if no operational participant is pre-committed, none has committed: abort;
//! 3. otherwise the uncertain ones are pre-committed first, and then all commit.
//!
//! A participant that has restarted since it voted does not take part in this, whatever state it recovered:
//! the others may have decided without it in the meantime. It inquires until a node returns the decision. If
//! *all* participants have restarted, none decided in the absence of the others, and their recovered states
//! together are complete: the same rules are applied to all of them (total failure).
//!
//! ## Limits
//!
//! All this depends on one assumption: a node that is considered failed *has* failed. If nodes only crash,
//! and messages arrive, with repetitions, well within the timeouts, that is true, and no operational node
//! ever waits for a failed one. **A partition violates the assumption**: each side considers the other
//! failed; the side with a pre-committed participant commits, and the other aborts (BHG §7.5 explicitly
//! assumes that communication never fails). Long pauses and clocks that run too fast have the same effect.
//! This is not a bug in the code but a property of the protocol, and the catalogue claims only that it
//! tolerates crashes.
//!
//! ## What is persisted, and when
//!
//! Votes, before they are sent; the pre-committed state, before it is acknowledged; decisions, before they
//! are sent.
//!
//! ## Where to look
//!
//! `leader.rs` the coordinator and its successors · `participant.rs` · `message.rs`; `crate::commit` for
//! votes, locks, call ids and the ledger. Comments that begin with `Planted bug` mark every branch where a
//! [`Bug`] can be planted. `testscripts/three-phase/` has examples of all this.
//!
//! ## What we left out
//!
//! * The quorum-based variant (Skeen 1982; E3PC of Keidar and Dolev 1998), which preserves atomicity under
//!   partitions and blocks the smaller side.
//! * Presumptions: every participant persists every decision.

mod leader;
mod message;
mod participant;

pub use message::{Message, UndecidedState};

use crate::catalog::ProtocolInfo;
use crate::commit::{HasParticipant, Invariants, Participant, Record, SERVES, TxnId};
use crate::{Bug, Effect, Input, Journal, Options, Protocol, Role, Status};
use history::{NodeId, Rng, Time};
use leader::{Leading, Phase};
use participant::Following;
use std::collections::BTreeMap;
use std::time::Duration;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs three-phase commit. It takes part in a transaction if it stores one of the keys, and
/// coordinates it if it stores the first key.
#[derive(Debug)]
pub struct ThreePhase {
    participant: Participant,
    options: Options,
    leading: BTreeMap<TxnId, Leading>,
    follows: BTreeMap<TxnId, Following>,
    /// The time of the boot, until the first step: something may have to be done at once.
    boot_alarm: Option<Time>,
}

impl Protocol for ThreePhase {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "three-phase",
        about: "three-phase commit with its termination protocol: never blocks while nodes only crash, and violates \
                atomicity when the network is partitioned",
        serves: &SERVES,
        guarantees: &["linearizable", "strict-serializable", "atomic-nonblocking"],
        tolerates: &["kill", "crash"],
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
        let initial = Participant::new((me, founders), &options);
        let participant = journal.replay(initial, Participant::replay).started(now);
        let leading = BTreeMap::new();
        let follows = BTreeMap::new();
        ThreePhase { participant, options, leading, follows, boot_alarm: Some(now) }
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
            Input::Wake | Input::Change(_) => {}
            Input::Stop => self.participant.stopping = true,
        }
        self.check_timeouts(now, out);
        self.inquire(now, out);
    }

    fn alarm(&self) -> Option<Time> {
        let led = self.leading.values().map(|leading| leading.repeat_at.min(leading.deadline));
        let followed = self.participant.in_doubt().iter().filter(|id| !self.leading.contains_key(id));
        let inquiries = followed.filter_map(|id| self.follows.get(id)).map(|follow| follow.repeat_at);
        led.chain(inquiries).chain(self.boot_alarm).min()
    }

    fn status(&self) -> Status {
        let stopped = self.participant.stopping && self.leading.values().all(|leading| leading.rank > 0);
        // Every node coordinates the transactions of its own keys, so each counts as a leader.
        Status { role: Role::Leader, term: 0, leader: None, committed: self.participant.committed(), stopped }
    }
}

impl ThreePhase {
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the interval at which messages without a response are repeated. It is short, so that not all
    /// of them are lost.
    fn interval(&self) -> Duration {
        self.options.timing.heartbeat
    }

    /// Returns after how long without a message a node is considered failed.
    fn failure_timeout(&self) -> Duration {
        4 * self.options.timing.election
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::Prepare(txn) => self.vote(now, from, &txn, out),
            Message::Yes(id, results) => self.receive_yes(now, from, id, results, out),
            Message::No(id) => {
                let voting = self.leading.get(&id).map(|leading| &leading.phase);
                if let Some(Phase::Voting(_)) = voting {
                    self.conclude(now, id, false, out);
                }
            }
            Message::PreCommit(id, rank) => self.receive_pre_commit(now, from, id, rank, out),
            Message::Ack(id, rank) => self.receive_ack(now, from, id, rank, out),
            Message::Commit(id) => self.apply_decision(now, id, true, out),
            Message::Abort(id) => self.apply_decision(now, id, false, out),
            Message::Inquire(id) => self.answer_inquiry(now, from, id, out),
            Message::Undecided(id) => self.receive_undecided(now, from, id),
            Message::Restarted(id, report) => self.receive_restarted(now, from, id, report, out),
            Message::StateRequest(id, rank) => self.receive_state_request(now, from, id, rank, out),
            Message::StateReply(id, rank, report) => {
                self.receive_state_reply(now, from, (id, rank, report), out)
            }
        }
    }
}

impl HasParticipant for ThreePhase {
    fn participant(&self) -> &Participant {
        &self.participant
    }
}
