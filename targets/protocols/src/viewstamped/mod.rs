//! # Viewstamped Replication
//!
//! A replicated state machine that needs no disk. This implementation follows Liskov and Cowling,
//! *Viewstamped Replication Revisited* (MIT-CSAIL-TR-2012-021, "§") and uses its names. Of 2f+1 replicas f
//! may fail at a time. Time is divided into *views*, each with a *primary* that is determined by the view's
//! number. The primary orders the operations (`normal.rs`), and if it fails, the others start the next view
//! (`view_change.rs`).
//!
//! In the paper, the number of replicas is odd, and a quorum is f+1 of 2f+1. Here the number may also be
//! even. A quorum is then f+2 of 2f+2, because two sets of f+1 might be disjoint. So a cluster of four
//! replicas tolerates one failure, like a cluster of three.
//!
//! ## No disk
//!
//! A replica keeps its state in memory and loses it when it crashes. This is safe because a quorum holds
//! every committed operation. A restarted replica requests the state from the others, and takes no part in
//! the protocol until it has recovered (`recovery.rs`).
//!
//! A protocol with disks survives a crash of all nodes. This protocol survives crashes of **no more than f
//! replicas at a time**, and a replica counts as crashed until it has recovered. If more replicas lose their
//! state at the same time, committed operations may be lost, and no replica can determine which. The cluster
//! then stops permanently instead of returning wrong results: each replica that detects the situation rejects
//! all requests with "unrecoverable".
//!
//! ## What is persisted, and when
//!
//! Each replica persists a single number, its count of starts, before it takes any part in the protocol. The
//! count has three purposes:
//!
//! * It distinguishes a restart from the first start, at which an empty state is correct. (The paper leaves
//!   this distinction to an administrator.)
//! * It is the nonce of a recovery, which must never be used twice.
//! * It is the replica's entry in the *crash vectors*. A crash vector holds the highest known count of starts
//!   for each replica.
//!
//! ## Messages from before a crash
//!
//! The paper's recovery has an error. A replica may announce a view change, crash and recover into the old
//! view; if its old announcement is then counted for the new view, that view may start without the operations
//! that its quorum has acknowledged since (Michael, Ports, Sharma and Szekeres, DISC 2017). As they propose,
//! every message carries a crash vector (`crash_vector.rs`), and messages that a replica sent before its
//! latest known start are ignored.
//!
//! ## Source files
//!
//! * `normal.rs`: requests, prepares, commits, state transfer
//! * `view_change.rs`: view changes
//! * `recovery.rs`: recovery after a restart
//! * `log.rs`: the log and checkpoints
//! * `crash_vector.rs`: crash vectors
//! * `status.rs`: the state that belongs to each status
//! * `message.rs`, `record.rs`: messages and disk format
//! * `invariants.rs`: the properties checked over the whole cluster
//!
//! The paper's client table is part of the [`Store`], which executes a repeated call only once. Comments that
//! begin with `Planted bug` mark the branches of planted bugs ([`Bug`]). `testscripts/viewstamped/` has
//! annotated transcripts.
//!
//! ## What we left out
//!
//! * Checkpoints on disk, and their transfer in pieces (§5.1): a replica gets the whole state in one message.
//! * Reads at the primary with leases, and at backups (§6.3): reads are operations.
//! * Witnesses and batching (§6.1, §6.2), and reconfiguration (§7).
//! * Clients that send a request to all replicas after a timeout: ours follow hints to the primary, or retry
//!   (`--retry`).

mod crash_vector;
mod invariants;
mod log;
mod message;
mod normal;
mod record;
mod recovery;
mod status;
mod view_change;

pub use crash_vector::CrashVector;
pub use invariants::Invariants;
pub use message::{Body, LogEntry, Message, Tail};
pub use record::Record;

