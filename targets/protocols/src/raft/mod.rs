//! # Raft
//!
//! Raft replicates a log to a few nodes, and with it one state, so that the service survives the failure of a
//! minority of them. This implementation follows the paper (Ongaro and Ousterhout, *In Search of an
//! Understandable Consensus Algorithm*, extended version, 2014: "§") and Ongaro's thesis (*Consensus:
//! Bridging Theory and Practice*, 2014: "thesis"). Where names differ: an *ack* is a successful reply to
//! AppendEntries, a *reject* is a failed one.
//!
//! ## Terms and elections
//!
//! Time is divided into terms, each with at most one leader (§5.1, §5.2). If a node receives nothing from a
//! leader for its election timeout, which is drawn at random each time, it first starts a *pre-vote*
//! ([`Message::PreVote`], thesis 9.6): the other nodes reply whether they would vote for it. A node with a
//! live leader or a more up-to-date log refuses. A pre-vote changes no state on either side. So a node that
//! was isolated returns in its old term and does not disturb the cluster. After a majority has agreed, the
//! node enters the next term, votes for itself and requests votes. A node votes once in a term, for the first
//! candidate with a log at least as up to date as its own (§5.4.1); the order of [`LogPosition`] is this
//! comparison.
//!
//! A leader that receives no replies from a majority within an election timeout steps down (check-quorum,
//! thesis 6.2), so that its clients try another node. This only shortens their waiting time: safety never
//! depends on clocks.
//!
//! ## The log
//!
//! Clients' writes become entries of the leader's log, which it replicates to all members (§5.3). Each append
//! contains the position before its entries. A follower with a different entry there rejects the append and
//! returns where its conflicting term begins, so that the leader steps back by a whole term at a time. Once
//! the logs are known to match, the leader sends entries without waiting for replies, with several appends in
//! flight; when the window is full, further entries are collected into one larger append (`progress.rs`,
//! thesis 10.2.1). The follower detects a lost append at the next append or heartbeat, because both check the
//! position before the next entry.
//!
//! An entry is committed once it is durable on a majority and of the leader's own term; this commits all
//! entries before it (§5.4.2, figure 8). That is why a leader starts its term with a no-op entry. Committed
//! entries are applied in order, and then the leader replies to the clients. A compare-and-set is evaluated
//! when it is applied, so a mismatch also comes from the log.
//!
//! ## Reads
//!
//! Reads create no entries (ReadIndex, thesis 6.4): the leader notes its commit index, confirms its
//! leadership in a heartbeat round that starts after the read arrived, waits until it has applied the noted
//! index, and replies. Every append carries the number of the latest round, and every reply repeats it. All
//! reads that arrive during one round share the next (`read.rs`). With the setting `lease_reads`, a leader
//! skips that round while it has a lease (thesis 6.4.1). That is safe only if the drift of clocks is bounded.
//!
//! ## What is persisted, and when
//!
//! Term and vote ([`Record::TermAndVote`]), new entries ([`Record::Append`]) and truncations
//! ([`Record::Truncate`]): read in order, these records are a node's whole durable state. The commit index is
//! not persisted: a restarted node learns it from the next leader.
//!
//! The rule "on stable storage before responding" (figure 2) is kept by the order of the effects: a vote, an
//! ack or a reply comes after the [`Effect::Persist`] on which it depends, and **callers perform effects in
//! one order across all inputs**. A caller may write several records with one sync (group commit) and then
//! perform the other effects, but no effect may be performed before an earlier Persist is durable. The core
//! does not wait for the disk and may be several records ahead of it.
//!
//! When may a node count *itself*? If a leader counted an entry that it has only in memory, the leader and
//! one follower of three would commit an entry that a crash of the leader can undo. So a node sends itself a
//! message after the Persist, which arrives once the record is durable: [`Message::Persisted`] for a leader's
//! entries (one in flight at a time, for all entries appended so far), and [`Message::Vote`] for a
//! candidate's own vote. So all votes and copies are counted alike, and a committed entry is durable on a
//! majority, as the invariants rely on. A leader may still *send* entries before they are on its own disk
//! (thesis 10.2.1); it only may not count itself yet.
//!
//! ## Membership
//!
//! The members change one at a time while the cluster runs, by entries of the log (thesis, chapter 4;
//! `change.rs`).
//!
//! ## Shutdown
//!
//! When its shutdown is requested, a leader finishes its requests, then requests that a follower with a
//! complete log starts an election at once (thesis 3.10, `transfer.rs`). An administrator can request the
//! same, and name the follower. A deposed leader reports the result
//! of unfinished writes as *unknown*, since the next leader may commit them; its unfinished reads fail, since
//! they had no effect.
//!
//! ## Source files
//!
//! * `election.rs`: pre-vote, vote, becoming leader, stepping down
//! * `replication.rs`: appends, acks, rejections, heartbeats
//! * `progress.rs`: replication to a single follower
//! * `commit.rs`: committing and applying
//! * `read.rs`: linearizable reads
//! * `snapshot.rs`: log compaction
//! * `change.rs`, `members.rs`: membership
//! * `transfer.rs`: leadership transfer
//! * `leader.rs`, `role.rs`: the state of each role
//! * `log.rs`, `record.rs`, `message.rs`: log, disk format and messages
//! * `invariants.rs`: the five properties of figure 3 and the overlap of majorities
//!
//! Comments that begin with `Planted bug` mark the branches of planted bugs ([`Bug`]). `testscripts/raft/`
//! has an annotated transcript for each mechanism and bug.
//!
//! ## What we left out
//!
//! * Joint consensus (§6): members change one at a time, see `change.rs`.
//! * Expiry of client sessions (thesis 6.3): the last call of each client is remembered for ever.
//! * Reads from followers, forwarding of requests, witnesses, priorities.
//! * Disks that lose data after a successful sync.

