//! # Sharded: several Raft groups, and transactions across them
//!
//! The keys are partitioned by a hash into a few *shards*. Each shard is stored by a **group**: a Raft log of
//! its own, of which every node is a member, with its own leader. A call on one shard is a single entry of
//! its group's log. A transaction on several shards uses two-phase commit (Gray, *Notes on Data Base
//! Operating Systems*, 1978), in which every party is a replicated log and not a single machine, as in
//! Spanner (Corbett et al., 2012, §4.2.1): so a failed coordinator or participant does not block the others
//! for ever.
//!
//! ## A transaction
//!
//! 1. The client sends the transaction to the leader of the first of its shards: that group *coordinates*.
//!    The leader sends each shard's group its part ([`Message::Prepare`]).
//! 2. A group *prepares* with an entry of its log ([`Command::Prepare`]). When this is applied, the keys are
//!    locked, the reads are executed and the writes are stored for later; if another transaction holds one of
//!    the keys, nothing happens. The leader votes accordingly ([`Message::Vote`]) and includes the values
//!    read.
//! 3. With a *yes* from all, or one *no*, the coordinator decides with an entry of its own log
//!    ([`Command::Decide`]), of which the first counts. Once this is applied, the client receives its
//!    response and the other groups the decision ([`Message::Decision`]).
//! 4. Each group then ends the transaction ([`Command::Finish`]): it applies or discards the writes and
//!    releases the locks.
//!
//! ## Correctness
//!
//! *Atomicity*: every group follows the first decision in the coordinator's log. A vote is sent only after it
//! is in a log, so a new leader has its predecessor's vote.
//!
//! *Strict serializability*: locks are acquired before anything is read and held until the decision (strict
//! two-phase locking), and at one moment before the client's response a transaction holds all its locks.
//! Operations on one shard, including reads, lock and release in one step of its log. A transaction that
//! finds a lock is aborted at once and never waits, so there are no deadlocks; the client may try again.
//!
//! *Termination*: a group that has prepared and receives no decision inquires at the coordinator's group
//! ([`Message::Inquire`]). If the decision is in the log, the leader returns it. If not, and the leader is
//! not coordinating the transaction itself, then the leader that had the votes in memory is gone; *commit*
//! can no longer be decided, so *abort* is. For the same reason, a leader that is deposed before it has
//! proposed a decision can report a definite *aborted* to its client; after that it reports *unknown*.
//!
//! ## What is persisted, and when
//!
//! Only the records of the Raft cores, each with its group ([`Record`]). All other state is derived from the
//! logs. A long log is replaced by a snapshot of its shard, which Raft stores and sends as opaque bytes.
//!
//! ## Where to look
//!
//! `shard.rs` the state machine of a shard · `command.rs` the log's commands · `coordinator.rs` two-phase
//! commit · `message.rs` · `invariants.rs` those of Raft in every group, and that no transaction has two
//! decisions. Comments that begin with `Planted bug` mark every branch where a [`Bug`] can be planted.
//!
//! ## What we left out
//!
//! * Moving or splitting shards, groups on a subset of the nodes.
//! * Garbage collection: the snapshots keep each decision for ever.
//! * Shared locks, waiting for locks, reads without a log entry or at a timestamp.
//! * Retries: a call that is sent again is not recognised.

mod command;
mod coordinator;
mod invariants;
mod message;
mod shard;

pub use command::{Command, Group, TxnCallId};
pub use invariants::Invariants;
pub use message::{Message, Record};

use crate::catalog::{ProtocolInfo, TOLERATED_BY_QUORUMS};
use crate::protocol::{LONGEST_LOG, LockChange};
use crate::raft::{self, Raft};
use crate::{Bug, Compaction, Effect, Input, Options, Protocol, RequestId, Role, Status, wire};
use coordinator::Coordinating;
use history::{Call, CallId, CallKind, FailReason, Key, Mop, NodeId, Outcome, Rng, Time};
use shard::{CommandResult, Shard, key_of};
use std::collections::{BTreeMap, BTreeSet};

/// The effects that a node requests.
type Output = Vec<Effect<Message, Record>>;

/// The number of groups.
const GROUPS: Group = 3;