use crate::catalog::ProtocolInfo;
use crate::{Bug, Effect, Input, Options, Protocol, RequestId, Role, Status, Store, majority};
use history::{CallId, NodeId, Rng, Time};
use log::Log;
use status::{Primary, ReplicaStatus};
use std::collections::BTreeMap;
use std::time::Duration;

/// The effects of handling an input.
type Output = Vec<Effect<Message, Record>>;

/// A node that runs Viewstamped Replication: it keeps its state in memory, and recovers it from the other
/// nodes after a crash.
#[derive(Debug)]
pub struct Viewstamped {
    me: NodeId,
    /// The configuration, in order. A replica's number is its index here.
    peers: Vec<NodeId>,
    index: usize,
    options: Options,
    rng: Rng,
    /// The crash vector. The replica's own entry is the only durable state.
    crash_vector: CrashVector,
    view: u64,
    /// The last view in which its status was normal.
    last_normal: u64,
    log: Log,
    /// The number of committed operations, all of which are executed.
    committed: usize,
    store: Store,
    status: ReplicaStatus,
    /// The operations that arrived before their predecessors, by op-number. They wait until the gap is
    /// filled.
    early: BTreeMap<usize, LogEntry>,
    /// The length of this backup's log at the last `Commit` message, if that message showed missing
    /// operations. If the log has not grown by the next `Commit`, the backup requests a state transfer.
    behind_at: Option<usize>,
    /// The requests to which this primary has not replied yet.
    waiting: BTreeMap<CallId, Vec<RequestId>>,
    /// When the last message of the primary arrived, or the timer was last reset.
    last_contact: Time,
    /// How long the primary may be silent before the next view starts, drawn at random.
    timeout: Duration,
    /// When its timer expires.
    next_tick: Time,
    /// When its shutdown was requested.
    stopping: Option<Time>,
}

impl Protocol for Viewstamped {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "viewstamped",
        about: "Viewstamped Replication Revisited: all state in memory; a restarted replica recovers it from the others",
        serves: &Store::SERVES_WITH_LEADER,
        guarantees: &["linearizable", "strict-serializable"],
        tolerates: &["partition", "kill:one", "pause", "packets", "clock"],
        detects_retries: true,
    };
    const STATE_IN_MEMORY: bool = true;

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
    ) -> Viewstamped {
        let index = founders.iter().position(|node| *node == me).unwrap_or(founders.len());
        let before = disk.iter().map(|Record::Started { starts }| *starts).max().unwrap_or(0);
        let mut crash_vector = CrashVector::new(founders.len());
        crash_vector.record(index, before + 1);
        Viewstamped {
            me,
            peers: founders.to_vec(),
            index,
            options,
            rng,
            crash_vector,
            view: 0,
            last_normal: 0,
            log: Log::default(),
            committed: 0,
            store: Store::default(),
            status: ReplicaStatus::Starting,
            early: BTreeMap::new(),
            behind_at: None,
            waiting: BTreeMap::new(),
            last_contact: now,
            timeout: options.timing.election,
            next_tick: now,
            stopping: None,
        }
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        // The invariants have seen the operations of earlier steps, so only those may be dropped.
        self.compact();
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => self.request(now, id, (call_id, call), out),
            Input::Wake => self.wake(now, out),
            // The configuration is fixed.
            Input::Change(_) => {}
            Input::Stop => {
                self.stopping.get_or_insert(now);
                self.finish_stop(now, out);
            }
        }
    }

    fn alarm(&self) -> Option<Time> {
        if matches!(self.status, ReplicaStatus::Stopped | ReplicaStatus::Unrecoverable) {
            return None;
        }
        Some(self.next_tick)
    }

    fn is_recovering(&self) -> bool {
        matches!(self.status, ReplicaStatus::Starting | ReplicaStatus::Recovering(_))
    }

    fn status(&self) -> Status {
        let role = match self.status {
            ReplicaStatus::Primary(_) => Role::Leader,
            ReplicaStatus::Backup | ReplicaStatus::Stopped => Role::Follower,
            ReplicaStatus::Starting
            | ReplicaStatus::Changing(_)
            | ReplicaStatus::Recovering(_)
            | ReplicaStatus::Unrecoverable => Role::Candidate,
        };
        let stopped = self.stopping.is_some() && role != Role::Leader && self.waiting.is_empty();
        Status { role, term: self.view, leader: self.leader(), committed: self.committed as u64, stopped }
    }
}