mod change;
mod commit;
mod election;
mod invariants;
mod leader;
mod log;
mod members;
mod message;
mod progress;
mod read;
mod record;
mod replication;
mod role;
mod snapshot;
mod transfer;

pub use invariants::Invariants;
pub use log::{Command, Log, LogEntry, LogPosition};
pub use members::Members;
pub use message::Message;
pub use record::Record;
pub use snapshot::Snapshot;

use crate::catalog::ProtocolInfo;
use crate::{Bug, ClockReading, Effect, Input, Options, Protocol, RequestId, Role, Status, Store};
use history::{Call, CallId, FailReason, Membership, NodeId, Outcome, Reply, Rng, Time};
use record::Recovered;
use replication::Append;
use role::RoleState;
use snapshot::{EncodedSnapshot, Incoming, SnapshotChunk};
use std::sync::Arc;
use std::time::Duration;

/// The effects of handling an input.
type Output = Vec<Effect<Message, Record>>;

/// Whether the reply to this call carries no result.
fn has_empty_reply(call: &Call) -> bool {
    matches!(call, Call::Write { .. } | Call::Append { .. } | Call::Add { .. } | Call::Enqueue { .. })
}

/// A node that runs Raft: it replicates a log of clients' calls under an elected leader, and executes them.
#[derive(Debug)]
pub struct Raft {
    me: NodeId,
    options: Options,
    rng: Rng,
    /// Durable.
    term: u64,
    /// Durable: the candidate for which it voted in this term.
    vote: Option<NodeId>,
    /// Durable.
    log: Log,
    /// The commit index. Volatile: after a restart it is learnt from the leader.
    commit: u64,
    /// The index of the last applied entry. Equal to `commit` between inputs.
    applied: u64,
    store: Store,
    /// The latest snapshot, encoded for sending.
    encoded_snapshot: Option<Arc<EncodedSnapshot>>,
    /// The state of a layer above Raft as of that snapshot; empty if there is none.
    opaque_state: Vec<u8>,
    /// The snapshot that it is receiving.
    incoming: Option<Incoming>,
    role: RoleState,
    /// The current election timeout, drawn at random.
    election_timeout: Duration,
    /// When it starts a pre-vote, unless it is leader.
    deadline: Time,
    /// Until when a leader may have a lease that depends on this node. A restart forgets the last heartbeat,
    /// so it counts as one.
    lease_granted: Time,
    /// When its shutdown was requested.
    stopping: Option<Time>,
    /// The node to which it is handing its leadership over, and when it gives that up.
    successor: Option<(NodeId, Time)>,
    /// Planted bug members-not-rolled-back: the configuration that was truncated from the log.
    truncated_members: Option<Members>,
    /// Planted bug ack-before-persist: records that are not written yet.
    delayed_records: Vec<Record>,
}

