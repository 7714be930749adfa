//! The primary: accepts calls, replicates its log and responds.

use super::message::{LogEntry, Message, Record};
use super::{Output, PrimaryBackup, RoleState};
use crate::{Bug, ClockReading, Effect, RequestId};
use history::{Call, CallId, FailReason, NodeId, Outcome, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of changes that can wait for replication.
const WINDOW: u64 = 1000;

/// The state of a primary.
#[derive(Debug)]
pub(super) struct Primary {
    /// The length of its log when its epoch started: all of that must be stable before it answers reads.
    inherited: u64,
    others: BTreeMap<NodeId, BackupState>,
    /// How much of its log is on its own disk; `None` until its epoch is.
    own: Option<u64>,
    /// The clients' requests that wait for an entry, by its index.
    writes: BTreeMap<u64, RequestId>,
    /// Changes that arrived while earlier ones were being replicated. They have not been sent to any node, so
    /// they can still be rejected.
    collected: Vec<(RequestId, LogEntry)>,
    /// Reads that wait until the inherited log is stable, with their time limits.
    reads: Vec<(RequestId, Call, Time)>,
    /// When the next heartbeat is due.
    pub(super) next_heartbeat: Time,
    /// When it starts to serve clients although some nodes have not joined; asynchronous mode only.
    serve_alone_at: Time,
    /// Whether all nodes have joined its epoch, or had time to.
    settled: bool,
}

/// A backup, as its primary sees it.
#[derive(Debug)]
struct BackupState {
    /// How much of the log it has acknowledged.
    end: u64,
    /// How much of the log it was sent; `None` until it has requested its missing part.
    sent: Option<u64>,
    /// When its last message arrived.
    last_message: Time,
}

impl<const SYNC: bool> PrimaryBackup<SYNC> {
    /// Makes this node the primary of the next epoch that belongs to it, after a timeout. It needs no votes:
    /// it has everything that was acknowledged to clients, and no write can be acknowledged in an earlier
    /// epoch without it.
    pub(super) fn take_over(&mut self, now: Time, out: &mut Output) {
        let count = self.nodes.len() as u64;
        let Some(place) = self.nodes.iter().position(|node| *node == self.me) else { return };
        let next = self.log.epoch + 1;
        // The first epoch from `next` on for which `epoch % count == place`.
        let epoch = next + (place as u64 + count - next % count) % count;
        self.write_epoch(Record::Lead { epoch }, out);
        let inherited = self.log.end();
        let others = self.nodes.iter().filter(|node| **node != self.me);
        self.role = RoleState::Primary(Primary {
            inherited,
            others: others
                .map(|node| (*node, BackupState { end: 0, sent: None, last_message: now }))
                .collect(),
            own: None,
            writes: BTreeMap::new(),
            collected: Vec::new(),
            reads: Vec::new(),
            next_heartbeat: now,
            serve_alone_at: now + 2 * self.options.timing.election,
            settled: SYNC,
        });
        // Planted bug serves-before-everyone-joined: the inherited log is treated as stable.
        if !SYNC || self.has(Bug::ServesBeforeEveryoneJoined) {
            self.apply_up_to(inherited, out);
        }
        self.send_own_end(out);
        self.send_heartbeat(now, out);
    }

    /// Sends itself the length of its log, after the records, to learn when they are durable.
    fn send_own_end(&self, out: &mut Output) {
        let epoch = self.log.epoch;
        let end = self.log.end();
        out.push(Effect::Send { to: self.me, message: Message::Ack { epoch, end } });
    }

    /// Sends a heartbeat to all backups.
    pub(super) fn send_heartbeat(&mut self, now: Time, out: &mut Output) {
        let limit = self.silence_limit();
        let continues = self.has(Bug::SilentBackupLeftOut);
        let RoleState::Primary(primary) = &mut self.role else { return };
        primary.next_heartbeat = now + self.options.timing.heartbeat;
        primary.settled |= now >= primary.serve_alone_at;
        let message =
            Message::Heartbeat { epoch: self.log.epoch, end: self.log.end(), stable: self.log.stable };
        out.extend(primary.others.keys().map(|to| Effect::Send { to: *to, message: message.clone() }));
        if SYNC && !continues && primary.has_silent_backup(now, limit) {
            for (id, _) in primary.collected.drain(..) {
                reject(id, None, out);
            }
        }
        for (id, _, _) in primary.reads.extract_if(.., |(_, _, deadline)| *deadline <= now) {
            let refusal = FailReason::Other("the new primary's log is not yet on every node".to_owned());
            out.push(Effect::Reply { id, outcome: Outcome::Fail(refusal) });
        }
    }

    /// Accepts a change. While earlier changes are being replicated, new ones are collected and then sent
    /// together, so that few changes are in doubt if a node fails.
    pub(super) fn write(&mut self, now: Time, id: RequestId, call_id: CallId, call: Call, out: &mut Output) {
        // With a planted bug, a deposed primary can have cut this log below its stable part.
        let waiting = self.log.end().saturating_sub(self.log.stable);
        let limit = self.silence_limit();
        let continues = self.has(Bug::SilentBackupLeftOut);
        let RoleState::Primary(primary) = &mut self.role else { return };
        // The write is rejected as `NotLeader`, which means only that this attempt did nothing: it may be the
        // retry of a call that has taken effect.
        if (SYNC && !continues && primary.has_silent_backup(now, limit))
            || waiting.max(primary.collected.len() as u64) >= WINDOW
        {
            return reject(id, None, out);
        }
        let epoch = self.log.epoch;
        let at = ClockReading::of(&call, epoch, now);
        primary.collected.push((id, LogEntry { epoch, call_id, call, at }));
        if !SYNC || waiting == 0 {
            self.append_collected(out);
        }
    }

    /// Returns how long a backup may be silent before it counts as failed.
    fn silence_limit(&self) -> Duration {
        3 * self.options.timing.heartbeat
    }

    /// Appends the collected changes to the log.
    fn append_collected(&mut self, out: &mut Output) {
        let stable = self.log.stable;
        let RoleState::Primary(primary) = &mut self.role else { return };
        let mut entries = Vec::new();
        for (place, (id, entry)) in (self.log.end() + 1..).zip(primary.collected.drain(..)) {
            primary.writes.insert(place, id);
            entries.push(entry);
        }
        if entries.is_empty() {
            return;
        }
        self.persist(Record::Append { entries, stable }, out);
        self.send_own_end(out);
        if SYNC {
            self.replicate(out);
        }
    }

    /// Sends each backup the entries that it was not sent yet.
    fn replicate(&mut self, out: &mut Output) {
        let RoleState::Primary(primary) = &mut self.role else { return };
        let epoch = self.log.epoch;
        let end = self.log.end();
        let stable = self.log.stable;
        for (to, other) in &mut primary.others {
            let Some(after) = other.sent.filter(|sent| *sent < end) else { continue };
            let entries = self.log.after(after).to_vec();
            other.sent = Some(end);
            out.push(Effect::Send { to: *to, message: Message::Copy { epoch, after, entries, stable } });
        }
    }

    /// Answers a read. Everything that was acknowledged is stable, and as long as this node has acknowledged
    /// no later epoch, no write is acknowledged in one. So it need not contact other nodes.
    pub(super) fn read(&mut self, now: Time, id: RequestId, call: Call, out: &mut Output) {
        let end = now + 2 * self.options.timing.election;
        let RoleState::Primary(primary) = &mut self.role else { return };
        if self.applied >= primary.inherited {
            out.push(Effect::Reply { id, outcome: self.store.read(&call) });
        } else {
            primary.reads.push((id, call, end));
        }
    }

    /// Sends a backup the log after an index.
    pub(super) fn receive_fetch(&mut self, now: Time, from: NodeId, after: u64, out: &mut Output) {
        let RoleState::Primary(primary) = &mut self.role else { return };
        let Some(other) = primary.others.get_mut(&from) else { return };
        other.last_message = now;
        other.sent = Some(after.min(self.log.end()));
        // Sent even without entries: the backup must learn that the log ends there.
        let entries = self.log.after(after).to_vec();
        other.sent = Some(self.log.end());
        let epoch = self.log.epoch;
        let stable = self.log.stable;
        out.push(Effect::Send { to: from, message: Message::Copy { epoch, after, entries, stable } });
    }

    /// Handles the acknowledgement that the log is on disk up to index `end`, at a backup or at this node
    /// itself.
    pub(super) fn receive_ack(&mut self, now: Time, from: NodeId, end: u64, out: &mut Output) {
        let limit = self.silence_limit();
        let continues = self.has(Bug::SilentBackupLeftOut);
        let RoleState::Primary(primary) = &mut self.role else { return };
        let end = end.min(self.log.end());
        if from == self.me {
            primary.own = primary.own.max(Some(end));
        } else if let Some(other) = primary.others.get_mut(&from) {
            other.end = other.end.max(end);
            other.sent = other.sent.max(Some(end));
            other.last_message = now;
        }
        primary.settled |= primary.others.values().all(|other| other.sent.is_some());
        let Some(own) = primary.own else { return };
        // Planted bug silent-backup-left-out: the primary continues without a backup that has been silent for
        // long.
        let counted =
            primary.others.values().filter(|other| !continues || now.since(other.last_message) <= limit);
        let least = counted.map(|other| other.end).fold(own, u64::min);
        self.log.raise_stable(least);
        self.apply_up_to(self.log.stable, out);
        // Planted bug ack-before-backups: the client receives a response as soon as the primary has the entry
        // on disk.
        if !SYNC || self.has(Bug::AckBeforeBackups) {
            self.apply_up_to(own, out);
            self.replicate(out);
        }
        if self.log.stable == self.log.end() {
            self.append_collected(out);
        }
    }

    /// Applies the log up to an index, and responds to the clients that wait for these entries.
    pub(super) fn apply_up_to(&mut self, end: u64, out: &mut Output) {
        while self.applied < end {
            let Some(entry) = self.log.get(self.applied + 1) else { break };
            let outcome = self.store.apply(entry.call_id, &entry.call, entry.at);
            self.applied += 1;
            if let RoleState::Primary(primary) = &mut self.role
                && let Some(id) = primary.writes.remove(&self.applied)
            {
                out.push(Effect::Reply { id, outcome });
            }
        }
        if let RoleState::Primary(primary) = &mut self.role
            && self.applied >= primary.inherited
        {
            let reads = primary.reads.drain(..);
            out.extend(reads.map(|(id, call, _)| Effect::Reply { id, outcome: self.store.read(&call) }));
        }
    }
}

impl Primary {
    /// Returns whether this primary may serve clients. Its epoch must be on disk, and no other node may be
    /// taking over at the same time: two primaries that have not yet received messages from each other must
    /// not both serve clients when nothing has failed.
    pub(super) fn leads(&self) -> bool {
        self.own.is_some() && self.settled
    }

    /// Returns whether this primary has nothing left to do: no client waits for a reply, and the whole log,
    /// up to `end`, is on the disks of all nodes.
    pub(super) fn is_done(&self, stable: u64, end: u64) -> bool {
        self.writes.is_empty() && self.collected.is_empty() && self.reads.is_empty() && stable == end
    }

    /// Returns whether some backup has been silent for longer than `limit`.
    fn has_silent_backup(&self, now: Time, limit: Duration) -> bool {
        self.others.values().any(|other| now.since(other.last_message) > limit)
    }

    /// Ends this node's role as primary and replies to all waiting clients. The outcome of changes in the log
    /// is unknown, because the next primary may complete them. Other calls are rejected and redirected to
    /// `leader`.
    pub(super) fn step_down(self, leader: NodeId, out: &mut Output) {
        let writes = self.writes.into_values();
        out.extend(
            writes.map(|id| Effect::Reply { id, outcome: Outcome::Unknown(history::UnknownReason::Deposed) }),
        );
        let unappended = self.collected.into_iter().map(|(id, _)| id);
        let unread = self.reads.into_iter().map(|(id, _, _)| id);
        for id in unappended.chain(unread) {
            reject(id, Some(leader), out);
        }
    }
}

/// Rejects a call that has had no effect; another node may execute it.
fn reject(id: RequestId, hint: Option<NodeId>, out: &mut Output) {
    out.push(Effect::Reply { id, outcome: Outcome::Fail(FailReason::NotLeader { hint }) });
}
