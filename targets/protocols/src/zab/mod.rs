//! # Zab
//!
//! ZooKeeper's atomic broadcast: a primary creates *transactions*, and all nodes deliver them in the same
//! order. This implementation follows Junqueira, Reed and Serafini, *Zab: High-performance broadcast for
//! primary-backup systems* (DSN 2011), and Medeiros, *ZooKeeper's atomic broadcast protocol: theory and
//! practice* (2012), and uses their names: a *zxid* numbers a transaction by the epoch of its primary and a
//! counter within that epoch.
//!
//! ## Phases
//!
//! A node without a leader takes part in an election (phase 0, `election.rs`). The elected leader finds an
//! epoch later than all before (phase 1, discovery), brings its own history to a quorum (phase 2,
//! synchronisation; both in `discovery.rs`), and only then creates transactions (phase 3, `broadcast.rs`). A
//! follower that connects later goes through the same phases with a leader that is already in phase 3. A
//! follower that receives nothing from its leader for an election timeout returns to phase 0, and so does a
//! leader without a quorum.
//!
//! ## Why it is correct
//!
//! Once a quorum has accepted an epoch, nothing can be committed in an earlier one. Everything committed
//! before is on a quorum, which shares a node with the quorum that accepted the epoch. The leader's history
//! is at least as recent as that node's, by current epoch and then by zxid, and histories are prefixes of the
//! history of their epoch's primary; so it contains everything that was committed. A node changes its
//! *current* epoch only together with that epoch's history, so a later current epoch always means a more
//! complete history. Transactions that a follower has beyond the leader's history were never committed and
//! are removed. Within an epoch a single primary numbers the transactions without gaps, and followers accept
//! them only in this order: so two histories that contain the same zxid are equal up to it.
//!
//! ## Guarantees for clients
//!
//! There are two variants of the protocol, which differ only in reads (`client.rs`). `zab` reads as ZooKeeper
//! does: every node replies from what it has delivered, so reads are fast but may be stale. It is **not
//! linearizable and does not claim to be**: it is sequentially consistent for clients that stay with their
//! node. A client that moves to another node may see an older state there. ZooKeeper's clients therefore send
//! the last zxid that they saw, and a server that lags refuses them. Ours do not, so they have to stay: they
//! are never redirected, and `zab` does not support `--retry`, which would send a call to another node. Calls
//! that need the latest state, such as reading a counter or all elements of a set at the end, are not
//! supported by `zab`. `zab-sync` broadcasts a *sync* before reads, is linearizable and supports all calls.
//! (ZooKeeper's own `sync` is weaker, because its leader does not consult a quorum; here that is the bug
//! `sync-without-quorum`.)
//!
//! ## What is persisted, and when
//!
//! The last accepted epoch, before it is acknowledged; the current epoch and its history, in one record,
//! before they are acknowledged; and each transaction, before it is acknowledged. What is committed is not
//! persisted: a restarted node learns it from the next leader and serves no clients until then.
//!
//! A leader counts itself through messages to itself after its records, so a committed transaction is durable
//! on a quorum. It may send a transaction before that is on its own disk: if it loses the transaction in a
//! crash, it never leads that epoch again.
//!
//! ## Source files
//!
//! * `election.rs`: votes
//! * `discovery.rs`: epochs and histories
//! * `broadcast.rs`: proposals, acknowledgements, commits, pings
//! * `client.rs`: requests, reads, sync, delivery
//! * `snapshot.rs`: snapshots
//! * `role.rs`: the state of each role
//! * `log.rs`, `record.rs`, `message.rs`: history, disk format and messages
//! * `invariants.rs`: the properties of the paper, checked over the whole cluster
//!
//! Comments that begin with `Planted bug` mark the branches of planted bugs ([`Bug`]). `testscripts/zab/` and
//! `testscripts/zab-sync/` have annotated transcripts.
//!
//! ## What we left out
//!
//! * Fuzzy snapshots, and their transfer in pieces: a snapshot is taken at once, and sent in one message.
//! * Observers, dynamic reconfiguration, and ZooKeeper's tree of znodes, with watches and ephemeral nodes.
//! * Sessions that move between servers (see above), and sessions that expire.
//! * The paper's channels, which are reliable and ordered while they are open. Ours may lose, duplicate and
//!   reorder messages: connections have numbers, zxids order the transactions, and messages that may have
//!   been lost are repeated.

mod broadcast;
mod client;
mod discovery;
mod election;
mod invariants;
mod log;
mod message;
mod record;
mod role;
mod snapshot;

pub use invariants::Invariants;
pub use log::{Command, Log, Txn, Zxid};
pub use message::{Message, ServerState, Vote};
pub use record::Record;
pub use snapshot::Snapshot;