impl Protocol for Raft {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "raft",
        about: "Raft: registers, lists, sets, counters, queues, locks and more, and transactions",
        serves: &Store::SERVES_WITH_LEADER,
        guarantees: &["linearizable", "strict-serializable"],
        tolerates: &[
            "partition",
            "kill",
            "crash",
            "pause",
            "packets",
            "clock",
            "disk",
            "pressure",
            "members",
            "damage:rot",
        ],
        detects_retries: true,
    };

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Raft {
        let recovered = Recovered::read(disk, Members::founders(founders));
        let Recovered { term, vote, log, snapshot, opaque_state } = recovered;
        let encoded_snapshot =
            snapshot.as_ref().map(|snapshot| EncodedSnapshot::new(snapshot, &opaque_state));
        let (applied, store) = match snapshot {
            Some(snapshot) => (snapshot.last.index, snapshot.store),
            None => (0, Store::default()),
        };
        let mut raft = Raft {
            me,
            options,
            rng,
            term,
            vote,
            log,
            commit: applied,
            applied,
            store: store.with_bug(options.bug),
            encoded_snapshot,
            opaque_state,
            incoming: None,
            role: RoleState::Follower(None),
            election_timeout: Duration::ZERO,
            deadline: now,
            lease_granted: now + options.timing.election,
            stopping: None,
            successor: None,
            truncated_members: None,
            delayed_records: Vec::new(),
        };
        raft.restart_election_timer(now);
        // Planted bug commit-restored-wrongly: it commits its whole log.
        if raft.has(Bug::CommitRestoredWrongly) {
            raft.commit_up_to(now, raft.log.last_index(), &mut Vec::new());
        }
        raft
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        out.extend(self.delayed_records.drain(..).map(Effect::Persist));
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => self.request(now, id, (call_id, call), out),
            Input::Wake => self.wake(now, out),
            Input::Change(change) => self.change(now, change, out),
            Input::Stop => self.stop(now, out),
        }
    }

    fn snapshot(&mut self, out: &mut Output) -> bool {
        self.compact_all(out);
        true
    }

    fn hand_over(&mut self, now: Time, to: NodeId, out: &mut Output) -> bool {
        self.begin_hand_over(now, to, out)
    }

    fn members(&self) -> Option<Membership> {
        let (at, members) = self.log.members_at(self.commit);
        Some(members.as_membership(at))
    }

    fn alarm(&self) -> Option<Time> {
        match &self.role {
            RoleState::Leader(leader) => Some(leader.next_heartbeat),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                Some(self.deadline)
            }
        }
    }

    fn status(&self) -> Status {
        let (role, leader) = match &self.role {
            RoleState::Leader(_) => (Role::Leader, Some(self.me)),
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => (Role::Candidate, None),
            RoleState::Follower(following) => (Role::Follower, following.map(|following| following.leader)),
        };
        let stopped = self.stopping.is_some() && role != Role::Leader;
        Status { role, term: self.term, leader, committed: self.commit, stopped }
    }
}

impl Raft {
    /// Returns the log in memory. Its last entries may not be durable yet.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the index of the last entry that this node has committed and executed.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Appends data of a layer above Raft, such as `sharded`, to the log. Returns the term and index of the
    /// new entry, which may never be committed; `None` if this node is not leader. Committed entries are
    /// those of [`Raft::log`] up to [`Raft::applied`].
    pub fn append_opaque(&mut self, data: Vec<u8>, out: &mut Output) -> Option<(u64, u64)> {
        if self.stopping.is_some() || !matches!(self.role, RoleState::Leader(_)) {
            return None;
        }
        let index = self.propose(LogEntry { term: self.term, command: Command::Opaque(data) }, out);
        Some((self.term, index))
    }