impl Viewstamped {
    /// Whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns the number of replicas in a quorum, including the replica itself: f+1 of 2f+1, or a majority
    /// of an even number.
    pub(crate) fn quorum(&self) -> usize {
        majority(self.peers.len())
    }

    /// Returns the number of replicas that may fail at a time.
    fn f(&self) -> usize {
        self.peers.len().saturating_sub(self.quorum())
    }

    fn primary_of(&self, view: u64) -> NodeId {
        let index = (view % self.peers.len().max(1) as u64) as usize;
        self.peers.get(index).copied().unwrap_or(self.me)
    }

    /// Returns the primary, if this replica's status is normal.
    fn leader(&self) -> Option<NodeId> {
        if !matches!(self.status, ReplicaStatus::Backup | ReplicaStatus::Primary(_)) {
            return None;
        }
        Some(self.primary_of(self.view))
    }

    /// Returns the highest count of starts that this replica has seen for `node`.
    fn starts_of(&self, node: NodeId) -> u64 {
        self.peers.iter().position(|peer| *peer == node).map_or(0, |index| self.crash_vector.of(index))
    }

    /// Returns the status of this replica in normal operation of its current view: primary or backup.
    fn status_in_view(&self, now: Time) -> ReplicaStatus {
        if self.primary_of(self.view) == self.me {
            ReplicaStatus::Primary(Primary { since: now, ..Primary::default() })
        } else {
            ReplicaStatus::Backup
        }
    }

    fn others(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().copied().filter(|node| *node != self.me)
    }

    fn send(&self, to: NodeId, body: Body, out: &mut Output) {
        out.push(Effect::Send { to, message: Message { crash_vector: self.crash_vector.clone(), body } });
    }

    fn broadcast(&self, body: &Body, out: &mut Output) {
        for to in self.others() {
            self.send(to, body.clone(), out);
        }
    }

    /// Draws a new timeout and restarts the timer.
    fn restart_timer(&mut self, now: Time) {
        let election = self.options.timing.election;
        self.last_contact = now;
        self.timeout = self.rng.span(election, election * 2);
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        let Some(index) = self.peers.iter().position(|peer| *peer == from) else { return };
        // The only message that a replica sends to itself is `Started`: its count of starts is now durable.
        if from == self.me {
            return self.handle_started(now, out);
        }
        // If the message reveals a restart of some replica, that replica's earlier messages no longer count.
        if self.crash_vector.merge(&message.crash_vector) {
            self.forget_old_messages();
        }
        // Ignore a message that was sent before the latest known start of its sender.
        if message.crash_vector.of(index) < self.crash_vector.of(index) {
            return;
        }
        if matches!(self.status, ReplicaStatus::Stopped | ReplicaStatus::Starting) {
            return;
        }
        // An unrecoverable replica answers every message with `Unrecoverable`, except that message itself,
        // which two such replicas would exchange forever.
        if let (ReplicaStatus::Unrecoverable, false) = (&self.status, message.body == Body::Unrecoverable) {
            return self.send(from, Body::Unrecoverable, out);
        }
        match message.body {
            Body::Prepare { view, op, entry, commit } => {
                self.handle_prepare(now, from, (view, op, entry, commit), out);
            }
            Body::PrepareOk { view, op } => self.handle_prepare_ok(now, from, (view, op), out),
            Body::Commit { view, commit, op } => self.handle_commit(now, from, (view, commit, op), out),
            Body::StartViewChange { view, commit } => {
                self.handle_start_view_change(now, from, (view, commit), out);
            }
            Body::DoViewChange { view, last_normal, log, commit } => {
                self.handle_do_view_change(now, from, view, (last_normal, log, commit), out);
            }
            Body::StartView { view, log, commit } => {
                self.handle_start_view(now, from, (view, log, commit), out)
            }
            Body::Recovery { nonce, round } => self.handle_recovery(from, (nonce, round), out),
            Body::RecoveryResponse { view, nonce, state } => {
                self.handle_recovery_response(now, from, (view, nonce), state, out);
            }
            Body::AlsoRecovering { nonce, round } => self.handle_also_recovering(from, (nonce, round), out),
            Body::Unrecoverable => {
                if !matches!(self.status, ReplicaStatus::Unrecoverable) {
                    self.stop_unrecoverable(out);
                }
            }
            Body::GetState { view, op } => self.handle_get_state(from, (view, op), out),
            Body::NewState { view, log, commit } => self.handle_new_state(now, (view, log, commit), out),
            Body::Stopping { view } => {
                if matches!(self.status, ReplicaStatus::Backup)
                    && view == self.view
                    && from == self.primary_of(view)
                {
                    self.change_view(now, view + 1, out);
                }
            }
            Body::Started => {}
        }
    }