/// Returns the group that stores a key.
fn shard_of(key: Key) -> Group {
    // A multiplicative hash, which usually separates neighbouring keys.
    ((key.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % u64::from(GROUPS)) as Group
}

/// A node of the sharded protocol: a member of every Raft group, each of which stores a part of the keys.
#[derive(Debug)]
pub struct Sharded {
    me: NodeId,
    nodes: Vec<NodeId>,
    options: Options,
    groups: Vec<Raft>,
    shards: Vec<Shard>,
    /// For each group, how far its log has been applied to its shard.
    applied: Vec<u64>,
    /// For each group, the term in which this node leads it, if it does.
    leads: Vec<Option<u64>>,
    /// The requests that wait for a log entry, by group and index.
    requests: BTreeMap<(Group, u64), Request>,
    coordinating: BTreeMap<TxnCallId, Coordinating>,
    /// The transactions with an end that was proposed to a group's log.
    finishing: BTreeSet<(Group, TxnCallId)>,
    /// For how many ticks the transactions of the groups that this node leads have been prepared.
    prepared_ticks: BTreeMap<(Group, TxnCallId), u32>,
    next_tick: Time,
    stopping: bool,
    /// The transactions that ended in the last step, for the invariants.
    ended: Vec<(TxnCallId, bool)>,
    /// The locks that the last step has taken or released.
    lock_changes: Vec<LockChange>,
}

/// A client's request that waits for a log entry.
#[derive(Debug)]
struct Request {
    /// The term of the entry.
    term: u64,
    id: RequestId,
    /// Planted bug answered-by-index: whether the call is a write of one register, which has an empty reply.
    is_write: bool,
}

impl Protocol for Sharded {
    type Message = Message;
    type Record = Record;
    type Invariants = Invariants;
    const INFO: ProtocolInfo = ProtocolInfo {
        name: "sharded",
        about: "keys partitioned over three Raft groups, and transactions across them by two-phase commit",
        serves: &[CallKind::Read, CallKind::Write, CallKind::Cas, CallKind::Txn],
        guarantees: &["linearizable", "strict-serializable"],
        tolerates: TOLERATED_BY_QUORUMS,
        detects_retries: false,
    };

    // The messages of the groups are printed as `raft`, which is not the name of their variant.
    fn message_names() -> &'static [&'static str] {
        &["raft", "prepare", "vote", "decision", "inquire"]
    }

    fn boot(
        me: NodeId,
        founders: &[NodeId],
        disk: Vec<Record>,
        options: Options,
        now: Time,
        rng: Rng,
    ) -> Sharded {
        let mut disks: Vec<Vec<raft::Record>> = vec![Vec::new(); usize::from(GROUPS)];
        for Record(group, record) in disk {
            if let Some(disk) = disks.get_mut(usize::from(group)) {
                disk.push(record);
            }
        }
        // Bugs are planted in this layer, not in the Raft cores; and only this layer can take a snapshot.
        let compaction = Compaction { every: u64::MAX, ..options.compaction };
        let inner = Options { bug: None, compaction, ..options };
        let rngs = (0..GROUPS).map(|group| rng.split(&format!("g{group}")));
        let groups = disks.into_iter().zip(rngs);
        let groups: Vec<Raft> =
            groups.map(|(disk, rng)| Raft::boot(me, founders, disk, inner, now, rng)).collect();
        Sharded {
            me,
            nodes: founders.to_vec(),
            options,
            shards: groups.iter().map(|_| Shard::default()).collect(),
            applied: vec![0; groups.len()],
            leads: vec![None; groups.len()],
            groups,
            requests: BTreeMap::new(),
            coordinating: BTreeMap::new(),
            finishing: BTreeSet::new(),
            prepared_ticks: BTreeMap::new(),
            next_tick: now + options.timing.heartbeat,
            stopping: false,
            ended: Vec::new(),
            lock_changes: Vec::new(),
        }
    }

    fn lock_changes(&self) -> Option<&[LockChange]> {
        Some(&self.lock_changes)
    }

    fn handle(&mut self, now: Time, input: Input<Message>, out: &mut Output) {
        self.ended.clear();
        self.lock_changes.clear();
        match input {
            Input::Message { from, message } => self.receive(now, from, message, out),
            Input::Request { id, call_id, call } => self.request(now, (id, call_id), call, out),
            Input::Wake => {
                for group in 0..GROUPS {
                    self.step_group(now, group, Input::Wake, out);
                }
                if now >= self.next_tick {
                    self.tick(now, out);
                }
            }
            Input::Change(_) => {}
            Input::Stop => {
                self.stopping = true;
                for group in 0..GROUPS {
                    self.step_group(now, group, Input::Stop, out);
                }
            }
        }
    }

    fn alarm(&self) -> Option<Time> {
        self.groups.iter().filter_map(Raft::alarm).chain([self.next_tick]).min()
    }

    /// The node counts as a leader if it leads any group. Role, term and leader are those of one group: among
    /// the groups that it leads, or else among all, the one with the latest term.
    fn status(&self) -> Status {
        let statuses = self.groups.iter().map(Raft::status);
        let latest = statuses.rev().max_by_key(|status| (status.role == Role::Leader, status.term));
        Status {
            committed: self.applied.iter().sum(),
            stopped: self.stopping && self.groups.iter().all(|group| group.status().stopped),
            ..latest.expect("there are several groups")
        }
    }
}