    /// Whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Handles a message. Terms are compared first (§5.1): a higher one makes this node a follower in that
    /// term; the sender of a message with a lower one is informed.
    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        if matches!(message, Message::RequestVote { .. }) && self.protects_lease(now) {
            return;
        }
        let raised = message.term() > self.term && message.raises_term();
        if raised {
            self.enter_term(now, message.term(), out);
            if !matches!(message, Message::RequestVote { .. }) {
                self.write_term_and_vote(out);
            }
        }
        if message.term() < self.term {
            if message.needs_reply() {
                out.push(Effect::Send { to: from, message: Message::Stale { term: self.term } });
            }
            return;
        }
        match message {
            Message::PreVote { term, last } => self.handle_pre_vote(now, from, term, last, out),
            Message::PreVoteReply { term, granted: true } if term == self.term => {
                self.count_pre_vote(now, from, out);
            }
            Message::RequestVote { last, .. } => self.handle_request_vote(now, from, last, raised, out),
            Message::Vote { granted: true, .. } => self.count_vote(now, from, out),
            Message::Append { previous, entries, commit, round, .. } => {
                self.handle_append(now, from, Append { previous, entries, commit, round }, out);
            }
            Message::Ack { matched, round, .. } => self.handle_ack(now, from, matched, round, out),
            Message::Reject { rejected, conflict, round, .. } => {
                self.handle_reject(now, from, (rejected, conflict), round, out);
            }
            Message::Install { last, offset, data, done, round, .. } => {
                self.handle_install(now, from, SnapshotChunk { last, offset, data, done, round }, out);
            }
            Message::Received { last, bytes, round, .. } => {
                self.handle_received(now, from, (last, bytes), round, out);
            }
            Message::TimeoutNow { .. } => self.handle_timeout_now(now, out),
            Message::Persisted { index, .. } if from == self.me => self.handle_persisted(now, index, out),
            Message::Persisted { .. }
            | Message::PreVoteReply { .. }
            | Message::Vote { .. }
            | Message::Stale { .. } => {}
        }
    }

    /// Handles a client's request.
    fn request(&mut self, now: Time, id: RequestId, (call_id, call): (CallId, Call), out: &mut Output) {
        if call == Call::Leader {
            let mut status = self.status();
            // Planted bug claims-before-elected: a candidate reports itself as leader.
            if self.has(Bug::ClaimsBeforeElected) && matches!(self.role, RoleState::Candidate(_)) {
                status.leader = Some(self.me);
            }
            return out.push(Effect::Reply { id, outcome: status.leader_reply() });
        }
        // Planted bug stale-local-reads: every node serves reads.
        if self.has(Bug::StaleLocalReads) && call.is_read() {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
            return;
        }
        let refusal = match &self.role {
            _ if self.stopping.is_some() => Some(FailReason::Stopping),
            RoleState::Leader(_) if self.successor.is_some() && !call.is_read() => {
                Some(FailReason::NotLeader { hint: None })
            }
            RoleState::Leader(_) => None,
            RoleState::Follower(Some(following)) => {
                Some(FailReason::NotLeader { hint: Some(following.leader) })
            }
            RoleState::Follower(None) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                Some(FailReason::NotLeader { hint: None })
            }
        };
        match refusal {
            Some(refusal) => out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) }),
            None if call.is_read() => self.read(now, id, call, out),
            None => self.write(now, id, (call_id, call), out),
        }
    }

    /// Handles a write at the leader.
    fn write(&mut self, now: Time, id: RequestId, (call_id, call): (CallId, Call), out: &mut Output) {
        let reply_early = self.has(Bug::AcknowledgedBeforeCommit) && has_empty_reply(&call);
        let at = ClockReading::of(&call, self.term, now);
        let index =
            self.propose(LogEntry { term: self.term, command: Command::Call { call_id, call, at } }, out);
        // Planted bug acknowledged-before-commit: it replies once the entry is in its own log.
        if reply_early {
            out.push(Effect::Reply { id, outcome: Outcome::Ok(Reply::Done) });
        } else if let RoleState::Leader(leader) = &mut self.role {
            leader.pending.push_back((index, id));
        }
    }

    /// Runs the election or heartbeat timer if it has expired.
    fn wake(&mut self, now: Time, out: &mut Output) {
        match &self.role {
            RoleState::Leader(leader) if now >= leader.next_heartbeat => self.send_heartbeats(now, out),
            RoleState::Leader(_) => {}
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                if now >= self.deadline {
                    self.start_pre_vote(now, out);
                }
            }
        }
    }
}