use crate::catalog::{ProtocolInfo, TOLERATED_BY_QUORUMS};
use crate::{Bug, Effect, Input, Options, Protocol, Role, Status, Store, majority};
use client::Waiting;
use history::{CallKind, NodeId, Rng, Time};
use record::Recovered;
use role::{Phase, RoleState};
use std::collections::BTreeMap;

/// Without a sync, only those calls are supported that return correct results for any prefix of the history
/// (see the module documentation).
const WITHOUT_SYNC: ProtocolInfo = ProtocolInfo {
    name: "zab",
    about: "ZooKeeper's atomic broadcast; every node serves reads from its own state, so they may be stale",
    serves: &[
        CallKind::Read,
        CallKind::Write,
        CallKind::Cas,
        CallKind::Txn,
        CallKind::Append,
        CallKind::Elements,
        CallKind::Enqueue,
        CallKind::Dequeue,
        CallKind::Drain,
        CallKind::NextId,
        CallKind::Transfer,
        CallKind::Balances,
        CallKind::Leader,
    ],
    guarantees: &["sequential", "strong-session-serializable", "unordered", "unique"],
    tolerates: TOLERATED_BY_QUORUMS,
    // It would recognise a retry, but the client would send it to another node, which may have an older
    // state.
    detects_retries: false,
};

const WITH_SYNC: ProtocolInfo = ProtocolInfo {
    name: "zab-sync",
    about: "ZooKeeper's atomic broadcast, with a broadcast sync before reads",
    serves: &Store::SERVES_WITH_LEADER,
    guarantees: &["linearizable", "strict-serializable"],
    tolerates: TOLERATED_BY_QUORUMS,
    detects_retries: true,
};

/// The effects of handling an input.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs Zab, ZooKeeper's atomic broadcast. With `SYNC`, reads wait for a *sync*, a broadcast
/// after which the node has everything that was committed before. Without it, the node answers them at once,
/// so they may be stale.
#[derive(Debug)]
pub struct Zab<const SYNC: bool> {
    me: NodeId,
    peers: Vec<NodeId>,
    options: Options,
    rng: Rng,
    /// Durable: the last accepted epoch (`f.p`).
    accepted: u64,
    /// Durable: the current epoch, to which its history belongs (`f.a`).
    current: u64,
    /// Durable: its history (`f.h`).
    log: Log,
    /// The number of delivered transactions. Volatile: learnt from the leader after a restart.
    applied: usize,
    store: Store,
    role: RoleState,
    /// The election round.
    round: u64,
    /// Its vote at the end of the last election.
    final_vote: Option<Vote>,
    /// Transactions that arrived too early.
    early: BTreeMap<Zxid, Txn>,
    waiting: Waiting,
    /// Its clock at the last input.
    now: Time,
    /// When its timer expires.
    next_tick: Time,
    /// When its shutdown was requested.
    stopping: Option<Time>,
    /// Planted bug epoch-before-history: transactions that are not written yet.
    delayed: Vec<Txn>,
    /// Planted bug current-epoch-not-persisted: the epoch on disk.
    current_on_disk: u64,
}

impl<const SYNC: bool> Protocol for Zab<SYNC> {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = if SYNC { WITH_SYNC } else { WITHOUT_SYNC };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Zab<SYNC> {
        let Recovered { accepted, current, log, store } = Recovered::read(disk);
        let mut zab = Zab {
            me,
            peers: founders.to_vec(),
            options,
            rng,
            accepted,
            current,
            applied: log.dropped(),
            log,
            store,
            role: RoleState::Stopped,
            round: 1,
            final_vote: None,
            early: BTreeMap::new(),
            waiting: Waiting::default(),
            now,
            next_tick: now,
            stopping: None,
            delayed: Vec::new(),
            current_on_disk: current,
        };
        zab.role = RoleState::Looking(zab.initial_votes());
        zab
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.now = now;
        // The invariants have seen the transactions of earlier steps, so only those may be dropped.
        self.compact(out);
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => self.request(id, (call_id, call), out),
            Input::Wake => self.wake(now, out),
            // The membership is fixed.
            Input::Change(_) => {}
            Input::Stop => self.stop(now, out),
        }
    }

    fn alarm(&self) -> Option<Time> {
        if matches!(self.role, RoleState::Stopped) {
            return None;
        }
        Some(self.next_tick)
    }

    fn status(&self) -> Status {
        let role = match &self.role {
            RoleState::Leading(leading) if matches!(leading.phase, Phase::Broadcast(_)) => Role::Leader,
            RoleState::Leading(_) | RoleState::Looking(_) => Role::Candidate,
            RoleState::Following(_) | RoleState::Stopped => Role::Follower,
        };
        let leader = self.primary().map(|(_, leader)| leader);
        let stopped = self.stopping.is_some() && role != Role::Leader && self.waiting.is_empty();
        Status { role, term: self.accepted, leader, committed: self.applied as u64, stopped }
    }
}

