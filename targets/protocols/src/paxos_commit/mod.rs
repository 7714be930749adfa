//! # Paxos Commit
//!
//! After Gray and Lamport (*Consensus on Transaction Commit*, TODS 31:1, 2006: "GL"). The part that all
//! atomic commitment protocols share is described in [`crate::commit`].
//!
//! ## One instance of consensus for each vote
//!
//! Two-phase commit blocks because a single node makes the decision. Here no single node does: **a
//! transaction is committed if and only if Paxos chooses *prepared* for every participant**, each in an
//! instance of its own. All nodes are acceptors (2F+1 of them), so while F+1 are up and can communicate, any
//! node can find out or complete the decision.
//!
//! Ballot 0 of an instance belongs to its participant: after it has locked its keys and persisted its vote,
//! it proposes *prepared* to all acceptors at once (phase 2a); phase 1 is unnecessary, because no ballot is
//! lower. Acceptors persist what they accept and inform the coordinator (2b), which counts: when a majority
//! has accepted *prepared* for every participant, the transaction is committed. That takes one message delay
//! more than two-phase commit. A participant that cannot commit persists that and reports it; no other node
//! ever proposes *prepared* where nothing was accepted, so only *aborted* can be chosen for it, and all may
//! abort at once (GL, §4).
//!
//! ## A participant in doubt becomes leader
//!
//! A participant that receives no decision inquires at the others, and then leads a ballot of its own, higher
//! than all that it has observed: it requests promises from all acceptors (1a, 1b), for all instances
//! together. For each participant it proposes the value that was accepted in the highest ballot among those
//! reported by a majority, and ***aborted* where nothing was accepted** (2a); what a majority accepts is
//! chosen. Two majorities have an acceptor in common, so a value that was chosen before is proposed again. Of
//! several concurrent leaders the one with the highest ballot succeeds; their timeouts are random.
//!
//! So a crash of the coordinator blocks no participant, and no partition or pause makes two sides decide
//! differently: only the side with a majority of the acceptors makes progress.
//!
//! ## What is persisted, and when
//!
//! An acceptor persists promises and acceptances before it responds; a participant persists its vote before
//! it proposes it; decisions are persisted before they are sent. A leader persists its ballot before it uses
//! it, so that no later incarnation uses it again.
//!
//! ## Where to look
//!
//! `participant.rs` · `leader.rs` · `acceptor.rs` · `message.rs`; `crate::commit` for votes, locks, call ids
//! and the ledger. Comments that begin with `Planted bug` mark every branch where a [`Bug`] can be planted.
//! `testscripts/paxos-commit/` has examples of all this.
//!
//! ## What we left out
//!
//! * Bundling the messages of all instances, and acceptors that are also participants (GL), which save
//!   messages.
//! * Garbage collection: acceptors keep every ballot for ever.
//! * Faster Paxos Commit, in which acceptors inform every participant (GL).

mod acceptor;
mod leader;
mod message;
mod participant;

pub use message::{Message, Record, Votes};

use crate::catalog::ProtocolInfo;
use crate::commit::{HasParticipant, Invariants, Participant, SERVES, TxnId};
use crate::journal::SharedMap;
use crate::{Bug, Effect, Input, Journal, Options, Protocol, Role, Status, Timing, majority};
use acceptor::AcceptorState;
use history::{NodeId, Rng, Time};
use leader::Leading;
use std::collections::BTreeMap;
use std::time::Duration;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs Paxos Commit. It takes part in a transaction if it stores one of the keys, coordinates it
/// if it stores the first key, and is an acceptor for all transactions.
#[derive(Debug)]
pub struct PaxosCommit {
    participant: Participant,
    options: Options,
    rng: Rng,
    ballots: SharedMap<TxnId, AcceptorState>,
    leading: BTreeMap<TxnId, Leading>,
    /// For each transaction in doubt, when this node acts next, and whether it has inquired at the other
    /// participants by then.
    inquire_at: BTreeMap<TxnId, (Time, bool)>,
    /// The time of the boot, until the first step: something may have to be done at once.
    boot_alarm: Option<Time>,
}

impl Protocol for PaxosCommit {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "paxos-commit",
        about: "Paxos Commit: transactions that a majority of the nodes can always decide",
        serves: &SERVES,
        guarantees: &["linearizable", "strict-serializable", "atomic-nonblocking"],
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
        rng: Rng,
    ) -> Self {
        let initial = (Participant::new((me, founders), &options), SharedMap::<_, AcceptorState>::default());
        let (participant, ballots) = journal.replay(initial, |(participant, ballots), record| match record {
            Record::Promised(id, ballot) => {
                let ballots = ballots.or_default(*id);
                ballots.promised = ballots.promised.max(*ballot);
            }
            Record::Accepted(id, ballot, votes) => ballots.or_default(*id).accept(*ballot, votes),
            Record::Participant(record) => participant.replay(record),
        });
        let participant = participant.started(now);
        let leading = BTreeMap::new();
        let inquire_at = BTreeMap::new();
        PaxosCommit { participant, options, rng, ballots, leading, inquire_at, boot_alarm: Some(now) }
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
        let in_doubt = self.participant.in_doubt().iter().filter(|id| !self.leading.contains_key(id));
        let inquired = in_doubt.filter_map(|id| self.inquire_at.get(id)).map(|(due, _)| *due);
        led.chain(inquired).chain(self.boot_alarm).min()
    }

    fn status(&self) -> Status {
        let stopped = self.participant.stopping && self.leading.values().all(|leading| leading.ballot > 0);
        // Every node coordinates the transactions of its own keys, so each counts as a leader.
        Status { role: Role::Leader, term: 0, leader: None, committed: self.participant.committed(), stopped }
    }
}

impl PaxosCommit {
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the timeouts for a ballot. Short ones double with each round until they are the usual ones: if
    /// a slow disk made every ballot miss them, no transaction would ever be decided.
    fn timing(&self, ballot: u64) -> Timing {
        let given = self.options.timing;
        let usual = Timing::default();
        let factor = 1 << (ballot / self.participant.nodes.len() as u64).min(10);
        Timing {
            election: (given.election * factor).min(usual.election.max(given.election)),
            heartbeat: (given.heartbeat * factor).min(usual.heartbeat.max(given.heartbeat)),
        }
    }

    /// Returns the interval at which the messages of a ballot are repeated if they have no response.
    fn interval(&self, ballot: u64) -> Duration {
        self.timing(ballot).heartbeat * 2
    }

    /// Returns the number of acceptors in a majority.
    pub(crate) fn majority(&self) -> usize {
        majority(self.participant.nodes.len())
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::Prepare(txn) => self.vote(now, from, &txn, out),
            Message::Prepared(id, results) => self.receive_prepared(now, from, id, results, out),
            Message::Propose(id, ballot, votes) => self.receive_propose(from, id, ballot, votes, out),
            Message::Accepted(id, ballot, votes) => {
                self.receive_accepted(now, from, (id, ballot, votes), out)
            }
            Message::PromiseRequest(id, ballot) => self.receive_promise_request(from, id, ballot, out),
            Message::Promise(id, ballot, accepted) => self.receive_promise(from, (id, ballot), accepted, out),
            Message::Commit(id) => self.apply_decision(now, id, true, out),
            Message::Abort(id) => self.apply_decision(now, id, false, out),
            Message::Inquire(id) => self.answer_inquiry(now, from, id, out),
        }
    }
}

impl HasParticipant for PaxosCommit {
    fn participant(&self) -> &Participant {
        &self.participant
    }
}