impl Sharded {
    /// Returns whether this bug is planted.
    fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    /// Returns whether this node leads the group.
    fn leads(&self, group: Group) -> bool {
        self.leads.get(usize::from(group)).is_some_and(Option::is_some)
    }

    fn receive(&mut self, now: Time, from: NodeId, message: Message, out: &mut Output) {
        match message {
            Message::GroupMessage(group, message) => {
                self.step_group(now, group, Input::Message { from, message }, out);
            }
            Message::Prepare { txn, group, coordinator, mops } => {
                self.receive_prepare(txn, (group, coordinator), mops, out);
            }
            Message::Vote { txn, group, results } => self.receive_vote(txn, group, results, out),
            Message::Decision { txn, commit } => self.receive_decision(txn, commit, out),
            Message::Inquire { txn, coordinator } => self.answer_inquiry(from, txn, coordinator, out),
        }
    }

    /// Passes an input to a group, performs its effects and applies the entries that it has committed.
    fn step_group(&mut self, now: Time, group: Group, input: Input<raft::Message>, out: &mut Output) {
        let at = usize::from(group);
        let Some(raft) = self.groups.get_mut(at) else { return };
        let mut inner = Vec::new();
        raft.handle(now, input, &mut inner);
        self.convert_effects(group, inner, out);
        let status = self.groups[at].status();
        let leads = if status.role == Role::Leader { Some(status.term) } else { None };
        if self.leads[at] != leads {
            self.leads[at] = leads;
            self.discard_leader_state(group, out);
        }
        self.apply(group, out);
    }

    fn apply(&mut self, group: Group, out: &mut Output) {
        let at = usize::from(group);
        let (snapshot, state) = self.groups[at].opaque_snapshot();
        if snapshot > self.applied[at] {
            self.shards[at] = wire::decode(state).expect("a node of this cluster has encoded it");
            self.applied[at] = snapshot;
        }
        while self.applied[at] < self.groups[at].applied() {
            let index = self.applied[at] + 1;
            self.applied[at] = index;
            let Some(entry) = self.groups[at].log().get(index) else { continue };
            let (term, raft::Command::Opaque(bytes)) = (entry.term, &entry.command) else { continue };
            // A command that a node of this cluster appended can always be decoded.
            let Ok(command) = wire::decode::<Command>(bytes) else { continue };
            let result = self.shards[at].apply(command, self.options.bug);
            if let CommandResult::Voted { txn, results: Some(_), .. } | CommandResult::Finished { txn } =
                &result
            {
                let is_locked = matches!(result, CommandResult::Voted { .. });
                let call_id = CallId { process: txn.process, number: txn.number };
                self.lock_changes.push(LockChange { holder: (group.into(), call_id), is_locked });
            }
            self.handle_result(group, (index, term), result, out);
        }

        if self.applied[at] >= snapshot + LONGEST_LOG as u64 {
            let mut inner = Vec::new();
            self.groups[at].snapshot_opaque(wire::encode(&self.shards[at]), &mut inner);
            self.convert_effects(group, inner, out);
        }
    }