    /// Removes messages that were sent before the latest known start of their senders.
    fn forget_old_messages(&mut self) {
        let latest: BTreeMap<NodeId, u64> =
            self.peers.iter().enumerate().map(|(index, node)| (*node, self.crash_vector.of(index))).collect();
        match &mut self.status {
            ReplicaStatus::Primary(primary) => {
                primary.backups.retain(|node, backup| latest.get(node) == Some(&backup.starts));
            }
            ReplicaStatus::Changing(change) => {
                change.announcements.retain(|node, (starts, _)| latest.get(node) == Some(starts));
                change.logs.retain(|node, message| latest.get(node) == Some(&message.starts));
            }
            ReplicaStatus::Recovering(recovery) => {
                recovery.responses.retain(|node, response| latest.get(node) == Some(&response.starts));
            }
            ReplicaStatus::Starting
            | ReplicaStatus::Backup
            | ReplicaStatus::Unrecoverable
            | ReplicaStatus::Stopped => {}
        }
    }

    fn wake(&mut self, now: Time, out: &mut Output) {
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + self.options.timing.heartbeat;
        match &self.status {
            ReplicaStatus::Starting => {
                out.push(Effect::Persist(Record::Started { starts: self.crash_vector.of(self.index) }));
                // This message arrives only after the record above is durable.
                let message = Message { crash_vector: self.crash_vector.clone(), body: Body::Started };
                out.push(Effect::Send { to: self.me, message });
            }
            ReplicaStatus::Backup if now >= self.last_contact + self.timeout => {
                self.change_view(now, self.view + 1, out)
            }
            ReplicaStatus::Backup | ReplicaStatus::Unrecoverable | ReplicaStatus::Stopped => {}
            ReplicaStatus::Primary(_) => self.tick_primary(now, out),
            ReplicaStatus::Changing(_) => self.tick_changing(now, out),
            ReplicaStatus::Recovering(_) => self.request_recovery(out),
        }
        self.finish_stop(now, out);
    }

    /// Finishes a requested shutdown once all clients have a reply, or after two election timeouts.
    fn finish_stop(&mut self, now: Time, out: &mut Output) {
        let Some(since) = self.stopping else { return };
        if !self.waiting.is_empty() && now < since + self.options.timing.election * 2 {
            return;
        }
        if let ReplicaStatus::Primary(_) = self.status {
            self.broadcast(&Body::Stopping { view: self.view }, out);
        }
        self.fail_waiting(out);
        self.status = ReplicaStatus::Stopped;
    }
}
