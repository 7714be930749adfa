//! # Paxos
//!
//! A set of nodes agrees on one value, and no failure ever makes them agree on another one. This is the
//! algorithm of Lamport's *Paxos Made Simple* (2001, "PMS"), first published as *The Part-Time Parliament*
//! (1998), for a single value; `synod.rs` contains all of it, with quotations from the paper. The other files
//! make a service of it: each **key** is an instance of its own, a register that is written once.
//!
//! * `cas k nil→v` proposes `v`. It succeeds if `v` is chosen for this very call, and otherwise fails with
//!   the value that was found.
//! * `read k` returns the chosen value. If a value may have been chosen without any node knowing it, the
//!   reader completes its instance first, like any proposer: a read cannot be passive.
//! * `cas k u→v` is impossible, because a chosen value is final. It fails and acts as a read.
//!
//! Any node can propose; there is no leader. `multipaxos/` extends the algorithm to a sequence of values.
//!
//! ## Correctness
//!
//! A value is *chosen* when a majority has accepted it under one ballot. Before a node proposes under a
//! higher ballot, it obtains the promises of a majority to accept nothing lower any more, with their last
//! acceptances. One of these nodes has accepted the chosen value. The proposer must use the value with the
//! highest ballot among those reported; by induction over the ballots this is the chosen value (P2c).
//!
//! If no node of a majority has accepted anything, then no value was chosen when the first of them responded,
//! and a read that started before may return *nothing*. A node that has the chosen value may respond at once,
//! because it never changes.
//!
//! ## What is persisted, and when
//!
//! An acceptor persists its promises and acceptances ([`Record`]) before it responds (PMS §2.5). A proposer
//! durably promises its own ballot to itself before it sends it, so that it never creates a ballot twice, and
//! counts itself by a message to itself. Chosen values are not persisted: a node that has forgotten one runs
//! the protocol again.
//!
//! ## Where to look
//!
//! `synod.rs` the algorithm · `proposer.rs` proposers, their clients, and how two proposers avoid duelling
//! for ever · `ballot.rs` · `message.rs` · `invariants.rs`. Comments that begin with `Planted bug` mark every
//! branch where a [`Bug`] can be planted. `testscripts/paxos/` has examples.
//!
//! ## What we left out
//!
//! * Separate learners: a proposer counts acceptances and informs all nodes once. A node that misses that
//!   runs the protocol.
//! * A distinguished proposer: with one, and an instance for each slot of a log, this is Multi-Paxos.
//! * Garbage collection: instances are kept for ever.

mod ballot;
mod invariants;
mod message;
mod proposer;
mod synod;

pub use ballot::Ballot;
pub use invariants::Invariants;
pub use message::{Body, Message, Proposal, Record};
pub(crate) use synod::Tally;

use crate::catalog::ProtocolInfo;
use crate::journal::SharedMap;
use crate::{Bug, Effect, Input, Journal, Options, Protocol, RequestId, Role, Status, majority};
use history::{Call, CallId, CallKind, FailReason, Key, NodeId, Outcome, Rng, Time};
use proposer::{Proposer, answer};
use std::collections::BTreeMap;
use synod::Acceptor;

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs single-decree Paxos, with one instance of consensus for each key.
#[derive(Debug)]
pub struct Paxos {
    me: NodeId,
    nodes: Vec<NodeId>,
    options: Options,
    rng: Rng,
    /// Durable.
    acceptors: SharedMap<Key, Acceptor<Proposal>>,
    /// The chosen values that this node has learned.
    chosen: BTreeMap<Key, Proposal>,
    /// The proposer of each instance in which this node is trying to learn the chosen value.
    proposers: BTreeMap<Key, Proposer>,
    /// The instances that the last input concerned, so that the invariants need not check all of them.
    touched: Vec<Key>,
    /// The number of records at its boot, for the invariants.
    recovered_records: usize,
    stopping: bool,
}

impl Protocol for Paxos {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "paxos",
        about: "single-decree Paxos: registers that are written once, each an instance of consensus",
        serves: &[CallKind::Read, CallKind::Cas],
        guarantees: &["linearizable"],
        tolerates: &["partition", "kill", "crash", "pause", "packets", "clock", "disk", "pressure"],
        detects_retries: true,
    };

    fn message_names() -> &'static [&'static str] {
        serde_aux::serde_introspection::serde_introspect::<Body>()
    }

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
        _: Time,
        rng: Rng,
    ) -> Self {
        let acceptors = journal.replay(SharedMap::<_, Acceptor<_>>::default(), |acceptors, record| {
            let (Record::Promised(key, ballot) | Record::Accepted(key, ballot, _)) = *record;
            let acceptor = acceptors.or_default(key);
            acceptor.promised = acceptor.promised.max(ballot);
            if let Record::Accepted(_, _, value) = *record {
                acceptor.accepted = Some((ballot, value));
            }
        });
        let chosen = BTreeMap::new();
        let proposers = BTreeMap::new();
        let nodes = founders.to_vec();
        Paxos {
            me,
            nodes,
            options,
            rng,
            acceptors,
            chosen,
            proposers,
            touched: Vec::new(),
            recovered_records: journal.records().len(),
            stopping: false,
        }
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.touched.clear();
        match input {
            Input::Message { from, message: Message { key, body } } => {
                self.touched.push(key);
                self.receive(now, from, (key, body), out);
            }
            Input::Request { id, call_id, call } => self.request(now, id, (call_id, call), out),
            Input::Wake => self.retry(now, out),
            Input::Change(_) => {}
            Input::Stop => self.stop(out),
        }
    }

    fn alarm(&self) -> Option<Time> {
        self.proposers.values().map(|proposer| proposer.retry_at).min()
    }

    /// There is no leader; every node serves clients by itself, so each counts as one.
    fn status(&self) -> Status {
        Status {
            role: Role::Leader,
            term: 0,
            leader: None,
            committed: self.chosen.len() as u64,
            stopped: self.stopping,
        }
    }
}