    /// Converts a group's effects into those of the node.
    fn convert_effects(
        &self,
        group: Group,
        effects: Vec<Effect<raft::Message, raft::Record>>,
        out: &mut Output,
    ) {
        out.extend(effects.into_iter().map(|effect| match effect {
            Effect::Persist(record) => Effect::Persist(Record(group, record)),
            Effect::Send { to, message } => {
                Effect::Send { to, message: Message::GroupMessage(group, message) }
            }
            // Clients do not contact the Raft cores directly.
            Effect::Reply { id, outcome } => Effect::Reply { id, outcome },
            // The groups share one disk, so the records of the others are written anew too.
            Effect::Rewrite(own) => {
                let mut all: Vec<Record> = own.into_iter().map(|record| Record(group, record)).collect();
                for (other, raft) in (0..).zip(&self.groups).filter(|(other, _)| *other != group) {
                    all.extend(raft.records().into_iter().map(|record| Record(other, record)));
                }
                Effect::Rewrite(all)
            }
        }));
    }

    /// Proposes a command to the log of a group; returns its term and index if this node still leads the
    /// group.
    fn propose(&mut self, group: Group, command: &Command, out: &mut Output) -> Option<(u64, u64)> {
        let raft = self.groups.get_mut(usize::from(group))?;
        let mut inner = Vec::new();
        let place = raft.append_opaque(wire::encode(command), &mut inner);
        self.convert_effects(group, inner, out);
        place
    }

    /// Sends a message to the leader of a group, if this node has observed one.
    fn send_to_leader(&self, group: Group, message: Message, out: &mut Output) {
        let leader = self.groups.get(usize::from(group)).and_then(|raft| raft.status().leader);
        out.extend(leader.map(|to| Effect::Send { to, message }));
    }

    /// Handles a client's call.
    fn request(&mut self, now: Time, (id, txn): (RequestId, CallId), call: Call, out: &mut Output) {
        let refusal = match self.begin(now, (id, txn), call, out) {
            Ok(()) => return,
            Err(refusal) => refusal,
        };
        out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) });
    }

    fn begin(
        &mut self,
        now: Time,
        (id, txn): (RequestId, CallId),
        call: Call,
        out: &mut Output,
    ) -> Result<(), FailReason> {
        let keys: Vec<Key> = match &call {
            Call::Txn { mops } if mops.iter().all(|mop| !matches!(mop, Mop::Send { .. } | Mop::Poll)) => {
                mops.iter().filter_map(key_of).collect()
            }
            Call::Read { key } | Call::Write { key, .. } | Call::Cas { key, .. } => vec![*key],
            _ => return Err(FailReason::Unserved),
        };
        if self.stopping {
            return Err(FailReason::Stopping);
        }
        let groups: BTreeSet<Group> = keys.into_iter().map(shard_of).collect();
        let first = groups.first().copied().unwrap_or(0);
        if !self.leads(first) {
            let status = self.groups.get(usize::from(first)).map(Raft::status);
            let hint = status.and_then(|status| status.leader).filter(|leader| *leader != self.me);
            return Err(FailReason::NotLeader { hint });
        }
        if groups.len() > 1 {
            self.coordinate(now, (id, txn), (first, &call), out);
            return Ok(());
        }
        let refused = FailReason::NotLeader { hint: None };
        let is_write = matches!(call, Call::Write { .. });
        let (term, index) = self.propose(first, &Command::Execute { txn, call }, out).ok_or(refused)?;
        self.requests.insert((first, index), Request { term, id, is_write });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_leads_one_group_reports_the_role_term_and_leader_of_that_group() {
        let me = NodeId(1);
        let options = Options::default();
        let mut now = Time::ZERO;
        let mut node = Sharded::boot(me, &NodeId::all(3), Vec::new(), options, now, Rng::new(1));
        // Only the second group can elect a leader: it has no other members.
        node.groups[1] = Raft::boot(me, &[me], Vec::new(), options, now, Rng::new(2));
        while !node.leads(1) {
            now = node.alarm().expect("it waits for a timeout");
            let mut inputs = vec![Input::Wake];
            while let Some(input) = inputs.pop() {
                let mut effects = Vec::new();
                node.handle(now, input, &mut effects);
                inputs.extend(effects.into_iter().rev().filter_map(|effect| match effect {
                    Effect::Send { to, message } if to == me => Some(Input::Message { from: me, message }),
                    _ => None,
                }));
            }
        }
        let Status { role, term, leader, .. } = node.status();
        assert_eq!((role, term, leader), (Role::Leader, node.groups[1].status().term, Some(me)));
    }
}