impl<const SYNC: bool> Zab<SYNC> {
    /// Returns the node's history of transactions, in memory. Its last transactions may not be durable yet.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the number of transactions that this node has delivered, that is, executed.
    pub fn applied(&self) -> usize {
        self.applied
    }

    /// Whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the number of nodes in a quorum.
    pub(crate) fn quorum(&self) -> usize {
        majority(self.peers.len())
    }

    fn broadcast(&self, message: &Message, out: &mut Output) {
        let others = self.peers.iter().filter(|node| **node != self.me);
        out.extend(others.map(|to| Effect::Send { to: *to, message: message.clone() }));
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        if !self.peers.contains(&from) || matches!(self.role, RoleState::Stopped) {
            return;
        }
        match message {
            Message::Notify { round, vote, state } => {
                self.handle_notify(now, from, (round, vote, state), out)
            }
            Message::FollowerInfo { link, accepted } => {
                self.handle_follower_info(now, from, (link, accepted), out)
            }
            Message::NewEpoch { link, epoch } => self.handle_new_epoch(now, from, (link, epoch), out),
            Message::AckEpoch { link, epoch, fresh, current, ends } => {
                self.handle_ack_epoch(now, from, (link, epoch, fresh), (current, ends), out);
            }
            Message::NewLeader { link, epoch, snapshot, keep, txns } => {
                self.handle_new_leader(now, from, (link, epoch), (snapshot, keep, txns), out);
            }
            Message::AckLeader { link, epoch, last } => {
                self.handle_ack_leader(now, from, (link, epoch, last), out)
            }
            Message::UpToDate { link, epoch, committed } => {
                self.handle_up_to_date(now, from, (link, epoch, committed), out);
            }
            Message::Propose { epoch, txns } => {
                self.persist_delayed(out);
                self.handle_propose(now, from, (epoch, txns), out);
            }
            Message::Ack { epoch, last } => self.handle_ack(now, from, (epoch, last), out),
            Message::Commit { epoch, zxid } => self.handle_commit(now, from, (epoch, zxid), out),
            Message::Ping { epoch, last, committed } => {
                self.handle_ping(now, from, (epoch, last, committed), out)
            }
            Message::Missing { epoch, after } => self.handle_missing(from, (epoch, after), out),
            Message::Forward { epoch, command } => self.handle_forward(from, epoch, command, out),
            Message::Stopping { epoch } => self.handle_stopping(now, from, epoch, out),
            Message::Done { call_id, outcome } => self.handle_done(call_id, &outcome, out),
            Message::Synced { token, committed } => self.handle_synced(token, committed, out),
        }
    }

    /// Planted bug epoch-before-history: the history is written with the next proposal.
    fn persist_delayed(&mut self, out: &mut Output) {
        let delayed = std::mem::take(&mut self.delayed);
        out.extend(delayed.into_iter().map(|txn| Effect::Persist(Record::Append { txn })));
    }

    fn wake(&mut self, now: Time, out: &mut Output) {
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + self.options.timing.heartbeat;
        match &self.role {
            RoleState::Looking(_) => self.tick_looking(now, out),
            RoleState::Following(_) => self.tick_following(now, out),
            RoleState::Leading(_) => self.tick_leading(now, out),
            RoleState::Stopped => {}
        }
        self.forward_again(now, out);
        self.finish_stop(now, out);
    }

    fn stop(&mut self, now: Time, out: &mut Output) {
        self.stopping.get_or_insert(now);
        self.finish_stop(now, out);
    }

    /// Finishes a requested shutdown once all clients have a reply, or after two election timeouts. A leader
    /// informs its followers. A follower without waiting clients keeps its role until the process exits.
    fn finish_stop(&mut self, now: Time, out: &mut Output) {
        let Some(since) = self.stopping else { return };
        let waited = self.waiting.is_empty() || now >= since + self.options.timing.election * 2;
        if !waited || matches!(self.role, RoleState::Following(_)) && self.waiting.is_empty() {
            return;
        }
        if let (RoleState::Leading(leading), Some((epoch, _))) = (&self.role, self.primary()) {
            let followers = leading.followers.keys();
            out.extend(followers.map(|to| Effect::Send { to: *to, message: Message::Stopping { epoch } }));
        }
        self.fail_waiting(out);
        self.role = RoleState::Stopped;
    }

    /// Starts an election at once, without waiting for a timeout, because the leader stops.
    fn handle_stopping(&mut self, now: Time, from: NodeId, epoch: u64, out: &mut Output) {
        if self.primary() == Some((epoch, from)) && from != self.me {
            self.start_election(now, out);
        }
    }
}