impl Paxos {
    /// Returns whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the number of nodes in a majority.
    pub(crate) fn quorum(&self) -> usize {
        // Planted bug half-is-enough: two nodes are enough, of four as well as of five.
        let less = usize::from(self.has(Bug::HalfIsEnough));
        (majority(self.nodes.len()) - less).max(1)
    }

    fn receive(&mut self, now: Time, from: NodeId, (key, body): (Key, Body), out: &mut Output) {
        match (body, self.chosen.get(&key)) {
            // A value is already chosen: the proposer is informed of it.
            (Body::Prepare(_) | Body::Accept(..), Some(value)) if from != self.me => {
                let message = Message { key, body: Body::Chosen(*value) };
                out.push(Effect::Send { to: from, message });
            }
            (Body::Prepare(ballot), _) => {
                // Planted bug promise-forgotten: the promise is not persisted.
                let durable = !self.has(Bug::PromiseForgotten);
                self.answer_prepare(from, key, ballot, durable, out);
            }
            (Body::Promise(ballot, accepted), _) => {
                self.count_promise(now, (from, key), (ballot, accepted), out);
            }
            (Body::Accept(ballot, value), _) => self.answer_accept(from, key, (ballot, value), out),
            (Body::Accepted(ballot), _) => self.count_accepted(from, key, ballot, out),
            (Body::Refuse(ballot, promised), _) => self.receive_refuse(now, key, (ballot, promised)),
            (Body::Chosen(value), _) => self.record_chosen(key, value, out),
        }
    }

    /// Responds to 1a with 1b.
    fn answer_prepare(&mut self, from: NodeId, key: Key, ballot: Ballot, durable: bool, out: &mut Output) {
        let acceptor = self.acceptors.or_default(key);
        let is_new = ballot > acceptor.promised;
        let body = match acceptor.prepare(ballot) {
            Ok(accepted) => Body::Promise(ballot, accepted),
            Err(promised) => Body::Refuse(ballot, promised),
        };
        if is_new && durable {
            out.push(Effect::Persist(Record::Promised(key, ballot)));
        }
        out.push(Effect::Send { to: from, message: Message { key, body } });
    }

    /// Responds to 2a with 2b.
    fn answer_accept(
        &mut self,
        from: NodeId,
        key: Key,
        (ballot, value): (Ballot, Proposal),
        out: &mut Output,
    ) {
        let bug = self.options.bug;
        let acceptor = self.acceptors.or_default(key);
        let is_new = acceptor.accepted.is_none_or(|(by, _)| by != ballot);
        let body = match acceptor.accept(ballot, value, bug) {
            Ok(()) => {
                // Planted bug accept-forgotten: the acceptance is not persisted.
                if is_new && bug != Some(Bug::AcceptForgotten) {
                    out.push(Effect::Persist(Record::Accepted(key, ballot, value)));
                }
                Body::Accepted(ballot)
            }
            Err(promised) => Body::Refuse(ballot, promised),
        };
        out.push(Effect::Send { to: from, message: Message { key, body } });
    }

    /// Handles a client's call.
    fn request(&mut self, now: Time, id: RequestId, (call_id, call): (CallId, Call), out: &mut Output) {
        let known = call.key().and_then(|key| self.chosen.get(&key));
        let outcome = match (&call, known) {
            _ if !Paxos::INFO.serves.contains(&call.kind()) => Outcome::Fail(FailReason::Unserved),
            _ if self.stopping => Outcome::Fail(FailReason::Stopping),
            (call, Some(value)) => answer(call, call_id, *value),
            (_, None) => return self.start_call(now, (id, call_id), call, out),
        };
        out.push(Effect::Reply { id, outcome });
    }

    /// Stops the node: there is nothing to hand over, and any other node can complete the open instances.
    fn stop(&mut self, out: &mut Output) {
        self.stopping = true;
        let waiting = std::mem::take(&mut self.proposers).into_values().flat_map(|proposer| proposer.waiting);
        out.extend(waiting.map(|waiting| waiting.give_up(&FailReason::Stopping)));
    }
}
